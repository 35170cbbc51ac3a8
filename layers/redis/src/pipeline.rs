//! The commands of a connection on their way to the leader. One call is under way at a time, which keeps their order.
//!
//! After a call with an unknown outcome, the next one is an inquiry. It brings the replies from the call's receipt, or ensures that
//! the call never runs (r7). The same inquiry finds what a blocking pop has taken for a client that has gone (r8).

use crate::bug::Bug;
use crate::edit::{Header, INQUIRY, Interim, MALFORMED, Request, Ticket};
use crate::limits::{
    CALL_BYTES_MAX, CALL_COMMANDS_MAX, CALL_SCRIPTS_MAX, IDLE_RECEIPT_BYTES_MAX, REPLY_BYTES_MAX,
};
use crate::protocol::{Refusal, Reply, Resp, packed};
use crate::store::keys::Slot;
use crate::store::random_below;
use crate::tickets::{Lease, Receipts, Tickets};
use crate::undo::undo;
use bytes::Bytes;
use std::collections::VecDeque;

/// Edits for the leader of a key.
#[derive(Debug)]
pub struct Call {
    /// A stored key.
    pub key: Bytes,
    /// At least one.
    pub edits: Vec<Bytes>,
    /// Whether all of them only read.
    pub is_read: bool,
    /// Its only edit waits for so many milliseconds; 0 stands for no limit.
    pub wait_ms: Option<u64>,
}

impl Call {
    fn inquiry(slot: Slot, ticket: Ticket) -> Self {
        let header = Header { slot, ticket: Some(ticket), ..Header::default() };
        Self { key: header.key(INQUIRY), edits: vec![header.encode(INQUIRY)], is_read: false, wait_ms: None }
    }
}

/// How a call has ended.
#[derive(Debug)]
pub enum Outcome {
    /// The answers of its first edits, and the subscribers that the first of those have reached.
    Ran(Vec<Result<Bytes, Refusal>>, Vec<u64>),
    /// No edit has run.
    Refused(Refusal),
    /// Each edit may have run.
    Unknown,
}

impl Outcome {
    /// Whether a wait has ended without a result.
    #[must_use]
    pub fn is_blocked(&self) -> bool {
        let Self::Ran(answers, _) = self else { return false };
        answers.iter().flatten().any(|answer| matches!(Interim::decode(answer), Some(Interim::Blocked(..))))
    }
}

/// The outcome of a write is unknown. Redis's protocol can say that only by closing the connection (r7).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lost;

/// How the first command is sent next.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Retry {
    #[default]
    None,
    AsWrite,
    Waiting(u64),
}

/// What is known of the last call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    #[default]
    Answered,
    UnderWay,
    /// It may have run. Inquiries follow until one has an answer.
    InDoubt,
}

/// Commands that have no reply yet. Its settings change only while it is empty.
#[derive(Debug, Default)]
pub struct Pipeline {
    /// The selected database.
    pub db: u8,
    /// The protocol of replies.
    pub resp: Resp,
    requests: VecDeque<Request>,
    retry: Retry,
    /// The joined replies of earlier tablets to the first command.
    earlier: Option<Reply>,
    /// The most commands for the next call, if a leader has run only a few.
    window: Option<usize>,
    /// The number of commands in the last call, and the header of the first. Inquiries do not count.
    sent: (usize, Header),
    stage: Stage,
    /// None if it uses no receipts.
    lease: Option<Lease>,
    /// The length of the answers that the last call has left in a receipt in memory.
    receipt_bytes: usize,
    is_delayed: bool,
    is_abandoned: bool,
    is_undoing: bool,
}

impl Pipeline {
    /// From now on it asks the next leader for the outcome of a write.
    pub fn use_receipts(&mut self, tickets: &'static Tickets, receipts: Receipts) {
        self.lease = Some(Lease::new(tickets, receipts));
    }

    /// Whether the last call has failed, and another one follows. The port pauses before it, and limits the total time.
    #[must_use]
    pub fn is_delayed(&self) -> bool {
        self.is_delayed
    }

