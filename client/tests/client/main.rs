//! The client against servers that redirect, lose streams and are overloaded.

mod fake;

use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{
    AckLevel, Action, Batch, Client, Committed, Consistency, Hlc, LostPlace, LostQuery, Outcome, Reason,
    Scan, SessionToken, Ticket, Token, Value, WriteOptions,
};
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_proto::address::FreePort;
use ebla_proto::v1::{self, TableShape};
use ebla_tiers::DEADLINE;
use fake::{Fake, Faults};
use futures::TryStreamExt as _;
use futures::future::try_join_all;
use std::time::{Duration, Instant};

async fn connect(fake: &Fake) -> Client {
    Client::builder().endpoints(fake.addresses.clone()).timeout(DEADLINE).connect().await.unwrap()
}

fn bytes(text: &'static str) -> Value {
    Value::Bytes(Bytes::from_static(text.as_bytes()))
}

async fn keys(client: &Client, scan: Scan) -> Vec<String> {
    let rows: Vec<_> = client.scan("t", scan).unwrap().try_collect().await.unwrap();
    rows.iter().map(|row| String::from_utf8_lossy(&row.key).into_owned()).collect()
}

/// Whether programs may share something between threads; if not, this does not compile.
fn is_shared<T: Send + Sync + Unpin>(_: &T) -> bool {
    true
}

/// Rows `a0` to `z9`, without anything in between.
fn fill(fake: &Fake) -> Vec<String> {
    let names: Vec<_> =
        ('a'..='z').flat_map(|letter| (0..10).map(move |digit| format!("{letter}{digit}"))).collect();
    let mut state = fake.state.lock().unwrap();
    names.iter().for_each(|name| state.put(name, "v"));
    names
}

#[tokio::test]
async fn rows_are_written_and_read() {
    let fake = Fake::start(2, &["m"]);
    let client = connect(&fake).await;
    let first = client.set("t", "z", "one").await.unwrap().committed().unwrap();
    client.set("t", "z", "two").await.unwrap().committed().unwrap();
    assert_eq!(client.get("t", "z").await.unwrap().unwrap().value, bytes("two"));
    assert_eq!(client.get_at("t", "z", first.ts).await.unwrap().unwrap().value, bytes("one"));
    client.delete("t", "z").await.unwrap().committed().unwrap();
    assert_eq!(client.get("t", "z").await.unwrap(), None);
    let added = client.add("t", "n", 5).await.unwrap().committed().unwrap();
    assert_eq!(added.counters, [Some(5)]);
}

#[tokio::test]
async fn a_token_that_cannot_be_one_is_told_before_anything_is_sent() {
    let fake = Fake::start(1, &[]);
    let with = |token: &str| Client::builder().endpoints(fake.addresses.clone()).token(token).connect();
    let error = with("ebla_1 2").await.unwrap_err();
    assert_eq!(error.reason(), Reason::BadRequest);
    assert!(error.message().contains("contains a space"), "{error}");
    // One that ends with the line of its file is as good as without.
    with("ebla_12\n").await.unwrap().set("t", "k", "1").await.unwrap().committed().unwrap();
}

#[tokio::test]
async fn a_write_gets_new_tokens_until_one_is_young_enough() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    fake.faults(Faults { old_tokens: 4, ..Faults::default() });
    client.set("t", "k", "1").await.unwrap().committed().unwrap();
    let state = fake.state.lock().unwrap();
    assert_eq!((state.runs, state.faults.old_tokens), (1, 0));
}

#[tokio::test]
async fn a_write_with_a_token_of_its_caller_runs_once() {
    let fake = Fake::start(1, &[]);
    let token = Token { issued_ms: 1, client: 7, seq: 0 };
    for _ in 0..2 {
        let (client, batch) = (connect(&fake).await, Batch::new().add("n", 5));
        let written = client.write("t", batch.token(token), WriteOptions::default()).await.unwrap();
        assert_eq!(written.committed().unwrap().counters, [Some(5)]);
    }
    assert_eq!(fake.state.lock().unwrap().runs, 1);
}

#[tokio::test]
async fn a_token_of_the_caller_is_never_replaced() {
    let fake = Fake::start(1, &[]);
    fake.faults(Faults { old_tokens: 1, ..Faults::default() });
    let (client, token) = (connect(&fake).await, Token { issued_ms: 1, client: 7, seq: 0 });
    let refused = client.write("t", Batch::new().set("k", "1").token(token), WriteOptions::default()).await;
    assert_eq!(refused.unwrap_err().reason(), Reason::TokenTooOld);
    assert_eq!(fake.state.lock().unwrap().runs, 0);
}

