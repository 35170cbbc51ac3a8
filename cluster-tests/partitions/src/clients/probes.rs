//! Measures how long a tablet is not served: writes to it and reads from it ten times a second, without
//! waiting for the calls before.

use super::{REGISTERS, World};
use crate::record::{Probe, now};
use ebla_client::{Batch, Client, Outcome, WriteOptions};
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Rows of each tablet that are probed.
pub const ROWS: u64 = 8;

/// Key of a probed row.
pub fn key(tablet: char, number: u64) -> String {
    format!("{tablet}/p{}", number % ROWS)
}

/// Probes one tablet.
pub async fn probe(world: Arc<World>, client: Client, tablet: char) {
    let client = client.with_timeout(Duration::from_secs(2));
    let mut tasks = JoinSet::new();
    for number in 0.. {
        if !world.goes_on() {
            break;
        }
        for is_write in [true, false] {
            tasks.spawn(once(world.clone(), client.clone(), tablet, number, is_write));
        }
        while tasks.try_join_next().is_some() {}
        sleep(Duration::from_millis(100)).await;
    }
    while tasks.join_next().await.is_some() {}
}

async fn once(world: Arc<World>, client: Client, tablet: char, number: u64, is_write: bool) {
    let (begun, key) = (now(), key(tablet, number));
    let is_served = if is_write {
        let options = WriteOptions::default();
        let batch = Batch::new().set(key, format!("p{number}"));
        matches!(client.write(REGISTERS, batch, options).await, Ok(Outcome::Committed(_)))
    } else {
        client.get(REGISTERS, key).await.is_ok()
    };
    let probe = Probe { begun, ended: now(), tablet, is_write, is_served };
    world.probes.lock().unwrap_or_else(PoisonError::into_inner).push(probe);
}
