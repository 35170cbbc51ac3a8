//! Drills: restores whose tables are compared with the cluster, and then dropped.
//!
//! ```text
//!   Start ── Create ── Restored* ── (rounds) ── (digests) ── Prove ──▶ done
//! ```
//!
//! - A drill is a restore job. Its *scratch tables* have system names and never open. Every end of the job drops them.
//! - From `Start` on, it holds the garbage floors of the tables that can still be read at its timestamp.
//! - A target has one drill at a time, and a record of its last proof and its last failure.

use super::backup::{RestoreJob, RestoreWish, undo_restore};
use super::backup_holds::BackupHold;
use super::drill_record::{Drill, DrillFailure, DrillRecord, Proof, Skip};
use super::job::{self, Job, JobEnd, JobKind, JobState, Origin, shortened};
use super::limits::{DRILL_FAILURE_SHOWN_MS, DRILL_RETRY_MS, DRILL_SLACK_MS, DRILL_TARGETS_MAX};
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::schedule::Schedule;
use super::spec::TableKind;
use super::state::State;
use super::totals::Totals;
use crate::hlc::Hlc;
use crate::ids::{JobId, TableId};
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeMap;

/// A step of the drills of a target.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum DrillStep {
    /// Sets the interval of the schedule's drills; 0 for none.
    Schedule(u64),
    /// Begins a drill. An operator's drill cancels that of the schedule.
    Start {
        /// It has the ids that the tables have in this cluster, and their names in the backup.
        wish: RestoreWish,
        /// Set for a restore to a moment.
        timeline: Option<String>,
        /// What is left out from the start.
        drill: Drill,
        /// Who wants it.
        origin: Origin,
    },
    /// A drill could not begin.
    Refuse {
        /// Why.
        error: String,
        /// As [`Drill::scope`].
        scope: Vec<String>,
    },
    /// All tables that were compared are equal.
    Prove {
        /// The drill.
        job: JobId,
        /// Their number and their rows.
        totals: Totals,
        /// The others.
        skipped: BTreeMap<String, Skip>,
    },
}

impl Job {
    /// Its records, if it is a drill.
    #[must_use]
    pub fn drill(&self) -> Option<(&RestoreJob, &Drill)> {
        let JobKind::Restore(restore) = &self.kind else { return None };
        Some((restore, restore.drill.as_ref()?))
    }
}

impl State {
    /// The interval of the drills of the schedule at `url`; 0 for none.
    #[must_use]
    pub fn drill_every_ms(&self, url: &str) -> u64 {
        self.archive.drills.get(url).filter(|_| self.schedules.contains_key(url)).map_or(0, |it| it.every_ms)
    }

    /// Whether a schedule is to begin a drill. It waits for its next backup if the last one cannot be compared.
    #[must_use]
    pub fn is_drill_due(&self, schedule: &Schedule, now_ms: u64) -> bool {
        let (Some(due_ms), Some((_, ts))) = (self.drill_due_ms(schedule), &schedule.past.last) else {
            return false;
        };
        if now_ms < due_ms || self.refuses_writes() || self.drill_at(&schedule.url).is_some() {
            return false;
        }
        let holds = self.backup_holds(now_ms);
        let mut tables = self.tables_for_backups().filter(|table| table.created_ms < ts.ms());
        self.is_continuous(schedule)
            || holds.iter().any(|hold| hold.ts == *ts)
            || tables.all(|table| self.keeps_versions(table.id, *ts, (now_ms, &holds)))
    }

    /// Whether the scheduled drills of a target have proven nothing for two intervals.
    #[must_use]
    pub fn is_drill_overdue(&self, schedule: &Schedule, now_ms: u64) -> bool {
        let Some(record) = self.archive.drills.get(&schedule.url).filter(|it| it.every_ms > 0) else {
            return false;
        };
        let proven_ms =
            record.proof.as_ref().filter(|it| it.drill.scope.is_empty()).map_or(0, |it| it.time_ms);
        let waits = schedule.every_ms >= schedule.full_every_ms && !self.is_continuous(schedule);
        let patience_ms = record.every_ms.saturating_mul(2).saturating_add(DRILL_SLACK_MS);
        let patience_ms = patience_ms.saturating_add(if waits { schedule.every_ms } else { 0 });
        !self.refuses_writes() && now_ms.saturating_sub(proven_ms.max(record.set_ms)) > patience_ms
    }

    /// The failure of a target's drills. One that no schedule will repeat expires.
    #[must_use]
    pub fn drill_failure(&self, url: &str, now_ms: u64) -> Option<&DrillFailure> {
        let is_repeated = self.drill_every_ms(url) > 0 && !self.refuses_writes();
        let failure = self.archive.drills.get(url)?.failure.as_ref();
        failure.filter(|it| is_repeated || now_ms.saturating_sub(it.time_ms) < DRILL_FAILURE_SHOWN_MS)
    }

