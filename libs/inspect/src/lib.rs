//! The state of a process, for people who look for the cause of a fault: metrics, its last log lines, how it
//! was started, and what its processors work at.
//!
//! All of that belongs to the process and not to a server in it, so it is kept in statics. Nothing here has a
//! value of a row.
//!
//! | File | What it holds |
//! |---|---|
//! | `log.rs` | the last lines of the log |
//! | `metrics.rs` | the metrics as text |
//! | `process.rs` | flags, variables, memory, open files |
//! | `profile.rs` | samples of what the processors work at |
//! | `reflection.rs` | gRPC reflection |
//! | `service.rs` | `DebugService` |
//! | `limits.rs` | every bound with its reason |

pub mod limits;
mod log;
pub mod metrics;
mod process;
mod profile;
mod reflection;
mod service;

pub use log::LastLines;
pub use process::{anonymous_kib, begin, facts};
pub use profile::{ProfileError, profile, stay_out_of_profiles};
pub use reflection::with_reflection;
pub use service::Inspection;
