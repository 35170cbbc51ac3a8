//! Tests of pipeline and dialect together, on a store in memory.
//!
//! | File | What it holds |
//! |---|---|
//! | `world.rs` | one tablet and its editor |
//! | `generator.rs`, `oracle.rs` | seeded commands from `commands.txt`; their comparison with Redis |
//! | `recording.rs` | the recorded answers of Redis 7.0 |
//! | `invariants.rs` | r1 to r6, and their seeded bugs |
//! | `delivery.rs` | r7 and r8: lost calls, and clients that leave |
//! | `patterns.rs` | leases on patterns: r9 and their limits |
//! | `space.rs` | large removals, and scripts in a full table |
//! | `scripts.rs` | the scripts of `scripts.txt` against Redis; limits and eviction of scripts |
//! | `properties.rs` | the tree against a vector; arbitrary input |

mod delivery;
mod generator;
mod invariants;
mod oracle;
mod patterns;
mod properties;
mod recording;
mod scripts;
mod space;
mod world;
