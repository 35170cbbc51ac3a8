//! Updates. Their messages wait in a temporary table, which belongs to one connection and locks nothing.
//! At each `resume` they move to the table `saved`, which outlasts the connection (o14).

use super::outbox::name_of;
use super::rows::END;
use super::{Head, Store, Transaction};
use crate::Result;
use crate::bug::Bug;
use crate::limits::{CHANGE_KEYS_MAX, HAVE_BYTES_MAX, MOVE_ROWS, ROW_OVERHEAD_BYTES};
use crate::loss::Loss;
use crate::position::Verdict;
use crate::protocol::{Blob, CURSOR_WENT_BACK, Digests, Have, Id, Receipt, Row, Update, add_hashes};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Keys and hashes of a range, as they would be with the staged changes.
const HASHES: &str = "
    SELECT key, hash FROM staged WHERE key >= ?1 AND key < ?2 AND hash IS NOT NULL
    UNION ALL
    SELECT key, hash FROM saved WHERE key >= ?1 AND key < ?2 AND hash IS NOT NULL AND key NOT IN (SELECT key FROM staged)
    UNION ALL
    SELECT key, hash FROM synced WHERE key >= ?1 AND key < ?2
        AND key NOT IN (SELECT key FROM staged) AND key NOT IN (SELECT key FROM saved)
    ORDER BY 1";

const UNKNOWN: &str = "the table may or may not have this write, because the replica was copied or moved, or its receipt is gone: \
    compare the rows before you resolve it";

/// Where an unfinished update continues.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Resume {
    pub(crate) cursor: String,
    /// Random for each save, because two connections can reach the same cursor with different rows.
    stamp: u64,
}

/// What the next update of a connection builds on.
#[derive(Clone, Default)]
pub(crate) struct Origin {
    pub(crate) id: Option<Id>,
    /// What the connection has found or saved last.
    pub(crate) resume: Option<Resume>,
}

impl Origin {
    /// False if another connection was faster (o6). Each new cursor ends `resume`.
    pub(crate) fn holds(&self, head: &Head, update: &Update) -> bool {
        head.position.id == self.id
            && (head.resume == self.resume || Bug::StaleResume.is_seeded())
            && (self.resume.is_some() || head.position.cursor == update.since || Bug::StaleUpdate.is_seeded())
    }
}

/// What an update has done.
pub(crate) struct Stored {
    pub(crate) rows: u64,
    /// Writes that left the outbox.
    pub(crate) writes: u64,
    pub(crate) verdict: Verdict,
    pub(crate) went_back: bool,
}

impl Store {
    /// Discards what is staged, and what is saved but cannot resume.
    pub(crate) fn begin_update(&self) -> Result<()> {
        // A row without a hash is deleted.
        let create =
            "CREATE TEMP TABLE IF NOT EXISTS staged (key BLOB PRIMARY KEY, hash INTEGER, value ANY) STRICT";
        for sql in [create, "DELETE FROM staged"] {
            self.sqlite.prepare_cached(sql)?.execute([])?;
        }
        if self.sqlite.prepare_cached("SELECT 1 FROM saved")?.exists([])? && self.head()?.resume.is_none() {
            self.sqlite
                .execute("DELETE FROM saved WHERE (SELECT head ->> 'resume' FROM replica) IS NULL", [])?;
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
            self.transact(|transaction| transaction.store_rows("staged"))?;
        }
        Ok(())
    }

