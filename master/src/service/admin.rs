//! `AdminService`: calls of operators. Only the leading master answers; the others name it.

use super::answers::{no_table, no_tablet, within};
use super::backup;
use super::balancer;
use super::check_job::check_job;
use super::dead_servers;
use super::job;
use super::keys;
use super::marks;
use super::masters;
use super::merge;
use super::moves;
use super::reconfigure;
use super::rights::{self, Named, may_see_tablet};
use super::split::split_tablet;
use super::tables;
use super::transfer::transfer_leader;
use super::unclean_recovery::recover_tablets;
use super::{Shared, summary};
use crate::controller::Events;
use crate::limits::{
    ADMIN_TIMEOUT, BACKUP_REQUEST_TIMEOUT, RECOVER_TIMEOUT, SPLIT_TIMEOUT, TRANSFER_LEADER_TIMEOUT,
};
use bytes::Bytes;
use ebla_kernel::ids::TabletId;
use ebla_kernel::meta::{Table, TableRole, Tablet};
use ebla_kernel::range::KeyRange;
use ebla_proto::access::{Action, Caller};
use ebla_proto::error::ApiError;
use ebla_proto::keys::key_to_wire;
use ebla_proto::listing::{page, place as place_in_list};
use ebla_proto::v1;
use ebla_proto::v1::admin_service_server::AdminService;
use ebla_proto::v1::{
    AddMasterRequest, AddMasterResponse, ListMastersRequest, ListMastersResponse, RemoveMasterRequest,
    RemoveMasterResponse,
};
use ebla_proto::v1::{
    CancelJobRequest, CancelJobResponse, ChangeTableKeyRequest, ChangeTableKeyResponse, ChangeTableRequest,
    ChangeTableResponse, CheckJobRequest, CheckJobResponse, CreateBackupRequest, CreateBackupResponse,
    CreateTableRequest, CreateTableResponse, DescribeJobRequest, DescribeJobResponse, DescribeTableRequest,
    DescribeTableResponse, DescribeTabletRequest, DescribeTabletResponse, DropTableRequest,
    DropTableResponse, ExplainTabletRequest, ExplainTabletResponse, ForgetServerRequest,
    ForgetServerResponse, GetBalancerRequest, GetBalancerResponse, GetStatusRequest, GetStatusResponse,
    ListBackupAttemptsRequest, ListBackupAttemptsResponse, ListBackupSchedulesRequest,
    ListBackupSchedulesResponse, ListJobsRequest, ListJobsResponse, ListServersRequest, ListServersResponse,
    ListTablesRequest, ListTablesResponse, ListTabletsRequest, ListTabletsResponse, MergeTabletsRequest,
    MergeTabletsResponse, MoveTabletRequest, MoveTabletResponse, PauseBalancerRequest, PauseBalancerResponse,
    ReconfigureTableRequest, ReconfigureTableResponse, RecoverTabletsRequest, RecoverTabletsResponse,
    RemoveBackupScheduleRequest, RemoveBackupScheduleResponse, RestoreBackupRequest, RestoreBackupResponse,
    SetBackupScheduleRequest, SetBackupScheduleResponse, SetServerDutyRequest, SetServerDutyResponse,
    SplitTabletRequest, SplitTabletResponse, TransferLeaderRequest, TransferLeaderResponse,
};
use std::time::Duration;
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct Admin {
    pub shared: Shared,
    pub events: Events,
}

impl Admin {
    /// Does the work of a call once its caller is known to have the right to it, and answers within `limit`.
    async fn admitted<T, A, W>(
        &self,
        limit: Duration,
        request: Request<T>,
        work: impl FnOnce(T) -> W,
    ) -> Result<Response<A>, Status>
    where
        T: Named,
        W: Future<Output = Result<A, ApiError>>,
    {
        within(limit, async { work(rights::admitted(&self.shared, request).await?).await }).await
    }

