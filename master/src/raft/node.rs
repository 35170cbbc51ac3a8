//! The Raft thread: one loop that owns node, log and applied state.
//!
//! ```text
//! inputs -> node -> ready: messages that promise nothing   -> transport
//!                          snapshot, entries, hard state   -> one synced batch
//!                          committed entries               -> state, answers, changes
//!                          messages that promise something -> transport, after the sync
//! ```
//!
//! Any failure to persist ends the thread, and with it the process. On a full disk the thread waits until
//! there is space, and other masters take over. `node/members.rs` changes the members of the group, and
//! `node/rehearsal.rs` has the dry runs.

#[cfg(test)]
mod change_tests;
mod members;
mod rehearsal;

use super::logging::logger;
use super::pending::{NoAnswer, Proposals, ReadSender, Reads, ReplySender};
use super::storage::Storage;
use super::transport::Outbox;
use super::view::{Role, View};
use crate::error::Error;
use crate::identity::DataDir;
use crate::limits::{
    DISK_FULL_PAUSE, ELECTION_STAGGER_TICKS, ELECTION_TICKS, HEARTBEAT_TICKS, LOG_KEPT_SHARE,
    MASTER_WORK_TICKS, RAFT_IN_FLIGHT_MAX, RAFT_INBOX_MAX, RAFT_INPUTS_PER_SYNC_MAX, RAFT_MESSAGE_BYTES_MAX,
    RAFT_TICK, REACHED_TICKS, READ_RETRY_TICKS, SNAPSHOT_RETRY_TICKS,
};
use crate::roster::Roster;
use ebla_failpoints::failpoint;
use ebla_inspect::stay_out_of_profiles;
use ebla_kernel::meta::{
    Changes, ClusterVersion, Command, Comparison, Reign, Reply, SnapshotError, State, decode_snapshot,
    encode_snapshot, state_hash,
};
use ebla_kernel::mutated;
use raft::eraftpb::{Entry, Message, MessageType, Snapshot};
use raft::{RawNode, ReadOnlyOption, SnapshotStatus, StateRole};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::thread::JoinHandle;
use std::time::Instant;
use tokio::sync::{mpsc, oneshot, watch};

/// Everything that the thread reacts to, besides time.
pub(crate) enum Input {
    /// A message of a peer.
    Message(Box<Message>),
    /// A peer knows that this master had a committed entry in an earlier run. This input comes before the
    /// peer's message.
    Had { entry: u64 },
    /// A command for the log.
    Propose { command: Box<Command>, reply: ReplySender },
    /// A read that must see everything acknowledged before.
    Read { reply: ReadSender },
    /// Give leadership to another master.
    TransferAway,
    /// End.
    Stop,
}

/// How to start the thread.
pub(crate) struct Options {
    pub id: u64,
    pub roster: Arc<Roster>,
    /// Random number of this run.
    pub run: u64,
    pub snapshot_entries: u64,
    /// The newest version of the cluster that all masters know, if this one helps to found it.
    pub founding: Option<ClusterVersion>,
}

/// The way to the thread. Ending it: [`Raft::stop`].
#[derive(Clone)]
pub(crate) struct Raft {
    inbox: SyncSender<Input>,
    view: Arc<View>,
    /// Set in a dry run. It gets the state that the first accepted command would leave.
    rehearsal: Option<mpsc::Sender<State>>,
}

/// What the thread reports when it ends.
pub(crate) type Failure = watch::Receiver<Option<Arc<Error>>>;

impl Raft {
    /// An inbox whose thread is yet to be started.
    pub fn new(view: Arc<View>) -> (Self, Receiver<Input>) {
        let (inbox, inputs) = sync_channel(RAFT_INBOX_MAX);
        (Self { inbox, view, rehearsal: None }, inputs)
    }

    pub fn view(&self) -> &Arc<View> {
        &self.view
    }

