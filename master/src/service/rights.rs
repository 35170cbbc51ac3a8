//! The rights that operators' calls need, where these depend on the tablets, jobs or tables that a call
//! names.
//!
//! A tablet stands for its keys, and a job for its tablets. One that is not there, or no longer, belongs to
//! the cluster as a whole, so that an answer tells nothing about tablets that the caller may not know.

use super::Shared;
use crate::names::VIEW;
use ebla_kernel::definition::{Definitions, FEED, PENDING, TABLE};
use ebla_kernel::ids::{JobId, TabletId};
use ebla_kernel::meta::{Job, SECRETS_TABLE, State, draft_of, namespaces_of};
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::definition::{ddl_commit, from_wire};
use ebla_proto::error::ApiError;
use ebla_proto::v1;
use tonic::Request;

/// A request that names what it is about.
pub(super) trait Named {
    /// For the audit log: tables, tablets and servers, but no keys.
    fn object(&self) -> String;

    /// What its caller must be allowed, besides the right that the call needs anywhere.
    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)>;
}

/// Lets a request in whose caller may do what it asks for.
///
/// # Errors
/// The first right that is missing. `NOT_LEADER` comes first: only the leading master knows all tablets.
pub(super) async fn admitted<T: Named>(shared: &Shared, request: Request<T>) -> Result<T, ApiError> {
    let caller = Caller::of(&request)?;
    let request = request.into_inner();
    caller.note(|| request.object());
    if caller.is_free() {
        return Ok(request);
    }
    shared.confirm_leading().await?;
    {
        let state = shared.raft.view().state();
        for (action, object) in request.needs(&state) {
            caller.check(action, object)?;
        }
    }
    Ok(request)
}

/// Whether the caller may know of a tablet.
pub(super) fn may_see_tablet(caller: &Caller, state: &State, tablet: TabletId) -> bool {
    // A list asks this of every tablet: look none up for callers that may see all.
    !caller.is_limited() || caller.may(Action::Operate, object_of(state, tablet))
}

/// Whether the caller may know of a job.
pub(super) fn may_see_job(caller: &Caller, state: &State, job: &Job) -> bool {
    objects_of_job(state, job).into_iter().all(|object| caller.may(Action::Operate, object))
}

/// What the caller may know of servers. Their disks, copies and alarms tell the size of tables.
pub(super) fn seen_servers(caller: &Caller, servers: Vec<v1::ServerSummary>) -> Vec<v1::ServerSummary> {
    if caller.may_count(Object::Cluster) {
        return servers;
    }
    let hide = |v1::ServerSummary { server, silent_ms, .. }| v1::ServerSummary {
        server,
        silent_ms,
        usage_hidden: true,
        ..v1::ServerSummary::default()
    };
    servers.into_iter().map(hide).collect()
}

fn whole(table: &str) -> Object<'_> {
    Object::Table(table, Keys::All)
}

/// These tables; all that there are, if none is named.
fn all_of(tables: &[String]) -> Vec<Object<'_>> {
    match tables {
        [] => vec![Object::Cluster],
        tables => tables.iter().map(|table| whole(table)).collect(),
    }
}

fn object_of(state: &State, id: TabletId) -> Object<'_> {
    let found = state.tablet(id).and_then(|tablet| Some((state.table(tablet.table)?, tablet)));
    found.map_or(Object::Cluster, |(table, tablet)| Object::Table(&table.name, Keys::Range(&tablet.range)))
}

/// The tablets of a job, before it or after it. Where some of them have gone, its keys are no longer known.
fn objects_of_job<'a>(state: &'a State, job: &Job) -> Vec<Object<'a>> {
    if let Some(table) = job.kind.reconfiguration().and_then(|job| state.table(job.table)) {
        return vec![whole(&table.name)];
    }
    let are_there = |ids: &Vec<TabletId>| !ids.is_empty() && ids.iter().all(|id| state.tablet(*id).is_some());
    match [job.tablets(), job.children()].into_iter().find(are_there) {
        Some(ids) => ids.into_iter().map(|id| object_of(state, id)).collect(),
        None => vec![Object::Cluster],
    }
}

fn operate<'a>(objects: impl IntoIterator<Item = Object<'a>>) -> Vec<(Action, Object<'a>)> {
    objects.into_iter().map(|object| (Action::Operate, object)).collect()
}

fn tablets<'a>(state: &'a State, ids: &[u64]) -> Vec<(Action, Object<'a>)> {
    operate(ids.iter().map(|id| object_of(state, TabletId(*id))))
}

