//! The fast path: frames of calls in, frames of answers out.
//!
//! ```text
//!   calls ──▶ Pipe ── what needs no wait ──────────────▶ answers
//!              └──▶ the sequencer, or a task per call ──┘
//! ```
//!
//! The stream of answers reads the calls itself. So the task that takes a frame from the connection also
//! answers it, and no other task has to wake up: gets of newest rows and short scans, if what they need is in
//! memory. Everything that waits is answered when it is done, together with whatever else is done by
//! then. A sequencer takes its plain writes of a frame together, so that they share a sync.
//!
//! A stream holds a bounded number of calls, and of bytes of long answers. Past it, no further call is
//! taken. The connection asks for a frame of answers once the one before has space to leave, so none of them
//! waits here. The bytes of a frame of calls stay reserved until its writes are answered (`host/intake/`).
//!
//! `pipe/edits.rs` takes the edits of a frame, and `pipe/transactions.rs` its commits and locks. `pipe/spans.rs` takes
//! its reads of spans, and `pipe/reads.rs` has the reads that wait. `pipe/portions.rs` cuts frames for the throttle.
//! `pipe/tests.rs` has the tests.

mod edits;
mod portions;
mod reads;
mod spans;
#[cfg(test)]
mod tests;
mod transactions;

use self::reads::{Held, Read, Share};
use super::pipe_delays::{CreditQueues, Delays, PipedWrite};
use super::pipe_frames::Frame;
use super::requests::Received;
use crate::features::edits::EditTarget;
use crate::host::backlog::Charge;
use crate::host::id_map::IdMap;
use crate::host::intake::Reservation;
use crate::limits;
use crate::request::read::scan_call::{FrameBudget, PendingScan, ReachedScan, Taken};
use crate::request::read::{Files, Unanswered};
use crate::request::{CheckedWrite, Node, Place, SubmittedWrite, calls_in};
use crate::tablet::pipeline::{Answered, Reply, Request};
use bytes::Bytes;
use ebla_kernel::sequence::needs_evidence;
use ebla_kernel::tablet::Answer;
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::ReaderLimit;
use ebla_proto::v1::pipe_answer::Answer as WireAnswer;
use ebla_proto::v1::pipe_call::Call;
use ebla_proto::v1::{
    EncodedCall, GetRequest, PipeAnswer, PipeCall, PipeRequest, PipeResponse, ScanRequest, TransactionCall,
    WriteRequest,
};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{Stream, StreamExt as _};
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use tonic::Status;

/// One client's stream, of gRPC or on a line.
pub struct Pipe {
    node: Arc<Node>,
    caller: Caller,
    frames: BoxStream<'static, Result<Received<PipeRequest>, Status>>,
    /// No frame follows.
    has_ended: bool,
    /// Why there will be no more answers.
    failed: Option<Status>,
    /// Calls of the last frame that are still to be taken.
    calls: std::vec::IntoIter<PipeCall>,
    edits: std::vec::IntoIter<EncodedCall>,
    transactions: std::vec::IntoIter<TransactionCall>,
    spans: std::vec::IntoIter<EncodedCall>,
    /// The bytes of that frame. Each of its writes has a clone.
    reservation: Option<Arc<Reservation>>,
    /// What scans may still do here, before a frame comes or leaves.
    budget: FrameBudget,
    /// The time for the edits that read meanwhile. The clock has a lock, which all connections share.
    now_ms: Option<u64>,
    /// How many calls wait for an answer.
    waiting: usize,
    /// Writes at the sequencer, by a number of our own: a client may use one of its twice.
    sequenced: IdMap<u64, Sequenced>,
    next: u64,
    gathered: Gathered,
    delays: Delays,
    credit_queues: CreditQueues,
    /// Answers of the sequencer, those of a group together.
    answers: Ends<Answered>,
    /// The last of them that came, as far as they are in no frame.
    arrived: std::vec::IntoIter<(u64, Answer)>,
    /// Calls that wait for an editor, and local locks and commits of few rows. They do too little to be worth a task each.
    editing: FuturesUnordered<BoxFuture<'static, PipeAnswer>>,
    /// Calls that had a task of their own.
    done: Ends<Done>,
    /// Bounds the long answers among those that are done.
    share: Arc<Share>,
    /// `message_bytes_max` of the stream.
    message_bytes_max: u64,
    /// No frame of answers is longer, unless a single answer is.
    frame_bytes_max: usize,
    /// An answer that did not fit the last frame.
    left_over: Option<PipeAnswer>,
    left_over_charge: Option<Charge>,
    /// A full frame has just left, and what sends it may run before the next calls.
    gives_way: bool,
    /// Its client is in this process, and always reads its answers.
    is_local: bool,
}

