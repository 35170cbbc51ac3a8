//! Clients that write rows and read them back.

use super::{REGISTERS, World, ask_early, get, only, pause, swap, tablet, write as write_call};
use crate::clients::counters;
use crate::judge::rows;
use crate::record::{Call, End, Said, What, now};
use ebla_client::{Batch, Client, v1};
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Sets, gets, swaps and deletes rows above the level `leader`.
pub async fn write(world: Arc<World>, client: Client, number: u64) {
    let who = format!("writer {number}");
    let mut rng = world.rng(1, number);
    let client =
        client.with_timeout(Duration::from_millis([1_500, 3_000, 6_000, 10_000][number as usize % 4]));
    while world.goes_on() {
        let (key, value, ack) = (world.strong_key(&mut rng), world.value(&who), world.strong(&mut rng));
        match rng.random_range(0..20) {
            0..7 => world.note(get(&client, &who, &key).await),
            7..13 => {
                let call = Call { value: Some(value.clone()), ..Call::new(&who, What::Set, &key) };
                world.note(write_call(&client, Batch::new().set(key, value), ack, call).await.0);
            }
            13 => {
                let call = Call::new(&who, What::Delete, &key);
                world.note(write_call(&client, Batch::new().delete(key), ack, call).await.0);
            }
            _ => {
                let seen = get(&client, &who, &key).await;
                let expected = seen.value.clone();
                world.note(seen);
                if let Some(expected) = expected {
                    let batch = swap(&key, &expected, &value);
                    let call = Call {
                        value: Some(value),
                        expected: Some(expected),
                        ..Call::new(&who, What::Swap, &key)
                    };
                    world.note(write_call(&client, batch, ack, call).await.0);
                }
            }
        }
        pause(&mut rng, 10..90).await;
    }
}

/// Gives up soon, and asks at once how the write ended. Sends an add that was reverted again with its token,
/// which must have no effect.
pub async fn hurry(world: Arc<World>, client: Client, number: u64) {
    let who = format!("hasty {number}");
    let mut rng = world.rng(2, number);
    while world.goes_on() {
        let brief =
            client.with_timeout(Duration::from_millis([3, 8, 20, 60, 200, 700][rng.random_range(0..6)]));
        let (batch, call) = some_write(&world, &who, &mut rng);
        let ack = if call.key.contains(rows::ANY) { world.any(&mut rng) } else { world.strong(&mut rng) };
        let (mut call, _) = write_call(&brief, batch, ack, call).await;
        if let Some(ticket) = ask_early(&client, &mut call, &mut rng).await
            && call.early == Some((Said::Reverted, 0))
            && call.what == What::Add
        {
            let again = counters::add_by_hand(&world, ticket.token, ack, call.clone(), 2).await;
            call.has_two_answers |= again.end == End::Done;
        }
        world.note(call);
        pause(&mut rng, 20..150).await;
    }
}

fn some_write(world: &World, who: &str, rng: &mut StdRng) -> (Batch, Call) {
    let value = world.value(who);
    let key = match rng.random_range(0..4) {
        0 => {
            let key = format!("{}/{}", tablet(rng), rows::COUNTER);
            return (Batch::new().add(key.clone(), 1), Call::new(who, What::Add, &key));
        }
        1 => format!("{}/{}{}", tablet(rng), rows::ANY, rng.random_range(0..2)),
        _ => world.strong_key(rng),
    };
    let call = Call { value: Some(value.clone()), ..Call::new(who, What::Set, &key) };
    (Batch::new().set(key, value), call)
}

/// Reads from one server, which need not lead: its answers must be right in any case.
pub async fn read_one_server(world: Arc<World>, number: usize) {
    let address = &world.servers[number];
    let who = format!("reader of {address}");
    let mut rng = world.rng(3, number as u64);
    let Ok(mut server) = only(address) else { return };
    while world.goes_on() {
        let key = world.strong_key(&mut rng);
        let request = v1::GetRequest {
            table: REGISTERS.to_owned(),
            key: key.clone().into(),
            consistency: v1::Consistency::Linearizable as i32,
            ..Default::default()
        };
        let begun = now();
        if let Ok(Ok(response)) = timeout(Duration::from_secs(5), server.get(request)).await {
            let got = response.into_inner();
            let value = got.found.then(|| String::from_utf8_lossy(&got.value).into_owned());
            let read = Call {
                begun,
                ended: now(),
                value,
                ts: got.ts,
                end: End::Done,
                ..Call::new(&who, What::Get, &key)
            };
            world.note(read);
        }
        pause(&mut rng, 20..70).await;
    }
}
