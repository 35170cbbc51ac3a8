//! One test: a cluster, a subject of each kind, and the cells that have failed.

use crate::is_chosen;
use crate::kinds::Kind;
use crate::matrix::{Cell, Event, KINDS};
use crate::model::Model;
use crate::rig::Rig;
use crate::subject::Subject;
use anyhow::{Result, bail, ensure};
use ebla_sim::rng::Rng;
use std::collections::BTreeMap;
use std::time::Instant;
use std::{mem, thread};
use tokio::sync::Semaphore;

/// Two tests run at a time. Each has five servers and a busy client for every kind, so more would starve leases.
static TURNS: Semaphore = Semaphore::const_new(2);

/// The model of each table at one moment.
pub type Snapshot = BTreeMap<String, Model>;

pub struct World {
    pub rig: Rig,
    pub rng: Rng,
    subjects: Vec<Subject>,
    event: Event,
    /// The second event of a pair, until it happens.
    second: Option<Event>,
    failures: Vec<String>,
    started: Instant,
}

impl World {
    /// Runs columns of the matrix in turn, in one cluster. `second` forms a pair with the first one.
    pub fn test(events: &[Event], second: Option<Event>, seed: u64) -> Result<()> {
        let _turn = tokio::runtime::Builder::new_current_thread().build()?.block_on(TURNS.acquire())?;
        let event = events[0];
        let names: Vec<_> = events.iter().chain(&second).map(|event| event.name).collect();
        let (title, started) = (format!("{}-seed-{seed}", names.join("-")), Instant::now());
        println!("== {title}");
        let (rig, mut rng) = (Rig::start(&names)?, Rng::new(seed));
        let subjects = KINDS.iter().map(|&kind| subject(kind, &rig, rng.draw()));
        let subjects = subjects.filter(|subject| is_chosen("KINDS", &subject.table.name)).collect();
        let mut world = Self { rig, rng, subjects, event, second, failures: Vec::new(), started };
        if let Err(error) = world.run(events) {
            world.failures.push(format!("{}: {error:#}", world.event.name));
        }
        if !world.failures.is_empty() {
            let failures = world.failures.join("\n");
            let logs = world.rig.keep_logs(&title).map_err(|error| error.context(failures.clone()))?;
            bail!("{failures}\n\nthe logs are in {}", logs.display());
        }
        Ok(())
    }

    fn run(&mut self, events: &[Event]) -> Result<()> {
        self.each("create", |subject| subject.kind.create(&subject.table))?;
        self.each("write before the event", Subject::advance)?;
        for &event in events {
            self.rig.settle()?;
            self.event = event;
            (event.happen)(self)?;
            self.second_event()?;
            self.each("write after the event", Subject::advance)?;
            self.each("verify copies and feeds", Subject::verify)?;
        }
        Ok(())
    }

    /// Lets the second event of a pair happen now. If the first event does not call this, it follows that one.
    pub fn second_event(&mut self) -> Result<()> {
        if let Some(second) = self.second.take() {
            self.rig.settle()?;
            let first = mem::replace(&mut self.event, second);
            (second.happen)(self)?;
            self.event = first;
        }
        Ok(())
    }

    /// Takes a step with all subjects at once. Those that fail drop out of the test.
    pub fn each(&mut self, title: &str, step: impl Fn(&mut Subject) -> Result<()> + Sync) -> Result<()> {
        self.each_during(title, step, |_| Ok(()))
    }

    /// The same, while a fault strikes the cluster.
    pub fn each_during(
        &mut self,
        title: &str,
        step: impl Fn(&mut Subject) -> Result<()> + Sync,
        fault: impl FnOnce(&mut Rig) -> Result<()>,
    ) -> Result<()> {
        let (event, step) = (self.event, &step);
        println!("{:5.1} s  {}: {title}", self.started.elapsed().as_secs_f64(), event.name);
        thread::scope(|scope| {
            let start = |mut subject: Subject| {
                subject.cell = subject.kind.cell(event);
                scope.spawn(move || (step(&mut subject), subject))
            };
            let running: Vec<_> = self.subjects.drain(..).map(start).collect();
            let outcome = fault(&mut self.rig);
            for thread in running {
                match thread.join().expect("a step does not panic") {
                    (Ok(()), subject) => self.subjects.push(subject),
                    (Err(error), Subject { table, .. }) => {
                        println!("FAILED {table}: {error:#}");
                        self.failures.push(format!("{table} × {}: {title}", event.name));
                    }
                }
            }
            outcome
        })?;
        ensure!(!self.subjects.is_empty(), "no kind is left");
        Ok(())
    }

    pub fn snapshot(&self) -> Snapshot {
        self.subjects.iter().map(|subject| (subject.table.name.clone(), subject.model.clone())).collect()
    }
}

fn subject(kind: &'static dyn Kind, rig: &Rig, seed: u64) -> Subject {
    let table = rig.table(&kind.name());
    Subject { kind, cell: Cell::Holds, table, model: Model::default(), in_doubt: None, rng: Rng::new(seed) }
}
