//! What transactions use of a server: its memory, and their metrics.
//!
//! Prepares and locks end inside the cores. So their memory is what the last survey has found, and everything that was
//! admitted since. Only a new survey refuses.

use super::limits::{COMMIT_BYTES_MAX, GAUGES_EVERY, ITEM_BYTES, LOCK_RESERVE_BYTES};
use crate::request::{Node, stopping};
use crate::tablet::pipeline::Control;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::tablet::Tablet;
use ebla_kernel::transaction::{Owner, Part};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use metrics::{Counter, counter, gauge};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

/// The counts of one server. Memory is in bytes.
#[derive(Default)]
pub(super) struct Usage {
    /// The limit of `buffered`, and that of `locks`. One request may exceed it.
    share: AtomicUsize,
    /// The commits that this server coordinates.
    buffered: AtomicUsize,
    locks: Held,
    /// Prepares have their own limit, so clients can still lock other rows during a large commit.
    prepares: Held,
    pub commits: AtomicU64,
    pub conflicts: AtomicU64,
    outcomes: Outcomes,
}

/// An upper bound of memory in the cores.
#[derive(Default)]
struct Held {
    bytes: AtomicUsize,
    recounting: tokio::sync::Mutex<()>,
}

/// How much of it a tablet has.
type Measure = fn(&Tablet) -> usize;

impl Held {
    /// False if the limit is reached.
    async fn try_add(
        &self,
        node: &Node,
        bytes: usize,
        limit: usize,
        measure: Measure,
    ) -> Result<bool, ApiError> {
        if self.bytes.load(Relaxed) > limit && Box::pin(self.recount(node, limit, measure)).await? > limit {
            return Ok(false);
        }
        self.bytes.fetch_add(bytes, Relaxed);
        Ok(true)
    }

    /// Corrects the bound if it is still above `limit`, and gives it.
    async fn recount(&self, node: &Node, limit: usize, measure: Measure) -> Result<usize, ApiError> {
        let _alone = self.recounting.lock().await;
        let before = self.bytes.load(Relaxed);
        if before <= limit {
            return Ok(before);
        }
        let found = survey(node, move |sum: &mut usize, _, tablet| *sum += measure(tablet)).await?;
        self.bytes.fetch_add(found.wrapping_sub(before), Relaxed);
        Ok(found)
    }
}

struct Outcomes([Counter; 4]);

impl Default for Outcomes {
    fn default() -> Self {
        Self(
            ["committed", "conflict", "deadlock", "other"]
                .map(|outcome| counter!("ebla_transactions_total", "outcome" => outcome)),
        )
    }
}

/// The memory of one commit, until it is dropped.
pub(super) struct Buffered<'a>(&'a Usage, usize);

impl Drop for Buffered<'_> {
    fn drop(&mut self) {
        self.0.buffered.fetch_sub(self.1, Relaxed);
    }
}

impl Usage {
    pub fn set_share(&self, bytes: usize) {
        self.share.store(bytes, Relaxed);
    }

    /// Admits a commit.
    pub fn buffer<'a>(&self, parts: impl Iterator<Item = &'a Part>) -> Result<Buffered<'_>, ApiError> {
        let bytes = parts.map(|part| part.bytes() + ITEM_BYTES * (part.ops.len() + part.checks.len())).sum();
        let (others, buffered) = (self.buffered.fetch_add(bytes, Relaxed), Buffered(self, bytes));
        if others > self.share.load(Relaxed) { Err(overloaded("commits")) } else { Ok(buffered) }
    }

    /// Admits locks of a client. No retry helps an owner that fills the share alone.
    pub async fn hold_for_client(&self, node: &Node, owner: Owner, bytes: usize) -> Result<(), ApiError> {
        let share = self.share.load(Relaxed);
        let Err(refusal) = self.hold_locks(node, bytes, share).await else { return Ok(()) };
        let add = move |sum: &mut usize, _: &TabletHandle, tablet: &Tablet| {
            *sum += tablet.locks().map_or(0, |locks| locks.bytes_of(owner));
        };
        if Box::pin(survey(node, add)).await? <= share {
            return Err(refusal);
        }
        let hint = format!(
            "this transaction holds more row locks than fit a server's {share} bytes for them: lock fewer rows, or raise --memory"
        );
        Err(ApiError::new(Reason::LimitReached, hint))
    }

    /// Admits locks of a coordinator.
    pub async fn hold_for_commit(&self, node: &Node, bytes: usize) -> Result<(), ApiError> {
        self.hold_locks(node, bytes, self.share.load(Relaxed) + LOCK_RESERVE_BYTES).await
    }

    async fn hold_locks(&self, node: &Node, bytes: usize, limit: usize) -> Result<(), ApiError> {
        if self.locks.try_add(node, bytes, limit, locked_bytes).await? {
            Ok(())
        } else {
            Err(overloaded("row locks"))
        }
    }

    /// Admits a prepare.
    pub async fn hold_prepare(&self, node: &Node, bytes: usize) -> Result<(), ApiError> {
        if self.prepares.try_add(node, bytes, COMMIT_BYTES_MAX, prepared_bytes).await? {
            Ok(())
        } else {
            Err(too_many_large_commits())
        }
    }

    /// Counts the outcome of a commit.
    pub fn count(&self, response: &Result<v1::CommitResponse, ApiError>) {
        let [committed, conflict, deadlock, other] = &self.outcomes.0;
        let outcome =
            response.as_ref().map(|response| response.write.as_ref().map(v1::WriteResponse::outcome));
        match outcome.map_err(|error| error.reason) {
            Ok(Some(v1::WriteOutcome::Committed)) => {
                self.commits.fetch_add(1, Relaxed);
                committed.increment(1);
            }
            Err(Reason::Conflict) => {
                self.conflicts.fetch_add(1, Relaxed);
                conflict.increment(1);
            }
            Err(Reason::Deadlock) => deadlock.increment(1),
            Ok(_) | Err(_) => other.increment(1),
        }
    }
}

