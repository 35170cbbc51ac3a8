//! The fast path: all calls to one server travel in frames.
//!
//! ```text
//! callers ──▶ queue ──▶ frame ──stream──▶ server ──stream──▶ answers by number ──▶ callers
//! ```
//!
//! The stream is one of gRPC at first. A line (`line.rs`) takes the place of it
//! after a moment. Calls that were made before keep their stream until they have their answers. So no call
//! waits for a line or fails because of one. A caller of a gateway gets a line only if it is busy, and loses an
//! idle pipe.
//!
//! A caller puts its call into the queue and wakes what makes frames (`frames.rs`). A frame takes what waits
//! when the transport is ready for one. So a lone call leaves at once, and many share a message.
//!
//! - A call either waits for its frame (never sent), or its caller waits under its number (perhaps run).
//! - When the stream ends, calls without a frame end as `NotSent`, the others as `Lost`.
//! - A server may refuse the whole stream, for example when it does not accept the client's token. Then it
//!   has run no call, and all end as `NotSent`.
//! - Plain writes to one tablet that share a frame become one call (`joined.rs`).
//! - The call holds its permits, not its caller: after a caller has given up, the server may still work
//!   on the call.
//!
//! Knows nothing of retries: that is its callers' business.
//!
//! | File | What it holds |
//! |---|---|
//! | `calls.rs`, `answers.rs` | calls as the bytes that travel; how they end |
//! | `queue.rs` | one pipe, with the calls that wait for a frame |
//! | `pending.rs` | a call as its caller has it; the alarm that callers share |
//! | `callers.rs` | the places where callers find their answers |
//! | `frames.rs` | makes frames of the calls that wait |
//! | `held.rs`, `joined.rs` | plain writes that wait for each other, and that leave as one batch |
//! | `line.rs` | carries frames without gRPC |
//! | `driver.rs` | lets a lone caller poll its line |
//! | `streamed.rs` | a commit that is too large for a frame |

mod answers;
mod callers;
mod calls;
mod driver;
mod frames;
mod held;
mod joined;
mod line;
mod pending;
mod queue;
mod streamed;

pub(crate) use answers::{CallResult, Failure, expect_get, expect_lock, expect_scan, expect_write, mismatch};
pub(crate) use calls::{BatchPart, Call, EncodedWrite, Scope, WriteCall};
pub(crate) use joined::{first_of_ticket, ticket_key};
pub(crate) use pending::Pending;
pub(crate) use streamed::stream_commit;

use crate::connections::channel::{Channels, Lane, open_stream};
use crate::error::Error;
use crate::limits::{
    LINE_AFTER, POOL_CALLS_WORTH_A_LINE, POOL_LINE_LOOK_EVERY, POOL_NEW_PIPE_IDLE, POOL_PIPE_IDLE,
};
use answers::refusal;
use driver::Driver;
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::previous_release::SPAN_PIPE;
use ebla_proto::v1;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use hashbrown::HashMap;
use queue::{Entrance, Pipe};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError, RwLock, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tonic::{Status, Streaming};

const PIPE: &str = "/ebla.v1.KvService/Pipe";

/// The pipes of one client, one per address.
#[derive(Default, Debug)]
pub(crate) struct Pipes {
    open: Arc<Open>,
    is_crowded: Arc<AtomicBool>,
}

/// Those that take calls, by address.
type Open = RwLock<HashMap<String, Arc<Entrance>>>;

impl Pipes {
    /// Prepares a call at `address`. A write that is joinable may leave together with others, and then has the
    /// answer of their batch. `is_previous_release` is asked only when a pipe opens.
    ///
    /// # Errors
    /// When the address or the length of the call is wrong; nothing was sent.
    pub(crate) fn call(
        &self,
        channels: &Channels,
        address: &str,
        call: Call,
        is_previous_release: impl FnOnce() -> bool,
    ) -> Result<Pending, Error> {
        let known = |open: &HashMap<String, Arc<Entrance>>| {
            open.get(address).filter(|pipe| !pipe.is_closed()).cloned()
        };
        let pipe = known(&self.open.read().unwrap_or_else(PoisonError::into_inner));
        if let Some(pipe) = pipe {
            return Pending::new(pipe, call);
        }
        let mut open = self.open.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(pipe) = known(&open) {
            return Pending::new(pipe, call);
        }
        let channel = channels.get(address, Lane::Calls)?;
        let pipe = Arc::new(Pipe::new(Arc::clone(&self.is_crowded)));
        let entrance = Arc::new(Entrance(Arc::clone(&pipe)));
        let (transport, uri) = channels.way_to(address)?;
        let opening = line::Opening { client: KvServiceClient::new(channel.clone()), transport, uri };
        let (all, own, lines) =
            (Arc::downgrade(&self.open), Arc::downgrade(&entrance), channels.pooled_lines());
        if lines.is_some() {
            tokio::spawn(close_when_idle(all.clone(), own.clone(), POOL_NEW_PIPE_IDLE));
        }
        tokio::spawn(change_to_line(all, own, address.to_owned(), opening, lines));
        let path = if is_previous_release() { SPAN_PIPE } else { PIPE };
        tokio::spawn(run(channel, path, Answers::new(&pipe, address)));
        open.insert(address.to_owned(), Arc::clone(&entrance));
        Pending::new(entrance, call)
    }
}

