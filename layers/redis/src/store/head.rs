//! The row that every key has. Its numbers are varints.
//!
//! ```text
//! string     := type · expiry · value
//! collection := type · expiry · id · last page · length · bytes of members · state of a stream · root page
//! ```
//!
//! While a collection has garbage, its type has 8 added, and the list of its detached pages precedes the root page.
//! A head that the sweep wrote has 16 added, and a timestamp directly before the root page.

use super::keys;
use crate::protocol::packed;
use bytes::Bytes;

/// The type of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    String,
    List,
    Set,
    Hash,
    Sorted,
    Stream,
}

/// In the order of their stored numbers, each with its name and its class of keyspace events.
const KINDS: [(Kind, &str, u8); 6] = [
    (Kind::String, "string", b'$'),
    (Kind::List, "list", b'l'),
    (Kind::Set, "set", b's'),
    (Kind::Hash, "hash", b'h'),
    (Kind::Sorted, "zset", b'z'),
    (Kind::Stream, "stream", b't'),
];

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        KINDS[self as usize].1
    }

    pub(crate) fn class(self) -> u8 {
        KINDS[self as usize].2
    }
}

/// Added to the stored type. Release 0.4.0 knows no such types.
const HAS_GARBAGE: u64 = 8;
const IS_SWEPT: u64 = 16;

/// A leaf without elements.
pub(super) const EMPTY_PAGE: Bytes = Bytes::from_static(&[0]);

#[derive(Clone, Debug)]
pub(crate) struct Head {
    /// That of its row.
    pub key: Bytes,
    /// False until it is written. A missing key reads as an empty value of any type.
    pub exists: bool,
    pub kind: Kind,
    /// The last millisecond of the key.
    pub expires_ms: Option<u64>,
    /// Names its other rows; 0 until it needs one.
    pub id: u64,
    pub(super) last_page: u64,
    /// Its members, or the elements of its tree.
    pub len: u64,
    /// What the members of a hash or set would count in a page.
    pub(super) member_bytes: u64,
    pub(super) stream_state: Bytes,
    /// Set from a large removal until its sweep ends: the numbers of the detached pages.
    pub garbage: Option<Vec<u64>>,
    /// Set if the sweep wrote the row: the timestamp of the last change by a command.
    pub(super) changed_ts: Option<u64>,
    /// A string, or a root page. It is empty if each member is a row.
    pub body: Bytes,
}

impl Head {
    pub(crate) fn new(key: Bytes, kind: Kind) -> Self {
        let (stream_state, body) =
            (Bytes::new(), if kind == Kind::String { Bytes::new() } else { EMPTY_PAGE });
        Self {
            key,
            exists: false,
            kind,
            expires_ms: None,
            id: 0,
            last_page: 0,
            len: 0,
            member_bytes: 0,
            stream_state,
            garbage: None,
            changed_ts: None,
            body,
        }
    }

    pub(crate) fn decode(key: Bytes, value: &Bytes) -> Option<Self> {
        let ([kind, expires_ms], mut rest) = packed::read_record(value)?;
        let mut head = Self::new(key, KINDS.get(usize::try_from(kind & !(HAS_GARBAGE | IS_SWEPT)).ok()?)?.0);
        if head.kind != Kind::String {
            ([head.id, head.last_page, head.len, head.member_bytes], rest) = packed::read_record(rest)?;
            head.stream_state = value.slice_ref(packed::take(&mut rest)?);
            if kind & HAS_GARBAGE != 0 {
                let mut detached = packed::take(&mut rest)?;
                head.garbage = Some(std::iter::from_fn(|| packed::take_number(&mut detached)).collect());
            }
            if kind & IS_SWEPT != 0 {
                head.changed_ts = Some(packed::take_number(&mut rest)?);
            }
        }
        Some(Self {
            exists: true,
            expires_ms: (expires_ms > 0).then_some(expires_ms),
            body: value.slice_ref(rest),
            ..head
        })
    }

    pub(super) fn encode(&self) -> Bytes {
        let Self { id, last_page, len, member_bytes, ref stream_state, ref body, .. } = *self;
        let numbers = [
            self.kind as u64
                + HAS_GARBAGE * u64::from(self.garbage.is_some())
                + IS_SWEPT * u64::from(self.changed_ts.is_some()),
            self.expires_ms.unwrap_or(0),
            id,
            last_page,
            len,
            member_bytes,
            stream_state.len() as u64,
        ];
        let numbers = if self.kind == Kind::String { &numbers[..2] } else { &numbers };
        let mut row = Vec::with_capacity(
            numbers.iter().copied().map(packed::number_bytes).sum::<usize>()
                + stream_state.len()
                + body.len(),
        );
        numbers.iter().for_each(|number| packed::put_number(&mut row, *number));
        row.extend_from_slice(stream_state);
        if let Some(detached) = &self.garbage {
            packed::put(&mut row, &packed::record(detached, &[]));
        }
        if let Some(ts) = self.changed_ts {
            packed::put_number(&mut row, ts);
        }
        row.extend_from_slice(body);
        row.into()
    }

    pub(crate) fn name(&self) -> &[u8] {
        keys::place(&self.key).1
    }

    pub(crate) fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|last_ms| now_ms > last_ms)
    }

    /// Whether all members are in the head.
    pub(crate) fn is_packed(&self) -> bool {
        self.body.first() == Some(&0)
    }

    /// The value of a string that exists.
    pub(crate) fn string(&self) -> Option<Bytes> {
        (self.exists && self.kind == Kind::String).then(|| self.body.clone())
    }
}