    /// Puts a command into the log and waits for what it gives.
    pub async fn propose(&self, command: Command) -> Result<Reply, NoAnswer> {
        if let Some(accepted) = &self.rehearsal {
            return self.rehearse(command, accepted).await;
        }
        let (reply, answer) = oneshot::channel();
        self.send(Input::Propose { command: Box::new(command), reply })?;
        answer.await.unwrap_or(Err(NoAnswer::Stopped))
    }

    /// Waits until the applied state holds everything acknowledged before the call.
    pub async fn read(&self) -> Result<(), NoAnswer> {
        let (reply, answer) = oneshot::channel();
        self.send(Input::Read { reply })?;
        answer.await.unwrap_or(Err(NoAnswer::Stopped))
    }

    /// Hands an input over without waiting.
    pub fn send(&self, input: Input) -> Result<(), NoAnswer> {
        self.inbox.try_send(input).map_err(|error| match error {
            TrySendError::Full(_) => NoAnswer::Overloaded,
            TrySendError::Disconnected(_) => NoAnswer::Stopped,
        })
    }

    /// Ends the thread after the inputs that it already has. Blocks while the inbox is full.
    pub fn stop(&self) {
        self.view.end();
        // A thread that has ended already is what was wanted.
        let _ = self.inbox.send(Input::Stop);
    }
}

/// Starts the thread on `storage`, whose state `view` shows already.
pub(crate) fn spawn(
    options: Options,
    storage: Storage,
    raft: &Raft,
    inputs: Receiver<Input>,
    outbox: Outbox,
    lock: DataDir,
) -> Result<(JoinHandle<()>, Failure), Error> {
    let (failed, failure) = watch::channel(None);
    let mut node = Node::new(options, storage, Arc::clone(&raft.view), outbox)?;
    let run = move || {
        stay_out_of_profiles();
        // Dropped without a value when the library panics.
        let failed = FailureOnDrop(Some(failed));
        let ended = node.run(&inputs);
        failed.disarm(ended.err());
        // The directory is free only when nothing of this run can write to it any more.
        drop(node);
        drop(lock);
    };
    let thread = std::thread::Builder::new().name("raft".to_owned()).spawn(run);
    Ok((thread.map_err(Error::io("starting the raft thread"))?, failure))
}

struct FailureOnDrop(Option<watch::Sender<Option<Arc<Error>>>>);

impl FailureOnDrop {
    fn disarm(mut self, error: Option<Error>) {
        if let (Some(failed), Some(error)) = (self.0.take(), error) {
            tracing::error!(%error, "the metadata log failed");
            let _ = failed.send(Some(Arc::new(error)));
        }
    }
}

impl Drop for FailureOnDrop {
    fn drop(&mut self) {
        if let Some(failed) = self.0.take() {
            let _ = failed.send(Some(Arc::new(Error::ThreadEnded)));
        }
    }
}

struct Node {
    id: u64,
    /// The masters in the group.
    roster: Arc<Roster>,
    raw: RawNode<Storage>,
    view: Arc<View>,
    outbox: Outbox,
    proposals: Proposals,
    reads: Reads,
    snapshot_entries: u64,
    applied: u64,
    ticks: u64,
    /// No snapshot is written before this tick: the last one found no space.
    snapshot_at: u64,
    /// The last term in which this master led and named its reign.
    reign_term: Option<u64>,
    /// See [`Options::founding`].
    founding: Option<ClusterVersion>,
}

