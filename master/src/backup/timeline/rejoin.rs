//! A cluster leaves its timeline for a related one (y13). Its own last round is stored by then.

use super::{Wait, of_standby, propose};
use crate::service::Shared;
use ebla_backup::{BackupError, Repository};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{LostWrites, Standby, StandbyStep};
use std::collections::{BTreeMap, BTreeSet};

/// Drops all tables, and follows `timeline` from scratch.
pub(super) async fn join(
    shared: &Shared,
    repository: &Repository,
    standby: &Standby,
    timeline: &str,
) -> Result<(), Wait> {
    let heads = repository.heads().await?;
    let schedule = heads.get(timeline)?.schedule.at(&standby.schedule.url);
    let lost = match heads.fork_of(&standby.timeline, timeline).filter(|fork| *fork < standby.applied) {
        Some(from) => {
            let tables = changed_tables(shared, repository, standby, from).await?;
            Some(LostWrites { timeline: standby.timeline.clone(), from, until: standby.applied, tables })
        }
        None => None,
    };
    let step =
        StandbyStep::Join { schedule, timeline: timeline.to_owned(), replicas: standby.replicas, lost };
    propose(shared, of_standby(shared, step)).await.map(drop)
}

/// The names of the tables that have changed since `from`. If the rounds do not tell, all of them.
async fn changed_tables(
    shared: &Shared,
    repository: &Repository,
    standby: &Standby,
    from: Hlc,
) -> Result<Vec<String>, Wait> {
    let mut names: BTreeMap<TableId, String> = shared
        .raft
        .view()
        .state()
        .mirrors()
        .into_iter()
        .map(|(source, table)| (source, table.name.clone()))
        .collect();
    let mut changed = BTreeSet::new();
    let note = |round: ebla_kernel::meta::Round| {
        changed.extend(round.files.iter().flat_map(|file| &file.tables));
        changed.extend(round.changes.iter().map(|change| change.table));
        names.extend(round.changes.into_iter().filter_map(|change| Some((change.table, change.image?.name))));
        Ok(())
    };
    match repository.each_round(&standby.timeline, (from, standby.applied), note).await {
        Ok(()) => names.retain(|id, _| changed.contains(id)),
        Err(BackupError::Damaged(_)) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(names.into_values().collect::<BTreeSet<_>>().into_iter().collect())
}
