//! Refusals: why a request was not carried out, and what its client can do next.

use super::node::Node;
use crate::storage::store::StoreError;
use crate::tablet::pipeline::SubmitError;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ids::TabletId;
use ebla_kernel::sequence::Reject;
use ebla_kernel::sequence::limits::RANGE_TOMBSTONE_BYTES_MAX;
use ebla_kernel::shape::Shape;
use ebla_kernel::tablet::Refusal;
use ebla_kernel::transaction::limits::PARTS_MAX;
use ebla_proto::error::{ApiError, Reason};

impl Node {
    /// Says where `key` is served, as far as this server knows.
    #[must_use]
    pub fn elsewhere(&self, table: &TableInfo, key: &[u8]) -> ApiError {
        let routes = self.routes.now();
        let Some(tablet) = routes.tablet_of(table.id, key) else {
            let hint = "this server knows no tablet for the key: fetch the route again";
            return ApiError::new(Reason::StaleRoute, hint);
        };
        let named = |error: ApiError| error.with("tablet", tablet.id).with("epoch", tablet.epoch);
        if self.resumed_server().is_some_and(|own| [0, own].contains(&tablet.leader_server_id)) {
            return named(self.awaits_masters(TabletId(tablet.id)));
        }
        match routes.server(tablet.leader_server_id) {
            Some(server) => {
                let hint = format!("tablet {} is led by {}: ask there", tablet.id, server.address);
                named(ApiError::new(Reason::NotLeader, hint)).with("leader", &server.address)
            }
            None => {
                let hint = format!("tablet {} has no leader now: try again", tablet.id);
                named(ApiError::new(Reason::Unavailable, hint))
            }
        }
    }

    /// The refusal of a server that has restarted, and that only a master can make the leader of `tablet`.
    fn awaits_masters(&self, tablet: TabletId) -> ApiError {
        let closed = self.directory.load().tablet(tablet).and_then(|copy| copy.closed());
        let past = closed.map(|closed| {
            format!(
                ", or read at an earlier timestamp: this copy has the rows up to timestamp {}",
                closed.ts().0
            )
        });
        let hint = format!(
            "tablet {} has no leader, and its server has reached no master since it started: start the masters{}",
            tablet.0,
            past.unwrap_or_default()
        );
        ApiError::new(Reason::Unavailable, hint)
    }

    /// The answer to a request that the core of `tablet` refused.
    pub(crate) fn refusal(&self, tablet: &TabletHandle, refusal: Refusal) -> ApiError {
        self.refusal_of(tablet.id, refusal)
    }

