//! The row locks of one transaction, in any tablets and tables.

use super::commit::{checked_keys, written_keys};
use super::lease::{Lease, LockOwner, Notice};
use super::locked_rows::scan_keys;
use super::proofs::{Grants, Proofs};
use super::read_set::Read;
use crate::calls::{Cell, Outcome};
use crate::client::{Client, Internal};
use crate::connections::{Call, expect_lock, mismatch};
use crate::error::Error;
use crate::limits::{LOCK_CALL_SPANS_MAX, LOCKED_ROW_READS};
use crate::retries::{ServedBy, TableKey, Target};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::DeadlockDetector;
use ebla_kernel::transaction::limits::LOCKED_SPANS_MAX;
use ebla_proto::convert;
use ebla_proto::error::Reason;
use ebla_proto::v1::{self, LockMode};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// What to do about a span that another transaction holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum LockWait {
    /// Queue for it. The deadline, if any, is checked every 200 ms.
    Until(Option<Instant>),
    /// Fail with `LOCKED`.
    Never,
    /// Skip it, and lock at most this many spans, in their order.
    Skip(usize),
}

/// The result of [`RowLocks::lock`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Locked {
    /// Which of the spans are locked, rising from 0.
    pub granted: Vec<usize>,
    /// The newest row for each of those; none for a range. Empty if the caller may not read them.
    pub rows: Vec<Option<Cell>>,
    /// A read at this timestamp sees the newest versions of the locked spans.
    pub ts: Hlc,
    /// The lowest epoch of the leaders that have answered.
    pub(super) epoch: u64,
    table: LockedTable,
}

impl Locked {
    /// The read with which a commit validates a locked span.
    pub(crate) fn unchanged(&self, span: &KeyRange) -> v1::SpanCheck {
        Read { span: span.clone(), version: None, snapshot: Some((self.ts, self.epoch)) }.to_wire()
    }
}

/// Tells a statement whether it has waited for the holder of its whole table (n6).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct LockedTable {
    /// The table that has the name.
    pub id: Option<u32>,
    /// No table lock has ended above this timestamp.
    pub unlocked: Hlc,
    /// Whether a transaction is altering it.
    pub is_leased: bool,
    /// The highest version of its schema. None unless the last leader has told one.
    pub schema_version: Option<u64>,
    /// Whether one of the locked rows may have a time to live.
    pub may_expire: bool,
}

impl Internal<&Locked> {
    /// What the leaders have said of the table.
    #[must_use]
    pub fn table(self) -> LockedTable {
        self.0.table
    }
}

/// Row locks, for layers that assemble their own commits. They are renewed until this is dropped.
///
/// A failover loses locks, and a plain write breaks them after a second. So a commit must validate locked rows too.
#[derive(Debug)]
#[non_exhaustive]
pub struct RowLocks {
    client: Client,
    began_ms: u64,
    group: Option<LockOwner>,
    /// From the first lock on, with the task that renews it.
    lease: Option<(Arc<Lease>, JoinHandle<()>)>,
    /// An unlock in flight. A later call must not overtake it.
    unlocking: Option<JoinHandle<()>>,
    /// They outlast the lease.
    proofs: Proofs,
}

/// What is the same for all spans of a call.
#[derive(Clone, Copy)]
struct Wish<'a> {
    table: &'a str,
    mode: LockMode,
    wait: LockWait,
    with_rows: bool,
    /// Makes the calls in place of the owner's client.
    delegate: Option<&'a Client>,
}

/// What the leaders have answered.
struct Grant {
    /// The locked spans by number, each with its row if that came along.
    rows: BTreeMap<usize, Option<v1::GetResponse>>,
    ts: Hlc,
    epoch: u64,
    table: LockedTable,
    /// Whether one range was locked in their place.
    is_escalated: bool,
}

impl Client {
    /// An owner of row locks. It calls no server before its first lock.
    #[must_use]
    pub fn row_locks(&self) -> RowLocks {
        RowLocks::new(self, self.shared.now_ms(), None)
    }
}

impl LockOwner {
    /// Further locks of this owner, with the rights of `client`. They must not conflict with its other locks.
    #[must_use]
    pub fn row_locks(&self, client: &Client) -> RowLocks {
        RowLocks::new(client, client.shared.now_ms(), Some(self.clone()))
    }
}

impl RowLocks {
    fn new(client: &Client, began_ms: u64, group: Option<LockOwner>) -> Self {
        let (client, proofs) = (client.clone(), Proofs::default());
        Self { client, began_ms, group, lease: None, unlocking: None, proofs }
    }

