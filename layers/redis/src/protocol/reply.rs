//! Replies. A command returns one, and one function writes it for either protocol.

use super::double;
use crate::limits::NESTING_MAX;
use bytes::Bytes;
use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, BufRead, Read as _};

/// A version of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Resp {
    /// That of a new connection.
    #[default]
    Two = 2,
    /// After `HELLO 3`.
    Three = 3,
}

/// An error reply. It begins with its code, such as `ERR`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal(pub Cow<'static, str>);

impl Refusal {
    /// For arguments that fit no form of their command.
    pub const SYNTAX: Self = Self::of("ERR syntax error");

    /// For keys of several slots.
    pub const CROSS_SLOT: Self = Self::of("CROSSSLOT Keys in request don't hash to the same slot");

    /// For a write that needs space in a full table.
    pub const FULL: Self = Self::of("OOM command not allowed when used memory > 'maxmemory'.");

    /// For a channel outside of the caller's rights.
    pub const NO_CHANNEL: Self =
        Self::of("NOPERM this user has no permissions to access one of the channels used as arguments");

    /// One with a fixed text.
    #[must_use]
    pub const fn of(text: &'static str) -> Self {
        Self(Cow::Borrowed(text))
    }

    /// For too few or too many arguments.
    #[must_use]
    pub fn arity(command: &str) -> Self {
        err(format!("wrong number of arguments for '{}' command", command.to_lowercase()))
    }
}

/// A refusal with the code `ERR`.
pub fn err(text: impl Display) -> Refusal {
    Refusal(format!("ERR {text}").into())
}

/// A reply with the types of RESP3.
#[derive(Clone, PartialEq, Debug)]
pub enum Reply {
    /// A missing string.
    Null,
    /// A missing array.
    NullArray,
    /// A word such as `OK`.
    Status(Cow<'static, str>),
    /// A failure.
    Error(Refusal),
    /// A whole number.
    Integer(i64),
    /// Any bytes.
    Bulk(Bytes),
    /// A score.
    Double(f64),
    /// Only scripts return it.
    Boolean(bool),
    /// Only scripts return it.
    BigNumber(String),
    /// Text for people, after its format as in `txt:`.
    Verbatim(Bytes),
    /// Replies in order.
    Array(Vec<Reply>),
    /// Replies in any order.
    Set(Vec<Reply>),
    /// Keys and values in turn.
    Map(Vec<Reply>),
    /// A message that answers no command.
    Push(Vec<Reply>),
}

impl Reply {
    /// The usual success.
    pub const OK: Self = Self::status("OK");

    /// An empty array.
    pub const EMPTY: Self = Self::Array(Vec::new());

    /// A fixed word.
    #[must_use]
    pub const fn status(word: &'static str) -> Self {
        Self::Status(Cow::Borrowed(word))
    }

    /// An array of values of one type.
    pub fn array(items: impl IntoIterator<Item = impl Into<Self>>) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }

    /// An array of two.
    pub fn pair(first: impl Into<Self>, second: impl Into<Self>) -> Self {
        Self::Array(vec![first.into(), second.into()])
    }