    /// The same for a tablet on any server.
    pub(crate) fn refusal_of(&self, tablet: TabletId, refusal: Refusal) -> ApiError {
        match refusal {
            Refusal::NotLeader => {
                let hint = format!("this server no longer serves tablet {}: fetch the route again", tablet.0);
                ApiError::new(Reason::NotLeader, hint).with("tablet", tablet.0)
            }
            Refusal::OutOfRange => {
                let hint = format!(
                    "a batch is atomic within one tablet, and some of its rows are outside of tablet {}: \
                     send it to `TransactionService.Commit`, or split the batch by tablet; nothing was written",
                    tablet.0
                );
                ApiError::new(Reason::BatchSpansTablets, hint).with("tablet", tablet.0)
            }
            Refusal::NoLease => no_lease(tablet),
            Refusal::Transferring => {
                let hint = format!(
                    "tablet {} is being handed over to another server; nothing was written: try again",
                    tablet.0
                );
                ApiError::new(Reason::Unavailable, hint).with("tablet", tablet.0)
            }
            Refusal::Sealed => {
                let hint = format!(
                    "a split or merge is about to replace tablet {}; nothing was written: try again",
                    tablet.0
                );
                ApiError::new(Reason::Unavailable, hint).with("tablet", tablet.0)
            }
            Refusal::Retired => self.retired(tablet),
            Refusal::Busy => ApiError::new(
                Reason::Overloaded,
                "too many writes of the tablet are waiting for copies, or this one was queued past its timeout; \
                 nothing was written: try again a little later",
            ),
            Refusal::WaitTimedOut => ApiError::new(
                Reason::TimedOut,
                "an earlier write or transaction of the same row is still undecided; nothing was written: try again",
            ),
            Refusal::NotEnoughReplicas => ApiError::new(
                Reason::NotEnoughReplicas,
                "too few copies are in sync and answer their leader; nothing was written: wait for them, or use a \
                 lower ack level if this one is above `leader`",
            ),
            Refusal::TokenTooOld => ApiError::new(
                Reason::TokenTooOld,
                "the token is older than servers remember (five minutes at most); the write did not run now: \
                 read the row to see whether the write took effect earlier, or check the client's clock",
            )
            .with("now_ms", self.time_alone().ms()),
            Refusal::TokenFenced => ApiError::new(
                Reason::TokenFenced,
                "an outcome lookup for this token reported that the write never ran, so it never will: \
                 write again with a new token",
            ),
            Refusal::Locked | Refusal::InDoubt => ApiError::new(
                Reason::Locked,
                "a transaction holds one of the rows; nothing was written: try again, or see `ebla transaction list`",
            ),
            Refusal::Conflict => ApiError::new(
                Reason::Conflict,
                "a row has changed since the transaction read it, or a lock was lost; nothing was written: \
                 run the transaction again",
            ),
            Refusal::Deadlock => ApiError::new(
                Reason::Deadlock,
                "transactions wait for each other's locks; nothing was written: run the transaction again",
            ),
            Refusal::AttemptEnded => ApiError::new(
                Reason::Unavailable,
                "a tablet of the transaction did not answer in time; nothing was written: try again",
            ),
            Refusal::ClockOffset => ApiError::new(
                Reason::Unavailable,
                "the clocks of the transaction's servers differ by too much; nothing was written: see `ebla status`",
            ),
            Refusal::TooManyParts => ApiError::new(
                Reason::LimitReached,
                format!(
                    "the transaction spans more than {PARTS_MAX} tablets, or has too many operations on the same keys; \
                     nothing was written: divide it"
                ),
            ),
            Refusal::Rejected(reject) => rejected(reject),
        }
    }

    /// Others have taken the tablet's place; the first try is here, where their leader was.
    fn retired(&self, tablet: TabletId) -> ApiError {
        let hint = format!(
            "a split or merge replaced tablet {}; nothing was written: fetch the route again",
            tablet.0
        );
        let error = ApiError::new(Reason::StaleRoute, hint).with("tablet", tablet.0);
        let own = self.peers.identity().map_or(0, |own| own.run.server.0);
        match self.routes.now().server(own) {
            Some(server) => error.with("leader", &server.address),
            None => error,
        }
    }
}

/// The sequencer did not take the request; nothing was done.
impl From<SubmitError> for ApiError {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Full => {
                Self::new(Reason::Overloaded, "too many requests are waiting: try again a little later")
            }
            SubmitError::Stopped => stopping(),
        }
    }
}

/// The request is for a table of another shape. Names the commands that the table has instead.
pub fn wrong_shape(table: &TableInfo) -> ApiError {
    let name = &table.table.name;
    let instead = match table.shape {
        Shape::Rows | Shape::Crdt { .. } => {
            format!("use `ebla get {name} KEY` and `ebla set {name} KEY VALUE`")
        }
        Shape::Log { .. } => format!("use `ebla log read {name}` and `ebla log append {name} MESSAGE`"),
        Shape::Series { .. } => {
            format!("use `ebla series query {name} SERIES` and `ebla series write {name} SERIES VALUE`")
        }
        Shape::Dialect if table.definitions.is_hashed() => {
            format!("connect a client to a port that serves it, as with `--redis {name}=HOST:PORT`")
        }
        Shape::Dialect => {
            format!(
                "use `ebla get {name} KEY` and `ebla set {name} KEY VALUE --column FAMILY:NAME` for wide rows, and `ebla file` for files"
            )
        }
    };
    let shape = table.definitions.dialect().unwrap_or(table.shape.name());
    let hint =
        format!("table {name:?} has the shape {shape}, which does not support this request: {instead}");
    ApiError::new(Reason::WrongShape, hint).with("shape", shape)
}

