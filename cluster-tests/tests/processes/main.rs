//! The tests of this crate: one program, because each further one takes seconds to link.
//!
//! Most of them start real processes and see them only from outside. A test uses `Dev`, the embedded cluster,
//! unless it kills a process or needs a flag of one role. If it needs only its own tables, it uses `Dev::shared`.
//!
//! Each test begins with the name of its file: `cargo test --test processes -- splits::`.
//! Those that end in `_in_time` assert a latency under `make latency`: see `ebla_tiers`.

mod absent;
mod access;
mod access_sizes;
mod access_users;
mod always_writable;
mod backpressure;
mod backup_buckets;
mod backup_chain;
mod backup_damage;
mod backup_history;
mod backup_keys;
mod backup_proxies;
mod backup_rounds;
mod backup_settings;
mod backup_sharing;
mod backup_targets;
mod backup_times;
mod backups;
mod balance;
mod cli;
mod clocks;
mod commit_watch;
mod consumers;
mod containers;
mod copies;
mod copy_reads;
mod dead_servers;
mod debug;
mod directories;
mod embedded;
mod encryption;
mod export;
mod fair_use;
mod faults;
mod feeds;
mod files;
mod full_of_files;
mod http;
mod http_headers;
mod large_data;
mod load;
mod logs;
mod long_reads;
mod long_rows;
mod lost;
mod lost_ends;
mod lost_flushes;
mod masters;
mod memory;
mod merges;
mod metrics;
mod moves;
mod older_metadata;
mod reconfigure;
mod released;
mod restarts;
mod retries;
mod rooms;
mod round_trips;
mod row_groups;
mod scrub;
mod sequencers;
mod series;
mod series_formats;
mod shapes;
mod slow_readers;
mod slow_servers;
mod splits;
mod sql;
mod stays_closed;
mod three_zones;
mod tls;
mod transaction_client;
mod transaction_snapshots;
mod transaction_storage;
mod upgrade;
mod watch;
mod wide;
mod wide_watch;
mod without_masters;
