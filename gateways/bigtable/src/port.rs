//! The two services behind the port.

use crate::admin::Admin;
use crate::caller::Cluster;
use crate::data::Data;
use crate::limits::REQUEST_BYTES_MAX;
use crate::wire::admin::bigtable_table_admin_server::BigtableTableAdminServer;
use crate::wire::data::bigtable_server::BigtableServer;
use ebla_gateway::{GrpcPort, Port};
use std::sync::Arc;
use tonic::Status;
use tonic::service::Routes;

/// Serves the API until the port is stopped.
#[must_use]
pub fn start(port: GrpcPort, cluster: Cluster) -> Port {
    let cluster = Arc::new(cluster);
    let data =
        BigtableServer::new(Data::new(Arc::clone(&cluster))).max_decoding_message_size(REQUEST_BYTES_MAX);
    port.serve(
        "bigtable",
        Routes::new(data).add_service(BigtableTableAdminServer::new(Admin(cluster))),
        unserved,
    )
}

/// The refusal of a call for which Ebla has something else. All other unknown calls are `UNIMPLEMENTED`, too.
fn unserved(path: &str) -> Option<Status> {
    let hint = if ["Backup", "Snapshot", "RestoreTable"].iter().any(|word| path.contains(word)) {
        "Ebla does not serve Bigtable's backups: use `ebla backup`"
    } else if path.contains("ChangeStream") {
        "Ebla does not serve Bigtable's change streams: use `ebla watch`"
    } else if path.contains("InstanceAdmin") {
        "Ebla has no instance admin API: instances need no creation, so create tables in any instance"
    } else if path.contains("Iam") {
        "Ebla does not serve IAM: give rights with `ebla token create`"
    } else if path.ends_with("Query") {
        "Ebla does not serve Bigtable's SQL: use ReadRows with a filter"
    } else if path.contains("AuthorizedView") {
        "Ebla does not serve authorized views: use `ebla token create` with rights to a prefix"
    } else {
        return None;
    };
    Some(Status::unimplemented(hint))
}
