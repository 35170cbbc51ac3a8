//! Files at a target that belong to no backup, and whether they can be deleted.
//!
//! ```text
//!   a backup with a manifest        what the manifest does not name goes
//!   ... that cannot be read         nothing goes
//!   without, of a running job       nothing goes
//!   without, of a job that is over  everything goes
//!   without, of an unknown job      everything goes, unless there is a sign of life
//! ```
//!
//! Files with names that Ebla does not give are not Ebla's: they stay.

use crate::error::BackupError;
use crate::names;
use crate::repository::{Repository, named_files};
use crate::sign::Sign;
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

/// Files that no backup needs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Garbage {
    /// Backups that were never finished.
    pub backups: Vec<String>,
    /// Files of these, files that no manifest names, and what was left of probes.
    pub files: Vec<Listed>,
    /// What uploads that broke off have left.
    pub uploads: Vec<Unfinished>,
    /// What is no whole backup and was spared.
    pub kept: Vec<Kept>,
}

/// A backup without a manifest that can be read, which was spared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kept {
    /// Its id.
    pub id: String,
    /// When anything of it was written last, milliseconds since 1970.
    pub written_ms: u64,
    /// Why.
    pub why: KeptWhy,
}

/// Why a backup was spared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeptWhy {
    /// A cluster says that it makes it.
    Running,
    /// A cluster may still be making it: its sign, if that can be read.
    Alive(Option<Sign>),
    /// Its manifest cannot be read, so it is unknown which files it needs.
    Damaged(String),
}

impl Garbage {
    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.uploads.is_empty()
    }

    /// How many bytes it takes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let files = self.files.iter().map(|file| file.bytes);
        files.chain(self.uploads.iter().map(|upload| upload.bytes)).sum()
    }
}

impl Repository {
    /// The files that no backup needs.
    ///
    /// # Errors
    /// As the target says.
    pub async fn garbage(&self, wish: &PruneWish) -> Result<Garbage, BackupError> {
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
        let mut at = At { named: BTreeSet::new(), finished: BTreeSet::new(), damaged: BTreeMap::new() };
        for (id, manifest) in self.survey().await? {
            match manifest {
                Ok(None) => {}
                Ok(Some(manifest)) => {
                    at.named.extend(named_files(&manifest)?);
                    at.finished.insert(id);
                }
                Err(error @ (BackupError::Damaged(_) | BackupError::NewerFormat(_))) => {
                    at.damaged.insert(id, error.to_string());
                }
                Err(error) => return Err(error),
            }
        }
        let mut garbage = find(wish, since_ms, listed, uploads, &at);
        for kept in &mut garbage.kept {
            if let KeptWhy::Alive(sign) = &mut kept.why {
                *sign = self.sign(&kept.id).await;
            }
        }
        Ok(garbage)
    }

    /// Removes what [`Self::garbage`] found.
    ///
    /// # Errors
    /// As the target says.
    pub async fn remove_garbage(&self, garbage: &Garbage) -> Result<(), BackupError> {
        self.target().remove_unfinished(&garbage.uploads).await?;
        let names: Vec<_> = garbage.files.iter().map(|file| file.name.clone()).collect();
        Ok(self.target().delete(&names).await?)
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
    Garbage { backups: unfinished.into_iter().collect(), files, uploads, kept }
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
