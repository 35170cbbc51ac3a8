//! The gRPC server of a tablet server: all services behind one gate.

use super::change::Changes;
use super::connections;
use super::edit::Edit;
use super::fragment::Fragments;
use super::reader::Readers;
use super::requests::Admitted;
use super::subscription::Subscriptions;
use super::transaction::Transaction;
use super::usage::Usage;
use super::{
    Digest, HeatReport, Kv, Lost, Metadata, Room, RoomPeer, Route, Series, Split, Topics, Verify, Watch,
};
use crate::control::bootstrap::Source;
use crate::copies::backup::Backups;
use crate::copies::replication::Replication;
use crate::copies::scrub::Scrub;
use crate::features::leases::ClientLeases;
use crate::features::logs::Groups;
use crate::features::rooms::Rooms;
use crate::features::transactions::Transactions;
use crate::features::watch::Watches;
use crate::host::front_door::Unclaimed;
use crate::host::tickets::Tickets;
use crate::limits;
use crate::request::Node;
use crate::storage::ledger::Ledger;
use ebla_inspect::{Inspection, with_reflection};
use ebla_proto::access::{AuditLog, Caller, OPEN_REQUEST_BYTES_MAX, RightsCheck};
use ebla_proto::v1::audit_service_server::AuditServiceServer;
use ebla_proto::v1::backup_service_server::BackupServiceServer;
use ebla_proto::v1::bootstrap_service_server::BootstrapServiceServer;
use ebla_proto::v1::change_service_server::ChangeServiceServer;
use ebla_proto::v1::debug_service_server::DebugServiceServer;
use ebla_proto::v1::digest_service_server::DigestServiceServer;
use ebla_proto::v1::fragment_service_server::FragmentServiceServer;
use ebla_proto::v1::heat_service_server::HeatServiceServer;
use ebla_proto::v1::kv_service_server::KvServiceServer;
use ebla_proto::v1::lease_service_server::LeaseServiceServer;
use ebla_proto::v1::log_service_server::LogServiceServer;
use ebla_proto::v1::lost_service_server::LostServiceServer;
use ebla_proto::v1::metadata_service_server::MetadataServiceServer;
use ebla_proto::v1::reader_service_server::ReaderServiceServer;
use ebla_proto::v1::replication_service_server::ReplicationServiceServer;
use ebla_proto::v1::rights_service_server::RightsServiceServer;
use ebla_proto::v1::room_peer_service_server::RoomPeerServiceServer;
use ebla_proto::v1::room_service_server::RoomServiceServer;
use ebla_proto::v1::route_service_server::RouteServiceServer;
use ebla_proto::v1::series_service_server::SeriesServiceServer;
use ebla_proto::v1::split_service_server::SplitServiceServer;
use ebla_proto::v1::subscription_service_server::SubscriptionServiceServer;
use ebla_proto::v1::transaction_service_server::TransactionServiceServer;
use ebla_proto::v1::usage_service_server::UsageServiceServer;
use ebla_proto::v1::verify_service_server::VerifyServiceServer;
use ebla_proto::v1::wait_service_server::WaitServiceServer;
use ebla_proto::v1::watch_service_server::WatchServiceServer;
use std::sync::Arc;
use tokio::sync::watch;
use tower::Layer as _;

/// The parts that the services need.
pub struct Services {
    /// The masters' metadata as this server keeps it.
    pub metadata: Metadata,
    /// Pub/sub.
    pub rooms: Arc<Rooms>,
    /// The server.
    pub node: Arc<Node>,
    /// For those who open a line.
    pub tickets: Arc<Tickets<Caller>>,
    /// Watches of rows.
    pub watches: Arc<Watches>,
    /// The leases of clients.
    pub leases: ClientLeases,
    /// Consumer groups.
    pub groups: Arc<Groups>,
    /// What failovers took.
    pub ledger: Arc<Ledger>,
    /// Comparisons of copies.
    pub scrub: Arc<Scrub>,
    /// Entries for copies here.
    pub replication: Replication,
    /// Copies that are built elsewhere.
    pub source: Source,
    /// Exports and imports.
    pub backups: Backups,
}

