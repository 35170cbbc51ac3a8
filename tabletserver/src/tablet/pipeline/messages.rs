//! Messages to the sequencer and its answers.

use super::records::RecordsQuery;
use super::transactions::Survey;
use crate::limits;
use crate::tablet::checked::Checked;
use crate::tablet::copy_record::CopyRecord;
use ebla_kernel::entry::{LogEnd, Replayed, SealRecord};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{
    Attempt, ConfigVersion, Epoch, Incarnation, ReplicaId, RequestId, Seq, ServerId, TabletId, Tick,
};
use ebla_kernel::journal::marks::Record;
use ebla_kernel::meta::TableKind;
use ebla_kernel::op::{AckLevel, Action, Op, Token};
use ebla_kernel::sealing::Sealer;
use ebla_kernel::sequence::Evidence;
use ebla_kernel::tablet::token::TokenTable;
use ebla_kernel::tablet::{
    Answer, CallRequest, FenceAnswer, FoldRequest, Input, Membership, Patience, PeerInput, Proposal,
    ReplayRequest, SuccessionProposal, Tablet, WriteRequest,
};
use ebla_kernel::transaction::{Call, Found, Method, Notice};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use crate::tablet::tablets::TabletHandle;

/// Answers to calls of one stream, by their numbers.
pub type Answered = Vec<(u64, Answer)>;

/// Where an answer goes.
#[derive(Debug)]
pub enum Reply {
    /// A task of its own.
    Once(oneshot::Sender<Answer>),
    /// A call on a stream.
    Stream {
        /// The call's number.
        call: u64,
        /// The stream's answers.
        to: mpsc::UnboundedSender<Answered>,
    },
}

/// A request of a client.
#[derive(Debug)]
pub enum Ask {
    /// An atomic batch.
    Write {
        /// Its operations, within the limits.
        ops: Vec<Op>,
        /// How many copies to wait for.
        level: AckLevel,
        /// Its name for retries.
        token: Option<Token>,
        /// What was read for it.
        evidence: Evidence,
        /// Seals what the log gets of an encrypted table.
        sealer: Option<Sealer>,
        /// What it does when a transaction holds one of its rows.
        patience: Patience,
    },
    /// A call of a transaction.
    Call(Box<CoreCall>),
    /// Put what was folded out of journals into the log.
    Fold {
        /// The epoch that the copy led when it was folded.
        epoch: Epoch,
        /// What the log is to say.
        record: Record,
    },
    /// Put versions of rounds into the log.
    Replay {
        /// The epoch that the copy led when they were checked.
        epoch: Epoch,
        /// All lie within the tablet.
        versions: Replayed,
    },
    /// Tell when everything sequenced so far is applied.
    Barrier,
    /// How did this write end?
    GetOutcome {
        /// The write.
        token: Token,
    },
}

impl Ask {
    /// Whether it can make versions with its timestamp.
    pub(super) fn may_write(&self) -> bool {
        match self {
            Self::Write { .. } | Self::Fold { .. } | Self::Replay { .. } => true,
            Self::Call(core) => matches!(core.call.method, Method::Prepare(..) | Method::Commit { .. }),
            Self::Barrier | Self::GetOutcome { .. } => false,
        }
    }

    /// Whether a mirror refuses it (y9). What journals have taken before a demotion is still folded.
    pub fn changes_mirror(&self, is_replayed: bool) -> bool {
        match self {
            Self::Write { .. } => true,
            Self::Fold { record, .. } => is_replayed && matches!(record, Record::Fold(_)),
            Self::Call(core) => core.writes_or_locks(),
            Self::Replay { .. } | Self::Barrier | Self::GetOutcome { .. } => false,
        }
    }

    /// Whether it is the write of one caller, which gains from sharing a round with others.
    pub(super) fn is_single_write(&self) -> bool {
        match self {
            Self::Write { ops, .. } => ops.len() == 1,
            Self::Call(core) => self.may_write() && core.steps() == 1,
            Self::Fold { .. } | Self::Replay { .. } | Self::Barrier | Self::GetOutcome { .. } => false,
        }
    }

