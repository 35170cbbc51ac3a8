//! What clients can do beyond gets, sets and scans. Each feature reads and writes through `request/`.
//!
//! | File | What it holds |
//! |---|---|
//! | `watch/`, `rooms/` | watches; pub/sub |
//! | `transactions/` | commits across tablets, and row locks |
//! | `leases.rs` | leases, whose rows end with them |
//! | `tenants/` | the usage of prefixes, and the counts that their quotas need |
//! | `edits/` | reads and writes of tables with a dialect |
//! | `logs/`, `series/` | topics and consumer groups; queries of series where the points lie, and packing |
//! | `journals/` | tables whose every copy takes writes: their writes and folds |

pub mod edits;
pub mod journals;
pub mod leases;
pub mod logs;
pub mod rooms;
pub mod series;
pub mod tenants;
pub mod transactions;
pub mod watch;
