//! Tells tablet servers the metadata and every later command. They keep both for the day on which every
//! master is lost (`ebla masters rebuild`).

use super::{Answers, Shared, stopped};
use crate::limits::{JOURNAL_PART_BYTES, JOURNAL_QUEUE_MAX};
use bytes::Bytes;
use ebla_kernel::meta::{MetaVersion, Reign, Seen, State};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::history::{version, version_to_wire};
use ebla_proto::v1::{FollowMetadataRequest, FollowMetadataResponse};
use std::convert::Infallible;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Tells one server until it goes or is too slow.
///
/// # Errors
/// `METADATA_BEHIND` when the server has seen newer metadata, `WRONG_CLUSTER` when it belongs elsewhere.
pub(super) fn follow(
    shared: Shared,
    request: &FollowMetadataRequest,
) -> Result<Answers<FollowMetadataResponse>, ApiError> {
    // A server of an earlier release could not read the snapshot, and would lose the one that it has.
    if !shared.is_migrated() {
        return Err(ApiError::new(
            Reason::Unavailable,
            "this master has no current metadata yet: ask another one",
        ));
    }
    let has = {
        let state = shared.raft.view().state();
        check(&state, request)?;
        request.has.map(version).filter(|has| !lacks(&state, *has))
    };
    let (pieces, told) = mpsc::channel(JOURNAL_QUEUE_MAX);
    tokio::spawn(async move {
        let telling = Telling { shared: &shared, pieces: &pieces };
        tokio::select! {
            _ = telling.run(has) => {}
            () = pieces.closed() => {}
            () = stopped(shared.stopping.clone()) => {}
        }
    });
    Ok(Box::pin(ReceiverStream::new(told)))
}

fn check(state: &State, request: &FollowMetadataRequest) -> Result<(), ApiError> {
    if state.cluster_id().is_none_or(|ours| ours.to_string() != request.cluster_id) {
        let hint = "this master belongs to another cluster: it has no metadata of yours";
        return Err(ApiError::new(Reason::WrongCluster, hint));
    }
    if request.newest.is_some_and(|newest| lacks(state, version(newest))) {
        let hint = "this master does not have the newest metadata that the server has seen: ask another one";
        return Err(ApiError::new(Reason::MetadataBehind, hint));
    }
    Ok(())
}

fn lacks(state: &State, version: MetaVersion) -> bool {
    state.lacks(&Seen { newest: Some(version), ..Seen::default() })
}

/// One server that is told.
struct Telling<'a> {
    shared: &'a Shared,
    pieces: &'a mpsc::Sender<Result<FollowMetadataResponse, Status>>,
}

impl Telling<'_> {
    /// Ends when the server is gone, or so slow that it has to start again.
    async fn run(&self, has: Option<MetaVersion>) -> Option<Infallible> {
        let view = self.shared.raft.view();
        let mut applied = view.watch_applied();
        let known = has.filter(|has| view.has_journal_since(has.index));
        let mut is_whole = known.is_some();
        let mut told = match known {
            Some(has) => has.index,
            None => self.begin().await?,
        };
        loop {
            applied.mark_unchanged();
            let (data, present) = {
                let (data, state) = view.journal_since(told)?;
                (Bytes::from(data), latest(&state))
            };
            if present.index > told || !is_whole {
                let holds = Some(version_to_wire(present));
                self.send(FollowMetadataResponse { begins: false, data, holds }).await?;
                (told, is_whole) = (present.index, true);
            }
            applied.changed().await.ok()?;
        }
    }

    /// Sends what a journal begins with. Gives the index of its last command.
    async fn begin(&self) -> Option<u64> {
        let beginning = self.shared.raft.view().begin_journal().await?;
        let bytes = &beginning.bytes;
        for at in (0..bytes.len()).step_by(JOURNAL_PART_BYTES) {
            let data = bytes.slice(at..bytes.len().min(at + JOURNAL_PART_BYTES));
            self.send(FollowMetadataResponse { begins: at == 0, data, holds: None }).await?;
        }
        Some(beginning.index)
    }

    async fn send(&self, piece: FollowMetadataResponse) -> Option<()> {
        self.pieces.send(Ok(piece)).await.ok()
    }
}

/// How new the metadata is. Before the first reign that has a name, no other master can say whether it has
/// the same.
fn latest(state: &State) -> MetaVersion {
    state.latest().unwrap_or(MetaVersion { reign: Reign(0), index: state.applied() })
}
