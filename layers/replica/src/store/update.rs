//! Updates. Their messages wait in a temporary table, which belongs to one connection and locks nothing.

use super::outbox::name_of;
use super::rows::END;
use super::{Store, Transaction};
use crate::Result;
use crate::bug::Bug;
use crate::limits::{CHANGE_KEYS_MAX, HAVE_BYTES_MAX, ROW_OVERHEAD_BYTES};
use crate::position::Verdict;
use crate::protocol::{Blob, Digests, Have, Id, Receipt, Row, Update, add_hashes};
use std::collections::HashMap;

/// Keys and hashes of a range, as they would be with the staged changes.
const HASHES: &str = "
    SELECT key, hash FROM staged WHERE key >= ?1 AND key < ?2 AND hash IS NOT NULL
    UNION ALL
    SELECT key, hash FROM synced WHERE key >= ?1 AND key < ?2 AND key NOT IN (SELECT key FROM staged)
    ORDER BY 1";

const UNKNOWN: &str = "the table may or may not have this write, because the replica was copied or its receipt is gone: \
    compare the rows before you resolve it";

/// What an update has done.
pub(crate) struct Stored {
    pub(crate) rows: u64,
    /// Writes that left the outbox.
    pub(crate) writes: u64,
    pub(crate) verdict: Verdict,
    pub(crate) went_back: bool,
}

impl Store {
    /// Discards what is staged.
    pub(crate) fn begin_update(&self) -> Result<()> {
        // A row without a hash is deleted.
        let create =
            "CREATE TEMP TABLE IF NOT EXISTS staged (key BLOB PRIMARY KEY, hash INTEGER, value ANY) STRICT";
        for sql in [create, "DELETE FROM staged"] {
            self.sqlite.prepare_cached(sql)?.execute([])?;
        }
        Ok(())
    }

    pub(crate) fn stage(&mut self, update: &Update) -> Result<()> {
        let transaction = self.sqlite.transaction()?;
        let mut insert = transaction.prepare_cached("REPLACE INTO staged VALUES (?, ?, ?)")?;
        let rows = update.rows.iter().map(|Row(key, value, hash)| (&key.0, Some(hash), Some(value)));
        for row in rows.chain(update.deleted.iter().map(|key| (&key.0, None, None))) {
            insert.execute(row)?;
        }
        drop(insert);
        transaction.commit()?;
        if Bug::UpdateInParts.is_seeded() {
            self.transact(|transaction| transaction.store_rows())?;
        }
        Ok(())
    }

    /// Lists the rows of each range whose sum differs.
    pub(crate) fn have(&mut self, digests: &Digests) -> Result<Have> {
        let transaction = self.sqlite.transaction()?;
        let (mut have, mut from, mut space) = (Have::default(), &digests.from.0[..], HAVE_BYTES_MAX);
        for (index, (end, expected)) in digests.ranges.iter().enumerate() {
            let end = end.as_ref().map_or(END, |end| &end.0);
            let bounds = [std::mem::replace(&mut from, end), end];
            let (mut rows, mut sum, mut bytes) = (Vec::new(), 0, 0);
            for row in transaction.prepare_cached(HASHES)?.query_map(bounds, |row| row.try_into())? {
                let (key, hash): (Vec<u8>, u64) = row?;
                (sum, bytes) = (add_hashes(sum, hash), bytes + key.len() + ROW_OVERHEAD_BYTES);
                if bytes <= space {
                    rows.push((Blob(key), hash));
                }
            }
            if sum == *expected {
                continue;
            }
            if bytes <= space {
                space -= bytes;
            } else {
                transaction
                    .execute(&format!("REPLACE INTO staged (key) SELECT key FROM ({HASHES})"), bounds)?;
                rows.clear();
            }
            have.ranges.push((index, rows));
        }
        transaction.commit()?;
        Ok(have)
    }
}

impl Transaction<'_> {
    /// Stores the staged rows with the last message of their update. None if another connection was faster (o6).
    pub(crate) fn finish_update(&mut self, id: Option<Id>, last: &Update) -> Result<Option<Stored>> {
        let position = &self.head.position;
        if position.id != id || (position.cursor != last.since && !Bug::StaleUpdate.is_seeded()) {
            return Ok(None);
        }
        let settled = position.settled;
        let rows = self.store_rows()?;
        let verdict = if id.is_some() { self.take_receipt(last.receipt.as_ref())? } else { Verdict::Handled };
        let head = &mut self.head;
        (head.position.cursor, head.ts, head.error) = (last.cursor.clone(), Some(last.ts.0), None);
        let went_back = last.went_back || verdict == Verdict::WentBack;
        if went_back {
            head.went_back = head.ts;
        }
        Ok(Some(Stored { rows, writes: head.position.settled.saturating_sub(settled), verdict, went_back }))
    }

    fn store_rows(&mut self) -> Result<u64> {
        let mut keys = self.sqlite.prepare_cached("SELECT key FROM staged")?;
        for key in keys.query_map([], |row| row.get(0))?.take(CHANGE_KEYS_MAX + 1) {
            self.touch(key?);
        }
        let delete = "DELETE FROM synced WHERE key IN (SELECT key FROM staged WHERE hash IS NULL)";
        let insert = "
            INSERT INTO synced SELECT key, hash, value FROM staged WHERE hash IS NOT NULL
            ON CONFLICT DO UPDATE SET hash = excluded.hash, value = excluded.value
            WHERE (hash, value) != (excluded.hash, excluded.value)";
        Ok((self.execute(delete, [])? + self.execute(insert, [])?) as u64)
    }

    /// Settles the writes that a receipt covers (o5).
    pub(crate) fn take_receipt(&mut self, receipt: Option<&Receipt>) -> Result<Verdict> {
        let own = receipt.map(|receipt| name_of(self.sqlite, receipt.number)).transpose()?.flatten();
        let before = self.head.position.settled;
        let verdict = self.head.position.advance(receipt, own.as_deref());
        let refused = receipt.iter().flat_map(|receipt| &receipt.refused);
        let refused: HashMap<_, _> =
            refused.map(|one| (one.number, (&one.reason[..], &one.message[..]))).collect();
        for number in before.saturating_add(1)..=self.head.position.settled {
            let is_unknown =
                verdict == Verdict::Unknown || receipt.is_some_and(|receipt| number <= receipt.pruned);
            self.settle(
                number,
                if is_unknown { Some(("unknown", UNKNOWN)) } else { refused.get(&number).copied() },
            )?;
        }
        Ok(verdict)
    }
}
