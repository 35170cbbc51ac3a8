//! A seeded simulation of editors. A small dialect of lists runs through reverts, refusals, failovers, splits and merges.
//!
//! The log is a model: it commits, reverts or loses the batch in flight. A map of lists says what each answer must be.

use super::bug::{Bug, SEEDED};
use super::*;
use crate::access::{Action as Right, Keys};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Pos, Seq};
use crate::op::{Action, Op};
use crate::range::KeyRange;
use crate::shape::Shape;
use crate::shape::cut::{CutRule, cut_within};
use crate::shape::row_groups::RowGroups;
use crate::splitmix::SplitMix64;
use bytes::Bytes;
use std::collections::BTreeMap;

const GROUPS: RowGroups<'_> = RowGroups { count: 1, separator: b"/" };

/// A list has a row for each item, and its length in the row of its prefix.
#[derive(Clone, Debug)]
struct ListEdit {
    list: Bytes,
    what: What,
}

#[derive(Clone, Copy, Debug)]
enum What {
    Push(u8),
    /// Pushes, and then fails.
    Fail,
    Clear,
    Read(Order),
}

impl RowEdit for ListEdit {
    fn key(&self) -> &Bytes {
        &self.list
    }

    fn is_read(&self) -> bool {
        matches!(self.what, What::Read(_))
    }

    fn needs(&self) -> Vec<(Right, Keys<'_>)> {
        Vec::new()
    }

    /// Answers with the items that the list had before.
    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        let (all, mut items) = (KeyRange::prefix(self.list.clone()), Vec::new());
        let order = if let What::Read(order) = self.what { order } else { Order::Forward };
        let mut rest = Some(all.clone());
        while let Some(range) = rest {
            let chunk = rows.scan(&range, order, 2)?;
            items.extend(chunk.rows.iter().filter(|(key, _)| *key != self.list).map(|(_, value)| value[0]));
            rest = chunk.rest;
        }
        if order == Order::Reverse {
            items.reverse();
        }
        let length = rows.get(&self.list)?.map_or(0, |length| length[0]);
        let mut push = |item: u8| {
            rows.put([&self.list[..], &[length]].concat().into(), vec![item].into(), None)?;
            rows.put(self.list.clone(), vec![length + 1].into(), None)
        };
        match self.what {
            What::Push(item) => push(item)?,
            What::Fail => return push(0).and(Err(Stop::bad_request("it fails"))),
            What::Clear => rows.delete_range(&all)?,
            What::Read(_) if items.len() != usize::from(length) => {
                return Err(Stop::bad_request("the list is torn"));
            }
            What::Read(_) => {}
        }
        Ok(items.into())
    }
}

#[derive(Clone, Default)]
struct Store {
    rows: BTreeMap<Bytes, Bytes>,
    is_cold: bool,
}

impl Stored for Store {
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Stop> {
        if self.is_cold && key == b"b/" { Err(Stop::WouldWait) } else { Ok(self.rows.get(key).cloned()) }
    }

    fn scan(&mut self, range: &KeyRange, order: Order, rows_max: usize) -> Result<Chunk, Stop> {
        let mut rows: Vec<_> = self.rows.clone().into_iter().filter(|(key, _)| range.contains(key)).collect();
        if order == Order::Reverse {
            rows.reverse();
        }
        let rest = rows.get(rows_max).and_then(|(next, _)| match order {
            Order::Forward => KeyRange::new(next.clone(), range.end().cloned()).ok(),
            Order::Reverse => KeyRange::new(range.start().clone(), Some(rows[rows_max - 1].0.clone())).ok(),
        });
        rows.truncate(rows_max);
        Ok(Chunk { rows, rest, ..Chunk::default() })
    }
}

/// A read during which a batch is applied. As on a server, its gets find the newest version first.
struct Overtaken<'a> {
    pinned: Store,
    newest: &'a Store,
}

impl Stored for Overtaken<'_> {
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Stop> {
        let (pinned, newest) = (self.pinned.rows.get(key), self.newest.rows.get(key));
        let newest_ts = Hlc(if newest == pinned { 1 } else { 2 });
        Ok(if sees_newest(Hlc(1), newest_ts) { newest } else { pinned }.cloned())
    }

    fn scan(&mut self, range: &KeyRange, order: Order, rows_max: usize) -> Result<Chunk, Stop> {
        self.pinned.scan(range, order, rows_max)
    }
}

