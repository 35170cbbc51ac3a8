//! Upgrades, as operators ask for them: whether a process may stop now, and the step to the newest version of
//! the cluster.

use crate::admin::Admin;
use crate::error::Error;
use crate::retries::Kind;
use crate::routes::no_tables;
use ebla_kernel::meta::{is_system_name, retired_of};
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::route_service_client::RouteServiceClient;
use ebla_proto::v1::upgrade_service_client::UpgradeServiceClient;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// What would be unavailable if a process stopped now.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RestartCheck {
    /// Reasons why others could not serve meanwhile. If there are none, the process may stop.
    pub blockers: Vec<String>,
    /// Tables that need every copy of a tablet, such as their only one, and have some on the server. These
    /// tablets are unavailable during every restart of the server.
    pub single_copies: Vec<String>,
}

impl Admin {
    /// Precedes a request whose newer fields a master of release 0.5.0 would ignore. It fails there as an unknown call
    /// does, so the caller tries the leading master, or learns that this one is too old.
    pub(super) async fn refuse_previous_release(&self, line: &Line) -> Result<(), Status> {
        if !self.client.router().may_meet_previous_release() {
            return Ok(());
        }
        let mut routes = RouteServiceClient::new(line.clone());
        let map = routes.get_routes(no_tables()).await?.into_inner().routes.unwrap_or_default();
        if map.cluster_version == 0 { Err(Status::unimplemented("")) } else { Ok(()) }
    }

    /// Says whether a tablet server may stop now and others serve its tablets meanwhile. Ask again for each
    /// process, after the one before has come back.
    ///
    /// # Errors
    /// `SERVER_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn check_restart(&self, server_id: u64) -> Result<RestartCheck, Error> {
        let status = self.status().await?;
        let servers = || status.servers.iter().filter_map(|summary| summary.server.as_ref());
        if !servers().any(|server| server.id == server_id) {
            let hint = format!("there is no server {server_id}: `ebla server list` shows them");
            return Err(Error::new(Reason::ServerNotFound, hint));
        }
        let tables = self.list_tables(v1::ListTablesRequest::with_system()).await?;
        let tables: Vec<_> = tables.into_iter().filter_map(|summary| summary.table).collect();
        // Without a name, masters list only the tablets of users.
        let mut tablets = self.list_tablets("").await?.tablets;
        for table in
            tables.iter().filter(|table| is_system_name(&table.name) && retired_of(&table.name).is_none())
        {
            match self.list_tablets(&table.name).await {
                // Workers drop the tables of old feeds at any time.
                Err(error) if error.reason() == Reason::TableNotFound => {}
                listed => tablets.extend(listed?.tablets),
            }
        }
        // A new leading master may still call an offline server up, but it knows which members are connected.
        let gone = status.members.iter().filter(|member| !member.connected);
        let gone: BTreeSet<u64> = gone.map(|member| member.server_id).collect();
        let up = servers().filter(|server| server.state() == v1::ServerState::Up).map(|server| server.id);
        let up: BTreeSet<u64> = up.filter(|id| *id != server_id && !gone.contains(id)).collect();
        let keyless = status.members.iter().filter(|member| member.keys_missing);
        let keyless = keyless.map(|member| member.server_id).collect();
        Ok(check_server(server_id, &Others { up, keyless }, &tables, &tablets))
    }

    /// Says whether a master may stop now: the others must be able to lead without it. Rows are served
    /// without any master.
    ///
    /// # Errors
    /// `SERVER_NOT_FOUND`, `UNAVAILABLE` and what a master reports.
    pub async fn check_master_restart(&self, master_id: u64) -> Result<RestartCheck, Error> {
        let status = self.status().await?;
        if !status.masters.iter().any(|master| master.id == master_id) {
            let hint = format!("there is no master {master_id}: `ebla status` shows them");
            return Err(Error::new(Reason::ServerNotFound, hint));
        }
        Ok(check_master(master_id, &status))
    }

    /// Raises the version of the cluster to the newest one that its masters know, and gives it. Members of an
    /// older release cannot return afterwards. With `ignore_offline`, members that are offline may be of an
    /// older release.
    ///
    /// # Errors
    /// `NOT_FINALIZED` names the members that are in the way. `UNAVAILABLE` and what a master reports.
    pub async fn finalize_upgrade(&self, ignore_offline: bool) -> Result<u32, Error> {
        self.finalize(v1::FinalizeUpgradeRequest { ignore_offline, only_check: false }).await
    }

    /// Says which version [`Self::finalize_upgrade`] would give the cluster, and changes nothing.
    ///
    /// # Errors
    /// As there.
    pub async fn check_upgrade(&self, ignore_offline: bool) -> Result<u32, Error> {
        self.finalize(v1::FinalizeUpgradeRequest { ignore_offline, only_check: true }).await
    }

    async fn finalize(&self, request: v1::FinalizeUpgradeRequest) -> Result<u32, Error> {
        let call =
            |line: Line| async move { UpgradeServiceClient::new(line).finalize_upgrade(request).await };
        // A second try finds it done, which is no error.
        let done = self.client.at_master(Kind::Change(self.client.timeout), &mut false, call).await?;
        Ok(done.cluster_version)
    }
}