    /// Whether a blocking pop may have run, and has no reply yet. Such a command ends its call.
    #[must_use]
    pub fn awaits_pop(&self) -> bool {
        matches!(self.stage, Stage::UnderWay | Stage::InDoubt)
            && self.requests.get(self.sent.0 - 1).is_some_and(|last| last.command.is_blocking_pop())
    }

    /// The client has gone. If a pop is awaited, further calls finish the commands before it, and put back what it has taken.
    /// The call that is under way need not be answered.
    pub fn abandon(&mut self) {
        if !std::mem::replace(&mut self.is_abandoned, true) {
            let kept = if self.awaits_pop() { self.sent.0 } else { 0 };
            self.requests.truncate(kept);
        }
    }

    /// Whether its commands put back what a pop has taken.
    #[must_use]
    pub fn is_undoing(&self) -> bool {
        self.is_undoing
    }

    /// Adds a command for a table with or without slots.
    pub fn push(&mut self, mut request: Request, has_slots: bool) {
        if has_slots {
            let slot = request.command.slot(&request.args());
            request.slot = slot;
        }
        self.requests.push_back(request);
    }

    /// Whether it has enough for a call.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.requests.len() >= CALL_COMMANDS_MAX
            || self.requests.back().is_some_and(|last| last.bytes() >= CALL_BYTES_MAX)
    }

    /// The next call. [`Self::take`] or [`Self::abandon`] must follow.
    pub fn next_call(&mut self) -> Option<Call> {
        if matches!(self.stage, Stage::UnderWay | Stage::InDoubt) {
            return self.inquiry();
        }
        if self.is_abandoned {
            self.requests.pop_back_if(|last| last.command.is_blocking_pop());
        }
        let (first, mut bytes) = (self.requests.front()?, 0);
        let ends_call = |request: &Request| {
            bytes += request.bytes()
                + usize::from(request.command.is_script()) * CALL_BYTES_MAX / CALL_SCRIPTS_MAX;
            bytes >= CALL_BYTES_MAX || request.command.ends_call()
        };
        let count = self.requests.iter().position(ends_call).map_or(self.requests.len(), |last| last + 1);
        let requests = self.requests.iter().take(count.min(self.window.unwrap_or(CALL_COMMANDS_MAX)));
        let is_read = self.retry == Retry::None && requests.clone().all(|request| request.command.is_read());
        let wait_ms = if let Retry::Waiting(timeout_ms) = self.retry { Some(timeout_ms) } else { None };
        let forwards =
            self.requests.len() == 1 && (first.command.is_script() || first.command.name == "transaction");
        let is_blocked = wait_ms.is_some() || forwards;
        let is_get = is_read && count == 1 && first.command.name == "get";
        let (resp, db, slot) = (self.resp, self.db, first.slot);
        let mut header = Header { resp, db, slot, is_read, is_blocked, is_get, ..Header::default() };
        if !is_read
            && let Some(lease) = &mut self.lease
            && requests.clone().any(|request| match lease.receipts {
                Receipts::Full | Receipts::Small => request.command.has_receipt(),
                Receipts::OnlyPops => request.command.is_blocking_pop() || self.is_undoing,
            })
        {
            header.ticket = Some(lease.issue(slot));
            header.shares_receipt = requests.len() > 1;
            header.has_small_receipt = lease.receipts != Receipts::Full;
        }
        (self.sent, self.stage) = ((requests.len(), header), Stage::UnderWay);
        let mut ticket = header.ticket;
        let edits = requests
            .map(|request| {
                Header { slot: request.slot, ticket: ticket.take(), ..header }.encode(&request.packed)
            })
            .collect();
        Some(Call { key: header.key(&first.packed), edits, is_read, wait_ms })
    }

    fn inquiry(&mut self) -> Option<Call> {
        let ticket = self.sent.1.ticket.filter(|_| !self.requests.is_empty())?;
        self.stage = Stage::InDoubt;
        Some(Call::inquiry(self.sent.1.slot, ticket))
    }

    /// After [`Self::take`]: a call that erases the replies in a long receipt in memory. It may run beside later calls.
    /// The guard holds its ticket, and must live until it has ended.
    pub fn erasure(&mut self) -> Option<(Call, impl Send + use<>)> {
        if std::mem::take(&mut self.receipt_bytes) <= IDLE_RECEIPT_BYTES_MAX {
            return None;
        }
        let (slot, mut lease) = (self.sent.1.slot, self.lease.as_mut()?.split_off());
        let ticket = lease.issue(slot);
        Some((Call::inquiry(slot, ticket), lease))
    }

    /// Whether the leader has refused the whole call as if the port were wrong about the table's slots.
    #[must_use]
    pub fn is_misrouted(&self, outcome: &Outcome, has_slots: bool) -> bool {
        let Outcome::Ran(answers, _) = outcome else { return false };
        answers.iter().all(|answer| match answer {
            Ok(reply) => !has_slots && reply.starts_with(b"-CROSSSLOT"),
            Err(Refusal(text)) => has_slots && text.ends_with(MALFORMED),
        })
    }

    /// Instead of [`Self::take`]: the table was created again, and has refused the call. All commands get their slots anew.
    pub fn reroute(&mut self, has_slots: bool) {
        self.stage = Stage::Answered;
        for request in std::mem::take(&mut self.requests) {
            self.push(Request { slot: Slot(0), ..request }, has_slots);
        }
    }

    /// Appends the replies that a call has brought.
    ///
    /// # Errors
    /// [`Lost`]. The pipeline must not be used again.
    pub fn take(&mut self, outcome: Outcome, out: &mut Vec<u8>) -> Result<(), Lost> {
        let ((count, header), is_inquiry) = (self.sent, self.stage == Stage::InDoubt);
        self.is_delayed = true;
        let (answers, delivered) = match outcome {
            Outcome::Ran(answers, delivered) => (answers, delivered),
            Outcome::Refused(refusal) => (vec![Err(refusal); count], Vec::new()),
            Outcome::Unknown => {
                // The client already has the reply of the transaction whose messages `ppublish` forwards.
                let is_write =
                    |request: &Request| !request.command.is_read() && request.command.name != "ppublish";
                let writes = self.requests.iter().take(count).any(is_write);
                let is_in_doubt = writes && !Bug::UnknownSentAgain.is_seeded();
                self.stage = if is_in_doubt { Stage::InDoubt } else { Stage::Answered };
                return if is_in_doubt && header.ticket.is_none() { Err(Lost) } else { Ok(()) };
            }
        };
        match answers.first() {
            Some(Ok(answer)) if is_inquiry => self.take_receipt(answer, out),
            // A failed inquiry says nothing about the call.
            Some(Err(refusal)) if is_inquiry => is_transient(refusal).then_some(()).ok_or(Lost),
            Some(Err(refusal))
                if self.is_undoing && is_transient(refusal) && answers.iter().all(Result::is_err) =>
            {
                self.stage = Stage::Answered;
                Ok(())
            }
            _ => self.take_answers(answers, &delivered, out),
        }
    }

    fn take_receipt(&mut self, answer: &Bytes, out: &mut Vec<u8>) -> Result<(), Lost> {
        match Interim::decode(answer) {
            Some(Interim::Again) => self.stage = Stage::Answered,
            Some(Interim::Replayed(answers)) => {
                let answers = packed::unpack(answers).map(|kept| Ok(answer.slice_ref(kept))).collect();
                return self.take_answers(answers, &[], out);
            }
            Some(
                Interim::Blocked(..) | Interim::Partial(..) | Interim::Unmatched(..) | Interim::Forgotten,
            )
            | None => {
                return self.take_answers(vec![Ok(answer.clone())], &[], out);
            }
        }
        Ok(())
    }

    fn take_answers(
        &mut self,
        answers: Vec<Result<Bytes, Refusal>>,
        delivered: &[u64],
        out: &mut Vec<u8>,
    ) -> Result<(), Lost> {
        let (was_read, retry) = (self.sent.1.is_read, std::mem::take(&mut self.retry));
        (self.stage, self.is_delayed) = (Stage::Answered, false);
        self.window =
            (answers.len() < self.requests.len()).then(|| CALL_COMMANDS_MAX.min(2 * answers.len() + 1));
        if self.sent.1.has_small_receipt {
            self.receipt_bytes = answers.iter().flatten().map(Bytes::len).sum();
        }
        let within = delivered.get(answers.len()..).unwrap_or_default();
        for (at, answer) in answers.into_iter().enumerate() {
            let answer = answer.unwrap_or_else(|refusal| Reply::Error(refusal).encode(self.resp));
            match (Interim::decode(&answer), delivered.get(at)) {
                (Some(Interim::Blocked(..)), _) if matches!(retry, Retry::Waiting(_)) => {
                    Reply::NullArray.write(self.resp, out)
                }
                (Some(Interim::Unmatched(mut messages, reply)), _) => {
                    write_counted(reply, within, out);
                    while let Some((channel, body)) =
                        packed::take(&mut messages).zip(packed::take(&mut messages))
                    {
                        self.push(Request::of([&b"ppublish"[..], channel, body]).map_err(|_| Lost)?, true);
                    }
                }
                (None, _) if self.requests[0].command.name == "ppublish" => {}
                // Only reads can follow it in its call, and those run again.
                (Some(interim), _) => return self.prepare_retry(&interim, was_read),
                (None, _) if self.is_abandoned && self.requests[0].command.is_blocking_pop() => {
                    let requests = undo(&self.requests[0], &decode(&answer));
                    self.is_undoing = !requests.is_empty();
                    self.requests.extend(requests.into_iter().filter(|_| !Bug::PopNotUndone.is_seeded()));
                }
                (None, Some(&subscribers @ 1..)) => Reply::from(subscribers).write(self.resp, out),
                (None, _) if self.earlier.is_none() => write_counted(&answer, within, out),
                (None, _) => merge(decode(&answer), self.earlier.take().into()).write(self.resp, out),
            }
            self.requests.pop_front();
        }
        Ok(())
    }

    fn prepare_retry(&mut self, interim: &Interim<'_>, was_read: bool) -> Result<(), Lost> {
        let first = self.requests.front_mut().ok_or(Lost)?;
        match *interim {
            Interim::Forgotten | Interim::Replayed(_) | Interim::Unmatched(..) => return Err(Lost),
            Interim::Again => self.retry = if was_read { Retry::AsWrite } else { Retry::None },
            Interim::Blocked(timeout_ms, command) => {
                (self.retry, first.packed) = (Retry::Waiting(timeout_ms), command.to_vec())
            }
            Interim::Partial(next, reply) => {
                first.slot = next;
                self.earlier = Some(match merge(decode(reply), self.earlier.take().into()) {
                    all if all.size() > REPLY_BYTES_MAX => {
                        Reply::Error(crate::protocol::err("there are too many keys: use SCAN"))
                    }
                    all => all,
                });
            }
        }
        Ok(())
    }
}

