//! The one timestamp of all reads of a transaction above `READ COMMITTED`.

use crate::error::{Result, changed};
use ebla_client::{Client, Hlc, ReadSet, Reason, v1};
use ebla_kernel::range::KeyRange;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    ts: OnceLock<Hlc>,
    /// The ids of the tables that statements have used at that timestamp.
    tables: Mutex<BTreeSet<u32>>,
}

impl Snapshot {
    /// None until a statement has chosen it.
    pub(crate) fn ts(&self) -> Option<Hlc> {
        self.ts.get().copied()
    }

    /// Gives the timestamp, which is this one unless it has one.
    pub(crate) fn offer(&self, ts: Hlc) -> Hlc {
        *self.ts.get_or_init(|| ts)
    }

    pub(crate) fn note_tables(&self, ids: impl Iterator<Item = u32>) {
        self.tables().extend(ids);
    }

    /// A rewrite makes the newest rows the transaction's own. So it fails if they differ from those that it has seen (n7).
    pub(crate) async fn check_unchanged(&self, client: &Client, table: &v1::Table) -> Result<()> {
        let Some(ts) = self.ts().filter(|_| self.tables().contains(&table.id)) else { return Ok(()) };
        let mut reads = ReadSet::default();
        reads.note_range(client, &table.name, KeyRange::all(), ts).await?;
        match client
            .commit(v1::CommitRequest { parts: reads.into_parts(client).await, ..Default::default() })
            .await
        {
            Err(error) if error.reason() == Reason::Conflict => Err(changed()),
            checked => Ok(checked?.committed().map(drop)?),
        }
    }

    fn tables(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
