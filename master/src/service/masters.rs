//! Masters that operators add, replace and remove.
//!
//! A call only begins the change. The leading master takes it further (`raft/node/members.rs`), and any other
//! one that leads after it.

use super::Shared;
use super::answers::unexpected;
use super::warning::{Warning, WarningId};
use crate::config::is_reachable;
use crate::error::Error;
use crate::forming::{ask, is_tablet_server};
use crate::limits::{NEW_MASTER_PATIENCE, NEW_MASTER_RETRY_PAUSE};
use crate::roster::Known;
use ebla_kernel::meta::{
    ClusterVersion, Command, MasterGroup, MasterStep, Reply, State, VoterChange, missed_after,
};
use ebla_proto::access::Mode;
use ebla_proto::address::is_wildcard;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::masters::master_state;
use ebla_proto::shell;
use ebla_proto::v1::{
    AddMasterRequest, AddMasterResponse, HelloRequest, HelloResponse, ListMastersResponse, MasterSummary,
    RemoveMasterRequest, RemoveMasterResponse,
};
use tokio::time::{Instant, sleep};

/// Every master, and the change under way.
pub(super) async fn list(shared: &Shared) -> Result<ListMastersResponse, ApiError> {
    shared.confirm_leading().await?;
    let state = shared.raft.view().state();
    let group = state.master_group();
    let all = shared.roster.all();
    let masters = all.iter().map(|(id, known)| MasterSummary {
        master: Some(shared.master_to_wire(*id, known)),
        state: master_state(group, *id) as i32,
        reachable: is_there(shared, *id),
    });
    let change = group.and_then(MasterGroup::change).map(|change| change.to_string());
    Ok(ListMastersResponse { masters: masters.collect(), change: change.unwrap_or_default() })
}

