//! The leader of a tablet folds what all copies have taken into the tablet's log.
//!
//! ```text
//!  own journal, messages ─▶ heard ─▶ rows read ─▶ one entry ─▶ on D copies ─▶ every copy follows the log
//! ```
//!
//! One fold is on its way at a time. An epoch is begun once: its leader knows what earlier ones have folded,
//! because its journal has followed the log up to there.

use super::exchange::copies_of;
use crate::request::Node;
use crate::request::read::{CacheUse, Files, crdt_row, from_file};
use crate::tablet::journal_state::copy::{CopyJournal, Open};
use crate::tablet::journal_state::leading::Leading;
use crate::tablet::journal_state::limits;
use crate::tablet::pipeline::Ask;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::entry::LogEnd;
use ebla_kernel::ids::{Epoch, ReplicaId, Tick};
use ebla_kernel::journal::copy::FoldedRows;
use ebla_kernel::journal::fold::{Awaited, Folder};
use ebla_kernel::journal::marks::{Fold, Record, Standing};
use ebla_kernel::journal::operation::{OpId, Operation, Row};
use ebla_kernel::limits::{FOLDED_ROWS_BYTES_MAX, REJOIN_MS_DEFAULT};
use ebla_kernel::shape::Shape;
use ebla_kernel::tablet::Answer;
use ebla_proto::error::{ApiError, Reason};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{debug, warn};

/// What the leader does next.
enum Next {
    /// Nothing before so much time has passed, or before something happens.
    Wait(Option<Duration>),
    /// Fold these, after reading these rows, the first ones at least.
    Fold(Vec<OpId>, Vec<Bytes>, LogEnd),
    /// Say in the log which copies the tablet has, and which need not be awaited: so every later leader finds out
    /// when one of them has left.
    Tell,
    /// Ask all copies what they hold.
    Ask,
}

impl Open {
    fn hear_own(&mut self) {
        let Some(leading) = &mut self.leading else { return };
        for (arrival, operation) in self.journal.since(leading.own) {
            if leading.hear(operation.clone()).is_none() {
                return;
            }
            leading.own = arrival;
        }
    }

    fn next_step(&mut self, copies: &BTreeSet<ReplicaId>) -> Next {
        self.hear_own();
        let Some(leading) = &self.leading else { return Next::Wait(None) };
        if leading.is_folding {
            return Next::Wait(None);
        }
        let rests = |since: Option<Instant>, time: Duration| {
            since.map(|since| time.saturating_sub(since.elapsed())).filter(|rest| !rest.is_zero())
        };
        if let Some(rest) = rests(leading.refused_on, limits::RETRY_PAUSE) {
            return Next::Wait(Some(rest));
        }
        // Before the operations are looked through, which takes a while when there are thousands.
        let rest = rests(leading.folded_on, limits::FOLD_EVERY);
        if rest.is_some() && !leading.folder.is_empty() {
            return Next::Wait(rest);
        }
        let operations = leading.folder.ready();
        if !operations.is_empty() {
            let keys = leading.folder.rows_of(&operations);
            return Next::Fold(operations, keys, self.at);
        }
        let are_named = leading.folder.marks().has_members(copies) && leading.newly_finished().is_empty();
        if !copies.is_empty() && !are_named {
            return Next::Tell;
        }
        if !leading.folder.wants_to_ask(copies.len()) {
            return Next::Wait(None);
        }
        match rests(leading.asked_on, limits::ASK_EVERY) {
            // Only what waits is worth a timer.
            Some(rest) => Next::Wait((!leading.folder.is_empty()).then_some(rest)),
            None => Next::Ask,
        }
    }
}

