//! Tests of locks, parts and records. The simulator and the golden scripts test the protocol.

use super::limits::LOCK_LEASE_MS;
use super::*;
use crate::entry::{Annex, Entry, LogEnd, Payload};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Seq, TableId, Tick};
use crate::op::{Action, Body, Change, Op, Token};
use crate::range::{KeyRange, RangeSet};
use bytes::Bytes;
use proptest::prelude::*;

const NOW: Tick = Tick(0);
const TOKEN: Token = Token { issued_ms: 1, client: 1, seq: 1 };
const MODES: [Mode; 7] =
    [Mode::KeyShare, Mode::Share, Mode::NoKeyUpdate, Mode::Update, Mode::Read, Mode::Write, Mode::Delete];

fn owner(id: u64) -> Owner {
    Owner { began_ms: id, id }
}

fn lock(key: &str, mode: Mode) -> [Lock; 1] {
    [Lock { span: KeyRange::only(key.as_bytes()), mode }]
}

fn holders(table: &LockTable) -> Vec<u64> {
    table.held().map(|(owner, _)| owner.id).collect()
}

#[test]
fn modes_conflict_in_both_directions() {
    let conflicts = |held, wanted| {
        let mut table = LockTable::default();
        table.request(NOW, owner(1), &lock("k", held));
        table.blocks(owner(2), &lock("k", wanted)[0])
    };
    let row =
        |held| MODES.map(|wanted| if conflicts(held, wanted) { 'X' } else { '.' }).iter().collect::<String>();
    assert_eq!(MODES.map(row), ["...X..X", "..XX.XX", ".XXX.XX", "XXXX.XX", ".....XX", ".XXXXXX", "XXXXXXX"]);
}

#[test]
fn waiters_are_served_in_order_and_an_upgrade_passes_them() {
    let mut table = LockTable::default();
    for (id, mode) in
        [(1, Mode::Share), (3, Mode::Update), (2, Mode::Share), (3, Mode::Update), (1, Mode::Update)]
    {
        table.request(NOW, owner(id), &lock("k", mode));
    }
    assert_eq!(holders(&table), [1, 1]);
    for (done, next) in [(1, 3), (3, 2)] {
        table.release_all(owner(done));
        table.grant();
        assert_eq!(holders(&table), [next]);
    }
}

#[test]
fn only_the_youngest_of_a_cycle_finds_itself() {
    // Owner n holds the row of tablet n, and waits in the next. Owner 9 queues before owner 2 and holds nothing.
    let (mut tablets, row) = (<[LockTable; 3]>::default(), lock("k", Mode::Update));
    let waits = [(9, 0), (0, 1), (1, 2), (2, 0)];
    for (id, at) in [(0, 0), (1, 1), (2, 2)].into_iter().chain(waits) {
        tablets[at].request(NOW, owner(id), &row);
    }
    let mut victims = Vec::new();
    for (id, at) in waits.repeat(3) {
        let list = tablets[at].chase(owner(id));
        tablets.iter_mut().for_each(|tablet| tablet.renew(NOW, owner(id), Some(&list)));
        victims.extend(list.contains(&owner(id)).then_some(id));
    }
    assert_eq!(victims, [2, 2]);
}

#[test]
fn a_range_is_divided_where_tablets_end() {
    let map = |_, key: &[u8]| ["g", "p"].into_iter().find(|end| key < end.as_bytes()).map(Bytes::from);
    let mut part = Part::new(Part::SAFE);
    part.push(0, Op { condition: None, action: Action::Add { key: "x".into(), delta: 1 } });
    part.push(
        1,
        Op { condition: None, action: Action::DeleteRange { from: "c".into(), to: Some("p".into()) } },
    );
    part.checks.push(Check { span: KeyRange::all(), test: Test::Empty, index: None });
    let show = |(to, part): (Address, Part)| {
        let spans: Vec<_> = part.locks().map(|lock| lock.span).collect();
        format!("{} {:?} {spans:?}", to.key.escape_ascii(), part.indexes)
    };
    assert_eq!(part.divide(TableId(1), &map, &mut 5), None);
    let parts: Vec<_> = part.divide(TableId(1), &map, &mut 6).unwrap().into_iter().map(show).collect();
    assert_eq!(parts, ["c [1] [[c, g), [, g)]", "g [1] [[g, p), [g, p)]", r"x [0] [[x, x\x00), [p, +inf)]"]);
}