/// Tablets of a table that the other servers could not serve.
#[derive(Default)]
struct Lacking {
    tablets: usize,
    first: String,
}

/// The other tablet servers.
struct Others {
    up: BTreeSet<u64>,
    /// Those that cannot read encrypted tables.
    keyless: BTreeSet<u64>,
}

/// What the other servers could not serve.
fn check_server(
    server_id: u64,
    servers: &Others,
    tables: &[v1::Table],
    tablets: &[v1::TabletSummary],
) -> RestartCheck {
    let specs: BTreeMap<&str, &v1::TableSpec> =
        tables.iter().filter_map(|table| Some((&*table.name, table.spec.as_ref()?))).collect();
    let (mut lacking, mut single) = (BTreeMap::<&str, Lacking>::new(), BTreeSet::new());
    for summary in tablets {
        let (Some(tablet), Some(spec)) = (&summary.tablet, specs.get(&*summary.table)) else { continue };
        let in_sync = || tablet.replicas.iter().filter(|replica| replica.in_sync && !replica.lost);
        if !in_sync().any(|replica| replica.server_id == server_id) {
            continue;
        }
        if spec.replicas <= spec.min_in_sync.max(1) {
            single.insert(summary.table.clone());
            continue;
        }
        let up = &servers.up;
        let others = || in_sync().map(|replica| replica.server_id).filter(move |id| up.contains(id));
        let is_readable = !spec.encrypted || others().any(|id| !servers.keyless.contains(&id));
        let (others, needed) =
            (others().count(), usize::try_from(spec.min_in_sync.max(1)).unwrap_or(usize::MAX));
        if tablet.leader_server_id != 0 && others >= needed && is_readable {
            continue;
        }
        let known = lacking.entry(&summary.table).or_default();
        known.tablets += 1;
        if known.tablets == 1 {
            known.first = match tablet.leader_server_id {
                0 => format!("tablet {} has no leader now", tablet.id),
                _ if others >= needed => {
                    format!("no other server that has tablet {} in sync has the master key for it", tablet.id)
                }
                _ => format!("tablet {} has too few other copies in sync ({others} of {needed})", tablet.id),
            };
        }
    }
    let blocker = |(table, lacking): (&str, Lacking)| match lacking.tablets {
        1 => format!("table {table}: {}", lacking.first),
        count => format!("table {table}: {}, and {} more like it", lacking.first, count - 1),
    };
    let blockers = lacking.into_iter().map(blocker).collect();
    RestartCheck { blockers, single_copies: single.into_iter().collect() }
}