    /// Why a table cannot be compared with its backup at `ts`, whatever garbage collection has done.
    #[must_use]
    pub fn why_not_compared(&self, id: TableId, ts: Hlc) -> Option<Skip> {
        let Some(table) = self.table(id) else { return Some(Skip::Purged) };
        if table.spec.kind == TableKind::Memory {
            return Some(Skip::InMemory);
        }
        (!self.continues_history(table, ts)).then_some(Skip::LostWrites)
    }

    /// The holds of the running drills, and of the backups for which a drill has waited.
    pub(super) fn holds_of_drills(&self) -> impl Iterator<Item = BackupHold> {
        let running = self.jobs_running().filter_map(Job::drill).map(|(restore, drill)| {
            let compared = restore.wish.tables.iter().filter(|(_, name)| !drill.skipped.contains_key(name));
            let tables = compared.map(|(id, _)| *id).chain(restore.tables.iter().copied());
            BackupHold { ts: restore.wish.ts, tables: Some(tables.collect()), read_ts: None }
        });
        let awaited = self.schedules().filter(|_| !self.refuses_writes()).filter_map(|schedule| {
            let (_, ts) = schedule.past.last.as_ref()?;
            (self.drill_due_ms(schedule)? <= ts.ms()).then(|| self.hold_of(schedule, *ts))
        });
        running.chain(awaited)
    }

    fn drill_due_ms(&self, schedule: &Schedule) -> Option<u64> {
        let record = self.archive.drills.get(&schedule.url).filter(|it| it.every_ms > 0)?;
        let pause_ms =
            if record.failure.is_some() { record.every_ms.min(DRILL_RETRY_MS) } else { record.every_ms };
        Some(if record.started_ms == 0 {
            record.set_ms
        } else {
            record.started_ms.saturating_add(pause_ms).max(record.set_ms)
        })
    }

    fn is_continuous(&self, schedule: &Schedule) -> bool {
        self.archive.timeline.as_ref().is_some_and(|timeline| timeline.url == schedule.url)
    }

    fn keeps_versions(&self, id: TableId, ts: Hlc, (now_ms, holds): (u64, &[BackupHold])) -> bool {
        let holds_it =
            |hold: &BackupHold| hold.ts <= ts && hold.tables.as_ref().is_none_or(|it| it.contains(&id));
        self.table(id).is_some_and(|table| now_ms.saturating_sub(table.spec.retention_ms) < ts.ms())
            || holds.iter().any(holds_it)
    }

    fn drill_at(&self, url: &str) -> Option<&Job> {
        self.jobs_running().find(|job| job.drill().is_some_and(|(restore, _)| restore.wish.url == url))
    }

    /// The record of a target. A new one may replace the oldest that has no schedule.
    fn drill_record(&mut self, url: &str) -> &mut DrillRecord {
        let drills = &mut self.archive.drills;
        if drills.len() >= DRILL_TARGETS_MAX && !drills.contains_key(url) {
            let unscheduled = drills.iter().filter(|(url, _)| !self.schedules.contains_key(*url));
            if let Some(oldest) = unscheduled.min_by_key(|(_, it)| it.started_ms).map(|(url, _)| url.clone())
            {
                drills.remove(&oldest);
            }
        }
        drills.entry(url.to_owned()).or_default()
    }

    /// Records the result of a job that has ended, if it is a drill.
    pub(super) fn note_drill(&mut self, job: &Job) {
        let Some((restore, drill)) = job.drill() else { return };
        let (record, time_ms) = (self.drill_record(&restore.wish.url), job.ended_ms);
        match job.state {
            JobState::Done => {
                let is_whole = drill.scope.is_empty();
                record.failure.take_if(|failure| is_whole || failure.scope == drill.scope);
                if is_whole || record.proof.as_ref().is_none_or(|proof| !proof.drill.scope.is_empty()) {
                    let (ts, totals, drill) = (restore.wish.ts, restore.totals, drill.clone());
                    record.proof = Some(Proof { job: job.id, time_ms, ts, totals, drill });
                }
            }
            JobState::Failed => {
                let (error, scope) = (job.error.clone().unwrap_or_default(), drill.scope.clone());
                record.fail(DrillFailure { time_ms, error, scope });
            }
            JobState::Running | JobState::Cancelled => {}
        }
    }

    /// Which jobs are drills: their records do not say it when they are stored.
    pub(super) fn drills_in_jobs(&self) -> BTreeMap<JobId, &Drill> {
        self.jobs().chain(self.backup_attempts()).filter_map(|job| Some((job.id, job.drill()?.1))).collect()
    }

