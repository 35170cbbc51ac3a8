//! PostgreSQL's wire protocol, version 3.0, in front of an [`ebla_sql::Session`]. The password is an access token.
//!
//! | File | What it holds |
//! |---|---|
//! | `startup.rs` | the port: TLS, the password, and requests to cancel |
//! | `options.rs` | the settings in a startup message |
//! | `connection.rs`, `connection/commands.rs` | simple and extended queries; cursors and `PREPARE` |
//! | `results.rs` | columns, rows and command tags |
//! | `copy/` | the protocol and the formats of `COPY` |
//! | `wire.rs` | reads and writes messages |
//! | `binary.rs`, `numeric.rs` | the binary format of values |
//! | `limits.rs` | every bound with its reason |

mod binary;
mod connection;
mod copy;
mod limits;
mod numeric;
mod options;
mod results;
mod startup;
mod wire;

pub use limits::DRAIN_TIMEOUT;
pub use startup::Server;