    /// Another owner of the same age.
    pub(super) fn successor(&self) -> Self {
        Self::new(&self.client, self.began_ms, self.group.clone())
    }

    /// Locks keys or ranges, and reads the rows of the keys. Above 10,000 locks in a table it locks one range that covers
    /// them. A call that is refused or dropped while it waits releases what it has taken, and keeps earlier locks.
    ///
    /// # Errors
    /// `LOCKED` as `wait` says, `DEADLOCK` for the youngest transaction of a cycle, or as [`Client::get`].
    pub async fn lock(
        &mut self,
        table: &str,
        spans: Vec<KeyRange>,
        mode: LockMode,
        wait: LockWait,
    ) -> Result<Locked, Error> {
        Internal(self).lock_as(None, table, spans, mode, wait).await
    }

    /// As [`Self::lock`], and gives only the timestamp.
    pub(super) async fn lock_without_rows(
        &mut self,
        table: &str,
        spans: &[KeyRange],
        mode: LockMode,
        wait: LockWait,
    ) -> Result<Hlc, Error> {
        Ok(self.take(spans, Wish { table, mode, wait, with_rows: false, delegate: None }).await?.ts)
    }

    /// Takes the spans, or one range in place of too many locks.
    async fn take(&mut self, spans: &[KeyRange], wish: Wish<'_>) -> Result<Grant, Error> {
        if let Some((range, covered)) = self.escalation(spans, wish) {
            match Box::pin(Acquisition::run(self, &[range], wish)).await {
                Ok(grant) => {
                    // The range stands for the locks that are still held now. Otherwise their loss must show later.
                    let replaced = self.proofs.remove(wish.table, &covered, wish.mode);
                    let are_held = Internal(&self.client).prove(replaced.parts(|_, _, _| true)).await.is_ok();
                    self.unlock(wish.table, covered, wish.mode).await;
                    if !are_held {
                        self.proofs.restore(replaced);
                    }
                    return Ok(Grant {
                        rows: (0..spans.len()).map(|index| (index, None)).collect(),
                        is_escalated: true,
                        table: LockedTable { may_expire: true, ..grant.table },
                        ..grant
                    });
                }
                // The caller may not write the keys between them.
                Err(error) if error.reason() == Reason::PermissionDenied => {}
                Err(error) => return Err(error),
            }
        }
        Acquisition::run(self, spans, wish).await
    }

    /// The range to lock instead of `spans`, and the locks that it replaces.
    fn escalation(&mut self, spans: &[KeyRange], wish: Wish<'_>) -> Option<(KeyRange, Vec<KeyRange>)> {
        let held = self.lease().held();
        let held = held.get(wish.table);
        if held.map_or(0, BTreeSet::len) + spans.len() <= LOCKED_SPANS_MAX
            || matches!(wish.wait, LockWait::Skip(_))
            || wish.delegate.is_some()
        {
            return None;
        }
        let held = held.into_iter().flatten().filter(|(_, mode)| *mode == wish.mode).map(|(span, _)| span);
        let range = held.clone().chain(spans).cloned().reduce(|all, span| all.hull(&span))?;
        let covered = held.filter(|span| **span != range).cloned().collect();
        Some((range, covered))
    }

    fn lease(&mut self) -> &Arc<Lease> {
        &self.lease.get_or_insert_with(|| Lease::start(&self.client, self.began_ms, self.group.clone())).0
    }

    /// Releases the locks with exactly these spans and this mode.
    pub async fn unlock(&mut self, table: &str, spans: Vec<KeyRange>, mode: LockMode) {
        self.settle().await;
        let lease = Arc::clone(self.lease());
        self.proofs.remove(table, &spans, mode);
        let pieces = lease.forget(table, spans, mode);
        self.in_background(async move { lease.tell(pieces, &Notice::Unlock(mode)).await });
        self.settle().await;
    }

    /// Releases all locks in a table.
    pub async fn unlock_table(&mut self, table: &str) {
        self.settle().await;
        let lease = Arc::clone(self.lease());
        self.proofs.remove_table(table);
        lease.tell(lease.forget_table(table), &Notice::UnlockAll).await;
    }

