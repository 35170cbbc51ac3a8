//! Keys of encrypted tables: where they come from, and what they seal.
//!
//! ```text
//!   master keys (a file, a command) ── wrap ──▶ key of a table ── HKDF, salt of a run ──▶ AES-256-GCM
//!         only in memory                          wrapped in the metadata                   values
//! ```
//!
//! Knows nothing of servers and metadata: these say which keys a table has. Why it is built so:
//! `docs/internals/decisions/encryption.md`. The bytes: `docs/internals/formats.md`.
//!
//! | File | What it holds |
//! |---|---|
//! | `key.rs` | a secret of 32 bytes, also that of encrypted backups |
//! | `source.rs` | where a process finds its master keys |
//! | `master.rs` | master keys, and keys that they have wrapped |
//! | `table.rs`, `sealed.rs` | the keys of a table; the bytes of a sealed value |
//! | `error.rs`, `limits.rs` | what may go wrong; bounds |

mod error;
mod key;
pub mod limits;
mod master;
mod sealed;
mod source;
mod table;

pub use error::KeyError;
pub use key::{KEY_FORM, Key};
pub use master::{MasterKeys, Wrapped};
pub use sealed::TableKey;
pub use source::KeySource;
pub use table::TableKeys;
