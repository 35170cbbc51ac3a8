//! Where the records of a shard are, by the hashes of their rows.
//!
//! All places for one hash lie in one line of the processor's cache. The index may lose a record when they are taken.

use std::sync::atomic::{AtomicU32, Ordering};

/// Records begin at multiples of this.
pub(super) const ALIGNMENT: usize = 16;

/// A slot can name the records of so many bytes.
pub(super) const REACH_BYTES: usize = ALIGNMENT << AT_BITS;

// The bits of a slot, from the highest to the lowest: a part of the hash, the start of the record, and a mark.
const AT_BITS: u32 = 20;
const TAG_SHIFT: u32 = AT_BITS + 1;
const WAS_READ: u32 = 1;

const BUCKET_SLOTS: usize = 16;

/// The index of a shard.
pub(super) struct Index {
    buckets: Vec<Bucket>,
    records: usize,
}

#[derive(Default)]
#[repr(align(64))]
struct Bucket([Slot; BUCKET_SLOTS]);

/// Names a record, or is 0.
#[derive(Default)]
pub(super) struct Slot(AtomicU32);

impl Slot {
    /// Where its record begins.
    pub(super) fn at(&self) -> usize {
        (self.bits() >> 1) as usize % (1 << AT_BITS) * ALIGNMENT
    }

    /// Whether a reader has found the record since it came to this place.
    pub(super) fn was_read(&self) -> bool {
        self.bits() & WAS_READ != 0
    }

    pub(super) fn note_read(&self) {
        // Readers of a hot row would take its line from each other.
        if !self.was_read() {
            self.0.fetch_or(WAS_READ, Ordering::Relaxed);
        }
    }

    fn bits(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Index {
    /// An empty index of about so many bytes.
    pub(super) fn new(bytes: usize) -> Self {
        let buckets = (bytes / size_of::<Bucket>()).max(1);
        Self { buckets: (0..buckets).map(|_| Bucket::default()).collect(), records: 0 }
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.buckets[..])
    }

    /// Whether half of the slots are taken. Up to there the index loses less than one record in a thousand.
    pub(super) fn is_crowded(&self) -> bool {
        2 * self.records >= self.buckets.len() * BUCKET_SLOTS
    }

    /// The slots that may name a record with this hash.
    pub(super) fn find(&self, hash: u32) -> impl Iterator<Item = &Slot> {
        self.bucket(hash).0.iter().filter(move |slot| slot.bits() >> TAG_SHIFT == tag(hash))
    }

    /// The slot of the record that begins at `at`, unless the index has lost it.
    pub(super) fn slot_of(&self, hash: u32, at: usize) -> Option<&Slot> {
        self.find(hash).find(|slot| slot.at() == at)
    }

    /// Adds a record as unread. In a full bucket it replaces another record, an unread one if possible.
    pub(super) fn add(&mut self, hash: u32, at: usize) {
        let Bucket(slots) = self.bucket(hash);
        let free = slots.iter().find(|slot| slot.bits() == 0);
        let unread = || slots.iter().find(|slot| !slot.was_read());
        let slot = free.or_else(unread).unwrap_or(&slots[at / ALIGNMENT % BUCKET_SLOTS]);
        let at = u32::try_from(at / ALIGNMENT).expect("a shard ends within the reach of its index");
        slot.0.store(tag(hash) << TAG_SHIFT | at << 1, Ordering::Relaxed);
        self.records += usize::from(free.is_some());
    }

    /// Takes out the record that begins at `at`.
    pub(super) fn remove(&mut self, hash: u32, at: usize) {
        let Some(slot) = self.slot_of(hash, at) else { return };
        slot.0.store(0, Ordering::Relaxed);
        self.records -= 1;
    }

    /// Asks the processor to fetch the slots for this hash.
    pub(super) fn prefetch(&self, hash: u32) {
        crate::storage::store::prefetch::prefetch(self.bucket(hash));
    }

    fn bucket(&self, hash: u32) -> &Bucket {
        &self.buckets[super::share(hash, self.buckets.len())]
    }
}

/// The low bits of a hash, never 0. Its high bits choose the bucket.
fn tag(hash: u32) -> u32 {
    (hash & u32::MAX >> TAG_SHIFT).max(1)
}
