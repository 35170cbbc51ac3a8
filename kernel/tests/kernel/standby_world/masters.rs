//! The turns of the leading master, as in `master/src/backup/timeline`, cut into steps between which anything can happen.
//!
//! Where the real master asks first, this one proposes anyway, so that the guards of the core decide.

use super::cluster::{Cluster, new_table};
use super::log::Version;
use super::target::{Checked, File, Target};
use ebla_kernel::backup::batch::BatchPlan;
use ebla_kernel::backup::round::{Coverage, DemotedLeader, Orders, Roster};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ServerId, TableId};
use ebla_kernel::meta::{
    Batch, Command, Reply, Round, RoundFile, SourceStep, Standby, StandbyStep, Table, TableImage, Tablet,
    Timeline,
};
use std::collections::{BTreeMap, BTreeSet};

/// The export of one round.
pub struct Export {
    /// As it was when the round was opened.
    timeline: Timeline,
    demoted_version: u64,
    coverage: Coverage,
    /// Orders on their way to a server.
    asked: BTreeMap<ServerId, Orders>,
    /// Answers on their way back, with the places that have failed.
    answers: Vec<(Orders, BTreeSet<usize>)>,
    files: Vec<RoundFile>,
    is_quiet: bool,
}

impl Cluster {
    pub fn change_source(&mut self, step: SourceStep) -> bool {
        self.propose(Command::ChangeSource { step: Box::new(step), time_ms: self.time_ms() }).is_some()
    }

    pub fn change_standby(&mut self, step: StandbyStep) -> Option<Reply> {
        self.propose(Command::ChangeStandby { step: Box::new(step), time_ms: self.time_ms() })
    }

    /// One step of a source.
    pub fn lead(&mut self, target: &mut Target) -> Checked {
        if let Some(export) = self.export.take() {
            self.export = self.continue_export(export, target);
        } else if let Some(round) = self.state.archive().unsent.clone().filter(|_| self.below(8) > 0) {
            target.put(&round)?;
            if self.below(4) > 0 {
                self.change_source(SourceStep::Stored { ts: round.ts });
            }
        } else if self.change_source(SourceStep::Open) {
            self.export = Some(self.plan_export());
        }
        Ok(())
    }

    fn plan_export(&mut self) -> Export {
        let (timeline, tables) = (self.state.archive().timeline.clone().unwrap(), self.state.round_tables());
        self.roster.take_if(|roster| !roster.is_current(&self.state, &tables));
        let roster = self.roster.get_or_insert_with(|| Roster::new(&self.state, tables));
        Export {
            is_quiet: timeline.demotion.is_some(),
            timeline,
            demoted_version: self.state.demoted_version(),
            coverage: roster.rest.clone(),
            asked: roster.orders.clone(),
            answers: Vec::new(),
            files: Vec::new(),
        }
    }

    fn continue_export(&mut self, mut export: Export, target: &mut Target) -> Option<Export> {
        if !export.asked.is_empty() {
            for (server, orders) in std::mem::take(&mut export.asked) {
                self.answer(&mut export, (server, orders), target)?;
            }
            return Some(export);
        }
        for (orders, failed) in export.answers.drain(..) {
            export.coverage.answered(&self.state, &orders, &failed);
        }
        if export.coverage.missing().is_some() {
            self.state.archive().timeline.as_ref().filter(|timeline| timeline.is_open)?;
            export.asked = export.coverage.plan(&self.state);
            return Some(export);
        }
        let Export { timeline, files, is_quiet, .. } = export;
        if !files.is_empty() || self.below(4) > 0 {
            self.change_source(SourceStep::Commit { ts: timeline.opened, files, is_quiet });
        }
        None
    }

    /// A server exports its orders. None if it lacks old versions, which ends the attempt.
    fn answer(
        &mut self,
        export: &mut Export,
        (server, orders): (ServerId, Orders),
        target: &mut Target,
    ) -> Option<()> {
        let (ts, mut file, mut failed) = (export.timeline.opened, File::new(), BTreeSet::new());
        self.issue(server, ts);
        for (place, order) in orders.list.iter().enumerate() {
            let led = self.state.tablet(order.tablet).filter(|tablet| tablet.epoch == order.epoch);
            let Some(tablet) = led.filter(|tablet| self.logs[&tablet.id].view().is_final(ts)) else {
                failed.insert(place);
                continue;
            };
            let (log, map) = (&self.logs[&tablet.id], &self.servers[&server].map);
            let leader = DemotedLeader {
                map_version: map.version(),
                refuses_writes: map.table(order.table).is_some() && self.writable(tablet).is_none(),
                has_prepare: log.prepare.is_some(),
                newest: log.stored().iter().map(|it| it.1).max().unwrap_or(Hlc::MIN),
            };
            export.is_quiet &= leader.is_quiet(export.demoted_version, ts);
            let since = (!export.timeline.is_full(order.table)).then_some(export.timeline.since);
            let Some(versions) = log.export(since, ts) else {
                self.change_source(SourceStep::Lose { tables: vec![order.table] });
                return None;
            };
            for version in versions.into_iter().filter(|it| order.range.contains(&[it.0])) {
                file.entry(order.table).or_default().insert(version);
            }
        }
        if !file.is_empty() {
            let (name, tables) = (target.files.len().to_string(), file.keys().copied().collect());
            let (stored_bytes, sha256, key_id, versions) = Default::default();
            export.files.push(RoundFile { name, stored_bytes, sha256, key_id, versions, tables });
            target.files.push(file);
        }
        export.answers.push((orders, failed));
        Some(())
    }

