//! The path and the incompressible bytes of a file, both made from its number alone.

use super::{LARGE_BYTES, SMALL_BYTES};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use std::sync::LazyLock;

static RANDOM: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut bytes = vec![0; 2 * LARGE_BYTES];
    SmallRng::seed_from_u64(0).fill_bytes(&mut bytes);
    bytes
});

/// Makes the bytes now, so that no measurement includes that.
pub fn prepare() {
    LazyLock::force(&RANDOM);
}

/// Paths sort as their numbers do.
pub fn path(number: usize) -> String {
    format!("{number:010}")
}

/// At most [`LARGE_BYTES`]. The step is odd, so files differ. Small neighbours share no bytes.
pub fn bytes(number: usize, size: usize) -> &'static [u8] {
    &RANDOM[number * (SMALL_BYTES + 1) % LARGE_BYTES..][..size]
}
