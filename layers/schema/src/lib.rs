//! Typed rows. A [`Schema`] names the fields of a table's values, which are JSON objects or protobuf messages.
//!
//! Leaders check each write with [`CHECK`] and store its bytes unchanged. One decoder serves the check and all
//! readers, so they agree on what fits. The crate knows nothing of SQL or of servers.
//!
//! ```
//! use ebla_schema::Schema;
//!
//! let schema = Schema::json("id bigint, total decimal(12,2) not null".parse()?).with_key("{id:4}")?;
//! assert!(schema.check(Some(b"0007"), br#"{"total": 12.5}"#).is_ok());
//! assert_eq!(schema.to_json(Some(b"0007"), br#"{"total": 12.5}"#), r#"{"id":7,"total":"12.50"}"#);
//! assert_eq!(schema.check(Some(b"0007"), b"{}").unwrap_err().field, "total");
//! # Ok::<(), String>(())
//! ```
//!
//! | File | What it holds |
//! |---|---|
//! | `schema.rs` | a schema: reads, checks and encodes rows |
//! | `column.rs`, `declare.rs` | columns and their types; the text that declares them |
//! | `datum.rs`, `decimal.rs`, `numeric.rs` | one value and its text; exact numbers of a fixed scale, and of any |
//! | `modifier.rs`, `upgrade.rs` | lengths and precisions of types; the basic types that release 0.3.0 stored |
//! | `inet.rs`, `enums.rs` | network addresses; enumerated types |
//! | `key.rs` | columns within the key |
//! | `json.rs`, `misfit.rs` | JSON values; what does not fit |
//! | `message.rs`, `protobuf.rs`, `record.rs` | the columns of a message type; protobuf values; their wire format |
//! | `plain.rs` | encodes JSON rows that need no check |
//! | `columnar.rs` | decodes many protobuf values column by column |
//! | `evolve.rs`, `client.rs` | compatible changes; sets a schema, and checks existing rows |
//! | `ordered.rs`, `used.rs` | values as keys of indexes; the columns that feeds use |
//! | `conversion.rs`, `lossless.rs`, `rekey.rs` | encodes a migrated row; its values; its key |
//! | `copy.rs`, `left_out.rs` | what a migration keeps of keys and protobuf fields; the fields that it loses |
//! | `infer.rs`, `cell.rs` | columns from a sample; values from the cells of a spreadsheet |
//! | `limits.rs`, `bug.rs` | every bound with its reason; seeded bugs |

mod bug;
mod cell;
mod client;
mod column;
mod columnar;
mod conversion;
mod copy;
mod datum;
mod decimal;
mod declare;
mod enums;
mod evolve;
mod inet;
mod infer;
mod json;
mod key;
mod left_out;
mod limits;
mod lossless;
mod message;
mod misfit;
mod modifier;
mod numeric;
mod ordered;
mod plain;
mod protobuf;
mod record;
mod rekey;
mod schema;
#[cfg(test)]
mod tests;
mod upgrade;
mod used;

pub use bug::is_seeded;
pub use cell::CellStyle;
pub use client::{Report, SetOptions, drop_schema, set_schema};
pub use column::{Column, Fields, OidAlias, Origin, Type};
pub use columnar::ColumnSink;
pub use conversion::Conversion;
pub use datum::{Datum, object};
pub use decimal::Decimal;
pub use enums::Enum;
pub use inet::Inet;
pub use infer::infer;
pub use json::{elements, members};
pub use key::{KeyColumn, KeyPattern};
pub use left_out::left_out;
pub use lossless::Casts;
pub use misfit::Misfit;
pub use rekey::{Computed, Rekey};
pub use schema::{CHECK, Schema, State};
pub use used::RULES;
