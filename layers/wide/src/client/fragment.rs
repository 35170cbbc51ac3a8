//! Reads whose pages go to a function at the leader, instead of to the client.

use super::cursor::{Cursor, ReadRows};
use super::{WideTable, malformed};
use crate::cell::Row;
use crate::key::{row_from, stored_range};
use crate::page::Page;
use crate::request::Request;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Error, v1};
use ebla_kernel::range::KeyRange;

impl WideTable {
    /// Cuts a range of rows at the bounds of tablets, as far as the client knows them.
    ///
    /// # Errors
    /// As [`ebla_client::internal::Internal::tablet_ranges`].
    pub async fn tablet_ranges(&self, rows: &KeyRange) -> Result<Vec<KeyRange>, Error> {
        let stored = self.client.internal().tablet_ranges(&self.name, &stored_range(rows)).await?;
        let heads = |range: &KeyRange| {
            KeyRange::new(row_from(range.start()), range.end().map(|end| row_from(end))).ok()
        };
        Ok(stored.iter().filter_map(heads).collect())
    }

    /// The first page of a forward read of one range, as an input of [`ebla_client::internal::Internal::run_fragment`]. None if
    /// it reads nothing.
    #[must_use]
    pub fn first_page(&self, read: ReadRows) -> Option<v1::EditRequest> {
        let (at_ts, cursor) = (read.at.map_or(0, |at| at.0), Cursor::new(read, 0));
        let key = cursor.span()?.start().clone();
        let edit = Request::Read(Box::new(cursor.read(key.clone()))).encode();
        Some(v1::EditRequest { at_ts, ..self.request(key, vec![edit]) })
    }
}

/// The rows that the answer to [`WideTable::first_page`] has in full, and the row key at which its range continues.
///
/// # Errors
/// `INTERNAL` if the answer is no page.
pub fn whole_rows(answer: &Bytes) -> Result<(Vec<Row>, Option<Bytes>), Error> {
    let Page { mut rows, next, .. } = Page::decode(answer).ok_or_else(malformed)?;
    let next = next.rest.map(|rest| row_from(rest.start()));
    rows.pop_if(|row| next.as_ref() == Some(&row.key));
    Ok((rows, next))
}
