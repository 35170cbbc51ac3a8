//! Clients that take one lock, and write behind its fence. Some never renew it, and go on writing as a paused holder would.

use super::{LOCKS, World, note_outcome, pause};
use crate::record::{Call, What, now};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Batch, Client, LockOptions};
use rand::RngExt as _;
use std::sync::Arc;
use std::time::Duration;

const OPTIONS: LockOptions = LockOptions { ttl: Duration::from_secs(1), wait: Some(Duration::from_secs(5)) };

/// Takes the lock again and again. The lock and the row that it guards are in different tablets.
pub async fn hold(world: Arc<World>, client: Client, number: u64) {
    let (client, mut rng) = (client.with_timeout(Duration::from_secs(3)), world.rng(20, number));
    while world.goes_on() {
        pause(&mut rng, 20..200).await;
        let Ok((fence, _)) = client.internal().acquire_lock(LOCKS, "lock".into(), OPTIONS).await else {
            continue;
        };
        let (who, overstays) = (world.value("holder"), rng.random_bool(0.3));
        for _ in 0..if overstays { 10 } else { 2 } {
            let mut call = Call { begun: now(), bound: fence.token, ..Call::new(&who, What::Fenced, "work") };
            let mut tx = client.begin();
            tx.check(LOCKS, fence.check());
            tx.write(LOCKS, Batch::new().set("work", who.clone()));
            note_outcome(&mut call, Box::pin(tx.commit()).await);
            world.note(call);
            pause(&mut rng, 50..250).await;
        }
        // If this fails, the lock expires.
        drop(client.release_lock(&fence).await);
    }
}
