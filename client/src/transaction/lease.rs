//! Renews and releases the row locks of one owner.
//!
//! Calls go to keys, so they follow splits, merges and moves. None reports a failure: a lock that is not released
//! expires, and a commit validates the rows of one that was not renewed.

use crate::client::Client;
use crate::connections::{Deadline, Lane};
use crate::limits::{LOCK_CALL_SPANS_MAX, LOCK_RENEW_EVERY, PARTS_IN_FLIGHT};
use crate::routes::RangeCut;
use ebla_kernel::op::Token;
use ebla_kernel::range::KeyRange;
use ebla_proto::access::Line;
use ebla_proto::convert::{lock_owner, span_to_wire, token_to_wire};
use ebla_proto::v1::transaction_service_client::TransactionServiceClient;
use ebla_proto::v1::{self, LockMode};
use futures::stream::{self, StreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::{Response, Status};

/// Locks by table.
pub(super) type Held = BTreeMap<String, BTreeSet<(KeyRange, LockMode)>>;

/// Makes several [`crate::RowLocks`] one owner for deadlock detection: while one of them waits, all do.
///
/// Each keeps its own name at the leaders. A commit releases all locks of its name, and may do so after it has returned.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct LockOwner(Arc<Mutex<Vec<Weak<Lease>>>>);

impl LockOwner {
    fn leases(&self) -> MutexGuard<'_, Vec<Weak<Lease>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Shows the locks that it holds or has asked for, table by table, with the name under which leaders list them.
    pub fn inspect(&self, mut show: impl FnMut(u64, &str, &BTreeSet<(KeyRange, LockMode)>)) {
        for lease in self.holders() {
            let owner = lock_owner(lease.secret).id;
            lease.held().iter().for_each(|(table, locks)| show(owner, table, locks));
        }
    }

    /// Its leases that have locks.
    fn holders(&self) -> Vec<Arc<Lease>> {
        let mut leases = self.leases();
        leases.retain(|lease| lease.strong_count() > 0);
        let has_locks = |lease: &Arc<Lease>| lease.held().values().any(|locks| !locks.is_empty());
        leases.iter().filter_map(Weak::upgrade).filter(has_locks).collect()
    }
}

#[derive(Debug)]
pub(super) struct Lease {
    client: Client,
    /// The secret name of its locks.
    secret: Token,
    group: Option<LockOwner>,
    /// With those that it has asked for.
    held: Mutex<Held>,
    /// By table, where `client` lacks the right to some of the locks.
    delegates: Mutex<BTreeMap<String, Client>>,
}

/// What the leaders of some locks are told.
#[derive(Debug)]
pub(super) enum Notice {
    /// With whom the owner waits for, if that has changed.
    Renew(Option<v1::LockWait>),
    Unlock(LockMode),
    UnlockAll,
}

/// The spans of locks, cut by table and tablet.
pub(super) type Pieces = BTreeMap<(String, u64), Vec<KeyRange>>;

impl Lease {
    /// A lease, and the task that renews it until that is aborted. It is as old as the oldest holder of its group.
    pub(super) fn start(
        client: &Client,
        began_ms: u64,
        group: Option<LockOwner>,
    ) -> (Arc<Self>, JoinHandle<()>) {
        let ages = group.iter().flat_map(LockOwner::holders).map(|holder| holder.secret.issued_ms);
        // The name is a secret, and the tokens of writes show the client's id.
        let secret = Token { issued_ms: ages.fold(began_ms, u64::min), client: rand::random(), seq: 0 };
        let client = client.with_timeout(LOCK_RENEW_EVERY);
        let lease =
            Arc::new(Self { client, secret, group, held: Mutex::default(), delegates: Mutex::default() });
        if let Some(group) = &lease.group {
            group.leases().push(Arc::downgrade(&lease));
        }
        let renewed = Arc::clone(&lease);
        let task = tokio::spawn(async move {
            loop {
                tokio::time::sleep(LOCK_RENEW_EVERY).await;
                Box::pin(renewed.renew(None)).await;
            }
        });
        (lease, task)
    }

    pub(super) fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Renews and releases the locks in a table with another client.
    pub(super) fn delegate(&self, table: &str, client: &Client) {
        let mut delegates = self.delegates.lock().unwrap_or_else(PoisonError::into_inner);
        delegates.insert(table.to_owned(), client.with_timeout(LOCK_RENEW_EVERY));
    }

    fn client_of(&self, table: &str) -> Client {
        let delegates = self.delegates.lock().unwrap_or_else(PoisonError::into_inner);
        delegates.get(table).unwrap_or(&self.client).clone()
    }

    pub(super) fn owner(&self) -> v1::Token {
        token_to_wire(self.secret)
    }

    /// Attaches to the locks of its group whom it waits for. None ends the wait.
    pub(super) async fn announce(&self, wait: Option<v1::LockWait>) {
        let others = self.group.as_ref().map(LockOwner::holders).unwrap_or_default();
        for other in others {
            if other.secret != self.secret {
                let mut through = v1::LockWait::default();
                if let Some(wait) = &wait {
                    through.waits_for = lock_owner(self.secret).prepended_to(&wait.waits_for);
                }
                other.renew(Some(through)).await;
            }
        }
        self.renew(Some(wait.unwrap_or_default())).await;
    }

    async fn renew(&self, wait: Option<v1::LockWait>) {
        let pieces = self.cut_all(&self.held());
        self.tell(pieces, &Notice::Renew(wait)).await;
    }

    /// Begins to renew locks, and keeps in `spans` those that are new.
    pub(super) fn note(&self, table: &str, spans: &mut Vec<KeyRange>, mode: LockMode) {
        let mut held = self.held();
        let held = held.entry(table.to_owned()).or_default();
        spans.retain(|span| held.insert((span.clone(), mode)));
    }

    /// Stops renewing all locks, and says where they are.
    pub(super) fn forget_all(&self) -> Pieces {
        self.cut_all(&std::mem::take(&mut self.held()))
    }

    /// The same for those of one table.
    pub(super) fn forget_table(&self, table: &str) -> Pieces {
        let held = self.held().remove_entry(table);
        self.cut_all(&held.into_iter().collect())
    }

    /// Moves locks to the new names of their tables, and forgets those of dropped tables.
    pub(super) fn follow_renames(&self, renames: &[(&str, Option<&str>)]) {
        let mut held = self.held();
        let moved: Vec<_> = renames.iter().filter_map(|(old, new)| held.remove(*old).zip(*new)).collect();
        held.extend(moved.into_iter().map(|(locks, new)| (new.to_owned(), locks)));
    }

    /// Stops renewing some locks, and says where they are.
    pub(super) fn forget(&self, table: &str, mut spans: Vec<KeyRange>, mode: LockMode) -> Pieces {
        let mut pieces = Pieces::new();
        if let Some(held) = self.held().get_mut(table) {
            spans.retain(|span| held.remove(&(span.clone(), mode)));
            self.cut(table, spans, &mut pieces);
        }
        pieces
    }

    fn cut_all(&self, held: &Held) -> Pieces {
        let mut pieces = Pieces::new();
        for (table, locks) in held {
            self.cut(table, locks.iter().map(|(span, _)| span.clone()), &mut pieces);
        }
        pieces
    }

    /// Spans without a known route get the tablet 0.
    fn cut(&self, table: &str, spans: impl IntoIterator<Item = KeyRange>, pieces: &mut Pieces) {
        let client = self.client_of(table);
        for span in spans {
            let mut rest = Some(span);
            while let Some(span) = rest {
                let route = client.routes().find(table, span.start());
                let tablet_id = route.as_ref().map_or(0, |route| route.tablet_id);
                let cut = route.map(|route| route.cut(&span, false));
                let RangeCut { inside, beyond } = cut.unwrap_or(RangeCut { inside: span, beyond: None });
                pieces.entry((table.to_owned(), tablet_id)).or_default().push(inside);
                rest = beyond;
            }
        }
    }

    /// Tells each tablet. Where another tablet answers, it cuts those spans again and repeats the notice once.
    pub(super) async fn tell(&self, pieces: Pieces, notice: &Notice) {
        let (began, mut again) = (Instant::now(), Pieces::new());
        for ((table, _), spans) in self.tell_once(pieces, notice).await {
            let client = self.client_of(&table);
            if client.router().refresh(&table, began, Deadline::after(client.timeout)).await.is_ok() {
                self.cut(&table, spans, &mut again);
            }
        }
        self.tell_once(again, notice).await;
    }

    /// Gives the pieces for which another tablet has answered.
    async fn tell_once(&self, pieces: Pieces, notice: &Notice) -> Pieces {
        let calls = pieces.into_iter().map(|((table, tablet_id), spans)| async move {
            let size = if matches!(notice, Notice::Unlock(_)) { LOCK_CALL_SPANS_MAX } else { usize::MAX };
            let (client, mut has_moved) = (self.client_of(&table), false);
            for spans in spans.chunks(size) {
                let call = |line| self.call(line, &table, spans, notice);
                has_moved |=
                    client.at_leader(&table, spans[0].start(), Lane::Calls, call).await.ok()? != tablet_id;
            }
            has_moved.then_some(((table, tablet_id), spans))
        });
        stream::iter(calls).buffer_unordered(PARTS_IN_FLIGHT).filter_map(std::future::ready).collect().await
    }

    /// Gives the tablet that has answered.
    async fn call(
        &self,
        line: Line,
        table: &str,
        spans: &[KeyRange],
        notice: &Notice,
    ) -> Result<Response<u64>, Status> {
        let mut service = TransactionServiceClient::new(line);
        let (table, owner, key) = (table.to_owned(), Some(self.owner()), spans[0].start().clone());
        let (spans, mode) = match notice {
            Notice::Renew(wait) => {
                let request = v1::RenewRequest { table, owner, key, wait: wait.clone() };
                return Ok(service.renew(request).await?.map(|answer| answer.tablet_id));
            }
            Notice::Unlock(mode) => (spans.iter().map(span_to_wire).collect(), *mode),
            Notice::UnlockAll => (Vec::new(), LockMode::Unspecified),
        };
        let request = v1::UnlockRequest { table, owner, key, spans, mode: mode.into() };
        Ok(service.unlock(request).await?.map(|answer| answer.tablet_id))
    }
}
