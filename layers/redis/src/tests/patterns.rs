//! Leases on patterns.

use super::world::World;
use crate::bug::{Bug, SEEDED};
use crate::limits::{PAGE_BYTES, PATTERN_KEPT_MS, PATTERNS_MAX};
use crate::protocol::{Refusal, Reply, packed};
use crate::store::keys::PATTERNS;
use crate::{PatternLease, Renewal};
use bytes::Bytes;

fn names(prefix: &str, count: usize) -> Vec<Bytes> {
    (0..count).map(|number| format!("{prefix}{number}:*").into()).collect()
}

fn renew(world: &mut World, lease: &mut PatternLease, patterns: &[Bytes]) -> Result<Renewal, Refusal> {
    let reply = world.send(lease.renew(patterns)?);
    lease.take(Reply::read(&mut &reply[..]).unwrap())
}

/// How many patterns get a message of this channel.
fn matched(world: &mut World, channel: &str) -> usize {
    world.messages.clear();
    world.call(&format!("publish {channel} x"));
    world.messages.len() - 1
}

#[test]
fn r9_a_pattern_is_matched_or_its_lease_has_lapsed() {
    for bug in [None, Some(Bug::LapseUnnoticed), Some(Bug::LateLeaseWins)] {
        SEEDED.set(bug);
        let (world, lease, own) = (&mut World::new(PAGE_BYTES), &mut PatternLease::new("", 1), names("a", 1));
        let late = lease.renew(&[]).unwrap();
        renew(world, lease, &own).unwrap();
        world.send(late);
        let is_matched = matched(world, "a0:") == 1;
        world.now_ms += PATTERN_KEPT_MS;
        // The first answer is lost.
        world.send(lease.renew(&own).unwrap());
        let renewals = [renew(world, lease, &own), renew(world, lease, &own)];
        assert_eq!(
            is_matched && renewals == [Ok(Renewal::Lapsed), Ok(Renewal::Held)],
            bug.is_none(),
            "{bug:?}"
        );
    }
}

#[test]
fn a_token_uses_up_only_its_own_patterns() {
    let (world, full) = (&mut World::new(PAGE_BYTES), names("a", PATTERNS_MAX));
    let [first, second, other] =
        &mut [("a", 1), ("a", 2), ("b", 3)].map(|(token, hub)| PatternLease::new(token, hub));
    renew(world, first, &full).unwrap();
    renew(world, second, &full[..1]).unwrap();
    assert!(renew(world, second, &names("more", 1)).is_err());
    renew(world, other, &names("b", PATTERNS_MAX)).unwrap();
    assert_eq!(matched(world, "a0:"), 1);
    renew(world, first, &names("next", PATTERNS_MAX - 1)).unwrap();
    assert_eq!(["a0:", "a1:", "next1:", "more0:"].map(|channel| matched(world, channel)), [1, 0, 1, 0]);
}

#[test]
fn patterns_without_a_lease_stay_until_their_end() {
    let (world, lease) = (&mut World::new(PAGE_BYTES), &mut PatternLease::new("", 1));
    world.store.rows.insert(PATTERNS, packed::pack([packed::record(&[world.now_ms + 5], b"a0:*")]).into());
    renew(world, lease, &names("a", 3)).unwrap();
    renew(world, lease, &[]).unwrap();
    assert_eq!(["a0:", "a1:", "a2:"].map(|channel| matched(world, channel)), [1, 0, 0]);
    world.now_ms += 5;
    assert_eq!(matched(world, "a0:"), 0);
}