fn job(state: &State, id: u64) -> Vec<(Action, Object<'_>)> {
    operate(state.job(JobId(id)).map_or_else(|| vec![Object::Cluster], |job| objects_of_job(state, job)))
}

/// Published changes of a table reach all who may use its rooms: that is a way to read it.
fn change_of_table(name: &str, publishes: bool) -> Vec<(Action, Object<'_>)> {
    let read = publishes.then_some((Action::Read, whole(name)));
    [(Action::Operate, whole(name))].into_iter().chain(read).collect()
}

fn list(ids: &[u64]) -> String {
    ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", ")
}

impl Named for v1::CreateTableRequest {
    fn object(&self) -> String {
        format!("table {}", self.name)
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        let publishes = self.spec.as_ref().is_some_and(|spec| spec.publish_changes);
        let has_feed = self.definitions.iter().any(|definition| definition.kind == FEED);
        let mut needs = change_of_table(&self.name, publishes || has_feed);
        // Its creator decides whether it is encrypted.
        needs.extend((self.name == SECRETS_TABLE).then_some((Action::Admin, Object::Cluster)));
        needs.extend(names_elsewhere(state, &self.name, &self.definitions));
        // It shares the keys of the table that it replaces.
        if let Some(replaced) = self.definitions.iter().map(from_wire).collect::<Definitions>().replaces() {
            needs.extend(
                [Action::Operate, Action::Write].map(|action| (action, whole(state.name_of_table(replaced)))),
            );
        }
        needs
    }
}

impl Named for v1::DefineRequest {
    fn object(&self) -> String {
        format!("table {}", self.table)
    }

    /// A definition can hide or remove rows. A feed shows them elsewhere.
    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        let is_feed = self.definition.as_ref().is_some_and(|definition| definition.kind == FEED);
        let own = [Action::Operate, if is_feed { Action::Read } else { Action::Write }];
        let names = names_elsewhere(state, &self.table, self.definition.as_slice());
        own.map(|action| (action, whole(&self.table))).into_iter().chain(names).collect()
    }
}

/// A new view or feed in another schema than its table takes a name there.
fn names_elsewhere<'a>(
    state: &State,
    table: &str,
    definitions: &'a [v1::Definition],
) -> Vec<(Action, Object<'a>)> {
    let table = draft_of(table).unwrap_or(table);
    let is_present = |it: &v1::Definition| {
        state.table_named(table).is_some_and(|table| table.definitions.get(&it.kind, &it.name).is_some())
    };
    let named =
        definitions.iter().filter(|it| [VIEW, FEED].contains(&&*it.kind) && !it.name.starts_with('.'));
    let elsewhere = named.filter(|it| namespaces_of(&it.name).next() != namespaces_of(table).next());
    elsewhere.filter(|it| !is_present(it)).map(|it| (Action::Operate, whole(&it.name))).collect()
}

impl Named for v1::EditTablesRequest {
    fn object(&self) -> String {
        let names: Vec<_> =
            self.edits.iter().map(|edit| draft_of(&edit.name).unwrap_or(&edit.name)).collect();
        format!("tables {}", names.join(", "))
    }

    /// Under another name, other tokens read the rows.
    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        let mut needs = Vec::from_iter(self.edits.is_empty().then_some((Action::Operate, Object::Cluster)));
        // Beside other edits, a mark stands for writes, which the worker makes with its own rights.
        let only_marks = |edit: &v1::TableEdit| {
            edit.name == edit.new_name
                && edit.remove.is_empty()
                && matches!(&edit.set[..], [it] if it.kind == TABLE && it.name == PENDING)
        };
        let defines = !self.edits.iter().all(only_marks);
        for edit @ v1::TableEdit { name, new_name, set, remove, .. } in &self.edits {
            let renames = !new_name.is_empty() && draft_of(name).unwrap_or(name) != new_name;
            let reads = renames || set.iter().any(|it| it.kind == FEED);
            let writes = name != new_name || set.iter().chain(remove).any(|it| it.kind != FEED);
            let actions = [
                (!defines || !only_marks(edit)).then_some(Action::Operate),
                (reads || !writes).then_some(Action::Read),
                writes.then_some(Action::Write),
            ];
            needs.extend(names_elsewhere(state, name, set));
            for name in [name].into_iter().chain(renames.then_some(new_name)) {
                needs.extend(actions.into_iter().flatten().map(|action| (action, whole(name))));
            }
        }
        needs
    }
}

impl Named for v1::PrepareTablesRequest {
    fn object(&self) -> String {
        self.edits.as_ref().map_or_else(String::new, Named::object)
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        let Some(request) = &self.edits else { return operate([Object::Cluster]) };
        // A mark also keeps readers out.
        [request.needs(state), operate(request.edits.iter().map(|edit| whole(&edit.name)))].concat()
    }
}