    #[inline]
    pub(super) fn into_input(self, request: RequestId, ts: Hlc, wall_ms: u64, deadline: Tick) -> Input {
        match self {
            Self::Write { ops, level, token, evidence, sealer, patience } => Input::Write(WriteRequest {
                request,
                ops,
                level,
                token,
                evidence,
                ts,
                wall_ms,
                deadline,
                sealer,
                patience,
            }),
            Self::Call(core) => {
                let CoreCall { call, evidence, found, sealer, issues_grants } = *core;
                Input::Call(Box::new(CallRequest {
                    request,
                    call,
                    evidence,
                    found,
                    ts,
                    wall_ms,
                    deadline,
                    sealer,
                    issues_grants,
                }))
            }
            Self::Fold { epoch, record } => Input::Fold(FoldRequest { request, epoch, record, ts }),
            Self::Replay { epoch, versions } => {
                Input::Replay(Box::new(ReplayRequest { request, epoch, versions, ts }))
            }
            Self::Barrier => Input::Barrier { request, ts, deadline },
            Self::GetOutcome { token } => Input::GetOutcome { request, token, wall_ms, ts, deadline },
        }
    }
}

/// A call of a transaction, with what the core needs to run it.
#[derive(Debug)]
pub struct CoreCall {
    /// The call, within the limits.
    pub call: Call,
    /// What was read for its operations.
    pub evidence: Evidence,
    /// What was read for its checks.
    pub found: Vec<Found>,
    /// Seals what the log gets of an encrypted table.
    pub sealer: Option<Sealer>,
    /// Whether the cluster version has grants.
    pub issues_grants: bool,
}

impl CoreCall {
    fn writes_or_locks(&self) -> bool {
        match self.call.method {
            Method::Begin(_)
            | Method::Prepare(..)
            | Method::Commit { .. }
            | Method::Lock(_)
            | Method::Seize(_)
            | Method::TryLock(..) => true,
            Method::Validate(_)
            | Method::Observe(_)
            | Method::End(_)
            | Method::Renew(_)
            | Method::Unlock(_)
            | Method::Reach(..) => false,
        }
    }

    fn steps(&self) -> usize {
        match &self.call.method {
            Method::Prepare(_, part)
            | Method::Commit { part, .. }
            | Method::Validate(part)
            | Method::Observe(part) => 1 + part.bytes() / limits::STEP_BYTES,
            Method::Lock(locks) | Method::Seize(locks) | Method::TryLock(locks, _) => locks.len(),
            Method::Begin(_) | Method::End(_) | Method::Renew(_) | Method::Unlock(_) | Method::Reach(..) => 1,
        }
    }
}

/// A client's request.
#[derive(Debug)]
pub struct Request {
    /// The tablet.
    pub tablet: TabletId,
    /// What is asked.
    pub ask: Ask,
    /// When to answer that the outcome is unknown.
    pub deadline: Tick,
    /// Where the answer goes.
    pub reply: Reply,
    /// Makes a new schema wait for it.
    pub checked: Checked,
}

/// A fence of metadata, for one copy.
#[derive(Clone, Copy, Debug)]
pub struct Fenced {
    /// The tablet.
    pub tablet: TabletId,
    /// The copy that is meant.
    pub replica: ReplicaId,
    /// The epoch to come.
    pub epoch: Epoch,
    /// Leaders of epochs up to this are gone.
    pub gone: Epoch,
}

/// Messages of another server's copies, and the permits for their bytes.
pub struct PeerMessages {
    /// Tablet, the copy that is meant, and what is said.
    pub messages: Vec<(TabletId, ReplicaId, PeerInput)>,
    /// Given back when the entries of the whole frame are durable.
    pub permits: Arc<OwnedSemaphorePermit>,
}

