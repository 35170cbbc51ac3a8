//! Records and commands as scripts print them.

use super::backups;
use ebla_kernel::meta::{
    Appointment, Command, Job, JobKind, NewBeginning, Origin, ReplicaChange, Succession, Tablet,
};

pub fn tablet_text(tablet: &Tablet) -> String {
    let leader = tablet.leader.map_or("nobody".to_owned(), |leader| {
        format!("{} on {} {}", leader.replica, leader.server, leader.incarnation)
    });
    let replicas = tablet.replicas.iter().map(|replica| {
        let lost = if replica.lost { " lost" } else { "" };
        let out = if tablet.in_sync.contains(&replica.id) { "" } else { " out" };
        format!("{}@{}{lost}{out}", replica.id, replica.server)
    });
    let recovering = if tablet.recovering { " recovering" } else { "" };
    let degraded = if tablet.degraded { " degraded" } else { "" };
    let former = tablet.former.map_or(String::new(), |former| {
        format!(" after {} {} {}", former.leader.replica, former.leader.incarnation, former.epoch)
    });
    let replicas = replicas.collect::<Vec<_>>().join(" ");
    let drawn_by = match tablet.drawn_by {
        Origin::Operator => "",
        Origin::Automatic => " drawn by itself",
    };
    let moving = tablet.moving.map_or(String::new(), |moving| {
        let from = moving.from.map_or(String::new(), |from| format!(" for {from}"));
        format!(" moving {}{from}", moving.to)
    });
    let emptied = tablet.emptied.map_or(String::new(), |emptied| {
        format!(" emptied {} times, {} after {}", emptied.times, tablet.lineage, emptied.before)
    });
    format!(
        "{} {} {} {} led by {leader}{recovering}{degraded}{former} [{replicas}]{moving}{drawn_by}{emptied}",
        tablet.id, tablet.range, tablet.epoch, tablet.config_version
    )
}

pub fn job_text(job: &Job) -> String {
    let what = match &job.kind {
        JobKind::Split(split) => format!("of {} into {}", split.parents[0], succession_text(split)),
        JobKind::Merge(merge) => {
            let intent = merge.intent.as_ref().map(succession_text);
            let intent = intent.map_or("gathering".to_owned(), |intent| format!("sealing into {intent}"));
            let (tries, comes) = (merge.tries, merge.comes);
            format!(
                "of {} and {} as {}, {comes} comes, {}/1000 done, {tries} tries, {intent}",
                merge.left, merge.right, merge.child, job.progress
            )
        }
        JobKind::Move(copy) => {
            let from = copy.from_server.map_or(String::new(), |from| format!(" from {from}"));
            format!("of {} to {}@{}{from}", copy.tablet, copy.to, copy.to_server)
        }
        JobKind::Backup(backup) => backups::backup_text(backup),
        JobKind::Restore(restore) => backups::restore_text(restore),
        JobKind::Transfer(transfer) => format!("of {} to {}", transfer.tablet, transfer.to_server),
        JobKind::Reconfigure(work) => {
            let (from, to, step) =
                (work.from, work.to, if work.committed { "committed" } else { "prepares" });
            let (from, to) = ((from.replicas, from.min_in_sync), (to.replicas, to.min_in_sync));
            format!("of {} from (R, D) = {from:?} to {to:?}, {step}", work.table)
        }
    };
    let error = job.error.as_ref().map_or(String::new(), |error| format!(": {error}"));
    format!("{} {} {:?} {} {what}{error}", job.id, job.attempt, job.origin, job.state.name(),)
}

pub fn succession_text(split: &Succession) -> String {
    let children = split.children.iter().map(|(id, range)| format!("{id} {range}"));
    let copies = split.replicas.iter().map(|(parent, children)| format!("{parent}->{children:?}"));
    let (children, copies) = (children.collect::<Vec<_>>(), copies.collect::<Vec<_>>());
    format!("{} copies {}", children.join(" + "), copies.join(" "))
}

