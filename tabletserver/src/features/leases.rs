//! The leases of clients, at the leader of their table. `ebla_kernel::client_lease` explains its rows.
//!
//! A commit attaches rows to a lease (`transactions/attach.rs`). The leader keeps nothing in memory that a failover would lose.

use super::transactions::Transactions;
use crate::request::read::{At, ReadSpec, SCAN_PAGE, ScanOptions, Stamped};
use crate::request::{CheckedWrite, Node};
use crate::storage::store::scan::Row;
use bytes::Bytes;
use ebla_kernel::client_lease::{Attachment, LEASES_TABLE, LeaseId, Timer};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::TableRole;
use ebla_kernel::op::{Action, Body, Cause, Condition, Op};
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::{self, op_to_wire};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use futures::StreamExt as _;
use futures::stream::{self, FuturesUnordered};
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// The leases of a cluster. Their leader reads all timers at each look.
const LEASES_MAX: usize = 50_000;

/// Those of one access token, so that it leaves room for others.
const TOKEN_LEASES_MAX: usize = 10_000;

/// The random bits of an id. Above them is the id of the access token that has asked for it, or 0.
const SECRET_BITS: u32 = 96;

/// How often the leader looks for expired leases.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Expired leases whose rows are deleted at once.
const ENDINGS_MAX: usize = 64;

/// An ending that has failed is tried again after a second, and after so much more for each other one.
const RETRY_SPACING_MS: u64 = 10;

/// The rows of one lease that are deleted at once. They share their syncs.
const DELETES_MAX: usize = 64;

/// The leases as one server sees them.
#[derive(Clone)]
pub struct ClientLeases {
    node: Arc<Node>,
    /// Those of the last look, and the ones granted since.
    counts: Arc<Mutex<Counts>>,
}

/// The leases of each access token.
#[derive(Default)]
struct Counts {
    all: usize,
    by_token: BTreeMap<u128, usize>,
}

impl Counts {
    /// Counts a lease, and returns whether it is within the limits.
    fn add(&mut self, id: LeaseId) -> bool {
        let token = id.0 >> SECRET_BITS;
        let own = self.by_token.entry(token).or_default();
        let fits = self.all < LEASES_MAX && (token == 0 || *own < TOKEN_LEASES_MAX);
        *own += usize::from(fits);
        self.all += usize::from(fits);
        fits
    }
}

