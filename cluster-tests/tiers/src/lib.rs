//! What differs between the runs of one test. `EBLA_TIER` names the run.
//!
//! | Command | `EBLA_TIER` | Tests | [`size`] | [`limit`] |
//! |---|---|---|---|---|
//! | `make test` | unset | all | small | [`DEADLINE`] |
//! | `make chaos` | `chaos` | all | full | [`DEADLINE`] |
//! | `make latency` | `latency` | those named `*_in_time`, one at a time | full | as given |
//!
//! `cluster-tests/clients/harness/tiers.py` does the same for Python.

use std::path::PathBuf;
use std::time::Duration;
use std::{env, thread};

/// How long a test waits for anything that must happen. Only a failing test waits that long.
pub const DEADLINE: Duration = Duration::from_secs(120);

#[derive(PartialEq)]
enum Tier {
    Test,
    Chaos,
    Latency,
}

fn tier() -> Tier {
    match env::var("EBLA_TIER").unwrap_or_default().as_str() {
        "" => Tier::Test,
        "chaos" => Tier::Chaos,
        "latency" => Tier::Latency,
        other => panic!("EBLA_TIER is {other:?}: set it to chaos or latency, or unset it"),
    }
}

/// The directory of the crate under test. It is read at run time, because checkouts that share a target directory
/// reuse each other's test programs. Without Cargo, it is the working directory.
#[must_use]
pub fn crate_dir() -> PathBuf {
    env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| ".".into()).into()
}

/// Chooses a number of rows, rounds or seeds. `small` is the least that shows the behaviour.
#[must_use]
pub fn size<T>(small: T, full: T) -> T {
    if tier() == Tier::Test { small } else { full }
}

/// Whether the test has the machine to itself, and may assert a speed. Call it from the test's own thread.
///
/// # Panics
/// If `make latency` would not select the calling test, so that its limit would never be checked.
#[must_use]
pub fn measures_speed() -> bool {
    let thread = thread::current();
    let name = thread.name().unwrap_or("an unnamed thread");
    assert!(
        name == "main" || name.ends_with("_in_time"),
        "{name} asserts a speed: end its name with _in_time"
    );
    tier() == Tier::Latency
}

/// An upper limit on a latency: `most` if the test [`measures_speed`], or else [`DEADLINE`].
#[must_use]
pub fn limit(most: Duration) -> Duration {
    if measures_speed() { most } else { DEADLINE }
}