#[test]
fn a_large_part_is_cut_between_keys() {
    let mut part = Part::new(Part::SAFE);
    for (index, key) in ["e", "b", "a", "b", "d", "c", "b"].into_iter().enumerate() {
        part.push(index, Op { condition: None, action: Action::Add { key: key.into(), delta: 1 } });
    }
    assert!(part.cuts(7).is_empty());
    assert_eq!(part.cuts(4), ["c"]);
    assert_eq!(part.cuts(2), ["b", "c", "e"]);
    part.push(7, Op { condition: None, action: Action::DeleteRange { from: "a".into(), to: None } });
    assert_eq!(part.cuts(4), ["b", "c"]);
}

fn prepare(ts: Hlc) -> Prepare {
    let (address, epoch) = (Address { table: TableId(1), key: "k".into() }, Epoch(1));
    let put = |key: &'static str, body| Change::Put { key: key.into(), body, expires_ms: Some(100) };
    Prepare {
        attempt: AttemptId { ts, epoch, token: TOKEN, home: address.clone() },
        id: PrepareId { ts, epoch, address },
        owner: owner(1),
        reads: RangeSet::default(),
        changes: vec![put("k", Body::Value("v".into())), put("n", Body::Counter(1))],
        with_ttl: vec![0],
    }
}

#[test]
fn a_ttl_counts_from_the_commit_and_a_counter_keeps_its_expiry() {
    let changes = prepare(Hlc::new(10, 0)).changes_at(Hlc::new(15, 0));
    assert!(matches!(
        changes[..],
        [Change::Put { expires_ms: Some(105), .. }, Change::Put { expires_ms: Some(100), .. }]
    ));
}

proptest! {
    #[test]
    fn no_two_owners_hold_conflicting_locks(steps in prop::collection::vec((0..4_u64, 0..4_u8, 0..3_u8, 0..9_usize), 0..40)) {
        let mut table = LockTable::default();
        for (id, first, width, choice) in steps {
            let range = KeyRange::new(vec![first].into(), Some(vec![first + width].into()));
            let span = range.unwrap_or(KeyRange::only(&[first]));
            match choice {
                7 => drop(table.release_all(owner(id))),
                8 => table.break_for(&Lock { span, mode: Mode::Write }),
                mode => table.request(NOW, owner(id), &[Lock { span, mode: MODES[mode] }]),
            }
            table.grant();
            prop_assert!(table.held().all(|(owner, lock)| !table.blocks(owner, lock)));
            prop_assert!(table.waiters().next().is_none_or(|(owner, lock)| table.blocks(owner, lock)));
        }
        table.expire(NOW.plus_ms(LOCK_LEASE_MS));
        prop_assert!(table.is_empty() && table.bytes() == 0 && table.waiters().next().is_none());
    }

    #[test]
    fn a_checkpoint_and_the_log_give_the_open_records(steps in prop::collection::vec(0..4_usize, 1..30), at in 0..30_u64) {
        let (mut records, mut log) = (Records::default(), Vec::<Entry>::new());
        for step in steps {
            let end = log.last().map_or(LogEnd::default(), Entry::end);
            let ts = Hlc(end.ts.0 + 2);
            let payload = Payload::Transaction(match records.prepares().nth(step).map(|open| open.id.ts) {
                Some(prepare) => Record::Resolve { prepare, token: TOKEN, committed: Some(prepare.next()), changes: Vec::new() },
                None => Record::Prepare(Box::new(prepare(ts))),
            });
            let annex = Annex { oldest_prepare: records.oldest_after(&payload), ..Annex::default() };
            let entry = end.follow_with(Epoch(1), ts, payload, annex);
            prop_assert_eq!(Entry::decode(&entry.encode()), Ok(entry.clone()));
            prop_assert!(log.iter().all(|earlier| !earlier.closed().covers(entry.version_ts())));
            records.note(&entry);
            log.push(entry);
        }
        let (checkpoint, end) = (records.checkpoint(Seq(at)).unwrap(), Seq(u64::MAX));
        let mut restarted = Records::from(checkpoint.clone());
        log.iter().for_each(|entry| restarted.note(entry));
        prop_assert_eq!(restarted.checkpoint(end), records.checkpoint(end));
        records.cut(Seq(at + 1));
        prop_assert!(records.prepares().map(|open| &**open).eq(&checkpoint.prepares));
    }
}
