//! Finds the keys of one encrypted table in all timelines that descend from a common source.
//!
//! Each cluster stores them under an oid of its own. The head of a timeline links the tables of its parent to its own.
//! Where such a link is lost or was never made, the creation time of the first key identifies the table. That is only the
//! second choice, because a restored copy has the same keys.

use super::Heads;
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::repository::Repository;
use crate::table_keys::KeyPlace;
use ebla_kernel::ids::TableId;
use std::collections::{BTreeMap, BTreeSet};

/// A table whose keys its cluster has destroyed.
#[derive(Clone, Debug)]
pub struct DestroyedTable {
    /// Where that cluster has stored them.
    pub place: KeyPlace,
    /// When its first key was created, if that is still known.
    pub created_ms: Option<u64>,
    /// The oid of each storage of the cluster.
    pub oids: BTreeMap<TableId, TableId>,
    /// When the first keys of its other tables were created.
    pub others_created_ms: BTreeSet<u64>,
}

/// Files with keys at a target.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct Relatives {
    /// Those of the same table.
    pub same: BTreeSet<KeyPlace>,
    /// Those of which the target does not tell.
    pub unsure: BTreeSet<KeyPlace>,
}

/// What the heads say.
#[derive(Default)]
struct Links {
    tables: Vec<[KeyPlace; 2]>,
    /// Some tables of the family may lack a link.
    are_incomplete: bool,
    /// The clusters of the family. None if a head is lost, so that any cluster may belong to it.
    family: Option<BTreeSet<String>>,
}

impl Repository {
    /// The other files that have the keys of a table.
    ///
    /// # Errors
    /// As the target says.
    pub async fn relatives(&self, table: &DestroyedTable, heads: &Heads) -> Result<Relatives, BackupError> {
        let (own, present) = (&table.place.0, table.oids.values().collect::<BTreeSet<_>>());
        let mut files = self.key_files().await?;
        files.retain(|(cluster_id, oid)| cluster_id != own || !present.contains(oid));
        if files.is_empty() {
            return Ok(Relatives::default());
        }
        let links = Links::new(table, (heads, &self.inventory().await?), &files);
        let linked = connected(table.place.clone(), &links.tables);
        let is_kin =
            |(cluster_id, _): &KeyPlace| links.family.as_ref().is_none_or(|it| it.contains(cluster_id));
        let mut created = BTreeMap::new();
        for place in files.iter().filter(|place| links.are_incomplete && is_kin(place)) {
            match self.table_keys(&place.0, place.1).await {
                Ok(keys) => created.extend(keys.first().map(|key| (place.clone(), Some(key.created_ms)))),
                Err(BackupError::Damaged(_) | BackupError::NewerFormat(_)) => {
                    created.insert(place.clone(), None);
                }
                Err(error) => return Err(error),
            }
        }
        let created_ms = table.created_ms.or_else(|| linked.iter().find_map(|place| *created.get(place)?));
        created.retain(|place, _| !linked.contains(place));
        let mut relatives = by_first_key(&created, created_ms, &table.others_created_ms);
        relatives.same.extend(linked.intersection(&files).cloned());
        Ok(relatives)
    }
}