/// An order of the server to its sequencer.
pub enum Control {
    /// Take this copy in.
    Install(Box<Tablet>, Arc<TabletHandle>),
    /// Let this copy go; tell when nothing of it is in flight.
    Remove(TabletId, oneshot::Sender<()>),
    /// Metadata asks for promises.
    Fence(Vec<Fenced>),
    /// Metadata named leaders, or in-sync sets of epochs that are led here.
    Appoint(Vec<(TabletId, Appointed)>),
    /// No master has answered: copies continue from what the last run has recorded.
    Resume(Vec<(TabletId, CopyRecord)>),
    /// The masters have numbered this process, whose copies were opened before.
    Registered(Incarnation),
    /// Metadata refused changes of in-sync sets.
    ProposalsRefused(Vec<(TabletId, Epoch, ConfigVersion)>),
    /// Metadata wants leaderships handed over.
    Transfer(Vec<(TabletId, Epoch, ReplicaId)>),
    /// Metadata wants tablets sealed.
    Seal(Vec<(TabletId, Epoch, SealRecord)>),
    /// What is staged is known to the registry.
    Staged(Vec<(TabletId, Option<Attempt>)>),
    /// Metadata refused commits of splits for good.
    SplitRefused(Vec<(TabletId, Epoch, Attempt)>),
    /// Others take this tablet's place: give it up, and hand its core over when nothing of it is
    /// in flight.
    Retire(TabletId, oneshot::Sender<Option<Box<Tablet>>>),
    /// Promises are durable.
    PromisePersisted(Vec<(TabletId, Epoch)>),
    /// Other copies say something.
    Peers(PeerMessages),
    /// The way to a server is open.
    Connected(ServerId),
    /// A server has been silent for too long.
    Silent(ServerId),
    /// Higher epochs are known; tell when the lower ones are given up.
    Superseded(Vec<(TabletId, Epoch)>, oneshot::Sender<()>),
    /// Entries have left for copies, and more wait for the same way.
    MoreToSend,
    /// Entries could not be sent to copies.
    StreamFailed(Vec<(TabletId, ReplicaId)>),
    /// The next entries for copies are no longer in the log.
    Purged(Vec<(TabletId, ReplicaId)>),
    /// Copies have other rows than the rest: they are to be replaced.
    Distrust(Vec<(TabletId, ReplicaId)>),
    /// The tokens of the log up to an entry, for a copy that begins there; none when the tablet
    /// is not here.
    Tokens(TabletId, Seq, oneshot::Sender<Option<TokenTable>>),
    /// Leaders say something about prepares.
    Notices(Vec<(TabletId, Notice)>),
    /// Show the tablets that lead transactions.
    Survey(Survey),
    /// A question about prepares and commit records.
    Records(RecordsQuery),
    /// A reader of a copy wants that nothing up to here can follow.
    CloseWanted(TabletId, Hlc),
    /// Entries of a group up to these are durable, and some of them are about to be applied.
    Persisted(TableKind, Vec<(TabletId, Seq)>),
    /// Entries of a group up to these are durable, and all of them wait for orders.
    Held(TableKind, Vec<(TabletId, Seq)>),
    /// What was to be applied at once is in the store.
    Applied {
        /// How many groups.
        groups: usize,
        /// Last index of each tablet of each.
        ends: Vec<(TabletId, Seq)>,
    },
    /// Everything up to these is in the store.
    Settled(Vec<(TabletId, Seq)>),
    /// Entries that were asked for.
    Located(Vec<(TabletId, LogEnd)>),
    /// Logs were cut: where they end now, and how far they are applied.
    Truncated(Vec<(TabletId, LogEnd, Seq)>),
    /// Entries from these on were not written.
    AppendFailed(TableKind, Vec<(TabletId, Seq)>),
    /// Hand every epoch over to an in-sync copy elsewhere; tell which can be.
    HandOver(oneshot::Sender<Vec<TabletId>>),
    /// Finish what was asked, then give up every epoch, then tell.
    Finish(oneshot::Sender<()>),
    /// End the thread.
    Stop,
}

/// Who waits for the end of a copy.
pub enum Heir {
    /// Its log and rows are to be cleared.
    Removal(oneshot::Sender<()>),
    /// Others take the tablet's place, and their cores continue from this one.
    Successors {
        /// The core.
        core: Box<Tablet>,
        /// Who gets it.
        to: oneshot::Sender<Option<Box<Tablet>>>,
        /// Whether all its rows are in the store. Otherwise the apply threads of the successors could overtake them.
        /// Only a copy that replays its log after a restart can lack some.
        is_applied: bool,
    },
}

impl Heir {
    /// Notifies the waiting task that the copy has ended. During shutdown that task may be gone.
    pub(super) fn tell(self) {
        match self {
            Self::Removal(done) => drop(done.send(())),
            Self::Successors { core, to, .. } => drop(to.send(Some(core))),
        }
    }
}