impl Named for v1::ResolveTablesRequest {
    fn object(&self) -> String {
        let names: Vec<_> = self.tables.iter().map(|name| draft_of(name).unwrap_or(name)).collect();
        format!("tables {}", names.join(", "))
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        let marked = state.marks_of(ddl_commit(self.commit)).map(|(table, _)| whole(&table.name));
        operate(all_of(&self.tables).into_iter().chain(marked))
    }
}

impl Named for v1::ChangeTableRequest {
    fn object(&self) -> String {
        format!("table {}", self.name)
    }

    fn needs<'a>(&'a self, _: &'a State) -> Vec<(Action, Object<'a>)> {
        change_of_table(&self.name, self.publish_changes == Some(true))
    }
}

impl Named for v1::ReconfigureTableRequest {
    fn object(&self) -> String {
        format!("table {}{}", self.name, if self.dry_run { " (dry run)" } else { "" })
    }

    fn needs<'a>(&'a self, _: &'a State) -> Vec<(Action, Object<'a>)> {
        change_of_table(&self.name, false)
    }
}

impl Named for v1::ChangeTableKeyRequest {
    fn object(&self) -> String {
        format!("table {}: {}", self.name, self.action().as_str_name())
    }

    /// To destroy the keys is to delete all rows: it needs the right to write, as a drop does.
    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        let write = (self.action() == v1::KeyAction::Destroy).then(|| (Action::Write, whole(&self.name)));
        // It may be the table of an earlier database of this name.
        let dropped = state.dropped_table(&self.name).filter(|_| state.table_named(&self.name).is_none());
        let names = [&self.name].into_iter().chain(dropped.map(|table| &table.name));
        operate(names.map(|name| whole(name))).into_iter().chain(write).collect()
    }
}

impl Named for v1::DropTableRequest {
    fn object(&self) -> String {
        format!("table {}", self.name)
    }

    fn needs<'a>(&'a self, _: &'a State) -> Vec<(Action, Object<'a>)> {
        vec![(Action::Operate, whole(&self.name)), (Action::Write, whole(&self.name))]
    }
}

impl Named for v1::DescribeTabletRequest {
    fn object(&self) -> String {
        format!("tablet {}", self.id)
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        tablets(state, &[self.id])
    }
}

impl Named for v1::ExplainTabletRequest {
    fn object(&self) -> String {
        format!("tablet {}", self.tablet_id)
    }

    /// The reasons against a merge tell the size and the load of the neighbours.
    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        let mut ids = vec![self.tablet_id];
        if let Some(own) = state.tablet(TabletId(self.tablet_id)) {
            let neighbours = state.tablets_of(own.table).filter(|other| {
                own.range.is_followed_by(&other.range) || other.range.is_followed_by(&own.range)
            });
            ids.extend(neighbours.map(|other| other.id.0));
        }
        tablets(state, &ids)
    }
}

impl Named for v1::SplitTabletRequest {
    fn object(&self) -> String {
        format!("tablet {}", self.tablet_id)
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        tablets(state, &[self.tablet_id])
    }
}

impl Named for v1::MergeTabletsRequest {
    fn object(&self) -> String {
        format!("tablets {}", list(&[self.tablet_id, self.other_tablet_id]))
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        tablets(state, &[self.tablet_id, self.other_tablet_id])
    }
}

impl Named for v1::MoveTabletRequest {
    fn object(&self) -> String {
        format!("tablet {} to server {}", self.tablet_id, self.to_server_id)
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        tablets(state, &[self.tablet_id])
    }
}

impl Named for v1::CheckJobRequest {
    /// A dry run is no act, so the audit log has only the object of a refusal.
    fn object(&self) -> String {
        String::new()
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        use v1::check_job_request::Job;
        match &self.job {
            Some(Job::MoveTablet(wanted)) => wanted.needs(state),
            Some(Job::MergeTablets(wanted)) => wanted.needs(state),
            Some(Job::CreateTable(wanted)) => wanted.needs(state),
            Some(Job::ChangeTable(wanted)) => wanted.needs(state),
            Some(Job::DropTable(wanted)) => wanted.needs(state),
            Some(Job::TransferLeader(wanted)) => wanted.needs(state),
            Some(Job::CancelJob(wanted)) => wanted.needs(state),
            Some(Job::CreateBackup(wanted)) => wanted.needs(state),
            Some(Job::RestoreBackup(wanted)) => wanted.needs(state),
            Some(Job::SetBackupSchedule(wanted)) => wanted.needs(state),
            Some(Job::CreateToken(_) | Job::RevokeToken(_) | Job::RotateToken(_)) => {
                vec![(Action::Admin, Object::Cluster)]
            }
            Some(
                Job::SetServerDuty(_)
                | Job::ForgetServer(_)
                | Job::PauseBalancer(_)
                | Job::RemoveBackupSchedule(_),
            )
            | None => operate([Object::Cluster]),
        }
    }
}

