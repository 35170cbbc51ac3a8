//! The errors of statements: Ebla's reason, PostgreSQL's SQLSTATE, and the place in the text.

use datafusion::arrow::error::ArrowError;
use datafusion::common::DataFusionError;
use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::Span;
use ebla_client::{Error, Reason};
use ebla_pgtypes::numbers::division_by_zero;
use ebla_proto::error::ApiError;
use std::fmt::Display;

/// The fact of an error that holds its SQLSTATE.
pub const SQLSTATE: &str = "sqlstate";

/// The SQLSTATE of a transaction whose rows have changed since it read them.
pub(crate) const CONFLICT: &str = "40001";

/// An error into which those of the client, the parser and the engine convert.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    /// What the caller is told.
    pub(crate) error: Error,
    pub(crate) cause: Cause,
}

/// The failures that this crate handles, where their [`Reason`] does not tell them apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cause {
    /// The fast path cannot run the statement.
    NeedsPlanner,
    /// A write cannot decide its outcome without row locks.
    NeedsLocks,
    /// Another transaction has locked, altered or replaced a table since the statement began.
    Altered,
    Conflict,
    Deadlock,
    SnapshotTooOld,
    OutcomeUnknown,
    OutOfMemory,
    InvalidValue,
    UniqueViolation,
    Syntax,
    UndefinedSchema,
    UndefinedTable,
    UndefinedColumn,
    UndefinedFunction,
    WrongObjectType,
    MisplacedColumn,
    InvalidDefinition,
    InvalidRecursion,
    InvalidWindow,
    /// A dump would lack some data.
    IncompleteDump,
    Other,
}

impl Cause {
    /// Leaders and functions report an SQLSTATE. The causes of [`retry`] have none, so no error is taken for one.
    pub(crate) fn of(state: &str) -> Self {
        match state {
            CONFLICT => Self::Conflict,
            "40P01" => Self::Deadlock,
            "72000" => Self::SnapshotTooOld,
            "40003" => Self::OutcomeUnknown,
            "53200" => Self::OutOfMemory,
            _ if state.starts_with("22") => Self::InvalidValue,
            "23505" => Self::UniqueViolation,
            "42601" => Self::Syntax,
            "3F000" => Self::UndefinedSchema,
            "42P01" => Self::UndefinedTable,
            "42703" => Self::UndefinedColumn,
            "42883" => Self::UndefinedFunction,
            "42809" => Self::WrongObjectType,
            "42803" | "42P10" => Self::MisplacedColumn,
            "42P17" => Self::InvalidDefinition,
            "42P19" => Self::InvalidRecursion,
            "42P20" => Self::InvalidWindow,
            _ => Self::Other,
        }
    }
}

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

pub(crate) fn failure(reason: Reason, state: &str, message: impl Display) -> Failure {
    Error::new(reason, message.to_string()).with_fact(SQLSTATE, state).into()
}

/// Ends an attempt that has had no effect, and asks its session for another.
pub(crate) fn retry(cause: Cause) -> Failure {
    Failure { error: Error::new(Reason::Internal, "the statement did not finish: run it again"), cause }
}

pub(crate) fn bad_query(state: &str, message: impl Display) -> Failure {
    failure(Reason::BadQuery, state, message)
}

pub(crate) fn failed(state: &str, message: impl Display) -> Failure {
    failure(Reason::QueryFailed, state, message)
}

pub(crate) fn too_complex(what: impl Display) -> Failure {
    failure(Reason::BadRequest, "54001", format!("a statement has at most {what}: simplify or split it"))
}

pub(crate) fn at_most(count: usize, most: usize, what: &str) -> Result<()> {
    if count > most { Err(too_complex(format!("{most} {what}"))) } else { Ok(()) }
}

pub(crate) fn unsupported(what: impl Display) -> Failure {
    failure(Reason::SqlUnsupported, "0A000", format!("{what} is not supported: see docs/sql.md"))
}

pub(crate) fn refuse_if(is_there: bool, what: &str) -> Result<()> {
    if is_there { Err(unsupported(what)) } else { Ok(()) }
}

