//! SQL on Ebla's tables. DataFusion optimizes and runs queries. This crate gives it tables and PostgreSQL's semantics.
//!
//! ```text
//!   session/ ─▶ parse/ ─▶ bind/ ─▶ plan/ ─▶ run/ ══ fragments, row locks ══▶ leaders
//!                                            └─▶ write/ ══ one commit ══▶ leaders
//! ```
//!
//! A [`Session`] reads and writes through its caller's client, so the servers alone decide rights. It asks them too
//! before it reads an index or a view with the worker's. The engine sees only queries, and has no source for files or addresses.
//!
//! Each folder is a *stage*. It imports only those before it in this table, and `cluster-tests/tidy` checks that.
//!
//! | File | What it holds |
//! |---|---|
//! | `limits.rs`, `error.rs`, `traversal.rs` | every bound with its reason; errors; visits expressions and plans |
//! | `governor/` | bounds the time, the CPU share and the memory of all stages |
//! | `parse/` | turns text into statements |
//! | `expr/` | values, and expressions with PostgreSQL's types |
//! | `catalog/` | tables, views and settings as plain data; `pg_catalog` |
//! | `bind/` | turns a statement and its relations into a typed logical plan |
//! | `plan/` | rewrites that plan; key ranges, and the fragments for leaders |
//! | `run/` | fetches relations, executes plans, and reads and locks rows |
//! | `write/` | changes rows and definitions, and commits them |
//! | `session/` | dispatches the statements of one caller; transactions and prepared statements |

mod bind;
mod catalog;
mod error;
mod expr;
mod governor;
pub mod limits;
mod parse;
mod plan;
mod run;
mod session;
mod traversal;
mod write;

pub use catalog::outline::{ForeignKey, Outline, table_of_index};
pub use catalog::settings::check_default_settings;
pub use error::{SQLSTATE, sqlstate};
pub use expr::arrays::Row;
pub use expr::{json_forms, text};
pub use governor::threads::blocking_if;
pub use parse::commands::{Declaration, Motion};
pub use parse::copy::{CopyFormat, CopyHeader, CopyOptions};
pub use parse::{Command, Statement, parse, split};
pub use plan::fragment::FRAGMENTS;
pub use run::answer::Answer;
pub use run::caller::Status;
pub use run::cursor::Cursor;
pub use run::databases::end_orphaned_sessions;
pub use run::engine::Engine;
pub use run::monitor::viewer::Viewer;
pub use run::named::NamedStatement;
pub use run::read::Confinement;
pub use run::transaction::receipt::Receipt;
pub use session::prepared::Prepared;
pub use session::{Session, TABLE_PARAMETER};
pub use write::copy::{CopyInput, CopyLine};
pub use write::definitions::{
    Undropped, awaits_linking, reindex_table, relink_restored, relink_table, rename_table, undrop_table,
};
pub use write::draft::redo::recover_commits;
pub use write::enforcer::{CONSTRAINT, CONSTRAINTS};
pub use write::loading::{LoadTarget, RowLinks};
pub use write::migration;
pub use write::sinks::Sinks;