/// Both ends of a channel.
struct Ends<T> {
    to: mpsc::UnboundedSender<T>,
    from: mpsc::UnboundedReceiver<T>,
}

impl<T> Default for Ends<T> {
    fn default() -> Self {
        let (to, from) = mpsc::unbounded_channel();
        Self { to, from }
    }
}

/// What the task of a call ends with.
enum Done {
    /// The answer, and its permits if it is long.
    Answer(PipeAnswer, Option<Held>),
    /// The scan of this call waits for no write any more.
    Scan(u64, ScanRequest, Box<ReachedScan>),
}

/// Plain writes of a frame that go to the sequencer together.
#[derive(Default)]
struct Gathered {
    requests: Vec<Request>,
    bytes: usize,
}

impl Gathered {
    fn is_full(&self) -> bool {
        self.requests.len() >= limits::PIPE_WRITES_TOGETHER || self.bytes >= limits::PIPE_WRITES_BYTES
    }
}

/// A write at the sequencer.
struct Sequenced {
    /// The client's number for it.
    call: u64,
    write: SubmittedWrite,
    _reservation: Option<Arc<Reservation>>,
}

impl Stream for Pipe {
    type Item = Result<PipeResponse, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let pipe = self.get_mut();
        if std::mem::take(&mut pipe.gives_way) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let mut frame = Frame::new(pipe.frame_bytes_max);
        (pipe.budget, pipe.now_ms) = (FrameBudget::default(), None);
        drop(pipe.left_over_charge.take());
        pipe.left_over = pipe.left_over.take().and_then(|answer| frame.add(answer));
        pipe.take_done(&mut frame, context);
        let editing = pipe.editing.len();
        pipe.take_calls(&mut frame, context);
        if pipe.editing.len() > editing {
            // The new ones need the waker of this task.
            pipe.take_done(&mut frame, context);
        }
        if let Some(answer) = &pipe.left_over {
            pipe.left_over_charge = pipe.share.account.charge_long(answer.encoded_len());
        }
        if !frame.is_empty() {
            pipe.gives_way = pipe.is_full(&frame) && (pipe.has_calls() || !pipe.done.from.is_empty());
            return Poll::Ready(Some(Ok(frame.into_response())));
        }
        match pipe.failed.take() {
            Some(status) => Poll::Ready(Some(Err(status))),
            None if pipe.has_ended && pipe.waiting == 0 => Poll::Ready(None),
            None => Poll::Pending,
        }
    }
}

