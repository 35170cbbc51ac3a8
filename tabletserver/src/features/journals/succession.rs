//! How journals continue when tablets are split or merged, and when copies leave a server.
//!
//! After a split each child has the whole journal of its parent: operations on rows of another child only
//! raise its marks (k11). A merged tablet has the journals of both parents, which hold nothing from before
//! their seals (k16). The journal of a copy that leaves stays on disk. It is offered to the leaders of its
//! keys until everything is folded. The loss ledger names the operations that they refuse.

use super::exchange::first_of;
use super::finished::tell_leaders;
use super::lost::{Owner, enter, enter_damaged};
use crate::copies::replication::deliver;
use crate::request::Node;
use crate::storage::error::Error;
use crate::storage::ledger::Ledger;
use crate::storage::oplog::{JournalChange, OplogError};
use crate::storage::registry::ReplicaRecord;
use crate::tablet::journal_state::all::Finished;
use crate::tablet::journal_state::copy::{CopyJournal, Stage};
use crate::tablet::journal_state::record::{self, Folded, Found, Left};
use crate::tablet::journal_state::tokens::Tokens;
use crate::tablet::journal_state::{Journals, limits};
use crate::tablet::tablets::{TabletHandle, entries};
use ebla_kernel::entry::LogEnd;
use ebla_kernel::ids::{ReplicaId, Seq, ServerId, TableId, TabletId};
use ebla_kernel::journal::marks::{Closed, Marks, Standing};
use ebla_kernel::journal::operation::Operation;
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::tablet_range;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::oneshot;
use tracing::{debug, info, warn};

/// A tablet that takes the place of others here.
pub struct Heir {
    /// The record of its copy here.
    pub record: ReplicaRecord,
    /// Its copies, by the copy of a parent that each continues.
    pub copies: BTreeMap<ReplicaId, ReplicaId>,
}

/// The journal of a tablet whose place others take.
struct Parent<'a> {
    journal: &'a CopyJournal,
    /// The log of the tablet ends here. Behind it stand only the epochs of later leaders.
    seal: Seq,
    stage: Stage,
}

impl Parent<'_> {
    fn knows_all(&self) -> bool {
        matches!(&self.stage, Stage::Open(open) if open.at.pos.seq >= self.seal)
    }
}

impl Journals {
    /// Gives the journals of tablets to their heirs; durable on return. Beside each tablet stands the seal
    /// that its log ends with.
    ///
    /// # Errors
    /// When a log cannot be read: the server must end.
    pub async fn inherit(
        &self,
        tablets: &[(Arc<TabletHandle>, LogEnd)],
        heirs: Vec<Heir>,
    ) -> Result<BTreeMap<TabletId, Arc<CopyJournal>>, Error> {
        for (tablet, seal) in tablets {
            self.follow_to(tablet, *seal).await?;
        }
        let parents = tablets.iter().filter_map(|(tablet, seal)| {
            let journal = tablet.journal()?;
            Some(Parent { journal, seal: seal.pos.seq, stage: journal.close() })
        });
        let parents: Vec<Parent<'_>> = parents.collect();
        let mut journals = BTreeMap::new();
        if parents.len() < tablets.len() || !parents.iter().all(Parent::knows_all) {
            // The leaders of the heirs get them like those of copies that have left.
            self.leave_closed(parents).await;
            return Ok(journals);
        }
        for heir in heirs {
            let record = &heir.record;
            let ids = (record.tablet, record.table, record.replica);
            let (range, lineage) = (record.range.clone(), record.ancestry.lineage);
            let journal = Arc::new(CopyJournal::new(ids, range, lineage, Arc::clone(self.disk())));
            journal.adopt(&parents, &heir);
            // One after the other: each has the whole journals, and all of that is in memory on its way.
            self.sync().await;
            journals.insert(heir.record.tablet, journal);
        }
        Ok(journals)
    }

