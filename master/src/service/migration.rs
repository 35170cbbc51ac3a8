//! Brings a cluster below [`ClusterVersion::OLDEST`] to that version. Until then no master leads for clients or tablet
//! servers, and none writes anything that the previous program could not read.
//!
//! The step has no way back, and ends the members that do not know the version. So a master that hears of a running
//! member of an earlier release ends instead, and the cluster continues as it was. The step is one entry of the log,
//! so a crash leaves it taken or not taken.

use super::Shared;
use super::upgrade::{members, names};
use crate::error::Error;
use crate::limits::{MEMBERS_AWAITED, SETTLE_POLL};
use ebla_kernel::meta::{ClusterVersion, Command};
use ebla_proto::v1::Member;
use std::time::Instant;

/// Ends when the cluster has the oldest version at which this release serves.
///
/// # Errors
/// When an operator has begun a rolling upgrade from an older version.
pub(crate) async fn migrate(shared: Shared) -> Result<(), Error> {
    let (started, version) = (Instant::now(), ClusterVersion::OLDEST);
    while !shared.is_migrated() {
        tokio::time::sleep(SETTLE_POLL).await;
        if !is_current(&shared).await {
            continue;
        }
        let (present, is_formed, members) = {
            let state = shared.raft.view().state();
            (state.cluster_version(), state.cluster_id().is_some(), members(&shared, &state))
        };
        if present >= version {
            break;
        }
        let is_heard = |member: &Member| member.cluster_version > 0;
        let is_older =
            |member: &&Member| is_heard(member) && member.cluster_version < ClusterVersion::NEWEST.0;
        if let Some(older) = names(members.iter().filter(is_older)).filter(|_| is_formed) {
            return Err(Error::Refused(format!(
                "nothing was changed, and the previous program can return here: an earlier release runs on {older}; {}",
                ClusterVersion::TOO_OLD
            )));
        }
        let has_waited = members.iter().all(is_heard) || started.elapsed() >= MEMBERS_AWAITED;
        // A master that founds a cluster leads at once. A proposal that is lost is made again.
        let role = shared.role();
        let is_due = has_waited && role.leader == Some(shared.id) && !role.leading;
        if is_due && shared.raft.propose(Command::Finalize { version }).await.is_ok() && is_formed {
            tracing::info!(
                "migrated the cluster from version {present} to {version}: releases before 0.5.0 cannot return"
            );
        }
    }
    Ok(())
}

/// Whether this master has applied all that the group has committed. One that was down may still lack the step.
async fn is_current(shared: &Shared) -> bool {
    match shared.role().leader {
        None => false,
        Some(leader) if leader == shared.id => shared.raft.read().await.is_ok(),
        Some(leader) => shared.raft.view().committed() >= shared.outbox.committed_of(leader),
    }
}
