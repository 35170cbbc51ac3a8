//! The shape of a table: the meaning of its rows.
//!
//! Below the shape every table is the same: keys in order, versions, one log per tablet. So tablets of
//! every shape split, merge, move and fail over by the same rules.
//!
//! - The shape and its lengths are fixed when the table is created. Only how long it keeps what it holds
//!   can change.
//! - Release 0.1.0 knows rows only. So a shape is no part of the stored
//!   [`TableSpec`](crate::meta::TableSpec): commands and snapshots name the tables of other shapes beside it.
//!
//! Where tablets can be cut: [`cut`]. Which rows stay in one tablet: [`row_groups`].
//!
//! Of logs: [`log`] names their rows, [`group`] says which consumer of a group has which lane.
//!
//! Of series tables: [`series`] names their rows, [`run`] has their points, [`sums`] what queries make of
//! them. [`pack`] makes one run of many, [`spread`] lays a busy series into several tablets, [`series_cut`]
//! says where a chunk begins and where load is cut. `bits` has the numbers of which packed points consist.

pub mod cut;
pub mod group;
pub mod log;

mod bits;
pub mod pack;
pub mod row_groups;
pub mod run;
pub mod series;
pub mod series_cut;
pub mod spread;
pub mod sums;

use crate::limits::{
    LOG_LANES_DEFAULT, LOG_LANES_MAX, REJOIN_MS_DEFAULT, SERIES_BLOCK_MS_DEFAULT, SERIES_BLOCK_MS_MIN,
};
use crate::op::AckLevel;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::fmt;

/// The meaning of a table's rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub enum Shape {
    /// Users name each row by its key.
    #[default]
    Rows,
    /// Messages in topics, each with lanes that keep their order.
    Log {
        /// Lanes of each topic.
        lanes: u16,
        /// How long a message stays after it was appended, in milliseconds; none: for ever.
        keep_ms: Option<u64>,
        /// Bytes that the messages of one lane may take; none: no limit.
        keep_bytes: Option<u64>,
        /// The shortest time for which messages stayed before `keep_ms` was changed; none: for ever.
        once_ms: Option<u64>,
    },
    /// Points of series, in blocks of time.
    Series {
        /// Length of a block in milliseconds.
        block_ms: u64,
        /// How long a block stays after its end, in milliseconds; none: for ever.
        keep_ms: Option<u64>,
    },
    /// Values that every copy changes locally, and that converge.
    Crdt {
        /// How long a copy that was replaced may return with what it alone has, in milliseconds.
        rejoin_ms: u64,
        /// Whether a zone never gets a second copy of a tablet: one that is offline is waited for.
        apart: bool,
    },
    /// Row groups that only edits read and write ([`crate::edit`]). A definition of the table names their dialect.
    Dialect,
}

/// Changes of how long a table keeps its data. A field that is none stays as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct KeepChange {
    /// Time in milliseconds; 0 for ever.
    pub keep_ms: Option<u64>,
    /// Bytes of each lane of a log; 0 for no limit.
    pub keep_bytes: Option<u64>,
}

/// A setting that contradicts the shape of a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum BadShape {
    /// A log of no lane, or of more than the limit.
    Lanes(u32),
    /// Blocks that are too short.
    BlockLength,
    /// A time or size to keep, for a table that has none.
    NothingToKeep,
    /// Eviction would remove what the shape promises to keep.
    Evicts,
    /// Changes of such rows mean nothing in a room.
    Publishes,
    /// Writes wait for a leader, or for a copy that has none.
    Ack,
    /// Copies that take writes locally must keep them on disk.
    InMemory,
}

impl fmt::Display for BadShape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lanes(lanes) => {
                write!(f, "a topic cannot have {lanes} lanes: give --lanes 1 to {LOG_LANES_MAX}")
            }
            Self::BlockLength => write!(
                f,
                "a block of a series table has at least {SERIES_BLOCK_MS_MIN} ms: give more, or leave it out"
            ),
            Self::NothingToKeep => f.write_str(
                "the shape of the table has no such limit: --keep is for logs and series, --keep-lane and \
                 --lanes for logs",
            ),
            Self::Evicts => f.write_str(
                "--eviction removes rows of tables with the shape `rows` or `redis` only: leave it out, and limit the \
                 table or its families with --keep",
            ),
            Self::Publishes => {
                f.write_str("--publish-changes needs a table with the shape `rows`: leave it out")
            }
            Self::Ack => f.write_str(
                "tables with the shape `crdt` have the ack levels local and copies=N, all others have leader, \
                 copies=N and in-sync: give one of these",
            ),
            Self::InMemory => {
                f.write_str("a table with the shape `crdt` keeps its rows on disk: leave --kind memory out")
            }
        }
    }
}