type Call = Vec<ListEdit>;

struct Tablet {
    range: KeyRange,
    last_write: Pos,
    editor: Editor<Call>,
    in_flight: Option<Submission>,
}

struct World {
    random: SplitMix64,
    store: Store,
    tablets: Vec<Tablet>,
    epoch: Epoch,
    lists: BTreeMap<Bytes, Vec<u8>>,
    answered: usize,
}

impl World {
    fn run(seed: u64) -> Result<usize, String> {
        let (store, tablets, lists) = (Store::default(), Vec::new(), BTreeMap::new());
        let mut world =
            Self { random: SplitMix64(seed), store, tablets, epoch: Epoch(0), lists, answered: 0 };
        world.cut(&[]);
        for _ in 0..300 {
            let at = world.below(world.tablets.len());
            match world.below(40) {
                0 => world.split()?,
                1 => world.cut(&[]),
                2 => world.fail_over(at)?,
                3..=20 => world.call(at),
                21..=30 => {
                    let tablet = &mut world.tablets[at];
                    tablet.in_flight = tablet.in_flight.take().or_else(|| tablet.editor.submit());
                }
                _ => world.decide(at)?,
            }
        }
        Ok(world.answered)
    }

    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.random.draw() % end as u64).unwrap()
    }

    fn edit(&mut self) -> ListEdit {
        let list = Bytes::from(["a/", "b/", "c/"][self.below(3)]);
        let item = What::Push(u8::try_from(self.below(200) + 1).unwrap());
        let reads = [Order::Forward, Order::Reverse].map(What::Read);
        ListEdit {
            list,
            what: [item, item, item, What::Fail, What::Clear, reads[0], reads[1]][self.below(7)],
        }
    }

    /// New tablets replace all others. What was in flight is refused.
    fn cut(&mut self, keys: &[Bytes]) {
        self.epoch = self.epoch.next();
        let last_write = Pos::new(self.epoch, Seq(0));
        let tablet = |range| Tablet { range, last_write, editor: Editor::new(last_write), in_flight: None };
        self.tablets = KeyRange::cut_at(keys).unwrap().into_iter().map(tablet).collect();
    }

    fn split(&mut self) -> Result<(), String> {
        let wanted = Bytes::from([&self.edit().list[..], &[1]].concat());
        let rule = CutRule { shape: Shape::Dialect, groups: Some(GROUPS) };
        let cut = cut_within(rule, &KeyRange::all(), &wanted).unwrap();
        if GROUPS.group_of(&cut) != cut {
            return Err(format!("e1: {cut:?} lies inside a group"));
        }
        self.cut(&[cut]);
        Ok(())
    }

    fn run_on(editor: &mut Editor<Call>, range: &KeyRange, store: &mut Store, call: Call) {
        let edits: Vec<Box<dyn RowEdit>> = call.iter().map(|edit| Box::new(edit.clone()) as _).collect();
        let scope = scope(range);
        let answers = editor.run(&edits, scope, store).unwrap_or_else(|WouldWait| {
            store.is_cold = false;
            editor.run(&edits, scope, store).unwrap()
        });
        editor.hold(call, answers);
    }

    fn call(&mut self, at: usize) {
        let call = (0..=self.below(3)).map(|_| self.edit()).collect();
        self.store.is_cold = self.below(4) == 0;
        let tablet = &mut self.tablets[at];
        Self::run_on(&mut tablet.editor, &tablet.range, &mut self.store, call);
    }

    /// Another server leads for a while and writes. The editor here does not notice.
    fn fail_over(&mut self, at: usize) -> Result<(), String> {
        self.epoch = self.epoch.next();
        let (start, call) = (Pos::new(self.epoch, Seq(0)), vec![self.edit()]);
        let mut other = Editor::new(start);
        Self::run_on(&mut other, &self.tablets[at].range, &mut self.store, call);
        self.apply(&other.submit().unwrap().ops);
        self.tablets[at].last_write = start;
        self.check(other.committed(start))
    }

    fn decide(&mut self, at: usize) -> Result<(), String> {
        let fate = self.below(10);
        let tablet = &mut self.tablets[at];
        let Some(Submission { ops, follows }) = tablet.in_flight.take() else { return Ok(()) };
        let is_refused = fate == 0 || is_overtaken(follows, tablet.last_write);
        if !is_refused {
            tablet.last_write.seq = tablet.last_write.seq.next();
        }
        // A batch may also be reverted, or end unknown with or without effect.
        let (is_told, has_effect) = (!is_refused && fate > 2, !is_refused && fate > 1);
        let calls =
            if is_told { tablet.editor.committed(tablet.last_write) } else { tablet.editor.end().in_flight };
        // An editor that has ended is empty, so it stands for the next one.
        drop(tablet.editor.committed(tablet.last_write));
        if !has_effect {
            return Ok(());
        }
        let pinned = self.store.clone();
        self.apply(&ops);
        self.check_read(pinned).and(self.check(calls))
    }

    /// Reads a list from before the batch that was just applied.
    fn check_read(&mut self, pinned: Store) -> Result<(), String> {
        let (edit, all) = (ListEdit { what: What::Read(Order::Forward), ..self.edit() }, KeyRange::all());
        let wanted = Bytes::from(self.lists.get(&edit.list).cloned().unwrap_or_default());
        match &read(&[Box::new(edit)], scope(&all), &mut Overtaken { pinned, newest: &self.store }).unwrap()[..]
        {
            [Ok(items)] if *items == wanted => Ok(()),
            answers => Err(format!("e4: a reader has seen {answers:?}, not {wanted:?}")),
        }
    }

    fn apply(&mut self, ops: &[Op]) {
        for Op { action, .. } in ops {
            match action.clone() {
                Action::Set { key, value, .. } => drop(self.store.rows.insert(key, value)),
                Action::DeleteRange { from, to } => {
                    let range = KeyRange::new(from, to).unwrap();
                    self.store.rows.retain(|key, _| !range.contains(key));
                }
                other => panic!("lists make no {other:?}"),
            }
        }
    }

    /// Runs committed calls on the model, and compares answers and rows.
    fn check(&mut self, calls: Vec<(Call, Answers)>) -> Result<(), String> {
        for (edit, answer) in calls.into_iter().flat_map(|(call, answers)| call.into_iter().zip(answers)) {
            let list = self.lists.entry(edit.list.clone()).or_default();
            if answer.as_ref().map_or(!matches!(edit.what, What::Fail), |items| items != list) {
                return Err(format!("e2, e3: {edit:?} has seen {answer:?}, not {list:?}"));
            }
            match edit.what {
                What::Push(item) => list.push(item),
                What::Clear => list.clear(),
                What::Fail | What::Read(_) => {}
            }
            self.answered += 1;
        }
        let stored = self.store.rows.iter().filter(|(key, _)| key.len() > 2).map(|(_, item)| &item[0]);
        if stored.eq(self.lists.values().flatten()) {
            return Ok(());
        }
        Err(format!("e2, e3, e4: the store has {:?}, not {:?}", self.store.rows, self.lists))
    }
}

