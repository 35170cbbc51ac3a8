//! Holders are paused, killed and given wrong clocks, while rows change, expire and are lost. Whenever a reader may
//! look, each sink must equal what the table's rows give at its checkpoint.

use super::world::{Link, SOURCE, World, give_way};
use crate::bug::{Bug, SEEDED};
use crate::cluster::{self, Cluster as _, delete, set};
use crate::holder::advance;
use crate::pure::{Chore, chores, is_wanted, later};
use crate::*;
use bytes::Bytes;
use ebla_client::{Hlc, v1};
use ebla_kernel::definition::{Definition, HOLD, TABLE};
use ebla_kernel::meta::FEEDS_TABLE;
use ebla_kernel::range::KeyRange;
use ebla_keys::Key;
use ebla_proto::definition::{definitions, to_wire};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const TARGET: &str = "target";
const RETENTION_MS: u64 = 10_000;
const UNBOUNDED: (Hlc, Hlc) = (Hlc::MIN, Hlc::MAX);

type Verdict = std::result::Result<(), String>;

pub fn feed(sink: Kind) -> Feed {
    let spec = Some(v1::TableSpec { retention_ms: RETENTION_MS, ..Default::default() });
    let table = Arc::new(v1::Table { id: 1, name: SOURCE.to_owned(), spec, ..Default::default() });
    let mut spec = Spec::new(sink, &(), Vec::new());
    spec.id = 7;
    Feed { table, spec, key: "f".to_owned(), version: 1 }
}

/// A value is a group and a number. The number 0 cannot be converted.
fn derive<T>(convert: impl Fn(&v1::Row) -> T + Send + Sync + 'static) -> Derive<T> {
    Box::new(move |rows| {
        rows.iter()
            .map(|row| if row.value[1] == 0 { Err("zero".to_owned()) } else { Ok(Some(convert(row))) })
            .collect()
    })
}

struct Simulation {
    world: Arc<Mutex<World>>,
    random: SmallRng,
    feed: Feed,
    key: Option<Key>,
    /// Each with the time until which it is paused.
    holders: Vec<(Hlc, BoxFuture<'static, Result<()>>)>,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let world = Arc::new(Mutex::new(World::new(SmallRng::from_rng(&mut random))));
        let (sink, key) =
            ([Kind::Index, Kind::View, Kind::Migration][seed as usize % 3], Key::parse(&"7".repeat(64)));
        let mut feed = feed(sink);
        if seed % 7 == 6 {
            Arc::make_mut(&mut feed.table).spec.as_mut().unwrap().set_policy(v1::Policy::Degraded);
        }
        Self { world, random, feed, key: key.filter(|_| seed % 5 == 4), holders: Vec::new() }
    }

    fn now(&self) -> Hlc {
        lock(&self.world).now
    }

    fn parts(&self) -> Vec<Part> {
        let rows = lock(&self.world).rows(FEEDS_TABLE, &KeyRange::all(), Hlc::MAX);
        rows.iter().map(|row| Part::decode(&row.value, Hlc(row.ts)).unwrap()).collect()
    }

    fn layout(&self, part: &Part) -> Arc<Layout> {
        Arc::new(Layout::new(part.id, self.key.clone()).unwrap())
    }

    fn sink(&self, part: &Part) -> Box<dyn Sink> {
        let (layout, keys) = (self.layout(part), self.layout(part));
        let contribution = |row: &v1::Row| Group {
            values: vec![vec![row.value[0]]],
            rows: 0,
            sums: vec![row.value[1].into()],
            minimums: vec![Some(vec![row.value[1]])],
        };
        match self.feed.spec.sink {
            Kind::Index => Box::new(Mapped::index(
                &layout,
                derive(move |row| (keys.entry(&[row.value.to_vec()], &row.key), row.key.clone())),
            )),
            Kind::View => Box::new(Grouped::new(layout, derive(contribution))),
            _ => Box::new(Mapped::copy(
                &layout,
                TARGET.to_owned(),
                derive(|row| (row.key.clone(), row.value.clone())),
            )),
        }
    }

    fn write_row(&mut self) {
        let key = Bytes::from(vec![self.random.random_range(0..8)]);
        let value = vec![self.random.random_range(0..2), self.random.random_range(0..6)].into();
        let op = match self.random.random_range(0..5) {
            0 => delete(key),
            1 => set(key, value, self.now().ms() + self.random.random_range(1..8_000)),
            _ => set(key, value, 0),
        };
        lock(&self.world).write((SOURCE.to_owned(), vec![op], UNBOUNDED)).unwrap();
    }

