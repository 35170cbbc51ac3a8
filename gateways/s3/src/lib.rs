//! A gateway that serves the S3 API on buckets. It is a client of the cluster, and keeps no state.
//!
//! ```text
//!   port ──▶ signature ──▶ s3s ──▶ route ──▶ calls ──▶ ebla_files::Bucket
//! ```
//!
//! - A header or parameter that `route.rs` does not list for a call is `NotImplemented`.
//! - Nothing commits before the body has ended and all of its digests are right.
//! - `s3s` verifies signatures, decodes bodies and parses XML. Its typed calls are not used: they ignore unknown
//!   parameters, and cannot keep the connection of a copy alive.
//!
//! | File | What it holds |
//! |---|---|
//! | `port.rs` | connections, CORS, and the headers of every response |
//! | `host.rs` | the bucket in a host name |
//! | `signature.rs`, `region.rs`, `link.rs` | what a signature must cover; signatures for unusual regions; signed links |
//! | `service.rs`, `frames.rs` | the hooks of `s3s`; bounds what it buffers of a body |
//! | `route.rs`, `calls/` | the served calls with their parameters; their code |
//! | `call.rs`, `payload.rs`, `plain_xml.rs` | an authenticated request; its body and digests; its XML |
//! | `checksum.rs`, `condition.rs` | checksum algorithms; conditional requests |
//! | `object.rs`, `layout.rs` | a file as an S3 object; the parts that it was uploaded in |
//! | `reply.rs`, `xml.rs`, `error.rs` | responses; their documents; errors as S3's codes |
//! | `limits.rs` | every bound with its reason |

mod call;
mod calls;
mod checksum;
mod condition;
mod error;
mod frames;
mod host;
mod layout;
mod limits;
mod link;
mod object;
mod payload;
mod plain_xml;
mod port;
mod region;
mod reply;
mod route;
mod service;
mod signature;
#[cfg(test)]
mod tests;
mod xml;

pub use link::signed_link;
pub use port::start;

use futures::future::BoxFuture;
use std::sync::Arc;

/// What the port needs from its process.
pub struct Settings {
    /// Clients of the cluster.
    pub accounts: ebla_gateway::Accounts,
    /// The TLS of connections.
    pub transport: ebla_tls::Transport,
    /// If set, only programs of this machine may connect without TLS.
    pub needs_tls: bool,
    /// Called twice for each request, so it should cache.
    pub credentials: LookUp,
    /// Names of the port besides `localhost`. `BUCKET.DOMAIN` is the name of a bucket.
    pub domains: Vec<String>,
    /// Checks `Origin` before anything else is read. An origin that passes may read responses.
    pub guard: Guard,
    /// Checks an unknown `Host` of a request whose key has no token. Any web page can sign with such a key.
    pub host_guard: Guard,
    /// Checks the page that embeds the answer to such a request.
    pub page_guard: Guard,
}

/// Finds the credentials of an access key.
pub type LookUp =
    Arc<dyn Fn(String) -> BoxFuture<'static, Result<Option<Credentials>, ebla_client::Error>> + Send + Sync>;

/// What belongs to an access key.
#[derive(Clone)]
pub struct Credentials {
    /// The key of its signatures.
    pub secret: String,
    /// The access token that its requests present to the cluster.
    pub token: Option<String>,
}

/// Checks the headers of a request. An error is the message of a 403.
pub type Guard = Arc<dyn Fn(&hyper::HeaderMap) -> Result<(), String> + Send + Sync>;
