//! The procedures of the manual, and when an operator would run each. A command may be refused: only a loss is a fault.

use super::audit::{Audit, Origin};
use super::site::{Site, TABLE, Writes, soon};
use super::target::{Target, Trouble};
use crate::cli::{Output, exit};
use crate::cluster::eventually;
use anyhow::{Context as _, Result, ensure};
use ebla_tiers::DEADLINE;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Backup,
    Schedule,
    Unschedule,
    /// A short schedule that keeps one backup.
    Expire,
    ChangeKey,
    Prune,
    PruneTimeline,
    Drill,
    Restore,
    /// The spare becomes a standby. If it has tables, it rejoins.
    Follow,
    KillStandby,
    Switchover,
    /// The standby is promoted for a test, and takes a write. Production continues.
    Rehearse,
    /// The standby is promoted by force. The former source is dead, or takes one more write.
    Failover,
    /// The bucket loses or damages an object.
    Damage,
}

/// What the operator takes the cluster for that does not serve production.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Spare {
    Empty,
    Standby,
    /// It has tables, and does not follow production.
    Stale,
}

/// The writes that an action may have destroyed without a fault of Ebla.
enum Excused {
    /// None. The action deletes nothing, so the audit can wait.
    Unaudited,
    Nothing,
    Only(Writes),
    AllBut(Writes),
}

pub(super) struct Operator {
    chance: StdRng,
    production: Site,
    spare: Site,
    role: Spare,
    audit: Audit,
    target: Target,
    /// Half of the seeds never damage the target, so that every write must reach it.
    damages: bool,
    writes: u32,
}

impl Operator {
    pub fn start(seed: u64) -> Result<Self> {
        let mut chance = StdRng::seed_from_u64(seed);
        let target = Target::start(&mut chance)?;
        let site = || Site::start(&target.environment());
        let (production, spare, audit) = (site()?, site()?, Audit::new(site()?, target.url()));
        let _ = production.run(&["table", "create", TABLE]).expect(exit::OK);
        let damages = seed.is_multiple_of(2);
        let operator =
            Self { chance, production, spare, role: Spare::Empty, audit, target, damages, writes: 0 };
        operator.schedule();
        Ok(operator)
    }

    /// Writes a row, carries out one action, and audits.
    pub fn step(&mut self) -> Result<()> {
        self.write(|operator| &operator.production)?;
        let action = self.draw()?;
        let trouble = Trouble::ALL.choose(&mut self.chance).copied().filter(|_| self.chance.random());
        let trouble = trouble.unwrap_or(Trouble::None);
        println!("  {action:?}, trouble: {trouble:?}");
        let excused = self.act(action, trouble).with_context(|| format!("{action:?}"))?;
        self.target.disturb(Trouble::None, &mut self.chance);
        let in_clusters = &self.production.writes() | &self.spare.writes();
        match excused {
            Excused::Unaudited => Ok(()),
            Excused::Nothing => self.audit.check(&in_clusters, |_| false),
            Excused::Only(writes) => self.audit.check(&in_clusters, |key| writes.contains(key)),
            Excused::AllBut(writes) => self.audit.check(&in_clusters, |key| !writes.contains(key)),
        }
        .with_context(|| format!("after {action:?} with trouble {trouble:?}"))
    }

    fn draw(&mut self) -> Result<Action> {
        let is_scheduled = self.production.status("timeline").is_some();
        let is_followed = is_scheduled && self.role == Spare::Standby;
        let weights = [
            (Action::Backup, 1, true),
            (Action::Schedule, 8, !is_scheduled),
            (Action::Unschedule, if self.role == Spare::Stale { 5 } else { 1 }, is_scheduled),
            (Action::Expire, 1, is_scheduled),
            (Action::ChangeKey, 1, true),
            (Action::Prune, 3, true),
            (Action::PruneTimeline, 1, is_scheduled),
            (Action::Drill, 1, true),
            (Action::Restore, if is_scheduled { 2 } else { 8 }, true),
            (Action::Follow, if self.role == Spare::Empty { 30 } else { 8 }, is_scheduled && !is_followed),
            (Action::KillStandby, 1, is_followed && self.spare.is_running()),
            (Action::Switchover, 2, is_followed),
            (Action::Rehearse, 2, is_followed),
            (Action::Failover, 8, is_followed),
            (Action::Damage, 3, self.damages),
        ];
        Ok(weights.choose_weighted(&mut self.chance, |&(_, weight, fits)| if fits { weight } else { 0 })?.0)
    }

