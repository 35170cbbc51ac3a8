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
//! - Plain writes to one tablet that share a frame become one call ([`crate::connections::pipe::joined`]).
//! - The call holds its permits, not its caller: after a caller has given up, the server may still work
//!   on the call.
//!
//! Knows nothing of retries: that is its callers' business.
//!
//! | File | What it holds |
//! |---|---|
//! | `calls.rs` | calls as the bytes that travel |
//! | `pending.rs` | a call as its caller has it; the alarm that callers share |
//! | `callers.rs` | the places where callers find their answers |
//! | `frames.rs` | makes frames of the calls that wait |
//! | `held.rs`, `joined.rs` | plain writes that wait for each other, and that leave as one batch |
//! | `line.rs` | carries frames without gRPC |
//! | `driver.rs` | lets a lone caller poll its line |

mod callers;
mod calls;
mod driver;
mod frames;
pub(crate) mod held;
pub(crate) mod joined;
mod line;
mod pending;

pub(crate) use calls::{Call, EncodedWrite, KeyHash, Scope, WriteCall};

use crate::client::Shared;
use crate::connections::channel::{Lane, open_stream};
use crate::error::Error;
use crate::limits::{
    LINE_AFTER, PIPE_UNITS_MAX, POOL_CALLS_WORTH_A_LINE, POOL_LINE_LOOK_EVERY, POOL_NEW_PIPE_IDLE,
    POOL_PIPE_IDLE,
};
use callers::{Callers, News, Place};
use driver::Driver;
use ebla_proto::access::Line;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::previous_release::SPAN_PIPE;
use ebla_proto::v1;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_proto::v1::pipe_answer::Answer;
use hashbrown::HashMap;
use pending::Pending;
use prost::Message as _;
use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};
use std::task::Waker;
use std::time::Duration;
use tokio::runtime;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::{Status, Streaming};

const PIPE: &str = "/ebla.v1.KvService/Pipe";

/// How a call on a pipe failed.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// It has not run: it never left this process, or the server took nothing of what was sent.
    NotSent(Error),
    /// It left and no answer came: it may have run.
    Lost(Error),
}

impl Failure {
    /// The error for a call that changes nothing: then it does not matter whether the call has run.
    fn of_read(self) -> Error {
        let (Self::NotSent(error) | Self::Lost(error)) = self;
        error
    }
}

/// How a call on a pipe has ended.
pub(crate) type Told = Result<Answer, Failure>;

/// The pipes of one client, one per address.
#[derive(Default, Debug)]
pub(crate) struct Pipes {
    open: Arc<Open>,
    is_crowded: Arc<AtomicBool>,
}

/// Those that take calls, by address.
type Open = RwLock<HashMap<String, Arc<Entrance>>>;

impl Shared {
    /// Prepares a call at `address`. A write that is joinable may leave together with others, and then has the
    /// answer of their batch.
    ///
    /// # Errors
    /// When the address or the length of the call is wrong; nothing was sent.
    pub(crate) fn call(&self, address: &str, call: Call) -> Result<Pending, Error> {
        Pending::new(self.pipe(address)?, call)
    }

    fn pipe(&self, address: &str) -> Result<Arc<Entrance>, Error> {
        let Self { pipes, channels, .. } = self;
        let known = |open: &HashMap<String, Arc<Entrance>>| {
            open.get(address).filter(|pipe| !pipe.is_closed()).cloned()
        };
        if let Some(pipe) = known(&pipes.open.read().unwrap_or_else(PoisonError::into_inner)) {
            return Ok(pipe);
        }
        let mut open = pipes.open.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(pipe) = known(&open) {
            return Ok(pipe);
        }
        let channel = channels.get(address, Lane::Calls)?;
        let pipe = Arc::new(Pipe::new(Arc::clone(&pipes.is_crowded)));
        let entrance = Arc::new(Entrance(Arc::clone(&pipe)));
        let (transport, uri) = channels.way_to(address)?;
        let opening = line::Opening { client: KvServiceClient::new(channel.clone()), transport, uri };
        let places = (Arc::downgrade(&pipes.open), Arc::downgrade(&entrance));
        let lines = channels.pooled_lines();
        if lines.is_some() {
            tokio::spawn(close_when_idle(places.clone(), POOL_NEW_PIPE_IDLE));
        }
        tokio::spawn(change_to_line(places, address.to_owned(), opening, lines));
        let path = if self.may_meet_previous_release() { SPAN_PIPE } else { PIPE };
        tokio::spawn(run(channel, path, Answers::new(&pipe, address)));
        open.insert(address.to_owned(), Arc::clone(&entrance));
        Ok(entrance)
    }
}

