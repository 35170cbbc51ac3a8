//! The commands of a connection on their way to the leader. One call is under way at a time, which keeps their order.

use crate::bug::Bug;
use crate::edit::{Header, Interim, Request, Ticket};
use crate::limits::{CALL_BYTES_MAX, CALL_COMMANDS_MAX, CALL_SCRIPTS_MAX, REPLY_BYTES_MAX};
use crate::protocol::{Refusal, Reply, Resp};
use crate::store::random_below;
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
    /// The commands of the last call, and whether they only read.
    sent: (usize, bool),
    /// That of the first command; none if it uses no receipts.
    ticket: Option<Ticket>,
    /// The first command may have run.
    is_in_doubt: bool,
}

impl Pipeline {
    /// From now on it asks the next leader for the outcome of a blocking command, transaction or script that travelled alone.
    pub fn use_receipts(&mut self, random: [u64; 2]) {
        self.ticket = Some(Ticket { connection: random, number: 0 });
    }

    /// That of the call which is under way.
    fn sent_ticket(&self) -> Option<Ticket> {
        self.ticket.filter(|_| self.sent == (1, false) && self.requests[0].command.has_receipt())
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

    /// The next call. [`Self::take`] must follow.
    pub fn next_call(&mut self) -> Option<Call> {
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
        let (is_blocked, is_get) = (wait_ms.is_some(), is_read && count == 1 && first.command.name == "get");
        self.sent = (requests.len(), is_read);
        let ticket = self.sent_ticket();
        let header = |request: &Request| Header {
            resp: self.resp,
            db: self.db,
            slot: request.slot,
            is_read,
            is_blocked,
            is_get,
            ticket,
        };
        let (key, edits) = (
            header(first).key(&first.packed),
            requests.map(|request| header(request).encode(&request.packed)),
        );
        Some(Call { key, edits: edits.collect(), is_read, wait_ms })
    }

    /// Appends the replies that a call has brought.
    ///
    /// # Errors
    /// [`Lost`]. The pipeline must not be used again.
    pub fn take(&mut self, outcome: Outcome, out: &mut Vec<u8>) -> Result<(), Lost> {
        let ((count, was_read), retry) = (self.sent, std::mem::take(&mut self.retry));
        let (answers, delivered) = match outcome {
            Outcome::Unknown if self.sent_ticket().is_some() => {
                (self.retry, self.is_in_doubt) = (retry, true);
                return Ok(());
            }
            Outcome::Unknown if Bug::UnknownSentAgain.is_seeded() => return Ok(()),
            // A failed inquiry says nothing about the first try.
            Outcome::Ran(answers, delivered) if !self.is_in_doubt || answers.iter().all(Result::is_ok) => {
                (answers, delivered)
            }
            Outcome::Refused(refusal) if !self.is_in_doubt => (vec![Err(refusal); count], Vec::new()),
            Outcome::Ran(..) | Outcome::Refused(_) | Outcome::Unknown => return Err(Lost),
        };
        self.window =
            (answers.len() < self.requests.len()).then(|| CALL_COMMANDS_MAX.min(2 * answers.len() + 1));
        for (at, answer) in answers.into_iter().enumerate() {
            let answer = answer.unwrap_or_else(|refusal| Reply::Error(refusal).encode(self.resp));
            match (Interim::decode(&answer), delivered.get(at)) {
                (Some(Interim::Blocked(..)), _) if matches!(retry, Retry::Waiting(_)) => {
                    Reply::NullArray.write(self.resp, out)
                }
                // Only reads can follow it in its call, and those run again.
                (Some(interim), _) => return self.prepare_retry(&interim, was_read),
                (None, Some(&subscribers @ 1..)) => Reply::from(subscribers).write(self.resp, out),
                (None, _) if self.earlier.is_none() => out.extend_from_slice(&answer),
                (None, _) => merge(decode(&answer), self.earlier.take().into()).write(self.resp, out),
            }
            self.requests.pop_front();
            self.is_in_doubt = false;
            self.ticket.iter_mut().for_each(|ticket| ticket.number += 1);
        }
        Ok(())
    }

    fn prepare_retry(&mut self, interim: &Interim<'_>, was_read: bool) -> Result<(), Lost> {
        let first = self.requests.front_mut().ok_or(Lost)?;
        match *interim {
            Interim::Forgotten => return Err(Lost),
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
