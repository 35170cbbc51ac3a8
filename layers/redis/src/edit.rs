//! Requests and answers between port and leader.
//!
//! ```text
//! edit   := flags (1) · database (1) · slot (2) · ticket, if any · packed arguments
//! answer := a reply in the client's protocol | 00 00 | 01 · timeout · packed arguments | 02 · slot · reply | 03 00
//!           | 04 00 · packed answers | 05 · length · packed channels and messages · reply
//! ```

use crate::commands::Command;
use crate::limits::{ARGUMENTS_MAX, COMMAND_BYTES_MAX};
use crate::protocol::{Refusal, Resp, err, packed};
use crate::store::keys::Slot;
use bytes::Bytes;
use smallvec::SmallVec;

/// With a ticket, this packed command asks for the outcome of that ticket's call.
pub(crate) const INQUIRY: &[u8] = b"\x04ping";

/// The error for an edit that a leader cannot decode. By this text, a port notices that the table was created again.
pub(crate) const MALFORMED: &str = "the command does not fit the table: connect again";

pub(crate) type ArgList<'a> = SmallVec<&'a [u8], 8>;

pub(crate) fn arguments(packed: &[u8]) -> ArgList<'_> {
    packed::unpack(packed).take(ARGUMENTS_MAX).collect()
}

/// A known command with the right number of arguments.
#[derive(Clone, Debug)]
pub struct Request {
    /// What it calls.
    pub command: &'static Command,
    pub(crate) packed: Vec<u8>,
    pub(crate) slot: Slot,
}

impl Request {
    /// Takes a command from the parser.
    ///
    /// # Errors
    /// If it is unknown, not offered or too long, or has the wrong number of arguments.
    pub fn new(packed: Vec<u8>) -> Result<Self, Refusal> {
        if packed.is_empty() {
            return Err(Self::too_long());
        }
        let command = Command::of_client(&arguments(&packed))?;
        Ok(Self { command, packed, slot: Slot(0) })
    }

    /// The same from words. They may be those of an internal command.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn of(words: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<Self, Refusal> {
        let packed = packed::pack(words);
        let command = Command::find(&arguments(&packed))?;
        (packed.len() <= COMMAND_BYTES_MAX)
            .then_some(Self { command, packed, slot: Slot(0) })
            .ok_or_else(Self::too_long)
    }

    /// `EXEC` of these commands. `watches` are the replies of the leader to `WATCH`, joined.
    ///
    /// # Errors
    /// If it is too long.
    pub fn transaction(watches: &[u8], commands: &[Self]) -> Result<Self, Refusal> {
        if commands.len() + 2 > ARGUMENTS_MAX {
            return Err(Self::too_long());
        }
        Self::of(
            [b"transaction", watches].into_iter().chain(commands.iter().map(|command| &command.packed[..])),
        )
    }

    /// The refusal of a command or transaction above the limits.
    #[must_use]
    pub fn too_long() -> Refusal {
        err(format!(
            "a command or transaction may have {} MiB and {ARGUMENTS_MAX} arguments: split it",
            COMMAND_BYTES_MAX >> 20
        ))
    }

    /// The first word of a command from the parser.
    #[must_use]
    pub fn name_in(packed: &[u8]) -> &[u8] {
        packed::unpack(packed).next().unwrap_or_default()
    }

    /// Its words, beginning with the name of the command.
    #[must_use]
    pub fn args(&self) -> impl std::ops::Deref<Target = [&[u8]]> {
        arguments(&self.packed)
    }

    /// Their length.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.packed.len()
    }
}

/// Names a call for its receipt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Ticket {
    /// Random.
    pub connection: [u64; 2],
    /// It rises with each call.
    pub number: u64,
}

/// What an edit says beside its arguments.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Header {
    pub resp: Resp,
    pub db: u8,
    pub slot: Slot,
    pub is_read: bool,
    /// The command has blocked before. For a script or transaction, which cannot block: the port takes [`Interim::Unmatched`].
    pub is_blocked: bool,
    /// It is a `GET` that travels alone, and its key is that of the head.
    pub is_get: bool,
    /// Only the first edit of a call has it.
    pub ticket: Option<Ticket>,
    /// The edits of its call share one receipt. All have this flag.
    pub shares_receipt: bool,
    /// Its receipt stays in memory.
    pub has_small_receipt: bool,
}

