//! Finds the newest data at a target, and says what a restore of it leaves out.

use super::ranking::{Candidate, Kind, ambiguous, rank};
use super::summary::broken_after;
use super::{Head, Heads, Moment};
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::limits::SOURCE_SILENCE_MS;
use crate::manifest::TableEntry;
use crate::repository::Repository;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::End;
use ebla_proto::error::{ApiError, Reason};
use std::collections::BTreeSet;

/// What a restore without a backup's id asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wanted<'a> {
    /// The newest backup or moment.
    Newest,
    /// A moment.
    Moment {
        /// None for the newest timeline.
        timeline: Option<&'a str>,
        /// None for its last timestamp.
        at: Option<Hlc>,
    },
}

/// What a restore takes.
#[derive(Debug)]
pub enum Found {
    /// The backup with this id.
    Backup(String),
    /// A moment of the timeline with this id.
    Moment(String, Box<Moment>),
}

fn no_timeline() -> ApiError {
    let hint = "the target has no timeline for this command: run `ebla backup schedule set --continuous` in the source \
                cluster";
    ApiError::new(Reason::BackupNotFound, hint)
}

/// Fails if a timeline cannot be ranked.
fn check_heads(heads: &Heads) -> Result<(), ApiError> {
    let Some((id, why)) = heads.unreadable().first_key_value() else { return Ok(()) };
    let hint = format!("{why}; name a timeline with --timeline, or see `ebla backup prune --timeline {id}`");
    Err(ApiError::new(Reason::Corrupt, hint))
}

