//! The checks of foreign keys that a transaction has deferred.

use crate::catalog::rules::{Action, Deferral};
use crate::catalog::table::Table;
use bytes::Bytes;
use ebla_client::v1;
use ebla_kernel::constraint::Claim;
use ebla_pgtypes::Value;
use ebla_schema::Type;
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a changed row means for a foreign key: the child has no entry under its claim, or else the parent has a key.
#[derive(Clone, Debug)]
pub(crate) struct Reference {
    pub(crate) child: String,
    pub(crate) claim: Claim,
    /// None for `RESTRICT`.
    pub(crate) parent: Option<(String, Bytes)>,
    pub(crate) name: String,
    pub(crate) deferral: Deferral,
    pub(crate) action: Action,
    /// The row that has the claim.
    pub(crate) source: (Arc<Table>, v1::Row),
    /// The referenced values of a parent after its update.
    pub(crate) new: Option<Vec<(Type, Value)>>,
}

/// The checks that wait for the end of a transaction.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deferred {
    pub(crate) checks: RedBlackTreeMapSync<Bytes, Reference>,
    /// What `SET CONSTRAINTS` has said, by name. `ALL` has the empty one.
    pub(crate) modes: BTreeMap<String, bool>,
}

impl Deferred {
    pub(crate) fn defers(&self, Reference { name, deferral, .. }: &Reference) -> bool {
        let mode = self.modes.get(name).or(self.modes.get("")).copied();
        *deferral != Deferral::Never && mode.unwrap_or(*deferral == Deferral::Deferred)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.checks.is_empty()
    }

    pub(crate) fn add(&mut self, reference: Reference) {
        self.checks.insert_mut(reference.claim.key().clone(), reference);
    }

    pub(crate) fn append(&mut self, later: &Self) {
        later.checks.values().for_each(|reference| self.add(reference.clone()));
    }
}