impl Pipe {
    /// Serves a stream of `caller` until the client is gone, or has asked everything and has its answers.
    pub fn new(
        node: Arc<Node>,
        caller: Caller,
        frames: impl Stream<Item = Result<Received<PipeRequest>, Status>> + Send + 'static,
    ) -> Self {
        Self {
            share: Arc::new(Share::new(&node)),
            node,
            caller,
            frames: portions::throttled(frames).boxed(),
            has_ended: false,
            failed: None,
            calls: Vec::new().into_iter(),
            edits: Vec::new().into_iter(),
            transactions: Vec::new().into_iter(),
            spans: Vec::new().into_iter(),
            reservation: None,
            budget: FrameBudget::default(),
            now_ms: None,
            waiting: 0,
            sequenced: IdMap::default(),
            next: 0,
            gathered: Gathered::default(),
            delays: Delays::default(),
            credit_queues: CreditQueues::default(),
            answers: Ends::default(),
            arrived: Vec::new().into_iter(),
            editing: FuturesUnordered::new(),
            done: Ends::default(),
            message_bytes_max: 0,
            frame_bytes_max: ReaderLimit::default().together,
            left_over: None,
            left_over_charge: None,
            gives_way: false,
            is_local: false,
        }
    }

    fn has_calls(&self) -> bool {
        self.calls.len() + self.edits.len() + self.transactions.len() + self.spans.len() > 0
    }

    fn is_full(&self, frame: &Frame) -> bool {
        self.left_over.is_some() || frame.is_long()
    }

    /// Adds the answers of calls that have waited.
    fn take_done(&mut self, frame: &mut Frame, context: &mut Context<'_>) {
        while !self.is_full(frame) {
            let Poll::Ready(answer) = self.poll_done(context) else { break };
            self.left_over = answer.and_then(|answer| frame.add(answer));
        }
    }

    /// The answer to a call that has waited; none if that waits again.
    fn poll_done(&mut self, context: &mut Context<'_>) -> Poll<Option<PipeAnswer>> {
        if self.arrived.as_slice().is_empty()
            && let Poll::Ready(Some(answers)) = self.answers.from.poll_recv(context)
        {
            self.arrived = answers.into_iter();
        }
        // The other ends are here too, so neither channel ends.
        let answer = if let Some((number, answer)) = self.arrived.next() {
            Some(self.write_answer(number, Ok(answer)))
        } else if !self.editing.is_empty()
            && let Poll::Ready(Some(answer)) = self.editing.poll_next_unpin(context)
        {
            Some(answer)
        } else if let Poll::Ready(Some(done)) = self.done.from.poll_recv(context) {
            match done {
                Done::Answer(answer, _long) => Some(answer),
                Done::Scan(id, scan, reached) => {
                    let taken = self.budget.come_back(reached);
                    self.go_on_with_scan(id, scan, taken)
                }
            }
        } else {
            return Poll::Pending;
        };
        self.waiting -= 1;
        Poll::Ready(answer)
    }

    /// Takes calls, and adds what is answered at once to `answered`. After a short frame it also takes the
    /// next one if that is here already: one frame of answers costs less than two.
    fn take_calls(&mut self, answered: &mut Frame, context: &mut Context<'_>) {
        let mut taken = 0;
        loop {
            while !self.is_full(answered) && self.waiting < limits::PIPE_CALLS_WAITING {
                let answer = if let Some(call) = self.calls.next() {
                    self.take(call)
                } else if let Some(call) = self.edits.next() {
                    self.take_edits(call)
                } else if let Some(call) = self.transactions.next() {
                    self.take_transaction(call)
                } else if let Some(call) = self.spans.next() {
                    self.take_spans(call)
                } else {
                    break;
                };
                taken += 1;
                answered.limit(self.frame_bytes_max);
                if answer.is_some() && answered.is_empty() {
                    answered.reserve(1 + self.calls.len() + self.edits.len());
                }
                self.left_over = answer.and_then(|answer| answered.add(answer));
            }
            if !self.has_calls() {
                self.reservation = None;
            }
            // Neither an answer nor a write waits for a client that sends frames without end.
            let are_many = taken >= limits::PIPE_CALLS_WORTH_A_FRAME || taken > 0 && self.budget.has_looked();
            if are_many {
                self.submit_gathered();
            }
            let leaves = self.is_full(answered) || are_many && !answered.is_empty();
            if leaves || self.has_ended || self.has_calls() {
                break;
            }
            match self.frames.poll_next_unpin(context) {
                Poll::Ready(Some(frame)) => {
                    let begun = frame.and_then(|frame| self.begin(frame));
                    self.failed = begun.err();
                    self.has_ended = self.failed.is_some();
                }
                Poll::Ready(None) => self.has_ended = true,
                Poll::Pending => break,
            }
        }
        self.take_delayed(context);
        self.submit_gathered();
    }

