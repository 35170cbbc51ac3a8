//! A refused write may be the retry of a committed one.
//!
//! Since the first try, the disk may have filled up, or the table may have got a schema. A refusal says that nothing
//! was written, so its caller would write again under a new token. The server therefore looks the token up first.
//! Unlike `GetOutcome`, this does not fence the token: a write that never ran may still run later.

use super::node::Node;
use super::write::CheckedWrite;
use crate::tablet::pipeline::Ask;
use crate::tablet::routes::TableInfo;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::sequence::Evidence;
use ebla_kernel::tablet::{Answer, Patience, Refusal};
use ebla_proto::convert::route_key;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;

/// The refusal of a write before it has reached the sequencer.
pub struct Refused {
    /// The reason.
    pub error: ApiError,
    /// The write, if an earlier try may have passed the same check.
    pub retry: Option<Box<CheckedWrite>>,
}

impl From<ApiError> for Refused {
    fn from(error: ApiError) -> Self {
        Self { error, retry: None }
    }
}

impl From<Refused> for ApiError {
    fn from(refused: Refused) -> Self {
        refused.error
    }
}

impl Node {
    /// Refuses a write for the present state of its table or server.
    pub(super) fn refuse(&self, write: CheckedWrite, error: ApiError) -> Refused {
        // After `OVERLOADED` the caller sends the same token again.
        let is_final = error.reason != Reason::Overloaded;
        Refused { error, retry: (is_final && !self.tokens.made(write.token)).then(|| Box::new(write)) }
    }

    /// The outcome of an earlier try of a refused write.
    ///
    /// # Errors
    /// The refusal if no try has run, or the reason for which this server cannot tell.
    pub async fn answer_refused(&self, refused: Refused) -> Result<v1::WriteResponse, ApiError> {
        let may_be_commit =
            matches!(refused.error.reason, Reason::BatchSpansTablets | Reason::NeedsTransaction);
        let earlier = match &refused.retry {
            Some(write) if write.table.shape.is_crdt() => self.earlier_try_alone(write).await,
            Some(write) if may_be_commit => {
                self.earlier_try(write).await.map(|first| first.map(|it| widen_session(it, &write.table)))
            }
            Some(write) => self.earlier_try(write).await,
            None => Ok(None),
        };
        self.meters.count_refusal(earlier.and_then(|earlier| earlier.ok_or(refused.error)))
    }

    async fn earlier_try(&self, write: &CheckedWrite) -> Result<Option<v1::WriteResponse>, ApiError> {
        let tablet = self.locate(&write.table, route_key(&write.ops))?;
        // No timestamp is early enough, so the core can only recognize the token or refuse.
        let evidence = Evidence { until: Some(Hlc::MIN), ..Evidence::default() };
        let (level, token) = (write.level, Some(write.token));
        let ask =
            Ask::Write { ops: Vec::new(), level, token, evidence, sealer: None, patience: Patience::Waits };
        match self.ask(tablet.id, ask, write.deadline).await? {
            Answer::Refused(Refusal::Rejected(_) | Refusal::NotEnoughReplicas | Refusal::Busy) => Ok(None),
            answer => self.write_response(&tablet, answer, write.token).map(Some),
        }
    }
}

/// Makes the session of a transaction valid in all its tablets, by leaving out the home's position. A write at
/// `leader` or in memory keeps it: that has one tablet, and a failover or restart can drop it.
pub fn widen_session(mut write: v1::WriteResponse, home: &TableInfo) -> v1::WriteResponse {
    let is_in_memory = home.table.spec.is_some_and(|spec| spec.kind() == v1::TableKind::Memory);
    if !is_in_memory && write.level.is_some_and(|level| level.kind() != v1::AckKind::Leader) {
        write.session = Some(v1::SessionToken { ts: write.ts, ..Default::default() });
    }
    write
}