fn scope(tablet: &KeyRange) -> Scope<'_> {
    Scope { tablet, tablet_bytes: 0, range_tombstone_bytes: 0, groups: GROUPS, now_ms: 0, is_outdated: false }
}

#[test]
fn rows_and_answers_are_those_of_the_committed_edits_in_order() {
    let answered = (1..=200).map(|seed| World::run(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    assert!(answered.sum::<usize>() > 10_000);
}

#[test]
fn every_bug_of_edits_is_found() {
    for (bug, invariant) in [
        (Bug::SplitInsideGroup, "e1"),
        (Bug::BatchInFlightUnseen, "e2"),
        (Bug::BatchFollowsAnything, "e2"),
        (Bug::AnsweredBeforeCommit, "e3"),
        (Bug::OpenBatchOutlivesRevert, "e3"),
        (Bug::StoppedEditLeavesRows, "e4"),
        (Bug::ReadAboveApplied, "e4"),
    ] {
        SEEDED.set(Some(bug));
        let is_found = (1..=50).any(|seed| World::run(seed).is_err_and(|why| why.contains(invariant)));
        assert!(is_found, "{bug:?} does not break {invariant}");
    }
}

#[test]
fn a_tablet_full_of_range_tombstones_refuses_only_long_ranges() {
    let (all, mut store) = (KeyRange::all(), Store::default());
    store.rows.extend((0..=1_000).map(|row| (Bytes::from(format!("a/{row:04}")), Bytes::from("v"))));
    let range_tombstone_bytes = crate::sequence::limits::RANGE_TOMBSTONE_BYTES_MAX;
    let mut rows = Rows::above(Scope { range_tombstone_bytes, ..scope(&all) }, &mut store, &[], Some(b"a/"));
    let refused = rows.delete_range(&KeyRange::prefix("a/".into()));
    assert!(matches!(refused, Err(Stop::Failed(Fault::LimitReached, _))));
    assert!(rows.delete_range(&KeyRange::prefix("a/0".into())).is_ok());
}

#[test]
fn an_edit_changes_only_its_own_group_or_whole_groups() {
    let (all, mut store) = (KeyRange::all(), Store::default());
    let scope = scope(&all);
    let range = |from: &'static str, to: &'static str| KeyRange::new(from.into(), Some(to.into())).unwrap();
    assert!(Rows::reading(scope, &mut store).delete("a/1".into()).is_err());
    let mut rows = Rows::above(scope, &mut store, &[], Some(b"a/"));
    assert!(rows.delete("a/1".into()).is_ok() && rows.delete("b/1".into()).is_err());
    assert!(rows.delete_range(&range("a/1", "a/5")).is_ok() && rows.delete_range(&range("a/", "c/")).is_ok());
    assert!(
        rows.delete_range(&range("a/1", "c/")).is_err() && rows.delete_range(&range("a/", "c/1")).is_err()
    );
    let large = Bytes::from(vec![0; limits::STORED_VALUE_BYTES_MAX]);
    assert!(rows.put("a/1".into(), large.clone(), None).is_ok());
    assert!(rows.put("a/2".into(), large, None).is_err(), "both exceed the limit of an edit");
}

/// Adds to a count, or takes one from it and waits while it is 0.
struct Count(Bytes, Option<u8>);

impl RowEdit for Count {
    fn key(&self) -> &Bytes {
        &self.0
    }

    fn is_read(&self) -> bool {
        false
    }

    fn needs(&self) -> Vec<(Right, Keys<'_>)> {
        Vec::new()
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        let (key, count) = (self.0.clone(), rows.get(&self.0)?.map_or(0, |count| count[0]));
        match self.1.map(|more| count + more).or(count.checked_sub(1)) {
            None => rows.wait_for(key)?,
            Some(0) => rows.delete(key)?,
            Some(count) => rows.put(key, vec![count].into(), None)?,
        }
        Ok(Bytes::new())
    }
}

/// Whether waiters are served in order and as soon as possible, and none runs in vain.
fn waiters_are_served(seed: u64) -> bool {
    let (all, mut store, mut random) = (KeyRange::all(), Store::default(), SplitMix64(seed));
    let (mut editor, mut waiting, mut count) = (Editor::<()>::new(Pos::default()), Vec::new(), 0);
    let mut is_answered = |editor: &mut Editor<()>, more, id| {
        let step =
            editor.run_or_wait(&[Box::new(Count("a/".into(), more))], Some(id), scope(&all), &mut store);
        !step.unwrap().answers.is_empty()
    };
    (0..80).map(WaiterId).all(|id| {
        match random.draw() % 12 {
            0 if !waiting.is_empty() => editor.forget(waiting.remove(waiting.len() / 2)),
            more @ 1..=3 if is_answered(&mut editor, Some(more as u8), id) => count += more,
            _ if is_answered(&mut editor, None, id) => count -= 1,
            _ => waiting.push(id),
        }
        while let Some(woken) = editor.next_woken() {
            if woken != waiting.remove(0) || !is_answered(&mut editor, None, woken) {
                return false;
            }
            count -= 1;
        }
        count == 0 || waiting.is_empty()
    })
}

#[test]
fn e5_no_edit_waits_for_a_row_that_has_changed() {
    assert!((1..=200).all(waiters_are_served));
    SEEDED.set(Some(Bug::WaiterForgotten));
    assert!(!(1..=20).all(waiters_are_served));
}
