//! Opens what is sealed of encrypted tables. Everything else passes as it is, at the cost of a look.

use super::OpenKeys;
use crate::storage::store::scan::Row;
use crate::tablet::routes::TableInfo;
use bytes::Bytes;
use ebla_kernel::ids::TableId;
use ebla_kernel::op::{Body, Op, OpResult};
use ebla_kernel::sealing::Sealer;
use ebla_kernel::sequence::Evidence;
use ebla_kernel::watch::Event;
use ebla_keys::KeyError;
use ebla_proto::error::{ApiError, Reason};

impl OpenKeys {
    /// The sealer for writes of a table; none when it is not encrypted.
    ///
    /// # Errors
    /// As [`OpenKeys::of`], like everything here.
    pub fn sealer(&self, table: &TableInfo) -> Result<Option<Sealer>, ApiError> {
        if table.encrypted { Ok(Some(Sealer(self.of(table.id)?))) } else { Ok(None) }
    }

    /// Whether the values of a table can be read; always those of one that is not encrypted.
    ///
    /// # Errors
    /// As [`Self::sealer`].
    pub fn check(&self, table: &TableInfo) -> Result<(), ApiError> {
        self.sealer(table).map(drop)
    }

    /// The value of the row `key` in the clear.
    ///
    /// # Errors
    /// `CORRUPT` when it was changed outside of this server.
    pub fn open(&self, table: TableId, key: &[u8], body: Body) -> Result<Body, ApiError> {
        match body {
            Body::Sealed(_) => self.of(table)?.open_body(key, body).map_err(|error| closed(&error)),
            Body::Tombstone(_) | Body::Value(_) | Body::Counter(_) => Ok(body),
        }
    }

    /// Opens the rows of a page.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_rows(&self, table: TableId, rows: &mut [Row]) -> Result<(), ApiError> {
        for row in rows.iter_mut().filter(|row| matches!(row.body, Some(Body::Sealed(_)))) {
            let body = row.body.take();
            row.body = body.map(|body| self.open(table, &row.key, body)).transpose()?;
        }
        Ok(())
    }

    /// An event of a row in the clear.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_event(&self, table: TableId, event: Event) -> Result<Event, ApiError> {
        let Event::Set { key, body, expires_ms } = event else { return Ok(event) };
        let body = self.open(table, &key, body)?;
        Ok(Event::Set { key, body, expires_ms })
    }

    /// A message that tells the room of a row of its change.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_message(&self, table: TableId, room: &[u8], sealed: &[u8]) -> Result<Bytes, ApiError> {
        self.of(table)?.open_message(room, sealed).map_err(|error| closed(&error))
    }

    /// Opens the results of a write, and tells whether all are in the clear.
    ///
    /// Those of a transaction do not name their tables. Only the right keys open one, and those are tried first for
    /// the next.
    pub fn open_results(&self, results: &mut [OpResult]) -> bool {
        let (mut candidates, mut are_open) = (None, true);
        for result in results.iter_mut().filter(|result| matches!(result, OpResult::Sealed(_))) {
            let candidates = candidates.get_or_insert_with(|| self.all_open());
            match (0..)
                .zip(&*candidates)
                .find_map(|(at, keys)| Some((at, keys.open_result(result.clone()).ok()?)))
            {
                Some((at, clear)) => {
                    *result = clear;
                    candidates[..=at].rotate_right(1);
                }
                None => are_open = false,
            }
        }
        are_open
    }

    /// Opens the rows whose values the sequencer will compare or add to.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_evidence(&self, table: TableId, ops: &[Op], evidence: &mut Evidence) -> Result<(), ApiError> {
        for key in ops.iter().filter(|op| op.needs_value()).filter_map(|op| op.action.key()) {
            if let Some(Some(version)) = evidence.rows.get_mut(key) {
                version.body = self.open(table, key, version.body.clone())?;
            }
        }
        Ok(())
    }
}

/// A value that does not open with the keys that are there.
fn closed(error: &KeyError) -> ApiError {
    let reason = match error {
        KeyError::Damaged => Reason::Corrupt,
        // The next list of a master has it.
        KeyError::NoKey(_) | KeyError::NoMaster(_) | KeyError::Source(_) => Reason::Unavailable,
        KeyError::NoRandomness => Reason::Internal,
    };
    ApiError::new(reason, error.to_string())
}
