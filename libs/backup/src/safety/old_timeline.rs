//! Proves that a timeline and its backups may be deleted.

use super::deletion::{Deletion, Garbage};
use super::last_copy::{Loss, describe};
use super::stock::Stock;
use crate::error::BackupError;
use crate::names;
use crate::repository::Repository;
use crate::timeline::{directory, no_timeline};
use ebla_kernel::hlc::Hlc;
use ebla_proto::error::{ApiError, Reason};
use std::time::Duration;

impl Repository {
    /// Finds all of a timeline, and those of its scheduled backups on which no other backup depends. A cluster that has
    /// written or held it within `quiet` still uses it.
    ///
    /// # Errors
    /// `BAD_REQUEST` if it is still needed, and as the target says.
    pub async fn prove_old_timeline(
        &self,
        id: &str,
        quiet: Duration,
        loss: Loss,
    ) -> Result<Deletion, ApiError> {
        let stock = self.stock().await?;
        let deletion = self.whole_timeline(&stock, id).await?;
        let mut refusal = self.user_of(&stock, id, quiet).await?;
        if refusal.is_none() && loss == Loss::Refused {
            let lost = self.lost_with(&stock, id, &deletion).await?;
            refusal = lost.map(|lost| format!("{lost}: restore what you need, and then give --accept-loss"));
        }
        refusal.map_or(Ok(deletion), |hint| Err(ApiError::new(Reason::BadRequest, hint)))
    }

    async fn whole_timeline(&self, stock: &Stock, id: &str) -> Result<Deletion, BackupError> {
        let scheduled = stock.inventory.bases(id).into_iter().filter(|base| base.created.scheduled);
        let mut backups: Vec<_> = scheduled.rev().map(|base| base.id.clone()).collect();
        let needed = stock.chains(stock.inventory.ids().iter().filter(|other| !backups.contains(other)));
        backups.retain(|backup| !needed.contains(backup));
        let complete = backups.iter().filter_map(|backup| stock.deletion_sign(backup)).collect();
        let half_deleted = stock.signed.iter().filter(|(_, sign)| sign.timeline.as_deref() == Some(id));
        let unfinished: Vec<_> = half_deleted.map(|(backup, _)| backup.clone()).collect();
        backups.extend(unfinished.iter().cloned());
        let mut files = self.target().list(&directory(id)?).await?;
        let goes = |name: &str| names::split(name).is_some_and(|(of, _)| backups.iter().any(|it| it == of));
        files
            .extend(stock.files.iter().filter(|file| names::is_own(&file.name) && goes(&file.name)).cloned());
        if files.is_empty() {
            return Err(no_timeline(id));
        }
        let garbage = Garbage { backups, files, ..Garbage::default() };
        Ok(Deletion {
            garbage,
            complete,
            unfinished,
            rounds: vec![(id.to_owned(), None)],
            strays: Vec::new(),
        })
    }

    /// Who still writes, reads or continues the timeline.
    async fn user_of(&self, stock: &Stock, id: &str, quiet: Duration) -> Result<Option<String>, BackupError> {
        if let Some(head) = stock.heads.get(id).ok().filter(|head| !head.ended) {
            let last = self.round_starts(id, Some(Hlc(head.checkpoint_ts)), None).await?.pop();
            let silent_ms =
                self.target().now_ms().await?.saturating_sub(last.unwrap_or(Hlc(head.checkpoint_ts)).ms());
            if Duration::from_millis(silent_ms) < quiet {
                let writer = &head.cluster_id;
                return Ok(Some(format!(
                    "cluster {writer} still writes timeline {id}: end it with `ebla backup schedule remove`"
                )));
            }
        }
        let is_base = |backup: &String| stock.inventory.bases(id).iter().any(|base| base.id == *backup);
        for child in stock.heads.all().into_iter().filter(|head| head.id != id) {
            let needs = stock.needs(&child.id);
            let depends = needs.backups.iter().any(is_base)
                || !needs.backups.is_empty() && needs.timelines.iter().any(|it| it == id);
            if depends && (!child.ended || self.last_copy(stock, child).await?.is_some()) {
                return Ok(Some(format!(
                    "timeline {} has no whole backup yet, and begins with those of {id}: try again later, or prune that one first",
                    child.id
                )));
            }
        }
        let (holds, _) = self.holds(quiet).await?;
        let descends =
            |timeline: &str| timeline == id || stock.heads.ancestry(timeline).any(|head| head.id == id);
        let hold =
            holds.iter().find(|it| is_base(&it.backup) || it.timeline.as_deref().is_some_and(descends));
        Ok(hold.map(|hold| {
            format!("the restore {} reads timeline {id}: try again when it has ended", hold.reader)
        }))
    }

    /// Names what may have no other copy.
    async fn lost_with(
        &self,
        stock: &Stock,
        id: &str,
        deletion: &Deletion,
    ) -> Result<Option<String>, BackupError> {
        let oldest =
            deletion.complete.last().and_then(|(oldest, _)| stock.inventory.unreadable_since(oldest));
        if let Some((unreadable, error)) = oldest {
            return Ok(Some(format!("backup {unreadable} may build on those of timeline {id} ({error})")));
        }
        let writes = match stock.heads.get(id) {
            Ok(head) => self.last_copy(stock, head).await?,
            Err(_) => {
                let is_last = match stock.inventory.bases(id).pop() {
                    Some(newest) => !stock.has_backup_after(&newest.cluster_id, newest.ts),
                    // Its rounds may follow a backup of its parent, or one that cannot be read.
                    None => !self.round_starts(id, None, None).await?.is_empty(),
                };
                is_last.then(|| describe(&[], None))
            }
        };
        Ok(writes.map(|writes| format!("timeline {id} may have the last copy of {writes}")))
    }
}