fn check_master(master_id: u64, status: &v1::GetStatusResponse) -> RestartCheck {
    let is_there =
        |master: &&v1::Master| status.members.iter().any(|it| it.master_id == master.id && it.connected);
    let others = status.masters.iter().filter(|master| master.id != master_id).filter(is_there).count();
    let (all, needed) = (status.masters.len(), status.masters.len() / 2 + 1);
    let mut blockers = Vec::new();
    if all > 1 && others < needed {
        blockers.push(format!(
            "only {others} of the other masters can be reached, and {needed} of {all} must run"
        ));
    }
    if status.tablets_serving < status.tablets {
        let waiting = status.tablets - status.tablets_serving;
        blockers
            .push(format!("{waiting} tablets are unavailable and wait for the masters to elect a leader"));
    }
    RestartCheck { blockers, single_copies: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A table, and one tablet of it with copies in sync on these servers.
    fn table(
        replicas: u32,
        min_in_sync: u32,
        leader: u64,
        in_sync: &[u64],
    ) -> (v1::Table, v1::TabletSummary) {
        let spec = v1::TableSpec { replicas, min_in_sync, ..v1::TableSpec::default() };
        let table = v1::Table { name: "t".to_owned(), spec: Some(spec), ..v1::Table::default() };
        let replica =
            |server_id: &u64| v1::Replica { server_id: *server_id, in_sync: true, ..v1::Replica::default() };
        let tablet = v1::Tablet {
            id: 7,
            leader_server_id: leader,
            replicas: in_sync.iter().map(replica).collect(),
            ..v1::Tablet::default()
        };
        let summary =
            v1::TabletSummary { tablet: Some(tablet), table: "t".to_owned(), ..v1::TabletSummary::default() };
        (table, summary)
    }

    #[test]
    fn a_server_may_stop_when_the_other_copies_are_enough() {
        let told = |up: &[u64], (table, tablet): (v1::Table, v1::TabletSummary)| {
            let (up, keyless) = (up.iter().copied().collect(), [2, 3].into());
            check_server(1, &Others { up, keyless }, &[table], &[tablet])
        };
        let free = RestartCheck::default();
        assert_eq!(told(&[2, 3], table(3, 2, 1, &[1, 2, 3])), free);
        assert_eq!(told(&[2], table(2, 1, 1, &[1, 2])), free);
        assert_eq!(told(&[2], table(2, 2, 1, &[1, 2])).single_copies, ["t"]);
        assert_eq!(told(&[2, 3], table(3, 2, 2, &[2, 3])), free, "its copy is not in sync");
        let blocked = |check: RestartCheck, why: &str| {
            assert!(check.blockers.len() == 1 && check.blockers[0].contains(why), "{check:?}");
        };
        blocked(told(&[2, 3], table(3, 2, 1, &[1, 2])), "has too few other copies in sync (1 of 2)");
        blocked(told(&[2], table(3, 2, 1, &[1, 2, 3])), "(1 of 2)");
        blocked(told(&[2, 3], table(3, 2, 0, &[1, 2, 3])), "no leader");
        let encrypted = |in_sync: &[u64]| {
            let (mut table, tablet) = table(3, 2, 1, in_sync);
            table.spec.as_mut().unwrap().encrypted = true;
            (table, tablet)
        };
        blocked(told(&[2, 3], encrypted(&[1, 2, 3])), "has the master key");
        assert_eq!(told(&[2, 3, 4], encrypted(&[1, 2, 3, 4])), free, "server 4 can read it");
        let single = told(&[2, 3], table(1, 1, 1, &[1]));
        assert_eq!((single.blockers.len(), &single.single_copies[..]), (0, &["t".to_owned()][..]));
    }

    #[test]
    fn a_master_may_stop_when_most_others_run() {
        let masters = |count: u64| -> Vec<v1::Master> {
            (1..=count).map(|id| v1::Master { id, address: format!("h:{id}"), leader: id == 1 }).collect()
        };
        let status = |count, down: u64| v1::GetStatusResponse {
            masters: masters(count),
            members: (1..=count)
                .map(|id| v1::Member { master_id: id, connected: id != down, ..v1::Member::default() })
                .collect(),
            ..v1::GetStatusResponse::default()
        };
        assert_eq!(check_master(1, &status(1, 0)), RestartCheck::default());
        assert_eq!(check_master(1, &status(3, 0)), RestartCheck::default());
        assert!(check_master(1, &status(3, 3)).blockers[0].contains("only 1 of the other masters"));
        assert_eq!(check_master(3, &status(3, 3)), RestartCheck::default(), "it is down already");
    }
}
