//! Carries calls to an address. It knows nothing of routes, and repeats no call.
//!
//! | File | What it holds |
//! |---|---|
//! | `endpoints.rs`, `remembered.rs` | the addresses that a client is given, and those that it keeps on disk |
//! | `channel.rs` | the gRPC connections of a client, and the pool of a gateway |
//! | `pipe/` | the fast path, on which many small calls share a frame |
//! | `subscriptions.rs` | one stream for the rooms and watches of many users |
//! | `backoff.rs` | deadlines, and the pauses between tries |

mod backoff;
mod channel;
mod endpoints;
mod pipe;
pub(crate) mod remembered;
mod subscriptions;

pub(crate) use backoff::{Backoff, Deadline, in_time};
pub(crate) use channel::{Channels, Lane, kv, open_stream};
pub use endpoints::Endpoints;
pub(crate) use pipe::{
    BatchPart, Call, CallResult, EncodedWrite, Failure, Pending, Pipes, Scope, WriteCall, expect_get,
    expect_lock, expect_scan, expect_write, first_of_ticket, mismatch, stream_commit, ticket_key,
};
pub(crate) use subscriptions::{Subscription, Subscriptions};
