//! Tenants are prefixes of keys. A quota limits the bytes of the live rows of one.
//!
//! A leader does not read a row before it writes it, so it cannot know by how much a write grows the prefix. Instead, each
//! server that takes writes for the prefix counts its rows from time to time, in all tablets. A [`Meter`] decides when.
//!
//! - Only a count refuses a write. So a tenant that overwrites its rows below its quota is never refused.
//! - Between two counts a server admits a tenth of the quota, and one more write. That bounds the overshoot.
//! - Counts that this bound does not need take a twentieth of the time, and up to half of it for a very large prefix.

use crate::definition::{Definition, Definitions, QUOTA};
use crate::ids::Tick;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

/// The quotas of one table. Each change of one goes to all servers with the others.
pub const QUOTAS_MAX: usize = 10_000;

/// A server admits one in so many bytes of a quota between two counts.
const ALLOWANCE_PARTS: u64 = 10;

/// After a count, a meter rests so many times as long as the count took ...
const REST_FACTOR: u64 = 20;

/// ... and at least so long. The writes that have waited for the count come again within this time.
const REST_MS_MIN: u64 = 250;

/// ... but no longer than this, or than the count itself, so that a tenant soon gets the room that it has made.
const REST_MS_MAX: u64 = 10_000;

/// After so long, rows may have expired, or may have been deleted at other servers.
const COUNT_LIFE_MS: u64 = 1_000;

/// How long writes wait for a count that may change their verdict.
const PATIENCE_MS: u64 = 2_000;

/// The start of `key` up to its `depth`th separator, or up to its last one if it has fewer. Whether it has that many.
#[must_use]
pub fn prefix_at<'a>(key: &'a [u8], separator: &[u8], depth: u32) -> (&'a [u8], bool) {
    let mut end = 0;
    for _ in 0..depth {
        match key[end..].windows(separator.len().max(1)).position(|window| window == separator) {
            Some(at) => end += at + separator.len(),
            None => return (&key[..end], false),
        }
    }
    (&key[..end], true)
}

/// A limit on the keys and values of the live rows with a prefix.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Quota {
    /// How their keys begin.
    pub prefix: Bytes,
    /// Sets are refused from so many bytes on.
    pub bytes_max: u64,
}

impl Quota {
    /// Its definition. A prefix may be too long for a name, so that is a hash.
    #[must_use]
    pub fn definition(&self) -> Definition {
        let name = format!("{:032x}", xxhash_rust::xxh3::xxh3_128(&self.prefix));
        Definition::new(QUOTA, &name, borsh::to_vec(self).expect("writing to a vector does not fail"))
    }
}

/// The quotas of a table.
#[derive(Clone, Default, Debug)]
pub struct Quotas {
    by_prefix: Vec<Quota>,
    /// The lengths that their prefixes have.
    lengths: Vec<usize>,
}

impl Quotas {
    /// Those of a table.
    #[must_use]
    pub fn of(definitions: &Definitions) -> Self {
        let mut by_prefix: Vec<Quota> =
            definitions.of_kind(QUOTA).filter_map(|it| borsh::from_slice(&it.bytes).ok()).collect();
        by_prefix.sort_by(|a, b| a.prefix.cmp(&b.prefix));
        let mut lengths: Vec<usize> = by_prefix.iter().map(|quota| quota.prefix.len()).collect();
        lengths.sort_unstable();
        lengths.dedup();
        Self { by_prefix, lengths }
    }

    /// All of them, in key order.
    #[must_use]
    pub fn all(&self) -> &[Quota] {
        &self.by_prefix
    }

    /// The quota of exactly this prefix.
    #[must_use]
    pub fn get(&self, prefix: &[u8]) -> Option<&Quota> {
        self.by_prefix
            .binary_search_by(|quota| quota.prefix[..].cmp(prefix))
            .ok()
            .map(|at| &self.by_prefix[at])
    }

    /// The quotas that a row counts against. Prefixes may be nested.
    pub fn of_key<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Quota> {
        self.lengths.iter().filter_map(|length| self.get(key.get(..*length)?))
    }
}

/// What becomes of a write that adds bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It runs. The caller tells [`Meter::add`] of it.
    Admit,
    /// It must come again after the running count.
    Wait,
    /// The prefix has so many bytes.
    Exceeded(u64),
}

/// What one server knows of one prefix.
#[derive(Clone, Default, Debug)]
pub struct Meter {
    /// The last count that has succeeded, and its end.
    counted: Option<(u64, Tick)>,
    /// The bytes that were admitted since that count began.
    written: u64,
    /// Rows were deleted since the last count began.
    may_have_shrunk: bool,
    rests_until: Tick,
    running: Option<Running>,
}

#[derive(Clone, Copy, Debug)]
struct Running {
    began: Tick,
    /// The part of [`Meter::written`] that the count will include.
    written: u64,
    /// It may change the verdict, so writes wait for it.
    is_awaited: bool,
}

