//! The decoder of the socket, and the server's core.

use crate::protocol::{
    Blob, Checksum, Decimal, Op, Page, Push, Pushing, Rebase, Receipt, Request, Response, Row, Update, Value,
    Write,
};
use crate::session::Session;
use crate::store::Store;
use crate::{Batch, Error, Keep, Scan};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rusqlite::Connection;
use serde_json::json;

const REQUESTS: [&str; 6] = [
    r#"{"type":"hello","version":1,"prefix":"a/","id":"000102030405060708090a0b0c0d0e0f","cursor":"1.2","read_only":false}"#,
    r#"{"type":"push","after":"","settled":0,"writes":[{"number":1,"name":"x","ops":[{"type":"add","key":"a/n","delta":"-1"},
        {"type":"set","key":"a/k","value":{"base64":"/w=="},"base":null},{"type":"delete","key":"a/d","base":{"counter":"1"}}]}]}"#,
    r#"{"type":"have","ranges":[[0,[["a/k",1]]]]}"#,
    r#"{"type":"push","after":"","settled":0,"writes":[{"number":1,"name":"x","ops":[{"type":"set","key":"a/k",
        "value_sha256":"0000000000000000000000000000000000000000000000000000000000000000",
        "base_sha256":"1111111111111111111111111111111111111111111111111111111111111111"}]}]}"#,
    r#"{"type":"held","keys":["a/k"]}"#,
    r#"{"type":"ack"}"#,
];

const RESPONSES: [&str; 3] = [
    r#"{"type":"welcome","id":"000102030405060708090a0b0c0d0e0f"}"#,
    r#"{"type":"update","since":null,"rows":[["a/n",{"counter":"1"},1]],"deleted":["a/d"],"more":false,"cursor":null,"ts":"1",
        "receipt":{"number":1,"name":"","refused":[{"number":1,"reason":"changed","message":""}]}}"#,
    r#"{"type":"digests","from":"a/","ranges":[["a/m",1],[null,0]]}"#,
];

/// Replaces some tokens of a message.
fn mutated(messages: &[&str], dice: &mut SmallRng) -> String {
    let others = [
        "",
        "0",
        "-1",
        "18446744073709551615",
        "9223372036854775807",
        "1e999",
        "null",
        "[]",
        "{}",
        "\\ud800",
        "ä",
        "[[[[",
    ];
    let tokens = messages
        .choose(dice)
        .unwrap()
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_alphanumeric() && b.is_ascii_alphanumeric());
    let mut tokens: Vec<&str> = tokens.map(|token| std::str::from_utf8(token).unwrap()).collect();
    for _ in 0..dice.random_range(1..3) {
        let at = dice.random_range(0..tokens.len());
        tokens[at] = if dice.random() { others.choose(dice).unwrap() } else { tokens.choose(dice).unwrap() };
    }
    tokens.concat()
}

fn session() -> Session {
    let mut session = Session::new(
        Store::initialize(Connection::open_in_memory().unwrap(), &super::settings("a/")).unwrap(),
    );
    session.hello(None).unwrap();
    session
}

fn page(rows: impl IntoIterator<Item = usize>) -> Page {
    let row = |at| Row::new(format!("a/{at:0100}").into(), Value::Counter(1));
    Page { from: Blob("a/".into()), rows: rows.into_iter().map(row).collect(), end: None }
}

#[test]
fn mutated_requests_are_refused_or_read_back() {
    let (mut dice, mut accepted) = (SmallRng::seed_from_u64(1), 0);
    for _ in 0..30_000 {
        let decoded = Request::decode(&mutated(&REQUESTS, &mut dice));
        let Ok(request) = decoded.inspect_err(|error| assert_eq!(error.reason(), "BAD_REQUEST")) else {
            continue;
        };
        assert_eq!(Request::decode(&serde_json::to_string(&request).unwrap()).as_ref(), Ok(&request));
        accepted += 1;
        match request {
            Request::Push(push) if push.check(b"a/").is_ok() => {
                let Some(push) = Rebase::new(&push, 0).finish() else { continue };
                _ = Pushing::begin(Receipt::default(), &push).map(|one| one.attempt())
            }
            Request::Have(have) => assert!(page(0..3).corrections(have).0.len() <= 3),
            Request::Push(_) | Request::Hello(_) | Request::Token(_) | Request::Held(_) | Request::Ack => {}
        }
    }
    assert!(accepted > 1_000);
}

#[test]
fn mutated_responses_lose_no_write() {
    let (mut dice, mut session, mut writes) = (SmallRng::seed_from_u64(1), session(), 0);
    let mut refused = 0;
    for _ in 0..10_000 {
        let Ok(response) = serde_json::from_str(&mutated(&RESPONSES, &mut dice)) else { continue };
        writes = session.store.transact(|transaction| transaction.write(Batch::new().add("a/k", 1))).unwrap();
        if session.receive(response).is_err() {
            session.hello(None).unwrap();
        }
        for conflict in session.store.conflicts().unwrap() {
            refused += conflict.rows[0].delta.unwrap().cast_unsigned();
            session
                .store
                .transact(|transaction| transaction.resolve(conflict.number, Keep::Theirs, &[]))
                .unwrap();
        }
    }
    assert!(refused > 0);
    assert_eq!(session.store.head().unwrap().status().pending + refused, writes);
}

