//! What a dialect provides. It lives in a crate of its own, and the program hands it to the tablet server.

use super::changes::Message;
use super::rows::Rows;
use crate::access::{Action, Keys};
use crate::definition::Definitions;
use crate::hlc::Hlc;
use crate::range::KeyRange;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A dialect that a server knows.
#[derive(Clone, Copy, Debug)]
pub struct Dialect {
    /// Tables name it in a definition, and users see it as their shape.
    pub name: &'static str,
    /// Prepares it for a table. The server does so again whenever the table changes.
    pub open: fn(&Definitions) -> Result<Arc<dyn TableDialect>, Stop>,
}

/// Whether a caller has a right, for edits that find their keys as they run. For an action about rooms, the key is the name
/// of a room after `TABLE/`.
pub type Permits = Arc<dyn Fn(Action, Keys<'_>, Demand) -> bool + Send + Sync>;

/// What an edit does without a right.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Demand {
    /// It refuses, and the audit log records that.
    Required,
    /// It leaves the key out of a list.
    Optional,
}

/// A dialect with the definitions of one table.
pub trait TableDialect: Send + Sync + fmt::Debug {
    /// The edit that a client has sent.
    ///
    /// # Errors
    /// When the bytes are malformed, or the edit breaks a limit.
    fn decode(self: Arc<Self>, edit: &Bytes) -> Result<Box<dyn RowEdit>, Stop>;

    /// The same for a caller whose rights are checked.
    ///
    /// # Errors
    /// As [`Self::decode`].
    fn decode_for(
        self: Arc<Self>,
        edit: &Bytes,
        _permits: &dyn Fn() -> Permits,
    ) -> Result<Box<dyn RowEdit>, Stop> {
        self.decode(edit)
    }

    /// If an edit usually needs nothing but the stored row `key`: that row's key as users name it. The server may then
    /// check the right to read it and call [`Self::answer_get`], which saves the work of [`Self::decode`].
    fn row_of_get<'a>(&self, _edit: &'a [u8], _key: &[u8]) -> Option<&'a [u8]> {
        None
    }

    /// The answer of such an edit, if its row has this value. With none, the server decodes and runs the edit.
    fn answer_get(&self, _edit: &[u8], _value: Option<&Bytes>, _now_ms: u64) -> Option<Bytes> {
        None
    }

    /// Takes one bounded step of a walk through a tablet, and looks for garbage. `place` is empty at first.
    ///
    /// # Errors
    /// When rows cannot be read.
    fn tidy(self: Arc<Self>, rows: &mut Rows<'_>, place: &Bytes) -> Result<Tidied, Stop>;

    /// The bounds of the pause between two walks, if users notice garbage.
    fn tidy_pause_ms(&self) -> Option<RangeInclusive<u64>> {
        None
    }

    /// As [`Self::tidy`], for a walk that visits only what removed data has left behind. A full table in memory takes
    /// it before it evicts an object or refuses a write.
    ///
    /// # Errors
    /// When rows cannot be read.
    fn reclaim(self: Arc<Self>, _rows: &mut Rows<'_>, _place: &Bytes) -> Result<Tidied, Stop> {
        Ok(Tidied::default())
    }

    /// The least stored key from `key` on that may be evictable.
    fn next_evictable(&self, _key: Bytes) -> Option<Bytes> {
        None
    }

    /// The object of an evictable row.
    fn object(&self, _key: &[u8], _value: &Bytes) -> StoredObject {
        StoredObject::default()
    }

    /// Whether a stored row stands for an object that a full table may evict.
    fn is_evictable(&self, _key: &[u8]) -> bool {
        false
    }

    /// The edit that evicts that object, unless its row was written after `ts`. Its answer is empty unless it has evicted
    /// a live object.
    fn eviction(self: Arc<Self>, _key: &Bytes, _ts: Hlc) -> Option<Box<dyn RowEdit>> {
        None
    }

    /// The keys, as users name them, that have a stored key in a range. Rights to the range are rights to these.
    fn keys_of(&self, stored: &KeyRange) -> Option<KeyRange>;

    /// Whether its writes wait for D copies even at the level `leader`.
    fn needs_copies(&self) -> bool {
        false
    }

    /// What a watch shows of a change; none if users see no difference.
    ///
    /// # Errors
    /// When rows cannot be read.
    fn event(&self, change: &GroupChange, context: Context<'_, '_>) -> Result<Option<Bytes>, Stop>;
}

