//! The addresses at which clients look for their cluster.

use std::sync::{Arc, PoisonError, RwLock};

/// Given addresses, and the masters that a worker has found since. Clones share the masters, so all clients of a
/// worker follow a replacement, even idle and new ones.
#[derive(Clone, Default, Debug)]
pub struct Endpoints {
    pub(crate) given: Vec<String>,
    masters: Arc<RwLock<Vec<String>>>,
}

impl From<Vec<String>> for Endpoints {
    fn from(given: Vec<String>) -> Self {
        Self { given, masters: Arc::default() }
    }
}

impl Endpoints {
    /// The addresses from which it was made.
    #[must_use]
    pub fn given(&self) -> &[String] {
        &self.given
    }

    /// The masters first: a given address may be dead for good.
    pub(crate) fn all(&self) -> Vec<String> {
        let masters = self.masters.read().unwrap_or_else(PoisonError::into_inner);
        masters.iter().chain(self.given.iter().filter(|given| !masters.contains(given))).cloned().collect()
    }

    pub(crate) fn set_masters(&self, masters: Vec<String>) {
        *self.masters.write().unwrap_or_else(PoisonError::into_inner) = masters;
    }
}
