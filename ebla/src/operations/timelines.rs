//! The timelines at a target, and which of their timestamps can be restored.

use super::backup_list::{BackupsAt, check_known, repository};
use super::{Context, Route};
use ebla_backup::timeline::{GapEntry, Summary};
use ebla_backup::{BackupError, Inventory, Repository};
use ebla_kernel::hlc::Hlc;
use ebla_proto::convert::time_text;
use schemars::JsonSchema;
use serde::Serialize;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/backups/timelines", "listTimelines", list)
            .about("operations", "List the timelines at a target of the cluster, as `ebla backup timelines`")
            .errors(&[404]),
    ]
}

async fn list(context: &Context, args: &BackupsAt) -> anyhow::Result<Vec<Timeline>> {
    check_known(context, &args.url).await?;
    Ok(read(&args.url).await?)
}

/// The timelines at a target, oldest first.
///
/// # Errors
/// When the target or a head cannot be read.
pub async fn read(url: &str) -> Result<Vec<Timeline>, BackupError> {
    let repository = repository(url).await?;
    let (heads, mut inventory) = (repository.heads().await?, repository.inventory().await?);
    let mut timelines = Vec::new();
    for head in heads.all() {
        let damage = pass_damaged_bases(&repository, &head.id, &mut inventory).await?;
        let mut timeline = Timeline::from(repository.summary(&head.id, &heads, &inventory).await?);
        timeline.error = timeline.error.or(damage.filter(|_| timeline.from_ts.is_none()));
        timelines.push(timeline);
    }
    let unreadable = |(timeline, error): (&String, &String)| Timeline {
        timeline: timeline.clone(),
        error: Some(error.clone()),
        ..Timeline::default()
    };
    timelines.extend(heads.unreadable().iter().map(unreadable));
    Ok(timelines)
}

/// A timeline begins with its oldest backup that has all its files. Gives the damage of the one before that.
async fn pass_damaged_bases(
    repository: &Repository,
    timeline: &str,
    inventory: &mut Inventory,
) -> Result<Option<String>, BackupError> {
    let mut last = None;
    while let Some(base) = inventory.bases(timeline).first().copied() {
        match repository.check_presence(base).await {
            Err(damage @ BackupError::Damaged(_)) => {
                last = Some(damage.to_string());
                inventory.note_damage(base.id.clone(), damage);
            }
            checked => return checked.map(|()| last),
        }
    }
    Ok(last)
}

/// The history of one source.
#[derive(Default, Serialize, JsonSchema)]
pub struct Timeline {
    pub timeline: String,
    cluster_id: String,
    /// The timeline that it has left, and where.
    parent: Option<String>,
    fork_ts: Option<String>,
    /// The first timestamp that can be restored. Null until the first backup is done.
    from_ts: Option<String>,
    /// The last one.
    until_ts: Option<String>,
    from: Option<String>,
    until: Option<String>,
    gaps: Vec<Gap>,
    ended: bool,
    /// What is wrong with its head, with its last backup if `from_ts` is null, or with the round after `until_ts`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Timestamps that cannot be restored. Both ends belong to it.
#[derive(Serialize, JsonSchema)]
struct Gap {
    from_ts: String,
    until_ts: String,
    reason: String,
}

impl From<Summary> for Timeline {
    fn from(summary: Summary) -> Self {
        let (from, until) = (summary.from, summary.from.map(|_| summary.until()));
        let (digits, time) = (|ts: Hlc| ts.0.to_string(), |ts: Hlc| time_text(ts.ms()));
        let gap = |gap: GapEntry| Gap {
            from_ts: gap.from_ts.to_string(),
            until_ts: gap.until_ts.to_string(),
            reason: gap.reason,
        };
        let head = summary.head;
        Self {
            timeline: head.id,
            cluster_id: head.cluster_id,
            fork_ts: head.parent.as_ref().map(|_| head.began_ts.to_string()),
            parent: head.parent,
            from_ts: from.map(digits),
            until_ts: until.map(digits),
            from: from.map(time),
            until: until.map(time),
            gaps: summary.gaps.into_iter().map(gap).collect(),
            ended: head.ended,
            error: summary.damage.map(|damage| damage.to_string()),
        }
    }
}
