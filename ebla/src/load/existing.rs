//! Keeps the rows that a table already has, unless the load may replace them.
//!
//! A write has the condition that its key is free. Only if that fails are the rows read. A line that equals its
//! row counts as loaded, so a load can be repeated. A `crdt` table has no conditions, so its rows are read first.

use super::End;
use super::chunk::Loaded;
use super::patient::Destination;
use super::row::LoadedRow;
use ebla_client::{Cell, Error, Reason, Value};
use ebla_schema::Schema;
use futures::future::join_all;
use std::sync::Arc;

/// Why a line is rejected whose key has another row.
pub const KEY_EXISTS: &str = "the table has another row with this key: give --replace to overwrite it";

/// The table of a load.
pub struct Table {
    pub to: Destination,
    pub schema: Option<Arc<Schema>>,
    pub is_crdt: bool,
    /// Whether a line may replace a row.
    pub replaces: bool,
}

impl Table {
    /// Ends the lines among `places` whose keys have a row, and returns the others.
    pub(super) async fn compare(&self, rows: &[Loaded], places: Vec<usize>, ends: &mut [End]) -> Vec<usize> {
        let compared = join_all(places.iter().map(|place| self.end_of(&rows[*place].row))).await;
        let mut free = Vec::new();
        for (place, end) in places.into_iter().zip(compared) {
            match end {
                Some(end) => ends[place] = end,
                None => free.push(place),
            }
        }
        free
    }

    /// None if the line still has to be written.
    async fn end_of(&self, row: &LoadedRow) -> Option<End> {
        if row.is_new {
            return None;
        }
        match self.to.client.get(&self.to.table, row.key.clone()).await {
            Ok(None) => None,
            Ok(Some(present)) if self.is_same(row, &present) => Some(End::Loaded),
            Ok(Some(_)) => Some(End::Rejected(KEY_EXISTS.to_owned())),
            Err(error) => Some(End::Failed(cannot_compare(error))),
        }
    }

    fn is_same(&self, row: &LoadedRow, present: &Cell) -> bool {
        // SQL may have written the same columns in another order or spelling.
        let columns = |value: &[u8]| {
            let schema =
                self.schema.as_deref().filter(|schema| schema.check(Some(&row.key), value).is_ok())?;
            Some(schema.to_json(Some(&row.key), value))
        };
        let has_value = match (&row.value, &present.value) {
            (Value::Bytes(own), Value::Bytes(stored)) => {
                own == stored || columns(own).is_some_and(|own| Some(own) == columns(stored))
            }
            (own, stored) => own == stored,
        };
        has_value && row.expires_ms.is_some() == present.expires_ms.is_some()
    }
}

/// The error of a read that looks for existing rows.
pub fn cannot_compare(error: Error) -> Error {
    if error.reason() != Reason::PermissionDenied {
        return error;
    }
    error.context("a load reads the rows that it must not replace, unless you give --replace")
}
