//! What the machine gives a server: settings, memory, time, disk and its port. Nothing here knows of rows or tablets.
//!
//! | File | What it holds |
//! |---|---|
//! | `config.rs` | the settings of a server |
//! | `machine.rs`, `budget.rs` | cores, memory and open files; one budget of memory, divided among caches and buffers |
//! | `backlog/` | admission control for reads: one budget for unsent answers |
//! | `intake/` | admission control for writes: one budget for requests in progress |
//! | `backpressure.rs` | delays and refuses writes while compaction is behind |
//! | `disk.rs`, `full_disk/` | how full the disk is, and whether it answers; writes that wait for space |
//! | `durable_file.rs`, `way_back.rs` | files that are replaced as a whole; the advice in errors about damaged files |
//! | `front_door.rs`, `tickets.rs` | the one port: connections go to their thread; who may open a line |
//! | `mailbox.rs` | a bounded queue that becomes the frames of a stream |
//! | `elapsed.rs` | the two clocks of promises |
//! | `slow_log/` | requests that took too long, with the time of their stages |
//! | `extensions.rs`, `id_map.rs` | state that a feature keeps for a tablet or for the server; maps by ids that cost little |
//! | `cow_map.rs` | an ordered map whose snapshots share their unchanged parts |

pub mod backlog;
pub mod backpressure;
pub mod budget;
pub mod config;
pub mod cow_map;
pub mod disk;
pub mod durable_file;
pub mod elapsed;
pub mod extensions;
pub mod front_door;
pub mod full_disk;
pub mod id_map;
pub mod intake;
pub mod machine;
pub mod mailbox;
pub mod slow_log;
pub mod tickets;
pub mod way_back;
