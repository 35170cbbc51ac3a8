//! One copy of a part: a row of `ebla.feeds`. Its value is the format byte, followed by [`Part`] in `borsh`.

use crate::bug::{Bug, is_seeded};
use crate::definition::Feed;
use crate::limits::{COPIES_MAX, LOG_KEPT_MS, SINK_CHECK_MS, STEP_MS};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::FEEDS_TABLE;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{Piece, Place, Token};
use std::fmt;

const FORMAT: u8 = 1;

/// Names a copy of a part. Its text is the key of its row, and has the same order.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, BorshSerialize, BorshDeserialize,
)]
#[non_exhaustive]
pub struct PartId {
    /// The id of the table.
    pub table: u32,
    /// The id of the feed.
    pub feed: u64,
    /// From 1.
    pub generation: u32,
    /// From 0, in key order.
    pub part: u16,
    /// From 0.
    pub copy: u8,
}

impl PartId {
    /// The first of the newest generation.
    pub(crate) fn first_of(feed: &Feed) -> Self {
        Self { table: feed.table.id, feed: feed.spec.id, generation: feed.spec.generation, part: 0, copy: 0 }
    }

    /// Whether this is the text of some id.
    #[must_use]
    pub fn is_name(text: &str) -> bool {
        text.split('.').map(str::len).eq([8, 16, 8, 4, 1])
            && text.chars().all(|c| c == '.' || c.is_ascii_hexdigit())
    }

    /// How the keys of a table's feeds begin.
    pub(crate) fn table_prefix(table: u32) -> String {
        format!("{table:08x}.")
    }

    /// How the keys of its feed begin.
    pub(crate) fn feed_prefix(self) -> String {
        format!("{}{:016x}.", Self::table_prefix(self.table), self.feed)
    }

    /// The hidden table of its generation.
    #[must_use]
    pub fn sink_table(self) -> String {
        format!("{FEEDS_TABLE}.{}{:08x}", self.feed_prefix(), self.generation)
    }

    /// What all copies of its part have in common.
    #[must_use]
    pub fn any_copy(self) -> Self {
        Self { copy: 0, ..self }
    }
}

impl fmt::Display for PartId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:08x}.{:04x}.{}", self.feed_prefix(), self.generation, self.part, self.copy)
    }
}

/// A copy of a part.
#[derive(Clone, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Part {
    /// Its name.
    pub id: PartId,
    /// Its keys. Splits and merges of tablets do not change them.
    pub range: KeyRange,
    /// Those of the sink, in this generation.
    pub settings: String,
    /// The address of the worker that claimed it last.
    pub holder: String,
    /// No write of that worker has a greater timestamp.
    pub claim_ends: Hlc,
    /// How far it is.
    pub progress: Progress,
    /// It cannot continue, so the feed needs a new generation (f8).
    pub is_broken: bool,
    /// Why its last step failed.
    pub error: String,
    /// Rows that its sink could not convert.
    pub skipped: Skipped,
    /// The version of its row.
    #[borsh(skip)]
    pub ts: Hlc,
}

/// How far a part is.
#[derive(Clone, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Progress {
    /// The sink has every change up to here. The least timestamp stands for an empty table.
    pub checkpoint: Hlc,
    /// It is built, and has caught up since.
    pub is_live: bool,
    /// An estimate of its rows.
    pub rows: u64,
    /// The positions of logs on which its changes rest.
    pub(crate) seen: Option<Token>,
    /// The same for the writes to the sink's table.
    pub(crate) sink_seen: Option<Token>,
    pub(crate) step: Option<Step>,
}

/// A step that has begun to change the sink.
#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Step {
    /// The next checkpoint.
    pub upto: Hlc,
    /// At this timestamp the sink's table had no write of the step.
    pub began: Hlc,
    /// At this one it had all batches before the last, and no write of that.
    pub base: Hlc,
    /// The keys of the last batch; none if it is about expired rows. All lower keys are done.
    pub keys: Option<KeyRange>,
}

/// The rows that a sink could not convert.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Skipped {
    /// How many there are now.
    pub count: u64,
    /// Some of their keys, with reasons.
    pub examples: Vec<(Bytes, String)>,
}

pub(crate) fn later(ts: Hlc, ms: u64) -> Hlc {
    Hlc::new(ts.ms().saturating_add(ms), 0)
}

