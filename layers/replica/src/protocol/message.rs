//! The messages of the socket. `docs/reference/replica-protocol.md` describes their fields.

use super::{Blob, Decimal, Held, Id, Offer, Op, PushedOp, Receipt, Row, check_ops, check_prefix};
use crate::limits::{REFUSAL_BYTES_MAX, UNSETTLED_WRITES_MAX};
use crate::{Error, Result};
use serde::de::Error as _;
use serde::de::value::MapDeserializer;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The version of the protocol.
pub const VERSION: u32 = 1;

/// Characters in the name of a write.
const NAME_CHARS: usize = 32;

/// A message from a replica.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum Request {
    Hello(Hello),
    Push(Push<PushedOp>),
    Held(Held),
    Have(Have),
    Token(Renewal),
    Ack,
}

/// A message from a server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum Response {
    Welcome {
        id: Option<Id>,
        /// Whether pushes may have checksums.
        #[serde(default)]
        checksums: bool,
    },
    Update(Update),
    Digests(Digests),
    Ack {
        number: u64,
        /// The push is not handled, because the table lacks the value of a checksum.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        resend: bool,
    },
    /// A long message is in transit. If `bytes` is not 0, it is the server's next one.
    Transfer {
        bytes: usize,
    },
    /// Asks for a token, because the last one expired while a push was arriving.
    Renew,
    Error(Error),
    /// Also a message of a later version.
    #[serde(other)]
    Ping,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hello {
    pub version: u32,
    pub prefix: Blob,
    pub id: Option<Id>,
    pub cursor: Option<String>,
    #[serde(default)]
    pub read_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Push<O = Op> {
    pub after: String,
    pub settled: u64,
    pub writes: Vec<Write<O>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Write<O = Op> {
    pub number: u64,
    pub name: String,
    pub ops: Vec<O>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Have {
    pub ranges: Vec<(usize, Vec<(Blob, u64)>)>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Renewal {
    pub token: Option<String>,
}

/// The fields behind `more` count only if it is false.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Update {
    pub since: Option<String>,
    pub rows: Vec<Row>,
    pub deleted: Vec<Blob>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub offers: Vec<Offer>,
    /// The cursor with which a replica that keeps the messages so far can resume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resume: Option<String>,
    pub more: bool,
    pub cursor: Option<String>,
    pub ts: Decimal<u64>,
    pub receipt: Option<Receipt>,
    pub resynced: bool,
    pub went_back: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Digests {
    pub from: Blob,
    pub ranges: Vec<(Option<Blob>, u64)>,
}

impl Request {
    /// # Errors
    /// `BAD_REQUEST`.
    pub fn decode(text: &str) -> Result<Self> {
        Self::parse(text).map_err(|error| {
            // The error may quote a long string.
            let cause: String = error.to_string().chars().take(REFUSAL_BYTES_MAX).collect();
            Error::bad_request(format!(
                "the message is malformed ({cause}): see docs/reference/replica-protocol.md"
            ))
        })
    }

    /// For a tagged enum, serde would first build a tree that is many times as large as the text.
    fn parse(text: &str) -> serde_json::Result<Self> {
        let mut fields: BTreeMap<Field<'_>, &RawValue> = serde_json::from_str(text)?;
        let kind = fields.remove(&Field("type")).ok_or_else(|| serde_json::Error::missing_field("type"))?;
        let first = fields.keys().next().map(|field| field.0);
        let rest = MapDeserializer::new(fields.into_iter().map(|(field, value)| (field.0, value)));
        match <&str>::deserialize(kind)? {
            "hello" => Hello::deserialize(rest).map(Self::Hello),
            "push" => Push::deserialize(rest).map(Self::Push),
            "have" => Have::deserialize(rest).map(Self::Have),
            "held" => Held::deserialize(rest).map(Self::Held),
            "token" => Renewal::deserialize(rest).map(Self::Token),
            "ack" => first.map_or(Ok(Self::Ack), |field| Err(serde_json::Error::unknown_field(field, &[]))),
            other => Err(serde_json::Error::unknown_variant(
                other,
                &["hello", "push", "have", "held", "token", "ack"],
            )),
        }
    }
}

/// A field that some request has. So a request has few of them.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Field<'a>(&'a str);

impl<'de> Deserialize<'de> for Field<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let known = [
            "type",
            "version",
            "prefix",
            "id",
            "cursor",
            "read_only",
            "token",
            "after",
            "settled",
            "writes",
            "ranges",
            "keys",
        ];
        let name = Deserialize::deserialize(deserializer)?;
        known
            .contains(&name)
            .then_some(Self(name))
            .ok_or_else(|| D::Error::custom(format!("unknown field `{name}`")))
    }
}

impl Hello {
    /// # Errors
    /// `BAD_REQUEST`.
    pub fn check(&self) -> Result<()> {
        if self.version != VERSION {
            let hint = format!("this server does not know protocol version {}: use {VERSION}", self.version);
            return Err(Error::bad_request(hint));
        }
        check_prefix(&self.prefix.0)
    }
}

impl Update {
    /// The message that offers its long values, if it has any.
    #[must_use]
    pub fn offer(&self) -> Option<Self> {
        let offers: Vec<_> = self.rows.iter().filter_map(Offer::of).collect();
        (!offers.is_empty()).then(|| Self {
            since: self.since.clone(),
            offers,
            more: true,
            ..Self::default()
        })
    }
}

impl Push<PushedOp> {
    pub(crate) fn ops(&self) -> impl Iterator<Item = &PushedOp> {
        self.writes.iter().flat_map(|write| &write.ops)
    }

    /// # Errors
    /// `BAD_REQUEST`.
    pub fn check(&self, prefix: &[u8]) -> Result<()> {
        let is_in_window = |write: &Write<_>| {
            (1..=UNSETTLED_WRITES_MAX).contains(&write.number.saturating_sub(self.settled))
        };
        let is_next = |pair: &[Write<_>]| pair[0].number.checked_add(1) == Some(pair[1].number);
        if self.writes.is_empty()
            || !self.writes.iter().all(is_in_window)
            || !self.writes.windows(2).all(is_next)
        {
            return Err(Error::bad_request(format!(
                "the numbers of the push are wrong: send consecutive ones, at most {UNSETTLED_WRITES_MAX} above `settled`"
            )));
        }
        if self.writes.iter().any(|write| !(1..=NAME_CHARS).contains(&write.name.len())) {
            return Err(Error::bad_request("a write has an invalid name: give 32 random hexadecimal digits"));
        }
        self.writes.iter().try_for_each(|write| check_ops(prefix, write.ops.iter().map(|pushed| &pushed.op)))
    }
}