impl Links {
    fn new(
        table: &DestroyedTable,
        (heads, inventory): (&Heads, &Inventory),
        files: &BTreeSet<KeyPlace>,
    ) -> Self {
        let (own, all, ids) = (&table.place.0, heads.all(), inventory.ids());
        let forks: Vec<_> =
            all.iter().filter_map(|head| Some((heads.get(head.parent.as_ref()?).ok()?, *head))).collect();
        let clusters: Vec<_> = forks.iter().map(|(old, new)| [&old.cluster_id, &new.cluster_id]).collect();
        let family = connected(own, &clusters);
        let mut oids: BTreeMap<KeyPlace, TableId> =
            files.iter().map(|place| (place.clone(), place.1)).collect();
        oids.extend(table.oids.iter().map(|(id, oid)| ((own.clone(), *id), *oid)));
        let mut named: Vec<&String> = all
            .iter()
            .filter(|head| family.contains(&head.cluster_id))
            .flat_map(|head| &head.parent)
            .collect();
        for manifest in ids.iter().filter_map(|id| inventory.manifest(id)) {
            let place = |id| (manifest.cluster_id.clone(), TableId(id));
            oids.extend(manifest.tables.iter().map(|entry| (place(entry.id), entry.oid())));
            named.extend(manifest.timeline.as_ref().map(|of| &of.id));
        }
        let is_head_lost = !heads.unreadable().is_empty() || named.iter().any(|id| heads.get(id).is_err());
        let mut links = Self { are_incomplete: is_head_lost, ..Self::default() };
        for (old, new) in forks.iter().filter(|(old, _)| family.contains(&old.cluster_id)) {
            links.are_incomplete |= new.inherited.is_none() && old.cluster_id != new.cluster_id;
            for (there, here) in new.inherited_ids().unwrap_or_default() {
                links.tables.push([(&old.cluster_id, there), (&new.cluster_id, here)].map(
                    |(cluster_id, id)| {
                        // Storage that no backup has may come from a rewrite, and have the oid of older storage.
                        let oid = oids.get(&(cluster_id.clone(), id));
                        links.are_incomplete |= oid.is_none();
                        (cluster_id.clone(), oid.copied().unwrap_or(id))
                    },
                ));
            }
        }
        Self { family: (!is_head_lost).then(|| family.into_iter().cloned().collect()), ..links }
    }
}

/// All that `links` connect with `first`.
fn connected<T: Ord + Clone>(first: T, links: &[[T; 2]]) -> BTreeSet<T> {
    let mut found = BTreeSet::from([first]);
    while let Some(link) = links.iter().find(|[one, other]| found.contains(one) != found.contains(other)) {
        found.extend(link.clone());
    }
    found
}

/// Judges files by the times at which their first keys were `created`. A file is the table's only if nothing else fits.
fn by_first_key(
    created: &BTreeMap<KeyPlace, Option<u64>>,
    wanted_ms: Option<u64>,
    others_ms: &BTreeSet<u64>,
) -> Relatives {
    let mut relatives = Relatives::default();
    for (place, created_ms) in created {
        let is_of_other = created_ms.is_some_and(|ms| others_ms.contains(&ms));
        let has_twin = || created.iter().any(|(it, ms)| it != place && it.0 == place.0 && ms == created_ms);
        match created_ms.zip(wanted_ms).map(|(one, other)| one == other) {
            Some(true) if !is_of_other && !has_twin() => relatives.same.insert(place.clone()),
            Some(false) => false,
            None if is_of_other => false,
            Some(true) | None => relatives.unsure.insert(place.clone()),
        };
    }
    relatives
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_to_parents_siblings_and_children() {
        assert_eq!(connected(3, &[[2, 5], [1, 2], [6, 7], [1, 3], [3, 4]]), BTreeSet::from([1, 2, 3, 4, 5]));
    }

    #[test]
    fn a_file_without_a_link_is_removed_only_if_it_can_be_no_other_table() {
        let place = |cluster: &str, oid| (cluster.to_owned(), TableId(oid));
        let files =
            [("a", 1, Some(5)), ("a", 2, Some(6)), ("b", 1, Some(5)), ("b", 2, Some(5)), ("c", 1, None)];
        let created = files.map(|(cluster, oid, ms)| (place(cluster, oid), ms)).into();
        let found = by_first_key(&created, Some(5), &[6].into());
        assert_eq!(found.same, [place("a", 1)].into());
        assert_eq!(found.unsure, [place("b", 1), place("b", 2), place("c", 1)].into());
        for (wanted_ms, others_ms) in [(Some(5), [5, 6]), (None, [6, 7])] {
            let found = by_first_key(&created, wanted_ms, &others_ms.into());
            assert_eq!((found.same.len(), found.unsure.len()), (0, 4));
        }
    }
}