#[tokio::test]
async fn a_moved_leader_is_followed() {
    let fake = Fake::start(3, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "1").await.unwrap().committed().unwrap();
    for server in [2, 3, 1] {
        fake.lead(0, server);
        client.set("t", "k", "2").await.unwrap().committed().unwrap();
        assert_eq!(client.get("t", "k").await.unwrap().unwrap().value, bytes("2"));
    }
    assert_eq!(fake.state.lock().unwrap().runs, 4);
}

#[tokio::test]
async fn a_killed_leader_is_replaced() {
    let mut fake = Fake::start(3, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "1").await.unwrap().committed().unwrap();
    fake.kill(1);
    fake.lead(0, 2);
    client.set("t", "k", "2").await.unwrap().committed().unwrap();
    assert_eq!(client.get("t", "k").await.unwrap().unwrap().value, bytes("2"));
}

#[tokio::test]
async fn a_source_that_hears_of_no_changes_does_not_hide_the_leader() {
    // With its word for it, and without, as servers of older releases.
    for old_ms in [3_000, 0] {
        let mut fake = Fake::start(3, &[]);
        let client = connect(&fake).await;
        client.set("t", "k", "1").await.unwrap().committed().unwrap();
        fake.cut_off(1, old_ms);
        fake.lead(0, 3);
        fake.kill(2);
        let client = Client::builder().endpoints(fake.addresses[..1].to_vec()).timeout(DEADLINE);
        let client = client.connect().await.unwrap();
        client.set("t", "k", "2").await.unwrap().committed().unwrap();
        assert_eq!(client.get("t", "k").await.unwrap().unwrap().value, bytes("2"));
    }
}

#[tokio::test]
async fn an_old_map_will_do_when_nobody_has_a_newer_one() {
    let fake = Fake::start(2, &[]);
    fake.cut_off(1, 3_000);
    fake.cut_off(2, 9_000);
    let client = connect(&fake).await;
    client.set("t", "k", "1").await.unwrap().committed().unwrap();
}

#[tokio::test]
async fn a_leader_that_vanishes_without_a_word_is_replaced_in_time() {
    let fake = Fake::start(3, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "1").await.unwrap().committed().unwrap();
    fake.faults(Faults { vanished: Some(1), ..Faults::default() });
    let began = tokio::time::Instant::now();
    let (written, read, ()) = tokio::join!(client.set("t", "k", "2"), client.get("t", "k"), async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        fake.lead(0, 2);
    });
    written.unwrap().committed().unwrap();
    assert!(read.unwrap().is_some());
    assert!(began.elapsed() < ebla_tiers::limit(Duration::from_secs(3)), "it took {:?}", began.elapsed());
    assert_eq!(fake.state.lock().unwrap().runs, 2);
}

#[tokio::test]
async fn a_retry_of_a_lost_answer_does_not_run_twice() {
    let fake = Fake::start(1, &[]);
    fake.faults(Faults { lost_answers: 3, ..Faults::default() });
    let client = connect(&fake).await;
    let added = client.add("t", "n", 1).await.unwrap().committed().unwrap();
    assert_eq!(added.counters, [Some(1)]);
    let state = fake.state.lock().unwrap();
    assert_eq!((state.runs, state.arrivals), (1, 4));
}

#[tokio::test]
async fn a_lost_insert_is_not_reported_as_a_failed_condition() {
    let fake = Fake::start(1, &[]);
    fake.faults(Faults { lost_answers: 1, ..Faults::default() });
    let client = connect(&fake).await;
    client.insert_if_absent("t", "k", "v").await.unwrap().committed().unwrap();
    let error = client.insert_if_absent("t", "k", "w").await.unwrap_err();
    assert_eq!(
        (error.reason(), error.is_definite(), error.is_retryable()),
        (Reason::ConditionFailed, true, false)
    );
}

#[tokio::test]
async fn overload_is_waited_out() {
    let fake = Fake::start(1, &[]);
    fake.faults(Faults { overloads: 3, ..Faults::default() });
    let client = connect(&fake).await;
    client.set("t", "k", "v").await.unwrap().committed().unwrap();
    assert_eq!(fake.state.lock().unwrap().runs, 1);
}