impl CopyJournal {
    /// Does what the leader of `epoch` has to do. Gives how soon there is more, if time alone brings it.
    pub(super) async fn lead(
        self: &Arc<Self>,
        node: &Arc<Node>,
        handle: &Arc<TabletHandle>,
        epoch: Epoch,
    ) -> Option<Duration> {
        if !self.begin(handle, epoch) {
            return Some(limits::RETRY_PAUSE);
        }
        if let Some(record) = self.conclude(node, handle) {
            self.say(node, epoch, record);
            return None;
        }
        let copies = copies_of(handle);
        match self.with(|open| open.next_step(&copies))? {
            Next::Wait(time) => time,
            Next::Tell => {
                let (at_ms, finished) = (node.clock.now_ms(), self.finished());
                let fold = Fold { members: copies, finished, at_ms, ..Fold::default() };
                self.say(node, epoch, Record::Fold(fold));
                None
            }
            Next::Ask => {
                self.ask_all(node, handle, 0);
                None
            }
            Next::Fold(operations, keys, at) => {
                match read_rows(node, handle, keys, at).await {
                    Ok(rows) => self.fold(node, epoch, &operations, rows, copies),
                    Err(error) => {
                        warn!(tablet = %self.tablet, %error, "cannot read rows to fold journals into them");
                        return Some(limits::RETRY_PAUSE);
                    }
                }
                Some(limits::FOLD_EVERY)
            }
        }
    }

    /// Begins to fold in an epoch. False while it is not known what earlier leaders have folded.
    fn begin(&self, handle: &TabletHandle, epoch: Epoch) -> bool {
        let began = self.with(|open| {
            if open.leading.as_ref().is_some_and(|leading| leading.epoch == epoch) {
                return true;
            }
            let epochs = handle.epochs.load();
            let first = epochs.iter().find(|(begun, _)| *begun == epoch).map(|(_, first)| *first);
            // What this epoch has folded already would be folded again.
            if open.led >= epoch || first.is_none_or(|first| first > open.at.pos.seq) {
                return false;
            }
            let folder = Folder::new(self.range.clone(), open.journal.marks().clone(), open.at.pos.seq);
            (open.led, open.leading) = (epoch, Some(Leading::new(epoch, folder)));
            true
        });
        began.unwrap_or(false)
    }

    /// Hands a fold to the sequencer, if the rows are still those that the log ends with.
    fn fold(
        self: &Arc<Self>,
        node: &Arc<Node>,
        epoch: Epoch,
        operations: &[OpId],
        rows: FoldedRows,
        copies: BTreeSet<ReplicaId>,
    ) {
        let now = node.clock.now();
        let fold = self.with(|open| {
            let leading = open.leading.as_ref().filter(|leading| leading.epoch == epoch)?;
            leading.folder.fold(operations, &rows, now).ok()
        });
        if let Some(mut fold) = fold.flatten() {
            let is_folded = |id: &&OpId| fold.marks.get(&id.writer).is_some_and(|upto| id.seq <= *upto);
            let folded = operations.iter().filter(is_folded).count();
            metrics::counter!("ebla_journal_folded_operations_total").increment(folded as u64);
            (fold.members, fold.finished) = (copies, self.finished());
            self.say(node, epoch, Record::Fold(fold));
        }
    }

    /// Puts a record into the log. Its answer comes when D copies have it, or the epoch is over.
    fn say(self: &Arc<Self>, node: &Arc<Node>, epoch: Epoch, record: Record) {
        self.with(|open| {
            if let Some(leading) = &mut open.leading {
                (leading.is_folding, leading.folded_on) = (true, Some(Instant::now()));
            }
        });
        let (copy, asked) = (Arc::clone(self), Arc::clone(node));
        node.spawn(async move {
            let ask = Ask::Fold { epoch, record: record.clone() };
            let answer = asked.ask(copy.tablet, ask, Tick(u64::MAX)).await;
            copy.said(epoch, &record, answer);
        });
    }

