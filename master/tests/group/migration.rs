//! Masters on metadata below the oldest cluster version, alone and beside members of an earlier release.

use crate::support::{FakeServer, Group, Memory, disk, eventually};
use ebla_kernel::meta::{ClusterId, ClusterVersion, Command, RegisterServer, State, apply};
use ebla_proto::v1::meta_raft_service_client::MetaRaftServiceClient;
use ebla_proto::v1::meta_raft_service_server::{MetaRaftService, MetaRaftServiceServer};
use ebla_proto::v1::{HelloRequest, HelloResponse, SendRequest, SendResponse};
use ebla_tiers::DEADLINE;
use protobuf::Message as _;
use raft::eraftpb::{Entry, Message, MessageType};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

const CLUSTER: ClusterId = ClusterId(7);

/// The log of a cluster of version 4 with one tablet server.
fn old_log() -> Vec<Command> {
    vec![
        Command::Finalize { version: ClusterVersion::FOURTH },
        Command::InitCluster { cluster_id: CLUSTER, masters: Default::default() },
        Command::RegisterServer(RegisterServer::first(1, "h:1")),
    ]
}

/// The directory of that cluster's only master.
fn old_group() -> Group {
    let (group, mut state) = (Group::new(1), State::default());
    for (index, command) in (1..).zip(old_log()) {
        let _ = apply(&mut state, index, command);
    }
    assert_eq!(ebla_master::rebuild(state, &group.peers[&1], &group.config(1).data_dir).unwrap(), 1);
    group
}

fn server(group: &Group, knows: Option<u32>) -> FakeServer {
    let memory = Memory { cluster_id: CLUSTER.to_string(), server_id: 1, knows, ..Memory::default() };
    FakeServer::start(&group.peers, disk(1, 2), memory)
}

/// Waits until master 1 has failed, and checks that it names the member and the step.
async fn expect_refusal(group: &mut Group, member: &str) {
    let message = timeout(DEADLINE, group.masters[&1].failed()).await.unwrap().to_string();
    assert!(message.contains(member) && message.contains(ClusterVersion::TOO_OLD), "{message}");
    assert!(!group.masters[&1].is_ready());
    group.kill(1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_migrates_only_when_no_server_of_an_earlier_release_runs() {
    let mut group = old_group();
    // The second refusal shows that the first start has not migrated.
    for knows in [4, 5] {
        let old = server(&group, Some(knows));
        group.start(1).await;
        expect_refusal(&mut group, "tablet server 1").await;
        assert_eq!(old.remembered().incarnation, 0, "the old server was registered");
    }
    let new = server(&group, None);
    group.start(1).await;
    eventually("the registration", async || (new.remembered().incarnation > 0).then_some(())).await;
    assert_eq!(group.status(1).await.unwrap().cluster_version, ClusterVersion::OLDEST.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_migrates_without_a_server_that_is_down_and_refuses_its_old_release_later() {
    let mut group = old_group();
    group.start_all().await;
    assert_eq!(group.status(1).await.unwrap().cluster_version, ClusterVersion::OLDEST.0);
    let old = server(&group, Some(4));
    let refusal = eventually("the refusal", async || old.remembered().ended).await;
    assert!(refusal.message().contains("start it with the release of the masters"), "{refusal}");
    assert!(group.masters[&1].is_ready());
}

/// A master of release 0.5.0, as far as it helps to form a group.
struct OldMaster(u64);

#[tonic::async_trait]
impl MetaRaftService for OldMaster {
    async fn send(&self, _: Request<Streaming<SendRequest>>) -> Result<Response<SendResponse>, Status> {
        Ok(Response::new(SendResponse {}))
    }

    async fn hello(&self, _: Request<HelloRequest>) -> Result<Response<HelloResponse>, Status> {
        let (id, cluster_version) = (self.0, 5);
        Ok(Response::new(HelloResponse { id, directory_id: id, cluster_version, ..HelloResponse::default() }))
    }
}

/// Master 1, beside two of release 0.5.0.
async fn mixed_group() -> Group {
    let mut group = Group::new(3);
    for id in [2, 3] {
        let incoming = TcpIncoming::from(TcpListener::bind(&group.peers[&id]).await.unwrap());
        let server = Server::builder().add_service(MetaRaftServiceServer::new(OldMaster(id)));
        tokio::spawn(server.serve_with_incoming(incoming));
    }
    group.start(1).await;
    group
}

/// Master 2 leads and sends its log after entry `index` again and again. It reports that it has committed so many entries.
fn lead(group: &Group, (log, index): (&[Command], u64), committed: u64) -> tokio::task::JoinHandle<()> {
    let entry = |(index, command): (u64, &Command)| Entry {
        index,
        term: 9,
        data: command.encode(),
        ..Entry::default()
    };
    let (msg_type, entries) =
        (MessageType::MsgAppend as i32, (1..).zip(log).filter(|(at, _)| *at > index).map(entry).collect());
    let (commit, log_term) = (log.len() as u64, if index == 0 { 0 } else { 9 });
    let message =
        Message { msg_type, from: 2, to: 1, term: 9, index, log_term, entries, commit, ..Message::default() };
    let message = message.write_to_bytes().unwrap().into();
    let request = SendRequest { message, cluster_version: 5, committed, ..SendRequest::default() };
    let url = format!("http://{}", group.peers[&1]);
    tokio::spawn(async move {
        let mut master = MetaRaftServiceClient::connect(url).await.unwrap();
        while master.send(tokio_stream::once(request.clone())).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_ends_beside_older_ones_that_have_not_finalized() {
    let mut group = mixed_group().await;
    let leading = lead(&group, (&old_log(), 0), 3);
    expect_refusal(&mut group, "master 2").await;
    leading.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_has_missed_the_finalization_catches_up() {
    let (group, mut log) = (mixed_group().await, old_log());
    let leading = lead(&group, (&log, 0), 4);
    assert!(timeout(Duration::from_millis(500), group.masters[&1].failed()).await.is_err());
    assert!(!group.masters[&1].is_ready());
    leading.abort();
    log.push(Command::Finalize { version: ClusterVersion::OLDEST });
    let leading = lead(&group, (&log, 3), 4);
    eventually("the step", async || group.masters[&1].is_ready().then_some(())).await;
    assert!(timeout(Duration::from_millis(100), group.masters[&1].failed()).await.is_err());
    leading.abort();
}
