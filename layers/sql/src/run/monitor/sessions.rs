//! The sessions of the cluster, their locks, and who blocks whom.
//!
//! Workers say what each session holds or has asked for, and leaders say who waits. As in PostgreSQL, single rows are
//! not shown: their holder has a weak lock on the table, and a waiter waits for the holder's *transaction ID*.

use crate::catalog::system::facts::{Facts, facts};
use crate::run::effects::advisory::key_of;
use crate::run::read::Reading;
use ebla_client::v1::{self, LockMode};
use ebla_kernel::meta::LOCKS_TABLE;
use ebla_pgtypes::objects::ROLE;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;

/// Stands for a blocker that is no session, or one that the caller does not see. PostgreSQL has it for a prepared transaction.
const NO_PID: i32 = 0;

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// By PID, each with the address of its worker.
    all: BTreeMap<i32, (String, v1::SqlSession)>,
    /// The PID of each owner of locks.
    pids: HashMap<u64, i32>,
    /// By their owner.
    waiters: HashMap<u64, v1::RowLock>,
    /// The OIDs of the databases that have sessions, also hidden ones.
    pub(super) databases: BTreeSet<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Target<'a> {
    Relation(&'a str),
    Transaction(u32),
    Advisory(&'a [u8]),
}

/// A lock as PostgreSQL names it, with its mode.
type Shown<'a> = (Target<'a>, &'static str);

struct Wait<'a> {
    lock: Shown<'a>,
    blockers: BTreeSet<i32>,
}

impl Target<'_> {
    fn kind(self) -> &'static str {
        match self {
            Self::Relation(_) => "relation",
            Self::Transaction(_) => "transactionid",
            Self::Advisory(_) => "advisory",
        }
    }
}

fn advisory(key: &[u8], mode: LockMode) -> Shown<'_> {
    (Target::Advisory(key), if mode == LockMode::Share { "ShareLock" } else { "ExclusiveLock" })
}

fn of_table(table: &str) -> Shown<'_> {
    (Target::Relation(table), "AccessExclusiveLock")
}

fn of_rows(table: &str, mode: LockMode) -> Shown<'_> {
    let is_shared = matches!(mode, LockMode::KeyShare | LockMode::Share);
    (Target::Relation(table), if is_shared { "RowShareLock" } else { "RowExclusiveLock" })
}

fn shown(lock: &v1::SessionLock) -> Shown<'_> {
    match lock.table.as_str() {
        LOCKS_TABLE => advisory(&lock.key, lock.mode()),
        table if lock.is_table => of_table(table),
        table => of_rows(table, lock.mode()),
    }
}

/// It is a part of the name of its row locks.
fn transaction_id(session: &v1::SqlSession) -> Option<u32> {
    session.locks.iter().find(|it| it.owner != 0 && it.table != LOCKS_TABLE).map(|it| it.owner as u32)
}

fn has_table(session: &v1::SqlSession, table: &str) -> bool {
    session.locks.iter().any(|lock| lock.is_table && lock.table == table)
}

impl Sessions {
    pub(super) fn add(&mut self, worker: &str, listed: v1::ListSessionsResponse) {
        self.databases.extend(listed.database_oids);
        for session in listed.sessions {
            self.pids.extend(session.owners.iter().map(|owner| (*owner, session.pid)));
            self.all.insert(session.pid, (worker.to_owned(), session));
        }
    }

    pub(super) fn may_wait(&self) -> bool {
        self.sessions().any(|it| !it.owners.is_empty() && !it.state.starts_with("idle"))
    }

    pub(super) fn add_waiters(&mut self, waiters: Vec<v1::RowLock>) {
        self.waiters.extend(waiters.into_iter().map(|waiter| (waiter.owner, waiter)));
    }

    fn sessions(&self) -> impl Iterator<Item = &v1::SqlSession> {
        self.all.values().map(|(_, session)| session)
    }

    pub(super) fn worker_of(&self, pid: i32) -> Option<&str> {
        self.all.get(&pid).map(|(worker, _)| worker.as_str())
    }

    /// `pg_blocking_pids`.
    pub(crate) fn blockers(&self, pid: i32) -> BTreeSet<i32> {
        self.all.get(&pid).and_then(|(_, it)| self.wait_of(it)).map(|wait| wait.blockers).unwrap_or_default()
    }