    /// Gives its later calls another timeout. A large commit takes longer than other calls.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.client = self.client.with_timeout(timeout);
    }

    /// Commits as the owner of the locks, and releases them whatever the result.
    ///
    /// # Errors
    /// As [`Client::commit`].
    pub async fn commit(mut self, request: v1::CommitRequest) -> Result<Outcome, Error> {
        self.finish(request).await
    }

    pub(super) async fn finish(&mut self, mut request: v1::CommitRequest) -> Result<Outcome, Error> {
        self.settle().await;
        request.owner = self.lease.as_ref().map(|(lease, _)| lease.owner());
        // A commit releases the locks in its tablets, unless it only repeats an earlier one.
        let mut named = BTreeSet::new();
        if request.owner.is_some() && request.token.is_none() {
            for (table, key) in written_keys(&request).chain(checked_keys(&request)) {
                named.extend(self.client.routes().tablet_id(table, key));
            }
        }
        let outcome = self.client.commit(request).await;
        if !matches!(outcome, Ok(Outcome::Committed(_))) {
            named.clear();
        }
        self.end_lease(&named);
        self.settle().await;
        outcome
    }

    /// Releases all locks, and waits for that.
    pub async fn release(mut self) {
        Internal(&mut self).release_all().await;
    }

    /// Stops the renewals, and unlocks in all tablets but `released`.
    fn end_lease(&mut self, released: &BTreeSet<u64>) {
        let Some((lease, renewals)) = self.lease.take() else { return };
        renewals.abort();
        let mut pieces = lease.forget_all();
        pieces.retain(|(_, tablet_id), _| !released.contains(tablet_id));
        if !pieces.is_empty() {
            self.in_background(async move { lease.tell(pieces, &Notice::UnlockAll).await });
        }
    }

    /// Lets an unlock outlive its caller. Outside of a runtime, the locks expire.
    fn in_background(&mut self, unlock: impl Future<Output = ()> + Send + 'static) {
        self.unlocking = Handle::try_current().ok().map(|runtime| runtime.spawn(unlock));
    }

    async fn settle(&mut self) {
        if let Some(unlocking) = &mut self.unlocking {
            // It fails only when its runtime ends.
            let _ = unlocking.await;
            self.unlocking = None;
        }
    }
}

impl Internal<&RowLocks> {
    /// Whether it has taken a lock in a table, and not unlocked it.
    #[must_use]
    pub fn has_locks_in(self, table: &str) -> bool {
        let has_locks = |lease: &Lease| lease.held().get(table).is_some_and(|held| !held.is_empty());
        self.proofs.has_table(table) || self.lease.as_ref().is_some_and(|(lease, _)| has_locks(lease))
    }

    /// Parts for a commit, which then fails with `CONFLICT` if one of the wanted locks was lost.
    #[must_use]
    pub fn proofs(self, is_wanted: impl Fn(&str, &KeyRange, LockMode) -> bool) -> Vec<v1::CommitPart> {
        self.proofs.parts(is_wanted)
    }
}

impl Internal<&mut RowLocks> {
    /// As [`RowLocks::lock`], with the rights of a `delegate`, if there is one. That never locks a range in place of the
    /// spans, because it would cover keys to which the owner has no claim.
    ///
    /// # Errors
    /// As [`RowLocks::lock`].
    pub async fn lock_as(
        self,
        delegate: Option<&Client>,
        table: &str,
        spans: Vec<KeyRange>,
        mode: LockMode,
        wait: LockWait,
    ) -> Result<Locked, Error> {
        if let Some(client) = delegate {
            self.0.lease().delegate(table, client);
        }
        let mut wish = Wish { table, mode, wait, with_rows: true, delegate };
        let Grant { rows, ts, epoch, table: state, is_escalated } = loop {
            match self.0.take(&spans, wish).await {
                Err(error) if wish.with_rows && error.reason() == Reason::PermissionDenied => {
                    wish.with_rows = false
                }
                grant => break grant?,
            }
        };
        let (granted, client, spans) =
            (rows.keys().copied().collect(), delegate.unwrap_or(&self.0.client), &spans);
        let rows = if wish.with_rows { rows } else { BTreeMap::new() };
        // Only a lock of their whole range keeps a scan from waiting for other transactions.
        let scanned = &if is_escalated && rows.len() > LOCKED_ROW_READS {
            Box::pin(scan_keys(client, table, spans, ts)).await
        } else {
            Vec::new()
        };
        let reads = rows.into_iter().map(|(index, row)| async move {
            match (spans[index].only_key(), row) {
                (None, _) => Ok(None),
                (Some(_), Some(row)) => Cell::from_wire(row),
                (Some(_), None) if let Some(Some(cell)) = scanned.get(index) => Ok(cell.clone()),
                (Some(key), None) => client.get_at(table, key.clone(), ts).await,
            }
        });
        let rows = stream::iter(reads).buffered(LOCKED_ROW_READS).try_collect().await?;
        Ok(Locked { granted, rows, ts, epoch, table: state })
    }

