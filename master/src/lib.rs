//! The master role: a small group of processes that agrees on who serves which tablet.
//!
//! Decisions are in `ebla_kernel::meta`; this crate is the shell around them: the Raft group
//! that replicates its commands, the sessions of tablet servers, placement, and the gRPC
//! services. Masters are needed to change who serves, not to serve: no call of a client that
//! reads or writes rows comes through here.
//!
//! | File | What it does |
//! |---|---|
//! | `master.rs`, `server.rs`, `config.rs` | start and stop; the gRPC server |
//! | `forming.rs`, `identity.rs` | how masters form a cluster and join one; the identity in the directory |
//! | `rebuild.rs` | the directory of a new master after the loss of all |
//! | `roster.rs` | which masters there are, and where they are reached |
//! | `raft/` | the Raft group, and the only place that names the Raft library |
//! | `access.rs` | the access tokens: known to this master's gate, told to tablet servers |
//! | `issuer_keys.rs`, `jwks.rs` | reads the public keys of an identity provider; downloads them |
//! | `keys.rs` | keys of encrypted tables: told to tablet servers, wrapped |
//! | `controller.rs` | the shell of `kernel::meta::Control`: inputs from sessions in, effects out |
//! | `balancer.rs` | the shell of `kernel::plan`: automatic splits, merges and moves |
//! | `backup/` | the shell of `kernel::backup`: backups, restores and schedules |
//! | `system_tables.rs` | the tables that the cluster keeps for itself |
//! | `liveness.rs` | which servers are alive, what they report, the cluster's time |
//! | `slowness.rs` | the shell of `kernel::slow_servers`: the delays that servers report |
//! | `refused_servers.rs` | servers that have seen newer metadata than the group has |
//! | `names.rs`, `dependents.rs` | the namespace of tables, views and feeds; what needs a table that is dropped |
//! | `placement.rs` | the servers of a new tablet |
//! | `service/` | the gRPC services: calls of operators, sessions of servers, routes |
//! | `clock.rs`, `limits.rs`, `error.rs` | wall clock, bounds, why a master must end |

mod access;
mod backup;
mod balancer;
mod clock;
mod config;
mod controller;
mod dependents;
mod error;
mod forming;
mod identity;
mod issuer_keys;
mod jwks;
mod keys;
mod limits;
mod liveness;
mod master;
mod names;
mod placement;
mod raft;
mod rebuild;
mod refused_servers;
mod roster;
mod server;
mod service;
mod slowness;
mod system_tables;

pub use config::{Config, is_reachable};
pub use error::Error;
pub use identity::group_of;
pub use limits::SNAPSHOT_ENTRIES_DEFAULT;
pub use master::Master;
pub use rebuild::rebuild;
pub use service::warning::WarningId;
