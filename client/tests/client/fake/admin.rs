//! Calls of operators. Only the last server answers as a master; the others point at it.

use super::Server;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::admin_service_server::AdminService;
use tonic::{Request, Response, Status, async_trait};

impl Server {
    fn check_leads(&self) -> Result<(), ApiError> {
        let leader = self.routes.borrow().masters.last().cloned().unwrap();
        if leader.id == self.id {
            return Ok(());
        }
        Err(ApiError::new(Reason::NotLeader, "another master leads").with("leader", leader.address))
    }
}

#[async_trait]
impl AdminService for Server {
    async fn list_tables(
        &self,
        _: Request<v1::ListTablesRequest>,
    ) -> Result<Response<v1::ListTablesResponse>, Status> {
        self.check_leads()?;
        let table = Some(v1::Table { id: 1, name: "t".to_owned(), ..v1::Table::default() });
        Ok(Response::new(v1::ListTablesResponse {
            tables: vec![v1::TableSummary { table, ..Default::default() }],
        }))
    }

    async fn create_table(
        &self,
        _: Request<v1::CreateTableRequest>,
    ) -> Result<Response<v1::CreateTableResponse>, Status> {
        Err(ApiError::new(Reason::TableExists, "there is such a table").into())
    }

    async fn describe_table(
        &self,
        request: Request<v1::DescribeTableRequest>,
    ) -> Result<Response<v1::DescribeTableResponse>, Status> {
        if request.get_ref().name == "t" {
            return Ok(Response::new(v1::DescribeTableResponse::default()));
        }
        Err(ApiError::new(Reason::TableNotFound, "there is no such table").into())
    }

    async fn drop_table(
        &self,
        _: Request<v1::DropTableRequest>,
    ) -> Result<Response<v1::DropTableResponse>, Status> {
        Err(ApiError::new(Reason::TableNotFound, "there is no such table").into())
    }

    async fn recover_tablets(
        &self,
        _: Request<v1::RecoverTabletsRequest>,
    ) -> Result<Response<v1::RecoverTabletsResponse>, Status> {
        Ok(Response::new(v1::RecoverTabletsResponse::default()))
    }

    async fn split_tablet(
        &self,
        _: Request<v1::SplitTabletRequest>,
    ) -> Result<Response<v1::SplitTabletResponse>, Status> {
        Err(ApiError::new(Reason::TabletNotFound, "there is no such tablet").into())
    }

    async fn list_jobs(
        &self,
        _: Request<v1::ListJobsRequest>,
    ) -> Result<Response<v1::ListJobsResponse>, Status> {
        Ok(Response::new(v1::ListJobsResponse::default()))
    }

    async fn describe_job(
        &self,
        _: Request<v1::DescribeJobRequest>,
    ) -> Result<Response<v1::DescribeJobResponse>, Status> {
        Err(ApiError::new(Reason::JobNotFound, "there is no such job").into())
    }

    async fn merge_tablets(
        &self,
        _: Request<v1::MergeTabletsRequest>,
    ) -> Result<Response<v1::MergeTabletsResponse>, Status> {
        Err(Status::internal("the fake merges nothing"))
    }

    async fn move_tablet(
        &self,
        _: Request<v1::MoveTabletRequest>,
    ) -> Result<Response<v1::MoveTabletResponse>, Status> {
        Err(Status::internal("the fake moves nothing"))
    }

    async fn check_job(
        &self,
        _: Request<v1::CheckJobRequest>,
    ) -> Result<Response<v1::CheckJobResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn change_table(
        &self,
        _: Request<v1::ChangeTableRequest>,
    ) -> Result<Response<v1::ChangeTableResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn reconfigure_table(
        &self,
        _: Request<v1::ReconfigureTableRequest>,
    ) -> Result<Response<v1::ReconfigureTableResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn change_table_key(
        &self,
        _: Request<v1::ChangeTableKeyRequest>,
    ) -> Result<Response<v1::ChangeTableKeyResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn set_server_duty(
        &self,
        _: Request<v1::SetServerDutyRequest>,
    ) -> Result<Response<v1::SetServerDutyResponse>, Status> {
        Err(Status::internal("the fake drains nothing"))
    }

    async fn forget_server(
        &self,
        _: Request<v1::ForgetServerRequest>,
    ) -> Result<Response<v1::ForgetServerResponse>, Status> {
        Err(Status::internal("the fake forgets nothing"))
    }

