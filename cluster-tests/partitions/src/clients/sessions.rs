//! Clients that read copies: with the session of a write, or within a bound of age.

use super::{World, get, pause, read, swap, tablet, write};
use crate::judge::rows;
use crate::record::{Call, What};
use ebla_client::{Batch, Client, Consistency, SessionToken};
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Writes rows that a failover may drop, and reads them with and without a session.
pub async fn follow(world: Arc<World>, client: Client, number: u64) {
    let who = format!("session {number}");
    let mut rng = world.rng(4, number);
    let client = client.with_timeout(Duration::from_millis([2_000, 8_000][number as usize % 2]));
    let mut last: BTreeMap<String, SessionToken> = BTreeMap::new();
    while world.goes_on() {
        let is_any = rng.random_bool(0.3);
        let kind = if is_any { rows::ANY } else { rows::WEAK };
        let key = format!("{}/{kind}{}", tablet(&mut rng), rng.random_range(0..2));
        let ack = if is_any { world.any(&mut rng) } else { world.weak() };
        match rng.random_range(0..6) {
            0 | 1 => {
                let value = world.value(&who);
                let call = Call { value: Some(value.clone()), ..Call::new(&who, What::Set, &key) };
                let (call, session) = write(&client, Batch::new().set(key.clone(), value), ack, call).await;
                world.note(call);
                last.extend(session.map(|session| (key, session)));
            }
            2 => {
                let seen = get(&client, &who, &key).await;
                // A swap rests on what perhaps only the leader has.
                let expected = seen.value.clone().filter(|_| is_any);
                world.note(seen);
                if let Some(expected) = expected {
                    let value = world.value(&who);
                    let batch = swap(&key, &expected, &value);
                    let call = Call {
                        value: Some(value),
                        expected: Some(expected),
                        ..Call::new(&who, What::Swap, &key)
                    };
                    world.note(write(&client, batch, ack, call).await.0);
                }
            }
            _ => {
                let chosen = rng.random_range(0..last.len().max(1));
                let Some((key, session)) =
                    last.iter().nth(chosen).map(|(key, session)| (key.clone(), *session))
                else {
                    continue;
                };
                let call = Call { bound: session.ts, ..Call::new(&who, What::Session, &key) };
                let call = read(&client, Consistency::Session(session), call).await;
                if call.why.starts_with("WriteLost") {
                    last.remove(&key);
                }
                world.note(call);
            }
        }
        pause(&mut rng, 10..90).await;
    }
}

/// Reads any copy that is not too old.
pub async fn read_bounded(world: Arc<World>, client: Client, number: u64) {
    let who = format!("bounded {number}");
    let mut rng = world.rng(5, number);
    while world.goes_on() {
        let key = world.strong_key(&mut rng);
        let bound = [100, 500, 1_000, 3_000][rng.random_range(0..4)];
        let call = Call { bound, ..Call::new(&who, What::Bounded, &key) };
        world.note(read(&client, Consistency::Bounded(Duration::from_millis(bound)), call).await);
        pause(&mut rng, 20..80).await;
    }
}