    /// Tells the records of jobs which are drills, after decoding.
    pub(super) fn set_drills_in_jobs(&mut self, drills: &BTreeMap<JobId, Drill>) {
        for job in self.jobs.values_mut().chain(self.attempts.values_mut()) {
            if let JobKind::Restore(restore) = &mut job.kind {
                restore.drill = drills.get(&job.id).cloned();
            }
        }
    }
}

/// Takes the drills of the target at `url` a step further.
pub(super) fn step(
    state: &mut State,
    (url, step): (&str, DrillStep),
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    if state.refuses_writes() {
        return Err(Rejection::Standby);
    }
    super::backup::check_texts(&[url])?;
    let reply = match step {
        DrillStep::Schedule(every_ms) => {
            let record = state.drill_record(url);
            (record.every_ms, record.set_ms) = (every_ms, time_ms);
            Reply::Done
        }
        DrillStep::Start { wish, timeline, drill, origin } => {
            let job = start(state, (wish, drill), origin, time_ms, changes)?;
            state.archive.restores.extend(timeline.map(|timeline| (job.id, timeline)));
            Reply::Job(Box::new(job))
        }
        DrillStep::Refuse { error, scope } => {
            let record = state.drill_record(url);
            if scope.is_empty() {
                record.started_ms = time_ms;
            }
            record.fail(DrillFailure { time_ms, error: shortened(error), scope });
            Reply::Done
        }
        DrillStep::Prove { job, totals, skipped } => {
            let mut proven = state.job(job).cloned().ok_or(Rejection::NoJob(job))?;
            let is_running = proven.is_running();
            let JobKind::Restore(restore @ RestoreJob { drill: Some(_), .. }) = &mut proven.kind else {
                return Err(Rejection::StaleAttempt(Box::new(proven)));
            };
            if !is_running {
                return Err(Rejection::JobEnded(Box::new(proven)));
            }
            restore.totals = totals;
            restore.drill.get_or_insert_default().skipped = skipped;
            undo_restore(state, restore, changes);
            super::backup::finish(state, proven, time_ms, changes)?
        }
    };
    // The holds may have changed.
    changes.schedules = true;
    Ok(reply)
}

