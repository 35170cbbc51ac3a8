//! When the tablets of a server that stopped cleanly need their next garbage pass. Without these notes a start reads all
//! rows to find out.
//!
//! ```text
//! DATA_DIR/GARBAGE := 01 · crc32 of the rest (4 LE) · notes as borsh
//! ```
//!
//! A note counts only for the same copy with the same end of its log. So the file may be old, damaged or missing.

use crate::host::durable_file;
use crate::storage::store::Store;
use crate::tablet::tablets::{Directory, GarbageDue, TabletHandle};
use ebla_kernel::ids::{Pos, ReplicaId, TabletId};
use ebla_kernel::meta::TableKind;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use tracing::debug;

const FILE: &str = "GARBAGE";
const FORMAT: u8 = 1;

/// With fewer bytes of rows, the passes take less time than the notes are worth.
const BYTES_MIN: u64 = 64 * 1024 * 1024;

type Notes = BTreeMap<TabletId, (ReplicaId, Pos, GarbageDue)>;

/// The notes of the last run that no copy has taken yet.
#[derive(Default)]
pub struct GarbageNotes(Mutex<Notes>);

impl GarbageNotes {
    /// Reads the notes of a data directory.
    pub fn load(&self, data_dir: &Path) {
        let bytes = std::fs::read(data_dir.join(FILE)).unwrap_or_default();
        let notes = durable_file::content(FORMAT, &bytes).and_then(|notes| borsh::from_slice(notes).ok());
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = notes.unwrap_or_default();
    }

    /// The note for a copy whose log ends at `end`.
    #[must_use]
    pub fn take(&self, tablet: &TabletHandle, end: Pos) -> Option<GarbageDue> {
        let note = self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&tablet.id);
        note.filter(|(replica, pos, _)| (*replica, *pos) == (tablet.replica, end)).map(|(.., due)| due)
    }

    /// Writes the notes of a server that applies and collects nothing any more.
    pub fn save(data_dir: &Path, directory: &Directory, store: &dyn Store) {
        let on_disk = || directory.tablets().filter(|tablet| tablet.kind == TableKind::Durable);
        // The flush makes the removals of the last passes durable.
        if on_disk().map(|tablet| tablet.size.get().1).sum::<u64>() < BYTES_MIN || store.flush().is_err() {
            return;
        }
        let notes: Notes = on_disk()
            .filter_map(|it| Some((it.id, (it.replica, it.applied_end().pos, it.garbage_due()?))))
            .collect();
        let saved = borsh::to_vec(&notes).and_then(|notes| {
            durable_file::replace(&data_dir.join(FILE), &durable_file::frame(FORMAT, &notes))
        });
        if let Err(error) = saved {
            debug!(%error, "cannot note when garbage is due; the next start reads all rows");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::store::memory::MemoryStore;
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Seq, TableId};
    use std::sync::Arc;

    #[test]
    fn a_note_counts_once_and_only_for_the_same_copy_with_the_same_log() {
        let dir = tempfile::tempdir().unwrap();
        let copy =
            |replica| TabletHandle::new(HandleSpec::blank(TabletId(1), TableId(1), ReplicaId(replica)));
        let (tablet, mut directory) = (Arc::new(copy(1)), Directory::default());
        tablet.size.set(1, BYTES_MIN);
        tablet.size.gone_from(Hlc(50));
        directory.insert(Arc::clone(&tablet));
        GarbageNotes::save(dir.path(), &directory, &MemoryStore::new());
        let (notes, end) = (GarbageNotes::default(), tablet.applied_end().pos);
        let taken = |replica, end| {
            notes.load(dir.path());
            notes.take(&copy(replica), end)
        };
        assert_eq!((taken(2, end), taken(1, Pos { seq: Seq(9), ..end })), (None, None));
        assert_eq!(taken(1, end), Some(tablet.garbage_due().unwrap()));
        assert_eq!(notes.take(&tablet, end), None);
        std::fs::write(dir.path().join(FILE), b"\x01damaged").unwrap();
        assert_eq!(taken(1, end), None);
    }
}
