//! The commands that run servers, until a signal or the death of a role.
//!
//! | File | What it holds |
//! |---|---|
//! | `bigtable.rs` | the Bigtable gateway, within a server or alone |
//! | `s3.rs`, `redis.rs` | the S3 port and the Redis ports of any server |
//! | `role.rs` | `ebla master` and `ebla tabletserver` |
//! | `dev.rs`, `dev_http.rs` | `ebla dev`; its HTTP port |
//! | `dev_plan.rs`, `dev_protection.rs` | its roles and their ports; its certificates and tokens |
//! | `exposure.rs` | what a start without `--auth` or certificates may serve |
//! | `worker.rs` | `ebla worker`, and the worker of `ebla dev` |

mod bigtable;
mod dev;
mod dev_http;
mod dev_plan;
mod dev_protection;
mod exposure;
mod redis;
mod role;
mod s3;
mod worker;

pub use bigtable::run as run_bigtable;
pub use dev::run as run_dev;
pub use role::{master_address, run_master, run_tabletserver};
pub use worker::run as run_worker;