/// Lets a pipe go that has had no call for a while. Calls in flight still get their answers.
async fn close_when_idle(open: Weak<Open>, pipe: Weak<Entrance>, first_idle: Duration) {
    let mut calls = None;
    while let Some(now) = pipe.upgrade().map(|pipe| pipe.state().calls)
        && calls.replace(now) != Some(now)
    {
        tokio::time::sleep(if now < POOL_CALLS_WORTH_A_LINE { first_idle } else { POOL_PIPE_IDLE }).await;
    }
    if let Some(open) = open.upgrade() {
        open.write()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|_, known| Arc::as_ptr(known) != pipe.as_ptr());
    }
}

/// Opens a line to a server and drives it to its end. It takes the calls in place of `stream`, unless that has
/// ended with its client or before it: the next stream changes to a line itself.
/// With `lines`, it waits until the stream is busy and one of them is free.
async fn change_to_line(
    open: Weak<Open>,
    stream: Weak<Entrance>,
    address: String,
    opening: line::Opening,
    lines: Option<Arc<Semaphore>>,
) {
    let wanted = || stream.upgrade().filter(|stream| !stream.is_closed());
    tokio::time::sleep(LINE_AFTER).await;
    let mut calls_before = 0;
    let permit = loop {
        let Some(calls) = wanted().map(|stream| stream.state().calls) else { return };
        let Some(lines) = &lines else { break None };
        if calls - calls_before >= POOL_CALLS_WORTH_A_LINE
            && let Ok(permit) = lines.try_acquire()
        {
            break Some(permit);
        }
        calls_before = calls;
        tokio::time::sleep(POOL_LINE_LOOK_EVERY).await;
    };
    let line = match Box::pin(opening.open()).await {
        Ok(line) => line,
        Err(error) => {
            tracing::debug!(address, %error, "calls stay on their stream: no line was opened");
            return;
        }
    };
    let (Some(open), Some(stream)) = (open.upgrade(), wanted()) else { return };
    let driver = Arc::<Driver>::default();
    let pipe =
        Arc::new(Pipe { driver: Some(Arc::clone(&driver)), ..Pipe::new(Arc::clone(&stream.is_crowded)) });
    let (frames, mut answers) = (frames::Frames::new(&pipe), Answers::new(&pipe, &address));
    let entrance = Arc::new(Entrance(pipe));
    if permit.is_some() {
        tokio::spawn(close_when_idle(Arc::downgrade(&open), Arc::downgrade(&entrance), POOL_PIPE_IDLE));
    }
    let before = open.write().unwrap_or_else(PoisonError::into_inner).insert(address, entrance);
    drop((before, open, stream));
    answers.lost_by = driver.run(Box::pin(line.run(frames, Arc::clone(&answers.pipe)))).await;
    tracing::debug!(address = answers.address, end = answers.lost_by, "a line ended");
}

/// Drives one stream from its opening to its end.
async fn run(channel: Line, path: &'static str, mut answers: Answers) {
    let end = match open_stream(channel, path, frames::Frames::new(&answers.pipe)).await {
        Ok(stream) => answers.deliver(stream).await,
        Err(status) => {
            answers.refusal = refusal(&status);
            status
        }
    };
    tracing::debug!(address = answers.address, status = %end, "a request stream ended");
    answers.lost_by = ebla_tls::innermost(&end);
}

/// The incoming side. When it goes, callers that still wait are told so, also after a panic or when its
/// runtime ends.
struct Answers {
    pipe: Arc<Pipe>,
    address: String,
    /// Why no answer follows.
    lost_by: String,
    /// What the server said in place of taking any call.
    refusal: Option<Error>,
    alarm: JoinHandle<()>,
}

impl Answers {
    fn new(pipe: &Arc<Pipe>, address: &str) -> Self {
        let lost_by = "the client stopped reading answers".to_owned();
        let alarm = tokio::spawn(pending::keep_alarm(Arc::clone(pipe)));
        Self { pipe: Arc::clone(pipe), address: address.to_owned(), lost_by, refusal: None, alarm }
    }

    /// Hands answers to their callers until the stream ends; returns why it ended.
    async fn deliver(&self, mut answers: Streaming<v1::PipeResponse>) -> Status {
        loop {
            match answers.message().await {
                Ok(Some(frame)) => self.pipe.answer_all(frame.answers.into_iter()),
                Ok(None) => return Status::unavailable("the server closed the stream"),
                Err(status) => return status,
            }
        }
    }

    /// What becomes of a call that has no answer.
    fn failure(&self) -> Failure {
        if let Some(refusal) = &self.refusal {
            return Failure::NotSent(refusal.clone());
        }
        let hint = format!("the connection to {} was lost: {}", self.address, self.lost_by);
        Failure::Lost(Error::new(Reason::Unavailable, hint))
    }
}

impl Drop for Answers {
    fn drop(&mut self) {
        self.alarm.abort();
        self.pipe.end_answers(self.failure());
    }
}
