//! Histories with one wrong answer each: the judge must object, by the right rule.

use super::{judge, kind, rows};
use crate::record::{Call, End, Event, History, List, Lost, Said, Seen, Step, Told, What};
use std::collections::BTreeSet;

fn call(begun: u64, what: What, key: &str, value: &str, ts: u64) -> Call {
    let is_write = matches!(what, What::Set | What::Swap | What::Delete | What::Add);
    Call {
        begun,
        ended: begun + 1,
        value: (!value.is_empty()).then(|| value.to_owned()),
        is_strong: kind(key) != rows::WEAK,
        end: End::Done,
        ts,
        seq: ts,
        epoch: 1,
        tablet: u64::from(is_write),
        ..Call::new("test", what, key)
    }
}

fn set(begun: u64, key: &str, value: &str, ts: u64) -> Call {
    call(begun, What::Set, key, value, ts)
}

fn get(begun: u64, key: &str, value: &str, ts: u64) -> Call {
    call(begun, What::Get, key, value, ts)
}

fn seen(key: &str, at: u64, value: &str, ts: u64) -> Seen {
    let value = (!value.is_empty()).then(|| value.to_owned());
    Seen { key: key.to_owned(), at, value, ts, ..Seen::default() }
}

#[track_caller]
fn expect(history: &History, wanted: &[&str]) {
    let (violations, _) = judge(history);
    let rules: BTreeSet<&str> = violations.iter().map(|violation| violation.rule).collect();
    assert_eq!(rules.into_iter().collect::<Vec<_>>(), wanted, "{violations:#?}");
}

#[track_caller]
fn expect_calls(calls: Vec<Call>, wanted: &[&str]) {
    expect(&History { calls, ..History::default() }, wanted);
}

#[test]
fn reads_show_what_was_acknowledged_and_nothing_else() {
    let write = || set(1, "a/s1", "x", 5);
    expect_calls(vec![write(), get(3, "a/s1", "x", 5)], &[]);
    expect_calls(vec![write(), get(3, "a/s1", "", 0)], &["linearizable"]);
    for end in [End::Reverted, End::Refused] {
        let refused = Call { end, ..set(1, "a/w1", "y", 0) };
        expect_calls(vec![refused, get(3, "a/w1", "y", 5)], &["ghost"]);
    }
    let late = |later| Call { end: End::Unknown, later: Some(later), settled: 9, ..set(1, "a/s1", "y", 5) };
    expect_calls(vec![late(Said::Reverted), get(3, "a/s1", "y", 5)], &["ghost", "linearizable"]);
    expect_calls(vec![late(Said::Committed), get(10, "a/s1", "", 0)], &["linearizable"]);
}

#[test]
fn a_leader_may_show_what_a_failover_then_drops() {
    let lost = || Lost { key: "a/w1".to_owned(), ts: 5, epoch: 1, seq: 5, tablet: 1, server: 1 };
    let check = |is_strong, read, lost: Vec<Lost>, wanted: &[&str]| {
        let (end, later) = (End::Unknown, Some(Said::Reverted));
        let write = Call { end, later, settled: 9, is_strong, ..set(1, "a/w1", "y", 0) };
        expect(&History { calls: vec![write, read], lost, ..History::default() }, wanted);
    };
    let read = |begun| get(begun, "a/w1", "y", 5);
    check(false, read(3), vec![lost()], &[]);
    check(false, read(3), vec![], &["ghost"]);
    check(false, read(10), vec![lost()], &["ghost"]);
    check(false, call(3, What::Session, "a/w1", "y", 5), vec![lost()], &["ghost"]);
    check(true, read(3), vec![lost()], &["ghost"]);
}

#[test]
fn counters_and_sums() {
    let add = |begun, number| Call { number: Some(number), ..call(begun, What::Add, "a/c", "", begun) };
    let total = |number| Call { number: Some(number), ..get(90, "a/c", "", 8) };
    expect_calls(vec![add(1, 1), add(3, 2), total(2)], &[]);
    for wrong in [
        vec![add(1, 1), add(3, 2), total(3)],
        vec![add(1, 1), add(3, 2), total(1)],
        vec![add(1, 1), add(3, 1), total(2)],
        vec![add(1, 2), add(3, 1), total(2)],
    ] {
        expect_calls(wrong, &["counter"]);
    }
    let scan = |sum| Call { rows: 8, number: Some(sum), ..call(1, What::Scan, "x/", "", 1) };
    expect_calls(vec![scan(800)], &[]);
    expect_calls(vec![scan(799)], &["sum"]);
}

