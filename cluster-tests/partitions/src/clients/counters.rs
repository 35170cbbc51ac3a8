//! Clients that count: by the library, and by hand with one token for many requests.

use super::{REGISTERS, World, get, only, pause, tablet, write};
use crate::judge::rows;
use crate::record::{Call, End, What, now};
use ebla_client::{AckLevel, Batch, Client, Ticket, Token, v1};
use ebla_proto::convert;
use futures::future::join_all;
use rand::RngExt as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{sleep, timeout};

/// Adds one to a counter, again and again.
pub async fn count(world: Arc<World>, client: Client, number: u64) {
    let who = format!("counter {number}");
    let mut rng = world.rng(6, number);
    let client = client.with_timeout(Duration::from_millis([1_500, 4_000][number as usize % 2]));
    let (me, mut seq) = (rng.random::<u128>(), 0);
    while world.goes_on() {
        let key = format!("{}/{}", tablet(&mut rng), rows::COUNTER);
        let ack = world.strong(&mut rng);
        let call = Call::new(&who, What::Add, &key);
        if rng.random_bool(0.2) {
            world.note(get(&client, &who, &key).await);
        } else if number.is_multiple_of(2) {
            world.note(write(&client, Batch::new().add(key, 1), ack, call).await.0);
        } else {
            seq += 1;
            let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let issued_ms = u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX);
            world.note(add_by_hand(&world, Token { issued_ms, client: me, seq }, ack, call, 8).await);
        }
        pause(&mut rng, 20..120).await;
    }
}

/// Sends one request to all servers, twice at the same time, until one of them says how it ended. So the
/// leader gets the request more than once.
pub async fn add_by_hand(
    world: &World,
    token: Token,
    ack: Option<AckLevel>,
    mut call: Call,
    tries: u32,
) -> Call {
    let key = call.key.clone();
    let op = v1::write_op::Op::Add(v1::AddOp { key: key.clone().into(), delta: 1, ttl_ms: 0 });
    let request = v1::WriteRequest {
        table: REGISTERS.to_owned(),
        ops: vec![v1::WriteOp { op: Some(op), condition: None }],
        ack: ack.map(convert::ack_to_wire),
        timeout_ms: 1_500,
        token: Some(convert::token_to_wire(token)),
        calls: 0,
    };
    let servers: Vec<_> = world.servers.iter().filter_map(|address| only(address).ok()).collect();
    call.ticket = Some(Ticket { token, table: REGISTERS.to_owned(), key: key.into() }.to_string());
    (call.is_strong, call.begun, call.end) = (ack != Some(AckLevel::Leader), now(), End::Unknown);
    for _ in 0..tries {
        let asked = servers.iter().chain(&servers).map(|server| {
            let (mut server, request) = (server.clone(), request.clone());
            async move { timeout(Duration::from_millis(1_700), server.write(request)).await }
        });
        for answer in join_all(asked).await.into_iter().flatten().flatten() {
            take(&mut call, &answer.into_inner());
        }
        if call.end != End::Unknown {
            break;
        }
        sleep(Duration::from_millis(150)).await;
    }
    call.ended = now();
    call
}

/// Notes one of many answers, which must all be the same.
fn take(call: &mut Call, answer: &v1::WriteResponse) {
    let end = match answer.outcome() {
        v1::WriteOutcome::Committed => End::Done,
        v1::WriteOutcome::Reverted => End::Reverted,
        _ => return,
    };
    let number = answer.results.first().and_then(|result| result.counter);
    let is_same = end == call.end && (end != End::Done || (call.ts, call.number) == (answer.ts, number));
    call.has_two_answers |= call.end != End::Unknown && !is_same;
    if end == End::Done {
        (call.ts, call.epoch, call.seq, call.number) = (answer.ts, answer.epoch, answer.seq, number);
        call.tablet = answer.tablet_id;
    }
    call.end = end;
}