impl Node {
    fn new(options: Options, storage: Storage, view: Arc<View>, outbox: Outbox) -> Result<Self, Error> {
        let applied = storage.snapshot_index();
        let masters = options.roster.all();
        let rank = masters.keys().filter(|peer| **peer < options.id).count();
        outbox.follow(options.id, &masters);
        let timeout_min = ELECTION_TICKS + rank * ELECTION_STAGGER_TICKS;
        let config = raft::Config {
            id: options.id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            min_election_tick: timeout_min,
            max_election_tick: timeout_min + ELECTION_STAGGER_TICKS,
            applied,
            max_size_per_msg: RAFT_MESSAGE_BYTES_MAX,
            max_inflight_msgs: RAFT_IN_FLIGHT_MAX,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            ..raft::Config::default()
        };
        Ok(Self {
            id: options.id,
            roster: options.roster,
            raw: RawNode::new(&config, storage, &logger())?,
            view,
            outbox,
            proposals: Proposals::new(options.run),
            reads: Reads::default(),
            snapshot_entries: options.snapshot_entries.max(1),
            applied,
            ticks: 0,
            snapshot_at: 0,
            reign_term: None,
            founding: options.founding,
        })
    }

    fn run(&mut self, inputs: &Receiver<Input>) -> Result<(), Error> {
        // This master knows who votes once it has applied the committed entries.
        self.ready()?;
        if self.raw.raft.prs().is_singleton() && self.raw.raft.promotable() {
            self.raw.campaign()?;
        }
        let mut next_tick = Instant::now() + RAFT_TICK;
        let mut going = true;
        while going {
            self.ready()?;
            going = self.take_inputs(inputs, next_tick)?;
            self.hear_of_messages();
            // A late thread ticks once, not once per tick missed: first hear what waited.
            if Instant::now() >= next_tick {
                self.tick();
                next_tick = Instant::now() + RAFT_TICK;
            }
        }
        self.raw.mut_store().note_reached();
        self.proposals.fail_all(NoAnswer::Lost);
        self.reads.fail_all(NoAnswer::Stopped);
        Ok(())
    }

    /// Waits for one input or the next tick, then takes what else is there. False: end.
    fn take_inputs(&mut self, inputs: &Receiver<Input>, until: Instant) -> Result<bool, Error> {
        let mut input = match inputs.recv_timeout(until.saturating_duration_since(Instant::now())) {
            Ok(input) => Some(input),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return Ok(false),
        };
        let mut taken = 0;
        while let Some(next) = input {
            if matches!(next, Input::Stop) {
                return Ok(false);
            }
            self.take(next)?;
            taken += 1;
            input = if taken < RAFT_INPUTS_PER_SYNC_MAX { inputs.try_recv().ok() } else { None };
        }
        Ok(true)
    }