    /// Continues the writes that have waited for compaction or for copies.
    fn take_delayed(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(piped) = self.delays.poll_next(context) {
            self.waiting -= 1;
            self.write_with_credit(piped);
        }
        while let Poll::Ready(ended) = self.credit_queues.poll_ended(&self.node, context) {
            for (piped, credit) in ended {
                if let Err(error) = self.node.meters.count_refusal(credit) {
                    // The other end is here.
                    let _ = self.done.to.send(Done::Answer(answer(piped.call, Err(error)), None));
                } else {
                    self.waiting -= 1;
                    self.write(piped);
                }
            }
        }
    }

    fn begin(&mut self, (frame, reservation): Received<PipeRequest>) -> Result<(), Status> {
        if frame.message_bytes_max != 0 {
            self.frame_bytes_max = ReaderLimit::new(frame.message_bytes_max)?.together;
            self.message_bytes_max = frame.message_bytes_max;
        }
        if frame.calls.len() > 1 {
            self.node.prefetch(frame.calls.iter().filter_map(|call| match &call.call {
                Some(Call::Get(get)) => Some((&get.table[..], &get.key[..])),
                Some(Call::Write(_) | Call::Scan(_)) | None => None,
            }));
        }
        if frame.edits.len() > 1 {
            let targets = frame.edits.iter().filter_map(|call| EditTarget::of(&call.request));
            self.node.prefetch(targets.map(|target| (target.table, target.key)));
        }
        self.reservation = reservation;
        (self.calls, self.edits) = (frame.calls.into_iter(), frame.edits.into_iter());
        (self.transactions, self.spans) = (frame.transactions.into_iter(), frame.spans.into_iter());
        (self.budget, self.now_ms) = (FrameBudget::default(), None);
        Ok(())
    }

    /// Answers a call at once, or lets it wait. Only calls that the client may make come any further.
    fn take(&mut self, call: PipeCall) -> Option<PipeAnswer> {
        let PipeCall { id, call } = call;
        let Some(call) = call else {
            let hint = "a call is empty: set get, write or scan";
            return Some(answer(id, Err(ApiError::new(Reason::BadRequest, hint))));
        };
        if let Err(error) = self.check(&call) {
            return Some(answer(id, Err(error)));
        }
        match call {
            Call::Get(get) => self.take_get(id, get),
            Call::Write(write) => self.take_write(id, write),
            Call::Scan(scan) => {
                // A page takes longer than all writes of a frame.
                self.submit_gathered();
                self.take_scan(id, scan)
            }
        }
    }

    /// Insists on the right that the same call needs outside of a frame, and counts it for the same limits.
    fn check(&self, call: &Call) -> Result<(), ApiError> {
        self.caller.count_calls(if let Call::Write(write) = call { calls_in(write) } else { 1 })?;
        self.caller.count_admitted(|| call.encoded_len());
        match call {
            Call::Get(get) => self.caller.check_get(get),
            Call::Write(write) => self.caller.check_write(write),
            Call::Scan(scan) => self.caller.check_scan(scan),
        }
    }

    /// What the client takes for an answer to a call that says `own`; 0 is any.
    fn limit(&mut self, own: u64) -> u64 {
        if own == 0 {
            return self.message_bytes_max;
        }
        if let Ok(reader) = ReaderLimit::new(own) {
            self.frame_bytes_max = self.frame_bytes_max.min(reader.together);
        }
        own
    }

