//! The connections and requests of a worker.

use crate::catalog::settings::{Database, Shared};
use crate::governor::lock;
use crate::limits::{SHOWN_ADVISORY_LOCKS_MAX, SHOWN_QUERY_BYTES};
use crate::run::caller::{Caller, Status};
use crate::run::transaction::waits::{Waits, now_us};
use ebla_client::internal::LockOwner;
use ebla_client::v1;
use ebla_kernel::meta::{LOCKS_TABLE, draft_of};
use ebla_kernel::range::KeyRange;
use ebla_pgtypes::objects::DATABASE;
use ebla_pgtypes::session::{Login, Session as _};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use tokio::sync::Notify;

/// Tells the callers with one access token or JWT from all others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TokenHash([u8; 32]);

#[derive(Debug, Default)]
pub(crate) struct Activities(Mutex<Vec<Weak<Activity>>>);

#[derive(Debug)]
pub(crate) struct Activity {
    pub(super) token: TokenHash,
    settings: Arc<Shared>,
    connected_us: i64,
    pub(crate) client_address: OnceLock<SocketAddr>,
    report: Mutex<Report>,
    pub(super) query_id: AtomicI64,
    owner: LockOwner,
    waits: Arc<Waits>,
    cancel: Arc<Notify>,
    pub(crate) terminate: Notify,
    is_request: AtomicBool,
}

/// What a session does or has last done.
#[derive(Clone, Debug, Default)]
struct Report {
    state: &'static str,
    query: String,
    transaction_us: Option<i64>,
    query_us: Option<i64>,
    changed_us: i64,
}

impl TokenHash {
    pub(super) fn of(token: &str) -> Self {
        Self(Sha256::digest(token).into())
    }
}

impl Activities {
    pub(crate) fn add(&self, token: &str, caller: &Caller, cancel: Arc<Notify>) -> Arc<Activity> {
        let activity = Arc::new(Activity {
            token: TokenHash::of(token),
            settings: Arc::clone(&caller.settings),
            connected_us: now_us(),
            client_address: OnceLock::new(),
            report: Mutex::default(),
            query_id: AtomicI64::new(0),
            owner: caller.backend.owner.clone(),
            waits: Arc::clone(&caller.backend.waits),
            cancel,
            terminate: Notify::new(),
            is_request: AtomicBool::new(false),
        });
        let mut all = lock(&self.0);
        all.retain(|activity| activity.strong_count() > 0);
        all.push(Arc::downgrade(&activity));
        activity
    }

    pub(crate) fn all(&self) -> Vec<Arc<Activity>> {
        lock(&self.0).iter().filter_map(Weak::upgrade).collect()
    }
}

impl Activity {
    pub(super) fn pid(&self) -> i32 {
        self.settings.id()
    }

    pub(super) fn database_oid(&self) -> u32 {
        self.database().map_or(DATABASE, |it| it.oid)
    }

    /// None for the default database.
    pub(crate) fn database(&self) -> Option<&Arc<Database>> {
        self.settings.database.get()
    }

    /// As `pg_terminate_backend`.
    pub(crate) fn end(&self) {
        self.signal(v1::SignalSessionRequest { pid: self.pid(), terminates: true });
    }

    pub(super) fn signal(&self, request: v1::SignalSessionRequest) {
        if request.terminates && self.has_connection() {
            let (pid, client) = (self.pid(), self.client_address.get().map(tracing::field::display));
            tracing::info!(pid, client, "pg_terminate_backend or DROP DATABASE ends a session");
            self.terminate.notify_one();
        } else {
            self.cancel.notify_waiters();
        }
    }

    pub(super) fn describe(&self) -> v1::SqlSession {
        let Report { state, query, transaction_us, query_us, changed_us } = lock(&self.report).clone();
        let Login { user, database } = self.settings.login();
        let mut session = v1::SqlSession {
            pid: self.pid(),
            database_oid: self.database_oid(),
            database: database.to_owned(),
            user: user.to_owned(),
            application_name: self.settings.setting("application_name").unwrap_or_default(),
            client_address: self.client_address.get().map(ToString::to_string).unwrap_or_default(),
            connected_us: self.connected_us,
            transaction_us,
            query_us,
            changed_us,
            state: state.to_owned(),
            query,
            query_id: self.query_id.load(Relaxed),
            ..Default::default()
        };
        self.show_locks_in(&mut session);
        self.waits.show_in(&mut session);
        session
    }

    fn show_locks_in(&self, session: &mut v1::SqlSession) {
        let mut advisory_left = SHOWN_ADVISORY_LOCKS_MAX;
        self.owner.inspect(|owner, table, locks| {
            session.owners.extend(Some(owner).filter(|owner| !session.owners.contains(owner)));
            let entry = |mode: v1::LockMode| v1::SessionLock {
                owner,
                table: table.to_owned(),
                mode: mode.into(),
                ..Default::default()
            };
            if table == LOCKS_TABLE {
                let shown = locks.iter().take(advisory_left);
                session.locks.extend(
                    shown.map(|(span, mode)| v1::SessionLock { key: span.start().clone(), ..entry(*mode) }),
                );
                session.has_more_locks |= locks.len() > advisory_left;
                advisory_left = advisory_left.saturating_sub(locks.len());
            } else if draft_of(table).is_none() {
                let all = KeyRange::all();
                let mut kinds = BTreeSet::new();
                kinds.extend(locks.iter().map(|(span, mode)| (*span == all, *mode)));
                session.locks.extend(
                    kinds.into_iter().map(|(is_table, mode)| v1::SessionLock { is_table, ..entry(mode) }),
                );
            }
        });
    }

    /// Notes the only statement of a session without a connection.
    pub(crate) fn begin_request(&self, sql: &str) {
        self.is_request.store(true, Relaxed);
        self.begin(sql);
    }

    pub(crate) fn has_connection(&self) -> bool {
        !self.is_request.load(Relaxed)
    }

    pub(crate) fn begin(&self, sql: &str) {
        let (report, now) = (&mut *lock(&self.report), now_us());
        sql[..sql.floor_char_boundary(SHOWN_QUERY_BYTES)].clone_into(&mut report.query);
        (report.state, report.query_us, report.changed_us) = ("active", Some(now), now);
        report.transaction_us.get_or_insert(now);
        self.query_id.store(0, Relaxed);
    }

    pub(crate) fn rest(&self, status: Status) {
        let report = &mut *lock(&self.report);
        report.state = match status {
            Status::Idle => "idle",
            Status::Open => "idle in transaction",
            Status::Failed => "idle in transaction (aborted)",
        };
        (report.changed_us, report.transaction_us) =
            (now_us(), report.transaction_us.filter(|_| status == Status::Open));
    }
}
