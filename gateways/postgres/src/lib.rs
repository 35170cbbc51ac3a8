//! PostgreSQL's wire protocol, version 3.0, in front of an [`ebla_sql::Session`]. The password is an access token.
//!
//! | File | What it holds |
//! |---|---|
//! | `startup.rs` | the port: TLS, the password, and requests to cancel |
//! | `options.rs` | the settings in a startup message |
//! | `connection.rs` | simple and extended queries |
//! | `wire.rs` | reads and writes messages |
//! | `binary.rs`, `numeric.rs` | the binary format of values |
//! | `limits.rs` | every bound with its reason |

mod binary;
mod connection;
mod limits;
mod numeric;
mod options;
mod startup;
mod wire;

pub use startup::Server;
