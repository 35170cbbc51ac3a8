//! Group commit for the rows of idle parts. Alone, each would cost a sync.

use crate::limits::{HEARTBEAT_LINGER, HEARTBEATS_PER_WRITE};
use crate::{Result, lock};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Hlc, Reason};
use ebla_kernel::meta::FEEDS_TABLE;
use ebla_kernel::op::Op;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

/// The rows that wait for the next write.
#[derive(Clone, Default)]
pub(crate) struct Heartbeats(Arc<Mutex<Vec<Heartbeat>>>);

struct Heartbeat {
    op: Op,
    after: Hlc,
    written: oneshot::Sender<Result<Hlc>>,
}

impl Heartbeats {
    /// Writes a row above `after`. None if it must be written alone, because the condition of some row has failed.
    pub(crate) async fn write(&self, client: &Client, op: Op, after: Hlc) -> Option<Result<Hlc>> {
        let (written, answer) = oneshot::channel();
        {
            let mut waiting = lock(&self.0);
            if waiting.is_empty() {
                tokio::spawn(self.clone().flush(client.clone()));
            }
            waiting.push(Heartbeat { op, after, written });
        }
        answer
            .await
            .ok()
            .filter(|written| !written.as_ref().is_err_and(|it| it.reason() == Reason::ConditionFailed))
    }

    async fn flush(self, client: Client) {
        tokio::time::sleep(HEARTBEAT_LINGER).await;
        // A part that has stopped is releasing its claim.
        let mut waiting =
            std::mem::take(&mut *lock(&self.0)).into_iter().filter(|it| !it.written.is_closed());
        loop {
            let group: Vec<_> = waiting.by_ref().take(HEARTBEATS_PER_WRITE).collect();
            let Some(after) = group.iter().map(|it| it.after).max() else { return };
            let (ops, answers): (Vec<_>, Vec<_>) = group.into_iter().map(|it| (it.op, it.written)).unzip();
            let written = client.internal().write_within(FEEDS_TABLE, &ops, (after, Hlc::MAX)).await;
            answers.into_iter().for_each(|answer| drop(answer.send(written.clone())));
        }
    }
}
