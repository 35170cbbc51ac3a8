//! Whether the quotas of a table take a write. `ebla_kernel::quota` decides, and `features/tenants/` counts the rows.

use crate::tablet::routes::TableInfo;
use bytes::Bytes;
use ebla_kernel::ids::{TableId, Tick};
use ebla_kernel::op::{Action, Op, Token};
use ebla_kernel::quota::{Meter, Quota, Verdict};
use ebla_proto::error::{ApiError, RETRY_MS, Reason};
use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// How long a writer waits for a count before it asks again. Small prefixes are counted by then.
const COUNT_RETRY_MS: u64 = 10;

/// The admitted writes whose tokens a meter keeps.
const TOKENS_KEPT: usize = 16;

/// A prefix of a table.
type Tenant = (TableId, Bytes);

/// What this server knows of the prefixes that it has taken writes for. It is an extension of the node.
#[derive(Default)]
pub struct QuotaMeters {
    state: Mutex<State>,
    has_wanted: Notify,
}

#[derive(Default)]
struct State {
    /// Each has the tokens of the last writes that it has admitted. The further parts of such a transaction do not wait for a
    /// count, because that would wait for the prepared part.
    meters: HashMap<Tenant, (Meter, VecDeque<Token>)>,
    /// The prefixes that are to be counted.
    wanted: VecDeque<Tenant>,
}

impl QuotaMeters {
    /// Counts a write against the quotas of its rows.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED`, or `OVERLOADED` while the rows are counted.
    pub(super) fn admit(
        &self,
        table: &TableInfo,
        (ops, token): (&[Op], Token),
        now: Tick,
    ) -> Result<(), ApiError> {
        let State { meters, wanted } = &mut *self.state();
        let tenant = |quota: &Quota| (table.id, quota.prefix.clone());
        let mut added = Vec::new();
        for Op { action, .. } in ops.iter().filter(|op| !table.definitions.hides(op.action.route_key())) {
            for quota in table.quotas.of_key(action.route_key()) {
                let (meter, admitted) = meters.entry(tenant(quota)).or_default();
                if matches!(action, Action::Delete { .. } | Action::DeleteRange { .. }) {
                    meter.note_delete();
                    continue;
                }
                let (verdict, begins_count) = meter.judge(now, quota.bytes_max);
                if begins_count {
                    wanted.push_back(tenant(quota));
                    self.has_wanted.notify_one();
                }
                if verdict != Verdict::Wait || !admitted.contains(&token) {
                    check(verdict, table, quota)?;
                }
                let counter_bytes = if matches!(action, Action::Add { .. }) { size_of::<i64>() } else { 0 };
                added.push((quota, action.bytes() + counter_bytes));
            }
        }
        for (quota, bytes) in added {
            let (meter, admitted) = meters.entry(tenant(quota)).or_default();
            meter.add(bytes as u64);
            if admitted.front() != Some(&token) {
                admitted.truncate(TOKENS_KEPT - 1);
                admitted.push_front(token);
            }
        }
        Ok(())
    }

    /// The next prefix that is to be counted.
    pub async fn next_wanted(&self) -> Tenant {
        loop {
            if let Some(tenant) = self.state().wanted.pop_front() {
                return tenant;
            }
            self.has_wanted.notified().await;
        }
    }

    /// Takes the bytes of a prefix; none if the count has failed.
    pub fn end_count(&self, tenant: &Tenant, now: Tick, bytes: Option<u64>) {
        if let Some((meter, _)) = self.state().meters.get_mut(tenant) {
            meter.end_count(now, bytes);
        }
    }

    /// Forgets the prefixes that no longer have a quota. Writes to them are not metered, so their counts would be wrong.
    pub fn retain(&self, has_quota: impl Fn(&Tenant) -> bool) {
        self.state().meters.retain(|tenant, _| has_quota(tenant));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn check(verdict: Verdict, table: &TableInfo, Quota { prefix, bytes_max }: &Quota) -> Result<(), ApiError> {
    let (name, prefix) = (&table.table.name, prefix.escape_ascii());
    match verdict {
        Verdict::Admit => Ok(()),
        Verdict::Wait => {
            let hint = format!(
                "the rows of prefix \"{prefix}\" are being counted for its quota; nothing was written: try again, and if this \
                 lasts, look in `ebla status` for a tablet without a leader"
            );
            Err(ApiError::new(Reason::Overloaded, hint).with(RETRY_MS, COUNT_RETRY_MS))
        }
        Verdict::Exceeded(bytes) => {
            metrics::counter!("ebla_quota_refusals_total").increment(1);
            let hint = format!(
                "prefix \"{prefix}\" of table {name:?} has {bytes} bytes, and its quota is {bytes_max}; nothing was written: \
                 delete rows, or raise the quota with `ebla quota set`"
            );
            Err(ApiError::new(Reason::QuotaExceeded, hint).with("bytes", bytes).with("limit", bytes_max))
        }
    }
}
