//! The one shape of errors on the wire: a canonical gRPC code, `ErrorInfo{reason, domain,
//! metadata}` and a message that says what to do next. It is short enough for the headers of an
//! answer, whatever it names.

use crate::header::{short_facts, short_text};
use crate::v1::CallError;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// Domain of every `ErrorInfo` of Ebla.
pub const DOMAIN: &str = "ebla";

/// How long an overloaded server asks its clients to wait, in milliseconds.
const OVERLOADED_RETRY_MS: u64 = 20;

/// The fact that says how long to wait before the next try, in milliseconds. In a status `RetryInfo` says it,
/// too.
pub const RETRY_MS: &str = "retry_ms";

macro_rules! reasons {
    ($($(#[$meta:meta])* $name:ident = $text:literal, $code:ident;)*) => {
        /// What went wrong, in a word that programs can compare.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
        pub enum Reason { $($(#[$meta])* $name),* }

        impl Reason {
            /// How many there are; `reason as usize` is below it.
            pub const COUNT: usize = [$(Self::$name),*].len();

            /// The word in `ErrorInfo.reason`.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }

            /// The canonical gRPC code that goes with it.
            #[must_use]
            pub fn code(self) -> Code {
                match self { $(Self::$name => Code::$code),* }
            }

            /// Reads the word back.
            #[must_use]
            pub fn parse(text: &str) -> Option<Self> {
                match text { $($text => Some(Self::$name),)* _ => None }
            }
        }
    };
}

reasons! {
    /// The request breaks a rule of the API.
    BadRequest = "BAD_REQUEST", InvalidArgument;
    /// No table of this name.
    TableNotFound = "TABLE_NOT_FOUND", NotFound;
    /// A table of this name exists.
    TableExists = "TABLE_EXISTS", AlreadyExists;
    /// A job restores the table from a backup; clients cannot read or write it until that is done.
    TableRestoring = "TABLE_RESTORING", FailedPrecondition;
    /// No tablet of this id.
    TabletNotFound = "TABLET_NOT_FOUND", NotFound;
    /// The tablet was split or merged; others have replaced it.
    TabletRetired = "TABLET_RETIRED", FailedPrecondition;
    /// No job of this id.
    JobNotFound = "JOB_NOT_FOUND", NotFound;
    /// Another job is about the same tablet.
    JobConflict = "JOB_CONFLICT", FailedPrecondition;
    /// The job has ended, or is past its commit point.
    JobEnded = "JOB_ENDED", FailedPrecondition;
    /// The job failed or was cancelled; nothing of it stays.
    JobFailed = "JOB_FAILED", Aborted;
    /// No server of this id.
    ServerNotFound = "SERVER_NOT_FOUND", NotFound;
    /// A table wants more copies than there are servers up; nothing was created.
    TooFewServers = "TOO_FEW_SERVERS", FailedPrecondition;
    /// Leadership cannot go where it was asked to go.
    NotTransferable = "NOT_TRANSFERABLE", FailedPrecondition;
    /// A copy cannot move where it was asked to go.
    NotMovable = "NOT_MOVABLE", FailedPrecondition;
    /// No backup of this name, or no schedule of this target.
    BackupNotFound = "BACKUP_NOT_FOUND", NotFound;
    /// No such record in the loss ledger.
    RecordNotFound = "RECORD_NOT_FOUND", NotFound;
    /// This copy is not recent enough for the read; another one, or the leader, may be.
    CopyBehind = "COPY_BEHIND", Unavailable;
    /// A condition of the batch does not hold; nothing was written.
    ConditionFailed = "CONDITION_FAILED", Aborted;
    /// The table has another shape than the request is for; nothing was written.
    WrongShape = "WRONG_SHAPE", FailedPrecondition;
    /// The consumer does not hold the lane any more; neither the acknowledgement nor its results took effect.
    LaneTaken = "LANE_TAKEN", Aborted;
    /// A point lies too far in the future, or is older than its table keeps points; nothing was written.
    PointTime = "POINT_TIME", OutOfRange;
    /// The writer knows too little of which series lie in several slots; nothing was written.
    SeriesSpread = "SERIES_SPREAD", FailedPrecondition;
    /// The row is not a counter, or the sum leaves 64 bits.
    NotACounter = "NOT_A_COUNTER", FailedPrecondition;
    /// The sum leaves the range of a signed 64-bit counter.
    CounterOverflow = "COUNTER_OVERFLOW", OutOfRange;
    /// This server does not lead the tablet; metadata may name who does.
    NotLeader = "NOT_LEADER", FailedPrecondition;
    /// This server does not have the tablet, or others have replaced it; fetch the route again.
    StaleRoute = "STALE_ROUTE", FailedPrecondition;
    /// A batch is atomic within one tablet, and its rows lie in several; nothing was written.
    BatchSpansTablets = "BATCH_SPANS_TABLETS", FailedPrecondition;
    /// Too few in-sync copies for the level; nothing was written.
    NotEnoughReplicas = "NOT_ENOUGH_REPLICAS", Unavailable;
    /// No server that could answer can be reached now.
    Unavailable = "UNAVAILABLE", Unavailable;
    /// The server is stopping.
    Draining = "DRAINING", Unavailable;
    /// A queue is full; try again after the given time.
    Overloaded = "OVERLOADED", ResourceExhausted;
    /// The access token is at one of its limits; try again after the given time.
    RateLimited = "RATE_LIMITED", ResourceExhausted;
    /// A bound of the data model is reached.
    LimitReached = "LIMIT_REACHED", ResourceExhausted;
    /// A subscriber did not keep up with what was published and was cut off.
    SubscriberTooSlow = "SUBSCRIBER_TOO_SLOW", ResourceExhausted;
    /// A request to a room has reached no subscriber.
    NoSubscribers = "NO_SUBSCRIBERS", NotFound;
    /// The lease has expired or was revoked; nothing was written.
    LeaseNotFound = "LEASE_NOT_FOUND", NotFound;
    /// The lock has expired or was released, and another caller may hold it.
    LockLost = "LOCK_LOST", FailedPrecondition;
    /// There is no named watch or snapshot of this name.
    HoldNotFound = "HOLD_NOT_FOUND", NotFound;
    /// The rows of a prefix have reached their quota; nothing was written, deletes continue.
    QuotaExceeded = "QUOTA_EXCEEDED", ResourceExhausted;
    /// The table in memory is at its limit; nothing was written, deletes continue.
    MemoryLimit = "MEMORY_LIMIT", ResourceExhausted;
    /// The disk is too full for new rows; deletes continue.
    DiskFull = "DISK_FULL", ResourceExhausted;
    /// The timestamp is outside of what is kept.
    TimestampOutOfRange = "TIMESTAMP_OUT_OF_RANGE", OutOfRange;
    /// What a watch wants is no longer kept.
    WatchTooOld = "WATCH_TOO_OLD", OutOfRange;
    /// The consumer of a watch did not keep up; it continues with its token.
    WatchTooSlow = "WATCH_TOO_SLOW", ResourceExhausted;
    /// The write token is older than what is remembered; it was not run now.
    TokenTooOld = "TOKEN_TOO_OLD", FailedPrecondition;
    /// The write token was fenced by a question for its outcome; it will never run.
    TokenFenced = "TOKEN_FENCED", FailedPrecondition;
    /// The write did not take effect and never will.
    Reverted = "REVERTED", Aborted;
    /// What the session has seen was lost in a failover; its rows may be older.
    WriteLost = "WRITE_LOST", DataLoss;
    /// The deadline passed.
    TimedOut = "TIMED_OUT", DeadlineExceeded;
    /// Another run of this server, or another holder of its identity, is registered.
    Superseded = "SUPERSEDED", FailedPrecondition;
    /// The server belongs to another cluster.
    WrongCluster = "WRONG_CLUSTER", FailedPrecondition;
    /// The masters' metadata is older than what the tablet server has seen.
    MetadataBehind = "METADATA_BEHIND", FailedPrecondition;
    /// Members of an older release may still return, and they would not know what was asked for.
    NotFinalized = "NOT_FINALIZED", FailedPrecondition;
    /// The keys of an encrypted table were destroyed: its values are lost.
    KeyDestroyed = "KEY_DESTROYED", FailedPrecondition;
    /// The place of backups, or the key of their files, cannot be used as it was given.
    BackupTarget = "BACKUP_TARGET", FailedPrecondition;
    /// Stored bytes are damaged.
    Corrupt = "CORRUPT", DataLoss;
    /// The call names no token that this cluster accepts.
    Unauthenticated = "UNAUTHENTICATED", Unauthenticated;
    /// The token does not allow the call.
    PermissionDenied = "PERMISSION_DENIED", PermissionDenied;
    /// A bug or a failed disk.
    Internal = "INTERNAL", Internal;
    /// The table is protected against deletion.
    TableProtected = "TABLE_PROTECTED", FailedPrecondition;
    /// A value does not fit the schema of its table; nothing was written.
    SchemaMismatch = "SCHEMA_MISMATCH", InvalidArgument;
    /// The new schema is not compatible with the current one.
    SchemaConflict = "SCHEMA_CONFLICT", FailedPrecondition;
    /// A statement has a wrong syntax, name, type, parameter or page token.
    BadQuery = "BAD_QUERY", InvalidArgument;
    /// The statement is valid SQL that Ebla does not run.
    SqlUnsupported = "SQL_UNSUPPORTED", Unimplemented;
    /// A statement met an overflow, a division by zero or a failed cast.
    QueryFailed = "QUERY_FAILED", OutOfRange;
    /// No worker is running.
    NoWorker = "NO_WORKER", Unavailable;
    /// No feed of this name, or the table has no search index.
    FeedNotFound = "FEED_NOT_FOUND", NotFound;
    /// A feed has not caught up by the deadline, or no worker holds one of its parts.
    FeedBehind = "FEED_BEHIND", Unavailable;
    /// The worker's claim on a part of a feed has ended; nothing was written.
    ClaimEnded = "CLAIM_ENDED", Aborted;
    /// The state of the search index that a page token names is no longer kept.
    PageTooOld = "PAGE_TOO_OLD", OutOfRange;
    /// A migration fills the table, or has replaced it; nothing was written.
    ReadOnly = "READ_ONLY", FailedPrecondition;
    /// The bucket has no file with this path.
    FileNotFound = "FILE_NOT_FOUND", NotFound;
    /// The bytes of a file do not have the expected hash; nothing was stored.
    HashMismatch = "HASH_MISMATCH", InvalidArgument;
    /// The upload was committed, aborted or idle for too long, or another writer has resumed it.
    UploadEnded = "UPLOAD_ENDED", Aborted;
    /// Something has changed that the transaction read; nothing was written.
    Conflict = "CONFLICT", Aborted;
    /// The transaction and others wait for each other's locks; nothing was written.
    Deadlock = "DEADLOCK", Aborted;
    /// Another transaction holds one of the rows; nothing was written.
    Locked = "LOCKED", Aborted;
    /// The file was replaced, and its download has outlived the retention.
    FileChanged = "FILE_CHANGED", Aborted;
    /// A row would violate a constraint of its table; nothing was written.
    ConstraintViolated = "CONSTRAINT_VIOLATED", FailedPrecondition;
    /// The table has constraints, so it takes commits and no plain writes; nothing was written.
    NeedsTransaction = "NEEDS_TRANSACTION", FailedPrecondition;
    /// The cluster is a standby, and only serves reads; nothing was changed.
    Standby = "STANDBY", FailedPrecondition;
}

/// An error of the API.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ApiError {
    /// For programs.
    pub reason: Reason,
    /// For people: what happened and what to do next.
    pub message: String,
    /// Facts that go with the reason.
    pub metadata: BTreeMap<String, String>,
}

/// What a caller reads when a server has no such call, such as a master that is asked for rows.
const NO_SUCH_CALL: &str =
    "the server does not know this call: it has another role, or runs an older release";

impl ApiError {
    /// An error without metadata.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), metadata: BTreeMap::new() }
    }

    /// Adds a fact.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl fmt::Display) -> Self {
        self.metadata.insert(name.to_owned(), value.to_string());
        self
    }

    /// Says that the request may have taken effect. A client that retries then recognizes its own work.
    #[must_use]
    pub fn indefinite(self) -> Self {
        self.with("definite", false)
    }

    /// How long to wait before the next try, where that is known.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        let told = self.metadata.get(RETRY_MS).and_then(|ms| ms.parse().ok());
        told.or((self.reason == Reason::Overloaded).then_some(OVERLOADED_RETRY_MS)).map(Duration::from_millis)
    }

    /// Reads the error out of a status; one that Ebla did not make keeps its code's meaning.
    #[must_use]
    pub fn from_status(status: &Status) -> Self {
        let info = status.get_details_error_info().filter(|info| info.domain == DOMAIN);
        let reason = info.as_ref().and_then(|info| Reason::parse(&info.reason));
        Self {
            reason: reason.unwrap_or_else(|| reason_of_code(status.code())),
            message: match status.message() {
                // No server of Ebla says so little, except where it lacks the whole call.
                "" if status.code() == Code::Unimplemented => NO_SUCH_CALL.to_owned(),
                message => message.to_owned(),
            },
            metadata: info.map(|info| info.metadata.into_iter().collect()).unwrap_or_default(),
        }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ApiError {}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        let retry_after = error.retry_after();
        let metadata: HashMap<String, String> = short_facts(error.metadata).into_iter().collect();
        let mut details = ErrorDetails::with_error_info(error.reason.as_str(), DOMAIN, metadata);
        if retry_after.is_some() {
            details.set_retry_info(retry_after);
        }
        Self::with_error_details(error.reason.code(), short_text(error.message), details)
    }
}

impl From<ApiError> for CallError {
    fn from(error: ApiError) -> Self {
        Self {
            code: error.reason.code() as i32,
            message: short_text(error.message),
            reason: error.reason.as_str().to_owned(),
            metadata: short_facts(error.metadata).into_iter().collect(),
        }
    }
}

impl From<CallError> for ApiError {
    fn from(error: CallError) -> Self {
        let code = Code::from_i32(error.code);
        Self {
            reason: Reason::parse(&error.reason).unwrap_or_else(|| reason_of_code(code)),
            message: error.message,
            metadata: error.metadata.into_iter().collect(),
        }
    }
}

/// The nearest reason for a status that carries none, such as one made by a transport.
fn reason_of_code(code: Code) -> Reason {
    match code {
        Code::InvalidArgument => Reason::BadRequest,
        Code::DeadlineExceeded | Code::Cancelled => Reason::TimedOut,
        Code::ResourceExhausted => Reason::Overloaded,
        Code::Unavailable | Code::Unknown => Reason::Unavailable,
        Code::DataLoss => Reason::Corrupt,
        Code::OutOfRange => Reason::TimestampOutOfRange,
        Code::NotFound => Reason::TableNotFound,
        Code::AlreadyExists => Reason::TableExists,
        Code::FailedPrecondition => Reason::StaleRoute,
        Code::Unauthenticated => Reason::Unauthenticated,
        Code::PermissionDenied => Reason::PermissionDenied,
        Code::Ok | Code::Aborted | Code::Unimplemented | Code::Internal => Reason::Internal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn survives_a_status_and_a_frame() {
        let error = ApiError::new(Reason::NotLeader, "ask server 2").with("leader", "127.0.0.1:7402");
        assert_eq!(ApiError::from_status(&Status::from(error.clone())), error);
        assert_eq!(ApiError::from(CallError::from(error.clone())), error);
    }

    #[test]
    fn a_server_that_lacks_a_call_is_no_riddle() {
        let error = ApiError::from_status(&Status::new(Code::Unimplemented, ""));
        assert_eq!((error.reason, error.message.as_str()), (Reason::Internal, NO_SUCH_CALL));
    }

    #[test]
    fn overload_says_when_to_come_back() {
        let status = Status::from(ApiError::new(Reason::Overloaded, "full"));
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert!(status.get_details_retry_info().is_some());
        let status = Status::from(ApiError::new(Reason::RateLimited, "slower").with(RETRY_MS, 1_500));
        let info = status.get_details_retry_info().unwrap();
        assert_eq!(info.retry_delay, Some(Duration::from_millis(1_500)));
        assert!(Status::from(ApiError::new(Reason::BadRequest, "no")).get_details_retry_info().is_none());
    }
}