    /// Lets the journal of a tablet take in its log up to the end.
    async fn follow_to(&self, parent: &Arc<TabletHandle>, seal: LogEnd) -> Result<(), Error> {
        let Some(journal) = parent.journal() else { return Ok(()) };
        // If no copy gave what is folded to the heirs, none of them could ever open.
        journal.until_read().await;
        while let Some(at) = journal.at().filter(|at| at.pos.seq < seal.pos.seq) {
            let window = (at.pos.seq.next(), seal.pos.seq);
            let bytes_max = crate::limits::REPLAY_BATCH_BYTES;
            match entries(self.disk().oplog(), parent, window, bytes_max).await {
                Ok(read) if !read.is_empty() => journal.follow(&read),
                Ok(_) | Err(OplogError::Purged { .. }) => break,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Waits until everything is durable that was written before.
    pub(super) async fn sync(&self) {
        let (done, durable) = oneshot::channel();
        let tell = move || {
            let _ = done.send(());
        };
        self.disk().write(TabletId(0), Vec::new(), Some(Box::new(tell)));
        // It does not come when the server ends.
        let _ = durable.await;
    }

    /// Forgets the journal of a tablet whose heirs have it.
    pub fn replaced(&self, parent: &TabletHandle) {
        let is_left = self.left().contains_key(&parent.id);
        if parent.journal().is_some() && !is_left {
            self.forget(parent.id);
        }
    }

    fn forget(&self, tablet: TabletId) {
        self.disk().write(tablet, vec![JournalChange::Remove], None);
    }

    /// Lets copies go. The operations of their journals that are not folded stay, durably.
    pub async fn leave(&self, copies: &[Arc<TabletHandle>]) {
        let mut has_some = false;
        for copy in copies {
            // A closed journal continues in those of other tablets.
            let Some(journal) = copy.journal().filter(|journal| !journal.is_closed()) else { continue };
            if journal.leave(counts_upto(copy)) {
                self.left().insert(copy.id, copy.table);
                has_some = true;
            } else {
                let finished = Finished::new(copy.table, copy.replica, copy.range.clone());
                self.finished().push(finished);
            }
        }
        if has_some {
            self.sync().await;
        }
    }

    /// The same of journals that are closed already.
    async fn leave_closed(&self, journals: Vec<Parent<'_>>) {
        if journals.is_empty() {
            return;
        }
        for Parent { journal, seal, stage } in journals {
            // No place lies behind the seal, where the logs of the heirs begin.
            if journal.leave_as(stage, Some(seal)) {
                self.left().insert(journal.tablet, journal.table);
            }
        }
        self.sync().await;
    }

    /// Looks through the journals that a start finds: those of copies that are gone are offered to others,
    /// and those that a split has left behind go.
    ///
    /// # Errors
    /// When they cannot be read: the server must end.
    pub(super) fn sort_out(&self, is_here: impl Fn(TabletId) -> bool) -> Result<(), Error> {
        for tablet in self.disk().oplog().journals().into_iter().filter(|tablet| !is_here(*tablet)) {
            let found = record::read(&self.disk().oplog().journal(tablet))?;
            match found.left {
                Some(left) => {
                    self.left().insert(tablet, left.table);
                }
                None if found.damaged.is_empty() => self.forget(tablet),
                None => {
                    // The record is gone that would tell who can fold the others.
                    let owner = Owner { tablet, table: TableId(0), replica: ReplicaId(0) };
                    enter_damaged(self.ledger(), owner, &found.damaged);
                    let operations = found.operations.into_iter().map(|(_, operation)| operation);
                    match enter(self.ledger(), owner, &operations.collect::<Vec<Operation>>()) {
                        Ok(()) => self.forget(tablet),
                        Err(error) => warn!(%tablet, %error, "cannot record writes that are lost"),
                    }
                }
            }
        }
        Ok(())
    }
}

impl CopyJournal {
    /// Continues with the journals of its parents: one after a split, two after a merge.
    fn adopt(&self, parents: &[Parent<'_>], heir: &Heir) {
        // A try before may have left records.
        let last = self.disk().oplog().journal_end(self.tablet).unwrap_or(0);
        let (mut operations, mut tokens, mut closed) = (Vec::new(), Tokens::default(), Vec::new());
        for Parent { journal, seal, stage } in parents {
            let Stage::Open(open) = stage else { continue };
            // No place lies behind the seal, where the heir's own log begins.
            operations.extend(open.journal.cut(*seal));
            // What is refused is named by each heir.
            operations.extend(open.refused.iter().map(|(operation, _)| operation.clone()));
            tokens.join(&open.tokens);
            let marks = open.journal.marks().inherited(&heir.copies);
            closed.push(Closed { range: journal.range.clone(), at: *seal, marks });
        }
        let (operations, last) = self.write_again(last, operations);
        let at = heir.record.base;
        let marks = match <[Closed; 1]>::try_from(closed) {
            Ok([only]) => only.marks,
            Err(several) => Marks::merged(several, at.pos.seq),
        };
        self.open(Folded { at, marks }, operations, tokens, last);
    }
}

/// Offers the journals of copies that have left this server to those who can fold them.
pub struct LeftJournals {
    node: Arc<Node>,
    ledger: Arc<Ledger>,
    read: BTreeMap<TabletId, Arc<Found>>,
    /// How many operations of a journal are settled in a tablet, from the first on.
    settled: BTreeMap<(TabletId, TabletId), usize>,
    /// Since when nothing was settled of a journal in a tablet.
    waits: BTreeMap<(TabletId, TabletId), Instant>,
    /// Whether nothing is to be offered soon: some leader did not take what it was last offered, or there is
    /// nothing.
    is_refused: bool,
    /// It was said that the ledger fails.
    is_told: bool,
}

impl LeftJournals {
    /// Those of a server.
    #[must_use]
    pub fn new(node: Arc<Node>, ledger: Arc<Ledger>) -> Self {
        let (read, settled, waits) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { node, ledger, read, settled, waits, is_refused: false, is_told: false }
    }

    /// Runs for ever.
    ///
    /// # Errors
    /// When a journal cannot be read: the server must end.
    pub async fn run(mut self) -> Result<(), Error> {
        let mut pause = limits::DELIVER_EVERY;
        loop {
            tokio::time::sleep(pause).await;
            let left: Vec<TabletId> = self.node.journals.left().keys().copied().collect();
            self.is_refused = left.is_empty();
            self.read.retain(|tablet, _| left.contains(tablet));
            for tablet in left {
                let found = self.found(tablet).await?;
                if self.is_over(tablet, &found).await && self.is_all(tablet, &found) {
                    info!(%tablet, "all writes of a copy that left this server are folded");
                    // A new copy here may continue with it.
                    if self.node.journals.left().remove(&tablet).is_some() {
                        self.forget(tablet, &found);
                    }
                }
            }
            tell_leaders(&self.node).await;
            pause = if self.is_refused { limits::DELIVER_EVERY } else { limits::RETRY_PAUSE };
        }
    }

    /// Forgets a journal. Its copy is finished.
    fn forget(&self, tablet: TabletId, found: &Found) {
        let Some(Left { table, copy, range, .. }) = found.left.clone() else { return };
        self.node.journals.forget(tablet);
        self.node.journals.finished().push(Finished::new(table, copy, range));
    }

    /// Whether nothing was written to a journal since it was read. Its last record may be on its way to the
    /// disk, and a later copy may have been here and have left more.
    fn is_all(&self, tablet: TabletId, found: &Found) -> bool {
        self.node.journals.disk().oplog().journal_end(tablet) == Some(found.last)
    }

    async fn found(&mut self, tablet: TabletId) -> Result<Arc<Found>, Error> {
        if let Some(found) = self.read.get(&tablet)
            && self.is_all(tablet, found)
        {
            return Ok(Arc::clone(found));
        }
        self.settled.retain(|(from, _), _| *from != tablet);
        let disk = Arc::clone(self.node.journals.disk());
        let read = tokio::task::spawn_blocking(move || record::read(&disk.oplog().journal(tablet)));
        let read =
            read.await.map_err(|error| Error::Fatal { what: format!("reading of a journal ({error})") })?;
        let found = Arc::new(read?);
        if let Some(left) = &found.left {
            enter_damaged(&self.ledger, owner_of(tablet, left), &found.damaged);
        }
        self.read.insert(tablet, Arc::clone(&found));
        Ok(found)
    }

    /// Offers a journal to the leaders of its keys. Whether nothing of it is open.
    async fn is_over(&mut self, from: TabletId, found: &Found) -> bool {
        // The record of that is still on its way to the disk.
        let Some(left) = &found.left else { return false };
        let routes = self.node.routes.now();
        if routes.table_of(left.table).is_none() {
            // A table that was dropped takes its journals along. An old map may not know a new table.
            return routes.version > 0 && self.node.routes.old_ms() == 0;
        }
        let targets = leaders_of(&self.node, left.table, &left.range);
        let mut is_over = !targets.is_empty();
        for (to, leader) in targets {
            let settled = self.settled.get(&(from, to)).copied().unwrap_or(0);
            let rest = found.operations.get(settled..).unwrap_or_default();
            if rest.is_empty() {
                continue;
            }
            match self.offer(to, leader, rest).await {
                Ok(answer) => {
                    if !self.enter(from, rest, &answer) {
                        (self.is_refused, is_over) = (true, false);
                        continue;
                    }
                    let more = usize::try_from(answer.folded).unwrap_or(0).min(rest.len());
                    let more = self.give_up((from, to), found, more).unwrap_or(more);
                    self.settled.insert((from, to), settled + more);
                    is_over &= more == rest.len();
                }
                Err(error) => {
                    debug!(tablet = %from, %to, %error, "a journal is delivered later");
                    (self.is_refused, is_over) = (true, false);
                }
            }
        }
        is_over
    }

    /// Gives up the rest of a journal with damaged records when nothing of it was settled for long: it rests
    /// on what was lost. Gives how many operations that are.
    fn give_up(&mut self, way: (TabletId, TabletId), found: &Found, more: usize) -> Option<usize> {
        let left = found.left.as_ref().filter(|_| more == 0 && !found.damaged.is_empty());
        let Some(left) = left else {
            self.waits.remove(&way);
            return None;
        };
        let waits = self.waits.entry(way).or_insert_with(Instant::now);
        if waits.elapsed() < limits::GIVE_UP_AFTER {
            return None;
        }
        let settled = self.settled.get(&way).copied().unwrap_or(0);
        let rest = found.operations.iter().skip(settled).map(|(_, operation)| operation.clone());
        let rest: Vec<Operation> = rest.collect();
        enter(&self.ledger, owner_of(way.0, left), &rest).ok()?;
        warn!(tablet = %way.0, writes = rest.len(), "writes that depend on damaged ones are lost");
        Some(rest.len())
    }

    async fn offer(
        &self,
        to: TabletId,
        leader: ServerId,
        rest: &[(u64, Operation)],
    ) -> Result<v1::HandOverResponse, ApiError> {
        let operations = first_of(rest.iter().map(|(_, operation)| operation));
        if self.node.peers.identity().is_some_and(|own| own.run.server == leader) {
            let operations = rest.iter().take(operations.len()).map(|(_, operation)| operation.clone());
            return self.node.journals.take_left(&self.node, to, operations.collect());
        }
        let request = v1::HandOverRequest { tablet_id: to.0, operations, ..v1::HandOverRequest::default() };
        deliver(&self.node, leader, request).await
    }

    /// Names what is never folded. False if the ledger fails: it is to be offered again.
    fn enter(&mut self, tablet: TabletId, rest: &[(u64, Operation)], answer: &v1::HandOverResponse) -> bool {
        let left = self.read.get(&tablet).and_then(|found| found.left.as_ref());
        let (Some(left), Some(first)) = (left, answer.refused.first()) else { return true };
        let at = |refused: &v1::RefusedOperation| usize::try_from(refused.index).ok();
        let refused = answer.refused.iter().filter_map(|refused| rest.get(at(refused)?));
        let refused: Vec<Operation> = refused.map(|(_, operation)| operation.clone()).collect();
        let owner = owner_of(tablet, left);
        let entered = enter(&self.ledger, owner, &refused);
        match &entered {
            Ok(()) => {
                let writes = refused.len();
                warn!(%tablet, writes, why = first.why, "writes are lost: see `ebla lost list`");
            }
            Err(error) if !self.is_told => {
                warn!(%tablet, %error, "cannot record lost writes: retrying");
            }
            Err(_) => {}
        }
        self.is_told = entered.is_err();
        entered.is_ok()
    }
}

/// The tablets that have some of these keys, and the servers that lead them.
pub(super) fn leaders_of(node: &Node, table: TableId, keys: &KeyRange) -> Vec<(TabletId, ServerId)> {
    let is_meant = |tablet: &&v1::Tablet| tablet_range(tablet).is_ok_and(|range| range.overlaps(keys));
    let routes = node.routes.now();
    let tablets = routes.tablets_of(table).filter(is_meant);
    tablets.map(|tablet| (TabletId(tablet.id), ServerId(tablet.leader_server_id))).collect()
}

/// Up to which entry the log of a copy counts for others; none if all of it does. Behind that entry a copy that
/// has diverged has a history of its own. Behind a seal others may have taken the tablet's place.
fn counts_upto(copy: &TabletHandle) -> Option<Seq> {
    copy.diverged_behind().into_iter().chain(copy.sealed()).min()
}

/// Whose journal it was that stayed here.
fn owner_of(tablet: TabletId, left: &Left) -> Owner {
    Owner { tablet, table: left.table, replica: ReplicaId(0) }
}

impl Journals {
    /// Hears operations of a copy that has left its server, for a tablet that is led here.
    ///
    /// # Errors
    /// `NOT_LEADER` if it is not.
    pub fn take_left(
        &self,
        node: &Node,
        tablet: TabletId,
        operations: Vec<Operation>,
    ) -> Result<v1::HandOverResponse, ApiError> {
        let handle = node.directory.load().tablet(tablet).map(Arc::clone);
        let hint = "this server has no such journal: fetch the route again";
        let handle = handle.ok_or_else(|| ApiError::new(Reason::NotLeader, hint))?;
        let journal = handle.journal().ok_or_else(|| ApiError::new(Reason::NotLeader, hint))?;
        Ok(settled(&journal.hear_left(operations)?))
    }
}

/// How many operations are settled, from the first on, and which of these are refused.
fn settled(standings: &[Option<Standing>]) -> v1::HandOverResponse {
    let mut answer = v1::HandOverResponse::default();
    for standing in standings {
        match standing {
            Some(Standing::Folded) => {}
            Some(Standing::Refused(why)) => {
                answer.refused.push(v1::RefusedOperation { index: answer.folded, why: why.to_string() });
            }
            Some(Standing::Ready | Standing::Waits) | None => break,
        }
        answer.folded += 1;
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::tablet::journal_state::copy::Open;
    use crate::tablet::tablets::HandleSpec;
    use bytes::Bytes;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, Lineage, Pos, Writer};
    use ebla_kernel::journal::copy::{FoldedRows, Request};
    use ebla_kernel::journal::marks::Refused;
    use ebla_kernel::op::{Action, Cause, Op};

    /// The journal of a copy that knows the log up to `at`, with a write to its first key.
    fn written(node: &Node, tablet: u64, range: &KeyRange, at: LogEnd) -> CopyJournal {
        let ids = (TabletId(tablet), TableId(1), ReplicaId(9));
        let copy = CopyJournal::new(ids, range.clone(), Lineage(1), Arc::clone(node.journals.disk()));
        copy.open(Folded { at, ..Folded::default() }, Vec::new(), Tokens::default(), 0);
        let action = Action::Delete { key: range.start().clone(), cause: Cause::Deleted };
        let ops = vec![Op { condition: None, action }];
        let request = Request { ops, token: None, now: Hlc::new(9, 0), writer: Writer(tablet) };
        let read = FoldedRows { as_of: at.pos.seq, ..FoldedRows::default() };
        assert!(copy.take(&request, &read).is_ok());
        copy
    }

    fn end(epoch: u64, seq: u64) -> LogEnd {
        LogEnd { pos: Pos::new(Epoch(epoch), Seq(seq)), hash: 0, ts: Hlc(seq) }
    }

    /// The copy with this journal.
    fn copy(journal: CopyJournal, at: LogEnd) -> Arc<TabletHandle> {
        let spec = HandleSpec::blank(journal.tablet, journal.table, journal.replica);
        let range = journal.range.clone();
        let copy = TabletHandle::new(HandleSpec { range, applied: at, end: at, ..spec });
        copy.set_journal(Arc::new(journal));
        Arc::new(copy)
    }

    /// The places of what the one heir of these tablets has in its journal, and how much of it is refused.
    async fn inherited(node: &Node, tablets: &[(Arc<TabletHandle>, LogEnd)]) -> (Vec<Seq>, usize) {
        let base = LogEnd::joined(&tablets.iter().map(|(_, seal)| *seal).collect::<Vec<LogEnd>>());
        let record = ReplicaRecord::blank(TabletId(20), TableId(1), ReplicaId(10));
        let record = ReplicaRecord { base, ..record };
        let disk = Arc::clone(node.journals.disk());
        let writes = std::thread::spawn(move || disk.run());
        let heirs = vec![Heir { record, copies: BTreeMap::new() }];
        let journals = node.journals.inherit(tablets, heirs).await.unwrap();
        node.journals.disk().end();
        writes.join().unwrap().unwrap();
        assert!(node.journals.left().is_empty(), "its writes would be refused as too old");
        let look = |open: &mut Open| {
            let places = open.journal.operations().map(|operation| operation.place);
            (places.collect(), open.refused.len())
        };
        journals[&TabletId(20)].with(look).unwrap()
    }

    #[tokio::test]
    async fn heirs_get_the_journal_although_an_epoch_began_behind_the_seal() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let (seal, at) = (end(1, 5), end(2, 6));
        let parent = copy(written(&node, 5, &KeyRange::all(), at), at);
        assert_eq!(inherited(&node, &[(parent, seal)]).await, (vec![seal.pos.seq], 0));
    }

    #[tokio::test]
    async fn a_merged_tablet_has_what_copies_of_both_took_since_the_seals() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let halves = KeyRange::cut_at(&[Bytes::from_static(b"m")]).unwrap();
        let seals = [end(1, 5), end(1, 8)];
        let parents = [0, 1].map(|half| {
            let journal = written(&node, 5 + half as u64, &halves[half], seals[half]);
            (copy(journal, seals[half]), seals[half])
        });
        assert_eq!(inherited(&node, &parents).await, (seals.map(|seal| seal.pos.seq).to_vec(), 0));
    }

    #[tokio::test]
    async fn no_write_that_a_copy_leaves_behind_has_its_place_behind_a_seal() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        // An epoch began behind the seal, and the journal was opened after that.
        let (seal, at) = (end(1, 5), end(2, 6));
        let copy = copy(written(&node, 5, &KeyRange::all(), at), at);
        copy.set_sealed(Some(seal.pos.seq));
        let disk = Arc::clone(node.journals.disk());
        let writes = std::thread::spawn(move || disk.run());
        node.journals.leave(&[copy]).await;
        node.journals.disk().end();
        writes.join().unwrap().unwrap();
        let found = record::read(&node.journals.disk().oplog().journal(TabletId(5))).unwrap();
        let places: Vec<Seq> = found.operations.iter().map(|(_, operation)| operation.place).collect();
        assert_eq!((places, found.left.is_some()), (vec![seal.pos.seq], true));
    }

    #[tokio::test]
    async fn what_a_copy_leaves_behind_is_not_over_before_it_is_on_disk() {
        let dir = tempfile::tempdir().unwrap();
        let (opened, node) = open_server(dir.path());
        let node = Arc::new(node);
        let (disk, copy) = (node.journals.disk(), written(&node, 5, &KeyRange::all(), LogEnd::default()));
        assert!(copy.leave(None));
        node.journals.left().insert(copy.tablet, copy.table);

        let mut left = LeftJournals::new(Arc::clone(&node), Arc::clone(&opened.ledger));
        let found = left.found(copy.tablet).await.unwrap();
        assert!(!left.is_over(copy.tablet, &found).await);
        disk.end();
        disk.run().unwrap();
        let found = left.found(copy.tablet).await.unwrap();
        assert_eq!((found.operations.len(), found.left.is_some()), (1, true));
    }

    #[test]
    fn operations_are_settled_in_their_order() {
        let standings = [
            Some(Standing::Folded),
            Some(Standing::Refused(Refused::TooOld)),
            Some(Standing::Ready),
            Some(Standing::Folded),
        ];
        let answer = settled(&standings);
        let refused: Vec<u64> = answer.refused.iter().map(|refused| refused.index).collect();
        assert_eq!((answer.folded, refused), (2, vec![1]));
        assert_eq!(settled(&[None, Some(Standing::Folded)]).folded, 0);
    }
}
