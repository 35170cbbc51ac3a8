//! The keeper of a copy's journal: one task that sleeps until there is something to do.
//!
//! It opens the journal, follows the tablet's log, and tells the other copies what was written here. While the
//! copy leads, it folds; otherwise it sends the leader the operations that the leader lacks. While no leader
//! answers, the copies exchange their operations.

use super::lost::enter_damaged;
use crate::request::Node;
use crate::storage::clock::wall_ms;
use crate::storage::error::Error;
use crate::storage::oplog::{Oplog, OplogError};
use crate::storage::store::Applied;
use crate::tablet::journal_state::copy::{Bare, Coming, CopyJournal, Stage};
use crate::tablet::journal_state::limits;
use crate::tablet::journal_state::record::{self, Folded};
use crate::tablet::journal_state::tokens::{Tokens, folded_before};
use crate::tablet::journal_state::ways::Purpose;
use crate::tablet::tablets::{TabletHandle, entries};
use ebla_kernel::ids::{Epoch, Pos, Seq};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{error, warn};

/// Counts as one that follows the tablet, so that the task wakes up when the tablet moves.
struct Following(Arc<TabletHandle>);

impl Following {
    fn begin(handle: &Arc<TabletHandle>) -> Self {
        handle.progress.follow();
        Self(Arc::clone(handle))
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        self.0.progress.unfollow();
    }
}

/// Keeps a journal until it is closed.
pub(super) async fn keep(node: Arc<Node>, journal: Arc<CopyJournal>) {
    let mut shared = Instant::now();
    while !journal.is_closed() {
        let handle = node.directory.load().tablet(journal.tablet).map(Arc::clone);
        let own = handle.filter(|handle| handle.journal().is_some_and(|own| Arc::ptr_eq(own, &journal)));
        let Some(handle) = own else {
            // The copy is about to be listed, or to go.
            tokio::time::sleep(limits::RETRY_PAUSE).await;
            continue;
        };
        let following = Following::begin(&handle);
        let moved = following.0.progress.next_move();
        tokio::pin!(moved);
        moved.as_mut().enable();
        let time = match journal.round(&node, &handle, &mut shared).await {
            Ok(time) => time,
            Err(error) => {
                let tablet = journal.tablet;
                error!(%tablet, error = &error as &dyn std::error::Error, "a journal failed");
                Some(limits::ANSWER_PATIENCE)
            }
        };
        tokio::select! {
            () = &mut moved => {}
            () = journal.news.notified() => {}
            () = tokio::time::sleep(time.unwrap_or(limits::NOTE_EVERY)), if time.is_some() => {}
        }
        tokio::time::sleep(limits::KEEPER_PACE).await;
    }
}

impl CopyJournal {
    /// Does what there is to do. Gives how soon there is more, if time alone brings it.
    async fn round(
        self: &Arc<Self>,
        node: &Arc<Node>,
        handle: &Arc<TabletHandle>,
        shared: &mut Instant,
    ) -> Result<Option<Duration>, Error> {
        if !self.is_open() && !self.try_open(node, handle).await? {
            return Ok(Some(limits::RETRY_PAUSE));
        }
        self.follow_log(node, handle).await?;
        self.tell(node);
        let named = self.name_refused(node.journals.ledger()).await;
        let own = self.tidy();
        let led = handle.leading();
        self.with(|open| open.leading = open.leading.take().filter(|leading| Some(leading.epoch) == led));
        let others = match handle.serving() {
            Some(epoch) => {
                let merge = self.ask_for_merge(node, handle, epoch);
                self.lead(node, handle, epoch).await.into_iter().chain(merge).min()
            }
            None => self.hand_on(node, shared),
        };
        Ok(own.into_iter().chain(named).chain(others).min())
    }

    /// Gives others what is not folded here.
    fn hand_on(&self, node: &Node, shared: &mut Instant) -> Option<Duration> {
        let Some(leader) = self.leader(node) else { return self.share(node, shared) };
        self.with(|open| open.ways.forget_leaders(leader.0));
        let waits = self.send(node, leader, Purpose::Fold);
        let has_some = self.standing().unfolded > 0;
        let time = if waits { limits::RETRY_PAUSE } else { limits::SHARE_EVERY };
        (waits || has_some).then_some(time)
    }

    fn is_open(&self) -> bool {
        self.with(|_| ()).is_some()
    }

    /// No leader is heard: the others get what is here, as soon as there is a way to them.
    fn share(&self, node: &Node, shared: &mut Instant) -> Option<Duration> {
        if self.standing().unfolded == 0 {
            return None;
        }
        if shared.elapsed() >= limits::SHARE_EVERY {
            *shared = Instant::now();
            for other in self.others(node) {
                self.send(node, other, Purpose::Keep);
            }
        }
        Some(limits::SHARE_EVERY)
    }