impl std::error::Error for BadShape {}

impl Shape {
    /// A log that keeps every message.
    pub const LOG: Self =
        Self::Log { lanes: LOG_LANES_DEFAULT, keep_ms: None, keep_bytes: None, once_ms: None };

    /// Series that keep every point.
    pub const SERIES: Self = Self::Series { block_ms: SERIES_BLOCK_MS_DEFAULT, keep_ms: None };

    /// Values that converge.
    pub const CRDT: Self = Self::Crdt { rejoin_ms: REJOIN_MS_DEFAULT, apart: false };

    /// The word for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Rows => "rows",
            Self::Log { .. } => "log",
            Self::Series { .. } => "series",
            Self::Crdt { .. } => "crdt",
            Self::Dialect => "dialect",
        }
    }

    /// Whether it is the one that tables have if nothing else is said.
    #[must_use]
    pub fn is_rows(self) -> bool {
        matches!(self, Self::Rows)
    }

    /// Whether users read and write single rows by their keys.
    #[must_use]
    pub fn has_keys(self) -> bool {
        match self {
            Self::Rows | Self::Crdt { .. } => true,
            Self::Log { .. } | Self::Series { .. } | Self::Dialect => false,
        }
    }

    /// The shortest time for which a log has ever kept a message, in milliseconds; none: for ever.
    #[must_use]
    pub fn least_keep_ms(self) -> Option<u64> {
        match self {
            Self::Log { keep_ms, once_ms, .. } => shorter(keep_ms, once_ms),
            Self::Rows | Self::Series { .. } | Self::Crdt { .. } | Self::Dialect => None,
        }
    }

    /// The name that people use for the row with this key: its key, or the name of its topic or series.
    #[must_use]
    pub fn name_in(self, key: &Bytes) -> Bytes {
        let name = match self {
            Self::Log { .. } => log::LogKey::of(key).map(|row| row.topic),
            Self::Series { .. } => series::RunKey::of(key).map(|run| run.series),
            Self::Rows | Self::Crdt { .. } | Self::Dialect => None,
        };
        name.unwrap_or_else(|| key.clone())
    }

    /// Whether a zone never gets a second copy of a tablet.
    #[must_use]
    pub fn is_apart(self) -> bool {
        matches!(self, Self::Crdt { apart: true, .. })
    }

    /// Whether every copy takes writes.
    #[must_use]
    pub fn is_crdt(self) -> bool {
        matches!(self, Self::Crdt { .. })
    }

    /// Checks that writes can be acknowledged so.
    ///
    /// # Errors
    /// `Ack` if not.
    pub fn check_ack(self, level: AckLevel) -> Result<(), BadShape> {
        let fits = match level {
            AckLevel::Leader | AckLevel::InSync => !self.is_crdt(),
            AckLevel::Local => self.is_crdt(),
            AckLevel::Copies(_) => true,
        };
        if fits { Ok(()) } else { Err(BadShape::Ack) }
    }

    /// Checks its lengths.
    ///
    /// # Errors
    /// The first that is out of its range.
    pub fn check(self) -> Result<(), BadShape> {
        match self {
            Self::Log { lanes, .. } if !(1..=LOG_LANES_MAX).contains(&lanes) => {
                Err(BadShape::Lanes(u32::from(lanes)))
            }
            Self::Series { block_ms: 0..SERIES_BLOCK_MS_MIN, .. } => Err(BadShape::BlockLength),
            Self::Rows | Self::Log { .. } | Self::Series { .. } | Self::Crdt { .. } | Self::Dialect => Ok(()),
        }
    }

    /// The shape with other limits of what it keeps.
    ///
    /// # Errors
    /// `NothingToKeep` for a limit that the shape does not have.
    pub fn keeping(self, change: KeepChange) -> Result<Self, BadShape> {
        let KeepChange { keep_ms: time, keep_bytes: bytes } = change;
        let limit = |wanted: Option<u64>, present| match wanted {
            None => present,
            Some(0) => None,
            Some(limit) => Some(limit),
        };
        match self {
            Self::Log { lanes, keep_ms, keep_bytes, once_ms } => Ok(Self::Log {
                lanes,
                keep_ms: limit(time, keep_ms),
                keep_bytes: limit(bytes, keep_bytes),
                once_ms: if time.is_some() { shorter(keep_ms, once_ms) } else { once_ms },
            }),
            Self::Series { block_ms, keep_ms } if bytes.is_none() => {
                Ok(Self::Series { block_ms, keep_ms: limit(time, keep_ms) })
            }
            Self::Rows | Self::Series { .. } | Self::Crdt { .. } | Self::Dialect
                if change == KeepChange::default() =>
            {
                Ok(self)
            }
            Self::Rows | Self::Series { .. } | Self::Crdt { .. } | Self::Dialect => {
                Err(BadShape::NothingToKeep)
            }
        }
    }
}