    /// Tells the library the fate of its messages. It repeats only what it knows to be lost, and sends
    /// nothing to a peer until it knows whether a snapshot has arrived there.
    fn hear_of_messages(&mut self) {
        for (peer, fate) in self.outbox.news() {
            if fate.lost {
                self.raw.report_unreachable(peer);
            }
            if let Some(sent) = fate.snapshot_sent {
                let status = if sent { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
                self.raw.report_snapshot(peer, status);
            }
        }
    }

    fn take(&mut self, input: Input) -> Result<(), Error> {
        match input {
            Input::Message(message) => self.step(*message)?,
            Input::Had { entry } => self.check_has(entry)?,
            Input::Propose { command, reply } => self.propose(&command, reply),
            Input::Read { reply } => self.read(reply),
            Input::TransferAway => self.transfer_away(),
            Input::Stop => {}
        }
        Ok(())
    }

    fn step(&mut self, message: Message) -> Result<(), Error> {
        let is = |kind: MessageType| message.msg_type == kind as i32;
        // A leader names only what this master has acknowledged.
        if is(MessageType::MsgHeartbeat) {
            self.check_has(message.commit)?;
        }
        let data = message.snapshot.as_ref().map(|snapshot| decode_snapshot(&snapshot.data));
        if is(MessageType::MsgSnapshot) && data == Some(Err(SnapshotError::Damaged)) {
            tracing::error!(from = message.from, "ignored a damaged snapshot from another master");
            return Ok(());
        }
        if let Err(error) = self.raw.step(message) {
            // Messages of another time or another membership are ordinary noise.
            tracing::debug!(%error, "ignored a raft message");
        }
        Ok(())
    }

    /// Insists on an entry that others rely on: without it this master must neither vote nor lead.
    fn check_has(&self, entry: u64) -> Result<(), Error> {
        if entry <= self.raw.raft.raft_log.last_index() {
            return Ok(());
        }
        let what = format!("entry {entry}, which this master had acknowledged, is gone from its log");
        Err(Error::Damaged { what, masters: self.roster.voters() })
    }

    fn propose(&mut self, command: &Command, reply: ReplySender) {
        let is_early =
            self.version() < ClusterVersion::OLDEST && !matches!(command, Command::Finalize { .. });
        let refused = if self.raw.raft.state != StateRole::Leader || is_early {
            Some(NoAnswer::NotLeader)
        } else if self.proposals.is_full() {
            Some(NoAnswer::Overloaded)
        } else {
            None
        };
        if let Some(why) = refused {
            let _ = reply.send(Err(why));
            return;
        }
        let bytes = match command.encode_for(self.version()) {
            Ok(bytes) => bytes,
            Err(rejection) => {
                let _ = reply.send(Ok(Reply::Rejected(rejection)));
                return;
            }
        };
        let change = match self.change_of(command) {
            Ok(change) => change,
            Err(answer) => {
                let _ = reply.send(*answer);
                return;
            }
        };
        let (name, context) = self.proposals.name();
        let proposed = self.begin_reign().and_then(|()| match change {
            None => self.raw.propose(context, bytes),
            Some(change) => self.raw.propose_conf_change(context, change),
        });
        match proposed {
            Ok(()) => self.proposals.wait(name, reply),
            Err(error) => {
                tracing::debug!(%error, "dropped a proposal");
                let _ = reply.send(Err(NoAnswer::NotLeader));
            }
        }
    }

    /// What all members of the cluster can read. A new cluster has no version yet, and a new leader may not
    /// have applied its whole log.
    fn version(&self) -> ClusterVersion {
        let state = self.view.state();
        let founding = self.founding.filter(|_| state.cluster_id().is_none());
        let applied = founding.unwrap_or_else(|| state.cluster_version());
        applied.max(Command::version_of_format(self.raw.store().command_format()))
    }

    /// Names this master's reign before anything else that it puts into the log. By that name, tablet servers
    /// tell this history from that of an older copy that continued. Only the migration comes earlier.
    fn begin_reign(&mut self) -> Result<(), raft::Error> {
        let (term, version) = (self.raw.raft.term, self.version());
        if self.reign_term == Some(term) || version < ClusterVersion::OLDEST {
            return Ok(());
        }
        if self.view.state().cluster_version() < version {
            let (_, context) = self.proposals.name();
            self.raw.propose(context, Command::Finalize { version }.encode())?;
        }
        let (_, context) = self.proposals.name();
        let command = Command::BeginReign { reign: Reign(rand::random()) };
        self.raw.propose(context, command.encode())?;
        self.reign_term = Some(term);
        Ok(())
    }

    fn read(&mut self, reply: ReadSender) {
        if self.raw.raft.state != StateRole::Leader {
            let _ = reply.send(Err(NoAnswer::NotLeader));
        } else if self.reads.is_full() {
            let _ = reply.send(Err(NoAnswer::Overloaded));
        } else {
            let context = self.reads.add(self.ticks, reply);
            self.raw.read_index(context);
        }
    }

    fn transfer_away(&mut self) {
        let status = self.raw.status();
        let Some(progress) = status.progress else { return };
        let state = self.view.state();
        // A master that leaves must not lead any more, and one without a vote cannot lead yet.
        let may_lead = |id: u64| state.master_group().is_none_or(|group| group.voters().contains(&id));
        let others = progress
            .iter()
            .filter(|(id, progress)| **id != self.id && progress.recent_active && may_lead(**id));
        if let Some((best, _)) = others.max_by_key(|(_, progress)| progress.matched) {
            let best = *best;
            self.raw.transfer_leader(best);
        }
    }

    fn tick(&mut self) {
        self.ticks += 1;
        self.raw.tick();
        if self.is_cut_off() {
            self.publish_role();
        }
        if self.ticks.is_multiple_of(REACHED_TICKS) {
            self.raw.mut_store().note_reached();
        }
        if self.ticks.is_multiple_of(MASTER_WORK_TICKS) {
            self.continue_change();
        }
        let overdue = self.ticks.saturating_sub(READ_RETRY_TICKS);
        for context in self.reads.overdue(overdue, self.ticks) {
            self.raw.read_index(context);
        }
    }

    /// Carries out what the library asks for, in the order that safety needs.
    fn ready(&mut self) -> Result<(), Error> {
        while self.raw.has_ready() {
            let mut ready = self.raw.ready();
            ready.take_messages().into_iter().for_each(|message| self.outbox.send(message));
            for read in ready.take_read_states() {
                self.reads.confirm(&read.request_ctx, read.index);
            }
            let hard_state = ready.hs().cloned();
            let snapshot = ready.snapshot().clone();
            if is_empty(&snapshot) {
                if !ready.entries().is_empty() || hard_state.is_some() {
                    self.with_room(|storage| storage.append(ready.entries(), hard_state.as_ref()))?;
                }
                if mutated!(UncommittedChangeCounts) {
                    self.change_early(ready.entries())?;
                }
            } else {
                let entries = ready.entries();
                self.with_room(|storage| storage.install(&snapshot, entries, hard_state.as_ref()))?;
                self.install(&snapshot)?;
            }
            // Before another master hears of the vote: this one could give a forgotten vote twice.
            if hard_state.is_some() {
                self.raw.mut_store().note_vote();
            }
            self.apply(ready.take_committed_entries())?;
            ready.take_persisted_messages().into_iter().for_each(|message| self.outbox.send(message));
            let mut light = self.raw.advance_append(ready);
            if let Some(commit) = light.commit_index() {
                self.with_room(|storage| storage.note_commit(commit))?;
            }
            light.take_messages().into_iter().for_each(|message| self.outbox.send(message));
            self.apply(light.take_committed_entries())?;
            self.raw.advance_apply();
            self.view.publish_committed(self.raw.store().committed());
            self.publish_role();
        }
        self.reads.answer(self.applied);
        self.compact_if_due()
    }

    /// Writes, and again until the disk has space.
    fn with_room(&mut self, mut write: impl FnMut(&mut Storage) -> Result<(), Error>) -> Result<(), Error> {
        let mut is_told = false;
        loop {
            match write(self.raw.mut_store()) {
                Err(error) if error.is_disk_full() && !self.view.is_over() => {
                    if !std::mem::replace(&mut is_told, true) {
                        tracing::error!(%error, "the disk is full: this master waits until it has space");
                    }
                    std::thread::sleep(DISK_FULL_PAUSE);
                }
                written => return written,
            }
        }
    }

    /// Whether this master has no vote and hears of no leader. It holds no election, so the library never
    /// forgets who led last.
    fn is_cut_off(&self) -> bool {
        !self.raw.raft.promotable() && self.raw.raft.pass_election_timeout()
    }

    /// Whether the metadata needs no migration. A new cluster gets its version with its first command.
    fn may_serve(&self) -> bool {
        let is_formed = self.view.state().cluster_id().is_some();
        let version = if is_formed { self.view.state().cluster_version() } else { self.version() };
        version >= ClusterVersion::OLDEST
    }

    fn publish_role(&mut self) {
        let soft = self.raw.raft.soft_state();
        let leader = (soft.leader_id != 0 && !self.is_cut_off()).then_some(soft.leader_id);
        let is_elected = soft.raft_state == StateRole::Leader;
        let leading = is_elected && self.may_serve();
        let before = self.view.role();
        let role = Role { leader, leading, term: self.raw.raft.term, ..Role::default() };
        if !is_elected {
            self.proposals.fail_all(NoAnswer::Lost);
            self.reads.fail_all(NoAnswer::NotLeader);
        }
        if before.leader != role.leader || before.leading != role.leading {
            tracing::info!(leader, leading, term = role.term, "metadata leadership changed");
        }
        self.view.publish_role(role);
    }

    /// Puts a leader's snapshot in place of the state.
    fn install(&mut self, snapshot: &Snapshot) -> Result<(), Error> {
        let state = decode_snapshot(&snapshot.data).map_err(|error| Error::Corrupt(error.to_string()))?;
        self.applied = snapshot.metadata.as_ref().map_or(0, |metadata| metadata.index);
        tracing::info!(index = self.applied, "installed the leader's snapshot");
        self.view.replace(state);
        // The library has the members from the snapshot.
        self.follow_group(None)?;
        self.view.publish_changes(Changes::everything());
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<(), Error> {
        for entry in entries {
            self.applied = entry.index;
            // A new leader's first entry is empty.
            if !entry.data.is_empty() {
                self.apply_command(&entry)?;
            }
        }
        Ok(())
    }

    fn apply_command(&mut self, entry: &Entry) -> Result<(), Error> {
        let change = Self::change_in(entry)?;
        let data = change.as_ref().map_or(&entry.data, |change| &change.context);
        let command = Command::decode(data).map_err(|error| Error::Corrupt(error.to_string()))?;
        let commits = matches!(command, Command::CommitSuccession { .. });
        let marks = matches!(command, Command::PrepareTables { .. });
        let resolves = matches!(command, Command::ResolveTables { .. });
        failpoint!("master.apply");
        failpoint!("marks.set", if marks);
        failpoint!("marks.resolve", if resolves);
        failpoint!("split.commit", if commits);
        let (reply, changes) = self.view.apply(entry.index, data, command);
        failpoint!("split.committed", if commits);
        failpoint!("marks.stored", if marks);
        failpoint!("marks.resolved", if resolves);
        failpoint!("master.applied");
        if changes.masters {
            self.follow_group(change.as_ref())?;
        }
        if !changes.is_empty() {
            self.view.publish_changes(changes);
        }
        if reply == Reply::Compared(Comparison::Diverged) {
            return Err(Error::Diverged { index: entry.index });
        }
        if let Some(waiting) = self.proposals.take(&entry.context) {
            let _ = waiting.send(Ok(reply));
        }
        Ok(())
    }

    fn compact_if_due(&mut self) -> Result<(), Error> {
        let snapshot = self.raw.store().snapshot_index();
        let is_lacking = self.raw.store().lacks_snapshot();
        // Before the migration, the previous program must still open the directory.
        let is_migrated = self.view.state().cluster_version() >= ClusterVersion::OLDEST;
        let is_due = self.applied >= snapshot + self.snapshot_entries && is_migrated || is_lacking;
        if !is_due || self.ticks < self.snapshot_at {
            return Ok(());
        }
        let (index, hash, data) = {
            let state = self.view.state();
            (state.applied(), state_hash(&state), encode_snapshot(&state))
        };
        if index <= snapshot && !is_lacking {
            return Ok(());
        }
        match self.raw.mut_store().compact(index, &data, self.snapshot_entries / LOG_KEPT_SHARE) {
            Err(error) if error.is_disk_full() => {
                tracing::warn!(%error, "the disk is full: a snapshot of the metadata is written later");
                self.snapshot_at = self.ticks + SNAPSHOT_RETRY_TICKS;
                return Ok(());
            }
            compacted => compacted?,
        }
        tracing::info!(index, bytes = data.len(), "wrote a snapshot of the metadata");
        // All masters must have the same snapshot: one that differs halts. Only the leader's proposal is
        // accepted, and no caller waits for it.
        let (reply, _) = oneshot::channel();
        self.propose(&Command::CompareState { applied: index, hash }, reply);
        Ok(())
    }
}

fn is_empty(snapshot: &Snapshot) -> bool {
    snapshot.metadata.as_ref().is_none_or(|metadata| metadata.index == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::meta::ClusterId;
    use raft::eraftpb::SnapshotMetadata;
    use std::collections::BTreeMap;
    use tempfile::TempDir;
    use tokio::sync::mpsc;

    const PEER: u64 = 2;

    /// Master 1 of three, whose messages to master 2 end in a queue.
    struct Bench {
        node: Node,
        sent: mpsc::Receiver<Message>,
        dir: TempDir,
    }

    impl Bench {
        fn new(capacity: usize) -> Self {
            let dir = tempfile::tempdir().unwrap();
            let (storage, state) = Storage::open(dir.path(), vec![1, PEER, 3], false).unwrap();
            let (outbox, sent) = Outbox::to_queue(PEER, capacity);
            let founders = [1, PEER, 3].map(|id| (id, format!("h:{id}"))).into();
            let roster = Arc::new(Roster::new(founders, None));
            let founding = Some(ClusterVersion::NEWEST);
            let options = Options { id: 1, roster, run: 7, snapshot_entries: 1, founding };
            let node = Node::new(options, storage, Arc::new(View::new(state)), outbox).unwrap();
            Self { node, sent, dir }
        }

        /// One turn of the thread's loop.
        fn turn(&mut self) {
            self.node.hear_of_messages();
            self.node.ready().unwrap();
        }

        fn hear(&mut self, from: u64, kind: MessageType, index: u64) {
            let term = self.node.raw.raft.term + u64::from(kind == MessageType::MsgRequestPreVoteResponse);
            let message = Message { msg_type: kind as i32, to: 1, from, term, index, ..Message::default() };
            self.node.take(Input::Message(Box::new(message))).unwrap();
            self.turn();
        }

        /// Makes the node lead, with a snapshot and nothing before it in the log.
        fn lead(&mut self) {
            self.node.raw.campaign().unwrap();
            self.turn();
            self.hear(3, MessageType::MsgRequestPreVoteResponse, 0);
            self.hear(3, MessageType::MsgRequestVoteResponse, 0);
            assert_eq!(self.node.raw.raft.state, StateRole::Leader);
            let (reply, _answer) = oneshot::channel();
            let command = Command::InitCluster { cluster_id: ClusterId(5), masters: BTreeMap::new() };
            self.node.propose(&command, reply);
            self.turn();
            self.hear(3, MessageType::MsgAppendResponse, 2);
            assert_eq!(self.node.raw.store().snapshot_index(), 2);
        }

        fn snapshots_sent(&mut self) -> usize {
            let messages = std::iter::from_fn(|| self.sent.try_recv().ok());
            messages.filter(|message| message.msg_type == MessageType::MsgSnapshot as i32).count()
        }
    }

    #[test]
    fn a_snapshot_that_met_a_full_queue_is_sent_again() {
        let mut bench = Bench::new(1);
        bench.lead();
        // The queue is full of what was sent before.
        bench.hear(PEER, MessageType::MsgHeartbeatResponse, 0);
        assert_eq!(bench.snapshots_sent(), 0);
        bench.turn();
        bench.hear(PEER, MessageType::MsgHeartbeatResponse, 0);
        assert_eq!(bench.snapshots_sent(), 1);
    }

    #[test]
    fn a_snapshot_that_finds_no_room_is_written_later() {
        let mut bench = Bench::new(100);
        bench.lead();
        bench.turn();
        let name = format!("{:020}-{:020}.snapshot.new", 3, bench.node.raw.raft.term);
        std::os::unix::fs::symlink("/dev/full", bench.dir.path().join("snapshots").join(name)).unwrap();
        bench.hear(3, MessageType::MsgAppendResponse, 3);
        assert_eq!((bench.node.applied, bench.node.raw.store().snapshot_index()), (3, 2));
        bench.node.ticks += SNAPSHOT_RETRY_TICKS;
        bench.turn();
        assert_eq!(bench.node.raw.store().snapshot_index(), 3);
    }

    #[test]
    fn a_master_waits_until_its_disk_has_room() {
        let mut bench = Bench::new(100);
        let full = || Error::io("writing")(std::io::ErrorKind::StorageFull.into());
        let mut tries = 0;
        let write = |_: &mut Storage| {
            tries += 1;
            if tries == 1 { Err(full()) } else { Ok(()) }
        };
        bench.node.with_room(write).unwrap();
        assert_eq!(tries, 2);
        bench.node.view.end();
        assert!(bench.node.with_room(|_| Err(full())).is_err());
    }

    #[test]
    fn a_snapshot_that_cannot_be_read_is_written_anew_and_sent() {
        let mut bench = Bench::new(100);
        bench.lead();
        let path =
            std::fs::read_dir(bench.dir.path().join("snapshots")).unwrap().next().unwrap().unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::write(&path, bytes).unwrap();
        bench.hear(PEER, MessageType::MsgHeartbeatResponse, 0);
        assert_eq!(bench.snapshots_sent(), 0);
        bench.hear(PEER, MessageType::MsgHeartbeatResponse, 0);
        assert_eq!(bench.snapshots_sent(), 1);
    }

    #[test]
    fn a_master_that_has_lost_entries_ends_and_a_damaged_snapshot_is_not_taken() {
        let mut bench = Bench::new(100);
        let metadata = SnapshotMetadata { index: 9, term: 1, conf_state: None };
        let mut data = encode_snapshot(&ebla_kernel::meta::State::default());
        *data.last_mut().unwrap() ^= 1;
        let snapshot = Some(Snapshot { data, metadata: Some(metadata) });
        let message = |kind: MessageType| Message {
            msg_type: kind as i32,
            to: 1,
            from: PEER,
            term: 1,
            ..Message::default()
        };
        let damaged = Message { snapshot, ..message(MessageType::MsgSnapshot) };
        bench.node.take(Input::Message(Box::new(damaged))).unwrap();
        bench.turn();
        assert_eq!(bench.node.applied, 0);
        let heartbeat = Message { commit: 3, ..message(MessageType::MsgHeartbeat) };
        let ended = bench.node.take(Input::Message(Box::new(heartbeat))).unwrap_err().to_string();
        assert!(
            ended.contains("is gone from its log") && ended.contains("other masters continue"),
            "{ended}"
        );
    }

    #[test]
    fn a_master_that_lacks_what_others_know_that_it_had_ends() {
        let mut bench = Bench::new(100);
        bench.lead();
        assert_eq!(bench.node.view.committed(), 2);
        bench.node.take(Input::Had { entry: 2 }).unwrap();
        let last = bench.node.raw.raft.raft_log.last_index();
        let ended = bench.node.take(Input::Had { entry: last + 1 }).unwrap_err().to_string();
        assert!(ended.contains("is gone from its log"), "{ended}");
    }

    #[test]
    fn a_vote_is_noted_before_anybody_hears_of_it() {
        let mut bench = Bench::new(100);
        let reached = bench.dir.path().join("REACHED");
        assert!(!reached.exists());
        let message = Message {
            msg_type: MessageType::MsgRequestVote as i32,
            to: 1,
            from: PEER,
            term: 7,
            ..Message::default()
        };
        bench.node.take(Input::Message(Box::new(message))).unwrap();
        bench.turn();
        let noted = std::fs::read_to_string(reached).unwrap();
        assert!(noted.contains("term 7\nvote 2\n"), "{noted}");
    }
}
