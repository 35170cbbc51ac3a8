//! The gRPC server of a master: its services, health and reflection on one port.

use crate::access::Access;
use crate::controller::Events;
use crate::error::Error;
use crate::forming::Waiting;
use crate::limits::{
    ADMIN_MESSAGE_BYTES_MAX, CONTROL_MESSAGE_BYTES_MAX, MASTER_MESSAGE_BYTES_MAX, PORT_RETRY, UP_SILENCE,
};
use crate::service::access::Tokens;
use crate::service::admin::Admin;
use crate::service::definitions::Definitions;
use crate::service::holds::Holds;
use crate::service::meta_raft::MetaRaft;
use crate::service::quotas::Quotas;
use crate::service::route::Route;
use crate::service::sessions::ServerControl;
use crate::service::standby::Standbys;
use crate::service::upgrade::Upgrade;
use crate::service::workers::Workers;
use crate::service::{Shared, stopped};
use ebla_inspect::{Inspection, with_reflection};
use ebla_proto::access::{AuditLog, OPEN_REQUEST_BYTES_MAX, RightsCheck};
use ebla_proto::previous_release::Forwarding;
use ebla_proto::v1::access_service_server::AccessServiceServer;
use ebla_proto::v1::admin_service_server::AdminServiceServer;
use ebla_proto::v1::audit_service_server::AuditServiceServer;
use ebla_proto::v1::debug_service_server::DebugServiceServer;
use ebla_proto::v1::definition_service_server::DefinitionServiceServer;
use ebla_proto::v1::hold_service_server::HoldServiceServer;
use ebla_proto::v1::meta_raft_service_server::MetaRaftServiceServer;
use ebla_proto::v1::quota_service_server::QuotaServiceServer;
use ebla_proto::v1::rights_service_server::RightsServiceServer;
use ebla_proto::v1::route_service_server::RouteServiceServer;
use ebla_proto::v1::server_control_service_server::ServerControlServiceServer;
use ebla_proto::v1::standby_service_server::StandbyServiceServer;
use ebla_proto::v1::upgrade_service_server::UpgradeServiceServer;
use ebla_proto::v1::worker_service_server::WorkerServiceServer;
use ebla_tls::limits::EARLY_RESETS_MAX;
use ebla_tls::{Listener, Transport, enter};
use std::io::ErrorKind;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::transport::Server;

/// Takes a port. Its former holder may need up to `patience` to release it.
pub(crate) async fn listen(
    transport: &Transport,
    address: &str,
    patience: Duration,
) -> Result<Listener, Error> {
    let begun = Instant::now();
    loop {
        match transport.listen(address).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse && begun.elapsed() < patience => {
                tokio::time::sleep(PORT_RETRY).await;
            }
            taken => {
                return taken.map_err(|source| Error::Listen { address: address.to_owned(), source });
            }
        }
    }
}

/// Serves other masters while this one waits until a cluster takes it in.
pub(crate) async fn serve_waiting(
    waiting: Waiting,
    access: &Access,
    transport: &Transport,
    stop: watch::Receiver<bool>,
    listener: Listener,
) -> Result<(), Error> {
    let streams = listener.incoming().map_err(Error::io("watching its port"))?;
    let incoming = transport.welcome(enter(access.gate.lobby().clone(), streams));
    let (_, health_service) = tonic_health::server::health_reporter();
    Server::builder()
        .http2_max_pending_accept_reset_streams(Some(EARLY_RESETS_MAX))
        .layer(transport.guard())
        .layer(access.gate.layer())
        .add_service(health_service.max_decoding_message_size(OPEN_REQUEST_BYTES_MAX))
        .add_service(MetaRaftServiceServer::new(waiting))
        .serve_with_incoming_shutdown(incoming, stopped(stop))
        .await
        .map_err(Error::Serve)
}

/// Serves until the master stops.
pub(crate) async fn serve(
    shared: Shared,
    events: Events,
    directory_id: u64,
    joined: bool,
    listener: Listener,
) -> Result<(), Error> {
    let (stop, transport) = (stopped(shared.stopping.clone()), shared.transport.clone());
    let gate = shared.access.gate.clone();
    let streams = listener.incoming().map_err(Error::io("watching its port"))?;
    let incoming = transport.welcome(enter(gate.lobby().clone(), streams));
    let (health, health_service) = tonic_health::server::health_reporter();
    let admin = AdminServiceServer::new(Admin { shared: shared.clone(), events: events.clone() })
        .max_decoding_message_size(ADMIN_MESSAGE_BYTES_MAX);
    let definitions = DefinitionServiceServer::new(Definitions { shared: shared.clone() })
        .max_decoding_message_size(ADMIN_MESSAGE_BYTES_MAX);
    let holds = HoldServiceServer::new(Holds { shared: shared.clone() });
    let quotas = QuotaServiceServer::new(Quotas { shared: shared.clone() });
    let tokens = AccessServiceServer::new(Tokens { shared: shared.clone() });
    let upgrade = UpgradeServiceServer::new(Upgrade { shared: shared.clone() });
    let standby = StandbyServiceServer::new(Standbys { shared: shared.clone() });
    let audit = AuditServiceServer::new(AuditLog { audit: gate.audit().clone() });
    let route = RouteServiceServer::new(Route::new(shared.clone()));
    let control = ServerControl { shared: shared.clone(), events, sessions: AtomicU64::new(1) };
    let control =
        ServerControlServiceServer::new(control).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX);
    let meta_raft = MetaRaftServiceServer::new(MetaRaft { shared, directory_id, joined })
        .max_decoding_message_size(MASTER_MESSAGE_BYTES_MAX);
    health.set_serving::<AdminServiceServer<Admin>>().await;
    health.set_serving::<RouteServiceServer<Route>>().await;
    health.set_serving::<ServerControlServiceServer<ServerControl>>().await;
    health.set_serving::<MetaRaftServiceServer<MetaRaft>>().await;
    Server::builder()
        .http2_max_pending_accept_reset_streams(Some(EARLY_RESETS_MAX))
        .http2_keepalive_interval(Some(UP_SILENCE))
        .http2_keepalive_timeout(Some(UP_SILENCE))
        .layer(tower::layer::layer_fn(Forwarding))
        .layer(transport.guard())
        .layer(gate.layer())
        .add_routes(with_reflection(Routes::default()))
        .add_service(health_service.max_decoding_message_size(OPEN_REQUEST_BYTES_MAX))
        .add_service(admin)
        .add_service(definitions)
        .add_service(holds)
        .add_service(quotas)
        .add_service(tokens)
        .add_service(
            WorkerServiceServer::new(Workers::default()).max_decoding_message_size(OPEN_REQUEST_BYTES_MAX),
        )
        .add_service(RightsServiceServer::new(RightsCheck))
        .add_service(audit)
        .add_service(upgrade)
        .add_service(standby)
        .add_service(DebugServiceServer::new(Inspection))
        .add_service(route)
        .add_service(control)
        .add_service(meta_raft)
        .serve_with_incoming_shutdown(incoming, stop)
        .await
        .map_err(Error::Serve)
}