impl ClientLeases {
    /// Those of this server.
    #[must_use]
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, counts: Arc::default() }
    }

    /// Begins a lease.
    ///
    /// # Errors
    /// `NOT_LEADER`, `TABLE_NOT_FOUND` before the first lease of a cluster, `LIMIT_REACHED`, or as a write.
    pub async fn grant(&self, ttl_ms: u64, token: u64) -> Result<LeaseId, ApiError> {
        convert::check_lease_ttl(ttl_ms)?;
        self.node.locate(&*self.node.table(LEASES_TABLE)?, b"")?;
        let id = LeaseId(u128::from(token) << SECRET_BITS | rand::random::<u128>() >> (128 - SECRET_BITS));
        if !self.counts.lock().unwrap_or_else(PoisonError::into_inner).add(id) {
            let hint = format!(
                "a cluster has at most {LEASES_MAX} leases, and an access token {TOKEN_LEASES_MAX}: attach more rows to each, or revoke some"
            );
            return Err(ApiError::new(Reason::LimitReached, hint));
        }
        self.write(vec![
            set(id.timer_key(), Timer::encode(ttl_ms), None),
            set(id.alive_key(), Bytes::new(), None),
        ])
        .await?;
        Ok(id)
    }

    /// Starts the time of a lease again, and returns its time to live.
    ///
    /// # Errors
    /// `LEASE_NOT_FOUND`, `NOT_LEADER`, or as a write.
    pub async fn renew(&self, id: LeaseId) -> Result<u64, ApiError> {
        let (timer, now) = self.timer(id).await?;
        let timer = timer.filter(|timer| timer.left_ms(now) > 0).ok_or_else(convert::lease_not_found)?;
        let value = Timer::encode(timer.ttl_ms);
        match self.write(vec![set(id.timer_key(), value.clone(), Some(Condition::ValueIs(value)))]).await {
            Err(error) if error.reason == Reason::ConditionFailed => Err(convert::lease_not_found()),
            written => written.map(|()| timer.ttl_ms),
        }
    }

    /// Ends a lease if it exists, and deletes its rows.
    ///
    /// # Errors
    /// `NOT_LEADER`, or as a write. If the lease has ended, its rows are deleted later.
    pub async fn revoke(&self, id: LeaseId) -> Result<(), ApiError> {
        match self.timer(id).await? {
            (Some(_), _) => self.end(id, None).await,
            (None, _) => Ok(()),
        }
    }

    /// Ends expired leases while this server leads their table, until it is dropped.
    pub async fn keep(self) {
        let (mut looks, mut endings, mut ending) =
            (interval(LOOK_EVERY), FuturesUnordered::new(), BTreeSet::new());
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut due = Vec::new();
        loop {
            tokio::select! {
                _ = looks.tick() => due = self.expired().await.unwrap_or_default(),
                Some(id) = endings.next() => drop(ending.remove(&id)),
            }
            while ending.len() < ENDINGS_MAX
                && let Some((id, timer)) = due.pop()
            {
                if ending.insert(id) {
                    let leases = self.clone();
                    let task = self.node.spawn(async move {
                        if let Err(error) = leases.end(id, Some(Condition::TsIs(timer.renewed))).await {
                            tracing::debug!(%error, "cannot end a lease yet");
                        }
                    });
                    endings.push(async move { task.await.map_or(id, |()| id) });
                }
            }
        }
    }

    /// The leases that have expired or ended. Those that were tried longest ago are last.
    async fn expired(&self) -> Result<Vec<(LeaseId, Timer)>, ApiError> {
        if self.node.routes.look().table(LEASES_TABLE).is_none() {
            return Ok(Vec::new());
        }
        let (mut rest, mut expired, mut counts) = (Some(Timer::keys()), Vec::new(), Counts::default());
        let mut looked = Hlc::MIN;
        while let Some(range) = rest {
            let (rows, now);
            (rows, rest, now) = self.page(range).await?;
            looked = now;
            let timers =
                rows.iter().filter_map(|row| Some((LeaseId::of_timer_key(&row.key)?, timer_of(row))));
            for (id, timer) in timers {
                counts.add(id);
                expired.extend((timer.left_ms(now) == 0).then_some((id, timer)));
            }
        }
        *self.counts.lock().unwrap_or_else(PoisonError::into_inner) = counts;
        let unfinished = expired.iter().filter(|(_, timer)| timer.ttl_ms == 0).count() as u64;
        let pause_ms = 1_000 + unfinished * RETRY_SPACING_MS;
        expired.retain(|(_, timer)| timer.ttl_ms > 0 || timer.renewed.ms() + pause_ms <= looked.ms());
        expired.sort_by_key(|(_, timer)| std::cmp::Reverse(timer.renewed));
        Ok(expired)
    }

    /// Ends a lease if its timer meets the condition, and then deletes its rows and itself.
    async fn end(&self, id: LeaseId, condition: Option<Condition>) -> Result<(), ApiError> {
        self.write(vec![set(id.timer_key(), Timer::encode(0), condition), delete(id.alive_key(), None)])
            .await?;
        let (mut rest, mut deleted) = (Some(id.attachments()), Ok::<_, ApiError>(true));
        while let Some(range) = rest {
            let attachments;
            (attachments, rest, _) = self.page(range).await?;
            // One row that cannot be deleted must not keep the others.
            let deletes =
                stream::iter(attachments).map(|row| self.delete_attached(row)).buffer_unordered(DELETES_MAX);
            deleted = deletes.fold(deleted, |all, one| ready(all.and_then(|all| Ok(all & one?)))).await;
        }
        if deleted? { self.write(vec![delete(id.timer_key(), None)]).await } else { Ok(()) }
    }

    /// Deletes the row of an attachment unless it was written again, and then the attachment. False while the row is in a
    /// dropped table, which may return.
    async fn delete_attached(&self, attachment: Row) -> Result<bool, ApiError> {
        let routes = self.node.routes.now();
        let attached = borsh::from_slice::<Attachment>(value_of(&attachment)).ok();
        if let Some((table, key)) = attached.and_then(|it| Some((routes.table_of(it.table)?, it.key))) {
            if table.role == TableRole::Retired {
                return Ok(false);
            }
            let ops = vec![op_to_wire(delete(key, Some(Condition::TsIs(attachment.ts))))];
            let part = v1::CommitPart {
                table: table.table.name.clone(),
                ops,
                table_id: table.id.0,
                ..Default::default()
            };
            let request = v1::CommitRequest { parts: vec![part], is_batch: true, ..Default::default() };
            match Box::pin(Transactions::of(&self.node).commit_own(request)).await {
                Err(error) if error.reason == Reason::ConditionFailed => {}
                answer => committed(&answer?.write.unwrap_or_default())?,
            }
        }
        self.write(vec![delete(attachment.key, None)]).await.map(|()| true)
    }

    async fn timer(&self, id: LeaseId) -> Result<(Option<Timer>, Hlc), ApiError> {
        let (rows, _, now) = self.page(KeyRange::only(&id.timer_key())).await?;
        Ok((rows.first().map(timer_of), now))
    }

    /// The first rows of a range, the rest of it, and the time of the read.
    async fn page(&self, range: KeyRange) -> Result<(Vec<Row>, Option<KeyRange>, Hlc), ApiError> {
        let read =
            self.node.begin_read(self.node.table(LEASES_TABLE)?, ReadSpec::new(&range, At::Present))?;
        let wanted = range.clone();
        let page = read
            .reach()
            .await?
            .run_on_thread(move |rows| Ok(rows.page(wanted, ScanOptions::ROWS, &SCAN_PAGE)?));
        let Stamped { value: page, stamp } = page.await?;
        let rest = page.next.and_then(|next| ScanOptions::ROWS.order.rest(&range, &next));
        Ok((page.rows, rest, stamp.at))
    }

    async fn write(&self, ops: Vec<Op>) -> Result<(), ApiError> {
        let write = CheckedWrite::own(&self.node, self.node.table(LEASES_TABLE)?, ops);
        committed(&Box::pin(self.node.write_checked(write)).await?)
    }
}