impl Part {
    /// The parts of the newest generation of a feed.
    pub(crate) fn all_new(feed: &Feed, ranges: Vec<KeyRange>, now: Hlc) -> Vec<Self> {
        let copies = |(part, range): (u16, KeyRange)| {
            (0..feed.spec.copies.clamp(1, COPIES_MAX)).map(move |copy| Self {
                id: PartId { part, copy, ..PartId::first_of(feed) },
                range: range.clone(),
                settings: feed.spec.settings.clone(),
                claim_ends: now,
                ..Self::default()
            })
        };
        (0..).zip(ranges).flat_map(copies).collect()
    }

    pub(crate) fn encode(&self) -> Bytes {
        crate::encode(&(FORMAT, self))
    }

    pub(crate) fn decode(value: &[u8], ts: Hlc) -> Option<Self> {
        borsh::from_slice(value.strip_prefix(&[FORMAT])?).ok().map(|part| Self { ts, ..part })
    }

    /// Whether a worker has a claim on it.
    #[must_use]
    pub fn is_held(&self, now: Hlc) -> bool {
        !self.holder.is_empty() && now <= self.claim_ends
    }

    /// A timestamp at which the sink's table is exact for the checkpoint, if this row was read `at` (f7).
    #[must_use]
    pub fn exact_at(&self, at: Hlc) -> Hlc {
        self.progress.step.as_ref().filter(|_| !is_seeded(Bug::ReadWithinStep)).map_or(at, |step| step.began)
    }
}

impl Progress {
    /// Where a step ends that begins `now`.
    pub(crate) fn step_end(&self, now: Hlc) -> Hlc {
        let is_in_log = now < later(self.checkpoint, LOG_KEPT_MS);
        now.clamp(self.checkpoint, if is_in_log { later(self.checkpoint, STEP_MS) } else { Hlc::MAX })
    }

    /// Where the next step of an idle part ends.
    pub(crate) fn next_heartbeat(&self, heartbeat_ms: u64) -> Hlc {
        Hlc::new((self.checkpoint.ms() + 1).next_multiple_of(heartbeat_ms), 0)
    }

    /// The oldest timestamp at which it will read its table; none if it has not begun.
    pub(crate) fn oldest_read(&self) -> Option<Hlc> {
        let building =
            self.step.as_ref().filter(|_| !is_seeded(Bug::SnapshotBeforeHold)).map(|step| step.upto);
        Some(self.checkpoint).filter(|checkpoint| *checkpoint > Hlc::MIN).or(building)
    }

    /// Whether a step without changes checks that the sink's table has lost nothing.
    pub(crate) fn is_check_due(&self, upto: Hlc) -> bool {
        self.checkpoint.ms() / SINK_CHECK_MS != upto.ms() / SINK_CHECK_MS
    }

    /// Changes whenever a tablet of the sink's table has had an election.
    pub(crate) fn sink_epochs(&self) -> Vec<impl PartialEq + use<>> {
        let epoch = |piece: &Piece| match piece.place {
            Place::Entry { lineage, pos, .. } => Some((lineage, pos.epoch)),
            Place::Time(_) | Place::Rows(_) => None,
        };
        self.sink_seen.iter().flat_map(|seen| seen.pieces()).map(epoch).collect()
    }

    pub(crate) fn end_step(&mut self, upto: Hlc, now: Hlc) {
        self.is_live |= self.checkpoint > Hlc::MIN || now < later(upto, STEP_MS);
        (self.checkpoint, self.step) = (upto, None);
    }

    /// Notes the position on which a page rests. Within one epoch of a tablet, it covers the earlier pages too.
    pub(crate) fn see(&mut self, page: Token) {
        let epoch = |piece: &Piece| match piece.place {
            Place::Entry { lineage, pos, .. } => Some((lineage, pos.epoch, piece.range.end().cloned())),
            Place::Time(_) | Place::Rows(_) => None,
        };
        let seen = self.seen.get_or_insert_with(|| page.clone());
        for piece in page.pieces() {
            let earlier = seen.pieces().iter().find(|known| {
                known.range.covers(&piece.range) && epoch(known).is_some() && epoch(known) == epoch(piece)
            });
            seen.put(Piece { range: earlier.unwrap_or(piece).range.clone(), place: piece.place });
        }
    }
}
