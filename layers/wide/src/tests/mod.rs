//! Tests of the dialect and of the client's cursor, without a server.
//!
//! | File | What it holds |
//! |---|---|
//! | `world.rs` | tablets on a map, whose scans end early at random |
//! | `watcher.rs` | a copy of the table that knows only events |
//! | `model.rs` | rows as maps of cells, and filters on whole rows |
//! | `simulation.rs` | random edits on both, and the seeded bugs |
//! | `parts.rs` | formats, rules, limits, and fuzzing |

mod model;
mod parts;
mod simulation;
mod watcher;
mod world;
