//! The view of the Raft thread for the rest of the process: the leader, the applied state, and its changes.

use super::journal::{Beginning, Journal};
use super::table_watches::TableWatches;
use crate::limits::CHANGES_KEPT_MAX;
use ebla_kernel::meta::{Changes, Command, Reply, State, apply, encode_snapshot, journal_with};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};
use std::time::Instant;
use tokio::sync::{broadcast, watch};

/// Who leads the group, as far as this master knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Role {
    /// The leader; none during an election.
    pub leader: Option<u64>,
    /// Whether it is this master, and the metadata needs no migration.
    pub leading: bool,
    /// The term: it tells one leadership of this master from the next.
    pub term: u64,
    /// Since when there is no leader. A master that hears of none has lost the majority: others may
    /// have continued without it.
    pub leaderless_since: Option<Instant>,
}

/// The window into the Raft thread.
pub(crate) struct View {
    state: RwLock<State>,
    /// Changes while the state is locked: it has every command that the state has.
    journal: Mutex<Journal>,
    /// The last beginning of a journal, as long as a server receives it.
    beginning: tokio::sync::Mutex<Weak<Beginning>>,
    applied: watch::Sender<u64>,
    /// See [`Self::committed`].
    committed: AtomicU64,
    role: watch::Sender<Role>,
    changes: broadcast::Sender<Arc<Changes>>,
    table_watches: Mutex<TableWatches>,
    /// Set when the thread is to end.
    is_over: AtomicBool,
}

impl View {
    pub fn new(state: State) -> Self {
        let applied = state.applied();
        Self {
            state: RwLock::new(state),
            journal: Mutex::new(Journal::new(applied)),
            beginning: tokio::sync::Mutex::default(),
            applied: watch::Sender::new(applied),
            committed: AtomicU64::new(0),
            role: watch::Sender::new(Role { leaderless_since: Some(Instant::now()), ..Role::default() }),
            changes: broadcast::Sender::new(CHANGES_KEPT_MAX),
            table_watches: Mutex::default(),
            is_over: AtomicBool::new(false),
        }
    }

    /// Keeps the thread from waiting any longer for space on a full disk.
    pub fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// The applied state. Hold it briefly: commands wait for it.
    pub fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn role(&self) -> Role {
        *self.role.borrow()
    }

    pub fn watch_role(&self) -> watch::Receiver<Role> {
        self.role.subscribe()
    }

    /// Changes from now on: subscribe before reading the state.
    pub fn watch_changes(&self) -> broadcast::Receiver<Arc<Changes>> {
        self.changes.subscribe()
    }

    /// The same, without most of those that only concern other tables.
    pub fn watch_table(&self, name: &str) -> broadcast::Receiver<Arc<Changes>> {
        self.table_watches().subscribe(name)
    }

    fn table_watches(&self) -> MutexGuard<'_, TableWatches> {
        self.table_watches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Index of the last command that was applied, and every later one.
    pub fn watch_applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// The last entry that this process knows to be committed and has on disk.
    pub fn committed(&self) -> u64 {
        self.committed.load(Ordering::Acquire)
    }

    pub(super) fn publish_committed(&self, index: u64) {
        self.committed.fetch_max(index, Ordering::AcqRel);
    }

    /// Whether this master still has every command after the one at `index`.
    pub fn has_journal_since(&self, index: u64) -> bool {
        self.journal().has_all_since(index)
    }

    /// The entries of a journal that follow the command at `index`, and the state as the last of them has
    /// left it; none when this master has forgotten some.
    pub fn journal_since(&self, index: u64) -> Option<(Vec<u8>, RwLockReadGuard<'_, State>)> {
        let state = self.state();
        let entries = self.journal().since(index)?;
        Some((entries, state))
    }

    /// The beginning of a journal: the state as it is now, or was a moment ago.
    pub async fn begin_journal(self: &Arc<Self>) -> Option<Arc<Beginning>> {
        let mut last = self.beginning.lock().await;
        let last_one = last.upgrade().filter(|last| self.has_journal_since(last.index));
        if last_one.is_some() {
            return last_one;
        }
        let view = Arc::clone(self);
        let encode = move || {
            let state = view.state();
            Beginning { index: state.applied(), bytes: journal_with(&encode_snapshot(&state)).into() }
        };
        let new = Arc::new(tokio::task::spawn_blocking(encode).await.ok()?);
        *last = Arc::downgrade(&new);
        Some(new)
    }

    fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies the command at `index`; `bytes` are what it was read from.
    pub(super) fn apply(&self, index: u64, bytes: &[u8], command: Command) -> (Reply, Changes) {
        let mut state = self.state_mut();
        let applied = apply(&mut state, index, command);
        self.journal().push(index, bytes);
        drop(state);
        self.applied.send_replace(index);
        applied
    }

    /// Puts another state in the place of the present one.
    pub(super) fn replace(&self, state: State) {
        let index = state.applied();
        let mut present = self.state_mut();
        *self.journal() = Journal::new(index);
        *present = state;
        drop(present);
        self.applied.send_replace(index);
    }

    pub(super) fn publish_changes(&self, changes: Changes) {
        let changes = Arc::new(changes);
        self.table_watches().publish(&changes, &self.state());
        // An error only says that no task listens.
        let _ = self.changes.send(changes);
    }

    /// Publishes who leads, and notes since when no master does.
    pub(super) fn publish_role(&self, role: Role) {
        self.role.send_if_modified(|present| {
            let leaderless_since = match role.leader {
                Some(_) => None,
                None => present.leaderless_since.or_else(|| Some(Instant::now())),
            };
            let role = Role { leaderless_since, ..role };
            std::mem::replace(present, role) != role
        });
    }
}

#[cfg(test)]
impl View {
    /// Lets this master lead.
    pub(crate) fn lead(&self, term: u64) {
        self.publish_role(Role { leader: Some(1), leading: true, term, leaderless_since: None });
    }
}
