//! Which timestamps of a timeline can be restored. It reads the head, and the rounds since its checkpoint.

use super::round::missing;
use super::{GapEntry, Head, Heads};
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::manifest::Manifest;
use crate::repository::Repository;
use ebla_kernel::hlc::Hlc;
use ebla_proto::convert::time_text;
use ebla_proto::error::{ApiError, Reason};
use futures::StreamExt as _;

/// The state of a timeline.
#[derive(Debug)]
pub struct Summary {
    /// Its head, as if that were written after its last readable round.
    pub head: Head,
    /// The first timestamp that can be restored. It may lie in an ancestor. None until there is a backup.
    pub from: Option<Hlc>,
    /// The gaps from there on, also those of ancestors.
    pub gaps: Vec<GapEntry>,
    /// What is wrong with a round after `until`, if the timeline may go on there.
    pub damage: Option<BackupError>,
}

impl Inventory {
    /// The readable backups with which restores of a timeline can begin, oldest first. Rounds are kept from its
    /// oldest scheduled backup on, so earlier ones of operators do not count.
    #[must_use]
    pub fn bases(&self, timeline: &str) -> Vec<&Manifest> {
        let ids = self.ids();
        let whole = ids.iter().filter(|id| self.fault(id).is_none()).filter_map(|id| self.manifest(id));
        let own = whole.filter(|manifest| manifest.timeline.as_ref().is_some_and(|of| of.id == timeline));
        own.skip_while(|manifest| !manifest.created.scheduled).collect()
    }
}

/// The error for a timeline whose round after `whole` has this `damage`.
pub(super) fn broken_after(id: &str, whole: Hlc, damage: &ApiError) -> ApiError {
    let hint = format!("timeline {id} is whole up to --at {}, but {}", whole.0, damage.message);
    ApiError::new(damage.reason, hint).with("before", whole.0)
}

impl Summary {
    /// The end of the last readable round.
    #[must_use]
    pub fn until(&self) -> Hlc {
        Hlc(self.head.checkpoint_ts)
    }

    /// The timestamp of a restore: `wanted`, or else the last one.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE` with the nearest timestamps, `BACKUP_NOT_FOUND`, and the damage that hides it.
    pub fn check(&self, wanted: Option<Hlc>) -> Result<Hlc, ApiError> {
        let (id, until) = (&self.head.id, self.until());
        if let Some(damage) = self.damage.as_ref().filter(|_| wanted.is_none_or(|ts| ts > until)) {
            return Err(broken_after(id, until, &damage.into()));
        }
        let Some(from) = self.from else {
            let hint =
                format!("timeline {id} has no backup yet: `ebla job list` in its cluster shows the progress");
            return Err(ApiError::new(Reason::BackupNotFound, hint));
        };
        let ts = wanted.unwrap_or(until);
        let (why, before, after) =
            match self.gaps.iter().find(|gap| (gap.from_ts..=gap.until_ts).contains(&ts.0)) {
                _ if ts < from => (format!("before timeline {id} begins"), None, Some(from)),
                _ if ts > until => (format!("after the last round of timeline {id}"), Some(until), None),
                Some(gap) => {
                    let before = Some(self.outside(ts, false)).filter(|before| *before >= from);
                    (
                        format!("in a gap of timeline {id}, because {}", gap.reason),
                        before,
                        Some(self.outside(ts, true)),
                    )
                }
                None => return Ok(ts),
            };
        let nearest =
            [("before", before), ("after", after)].into_iter().filter_map(|(name, ts)| Some((name, ts?)));
        let shown: Vec<_> =
            nearest.clone().map(|(_, ts)| format!("{} ({})", ts.0, time_text(ts.ms()))).collect();
        let hint = format!("{} is {why}: restore --at {}", time_text(ts.ms()), shown.join(" or "));
        Err(nearest.fold(ApiError::new(Reason::TimestampOutOfRange, hint), |error, (name, ts)| {
            error.with(name, ts.0)
        }))
    }

    /// The nearest timestamp in one direction that lies in no gap. Gaps may overlap.
    fn outside(&self, mut ts: Hlc, is_later: bool) -> Hlc {
        while let Some(gap) =
            self.gaps.iter().find(|gap| (gap.from_ts.max(1)..=gap.until_ts.min(u64::MAX - 1)).contains(&ts.0))
        {
            ts = Hlc(if is_later { gap.until_ts + 1 } else { gap.from_ts - 1 });
        }
        ts
    }
}

