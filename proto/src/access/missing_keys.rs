//! The issuers whose JWTs have named an unknown key. The leading master fetches their keys, and calls wait for that.
//!
//! Anybody can send such a JWT. So only the first calls wait, and the master limits the rate of its fetches.

use super::limits::{KEYS_AWAITED_MAX, KEYS_PATIENCE, KEYS_WAIT_EVERY};
use ebla_kernel::ids::AccessTokenId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::time::Instant;

/// By the id of the access token.
#[derive(Default)]
pub struct MissingKeys(Mutex<State>);

#[derive(Default)]
struct State {
    unreported: BTreeSet<AccessTokenId>,
    waits_began: BTreeMap<(AccessTokenId, Option<String>), Instant>,
}

impl MissingKeys {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds what another server has reported.
    pub fn extend(&self, ids: impl IntoIterator<Item = AccessTokenId>) {
        self.state().unreported.extend(ids);
    }

    /// Those since the last call.
    pub fn take(&self) -> BTreeSet<AccessTokenId> {
        std::mem::take(&mut self.state().unreported)
    }

    /// Notes one, and tells until when its call waits.
    pub(super) fn note(&self, id: AccessTokenId, key_id: Option<String>) -> Option<Instant> {
        let mut state = self.state();
        state.unreported.insert(id);
        state.waits_began.retain(|_, began| began.elapsed() < KEYS_WAIT_EVERY);
        let (key, awaited) =
            ((id, key_id), state.waits_began.keys().filter(|(other, _)| *other == id).count());
        let may_wait = awaited < KEYS_AWAITED_MAX || state.waits_began.contains_key(&key);
        may_wait.then(|| *state.waits_began.entry(key).or_insert_with(Instant::now) + KEYS_PATIENCE)
    }

    /// After new keys have arrived, the next unknown one is worth a wait again.
    pub(super) fn allow_waits(&self) {
        self.state().waits_began.clear();
    }
}
