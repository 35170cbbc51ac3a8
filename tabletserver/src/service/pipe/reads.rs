//! The reads of a frame that wait in tasks of their own. They end with their pipe.

use super::super::limits::PIPES_PER_BACKLOG;
use super::{Done, Pipe, answer, transactions};
use crate::features::edits::CheckedEdits;
use crate::host::backlog::{Account, Charge};
use crate::limits::{PIPE_UNIT_BYTES, PIPE_UNITS_WAITING};
use crate::request::Node;
use crate::request::read::scan_call::{self, ReachedScan};
use crate::request::read::{CheckedSpans, Wait};
use ebla_proto::access::Caller;
use ebla_proto::error::ApiError;
use ebla_proto::v1::pipe_answer::Answer as WireAnswer;
use ebla_proto::v1::{GetRequest, LockRequest, PipeAnswer, ScanRequest};
use prost::Message as _;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// What a task of its own reads.
pub(super) enum Read {
    /// With what its first try has to wait for.
    Get(GetRequest, Option<Wait>),
    Scan(ScanRequest, Option<Box<ReachedScan>>),
    Spans(Arc<CheckedSpans>),
    Edits(Arc<CheckedEdits>),
    Lock(Caller, LockRequest),
}

impl Read {
    /// Reads it, and may be asked for that again.
    async fn run(&mut self, node: &Arc<Node>) -> Result<WireAnswer, ApiError> {
        let read = match self {
            Self::Get(get, wait) => match wait.take() {
                Some(wait) => node.resume_get(get, wait).await.map(WireAnswer::Get),
                None => node.get(get).await.map(WireAnswer::Get),
            },
            Self::Lock(caller, lock) => {
                return Box::pin(node.lock(caller, lock.clone())).await.map(transactions::encoded);
            }
            Self::Spans(spans) => Box::pin(spans.read(node)).await.map(WireAnswer::Scan),
            Self::Edits(edits) => edits.read(node).await.map(WireAnswer::Edit),
            Self::Scan(scan, reached) => {
                scan_call::page(node, scan, reached.take()).await.map(WireAnswer::Scan)
            }
        };
        node.meters.count_refusal(read)
    }
}

/// A pipe's share of the backlog.
pub(super) struct Share {
    pub(super) account: Arc<Account>,
    /// For answers that are in no frame yet, in units of [`PIPE_UNIT_BYTES`].
    units: Arc<Semaphore>,
    units_max: usize,
}

/// What one answer takes of that share.
pub(super) type Held = (OwnedSemaphorePermit, Option<Charge>);

impl Share {
    pub(super) fn new(node: &Node) -> Self {
        let account = Account::current(&node.extensions.get());
        let units_max = account.backlog.bytes_max() / PIPES_PER_BACKLOG / PIPE_UNIT_BYTES;
        let units_max = units_max.min(PIPE_UNITS_WAITING as usize);
        Self { account, units: Arc::new(Semaphore::new(units_max)), units_max }
    }

    /// Whether an answer of this length must be read again by a task, because the backlog is full.
    pub(super) fn holds_up(&self, bytes: usize) -> bool {
        self.account.backlog.holds_up(bytes)
    }

    /// Reads something. While too many long answers wait, it is read again later instead of being kept.
    async fn read(&self, node: &Arc<Node>, id: u64, mut what: Read, to: &UnboundedSender<Done>) -> Done {
        let done = answer(id, what.run(node).await);
        let bytes = done.encoded_len();
        let units = (bytes / PIPE_UNIT_BYTES).min(self.units_max);
        let units = u32::try_from(units).expect("the bound of units fits 32 bits");
        if units == 0 {
            return Done::Answer(done, None);
        }
        if !self.holds_up(bytes)
            && let Ok(permits) = Arc::clone(&self.units).try_acquire_many_owned(units)
        {
            return Done::Answer(done, Some((permits, self.account.charge(bytes))));
        }
        drop(done);
        let permits = tokio::select! {
            permits = Arc::clone(&self.units).acquire_many_owned(units) => permits,
            // An answer that was sent just as the pipe ended keeps its permits until all senders are gone.
            () = to.closed() => return Done::Answer(PipeAnswer::default(), None),
        };
        let _turn = if self.holds_up(bytes) { Some(self.account.backlog.turn().await) } else { None };
        let done = answer(id, what.run(node).await);
        let charge = self.account.charge(done.encoded_len());
        Done::Answer(done, Some((permits.expect("the semaphore is never closed"), charge)))
    }
}

impl Pipe {
    /// Reads what has to be waited for.
    pub(super) fn read_later(&mut self, id: u64, what: Read) -> Option<PipeAnswer> {
        let (node, share, done) = (Arc::clone(&self.node), Arc::clone(&self.share), self.done.to.clone());
        self.waiting += 1;
        self.node.spawn(async move {
            let mut read = pin!(share.read(&node, id, what, &done));
            // Each wait of a read is short or ends with the pipe, so the pipe's end need not wake the task.
            let wanted = poll_fn(|context| {
                if done.is_closed() {
                    return Poll::Ready(());
                }
                read.as_mut().poll(context).map(|read| drop(done.send(read)))
            });
            wanted.await;
        });
        None
    }
}
