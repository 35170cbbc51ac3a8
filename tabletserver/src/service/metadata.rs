//! `MetadataService`: the masters' metadata that this server keeps, the addresses of rebuilt masters, and
//! copies that masters with older metadata do not know.

use crate::control::damage;
use crate::control::master_link::{Journal, Masters, held_copies};
use crate::request::Node;
use crate::storage::identity::{DataDir, Registered};
use crate::storage::replica_records::ReplicaRecords;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::history::version_to_wire;
use ebla_proto::message::MESSAGE_BYTES;
use ebla_proto::v1::metadata_service_server::MetadataService;
use ebla_proto::v1::{self, BeginAnewAnswer};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex};
use tokio::fs::File;
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The service.
pub struct Metadata {
    /// The server behind it.
    pub node: Arc<Node>,
    /// Its data directory.
    pub dir: Arc<Mutex<DataDir>>,
    /// What that said at the start.
    pub registered: Option<Registered>,
    /// Its copies.
    pub replicas: Arc<ReplicaRecords>,
    /// Where it looks for masters.
    pub masters: Arc<Masters>,
    /// What it keeps.
    pub journal: Arc<Journal>,
    /// The path of its `--key-file`; empty for none.
    pub key_file: String,
}

type Pieces = mpsc::Sender<Result<v1::GetMetadataResponse, Status>>;

#[ebla_service::service]
impl MetadataService for Metadata {
    type GetMetadataStream = ReceiverStream<Result<v1::GetMetadataResponse, Status>>;

    async fn get_metadata(
        &self,
        request: Request<v1::GetMetadataRequest>,
    ) -> Result<Response<Self::GetMetadataStream>, Status> {
        let (pieces, told) = mpsc::channel(1);
        let first = v1::GetMetadataResponse { keeper: Some(self.keeper()), ..Default::default() };
        let (only_summary, journal) = (request.get_ref().only_summary, Arc::clone(&self.journal));
        self.node.spawn(async move {
            let is_heard = pieces.send(Ok(first)).await.is_ok();
            if is_heard
                && !only_summary
                && let Err(error) = send(journal.path(), &pieces).await
            {
                let hint = format!("cannot read {}: {error}", journal.path().display());
                // The caller may have gone.
                let _ = pieces.send(Err(ApiError::new(Reason::Internal, hint).into())).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(told)))
    }

    async fn set_masters(
        &self,
        request: Request<v1::SetMastersRequest>,
    ) -> Result<Response<v1::SetMastersResponse>, Status> {
        let request = request.into_inner();
        let ours = self.keeper().cluster_id;
        if request.cluster_id != ours {
            let hint = format!("this server belongs to cluster {ours:?}: its masters stay as they are");
            return Err(ApiError::new(Reason::WrongCluster, hint).into());
        }
        if request.masters.is_empty() {
            return Err(ApiError::new(Reason::BadRequest, "name at least one master").into());
        }
        self.masters.learn(&request.masters);
        Ok(Response::new(v1::SetMastersResponse {}))
    }

    async fn discard_copies(
        &self,
        request: Request<v1::DiscardCopiesRequest>,
    ) -> Result<Response<v1::DiscardCopiesResponse>, Status> {
        let dry_run = request.get_ref().dry_run;
        let copies = held_copies(&self.node, &self.replicas);
        let said = damage::discard(&self.node.transport, &self.masters, &self.dir, dry_run).await;
        let said = said.map_err(|error| ApiError::new(Reason::Internal, error.to_string()))?;
        let refusal = match said.answer() {
            BeginAnewAnswer::Yes => String::new(),
            BeginAnewAnswer::No | BeginAnewAnswer::NotYet | BeginAnewAnswer::Unspecified => said.reason,
        };
        let known: BTreeSet<u64> = said.known_replica_ids.into_iter().collect();
        let to_wire = |mut copy: v1::HeldCopy| {
            let known = known.contains(&copy.replica_id);
            if !known {
                // These masters may have given the number to another table.
                copy.table.clear();
            }
            v1::DiscardedCopy { known, copy: Some(copy) }
        };
        let copies = copies.into_iter().map(to_wire).collect();
        Ok(Response::new(v1::DiscardCopiesResponse { copies, refusal }))
    }
}

impl Metadata {
    fn keeper(&self) -> v1::MetadataKeeper {
        let own = self.node.peers.identity().map(|own| (own.cluster_id.clone(), own.run.server));
        let before = self.registered.as_ref().map(|before| (before.cluster_id.clone(), before.server_id));
        let (cluster_id, server_id) = own.or(before).unwrap_or_default();
        let gate = &self.node.access.gate;
        v1::MetadataKeeper {
            cluster_id,
            server_id: server_id.0,
            newest: self.replicas.newest().map(version_to_wire),
            without_masters_ms: self.node.routes.old_ms(),
            protection: (!gate.is_undecided()).then(|| self.node.transport.protection(gate.mode())),
            has_admin_secrets: self.node.access.has_admin_secrets(),
            key_file: self.key_file.clone(),
        }
    }
}

/// Sends a file as it is now, or nothing when it is missing. Entries that are written meanwhile may come,
/// too.
async fn send(path: &Path, pieces: &Pieces) -> io::Result<()> {
    let mut file = match File::open(path).await {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    let mut rest = file.metadata().await?.len();
    while rest > 0 {
        let mut data = Vec::new();
        let read = (&mut file).take(rest.min(MESSAGE_BYTES as u64 / 2)).read_to_end(&mut data).await?;
        rest -= read as u64;
        let piece = v1::GetMetadataResponse { keeper: None, data: data.into() };
        if read == 0 || pieces.send(Ok(piece)).await.is_err() {
            break;
        }
    }
    Ok(())
}