    /// One step of a standby.
    pub fn follow(&mut self, standby: Standby, target: &mut Target) -> Checked {
        let mut begun = standby.begun.iter().flat_map(|batch| batch.changes.values().flatten());
        // A damaged table stays until the batch that replaces it is published.
        let replaces_all = standby.begun.as_ref().is_some_and(|batch| batch.since.is_none());
        let needs_rebuild = self.state.damaged_mirror().is_some() && !replaces_all
            || begun.any(|(id, _)| self.state.table(*id).is_none_or(Table::is_damaged))
            || standby.applied == Hlc::MIN && standby.begun.is_none();
        if let Some(timeline) = standby.rejoins.clone() {
            if standby.timeline == self.line {
                target.lines[&self.line].check_complete("rejoin")?;
            }
            let schedule = standby.schedule.clone();
            self.change_standby(StandbyStep::Join { schedule, timeline, replicas: None, lost: None });
            target.count("rejoins");
        } else if needs_rebuild {
            self.rebuild(&standby.timeline, target);
        } else if let Some(batch) = &standby.begun {
            self.replay(batch, target);
        } else if standby.end.is_some() {
            self.switch(&standby, target);
        } else if self.begin(&standby, target).is_none() {
            target.count("missing rounds");
            self.rebuild(&standby.timeline, target);
        }
        Ok(())
    }

    fn switch(&mut self, standby: &Standby, target: &mut Target) {
        let child = target.lines.iter().find_map(|(id, line)| {
            let fork = line
                .fork
                .as_ref()
                .filter(|it| it.parent == standby.timeline && line.began == standby.applied)?;
            Some(StandbyStep::Switch { timeline: id.clone(), inherited: fork.inherited.clone()? })
        });
        if child.and_then(|step| self.change_standby(step)).is_some() {
            target.count("switches");
        }
    }

    fn create(&mut self, source: TableId, image: &TableImage) -> TableId {
        let step = StandbyStep::Create { source, table: new_table(), image: image.clone(), keys: None };
        let Some(Reply::Created(table, _)) = self.change_standby(step) else {
            panic!("no mirror of {source}")
        };
        table.id
    }

    /// Restores the last moment of a timeline under hidden names, in one step.
    fn rebuild(&mut self, timeline: &str, target: &Target) {
        let Some(last) = target.lines[timeline].rounds.last() else { return };
        self.change_standby(StandbyStep::Discard);
        let (mut restored, mut changes) = (target.restore(timeline, last.ts), BTreeMap::new());
        for (source, image) in restored.images {
            let id = self.create(source, &image);
            let tablet = self.state.tablet_at(id, &[]).unwrap().clone();
            self.log(&tablet).base = restored.versions.remove(&source).unwrap_or_default();
            changes.insert(source, Some((id, image)));
        }
        let batch = Batch { since: None, ts: last.ts, files: Vec::new(), changes, end: last.end };
        self.change_standby(StandbyStep::Begin(batch));
    }

    /// Begins a batch of the next rounds that it can read. None if they do not continue what it has.
    fn begin(&mut self, standby: &Standby, target: &Target) -> Option<()> {
        let line = &target.lines[&standby.timeline];
        let is_read = |round: &&Round| round.since >= standby.applied && !line.missing.contains(&round.since);
        let rounds: Vec<_> = line
            .rounds
            .iter()
            .skip_while(|it| !is_read(it))
            .take_while(is_read)
            .take(1 + self.below(3))
            .cloned()
            .collect();
        let (Some(first), Some(last)) = (rounds.first(), rounds.last()) else { return Some(()) };
        let (plan, mut changes) = (BatchPlan::new(&self.state, &rounds), BTreeMap::new());
        for (&source, &image) in &plan.images {
            let id = match (image, plan.kept_storage(source)) {
                (None, _) => None,
                (Some(_), Some(id)) => Some(id),
                (Some(image), None) if plan.is_full(source) => Some(self.create(source, image)),
                (Some(_), None) => return None,
            };
            changes.insert(source, id.zip(image.cloned()));
        }
        let mut batch =
            Batch { since: Some(first.since), ts: last.ts, files: Vec::new(), changes, end: last.end };
        batch.files = plan.files(&batch);
        self.change_standby(StandbyStep::Begin(batch)).map(drop)
    }

    /// Sends each leader the versions that it lacks. Publishes the batch when all are safe.
    fn replay(&mut self, batch: &Batch, target: &mut Target) {
        let mut is_safe = true;
        for tablet in self.state.tablets().cloned().collect::<Vec<Tablet>>() {
            let staged = batch.files.iter().flat_map(|staged| {
                let own = staged.tables.iter().filter(|(_, here)| *here == tablet.table);
                own.flat_map(|(source, _)| &target.file(&staged.file.name)[source])
            });
            let log = &self.logs[&tablet.id];
            let stored = log.stored();
            let lacked: Vec<Version> =
                staged.filter(|it| tablet.range.contains(&[it.0]) && !stored.contains(it)).copied().collect();
            is_safe &= lacked.is_empty() && log.tail().is_empty();
            if !lacked.is_empty() && tablet.leader.is_some() {
                self.sent.entry(tablet.table).or_default().push((batch.ts, lacked.clone()));
                self.deliver(&tablet, (batch.ts, lacked));
            }
        }
        if is_safe && self.change_standby(StandbyStep::Publish { ts: batch.ts }).is_some() {
            target.count("batches");
        }
    }
}
