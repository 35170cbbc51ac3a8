//! Reads the column `last_value` of `pg_sequences`.

use super::Run;
use super::effects::sequences::position;
use crate::catalog::system::load::oid_of;
use crate::catalog::table::Table;
use crate::error::Result;
use crate::limits::SEQUENCE_READS_MAX;
use ebla_client::{Client, Reason};
use futures::future::try_join_all;
use std::sync::Arc;

/// As in PostgreSQL, there is none before the first draw, or without the right to read the sequence.
async fn last_value(client: &Client, sequence: &Table) -> Result<Option<(u32, i64)>> {
    match position(client, sequence).await {
        Err(failure)
            if matches!(failure.error.reason(), Reason::PermissionDenied | Reason::TableNotFound) =>
        {
            Ok(None)
        }
        row => {
            Ok(row?.filter(|(it, _)| it.is_called).map(|(it, _)| (oid_of(sequence.record()), it.last_value)))
        }
    }
}

impl Run {
    pub(super) async fn read_last_values(&mut self) -> Result<()> {
        let (reading, mut sequences) = (Arc::clone(&self.reading), Vec::new());
        for stored in self.listed().await?.iter().flat_map(|summary| &summary.table) {
            if let Ok(table) = Table::of(Arc::new(stored.clone()))
                && table.rules.sequence.is_some()
            {
                let name = reading.uncommitted.draft.stored_name(&stored.name).to_owned();
                sequences.push(Table { name, ..table });
            }
        }
        for some in sequences.chunks(SEQUENCE_READS_MAX) {
            let reads: Vec<_> = some.iter().map(|sequence| last_value(&reading.client, sequence)).collect();
            self.session.last_values.extend(try_join_all(reads).await?.into_iter().flatten());
        }
        Ok(())
    }
}
