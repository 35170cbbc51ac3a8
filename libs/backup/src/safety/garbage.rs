//! Files at a target that belong to no backup, and whether they can be deleted.
//!
//! ```text
//!   a backup with a manifest        what the manifest does not name goes
//!   ... that cannot be read         nothing goes
//!   without, but with a child       nothing goes
//!   without, of a running job       nothing goes
//!   without, of a job that is over  everything goes
//!   without, of an unknown job      everything goes, unless there is a sign of life
//! ```
//!
//! Files with names that Ebla does not give are not Ebla's: they stay.

use super::deletion::{Deletion, Garbage, Kept, KeptWhy};
use crate::error::BackupError;
use crate::limits::SIGN_DEAD_AFTER;
use crate::names;
use crate::repository::{Repository, named_files};
use crate::target::{Listed, Unfinished};
use ebla_proto::clock::whole_ms;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Which unneeded files may be removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PruneWish {
    /// Backups that a cluster says it is making: nothing of them is garbage.
    pub running: BTreeSet<String>,
    /// Backups that a cluster says it makes no longer.
    pub over: BTreeSet<String>,
    /// What else is spared.
    pub spared: Spared,
}

/// Which backups without manifest are spared although no cluster says that it makes them. How old
/// something is goes by the clock of the target, which says when it was written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spared {
    /// Those with a sign of life, if anything of them was written lately, and that are not over.
    Alive {
        /// In so much time.
        within: Duration,
    },
    /// All of which anything was written lately.
    Written {
        /// In so much time.
        within: Duration,
    },
}

impl Spared {
    /// Since when, if it is `now_ms`. What was written in this very millisecond is old enough for those
    /// who want no age.
    fn since_ms(self, now_ms: u64) -> u64 {
        let (Self::Alive { within } | Self::Written { within }) = self;
        let within_ms = whole_ms(within);
        now_ms.saturating_add(1).saturating_sub(within_ms)
    }
}

impl Repository {
    /// Finds the files that no backup and no round needs.
    ///
    /// # Errors
    /// As the target says.
    pub async fn prove_garbage(&self, wish: &PruneWish) -> Result<Deletion, BackupError> {
        // Before the first look: files that are young now stay young.
        let since_ms = wish.spared.since_ms(self.target().now_ms().await?);
        // Manifests after files: a backup that is finished meanwhile is seen as finished.
        let mut listed = self.target().list(names::BACKUPS).await?;
        let probes = self.target().list(names::PROBES).await?;
        let mut uploads = self.target().list_unfinished(names::BACKUPS).await?;
        uploads.extend(self.target().list_unfinished(names::PROBES).await?);
        listed.extend(probes);
        listed.retain(|file| names::is_own(&file.name));
        uploads.retain(|upload| names::is_own(&upload.name));
        let all = listed.iter().map(|file| &file.name).chain(uploads.iter().map(|upload| &upload.name));
        let ids = all.filter_map(|name| Some(names::split(name)?.0.to_owned())).collect();
        let at = self.read_manifests(ids, &listed).await?;
        let mut garbage = find(wish, since_ms, listed, uploads, &at);
        for kept in &mut garbage.kept {
            if let KeptWhy::Alive(sign) = &mut kept.why {
                // It only names the writer in the report.
                *sign = self.sign(&kept.id).await.unwrap_or_default();
            }
        }
        let heads = self.heads().await?;
        for head in heads.all() {
            let (files, uploads) = self.round_leftovers(&head.id).await?;
            garbage.files.extend(files);
            garbage.uploads.extend(uploads);
        }
        garbage
            .notes
            .extend(heads.unreadable().iter().map(|(id, why)| format!("timeline {id} is kept: {why}")));
        garbage.files.extend(self.holds(SIGN_DEAD_AFTER).await?.1);
        Ok(Deletion::of(garbage))
    }

    /// Finds the files of a backup whose job has failed. If it has stored its manifest, it is complete, and stays:
    /// retention may have counted it.
    ///
    /// # Errors
    /// As the target says.
    pub async fn prove_unfinished(&self, backup: &str) -> Result<Deletion, BackupError> {
        let mut deletion = Deletion::of(Garbage::default());
        if self.manifest_if_there(backup).await?.is_none() {
            deletion.unfinished.push(backup.to_owned());
        }
        Ok(deletion)
    }

