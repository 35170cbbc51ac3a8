//! Keeps each table of a chain within one history, whose changes the servers still have.

use ebla_backup::{Manifest, layers};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{BackupHold, JobKind, State, Table, TableKind};
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::time_text;
use std::collections::BTreeMap;

/// The tables of which a backup on top of `chain` needs only the changes, each with the parent's timestamp.
pub(super) fn incremental_tables(state: &State, chain: &[Manifest], now_ms: u64) -> BTreeMap<TableId, Hlc> {
    // A cluster that was put back from disk snapshots does not know the backups of its lost future.
    let is_known = |parent: &&Manifest| {
        state
            .backup_attempts()
            .any(|job| matches!(&job.kind, JobKind::Backup(it) if it.wish.backup == parent.id))
    };
    let Some(since) = chain.last().filter(is_known).map(|parent| Hlc(parent.ts)) else {
        return BTreeMap::new();
    };
    let holds = state.backup_holds(now_ms);
    let is_incremental = |table: &&Table| {
        let holds_it = |hold: &BackupHold| {
            hold.ts <= since && hold.tables.as_ref().is_none_or(|tables| tables.contains(&table.id))
        };
        let is_kept =
            now_ms.saturating_sub(table.spec.retention_ms) < since.ms() || holds.iter().any(holds_it);
        // The full backup counts, because an older release may have continued the chain across a loss.
        let full = layers(chain, table.id.0).first().map(|(manifest, _)| Hlc(manifest.ts));
        table.spec.kind == TableKind::Durable
            && is_kept
            && full.is_some_and(|ts| state.continues_history(table, ts))
    };
    state.tables().filter(is_incremental).map(|table| (table.id, since)).collect()
}

/// Fails if a range may have lost writes that it had at `ts`. In-memory tables may lose rows at any time.
pub(super) fn check_no_loss(state: &State, table: TableId, range: &KeyRange, ts: Hlc) -> Result<(), String> {
    let durable = state.table(table).filter(|table| table.spec.kind == TableKind::Durable);
    match durable.zip(state.last_loss_ms(table, range)) {
        Some((table, lost_ms)) if lost_ms >= ts.ms() => Err(format!(
            "table {} continued without some of its copies at {}, and may have lost writes that the backup needs: take a backup of a later time",
            table.name,
            time_text(lost_ms)
        )),
        Some(_) | None => Ok(()),
    }
}

/// Where the versions of a table in a chain begin, if its retention alone would let readers go further back.
pub(super) fn history_ts(chain: &[Manifest], table: TableId, retention_ms: u64) -> Option<Hlc> {
    let (manifest, full) = *layers(chain, table.0).first()?;
    let begins = Hlc(full.parts.iter().map(|part| part.history_ts).max()?);
    (begins.ms() > manifest.created.ended_ms.saturating_sub(retention_ms)).then_some(begins)
}