impl Repository {
    /// The newest of the timelines that are `wanted`, for a standby.
    ///
    /// # Errors
    /// `BACKUP_NOT_FOUND`, `WRONG_CLUSTER`; `CORRUPT` if an unreadable one may be the right one.
    pub async fn newest_timeline<'a>(
        &self,
        heads: &'a Heads,
        wanted: impl Fn(&Head) -> bool + Send,
    ) -> Result<&'a Head, ApiError> {
        check_heads(heads)?;
        let wanted: Vec<&Head> = heads.all().into_iter().filter(|head| wanted(head)).collect();
        let all = self.last_moments(&wanted).await?;
        let (best, _) = rank(&all, heads, "")?.ok_or_else(no_timeline)?;
        // An idle source looks like a lost one at first. A restore can warn of that, but a standby would follow for good.
        let may_run = |it: &&Candidate| {
            it.cluster_id != best.cluster_id
                && it.kind == Kind::Open
                && best.ts.ms() <= it.ts.ms() + SOURCE_SILENCE_MS
        };
        let rivals: Vec<_> = all.iter().filter(may_run).map(ToString::to_string).collect();
        if !rivals.is_empty() {
            return Err(ambiguous(best, &rivals));
        }
        heads.get(&best.id).map_err(ApiError::from)
    }

    /// What a restore in the cluster `own` takes, with warnings about what it leaves out, and the backups that it
    /// has chosen from.
    ///
    /// # Errors
    /// `BACKUP_NOT_FOUND`, `WRONG_CLUSTER`, `TIMESTAMP_OUT_OF_RANGE`; `CORRUPT` if the newest data is damaged.
    pub async fn find(
        &self,
        wanted: Wanted<'_>,
        own: &str,
    ) -> Result<(Found, Vec<String>, Inventory), ApiError> {
        let (heads, inventory, mut warnings) = self.for_restore().await?;
        let (timeline, at) = match wanted {
            Wanted::Moment { timeline, at } => (timeline, at),
            Wanted::Newest => (None, None),
        };
        let id = match timeline {
            Some(id) => id.to_owned(),
            None => match self.best(wanted, own, (&heads, &inventory), &mut warnings).await? {
                Candidate { id, kind: Kind::Backup, .. } => {
                    warnings.extend(leaves_out(&id, &heads, &inventory));
                    return Ok((Found::Backup(id), warnings, inventory));
                }
                Candidate { id, .. } => id,
            },
        };
        let moment = match self.moment_at((&id, at), (&heads, &inventory)).await {
            Err(mut error) if at.is_some() && error.reason == Reason::TimestampOutOfRange => {
                let others = self.timelines_with(at, (&heads, &inventory)).await;
                if !others.is_empty() {
                    error.message += &format!("; for that moment itself, give {}", others.join(" or "));
                }
                return Err(error);
            }
            moment => moment?,
        };
        if let Some((unreadable, error)) = inventory.unreadable_since(&moment.base.id) {
            warnings.push(format!("the restore cannot use backup {unreadable}: {error}"));
        }
        Ok((Found::Moment(id, Box::new(moment)), warnings, inventory))
    }

    /// The flags that choose the timelines which can restore `at`. It is advice, so it passes over those that fail.
    async fn timelines_with(&self, at: Option<Hlc>, (heads, inventory): (&Heads, &Inventory)) -> Vec<String> {
        let mut flags = Vec::new();
        for Head { id, cluster_id, .. } in heads.all() {
            if self.summary(id, heads, inventory).await.is_ok_and(|summary| summary.check(at).is_ok()) {
                flags.push(format!("--timeline {id} (cluster {cluster_id})"));
            }
        }
        flags
    }

    /// The best candidate that has no obstacle.
    async fn best(
        &self,
        wanted: Wanted<'_>,
        own: &str,
        (heads, inventory): (&Heads, &Inventory),
        warnings: &mut Vec<String>,
    ) -> Result<Candidate, ApiError> {
        let mut all = self.last_moments(&heads.all()).await?;
        let is_moment = matches!(wanted, Wanted::Moment { .. });
        if !is_moment {
            all.extend(inventory.ids().iter().filter_map(|id| inventory.manifest(id)).map(Candidate::from));
        }
        let mut first_obstacle = None;
        while let Some((best, lacks)) = rank(&all, heads, own)?.map(|(best, lacks)| (best.clone(), lacks)) {
            if let Some(obstacle) = self.passed_over(&best, (heads, inventory)).await? {
                warnings.push(format!("the restore leaves out {best}: {}", obstacle.message));
                first_obstacle.get_or_insert(obstacle);
                all.retain(|it| *it != best);
                continue;
            }
            match check_heads(heads) {
                Err(error) if best.cluster_id == own => warnings.push(error.message),
                checked => checked?,
            }
            if best.kind == Kind::Backup {
                check_manifests(inventory, &best.id)?;
            }
            warnings.extend(lacks);
            return Ok(best);
        }
        check_heads(heads)?;
        if is_moment {
            return Err(first_obstacle.unwrap_or_else(no_timeline));
        }
        check_manifests(inventory, "")?;
        Err(first_obstacle
            .unwrap_or_else(|| ApiError::new(Reason::BackupNotFound, "there is no backup at that target")))
    }

    /// Why a restore passes over a candidate. Other damage fails it, so that the user chooses what to give up.
    async fn passed_over(
        &self,
        Candidate { id, kind, .. }: &Candidate,
        (heads, inventory): (&Heads, &Inventory),
    ) -> Result<Option<ApiError>, ApiError> {
        if *kind != Kind::Backup {
            let summary = self.summary(id, heads, inventory).await?;
            return Ok(summary.check(None).err().filter(|_| summary.from.is_none()));
        }
        // An older backup of its timeline, with the rounds, takes the place of a damaged one.
        let timeline = inventory.manifest(id).and_then(|it| it.timeline.as_ref());
        if timeline.is_none_or(|of| {
            heads.get(&of.id).is_err() || inventory.bases(&of.id).iter().all(|it| it.id == *id)
        }) {
            return Ok(None);
        }
        let check = async {
            for manifest in self.chain(id).await? {
                self.check_presence(&manifest).await?;
            }
            Ok::<(), BackupError>(())
        };
        match check.await {
            Err(damage @ BackupError::Damaged(_)) => Ok(Some(damage.into())),
            checked => checked.map(|()| None).map_err(ApiError::from),
        }
    }

    /// How far the rounds of each timeline reach, whether or not they are whole.
    async fn last_moments(&self, heads: &[&Head]) -> Result<Vec<Candidate>, BackupError> {
        let mut all = Vec::new();
        for Head { id, cluster_id, checkpoint_ts, ended, .. } in heads.iter().copied() {
            let recent = Hlc::new(Hlc(*checkpoint_ts).ms().saturating_sub(SOURCE_SILENCE_MS), 0);
            let mut starts = self.round_starts(id, Some(recent), None).await?;
            if starts.is_empty() && *ended {
                starts = self.round_starts(id, None, None).await?;
            }
            let (ts, end) = match starts.last() {
                None => (Hlc::MIN, None),
                Some(since) => match self.stored_round(id, *since).await {
                    Ok(round) => (round.ts, round.end),
                    Err(error @ BackupError::Target(_)) => return Err(error),
                    // If this timeline wins, its restore reports the round.
                    Err(_) => (since.next(), None),
                },
            };
            let kind = match end {
                Some(End { successor: None, .. }) => Kind::Rejoined,
                None if !ended => Kind::Open,
                Some(_) | None => Kind::Ended,
            };
            let ts = ts.max(Hlc(*checkpoint_ts));
            all.push(Candidate { id: id.clone(), cluster_id: cluster_id.clone(), ts, kind });
        }
        Ok(all)
    }

    /// Plans a moment. If a round is damaged, the error names what can still be restored.
    async fn moment_at(
        &self,
        (id, at): (&str, Option<Hlc>),
        (heads, inventory): (&Heads, &Inventory),
    ) -> Result<Moment, ApiError> {
        let summary = self.summary(id, heads, inventory).await?;
        let plan = async {
            let ts = summary.check(at)?;
            match self.moment((id, ts), (heads, inventory), |_| true).await {
                Err(BackupError::Damaged(why)) => {
                    let whole = self.whole_until(&summary.head, ts, inventory).await?;
                    let error = ApiError::new(Reason::Corrupt, why);
                    Err(if whole < ts { broken_after(id, whole, &error) } else { error })
                }
                moment => moment.map_err(ApiError::from),
            }
        };
        plan.await.map_err(|mut error: ApiError| {
            let backups = inventory.newest_by_cluster();
            let backup =
                backups.get(summary.head.cluster_id.as_str()).filter(|_| error.reason == Reason::Corrupt);
            if let Some(backup) = backup {
                error.message += &format!("; the newest backup is {}", Candidate::from(*backup));
            }
            error
        })
    }
}