#[test]
fn reads_of_copies() {
    let with = |read| vec![set(1, "a/s1", "x", 5), set(3, "a/s1", "y", 6), read];
    let bounded = |begun, ts, value| Call { bound: 1_000, ..call(begun, What::Bounded, "a/s1", value, ts) };
    expect_calls(with(bounded(900_000, 5, "x")), &[]);
    expect_calls(with(bounded(1_100_000, 5, "x")), &["bounded"]);
    let session = |ts| Call { bound: 6, ..call(9, What::Session, "a/s1", "y", ts) };
    expect_calls(with(session(6)), &[]);
    expect_calls(with(session(5)), &["session"]);
    let lost = Call { end: End::Failed, why: "WriteLost".to_owned(), ..session(0) };
    expect_calls(with(lost), &["session"]);
    let one = |server: &str, value| Seen { server: server.to_owned(), ..seen("a/s1", 0, value, 5) };
    let copies = vec![one("1", "x"), one("2", "y")];
    expect(&History { copies, ..History::default() }, &["copies differ"]);
}

#[test]
fn answers_to_a_ticket_are_final() {
    let write = |early, later| Call {
        end: End::Unknown,
        early: Some((early, 5)),
        later: Some(later),
        settled: 9,
        ..set(1, "a/s1", "x", 5)
    };
    expect_calls(vec![write(Said::Committed, Said::Committed)], &[]);
    expect_calls(vec![write(Said::Committed, Said::Reverted)], &["outcome changed"]);
    expect_calls(vec![write(Said::Reverted, Said::Committed)], &["outcome changed"]);
    expect_calls(vec![write(Said::Committed, Said::TooOld)], &["outcome forgotten"]);
    expect_calls(
        vec![Call { has_two_answers: true, ..set(1, "a/s1", "x", 5) }],
        &["two answers to one token"],
    );
    let swap = Call { expected: Some("x".to_owned()), ..call(3, What::Swap, "a/w1", "y", 9) };
    let swapped = |before| History {
        calls: vec![set(1, "a/w1", "x", 5), swap.clone()],
        past: vec![seen("a/w1", 8, before, 5)],
        ..History::default()
    };
    expect(&swapped("x"), &[]);
    expect(&swapped("z"), &["acknowledged", "swap"]);
}

#[test]
fn watches_tell_everything_once_and_in_order() {
    let told = |event, ts, value: &str| Told {
        event,
        ts,
        value: Some(value.to_owned()),
        key: "a/s1".to_owned(),
        ..Told::default()
    };
    let check = |events: &[(Event, u64, &str)], wanted| {
        let events = events.iter().map(|(event, ts, value)| told(*event, *ts, value));
        let told = std::iter::once(told(Event::Resolved, 1, "")).chain(events).collect();
        let calls = vec![set(1, "a/s1", "x", 5), set(3, "a/s1", "y", 6)];
        expect(&History { calls, told, ..History::default() }, wanted);
    };
    let (x, y, end) = ((Event::Set, 5, "x"), (Event::Set, 6, "y"), (Event::Resolved, 9, ""));
    check(&[x, y, end], &[]);
    check(&[x, y, x, y, end], &[]);
    check(&[y, end], &["watch misses"]);
    check(&[y, x], &["watch order"]);
    check(&[x, end, y], &["watch order"]);
}

#[test]
fn losses_stand_in_a_ledger() {
    let writes = || vec![set(1, "a/l1", "x", 5), set(3, "a/l1", "y", 6)];
    let lost = Lost { key: "a/l1".to_owned(), ts: 6, epoch: 1, seq: 6, tablet: 1, server: 1 };
    let check = |more: Vec<Call>, is_noted: bool, past: Vec<Seen>, wanted| {
        let lost = if is_noted { vec![lost.clone()] } else { Vec::new() };
        let calls = [writes(), more].concat();
        expect(&History { calls, lost, past, ..History::default() }, wanted);
    };
    check(vec![get(10, "a/l1", "y", 6), get(20, "a/l1", "x", 5)], true, vec![], &[]);
    check(vec![get(20, "a/l1", "x", 5)], false, vec![], &["stale read"]);
    check(vec![get(20, "a/l1", "x", 5), get(30, "a/l1", "y", 6)], true, vec![], &["lost came back"]);
    check(vec![set(5, "a/s1", "z", 7)], true, vec![], &["lost below a safe one"]);
    check(vec![], false, vec![seen("a/l1", 6, "x", 5)], &["gone, and in no ledger"]);
    check(vec![], true, vec![seen("a/l1", 6, "y", 6)], &["lost and there"]);
    let strong = vec![set(1, "a/s1", "x", 5)];
    let past = vec![seen("a/s1", 5, "", 0)];
    expect(&History { calls: strong, past, ..History::default() }, &["acknowledged"]);
}

