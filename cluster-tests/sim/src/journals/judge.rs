//! What a copy must show: the oracle knows every operation, and everything that its copy knew then.

use super::copies::Copy;
use super::world::World;
use bytes::Bytes;
use ebla_kernel::journal::operation::{Content, Edit, OpId, Operation, Row};
use std::collections::BTreeSet;

/// One write.
pub(super) struct Taken {
    pub operation: Operation,
    pub knew: BTreeSet<OpId>,
}

/// Values of a row, by the operations that made them.
type Values = Vec<(OpId, Content)>;

impl World {
    /// Judges every row that a copy shows, also as a reader would see it who read the store a moment ago.
    ///
    /// # Errors
    /// The copy shows something else than its operations say.
    pub(super) fn judge(&self, copy: &Copy) -> Result<(), String> {
        let (known, applied) = (copy.known(), copy.journal.applied());
        for key in self.tablets[copy.tablet].keys() {
            let truth = self.truth(&key, &known);
            let fresh = copy.journal.show(&key, copy.store.row(&key), applied).map(|row| (row, ""));
            let old = copy.before.as_ref().filter(|(at, _)| *at != applied);
            let old = old.and_then(|(at, store)| copy.journal.show(&key, store.row(&key), *at));
            let old = old.map(|row| (row, ", out of rows that were read before"));
            for (row, how) in [fresh, old].into_iter().flatten() {
                let shown = self.values(&row);
                if shown != truth {
                    let (replica, tablet, key) = (copy.replica, copy.tablet, key.escape_ascii());
                    return Err(format!(
                        "copy {replica} of tablet {tablet} shows {shown:?} in {key}{how}, and not {truth:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn is_live(&self, expires_ms: Option<u64>) -> bool {
        expires_ms.is_none_or(|expires_ms| expires_ms > self.now_ms)
    }

    fn values(&self, row: &Row) -> Values {
        let live = row.values().iter().filter(|value| self.is_live(value.expires_ms));
        live.map(|value| (value.id, value.content.clone())).collect()
    }

    /// The values of a row for one who knows these operations: those that none of them had seen.
    fn truth(&self, key: &Bytes, known: &BTreeSet<OpId>) -> Values {
        let mut edits: Vec<(OpId, &Edit)> = Vec::new();
        for id in known {
            let changes = self.taken[id].operation.changes.iter();
            edits.extend(changes.filter(|change| change.key == *key).map(|change| (*id, &change.edit)));
        }
        let is_removed = |value: OpId| {
            edits.iter().any(|(id, edit)| match edit {
                Edit::Add { .. } => false,
                Edit::Set { .. } | Edit::Count { .. } | Edit::Delete => self.taken[id].knew.contains(&value),
            })
        };
        let added = |value: OpId| {
            let deltas = edits.iter().map(|(_, edit)| match edit {
                Edit::Add { counter, delta } if *counter == value => *delta,
                Edit::Add { .. } | Edit::Set { .. } | Edit::Count { .. } | Edit::Delete => 0,
            });
            deltas.sum::<i64>()
        };
        let value = |(id, edit): &(OpId, &Edit)| {
            let content = match edit {
                Edit::Set { value, expires_ms } if self.is_live(*expires_ms) => Content::Value(value.clone()),
                Edit::Count { sum } => Content::Counter(sum + added(*id)),
                Edit::Set { .. } | Edit::Add { .. } | Edit::Delete => return None,
            };
            (!is_removed(*id)).then_some((*id, content))
        };
        edits.iter().filter_map(value).collect()
    }

    /// Everything has come to rest: all copies are equal, and what was acknowledged is there.
    ///
    /// # Errors
    /// What differs, or is missing.
    pub(super) fn judge_end(&self) -> Result<(), String> {
        for id in self.present() {
            let tablet = &self.tablets[id];
            let copies = tablet.members.values().map(|server| &self.copies[&(*server, id)]);
            let copies: Vec<&Copy> = copies.collect();
            for copy in &copies {
                self.judge(copy)?;
                if let Some(open) = copy.journal.operations().next() {
                    return Err(format!("copy {} of tablet {id} has {} for ever", copy.replica, open.id));
                }
                if copy.store != copies[0].store {
                    return Err(format!(
                        "copies {} and {} of tablet {id} differ",
                        copy.replica, copies[0].replica
                    ));
                }
            }
            let is_missing = |op: &&OpId| {
                let is_known = copies[0].store.folded.contains(*op) || self.refused.contains_key(*op);
                let mut changes = self.taken[*op].operation.changes.iter();
                !is_known
                    && !self.wiped.contains(*op)
                    && changes.any(|change| tablet.range.contains(&change.key))
            };
            // An election that lost entries may have lost operations that no journal had any more.
            if let Some(op) = self.acked.iter().find(is_missing).filter(|_| self.losses == 0) {
                return Err(format!("{op} was acknowledged and is not in tablet {id}"));
            }
        }
        Ok(())
    }
}