impl Named for v1::TransferLeaderRequest {
    fn object(&self) -> String {
        format!("tablet {} to server {}", self.tablet_id, self.server_id)
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        tablets(state, &[self.tablet_id])
    }
}

impl Named for v1::RecoverTabletsRequest {
    fn object(&self) -> String {
        let named = if self.tablet_ids.is_empty() { "all".to_owned() } else { list(&self.tablet_ids) };
        format!("tablets {named}{}", if self.confirmed { "" } else { ", a look only" })
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        match &self.tablet_ids[..] {
            [] => operate([Object::Cluster]),
            ids => tablets(state, ids),
        }
    }
}

impl Named for v1::DescribeJobRequest {
    fn object(&self) -> String {
        format!("job {}", self.id)
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        job(state, self.id)
    }
}

impl Named for v1::CancelJobRequest {
    fn object(&self) -> String {
        format!("job {}", self.id)
    }

    fn needs<'a>(&'a self, state: &'a State) -> Vec<(Action, Object<'a>)> {
        job(state, self.id)
    }
}

/// A backup has rows of every table that it is about, wherever its files go.
fn backup(names: &[String]) -> Vec<(Action, Object<'_>)> {
    let read = all_of(names).into_iter().map(|table| (Action::Read, table));
    [(Action::Operate, Object::Cluster)].into_iter().chain(read).collect()
}

fn backup_of(tables: &[String], url: &str) -> String {
    let tables = if tables.is_empty() { "all".to_owned() } else { tables.join(", ") };
    format!("tables {tables} at {url}")
}

impl Named for v1::CreateBackupRequest {
    fn object(&self) -> String {
        backup_of(&self.tables, &self.url)
    }

    fn needs<'a>(&'a self, _: &'a State) -> Vec<(Action, Object<'a>)> {
        backup(&self.tables)
    }
}

impl Named for v1::DrillBackupRequest {
    fn object(&self) -> String {
        backup_of(&self.tables, &self.url)
    }

    fn needs<'a>(&'a self, _: &'a State) -> Vec<(Action, Object<'a>)> {
        backup(&self.tables)
    }
}

impl Named for v1::SetBackupScheduleRequest {
    fn object(&self) -> String {
        self.schedule.as_ref().map(|it| backup_of(&it.tables, &it.url)).unwrap_or_default()
    }

    fn needs<'a>(&'a self, _: &'a State) -> Vec<(Action, Object<'a>)> {
        let tables = self.schedule.as_ref().map(|schedule| &schedule.tables[..]);
        backup(tables.unwrap_or_default())
    }
}

impl Named for v1::RestoreBackupRequest {
    fn object(&self) -> String {
        let table = if self.tables.is_empty() { "all".to_owned() } else { self.tables.join(",") };
        let backup = match self.backup_id.as_str() {
            "" => "the newest backup".to_owned(),
            id => format!("backup {id}"),
        };
        format!("table {table} of {backup} at {}", self.url)
    }

    fn needs<'a>(&'a self, _: &'a State) -> Vec<(Action, Object<'a>)> {
        let of_table = |from: Object<'a>| {
            let to = if self.new_name.is_empty() { from } else { whole(&self.new_name) };
            [(Action::Read, from), (Action::Write, to)]
        };
        [(Action::Operate, Object::Cluster)]
            .into_iter()
            .chain(all_of(&self.tables).into_iter().flat_map(of_table))
            .collect()
    }
}

/// Calls that need a right to the whole cluster: the gate has asked for it.
macro_rules! about_the_cluster {
    ($($request:ident($this:ident) $object:expr;)*) => {
        $(impl Named for v1::$request {
            fn object(&self) -> String {
                let $this = self;
                $object
            }

            fn needs<'a>(&'a self, _: &'a State) -> Vec<(Action, Object<'a>)> {
                Vec::new()
            }
        })*
    };
}

