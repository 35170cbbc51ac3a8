//! Advisory locks are row locks in a system table that has no rows. The worker takes them with its own rights.

use super::Actor;
use crate::error::{Result, failure};
use crate::run::system_tables::create_system_table;
use crate::settings::LOCK_TIMEOUT;
use ebla_client::v1::LockMode;
use ebla_client::{LockWait, Reason, RowLocks};
use ebla_kernel::meta::LOCKS_TABLE;
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::limits::LOCKED_SPANS_MAX;
use ebla_pgtypes::effects::AdvisoryLock;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// The locks of a session, and how often it has taken each.
#[derive(Debug, Default)]
pub(crate) struct Held {
    owner: Option<RowLocks>,
    counts: BTreeMap<AdvisoryLock, u64>,
}

fn row_lock(lock: &AdvisoryLock) -> (Vec<KeyRange>, LockMode) {
    (
        vec![KeyRange::only(format!("{:?}", lock.key).as_bytes())],
        if lock.is_shared { LockMode::Share } else { LockMode::Update },
    )
}

impl Held {
    /// False if it is not held.
    pub(super) async fn unlock(&mut self, lock: &AdvisoryLock) -> bool {
        match self.counts.get_mut(lock) {
            None => return false,
            Some(1) => self.remove(lock).await,
            Some(count) => *count -= 1,
        }
        true
    }

    /// Releases all locks of the transaction, or else all of the session.
    pub(crate) async fn release(&mut self, of_transaction: bool) {
        let locks: Vec<_> =
            self.counts.keys().filter(|lock| lock.ends_with_transaction == of_transaction).copied().collect();
        for lock in locks {
            Box::pin(self.remove(&lock)).await;
        }
    }

    async fn remove(&mut self, lock: &AdvisoryLock) {
        self.counts.remove(lock);
        let twin = AdvisoryLock { ends_with_transaction: !lock.ends_with_transaction, ..*lock };
        if let Some(owner) = self.owner.take_if(|_| self.counts.is_empty()) {
            owner.release().await;
        } else if let Some(owner) = self.owner.as_mut().filter(|_| !self.counts.contains_key(&twin)) {
            let (spans, mode) = row_lock(lock);
            owner.unlock(LOCKS_TABLE, spans, mode).await;
        }
    }
}

impl Actor {
    /// False if another session holds it.
    pub(super) async fn lock(&self, lock: AdvisoryLock, waits: bool) -> Result<bool> {
        let (client, mut held) = (self.engine.feeds.client().await?, self.backend.advisory.lock().await);
        if held.counts.len() >= LOCKED_SPANS_MAX {
            let hint = format!("a session has at most {LOCKED_SPANS_MAX} advisory locks: release some");
            return Err(failure(Reason::LimitReached, "54000", hint));
        }
        create_system_table(client, LOCKS_TABLE, None).await?;
        let deadline = self.reading.settings.duration(LOCK_TIMEOUT).map(|timeout| Instant::now() + timeout);
        let ((spans, mode), wait) =
            (row_lock(&lock), if waits { LockWait::Until(deadline) } else { LockWait::Skip(1) });
        let owner = held.owner.get_or_insert_with(|| client.row_locks());
        let is_granted = !self.waiting(owner.lock(LOCKS_TABLE, spans, mode, wait)).await?.granted.is_empty();
        if is_granted {
            *held.counts.entry(lock).or_default() += 1;
        }
        Ok(is_granted)
    }
}