    /// Keeps the staged rows for a later connection. None if another connection was faster.
    pub(crate) fn save(&mut self, origin: &Origin, update: &Update, cursor: &str) -> Result<Option<Resume>> {
        // After a power failure, the update resumes at an earlier message.
        self.sqlite.pragma_update(None, "synchronous", "NORMAL")?;
        let saved = self.transact(|transaction| {
            if !origin.holds(&transaction.head, update) {
                return Ok(None);
            }
            transaction.save_staged()?;
            transaction.resume_at(cursor);
            Ok(transaction.head.resume.clone())
        });
        self.sqlite.pragma_update(None, "synchronous", "FULL")?;
        saved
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
    /// Stores an update at its last message. None if the replica must reconnect instead.
    pub(crate) fn finish_update(&mut self, origin: &Origin, last: &Update) -> Result<Option<Stored>> {
        if !origin.holds(&self.head, last) {
            return Ok(None);
        }
        let (settled, receipt) = (self.head.position.settled, last.receipt.as_ref());
        let verdict = match origin.id {
            Some(_) => self.head.position.clone().advance(receipt, self.own_name(receipt)?.as_deref()),
            None => Verdict::Handled,
        };
        // The server has not noticed it, so its changes belong to other rows (o13).
        if verdict == Verdict::WentBack && !last.resynced && !Bug::WentBackWithoutResync.is_seeded() {
            self.resume_at(CURSOR_WENT_BACK);
            return Ok(None);
        }
        self.head.history_from.get_or_insert(settled);
        let loss = Loss::of(&self.head.position, verdict, last);
        let rows = if self.head.resume.take().is_some() || loss.is_some() {
            self.save_staged()?;
            loss.map_or(Ok(()), |loss| self.rescue(loss))?;
            self.store_rows("saved")?
        } else {
            self.store_rows("staged")?
        };
        if origin.id.is_some() {
            self.take_receipt(receipt)?;
        }
        let head = &mut self.head;
        (head.position.cursor, head.ts, head.error) = (last.cursor.clone(), Some(last.ts.0), None);
        let went_back = last.went_back || verdict == Verdict::WentBack;
        if went_back {
            head.went_back = head.ts;
        }
        Ok(Some(Stored { rows, writes: head.position.settled.saturating_sub(settled), verdict, went_back }))
    }

    fn resume_at(&mut self, cursor: &str) {
        self.head.resume = Some(Resume { cursor: cursor.to_owned(), stamp: rand::random() });
    }

    fn save_staged(&self) -> Result<()> {
        self.execute("REPLACE INTO saved SELECT * FROM staged", [])?;
        self.execute("DELETE FROM staged", []).map(drop)
    }

    /// Moves the rows of `staged` or `saved` to the synced ones, and counts those that changed.
    fn store_rows(&mut self, table: &str) -> Result<u64> {
        let mut keys = self.sqlite.prepare_cached(&format!("SELECT key FROM {table}"))?;
        for key in keys.query_map([], |row| row.get(0))?.take(CHANGE_KEYS_MAX + 1) {
            self.touch(key?);
        }
        let next = format!("{table} WHERE rowid < (SELECT min(rowid) FROM {table}) + {MOVE_ROWS}");
        let delete = format!("DELETE FROM synced WHERE key IN (SELECT key FROM {next} AND hash IS NULL)");
        let insert = format!(
            "INSERT INTO synced SELECT key, hash, value FROM {next} AND hash IS NOT NULL
            ON CONFLICT DO UPDATE SET hash = excluded.hash, value = excluded.value
            WHERE (hash, value) != (excluded.hash, excluded.value)"
        );
        let mut changed = 0;
        loop {
            changed += self.execute(&delete, [])? + self.execute(&insert, [])?;
            if self.execute(&format!("DELETE FROM {next}"), [])? == 0 {
                return Ok(changed as u64);
            }
        }
    }

    /// The name of the pending write with the receipt's number.
    fn own_name(&self, receipt: Option<&Receipt>) -> Result<Option<String>> {
        receipt.map_or(Ok(None), |receipt| name_of(self.sqlite, receipt.number))
    }

    /// Settles the writes that a receipt covers (o5).
    pub(crate) fn take_receipt(&mut self, receipt: Option<&Receipt>) -> Result<()> {
        let own = self.own_name(receipt)?;
        let before = self.head.position.settled;
        let verdict = self.head.position.advance(receipt, own.as_deref());
        let refused = receipt.iter().flat_map(|receipt| &receipt.refused);
        let refused: HashMap<_, _> =
            refused.map(|one| (one.number, (&one.reason[..], &one.message[..]))).collect();
        let mut applied = Vec::new();
        for number in before.saturating_add(1)..=self.head.position.settled {
            let is_unknown =
                verdict == Verdict::Unknown || receipt.is_some_and(|receipt| number <= receipt.pruned);
            let refusal = if is_unknown { Some(("unknown", UNKNOWN)) } else { refused.get(&number).copied() };
            let ops = self.settle(number, refusal)?;
            if refusal.is_none() && self.head.conflicts > 0 {
                applied.extend(ops.into_iter().map(|op| (number, op)));
            }
        }
        self.merge_conflicts(&applied)?;
        if verdict == Verdict::Unknown {
            // The next receipt says nothing about the writes so far.
            self.head.history_from = Some(self.head.position.settled);
        }
        self.trim_history()
    }
}