#[test]
fn unknown_fields_are_refused_at_every_level() {
    for request in REQUESTS {
        assert!(Request::decode(request).is_ok(), "{request}");
        for (at, _) in request.match_indices('}') {
            let longer = format!("{},\"extra\":1{}", &request[..at], &request[at..]);
            assert!(Request::decode(&longer).is_err(), "{longer}");
        }
    }
}

#[test]
fn refusals_cost_linear_work_whether_or_not_the_table_names_the_operation() {
    let add = |number: u64| Op::Add { key: Blob("a/n".into()), delta: Decimal(number.cast_signed()) };
    let writes =
        (1..=1_000).map(|number| Write { number, name: number.to_string(), ops: vec![add(number); 2] });
    let push = Push { after: String::new(), settled: 0, writes: writes.collect() };
    for (every, is_named) in [(1, true), (7, true), (400, true), (1, false), (7, false), (400, false)] {
        let (mut pushing, mut sent, mut applied) = (Pushing::begin(Receipt::default(), &push).unwrap(), 0, 0);
        while let Some(attempt) = pushing.attempt() {
            sent += attempt.ops.len();
            if let Some(op) =
                attempt.ops.iter().position(|op| matches!(op, Op::Add { delta, .. } if delta.0 % every == 0))
            {
                assert!(pushing.refuse(is_named.then_some(op), "changed", ""));
            } else {
                applied += attempt.ops.len();
                pushing.commit();
            }
        }
        let refused: Vec<i64> =
            pushing.into_receipt().refused.iter().map(|one| one.number.cast_signed()).collect();
        assert_eq!(refused, Vec::from_iter((1..=1_000).filter(|number| number % every == 0)));
        assert_eq!(applied, 2 * (1_000 - refused.len()));
        assert!(sent < 20 * 2_000, "{sent} operations for a refusal in every {every}");
    }
}

#[test]
fn checksums_do_not_let_a_push_outgrow_the_limits() {
    let value = vec![b'v'; 1 << 20];
    let op = json!({ "type": "set", "key": "a/k", "value_sha256": Checksum::of(&value) });
    for (writes, ops, fits) in [(1, 3, true), (1, 5, false), (1_000, 3, false)] {
        let writes = Vec::from_iter(
            (1..=writes).map(|number| json!({ "number": number, "name": "x", "ops": vec![&op; ops] })),
        );
        let push = serde_json::from_value(json!({ "after": "", "settled": 0, "writes": writes })).unwrap();
        let mut rebase = Rebase::new(&push, 0);
        rebase.learn(b"a/k", Some(&value));
        assert_eq!(rebase.finish().is_some(), fits);
    }
}

#[test]
fn conflicts_merge_only_while_they_can_be_kept() {
    let mut store = session().store;
    for write in 0..3 {
        let index = Batch::new().set("a/index", write.to_string());
        let batch = (0..400).fold(index, |batch, row| batch.set(format!("a/{write}/{row}"), ""));
        store.transact(|transaction| transaction.write(batch)).unwrap();
    }
    store.transact(|transaction| transaction.take_receipt(None)).unwrap();
    let conflicts = store.conflicts().unwrap();
    assert_eq!(
        Vec::from_iter(conflicts.iter().map(|one| (one.number, one.rows.len()))),
        [(2, 801), (3, 401)]
    );
    for conflict in conflicts {
        store.transact(|transaction| transaction.resolve(conflict.number, Keep::Mine, &[])).unwrap();
    }
    assert_eq!(store.get(b"a/index"), Ok(Some(Value::Bytes("2".into()))));
}

#[test]
fn a_resync_after_a_mass_delete_lists_a_bounded_number_of_keys() {
    let mut session = session();
    session.receive(Response::Update(Update { rows: page(0..10_000).rows, ..Update::default() })).unwrap();
    let left = page((0..100).filter(|at| *at != 40));
    let Ok(Some(Request::Have(have))) = session.receive(Response::Digests(left.digests())) else {
        panic!("no have")
    };
    assert_eq!(
        Vec::from_iter(have.ranges.iter().map(|(index, rows)| (*index, rows.len()))),
        [(1, 33), (3, 0)]
    );
    let mut expected = left.rows.clone().into_iter();
    let (rows, deleted) = left.corrections(have);
    session.receive(Response::Update(Update { rows, deleted, ..Update::default() })).unwrap();
    let compare = |key, value| {
        assert_eq!(Some(Row::new(key, value)), expected.next());
        Ok::<_, Error>(())
    };
    session.store.scan(&Scan::all(), compare).unwrap();
    assert_eq!(expected.next(), None);
}