/// Fails if a backup that cannot be ranked may be newer than the backup `id`.
fn check_manifests(inventory: &Inventory, id: &str) -> Result<(), ApiError> {
    let Some((id, error)) = inventory.unreadable_since(id) else { return Ok(()) };
    let hint = format!("backup {id} may be the newest, so name a backup with --id: {error}");
    Err(ApiError::new(ApiError::from(error).reason, hint))
}

/// Warnings about the newest backup of a cluster: it may have only some tables, or have lost its rounds.
fn leaves_out(id: &str, heads: &Heads, inventory: &Inventory) -> Vec<String> {
    let Some(backup) = inventory.manifest(id) else { return Vec::new() };
    if let Some(of) = backup.timeline.as_ref().filter(|_| backup.created.scheduled) {
        return vec![format!("the restore takes backup {id} without later rounds of its timeline {}", of.id)];
    }
    let ids = inventory.ids();
    let earlier = ids.iter().rev().filter_map(|id| inventory.manifest(id));
    let mut earlier = earlier.filter(|it| it.cluster_id == backup.cluster_id && it.ts < backup.ts).peekable();
    let (names, oids): (BTreeSet<_>, BTreeSet<_>) =
        backup.tables.iter().map(|it| (&it.name, it.oid())).unzip();
    let mut warnings = Vec::new();
    if let Some(of) = earlier.peek().and_then(|it| it.timeline.as_ref())
        && backup.timeline.is_none()
        && heads.get(&of.id).is_ok()
    {
        warnings
            .push(format!("backup {id} is newer than --timeline {}, which may have further tables", of.id));
    }
    warnings.extend(earlier.find_map(|other| {
        // A table keeps its oid when it is renamed.
        let is_absent = |table: &&TableEntry| !names.contains(&table.name) && !oids.contains(&table.oid());
        let absent: Vec<_> = other.tables.iter().filter(is_absent).map(|table| table.name.as_str()).collect();
        let other = Candidate::from(other);
        (!absent.is_empty())
            .then(|| format!("backup {id} lacks the tables {}, which {other} has", absent.join(", ")))
    }));
    warnings
}