/// Adds a master that waits with an empty directory.
pub(super) async fn add(shared: &Shared, request: AddMasterRequest) -> Result<AddMasterResponse, ApiError> {
    let address = request.address;
    if !is_reachable(&address) {
        let hint = format!(
            "others cannot reach a master at {address:?}: give the HOST:PORT that the new one advertises"
        );
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    shared.confirm_leading().await?;
    let answer = answer_of(shared, &address).await?;
    let old = request.instead_of_id;
    let known = {
        let state = shared.raft.view().state();
        let known = state.master_group().and_then(|group| Some((group.id_of(answer.directory_id)?, group)));
        known.map(|(id, group)| (id, group.stays_beside(old, id)))
    };
    match known {
        Some((id, true)) => {
            let hint = format!(
                "master {id} at {address} is already a member, and nothing was changed: to remove master \
                 {old}, run `ebla masters remove {old}`"
            );
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        // An earlier try has done it.
        Some((id, false)) => return Ok(AddMasterResponse { id }),
        None => {}
    }
    if answer.id != 0 {
        let hint = format!(
            "the master at {address} is master {} of {}: start one with an empty --data-dir and --join, and \
             name its address",
            answer.id,
            if answer.cluster_id.is_empty() { "a new cluster" } else { answer.cluster_id.as_str() }
        );
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    let known = ClusterVersion::said(answer.cluster_version);
    shared.check_version(known, &format!("the master at {address}"))?;
    let instead_of = (old != 0).then_some(old);
    check_majority(shared, instead_of, true)?;
    let step = MasterStep::Admit { address, directory: answer.directory_id, instead_of };
    Ok(AddMasterResponse { id: take(shared, step).await?.last_id() })
}

/// Removes a master, or gives up one that has no vote yet.
pub(super) async fn remove(
    shared: &Shared,
    request: RemoveMasterRequest,
) -> Result<RemoveMasterResponse, ApiError> {
    shared.confirm_leading().await?;
    let master = request.id;
    let is_learner = {
        let state = shared.raft.view().state();
        state.master_group().is_some_and(|group| group.learners().any(|learner| learner == master))
    };
    let step = if is_learner {
        MasterStep::GiveUp { master }
    } else {
        check_majority(shared, Some(master), false)?;
        MasterStep::Switch { change: VoterChange { comes: None, goes: Some(master) } }
    };
    take(shared, step).await?;
    Ok(RemoveMasterResponse {})
}

/// What an operator should know of the masters.
pub(super) fn warnings(shared: &Shared, state: &State) -> Vec<Warning> {
    let all = shared.roster.all();
    let away = all.iter().filter(|(id, _)| !is_there(shared, **id));
    let mut warnings: Vec<Warning> =
        away.map(|(id, known)| WarningId::MasterUnreachable.says(unreachable(*id, known))).collect();
    let is_changing = state.master_group().is_some_and(|group| group.change().is_some());
    if shared.roster.voters() == 2 && !is_changing {
        let hint = "the cluster has two masters, and needs both: without one of them no tablet gets a new \
                    leader; add a third with `ebla masters add`";
        warnings.push(WarningId::TwoMasters.says(hint));
    }
    let masters = all.iter().map(|(id, known)| ("master", *id, &known.address));
    let servers = state.servers().filter(|server| shared.liveness.health(server.id).connected);
    let members = masters.chain(servers.map(|server| ("tablet server", server.id.0, &server.address)));
    warnings.extend(members.filter(|(.., address)| is_wildcard(address)).map(|(role, id, address)| {
        WarningId::WildcardAddress.says(format!(
            "{role} {id} advertises {address}, which other machines cannot reach: start it with --advertise HOST"
        ))
    }));
    warnings
}

fn unreachable(id: u64, known: &Known) -> String {
    let address = &known.address;
    if known.votes {
        return format!(
            "master {id} at {address} cannot be reached: start it again; if its disk is lost, `ebla masters \
             replace {id}` replaces it"
        );
    }
    // Nothing else may change before it has a vote, or is given up.
    format!(
        "master {id} at {address} cannot be reached, and has no vote yet: start it again; if its disk is \
         lost, remove it with `ebla masters remove {id}`"
    )
}

async fn take(shared: &Shared, step: MasterStep) -> Result<MasterGroup, ApiError> {
    let founders = shared.roster.founders.clone();
    match shared.propose(Command::ChangeMasters { founders, step }).await? {
        Reply::Masters(group) => Ok(*group),
        other => Err(unexpected(&other)),
    }
}

/// Asks the new master who it is.
async fn answer_of(shared: &Shared, address: &str) -> Result<HelloResponse, ApiError> {
    // Only its identity counts, and not whether it would accept this master.
    let request = HelloRequest { id: shared.id, directory_id: 0, is_member: true };
    let patience = Instant::now() + NEW_MASTER_PATIENCE;
    let mut said = ask(&shared.transport, address, request).await;
    while matches!(said, Ok(None)) && Instant::now() < patience {
        sleep(NEW_MASTER_RETRY_PAUSE).await;
        said = ask(&shared.transport, address, request).await;
    }
    match said {
        Ok(Some(answer)) => Ok(answer),
        Ok(None) => {
            let hint = match is_tablet_server(&shared.transport, address).await {
                true => format!(
                    "a tablet server answers at {address}, not a master: start a master with an empty \
                     directory at another address, `{}`, and name that address",
                    join_command(shared, "HOST:PORT")
                ),
                false => format!(
                    "no master answers at {address}: start it there with an empty directory, `{}`",
                    join_command(shared, address)
                ),
            };
            Err(ApiError::new(Reason::BadRequest, hint))
        }
        Err(Error::Refused(why)) => Err(ApiError::new(Reason::BadRequest, why)),
        Err(other) => Err(ApiError::new(Reason::Internal, other.to_string())),
    }
}

/// The command that starts a new master with the protection of this one. Its files are on another machine.
fn join_command(shared: &Shared, listen: &str) -> String {
    let ours = shared.roster.address_of(shared.id).unwrap_or_default();
    let protection = shared.transport.protection(shared.access.gate.mode());
    let (has_tls, has_secrets) = (protection.certificate_ends_ms > 0, shared.access.has_admin_secrets());
    let auth = match shared.access.gate.mode() {
        Mode::Off if shared.access.is_mode_given => " --auth off",
        Mode::Off => "",
        Mode::Optional => " --auth optional",
        Mode::Required => " --auth required",
    };
    let needs_secret = has_secrets || (protection.requires_tokens && !protection.requires_tls);
    let flags = [
        (needs_secret, " --admin-token-file FILE"),
        (has_tls, " --tls-ca FILE --tls-cert FILE --tls-key FILE"),
        (has_tls && !protection.requires_tls, " --tls optional"),
        (shared.keys.look_every().is_some(), " --key-file FILE"),
    ];
    let flags: String = flags.into_iter().filter_map(|(is_needed, flag)| is_needed.then_some(flag)).collect();
    let (ours, listen) = (shell::word(&ours), shell::word(listen));
    format!("ebla master --join {ours} --listen {listen} --data-dir DIR{auth}{flags}")
}

/// Whether the leading master reaches a master.
fn is_there(shared: &Shared, id: u64) -> bool {
    id == shared.id || shared.outbox.is_connected(id)
}

/// Refuses a change after which fewer than a majority of the masters would be there.
fn check_majority(shared: &Shared, goes: Option<u64>, one_comes: bool) -> Result<(), ApiError> {
    let all = shared.roster.all();
    let voters = all.iter().filter(|(_, known)| known.votes);
    let away = missed_after(&voters.map(|(id, _)| (*id, is_there(shared, *id))).collect(), goes, one_comes);
    if away.is_empty() {
        return Ok(());
    }
    let away = away.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let hint = format!(
        "master {away} cannot be reached, and after this change the others would not be a majority: start it \
         again first, or replace it with `ebla masters replace`"
    );
    Err(ApiError::new(Reason::TooFewServers, hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_out_fits_whether_the_master_has_a_vote() {
        let known = |votes| Known { address: "h:1".to_owned(), votes };
        assert!(unreachable(3, &known(true)).contains("`ebla masters replace 3`"));
        assert!(unreachable(3, &known(false)).contains("`ebla masters remove 3`"));
    }
}
