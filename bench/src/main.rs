//! `ebla-bench`: all benchmarks, one for each subcommand.
//!
//! | File | What it holds |
//! |---|---|
//! | `suites/` | the benchmarks |
//! | `dev.rs`, `ebla.rs` | a cluster in one process; the calls that are measured |
//! | `raw.rs` | raw RocksDB, to compare rows with |
//! | `brokers.rs` | NATS and Redis, to compare rooms with |
//! | `http.rs` | a connection for requests in JSON |
//! | `prometheus.rs` | Prometheus, to compare series with |
//! | `queues.rs` | NATS JetStream and Redis Streams, to compare logs with |
//! | `closed_loop.rs`, `rows.rs`, `report.rs` | callers, rows and the resulting table |

mod brokers;
mod closed_loop;
mod dev;
mod ebla;
mod http;
mod prometheus;
mod queues;
mod raw;
mod report;
mod rows;
mod suites;

use clap::Parser;

/// Measures Ebla and prints markdown tables
#[derive(Parser)]
#[command(version)]
enum Suite {
    /// A cluster beside raw RocksDB
    Rows(suites::rows::Args),
    /// A backup and a restore beside cp; continuous backups and standbys
    Backup(suites::backup::Args),
    /// Files beside MinIO; the cost of uploads
    Files(suites::files::Args),
    /// Offline replicas beside PouchDB; the cost of resyncs and idle replicas
    Replicas(suites::replicas::Args),
    /// Logs beside NATS JetStream and Redis Streams
    Logs(suites::logs::Args),
    /// A table in memory beside one on disk
    Memory(suites::memory::Args),
    /// The metadata core at the size of a large cluster
    Meta(suites::meta::Args),
    /// What operations on tablets cost other requests
    Ops(suites::ops::Args),
    /// What a greedy access token costs a quiet one
    Overload(suites::overload::Args),
    /// Gets and sets beside Redis, Kvrocks and etcd
    Peers(suites::peers::Args),
    /// Rooms beside NATS core and Redis pub/sub
    Rooms(suites::rooms::Args),
    /// Search beside tantivy, SQLite FTS5 and Meilisearch; the cost of an index
    Search(suites::search::Args),
    /// Series beside Prometheus
    Series(suites::series::Args),
    /// SQL beside PostgreSQL
    Sql(suites::sql::Args),
    /// Transactions beside etcd
    Transactions(suites::peers::transactions::Args),
    /// Idle sockets with a JWT each
    Users(suites::users::Args),
    /// Wide rows and the Bigtable port beside ordinary rows
    Wide(suites::wide::Args),
    /// The lag of watches
    Watch(suites::watch::Args),
    /// Idle WebSockets
    Web(suites::web::Args),
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match Suite::parse() {
        Suite::Rows(args) => suites::rows::run(args).await,
        Suite::Backup(args) => suites::backup::run(args).await,
        Suite::Files(args) => suites::files::run(args).await,
        Suite::Replicas(args) => suites::replicas::run(args).await,
        Suite::Logs(args) => suites::logs::run(args).await,
        Suite::Memory(args) => suites::memory::run(args).await,
        Suite::Meta(args) => suites::meta::run(&args),
        Suite::Ops(args) => suites::ops::run(args).await,
        Suite::Overload(args) => suites::overload::run(args).await,
        Suite::Peers(args) => suites::peers::run(args).await,
        Suite::Rooms(args) => suites::rooms::run(args).await,
        Suite::Search(args) => suites::search::run(args).await,
        Suite::Sql(args) => suites::sql::run(args).await,
        Suite::Transactions(args) => suites::peers::transactions::run(args).await,
        Suite::Users(args) => suites::users::run(args).await,
        Suite::Wide(args) => suites::wide::run(args).await,
        Suite::Series(args) => suites::series::run(args).await,
        Suite::Watch(args) => suites::watch::run(args).await,
        Suite::Web(args) => suites::web::run(args).await,
    }
}
