//! Proves which backups and rounds a schedule may delete.
//!
//! Only whole backups count towards `keep`. Beyond those, it keeps what a restore is reading, and what the end of a
//! timeline needs if that is open or has the last copy of a write.

use super::deletion::{Deletion, Garbage};
use super::hold::Hold;
use super::stock::Stock;
use crate::error::BackupError;
use crate::limits::SIGN_DEAD_AFTER;
use crate::repository::Repository;
use ebla_kernel::backup::retention::{Kept, deletable};
use ebla_kernel::hlc::Hlc;
use std::collections::BTreeSet;

/// What the cluster of a schedule knows.
#[derive(Clone, Debug)]
pub struct Retention {
    /// Its id. Only the scheduled backups of this cluster go.
    pub cluster_id: String,
    /// How many stay.
    pub keep: usize,
    /// Its running restores.
    pub holds: Vec<Hold>,
    /// Its backups that have failed or were cancelled.
    pub failed: BTreeSet<String>,
}

/// What stays in spite of its age.
#[derive(Default)]
struct Protected {
    backups: BTreeSet<String>,
    /// The timelines that keep their first rounds.
    timelines: BTreeSet<String>,
    /// The causes that an operator must remove.
    notes: Vec<String>,
}

impl Repository {
    /// Finds the expired backups and rounds, and what earlier deletions have left. The notes of the result name the
    /// faults for which it keeps more.
    ///
    /// # Errors
    /// As the target says.
    pub async fn prove_retention(&self, retention: &Retention) -> Result<Deletion, BackupError> {
        let stock = self.stock().await?;
        let mut old = expired(&stock, retention);
        let is_left = |id: &String| retention.failed.contains(id);
        let own = stock.signed.iter().filter(|(_, sign)| sign.cluster_id == retention.cluster_id);
        let unfinished: Vec<_> =
            own.filter(|(id, sign)| sign.is_deletion() || is_left(id)).cloned().collect();
        if old.is_empty() && unfinished.is_empty() {
            return Ok(Deletion::of(Garbage::default()));
        }
        let mut protected = self.needed_by_timelines(&stock, &old).await?;
        protected
            .backups
            .extend(stock.inventory.last_copies(&retention.cluster_id).into_iter().map(str::to_owned));
        // Last, so that a restore has little time to begin unseen.
        let (holds, lapsed) = self.holds(SIGN_DEAD_AFTER).await?;
        holds.iter().chain(&retention.holds).for_each(|hold| protected.add_hold(&stock, hold));
        let needed = stock.chains(&protected.backups);
        old.retain(|id| !needed.contains(id));
        let doubt = |(place, id): (usize, &String)| Some((place, stock.inventory.unreadable_since(id)?));
        if let Some((place, (unreadable, error))) = old.iter().enumerate().find_map(doubt) {
            protected
                .notes
                .push(format!("backup {unreadable} may build on {} or an older one: {error}", old[place]));
            old.truncate(place);
        }
        let complete: Vec<_> = old.iter().filter_map(|id| stock.deletion_sign(id)).collect();
        let touched: BTreeSet<_> =
            complete.iter().chain(&unfinished).filter_map(|(_, sign)| sign.timeline.clone()).collect();
        let rounds =
            touched.difference(&protected.timelines).filter_map(|id| trim(&stock, id, &old)).collect();
        let garbage = Garbage { backups: old, files: lapsed, notes: protected.notes, ..Garbage::default() };
        let unfinished = unfinished.into_iter().map(|(id, _)| id).collect();
        Ok(Deletion { complete, unfinished, rounds, ..Deletion::of(garbage) })
    }

