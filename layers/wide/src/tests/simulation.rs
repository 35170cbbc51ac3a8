//! Random edits, scans, watches, splits, changes of families and walks for garbage, on the dialect and on the model.

use super::model::Model;
use super::model::encoded;
use super::watcher::Watcher;
use super::world::World;
use crate::bug::{Bug, SEEDED};
use crate::cells::Cells;
use crate::client::cursor::Cursor;
use crate::head::Head;
use crate::key::HeadKey;
use crate::limits::Sizes;
use crate::page::LONG_ROW;
use crate::request::{Request, Tablet};
use crate::{Aggregate, Families, Filter, Modify, Mutation, ReadRows, Row, Time};
use bytes::Bytes;
use ebla_kernel::edit::TableDialect as _;
use ebla_kernel::range::KeyRange;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::VecDeque;

const SEEDS: u64 = 60;
const STEPS: usize = 150;

/// They serve as row keys and as qualifiers.
const NAMES: [&[u8]; 6] = [b"a", b"a\0", b"a\0\x01", b"ab", b"b", b"\xff"];
const FAMILIES: [&str; 3] = ["f", "g", "h"];
const RULES: [&str; 6] = [
    "all",
    "versions=1",
    "versions=2",
    "age=6ms",
    "versions=3 or age=9ms",
    "versions=1 and age=4ms or versions=4",
];

pub struct Simulation {
    random: StdRng,
    pub world: World,
    model: Model,
    watcher: Watcher,
    tokens: Vec<(Bytes, Bytes)>,
    /// What a server knew before the last family was created.
    earlier: Families,
}