pub(crate) fn overflow() -> Failure {
    failed("22003", "overflow: a number is out of range for its type: cast it to decimal or double")
}

pub(crate) fn changed() -> Failure {
    let hint = "a row of the transaction has changed or expired, and nothing was written: run it again";
    failure(Reason::ConditionFailed, CONFLICT, hint)
}

pub(crate) fn read_only() -> Failure {
    failure(
        Reason::BadRequest,
        "25006",
        "a read-only transaction or a read of the past cannot write or lock: send that separately",
    )
}

pub(crate) fn row_named(key: &[u8]) -> String {
    format!("row \"{}\"", ebla_kernel::text::escape(key))
}

pub(crate) fn not_text(column: &str, row: &str) -> Failure {
    let hint = "leave the column out, or read _key_bytes and _value";
    failed("22021", format!("the column {column:?} of {row} is not UTF-8: {hint}"))
}

pub(crate) fn incomplete_dump(table: &str, why: &str) -> Failure {
    let hint = format!(
        "table {table:?} {why}, so a dump would lose data: save it with `ebla backup create`, and give \
         pg_dump --exclude-table-data. To accept any such loss, give \
         --enable-row-security, or SET row_security = on"
    );
    Failure { cause: Cause::IncompleteDump, ..failed("55000", hint) }
}

pub(crate) fn panicked() -> Failure {
    failure(
        Reason::SqlUnsupported,
        "XX000",
        "the engine failed on this statement: rewrite it, and report this as a bug",
    )
}

/// The SQLSTATE of any error.
#[must_use]
pub fn sqlstate(error: &Error) -> &str {
    error.fact(SQLSTATE).unwrap_or(match error.reason() {
        Reason::Unauthenticated => "28P01",
        Reason::PermissionDenied => "42501",
        Reason::TableNotFound => "42P01",
        Reason::TableExists => "42P07",
        Reason::SchemaMismatch => "23514",
        Reason::ConditionFailed | Reason::Conflict | Reason::Reverted | Reason::WriteLost => CONFLICT,
        Reason::Standby => "25006",
        Reason::Deadlock => "40P01",
        Reason::Locked => "55P03",
        Reason::BatchSpansTablets => "0A000",
        Reason::WrongShape => "42809",
        Reason::BadRequest => "22023",
        Reason::LimitReached => "54000",
        Reason::QuotaExceeded => "53400",
        Reason::Overloaded | Reason::RateLimited | Reason::MemoryLimit | Reason::DiskFull => "53000",
        Reason::TimestampOutOfRange if error.fact("replaced").is_some() => CONFLICT,
        Reason::TimestampOutOfRange => "72000",
        Reason::Internal | Reason::Corrupt => "XX000",
        _ if error.is_retryable() => "58000",
        _ => "55000",
    })
}

impl Failure {
    pub(crate) fn is(&self, cause: Cause) -> bool {
        self.cause == cause
    }

    pub(crate) fn context(self, context: impl Display) -> Self {
        Self { error: self.error.context(context), ..self }
    }

    pub(crate) fn with_fact(self, name: &str, value: impl Display) -> Self {
        Self { error: self.error.with_fact(name, value), ..self }
    }

    /// Begins the message with PostgreSQL's, because programs look for those words. Its port sends the rest as the hint.
    pub(crate) fn with_primary(self, message: impl Display) -> Self {
        let hint = self.error.message().to_owned();
        self.context(message).with_fact("hint", hint)
    }

    pub(crate) fn in_column(self, name: &str) -> Self {
        self.context(format!("column {name:?}"))
    }

    /// [`Self::at`] the start of a token.
    pub(crate) fn near(self, token: Option<Span>) -> Self {
        let start = token.unwrap_or_else(Span::empty).start;
        self.at(start.line, start.column)
    }

    /// Gives a wrong statement's error its place, unless it has one.
    pub(crate) fn at(self, line: u64, column: u64) -> Self {
        if line == 0 || self.error.reason() != Reason::BadQuery || self.error.fact("line").is_some() {
            return self;
        }
        self.context(format!("line {line}, column {column}"))
            .with_fact("line", line)
            .with_fact("column", column)
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.error.message())
    }
}