impl Repository {
    /// Reads the rounds after the checkpoint into a head. Gives the damage at which it has stopped.
    ///
    /// # Errors
    /// As the target says.
    pub async fn catch_up(&self, head: &mut Head) -> Result<Option<BackupError>, BackupError> {
        let starts = self.round_starts(&head.id, Some(Hlc(head.checkpoint_ts)), None).await?;
        let mut rounds = self.rounds_at(&head.id, starts);
        while let Some((since, round)) = rounds.next().await {
            match round {
                _ if since.0 != head.checkpoint_ts => {
                    return Ok(Some(missing(&head.id, Hlc(head.checkpoint_ts))));
                }
                Ok(round) => {
                    head.advance(round.ts, &round.gaps);
                    head.ended |= round.end.is_some();
                }
                Err(damage @ (BackupError::Damaged(_) | BackupError::NewerFormat(_))) => {
                    return Ok(Some(damage));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// As [`Self::catch_up`], but it continues at a backup behind the damage. The time in between becomes a gap.
    async fn catch_up_across(
        &self,
        head: &mut Head,
        inventory: &Inventory,
    ) -> Result<Option<BackupError>, BackupError> {
        let mut damage = self.catch_up(head).await?;
        for base in inventory.bases(&head.id) {
            let since = base.timeline.as_ref().map_or(0, |of| of.since_ts);
            if damage.is_none() || since <= head.checkpoint_ts {
                continue;
            }
            let (mut later, reason) = (head.clone(), "a round is missing or damaged".to_owned());
            later.gaps.push(GapEntry {
                from_ts: head.checkpoint_ts + 1,
                until_ts: base.ts.saturating_sub(1),
                reason,
            });
            later.checkpoint_ts = since;
            let later_damage = self.catch_up(&mut later).await?;
            if later.checkpoint_ts >= base.ts {
                (*head, damage) = (later, later_damage);
            }
        }
        Ok(damage)
    }

    /// How far the rounds after the last backup before `ts` are whole. It also reads those before the checkpoint.
    ///
    /// # Errors
    /// As the target says.
    pub async fn whole_until(&self, head: &Head, ts: Hlc, inventory: &Inventory) -> Result<Hlc, BackupError> {
        let base = inventory.bases(&head.id).into_iter().rfind(|base| base.ts <= ts.0);
        let mut head = head.clone();
        head.checkpoint_ts =
            base.and_then(|base| base.timeline.as_ref()).map_or(head.began_ts, |of| of.since_ts);
        self.catch_up(&mut head).await?;
        Ok(Hlc(head.checkpoint_ts).min(ts))
    }

    /// The state of a timeline.
    ///
    /// # Errors
    /// `NoBackup`, and as the target says.
    pub async fn summary(
        &self,
        id: &str,
        heads: &Heads,
        inventory: &Inventory,
    ) -> Result<Summary, BackupError> {
        let mut head = heads.get(id)?.clone();
        let damage = self.catch_up_across(&mut head, inventory).await?;
        let (mut from, mut gaps, mut upto) = (None, Vec::new(), head.checkpoint_ts);
        for ancestor in heads.ancestry(id) {
            let mut ancestor = if ancestor.id == id { head.clone() } else { ancestor.clone() };
            if ancestor.checkpoint_ts < upto {
                self.catch_up_across(&mut ancestor, inventory).await?;
            }
            if ancestor.checkpoint_ts < upto {
                break;
            }
            let oldest = inventory.bases(&ancestor.id).first().map(|base| Hlc(base.ts));
            from = oldest.filter(|ts| ts.0 <= upto).or(from);
            gaps.splice(0..0, ancestor.gaps.iter().filter(|gap| gap.from_ts <= upto).cloned());
            // Retention may have deleted its first rounds.
            let began = Hlc(ancestor.began_ts);
            if ancestor.inherited.is_none()
                || began.0 < upto
                    && self.round_starts(&ancestor.id, None, Some(began.next())).await?.is_empty()
            {
                break;
            }
            upto = began.0;
        }
        gaps.retain(|gap| from.is_some_and(|from| gap.until_ts >= from.0));
        Ok(Summary { head, from, gaps, damage })
    }
}