    /// Starts a holder for each part that looks free on its clock. It ends after some steps.
    fn claim(&mut self, skew_ms: i64) {
        let (link, parts) = (Arc::new(Link { world: Arc::clone(&self.world), skew_ms }), self.parts());
        for part in parts
            .iter()
            .filter(|part| part.claim_ends < link.now() && is_wanted(&self.feed, &parts, part.id.generation))
        {
            let (sink, taking) = (
                self.sink(part),
                Claim::take(Arc::clone(&link) as _, self.feed.clone(), part.clone(), "worker"),
            );
            let hold = async move {
                let claim = taking.await?;
                let renew = async {
                    loop {
                        give_way().await;
                        claim.renew().await?;
                    }
                };
                let steps = async {
                    for step in (0..10).take_while(|_| !claim.part().is_broken) {
                        let progress = claim.part().progress;
                        let heartbeat_ms = crate::limits::HEARTBEAT_MS << (step / 4);
                        claim.rest(heartbeat_ms);
                        let heartbeat = (step % 3 == 2 && progress.is_live)
                            .then(|| progress.next_heartbeat(heartbeat_ms));
                        advance(&claim, &*sink, heartbeat).await?;
                    }
                    Ok(())
                };
                let ended: Result<()> =
                    tokio::select! { biased; ended = steps => ended, ended = renew => ended };
                claim.release(ended.err().as_ref()).await
            };
            self.holders.push((Hlc::MIN, hold.boxed()));
        }
    }

    /// Does the chores, and then collects garbage.
    fn keep_up(&mut self) -> Verdict {
        let sink = v1::Table {
            name: PartId::first_of(&self.feed).sink_table(),
            spec: self.feed.table.spec,
            ..Default::default()
        };
        let tables = [(*self.feed.table).clone(), sink]
            .map(|table| v1::TableSummary { table: Some(table), ..Default::default() });
        let (feeds, parts, now) = ([self.feed.clone()], self.parts(), self.now());
        let mut world = lock(&self.world);
        for chore in chores(&tables, &feeds, &parts, now) {
            let mut ops = Vec::new();
            match chore {
                Chore::Hold(_, hold) => {
                    Arc::make_mut(&mut self.feed.table).definitions = hold
                        .iter()
                        .map(|hold| to_wire(&Definition::new(TABLE, HOLD, encode(hold))))
                        .collect();
                }
                Chore::Create(feed) => {
                    let cuts =
                        if feed.spec.sink == Kind::View { vec![] } else { vec![Bytes::from_static(&[4])] };
                    ops.extend(
                        Part::all_new(feed, KeyRange::cut_at(&cuts).unwrap(), now).iter().map(cluster::store),
                    );
                }
                Chore::Rebuild(_) | Chore::Upgrade(_) => self.feed.spec.rebuild(),
                Chore::Remove(parts) => ops.extend(parts.iter().map(cluster::remove)),
                Chore::DropTable(_) | Chore::Reconfigure(_) | Chore::Change(_) => {}
            }
            world.write((FEEDS_TABLE.to_owned(), ops, UNBOUNDED)).unwrap();
        }
        let (before, kept) = (world.floor, Hlc::new(now.ms() - RETENTION_MS, 0));
        world.floor =
            before.max(definitions(&self.feed.table).hold(now).map_or(kept, |hold| hold.at.min(kept)));
        let is_passed = |part: &Part| {
            let mut reads = part.progress.step.iter().map(|step| step.upto).chain([part.progress.checkpoint]);
            !part.is_broken && reads.any(|at| at > Hlc::MIN && (before..world.floor).contains(&at))
        };
        if parts.iter().any(is_passed) { Err("f5: versions were collected".to_owned()) } else { Ok(()) }
    }

    fn pass(&mut self, ms: u64) {
        let now = later(self.now(), ms);
        lock(&self.world).now = now;
        self.holders.retain_mut(|(paused, holder)| {
            *paused > now || self.random.random_bool(0.2) || holder.now_or_never().is_none()
        });
    }

