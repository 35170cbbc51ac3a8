//! The real client and dialect over a store in memory.
//!
//! | File | What it holds |
//! |---|---|
//! | `world.rs` | the store, its faults, and the invariants of its rows |
//! | `simulation.rs` | racing writers, readers and sweeps; the seeded bugs |
//! | `retries.rs` | writes whose answer is lost |
//! | `parts.rs` | lists, rights, formats, and malformed edits |

mod parts;
mod retries;
mod simulation;
mod world;