    fn take_get(&mut self, id: u64, mut get: GetRequest) -> Option<PipeAnswer> {
        get.message_bytes_max = self.limit(get.message_bytes_max);
        let read = match self.node.try_get(&get, Files::NotRead) {
            Ok(found) if self.share.holds_up(found.value.len()) => {
                return self.read_later(id, Read::Get(get, None));
            }
            Ok(found) => Ok(WireAnswer::Get(found)),
            Err(Unanswered::Waits(wait)) => return self.read_later(id, Read::Get(get, Some(wait))),
            Err(Unanswered::Failed(error)) => Err(error),
        };
        Some(answer(id, self.node.meters.count_refusal(read)))
    }

    fn take_scan(&mut self, id: u64, mut scan: ScanRequest) -> Option<PipeAnswer> {
        self.node.meters.scan();
        scan.message_bytes_max = self.limit(scan.message_bytes_max);
        let taken = self.budget.page(&self.node, &scan);
        self.go_on_with_scan(id, scan, taken)
    }

    fn go_on_with_scan(
        &mut self,
        id: u64,
        scan: ScanRequest,
        taken: Result<Taken, ApiError>,
    ) -> Option<PipeAnswer> {
        match taken {
            Ok(Taken::Answered(page)) if self.share.holds_up(page.len()) => {
                self.read_later(id, Read::Scan(scan, None))
            }
            Ok(Taken::Answered(page)) => Some(answer(id, Ok(WireAnswer::Scan(page)))),
            Ok(Taken::Pending(pending)) => self.scan_later(id, scan, pending),
            Ok(Taken::Waits(reached)) => self.read_later(id, Read::Scan(scan, reached)),
            Err(error) => Some(answer(id, self.node.meters.count_refusal(Err(error)))),
        }
    }

    fn take_write(&mut self, id: u64, write: WriteRequest) -> Option<PipeAnswer> {
        let bytes = write.encoded_len();
        let write = self.node.check_write(write).and_then(|write| self.node.place_write(write));
        match write {
            Ok(Place::Here(write)) => {
                let piped = PipedWrite { call: id, write, bytes, reservation: self.reservation.clone() };
                if self.delays.holds_up(&piped.write) {
                    self.delay(piped)
                } else {
                    self.write_with_credit(piped)
                }
            }
            Ok(Place::Awaited(write)) => self.write_later(id, write),
            Ok(Place::Alone(write)) => self.write_alone(id, write),
            Err(refused) if refused.retry.is_some() => {
                let node = Arc::clone(&self.node);
                self.spawn(async move {
                    Done::Answer(answer(id, node.answer_refused(refused).await.map(WireAnswer::Write)), None)
                });
                None
            }
            Err(refused) => Some(answer(id, self.node.meters.count_refusal(Err(refused.error)))),
        }
    }

    /// Lets a write wait while compaction is behind.
    fn delay(&mut self, piped: PipedWrite) -> Option<PipeAnswer> {
        let id = piped.call;
        let pushed = self.node.meters.count_refusal(self.delays.push(piped, self.node.clock.tick()));
        self.waiting += usize::from(pushed.is_ok());
        pushed.err().map(|error| answer(id, Err(error)))
    }

    /// Lets a scan wait for the writes before it.
    fn scan_later(&mut self, id: u64, scan: ScanRequest, pending: Box<PendingScan>) -> Option<PipeAnswer> {
        let node = Arc::clone(&self.node);
        self.spawn(async move {
            match node.meters.count_refusal(pending.wait_for_writes().await) {
                Ok(reached) => Done::Scan(id, scan, reached),
                Err(error) => Done::Answer(answer(id, Err(error)), None),
            }
        });
        None
    }

    /// Writes once a successor serves the row here.
    fn write_later(&mut self, id: u64, write: CheckedWrite) -> Option<PipeAnswer> {
        let node = Arc::clone(&self.node);
        self.spawn_write(async move {
            let written = match node.place_at_successor(write).await {
                Ok(write) => node.run_write(write).await,
                Err(refused) => node.answer_refused(refused).await,
            };
            answer(id, written.map(WireAnswer::Write))
        });
        None
    }

