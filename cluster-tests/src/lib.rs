//! Tests of whole clusters, on real processes and only from outside. What such a test cannot see, a user cannot rely on.
//!
//! | Module | What it does |
//! |---|---|
//! | [`binary`], [`process`] | finds the program; starts, freezes and kills one process |
//! | [`cluster`] | puts masters and tablet servers together |
//! | [`cli`], [`observe`] | calls commands and reads their JSON; asks a cluster how it is |
//! | [`small_disk`] | a file system that a test can fill |
//! | [`privilege`] | skips what only root may do, but never in CI |
//! | [`preload`] | libraries that shift a server's clock, move its ports or hold its compactions |
//! | [`backups`] | steps that tests of backups share |
//! | [`load`], [`writers`], [`history`] | clients that know which rows must be there |
//! | [`chat`] | clients of rooms that know which messages and members must be there |
//! | [`tenants`] | a greedy token beside a quiet one |
//! | [`migrations`] | a client that knows which migrations must be there |
//! | [`chaos`] | the crash matrix and the storm: `make matrix`, `make storm` |
//! | [`operators`] | what operators do with backups and standbys, at a faulty target: `make operators` |
//! | [`soak`] | ages a cluster and watches its resources: `make soak` |
//!
//! | Beside `src/` | |
//! |---|---|
//! | `tests/processes/` | tests of real clusters by subject |
//! | `tests/crossing/` | every kind of data, crossed with every event |
//! | `clients/` | tests with third-party clients, in Python |
//! | `models/` | small models of replication in which every order of events is tried |
//! | `sim/` | the simulator, which runs a cluster on one thread from a seed |
//! | `released/` | what each release left on disk, and the scripts that write it |
//! | `bucket/` | an S3 server that fails when told to |
//! | `partitions/` | a cluster on hosts that are cut off from each other, and its judge |

pub mod backups;
pub mod binary;
pub mod chaos;
pub mod chat;
pub mod cli;
pub mod cluster;
pub mod history;
pub mod load;
pub mod migrations;
pub mod observe;
pub mod operators;
pub mod preload;
pub mod privilege;
pub mod process;
pub mod small_disk;
pub mod soak;
pub mod tenants;
pub mod writers;
