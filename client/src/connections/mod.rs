//! Carries calls to an address. It knows nothing of routes, and repeats no call.
//!
//! | File | What it holds |
//! |---|---|
//! | `endpoints.rs`, `remembered.rs` | the addresses that a client is given, and those that it keeps on disk |
//! | `channel.rs` | the gRPC connections of a client, and the pool of a gateway |
//! | `pipe/` | the fast path, on which many small calls share a frame |
//! | `subscriptions.rs` | one stream for the rooms and watches of many users |
//! | `backoff.rs` | deadlines, and the pauses between tries |

pub(crate) mod backoff;
pub(crate) mod channel;
pub(crate) mod endpoints;
pub(crate) mod pipe;
pub(crate) mod remembered;
pub(crate) mod subscriptions;
