//! Between masters: Raft messages, and the question whether one may take part.

use super::{Shared, stopped};
use crate::raft::node::Input;
use crate::raft::transport::decode;
use ebla_kernel::meta::{ClusterId, ClusterVersion, MasterStanding, State};
use ebla_proto::access::Mode;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::meta_raft_service_server::MetaRaftService;
use ebla_proto::v1::{HelloRequest, HelloResponse, SendRequest, SendResponse};
use tonic::{Request, Response, Status, Streaming};

/// The service.
pub(crate) struct MetaRaft {
    pub shared: Shared,
    /// Random number of this master's data directory.
    pub directory_id: u64,
    /// Whether this master had taken part in the group before it was started.
    pub joined: bool,
}

impl MetaRaft {
    fn take(&self, request: &SendRequest) -> Result<(), ApiError> {
        let message = decode(&request.message)
            .ok_or_else(|| ApiError::new(Reason::BadRequest, "not a message of the metadata group"))?;
        let (ours, is_removed) = {
            let state = self.shared.raft.view().state();
            (state.cluster_id().map(|id| id.to_string()), state.has_removed_master(message.from))
        };
        // A master that joined knows its cluster before it has any metadata.
        let ours = ours.or_else(|| Some(self.shared.cluster_id.clone()).filter(|id| !id.is_empty()));
        let is_foreign = !request.cluster_id.is_empty() && ours.as_ref() != Some(&request.cluster_id);
        if is_foreign && message.to == self.shared.id && !request.address.is_empty() {
            self.shared.claims.send_replace(request.address.clone());
        }
        // A master that founds a cluster alone is the first to know it, so no other one can be a part of that yet.
        let founds_alone = !self.joined && self.shared.roster.founders.len() == 1;
        if is_foreign && (ours.is_some() || founds_alone) {
            let ours = ours.map_or_else(|| "a new cluster".to_owned(), |id| format!("cluster {id}"));
            let hint = format!(
                "a master of cluster {} sent a message to a master of {ours}: check its --peers",
                request.cluster_id
            );
            return Err(ApiError::new(Reason::WrongCluster, hint));
        }
        if is_removed {
            let hint = format!("master {} was removed from the cluster: stop it", message.from);
            return Err(ApiError::new(Reason::Superseded, hint));
        }
        // The cluster may have accepted new masters while this one was offline.
        let is_known =
            !request.cluster_id.is_empty() || self.shared.roster.address_of(message.from).is_some();
        if message.to != self.shared.id || !is_known {
            let hint = format!(
                "a message from master {} to {} reached master {}: check --peers on both",
                message.from, message.to, self.shared.id
            );
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        if !request.address.is_empty() {
            self.shared.roster.hear(message.from, &request.address);
            self.shared.outbox.meet(message.from, &request.address);
        }
        if request.protection.is_some_and(|protection| protection.requires_tokens) {
            self.shared.access.follow_peer();
        }
        self.shared.protection.note(message.from, request.protection.unwrap_or_default());
        self.shared.versions.note_master(message.from, ClusterVersion::said(request.cluster_version));
        self.shared.outbox.hear_committed(message.from, request.committed);
        // Only a later run has less than what an earlier one said.
        let entry = request.receiver_committed;
        if entry > self.shared.raft.view().committed() && self.shared.raft.send(Input::Had { entry }).is_err()
        {
            return Ok(());
        }
        // A full inbox drops: Raft sends again.
        let _ = self.shared.raft.send(Input::Message(Box::new(message)));
        Ok(())
    }

    /// The answer to another master. While this one does not know whether the cluster is formed, it gives
    /// none: a wrong "not formed" would let a wiped master vote twice.
    fn greet(&self, request: &HelloRequest) -> Result<HelloResponse, ApiError> {
        let state = self.shared.raft.view().state();
        let formed = state.cluster_id();
        if formed.is_none() && (self.joined || self.shared.role().term > 0) {
            let hint = "this master does not know yet whether the cluster is formed: try again";
            return Err(ApiError::new(Reason::Unavailable, hint));
        }
        let given_id = state.master_group().and_then(|group| group.id_of(request.directory_id));
        Ok(HelloResponse {
            id: self.shared.id,
            cluster_id: formed.map(|id| id.to_string()).unwrap_or_default(),
            directory_id: self.directory_id,
            refusal: formed.and_then(|cluster| refusal(&state, cluster, request)).unwrap_or_default(),
            cluster_version: ClusterVersion::NEWEST.0,
            requires_tokens: self.shared.access.gate.mode() == Mode::Required,
            given_id: given_id.unwrap_or(0),
            masters: self.shared.masters(),
            founders: state.masters().iter().map(|(id, directory)| (*id, *directory)).collect(),
        })
    }
}

/// Why a master may not take part; none when it may, or waits until a cluster takes it in.
fn refusal(state: &State, cluster: ClusterId, asker: &HelloRequest) -> Option<String> {
    let id = asker.id;
    if id == 0 {
        return None;
    }
    match state.master_standing(id, asker.directory_id) {
        MasterStanding::Member => None,
        MasterStanding::OtherDirectory => Some(format!(
            "master {id} of cluster {cluster} had another data directory: its id is never reused with an \
             empty one; bring the directory back, or start this master with an empty --data-dir and --join, \
             and run `ebla masters replace {id} --with HOST:PORT`"
        )),
        MasterStanding::Removed => Some(format!(
            "master {id} was removed from cluster {cluster}: stop it, or start it with an empty --data-dir \
             and --join and run `ebla masters add`"
        )),
        // The cluster may have accepted it, and this master may not know so yet.
        MasterStanding::Unknown if asker.is_member => None,
        MasterStanding::Unknown => Some(format!(
            "cluster {cluster} has no master {id}: start this one with an empty --data-dir and --join, and run \
             `ebla masters add`"
        )),
    }
}

#[ebla_service::service]
impl MetaRaftService for MetaRaft {
    async fn send(&self, request: Request<Streaming<SendRequest>>) -> Result<Response<SendResponse>, Status> {
        let mut requests = request.into_inner();
        let mut stop = std::pin::pin!(stopped(self.shared.stopping.clone()));
        loop {
            let next = tokio::select! {
                () = &mut stop => return Ok(Response::new(SendResponse {})),
                next = requests.message() => next?,
            };
            match next {
                Some(request) => self.take(&request)?,
                None => return Ok(Response::new(SendResponse {})),
            }
        }
    }

    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloResponse>, Status> {
        Ok(Response::new(self.greet(request.get_ref())?))
    }
}
