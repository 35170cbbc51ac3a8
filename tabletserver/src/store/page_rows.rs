//! Where the rows of a page go: this server keeps them, or they are written as they travel.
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

impl PageRows for RowWriter {
    fn add(&mut self, row: &Visible<'_>) -> Result<(), StoreError> {
        let Visible { key, ts: Hlc(ts), head, body, .. } = *row;
        let row = match body {
            Some(body) => {
                let ((value, counter), expires_ms) = (head.shown(body)?, head.expires_ms.unwrap_or(0));
                PlainRow { key, value, ts, counter, expires_ms }
            }
            None => PlainRow { key, ts, ..PlainRow::default() },
        };
        self.put(&row);
        Ok(())
    }

    fn remove_last(&mut self) {
        self.take_back();
    }
}
