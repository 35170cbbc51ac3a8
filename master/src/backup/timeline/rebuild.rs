//! A standby restores all its tables under hidden names: at first, after a missing round, and after its own loss (y10).
//!
//! An ordinary restore to a moment fills them. Meanwhile clients read the present tables.

use super::super::contents::moment_of;
use super::super::request::begin;
use super::batch::Following;
use super::follower::{check_clock, left_for};
use super::limits::{POLL_EVERY, SERVER_SILENCE};
use super::{Wait, copies, of_standby, propose};
use ebla_backup::timeline::Moment;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{JobId, TableId};
use ebla_kernel::meta::{
    Batch, JobKind, JobState, Origin, RestoreJob, RestoreWish, StandbyStep, TableKind, Wish,
    hidden_mirror_name,
};
use std::collections::BTreeMap;
use std::time::Instant;

impl Following<'_> {
    /// Gives the batch that replaces all tables. If there is `damage` at the target, the restore must begin after it.
    pub(super) async fn rebuild(&self, damage: Option<String>) -> Result<Batch, Wait> {
        let running = self.shared.raft.view().state().archive().restores.keys().next().copied();
        let (moment, restore) = if let Some(job) = running {
            let restore = self.await_job(job).await?;
            (moment_of(self.repository, &self.head.id, &restore.wish).await?, Some(restore))
        } else {
            let moment = self.plan(damage).await?;
            let restore = self.restore(&moment).await?;
            (moment, restore)
        };
        let filled = restore
            .iter()
            .flat_map(|it| it.wish.tables.iter().map(|(source, _)| *source).zip(it.tables.iter().copied()));
        let (filled, places): (BTreeMap<TableId, TableId>, _) = (filled.collect(), moment.key_places());
        let mut changes = BTreeMap::new();
        for (source, table) in moment.tables {
            let id = match (filled.get(&source), places.get(&source)) {
                (Some(id), _) => *id,
                (None, None) => self.create(source, &table.image, None).await?,
                (None, Some((cluster_id, oid))) if table.image.spec.kind == TableKind::Memory => {
                    self.create(source, &table.image, Some(self.keys_at((cluster_id, *oid)).await?)).await?
                }
                (None, Some(_)) => self.create(source, &table.image, Some(Vec::new())).await?,
            };
            changes.insert(source, Some((id, table.image)));
        }
        Ok(Batch { since: None, ts: moment.ts, files: Vec::new(), changes, end: moment.end })
    }

    /// The last moment of the timeline.
    async fn plan(&self, damage: Option<String>) -> Result<Moment, Wait> {
        let Self { repository, standby, head, .. } = self;
        let (heads, inventory, _) = repository.for_restore().await?;
        let is_after = |base: &&ebla_backup::Manifest| {
            base.timeline.as_ref().is_some_and(|of| Hlc(of.since_ts) > standby.applied)
        };
        if let Some(damage) = damage.filter(|_| !inventory.bases(&head.id).iter().any(is_after)) {
            return Err(Wait::For(match heads.heirs(&head.id).next() {
                Some(next) => format!("{damage}; {}", left_for(next)),
                None => {
                    format!("the standby continues after the next backup of its source, because {damage}")
                }
            }));
        }
        let summary = repository.summary(&head.id, &heads, &inventory).await?;
        let ts =
            summary.check(Some(repository.whole_until(&summary.head, summary.until(), &inventory).await?))?;
        if ts < standby.applied {
            return Err(Wait::For(
                "the target lacks rounds that this standby has applied: bring them back".to_owned(),
            ));
        }
        check_clock(self.shared, ts)?;
        Ok(repository.moment((&head.id, ts), (&heads, &inventory), |_| true).await?)
    }

    /// Restores the tables that have readable rows, if there are any.
    async fn restore(&self, moment: &Moment) -> Result<Option<RestoreJob>, Wait> {
        let Self { shared, repository, standby, head } = self;
        propose(shared, of_standby(shared, StandbyStep::Discard)).await?;
        let unreadable = repository.missing_keys(moment.key_places()).await?;
        for (source, table) in moment.tables.iter().filter(|(source, _)| unreadable.contains_key(source)) {
            self.check_keys_given_up(*source, &table.image, moment.ts).await?;
        }
        let has_rows = moment
            .tables
            .iter()
            .filter(|(id, it)| it.image.spec.kind == TableKind::Durable && !unreadable.contains_key(id));
        let wish = RestoreWish {
            backup: moment.base.id.clone(),
            url: standby.schedule.url.clone(),
            ts: moment.ts,
            tables: has_rows.map(|(id, _)| (*id, hidden_mirror_name(*id))).collect(),
            replicas: standby.replicas,
            rate_bytes: 0,
            by: "standby".to_owned(),
        };
        if wish.tables.is_empty() {
            return Ok(None);
        }
        let job =
            begin(shared, Wish::RestoreMoment(Box::new(wish), head.id.clone()), Origin::Operator).await?;
        self.await_job(job.id).await.map(Some)
    }

    /// Gives a restore up that waits for a server, so that the next one does without it. A long one waits longer.
    async fn await_job(&self, id: JobId) -> Result<RestoreJob, Wait> {
        let (shared, began) = (self.shared, Instant::now());
        let (mut had_servers, mut bytes) = (began, 0);
        loop {
            let job = self.shared.raft.view().state().job(id).cloned().ok_or(Wait::Stale)?;
            match (job.state, job.kind) {
                (JobState::Running, JobKind::Restore(it)) if copies::lacks_server(shared, id, &it.tables) => {
                }
                (JobState::Running, _) => had_servers = Instant::now(),
                (JobState::Done, JobKind::Restore(restore)) => return Ok(restore),
                (JobState::Failed, _) => {
                    return Err(Wait::For(format!(
                        "job {} has failed: {}",
                        id.0,
                        job.error.unwrap_or_default()
                    )));
                }
                _ => return Err(Wait::Stale),
            }
            if had_servers.elapsed() > SERVER_SILENCE.max(began.elapsed() / 4) {
                propose(shared, of_standby(shared, StandbyStep::Discard)).await?;
                return Err(Wait::Stale);
            }
            let (done, waits_for) =
                shared.backups.progress(id).map_or((0, None), |it| (it.bytes, it.waits_for));
            let timelines = &shared.backups.timelines;
            timelines.progress.add(done.abs_diff(std::mem::replace(&mut bytes, done)));
            timelines.note(waits_for.unwrap_or_else(|| format!("job {} restores the tables", id.0)));
            tokio::time::sleep(POLL_EVERY).await;
        }
    }
}