    /// A map with these names.
    pub fn fields<'a>(fields: impl IntoIterator<Item = (&'a str, Self)>) -> Self {
        Self::Map(fields.into_iter().flat_map(|(name, value)| [name.into(), value]).collect())
    }

    /// Members with their values: flat in RESP2, and as arrays of two in RESP3.
    pub(crate) fn pairs(resp: Resp, pairs: impl IntoIterator<Item = (Bytes, impl Into<Self>)>) -> Self {
        let pairs = pairs.into_iter().map(|(member, value)| [member.into(), value.into()]);
        match resp {
            Resp::Two => Self::array(pairs.flatten()),
            Resp::Three => Self::array(pairs.map(Self::array)),
        }
    }

    /// The elements of an aggregate; none of another reply.
    #[must_use]
    pub fn items(&self) -> &[Self] {
        if let Self::Array(items) | Self::Set(items) | Self::Map(items) | Self::Push(items) = self {
            items
        } else {
            &[]
        }
    }

    /// The content of a string; nothing of another reply.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Bulk(bytes) | Self::Verbatim(bytes) => bytes,
            Self::Status(text) | Self::Error(Refusal(text)) => text.as_bytes(),
            Self::BigNumber(text) => text.as_bytes(),
            _ => &[],
        }
    }

    /// The value of an integer.
    #[must_use]
    pub fn number(&self) -> Option<i64> {
        if let Self::Integer(number) = self { Some(*number) } else { None }
    }

    /// About its length on the wire.
    pub(crate) fn size(&self) -> usize {
        "$1234567\r\n\r\n".len() + self.bytes().len() + self.items().iter().map(Self::size).sum::<usize>()
    }

    /// Its bytes on the wire.
    #[must_use]
    pub fn encode(&self, resp: Resp) -> Bytes {
        if *self == Self::OK {
            return Bytes::from_static(b"+OK\r\n");
        }
        let mut out = Vec::with_capacity(self.size());
        self.write(resp, &mut out);
        out.into()
    }

    /// Appends them.
    pub fn write(&self, resp: Resp, out: &mut Vec<u8>) {
        match (self, resp) {
            (Self::Null, Resp::Two) => number(out, b'$', -1),
            (Self::NullArray, Resp::Two) => number(out, b'*', -1),
            (Self::Null | Self::NullArray, Resp::Three) => line(out, b'_', ""),
            (Self::Status(text), _) => line(out, b'+', text),
            (Self::Error(Refusal(text)), _) => line(out, b'-', text.trim_end_matches(['\r', '\n'])),
            (Self::Integer(value), _) => number(out, b':', *value),
            (Self::Bulk(bytes), _) => blob(out, b'$', bytes),
            (Self::Double(value), Resp::Two) => blob(out, b'$', double::exact(*value).as_bytes()),
            (Self::Double(value), Resp::Three) => line(out, b',', &double::exact(*value)),
            (Self::Boolean(value), Resp::Two) => number(out, b':', u8::from(*value)),
            (Self::Boolean(value), Resp::Three) => line(out, b'#', if *value { "t" } else { "f" }),
            (Self::BigNumber(text), Resp::Two) => blob(out, b'$', text.as_bytes()),
            (Self::BigNumber(text), Resp::Three) => line(out, b'(', text),
            (Self::Verbatim(text), Resp::Two) => {
                blob(out, b'$', text.get("txt:".len()..).unwrap_or_default())
            }
            (Self::Verbatim(text), Resp::Three) => blob(out, b'=', text),
            (Self::Set(items), Resp::Three) => number(out, b'~', items.len()),
            (Self::Map(items), Resp::Three) => number(out, b'%', items.len() / 2),
            (Self::Push(items), Resp::Three) => number(out, b'>', items.len()),
            (Self::Array(items) | Self::Set(items) | Self::Map(items) | Self::Push(items), _) => {
                number(out, b'*', items.len())
            }
        }
        self.items().iter().for_each(|item| item.write(resp, out));
    }

    /// Reads a reply of a server. An announced length allocates nothing.
    ///
    /// # Errors
    /// When the input fails, ends early, or is no reply.
    pub fn read(input: &mut impl BufRead) -> io::Result<Self> {
        Self::read_nested(input, 0)
    }

    fn read_nested(input: &mut impl BufRead, depth: usize) -> io::Result<Self> {
        let (mut line, malformed) = (Vec::new(), || io::Error::other("the reply is not in Redis's protocol"));
        input.read_until(b'\n', &mut line)?;
        let [kind, text @ .., b'\r', b'\n'] = &line[..] else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        let text = String::from_utf8_lossy(text).into_owned();
        let mut items =
            |count: i64| (0..count).map(|_| Self::read_nested(input, depth + 1)).collect::<io::Result<_>>();
        Ok(match (kind, text.parse::<i64>()) {
            _ if depth > NESTING_MAX => return Err(malformed()),
            (b'_', _) | (b'$', Ok(-1)) => Self::Null,
            (b'*', Ok(-1)) => Self::NullArray,
            (b'+', _) => Self::Status(text.into()),
            (b'-', _) => Self::Error(Refusal(text.into())),
            (b':', Ok(value)) => Self::Integer(value),
            (b',', _) => Self::Double(text.parse().map_err(|_| malformed())?),
            (b'#', _) => Self::Boolean(text == "t"),
            (b'(', _) => Self::BigNumber(text),
            (b'*', Ok(count)) => Self::Array(items(count)?),
            (b'~', Ok(count)) => Self::Set(items(count)?),
            (b'%', Ok(count)) => Self::Map(items(count.saturating_mul(2))?),
            (b'>', Ok(count)) => Self::Push(items(count)?),
            (b'$' | b'=', Ok(length @ 0..)) => {
                let mut bytes = Vec::new();
                input.take(length.cast_unsigned()).read_to_end(&mut bytes)?;
                input.read_exact(&mut [0; 2])?;
                if *kind == b'$' { Self::Bulk(bytes.into()) } else { Self::Verbatim(bytes.into()) }
            }
            _ => return Err(malformed()),
        })
    }
}

fn line(out: &mut Vec<u8>, kind: u8, text: &str) {
    out.push(kind);
    out.extend(text.bytes().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
    out.extend_from_slice(b"\r\n");
}

fn number(out: &mut Vec<u8>, kind: u8, value: impl itoa::Integer) {
    line(out, kind, itoa::Buffer::new().format(value));
}

fn blob(out: &mut Vec<u8>, kind: u8, bytes: &[u8]) {
    number(out, kind, bytes.len());
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

macro_rules! replies_from {
    ($($kind:ty: $value:ident => $reply:expr,)*) => {$(
        impl From<$kind> for Reply {
            fn from($value: $kind) -> Self {
                $reply
            }
        }
    )*};
}

replies_from! {
    bool: value => Self::Integer(value.into()),
    i64: value => Self::Integer(value),
    u64: value => Self::Integer(value.cast_signed()),
    usize: value => Self::Integer(value as i64),
    f64: value => Self::Double(value),
    Bytes: bytes => Self::Bulk(bytes),
    Vec<u8>: bytes => Self::Bulk(bytes.into()),
    String: text => Self::Bulk(text.into()),
    &[u8]: bytes => Self::Bulk(Bytes::copy_from_slice(bytes)),
    &str: text => text.as_bytes().into(),
}

impl<T: Into<Self>> From<Option<T>> for Reply {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