    async fn declare_dead(
        &self,
        _: Request<v1::DeclareDeadRequest>,
    ) -> Result<Response<v1::DeclareDeadResponse>, Status> {
        Err(Status::internal("the fake gives up no server"))
    }

    async fn cancel_job(
        &self,
        _: Request<v1::CancelJobRequest>,
    ) -> Result<Response<v1::CancelJobResponse>, Status> {
        Err(ApiError::new(Reason::JobNotFound, "there is no such job").into())
    }

    async fn create_backup(
        &self,
        _: Request<v1::CreateBackupRequest>,
    ) -> Result<Response<v1::CreateBackupResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn restore_backup(
        &self,
        _: Request<v1::RestoreBackupRequest>,
    ) -> Result<Response<v1::RestoreBackupResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn list_backup_attempts(
        &self,
        _: Request<v1::ListBackupAttemptsRequest>,
    ) -> Result<Response<v1::ListBackupAttemptsResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn set_backup_schedule(
        &self,
        _: Request<v1::SetBackupScheduleRequest>,
    ) -> Result<Response<v1::SetBackupScheduleResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn remove_backup_schedule(
        &self,
        _: Request<v1::RemoveBackupScheduleRequest>,
    ) -> Result<Response<v1::RemoveBackupScheduleResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn list_backup_schedules(
        &self,
        _: Request<v1::ListBackupSchedulesRequest>,
    ) -> Result<Response<v1::ListBackupSchedulesResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn get_balancer(
        &self,
        _: Request<v1::GetBalancerRequest>,
    ) -> Result<Response<v1::GetBalancerResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn pause_balancer(
        &self,
        _: Request<v1::PauseBalancerRequest>,
    ) -> Result<Response<v1::PauseBalancerResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn explain_tablet(
        &self,
        _: Request<v1::ExplainTabletRequest>,
    ) -> Result<Response<v1::ExplainTabletResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn list_tablets(
        &self,
        _: Request<v1::ListTabletsRequest>,
    ) -> Result<Response<v1::ListTabletsResponse>, Status> {
        Err(Status::unimplemented("is no master"))
    }

    async fn describe_tablet(
        &self,
        _: Request<v1::DescribeTabletRequest>,
    ) -> Result<Response<v1::DescribeTabletResponse>, Status> {
        Err(ApiError::new(Reason::TabletNotFound, "there is no such tablet").into())
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let v1::TransferLeaderRequest { tablet_id, server_id } = *request.get_ref();
        if tablet_id == 1 && server_id == 2 {
            let tablet = v1::Tablet { id: 1, leader_server_id: 2, ..Default::default() };
            let tablet = Some(v1::TabletSummary { tablet: Some(tablet), ..Default::default() });
            return Ok(Response::new(v1::TransferLeaderResponse { tablet, job_id: 7 }));
        }
        if tablet_id == 1 && server_id == 3 {
            return Err(ApiError::new(Reason::TimedOut, "it did not take over").into());
        }
        if tablet_id == 1 {
            return Err(ApiError::new(Reason::NotTransferable, "that copy is not in sync").into());
        }
        Err(ApiError::new(Reason::TabletNotFound, "there is no such tablet").into())
    }

    async fn list_servers(
        &self,
        _: Request<v1::ListServersRequest>,
    ) -> Result<Response<v1::ListServersResponse>, Status> {
        if self.state.lock().unwrap().faults.no_masters {
            return Err(Status::unimplemented("is no master"));
        }
        self.check_leads()?;
        let servers = self.routes.borrow().servers.clone();
        let summary = |server| v1::ServerSummary { server: Some(server), ..Default::default() };
        Ok(Response::new(v1::ListServersResponse { servers: servers.into_iter().map(summary).collect() }))
    }

    async fn get_status(
        &self,
        _: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::GetStatusResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn drill_backup(
        &self,
        _: Request<v1::DrillBackupRequest>,
    ) -> Result<Response<v1::DrillBackupResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn list_masters(
        &self,
        _: Request<v1::ListMastersRequest>,
    ) -> Result<Response<v1::ListMastersResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn add_master(
        &self,
        _: Request<v1::AddMasterRequest>,
    ) -> Result<Response<v1::AddMasterResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }

    async fn remove_master(
        &self,
        _: Request<v1::RemoveMasterRequest>,
    ) -> Result<Response<v1::RemoveMasterResponse>, Status> {
        Err(Status::unimplemented("not part of the fake"))
    }
}
