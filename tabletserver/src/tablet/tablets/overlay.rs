//! What a reader needs beside the stored versions: range tombstones hide some, and prepares may still add some.

use arc_swap::ArcSwap;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Seq;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;
use ebla_kernel::transaction::Prepared;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

/// The range tombstones and prepared writes of one copy.
pub struct Overlay {
    /// Applied ones only.
    pub tombstones: ArcSwap<RangeTombstones>,
    has_prepares: AtomicBool,
    /// Each transaction replaces it several times. A store to an `ArcSwap` would visit every thread.
    prepared: RwLock<Option<Arc<Prepared>>>,
    forgotten: AtomicU64,
}

impl Overlay {
    /// Of a copy whose log ends at `end`.
    pub(super) fn new(tombstones: RangeTombstones, end: Seq) -> Self {
        Self {
            tombstones: ArcSwap::from_pointee(tombstones),
            has_prepares: AtomicBool::new(false),
            prepared: RwLock::default(),
            forgotten: AtomicU64::new(end.0),
        }
    }

    /// Publishes the prepares that no entry up to `stable` resolves.
    pub fn set_prepared(&self, prepared: Prepared, stable: Seq) {
        let has_prepares = !prepared.is_empty();
        self.forgotten.store(stable.0, Ordering::Release);
        let prepared = has_prepares.then(|| Arc::new(prepared));
        // Dropped outside of the lock, because a prepare can be large.
        let _replaced =
            std::mem::replace(&mut *self.prepared.write().unwrap_or_else(PoisonError::into_inner), prepared);
        self.has_prepares.store(has_prepares, Ordering::Release);
    }

    /// Whether any row is prepared. It costs one atomic load.
    pub(super) fn has_prepares(&self) -> bool {
        self.has_prepares.load(Ordering::Acquire)
    }

    fn prepared(&self) -> Option<Arc<Prepared>> {
        self.has_prepares().then(|| self.prepared.read().unwrap_or_else(PoisonError::into_inner).clone())?
    }

    /// The timestamp of the oldest prepare that writes in `span`, and that no entry up to `upto` resolves.
    pub(super) fn oldest_prepare(&self, span: &KeyRange, upto: Seq) -> Option<Hlc> {
        self.prepared()?.oldest(span, upto)
    }

    /// As [`Prepared::in_doubt`].
    pub(super) fn in_doubt(&self, span: &KeyRange, upto: Seq, at: Hlc) -> Vec<KeyRange> {
        self.prepared().map(|prepared| prepared.in_doubt(span, upto, at)).unwrap_or_default()
    }

    /// Earlier calls of [`Self::oldest_prepare`] may have missed prepares that were resolved up to this entry.
    pub(super) fn forgotten(&self) -> Seq {
        Seq(self.forgotten.load(Ordering::Acquire))
    }
}
