//! Which writes must exist, and a cluster that restores from the target to look for them.

use super::site::{Site, TABLE, Writes};
use crate::cli::{Output, exit};
use anyhow::{Result, ensure};
use std::collections::BTreeMap;

pub(super) struct Audit {
    site: Site,
    url: String,
    restores: u32,
    /// The acknowledged writes that must exist somewhere.
    owed: BTreeMap<String, Origin>,
    /// Those of them that the target must be able to restore.
    saved: Writes,
}

/// Where and when a write was acknowledged.
pub(super) struct Origin {
    pub timeline: Option<String>,
    pub ts: u64,
}

impl Audit {
    pub fn new(site: Site, url: String) -> Self {
        Self { site, url, restores: 0, owed: BTreeMap::new(), saved: Writes::new() }
    }

    pub fn note_acknowledged(&mut self, key: &str, origin: Origin) {
        self.owed.insert(key.to_owned(), origin);
    }

    pub fn note_saved(&mut self, writes: Writes) {
        self.saved.extend(writes.into_iter().filter(|key| self.owed.contains_key(key)));
    }

    /// The ids of the timelines at the target, oldest first.
    pub fn timelines(&self) -> Vec<String> {
        self.site.column(&["backup", "timelines", "--from", &self.url], "timeline")
    }

    /// The ids of the backups at the target, oldest first.
    pub fn backups(&self) -> Vec<String> {
        self.site.column(&["backup", "list", "--to", &self.url], "id")
    }

    /// Checks that the target has the saved writes, and that each owed one is there or `in_clusters`.
    /// `may_go` tells which writes a fault or a confirmed command may have taken.
    pub fn check(&mut self, in_clusters: &Writes, may_go: impl Fn(&String) -> bool) -> Result<()> {
        let restorable = self.restorable();
        let unsaved: Vec<_> = self.saved.difference(&restorable).filter(|key| !may_go(key)).collect();
        ensure!(unsaved.is_empty(), "the target can no longer restore {unsaved:?}");
        let exists = |key: &String| restorable.contains(key) || in_clusters.contains(key);
        let lost: Vec<_> = self.owed.keys().filter(|key| !exists(key) && !may_go(key)).collect();
        ensure!(lost.is_empty(), "the last copy of {lost:?} is gone");
        self.owed.retain(|key, _| exists(key));
        self.saved.clear();
        self.note_saved(restorable);
        Ok(())
    }

    /// Restores without options. `production` has the writes that an operator expects.
    pub fn check_plain_restore(&mut self, production: &Writes) -> Result<()> {
        let Some(newest) = self.saved.intersection(production).last().cloned() else { return Ok(()) };
        let (output, restored) = self.restore(&[]);
        if output.code != exit::OK || restored.contains(&newest) {
            return Ok(());
        }
        let said = output.text() + &output.stderr;
        let named = self.sources().into_iter().filter(|[_, id]| said.contains(id));
        let is_named = named.into_iter().any(|[flag, id]| self.restore(&[&flag, &id]).1.contains(&newest));
        ensure!(is_named, "a restore lacks {newest}, and does not say where that is: {output}");
        Ok(())
    }

    /// Restores the table under a new name. Returns the answer, and the writes that it has brought.
    pub fn restore(&mut self, flags: &[&str]) -> (Output, Writes) {
        self.restores += 1;
        let name = format!("restored{}", self.restores);
        let command = ["backup", "restore", "--from", &self.url, "--table", TABLE, "--as", &name];
        let output = self.site.run(&[&command, flags].concat());
        let writes = if output.code == exit::OK { self.site.keys(&name) } else { Writes::new() };
        (output, writes)
    }

    /// The flag and id of each timeline and backup, newest first.
    fn sources(&self) -> Vec<[String; 2]> {
        let with =
            |flag: &'static str, ids: Vec<String>| ids.into_iter().rev().map(|id| [flag.to_owned(), id]);
        with("--timeline", self.timelines()).chain(with("--id", self.backups())).collect()
    }

    /// Restores until it has found all owed writes, or has tried everything that could have one.
    fn restorable(&mut self) -> Writes {
        let mut found = Writes::new();
        for [flag, id] in self.sources() {
            if self.owed.keys().all(|key| found.contains(key)) {
                break;
            }
            found.extend(self.restore(&[&flag, &id]).1);
        }
        // Damage in a later round can leave the moment of a write intact.
        let moment =
            |(key, origin): (&String, &Origin)| Some((key.clone(), origin.timeline.clone()?, origin.ts));
        for (key, timeline, ts) in self.owed.iter().rev().filter_map(moment).collect::<Vec<_>>() {
            if !found.contains(&key) {
                found.extend(self.restore(&["--timeline", &timeline, "--at", &ts.to_string()]).1);
            }
        }
        found
    }
}