    async fn list_tablets(
        &self,
        caller: &Caller,
        request: &ListTabletsRequest,
    ) -> Result<ListTabletsResponse, ApiError> {
        self.shared.confirm_leading().await?;
        caller.check_somewhere(Action::Operate)?;
        if !request.table.is_empty() {
            caller.check_knows(&request.table)?;
        }
        let state = self.shared.raft.view().state();
        let is_seen = |tablet: &&Tablet| may_see_tablet(caller, &state, tablet.id);
        let mut tables: Vec<&Table> = match request.table.as_str() {
            "" => state.tables().filter(|table| table.role() == TableRole::User).collect(),
            name => vec![state.table_named(name).ok_or_else(|| no_table(name))?],
        };
        tables.sort_by(|a, b| a.name.cmp(&b.name));
        let summary = |tablet: &Tablet| summary::tablet(&self.shared, &state, tablet);
        // With the first page, if there are several.
        let mut awaited = summary::awaited_servers(&self.shared, &state);
        awaited.retain(|awaited| tables.iter().any(|table| table.name == awaited.table));
        awaited.retain(|awaited| may_see_tablet(caller, &state, TabletId(awaited.tablet_id)));
        if !request.resume.is_empty() {
            awaited.clear();
        }
        if !request.paged {
            let tablets = tables.iter().flat_map(|table| state.tablets_of(table.id));
            let tablets = tablets.filter(is_seen).map(summary);
            return Ok(ListTabletsResponse { tablets: tablets.collect(), resume: Bytes::new(), awaited });
        }
        let placed = tables.iter().flat_map(|table| {
            let place = |tablet: &Tablet| place_in_list(table.name.as_bytes(), tablet.range.start());
            state.tablets_of(table.id).filter(is_seen).map(move |tablet| (place(tablet), tablet))
        });
        let (tablets, resume) = page(placed, &request.resume, 0, summary);
        Ok(ListTabletsResponse { tablets, resume, awaited })
    }

    async fn describe_table(&self, caller: &Caller, name: &str) -> Result<DescribeTableResponse, ApiError> {
        caller.check_knows(name)?;
        self.shared.confirm_leading().await?;
        if marks::is_awaited(&self.shared.raft.view().state(), name) {
            marks::await_decided(&self.shared).await;
        }
        let state = self.shared.raft.view().state();
        let table = state.table_named(name).ok_or_else(|| no_table(name))?;
        Ok(DescribeTableResponse {
            table: Some(summary::table(&self.shared, &state, table, caller)),
            failures_tolerated: table.spec.failures_tolerated(),
            key: state.keyring().of(table.id).and_then(|keys| keys.last()).map(key_to_wire),
        })
    }

    async fn describe_tablet(
        &self,
        request: DescribeTabletRequest,
    ) -> Result<DescribeTabletResponse, ApiError> {
        self.shared.confirm_leading().await?;
        let (state, id) = (self.shared.raft.view().state(), TabletId(request.id));
        let tablet = state.tablet(id).ok_or_else(|| no_tablet(&state, id))?;
        Ok(DescribeTabletResponse { tablet: Some(summary::tablet(&self.shared, &state, tablet)) })
    }

    async fn list_tables(
        &self,
        caller: &Caller,
        request: &ListTablesRequest,
    ) -> Result<ListTablesResponse, ApiError> {
        let finder = memchr::memmem::Finder::new(&request.mentioning);
        let has_text = |bytes: &[u8]| finder.find(bytes).is_some();
        let mentions = |table: &&Table| {
            has_text(table.name.as_bytes())
                || table.definitions.iter().any(|it| has_text(it.name.as_bytes()) || has_text(&it.bytes))
        };
        self.shared.confirm_leading().await?;
        if !request.system {
            marks::await_decided(&self.shared).await;
        }
        let state = self.shared.raft.view().state();
        let is_wanted = |table: &&Table| request.system || table.role() == TableRole::User;
        let is_known = |table: &&Table| caller.seen_of(&table.name, &KeyRange::all()).is_some();
        let mut tables: Vec<&Table> =
            state.tables().filter(is_wanted).filter(mentions).filter(is_known).collect();
        tables.sort_by(|a, b| a.name.cmp(&b.name));
        let tables =
            tables.into_iter().map(|table| summary::table(&self.shared, &state, table, caller)).collect();
        Ok(ListTablesResponse { tables })
    }

    async fn list_servers(&self, caller: &Caller) -> Result<ListServersResponse, ApiError> {
        self.shared.confirm_leading().await?;
        let state = self.shared.raft.view().state();
        Ok(ListServersResponse {
            servers: rights::seen_servers(caller, summary::servers(&self.shared, &state)),
        })
    }

    async fn get_status(&self) -> Result<GetStatusResponse, ApiError> {
        self.shared.confirm_leading().await?;
        let state = self.shared.raft.view().state();
        Ok(summary::status(&self.shared, &state))
    }
}

