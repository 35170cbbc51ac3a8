//! Relations and settings as plain data. Nothing here calls a server.
//!
//! | File | What it holds |
//! |---|---|
//! | `table.rs`, `layout.rs`, `record.rs` | a table; the columns of each shape; the masters' record of a table |
//! | `rules/`, `enums.rs`, `extensions.rs` | constraints, defaults and sequences; enumerated types; extensions |
//! | `view.rs`, `derived/` | views; indexes and materialized views |
//! | `settings/` | the settings of a session |
//! | `system/`, `outline.rs` | `pg_catalog` and `information_schema`; tables and views for gateways that generate statements |
//! | `resolved.rs` | the relations that the names of a statement stand for |
//! | `long_names.rs` | truncates the long identifiers that name no object |

pub(crate) mod derived;
pub(crate) mod enums;
pub(crate) mod extensions;
pub(crate) mod layout;
pub(crate) mod long_names;
pub(crate) mod outline;
pub(crate) mod record;
pub(crate) mod resolved;
pub(crate) mod rules;
pub(crate) mod settings;
pub(crate) mod system;
pub(crate) mod table;
pub(crate) mod view;