impl Header {
    pub(crate) fn encode(self, packed: &[u8]) -> Bytes {
        let flags = [
            self.has_small_receipt,
            self.shares_receipt,
            self.ticket.is_some(),
            self.is_get,
            self.is_blocked,
            self.is_read,
            self.resp == Resp::Three,
        ];
        let flags = flags.into_iter().fold(0, |all, flag| all << 1 | u8::from(flag));
        let ticket = self.ticket.map(|Ticket { connection: [high, low], number }| [high, low, number]);
        let numbers = ticket.as_slice().as_flattened();
        let ticket_bytes: usize = numbers.iter().copied().map(packed::number_bytes).sum();
        let [high, low] = self.slot.0.to_be_bytes();
        let start = [flags, self.db, high, low];
        // Spare capacity would cost `Bytes` another allocation.
        let mut edit = Vec::with_capacity(start.len() + ticket_bytes + packed.len());
        edit.extend_from_slice(&start);
        for number in numbers {
            packed::put_number(&mut edit, *number);
        }
        edit.extend_from_slice(packed);
        edit.into()
    }

    pub(crate) fn decode(edit: &[u8]) -> Option<(Self, &[u8])> {
        let [flags @ ..128, db @ ..crate::limits::DATABASES, high, low, ref packed @ ..] = *edit else {
            return None;
        };
        let [has_small_receipt, shares_receipt, has_ticket, is_get, is_blocked, is_read, is_three] =
            [64, 32, 16, 8, 4, 2, 1].map(|bit| flags & bit != 0);
        let (resp, slot) = (
            if is_three { Resp::Three } else { Resp::Two },
            Slot(u16::from_be_bytes([high, low]).min(Slot::SHARED.0)),
        );
        let header = Self {
            resp,
            db,
            slot,
            is_read,
            is_blocked,
            is_get,
            ticket: None,
            shares_receipt,
            has_small_receipt,
        };
        if !has_ticket {
            return Some((header, packed));
        }
        let ([high, low, number], packed) = packed::read_record(packed)?;
        Some((Self { ticket: Some(Ticket { connection: [high, low], number }), ..header }, packed))
    }

    /// The stored key that finds its tablet.
    pub(crate) fn key(self, packed: &[u8]) -> Bytes {
        match self.is_get.then(|| packed::unpack(packed).nth(1)).flatten() {
            Some(name) => self.slot.head(self.db, name),
            None => Bytes::from_static(self.slot.prefix()),
        }
    }
}

/// An answer that is not yet a reply. No reply begins as these do.
pub(crate) enum Interim<'a> {
    /// A read has to run as a write, or the other way round. To an inquiry: the call has not run, and never will.
    Again,
    /// The timeout, and the command that waits.
    Blocked(u64, &'a [u8]),
    /// The first slot of the next tablet, and the reply for this one.
    Partial(Slot, &'a [u8]),
    /// The command has run, and its receipt lacks the reply.
    Forgotten,
    /// To an inquiry: the packed answers of the first edits of the call.
    Replayed(&'a [u8]),
    /// Packed channels and messages that the port forwards to the tablet of the patterns, and the reply.
    Unmatched(&'a [u8], &'a [u8]),
}

impl<'a> Interim<'a> {
    pub(crate) fn encode(&self) -> Bytes {
        match *self {
            Self::Forgotten => packed::record(&[3, 0], &[]),
            Self::Replayed(answers) => packed::record(&[4, 0], answers),
            Self::Unmatched(messages, reply) => {
                packed::record(&[5, messages.len() as u64], &[messages, reply].concat())
            }
            Self::Again => packed::record(&[0, 0], &[]),
            Self::Blocked(timeout_ms, command) => packed::record(&[1, timeout_ms], command),
            Self::Partial(next, reply) => packed::record(&[2, next.0.into()], reply),
        }
        .into()
    }

    pub(crate) fn decode(answer: &'a [u8]) -> Option<Self> {
        match packed::read_record(answer)? {
            ([0, _], _) => Some(Self::Again),
            ([1, timeout_ms], command) => Some(Self::Blocked(timeout_ms, command)),
            ([2, next], reply) => Some(Self::Partial(Slot(next as u16), reply)),
            ([3, _], _) => Some(Self::Forgotten),
            ([4, _], answers) => Some(Self::Replayed(answers)),
            ([5, length], rest) => rest
                .split_at_checked(length as usize)
                .map(|(messages, reply)| Self::Unmatched(messages, reply)),
            _ => None,
        }
    }
}
