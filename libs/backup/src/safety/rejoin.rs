//! Proves that a cluster may drop its tables and follow another timeline: the target can restore all that they have.
//!
//! Nothing else may have these rows, so the proof reads every file that the restore would read.

use super::last_copy::{Loss, describe};
use crate::error::BackupError;
use crate::pace::Unpaced;
use crate::repository::Repository;
use crate::timeline::{Head, Heads, Moment};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{LostWrites, StandbyStep};
use ebla_proto::error::{ApiError, Reason};
use std::collections::BTreeMap;
use std::path::Path;

/// A cluster that wants to leave its timeline.
#[derive(Debug)]
pub struct RejoinWish {
    /// The timeline that it writes or follows.
    pub present: String,
    /// Its head, if the next timeline is at another target.
    pub elsewhere: Option<Head>,
    /// How far its tables have that.
    pub until: Hlc,
    /// Their names, by their ids there.
    pub tables: BTreeMap<TableId, String>,
    /// The timeline that it will follow.
    pub next: String,
    /// Whether rows may go that cannot be restored.
    pub loss: Loss,
}

/// The proof for a [`RejoinWish`].
#[derive(Debug)]
pub struct Rejoin {
    next: Head,
    lost: Option<LostWrites>,
}

impl Rejoin {
    /// The step that drops the tables of a cluster that reaches the target at `url`.
    #[must_use]
    pub fn into_step(self, url: &str, replicas: Option<u8>) -> StandbyStep {
        let schedule = self.next.schedule.at(url);
        StandbyStep::Join { schedule, timeline: self.next.id, replicas, lost: self.lost }
    }
}

impl Repository {
    /// `scratch` is an empty directory.
    ///
    /// # Errors
    /// `BAD_REQUEST` if the rejoin would lose writes, `WRONG_CLUSTER` if the next timeline leads nowhere. Other errors
    /// decide nothing.
    pub async fn prove_rejoin(&self, wish: &RejoinWish, scratch: &Path) -> Result<Rejoin, ApiError> {
        let RejoinWish { present, until, .. } = wish;
        let mut heads = self.heads().await?;
        heads.remember(wish.elsewhere.clone());
        let next = heads.get(&wish.next)?.clone();
        self.refuse_abandoned(&heads, &next).await?;
        let lost = self.lost_writes(&heads, wish, &next).await?;
        if wish.loss == Loss::Accepted || wish.tables.is_empty() {
            return Ok(Rejoin { next, lost });
        }
        let left = lost.as_ref().filter(|lost| !lost.tables.is_empty());
        if left.is_none() && self.unrestorable(&heads, (&next.id, None), scratch).await?.is_none() {
            return Ok(Rejoin { next, lost });
        }
        let Some(obstacle) = self.unrestorable(&heads, (present, Some(*until)), scratch).await? else {
            return Ok(Rejoin { next, lost });
        };
        let writes = match left {
            Some(lost) => describe(&lost.tables, Some(lost.from).filter(|from| *from > Hlc::MIN)),
            None => describe(&Vec::from_iter(wish.tables.values().cloned()), None),
        };
        let hint = format!(
            "this cluster keeps its tables, because it may have the last copy of {writes}. The target cannot restore \
             them ({obstacle}). Try again after the next scheduled backup, or save the tables with `ebla export` and \
             give --accept-loss"
        );
        Err(ApiError::new(Reason::BadRequest, hint))
    }

    /// A timeline that has ended without a successor is that of a rehearsal, or of a removed schedule.
    async fn refuse_abandoned(&self, heads: &Heads, next: &Head) -> Result<(), ApiError> {
        let last = self.final_round(heads, next).await?;
        if !next.ended
            || heads.children(&next.id).next().is_some()
            || last.and_then(|round| round.end?.successor).is_some()
        {
            return Ok(());
        }
        let hint = format!(
            "cluster {} has given up timeline {}, so this cluster keeps its tables: `ebla backup timelines` shows the open ones",
            next.cluster_id, next.id
        );
        Err(ApiError::new(Reason::WrongCluster, hint))
    }

    /// What the next timeline lacks. If the rounds do not tell which tables that concerns, it concerns all.
    async fn lost_writes(
        &self,
        heads: &Heads,
        RejoinWish { present, until, tables, .. }: &RejoinWish,
        next: &Head,
    ) -> Result<Option<LostWrites>, BackupError> {
        let fork = heads.kept_until(present, &next.id);
        if fork.unwrap_or(Hlc::MIN) >= *until {
            return Ok(None);
        }
        let changed = match fork {
            Some(fork) => self.changed_tables(present, (fork, *until), tables.clone()).await?,
            None => None,
        };
        let mut tables = changed.unwrap_or_else(|| tables.values().cloned().collect());
        tables.sort();
        Ok(Some(LostWrites {
            timeline: present.clone(),
            from: fork.unwrap_or(Hlc::MIN),
            until: *until,
            tables,
        }))
    }

    /// Why a moment of a timeline, or else its end, cannot be restored; none if it can.
    async fn unrestorable(
        &self,
        heads: &Heads,
        (timeline, ts): (&str, Option<Hlc>),
        scratch: &Path,
    ) -> Result<Option<String>, ApiError> {
        let check = async {
            let inventory = self.inventory().await?;
            let read = async {
                let ts = self.summary(timeline, heads, &inventory).await?.check(ts)?;
                let moment = self.moment((timeline, ts), (heads, &inventory), |_| true).await?;
                self.read_moment(&moment, scratch).await.map_err(ApiError::from)
            };
            read.await.map_err(|error: ApiError| inventory.unanswered().map_or(error, ApiError::from))
        };
        match check.await {
            Err(error) if matches!(error.reason, Reason::Unavailable | Reason::Internal) => Err(error),
            checked => Ok(checked.err().map(|error| error.message)),
        }
    }

    async fn read_moment(&self, moment: &Moment, scratch: &Path) -> Result<(), BackupError> {
        for manifest in self.chain(&moment.base.id).await? {
            self.check(&manifest, scratch, &Unpaced).await?;
        }
        for it in moment.files(moment.tables.keys().copied()) {
            self.read_whole(&it.timeline, it.file, scratch, &Unpaced).await?;
        }
        for (id, (cluster_id, oid)) in moment.key_places() {
            let Some(table) = moment.tables.get(&id).filter(|table| table.image.keys != Some(0)) else {
                continue;
            };
            if self.table_keys(&cluster_id, oid).await?.is_empty() {
                return Err(BackupError::Key(format!("it lacks the keys of table {}", table.image.name)));
            }
        }
        Ok(())
    }
}