    /// Takes in what the log says up to where the copy can be read.
    async fn follow_log(&self, node: &Node, handle: &Arc<TabletHandle>) -> Result<(), Error> {
        while let (Some(at), Some(closed)) = (self.at(), handle.definite_end())
            && at.pos.seq < closed.pos.seq
        {
            let window = (at.pos.seq.next(), closed.pos.seq);
            let oplog = node.journals.disk().oplog();
            match entries(oplog, handle, window, crate::limits::REPLAY_BATCH_BYTES).await {
                Ok(read) if read.is_empty() => return Ok(()),
                Ok(read) => self.follow(&read),
                Err(OplogError::Purged { .. }) => {
                    warn!(tablet = %self.tablet, "the log lacks entries of a journal: asking its leader");
                    self.lose_place();
                    return Ok(());
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Opens the journal, if it is known what is folded.
    async fn try_open(self: &Arc<Self>, node: &Arc<Node>, handle: &Arc<TabletHandle>) -> Result<bool, Error> {
        if matches!(*self.lock(), Stage::Unread) {
            let (journal, node, handle) = (Arc::clone(self), Arc::clone(node), Arc::clone(handle));
            let read = tokio::task::spawn_blocking(move || journal.read(&node, &handle)).await;
            read.map_err(|error| Error::Fatal { what: format!("reading of a journal ({error})") })??;
            return Ok(self.is_open());
        }
        self.open_as_told(node, handle);
        if self.is_known_nowhere(handle) {
            let (journal, node, handle) = (Arc::clone(self), Arc::clone(node), Arc::clone(handle));
            let opened = tokio::task::spawn_blocking(move || journal.open_with_what_is_left(&node, &handle));
            opened.await.map_err(|error| Error::Fatal { what: format!("reading of a log ({error})") })??;
        }
        Ok(self.is_open())
    }

    /// Opens a journal with what a leader has said is folded, or asks for that.
    fn open_as_told(&self, node: &Node, handle: &TabletHandle) {
        let oplog = node.journals.disk().oplog();
        let closed = handle.definite_end().map_or(Seq(0), |closed| closed.pos.seq);
        let (told, asks) = match &mut *self.lock() {
            Stage::Bare(bare) => {
                let Bare { found, coming, asked_on, .. } = &mut **bare;
                *coming = coming.take().filter(|coming| has_rows_at(oplog, handle, coming.folded.at.pos.seq));
                // The copy may lack the last entries that the leader spoke of. They are on their way.
                let told = coming.take_if(|coming| coming.folded.at.pos.seq <= closed);
                let waits = asked_on.is_some_and(|asked| asked.elapsed() < limits::ANSWER_PATIENCE);
                let asks = told.is_none() && coming.is_none() && !waits;
                (told.map(|told| (told, std::mem::take(&mut found.operations), found.last)), asks)
            }
            Stage::Unread | Stage::Open(_) | Stage::Closed => return,
        };
        if let Some((Coming { folded, tokens, tokens_from_ms }, operations, last)) = told {
            let tokens = self.with_left(node, Tokens::told(tokens, tokens_from_ms));
            self.open(folded, operations, tokens, last);
        } else if asks {
            let (copies, epoch) = match handle.serving() {
                Some(epoch) => (self.others(node), epoch),
                None => (self.leader(node).into_iter().collect(), Epoch(0)),
            };
            let sent = copies.into_iter().filter(|copy| self.ask_marks(node, *copy, epoch)).count();
            if sent > 0
                && let Stage::Bare(bare) = &mut *self.lock()
            {
                bare.asked_on = Some(Instant::now());
                bare.unknowing.clear();
            }
        }
    }

    /// The names of writes that this copy knows. Copies that have left this server may have taken others, also
    /// for rows that are here now: a late retry of an add must not count again.
    pub(super) fn with_left(&self, node: &Node, mut tokens: Tokens) -> Tokens {
        if node.journals.has_left_some_of(self.table) {
            tokens.doubt_before(node.time_alone().ms().min(wall_ms()));
        }
        tokens
    }

    /// Reads what is on disk of the journal, and puts the rows into the store that it needs.
    fn read(&self, node: &Node, handle: &TabletHandle) -> Result<(), Error> {
        let oplog = node.journals.disk().oplog();
        // What a copy before this one has left here continues with this one.
        node.journals.left().remove(&self.tablet);
        let found = record::read(&oplog.journal(self.tablet))?;
        enter_damaged(node.journals.ledger(), self.owner(), &found.damaged);
        // The log of a tablet that was created says everything from its beginning on.
        let of_new = (handle.base.pos.seq == Seq(0)).then(Folded::default);
        let folded = found.folded.clone().filter(|_| found.left.is_none()).or(of_new);
        match folded {
            Some(folded) if goes_on_from(oplog, handle, folded.at.pos)? => {
                replay(node, oplog, handle, folded.at.pos.seq)?;
                let tokens = self.with_left(node, folded_before(oplog, self.tablet, folded.at)?);
                self.open(folded, found.operations, tokens, found.last);
            }
            Some(_) | None => {
                if found.last > 0 {
                    warn!(tablet = %self.tablet, "the log lacks entries of a journal: asking its leader");
                }
                self.set_bare(found);
            }
        }
        Ok(())
    }
}

/// Whether the log has everything that follows an entry.
fn follows(oplog: &Oplog, handle: &TabletHandle, at: Seq) -> bool {
    match oplog.bounds(handle.id) {
        Some((first, _)) => first <= at.next(),
        // A copy that was just built has rows up to here, and no log.
        None => handle.recovered.pos.seq <= at,
    }
}

/// The same, and whether rows can be read as of that entry: a copy that was built from another one has none
/// from before.
fn has_rows_at(oplog: &Oplog, handle: &TabletHandle, at: Seq) -> bool {
    let oldest = at.max(handle.base.pos.seq.next());
    follows(oplog, handle, at) && oplog.bounds(handle.id).is_none_or(|(first, _)| first <= oldest)
}

/// Whether the log has everything that follows a position, in the same history: the log may have ended there
/// before its end was lost.
fn goes_on_from(oplog: &Oplog, handle: &TabletHandle, at: Pos) -> Result<bool, OplogError> {
    if !follows(oplog, handle, at.seq) {
        return Ok(false);
    }
    match oplog.bounds(handle.id) {
        None => Ok(at == handle.base.pos),
        Some((_, last)) if last < at.seq => Ok(false),
        Some((_, last)) if last == at.seq => {
            Ok(oplog.read(handle.id, last, 1)?.first().is_some_and(|entry| entry.pos == at))
        }
        Some(_) => Ok(oplog.read(handle.id, at.seq.next(), 1)?.first().is_some_and(|entry| entry.prev == at)),
    }
}

/// Puts rows into the store that no flush had made durable. They were readable before, and the journal no
/// longer has what is folded into them.
fn replay(node: &Node, oplog: &Oplog, handle: &TabletHandle, upto: Seq) -> Result<(), Error> {
    let mut next = handle.applied_seq().next();
    while next <= upto {
        let read = oplog.read(handle.id, next, crate::limits::REPLAY_BATCH_BYTES)?;
        let Some(last) = read.last() else { break };
        next = last.seq().next();
        let entries = read.iter().filter(|entry| entry.seq() <= upto);
        let changes: Vec<Applied<'_>> = entries
            .flat_map(|entry| {
                let applied = move |(ts, change)| Applied { table: handle.table, ts, change };
                entry.versions().map(applied)
            })
            .collect();
        if !changes.is_empty() {
            node.reader.store.apply(&changes)?;
            handle.size.may_have_garbage();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::storage::oplog::{Append, Fsync, Logged, OplogConfig, Tail};
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::entry::{LogEnd, Payload};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Lineage, ReplicaId, TableId, TabletId};
    use ebla_kernel::op::Token;
    use ebla_kernel::range::KeyRange;

    fn spec(end: LogEnd, base: LogEnd) -> HandleSpec {
        HandleSpec { applied: end, end, base, ..HandleSpec::blank(TabletId(5), TableId(1), ReplicaId(9)) }
    }

    #[tokio::test]
    async fn a_late_add_may_stand_in_a_journal_that_a_copy_has_left_here() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let ids = (TabletId(5), TableId(1), ReplicaId(9));
        let copy = CopyJournal::new(ids, KeyRange::all(), Lineage(1), Arc::clone(node.journals.disk()));
        let token = Token { issued_ms: wall_ms(), client: 1, seq: 1 };
        let may_have_had = || copy.with_left(&node, Tokens::default()).may_have_had(token);
        assert!(!may_have_had());
        node.journals.left().insert(TabletId(4), copy.table);
        assert!(may_have_had());
    }

    #[test]
    fn a_journal_does_not_go_on_in_another_history() {
        let dir = tempfile::tempdir().unwrap();
        let oplog = Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap();
        let base = LogEnd { pos: Pos::new(Epoch(1), Seq(2)), hash: 0, ts: Hlc(2) };
        let mut end = base;
        let log: Vec<Arc<Logged>> = (3..=6)
            .map(|ts| {
                let entry = end.follow(Epoch(2), Hlc(ts), Payload::Close);
                end = entry.end();
                Arc::new(entry.into())
            })
            .collect();
        let append = Append::new(TabletId(5), Tail::Continue, log.iter().collect());
        oplog.append_group(&[append], Fsync::Now).unwrap();
        let handle = TabletHandle::new(spec(end, base));
        let goes_on = |epoch, seq| goes_on_from(&oplog, &handle, Pos::new(Epoch(epoch), Seq(seq))).unwrap();
        assert_eq!([goes_on(1, 2), goes_on(2, 4), goes_on(2, 6)], [true; 3]);
        assert_eq!([goes_on(1, 1), goes_on(1, 4), goes_on(1, 6), goes_on(1, 9)], [false; 4]);
        let built = TabletHandle::new(spec(end, LogEnd::default()));
        let has_rows = |handle, seq| has_rows_at(&oplog, handle, Seq(seq));
        assert_eq!([has_rows(&handle, 2), has_rows(&built, 2), has_rows(&built, 3)], [true, false, true]);
    }
}
