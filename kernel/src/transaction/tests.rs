//! Tests of locks, parts and records. The simulator and the golden scripts test the protocol.

use super::limits::LOCK_LEASE_MS;
use super::*;
use crate::entry::{Annex, Entry, LogEnd, Payload};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Seq, TableId, Tick};
use crate::op::{Action, Body, Change, Op, Token};
use crate::range::{KeyRange, RangeSet};
use crate::tablet::{Answer, Refusal};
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
fn each_owner_is_charged_for_the_locks_that_it_holds() {
    let (mut table, one) = (LockTable::default(), lock("a", Mode::Update)[0].bytes());
    for (id, key) in [(1, "a"), (1, "b"), (1, "b"), (2, "c"), (2, "a")] {
        table.request(NOW, owner(id), &lock(key, Mode::Update));
    }
    assert_eq!([1, 2, 3].map(|id| table.bytes_of(owner(id))), [2 * one, one, 0]);
    table.release(owner(1), &lock("a", Mode::Update));
    table.grant();
    assert_eq!([1, 2].map(|id| table.bytes_of(owner(id))), [one, 2 * one]);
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
    part.push(0, Op { condition: None, action: Action::Add { key: "x".into(), delta: 1, ttl_ms: None } });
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
        part.push(
            index,
            Op { condition: None, action: Action::Add { key: key.into(), delta: 1, ttl_ms: None } },
        );
    }
    assert!(part.cuts(7).is_empty());
    assert_eq!(part.cuts(4), ["c"]);
    assert_eq!(part.cuts(2), ["b", "c", "e"]);
    part.push(7, Op { condition: None, action: Action::DeleteRange { from: "a".into(), to: None } });
    assert_eq!(part.cuts(4), ["b", "c"]);
}

fn sets(keys: &[&'static str], value_bytes: usize) -> Part {
    let (mut part, value) = (Part::new(Part::SAFE), Bytes::from(vec![0; value_bytes]));
    for (index, key) in keys.iter().copied().enumerate() {
        let action = Action::Set { key: key.into(), value: value.clone(), ttl_ms: None };
        part.push(index, Op { condition: None, action });
    }
    part
}

#[test]
fn bytes_and_checks_beyond_one_entry_are_cut_too() {
    assert!(sets(&["a", "b", "c"], 5 << 20).cuts(100).is_empty());
    assert_eq!(sets(&["a", "b", "c"], 6 << 20).cuts(100), ["b", "c"]);
    let check = |number| Check {
        span: KeyRange::only(format!("{number:05}").as_bytes()),
        test: Test::Exists,
        index: None,
    };
    let part = Part { checks: (0..=limits::CHECKS_MAX).map(check).collect(), ..Part::new(Part::SAFE) };
    assert_eq!(part.cuts(10_000), ["10000", "20000"]);
}

/// The keys in each round of a commit with seven parts, and the number of aborted prepares.
fn rounds(conflicting: &str) -> Vec<(String, usize)> {
    let mut coordinator = coordinator_of(sets(&["a", "b", "c", "d", "e", "f", "g"], 1)).with_parts_of(1);
    let answer = |call: &Call| {
        let Prepare { id, attempt, .. } = prepare(Hlc(1));
        Ok(if call.to.key == conflicting {
            Answer::Refused(Refusal::Conflict)
        } else if let Method::Begin(_) = call.method {
            Reply::Begun(attempt).into()
        } else if let Method::Prepare(..) = call.method {
            Reply::Prepared(Vote { prepare: id, seq: Seq(1), until: Hlc::MAX, results: Vec::new() }).into()
        } else {
            Answer::Unknown
        })
    };
    let (mut rounds, mut answers) = (Vec::new(), Vec::new());
    while let Step::Send(Round { calls, notices, .. }) = coordinator.step(NOW, &|_, _| None, answers) {
        rounds.push((calls.iter().map(|call| char::from(call.to.key[0])).collect(), notices.len()));
        answers = calls.iter().map(answer).collect();
    }
    rounds
}

#[test]
fn many_parts_are_prepared_in_rounds_until_one_fails() {
    assert_eq!(format!("{:?}", rounds("")), r#"[("a", 0), ("bcde", 0), ("fg", 0), ("a", 0)]"#);
    assert_eq!(format!("{:?}", rounds("c")), r#"[("a", 0), ("bcde", 0), ("a", 3)]"#);
    assert_eq!(format!("{:?}", rounds("g")), r#"[("a", 0), ("bcde", 0), ("fg", 0), ("a", 5)]"#);
}

/// The first call of the next round after these answers, with its deadline.
fn next_call(coordinator: &mut Coordinator<()>, now: Tick, answer: Option<Answer>) -> Option<(Method, Tick)> {
    let Step::Send(mut round) = coordinator.step(now, &|_, _| None, answer.into_iter().map(Ok).collect())
    else {
        return None;
    };
    Some((round.calls.remove(0).method, round.deadline))
}

fn coordinator_of(part: Part) -> Coordinator<()> {
    Coordinator::new(
        Transaction { token: TOKEN, owner: owner(1), tables: [(TableId(1), part)].into() },
        Tick(60_000),
    )
}

#[test]
fn a_large_attempt_gets_more_time_after_a_timeout() {
    let coordinator = &mut coordinator_of(sets(&["a", "b"], 8 << 20));
    let (_, end) = next_call(coordinator, NOW, None).unwrap();
    next_call(coordinator, NOW, Some(Reply::Begun(prepare(Hlc(1)).attempt).into()));
    next_call(coordinator, end, Some(Answer::Unknown));
    assert_eq!(next_call(coordinator, end, Some(Reply::Done.into())), None);
    assert_eq!((end, next_call(coordinator, end, None).unwrap().1.ms_since(end)), (Tick(4_048), 6_096));
}

#[test]
fn a_large_commit_queues_for_ranges() {
    let mut part = Part::new(Part::SAFE);
    for index in 0..30_000 {
        part.push(
            index,
            Op {
                condition: None,
                action: Action::Add { key: format!("{index:05}").into(), delta: 1, ttl_ms: None },
            },
        );
    }
    let coordinator = &mut coordinator_of(part);
    next_call(coordinator, NOW, None);
    let (method, _) = next_call(coordinator, NOW, Some(Answer::Refused(Refusal::Locked))).unwrap();
    let span = KeyRange::only(b"00000").hull(&KeyRange::only(b"09999"));
    assert_eq!(method, Method::Lock(vec![Lock { span, mode: Mode::Write }]));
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