    /// Locks are renewed and released by name. These are the old and the new names of tables; none for a dropped one.
    pub async fn follow_renames(self, renames: &[(&str, Option<&str>)]) {
        self.0.settle().await;
        self.0.lease.iter().for_each(|(lease, _)| lease.follow_renames(renames));
    }

    /// Makes its later calls with another client.
    pub fn set_client(self, client: Client) {
        self.0.client = client;
    }

    /// As [`RowLocks::release`], but their proofs stay, and fail.
    pub async fn release_all(self) {
        self.0.settle().await;
        self.0.end_lease(&BTreeSet::new());
        self.0.settle().await;
    }
}

impl Drop for RowLocks {
    fn drop(&mut self) {
        self.end_lease(&BTreeSet::new());
    }
}

/// One call for locks, tablet after tablet. Dropped before its end, it leaves the queue and releases its locks.
struct Acquisition<'a> {
    locks: &'a mut RowLocks,
    lease: Arc<Lease>,
    wish: Wish<'a>,
    /// What is still to lock of each span, with its number.
    queue: VecDeque<(usize, KeyRange)>,
    /// The spans that the owner did not hold before.
    fresh: Vec<KeyRange>,
    /// The owner's other locks say whom it waits for.
    has_waited: bool,
    /// By the number of their span.
    grants: BTreeMap<usize, Grants>,
}

/// The spans of one request, and the rest of the last one if that continues in the next tablet.
type Cut = (Vec<KeyRange>, Option<KeyRange>);

impl<'a> Acquisition<'a> {
    async fn run(locks: &'a mut RowLocks, spans: &[KeyRange], wish: Wish<'a>) -> Result<Grant, Error> {
        locks.settle().await;
        let (lease, mut fresh) = (Arc::clone(locks.lease()), spans.to_vec());
        lease.note(wish.table, &mut fresh, wish.mode);
        let mut queue: Vec<_> = spans.iter().cloned().enumerate().collect();
        if !matches!(wish.wait, LockWait::Skip(_)) {
            // Key order takes the fewest calls, and avoids deadlocks.
            queue.sort_by(|(_, a), (_, b)| a.cmp(b));
        }
        let mut acquisition = Self {
            locks,
            lease,
            wish,
            queue: queue.into(),
            fresh,
            has_waited: false,
            grants: BTreeMap::new(),
        };
        let grant = acquisition.take_all().await?;
        let whole = std::mem::take(&mut acquisition.grants)
            .into_iter()
            .filter(|(index, _)| grant.rows.contains_key(index));
        acquisition
            .locks
            .proofs
            .note(wish.table, whole.map(|(index, grants)| ((spans[index].clone(), wish.mode), grants)));
        let granted: BTreeSet<_> = grant.rows.keys().map(|index| &spans[*index]).collect();
        let skipped = acquisition.fresh.drain(..).filter(|span| !granted.contains(span));
        // A skipped range may be locked in its first tablets.
        let (keys, ranges) = skipped.partition(|span| span.only_key().is_some());
        acquisition.lease.forget(wish.table, keys, wish.mode);
        acquisition.fresh = ranges;
        Ok(grant)
    }

    fn client(&self) -> &Client {
        self.wish.delegate.unwrap_or(&self.locks.client)
    }