#[ebla_service::service]
impl AdminService for Admin {
    async fn create_table(
        &self,
        request: Request<CreateTableRequest>,
    ) -> Result<Response<CreateTableResponse>, Status> {
        let limit = tables::create_limit(request.get_ref().split_keys.len());
        self.admitted(limit, request, |request| tables::create(&self.shared, request)).await
    }

    async fn list_tables(
        &self,
        request: Request<ListTablesRequest>,
    ) -> Result<Response<ListTablesResponse>, Status> {
        within(ADMIN_TIMEOUT, self.list_tables(&Caller::of(&request)?, request.get_ref())).await
    }

    async fn describe_table(
        &self,
        request: Request<DescribeTableRequest>,
    ) -> Result<Response<DescribeTableResponse>, Status> {
        let caller = Caller::of(&request)?;
        within(ADMIN_TIMEOUT, self.describe_table(&caller, &request.get_ref().name)).await
    }

    async fn change_table(
        &self,
        request: Request<ChangeTableRequest>,
    ) -> Result<Response<ChangeTableResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| tables::change(&self.shared, request)).await
    }

    async fn reconfigure_table(
        &self,
        request: Request<ReconfigureTableRequest>,
    ) -> Result<Response<ReconfigureTableResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| reconfigure::reconfigure(&self.shared, request)).await
    }

    async fn change_table_key(
        &self,
        request: Request<ChangeTableKeyRequest>,
    ) -> Result<Response<ChangeTableKeyResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| keys::change(&self.shared, request)).await
    }

    async fn drop_table(
        &self,
        request: Request<DropTableRequest>,
    ) -> Result<Response<DropTableResponse>, Status> {
        let caller = Caller::of(&request)?;
        self.admitted(ADMIN_TIMEOUT, request, |request| {
            super::drop_table::drop_table(&self.shared, &caller, request)
        })
        .await
    }

    async fn list_tablets(
        &self,
        request: Request<ListTabletsRequest>,
    ) -> Result<Response<ListTabletsResponse>, Status> {
        within(ADMIN_TIMEOUT, self.list_tablets(&Caller::of(&request)?, request.get_ref())).await
    }

    async fn describe_tablet(
        &self,
        request: Request<DescribeTabletRequest>,
    ) -> Result<Response<DescribeTabletResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| self.describe_tablet(request)).await
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let limit = TRANSFER_LEADER_TIMEOUT + ADMIN_TIMEOUT;
        self.admitted(limit, request, |request| transfer_leader(&self.shared, &self.events, request)).await
    }

    async fn recover_tablets(
        &self,
        request: Request<RecoverTabletsRequest>,
    ) -> Result<Response<RecoverTabletsResponse>, Status> {
        let limit = RECOVER_TIMEOUT + ADMIN_TIMEOUT;
        self.admitted(limit, request, |request| recover_tablets(&self.shared, &self.events, request)).await
    }

    async fn split_tablet(
        &self,
        request: Request<SplitTabletRequest>,
    ) -> Result<Response<SplitTabletResponse>, Status> {
        let limit = SPLIT_TIMEOUT + ADMIN_TIMEOUT;
        self.admitted(limit, request, |request| split_tablet(&self.shared, request)).await
    }

    async fn merge_tablets(
        &self,
        request: Request<MergeTabletsRequest>,
    ) -> Result<Response<MergeTabletsResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| merge::merge_tablets(&self.shared, request)).await
    }

    async fn move_tablet(
        &self,
        request: Request<MoveTabletRequest>,
    ) -> Result<Response<MoveTabletResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| moves::move_tablet(&self.shared, request)).await
    }

    async fn check_job(
        &self,
        request: Request<CheckJobRequest>,
    ) -> Result<Response<CheckJobResponse>, Status> {
        let caller = Caller::of(&request)?;
        let check = |request| check_job(&self.shared, &self.events, &caller, request);
        self.admitted(BACKUP_REQUEST_TIMEOUT, request, check).await
    }

    async fn set_server_duty(
        &self,
        request: Request<SetServerDutyRequest>,
    ) -> Result<Response<SetServerDutyResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| moves::set_duty(&self.shared, request)).await
    }

    async fn forget_server(
        &self,
        request: Request<ForgetServerRequest>,
    ) -> Result<Response<ForgetServerResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| dead_servers::forget(&self.shared, request)).await
    }

    async fn declare_dead(
        &self,
        request: Request<v1::DeclareDeadRequest>,
    ) -> Result<Response<v1::DeclareDeadResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| dead_servers::declare(&self.shared, request)).await
    }

    async fn list_jobs(
        &self,
        request: Request<ListJobsRequest>,
    ) -> Result<Response<ListJobsResponse>, Status> {
        within(ADMIN_TIMEOUT, job::list(&self.shared, &Caller::of(&request)?, request.get_ref())).await
    }

    async fn describe_job(
        &self,
        request: Request<DescribeJobRequest>,
    ) -> Result<Response<DescribeJobResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| job::describe(&self.shared, request)).await
    }

    async fn cancel_job(
        &self,
        request: Request<CancelJobRequest>,
    ) -> Result<Response<CancelJobResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| job::cancel(&self.shared, request)).await
    }

    async fn get_balancer(
        &self,
        request: Request<GetBalancerRequest>,
    ) -> Result<Response<GetBalancerResponse>, Status> {
        within(ADMIN_TIMEOUT, balancer::status(&self.shared, request.into_inner())).await
    }

    async fn pause_balancer(
        &self,
        request: Request<PauseBalancerRequest>,
    ) -> Result<Response<PauseBalancerResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| balancer::pause(&self.shared, request)).await
    }

    async fn explain_tablet(
        &self,
        request: Request<ExplainTabletRequest>,
    ) -> Result<Response<ExplainTabletResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| balancer::explain(&self.shared, request)).await
    }

    async fn create_backup(
        &self,
        request: Request<CreateBackupRequest>,
    ) -> Result<Response<CreateBackupResponse>, Status> {
        self.admitted(BACKUP_REQUEST_TIMEOUT, request, |request| backup::create(&self.shared, request)).await
    }

    async fn restore_backup(
        &self,
        request: Request<RestoreBackupRequest>,
    ) -> Result<Response<RestoreBackupResponse>, Status> {
        self.admitted(BACKUP_REQUEST_TIMEOUT, request, |request| backup::restore(&self.shared, request)).await
    }

    async fn drill_backup(
        &self,
        request: Request<v1::DrillBackupRequest>,
    ) -> Result<Response<v1::DrillBackupResponse>, Status> {
        self.admitted(BACKUP_REQUEST_TIMEOUT, request, |request| backup::drill(&self.shared, request)).await
    }

    async fn list_backup_attempts(
        &self,
        _: Request<ListBackupAttemptsRequest>,
    ) -> Result<Response<ListBackupAttemptsResponse>, Status> {
        within(ADMIN_TIMEOUT, backup::attempts(&self.shared)).await
    }

    async fn set_backup_schedule(
        &self,
        request: Request<SetBackupScheduleRequest>,
    ) -> Result<Response<SetBackupScheduleResponse>, Status> {
        self.admitted(BACKUP_REQUEST_TIMEOUT, request, |request| backup::set_schedule(&self.shared, request))
            .await
    }

    async fn remove_backup_schedule(
        &self,
        request: Request<RemoveBackupScheduleRequest>,
    ) -> Result<Response<RemoveBackupScheduleResponse>, Status> {
        self.admitted(BACKUP_REQUEST_TIMEOUT, request, |request| {
            backup::remove_schedule(&self.shared, request)
        })
        .await
    }

    async fn list_backup_schedules(
        &self,
        _: Request<ListBackupSchedulesRequest>,
    ) -> Result<Response<ListBackupSchedulesResponse>, Status> {
        within(ADMIN_TIMEOUT, backup::schedules(&self.shared)).await
    }

    async fn list_servers(
        &self,
        request: Request<ListServersRequest>,
    ) -> Result<Response<ListServersResponse>, Status> {
        within(ADMIN_TIMEOUT, self.list_servers(&Caller::of(&request)?)).await
    }

    async fn list_masters(
        &self,
        _: Request<ListMastersRequest>,
    ) -> Result<Response<ListMastersResponse>, Status> {
        within(ADMIN_TIMEOUT, masters::list(&self.shared)).await
    }

    async fn add_master(
        &self,
        request: Request<AddMasterRequest>,
    ) -> Result<Response<AddMasterResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| masters::add(&self.shared, request)).await
    }

    async fn remove_master(
        &self,
        request: Request<RemoveMasterRequest>,
    ) -> Result<Response<RemoveMasterResponse>, Status> {
        self.admitted(ADMIN_TIMEOUT, request, |request| masters::remove(&self.shared, request)).await
    }

    async fn get_status(&self, _: Request<GetStatusRequest>) -> Result<Response<GetStatusResponse>, Status> {
        within(ADMIN_TIMEOUT, self.get_status()).await
    }
}