    fn act(&mut self, action: Action, trouble: Trouble) -> Result<Excused> {
        let url = self.target.url();
        // An audit needs true answers, so what it must know beforehand is read first.
        let old_timeline = (action == Action::PruneTimeline).then(|| self.old_timeline()).flatten();
        let complete = if action == Action::Prune { self.audit.backups() } else { Vec::new() };
        self.target.disturb(trouble, &mut self.chance);
        match action {
            Action::Backup => drop(tell(&self.production, &["backup", "create", "--to", &url, "--wait"])),
            Action::Schedule => self.schedule(),
            Action::Unschedule => {
                if succeeds(&self.production, &["backup", "schedule", "remove", "--to", &url]) {
                    self.lose_standby();
                }
            }
            Action::Expire => return Ok(self.expire()),
            Action::ChangeKey => self.target.change_key(&mut self.chance)?,
            Action::Prune => self.prune(&complete)?,
            Action::PruneTimeline => {
                if let Some((id, kept)) = old_timeline {
                    let _ = tell(
                        &self.production,
                        &["backup", "prune", "--to", &url, "--timeline", &id, "--yes"],
                    );
                    return Ok(Excused::AllBut(kept));
                }
            }
            Action::Drill => self.drill(trouble)?,
            Action::Restore => self.audit.check_plain_restore(&self.production.writes())?,
            Action::Follow => return self.follow(),
            Action::KillStandby => self.spare.kill()?,
            Action::Switchover => self.switch_over()?,
            Action::Rehearse => {
                if self.force_promotion()? {
                    self.write(|operator| &operator.spare)?;
                }
            }
            Action::Failover => self.fail_over()?,
            Action::Damage => {
                self.target.damage(&mut self.chance)?;
                return Ok(Excused::AllBut(Writes::new()));
            }
        }
        let deletes_nothing = matches!(action, Action::Backup | Action::Restore | Action::KillStandby);
        Ok(if deletes_nothing { Excused::Unaudited } else { Excused::Nothing })
    }

    /// Sets a new key in one cluster, and waits until its continuous backup has that.
    fn write(&mut self, at: fn(&Self) -> &Site) -> Result<()> {
        self.writes += 1;
        let (site, key) = (at(self), format!("w{:03}", self.writes));
        let set = site.run(&["set", TABLE, &key, "v"]);
        ensure!(set.code == exit::OK, "a source refuses a write: {set}");
        let ts = set.json()["ts"].as_str().context("a write has a timestamp")?.parse()?;
        let timeline = site.status("timeline");
        // A timeline can be restored once it has a backup, and unless it has a hole.
        let is_saved = timeline.as_ref().is_some_and(|id| site.reaches(ts) && self.has_base(id));
        ensure!(is_saved || timeline.is_none() || self.target.is_damaged, "{key} does not reach the target");
        self.audit.note_acknowledged(&key, Origin { timeline, ts });
        if is_saved && !self.target.is_damaged {
            self.audit.note_saved([key].into());
        }
        Ok(())
    }

    fn has_base(&self, timeline: &str) -> bool {
        let has_base = || {
            let all = self.production.ask(&["backup", "timelines", "--from", &self.target.url()]);
            all.as_array()
                .into_iter()
                .flatten()
                .any(|it| it["timeline"] == timeline && it["from_ts"].is_string())
        };
        // A schedule repeats a backup that has failed after one minute.
        if self.target.is_damaged { has_base() } else { eventually("a backup", DEADLINE, has_base).is_ok() }
    }

    fn set_schedule(&self, flags: &[&str]) {
        let command = ["backup", "schedule", "set", "--to", &self.target.url(), "--continuous", "--encrypt"];
        let output = tell(&self.production, &[&command, flags].concat());
        if output.stderr.contains("--yes") {
            let _ = tell(&self.production, &[&command, flags, &["--yes"]].concat());
        }
    }

    fn schedule(&self) {
        self.set_schedule(&["--every", "1h", "--full-every", "24h", "--keep", "100"]);
    }

    /// The operator has agreed to lose the history, but not the rows of production.
    fn expire(&mut self) -> Excused {
        let old = self.audit.backups();
        self.set_schedule(&["--every", "1s", "--full-every", "1s", "--keep", "1"]);
        soon(|| self.audit.backups().iter().filter(|id| !old.contains(id)).count() >= 2);
        self.target.disturb(Trouble::None, &mut self.chance);
        self.schedule();
        self.production.wait_for_jobs();
        Excused::AllBut(self.production.writes())
    }

    /// Later backups may have the same rows, but not the moment of one that a prune has deleted.
    fn prune(&mut self, before: &[String]) -> Result<()> {
        let _ = tell(&self.production, &["backup", "prune", "--to", &self.target.url(), "--yes"]);
        self.target.disturb(Trouble::None, &mut self.chance);
        let after = self.audit.backups();
        let deleted: Vec<_> = before.iter().filter(|id| !after.contains(id)).collect();
        ensure!(deleted.is_empty(), "a prune has deleted the complete backups {deleted:?}");
        Ok(())
    }

