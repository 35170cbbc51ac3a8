//! Whether the reads and checks of a part hold at the end of the log.
//!
//! As for the conditions of a write, the shell reads the store first, and [`Recent`] has what that read may have missed.

use super::locks::LockTable;
use super::part::{Check, Part, Test};
use crate::hlc::Hlc;
use crate::ids::Epoch;
use crate::mutated;
use crate::op::{Body, Condition, Version};
use crate::range::KeyRange;
use crate::sequence::{Evidence, Recent, Reject};
use crate::tablet::Refusal;

/// What the store has of the span of a check, as of [`Evidence::as_of`] or later.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Found {
    /// The newest version of a span's only key, as in [`Evidence::rows`].
    Row(Option<Version>),
    /// A summary of any other span. The shell may stop at the first row that fails the check.
    Range {
        /// The newest version or range tombstone in it; zero for none.
        newest: Hlc,
        /// Whether it has no live row now.
        is_empty: bool,
        /// The first expiry of the rows that were live at the snapshot.
        expires_ms: Option<u64>,
    },
}

/// The state that a part is compared with.
pub(crate) struct Validation<'a> {
    /// With all writes in its index.
    pub recent: &'a Recent,
    pub evidence: &'a Evidence,
    pub locks: &'a LockTable,
    /// The timestamp of the next entry.
    pub ts: Hlc,
    /// Whether this leader has seen everything since a read of a span in an epoch (x2).
    pub continues: &'a dyn Fn(&KeyRange, Epoch) -> bool,
}

/// The result of one test.
struct Verdict {
    holds: bool,
    /// It depends on a write that may still be reverted.
    is_pending: bool,
    /// The timestamp of the live row.
    actual: Option<Hlc>,
    /// When the first row expires that it depends on.
    expires_ms: Option<u64>,
}

impl Validation<'_> {
    /// The greatest commit timestamp at which the part's checks, conditions and adds hold (x3).
    pub(crate) fn run(&self, part: &Part, found: &[Found]) -> Result<Hlc, Refusal> {
        let is_stale = self.evidence.as_of < self.recent.forgotten() || found.len() != part.checks.len();
        if is_stale && part.reads().next().is_some() {
            return Err(Refusal::Rejected(Reject::ReadAgain));
        }
        let (mut until, mut reject) = (Hlc::MAX, None);
        let is_lost = |check: &Check| {
            check.grant().is_some_and(|grant| self.locks.proven(&check.span, grant).is_none())
        };
        if part.checks.iter().any(is_lost) && !mutated!(transaction LockUnproven) {
            return Err(Refusal::Conflict);
        }
        for (check, found) in part.checks.iter().zip(found).filter(|(check, _)| check.grant().is_none()) {
            let Verdict { holds, is_pending, actual, expires_ms } = self.test(check, found)?;
            until = until.min(last_before(expires_ms));
            // A conflict has precedence, because the transaction may do something else in its next run.
            let failure = match check.index {
                None if !holds || self.ts > until => return Err(Refusal::Conflict),
                _ if is_pending => Some(Reject::Pending),
                Some(op) if !holds => Some(Reject::ConditionFailed { op, actual }),
                Some(_) | None => None,
            };
            reject = reject.or(failure);
        }
        for key in part.ops.iter().filter(|op| op.needs_read()).filter_map(|op| op.action.key()) {
            let (newest, _) = self.newest(key, self.evidence.rows.get(key).and_then(Option::as_ref))?;
            let live = newest.filter(|version| version.is_live(self.ts));
            until = until.min(last_before(live.and_then(|version| version.expires_ms)));
        }
        reject.map_or(Ok(until), |reject| Err(Refusal::Rejected(reject)))
    }

    fn test(&self, check: &Check, found: &Found) -> Result<Verdict, Refusal> {
        let (newest, is_empty, expires_ms) = match found {
            Found::Row(stored) => return self.test_row(check, stored.as_ref()),
            Found::Range { newest, is_empty, expires_ms } => (*newest, *is_empty, *expires_ms),
        };
        let missed = || self.recent.within(&check.span).filter(|(seq, _)| *seq > self.evidence.as_of);
        let is_pending = missed().any(|(_, write)| write.pending.is_some());
        let (holds, expires_ms) = match check.test {
            Test::Unchanged { at, epoch } => {
                let written = missed().map(|(_, write)| write.version.ts).fold(newest, Hlc::max);
                let is_same = written <= at || mutated!(transaction PhantomIgnored);
                (is_same && (self.continues)(&check.span, epoch), expires_ms)
            }
            // An insert into an empty range, or a delete from another one, may change the answer.
            Test::Empty
                if !is_pending && missed().any(|(_, write)| write.version.is_live(self.ts) == is_empty) =>
            {
                return Err(Refusal::Rejected(Reject::ReadAgain));
            }
            Test::Empty => (is_empty, None),
            Test::Holds(_) | Test::Exists | Test::Granted(_) => (false, None),
        };
        Ok(Verdict { holds, is_pending, actual: None, expires_ms })
    }

    fn test_row(&self, check: &Check, stored: Option<&Version>) -> Result<Verdict, Refusal> {
        let (newest, is_pending) = self.newest(check.span.start(), stored)?;
        let read_at = if let Test::Unchanged { at, .. } = check.test { at } else { self.ts };
        let live = newest.as_ref().filter(|version| version.is_live(read_at));
        let holds = match &check.test {
            Test::Unchanged { at, epoch } => {
                let is_change = |version: &Version| {
                    let is_delete = matches!(version.body, Body::Tombstone(_));
                    version.ts > *at && !(is_delete && mutated!(transaction DeleteIgnored))
                };
                !newest.as_ref().is_some_and(is_change) && (self.continues)(&check.span, *epoch)
            }
            Test::Holds(Condition::TsIs(_)) if mutated!(transaction LockTrusted) => true,
            Test::Holds(condition) => condition.holds(newest.as_ref(), self.ts),
            Test::Exists => live.is_some(),
            Test::Empty => live.is_none(),
            Test::Granted(_) => false,
        };
        let (actual, expires_ms) = (live.map(|live| live.ts), live.and_then(|live| live.expires_ms));
        Ok(Verdict { holds, is_pending, actual, expires_ms })
    }

    /// The newest version of a row, and whether it is pending.
    fn newest(&self, key: &[u8], stored: Option<&Version>) -> Result<(Option<Version>, bool), Refusal> {
        let Some(write) = self.recent.newest(key) else { return Ok((stored.cloned(), false)) };
        let is_pending = write.pending.is_some();
        Ok((Some(write.opened(stored).map_err(Refusal::Rejected)?), is_pending))
    }
}

/// The last timestamp at which a row with this expiry is live.
fn last_before(expires_ms: Option<u64>) -> Hlc {
    expires_ms.filter(|_| !mutated!(transaction ExpiryIgnored)).map_or(Hlc::MAX, |ms| Hlc::new(ms, 0).prev())
}
