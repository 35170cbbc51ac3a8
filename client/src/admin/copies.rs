//! The copies of a tablet, as tablet servers describe them while no master answers, for example in a place
//! that is cut off.

use crate::client::Client;
use crate::error::Error;
use crate::limits::ROUTE_FETCH_TIMEOUT;
use crate::routes::route_client;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use futures::future::join_all;
use std::collections::BTreeSet;

impl Client {
    /// A tablet as the servers that answer and have a copy know it. Its state is unknown: ask the masters
    /// first.
    ///
    /// # Errors
    /// `TABLET_NOT_FOUND` when no server that answers has a copy of it.
    pub async fn tablet_at_copies(&self, id: u64) -> Result<v1::TabletSummary, Error> {
        let (mut asked, mut addresses) = (BTreeSet::new(), self.router().sources());
        let mut found: Option<v1::TabletSummary> = None;
        while !addresses.is_empty() {
            asked.extend(addresses.iter().cloned());
            let answers = join_all(addresses.iter().map(|address| self.ask_for_copy(address, id))).await;
            addresses = Vec::new();
            for answer in answers.into_iter().flatten() {
                let map = answer.routes.unwrap_or_default();
                addresses.extend(holders(&map, id).filter(|address| !asked.contains(address)));
                if let Some(copy) = answer.copy {
                    add(found.get_or_insert_with(|| summary(map, id)), copy);
                }
            }
            addresses.sort();
            addresses.dedup();
        }
        found.ok_or_else(|| {
            let hint =
                format!("no tablet server that answers has a copy of tablet {id}: see `ebla tablet list`");
            Error::new(Reason::TabletNotFound, hint)
        })
    }

    /// The answer of one server; none if it does not answer.
    async fn ask_for_copy(&self, address: &str, id: u64) -> Option<v1::GetRoutesResponse> {
        let mut routes = route_client(self.channels(), address).ok()?;
        let request =
            v1::GetRoutesRequest { paged: true, reads_old_ms: true, tablet_id: id, ..Default::default() };
        let answer = tokio::time::timeout(ROUTE_FETCH_TIMEOUT, routes.get_routes(request)).await;
        Some(answer.ok()?.ok()?.into_inner())
    }
}

/// Addresses of the servers with a copy of a tablet.
fn holders(map: &v1::RouteMap, id: u64) -> impl Iterator<Item = String> {
    let copies = map.tablets.iter().filter(move |tablet| tablet.id == id).flat_map(|tablet| &tablet.replicas);
    let servers: BTreeSet<u64> = copies.map(|copy| copy.server_id).collect();
    map.servers.iter().filter(move |server| servers.contains(&server.id)).map(|server| server.address.clone())
}

/// What the map of a server says of a tablet.
fn summary(map: v1::RouteMap, id: u64) -> v1::TabletSummary {
    let tablet = map.tablets.into_iter().find(|tablet| tablet.id == id).unwrap_or_default();
    let table = map.tables.into_iter().find(|table| table.id == tablet.table_id);
    let table = table.map(|table| table.name).unwrap_or_default();
    v1::TabletSummary { tablet: Some(tablet), table, ..v1::TabletSummary::default() }
}

/// Adds what a server says of its copy. The largest copy tells the size.
fn add(summary: &mut v1::TabletSummary, copy: v1::CopyHere) {
    summary.rows_estimate = summary.rows_estimate.max(copy.rows_estimate);
    summary.bytes = summary.bytes.max(copy.bytes);
    if copy.unfolded_writes > 0 {
        summary.unfolded.push(v1::UnfoldedWrites {
            server_id: copy.server_id,
            writes: copy.unfolded_writes,
            since_ms: copy.unfolded_since_ms,
            silent_since_ms: 0,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_that_have_writes_of_their_own_are_named() {
        let replica = |server_id| v1::Replica { server_id, ..v1::Replica::default() };
        let server = |id| v1::Server { id, address: format!("h:{id}"), ..v1::Server::default() };
        let tablet = v1::Tablet { id: 7, replicas: vec![replica(1), replica(3)], ..v1::Tablet::default() };
        let map = v1::RouteMap {
            tablets: vec![tablet],
            servers: (1..=3).map(server).collect(),
            ..v1::RouteMap::default()
        };
        assert_eq!(holders(&map, 7).collect::<Vec<_>>(), ["h:1", "h:3"]);
        let mut said = summary(map, 7);
        let copy =
            |server_id, writes| v1::CopyHere { server_id, unfolded_writes: writes, ..Default::default() };
        [copy(1, 0), copy(3, 5)].into_iter().for_each(|copy| add(&mut said, copy));
        let named: Vec<_> = said.unfolded.iter().map(|copy| (copy.server_id, copy.writes)).collect();
        assert_eq!(named, [(3, 5)]);
    }
}
