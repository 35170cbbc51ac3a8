//! `UpgradeService`: the step to the newest version of the cluster, and which version each member knows.
//!
//! Each member reports the newest version that it knows. The metadata has the version that the cluster works
//! with (`kernel::meta::ClusterVersion`).

use super::Shared;
use super::answers::{unexpected, within};
use super::warning::{Warning, WarningId};
use crate::limits::{ADMIN_TIMEOUT, HEARTBEAT_MS, MASTERS_HEARD_TIMEOUT, SETTLE_POLL};
use ebla_kernel::meta::{ClusterVersion, Command, Reply, State};
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::upgrade_service_server::UpgradeService;
use ebla_proto::v1::{FinalizeUpgradeRequest, FinalizeUpgradeResponse, Member};
use std::time::{Duration, Instant};
use tonic::{Request, Response, Status};

/// Every member, masters first.
pub(super) fn members(shared: &Shared, state: &State) -> Vec<Member> {
    let all = shared.roster.all();
    let masters = all.iter().map(|(id, master)| {
        let is_this = *id == shared.id;
        let known = if is_this { Some(ClusterVersion::NEWEST) } else { shared.versions.of_master(*id) };
        Member {
            master_id: *id,
            server_id: 0,
            address: master.address.clone(),
            connected: is_this || shared.outbox.is_connected(*id),
            cluster_version: known.map_or(0, |known| known.0),
            keys_missing: false,
        }
    });
    let servers = state.servers().map(|server| Member {
        master_id: 0,
        server_id: server.id.0,
        address: server.address.clone(),
        connected: shared.liveness.health(server.id).connected,
        cluster_version: shared.versions.of_server(server.id).map_or(0, |known| known.0),
        keys_missing: shared.keys.missing(server.id).is_some(),
    });
    masters.chain(servers).collect()
}

/// What an operator should know of an upgrade that is not finalized.
pub(super) fn warning(shared: &Shared, state: &State) -> Option<Warning> {
    let (present, newest) = (state.cluster_version(), ClusterVersion::NEWEST);
    if present >= newest {
        return None;
    }
    Some(next_step(&members(shared, state), present, newest))
}

/// What is to be done until the cluster works with the newest version. [`check`] asks for the same.
fn next_step(members: &[Member], present: ClusterVersion, newest: ClusterVersion) -> Warning {
    if let Some(older) = names(members.iter().filter(|member| is_older(member, newest))) {
        return WarningId::UpgradeUnderWay.says(format!(
            "an upgrade is under way, and an older release runs on {older}: upgrade them one at a time"
        ));
    }
    let next = match names(members.iter().filter(|member| !member.connected)) {
        Some(offline) => format!(
            "start this release on {offline}, which the masters cannot reach, and then run `ebla upgrade \
             finalize` to use version {newest}"
        ),
        None => format!("run `ebla upgrade finalize` to use version {newest}"),
    };
    WarningId::UpgradeNotFinalized.says(format!(
        "the cluster runs at version {present}, so a downgrade to the previous release is still possible: \
         {next}"
    ))
}

/// Whether a member that is there does not know a version.
fn is_older(member: &Member, version: ClusterVersion) -> bool {
    member.connected && member.cluster_version < version.0
}