/// A leader as metadata names it: an appointment before it has its timestamp, and news of
/// the in-sync set afterwards.
#[derive(Clone, Debug)]
pub struct Appointed {
    /// The epoch.
    pub epoch: Epoch,
    /// The copy that leads.
    pub replica: ReplicaId,
    /// The process that leads.
    pub incarnation: Incarnation,
    /// The copies.
    pub membership: Membership,
    /// No attempt up to this one to retire the tablet will be committed.
    pub aborted: Attempt,
    /// The last epoch that may lack safe entries of earlier ones.
    pub unclean: Epoch,
}

/// A request of a core to the rest of the server.
#[derive(Debug)]
pub enum Outward {
    /// Make promises durable, then say `PromisePersisted`.
    PersistPromises(Vec<(TabletId, Epoch)>),
    /// Answer metadata's fences.
    FenceAnswers(Vec<(TabletId, ReplicaId, FenceAnswer)>),
    /// Ask metadata for changes of in-sync sets.
    Proposals(Vec<(TabletId, Proposal)>),
    /// Stage what cores want staged, then say `Staged`.
    Stage(Vec<Staging>),
    /// Ask metadata to commit splits.
    Commits(Vec<(TabletId, SuccessionProposal)>),
    /// Some tablet began or ceased to serve.
    ServingChanged,
}

/// The new tablets that a core wants to be recorded in the registry.
pub struct Staging {
    /// The tablet.
    pub handle: Arc<TabletHandle>,
    /// Its seal; none when that was reverted.
    pub seal: Option<(SealRecord, LogEnd)>,
}

impl fmt::Debug for Staging {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let attempt = self.seal.as_ref().map(|(seal, _)| seal.attempt);
        write!(f, "{} {attempt:?}", self.handle.id)
    }
}

/// The request cannot be taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubmitError {
    /// Too much is waiting.
    Full,
    /// The server is stopping.
    Stopped,
}

/// Requests that the sequencer takes together: those of one frame, or a single one.
pub struct Requests {
    /// In the order in which they came.
    pub all: Vec<Request>,
    /// Given back when they are taken.
    _places: Places,
}

impl Requests {
    /// Takes places for requests, of which `taken` counts all. None while too many wait.
    pub(super) fn new(all: Vec<Request>, taken: &Arc<AtomicUsize>) -> Option<Self> {
        Places::take(taken, all.len()).map(|places| Self { all, _places: places })
    }

    /// For about how many steps of a core they are work.
    pub(super) fn steps(&self) -> usize {
        let steps = |request: &Request| match &request.ask {
            Ask::Write { ops, .. } => 1 + ops.iter().map(bytes_of).sum::<usize>() / limits::STEP_BYTES,
            Ask::Call(core) => core.steps(),
            // Its caller may hold a journal, which a round looks at.
            Ask::Fold { .. } | Ask::Replay { .. } => usize::MAX,
            Ask::Barrier | Ask::GetOutcome { .. } => 1,
        };
        self.all.iter().map(steps).fold(0, usize::saturating_add)
    }
}

/// About what the log gets of an operation.
fn bytes_of(op: &Op) -> usize {
    match &op.action {
        Action::Set { key, value, .. } | Action::Append { route: key, value, .. } => key.len() + value.len(),
        Action::Delete { key, .. } | Action::Add { key, .. } | Action::Room { key, .. } => key.len(),
        Action::DeleteRange { .. } => limits::STEP_BYTES * limits::COURIER_STEPS_MAX,
    }
}

/// Space for requests that wait.
struct Places {
    taken: Arc<AtomicUsize>,
    count: usize,
}

impl Places {
    /// None while too many are taken.
    fn take(taken: &Arc<AtomicUsize>, count: usize) -> Option<Self> {
        let others = taken.fetch_add(count, Ordering::Relaxed);
        let places = Self { taken: Arc::clone(taken), count };
        (others + count <= limits::REQUESTS_WAITING_MAX).then_some(places)
    }
}

impl Drop for Places {
    fn drop(&mut self) {
        self.taken.fetch_sub(self.count, Ordering::Relaxed);
    }
}
