//! The socket of an offline replica (`docs/reference/replica-protocol.md`). It keeps nothing beyond its connection.
//!
//! ```text
//! replica ──push──▶ push.rs ──rows and receipt──▶ tablet
//!    ▲                                              │
//!    └───update──── pull.rs ◀──── changes.rs ◀──────┘
//! ```
//!
//! | File | What it holds |
//! |---|---|
//! | `socket.rs` | messages in frames |
//! | `table.rs` | the rows and the receipt that `hello` names |
//! | `push.rs` | writes the batches of `ebla_replica::protocol::Pushing` |
//! | `changes.rs`, `cursor.rs` | cuts a watch at timestamps; where it continues |
//! | `pull.rs` | sends updates, and resyncs |
//! | `places.rs` | what all sockets share, and each caller's part of it |
//! | `renewal.rs` | a push that outlasts its token |
//! | `limits.rs` | every bound with its reason |

mod changes;
mod cursor;
mod limits;
mod places;
mod pull;
mod push;
mod renewal;
mod socket;
mod table;

pub use places::Places;

use super::answers::Answer;
use super::api::Call;
use super::session::token_of;
use super::trouble::Trouble;
use super::websocket::{Handshake, Socket};
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use axum::response::IntoResponse as _;
use ebla_client::{Error, Reason};
use ebla_replica::limits::{REQUEST_BYTES_MAX, UNSETTLED_WRITES_MAX};
use ebla_replica::protocol::{DECLARATIONS, MODULE, Request};
use limits::{HELLO_BYTES_MAX, HELLO_TIMEOUT, UPDATES_UNACKED_MAX};
use places::{Place, Reserved};
use pull::Puller;
use push::{Pusher, Queued};
use socket::{End, Input, Output};
use std::convert::Infallible;
use table::Table;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::timeout;

/// `/v1/replica.js`.
pub fn module() -> Answer {
    Ok(([(CONTENT_TYPE, "text/javascript; charset=utf-8")], MODULE).into_response())
}

/// `/v1/replica.d.ts`.
pub fn declarations() -> Answer {
    Ok(([(CONTENT_TYPE, "text/plain; charset=utf-8")], DECLARATIONS).into_response())
}

/// Opens a socket. A browser cannot send a header with it, so the token comes with `hello`.
pub fn open(mut call: Call) -> Answer {
    let table = call.parameters.next_text()?;
    call.query.end()?;
    let handshake = Handshake::of(&mut call)?;
    let call = Box::new(Call { headers: detached(&call.headers), ..call });
    Ok(handshake.accept(|socket| serve(socket, call, table)))
}

/// A copy of the headers that admit a token. The originals would keep the read buffer of their connection.
fn detached(headers: &HeaderMap) -> HeaderMap {
    let kept = headers.iter().filter(|(name, _)| [AUTHORIZATION, HOST].contains(name));
    kept.filter_map(|(name, value)| Some((name.clone(), value.as_bytes().try_into().ok()?))).collect()
}

async fn serve(socket: Socket, call: Box<Call>, table: String) {
    let (mut input, output) = socket::split(socket, call.site.bodies().clone().into());
    // The socket keeps its place until it is closed.
    let mut place = None;
    let Err(end) = converse((&mut input, &output), &mut place, call, table).await;
    Box::pin(socket::close(input, output, end)).await;
}

async fn converse(
    (input, output): (&mut Input, &Output),
    place: &mut Option<Place>,
    mut call: Box<Call>,
    table: String,
) -> Result<Infallible, End> {
    let first = timeout(HELLO_TIMEOUT, input.next(output, HELLO_BYTES_MAX)).await;
    let late = |_| Error::new(Reason::TimedOut, "no `hello` came in time: send it when the socket opens");
    let (Request::Hello(mut hello), _) = first.map_err(late)?? else {
        return Err(Trouble::bad_request("the first message is not `hello`: send that first").into());
    };
    hello.check()?;
    Box::pin(call.let_in(hello.token.take().as_deref())).await?;
    let _counted = Box::pin(call.count_socket()).await?;
    let place = place.insert(call.site.0.replicas.take(token_of(&call.headers))?);
    input.memory = place.memory(call.site.bodies());
    let token_end = Box::pin(call.token_end()).await?;
    // An idle socket keeps its token only in its client.
    call.headers.remove(AUTHORIZATION);
    let table = Box::pin(Table::open(&call.account, table, &hello)).await?;

    let (pushes, pushed) = mpsc::channel(UNSETTLED_WRITES_MAX as usize);
    let (answers, answered) = mpsc::channel(1);
    let (shown, seen) = watch::channel(0);
    let window = Semaphore::new(UPDATES_UNACKED_MAX);
    let mut puller = Puller {
        site: &call.site,
        table: &table,
        place,
        output,
        window: &window,
        answered,
        takes_offers: true,
        is_loading: false,
        shown,
        since: hello.cursor,
        long_scan: None,
    };
    let pusher = Pusher { table: &table, output, memory: input.memory.clone() };
    let connected = metrics::gauge!("ebla_offline_replicas");
    connected.increment(1);
    let Err(end) = tokio::select! {
        refusal = token_end => Err(End::from(refusal)),
        end = dispatch(input, output, pushes, answers, &window) => end,
        end = pusher.run(pushed, seen) => end,
        end = puller.run() => end,
        end = output.keep_alive() => end,
    };
    drop((puller, pusher));
    connected.decrement(1);
    if end.is_unauthenticated() && input.is_within_message() {
        tokio::select! {
            _ = Box::pin(renewal::finish_push(input, output, &mut call, table)) => {}
            _ = output.keep_alive() => {}
        }
    }
    Err(end)
}

/// Hands each message to its half. It never waits for one, so pushes do not delay updates.
async fn dispatch(
    input: &mut Input,
    output: &Output,
    pushes: mpsc::Sender<Queued>,
    answers: mpsc::Sender<Box<(Request, Reserved)>>,
    window: &Semaphore,
) -> Result<Infallible, End> {
    let acknowledge = || {
        window.add_permits(1);
        window.available_permits() <= UPDATES_UNACKED_MAX
    };
    loop {
        let is_expected = match input.next(output, REQUEST_BYTES_MAX).await? {
            (Request::Push(push), memory) => pushes.try_send(Box::new((push, memory))).is_ok(),
            answer @ (Request::Have(_), _) => answers.try_send(Box::new(answer)).is_ok(),
            answer @ (Request::Held(_), _) => answers.try_send(Box::new(answer)).is_ok() && acknowledge(),
            (Request::Ack, _) => acknowledge(),
            (Request::Hello(_) | Request::Token(_), _) => false,
        };
        if !is_expected {
            return Err(End::out_of_order());
        }
    }
}