/// The members for people; none if there are none.
pub(super) fn names<'a>(members: impl Iterator<Item = &'a Member>) -> Option<String> {
    let name = |member: &Member| match member.master_id {
        0 => format!("tablet server {} at {}", member.server_id, member.address),
        id => format!("master {id} at {}", member.address),
    };
    let names: Vec<String> = members.map(name).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Refuses the step to `version` if a member does not know it, or is offline and may not know it.
fn check(members: &[Member], version: ClusterVersion, ignores_offline: bool) -> Result<(), ApiError> {
    if let Some(older) = names(members.iter().filter(|member| is_older(member, version))) {
        let hint = format!(
            "nothing was changed: an older release, which does not support cluster version {version}, runs \
             on {older}: start this release there first"
        );
        return Err(ApiError::new(Reason::NotFinalized, hint));
    }
    match names(members.iter().filter(|member| !member.connected)) {
        Some(offline) if !ignores_offline => {
            let hint = format!(
                "nothing was changed: the masters cannot reach {offline}, which may run an older release: \
                 start this release there first, or give --ignore-offline; an older release then cannot \
                 rejoin"
            );
            Err(ApiError::new(Reason::NotFinalized, hint))
        }
        Some(_) | None => Ok(()),
    }
}

/// The service.
pub(crate) struct Upgrade {
    pub shared: Shared,
}

impl Upgrade {
    async fn finalize(&self, request: FinalizeUpgradeRequest) -> Result<FinalizeUpgradeResponse, ApiError> {
        let (shared, version) = (&self.shared, ClusterVersion::NEWEST);
        shared.confirm_leading().await?;
        shared.settle().await;
        self.hear_masters().await;
        let (present, members) = {
            let state = shared.raft.view().state();
            (state.cluster_version(), members(shared, &state))
        };
        if present >= version {
            return Ok(FinalizeUpgradeResponse { cluster_version: present.0 });
        }
        check(&members, version, request.ignore_offline)?;
        if request.only_check {
            return Ok(FinalizeUpgradeResponse { cluster_version: version.0 });
        }
        match shared.propose(Command::Finalize { version }).await? {
            Reply::Done => {
                // Tablet servers learn the version with their next heartbeat.
                tokio::time::sleep(Duration::from_millis(2 * HEARTBEAT_MS)).await;
                Ok(FinalizeUpgradeResponse { cluster_version: version.0 })
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Waits until each connected master has reported its version again: an operator may just have started
    /// another release there.
    async fn hear_masters(&self) {
        let (shared, asked) = (&self.shared, Instant::now());
        let is_heard = |id: &u64| {
            *id == shared.id || !shared.outbox.is_connected(*id) || shared.versions.has_heard(*id, asked)
        };
        while !shared.roster.all().keys().all(is_heard) && asked.elapsed() < MASTERS_HEARD_TIMEOUT {
            tokio::time::sleep(SETTLE_POLL).await;
        }
    }
}

#[ebla_service::service]
impl UpgradeService for Upgrade {
    async fn finalize_upgrade(
        &self,
        request: Request<FinalizeUpgradeRequest>,
    ) -> Result<Response<FinalizeUpgradeResponse>, Status> {
        Caller::of(&request)?.note(|| format!("version {}", ClusterVersion::NEWEST));
        within(ADMIN_TIMEOUT, self.finalize(request.into_inner())).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, connected: bool, cluster_version: u32) -> Member {
        Member { server_id: id, address: format!("h:{id}"), connected, cluster_version, ..Member::default() }
    }

    #[test]
    fn a_member_that_does_not_know_the_version_is_named() {
        let told = |members: &[Member], ignores_offline| {
            check(members, ClusterVersion(2), ignores_offline).map_err(|error| error.message)
        };
        assert_eq!(told(&[member(1, true, 2), member(2, true, 3)], false), Ok(()));
        let older = [member(1, true, 2), member(2, true, 1), member(3, true, 0)];
        for ignores_offline in [false, true] {
            let refused = told(&older, ignores_offline).unwrap_err();
            assert!(refused.contains("runs on tablet server 2 at h:2, tablet server 3 at h:3:"), "{refused}");
        }
        let offline = [member(1, true, 2), member(2, false, 1)];
        assert!(told(&offline, false).unwrap_err().contains("cannot reach tablet server 2 at h:2,"));
        assert_eq!(told(&offline, true), Ok(()));
    }

    #[test]
    fn the_next_step_is_one_that_is_not_refused() {
        let told = |members: &[Member]| {
            let warning = next_step(members, ClusterVersion(1), ClusterVersion(2));
            (warning.id, warning.text)
        };
        let (id, text) = told(&[member(1, true, 2), member(2, true, 2)]);
        assert!(
            id == WarningId::UpgradeNotFinalized && text.contains("possible: run `ebla upgrade finalize`")
        );
        let (id, text) = told(&[member(1, true, 2), member(2, false, 2)]);
        assert!(
            id == WarningId::UpgradeNotFinalized && text.contains("start this release on tablet server 2")
        );
        assert_eq!(told(&[member(1, true, 1), member(2, false, 2)]).0, WarningId::UpgradeUnderWay);
    }
}