    async fn take_all(&mut self) -> Result<Grant, Error> {
        let mut grant = Grant {
            rows: BTreeMap::new(),
            ts: Hlc::MIN,
            epoch: u64::MAX,
            table: LockedTable::default(),
            is_escalated: false,
        };
        let wanted = if let LockWait::Skip(limit) = self.wish.wait { limit } else { usize::MAX };
        while !self.queue.is_empty() && grant.rows.len() < wanted {
            let ((spans, mut rest), response) = self.take_next(wanted - grant.rows.len()).await?;
            if self.wish.wait == LockWait::Never && response.granted.len() < spans.len() {
                return Err(self.refusal(Reason::Locked, "another transaction holds"));
            }
            (grant.ts, grant.epoch) = (grant.ts.max(Hlc(response.ts)), grant.epoch.min(response.epoch));
            let asked: Vec<usize> = self.queue.drain(..spans.len()).map(|(index, _)| index).collect();
            grant.table = LockedTable {
                id: Some(response.table_id).filter(|id| *id != 0).or(grant.table.id),
                unlocked: grant.table.unlocked.max(Hlc(response.unlocked_ts)),
                is_leased: grant.table.is_leased || response.is_leased,
                schema_version: response
                    .schema_version
                    .and(grant.table.schema_version.max(response.schema_version)),
                may_expire: grant.table.may_expire
                    || response.schema_version.is_none()
                    || response.rows.len() < response.granted.len()
                    || response.rows.iter().any(|row| row.expires_ms > 0),
            };
            let (mut rows, mut grants) = (response.rows.into_iter(), response.grants.into_iter());
            for place in response.granted {
                let index = *asked.get(place as usize).ok_or_else(mismatch)?;
                if let Some(number) = grants.next() {
                    let piece = (spans[place as usize].clone(), number);
                    self.grants.entry(index).or_insert_with(|| Vec::with_capacity(1)).push(piece);
                }
                match rest.take_if(|_| asked.last() == Some(&index)) {
                    Some(rest) => self.queue.push_front((index, rest)),
                    None => drop(grant.rows.insert(index, rows.next())),
                }
            }
        }
        Ok(grant)
    }

    /// Asks the tablet of the next span until the wait ends.
    async fn take_next(&mut self, limit: usize) -> Result<(Cut, v1::LockResponse), Error> {
        let mut detector = DeadlockDetector::default();
        loop {
            let (cut, mut response) = self.ask(limit).await?;
            let Some(wait) = response.wait.take() else { return Ok((cut, response)) };
            if detector.is_victim(wait.is_cycle) {
                return Err(
                    self.refusal(Reason::Deadlock, "deadlock: a transaction that waits for this one holds")
                );
            }
            if matches!(self.wish.wait, LockWait::Until(Some(deadline)) if deadline <= Instant::now()) {
                return Err(self.refusal(Reason::Locked, "at the timeout, another transaction still holds"));
            }
            self.has_waited = true;
            Box::pin(self.lease.announce(Some(wait))).await;
        }
    }

    async fn ask(&self, limit: usize) -> Result<(Cut, v1::LockResponse), Error> {
        let (client, Wish { table, mode, wait, with_rows, .. }) = (self.client(), self.wish);
        let row = TableKey { table, key: self.queue[0].1.start() };
        let ask = |sent: Target, deadline| async move {
            // Each try cuts again, because the tablet may have split.
            let cut = self.cut();
            let limit = if matches!(wait, LockWait::Until(_)) { 0 } else { limit.min(cut.0.len()) };
            let request = v1::LockRequest {
                table: table.to_owned(),
                owner: Some(self.lease.owner()),
                spans: cut.0.iter().map(convert::span_to_wire).collect(),
                mode: mode.into(),
                skip_locked_limit: u32::try_from(limit).unwrap_or(u32::MAX),
                with_rows,
            };
            let told = client.on_pipe(row, &sent, deadline, Call::Lock(request.encode_to_vec())).await?;
            Ok(expect_lock(told).map(|response| (cut, response)))
        };
        client.until_answered(row, ServedBy::Leader, ask).await
    }

    /// The next spans, as far as they lie in one tablet.
    fn cut(&self) -> Cut {
        let first = &self.queue[0].1;
        let Some(route) = self.client().routes().find(self.wish.table, first.start()) else {
            return (vec![first.clone()], None);
        };
        let (tablet, mut spans) = (route.cut(&KeyRange::all(), false).inside, Vec::new());
        for (_, span) in
            self.queue.iter().take(LOCK_CALL_SPANS_MAX).take_while(|(_, span)| tablet.contains(span.start()))
        {
            spans.extend(span.intersect(&tablet));
            if !tablet.covers(span) {
                return (spans, span.without(&tablet).next());
            }
        }
        (spans, None)
    }

    fn refusal(&self, reason: Reason, who: &str) -> Error {
        let table = self.wish.table;
        let hint = format!(
            "{who} a row of table {table:?}: run the transaction again, or see `ebla transaction list`"
        );
        Error::new(reason, hint)
    }
}

impl Drop for Acquisition<'_> {
    fn drop(&mut self) {
        let (lease, mode, has_waited) = (Arc::clone(&self.lease), self.wish.mode, self.has_waited);
        let pieces = lease.forget(self.wish.table, std::mem::take(&mut self.fresh), mode);
        if has_waited || !pieces.is_empty() {
            self.locks.in_background(async move {
                lease.tell(pieces, &Notice::Unlock(mode)).await;
                lease.announce(None).await;
            });
        }
    }
}
