//! Who calls a server, and what the caller may do.
//!
//! ```text
//!   request ── layer.rs ──▶ calls.rs: which right? ──▶ gate.rs: who is it? ──▶ service
//!                                                                             │ Caller::check
//!                                     audit/ ◀── refusals, administrative calls ┘
//! ```
//!
//! The decision itself is `ebla_kernel::access`. Masters and tablet servers have the same gate; they differ
//! in how they hear of access tokens ([`Gate::take`]).
//!
//! | File | What it holds |
//! |---|---|
//! | `calls.rs` | the right that each call needs |
//! | `layer.rs` | the gate before all services of a server |
//! | `gate.rs`, `stranger.rs` | the known tokens; why a token is not accepted |
//! | `jwt.rs`, `users.rs` | JSON Web Tokens; what the gate keeps for their users |
//! | `missing_keys.rs` | the issuers whose keys should be fetched again |
//! | `claimed.rs` | what a gateway reads from a token |
//! | `recorded.rs` | what a data directory remembers of tokens and TLS |
//! | `caller.rs`, `messages.rs` | the caller as services see it; which rows a request is about |
//! | `usage.rs`, `fair_use.rs` | what a token uses of this server, and what happens at its limits |
//! | `tally.rs` | the requests of each token, for `ebla top` |
//! | `metered.rs` | requests and answers whose bytes count for a token |
//! | `line.rs` | the same for lines, whose frames pass no layer |
//! | `inner_calls.rs` | calls with their own tokens within a stream |
//! | `page.rs` | pages of the HTTP port that need the right of a call |
//! | `lobby.rs` | connections on which no call was allowed yet |
//! | `secret.rs`, `admin.rs` | the text of a token; secrets of the masters' file |
//! | `credential.rs` | the token that a program shows with its calls |
//! | `audit/` | what is written down of administrative calls and refusals |
//! | `rights_service.rs` | tells a worker what its caller may read |
//! | `wire.rs` | tokens for the wire and out of it |
//! | `limits.rs` | every bound with its reason |

mod admin;
mod audit;
mod caller;
mod calls;
mod claimed;
mod credential;
mod fair_use;
mod gate;
mod inner_calls;
mod jwt;
mod layer;
mod limits;
mod line;
mod lobby;
mod messages;
mod metered;
mod missing_keys;
mod page;
mod recorded;
mod rights_service;
mod secret;
mod stranger;
mod tally;
#[cfg(test)]
mod tests;
mod usage;
mod users;
pub mod wire;

pub use admin::{AdminSecrets, secret_lines};
pub use audit::{Audit, AuditLog};
pub use caller::Caller;
pub use calls::{CALLS, Call, Needs};
pub use claimed::{claimed_expiry_ms, claimed_holder};
pub use credential::{Credential, Line};
pub use ebla_kernel::access::{Action, Keys, Object};
pub use gate::{Gate, GateSettings, Mode, Peer, Proof};
pub use inner_calls::InnerCalls;
pub use layer::{GateLayer, Gated};
pub use limits::{LOBBY_PLACES_DEFAULT, OPEN_REQUEST_BYTES_MAX};
pub use lobby::{Closed, Lobby, Newcomer, Visitor};
pub use missing_keys::MissingKeys;
pub use recorded::{
    STAYS_CLOSED, end_tls, ran_open, record_mode, record_tls, recorded_mode, recorded_tls, start_mode,
};
pub use rights_service::RightsCheck;
pub use secret::{Secret, random_secret};
pub use tally::{Counting, Tally};
