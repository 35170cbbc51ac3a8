//! Drills: a restore into scratch tables, which are compared with the cluster and then dropped.
//!
//! The kernel holds garbage collection, and drops the tables however the job ends.
//!
//! | File | What it holds |
//! |---|---|
//! | `mod.rs` | a drill, from the record of its job to its proof |
//! | `request.rs` | starts the drill of an operator or a schedule |
//! | `compare.rs` | compares a scratch table with its source, by digests |
//! | `status.rs` | proofs, warnings and the metric |

mod compare;
mod request;
mod status;

pub(super) use request::run_schedule;
pub(crate) use request::{drill_backup, set_interval};
pub(crate) use status::{set_metric, statuses, warnings};

use super::contents::Contents;
use super::{Stop, keys, open, restore, settings, step};
use crate::limits::{DRILL_SPACE_TIMES, DRILL_TABLES_AT_ONCE};
use crate::service::Shared;
use compare::{Compared, compare};
use ebla_backup::{Repository, TableSettings};
use ebla_kernel::allocator::Space;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Command, Drill, DrillStep, Job, RestoreJob, Skip, TableSpec, Totals};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};

/// Takes a drill from where it stands to its end.
pub(super) async fn run(
    shared: &Shared,
    job: &Job,
    (restore, drill): (&RestoreJob, &Drill),
) -> Result<(), Stop> {
    let (wish, mut skipped) = (&restore.wish, drill.skipped.clone());
    if wish.tables.iter().all(|(_, name)| skipped.contains_key(name)) {
        return Err(nothing_compared(&skipped));
    }
    let repository = open(&wish.url).await?;
    let mut contents = Contents::read(shared, &repository, job.id, wish).await?;
    for entry in &mut contents.newest.tables {
        settings::spec(entry, None).map_err(Stop::Failed)?;
        // As plain rows with one copy, a table has no feeds, views or other effects.
        entry.settings = TableSettings::of(&TableSpec::default());
    }
    let filled = fill(shared, job, restore, &repository, &contents).await.map_err(|stop| match stop {
        Stop::Failed(why) => Stop::Failed(with_tables(why, restore, &contents)),
        Stop::Elsewhere => Stop::Elsewhere,
    })?;
    let pairs = wish.tables.iter().zip(filled.tables).filter(|((_, name), _)| !skipped.contains_key(name));
    let comparisons: Vec<_> = pairs
        .map(|((source, name), scratch)| async move {
            let compared = compare(shared, (*source, scratch), wish.ts).await;
            compared.map(|it| (name, it)).map_err(|why| Stop::Failed(format!("table {name} {why}")))
        })
        .collect();
    let results: Vec<_> =
        stream::iter(comparisons).buffer_unordered(DRILL_TABLES_AT_ONCE).try_collect().await?;
    let mut totals = Totals::default();
    for (name, compared) in results {
        match compared {
            Compared::Equal { rows } => {
                (totals.tables, totals.rows) = (totals.tables + 1, totals.rows + rows)
            }
            Compared::Skipped(skip) => _ = skipped.insert(name.clone(), skip),
        }
    }
    if totals.tables == 0 {
        return Err(nothing_compared(&skipped));
    }
    let prove = Box::new(DrillStep::Prove { job: job.id, totals, skipped });
    step(shared, Command::ChangeDrill { url: wish.url.clone(), step: prove, time_ms: shared.now_ms() })
        .await
        .map(drop)
}

/// The steps of a restore, without its definitions, and without its way around a damaged backup.
async fn fill(
    shared: &Shared,
    job: &Job,
    restore: &RestoreJob,
    repository: &Repository,
    contents: &Contents,
) -> Result<RestoreJob, Stop> {
    let mut created = restore.clone();
    if created.tables.is_empty() {
        check_space(shared, restore, contents).await?;
        let keys = keys::bring(shared, repository, restore, contents).await?;
        if let Some((_, damage)) = restore::check(shared, job, restore, repository, &contents.chain).await? {
            return Err(Stop::Failed(damage));
        }
        created = restore::create(shared, job, restore, &contents.newest, keys).await?;
    }
    restore::fill(shared, job, &created, contents).await?;
    Ok(created)
}

fn nothing_compared(skipped: &BTreeMap<String, Skip>) -> Stop {
    let reasons: Vec<_> = skipped.iter().map(|(name, skip)| format!("{name}: {}", skip.reason())).collect();
    Stop::Failed(format!(
        "no table can be compared with the cluster, so take a new backup of a durable table first ({})",
        reasons.join("; ")
    ))
}

/// Fails unless each server has room for its share, and for the largest tablet, above what writes need.
async fn check_space(shared: &Shared, restore: &RestoreJob, contents: &Contents) -> Result<(), Stop> {
    let parts = contents.chain.iter().flat_map(|manifest| &manifest.tables).flat_map(|table| &table.parts);
    let parts: Vec<u64> = parts.map(|part| part.files.iter().map(|file| file.stored_bytes).sum()).collect();
    let sources = || restore.wish.tables.iter().map(|(source, _)| *source);
    let rounds =
        contents.moment.iter().flat_map(|moment| moment.files(sources())).map(|it| it.file.stored_bytes);
    let all: u64 = parts.iter().copied().chain(rounds).sum();
    shared.settle().await;
    let servers = shared.candidates();
    let share = (all / servers.len().max(1) as u64).max(parts.into_iter().max().unwrap_or(0));
    let needed = share.saturating_mul(DRILL_SPACE_TIMES);
    for server in servers {
        let disk = server.member.disk;
        if disk.after(needed).space() == Space::Full {
            return Err(Stop::Failed(format!(
                "the drill needs {} MiB of free disk space on tablet server {}, which has {} MiB: free some, or choose \
                 fewer tables with --table",
                needed.saturating_add(disk.reserve()).div_ceil(1 << 20),
                server.id.0,
                disk.bytes_free >> 20
            )));
        }
    }
    Ok(())
}

/// Adds the tables of the file that an error names.
fn with_tables(why: String, restore: &RestoreJob, contents: &Contents) -> String {
    let tables = &restore.wish.tables;
    let in_backups: BTreeSet<_> = request::named_in(&why, &contents.chain).map(|it| TableId(it.id)).collect();
    let rounds =
        contents.moment.iter().flat_map(|moment| moment.files(tables.iter().map(|(source, _)| *source)));
    let in_rounds: BTreeSet<_> = rounds
        .filter(|it| why.contains(&it.file.name))
        .flat_map(|it| it.tables)
        .map(|(_, id, _)| id)
        .collect();
    let is_hit =
        |id| in_rounds.contains(&id) || contents.in_backup(id).is_some_and(|id| in_backups.contains(&id));
    let names: Vec<&str> =
        tables.iter().filter(|(id, _)| is_hit(*id)).map(|(_, name)| name.as_str()).collect();
    if names.is_empty() { why } else { format!("cannot restore table {}: {why}", names.join(", ")) }
}