    fn wait_of<'a>(&'a self, session: &'a v1::SqlSession) -> Option<Wait<'a>> {
        if let Some(awaited) = &session.awaited {
            let is_lease = |lock: &v1::SessionLock| lock.owner == 0 && lock.table == awaited.table;
            let holder = self.sessions().find(|other| other.locks.iter().any(is_lease));
            return Some(Wait {
                lock: shown(awaited),
                blockers: [holder.map_or(NO_PID, |it| it.pid)].into(),
            });
        }
        let waiter = session.owners.iter().find_map(|owner| self.waiters.get(owner))?;
        let pid_of = |owner| self.pids.get(owner).copied().unwrap_or(NO_PID);
        let blockers: BTreeSet<_> = waiter.blocked_by.iter().map(pid_of).collect();
        let (table, span) = (waiter.table.as_str(), waiter.span.as_ref()?);
        let meets_table = |pid| self.all.get(pid).is_some_and(|(_, other)| has_table(other, table));
        let lock = match waiter.blocked_by.first() {
            _ if table == LOCKS_TABLE => advisory(&span.key, waiter.mode()),
            _ if span.to.is_some() && has_table(session, table) => of_table(table),
            Some(owner) if !blockers.iter().any(meets_table) => {
                (Target::Transaction(*owner as u32), "ShareLock")
            }
            Some(_) | None => of_rows(table, waiter.mode()),
        };
        Some(Wait { lock, blockers })
    }

    /// The rows of `pg_stat_activity`.
    pub(super) fn activities(&self) -> Vec<Facts> {
        let row = |it: &v1::SqlSession| {
            let idles = it.state.starts_with("idle").then_some(("Client", "ClientRead"));
            let (kind, event) = self.wait_of(it).map(|wait| ("Lock", wait.lock.0.kind())).or(idles).unzip();
            let client = it.client_address.parse::<SocketAddr>().ok();
            facts! {
                datid: it.database_oid, datname: it.database, pid: it.pid, usesysid: ROLE, usename: it.user,
                application_name: it.application_name, backend_type: "client backend",
                client_addr: client.map(|it| it.ip().to_canonical().to_string()),
                client_port: client.map(|it| it.port()),
                backend_start: it.connected_us, xact_start: it.transaction_us, query_start: it.query_us,
                state_change: it.changed_us, wait_event_type: kind, wait_event: event, state: it.state,
                backend_xid: transaction_id(it), query_id: Some(it.query_id).filter(|id| *id != 0), query: it.query,
            }
        };
        self.sessions().map(row).collect()
    }

    /// The rows of `pg_locks`. `oids` has the tables that the caller may know, by their stored names.
    pub(super) fn locks(&self, oids: &HashMap<&str, u32>, reading: &Reading) -> Vec<Facts> {
        let mut rows = Vec::new();
        for session in self.sessions() {
            let own = transaction_id(session).map(|id| (Target::Transaction(id), "ExclusiveLock"));
            let mut locks: BTreeMap<_, _> =
                session.locks.iter().map(shown).chain(own).map(|lock| (lock, true)).collect();
            locks.extend(self.wait_of(session).map(|wait| (wait.lock, false)));
            rows.extend(locks.into_iter().map(|lock| lock_row(session, lock, oids)));
            if session.has_more_locks {
                reading.note(format!("PID {} has more advisory locks than are shown", session.pid));
            }
        }
        rows
    }
}

fn lock_row(session: &v1::SqlSession, lock: (Shown<'_>, bool), oids: &HashMap<&str, u32>) -> Facts {
    let ((target, mode), is_granted) = lock;
    let Facts(mut row) = match target {
        Target::Relation(table) => facts! { database: session.database_oid, relation: oids.get(table) },
        Target::Transaction(id) => facts! { transactionid: id },
        Target::Advisory(key) => {
            let (class, object, parts) = match key_of(key) {
                (first, Some(second)) => (first, second, 2),
                (whole, None) => (whole >> u32::BITS, whole, 1),
            };
            facts! { database: session.database_oid, classid: class as u32, objid: object as u32, objsubid: parts }
        }
    };
    let Facts(common) = facts! {
        locktype: target.kind(), pid: session.pid, mode: mode, granted: is_granted,
        virtualtransaction: format!("{}/{}", session.pid, session.transaction_us.unwrap_or(0)),
        waitstart: session.locking_us.filter(|_| !is_granted),
    };
    row.extend(common);
    Facts(row)
}
