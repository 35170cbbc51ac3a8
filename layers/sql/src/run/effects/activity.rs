//! The connections and requests of a worker. A session sees and signals only those with its own token.

use super::Backend;
use crate::catalog::settings::Shared;
use crate::catalog::system::facts::{Facts, facts};
use crate::governor::lock;
use crate::limits::SHOWN_QUERY_BYTES;
use crate::run::caller::Status;
use ebla_pgtypes::objects::{DATABASE, ROLE};
use ebla_pgtypes::session::{Login, Session as _};
use sha2::{Digest as _, Sha256};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct Activities(Mutex<Vec<Weak<Activity>>>);

#[derive(Debug)]
pub(crate) struct Activity {
    token_hash: [u8; 32],
    pub(crate) settings: Arc<Shared>,
    pub(crate) connected_us: i64,
    pub(crate) report: Mutex<Report>,
    cancel: Arc<Notify>,
    pub(crate) terminate: Notify,
    is_request: AtomicBool,
}

/// What a session does or has last done.
#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    pub(crate) state: &'static str,
    pub(crate) query: String,
    pub(crate) transaction_us: Option<i64>,
    pub(crate) query_us: Option<i64>,
    pub(crate) changed_us: i64,
}

fn now_us() -> i64 {
    ebla_proto::clock::wall_ms().cast_signed() * 1_000
}

impl Activities {
    pub(crate) fn add(&self, token: &str, settings: Arc<Shared>, cancel: Arc<Notify>) -> Arc<Activity> {
        let (token_hash, connected_us) = (Sha256::digest(token).into(), now_us());
        let (report, terminate, is_request) = Default::default();
        let activity =
            Arc::new(Activity { token_hash, settings, connected_us, report, cancel, terminate, is_request });
        let mut all = lock(&self.0);
        all.retain(|activity| activity.strong_count() > 0);
        all.push(Arc::downgrade(&activity));
        activity
    }

    pub(crate) fn seen_by(&self, backend: &Backend) -> Vec<Arc<Activity>> {
        let is_seen = |other: &Arc<Activity>| {
            backend.activity.get().is_some_and(|own| own.token_hash == other.token_hash)
        };
        lock(&self.0).iter().filter_map(Weak::upgrade).filter(is_seen).collect()
    }

    /// False if there is no such session.
    pub(super) fn signal(&self, sender: &Backend, id: i64, terminates: bool) -> bool {
        let found = self.seen_by(sender).into_iter().find(|activity| i64::from(activity.settings.id()) == id);
        match found {
            Some(it) if terminates && it.has_connection() => it.terminate.notify_one(),
            Some(it) => it.cancel.notify_waiters(),
            None => return false,
        }
        true
    }
}

impl Activity {
    /// Its row of `pg_stat_activity`.
    pub(crate) fn facts(&self) -> Facts {
        let Self { settings, connected_us, report, .. } = self;
        let (report, Login { user, database }) = (lock(report).clone(), settings.login());
        facts! {
            datid: DATABASE, datname: database, pid: settings.id(), usesysid: ROLE, usename: user,
            application_name: settings.setting("application_name").ok(), backend_type: "client backend",
            backend_start: connected_us, xact_start: report.transaction_us, query_start: report.query_us,
            state_change: report.changed_us, state: report.state, query: report.query,
        }
    }

    /// Notes the only statement of a session without a connection.
    pub(crate) fn begin_request(&self, sql: &str) {
        self.is_request.store(true, Relaxed);
        self.begin(sql);
    }

    pub(super) fn has_connection(&self) -> bool {
        !self.is_request.load(Relaxed)
    }

    pub(crate) fn begin(&self, sql: &str) {
        let (report, now) = (&mut *lock(&self.report), now_us());
        sql[..sql.floor_char_boundary(SHOWN_QUERY_BYTES)].clone_into(&mut report.query);
        (report.state, report.query_us, report.changed_us) = ("active", Some(now), now);
        report.transaction_us.get_or_insert(now);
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