    /// Any timeline but that of production, and the writes that must outlast it.
    fn old_timeline(&mut self) -> Option<(String, Writes)> {
        let own = self.production.status("timeline")?;
        let others: Vec<_> = self.audit.timelines().into_iter().filter(|id| *id != own).collect();
        Some((others.choose(&mut self.chance)?.clone(), self.audit.restore(&["--timeline", &own]).1))
    }

    /// A release without this command refuses its usage.
    fn drill(&self, trouble: Trouble) -> Result<()> {
        let drill = tell(&self.production, &["backup", "drill", "--from", &self.target.url()]);
        let may_fail = trouble != Trouble::None
            || self.target.is_damaged
            || self.production.status("timeline").is_none();
        ensure!(may_fail || [exit::OK, exit::USAGE].contains(&drill.code), "a whole target fails {drill}");
        let is_clean = soon(|| self.production.column(&["table", "list"], "name") == [TABLE]);
        ensure!(is_clean, "tables remain after {drill}");
        Ok(())
    }

    fn lose_standby(&mut self) {
        if self.role == Spare::Standby {
            self.role = Spare::Stale;
        }
    }

    fn follow(&mut self) -> Result<Excused> {
        self.spare.revive()?;
        let (url, timeline) = (self.target.url(), self.production.status("timeline").unwrap_or_default());
        let mut command = vec!["standby", "create", "--from", &url, "--timeline", &timeline];
        if self.role == Spare::Stale {
            command.extend(["--rejoin", "--yes"]);
        }
        let (had, mut excused) = (self.spare.writes(), Excused::Nothing);
        if tell(&self.spare, &command).stderr.contains("--accept-loss") && self.chance.random() {
            let _ = tell(&self.spare, &[&command[..], &["--accept-loss"]].concat());
            excused = Excused::Only(had);
        }
        // An interrupted command continues in the cluster.
        self.target.disturb(Trouble::None, &mut self.chance);
        let is_settled = || matches!(self.spare.status("state").as_deref(), Some("source" | "following"));
        ensure!(soon(is_settled) || self.target.is_damaged, "the standby does not begin to follow");
        if self.spare.status("timeline") == Some(timeline) {
            self.role = Spare::Standby;
        }
        Ok(excused)
    }

    fn switch_over(&mut self) -> Result<()> {
        self.spare.revive()?;
        let successor = self.spare.status("cluster_id").context("the standby has an id")?;
        if succeeds(&self.production, &["standby", "demote", "--successor", &successor, "--yes"]) {
            let _ = tell(&self.spare, &["standby", "promote"]);
        }
        self.target.disturb(Trouble::None, &mut self.chance);
        if self.spare.status("state").as_deref() == Some("source") {
            std::mem::swap(&mut self.production, &mut self.spare);
        } else if self.production.status("state").as_deref() != Some("source") {
            let undo = tell(&self.production, &["standby", "promote", "--force", "--yes"]);
            ensure!(undo.code == exit::OK, "a demotion cannot be taken back: {undo}");
            self.lose_standby();
        }
        Ok(())
    }

    /// Whether the standby was promoted. One that has no tables yet is left alone.
    fn force_promotion(&mut self) -> Result<bool> {
        self.spare.revive()?;
        if self.spare.status("state").as_deref() != Some("following") {
            return Ok(false);
        }
        let promote = tell(&self.spare, &["standby", "promote", "--force", "--yes"]);
        let is_promoted = promote.code == exit::OK;
        ensure!(
            is_promoted || promote.stderr.contains("--accept-loss"),
            "a forced promotion fails: {promote}"
        );
        self.target.disturb(Trouble::None, &mut self.chance);
        if is_promoted {
            self.role = Spare::Stale;
        }
        Ok(is_promoted)
    }

    fn fail_over(&mut self) -> Result<()> {
        if !self.force_promotion()? {
            return Ok(());
        }
        std::mem::swap(&mut self.production, &mut self.spare);
        if self.chance.random() { self.spare.kill() } else { self.write(|operator| &operator.spare) }
    }
}

/// Runs a command, and prints a refusal.
fn tell(site: &Site, args: &[&str]) -> Output {
    let output = site.run(args);
    if output.code != exit::OK {
        println!("    `{}` exits with {}: {}", args[..2].join(" "), output.code, output.stderr.trim());
    }
    output
}

fn succeeds(site: &Site, args: &[&str]) -> bool {
    tell(site, args).code == exit::OK
}