    fn disturb(&mut self) {
        let (holder, now) = (self.random.random_range(0..self.holders.len().max(1)), self.now());
        match self.random.random_range(0..1_000) {
            0..200 => self.write_row(),
            200..230 => {
                let mut world = lock(&self.world);
                world.delayed.pop().map(|write| world.write(write));
            }
            230..240 if holder < self.holders.len() => {
                self.holders[holder].0 = later(now, self.random.random_range(0..15_000))
            }
            240..244 if holder < self.holders.len() => drop(self.holders.remove(holder)),
            244..246 => self.pass(70_000),
            246 => lock(&self.world).lose(3_000),
            247 => self.feed.spec.rebuild(),
            _ => {}
        }
    }

    /// Compares a part with the table, without the code of its sink.
    fn check_part(&self, part: &Part) -> Verdict {
        let (world, layout) = (lock(&self.world), self.layout(part));
        let (checkpoint, at) = (part.progress.checkpoint, part.exact_at(world.now));
        let mut rows = world.rows(SOURCE, &part.range, checkpoint);
        rows.retain(|row| row.value[1] > 0);
        let hidden = world.rows(&layout.table, &layout.range(&[], &KeyRange::all()), at);
        let (wanted, found): (BTreeMap<_, _>, BTreeMap<_, _>) = match self.feed.spec.sink {
            Kind::View => {
                let totals = |row: &v1::Row| {
                    let numbers = rows
                        .iter()
                        .filter(|other| other.value[0] == row.value[0])
                        .map(|other| other.value[1]);
                    (
                        row.value.slice(..1),
                        vec![numbers.clone().count() as u8, numbers.clone().sum(), numbers.min().unwrap()]
                            .into(),
                    )
                };
                let stored = |row: v1::Row| {
                    let group: Group = layout.open(&row.key, row.value).unwrap();
                    (
                        group.values.concat().into(),
                        [
                            vec![group.rows as u8, group.sums[0] as u8],
                            group.minimums[0].clone().unwrap_or_default(),
                        ]
                        .concat()
                        .into(),
                    )
                };
                (rows.iter().map(totals).collect(), hidden.into_iter().map(stored).collect())
            }
            Kind::Index => {
                let counts = |entry: &v1::Row| {
                    part.range.contains(&entry.value)
                        && !(1..=checkpoint.ms() + limits::ENTRY_GRACE_MS).contains(&entry.expires_ms)
                };
                let entry = |row: v1::Row| (layout.entry(&[row.value.to_vec()], &row.key), row.key);
                (
                    rows.into_iter().map(entry).collect(),
                    hidden.into_iter().filter(counts).map(|row| (row.key, row.value)).collect(),
                )
            }
            _ => {
                rows.retain(|row| !(1..=at.ms()).contains(&row.expires_ms));
                [rows, world.rows(TARGET, &part.range, at)]
                    .map(|rows| rows.into_iter().map(|row| (row.key, row.value)).collect())
                    .into()
            }
        };
        if wanted == found { Ok(()) } else { Err(format!("{} has {found:?}, not {wanted:?}", part.id)) }
    }

    fn check(&self) -> Verdict {
        let (parts, lost_at) =
            (self.parts(), lock(&self.world).lost.last().map_or(Hlc::MIN, |lost| lost.end));
        // A feed learns of a loss in its next step.
        let Some(serving) =
            Generation::serving(&self.feed, &parts).filter(|serving| serving.has_reached(lost_at))
        else {
            return Ok(());
        };
        if serving.copies().iter().any(|part| serving.has_reached(part.progress.checkpoint.next())) {
            return Err("f9: a wait is confirmed too early".to_owned());
        }
        serving.copies().iter().try_for_each(|part| self.check_part(part))
    }

    fn run(&mut self) -> Verdict {
        (0..10).for_each(|_| self.write_row());
        for round in 0..1_500 {
            if round % 10 == 0 {
                let skew_ms = self.random.random_range(-3_000..3_000);
                self.keep_up()?;
                self.check()?;
                self.claim(skew_ms);
            }
            self.disturb();
            self.pass(50);
        }
        lock(&self.world).faults = 0.0;
        let healed = self.now();
        for _ in 0..500 {
            self.keep_up()?;
            self.claim(0);
            (0..10).for_each(|_| self.pass(20));
            if Generation::newest(&self.feed, &self.parts()).is_some_and(|newest| newest.has_reached(healed))
            {
                return self.check();
            }
        }
        Err("the feed has not caught up".to_owned())
    }