    async fn read_manifests(&self, ids: BTreeSet<String>, listed: &[Listed]) -> Result<At, BackupError> {
        let mut at = At { named: BTreeSet::new(), finished: BTreeSet::new(), damaged: BTreeMap::new() };
        let listed: BTreeSet<&String> = listed.iter().map(|file| &file.name).collect();
        let mut children = BTreeMap::new();
        for id in ids {
            match self.manifest_if_there(&id).await {
                Ok(None) if listed.contains(&names::manifest(&id)?) => {
                    at.damaged.insert(id, "its manifest was there a moment ago".to_owned());
                }
                Ok(None) => {}
                Ok(Some(manifest)) => {
                    at.named.extend(named_files(&manifest)?);
                    children.extend(manifest.parent.map(|parent| (parent.id, id.clone())));
                    at.finished.insert(id);
                }
                Err(error @ (BackupError::Damaged(_) | BackupError::NewerFormat(_))) => {
                    at.damaged.insert(id, error.to_string());
                }
                Err(error) => return Err(error),
            }
        }
        for (parent, child) in children.into_iter().filter(|(parent, _)| !at.finished.contains(parent)) {
            at.damaged
                .entry(parent)
                .or_insert_with(|| format!("its manifest is missing, and {child} builds on it"));
        }
        Ok(at)
    }
}

/// What manifests say.
struct At {
    /// Names of everything that they need.
    named: BTreeSet<String>,
    /// Backups that have one.
    finished: BTreeSet<String>,
    /// Those that have one that cannot be read, and why.
    damaged: BTreeMap<String, String>,
}

/// What is known of the things of one backup, or of one probe.
#[derive(Default)]
struct Seen {
    written_ms: u64,
    has_sign: bool,
}

fn find(wish: &PruneWish, since_ms: u64, listed: Vec<Listed>, uploads: Vec<Unfinished>, at: &At) -> Garbage {
    // A backup is as young as the last of its files: one that is slow is not taken for dead.
    let mut seen: BTreeMap<String, Seen> = BTreeMap::new();
    let files = listed.iter().map(|file| (&file.name, file.modified_ms));
    for (name, ms) in files.chain(uploads.iter().map(|upload| (&upload.name, upload.started_ms))) {
        let seen = seen.entry(owner(name).to_owned()).or_default();
        seen.written_ms = ms.max(seen.written_ms);
        seen.has_sign |= names::is_sign(name);
    }
    let spared: BTreeMap<String, KeptWhy> = seen
        .iter()
        .filter_map(|(owner, seen)| Some((owner.clone(), why_kept(wish, since_ms, at, owner, seen)?)))
        .collect();
    let is_spared = |name: &str| spared.contains_key(owner(name));
    // The files that a manifest names are complete: an upload under such a name is the rest of an earlier
    // try.
    let uploads: Vec<_> = uploads.into_iter().filter(|upload| !is_spared(&upload.name)).collect();
    let is_garbage = |file: &Listed| !is_spared(&file.name) && !at.named.contains(&file.name);
    let files: Vec<_> = listed.into_iter().filter(is_garbage).collect();
    let names = files.iter().map(|file| &file.name).chain(uploads.iter().map(|upload| &upload.name));
    let ids = names.filter_map(|name| Some(names::split(name)?.0));
    let unfinished: BTreeSet<_> = ids.filter(|id| !at.finished.contains(*id)).map(str::to_owned).collect();
    let kept = |(id, why): (String, KeptWhy)| {
        let written_ms = seen.get(&id).map_or(0, |seen| seen.written_ms);
        Kept { id, written_ms, why }
    };
    // The report leaves probes out.
    let kept = spared.into_iter().filter(|(id, _)| names::check_id(id).is_ok()).map(kept).collect();
    Garbage { backups: unfinished.into_iter().collect(), files, uploads, kept, notes: Vec::new() }
}

/// Why nothing of a backup is garbage; none when it is.
fn why_kept(wish: &PruneWish, since_ms: u64, at: &At, owner: &str, seen: &Seen) -> Option<KeptWhy> {
    if let Some(why) = at.damaged.get(owner) {
        return Some(KeptWhy::Damaged(why.clone()));
    }
    // Of a finished backup nothing is on its way any more.
    if at.finished.contains(owner) {
        return None;
    }
    if wish.running.contains(owner) {
        return Some(KeptWhy::Running);
    }
    let is_probe = owner.starts_with(names::PROBES);
    let is_young = seen.written_ms >= since_ms;
    let is_alive = match wish.spared {
        Spared::Written { .. } => is_young,
        Spared::Alive { .. } => is_young && (is_probe || seen.has_sign && !wish.over.contains(owner)),
    };
    is_alive.then_some(KeptWhy::Alive(None))
}

/// The backup that something belongs to; probes belong to none, each to itself.
fn owner(name: &str) -> &str {
    names::split(name).map_or(name, |(id, _)| id)
}
