//! Turns rounds into a batch: creates the storage of new tables, and brings their keys.

use super::super::keys::remove_from_targets;
use super::{Wait, copies, of_standby, propose};
use crate::service::Shared;
use crate::service::keys::{masters_of_all, wrap_all};
use ebla_backup::Repository;
use ebla_backup::timeline::Head;
use ebla_kernel::backup::batch::BatchPlan;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Batch, Reply, Round, Standby, StandbyStep, TableImage, TableKind, WrappedKey};
use std::collections::BTreeMap;

/// A standby with the timeline that it follows.
pub(super) struct Following<'a> {
    pub shared: &'a Shared,
    pub repository: &'a Repository,
    pub standby: &'a Standby,
    pub head: &'a Head,
}

impl Following<'_> {
    /// Prepares consecutive rounds. Their files are not staged yet.
    pub(super) async fn batch(&self, rounds: Vec<Round>) -> Result<Batch, Wait> {
        let last = rounds.last().ok_or(Wait::Stale)?;
        let mut batch = Batch {
            since: Some(self.standby.applied),
            ts: last.ts,
            files: Vec::new(),
            changes: BTreeMap::new(),
            end: last.end,
        };
        let plan = BatchPlan::new(&self.shared.raft.view().state(), &rounds);
        for (&source, &image) in &plan.images {
            let id = match (image, plan.kept_storage(source)) {
                (None, _) => None,
                (Some(image), Some(id)) => {
                    Some(self.update_keys((source, id), image, batch.ts).await.map(|()| id)?)
                }
                (Some(image), None) if plan.is_full(source) || image.spec.kind == TableKind::Memory => {
                    Some(self.create(source, image, self.keys(source, image, batch.ts).await?).await?)
                }
                (Some(image), None) => {
                    return Err(Wait::Damage(format!(
                        "the rounds lack the first rows of table {}",
                        image.name
                    )));
                }
            };
            batch.changes.insert(source, id.zip(image.cloned()));
        }
        batch.files = plan.files(&batch);
        Ok(batch)
    }

    /// Creates empty, hidden storage.
    pub(super) async fn create(
        &self,
        source: TableId,
        image: &TableImage,
        keys: Option<Vec<WrappedKey>>,
    ) -> Result<TableId, Wait> {
        let table = copies::place(self.shared, source, image).map_err(Wait::For)?;
        let step = StandbyStep::Create { source, table, image: image.clone(), keys };
        match propose(self.shared, of_standby(self.shared, step)).await? {
            Reply::Created(table, _) => Ok(table.id),
            _ => Err(Wait::Stale),
        }
    }

    /// The keys at a place of the target, wrapped for this cluster.
    pub(super) async fn keys_at(&self, (cluster_id, oid): (&str, TableId)) -> Result<Vec<WrappedKey>, Wait> {
        let keys = self.repository.table_keys(cluster_id, oid).await?;
        if keys.is_empty() {
            return Ok(keys);
        }
        Ok(wrap_all(&masters_of_all(self.shared).await?, keys)?)
    }

    /// The keys of a table as of `ts` or later; none unless it is encrypted.
    async fn keys(
        &self,
        source: TableId,
        image: &TableImage,
        ts: Hlc,
    ) -> Result<Option<Vec<WrappedKey>>, Wait> {
        let count = match image.keys {
            None | Some(0) => return Ok(image.keys.map(|_| Vec::new())),
            Some(count) => usize::from(count),
        };
        let keys = self.keys_at((&self.head.cluster_id, image.definitions.oid().unwrap_or(source))).await?;
        if keys.len() < count {
            self.check_keys_given_up(source, image, ts).await?;
        }
        Ok(Some(keys))
    }

    /// The target may lack the keys of a table only if they are destroyed, or if a round after `ts` destroys or drops it.
    pub(super) async fn check_keys_given_up(
        &self,
        source: TableId,
        image: &TableImage,
        mut ts: Hlc,
    ) -> Result<(), Wait> {
        let mut is_given_up = image.keys == Some(0);
        while !is_given_up {
            let round = self.repository.round(&self.head.id, ts).await?.ok_or_else(|| {
                Wait::For(format!(
                    "the target lacks the keys of table {}: bring its directory keys/ back",
                    image.name
                ))
            })?;
            let mut changes = round.changes.iter().filter(|change| change.table == source);
            is_given_up =
                changes.any(|change| change.image.as_ref().is_none_or(|image| image.keys == Some(0)));
            ts = round.ts;
        }
        Ok(())
    }

    async fn update_keys(
        &self,
        (source, table): (TableId, TableId),
        image: &TableImage,
        ts: Hlc,
    ) -> Result<(), Wait> {
        let (own, oid) = {
            let state = self.shared.raft.view().state();
            (state.keyring().of(table).map(<[WrappedKey]>::len), state.table(table).ok_or(Wait::Stale)?.oid())
        };
        let Some((own, wanted)) = own.zip(image.keys.map(usize::from)) else { return Ok(()) };
        if wanted == own || (1..own).contains(&wanted) {
            return Ok(());
        }
        let keys = self.keys(source, image, ts).await?.unwrap_or_default();
        if own == 0 && !keys.is_empty() {
            // Its keys were missing at its restore, so it has no rows.
            propose(self.shared, of_standby(self.shared, StandbyStep::Damage(vec![table]))).await?;
            return Err(Wait::Stale);
        }
        if keys.is_empty() {
            // The command in the source has reported what remains.
            let _ = remove_from_targets(self.shared, oid).await;
        }
        propose(self.shared, of_standby(self.shared, StandbyStep::SetKeys { table, keys })).await.map(drop)
    }
}
