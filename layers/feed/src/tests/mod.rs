//! A seeded simulation of holders and sinks, and tests of the pure decisions.
//!
//! | File | What it holds |
//! |---|---|
//! | `world.rs` | a cluster in memory that delays, loses and collects |
//! | `simulation.rs` | runs every sink there under faults, and checks it against the table |
//! | `decisions.rs` | placement, holds and stored formats |

mod decisions;
mod simulation;
mod world;
