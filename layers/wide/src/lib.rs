//! Wide rows: a row has *cells*, each with a family, a qualifier, a time and a value.
//!
//! ```no_run
//! use ebla_wide::{Filter, Mutation, WideClient as _};
//!
//! # async fn example(client: ebla_client::Client) -> Result<(), ebla_client::Error> {
//! let users = client.wide("users");
//! users.mutate("ada", vec![Mutation::set("info", "city", "Uruk")]).await?;
//! let cells = users.get("ada", Filter::CellsPerColumn(1)).await?;
//! assert_eq!(cells.newest("info", "city").unwrap().value, b"Uruk");
//! # Ok(())
//! # }
//! ```
//!
//! The crate has two halves. [`DIALECT`] runs at the leader of a tablet and does no I/O. [`WideTable`] sends it edits.
//!
//! - (w1) A read shows the cells of the committed edits, packed or spilled.
//! - (w2) Head and cell rows of a row come from one timestamp.
//! - (w3) Under one rule, a dropped cell never returns, and tidying changes no read.
//! - (w4) Only cells of a dropped family go with it, and none returns.
//! - (w5) A filter that seeks gives what a filter over all cells gives.
//! - (w6) A scan shows each row once and whole.
//! - (w7) A write with an idempotency token takes effect once.
//! - (w8) The events of a watch, applied in order, give the cells of its rows.
//!
//! | File | What it holds |
//! |---|---|
//! | `cell.rs`, `cells.rs`, `mutation.rs`, `filter.rs` | what programs read, write and ask for |
//! | `family.rs`, `rule.rs`, `versions.rs` | the families of a table; their rules for garbage; the count of versions |
//! | `key.rs`, `head.rs` | stored keys; the value that holds the cells of a small row |
//! | `request.rs`, `mutations.rs`, `page.rs`, `codec.rs` | edits and their answers as bytes |
//! | `leader/` | the dialect: reads, writes, events and tidying |
//! | `client/` | the client: rows, scans, watches and families |
//! | `limits.rs`, `bug.rs` | every bound with its reason; the bugs that `tests/` seeds |

mod bug;
mod cell;
mod cells;
mod client;
mod codec;
mod family;
mod filter;
mod head;
mod key;
mod leader;
pub mod limits;
mod mutation;
mod mutations;
mod page;
mod request;
mod rule;
#[cfg(test)]
mod tests;
mod versions;

pub use cell::{Cell, CellRef, Row};
pub use cells::{CellIter, Cells};
pub use client::{
    Piece, ReadRows, RowScan, RowWrite, WideChange, WideClient, WideEvent, WideTable, whole_rows,
};
pub use family::{Aggregate, Families, Family};
pub use filter::Filter;
pub use leader::DIALECT;
pub use mutation::{Modify, Mutation, Time};
pub use page::ReadStats;
pub use rule::Rule;