/// A pipe for those who put calls into it. It ends with the last of them: when its client is gone, or when
/// another pipe has taken its place and the calls before that have their answers.
#[derive(Debug)]
struct Entrance(Arc<Pipe>);

impl Deref for Entrance {
    type Target = Pipe;

    fn deref(&self) -> &Pipe {
        &self.0
    }
}

impl Drop for Entrance {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// One stream to one server, until it breaks.
#[derive(Debug)]
struct Pipe {
    state: Mutex<State>,
    /// Capacity for calls in flight, in units of [`crate::limits::PIPE_UNIT_BYTES`].
    permits: Semaphore,
    /// It takes no further call. Set under the lock.
    is_closed: AtomicBool,
    /// So many calls came that they are worth an alarm.
    busy: Notify,
    /// Where its alarm is kept.
    runtime: runtime::Id,
    /// The last answers that the client got, on any pipe, were not those of a lone caller.
    is_crowded: Arc<AtomicBool>,
    /// None on a stream of gRPC.
    driver: Option<Arc<Driver>>,
}

/// What callers and transport share. A caller takes the lock twice, and the transport a few times for each frame.
#[derive(Default, Debug)]
struct State {
    /// Calls that no frame has taken yet. Permits bound their number.
    queue: VecDeque<Queued>,
    callers: Callers,
    /// Wakes what makes frames, while it waits for a call.
    writer: Option<Waker>,
    /// It also waits for answers to writes.
    waits_for_answers: bool,
    /// No answer follows. All callers hear of that, and their places may be free.
    has_ended: bool,
    /// When all callers wake up.
    alarm: Option<Instant>,
    calls_without_alarm: usize,
    /// All calls so far.
    calls: u64,
}

#[derive(Debug)]
struct Queued {
    call: Call,
    bytes: usize,
    place: Place,
}

impl Queued {
    /// Whether this is a write that has to leave alone.
    fn joins_none(&self) -> bool {
        matches!(self.call, Call::Write(WriteCall { joins_at: None, .. }))
    }
}

impl Pipe {
    fn new(is_crowded: Arc<AtomicBool>) -> Self {
        Self {
            state: Mutex::default(),
            permits: Semaphore::new(PIPE_UNITS_MAX),
            is_closed: AtomicBool::new(false),
            busy: Notify::new(),
            runtime: runtime::Handle::current().id(),
            is_crowded,
            driver: None,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Whether this thread belongs to the pipe's runtime. Another runtime may not run at all.
    fn is_on_its_runtime(&self) -> bool {
        runtime::Handle::try_current().is_ok_and(|current| current.id() == self.runtime)
    }

    /// Whether a lone caller on this thread polls the line itself.
    fn lets_caller_drive(&self) -> bool {
        self.driver.is_some() && !self.is_crowded.load(Ordering::Relaxed) && self.is_on_its_runtime()
    }

    /// Frees the lock, and then wakes those who have news.
    fn pass_on(&self, state: MutexGuard<'_, State>, news: News) {
        drop(state);
        self.permits.add_permits(news.units);
        news.wakers.into_iter().for_each(Waker::wake);
    }

    /// Takes no further call, and refuses those in the queue. The stream ends once every answer is there.
    fn close(&self) {
        let (mut state, mut news) = (self.state(), News::default());
        self.is_closed.store(true, Ordering::Relaxed);
        for queued in std::mem::take(&mut state.queue) {
            state.callers.tell(queued.place, Err(not_sent()), &mut news);
        }
        news.wakers.extend(state.writer.take());
        self.pass_on(state, news);
    }

    /// No frame follows: also refuses the calls that have left the queue, and wait for their frame.
    fn end_frames(&self) {
        self.close();
        let (mut state, mut news) = (self.state(), News::default());
        state.callers.end_unsent(&Err(not_sent()), &mut news);
        self.pass_on(state, news);
    }

    /// No answer follows: calls that have left end with `failure`, and all others as never sent.
    fn end_answers(&self, failure: Failure) {
        self.state().has_ended = true;
        self.end_frames();
        let (mut state, mut news) = (self.state(), News::default());
        state.callers.end_sent(&Err(failure), &mut news);
        self.pass_on(state, news);
    }

    /// Hands the answers of a frame to the callers that wait for them.
    fn answer_all(&self, answers: impl ExactSizeIterator<Item = v1::PipeAnswer>) {
        if answers.len() == 0 {
            return;
        }
        let mut news = News { wakers: Vec::with_capacity(answers.len() + 1), units: 0 };
        let mut state = self.state();
        let is_crowded = state.callers.len() > 1;
        if self.is_crowded.load(Ordering::Relaxed) != is_crowded {
            self.is_crowded.store(is_crowded, Ordering::Relaxed);
        }
        for v1::PipeAnswer { id, answer } in answers {
            state.callers.answer(id, answer.ok_or_else(empty_answer), &mut news);
        }
        if state.waits_for_answers {
            news.wakers.extend(state.writer.take());
        }
        self.pass_on(state, news);
    }
}

fn not_sent() -> Failure {
    Failure::NotSent(Error::new(Reason::Unavailable, "the connection was lost"))
}

fn empty_answer() -> Failure {
    let hint = "the server sent an empty answer: use a client of the server's version";
    Failure::Lost(Error::new(Reason::Internal, hint))
}

/// Lets a pipe go that has had no call for a while. Calls in flight still get their answers.
async fn close_when_idle((open, pipe): (Weak<Open>, Weak<Entrance>), first_idle: Duration) {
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
    (open, stream): (Weak<Open>, Weak<Entrance>),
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
        tokio::spawn(close_when_idle((Arc::downgrade(&open), Arc::downgrade(&entrance)), POOL_PIPE_IDLE));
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

/// What a server has said instead of taking any call.
pub(crate) fn refusal(status: &Status) -> Option<Error> {
    Some(Error::from_status(status)).filter(Error::is_definite)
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

/// The answer to a get.
pub(crate) fn expect_get(told: Told) -> Result<v1::GetResponse, Error> {
    match told.map_err(Failure::of_read)? {
        Answer::Get(get) => Ok(get),
        Answer::Error(error) => Err(Error::from_api(ApiError::from(error))),
        Answer::Write(_) | Answer::Scan(_) | Answer::Edit(_) | Answer::Read(_) | Answer::Transaction(_) => {
            Err(mismatch())
        }
    }
}

/// The answer to a call for locks, which may run twice.
pub(crate) fn expect_lock(told: Told) -> Result<v1::LockResponse, Error> {
    match told.map_err(Failure::of_read)? {
        Answer::Transaction(lock) => v1::LockResponse::decode(lock).map_err(|_| mismatch()),
        Answer::Error(error) => Err(error.into()),
        Answer::Get(_) | Answer::Write(_) | Answer::Scan(_) | Answer::Edit(_) | Answer::Read(_) => {
            Err(mismatch())
        }
    }
}

/// The answer to a write or a commit.
pub(crate) fn expect_write(answer: Answer) -> Result<v1::CommitResponse, Error> {
    match answer {
        Answer::Write(write) => Ok(v1::CommitResponse { write: Some(write), sessions: Vec::new() }),
        Answer::Transaction(commit) => {
            v1::CommitResponse::decode(commit).map_err(|_| mismatch().indefinite())
        }
        Answer::Error(error) => Err(Error::from_api(ApiError::from(error))),
        Answer::Get(_) | Answer::Scan(_) | Answer::Edit(_) | Answer::Read(_) => Err(mismatch().indefinite()),
    }
}

/// The answer to a scan. Its caller reads the page, not the task that takes all answers.
pub(crate) fn expect_scan(told: Told) -> Result<v1::ScanResponse, Error> {
    match told.map_err(Failure::of_read)? {
        Answer::Scan(page) => ebla_proto::page::read(page).map_err(|error| {
            let hint = format!("the server sent a malformed page: {error}: report this as a bug");
            Error::new(Reason::Internal, hint)
        }),
        Answer::Error(error) => Err(Error::from_api(ApiError::from(error))),
        Answer::Get(_) | Answer::Write(_) | Answer::Edit(_) | Answer::Read(_) | Answer::Transaction(_) => {
            Err(mismatch())
        }
    }
}

pub(crate) fn mismatch() -> Error {
    Error::new(Reason::Internal, "the server answered a different kind of call: report this as a bug")
}