impl std::error::Error for Failure {}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        // The SQLSTATE of a replaced table is that of a conflict.
        let is_too_old = error.reason() == Reason::TimestampOutOfRange && error.fact(SQLSTATE).is_none();
        Self { cause: if is_too_old { Cause::SnapshotTooOld } else { Cause::of(sqlstate(&error)) }, error }
    }
}

impl From<ebla_pgtypes::Error> for Failure {
    fn from(error: ebla_pgtypes::Error) -> Self {
        let reason = match &error.state[..2] {
            "0A" | "XX" => Reason::SqlUnsupported,
            "42" => Reason::BadQuery,
            "53" | "54" => Reason::LimitReached,
            "57" => Reason::TimedOut,
            _ => Reason::QueryFailed,
        };
        failure(reason, error.state, error.message)
    }
}

impl From<ebla_failpoints::Failed> for Failure {
    fn from(failed: ebla_failpoints::Failed) -> Self {
        Error::new(Reason::Unavailable, failed.to_string()).into()
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        failure.error.into()
    }
}

impl From<Failure> for DataFusionError {
    fn from(failure: Failure) -> Self {
        Self::External(Box::new(failure))
    }
}

impl From<ArrowError> for Failure {
    fn from(error: ArrowError) -> Self {
        DataFusionError::from(error).into()
    }
}

impl From<ParserError> for Failure {
    fn from(error: ParserError) -> Self {
        let (ParserError::ParserError(text) | ParserError::TokenizerError(text)) = error else {
            return too_complex(format!("{} levels", crate::limits::LEVELS_MAX));
        };
        // The parser has the place only in its message.
        let (what, place) = text.rsplit_once(" at Line: ").unwrap_or((&text, ""));
        let (line, column) = place.split_once(", Column: ").unwrap_or_default();
        bad_query("42601", format!("syntax error: {what}"))
            .at(line.parse().unwrap_or(0), column.parse().unwrap_or(0))
    }
}

impl From<DataFusionError> for Failure {
    fn from(error: DataFusionError) -> Self {
        let error = error.iter().next().unwrap_or(&error);
        let mut causes = std::iter::successors(Some(error as &dyn std::error::Error), |cause| cause.source());
        causes.find_map(|cause| cause.downcast_ref::<Self>().cloned()).unwrap_or_else(|| classify(error))
    }
}

/// Characters of an engine's message that are shown. Some contain a whole plan.
const MESSAGE_CHARS: usize = 400;

/// Temporary files are the engine's only I/O.
fn cannot_spill(cause: &str) -> Failure {
    let hint = format!("the worker has no room for temporary files ({cause}): sort fewer rows, or try again");
    failure(Reason::LimitReached, "53100", hint)
}

fn classify(error: &DataFusionError) -> Failure {
    let root = error.find_root();
    let text: String =
        root.message().lines().next().unwrap_or_default().chars().take(MESSAGE_CHARS).collect();
    match root {
        // The binder has accepted the statement, so it is valid.
        DataFusionError::SchemaError(..)
        | DataFusionError::Plan(_)
        | DataFusionError::NotImplemented(_)
        | DataFusionError::Internal(_) => unsupported(format!("this form of statement ({text})")),
        DataFusionError::ResourcesExhausted(_) => {
            let hint = "the statement needs more memory or temporary space than the worker allows: read fewer rows or \
                        columns, or raise --query-memory";
            failure(Reason::LimitReached, "53200", hint)
        }
        DataFusionError::IoError(_) => cannot_spill(&text),
        DataFusionError::ArrowError(error, _) => match **error {
            ArrowError::IoError(..) => cannot_spill(&text),
            ArrowError::DivideByZero => division_by_zero().into(),
            ArrowError::ArithmeticOverflow(_) => overflow(),
            ArrowError::CastError(_) | ArrowError::ParseError(_) => failed("22P02", text),
            _ => failed("22000", text),
        },
        _ => failed("22000", text),
    }
}
