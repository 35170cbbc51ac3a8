//! The bounds of scrubs, each with its reason.

use std::time::Duration;

/// Bytes of versions that are compared at one timestamp: they are read within a fraction of a second, so that
/// old versions are not kept for long.
pub const PIECE_BYTES: u64 = 8 * 1024 * 1024;

/// Ranges that are read here at once, for the scrub of this server, for others and for people.
pub const READS_MAX: usize = 2;

/// How long the log of a tablet is read for its checksums at most: a part of the time that another server has
/// for its answer.
pub const LOG_WITHIN: Duration = Duration::from_secs(5);

/// When entries are read again that could not be read: the engine moves entries within milliseconds.
pub const LOG_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// How long a copy may take until it has everything up to the timestamp.
pub const CLOSED_WITHIN: Duration = Duration::from_secs(10);

/// How long another server may take for a piece: until it is its turn, has everything, and has read it.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// Ranges that are named of one copy. When there are more, the last ones become one.
pub const RANGES_NAMED_MAX: usize = 16;

/// Tablets that people let this server compare at once.
pub const VERIFIES_MAX: usize = 4;

/// How often the server reports its progress to them.
pub const SAY_EVERY: Duration = Duration::from_secs(1);

/// How long another server may take to hear that it is to compare a tablet.
pub const HEARD_WITHIN: Duration = Duration::from_secs(2);

/// How long it takes to compare all rows once, unless a rate is given. It is less than a week, because the
/// server also reads old versions and begins again after a restart.
pub const ROUND: Duration = Duration::from_secs(5 * 24 * 3600);

/// How long a server rests at most before it compares its first tablet: one that restarts every day compares
/// some tablets on each.
pub const FIRST_WITHIN: Duration = Duration::from_secs(600);

/// How long a tablet has rest after its turn, however high the rate is: each comparison writes to its log.
pub const TURN_EVERY_MIN: Duration = Duration::from_secs(10);

/// Bytes that a piece counts for at least: a question to each copy costs about as much.
pub const PIECE_BYTES_MIN: u64 = 64 * 1024;

/// How often a server that rests looks whether it has more to do by now.
pub const REST_LOOK_EVERY: Duration = Duration::from_secs(60);

/// How often a server without tablets looks for one to compare.
pub const IDLE_LOOK_EVERY: Duration = Duration::from_secs(1);

/// How often a server looks whether it leads a tablet that it is to compare soon.
pub const SOON_LOOK_EVERY: Duration = Duration::from_millis(200);

/// When a tablet is compared again of which a copy was wrong: by then that copy is out of sync.
pub const AGAIN_AFTER: Duration = Duration::from_secs(30);

/// When a tablet is compared again whose copies differ without a majority while some were out of sync: a copy
/// is mostly built by then, and a comparison reads the whole tablet.
pub const AGAIN_WITH_ALL_AFTER: Duration = Duration::from_secs(3600);

/// How long a server waits to lead a tablet that it is to compare soon.
pub const SOON_WITHIN: Duration = Duration::from_secs(600);

/// Tablets that wait for that. The turn of others comes with the round.
pub const SOON_MAX: usize = 1_000;