pub fn command_text(command: &Command) -> String {
    match command {
        Command::AdvanceReconfiguration { job, .. } => format!("advance {job}"),
        Command::ChangeSource { step, .. } => format!("source {step:?}"),
        Command::ChangeDrill { step, .. } => format!("drill {step:?}"),
        Command::ChangeStandby { step, .. } => format!("standby {step:?}"),
        Command::InitCluster { cluster_id, .. } => format!("init {}", cluster_id.0),
        Command::Recover { tablets } => format!("recover {tablets:?}"),
        Command::Empty { tablets, .. } => {
            let one = |anew: &NewBeginning| format!("{}@{} on {:?}", anew.tablet, anew.epoch, anew.servers);
            format!("empty {}", tablets.iter().map(one).collect::<Vec<_>>().join(", "))
        }
        Command::Appoint { appointments } => {
            let one = |a: &Appointment| {
                let degraded = if a.degraded { " degraded" } else { "" };
                format!("{}@{} to {} {}{degraded}", a.tablet, a.epoch, a.replica, a.incarnation)
            };
            format!("appoint {}", appointments.iter().map(one).collect::<Vec<_>>().join(", "))
        }
        Command::ChangeReplicas { changes, .. } => {
            let one = |change: &ReplicaChange| match change {
                ReplicaChange::Add { tablet, server, instead_of } => {
                    let old = instead_of.map_or(String::new(), |old| format!(" for {old}"));
                    format!("add {tablet} on {server}{old}")
                }
                ReplicaChange::Remove { tablet, replica } => format!("remove {replica} of {tablet}"),
                ReplicaChange::Shed { tablet, replica } => format!("shed {replica} of {tablet}"),
                ReplicaChange::Forsake { tablet, replica } => format!("forsake {replica} of {tablet}"),
                ReplicaChange::Settle { tablet } => format!("settle {tablet}"),
            };
            changes.iter().map(one).collect::<Vec<_>>().join(", ")
        }
        Command::EndJob { job, attempt, end, .. } => {
            format!("end {job} {}: {end:?}", attempt.map_or("any attempt".to_owned(), |a| a.to_string()))
        }
        Command::ChangeMerge { job, attempt, step } => format!("change merge {job} {attempt}: {step:?}"),
        Command::RegisterServer(_)
        | Command::RegisterRun(..)
        | Command::StartJob { .. }
        | Command::CommitSuccession { .. }
        | Command::PauseBalancer { .. }
        | Command::ChangeBackup { .. }
        | Command::ChangeRestore { .. }
        | Command::SetSchedule { .. }
        | Command::FailSchedule { .. }
        | Command::RemoveSchedule { .. }
        | Command::RecordTransfer { .. }
        | Command::RecordRefusal { .. }
        | Command::TakeWord { .. }
        | Command::RecoverUnclean { .. }
        | Command::CreateAccessToken { .. }
        | Command::RevokeAccessToken { .. }
        | Command::RotateAccessToken { .. }
        | Command::LimitAccessToken { .. }
        | Command::CreateJwtToken { .. }
        | Command::SetTokenKeys { .. }
        | Command::CreateJwksToken { .. }
        | Command::SetFetchedKeys { .. }
        | Command::CreateEncryptedTable { .. }
        | Command::ChangeKeys { .. }
        | Command::Finalize { .. }
        | Command::ChangeMasters { .. }
        | Command::CreateShapedTable { .. }
        | Command::ChangeKeep { .. }
        | Command::SetLeaderZone { .. }
        | Command::CreateDefinedTable { .. }
        | Command::Define { .. }
        | Command::AlterTable { .. }
        | Command::EditTables { .. }
        | Command::PrepareTables { .. }
        | Command::ResolveTables { .. }
        | Command::StartReconfiguration { .. }
        | Command::CreateTable { .. }
        | Command::ChangeTable { .. }
        | Command::DropTable { .. }
        | Command::AlterInSync { .. }
        | Command::SetDuty { .. }
        | Command::ForgetServer { .. }
        | Command::DeclareDead { .. }
        | Command::ReportJournals(_)
        | Command::BeginReign { .. }
        | Command::CompareState { .. } => {
            panic!("the control core never proposes this")
        }
    }
}
