//! The dialect, which runs at the leader of a tablet. It does no I/O.
//!
//! | File | What it holds |
//! |---|---|
//! | `sieve.rs`, `seek.rs` | a compiled filter, which takes cells one by one; the cells that it can do without |
//! | `walk.rs`, `ahead.rs` | passes one row through a filter; reads stored rows ahead |
//! | `packed.rs`, `live.rs` | copies a packed row that needs no filter; tells its live cells from garbage |
//! | `read.rs` | a page of rows |
//! | `write.rs`, `row.rs`, `unpacked.rs` | the edits that change rows; a row while it is changed; the cells of a packed one |
//! | `event.rs` | what a watch shows of changed stored rows |
//! | `tidy.rs` | finds and removes garbage |

mod ahead;
mod event;
mod live;
mod packed;
mod read;
mod row;
mod seek;
mod sieve;
mod tidy;
mod unpacked;
mod walk;
mod write;

use crate::family::{Families, WIDE};
use crate::key::{HeadKey, rows_in};
use crate::limits::{SIZES, Sizes};
use crate::request::{Request, plain_get};
use bytes::Bytes;
use ebla_kernel::definition::Definitions;
use ebla_kernel::edit::{Context, Dialect, Fault, GroupChange, RowEdit, Rows, Stop, TableDialect, Tidied};
use ebla_kernel::range::KeyRange;
use std::sync::Arc;
use write::Existing;

/// Lets a tablet server serve wide tables.
pub const DIALECT: Dialect = Dialect { name: WIDE, open };

/// A wide table as its leader knows it.
#[derive(Debug)]
pub(crate) struct Table {
    pub families: Families,
    pub sizes: Sizes,
    /// Until then garbage is only hidden, so that a stricter rule or a drop can be taken back.
    pub grace_until_ms: u64,
}

fn open(definitions: &Definitions) -> Result<Arc<dyn TableDialect>, Stop> {
    let hint = "the families of the table have a format that this server does not know: upgrade the server";
    let (families, _) =
        Families::within(definitions).ok_or_else(|| Stop::Failed(Fault::Corrupt, hint.to_owned()))?;
    Ok(Arc::new(Table { families, sizes: SIZES, grace_until_ms: definitions.grace_until_ms() }))
}

impl TableDialect for Table {
    fn decode(self: Arc<Self>, edit: &Bytes) -> Result<Box<dyn RowEdit>, Stop> {
        let malformed =
            |error| Stop::bad_request(format!("the request is malformed ({error}): correct the client"));
        match Request::decode(edit).map_err(malformed)? {
            Request::Read(read) => Ok(Box::new(read::ReadEdit::new(self, *read)?)),
            Request::Get { row, filter } => Ok(Box::new(read::Get::new(self, row, &filter)?)),
            Request::Describe { row } => Ok(Box::new(read::Describe::new(&row))),
            Request::DropRows { rows } => Ok(Box::new(write::DropRows::new(rows)?)),
            Request::Mutate { row, mutations, token } => {
                write::mutate(self, row, (mutations, Existing::Replace), token)
            }
            Request::Insert { row, mutations, token } => {
                write::mutate(self, row, (mutations, Existing::Keep), token)
            }
            Request::Check { row, predicate, then, otherwise } => {
                write::check(self, row, &predicate, [then, otherwise])
            }
            Request::Modify { row, rules } => write::modify(self, row, rules),
        }
    }

    fn row_of_get<'a>(&self, edit: &'a [u8], key: &[u8]) -> Option<&'a [u8]> {
        plain_get(edit).map(|(row, _)| row).filter(|row| HeadKey::is_of(key, row))
    }

    fn answer_get(&self, edit: &[u8], value: Option<&Bytes>, now_ms: u64) -> Option<Bytes> {
        read::answer_get(self, plain_get(edit)?.1, value, micros(now_ms))
    }

    fn tidy(self: Arc<Self>, rows: &mut Rows<'_>, place: &Bytes) -> Result<Tidied, Stop> {
        tidy::step(&self, rows, place)
    }

    fn keys_of(&self, stored: &KeyRange) -> Option<KeyRange> {
        rows_in(stored)
    }

    fn event(&self, change: &GroupChange, context: Context<'_, '_>) -> Result<Option<Bytes>, Stop> {
        event::of(self, change, context)
    }
}

/// The time of an edit, in the unit of cells.
fn now_us(rows: &Rows<'_>) -> i64 {
    micros(rows.scope().now_ms)
}

fn micros(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX).saturating_mul(1_000)
}