about_the_cluster! {
    SetServerDutyRequest(it) format!("server {}: {}", it.server_id, it.duty().as_str_name());
    ForgetServerRequest(it) format!("server {}", it.server_id);
    DeclareDeadRequest(it) format!("servers {:?}{}", it.server_ids, if it.confirmed { "" } else { ", dry run" });
    AddMasterRequest(it) format!("master at {}", it.address);
    RemoveMasterRequest(it) format!("master {}", it.id);
    PauseBalancerRequest(it) if it.paused { "pause".to_owned() } else { "resume".to_owned() };
    RemoveBackupScheduleRequest(it) format!("schedule at {}", it.url);
    CreateStandbyRequest(it) format!("standby of {}{}{}", it.url, if it.rejoin { ", rejoin" } else { "" }, if it.accept_loss { ", accept loss" } else { "" });
    DemoteRequest(it) format!("successor {}", it.successor);
    PromoteRequest(it) format!("force {}, accept loss {}", it.force, it.accept_loss);
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ebla_kernel::ids::ServerId;
    use ebla_kernel::meta::{
        ClusterId, Command, NewTablet, RegisterServer, Reply, TableSpec, apply, cut_ranges,
    };
    use std::collections::BTreeMap;

    /// One table with two tablets.
    fn state() -> (State, Vec<u64>) {
        let mut state = State::default();
        apply(&mut state, 1, Command::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() });
        apply(&mut state, 2, Command::RegisterServer(RegisterServer::first(1, "host:1")));
        let ranges = cut_ranges(&[Bytes::from_static(b"m")]).unwrap();
        let tablets = ranges.into_iter().map(|range| NewTablet { range, servers: vec![ServerId(1)] });
        let spec = TableSpec { replicas: 1, min_in_sync: 1, ..TableSpec::default() };
        let (name, tablets) = ("orders".to_owned(), tablets.collect());
        match apply(&mut state, 3, Command::CreateTable { name, spec, tablets, time_ms: 1 }).0 {
            Reply::Created(_, ids) => (state, ids.into_iter().map(|id| id.0).collect()),
            other => panic!("{other:?}"),
        }
    }

    fn told(needs: &[(Action, Object<'_>)]) -> Vec<String> {
        let told = |(action, object): &(Action, Object<'_>)| format!("{} {object:?}", action.name());
        needs.iter().map(told).collect()
    }

    #[test]
    fn a_tablet_stands_for_its_keys() {
        let (state, ids) = state();
        let both = v1::MergeTabletsRequest { tablet_id: ids[0], other_tablet_id: ids[1] };
        let needs = both.needs(&state);
        assert!(needs.iter().all(|(action, _)| *action == Action::Operate));
        let ranges = needs.iter().map(|(_, object)| match object {
            Object::Table("orders", Keys::Range(range)) => (range.start().clone(), range.end().cloned()),
            other => panic!("{other:?}"),
        });
        let m = Bytes::from_static(b"m");
        assert_eq!(ranges.collect::<Vec<_>>(), [(Bytes::new(), Some(m.clone())), (m, None)]);
    }

    #[test]
    fn an_unknown_tablet_or_job_belongs_to_the_cluster() {
        let (state, ids) = state();
        let unknown = told(&[(Action::Operate, Object::Cluster)]);
        assert_eq!(told(&v1::DescribeTabletRequest { id: 999 }.needs(&state)), unknown);
        assert_eq!(told(&v1::CancelJobRequest { id: 999 }.needs(&state)), unknown);
        let all = v1::RecoverTabletsRequest { tablet_ids: Vec::new(), confirmed: true };
        assert_eq!(told(&all.needs(&state)), unknown);
        let one = v1::RecoverTabletsRequest { tablet_ids: vec![ids[0]], confirmed: true };
        assert_ne!(told(&one.needs(&state)), unknown);
    }

    #[test]
    fn copies_of_rows_need_the_right_to_read_them() {
        let state = State::default();
        let named = v1::CreateBackupRequest { tables: vec!["orders".to_owned()], ..Default::default() };
        assert_eq!(told(&named.needs(&state)), ["operate Cluster", "read Table(\"orders\", All)"]);
        let all = v1::CreateBackupRequest::default();
        assert_eq!(told(&all.needs(&state)), ["operate Cluster", "read Cluster"]);
        let renamed = v1::RestoreBackupRequest {
            tables: vec!["orders".to_owned()],
            new_name: "copy".to_owned(),
            ..Default::default()
        };
        assert_eq!(
            told(&renamed.needs(&state)),
            ["operate Cluster", "read Table(\"orders\", All)", "write Table(\"copy\", All)"]
        );
        let published = v1::ChangeTableRequest {
            name: "orders".to_owned(),
            publish_changes: Some(true),
            ..Default::default()
        };
        assert_eq!(
            told(&published.needs(&state)),
            ["operate Table(\"orders\", All)", "read Table(\"orders\", All)"]
        );
    }
}
