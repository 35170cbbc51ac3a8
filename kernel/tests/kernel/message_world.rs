//! The guarantees of rooms, on the cores of three servers under one seed. `room_world.rs` covers their bits.
//!
//! The leader hands over, loses its lease for a moment, loses a link, and crashes. What must hold:
//!
//! 1. The messages of one publisher to one room arrive in order.
//! 2. A subscriber that has missed a message is told before the next one, or at least in the end.
//! 3. No group's turn goes to a server that is down.
//! 4. No client publishes to the rooms of a table's changes.
//! 5. In the end, the events of presence add up to the true members.
//! 6. While all servers are up, the members of a group get equal shares.
//!
//! `ROOM_SEEDS` says how many seeds, `ROOM_SEED` runs one alone. With the feature `mutations` the bugs of
//! `Mutation::OF_MESSAGES` must be found.

mod world;

use crate::seeds::number;
use ebla_tiers::size;
use world::World;

#[test]
fn messages_arrive_in_order_or_their_gap_is_told() {
    let last = number("ROOM_SEEDS").unwrap_or(size(12, 100));
    for seed in number("ROOM_SEED").map_or(1..=last, |seed| seed..=seed) {
        let heard = World::new(seed)
            .run()
            .unwrap_or_else(|violation| panic!("{violation}\nrun it again with ROOM_SEED={seed}"));
        assert!(heard > 1_000, "seed {seed} hardly does anything: {heard} messages were heard");
    }
}

#[cfg(feature = "mutations")]
#[test]
fn every_seeded_bug_is_found() {
    use ebla_kernel::mutation::{Mutation, seed_bug};
    for mutation in Mutation::OF_MESSAGES {
        let found = (1..=number("ROOM_SEEDS").unwrap_or(1_000)).find_map(|seed| {
            seed_bug(Some(mutation));
            let outcome = World::new(seed).run();
            seed_bug(None);
            outcome.err().map(|violation| format!("seed {seed}: {violation}"))
        });
        println!("{mutation:?}: {found:?}");
        assert!(found.is_some(), "{mutation:?} was not found");
    }
}
