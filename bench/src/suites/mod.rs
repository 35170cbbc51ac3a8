//! One file for each benchmark.
//!
//! | File | What it measures |
//! |---|---|
//! | `rows.rs`, `memory.rs` | a table beside raw RocksDB; a table in memory beside one on disk |
//! | `wide.rs` | wide rows and the Bigtable port beside ordinary rows |
//! | `peers/` | gets and sets beside Redis, Kvrocks and etcd; transactions beside etcd |
//! | `logs.rs`, `rooms.rs`, `series.rs` | logs, rooms and series beside their peers |
//! | `watch.rs`, `web.rs`, `users.rs` | the lag of watches; idle WebSockets; the same with a JWT each |
//! | `backup.rs`, `ops.rs` | backups beside `cp`; what splits, drains and drops cost other requests |
//! | `overload.rs` | what a greedy access token costs a quiet one |
//! | `standby.rs` | continuous backups and standbys; a section of `backup.rs` |
//! | `meta.rs` | the metadata core at the size of a large cluster |
//! | `sql/` | SQL beside PostgreSQL |
//! | `search/` | search beside tantivy, SQLite FTS5 and Meilisearch; the cost of an index |
//! | `files/` | files beside MinIO; the cost of uploads |
//! | `replicas/` | offline replicas beside PouchDB; the cost of resyncs and idle replicas |

pub mod backup;
pub mod files;
pub mod logs;
pub mod memory;
pub mod meta;
pub mod ops;
pub mod overload;
pub mod peers;
pub mod replicas;
pub mod rooms;
pub mod rows;
pub mod search;
pub mod series;
pub mod sql;
mod standby;
pub mod users;
pub mod watch;
pub mod web;
pub mod wide;
