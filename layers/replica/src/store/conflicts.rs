//! Lists and resolves conflicts.

use super::rows::synced;
use super::{Store, Transaction, from_json};
use crate::protocol::{Base, Op, Value};
use crate::{Batch, Conflict, ConflictRow, Error, Keep, Result};
use rusqlite::OptionalExtension as _;

impl Store {
    pub(crate) fn conflicts(&self) -> Result<Vec<Conflict>> {
        let mut statement = self
            .sqlite
            .prepare_cached("SELECT number, reason, message, ops FROM conflicts ORDER BY number")?;
        let conflicts = statement.query_and_then([], |row| {
            let (number, reason, message, ops): (_, _, _, String) = row.try_into()?;
            let rows =
                from_json::<Vec<Op>>(&ops)?.into_iter().map(|op| self.compare(op)).collect::<Result<_>>()?;
            Ok(Conflict { number, reason, message, rows })
        });
        conflicts?.collect()
    }

    fn compare(&self, op: Op) -> Result<ConflictRow> {
        let theirs = synced(&self.sqlite, op.key())?;
        let (key, base, mine, delta) = match op {
            Op::Set { key, value, base } => (key, base, Some(Value::Bytes(value.0)), None),
            Op::Delete { key, base } => (key, base, None, None),
            Op::Add { key, delta } => (key, Base::Any, None, Some(delta.0)),
        };
        let base = match base {
            Base::Any => None,
            Base::Seen(value) => value,
        };
        Ok(ConflictRow { key: key.0, base, mine, delta, theirs })
    }
}

impl Transaction<'_> {
    pub(crate) fn resolve(&mut self, number: u64, keep: Keep) -> Result<()> {
        let remove = "DELETE FROM conflicts WHERE number = ? RETURNING ops";
        let ops: Option<String> =
            self.sqlite.query_row(remove, [number.cast_signed()], |row| row.get(0)).optional()?;
        let ops = ops.ok_or_else(|| {
            Error::new("RECORD_NOT_FOUND", format!("there is no conflict {number}: list the conflicts again"))
        })?;
        self.head.conflicts = self.head.conflicts.saturating_sub(1);
        match keep {
            Keep::Mine => self
                .write(from_json::<Vec<Op>>(&ops)?.into_iter().fold(Batch::new(), Batch::repeat))
                .map(drop),
            Keep::Theirs => Ok(()),
        }
    }
}
