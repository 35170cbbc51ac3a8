//! Tests of whole clusters, in two ways.
//!
//! **Real processes**, seen only from outside. What such a test cannot see, a user cannot rely on.
//!
//! | Module | What it does |
//! |---|---|
//! | [`binary`], [`process`] | finds the program; starts, freezes and kills one process |
//! | [`cluster`] | puts masters and tablet servers together |
//! | [`cli`], [`observe`] | calls commands and reads their JSON; asks a cluster how it is |
//! | [`small_disk`] | a file system that a test can fill |
//! | [`preload`] | libraries that shift a server's clock, move its ports or hold its compactions |
//! | [`backups`] | steps that tests of backups share |
//! | [`load`], [`writers`], [`history`] | clients that know which rows must be there |
//! | [`chaos`] | the crash matrix and the storm: `make matrix`, `make storm` |
//!
//! **Simulated**, seen from within.
//!
//! | Module | What it does |
//! |---|---|
//! | [`sim`] | runs a cluster on one thread out of a seed: `make sim` |
//! | [`oracle`] | records what truly happened |
//! | [`invariants`] | judges it, one property per file |
//!
//! | Beside `src/` | |
//! |---|---|
//! | `tests/processes/` | tests of real clusters by subject |
//! | `tests/crossing/` | every kind of data, crossed with every event |
//! | `tests/python` | a second client, in another language |
//! | `models/` | small models of replication in which every order of events is tried |
//! | `regressions.txt` | seeds that failed once |
//! | `released/` | what each release left on disk, and the scripts that write it |
//! | `failpoints/` | named places where a chaos build dies, fails or waits |
//! | `bucket/` | an S3 server that fails when told to |
//! | `partitions/` | a cluster on hosts that are cut off from each other, and its judge |

pub mod backups;
pub mod binary;
pub mod chaos;
pub mod cli;
pub mod cluster;
pub mod history;
pub mod invariants;
pub mod load;
pub mod observe;
pub mod oracle;
pub mod preload;
pub mod process;
pub mod sim;
pub mod small_disk;
pub mod writers;