/// A condition, or a write that was lost and is done again, needs one order of all writes.
pub(super) fn needs_order(table: &TableInfo) -> ApiError {
    let hint = format!(
        "every copy of table {:?} takes writes, so none can check a condition; nothing was \
         written: leave the condition out, or use a table with the shape rows",
        table.table.name
    );
    ApiError::new(Reason::BadRequest, hint).with("shape", table.shape.name())
}

/// Copies know different writes only in tables that let each of them take some.
pub fn not_merged() -> ApiError {
    let hint = "only reads of current rows in crdt tables can merge several copies: leave merged_copies \
                (--merged) out";
    ApiError::new(Reason::BadRequest, hint)
}

/// The copy was built a moment ago, or others are about to take its place.
pub fn not_open(tablet: &TabletHandle) -> ApiError {
    let hint = format!(
        "this copy of tablet {} does not know yet which writes are folded: try again, or another copy",
        tablet.id.0
    );
    ApiError::new(Reason::Unavailable, hint).with("tablet", tablet.id.0)
}

/// The server stops; the route will name another one.
pub fn stopping() -> ApiError {
    ApiError::new(Reason::Draining, "this server is stopping: fetch the route again")
}

/// The leader may not answer: its lease is over.
pub(super) fn no_lease(tablet: TabletId) -> ApiError {
    let hint = format!(
        "the leader of tablet {} has lost contact with the other copies; nothing was written: try again",
        tablet.0
    );
    ApiError::new(Reason::Unavailable, hint).with("tablet", tablet.0)
}

fn rejected(reject: Reject) -> ApiError {
    match reject {
        Reject::ReadAgain | Reject::Pending | Reject::Overtaken => {
            ApiError::new(Reason::Overloaded, "the row changes faster than it can be read: try again")
        }
        Reject::ConditionFailed { op, actual } => {
            let present = actual.map_or("there is no live version".to_owned(), |ts| {
                format!("the live version has timestamp {}", ts.0)
            });
            let hint = format!(
                "the condition of operation {op} does not hold ({present}); nothing was written: \
                 read the row and decide again"
            );
            let error = ApiError::new(Reason::ConditionFailed, hint).with("op", op);
            match actual {
                Some(ts) => error.with("actual_ts", ts.0),
                None => error,
            }
        }
        Reject::TooLate => ApiError::new(
            Reason::ClaimEnded,
            "the claim has ended; nothing was written: claim the part again",
        ),
        Reject::TooManyRangeTombstones => {
            let hint = format!(
                "the tablet has reached its limit of {RANGE_TOMBSTONE_BYTES_MAX} bytes of range tombstones; nothing was \
                 written: delete fewer rows at once, or wait for the table's retention to pass"
            );
            ApiError::new(Reason::LimitReached, hint)
        }
        Reject::OutsideOfTablet => {
            let hint = "the end of the lane is in another tablet; nothing was written: fetch the route again";
            ApiError::new(Reason::StaleRoute, hint)
        }
        Reject::NotACounter { op } => {
            let hint = format!(
                "operation {op} adds to a row that is not a counter: delete the row first, or use another key"
            );
            ApiError::new(Reason::NotACounter, hint).with("op", op)
        }
        Reject::CounterOverflow { op, value } => {
            let hint = format!(
                "operation {op} would exceed the range of a signed 64-bit counter, which is at {value}; nothing was written"
            );
            ApiError::new(Reason::CounterOverflow, hint).with("op", op).with("value", value)
        }
    }
}

/// The refusal when the store cannot be read.
#[must_use]
pub fn store_error(error: StoreError) -> ApiError {
    tracing::error!(error = &error as &dyn std::error::Error, "a read failed");
    match error {
        StoreError::Corrupt { what } => {
            let hint = format!(
                "cannot read the row: a data file of its server is damaged ({what}): see `A disk has errors` \
                 in docs/runbook.md"
            );
            ApiError::new(Reason::Corrupt, hint)
        }
        StoreError::NewerFormat { .. } | StoreError::Engine { .. } => {
            ApiError::new(Reason::Internal, format!("cannot read the row: {error}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_meets_damage_is_not_told_to_empty_a_server() {
        let error = store_error(StoreError::Corrupt { what: "a block of 7.sst".to_owned() });
        assert_eq!(error.reason, Reason::Corrupt);
        assert!(error.message.contains("a block of 7.sst") && !error.message.contains("--data-dir"));
    }
}
