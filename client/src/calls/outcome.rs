//! How a write ended, and the ticket with which to ask for it later.

use super::session::SessionToken;
use crate::client::Client;
use crate::connections::{Lane, first_of_ticket, kv};
use crate::error::Error;
use crate::retries::{ServedBy, TableKey};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{AckLevel, Token};
use ebla_proto::error::Reason;
use ebla_proto::hex::{from_hex, to_hex};
use ebla_proto::{convert, v1};
use std::fmt;
use std::str::FromStr;

/// How a write that may have been sequenced ended.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use = "the write may not have taken effect: call `committed()`, or match on the outcome"]
pub enum Outcome {
    /// It stands.
    Committed(Committed),
    /// It is gone for ever. No reader ever saw it, unless a failover dropped it.
    Reverted,
    /// No answer came in time. The write may have taken effect: ask [`Client::outcome`].
    Unknown(Ticket),
}

/// The place of a committed write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Committed {
    /// Its timestamp.
    pub ts: Hlc,
    /// Epoch of the leader that took it.
    pub epoch: u64,
    /// Its place in the tablet's log.
    pub seq: u64,
    /// The level that was reached; none when the outcome was asked for afterwards.
    pub level: Option<AckLevel>,
    /// One per operation: the new value of a counter, none for anything else.
    pub counters: Vec<Option<i64>>,
    /// The tablet that answered; 0 when the outcome was asked for afterwards.
    pub tablet_id: u64,
    /// For reading the write on any copy; none when the outcome was asked for afterwards.
    pub session: Option<SessionToken>,
    /// Its first operation in the batch that the client made of several writes.
    pub(crate) place: u16,
    /// Of a transaction: one for each tablet that it wrote.
    pub(crate) sessions: Vec<v1::CommitSession>,
}

impl Committed {
    /// A commit of which only the timestamp is known.
    pub(crate) fn at(ts: Hlc) -> Self {
        let (counters, sessions) = (Vec::new(), Vec::new());
        Self { ts, epoch: 0, seq: 0, level: None, counters, tablet_id: 0, session: None, place: 0, sessions }
    }

    /// As `session`, for one row of a transaction. It also tells if an unclean election has dropped the write.
    #[must_use]
    pub fn session_for(&self, table: &str, key: impl AsRef<[u8]>) -> Option<SessionToken> {
        let has_key = |span: &v1::Span| match span.to.clone() {
            Some(to) => convert::range(span.key.clone(), to).is_ok_and(|span| span.contains(key.as_ref())),
            None => span.key == key.as_ref(),
        };
        let part =
            self.sessions.iter().find(|part| part.table == table && part.span.as_ref().is_some_and(has_key));
        part.and_then(|part| part.session).map(SessionToken::from_wire).or(self.session)
    }
}

impl Outcome {
    /// The place of the write, or an error if the write had no effect or may have had none.
    ///
    /// # Errors
    /// `REVERTED`, which is definite, or `TIMED_OUT`, which is not and has the fact `ticket`.
    pub fn committed(self) -> Result<Committed, Error> {
        match self {
            Self::Committed(committed) => Ok(committed),
            Self::Reverted => {
                Err(Error::new(Reason::Reverted, "the write did not take effect and never will: write again"))
            }
            Self::Unknown(ticket) => {
                let hint =
                    format!("the outcome of the write is not known yet: ask with `ebla outcome {ticket}`");
                Err(Error::new(Reason::TimedOut, hint).indefinite().with_fact("ticket", ticket))
            }
        }
    }
}