    /// The differences that the sinks themselves find, and their skipped rows.
    fn verify(&self) -> (u64, u64) {
        let (link, parts) = (Arc::new(Link { world: Arc::clone(&self.world), skew_ms: 0 }), self.parts());
        let verify = async |part: &Part| {
            let (claim, sink) = (
                Claim::take(Arc::clone(&link) as _, self.feed.clone(), part.clone(), "worker").await?,
                self.sink(part),
            );
            let now = self.now();
            while claim.part().progress.checkpoint < now {
                advance(&claim, &*sink, None).await?;
            }
            Result::Ok((sink.verify(&claim).await?.differences, claim.part().skipped.count))
        };
        let found = Generation::newest(&self.feed, &parts)
            .unwrap()
            .copies()
            .iter()
            .map(|part| futures::executor::block_on(verify(part)).unwrap());
        found.fold((0, 0), |sum, more| (sum.0 + more.0, sum.1 + more.1))
    }
}

#[test]
fn every_sink_equals_its_table_under_faults() {
    for seed in
        0..std::env::var("FEED_SEEDS").map_or(ebla_tiers::size(21, 60), |seeds| seeds.parse().unwrap())
    {
        assert_eq!(Simulation::new(seed).run(), Ok(()), "seed {seed}");
    }
}

#[test]
fn every_sink_counts_skipped_rows_and_finds_its_own_damage() {
    for seed in 0..6 {
        let mut simulation = Simulation::new(seed);
        simulation.run().unwrap();
        let rows = (0..8).map(|key| set(vec![key].into(), vec![key % 2, key / 3].into(), 0)).collect();
        lock(&simulation.world).write((SOURCE.to_owned(), rows, UNBOUNDED)).unwrap();
        assert_eq!(simulation.verify(), (0, 3), "seed {seed}");

        let table = if simulation.feed.spec.sink == Kind::Migration {
            TARGET.to_owned()
        } else {
            PartId::first_of(&simulation.feed).sink_table()
        };
        let first = lock(&simulation.world).rows(&table, &KeyRange::all(), Hlc::MAX).remove(0);
        let moved = vec![set([&first.key[..], b"x"].concat().into(), first.value, 0), delete(first.key)];
        lock(&simulation.world).write((table, moved, UNBOUNDED)).unwrap();
        assert_eq!(simulation.verify(), (2, 3), "seed {seed}");
    }
}

#[test]
fn a_feed_whose_progress_goes_back_is_rebuilt() {
    for seed in 0..12 {
        let mut simulation = Simulation::new(seed);
        lock(&simulation.world).faults = 0.0;
        let write_and_follow = |simulation: &mut Simulation, number: u8| {
            let rows = (0..8).map(|key| set(vec![key].into(), vec![key % 2, number].into(), 0)).collect();
            let written = lock(&simulation.world).write((SOURCE.to_owned(), rows, UNBOUNDED)).unwrap();
            let mut history = Vec::new();
            while !Generation::newest(&simulation.feed, &simulation.parts())
                .is_some_and(|newest| newest.has_reached(written))
            {
                assert!(history.len() < 10_000, "seed {seed}");
                simulation.keep_up().unwrap();
                simulation.claim(0);
                simulation.pass(20);
                history.push(simulation.parts().into_iter().next());
            }
            history
        };
        write_and_follow(&mut simulation, 1);
        let is_within_step = seed % 2 == 0;
        let history = write_and_follow(&mut simulation, 2);
        let old =
            history.iter().flatten().find(|part| part.progress.step.is_some() == is_within_step).unwrap();
        write_and_follow(&mut simulation, 3);
        assert_eq!(simulation.feed.spec.generation, 1, "seed {seed}");

        let back = vec![set(old.id.to_string().into(), old.encode(), 0)];
        lock(&simulation.world).write((FEEDS_TABLE.to_owned(), back, UNBOUNDED)).unwrap();
        write_and_follow(&mut simulation, 4);
        assert_eq!((simulation.check(), simulation.feed.spec.generation), (Ok(()), 2), "seed {seed}");
    }
}

#[test]
fn every_seeded_bug_is_found() {
    use Bug::*;
    let bugs = [
        CheckpointBeforeSink,
        ClaimUnbounded,
        UnknownOvertaken,
        StepUnrecorded,
        StepAddedTwice,
        SnapshotBeforeHold,
        ExpiredSubtracted,
        ExpiredCounted,
        ReadWithinStep,
        BreakIgnored,
        PartLeftOut,
    ];
    for bug in bugs {
        SEEDED.set(Some(bug));
        assert!((0..60).any(|seed| Simulation::new(seed).run().is_err()), "{bug:?}");
    }
}
