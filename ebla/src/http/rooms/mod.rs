//! Rooms of browsers: one WebSocket for any number of rooms.
//!
//! ```text
//! socket ──▶ talk.rs ──▶ hub.rs ──▶ cluster      A hub has one stream to the cluster
//!    ▲                      │                    for all sockets with the same token.
//!    └───── mailbox.rs ◀────┘
//! ```
//!
//! | File | What it holds |
//! |---|---|
//! | `talk.rs`, `mailbox.rs` | the task of a socket; what waits to be sent |
//! | `wanted.rs`, `told.rs` | what clients ask for; what they are told |
//! | `hub.rs` | which sockets are in which room |
//! | `own.rs` | the prefixes, groups and presence of one socket |
//! | `calls.rs` | the routes that need no socket |

mod calls;
mod hub;
mod mailbox;
mod own;
mod talk;
mod told;
mod wanted;

pub use calls::{publish, request, who};
pub use hub::Hub;

use super::answers::Answer;
use super::api::Call;
use super::websocket::Handshake;
use talk::Talk;

/// Opens a socket.
pub async fn open(mut call: Call) -> Answer {
    call.query.end()?;
    let handshake = Handshake::of(&mut call)?;
    let token_end = call.token_end().await?;
    let (hub, account, memory) = (call.account.hub().await?, call.account, call.site.bodies().clone());
    Ok(handshake.accept(|socket| Box::new(Talk::new(socket, hub, account, memory)).run(token_end)))
}