impl Simulation {
    pub fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let (page_bytes, page_work) = (random.random_range(1..300), random.random_range(1..200));
        let packed_bytes = *[64, 200, 4_000].choose(&mut random).unwrap();
        let sizes =
            Sizes { packed_bytes, whole_packed_bytes: 2 * packed_bytes, page_bytes, page_work, tidy_rows: 5 };
        let (world, model) =
            (World::new(Families::default(), sizes, seed), Model { now_us: 10_000, ..Model::default() });
        let mut simulation = Self {
            random,
            world,
            model,
            watcher: Watcher::default(),
            tokens: Vec::new(),
            earlier: Families::default(),
        };
        simulation.create("sum", Some(Aggregate::Sum));
        for family in FAMILIES {
            simulation.create(family, None);
        }
        simulation
    }

    fn create(&mut self, name: &str, aggregate: Option<Aggregate>) {
        let rule = self.pick(&RULES).parse().unwrap();
        self.earlier = self.world.families.clone();
        self.world.families.create(name, rule, aggregate).unwrap();
        self.model.families.push(self.world.families.get(name).cloned());
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        *all.choose(&mut self.random).unwrap()
    }

    fn name(&mut self) -> Bytes {
        self.pick(&NAMES).into()
    }

    /// Most writes go to two rows, so that these grow.
    fn row(&mut self) -> Bytes {
        if self.random.random() { self.name() } else { self.pick(&NAMES[..2]).into() }
    }

    fn time_us(&mut self) -> i64 {
        self.model.now_us + 1_000 * self.random.random_range(-9..3)
    }

    fn mutation(&mut self) -> Mutation {
        let (family, qualifier) = (
            self.pick(&FAMILIES).to_owned(),
            self.pick(&[NAMES[0], NAMES[0], NAMES[1], NAMES[3], b""]).into(),
        );
        let (time_us, value) =
            (self.time_us(), self.pick(&[&b"1"[..], b"2", b"3", b"", b"a long value"]).into());
        match self.random.random_range(0..100) {
            0 => Mutation::DeleteRow,
            1..3 => Mutation::DeleteFamily(family),
            3..6 => Mutation::delete(family, qualifier),
            6..18 => Mutation::DeleteColumn {
                family,
                qualifier,
                from_us: time_us,
                to_us: self.pick(&[None, Some(time_us + 2_000)]),
            },
            18..26 => {
                Mutation::Aggregate { family: "sum".into(), qualifier, time: Time::Exact(time_us), input: 3 }
            }
            26..30 => Mutation::set(family, qualifier, value),
            _ => Mutation::Set { family, qualifier, time: Time::Exact(time_us), value },
        }
    }

    fn mutations(&mut self) -> Vec<Mutation> {
        (0..self.pick(&[1, 1, 2, 5, 12])).map(|_| self.mutation()).collect()
    }

    /// A chain has no label, so that a cell gets one at most.
    fn filter(&mut self, depth: usize, may_sink: bool, may_label: bool) -> Filter {
        let count = self.random.random_range(1..4);
        match self.random.random_range(if depth == 0 { 8..24 } else { 0..12 }) {
            0..5 => Filter::Chain(
                (0..=count).map(|at| self.filter(depth - 1, may_sink, may_label && at == 1)).collect(),
            ),
            5 | 6 => {
                Filter::Interleave((0..count).map(|_| self.filter(depth - 1, may_sink, may_label)).collect())
            }
            7 => Filter::Condition(Box::new([(); 3].map(|()| self.filter(depth - 1, false, may_label)))),
            8 | 20 => Filter::CellsPerColumn(self.pick(&[1, 1, 2])),
            9 => Filter::Value(self.pick(&["1", "[23]", "a.*", ""]).into()),
            10 => Filter::Qualifier(self.pick(&["a", r"a\C*", "^ab$", "", r"a\x00"]).into()),
            11 if may_sink => Filter::Sink,
            12 => Filter::Columns {
                family: self.pick(&FAMILIES).into(),
                from: self.name(),
                to: self.pick(&[None, Some("b")]).map(Bytes::from),
            },
            13 => Filter::Family(self.pick(&FAMILIES).into()),
            14 => Filter::Times {
                from_us: self.time_us(),
                to_us: self.random.random::<bool>().then(|| self.time_us()),
            },
            15 => Filter::SkipCells(count),
            16 => Filter::CellsPerRow(2 * count),
            17 if may_label => Filter::Label(format!("l{count}")),
            18 => Filter::StripValue,
            19 => Filter::RowKey(self.pick(&[r"a\C*", "b|a"]).into()),
            21 => Filter::Values { from: "2".into(), to: Some("b".into()) },
            22 => self.pick(&[&Filter::Block, &Filter::Bits(Bytes::from_static(&[2]))]).clone(),
            _ => Filter::Pass,
        }
    }

    /// A write that the model has not seen.
    pub fn write(&mut self) -> Request {
        let (row, mutations) = (self.row(), self.mutations());
        match self.random.random_range(0..10) {
            0 => Request::Check {
                row,
                predicate: self.filter(2, true, true),
                then: mutations,
                otherwise: self.mutations(),
            },
            1 => {
                let append = Modify::Append {
                    family: self.pick(&FAMILIES).into(),
                    qualifier: "a".into(),
                    value: "+".into(),
                };
                Request::Modify { row, rules: vec![append] }
            }
            2 => Request::Mutate { row, mutations, token: Some(self.pick(&["x", "y"]).into()) },
            _ => Request::Mutate { row, mutations, token: None },
        }
    }

    fn check_write(&mut self) -> Result<(), String> {
        let request = self.write();
        let answer = self.world.send(&request).map_err(|error| format!("{request:?}: {error:?}"))?;
        let (row, mutations) = match request {
            Request::Mutate { row, token: Some(token), .. }
                if self.tokens.contains(&(row.clone(), token.clone())) =>
            {
                return Ok(());
            }
            Request::Mutate { row, mutations, token } => {
                self.tokens.extend(token.map(|token| (row.clone(), token)));
                (row, mutations)
            }
            Request::Check { row, predicate, then, otherwise } => {
                let holds = !self.model.read(&row, &predicate).is_empty();
                same(&answer[..], &[u8::from(holds)][..], &predicate)?;
                (row, if holds { then } else { otherwise })
            }
            Request::Modify { row, rules } => {
                let Modify::Append { family, qualifier, .. } = rules[0].clone() else { unreachable!() };
                let newest =
                    self.model.read(&row, &Filter::column(&family, qualifier.clone())).into_iter().next();
                let (time_us, value) = newest.map(|cell| (cell.time_us, cell.value)).unwrap_or_default();
                let (time_us, value) =
                    (time_us.max(self.model.now_us), Bytes::from([&value[..], b"+"].concat()));
                let cell = &Cells::decode(answer).unwrap().to_vec()[0];
                same(&(cell.time_us, &cell.value), &(time_us, &value), &rules)?;
                (row, vec![Mutation::Set { family, qualifier, time: Time::Exact(time_us), value }])
            }
            other => unreachable!("{other:?}"),
        };
        for mutation in &mutations {
            self.model.mutate(&row, mutation);
        }
        Ok(())
    }

    pub fn read(&mut self) -> (ReadRows, Vec<Row>) {
        let depth = self.random.random_range(0..4);
        let filter =
            if self.random.random_ratio(1, 5) { Filter::Pass } else { self.filter(depth, true, true) };
        let (key, from, to) = (self.row(), self.name(), self.random.random::<bool>().then(|| self.name()));
        let (limit, is_reversed) = (self.pick(&[1, 2, 99, 99]), self.random.random());
        let read = ReadRows::default()
            .key(key.clone())
            .range(from.clone(), to.clone())
            .filter(filter.clone())
            .limit(limit);
        let keys = self
            .model
            .rows
            .keys()
            .filter(|row| **row == key || from <= **row && to.as_ref().is_none_or(|to| *row < to));
        let rows = keys.map(|key| Row { key: key.clone(), cells: encoded(&self.model.read(key, &filter)) });
        let mut rows: Vec<_> = rows.filter(|row| !row.cells.is_empty()).collect();
        if is_reversed {
            rows.reverse();
        }
        rows.truncate(limit.try_into().unwrap());
        (if is_reversed { read.reversed() } else { read }, rows)
    }

    fn drop_rows(&mut self) {
        let all = KeyRange::prefix(self.name());
        let mut rest = Some(all.clone());
        while let Some(rows) = rest {
            let tablet: Tablet =
                borsh::from_slice(&self.world.send(&Request::DropRows { rows }).unwrap()).unwrap();
            rest = tablet.end.map(|from| KeyRange::new(from, all.end().cloned()).unwrap());
        }
        self.model.rows.retain(|row, _| !all.contains(row));
        self.tokens.retain(|(row, _)| !all.contains(row));
    }

    /// After a walk, the store has the cells of the model and no others.
    fn check_tidy(&mut self) -> Result<(), String> {
        self.world.tidy();
        let cells = |(key, value): (&Bytes, &Bytes)| match HeadKey::within(key).unwrap().0 {
            head if head.0 != key => usize::from(head.name_in(key).is_some()),
            _ => match Head::decode(Some(value)).unwrap() {
                Head::Packed(cells) => cells.count(),
                Head::Spilled => 0,
            },
        };
        let stored: usize = self.world.store.rows.iter().map(cells).sum();
        same(&stored, &self.model.rows.values().map(std::collections::BTreeMap::len).sum(), &"stored cells")?;
        self.watcher.take(&mut self.world);
        same(&self.watcher.cells, &self.live_cells().cells, &"the cells of a watch")
    }

    fn live_cells(&self) -> Watcher {
        Watcher::of(
            self.model
                .rows
                .keys()
                .map(|key| Row { key: key.clone(), cells: encoded(&self.model.read(key, &Filter::Pass)) }),
        )
    }

    fn check_snapshot(&mut self) -> Result<(), String> {
        let snapshot = Watcher::of_snapshot(&mut self.world, self.random.random_range(1..9));
        same(&snapshot.cells, &self.live_cells().cells, &"a snapshot")
    }

    fn check_get(&mut self) -> Result<(), String> {
        let (row, filter) = (self.row(), self.filter(2, true, true));
        let page = self.world.send(&Request::Get { row: row.clone(), filter: filter.clone() }).unwrap();
        let (table, get) = (self.world.table(), crate::request::get(&row, &filter));
        let head = self.world.store.rows.get(&HeadKey::of(&row).0);
        if let Some(fast) = table.answer_get(&get, head, self.world.now_ms) {
            same(&fast, &page, &"the fast path of a get")?;
        }
        let Some(cells) = Cells::decode(page.clone()) else { return same(&page, &LONG_ROW, &"a long row") };
        same(&cells.to_vec(), &self.model.read(&row, &filter), &filter)
    }

    /// A row changes after its first page, and the scan continues at a new timestamp.
    fn check_new_timestamp(&mut self) -> Result<(), String> {
        let row = self.row();
        let (mut cursor, mut pieces) =
            (Cursor::new(ReadRows::default().key(row.clone()), 1), VecDeque::new());
        self.world.read_page(&mut cursor, &mut pieces).unwrap();
        if cursor.span().is_some() {
            self.check_write()?;
            self.model.collect_garbage();
            cursor.restart_row(&mut pieces);
        }
        let cells = self.world.finish_scan(cursor, pieces).unwrap().0.pop().map(|row| row.cells.to_vec());
        same(&cells.unwrap_or_default(), &self.model.read(&row, &Filter::Pass), &"a row at a new timestamp")
    }

    pub fn step(&mut self) -> Result<(), String> {
        match self.random.random_range(0..100) {
            0 => self.drop_rows(),
            1 | 2 => {
                let name = self.pick(&FAMILIES);
                let id = self.model.id(name);
                self.model.families[id] = None;
                self.world.families.remove(name).unwrap();
                self.watcher.drop_family(name);
                self.create(name, None);
            }
            3 | 4 => {
                let rows = (0..self.random.random_range(0..3)).map(|_| self.name()).collect();
                self.world.cut_at(rows);
            }
            5..9 => self.check_tidy()?,
            9 => {
                self.world.awaited = Some(std::mem::replace(&mut self.world.families, self.earlier.clone()));
                self.world.tidy();
                self.world.families = self.world.awaited.take().unwrap();
            }
            10..16 => {
                (self.world.now_ms, self.model.now_us) = (self.world.now_ms + 1, self.model.now_us + 1_000)
            }
            16..55 => self.check_write()?,
            55..58 => self.check_snapshot()?,
            58..62 => self.check_new_timestamp()?,
            62..68 => self.check_get()?,
            _ => {
                let (read, wanted) = self.read();
                same(&self.world.scan(read.clone()).map(|(rows, _)| rows), &Ok(wanted), &read)?;
            }
        }
        self.model.collect_garbage();
        self.watcher.take(&mut self.world);
        Ok(())
    }
}