#[tokio::test]
async fn a_limit_is_waited_out_for_as_long_as_the_server_says() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    let limit = || {
        fake.faults(Faults { limited: 2, ..Faults::default() });
        Instant::now()
    };
    let begin = limit();
    client.set("t", "k", "v").await.unwrap().committed().unwrap();
    assert!(begin.elapsed() >= Duration::from_millis(200));
    let begin = limit();
    assert_eq!(client.get("t", "k").await.unwrap().unwrap().value, bytes("v"));
    assert!(begin.elapsed() >= Duration::from_millis(200));

    fake.faults(Faults { limited: 100, ..Faults::default() });
    let error = client.with_timeout(Duration::from_millis(250)).get("t", "k").await.unwrap_err();
    assert!(error.is_retryable() && error.message().contains("slower"), "{error}");
}

#[tokio::test]
async fn silence_after_sending_is_an_unknown_outcome() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "v").await.unwrap().committed().unwrap();
    fake.faults(Faults { mute: true, ..Faults::default() });
    let impatient = client.with_timeout(Duration::from_secs(1));
    let Outcome::Unknown(ticket) = impatient.set("t", "k", "w").await.unwrap() else {
        panic!("should be unknown")
    };
    let ticket: Ticket = ticket.to_string().parse().unwrap();
    assert_eq!(client.outcome(&ticket).await.unwrap(), Outcome::Reverted);
}

#[tokio::test]
async fn many_calls_share_a_stream() {
    let fake = Fake::start(2, &["m"]);
    let client = connect(&fake).await;
    let mut tasks = tokio::task::JoinSet::new();
    for i in 0..500u32 {
        let client = client.clone();
        tasks.spawn(async move {
            let key = format!("{}{i}", if i % 2 == 0 { 'a' } else { 'z' });
            client.set("t", key.clone(), i.to_string()).await.unwrap().committed().unwrap();
            let cell = client.get("t", key).await.unwrap().unwrap();
            assert_eq!(cell.value.into_bytes(), i.to_string());
        });
    }
    while let Some(done) = tasks.join_next().await {
        done.unwrap();
    }
    assert_eq!(client.count("t", Scan::all()).await.unwrap().count, 500);
}

/// Sets rows at the same time, from one task: the writes leave in one frame.
async fn set_together(client: &Client) -> Vec<Committed> {
    let writes = ["a", "b", "c", "d"].map(|key| client.set("t", key, key));
    let outcomes = try_join_all(writes).await.unwrap();
    outcomes.into_iter().map(|outcome| outcome.committed().unwrap()).collect()
}

#[tokio::test]
async fn writes_that_leave_together_are_one_batch_and_run_once_if_its_answer_is_lost() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "v").await.unwrap().committed().unwrap();
    fake.faults(Faults { lost_answers: 1, ..Faults::default() });
    for _ in 0..2 {
        let written = set_together(&client).await;
        assert!(written.iter().all(|write| write.ts == written[0].ts && write.counters == [None]));
        assert!(written.iter().all(|write| write.session.is_some() && write.level.is_some()));
    }
    assert_eq!(fake.state.lock().unwrap().runs, 3);
    assert_eq!(keys(&client, Scan::all()).await, ["a", "b", "c", "d", "k"]);
}

#[tokio::test]
async fn writes_whose_batch_was_refused_are_written_alone() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "v").await.unwrap().committed().unwrap();
    fake.faults(Faults { overloads: 1, ..Faults::default() });
    set_together(&client).await;
    let state = fake.state.lock().unwrap();
    assert_eq!((state.runs, state.arrivals), (5, 5));
}

#[tokio::test]
async fn writes_whose_batch_never_ran_are_written_alone() {
    let fake = Fake::start(3, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "v").await.unwrap().committed().unwrap();
    fake.faults(Faults { vanished: Some(1), ..Faults::default() });
    let (written, ()) = tokio::join!(set_together(&client), async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        fake.lead(0, 2);
    });
    assert_eq!((written.len(), fake.state.lock().unwrap().runs), (4, 5));
}

#[tokio::test]
async fn a_client_whose_token_was_revoked_is_told_at_once() {
    let fake = Fake::start(1, &[]);
    fake.faults(Faults { revoked: true, ..Faults::default() });
    let client = connect(&fake).await;
    assert_eq!(client.get("t", "k").await.unwrap_err().reason(), Reason::Unauthenticated);
    let refused = client.set("t", "k", "1").await.unwrap_err();
    assert!(refused.is_definite() && refused.reason() == Reason::Unauthenticated, "{refused}");
}

#[tokio::test]
async fn a_stream_ends_with_its_client() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "1").await.unwrap().committed().unwrap();
    let open = || fake.state.lock().unwrap().pipes;
    assert_eq!(open(), 1);
    drop(client);
    let ended = async {
        while open() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, ended).await.unwrap();
}

