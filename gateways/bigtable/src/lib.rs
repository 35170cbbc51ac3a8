//! A gateway that serves Google Cloud Bigtable's data API and table admin API on wide tables. It is a client of the
//! cluster, and keeps no state.
//!
//! | File | What it holds |
//! |---|---|
//! | `port.rs` | connections, and the answer to calls that are not served |
//! | `caller.rs` | the client, the deadline and the table of a call; errors as status codes |
//! | `data.rs`, `reading.rs`, `chunks.rs` | the data API; the responses of a scan; rows as the chunks of `ReadRows` |
//! | `filter.rs`, `mutation.rs`, `plain_entry.rs` | filters, ranges and mutations from the wire; the fast path of `MutateRows` |
//! | `admin.rs`, `families.rs` | the table admin API; families to and from the wire |
//! | `wire.rs` | the code that is generated from `proto/` |
//! | `limits.rs` | every bound with its reason |

mod admin;
mod caller;
mod chunks;
mod data;
mod families;
mod filter;
mod limits;
mod mutation;
mod plain_entry;
mod port;
mod reading;
#[cfg(test)]
mod tests;
mod wire;

pub use caller::Cluster;
pub use port::start;