/// Sets the gauges until the server ends.
pub(super) async fn keep_gauges(node: &Node) {
    let mut was_idle = false;
    loop {
        let now_ms = node.clock.now_ms();
        let Ok(counts) = survey(node, move |counts, _, tablet| tally(counts, tablet, now_ms)).await else {
            return;
        };
        let is_idle = counts == v1::TransactionCounts::default();
        // The servers of one process share the gauges, so an idle one leaves them alone.
        if !(std::mem::replace(&mut was_idle, is_idle) && is_idle) {
            gauge!("ebla_transactions_prepared").set(counts.prepared as f64);
            gauge!("ebla_transaction_oldest_prepare_seconds").set(counts.oldest_prepared_ms as f64 / 1e3);
            gauge!("ebla_row_locks").set(counts.locks as f64);
            gauge!("ebla_row_lock_waiters").set(counts.waiters as f64);
        }
        tokio::time::sleep(GAUGES_EVERY).await;
    }
}

/// Folds the tablets that lead transactions here. `visit` runs in their sequencers.
pub(super) async fn survey<T: Default + Send + 'static>(
    node: &Node,
    visit: impl Fn(&mut T, &TabletHandle, &Tablet) + Send + Sync + 'static,
) -> Result<T, ApiError> {
    let shared = Arc::new((Mutex::new(T::default()), visit));
    let ask = |done: oneshot::Sender<()>| {
        let shared = Arc::clone(&shared);
        Control::Survey(Box::new(move |tablets| {
            let (sum, visit) = &*shared;
            let mut sum = sum.lock().expect("no holder of this lock panics");
            tablets.iter().for_each(|(handle, tablet)| visit(&mut sum, handle, tablet));
            // The task that asked may have ended.
            let _ = done.send(());
        }))
    };
    node.sequencers.ask_all(ask).await.ok_or_else(stopping)?;
    Ok(std::mem::take(&mut *shared.0.lock().expect("no holder of this lock panics")))
}

/// Adds a tablet to the counts.
pub(super) fn tally(counts: &mut v1::TransactionCounts, tablet: &Tablet, now_ms: u64) {
    let records = tablet.records();
    let oldest_ms = records.prepares().next().map_or(0, |prepare| now_ms.saturating_sub(prepare.id.ts.ms()));
    counts.oldest_prepared_ms = counts.oldest_prepared_ms.max(oldest_ms);
    counts.prepared += records.prepares().len() as u64;
    counts.commit_records += records.commits().len() as u64;
    if let Some(locks) = tablet.locks() {
        counts.locks += locks.len() as u64;
        counts.waiters += locks.waiters().count() as u64;
    }
}

fn locked_bytes(tablet: &Tablet) -> usize {
    tablet.locks().map_or(0, |locks| locks.bytes() + locks.wanted_bytes())
}

fn prepared_bytes(tablet: &Tablet) -> usize {
    tablet.records().prepares().map(|prepare| prepare.bytes()).sum()
}

pub(super) fn too_many_large_commits() -> ApiError {
    let hint =
        "the server is busy with large commits: try again a little later, or see `ebla transaction list`";
    ApiError::new(Reason::Overloaded, hint)
}

fn overloaded(what: &str) -> ApiError {
    let hint = format!(
        "{what} have used up their share of the server's memory: try again a little later, or raise --memory"
    );
    ApiError::new(Reason::Overloaded, hint)
}
