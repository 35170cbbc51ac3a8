//! Every call of a public service, and every case of a `oneof` in a request.

use crate::is;
use ebla_client::{Bytes, v1};
use futures::stream::empty;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

async fn access_service(
    mut service: v1::access_service_client::AccessServiceClient<Channel>,
) -> Result<(), Status> {
    is::<v1::CreateTokenResponse>(
        service.create_token(v1::CreateTokenRequest::default()).await?.into_inner(),
    );
    is::<v1::ListTokensResponse>(service.list_tokens(v1::ListTokensRequest::default()).await?.into_inner());
    is::<v1::DescribeTokenResponse>(
        service.describe_token(v1::DescribeTokenRequest::default()).await?.into_inner(),
    );
    is::<v1::RevokeTokenResponse>(
        service.revoke_token(v1::RevokeTokenRequest::default()).await?.into_inner(),
    );
    is::<v1::RotateTokenResponse>(
        service.rotate_token(v1::RotateTokenRequest::default()).await?.into_inner(),
    );
    is::<v1::LimitTokenResponse>(service.limit_token(v1::LimitTokenRequest::default()).await?.into_inner());
    Ok(())
}

async fn audit_service(
    mut service: v1::audit_service_client::AuditServiceClient<Channel>,
) -> Result<(), Status> {
    is::<Streaming<v1::TailAuditResponse>>(
        service.tail_audit(v1::TailAuditRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn admin_service(
    mut service: v1::admin_service_client::AdminServiceClient<Channel>,
) -> Result<(), Status> {
    is::<v1::CreateTableResponse>(
        service.create_table(v1::CreateTableRequest::default()).await?.into_inner(),
    );
    is::<v1::CreateTableInZoneResponse>(
        service.create_table_in_zone(v1::CreateTableInZoneRequest::default()).await?.into_inner(),
    );
    is::<v1::ListTablesResponse>(service.list_tables(v1::ListTablesRequest::default()).await?.into_inner());
    is::<v1::DescribeTableResponse>(
        service.describe_table(v1::DescribeTableRequest::default()).await?.into_inner(),
    );
    is::<v1::ChangeTableResponse>(
        service.change_table(v1::ChangeTableRequest::default()).await?.into_inner(),
    );
    is::<v1::ChangeTableKeyResponse>(
        service.change_table_key(v1::ChangeTableKeyRequest::default()).await?.into_inner(),
    );
    is::<v1::DropTableResponse>(service.drop_table(v1::DropTableRequest::default()).await?.into_inner());
    is::<v1::ListTabletsResponse>(
        service.list_tablets(v1::ListTabletsRequest::default()).await?.into_inner(),
    );
    is::<v1::DescribeTabletResponse>(
        service.describe_tablet(v1::DescribeTabletRequest::default()).await?.into_inner(),
    );
    is::<v1::TransferLeaderResponse>(
        service.transfer_leader(v1::TransferLeaderRequest::default()).await?.into_inner(),
    );
    is::<v1::SplitTabletResponse>(
        service.split_tablet(v1::SplitTabletRequest::default()).await?.into_inner(),
    );
    is::<v1::MergeTabletsResponse>(
        service.merge_tablets(v1::MergeTabletsRequest::default()).await?.into_inner(),
    );
    is::<v1::MoveTabletResponse>(service.move_tablet(v1::MoveTabletRequest::default()).await?.into_inner());
    is::<v1::CheckJobResponse>(service.check_job(v1::CheckJobRequest::default()).await?.into_inner());
    is::<v1::RecoverTabletsResponse>(
        service.recover_tablets(v1::RecoverTabletsRequest::default()).await?.into_inner(),
    );
    is::<v1::ListJobsResponse>(service.list_jobs(v1::ListJobsRequest::default()).await?.into_inner());
    is::<v1::DescribeJobResponse>(
        service.describe_job(v1::DescribeJobRequest::default()).await?.into_inner(),
    );
    is::<v1::CancelJobResponse>(service.cancel_job(v1::CancelJobRequest::default()).await?.into_inner());
    is::<v1::ListServersResponse>(
        service.list_servers(v1::ListServersRequest::default()).await?.into_inner(),
    );
    is::<v1::SetServerDutyResponse>(
        service.set_server_duty(v1::SetServerDutyRequest::default()).await?.into_inner(),
    );
    is::<v1::ForgetServerResponse>(
        service.forget_server(v1::ForgetServerRequest::default()).await?.into_inner(),
    );
    is::<v1::GetBalancerResponse>(
        service.get_balancer(v1::GetBalancerRequest::default()).await?.into_inner(),
    );
    is::<v1::PauseBalancerResponse>(
        service.pause_balancer(v1::PauseBalancerRequest::default()).await?.into_inner(),
    );
    is::<v1::ExplainTabletResponse>(
        service.explain_tablet(v1::ExplainTabletRequest::default()).await?.into_inner(),
    );
    is::<v1::CreateBackupResponse>(
        service.create_backup(v1::CreateBackupRequest::default()).await?.into_inner(),
    );
    is::<v1::RestoreBackupResponse>(
        service.restore_backup(v1::RestoreBackupRequest::default()).await?.into_inner(),
    );
    is::<v1::ListBackupAttemptsResponse>(
        service.list_backup_attempts(v1::ListBackupAttemptsRequest::default()).await?.into_inner(),
    );
    is::<v1::SetBackupScheduleResponse>(
        service.set_backup_schedule(v1::SetBackupScheduleRequest::default()).await?.into_inner(),
    );
    is::<v1::RemoveBackupScheduleResponse>(
        service.remove_backup_schedule(v1::RemoveBackupScheduleRequest::default()).await?.into_inner(),
    );
    is::<v1::ListBackupSchedulesResponse>(
        service.list_backup_schedules(v1::ListBackupSchedulesRequest::default()).await?.into_inner(),
    );
    is::<v1::ListMastersResponse>(
        service.list_masters(v1::ListMastersRequest::default()).await?.into_inner(),
    );
    is::<v1::AddMasterResponse>(service.add_master(v1::AddMasterRequest::default()).await?.into_inner());
    is::<v1::RemoveMasterResponse>(
        service.remove_master(v1::RemoveMasterRequest::default()).await?.into_inner(),
    );
    is::<v1::GetStatusResponse>(service.get_status(v1::GetStatusRequest::default()).await?.into_inner());
    Ok(())
}

async fn debug_service(
    mut service: v1::debug_service_client::DebugServiceClient<Channel>,
) -> Result<(), Status> {
    is::<Streaming<v1::InspectResponse>>(service.inspect(v1::InspectRequest::default()).await?.into_inner());
    Ok(())
}

async fn heat_service(
    mut service: v1::heat_service_client::HeatServiceClient<Channel>,
) -> Result<(), Status> {
    is::<v1::GetHeatResponse>(service.get_heat(v1::GetHeatRequest::default()).await?.into_inner());
    is::<v1::GetHeatHistoryResponse>(
        service.get_heat_history(v1::GetHeatHistoryRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn kv_service(mut service: v1::kv_service_client::KvServiceClient<Channel>) -> Result<(), Status> {
    is::<v1::GetResponse>(service.get(v1::GetRequest::default()).await?.into_inner());
    is::<v1::WriteResponse>(service.write(v1::WriteRequest::default()).await?.into_inner());
    is::<Streaming<v1::ScanResponse>>(service.scan(v1::ScanRequest::default()).await?.into_inner());
    is::<Streaming<v1::PipeResponse>>(service.pipe(empty::<v1::PipeRequest>()).await?.into_inner());
    is::<v1::OpenLineResponse>(service.open_line(v1::OpenLineRequest::default()).await?.into_inner());
    is::<v1::GetOutcomeResponse>(service.get_outcome(v1::GetOutcomeRequest::default()).await?.into_inner());
    Ok(())
}

async fn log_service(mut service: v1::log_service_client::LogServiceClient<Channel>) -> Result<(), Status> {
    is::<Streaming<v1::ReadResponse>>(service.read(v1::ReadRequest::default()).await?.into_inner());
    is::<Streaming<v1::ConsumeResponse>>(service.consume(empty::<v1::ConsumeRequest>()).await?.into_inner());
    is::<v1::ListTopicsResponse>(service.list_topics(v1::ListTopicsRequest::default()).await?.into_inner());
    is::<v1::ListGroupsResponse>(service.list_groups(v1::ListGroupsRequest::default()).await?.into_inner());
    is::<v1::ListDeadLettersResponse>(
        service.list_dead_letters(v1::ListDeadLettersRequest::default()).await?.into_inner(),
    );
    is::<v1::DeleteGroupResponse>(
        service.delete_group(v1::DeleteGroupRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn lost_service(
    mut service: v1::lost_service_client::LostServiceClient<Channel>,
) -> Result<(), Status> {
    is::<v1::ListLostResponse>(service.list_lost(v1::ListLostRequest::default()).await?.into_inner());
    is::<Streaming<v1::ShowLostResponse>>(
        service.show_lost(v1::ShowLostRequest::default()).await?.into_inner(),
    );
    is::<v1::DiscardLostResponse>(
        service.discard_lost(v1::DiscardLostRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn metadata_service(
    mut service: v1::metadata_service_client::MetadataServiceClient<Channel>,
) -> Result<(), Status> {
    is::<Streaming<v1::GetMetadataResponse>>(
        service.get_metadata(v1::GetMetadataRequest::default()).await?.into_inner(),
    );
    is::<v1::SetMastersResponse>(service.set_masters(v1::SetMastersRequest::default()).await?.into_inner());
    is::<v1::DiscardCopiesResponse>(
        service.discard_copies(v1::DiscardCopiesRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn room_service(
    mut service: v1::room_service_client::RoomServiceClient<Channel>,
) -> Result<(), Status> {
    is::<Streaming<v1::SubscribeResponse>>(
        service.subscribe(empty::<v1::SubscribeRequest>()).await?.into_inner(),
    );
    is::<v1::PublishResponse>(service.publish(v1::PublishRequest::default()).await?.into_inner());
    is::<Streaming<v1::PublishStreamResponse>>(
        service.publish_stream(empty::<v1::PublishStreamRequest>()).await?.into_inner(),
    );
    is::<v1::WhoResponse>(service.who(v1::WhoRequest::default()).await?.into_inner());
    Ok(())
}

async fn route_service(
    mut service: v1::route_service_client::RouteServiceClient<Channel>,
) -> Result<(), Status> {
    is::<v1::GetRoutesResponse>(service.get_routes(v1::GetRoutesRequest::default()).await?.into_inner());
    is::<Streaming<v1::WatchRoutesResponse>>(
        service.watch_routes(v1::WatchRoutesRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn series_service(
    mut service: v1::series_service_client::SeriesServiceClient<Channel>,
) -> Result<(), Status> {
    is::<v1::QueryResponse>(service.query(v1::QueryRequest::default()).await?.into_inner());
    is::<v1::ListSeriesResponse>(service.list_series(v1::ListSeriesRequest::default()).await?.into_inner());
    is::<v1::GetSpreadsResponse>(service.get_spreads(v1::GetSpreadsRequest::default()).await?.into_inner());
    is::<v1::SpreadSeriesResponse>(
        service.spread_series(v1::SpreadSeriesRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn split_service(
    mut service: v1::split_service_client::SplitServiceClient<Channel>,
) -> Result<(), Status> {
    is::<v1::SuggestSplitResponse>(
        service.suggest_split(v1::SuggestSplitRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn upgrade_service(
    mut service: v1::upgrade_service_client::UpgradeServiceClient<Channel>,
) -> Result<(), Status> {
    is::<v1::FinalizeUpgradeResponse>(
        service.finalize_upgrade(v1::FinalizeUpgradeRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn verify_service(
    mut service: v1::verify_service_client::VerifyServiceClient<Channel>,
) -> Result<(), Status> {
    is::<Streaming<v1::VerifyTabletResponse>>(
        service.verify_tablet(v1::VerifyTabletRequest::default()).await?.into_inner(),
    );
    Ok(())
}

async fn watch_service(
    mut service: v1::watch_service_client::WatchServiceClient<Channel>,
) -> Result<(), Status> {
    is::<Streaming<v1::WatchResponse>>(service.watch(v1::WatchRequest::default()).await?.into_inner());
    Ok(())
}

fn check_job_request_job(case: v1::check_job_request::Job) {
    use v1::check_job_request::Job;
    match case {
        Job::MoveTablet(it) => is::<v1::MoveTabletRequest>(it),
        Job::MergeTablets(it) => is::<v1::MergeTabletsRequest>(it),
    }
}

fn consume_request_request(case: v1::consume_request::Request) {
    use v1::consume_request::Request;
    match case {
        Request::Join(it) => is::<v1::JoinGroup>(it),
        Request::Ack(it) => is::<v1::AckMessages>(it),
        Request::Reject(it) => is::<v1::RejectMessage>(it),
        Request::StillHere(it) => is::<v1::StillHere>(it),
    }
}

fn watch_request_begin(case: v1::watch_request::Begin) {
    use v1::watch_request::Begin;
    match case {
        Begin::SinceTs(it) => is::<u64>(it),
        Begin::Token(it) => is::<Bytes>(it),
        Begin::SnapshotTs(it) => is::<u64>(it),
    }
}

fn write_op_op(case: v1::write_op::Op) {
    use v1::write_op::Op;
    match case {
        Op::Set(it) => is::<v1::SetOp>(it),
        Op::Delete(it) => is::<v1::DeleteOp>(it),
        Op::Add(it) => is::<v1::AddOp>(it),
        Op::DeleteRange(it) => is::<v1::DeleteRangeOp>(it),
        Op::Replay(it) => is::<v1::ReplayOp>(it),
        Op::Append(it) => is::<v1::AppendOp>(it),
        Op::Points(it) => is::<v1::PointsOp>(it),
    }
}

fn write_op_condition(case: v1::write_op::Condition) {
    use v1::write_op::Condition;
    match case {
        Condition::Absent(it) => is::<bool>(it),
        Condition::IfTs(it) => is::<u64>(it),
        Condition::IfValue(it) => is::<Bytes>(it),
    }
}

fn pipe_call_call(case: v1::pipe_call::Call) {
    use v1::pipe_call::Call;
    match case {
        Call::Get(it) => is::<v1::GetRequest>(it),
        Call::Write(it) => is::<v1::WriteRequest>(it),
        Call::Scan(it) => is::<v1::ScanRequest>(it),
    }
}

fn result_op_op(case: v1::result_op::Op) {
    use v1::result_op::Op;
    match case {
        Op::Set(it) => is::<Bytes>(it),
        Op::Add(it) => is::<i64>(it),
        Op::Delete(it) => is::<bool>(it),
    }
}
