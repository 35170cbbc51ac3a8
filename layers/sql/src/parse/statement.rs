//! A parsed statement, and what follows from its kind.

use super::Clauses;
use super::commands::{Declaration, Motion};
use super::copy::CopyOptions;
use super::definitions::{Ddl, Definition};
use super::fingerprint::Fingerprint;
use super::references::table_names;
use super::writes::{Compound, Write};
use crate::error::Result;
use crate::governor::memory::Charge;
use datafusion::sql::sqlparser::ast::{
    DiscardObject, Expr, Ident, ObjectName, Query, Reset, Set, TransactionMode, Truncate,
};
use datafusion::sql::sqlparser::tokenizer::Location;
use ebla_schema::Type;
use std::sync::Arc;

/// A parsed statement.
#[derive(Clone, Debug)]
pub struct Statement {
    pub(crate) command: Arc<Command>,
    pub(crate) clauses: Clauses,
    pub(crate) start: Location,
    pub(crate) fingerprint: Arc<Fingerprint>,
    /// The highest number of a parameter in its text, or the error of a malformed one.
    pub(crate) parameters: Result<usize>,
    /// Its identifiers that PostgreSQL would truncate.
    pub(crate) long_names: Vec<String>,
    /// Whether it may name a database or the schema of a type, or has a name whose meaning needs a lookup.
    pub(crate) has_long_path: bool,
    /// The length of the whole text that it is a part of.
    pub(crate) text_bytes: usize,
    /// That of all trees of its text.
    pub(crate) _memory: Option<Arc<Charge>>,
}

/// What a statement does.
#[derive(Clone, Debug)]
pub enum Command {
    /// A query that writes nothing.
    Query(Box<Query>),
    /// `INSERT`, `UPDATE` or `DELETE`.
    Write(Box<Write>),
    /// A query or a write with writes in its `WITH`.
    Compound(Box<Compound>),
    /// `EXPLAIN`, which runs the query if it `analyzes`.
    Explain { query: Box<Query>, analyzes: bool },
    /// `EXPLAIN` of an `UPDATE` or `DELETE`.
    ExplainWrite(Box<Write>),
    /// `COPY FROM STDIN`. No columns stand for all.
    CopyFrom { table: ObjectName, columns: Vec<String>, options: CopyOptions },
    /// `COPY TO STDOUT` of a query or a write.
    CopyTo(Arc<Command>, CopyOptions),
    /// `CREATE`, `ALTER`, `DROP`, `COMMENT` or `SET CONSTRAINTS`.
    Define(Box<Definition>),
    /// `TRUNCATE`.
    Truncate(Box<Truncate>),
    /// `LOCK`, in the order of its tables. An exclusive mode keeps out writers and itself. The other only reads.
    Lock { tables: Vec<ObjectName>, is_exclusive: bool, waits: bool },
    /// `REFRESH MATERIALIZED VIEW`.
    Refresh(ObjectName),
    /// A statement without an effect, and the tables that must exist.
    Maintain(Maintenance, Vec<ObjectName>),
    /// Transaction control.
    Transaction(Control),
    /// `SET`, `RESET`, `SHOW` or `DISCARD`.
    Setting(Setting),
    /// `LISTEN`, `UNLISTEN` or `NOTIFY`.
    Channel(ChannelRequest),
    /// `DECLARE`.
    Declare(Declaration, Box<Query>),
    /// `FETCH`, or `MOVE`, which returns no rows.
    Fetch { name: String, motion: Motion, returns_rows: bool },
    /// `CLOSE` of one cursor, or of all.
    Close(Option<String>),
    /// `PREPARE`, with the types of the first parameters.
    Prepare { name: String, types: Vec<Option<Type>>, body: Arc<Command> },
    /// `EXECUTE`, with its arguments.
    Execute(String, Vec<Expr>),
    /// `DEALLOCATE` of one prepared statement, or of all.
    Deallocate(Option<String>),
    /// Any other statement. It fails when it runs, after the earlier ones of its message.
    Unsupported(String),
    /// The same for a form of a write or of `EXPLAIN`. It cannot be described either.
    UnsupportedForm(String),
}

#[derive(Clone, Copy, Debug)]
pub enum Maintenance {
    Analyze,
    Vacuum,
}

#[derive(Clone, Debug)]
pub enum Control {
    Begin { modes: Vec<TransactionMode>, tag: &'static str },
    Commit { chains: bool },
    Rollback { chains: bool },
    Savepoint(Ident),
    Release(Ident),
    RollbackTo(Ident),
    ImportSnapshot(String),
}

#[derive(Clone, Debug)]
pub enum Setting {
    Set(Box<Set>),
    Reset(Reset),
    Show(Vec<Ident>),
    Discard(DiscardObject),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ChannelRequest {
    Listen(String),
    /// None for all channels.
    Unlisten(Option<String>),
    /// With a payload.
    Notify(String, String),
}

/// How a statement outside of `BEGIN` relates to the implicit transaction of its message or pipeline.
#[derive(Clone, Copy)]
pub(crate) enum Grouping<'a> {
    /// It may take a snapshot or row locks, which the transaction keeps.
    Reads,
    /// It needs a commit, in which this table must be able to take part.
    Writes(Option<&'a ObjectName>),
    /// It makes the transaction explicit.
    Adopts,
    /// It is a part of the transaction, if one has begun.
    Joins,
    /// The same, but only of one that has written.
    JoinsWrites,
    /// It cannot be a part of one. What precedes it commits first.
    Alone,
}

impl Statement {
    /// What it does.
    #[must_use]
    pub fn command(&self) -> &Command {
        &self.command
    }