#[tokio::test]
async fn a_server_that_knows_no_lines_is_asked_once_and_keeps_its_stream() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "1").await.unwrap().committed().unwrap();
    let asked = async {
        while fake.state.lock().unwrap().lines_wanted == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, asked).await.unwrap();
    for _ in 0..3 {
        assert!(client.get("t", "k").await.unwrap().is_some());
    }
    let state = fake.state.lock().unwrap();
    assert_eq!((state.lines_wanted, state.pipes), (1, 1));
}

#[tokio::test]
async fn scans_cross_tablets_in_every_direction() {
    let fake = Fake::start(3, &["c", "h", "p"]);
    let names = fill(&fake);
    let client = connect(&fake).await;
    assert!(is_shared(&client.scan("t", Scan::all()).unwrap()));
    assert_eq!(keys(&client, Scan::all()).await, names);
    let reversed: Vec<_> = names.iter().rev().cloned().collect();
    assert_eq!(keys(&client, Scan { reverse: true, ..Scan::all() }).await, reversed);
    assert_eq!(keys(&client, Scan { limit: Some(25), ..Scan::all() }).await, names[..25]);
    assert_eq!(keys(&client, Scan { limit: Some(25), reverse: true, ..Scan::all() }).await, reversed[..25]);
    assert_eq!(keys(&client, Scan::prefix("h")).await, names[70..80]);
    assert_eq!(keys(&client, Scan::range("b5", "h2")).await, names[15..72]);
    assert_eq!(keys(&client, Scan { limit: Some(0), ..Scan::all() }).await, Vec::<String>::new());
    assert_eq!(client.count("t", Scan::all()).await.unwrap().count, 260);
    assert_eq!(client.count("t", Scan { limit: Some(41), ..Scan::all() }).await.unwrap().count, 41);
    assert_eq!(client.scan("t", Scan::range("b", "a")).unwrap_err().reason(), Reason::BadRequest);
}

#[tokio::test]
async fn broken_scans_go_on_without_gap_or_repeat() {
    let fake = Fake::start(3, &["c", "h", "p"]);
    let names = fill(&fake);
    let client = connect(&fake).await;
    for reverse in [false, true] {
        fake.faults(Faults { broken_scans: 7, ..Faults::default() });
        let mut expected = names.clone();
        if reverse {
            expected.reverse();
        }
        assert_eq!(keys(&client, Scan { reverse, ..Scan::all() }).await, expected);
        fake.faults(Faults { broken_scans: 7, ..Faults::default() });
        assert_eq!(client.count("t", Scan { reverse, ..Scan::all() }).await.unwrap().count, 260);
    }
}

#[tokio::test]
async fn a_scan_reads_all_tablets_at_the_latest_time_of_their_leaders() {
    let fake = Fake::start(2, &["h", "p"]);
    let names = fill(&fake);
    let client = connect(&fake).await;
    let mut rows = client.scan("t", Scan::all()).unwrap();
    let first = rows.try_next().await.unwrap().unwrap();
    fake.state.lock().unwrap().put("z99", "late");
    let rest: Vec<_> = rows.try_collect().await.unwrap();
    assert_eq!((first.key, rest.len()), (Bytes::from("a0"), names.len() - 1));
    let asked = fake.state.lock().unwrap().scanned_at.clone();
    let (questions, reads): (Vec<u64>, Vec<u64>) = asked.into_iter().partition(|at| *at == 0);
    assert!(questions.len() <= 2, "each server tells its time once, not {} times", questions.len());
    assert!(reads.len() >= 3 && reads.iter().all(|at| *at == reads[0]), "{reads:?}");
}

#[tokio::test]
async fn a_scan_sees_the_writes_of_a_leader_that_does_not_tell_its_time() {
    let mut fake = Fake::start(2, &["h"]);
    let names = fill(&fake);
    let client = connect(&fake).await;
    let lags_until = Some(Instant::now() + Duration::from_millis(CLOCK_OFFSET_MS_MAX));
    fake.faults(Faults { vanished: Some(2), lags_until, ..Faults::default() });
    assert_eq!(keys(&client, Scan::all()).await, names);
    // A dead leader does not block a scan that ends before its tablet.
    fake.kill(2);
    assert_eq!(keys(&client, Scan { limit: Some(25), ..Scan::all() }).await, names[..25]);
}