    /// Writes to the journal of the copy here, which waits for a sync of its own.
    fn write_alone(&mut self, id: u64, write: CheckedWrite) -> Option<PipeAnswer> {
        let node = Arc::clone(&self.node);
        self.spawn_write(async move { answer(id, node.write_alone(write).await.map(WireAnswer::Write)) });
        None
    }

    /// Runs a write, or lets it wait while the copies of its tablet are behind.
    fn write_with_credit(&mut self, piped: PipedWrite) -> Option<PipeAnswer> {
        if !self.credit_queues.holds_up(&self.node, &piped.write) {
            return self.write(piped);
        }
        self.credit_queues.push(&self.node, piped);
        self.waiting += 1;
        None
    }

    /// Runs a write: one that needs evidence in a task of its own, a plain one with the
    /// others of its frame.
    fn write(&mut self, piped: PipedWrite) -> Option<PipeAnswer> {
        let PipedWrite { call: id, write, bytes, reservation } = piped;
        if needs_evidence(&write.ops) {
            let node = Arc::clone(&self.node);
            self.spawn(async move {
                let _reservation = reservation;
                Done::Answer(answer(id, node.run_write(write).await.map(WireAnswer::Write)), None)
            });
            return None;
        }
        let number = self.next;
        self.next += 1;
        let reply = Reply::Stream { call: number, to: self.answers.to.clone() };
        let (request, write) = write.into_request(reply);
        self.sequenced.insert(number, Sequenced { call: id, write, _reservation: reservation });
        self.waiting += 1;
        self.gathered.requests.push(request);
        self.gathered.bytes += bytes;
        if self.gathered.is_full() {
            self.submit_gathered();
        }
        None
    }

    /// Sends the gathered writes: one wake-up and one group for each sequencer.
    fn submit_gathered(&mut self) {
        let Gathered { requests, bytes: _ } = std::mem::take(&mut self.gathered);
        if requests.is_empty() {
            return;
        }
        let numbers = self.next - requests.len() as u64..self.next;
        let Err(error) = self.node.submit(requests) else { return };
        for number in numbers {
            let refused = self.write_answer(number, Err(error.clone()));
            // The other end is here.
            let _ = self.done.to.send(Done::Answer(refused, None));
        }
    }

    /// Lets a write of the current frame wait in a task of its own.
    fn spawn_write(&mut self, write: impl Future<Output = PipeAnswer> + Send + 'static) {
        let reservation = self.reservation.clone();
        self.spawn(async move {
            let _reservation = reservation;
            Done::Answer(write.await, None)
        });
    }

    /// Lets a call wait in a task of its own.
    fn spawn(&mut self, call: impl Future<Output = Done> + Send + 'static) {
        self.waiting += 1;
        let done = self.done.to.clone();
        self.node.spawn(async move {
            // A client that is gone hears nothing.
            let _ = done.send(call.await);
        });
    }

    fn write_answer(&mut self, number: u64, result: Result<Answer, ApiError>) -> PipeAnswer {
        let noted = self.sequenced.remove(&number);
        let Sequenced { call, write, .. } = noted.expect("a write is noted before it is submitted");
        answer(call, self.node.answer_write(&write, result).map(WireAnswer::Write))
    }
}

/// Reads a frame, or the request of one of its calls.
pub(super) fn decode<T: Message + Default>(bytes: Bytes) -> Result<T, ApiError> {
    T::decode(bytes).map_err(|error| {
        ApiError::new(Reason::BadRequest, format!("a frame is malformed: {error}: correct the client"))
    })
}

fn answer(id: u64, result: Result<WireAnswer, ApiError>) -> PipeAnswer {
    let answer = result.unwrap_or_else(|error| WireAnswer::Error(error.into()));
    PipeAnswer { id, answer: Some(answer) }
}