impl Meter {
    /// Judges a write. With true, the caller must count the prefix and tell [`Self::end_count`].
    pub fn judge(&mut self, now: Tick, bytes_max: u64) -> (Verdict, bool) {
        let allowance = bytes_max / ALLOWANCE_PARTS;
        let exceeded = self.counted.filter(|(bytes, _)| *bytes >= bytes_max);
        let is_in_doubt = match (exceeded, self.counted) {
            (Some((_, ended)), _) => self.may_have_shrunk || now.ms_since(ended) >= COUNT_LIFE_MS,
            (None, Some((bytes, _))) => bytes.saturating_add(self.written) >= bytes_max,
            (None, None) => true,
        };
        let is_awaited = is_in_doubt && now >= self.rests_until;
        let begins =
            self.running.is_none() && (is_awaited || exceeded.is_none() && self.written > allowance / 2);
        if begins {
            self.running = Some(Running { began: now, written: self.written, is_awaited });
            self.may_have_shrunk = false;
        }
        let waits = self.running.is_some_and(|it| it.is_awaited && now.ms_since(it.began) < PATIENCE_MS);
        let verdict = match exceeded {
            _ if waits => Verdict::Wait,
            Some((bytes, _)) => Verdict::Exceeded(bytes),
            None if self.written > allowance => Verdict::Wait,
            None => Verdict::Admit,
        };
        (verdict, begins)
    }

    /// Notes an admitted write.
    pub fn add(&mut self, bytes: u64) {
        self.written = self.written.saturating_add(bytes);
    }

    /// Notes a delete.
    pub fn note_delete(&mut self) {
        self.may_have_shrunk = true;
    }

    /// Takes the result of the running count; none if it has failed.
    pub fn end_count(&mut self, now: Tick, bytes: Option<u64>) {
        let Some(Running { began, written, .. }) = self.running.take() else { return };
        let took_ms = if bytes.is_some() { now.ms_since(began) } else { 0 };
        self.rests_until = now.plus_ms((took_ms * REST_FACTOR).clamp(REST_MS_MIN, REST_MS_MAX.max(took_ms)));
        if let Some(bytes) = bytes {
            self.counted = Some((bytes, now));
            self.written -= written;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MAX: u64 = 10_000;
    const WRITE_MAX: u64 = 300;

    /// Servers with their meters, and the result of the count that each runs.
    struct World {
        servers: Vec<(Meter, Option<u64>)>,
        stored: u64,
        now: Tick,
    }

    impl World {
        fn new(servers: usize) -> Self {
            Self { servers: vec![Default::default(); servers], stored: 0, now: Tick(0) }
        }

        fn write(&mut self, server: usize, (bytes, growth): (u64, u64)) -> Verdict {
            let (meter, count) = &mut self.servers[server];
            let (verdict, begins) = meter.judge(self.now, MAX);
            if begins {
                assert_eq!(count.replace(self.stored), None, "one count runs at a time");
            }
            if verdict == Verdict::Admit {
                meter.add(bytes);
                self.stored += growth;
            }
            verdict
        }

        fn end_count(&mut self, server: usize, succeeds: bool) {
            let (meter, count) = &mut self.servers[server];
            meter.end_count(self.now, count.take().filter(|_| succeeds));
        }
    }

    proptest! {
        #[test]
        fn the_overshoot_is_bounded_and_only_a_full_prefix_is_refused(
            servers in 1..4_usize,
            grows: bool,
            steps in prop::collection::vec((0..3_usize, 0..10_u8, 1..=WRITE_MAX, 0..400_u64), 0..600),
        ) {
            let mut world = World::new(servers);
            for (server, step, bytes, pause_ms) in steps {
                world.now = world.now.plus_ms(pause_ms);
                match step {
                    0..=2 => world.end_count(server % servers, step > 0),
                    _ => if let Verdict::Exceeded(_) = world.write(server % servers, (bytes, bytes * u64::from(grows))) {
                        prop_assert!(world.stored >= MAX);
                    },
                }
                prop_assert!(world.stored <= MAX + servers as u64 * (MAX / 10 + WRITE_MAX));
            }
        }
    }

    #[test]
    fn sets_work_again_after_deletes() {
        let mut world = World { stored: MAX, ..World::new(1) };
        assert_eq!(world.write(0, (1, 1)), Verdict::Wait);
        world.end_count(0, true);
        assert_eq!(world.write(0, (1, 1)), Verdict::Exceeded(MAX));
        (world.stored, world.now) = (0, Tick(REST_MS_MIN));
        world.servers[0].0.note_delete();
        assert_eq!(world.write(0, (1, 1)), Verdict::Wait);
        world.end_count(0, true);
        assert_eq!(world.write(0, (1, 1)), Verdict::Admit);
    }

    #[test]
    fn a_row_counts_against_every_prefix_of_its_key() {
        let quota = |prefix: &'static str| Quota { prefix: prefix.into(), bytes_max: 1 }.definition();
        let quotas = Quotas::of(&["", "a/", "a/b/", "b/"].map(quota).into_iter().collect());
        let of = |key: &'static [u8]| quotas.of_key(key).map(|it| it.prefix.clone()).collect::<Vec<_>>();
        assert_eq!(of(b"a/b/c"), ["", "a/", "a/b/"]);
        assert_eq!(of(b"a"), [""]);
    }

    #[test]
    fn a_prefix_ends_with_a_separator() {
        let at = |depth| prefix_at(b"acme::eu::7", b"::", depth);
        assert_eq!([0, 1, 3].map(at), [(&b""[..], true), (b"acme::", true), (b"acme::eu::", false)]);
    }
}