#[tokio::test]
async fn a_scan_waits_for_a_leader_whose_clock_is_far_ahead() {
    let fake = Fake::start(2, &["h"]);
    let names = fill(&fake);
    let client = connect(&fake).await;
    let ahead = ebla_kernel::hlc::Hlc::new(100 * CLOCK_OFFSET_MS_MAX, 0).0;
    let reached = Instant::now() + Duration::from_millis(CLOCK_OFFSET_MS_MAX);
    fake.faults(Faults { ahead: Some((ahead, reached)), ..Faults::default() });
    assert_eq!(keys(&client, Scan::all()).await, names);
    assert_eq!(fake.state.lock().unwrap().scanned_at.last(), Some(&ahead));
}

#[tokio::test]
async fn a_short_scan_is_one_call() {
    let fake = Fake::start(2, &["h"]);
    let names = fill(&fake);
    let client = connect(&fake).await;
    let asked = || fake.state.lock().unwrap().scans;
    assert_eq!(keys(&client, Scan { limit: Some(3), ..Scan::all() }).await, names[..3]);
    assert_eq!(keys(&client, Scan::range("h2", "h4")).await, names[72..74]);
    let last = Scan { limit: Some(2), reverse: true, ..Scan::all() };
    assert_eq!(keys(&client, last).await, ["z9", "z8"]);
    assert_eq!(client.count("t", Scan::range("b1", "b3")).await.unwrap().count, 2);
    assert_eq!(asked(), (4, 0));
    // The page ends before the scan does, at this leader and at the border to another one.
    assert_eq!(keys(&client, Scan::prefix("b")).await, names[10..20]);
    assert_eq!(keys(&client, Scan { limit: Some(9), ..Scan::range("g5", "") }).await, names[65..74]);
    assert!(asked().1 > 0);
}

#[tokio::test]
async fn a_short_scan_goes_on_behind_the_border_of_its_tablet() {
    let fake = Fake::start(1, &["b2", "b3"]);
    let names = fill(&fake);
    let client = connect(&fake).await;
    let scan = Scan { limit: Some(6), ..Scan::range("b0", "") };
    assert_eq!(keys(&client, scan).await, names[10..16]);
    let scan = Scan { limit: Some(6), reverse: true, ..Scan::range("", "b4") };
    assert_eq!(keys(&client, scan).await, ["b3", "b2", "b1", "b0", "a9", "a8"]);
    let read = fake.state.lock().unwrap().scanned_at.clone();
    assert_eq!(read.iter().filter(|at| **at == 0).count(), 2, "each scan has one time: {read:?}");
}

#[tokio::test]
async fn a_leader_that_moves_between_tablets_of_a_scan_is_followed() {
    let fake = Fake::start(3, &["h", "p"]);
    let names = fill(&fake);
    let client = connect(&fake).await;
    assert_eq!(keys(&client, Scan::all()).await, names);
    fake.lead(1, 1);
    fake.lead(2, 2);
    assert_eq!(keys(&client, Scan::all()).await, names);
}

#[tokio::test]
async fn a_split_batch_reports_by_part() {
    let fake = Fake::start(2, &["m"]);
    let client = connect(&fake).await;
    let batch = Batch::new().set("a", "1").set("z", "2").set("b", "3");
    let parts = client.write_split("t", batch, WriteOptions::default()).await.unwrap();
    let places: Vec<_> = parts.iter().map(|part| part.ops.clone()).collect();
    assert_eq!(places, [vec![0, 2], vec![1]]);
    assert!(parts.into_iter().all(|part| part.result.unwrap().committed().is_ok()));
    let parts = client.delete_range("t", "b", "", WriteOptions::default()).await.unwrap();
    assert_eq!(parts.len(), 2);
    assert_eq!(keys(&client, Scan::all()).await, ["a"]);
}

#[tokio::test]
async fn a_split_batch_deletes_a_range_in_every_tablet() {
    let fake = Fake::start(2, &["h", "p"]);
    let names = fill(&fake);
    let client = connect(&fake).await;
    let range = Action::DeleteRange { from: "b".into(), to: Some("i".into()) };
    let batch = Batch::new().set("a", "1").op(None, range).set("z", "2");
    let parts = client.write_split("t", batch, WriteOptions::default()).await.unwrap();
    let places: Vec<_> = parts.iter().map(|part| part.ops.clone()).collect();
    assert_eq!(places, [vec![0, 1], vec![1], vec![2]]);
    let left = keys(&client, Scan::all()).await;
    let is_left = |name: &str| !("b".."i").contains(&name);
    assert!(names.iter().all(|name| left.contains(name) == is_left(name)), "{left:?}");
}