/// What one commit has changed in one group, or some rows of the group in a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupChange {
    /// The name of the group.
    pub group: Bytes,
    /// Ranges that were deleted first.
    pub ranges: Vec<KeyRange>,
    /// New values; none for a deleted row.
    pub rows: BTreeMap<Bytes, Option<Bytes>>,
}

/// What the consumer of an event has of its group.
pub enum Context<'a, 'r> {
    /// These rows, which are those just before the change.
    Before(&'a mut Rows<'r>),
    /// Rows that cannot be read.
    Unknown,
    /// Only earlier events of a snapshot of these rows.
    Snapshot(&'a mut Rows<'r>),
}

/// What eviction needs to know of an object.
#[derive(Default)]
pub struct StoredObject {
    /// Its last millisecond.
    pub expires_ms: Option<u64>,
    /// Its other rows.
    pub parts: Option<KeyRange>,
}

/// What a step of a walk has found.
#[derive(Default)]
pub struct Tidied {
    /// Edits that remove the garbage.
    pub edits: Vec<Box<dyn RowEdit>>,
    /// Where the walk continues; none at its end.
    pub next: Option<Bytes>,
    /// When a row of this step becomes garbage without a write, milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// There is so much garbage that the next step should follow at once.
    pub is_urgent: bool,
    /// About how much memory the edits of [`TableDialect::reclaim`] free. `u64::MAX` if that is unknown.
    pub garbage_bytes: u64,
}

impl Tidied {
    /// The answer of one of its edits that has more to remove. The server runs that edit again.
    pub const UNFINISHED: &'static [u8] = b"unfinished";
}

/// One edit.
pub trait RowEdit: Send + Sync {
    /// A stored key of the group that it changes. It also finds the tablet.
    fn key(&self) -> &Bytes;

    /// Whether it changes nothing. Such an edit needs no editor, and may read the whole tablet.
    fn is_read(&self) -> bool;

    /// The rights that its caller needs, on keys as users name them.
    fn needs(&self) -> Vec<(Action, Keys<'_>)>;

    /// Whether it adds no data while [`Rows::is_full`]. It may then rewrite rows of a full table.
    fn runs_when_full(&self) -> bool {
        false
    }

    /// Gives the answer. It touches only `rows`, and may run again.
    ///
    /// # Errors
    /// Any [`Stop`] drops its changes.
    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop>;

    /// The receipt of the call that this edit begins. `bytes_max` is the space that the batch has for answers and messages.
    fn receipt(&self, _call: CallEffects<'_>, _bytes_max: usize) -> Option<Receipt> {
        None
    }
}

/// What a call has done so far.
#[derive(Clone, Copy, Debug)]
pub struct CallEffects<'a> {
    /// The answers up to the last edit that has changed a row. Later edits may run twice.
    pub answers: &'a [Result<Bytes, (Fault, String)>],
    /// All its messages, each with the place of its edit.
    pub messages: &'a [(usize, Message)],
    /// As [`Rows::is_full`].
    pub is_full: bool,
}

/// A row that commits with the changes of a call, and tells its outcome to the next leader.
#[derive(Clone, Debug)]
pub struct Receipt {
    /// It lies in the group of the call's first edit.
    pub key: Bytes,
    /// In the format of the dialect.
    pub value: Bytes,
    /// Not zero.
    pub ttl_ms: u64,
}

/// Why an edit has no answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stop {
    /// It needs a file or much time, and its thread must not wait. Another thread runs it again.
    WouldWait,
    /// It has failed. The text is for the caller, and names the next step.
    Failed(Fault, String),
}

impl Stop {
    /// A failure that the caller has caused.
    pub fn bad_request(text: impl Into<String>) -> Self {
        Self::Failed(Fault::BadRequest, text.into())
    }
}

/// The kind of a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The edit is malformed, or past a limit.
    BadRequest,
    /// It names something that the table does not have.
    NotFound,
    /// It adds to something that is no number.
    NotANumber,
    /// The tablet has too many range tombstones.
    LimitReached,
    /// A stored row or a definition is damaged.
    Corrupt,
    /// The store cannot be read now.
    Unavailable,
}
