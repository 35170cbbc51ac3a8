//! Where the rows of a page go: this server keeps or lends them, or they are written as they travel.
//!
//! A row that travels is copied once, from where the store has it to the bytes of the answer.

use super::page_bytes::PageBytes;
use super::scan::Row;
use super::value::Head;
use super::{Cursor, StoreError};
use ebla_kernel::hlc::Hlc;
use ebla_proto::page::{PlainRow, RowWriter};

/// Takes the rows that a scan sees, in its order.
pub(super) trait PageRows {
    /// Takes the next row.
    fn add(&mut self, row: &Visible<'_>) -> Result<(), StoreError>;

    /// Removes the last row: a newer version of it comes next.
    fn remove_last(&mut self);
}

/// A version that a scan sees.
pub(super) struct Visible<'a> {
    /// Where the scan is, at this version; none if the version is from the range cache.
    pub(super) cursor: Option<&'a dyn Cursor>,
    /// The user's key.
    pub(super) key: &'a [u8],
    pub(super) ts: Hlc,
    pub(super) head: Head,
    /// What stands behind the head; none if the scan gives keys only.
    pub(super) body: Option<&'a [u8]>,
}

/// Rows that are kept.
#[derive(Default)]
pub(super) struct KeptRows {
    pub(super) rows: Vec<Row>,
    bytes: PageBytes,
}

impl PageRows for KeptRows {
    fn add(&mut self, row: &Visible<'_>) -> Result<(), StoreError> {
        let Visible { cursor, key, ts, head, body } = *row;
        let kept = body.map(|body| match cursor {
            Some(cursor) => cursor.keep_value(head.body_at, &mut self.bytes),
            None => self.bytes.copy(body),
        });
        let body = kept.map(|kept| head.body(kept)).transpose()?;
        self.rows.push(Row { key: self.bytes.copy(key), ts, body, expires_ms: head.expires_ms });
        Ok(())
    }

    fn remove_last(&mut self) {
        self.rows.pop();
    }
}

impl Visible<'_> {
    #[inline]
    fn plain(&self) -> Result<PlainRow<'_>, StoreError> {
        let Self { key, ts: Hlc(ts), head, body, .. } = *self;
        let Some(body) = body else { return Ok(PlainRow { key, ts, ..PlainRow::default() }) };
        let ((value, counter), expires_ms) = (head.shown(body)?, head.expires_ms.unwrap_or(0));
        Ok(PlainRow { key, value, ts, counter, expires_ms })
    }
}

impl PageRows for RowWriter {
    fn add(&mut self, row: &Visible<'_>) -> Result<(), StoreError> {
        self.put(&row.plain()?);
        Ok(())
    }

    fn remove_last(&mut self) {
        self.take_back();
    }
}

/// Rows that a function borrows. The next page reuses their memory.
#[derive(Default)]
pub struct LentRows {
    bytes: Vec<u8>,
    /// Where the key begins, where the value begins and ends, and the other fields.
    rows: Vec<([usize; 3], PlainRow<'static>)>,
}

impl LentRows {
    /// Removes all rows.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.rows.clear();
    }

    /// Copies a row.
    #[inline]
    pub fn push(&mut self, PlainRow { key, value, ts, counter, expires_ms }: PlainRow<'_>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        let bounds = [start, start + key.len(), self.bytes.len()];
        self.rows.push((bounds, PlainRow { ts, counter, expires_ms, ..PlainRow::default() }));
    }

    /// The rows, in their order.
    pub fn rows(&self) -> impl Iterator<Item = PlainRow<'_>> {
        self.rows.iter().map(|&([key, value, end], row)| PlainRow {
            key: &self.bytes[key..value],
            value: &self.bytes[value..end],
            ..row
        })
    }
}

impl PageRows for &mut LentRows {
    #[inline]
    fn add(&mut self, row: &Visible<'_>) -> Result<(), StoreError> {
        self.push(row.plain()?);
        Ok(())
    }

    fn remove_last(&mut self) {
        self.rows.pop();
    }
}
