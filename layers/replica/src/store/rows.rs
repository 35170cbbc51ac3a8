//! Reads: the synced rows under their overlays.

use super::Store;
use crate::limits::KEY_BYTES_MAX;
use crate::overlay::Overlay;
use crate::protocol::{Value, check_key};
use crate::{Error, Result, Scan};
use rusqlite::types::{Assign, FromSql, FromSqlResult, ValueRef};
use rusqlite::{Connection, OptionalExtension as _, ToSql};

/// Above every key.
pub(super) const END: &[u8] = &[0xff; KEY_BYTES_MAX + 1];

/// SQLite merges the two indexes, and sorts nothing.
const SCAN: &str = "
    SELECT s.key, s.value, 0 FROM synced s WHERE s.key >= ?1 AND s.key < ?2
        AND NOT EXISTS (SELECT 1 FROM overlays o WHERE o.key = s.key)
    UNION ALL
    SELECT o.key, (SELECT value FROM synced s WHERE s.key = o.key), 1 FROM overlays o WHERE o.key >= ?1 AND o.key < ?2
    ORDER BY 1";

impl Store {
    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<Value>> {
        check_key(self.settings.prefix(), key)?;
        let snapshot = self.sqlite.transaction()?;
        Ok(overlay(&snapshot, key)?.over(synced(&snapshot, key)?))
    }

    pub(crate) fn scan<E: From<Error>>(
        &self,
        scan: &Scan,
        mut visit: impl FnMut(Vec<u8>, Value) -> Result<(), E>,
    ) -> Result<(), E> {
        let above_prefix = [&scan.prefix, END].concat();
        let bounds = [(&scan.from).max(&scan.prefix), scan.to.iter().fold(&above_prefix, Ord::min)];
        // While the statement runs, the lookups of overlays share its snapshot.
        let shown = |row: &rusqlite::Row<'_>| -> Result<_> {
            let (key, synced, is_pending): (Vec<u8>, _, _) = row.try_into()?;
            let value = if is_pending { overlay(&self.sqlite, &key)?.over(synced) } else { synced };
            Ok(value.map(|value| (key, value)))
        };
        let mut statement = self.sqlite.prepare_cached(SCAN).map_err(Error::from)?;
        let rows =
            statement.query_and_then(bounds, shown).map_err(Error::from)?.filter_map(Result::transpose);
        for (_, row) in (0..scan.limit.unwrap_or(u64::MAX)).zip(rows) {
            let (key, value) = row?;
            visit(key, value)?;
        }
        Ok(())
    }
}

pub(super) fn synced(sqlite: &Connection, key: &[u8]) -> Result<Option<Value>> {
    let mut statement = sqlite.prepare_cached("SELECT value FROM synced WHERE key = ?")?;
    Ok(statement.query_row([key], |row| row.get(0)).optional()?)
}

pub(super) fn overlay(sqlite: &Connection, key: &[u8]) -> Result<Overlay> {
    let mut statement =
        sqlite.prepare_cached("SELECT hiding, adds, delta, value FROM overlays WHERE key = ?")?;
    let (hiding, adds, delta, value) =
        statement.query_row([key], |row| row.try_into()).optional()?.unwrap_or_default();
    Ok(Overlay { hiding, value, adds, delta })
}

#[doc(hidden)]
impl ToSql for Value {
    fn to_sql(&self, assign: Assign<'_>) -> rusqlite::Result<()> {
        match self {
            Self::Bytes(bytes) => bytes.to_sql(assign),
            Self::Counter(count) => count.to_sql(assign),
        }
    }
}

#[doc(hidden)]
impl FromSql for Value {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        value.as_i64().map(Self::Counter).or_else(|_| Ok(Self::Bytes(value.as_blob()?.to_vec())))
    }
}
