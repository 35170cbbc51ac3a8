//! Writes one batch of an editor as an ordinary write, without a token.

use super::queue::Class;
use crate::request::{CheckedWrite, Node, check_writable};
use crate::tablet::pipeline::{Ask, Reply, Request};
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::edit::Submission;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Pos;
use ebla_kernel::sequence::{Evidence, Reject};
use ebla_kernel::tablet::{Answer, Patience, Refusal};
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How a batch has ended.
pub(super) enum Outcome {
    Committed(Pos, Hlc),
    /// It has not run, because the editor had not seen the last write.
    Overtaken,
    /// It has not run, or was reverted.
    Refused(ApiError),
    Unknown,
}

pub(super) async fn commit(
    node: &Node,
    tablet: &Arc<TabletHandle>,
    submission: Submission,
    class: Class,
) -> Outcome {
    let began = Instant::now();
    let written = write(node, tablet, submission, class).await;
    // A refusal is counted for each of its calls.
    let ts = if let Ok(Outcome::Committed(_, ts)) = &written { ts.0 } else { 0 };
    node.note_write_ended(tablet, (began, Duration::ZERO), Ok(ts));
    written.unwrap_or_else(Outcome::Refused)
}

async fn write(
    node: &Node,
    tablet: &Arc<TabletHandle>,
    submission: Submission,
    class: Class,
) -> Result<Outcome, ApiError> {
    let Submission { ops, follows } = submission;
    let checked = node.routes.checked.enter();
    let table = node.routes.now().table_of(tablet.table).cloned();
    let table = table.ok_or_else(|| node.refusal(tablet, Refusal::NotLeader))?;
    if ops.is_empty() {
        node.check_serving(&table, tablet, tablet.range.start())?;
        let is_same = tablet.serving() == Some(follows.epoch);
        return Ok(if is_same {
            Outcome::Committed(follows, tablet.applied_ts())
        } else {
            Outcome::Overtaken
        });
    }
    check_writable(&table)?;
    let (level, sealer, deadline) =
        (class.level.unwrap_or(table.ack), node.keys.sealer(&table)?, node.deadline(0));
    let write = CheckedWrite { checked, level, deadline, ..CheckedWrite::own(node, table, ops) };
    let _memory = node.admit_as(tablet, &write, class.frees_space)?;
    if let Some(delay) = node.delay_of(tablet, &write)? {
        delay.pass().await;
    }
    node.await_credit(tablet, &write.ops, deadline).await?;
    node.note_writes(tablet, &write.ops);
    let evidence = Evidence { follows: Some(follows), ..node.evidence_anywhere(tablet, &write.ops).await? };
    let ask = Ask::Write { ops: write.ops, level, token: None, evidence, sealer, patience: Patience::Waits };
    let (reply, answer) = oneshot::channel();
    node.submit(vec![Request {
        tablet: tablet.id,
        ask,
        deadline,
        reply: Reply::Once(reply),
        checked: write.checked,
    }])?;
    match answer.await.unwrap_or(Answer::Unknown) {
        Answer::Committed(committed) => Ok(Outcome::Committed(committed.pos, committed.ts)),
        Answer::Unknown | Answer::Reached | Answer::Transaction(_) => Ok(Outcome::Unknown),
        Answer::Refused(Refusal::Rejected(Reject::Overtaken | Reject::ReadAgain)) => Ok(Outcome::Overtaken),
        Answer::Refused(refusal) => Err(node.refusal(tablet, refusal)),
        Answer::Reverted => {
            let hint = "too few copies confirmed the write in time, so it was reverted: try again";
            Err(ApiError::new(Reason::Unavailable, hint))
        }
    }
}