    fn said(&self, epoch: Epoch, record: &Record, answer: Result<Answer, ApiError>) {
        self.with(|open| {
            let Some(leading) = open.leading.as_mut().filter(|leading| leading.epoch == epoch) else {
                return;
            };
            leading.is_folding = false;
            match answer {
                Ok(Answer::Committed(committed)) => {
                    for (operation, why) in leading.folder.note(committed.pos.seq, record) {
                        let id = operation.id;
                        warn!(tablet = %self.tablet, operation = %id, %why, "a write is not folded");
                    }
                }
                Ok(Answer::Refused(refusal)) => {
                    debug!(tablet = %self.tablet, ?refusal, "journals are folded later");
                    leading.refused_on = Some(Instant::now());
                }
                Err(error) => {
                    debug!(tablet = %self.tablet, %error, "journals are folded later");
                    leading.refused_on = Some(Instant::now());
                }
                // The epoch is over, and its successor finds out what became of the entry.
                Ok(Answer::Reverted | Answer::Unknown | Answer::Reached | Answer::Transaction(_)) => {
                    open.leading = None
                }
            }
        });
        self.news.notify_one();
    }

    /// Asks all copies what they hold, and lets them take no writes for so long.
    pub(super) fn ask_all(&self, node: &Node, handle: &TabletHandle, rest_ms: u32) {
        let members = handle.members();
        let copies: BTreeSet<ReplicaId> = members.keys().copied().collect();
        let has_left = node.journals.has_left_some_of(self.table);
        self.with(|open| {
            open.rest(rest_ms);
            let (from, holding) = (open.ways.last() + 1, open.holding());
            let Some(leading) = &mut open.leading else { return };
            let number = leading.folder.ask(copies.clone());
            leading.asked = copies;
            (leading.question, leading.asked_on) = ((number, from), Some(Instant::now()));
            if !has_left {
                leading.folder.answer(number, self.replica, holding);
            }
        });
        for (copy, server) in members.iter().filter(|(copy, _)| **copy != self.replica) {
            // Without a way there is no answer, and nothing is forgotten.
            let _ = self.ask(node, (*copy, *server), |message| {
                (message.wants_holding, message.rest_ms) = (true, rest_ms);
            });
        }
    }

    /// What follows from the answers of all copies. While a copy that has left may return, no writer is
    /// forgotten.
    fn conclude(&self, node: &Node, handle: &TabletHandle) -> Option<Record> {
        let (routes, since_ms) = (node.routes.now(), self.returned_since_ms(node));
        let tablet = routes.tablet(self.tablet);
        let may_have_lost = tablet.is_some_and(|tablet| tablet.unclean.is_some() || tablet.degraded);
        let copies = copies_of(handle);
        self.with(|open| {
            let leading = open.leading.as_ref().filter(|leading| leading.may_speak())?;
            if let Some(record) = leading.folder.pass_refused() {
                return Some(record);
            }
            let record = leading.folder.conclude(Awaited::default())?;
            leading.may_say(&record, &copies, since_ms, may_have_lost).then_some(record)
        })
        .flatten()
    }

    /// How long a copy that has left may stay offline, in milliseconds.
    pub(super) fn rejoin_ms(&self, node: &Node) -> u64 {
        match node.routes.now().table_of(self.table).map(|table| table.shape) {
            Some(Shape::Crdt { rejoin_ms, .. }) => rejoin_ms,
            Some(Shape::Rows | Shape::Log { .. } | Shape::Series { .. } | Shape::Dialect) | None => {
                REJOIN_MS_DEFAULT
            }
        }
    }

    /// A copy that has left before this time, milliseconds since 1970, does not return.
    pub(super) fn returned_since_ms(&self, node: &Node) -> u64 {
        node.clock.now_ms().saturating_sub(self.rejoin_ms(node))
    }

    /// Hears operations of a copy that has left. Gives for each what it is for this leader; none where too
    /// much waits.
    ///
    /// # Errors
    /// `NOT_LEADER` while this copy does not lead, or does not know yet what is folded.
    pub(super) fn hear_left(&self, operations: Vec<Operation>) -> Result<Vec<Option<Standing>>, ApiError> {
        let heard = self.with(|open| {
            let leading = open.leading.as_mut()?;
            Some(operations.into_iter().map(|operation| leading.hear(operation)).collect())
        });
        self.news.notify_one();
        let hint = "this server does not fold the tablet's journals now: ask the leader again";
        heard.flatten().ok_or_else(|| ApiError::new(Reason::NotLeader, hint))
    }
}