impl Client {
    /// How a write ended whose outcome was unknown. The answer is final unless it is
    /// [`Outcome::Unknown`]: a write that was not found can never run afterwards.
    ///
    /// # Errors
    /// As [`Self::get`], and `TOKEN_TOO_OLD` when the servers no longer remember.
    pub async fn outcome(&self, ticket: &Ticket) -> Result<Outcome, Error> {
        let request = v1::GetOutcomeRequest {
            token: Some(convert::token_to_wire(ticket.token)),
            table: ticket.table.clone(),
            key: ticket.key.clone(),
        };
        let call = |line| async { Ok(kv(line).get_outcome(request.clone()).await?.into_inner()) };
        let row = TableKey { table: &ticket.table, key: &ticket.key };
        let response = self.at_server(row, ServedBy::AnyCopy, Lane::Calls, call).await?;
        Ok(match response.outcome() {
            v1::WriteOutcome::Committed => Outcome::Committed(Committed {
                epoch: response.epoch,
                seq: response.seq,
                counters: response.results.iter().map(|result| result.counter).collect(),
                place: first_of_ticket(&ticket.key),
                ..Committed::at(Hlc(response.ts))
            }),
            v1::WriteOutcome::Reverted => Outcome::Reverted,
            v1::WriteOutcome::Unknown | v1::WriteOutcome::Unspecified => Outcome::Unknown(ticket.clone()),
        })
    }
}

/// Names a write and where it went, as one opaque text `TOKEN.TABLE.KEY` whose last two
/// parts are hexadecimal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ticket {
    /// Names the write.
    pub token: Token,
    /// Its table.
    pub table: String,
    /// One key of it; empty only for a delete range that began at the first key.
    pub key: Bytes,
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.token, to_hex(self.table.as_bytes()), to_hex(&self.key))
    }
}

/// A text that is no ticket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedTicket;

impl fmt::Display for MalformedTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this is not a write token: give the whole token that the write printed")
    }
}

impl std::error::Error for MalformedTicket {}

impl FromStr for Ticket {
    type Err = MalformedTicket;

    fn from_str(text: &str) -> Result<Self, MalformedTicket> {
        let mut parts = text.split('.');
        let mut next = || parts.next().ok_or(MalformedTicket);
        let (token, table, key) = (next()?, next()?, next()?);
        if parts.next().is_some() {
            return Err(MalformedTicket);
        }
        let table = from_hex(table).and_then(|table| String::from_utf8(table).ok()).ok_or(MalformedTicket)?;
        let key = from_hex(key).ok_or(MalformedTicket)?.into();
        if table.is_empty() {
            return Err(MalformedTicket);
        }
        Ok(Self { token: parse_token(token)?, table, key })
    }
}

fn parse_token(text: &str) -> Result<Token, MalformedTicket> {
    let mut parts = text.split('-');
    let mut next = |digits: usize| match parts.next() {
        Some(part)
            if (1..=digits).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_hexdigit()) =>
        {
            Ok(part)
        }
        _ => Err(MalformedTicket),
    };
    let client = u128::from_str_radix(next(32)?, 16).map_err(|_| MalformedTicket)?;
    let seq = u64::from_str_radix(next(16)?, 16).map_err(|_| MalformedTicket)?;
    let issued_ms = u64::from_str_radix(next(16)?, 16).map_err(|_| MalformedTicket)?;
    if parts.next().is_some() { Err(MalformedTicket) } else { Ok(Token { issued_ms, client, seq }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_survives_its_text() {
        let token = Token { issued_ms: 1_700_000_000_000, client: 7, seq: u64::MAX };
        for key in [&b""[..], b"k", b"\xff\0"] {
            let ticket = Ticket { token, table: "tafel ä".into(), key: Bytes::copy_from_slice(key) };
            assert_eq!(ticket.to_string().parse(), Ok(ticket.clone()));
            let unknown = Outcome::Unknown(ticket.clone()).committed().unwrap_err();
            assert_eq!(unknown.fact("ticket").map(str::parse), Some(Ok(ticket)));
        }
    }

    #[test]
    fn garbage_is_refused() {
        for bad in [
            "",
            "x",
            "1-2-3",
            "1-2-3..6b",
            "1-2.74.6b",
            "1-2-3.74.6",
            "1-2-3.74.zz",
            "1-2-3.74.6b.",
            "+1-2-3.74.6b",
            "1-2-3-4.74.6b",
        ] {
            assert_eq!(bad.parse::<Ticket>(), Err(MalformedTicket), "{bad}");
        }
    }
}
