//! Tests without a network.
//!
//! | File | What it holds |
//! |---|---|
//! | `table.rs`, `pull.rs`, `world.rs`, `simulation.rs` | a simulated tablet; replicas and a network around it; random walks |
//! | `drafts.rs` | random walks of two devices that edit the same rows |
//! | `golden.rs` | the scripts that the JavaScript module passes too |
//! | `protocol.rs`, `local.rs` | the decoder and the server's core; a replica in a directory |

mod drafts;
mod golden;
mod local;
mod protocol;
mod pull;
mod simulation;
mod table;
mod world;

use crate::Settings;

fn settings(prefix: &str) -> Settings {
    Settings::new("http://127.0.0.1:1", "todos", prefix)
}
