//! The operations of the cluster, each declared once: arguments, route, call and typed answer.
//!
//! ```text
//!                     ┌─▶ cmd/          calls the function, and prints its answer
//!   operations/job.rs ┼─▶ http/         finds the route, and parses the request as the same arguments
//!                     └─▶ document.rs   derives the request from the arguments, the response from the answer
//! ```
//!
//! To add an operation, write its `clap` arguments, its answer and an `async fn(&Context, &Arguments)`, and add
//! a [`Route::call`] to `routes` in the same file. It is then served and documented. For a command, add a
//! variant in `cli/`; the compiler asks for the arm in `cmd/` that prints it.
//!
//! - [`Route::change`] also gives an operation `--dry-run`.
//! - A call does not prompt, print or wait for a job. Commands do that around it.
//! - Routes that exist only in HTTP are in the same list, and name a [`Handler`] in `http/`.
//! - The servers check rights. This module imports neither `cmd` nor `http`.
//!
//! | File | What it holds |
//! |---|---|
//! | `route.rs`, `fields.rs` | the declaration of a route; arguments as fields of a request |
//! | `consent.rs`, `dry_run.rs` | `--yes` for a setting that keeps less data; `--dry-run` |
//! | `handler.rs`, `document.rs` | the handlers in `http/`; the OpenAPI document |
//! | `flags.rs`, `wire.rs` | flags that many commands share; wire values as nullable fields |
//! | `cluster.rs`, `server.rs`, `heat.rs` | status, masters and processes; tablet servers; load |
//! | `table.rs`, `table_create.rs`, `table_set.rs` | tables; their creation; changes of their settings |
//! | `family.rs`, `cells.rs` | the column families of wide tables; their cells |
//! | `tablet.rs`, `split.rs`, `balancer.rs`, `job.rs` | tablets; splits; the balancer; jobs |
//! | `backup.rs`, `backup_list.rs`, `schedule.rs`, `drill.rs` | backups and restores; the backups at a target; schedules; drills |
//! | `timelines.rs`, `standby.rs` | the continuous backups at a target; standbys |
//! | `token.rs` | access tokens and browser sessions |
//! | `rows.rs`, `batch.rs`, `load.rs` | rows and watches; batches; files of rows |
//! | `many.rs`, `revert.rs` | several rows at one timestamp; the return of a prefix to an earlier time |
//! | `commit.rs`, `transaction.rs` | a transaction as JSON; prepared transactions and row locks |
//! | `files.rs` | the files and uploads of buckets |
//! | `log.rs`, `series.rs`, `points.rs`, `rooms.rs` | logs; time series; their points as JSON; rooms |
//! | `leases.rs`, `holds.rs`, `tenants.rs` | leases and locks; named watches and snapshots; the usage and the quotas of prefixes |
//! | `replica.rs`, `redis.rs` | offline replicas; commands of Redis tables |
//! | `schema.rs`, `sql.rs`, `graphql.rs` | schemas and typed values; statements and workers; GraphQL |
//! | `feed.rs`, `search.rs`, `migration.rs` | feeds; full-text search; migrations |

pub mod backup;
pub mod backup_list;
pub mod balancer;
pub mod batch;
pub mod cells;
pub mod cluster;
pub mod commit;
pub mod consent;
pub mod document;
pub mod drill;
pub mod dry_run;
pub mod family;
pub mod feed;
mod fields;
pub mod files;
pub mod flags;
mod graphql;
mod handler;
pub mod heat;
pub mod holds;
pub mod job;
pub mod leases;
pub mod load;
pub mod log;
pub mod many;
pub mod migration;
pub mod points;
pub mod redis;
mod replica;
pub mod revert;
pub mod rooms;
mod route;
pub mod rows;
pub mod schedule;
pub mod schema;
pub mod search;
pub mod series;
pub mod server;
pub mod split;
pub mod sql;
pub mod standby;
pub mod table;
pub mod table_create;
pub mod table_set;
pub mod tablet;
pub mod tenants;
pub mod timelines;
pub mod token;
pub mod transaction;
pub mod wire;

pub use fields::{field_name, fields};
pub use handler::{Handler, Returns};
pub use route::{Call, Context, Location, Parameter, Route, Target, check_table};

use std::sync::LazyLock;

/// Every route below `/v1`.
pub static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let groups = [
        document::routes,
        cluster::routes,
        server::routes,
        heat::routes,
        table::routes,
        table_create::routes,
        table_set::routes,
        family::routes,
        schema::routes,
        migration::routes,
        sql::routes,
        graphql::routes,
        search::routes,
        feed::routes,
        tablet::routes,
        split::routes,
        balancer::routes,
        job::routes,
        backup_list::routes,
        backup::routes,
        drill::routes,
        schedule::routes,
        timelines::routes,
        standby::routes,
        token::routes,
        rows::routes,
        many::routes,
        batch::routes,
        revert::routes,
        leases::routes,
        holds::routes,
        tenants::routes,
        commit::routes,
        transaction::routes,
        load::routes,
        files::routes,
        log::routes,
        series::routes,
        rooms::routes,
        replica::routes,
        redis::routes,
    ];
    groups.into_iter().flat_map(|routes| routes()).collect()
});