#[tokio::test]
async fn definite_errors_come_at_once() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    for (table, key, reason) in [("nope", "k", Reason::TableNotFound), ("t", "", Reason::BadRequest)] {
        let error = client.set(table, key, "v").await.unwrap_err();
        assert_eq!((error.reason(), error.is_definite()), (reason, true));
        assert_eq!(client.get_at(table, key, Hlc(1)).await.unwrap_err().reason(), reason);
    }
}

#[tokio::test]
async fn dead_endpoints_are_passed_over_and_named() {
    let fake = Fake::start(1, &[]);
    let dead = FreePort::find().unwrap().keep().to_string();
    let mixed = [dead.clone(), fake.addresses[0].clone()];
    let client = Client::builder().endpoints(mixed).timeout(DEADLINE).connect().await.unwrap();
    client.set("t", "k", "v").await.unwrap().committed().unwrap();
    let error = Client::builder().endpoints([dead.clone()]).connect().await.unwrap_err();
    assert_eq!(error.reason(), Reason::Unavailable);
    assert!(error.message().contains(&dead), "{error}");
}

#[tokio::test]
async fn a_client_that_remembers_addresses_needs_no_endpoint_that_lives() {
    let fake = Fake::start(2, &[]);
    let [fake_address, other_address] = [0, 1].map(|server| fake.addresses[server].clone());
    let file = std::env::temp_dir().join(format!("ebla-client-{}", std::process::id()));
    let builder = |endpoints: Vec<String>| {
        Client::builder().endpoints(endpoints).timeout(DEADLINE).remember(&file).connect()
    };
    let client = builder(fake.addresses.clone()).await.unwrap();
    client.set("t", "k", "v").await.unwrap().committed().unwrap();
    while !file.exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let dead = FreePort::find().unwrap().keep().to_string();
    let moved = builder(vec![dead]).await.unwrap();
    assert!(moved.get("t", "k").await.unwrap().is_some());
    drop(fake);
    for address in [&fake_address, &other_address] {
        while tokio::net::TcpStream::connect(address).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    // Each address is tried once.
    let lost = builder(vec![fake_address.clone()]).await.unwrap_err();
    let named = lost.message().matches(&fake_address).count();
    assert!(named == 1 && lost.message().contains(&other_address), "{lost}");
    std::fs::remove_file(&file).unwrap();
}

#[tokio::test]
async fn a_cluster_that_is_gone_is_a_definite_failure_of_new_writes() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "v").await.unwrap().committed().unwrap();
    drop(fake);
    tokio::time::sleep(Duration::from_millis(100)).await;
    let client = client.with_timeout(Duration::from_millis(300));
    for error in [client.get("t", "k").await.unwrap_err(), client.set("t", "k", "w").await.unwrap_err()] {
        assert!(error.is_definite() && error.is_retryable(), "{error}");
        assert_eq!(error.reason(), Reason::Unavailable);
    }
}

#[tokio::test]
async fn a_master_of_the_previous_release_gets_no_field_that_it_would_ignore() {
    let fake = Fake::start(1, &[]);
    fake.routes.send_modify(|map| map.cluster_version = 0);
    let admin = connect(&fake).await.admin();
    let plain = v1::CreateTableRequest::default();
    assert_eq!(admin.create_table(plain.clone()).await.unwrap_err().reason(), Reason::TableExists);
    assert_eq!(admin.create_table(plain.together(1)).await.unwrap_err().reason(), Reason::NotFinalized);
    assert_eq!(admin.drop_table("t").await.unwrap_err().reason(), Reason::NotFinalized);
    let purged = admin.drop_table(v1::DropTableRequest::purging("t")).await;
    assert_eq!(purged.unwrap_err().reason(), Reason::TableNotFound);
}

#[tokio::test]
async fn operators_calls_find_the_leading_master() {
    let fake = Fake::start(3, &[]);
    let client =
        Client::builder().endpoints([fake.addresses[0].clone()]).timeout(DEADLINE).connect().await.unwrap();
    assert_eq!(client.admin().list_tables(Default::default()).await.unwrap().len(), 1);
    assert_eq!(client.admin().drop_table("x").await.unwrap_err().reason(), Reason::TableNotFound);
    let slow = client.with_timeout(Duration::from_millis(200));
    fake.faults(Faults { no_masters: true, ..Faults::default() });
    assert_eq!(slow.admin().status().await.unwrap_err().reason(), Reason::Unavailable);
    fake.faults(Faults::default());
    let too_old = client.admin().list_masters().await.unwrap_err();
    assert_eq!(too_old.reason(), Reason::NotFinalized);
    assert!(too_old.message().contains(&fake.addresses[2]) && too_old.message().contains("upgrade"));
}