    async fn needed_by_timelines(&self, stock: &Stock, old: &[String]) -> Result<Protected, BackupError> {
        let mut protected = Protected::default();
        let timeline_of = |id: &String| Some(stock.inventory.manifest(id)?.timeline.as_ref()?.id.clone());
        let mut timelines: BTreeSet<_> = old.iter().filter_map(timeline_of).collect();
        // Its parent is unknown.
        let orphan = stock.heads.unreadable().iter().find(|(id, _)| !stock.has_whole_base(id));
        if let Some((id, why)) = orphan.filter(|_| !timelines.is_empty()) {
            protected.backups.extend(old.iter().filter(|id| timeline_of(id).is_some()).cloned());
            protected
                .notes
                .push(format!("timeline {id} may need them, but {why}; see `ebla backup prune --timeline`"));
        }
        timelines.extend(stock.heads.all().into_iter().map(|head| head.id.clone()));
        for id in timelines {
            let needs = stock.needs(&id);
            let is_concerned = stock.chains(&needs.backups).iter().any(|backup| old.contains(backup));
            let is_needed = match stock.heads.get(&id) {
                Ok(head) if head.ended && is_concerned => self.last_copy(stock, head).await?.is_some(),
                Ok(_) | Err(_) => !needs.backups.is_empty(),
            };
            if !is_needed {
                continue;
            }
            if is_concerned && !needs.timelines.is_empty() {
                protected.notes.push(format!(
                    "timeline {id} has no whole backup, and begins with an older one: if it gets none, see `ebla backup prune --timeline`"
                ));
            }
            protected.backups.extend(needs.backups);
            protected.timelines.extend(needs.timelines);
        }
        Ok(protected)
    }
}

impl Protected {
    fn add_hold(&mut self, stock: &Stock, hold: &Hold) {
        let base = stock.inventory.manifest(&hold.backup).filter(|_| hold.timeline.is_some());
        let base_of = base.and_then(|it| Some(&it.timeline.as_ref()?.id));
        // If its backup is damaged, the restore begins with an older one.
        let bases = base_of.into_iter().flat_map(|timeline| stock.inventory.bases(timeline));
        self.backups
            .extend(bases.filter(|it| base.is_some_and(|base| it.ts < base.ts)).map(|it| it.id.clone()));
        let way = hold.timeline.iter().flat_map(|timeline| stock.heads.ancestry(timeline));
        self.timelines.extend(way.take_while(|head| Some(&head.id) != base_of).map(|head| head.id.clone()));
        self.backups.insert(hold.backup.clone());
    }
}

/// The scheduled backups that are older than `keep` whole ones. A child precedes its parent.
fn expired(stock: &Stock, retention: &Retention) -> Vec<String> {
    let ids = stock.inventory.ids();
    let kept: Vec<Kept> = (ids.iter().filter_map(|id| stock.inventory.manifest(id)))
        .map(|it| Kept {
            id: it.id.clone(),
            ts: Hlc(it.ts),
            parent: it.parent.as_ref().map(|parent| parent.id.clone()),
            scheduled: it.created.scheduled && it.cluster_id == retention.cluster_id,
        })
        .collect();
    let counted = kept.iter().rev().filter(|it| it.scheduled && stock.inventory.fault(&it.id).is_none());
    let mut whole = counted.enumerate().filter(|(_, it)| stock.whole.contains(&it.id));
    let Some((newer, _)) = whole.nth(retention.keep.saturating_sub(1)) else { return Vec::new() };
    deletable(&kept, newer + 1).into_iter().map(str::to_owned).collect()
}

/// The first round that the remaining backups of a timeline need. An ended one without backups goes as a whole.
fn trim(stock: &Stock, timeline: &str, deleted: &[String]) -> Option<(String, Option<Hlc>)> {
    let remaining = stock
        .inventory
        .bases(timeline)
        .into_iter()
        .filter(|base| base.created.scheduled && !deleted.contains(&base.id));
    let first = remaining.filter_map(|base| Some(Hlc(base.timeline.as_ref()?.since_ts))).min();
    let has_ended = stock.heads.get(timeline).is_ok_and(|head| head.ended);
    (first.is_some() || has_ended).then(|| (timeline.to_owned(), first))
}
