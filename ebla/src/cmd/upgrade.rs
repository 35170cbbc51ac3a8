//! `ebla upgrade`: where an upgrade to a new release stands, and its last step.

use super::backup::author;
use super::{connect, note, output, watched};
use crate::cli::{FinalizeUpgrade, Global, Patience, Upgrade, Wait};
use crate::operations::cluster::Member;
use crate::operations::table::Table;
use ebla_client::{Admin, v1};
use ebla_kernel::definition::{GROWS, TABLE};
use ebla_kernel::meta::ClusterVersion;
use ebla_proto::definition::definitions;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::process::ExitCode;

const COLUMNS: [&str; 5] = ["kind", "id", "address", "connected", "knows"];

const RAISED_COLUMNS: [&str; 5] = ["table", "ack", "former_ack", "policy", "former_policy"];

/// A table to which `ebla upgrade finalize` has given safer settings.
#[derive(Serialize)]
struct Raised {
    table: String,
    ack: String,
    former_ack: String,
    policy: &'static str,
    former_policy: &'static str,
}

/// Shows an upgrade, or finalizes it.
pub async fn run(global: &Global, command: Upgrade) -> anyhow::Result<ExitCode> {
    match command {
        Upgrade::Status(wait) => status(global, wait).await?,
        Upgrade::Finalize(args) => finalize(global, args).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn status(global: &Global, wait: Wait) -> anyhow::Result<()> {
    let status = connect(global, wait).await?.admin().status().await?;
    let version = status.cluster_version;
    let members: Vec<Member> = status.members.iter().map(Member::from).collect();
    let all_know = status.members.iter().map(|member| member.cluster_version).min();
    let object = json!({ "cluster_version": version, "all_know": all_know, "members": members });
    let mut out = output(global);
    out.one(&object, || crate::hints::complete(&next_step(version, &status.members)))?;
    if out.is_table() && !members.is_empty() {
        out.list(&COLUMNS, &members)?;
    }
    Ok(())
}

/// Where the upgrade stands, and what comes next: nothing that `ebla upgrade finalize` refuses.
fn next_step(version: u32, members: &[v1::Member]) -> String {
    let knows = |member: &v1::Member| member.cluster_version;
    let (known, newest) = (members.iter().map(knows).min(), members.iter().map(knows).max());
    let offline: Vec<&str> =
        members.iter().filter(|member| !member.connected).map(|member| member.address.as_str()).collect();
    match known {
        // Only release 0.5.0 can finalize to the oldest version.
        _ if version < ClusterVersion::OLDEST.0 && known < Some(ClusterVersion::OLDEST.0) => {
            ClusterVersion::TOO_OLD.to_owned()
        }
        Some(known) if known > version && offline.is_empty() => format!(
            "the cluster works with version {version}, and all members know version {known}: run \
             `ebla upgrade finalize` when you no longer need to roll back"
        ),
        Some(known) if known > version => format!(
            "the cluster works with version {version}. The masters cannot reach {}, where an older release \
             may be: start the new one there before `ebla upgrade finalize`, or give it --ignore-offline",
            offline.join(", ")
        ),
        Some(_) if newest > Some(version) => {
            let older = members.iter().filter(|member| Some(knows(member)) < newest);
            let older: Vec<&str> = older.map(|member| member.address.as_str()).collect();
            format!(
                "the cluster works with version {version}, and an upgrade is under way: start the new release \
                 on {}, one process after the other",
                older.join(", ")
            )
        }
        Some(_) | None => {
            format!("the cluster works with version {version}, and no member knows a newer one")
        }
    }
}

async fn finalize(global: &Global, args: FinalizeUpgrade) -> anyhow::Result<()> {
    let admin = connect(global, args.wait).await?.admin();
    let status = admin.status().await?;
    let mut out = output(global);
    // Before any backup, because the masters may refuse the upgrade.
    let version = admin.check_upgrade(args.ignore_offline).await?;
    if version == status.cluster_version {
        let object = json!({ "cluster_version": version, "backups": [], "raised": [] });
        return out.one(&object, || format!("the cluster works with version {version} already"));
    }
    let mut backups = Vec::new();
    for request in wanted_backups(&args, &status) {
        backups.push(back_up(&admin, request).await?);
    }
    let before = admin.list_tables(Default::default()).await?;
    let version = admin.finalize_upgrade(args.ignore_offline).await?;
    let after = admin.list_tables(Default::default()).await?;
    let raised = raised(&before, &after);
    let object = json!({ "cluster_version": version, "backups": backups, "raised": raised });
    out.one(&object, || format!("the cluster works with version {version} from now on"))?;
    if out.is_table() && !raised.is_empty() {
        out.list(&RAISED_COLUMNS, &raised)?;
        note("these tables have safer settings now; `ebla table set TABLE --ack leader` takes a level back");
    }
    for table in after.iter().filter_map(|summary| summary.table.as_ref()).filter(|table| is_exposed(table)) {
        let name = &table.name;
        note(&format!(
            "a write to table {name} is safe on only one server: `ebla table set {name} --replicas 3 --min-in-sync 2` \
             changes that"
        ));
    }
    Ok(())
}

/// The tables whose level or policy has changed, each with the old and the new settings.
fn raised(before: &[v1::TableSummary], after: &[v1::TableSummary]) -> Vec<Raised> {
    let before: BTreeMap<u32, Table> =
        before.iter().map(Table::from).map(|table| (table.id, table)).collect();
    let compare = |new: Table| {
        let old = before.get(&new.id).filter(|old| (&old.ack, old.policy) != (&new.ack, new.policy))?;
        let (former_ack, former_policy) = (old.ack.clone(), old.policy);
        Some(Raised { table: new.name, ack: new.ack, former_ack, policy: new.policy, former_policy })
    };
    after.iter().map(Table::from).filter_map(compare).collect()
}

/// Whether one copy acknowledges the table's writes, and it gets no more copies automatically.
fn is_exposed(table: &v1::Table) -> bool {
    table.spec.is_some_and(|spec| spec.min_in_sync < 2) && definitions(table).get(TABLE, GROWS).is_none()
}

/// The backups to take before a step that has no way back.
fn wanted_backups(args: &FinalizeUpgrade, status: &v1::GetStatusResponse) -> Vec<v1::CreateBackupRequest> {
    if args.no_backup {
        return Vec::new();
    }
    if let Some(url) = args.backup_to.clone() {
        return vec![v1::CreateBackupRequest { url, by: author(), ..v1::CreateBackupRequest::default() }];
    }
    let scheduled = |schedule: &v1::BackupSchedule| v1::CreateBackupRequest {
        url: schedule.url.clone(),
        tables: schedule.tables.clone(),
        rate_bytes: schedule.rate_bytes,
        encrypted: schedule.encrypted,
        unencrypted: !schedule.encrypted,
        by: author(),
        ..v1::CreateBackupRequest::default()
    };
    status.backup_schedules.iter().map(scheduled).collect()
}

/// Takes a backup and gives its id.
async fn back_up(admin: &Admin, request: v1::CreateBackupRequest) -> anyhow::Result<String> {
    let url = request.url.clone();
    note(&format!("taking a backup to {url} first"));
    let begun = admin.create_backup(request).await?;
    let done = watched::wait(admin, begun.id, Patience::default()).await?;
    let id = done.backup.map(|backup| backup.backup_id).unwrap_or_default();
    note(&format!("backup {id} is complete"));
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_recommended_that_would_be_refused() {
        let told = |connected| {
            let member = |address: &str, connected| v1::Member {
                address: address.to_owned(),
                connected,
                cluster_version: 6,
                ..v1::Member::default()
            };
            next_step(5, &[member("m:1", true), member("s:1", connected)])
        };
        assert!(told(true).contains("run `ebla upgrade finalize`"), "{}", told(true));
        let offline = told(false);
        assert!(offline.contains("cannot reach s:1") && offline.contains("--ignore-offline"), "{offline}");
        assert!(next_step(0, &[]).contains("stop all its processes"));
    }

    #[test]
    fn members_of_the_release_before_are_named() {
        let member = |address: &str, cluster_version| v1::Member {
            address: address.to_owned(),
            connected: true,
            cluster_version,
            ..v1::Member::default()
        };
        let members = [member("m:1", 6), member("s:1", 5), member("s:2", 6)];
        assert!(next_step(5, &members).contains("start the new release on s:1, one"));
        assert!(next_step(6, &members).contains("no member knows a newer one"));
    }
}
