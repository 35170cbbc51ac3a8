//! Masters that are added, replaced and removed while the group serves.

use crate::reason;
use crate::support::{FakeServer, Group, disk, eventually, free_addresses};
use ebla_kernel::meta::read_journal;
use ebla_master::{Config, Error, Master, rebuild};
use ebla_proto::access::Credential;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::meta_raft_service_client::MetaRaftServiceClient;
use ebla_proto::v1::server_control_service_client::ServerControlServiceClient;
use ebla_tiers::DEADLINE;
use std::collections::BTreeMap;

async fn refused(config: Config) -> Error {
    match Master::start(config).await {
        Ok(_) => panic!("it started"),
        Err(error) => error,
    }
}

async fn is_paused(group: &Group) -> bool {
    let request = v1::GetBalancerRequest::default();
    group.leader_admin().await.get_balancer(request).await.unwrap().into_inner().paused
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn one_master_grows_to_three_and_each_can_go() {
    let mut group = Group::new(1);
    // New masters get a snapshot that is older than they are, and must get another one.
    group.snapshot_entries = 3;
    group.start_all().await;
    let pause = v1::PauseBalancerRequest { paused: true };
    group.leader_admin().await.pause_balancer(pause).await.unwrap();
    assert_eq!((group.join(0).await, group.join(0).await), (2, 3));
    group.settled(&[1, 2, 3]).await;

    // Master 3 loses its disk. Under its id it is refused, and another one takes its place.
    group.kill(3);
    let empty = tempfile::tempdir().unwrap();
    let wiped = Config { data_dir: empty.path().to_owned(), ..group.config(3) };
    let why = refused(wiped).await.to_string();
    assert!(why.contains("never reused") && why.contains("ebla masters replace 3"), "{why}");
    assert_eq!(group.join(3).await, 4);
    group.settled(&[1, 2, 4]).await;
    group.peers.remove(&3);

    // The leading master goes: it lets another one lead, and ends.
    let leader = group.leader().await;
    let remove = v1::RemoveMasterRequest { id: leader };
    group.leader_admin().await.remove_master(remove).await.unwrap();
    let gone = group.masters.remove(&leader).unwrap();
    group.peers.remove(&leader);
    let left: Vec<u64> = group.peers.keys().copied().collect();
    group.settled(&left).await;
    let ended = tokio::time::timeout(DEADLINE, gone.failed()).await.unwrap();
    assert!(ended.to_string().contains("was removed"), "{ended}");
    drop(gone);

    // Who votes survives a restart, and so does everything else.
    group.stop_all().await;
    group.start_all().await;
    group.settled(&left).await;
    assert!(is_paused(&group).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_first_master_that_lost_its_disk_founds_no_second_cluster() {
    let mut group = Group::started(1).await;
    let first = group.config(1);
    assert_eq!((group.join(0).await, group.join(0).await), (2, 3));
    group.settled(&[1, 2, 3]).await;
    group.kill(1);
    // It begins with the flags of its first start, which name no other master.
    let empty = tempfile::tempdir().unwrap();
    let wiped = Config { data_dir: empty.path().to_owned(), ..first };
    let wiped = eventually("the start", async || Master::start(wiped.clone()).await.ok()).await;
    let ended = tokio::time::timeout(DEADLINE, wiped.failed()).await.unwrap().to_string();
    assert!(ended.contains("never reused") && ended.contains("ebla masters replace 1"), "{ended}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_founding_master_takes_no_message_of_another_cluster() {
    let group = Group::new(1);
    let master = Master::start(group.config(1)).await.unwrap();
    // A heartbeat from master 2 to master 1.
    let (message, cluster_id) = (vec![0x08, 8, 0x10, 1, 0x18, 2].into(), "other".to_owned());
    let request = v1::SendRequest { message, cluster_id, receiver_committed: 1_000, ..Default::default() };
    let mut peer = MetaRaftServiceClient::new(group.line(1, &Credential::default()).await);
    eventually("leadership", async || {
        let sent = peer.send(tokio_stream::once(request.clone())).await;
        assert_eq!(reason(sent), Reason::WrongCluster);
        master.is_leader().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_would_harm_the_group_is_refused() {
    let group = Group::started(1).await;
    let mut admin = group.leader_admin().await;
    let last = admin.remove_master(v1::RemoveMasterRequest { id: 1 }).await;
    assert_eq!(reason(last), Reason::TooFewServers);
    let unknown = admin.remove_master(v1::RemoveMasterRequest { id: 9 }).await;
    assert_eq!(reason(unknown), Reason::ServerNotFound);
    for address in [free_addresses(1).remove(0), group.peers[&1].clone(), "h".to_owned()] {
        let request = v1::AddMasterRequest { address, instead_of_id: 0 };
        assert_eq!(reason(admin.add_master(request).await), Reason::BadRequest);
    }

    // A member of one cluster does not join another one.
    let mut other = Group::started(1).await;
    other.stop_all().await;
    let data_dir = other.config(1).data_dir;
    let listen = free_addresses(1).remove(0);
    let stray = Config::joining(vec![group.peers[&1].clone()], listen, data_dir);
    let why = refused(stray).await.to_string();
    assert!(why.contains("belongs to master 1 of cluster") && why.contains("--join"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_master_that_moved_is_found_again_and_others_hear_of_it() {
    let mut group = Group::started(3).await;
    let moved = group.peers.keys().copied().find(|id| !group.masters[id].is_leader()).unwrap();
    group.masters.remove(&moved).unwrap().stop().await.unwrap();
    let address = free_addresses(1).remove(0);
    group.peers.insert(moved, address.clone());
    group.start(moved).await;
    eventually("the new address", async || {
        let masters = group.status(group.leader().await).await.ok()?.masters;
        masters.iter().any(|master| master.id == moved && master.address == address).then_some(())
    })
    .await;
}

/// The file with metadata that a tablet server would keep.
async fn kept(group: &Group, cluster_id: String) -> Vec<u8> {
    let line = group.line(group.leader().await, &Credential::default()).await;
    let request = v1::FollowMetadataRequest { cluster_id, newest: None, has: None };
    let mut pieces =
        ServerControlServiceClient::new(line).follow_metadata(request).await.unwrap().into_inner();
    let mut file = Vec::new();
    loop {
        let piece = pieces.message().await.unwrap().unwrap();
        assert_eq!(piece.begins, file.is_empty());
        file.extend_from_slice(&piece.data);
        if piece.holds.is_some() {
            return file;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn after_the_loss_of_all_a_new_master_continues_with_what_a_server_kept() {
    let mut group = Group::started(3).await;
    let server = FakeServer::new(&group.peers, 1);
    let id = server.registered().await;
    eventually("a server that is up", async || group.create_table("orders", vec![]).await.ok()).await;
    let before = group.tablets("orders").await.remove(0);
    let memory = server.remembered();
    let file = kept(&group, memory.cluster_id.clone()).await;
    group.masters.clear();
    drop(server);

    let address = free_addresses(1).remove(0);
    let data_dir = group.config(4).data_dir;
    assert_eq!(rebuild(read_journal(&file).unwrap(), &address, &data_dir).unwrap(), 4);
    let again = rebuild(read_journal(&file).unwrap(), &address, &data_dir).unwrap_err().to_string();
    assert!(again.contains("empty --data-dir"), "{again}");
    group.peers = BTreeMap::from([(4, address)]);
    group.start(4).await;
    group.settled(&[4]).await;
    // The server has seen nothing that is missing, and leads again.
    let server = FakeServer::start(&group.peers, disk(1, 1), memory);
    let after = eventually("the election", async || {
        group.tablets("orders").await.into_iter().find(|tablet| tablet.leader_server_id == id)
    })
    .await;
    assert!(after.id == before.id && after.epoch > before.epoch + 1, "{before:?} {after:?}");
    drop(server);
}