#[tokio::test]
async fn copies_answer_reads_that_may_be_old() {
    let fake = Fake::start(3, &[]);
    let client = connect(&fake).await;
    let committed = client.set("t", "k", "1").await.unwrap().committed().unwrap();
    let session = committed.session.unwrap();
    assert_eq!((session.lineage, session.ts), (1, committed.ts.0));
    let reads = [Consistency::Bounded(Duration::from_secs(5)), Consistency::Session(session)];
    let copy_reads = || fake.state.lock().unwrap().copy_reads;
    let (began, mut has_leader_answered) = (Instant::now(), false);
    while !has_leader_answered || copy_reads() < 5 || fake.state.lock().unwrap().calls.len() < 3 {
        assert!(began.elapsed() < DEADLINE, "a copy gets no reads");
        for read in reads {
            let before = copy_reads();
            assert_eq!(client.get_with("t", "k", read).await.unwrap().unwrap().value, bytes("1"));
            has_leader_answered |= copy_reads() == before;
        }
        assert!(client.get_with("t", "none", Consistency::Linearizable).await.unwrap().is_none());
    }
}

#[tokio::test]
async fn the_callers_of_a_gateway_avoid_a_silent_copy_until_it_answers_again() {
    let fake = Fake::start(3, &[]);
    let gateway = connect(&fake).await;
    gateway.set("t", "k", "1").await.unwrap().committed().unwrap();
    let consistency = v1::Consistency::Bounded as i32;
    let get = v1::GetRequest { table: "t".to_owned(), key: "k".into(), consistency, ..Default::default() };
    let calls = |server: u64| fake.state.lock().unwrap().calls.get(&server).copied().unwrap_or(0);
    fake.faults(Faults { vanished: Some(1), ..Faults::default() });
    let began = Instant::now();
    // During a stall, the other copies seem slow too. Callers that each learn alone ask it 100 times in every round.
    loop {
        let before = calls(1);
        for _ in 0..100 {
            let caller = gateway.internal().for_caller(None).unwrap();
            for _ in 0..4 {
                assert!(caller.internal().forward_get(get.clone()).await.unwrap().found);
            }
        }
        let asked = calls(1) - before;
        if asked < 40 {
            break;
        }
        assert!(began.elapsed() < DEADLINE, "the silent leader got {asked} of 400 reads");
    }
    fake.faults(Faults::default());
    let began = Instant::now();
    loop {
        let before = calls(1);
        for _ in 0..100 {
            gateway.internal().forward_get(get.clone()).await.unwrap();
        }
        // Probes alone are fewer.
        if calls(1) > before + 20 {
            return;
        }
        assert!(began.elapsed() < DEADLINE, "it is still avoided");
    }
}

#[tokio::test]
async fn a_second_copy_answers_for_a_silent_one_in_time() {
    let fake = Fake::start(2, &[]);
    fake.faults(Faults { vanished: Some(1), ..Faults::default() });
    let until = Instant::now() + DEADLINE;
    while !fake.state.lock().unwrap().calls.contains_key(&1) {
        assert!(Instant::now() < until, "no read goes to the silent copy");
        let (client, began) = (connect(&fake).await, Instant::now());
        assert!(client.get_with("t", "k", Consistency::Bounded(DEADLINE)).await.unwrap().is_none());
        assert!(began.elapsed() < ebla_tiers::limit(Duration::from_millis(300)));
    }
}

#[tokio::test]
async fn the_leader_answers_for_copies_that_cannot() {
    let mut fake = Fake::start(3, &[]);
    let client = connect(&fake).await;
    client.set("t", "k", "1").await.unwrap().committed().unwrap();
    fake.faults(Faults { behind: true, ..Faults::default() });
    fake.kill(3);
    for _ in 0..10 {
        let read = Consistency::Bounded(Duration::from_secs(5));
        assert_eq!(client.get_with("t", "k", read).await.unwrap().unwrap().value, bytes("1"));
    }
    assert_eq!(fake.state.lock().unwrap().copy_reads, 0);
}