fn committed(response: &v1::WriteResponse) -> Result<(), ApiError> {
    if response.outcome() == v1::WriteOutcome::Committed {
        return Ok(());
    }
    Err(ApiError::new(
        Reason::Unavailable,
        "too few copies have acknowledged a write of the lease: try again",
    ))
}

fn set(key: Bytes, value: Bytes, condition: Option<Condition>) -> Op {
    Op { condition, action: Action::Set { key, value, ttl_ms: None } }
}

fn delete(key: Bytes, condition: Option<Condition>) -> Op {
    Op { condition, action: Action::Delete { key, cause: Cause::Deleted } }
}

fn value_of(row: &Row) -> &[u8] {
    if let Some(Body::Value(value)) = &row.body { value } else { &[] }
}

fn timer_of(row: &Row) -> Timer {
    Timer::decode(value_of(row), row.ts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_token_leaves_room_for_others() {
        let mut counts = Counts::default();
        let mut granted =
            |token: u128| (0..LEASES_MAX).filter(|_| counts.add(LeaseId(token << SECRET_BITS | 7))).count();
        assert_eq!(
            [granted(1), granted(2), granted(0)],
            [TOKEN_LEASES_MAX, TOKEN_LEASES_MAX, LEASES_MAX - 2 * TOKEN_LEASES_MAX]
        );
    }
}
