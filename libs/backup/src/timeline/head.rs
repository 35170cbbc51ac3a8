//! The head of a timeline. Its source rewrites it about once a minute.

use super::round_keys::KeyUse;
use super::{FORMAT, SEALED_FORMAT, TIMELINES, directory};
use crate::document;
use crate::error::BackupError;
use crate::limits::{HEAD_GAPS_MAX, HEAD_SILENCE_MS, ROUND_MANIFEST_BYTES_MAX};
use crate::names;
use crate::repository::Repository;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Gap, Schedule, SchedulePast, Timeline};
use serde::{Deserialize, Serialize};

const KIND: &str = "timeline";

/// What is known of a timeline without its rounds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Head {
    format: u32,
    /// The name of the timeline. Names sort by time.
    pub id: String,
    /// Its source.
    pub cluster_id: String,
    /// The timeline that it has left.
    pub parent: Option<String>,
    /// Where its first round begins.
    pub began_ts: u64,
    /// The ids of the tables in the parent and here. None unless it continues the rows of its parent.
    pub inherited: Option<Vec<(u32, u32)>>,
    /// What a promoted standby inherits.
    pub schedule: ScheduleEntry,
    /// All rounds up to here are stored.
    pub checkpoint_ts: u64,
    /// Those of these rounds, oldest first.
    pub gaps: Vec<GapEntry>,
    /// Whether its source has given it up.
    pub ended: bool,
    /// Whether its source requires access tokens. Releases before 0.6.0 do not say.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_tokens: bool,
    /// The backup keys of its rounds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) round_keys: Vec<KeyUse>,
}

/// The settings of a continuous schedule, as [`Schedule`] has them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ScheduleEntry {
    every_ms: u64,
    full_every_ms: u64,
    keep: u32,
    rate_bytes: u64,
    pub(super) key_id: String,
    by: String,
}

/// Timestamps that cannot be restored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GapEntry {
    /// The first.
    pub from_ts: u64,
    /// The last.
    pub until_ts: u64,
    /// The cause, for people.
    pub reason: String,
}

impl From<&Gap> for GapEntry {
    fn from(gap: &Gap) -> Self {
        Self { from_ts: gap.from.0, until_ts: gap.until.0, reason: gap.reason.clone() }
    }
}

impl From<&Schedule> for ScheduleEntry {
    fn from(schedule: &Schedule) -> Self {
        let Schedule { every_ms, full_every_ms, keep, rate_bytes, key_id, by, .. } = schedule.clone();
        Self { every_ms, full_every_ms, keep, rate_bytes, key_id, by }
    }
}

impl ScheduleEntry {
    /// The schedule for a cluster that reaches the target at `url`.
    #[must_use]
    pub fn at(&self, url: &str) -> Schedule {
        let Self { every_ms, full_every_ms, keep, rate_bytes, key_id, by } = self.clone();
        let (url, tables, past) = (url.to_owned(), Vec::new(), SchedulePast::default());
        Schedule { url, every_ms, full_every_ms, keep, tables, rate_bytes, key_id, by, past }
    }
}

impl Head {
    /// That of a timeline without rounds.
    #[must_use]
    pub fn new(cluster_id: String, timeline: &Timeline, schedule: &Schedule) -> Self {
        let inherited = timeline.fork.as_ref().and_then(|fork| fork.inherited.as_ref());
        Self {
            parent: timeline.fork.as_ref().map(|fork| fork.parent.clone()),
            inherited: inherited.map(|ids| ids.iter().map(|(there, here)| (there.0, here.0)).collect()),
            schedule: schedule.into(),
            ..Self::bare(timeline.id.clone(), cluster_id, timeline.began)
        }
    }

    /// One without a parent, a schedule and rounds.
    pub(super) fn bare(id: String, cluster_id: String, began: Hlc) -> Self {
        Self {
            format: FORMAT,
            id,
            cluster_id,
            parent: None,
            began_ts: began.0,
            inherited: None,
            schedule: ScheduleEntry::default(),
            checkpoint_ts: began.0,
            gaps: Vec::new(),
            ended: false,
            requires_tokens: false,
            round_keys: Vec::new(),
        }
    }

    /// Whether its source still seems to write it.
    #[must_use]
    pub fn is_live(&self, now_ms: u64) -> bool {
        !self.ended && now_ms.saturating_sub(Hlc(self.checkpoint_ts).ms()) < HEAD_SILENCE_MS
    }

    /// As `inherited`.
    #[must_use]
    pub fn inherited_ids(&self) -> Option<Vec<(TableId, TableId)>> {
        Some(self.inherited.as_ref()?.iter().map(|(there, here)| (TableId(*there), TableId(*here))).collect())
    }

    /// Takes the gaps of the stored round that ends at `ts`. A round may be given again.
    pub fn advance(&mut self, ts: Hlc, gaps: &[Gap]) {
        if ts.0 <= self.checkpoint_ts {
            return;
        }
        self.checkpoint_ts = ts.0;
        self.gaps.extend(gaps.iter().map(GapEntry::from));
        if self.gaps.len() > HEAD_GAPS_MAX {
            let from_ts = self.gaps[0].from_ts;
            self.gaps.drain(..self.gaps.len() - HEAD_GAPS_MAX);
            (self.gaps[0].from_ts, self.gaps[0].reason) = (from_ts, "many short gaps".to_owned());
        }
    }
}

pub(super) fn place(id: &str) -> Result<String, BackupError> {
    Ok(directory(id)? + "timeline.json")
}

impl Repository {
    /// Puts a head in the place of the former one.
    ///
    /// # Errors
    /// As the target says.
    pub async fn put_head(&self, head: &Head) -> Result<(), BackupError> {
        self.put_revision(&place(&head.id)?, document::write(KIND, head).into()).await
    }

    /// The head of a timeline; none if it is not there.
    ///
    /// # Errors
    /// `Damaged`, `NewerFormat`, and as the target says.
    pub async fn head(&self, id: &str) -> Result<Option<Head>, BackupError> {
        self.head_at(id, self.newest_revision(&place(id)?).await?).await
    }

    /// The same without a listing. At a write-once bucket it is the head as it was first written.
    ///
    /// # Errors
    /// As [`Self::head`].
    pub async fn any_head(&self, id: &str) -> Result<Option<Head>, BackupError> {
        self.head_at(id, place(id)?).await
    }

    async fn head_at(&self, id: &str, place: String) -> Result<Option<Head>, BackupError> {
        let bytes = self.get_if_there(&place, ROUND_MANIFEST_BYTES_MAX).await?;
        match bytes
            .map(|bytes| document::read_upto::<Head>(SEALED_FORMAT, KIND, &place, &bytes))
            .transpose()?
        {
            Some(head) if head.id != id => Err(BackupError::damaged(&place, "belongs to another timeline")),
            head => Ok(head),
        }
    }

    /// The names of all timelines, oldest first.
    ///
    /// # Errors
    /// As the target says.
    pub async fn timeline_ids(&self) -> Result<Vec<String>, BackupError> {
        let mut ids = self.target().list_directories(TIMELINES).await?;
        ids.retain(|id| names::check_id(id).is_ok());
        Ok(ids)
    }
}