impl Services {
    /// Serves connections until the server ends.
    pub async fn serve(self, incoming: Unclaimed, mut ended: watch::Receiver<bool>) {
        let Self {
            metadata,
            rooms,
            node,
            tickets,
            watches,
            leases,
            groups,
            ledger,
            scrub,
            replication,
            source,
            backups,
        } = self;
        let (transport, budgets) = (node.transport.clone(), (node.extensions.get(), node.extensions.get()));
        let (health, health_service) = tonic_health::server::health_reporter();
        health.set_serving::<KvServiceServer<Kv>>().await;
        health.set_serving::<RouteServiceServer<Route>>().await;
        health.set_serving::<WatchServiceServer<Watch>>().await;
        health.set_serving::<RoomServiceServer<Room>>().await;
        let kv = KvServiceServer::new(Kv { node: Arc::clone(&node), tickets })
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX);
        let wait = WaitServiceServer::new(Edit { node: Arc::clone(&node) });
        let transaction = TransactionServiceServer::new(Transaction { node: Arc::clone(&node) })
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX);
        let transaction_peer = Transactions::of(&node).peer_service();
        let changes =
            ChangeServiceServer::new(Changes { node: Arc::clone(&node), watches: Arc::clone(&watches) })
                .max_decoding_message_size(limits::MESSAGE_BYTES_MAX);
        let subscriptions = Subscriptions {
            room: Arc::new(Room { rooms: Arc::clone(&rooms) }),
            watch: Arc::new(Watch { node: Arc::clone(&node), watches }),
            ended: ended.clone(),
        };
        let watch = WatchServiceServer::from_arc(Arc::clone(&subscriptions.watch))
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX);
        let log = LogServiceServer::new(Topics { groups })
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX);
        let fragments = FragmentServiceServer::new(Fragments::new(Arc::clone(&node)));
        let readers = ReaderServiceServer::new(Readers::new(Arc::clone(&node), ended.clone()));
        let heat = HeatServiceServer::new(HeatReport { node: Arc::clone(&node) });
        let lost = LostServiceServer::new(Lost { node: Arc::clone(&node), ledger });
        let replication = ReplicationServiceServer::new(replication)
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX);
        let source = BootstrapServiceServer::new(source)
            .max_encoding_message_size(limits::BOOTSTRAP_MESSAGE_BYTES_MAX);
        let backups = BackupServiceServer::new(backups)
            .max_decoding_message_size(crate::copies::backup::limits::MESSAGE_BYTES_MAX);
        let digest = DigestServiceServer::new(Digest { scrub: Arc::clone(&scrub) });
        let verify = VerifyServiceServer::new(Verify::new(scrub));
        let split = SplitServiceServer::new(Split { node: Arc::clone(&node) });
        let series = SeriesServiceServer::new(Series { node: Arc::clone(&node) })
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX);
        let room = RoomServiceServer::from_arc(Arc::clone(&subscriptions.room))
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX);
        let room_peer = RoomPeerServiceServer::new(RoomPeer { rooms })
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX);
        let gate = node.access.gate.clone();
        let audit = AuditServiceServer::new(AuditLog { audit: gate.audit().clone() });
        let route = RouteServiceServer::new(Route::new(Arc::clone(&node)));
        let usage = UsageServiceServer::new(Usage { node: Arc::clone(&node) });
        let others = with_reflection(super::edit::handed_services(node))
            .add_service(wait)
            .add_service(transaction)
            .add_service(transaction_peer)
            .add_service(LeaseServiceServer::new(leases))
            .add_service(usage)
            .add_service(changes)
            .add_service(fragments)
            .add_service(readers)
            .add_service(route)
            .add_service(watch)
            .add_service(log)
            .add_service(lost)
            .add_service(MetadataServiceServer::new(metadata))
            .add_service(heat)
            .add_service(split)
            .add_service(series)
            .add_service(verify)
            .add_service(room)
            .add_service(room_peer)
            .add_service(
                SubscriptionServiceServer::new(subscriptions)
                    .max_decoding_message_size(limits::MESSAGE_BYTES_MAX),
            )
            .add_service(replication)
            .add_service(source)
            .add_service(backups)
            .add_service(digest)
            .add_service(RightsServiceServer::new(RightsCheck))
            .add_service(audit)
            .add_service(DebugServiceServer::new(Inspection))
            .add_service(health_service.max_decoding_message_size(OPEN_REQUEST_BYTES_MAX))
            .prepare();
        let (guard, gate) = (transport.guard(), gate.layer());
        let (kv, others) = (guard.layer(gate.layer(Admitted(kv))), guard.layer(gate.layer(Admitted(others))));
        let ended = async move { ended.wait_for(|ended| *ended).await.is_ok() };
        connections::serve(transport.welcome(incoming.into_stream()), (kv, others), budgets, ended).await;
    }
}