/// The shorter one of two times; none is for ever.
fn shorter(a_ms: Option<u64>, b_ms: Option<u64>) -> Option<u64> {
    a_ms.into_iter().chain(b_ms).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_limits_that_a_shape_has_can_change() {
        let time = KeepChange { keep_ms: Some(5), ..KeepChange::default() };
        let bytes = KeepChange { keep_bytes: Some(7), ..KeepChange::default() };
        let lanes = LOG_LANES_DEFAULT;
        let log = Shape::LOG.keeping(time).and_then(|log| log.keeping(bytes));
        assert_eq!(log, Ok(Shape::Log { lanes, keep_ms: Some(5), keep_bytes: Some(7), once_ms: None }));
        let for_ever = KeepChange { keep_ms: Some(0), ..KeepChange::default() };
        let kept = Shape::Log { lanes, keep_ms: None, keep_bytes: Some(7), once_ms: Some(5) };
        assert_eq!(log.and_then(|log| log.keeping(for_ever)), Ok(kept));
        assert_eq!((Shape::LOG.least_keep_ms(), kept.least_keep_ms()), (None, Some(5)));
        let series = Shape::Series { block_ms: SERIES_BLOCK_MS_DEFAULT, keep_ms: Some(5) };
        assert_eq!(Shape::SERIES.keeping(time), Ok(series));
        assert_eq!(Shape::SERIES.keeping(bytes), Err(BadShape::NothingToKeep));
        for shape in [Shape::Rows, Shape::CRDT] {
            assert_eq!(shape.keeping(time), Err(BadShape::NothingToKeep));
            assert_eq!(shape.keeping(KeepChange::default()), Ok(shape));
        }
    }

    #[test]
    fn rows_of_a_log_have_the_name_of_their_topic() {
        let key = log::route(b"paid", 15);
        assert_eq!((Shape::LOG.name_in(&key), Shape::Rows.name_in(&key)), ("paid".into(), key));
    }

    #[test]
    fn levels_that_wait_for_a_leader_need_one() {
        for (level, of_rows, of_crdt) in [
            (AckLevel::Leader, Ok(()), Err(BadShape::Ack)),
            (AckLevel::InSync, Ok(()), Err(BadShape::Ack)),
            (AckLevel::Local, Err(BadShape::Ack), Ok(())),
            (AckLevel::Copies(2), Ok(()), Ok(())),
        ] {
            assert_eq!((Shape::Rows.check_ack(level), Shape::CRDT.check_ack(level)), (of_rows, of_crdt));
        }
    }

    #[test]
    fn lengths_are_checked() {
        let log = |lanes| Shape::Log { lanes, keep_ms: None, keep_bytes: None, once_ms: None }.check();
        assert_eq!([log(1), log(LOG_LANES_MAX)], [Ok(()), Ok(())]);
        assert_eq!(log(0), Err(BadShape::Lanes(0)));
        assert_eq!(log(LOG_LANES_MAX + 1), Err(BadShape::Lanes(u32::from(LOG_LANES_MAX) + 1)));
        for block_ms in [0, SERIES_BLOCK_MS_MIN - 1] {
            assert_eq!(Shape::Series { block_ms, keep_ms: None }.check(), Err(BadShape::BlockLength));
        }
        assert_eq!([Shape::SERIES.check(), Shape::CRDT.check(), Shape::Rows.check()], [Ok(()); 3]);
    }
}