/// Rows as of an entry of the log, as many as one entry has space for. They may be on disk.
async fn read_rows(
    node: &Arc<Node>,
    handle: &Arc<TabletHandle>,
    keys: Vec<Bytes>,
    at: LogEnd,
) -> Result<FoldedRows, ApiError> {
    let (node, handle) = (Arc::clone(node), Arc::clone(handle));
    let read = from_file(move || {
        let rows = node.reader.unchecked(&handle, at.ts, Files::Read).with_cache(CacheUse::Bypass);
        let read = |key: &Bytes| crdt_row(rows.version(key)?.as_ref());
        let rows = as_many_as_fit(keys, read)?;
        Ok(FoldedRows { as_of: at.pos.seq, rows, ranges: Vec::new() })
    });
    read.await?
}

/// Rows from the first one on, until they have as many bytes as one entry has space for.
fn as_many_as_fit(
    keys: Vec<Bytes>,
    read: impl Fn(&Bytes) -> Result<Row, ApiError>,
) -> Result<BTreeMap<Bytes, Row>, ApiError> {
    let (mut rows, mut bytes) = (BTreeMap::new(), 0);
    for key in keys {
        let row = read(&key)?;
        bytes += row.bytes();
        rows.insert(key, row);
        if bytes > FOLDED_ROWS_BYTES_MAX {
            break;
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::oplog::{Oplog, OplogConfig};
    use crate::tablet::journal_state::disk::Disk;
    use crate::tablet::journal_state::record::Folded;
    use crate::tablet::journal_state::tokens::Tokens;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Lineage, OpSeq, Seq, TableId, TabletId, Writer};
    use ebla_kernel::journal::marks::Marks;
    use ebla_kernel::journal::operation::{Edit, Known};
    use ebla_kernel::range::KeyRange;
    use std::cell::Cell;

    #[test]
    fn a_leader_tells_which_copies_the_tablet_has() {
        let copies = BTreeSet::from([ReplicaId(1), ReplicaId(2)]);
        let dir = tempfile::tempdir().unwrap();
        let oplog = Arc::new(Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap());
        let ids = (TabletId(5), TableId(1), ReplicaId(1));
        let journal = CopyJournal::new(ids, KeyRange::all(), Lineage(1), Arc::new(Disk::new(oplog)));
        journal.open(Folded::default(), Vec::new(), Tokens::default(), 0);
        let mut marks = Marks::default();
        let mut tells = |copies: &BTreeSet<ReplicaId>| {
            let folder = Folder::new(KeyRange::all(), marks.clone(), Seq(1));
            let next = journal.with(|open| {
                open.leading = Some(Leading::new(Epoch(1), folder));
                open.next_step(copies)
            });
            marks.note(Seq(1), &Record::Fold(Fold { members: copies.clone(), ..Fold::default() }));
            matches!(next, Some(Next::Tell))
        };
        assert_eq!([tells(&copies), tells(&copies), tells(&BTreeSet::new())], [true, false, false]);
    }

    #[test]
    fn long_rows_are_not_all_read_at_once() {
        let (id, seen) = (OpId { writer: Writer(7), seq: OpSeq(1) }, Known::new());
        let operation =
            Operation { id, stamp: Hlc(9), place: Seq(3), seen, token: None, changes: Vec::new() };
        let edit = Edit::Set { value: vec![b'v'; FOLDED_ROWS_BYTES_MAX / 4].into(), expires_ms: None };
        let mut long = Row::default();
        long.run(&operation, &edit, |_| false);
        let read = Cell::new(0);
        let keys = (0..100_u8).map(|key| Bytes::from(vec![key])).collect();
        let rows = as_many_as_fit(keys, |_| {
            read.set(read.get() + 1);
            Ok(long.clone())
        });
        assert_eq!((rows.unwrap().len(), read.get()), (4, 4));
    }
}