fn start(
    state: &mut State,
    (wish, mut drill): (RestoreWish, Drill),
    origin: Origin,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Job, Rejection> {
    wish.check()?;
    let holds = state.backup_holds(time_ms);
    match state.drill_at(&wish.url).cloned() {
        Some(job) if origin == Origin::Operator && job.origin == Origin::Automatic => {
            job::end(state, job.id, None, JobEnd::Cancelled, time_ms, changes)?;
        }
        Some(job) => return Err(Rejection::JobRuns(Box::new(job))),
        None => job::check_capacity(state)?,
    }
    for (id, name) in &wish.tables {
        let is_collected = !state.keeps_versions(*id, wish.ts, (time_ms, &holds));
        let skip = state.why_not_compared(*id, wish.ts).or(is_collected.then_some(Skip::PastRetention));
        drill.skipped.extend(skip.map(|skip| (name.clone(), skip)));
    }
    if drill.scope.is_empty() {
        state.drill_record(&wish.url).started_ms = time_ms;
    }
    let totals = Totals { tables: wish.tables.len() as u64, ..Totals::default() };
    let restore = RestoreJob { wish, tables: Vec::new(), totals, drill: Some(drill) };
    Ok(job::register(state, JobKind::Restore(restore), origin, time_ms, changes))
}

/// Cancels all drills. A cluster that refuses writes has none.
pub(super) fn cancel_all(state: &mut State, changes: &mut Changes) {
    let drills: Vec<JobId> =
        state.jobs_running().filter(|job| job.drill().is_some()).map(|job| job.id).collect();
    for id in drills {
        // A restore can be ended for as long as it runs.
        let _ = job::end(state, id, None, JobEnd::Cancelled, 0, changes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::ServerId;
    use crate::limits::RETENTION_MS_DEFAULT;
    use crate::meta::{
        ClusterId, ClusterVersion, Command, NewTable, NewTablet, RegisterServer, RestoreStep, SchedulePast,
        TableSpec, apply, decode_snapshot, encode_snapshot,
    };
    use crate::range::KeyRange;

    const URL: &str = "file:///b";
    const TABLE: TableId = TableId(1);
    const TS: Hlc = Hlc(1_000 << 16);

    fn run(state: &mut State, command: Command) -> Reply {
        let reply = apply(state, state.applied + 1, command).0;
        assert_eq!(decode_snapshot(&encode_snapshot(state)).as_ref(), Ok(&*state));
        reply
    }

    fn change(state: &mut State, step: DrillStep, time_ms: u64) -> Reply {
        run(state, Command::ChangeDrill { url: URL.to_owned(), step: Box::new(step), time_ms })
    }

    fn tablets() -> Vec<NewTablet> {
        vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }]
    }

    fn cluster() -> State {
        let mut state = State::default();
        run(&mut state, Command::InitCluster { cluster_id: ClusterId(1), masters: BTreeMap::new() });
        run(&mut state, Command::Finalize { version: ClusterVersion::SIXTH });
        run(&mut state, Command::RegisterServer(RegisterServer::first(1, "a:1")));
        run(&mut state, Command::create_table(("t".to_owned(), 1), TableSpec::default(), tablets(), None));
        state
    }

    /// Starts a drill, and creates its table.
    fn begin(state: &mut State, scope: &[&str], origin: Origin, time_ms: u64) -> Job {
        let (backup, url, by) = ("b".to_owned(), URL.to_owned(), "me".to_owned());
        let tables = vec![(TABLE, "t".to_owned())];
        let wish = RestoreWish { backup, url, ts: TS, tables, replicas: None, rate_bytes: 0, by };
        let drill = Drill { scope: scope.iter().map(|&name| name.to_owned()).collect(), ..Drill::default() };
        let reply = change(state, DrillStep::Start { wish, timeline: None, drill, origin }, time_ms);
        let Reply::Job(job) = reply else { panic!("{reply:?}") };
        let step =
            RestoreStep::Create { tables: vec![NewTable { spec: TableSpec::default(), tablets: tablets() }] };
        run(state, Command::ChangeRestore { job: job.id, attempt: job.attempt, step });
        assert_eq!((state.tables().count(), state.tables_for_backups().count()), (2, 1));
        *job
    }

    fn prove(state: &mut State, job: &Job, time_ms: u64) {
        change(
            state,
            DrillStep::Prove { job: job.id, totals: Totals::default(), skipped: BTreeMap::new() },
            time_ms,
        );
    }

    #[test]
    fn every_end_drops_the_scratch_tables_and_the_hold() {
        let mut state = cluster();
        let scheduled = begin(&mut state, &[], Origin::Automatic, 2_000);
        assert_eq!(state.backup_holds(2_000)[0].tables, Some(vec![TABLE, TableId(2)]));
        let failing = begin(&mut state, &[], Origin::Operator, 2_001);
        assert_eq!(state.job(scheduled.id).unwrap().state, JobState::Cancelled);
        let end = JobEnd::Failed { error: "damaged".to_owned() };
        run(&mut state, Command::EndJob { job: failing.id, attempt: None, end, time_ms: 2_002 });
        // One table does not make up for all.
        for (scope, has_failure) in [(&["t"][..], true), (&[], false), (&["t"], false)] {
            let job = begin(&mut state, scope, Origin::Operator, 2_003);
            prove(&mut state, &job, 2_004);
            assert_eq!(state.drill_failure(URL, 2_004).is_some(), has_failure);
            assert_eq!((state.tables().count(), state.safe_ts(2_004)), (1, None));
        }
        assert!(state.archive.drills[URL].proof.as_ref().unwrap().drill.scope.is_empty());
    }

    #[test]
    fn a_schedule_of_full_backups_drills_the_next_one_and_holds_it() {
        let (mut state, late_ms) = (cluster(), TS.ms() + 2 * RETENTION_MS_DEFAULT);
        let mut schedule = Schedule {
            url: URL.to_owned(),
            every_ms: late_ms,
            full_every_ms: late_ms,
            keep: 1,
            tables: Vec::new(),
            rate_bytes: 0,
            key_id: String::new(),
            by: String::new(),
            past: SchedulePast { last: Some(("b".to_owned(), TS)), ..SchedulePast::default() },
        };
        state.schedules.insert(URL.to_owned(), schedule.clone());
        change(&mut state, DrillStep::Schedule(5_000), 2_000);
        assert!(state.is_drill_due(&schedule, 2_000) && !state.is_drill_due(&schedule, late_ms));
        assert!(
            !state.is_drill_overdue(&schedule, late_ms) && state.is_drill_overdue(&schedule, 2 * late_ms)
        );
        let job = begin(&mut state, &["t"], Origin::Operator, late_ms);
        assert_eq!(job.drill().unwrap().1.skipped["t"], Skip::PastRetention);
        prove(&mut state, &job, late_ms);
        schedule.past.last = Some(("c".to_owned(), Hlc::new(3_000, 0)));
        state.schedules.insert(URL.to_owned(), schedule.clone());
        assert!(state.is_drill_due(&schedule, late_ms));
        assert_eq!(state.safe_ts(late_ms), Some(Hlc::new(3_000, 0)));
    }
}