fn same<T: PartialEq + std::fmt::Debug + ?Sized>(
    got: &T,
    wanted: &T,
    of: &impl std::fmt::Debug,
) -> Result<(), String> {
    if got == wanted { Ok(()) } else { Err(format!("{of:?}\n   got {got:?}\nwanted {wanted:?}")) }
}

fn run(seed: u64) -> Result<(), String> {
    let mut simulation = Simulation::new(seed);
    (0..STEPS)
        .try_for_each(|step| simulation.step().map_err(|why| format!("seed {seed}, step {step}: {why}")))
}

#[test]
fn rows_are_those_of_the_model() {
    let seeds =
        std::env::var("EBLA_WIDE_SEEDS").map_or(ebla_tiers::size(15, SEEDS), |seeds| seeds.parse().unwrap());
    if let Err(why) = (0..seeds).try_for_each(run) {
        panic!("{why}");
    }
}

#[test]
fn every_seeded_bug_is_found() {
    let bugs = [
        Bug::SpillLosesCell,
        Bug::PackLeavesCellRows,
        Bug::DroppedCellReturns,
        Bug::TidyCountsAcrossColumns,
        Bug::FamilyIdReused,
        Bug::UnknownFamilyTidied,
        Bug::SeekPassesSink,
        Bug::LimitBeforeValueFilter,
        Bug::ResumedWithinRow,
        Bug::TokenNotStored,
        Bug::HeadReadEarlier,
        Bug::EventLacksDeletes,
        Bug::UnknownPastIsEmpty,
    ];
    for bug in bugs {
        SEEDED.set(Some(bug));
        assert!((0..10 * SEEDS).try_for_each(run).is_err(), "{bug:?} was not found");
    }
}