/// Appends a reply. That of a transaction gets the numbers of subscribers that its commands have reached.
fn write_counted(mut reply: &[u8], counts: &[u64], out: &mut Vec<u8>) {
    if let Some(end) = counts.first().and_then(|_| reply.iter().position(|byte| *byte == b'\n')) {
        out.extend_from_slice(&reply[..=end]);
        reply = &reply[end + 1..];
    }
    for count in counts {
        let mut rest = reply;
        if Reply::read(&mut rest).is_err() {
            break;
        }
        match count {
            0 => out.extend_from_slice(&reply[..reply.len() - rest.len()]),
            _ => Reply::from(*count).write(Resp::Two, out),
        }
        reply = rest;
    }
    out.extend_from_slice(reply);
}

fn is_transient(Refusal(text): &Refusal) -> bool {
    text.starts_with("LOADING") || text.starts_with("OOM")
}

fn decode(mut reply: &[u8]) -> Reply {
    Reply::read(&mut reply).unwrap_or_else(|error| Reply::Error(crate::protocol::err(error)))
}

/// Joins the replies of two tablets to `DBSIZE`, `KEYS`, `RANDOMKEY` or `FLUSHDB`.
fn merge(last: Reply, earlier: Reply) -> Reply {
    match (last, earlier) {
        (Reply::Integer(a), Reply::Integer(b)) => Reply::Integer(a + b),
        (Reply::Array(a), Reply::Array(b)) => Reply::array(a.into_iter().chain(b)),
        (Reply::Bulk(_), key @ Reply::Bulk(_)) if random_below(2) == 0 => key,
        (_, reply @ Reply::Error(_)) | (Reply::Null, reply) | (reply, _) => reply,
    }
}