#[tokio::test]
async fn the_next_copy_answers_when_the_nearest_one_has_gone_and_no_other_leads() {
    let mut fake = Fake::start(3, &[]);
    connect(&fake).await.set("t", "k", "1").await.unwrap().committed().unwrap();
    fake.routes.send_modify(|map| {
        map.version += 1;
        map.servers[1].zone = "here".to_owned();
        map.tablets[0].leader_server_id = 2;
        map.tables[0].spec.as_mut().unwrap().shape = TableShape::Crdt as i32;
    });
    let builder = Client::builder().endpoints(fake.addresses.clone()).zone("here");
    let client = builder.timeout(DEADLINE).connect().await.unwrap();
    let bounded = Consistency::Bounded(Duration::from_secs(5));
    assert_eq!(client.get_with("t", "k", bounded).await.unwrap().unwrap().value, bytes("1"));
    fake.kill(2);
    let client = client.with_timeout(Duration::from_millis(500));
    for _ in 0..40 {
        if client.get_with("t", "k", bounded).await.is_ok() {
            return;
        }
    }
    panic!("the client asks no other copy");
}

#[tokio::test]
async fn a_write_that_a_failover_dropped_is_told() {
    let fake = Fake::start(3, &[]);
    let client = connect(&fake).await;
    let lost = Consistency::Session(SessionToken { lineage: 9, epoch: 1, seq: 1, ts: 1 });
    for _ in 0..50 {
        if let Err(error) = client.get_with("t", "k", lost).await {
            assert_eq!((error.reason(), error.is_retryable()), (Reason::WriteLost, false));
            return;
        }
    }
    panic!("no copy was ever asked");
}

#[tokio::test]
async fn levels_that_a_table_cannot_have_are_refused_at_once() {
    let fake = Fake::start(1, &[]);
    let client = connect(&fake).await;
    for level in [AckLevel::Leader, AckLevel::InSync, AckLevel::Copies(2), AckLevel::Copies(3)] {
        client.check_ack("t", level).await.unwrap();
    }
    for copies in [1, 4] {
        let error = client.check_ack("t", AckLevel::Copies(copies)).await.unwrap_err();
        assert!(error.reason() == Reason::BadRequest && error.message().contains("2 to 3"), "{error}");
    }
}

#[tokio::test]
async fn ledgers_of_all_servers_are_asked_and_silent_ones_named() {
    let mut fake = Fake::start(3, &[]);
    let client = connect(&fake).await;
    fake.kill(2);
    let lost = client.list_lost("").await.unwrap().lost;
    assert_eq!(lost.records.iter().map(|record| record.server_id).collect::<Vec<_>>(), [1, 3]);
    assert_eq!(lost.unreachable.iter().map(|(server, _)| server.id).collect::<Vec<_>>(), [2]);
    assert_eq!(client.list_lost("t").await.unwrap().lost.records.len(), 1);
    assert_eq!(client.list_lost("none").await.unwrap_err().reason(), Reason::TableNotFound);

    let first = client.list_lost(LostQuery { limit: 1, .."".into() }).await.unwrap();
    let place = LostPlace { server_id: 1, id: 7 };
    assert_eq!((first.lost.records.len(), first.followed), (1, Some(place)));
    assert!(first.lost.unreachable.is_empty(), "server 2 comes later");
    let rest = client.list_lost(LostQuery { table: "", after: place, limit: 1 }).await.unwrap();
    assert_eq!((rest.lost.records[0].server_id, rest.followed), (3, None));
    assert_eq!(rest.lost.unreachable.len(), 1);

    let server = &client.admin().list_servers().await.unwrap()[2].server.clone().unwrap();
    let entries: Vec<_> = client.show_lost(server, 7).await.unwrap().try_collect().await.unwrap();
    assert_eq!(entries.iter().map(|entry| entry.seq).collect::<Vec<_>>(), [1, 2, 3]);
    let error = client.show_lost(server, 8).await.err().unwrap();
    assert_eq!(error.reason(), Reason::RecordNotFound);
    client.discard_lost(server, 7).await.unwrap();
    assert_eq!(client.discard_lost(server, 8).await.unwrap_err().reason(), Reason::RecordNotFound);
}

#[tokio::test]
async fn leadership_is_handed_over() {
    let fake = Fake::start(2, &[]);
    let admin = connect(&fake).await.admin();
    let answer = admin.transfer_leader(1, 2).await.unwrap();
    assert_eq!((answer.job_id, answer.tablet.unwrap().tablet.unwrap().leader_server_id), (7, 2));
    assert_eq!(admin.transfer_leader(1, 1).await.unwrap_err().reason(), Reason::NotTransferable);
    let late = admin.transfer_leader(1, 3).await.unwrap_err();
    assert_eq!((late.reason(), late.message()), (Reason::TimedOut, "it did not take over"));
    assert_eq!(admin.transfer_leader(9, 1).await.unwrap_err().reason(), Reason::TabletNotFound);
}
