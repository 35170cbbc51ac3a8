//! The client of wide tables. It sends edits through [`ebla_client::internal::Internal::edit`].
//!
//! | File | What it holds |
//! |---|---|
//! | `rows.rs` | reads and writes of single rows, batches, and ranges |
//! | `row_write.rs` | the mutations of one row, as bytes |
//! | `scan.rs`, `cursor.rs` | scans; what is left of one, without I/O |
//! | `fragment.rs` | reads for a function at the leader |
//! | `watch.rs` | watches |
//! | `families.rs` | creates a table, and changes its families |

pub(crate) mod cursor;
mod families;
mod fragment;
mod row_write;
mod rows;
mod scan;
mod watch;

pub use cursor::{Piece, ReadRows};
pub use fragment::whole_rows;
pub use row_write::RowWrite;
pub use scan::RowScan;
pub use watch::{WideChange, WideEvent};

use crate::family::WIDE;
use crate::filter::Filter;
use crate::limits::DEPTH_MAX;
use crate::request::Request;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, Reason, v1};

/// Gives a [`Client`] wide tables.
pub trait WideClient {
    /// A handle of the wide table with this name. It asks no server.
    fn wide(&self, table: &str) -> WideTable;
}

impl WideClient for Client {
    fn wide(&self, table: &str) -> WideTable {
        WideTable { client: self.clone(), name: table.to_owned() }
    }
}

/// A wide table.
///
/// A write either takes effect wholly or not at all. If its error is not [definite](Error::is_definite), it is not
/// known which. The client never repeats such a write.
#[derive(Clone, Debug)]
pub struct WideTable {
    client: Client,
    name: String,
}

impl WideTable {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    fn request(&self, key: Bytes, edits: Vec<Bytes>) -> v1::EditRequest {
        v1::EditRequest {
            table: self.name.clone(),
            dialect: WIDE.to_owned(),
            key,
            edits,
            ..Default::default()
        }
    }

    /// Runs one edit at the tablet of a stored key. Gives its answer, and the timestamp of its commit. The edit is
    /// encoded and freed at once.
    fn call(&self, key: Bytes, edit: Request) -> impl Future<Output = Result<(Bytes, Hlc), Error>> {
        let reads_only = matches!(edit, Request::Describe { .. });
        let edit = edit.to_vec();
        async move { self.client.internal().edit_one((&self.name, &key), (WIDE, &edit), reads_only).await }
    }
}

fn answer(result: v1::EditResult) -> Result<Bytes, Error> {
    result.error.map_or(Ok(result.answer), |error| Err(error.into()))
}

fn check_filter(filter: &Filter) -> Result<(), Error> {
    let hint =
        || format!("a filter has at most {DEPTH_MAX} levels, and its samples have a probability: correct it");
    if filter.is_encodable(DEPTH_MAX) { Ok(()) } else { Err(Error::new(Reason::BadRequest, hint())) }
}

fn malformed() -> Error {
    Error::new(Reason::Internal, "the server's answer is malformed: use a client of the server's version")
        .indefinite()
}
