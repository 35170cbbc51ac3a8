//! Backups as they lie at a target: a directory or a bucket.
//!
//! ```text
//!   URL/backups/ID/manifest.json          put last: without it there is no backup
//!   URL/backups/ID/metadata               the masters' metadata
//!   URL/backups/ID/sign.json              while it is being made or deleted: who does that
//!   URL/backups/ID/parts/PART.json        a range that is done; a job resumes from these
//!   URL/backups/ID/data/PART-NNNN.sst     versions in the order of keys
//!   URL/timelines/ID/timeline.json        the head of a continuous backup
//!   URL/timelines/ID/rounds/S.json        the manifest of the round that begins at S
//!   URL/timelines/ID/data/S-NAME.rnd      its versions, from one server
//!   URL/keys/CLUSTER-TABLE.json           wrapped keys of an encrypted table, for all its backups
//!   URL/holds/BACKUP.TIMELINE.READER      while a cluster restores a backup
//!   URL/probes/...                        small files that show whether all servers see the same target
//! ```
//!
//! Knows nothing of servers. The kernel decides which rows a backup holds, tablet servers write and read the
//! files, masters write the manifests, and people look at them without a cluster. The bytes of everything
//! here: `docs/internals/formats.md`.
//!
//! | File | What it holds |
//! |---|---|
//! | `repository.rs`, `names.rs`, `inventory.rs` | backups by name; names at a target; all backups there |
//! | `absence.rs`, `revisions.rs` | when an object counts as absent; documents that change, also at a write-once bucket |
//! | `location.rs`, `target/` | URLs of targets; directories and buckets behind one trait |
//! | `manifest.rs`, `settings.rs`, `document.rs` | what is written down; a table's settings in words; JSON with a digest |
//! | `timeline/` | continuous backups: their rounds, and what can be restored from them |
//! | `sst.rs` | files of versions |
//! | `encryption.rs`, `key.rs`, `sealed.rs` | encrypted files and their keys; the encrypted parts of manifests |
//! | `chain.rs`, `coverage.rs`, `check.rs` | whether backups fit each other, parts make a table, files are intact |
//! | `safety/`, `sign.rs` | proofs that data may be deleted; signs of a backup that is being made or deleted |
//! | `partial.rs` | backups that lack unavailable tables, and those that still have them |
//! | `pace.rs`, `rate.rs`, `background.rs`, `moved.rs` | the rate of transfers, or their part of a core; their progress |
//! | `table_keys.rs`, `metadata.rs` | keys of encrypted tables; the masters' metadata |
//! | `scratch.rs`, `hex.rs` | directories for temporary files; bytes in JSON |

mod absence;
pub mod background;
mod chain;
mod check;
mod coverage;
mod document;
mod encryption;
mod error;
mod hex;
mod inventory;
mod key;
pub mod limits;
mod location;
mod manifest;
mod metadata;
mod moved;
mod names;
mod pace;
mod partial;
mod rate;
mod repository;
mod revisions;
mod safety;
mod scratch;
mod sealed;
mod settings;
mod sign;
mod sst;
mod table_keys;
mod target;
pub mod timeline;

pub use chain::{layers, retain_tables};
pub use check::check_manifest;
pub use coverage::{NotCovered, boundaries, check_coverage};
pub use ebla_keys::Key;
pub use encryption::ALGORITHM;
pub use error::BackupError;
pub use inventory::{Fault, Inventory};
pub use key::{KEY_FILE_VARIABLE, KEY_VARIABLE};
pub use location::{BadLocation, Bucket, Location};
pub use manifest::{
    BaseOf, CreatedBy, Encryption, FileEntry, MANIFEST_FORMAT, Manifest, Parent, Part, SEALED_FORMAT,
    TableEntry, Tombstone, Totals, format_of,
};
pub use moved::Moved;
pub use names::{PROBES, check_id, new_id};
pub use pace::{Crew, Held, Pace, Unpaced, Worker};
pub use rate::Rate;
pub use repository::Repository;
pub use safety::{
    Deletion, Garbage, Hold, Kept, KeptWhy, Loss, PruneWish, Rejoin, RejoinWish, Retention, Spared,
};
pub use scratch::Scratch;
pub use settings::{DefinitionEntry, ShapeSettings, TableSettings, UnknownWord};
pub use sign::Sign;
pub use sst::{FileReader, FileVersion, FileWriter, TABLE_ID_BYTES, Written, split_key};
pub use table_keys::KeyPlaces;
pub use target::{Between, Content, Listed, Target, TargetError, Unfinished, open as open_target};