    /// The `body` of its `PREPARE` or `COPY TO`, as a statement.
    #[must_use]
    pub fn inner(&self, body: &Arc<Command>) -> Self {
        Self { command: Arc::clone(body), ..self.clone() }
    }

    /// The parameters within `PREPARE` are not its own.
    pub(crate) fn parameter_count(&self) -> Result<usize> {
        if let Command::Prepare { .. } = self.command() { Ok(0) } else { self.parameters.clone() }
    }
}

impl Command {
    pub(crate) fn query(&self) -> Option<&Query> {
        if let Self::Query(query) = self { Some(query) } else { None }
    }

    /// Whether it is a query without `FROM`. Pools and health checks send those.
    pub(crate) fn is_probe(&self) -> bool {
        self.query().and_then(|query| query.body.as_select()).is_some_and(|select| select.from.is_empty())
    }

    pub(crate) fn is_commit(&self) -> bool {
        matches!(self, Self::Transaction(Control::Commit { .. }))
    }

    pub(crate) fn only_reads(&self) -> bool {
        matches!(self, Self::Query(_) | Self::Explain { .. } | Self::ExplainWrite(_) | Self::Declare(..))
    }

    /// Whether it reads, writes or locks. All others need no slot, and do not count as a query of their transaction.
    pub(crate) fn accesses_data(&self) -> bool {
        let writes =
            matches!(self, Self::Write(_) | Self::Compound(_) | Self::CopyFrom { .. } | Self::Truncate(_));
        writes
            || self.only_reads()
            || matches!(self, Self::Define(_) | Self::Lock { is_exclusive: true, .. } | Self::Refresh(_))
    }

    /// Whether its result has rows, if it has so many columns. The rows of a query may have none.
    pub(crate) fn returns_rows(&self, columns: usize) -> bool {
        self.query().is_some() || columns > 0 && !matches!(self, Self::Declare(..) | Self::Define(_))
    }

    /// Whether the gateway serves it, with its portals, its prepared statements or the messages of `COPY`.
    #[must_use]
    pub fn is_served(&self) -> bool {
        matches!(self, Self::Declare(..) | Self::Fetch { .. } | Self::Close(_))
            || matches!(self, Self::Prepare { .. } | Self::Execute(..) | Self::Deallocate(_))
            || matches!(self, Self::CopyFrom { .. } | Self::CopyTo(..))
    }

    /// Its kind, if a single request cannot run it.
    pub(crate) fn needs_connection(&self) -> Option<&'static str> {
        match self {
            Self::Setting(Setting::Show(_)) => None,
            Self::Transaction(_) | Self::Setting(_) | Self::Channel(_) => Some("a transaction or setting"),
            _ => (self.is_served() || matches!(self, Self::Lock { .. }))
                .then_some("COPY, PREPARE, LOCK or a cursor"),
        }
    }

    pub(crate) fn grouping(&self) -> Grouping<'_> {
        match self {
            Self::Query(_)
            | Self::Explain { .. }
            | Self::ExplainWrite(_)
            | Self::Declare(..)
            | Self::Lock { is_exclusive: false, .. }
            | Self::Transaction(Control::ImportSnapshot(_)) => Grouping::Reads,
            Self::Write(write) => Grouping::Writes(Some(&write.table)),
            Self::CopyFrom { table, .. } => Grouping::Writes(Some(table)),
            Self::CopyTo(body, _) => body.grouping(),
            Self::Compound(compound) if compound.main.query().is_none() => compound.main.grouping(),
            // These wait for their builds.
            Self::Define(it) if matches!(&it.ddl, Ddl::CreateIndex(index) if !index.unique) => {
                Grouping::Alone
            }
            Self::Define(it) if matches!(&it.ddl, Ddl::CreateView(view) if view.materialized) => {
                Grouping::Alone
            }
            Self::Define(it) if it.ddl.needs_autocommit() => Grouping::Alone,
            Self::Refresh(_) | Self::Maintain(Maintenance::Vacuum, _) => Grouping::Alone,
            Self::Compound(_) | Self::Define(_) | Self::Truncate(_) | Self::Lock { .. } => {
                Grouping::Writes(None)
            }
            Self::Transaction(Control::Begin { .. }) => Grouping::Adopts,
            Self::Transaction(_)
            | Self::Setting(Setting::Discard(DiscardObject::ALL | DiscardObject::TEMP)) => {
                Grouping::JoinsWrites
            }
            Self::Maintain(..)
            | Self::Setting(_)
            | Self::Channel(_)
            | Self::Fetch { .. }
            | Self::Close(_)
            | Self::Prepare { .. }
            | Self::Execute(..)
            | Self::Deallocate(_)
            | Self::Unsupported(_)
            | Self::UnsupportedForm(_) => Grouping::Joins,
        }
    }

    /// The relations that it reads, writes or defines, as they are written. Common tables are not among them.
    pub(crate) fn relations(&self) -> Vec<ObjectName> {
        match self {
            Self::Query(query) | Self::Explain { query, .. } | Self::Declare(_, query) => table_names(query),
            Self::Write(write) | Self::ExplainWrite(write) => {
                [write.table_names(), vec![write.table.clone()]].concat()
            }
            Self::Compound(compound) => compound.relations(),
            Self::CopyFrom { table, .. } => vec![table.clone()],
            Self::Truncate(truncate) => truncate.table_names.iter().map(|it| it.name.clone()).collect(),
            Self::Define(definition) => definition.ddl.relations(),
            _ => Vec::new(),
        }
    }
}