/// A committed transaction. The step `x:ab+c` reads the elements a and b of the list x, and appends c.
fn transaction(steps: &str) -> Call {
    let step = |text: &str| {
        let (key, elements) = text.split_once(':').unwrap();
        let mut parts = elements.split('+');
        Step {
            list: List { table: "t".to_owned(), key: key.to_owned() },
            read: parts.next().unwrap().chars().map(String::from).collect(),
            appended: parts.next().map(str::to_owned),
        }
    };
    Call { steps: steps.split(' ').map(step).collect(), ..call(1, What::Transaction, "", "", 5) }
}

#[test]
fn concurrent_transactions_have_a_serial_order() {
    let check = |all: &str, wanted| expect_calls(all.split(", ").map(transaction).collect(), wanted);
    check("x:ac y:b, x:a+c x:ac, x:+a y:+b, x: y:", &[]);
    check("x: y:+a, y:a x:+b", &[]);
    check("x:+a, x:+b", &["lost update"]);
    check("x:+a, x:aa", &["duplicate element"]);
    check("x:+a x:", &["unrepeatable read"]);
    let write_skew = "x: y:+a, y: x:+b";
    let half_a_commit = "x:+a y:+b, x:a y:";
    let crossed_writes = "x:+a y:c+b, y:+c x:a+d";
    let crossed_reads = "x:+a y:b, y:+b x:a";
    let intermediate_read = "x:+a x:a+b, x:a";
    let long_fork = "x:+a, y:+b, x:a y:, x: y:b";
    for spoiled in [write_skew, half_a_commit, crossed_writes, crossed_reads, intermediate_read, long_fork] {
        check(spoiled, &["dependency cycle"]);
    }
}

#[test]
fn the_order_of_transactions_agrees_with_real_time() {
    let at = |begun, ended, steps| Call { begun, ended, ..transaction(steps) };
    expect_calls(vec![at(1, 5, "x:+a"), at(3, 4, "z:"), at(5, 6, "x:")], &[]);
    for spoiled in [
        vec![at(1, 2, "x:+a"), at(3, 4, "z:"), at(5, 6, "x:")],
        vec![at(1, 3, "x:+a"), at(3, 4, "z:"), at(5, 6, "x:")],
        vec![at(1, 2, "x:a"), at(3, 4, "x:+a")],
        vec![at(1, 9, "x:+a y:+b"), at(2, 3, "x:a"), at(4, 5, "y:")],
        vec![at(1, 2, "x:+a"), at(3, 4, "y:+b"), at(1, 9, "x: y:b")],
    ] {
        expect_calls(spoiled, &["dependency cycle"]);
    }
}

#[test]
fn transactions_take_effect_as_their_outcomes_say() {
    let check = |end, later, read, wanted| {
        let write = Call { end, later, settled: 3, ..transaction("x:+a y:+b") };
        expect_calls(vec![write, Call { begun: 8, ended: 9, ..transaction(read) }], wanted);
    };
    check(End::Refused, None, "x: y:", &[]);
    check(End::Refused, None, "x:a y:b", &["aborted read"]);
    check(End::Unknown, Some(Said::Reverted), "x:a y:b", &["aborted read"]);
    check(End::Unknown, Some(Said::Committed), "x: y:", &["dependency cycle"]);
    check(End::Unknown, None, "x: y:", &[]);
    check(End::Unknown, None, "x:a y:b", &[]);
    check(End::Unknown, None, "x:a y:", &["dependency cycle"]);
}

#[test]
fn a_snapshot_has_the_commits_up_to_its_timestamp() {
    let check = |ts, read, wanted| {
        let snapshot = Call { what: What::Snapshot, ts, ..transaction(read) };
        expect_calls(vec![transaction("x:+a y:+b"), snapshot], wanted);
    };
    check(4, "x: y:", &[]);
    check(5, "x:a y:b", &[]);
    check(4, "x:a y:b", &["torn snapshot"]);
    check(5, "x:a y:", &["torn snapshot"]);
}

#[test]
fn an_earlier_holder_does_not_pass_the_fence_again() {
    let fenced = |who, bound, ts| Call { bound, ts, end: End::Done, ..Call::new(who, What::Fenced, "work") };
    expect_calls(vec![fenced("a", 1, 2), fenced("a", 1, 3), fenced("b", 4, 5)], &[]);
    expect_calls(vec![fenced("a", 1, 2), fenced("b", 3, 4), fenced("a", 1, 5)], &["fence"]);
    expect_calls(vec![fenced("a", 1, 2), fenced("b", 1, 3)], &["fence"]);
}
