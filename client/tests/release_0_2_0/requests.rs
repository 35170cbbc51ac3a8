//! Every request of a public service, and every message inside one, with each field and its type.

use ebla_client::{Bytes, v1};
use prost::Message;

/// Zero values are not encoded, so a server sees an empty request.
#[track_caller]
fn check(request: impl Message) {
    assert_eq!(request.encode_to_vec(), b"");
}

#[test]
fn requests_of_access_service() {
    check(v1::CreateTokenRequest {
        name: String::new(),
        rights: Vec::<String>::new(),
        ttl_ms: 0_u64,
        certificate: false,
        limits: None::<v1::TokenLimits>,
    });
    check(v1::ListTokensRequest {});
    check(v1::DescribeTokenRequest { name: String::new() });
    check(v1::RevokeTokenRequest { name: String::new() });
    check(v1::RotateTokenRequest { name: String::new(), former_ttl_ms: 0_u64 });
    check(v1::LimitTokenRequest {
        name: String::new(),
        requests_per_second: None::<u64>,
        bytes_per_second: None::<u64>,
        connections: None::<u64>,
    });
    check(v1::TokenLimits { requests_per_second: 0_u64, bytes_per_second: 0_u64, connections: 0_u64 });
}

#[test]
fn requests_of_audit_service() {
    check(v1::TailAuditRequest { lines: 0_u32, follow: false });
}

#[test]
fn requests_of_admin_service() {
    check(v1::CreateTableRequest {
        name: String::new(),
        spec: None::<v1::TableSpec>,
        split_keys: Vec::<Bytes>::new(),
    });
    check(v1::CreateTableInZoneRequest { table: None::<v1::CreateTableRequest>, leader_zone: String::new() });
    check(v1::ListTablesRequest { system: false });
    check(v1::DescribeTableRequest { name: String::new() });
    check(v1::ChangeTableRequest {
        name: String::new(),
        split_bytes: None::<u64>,
        split_load: None::<u64>,
        auto_merge: 0_i32,
        publish_changes: None::<bool>,
        memory_bytes_max: None::<u64>,
        eviction: 0_i32,
        keep_ms: None::<u64>,
        keep_lane_bytes: None::<u64>,
        leader_zone: None::<String>,
    });
    check(v1::ChangeTableKeyRequest { name: String::new(), action: 0_i32 });
    check(v1::DropTableRequest { name: String::new(), ..Default::default() });
    check(v1::ListTabletsRequest { table: String::new(), paged: false, resume: Bytes::new() });
    check(v1::DescribeTabletRequest { id: 0_u64 });
    check(v1::TransferLeaderRequest { tablet_id: 0_u64, server_id: 0_u64 });
    check(v1::SplitTabletRequest { tablet_id: 0_u64, split_keys: Vec::<Bytes>::new() });
    check(v1::MergeTabletsRequest { tablet_id: 0_u64, other_tablet_id: 0_u64 });
    check(v1::MoveTabletRequest { tablet_id: 0_u64, from_server_id: 0_u64, to_server_id: 0_u64 });
    check(v1::CheckJobRequest { job: None::<v1::check_job_request::Job> });
    check(v1::RecoverTabletsRequest { tablet_ids: Vec::<u64>::new(), confirmed: false });
    check(v1::ListJobsRequest { running: false });
    check(v1::DescribeJobRequest { id: 0_u64 });
    check(v1::CancelJobRequest { id: 0_u64 });
    check(v1::ListServersRequest {});
    check(v1::SetServerDutyRequest { server_id: 0_u64, duty: 0_i32 });
    check(v1::ForgetServerRequest { server_id: 0_u64 });
    check(v1::GetBalancerRequest { dry_run: false });
    check(v1::PauseBalancerRequest { paused: false });
    check(v1::ExplainTabletRequest { tablet_id: 0_u64 });
    check(v1::CreateBackupRequest {
        url: String::new(),
        tables: Vec::<String>::new(),
        at_ts: 0_u64,
        parent_id: String::new(),
        rate_bytes: 0_u64,
        encrypted: false,
        by: String::new(),
        ago_ms: 0_u64,
        ..Default::default()
    });
    check(v1::RestoreBackupRequest {
        url: String::new(),
        backup_id: String::new(),
        table: String::new(),
        new_name: String::new(),
        replicas: 0_u32,
        rate_bytes: 0_u64,
        by: String::new(),
    });
    check(v1::ListBackupAttemptsRequest {});
    check(v1::SetBackupScheduleRequest { schedule: None::<v1::BackupSchedule>, ..Default::default() });
    check(v1::RemoveBackupScheduleRequest { url: String::new() });
    check(v1::ListBackupSchedulesRequest {});
    check(v1::ListMastersRequest {});
    check(v1::AddMasterRequest { address: String::new(), instead_of_id: 0_u64 });
    check(v1::RemoveMasterRequest { id: 0_u64 });
    check(v1::GetStatusRequest {});
    check(v1::TableSpec {
        kind: 0_i32,
        replicas: 0_u32,
        min_in_sync: 0_u32,
        policy: 0_i32,
        ack: None::<v1::AckLevel>,
        retention_ms: 0_u64,
        split_bytes: 0_u64,
        split_load: None::<u64>,
        auto_merge: 0_i32,
        memory_bytes_max: None::<u64>,
        eviction: 0_i32,
        publish_changes: false,
        encrypted: false,
        shape: 0_i32,
        lanes: 0_u32,
        keep_ms: None::<u64>,
        keep_lane_bytes: None::<u64>,
        block_ms: 0_u64,
        rejoin_ms: 0_u64,
        kept_once_ms: None::<u64>,
        zones_apart: false,
    });
    check(v1::BackupSchedule {
        url: String::new(),
        every_ms: 0_u64,
        full_every_ms: 0_u64,
        keep: 0_u32,
        tables: Vec::<String>::new(),
        rate_bytes: 0_u64,
        encrypted: false,
        by: String::new(),
        last_backup_id: String::new(),
        last_ts: 0_u64,
        started_ms: 0_u64,
        next_ms: 0_u64,
        failures: 0_u32,
        error: String::new(),
        ..Default::default()
    });
    check(v1::AckLevel { kind: 0_i32, copies: 0_u32 });
}

#[test]
fn requests_of_debug_service() {
    check(v1::InspectRequest { profile_ms: 0_u64, keys: false, facts: false });
}

#[test]
fn requests_of_heat_service() {
    check(v1::GetHeatRequest { window_ms: 0_u64, limit: 0_u32 });
    check(v1::GetHeatHistoryRequest { by_minute: false, ranges_max: 0_u32 });
}

#[test]
fn requests_of_kv_service() {
    check(v1::GetRequest {
        table: String::new(),
        key: Bytes::new(),
        at_ts: 0_u64,
        consistency: 0_i32,
        staleness_ms: 0_u64,
        session: None::<v1::SessionToken>,
        message_bytes_max: 0_u64,
        part_from: 0_u64,
        part_ts: 0_u64,
        merged_copies: 0_u32,
    });
    check(v1::WriteRequest {
        table: String::new(),
        ops: Vec::<v1::WriteOp>::new(),
        ack: None::<v1::AckLevel>,
        timeout_ms: 0_u64,
        token: None::<v1::Token>,
        calls: 0_u32,
    });
    check(v1::ScanRequest {
        table: String::new(),
        from: Bytes::new(),
        to: Bytes::new(),
        prefix: Bytes::new(),
        limit: 0_u64,
        reverse: false,
        keys_only: false,
        at_ts: 0_u64,
        resume: Bytes::new(),
        count_only: false,
        message_bytes_max: 0_u64,
        merged_copies: 0_u32,
    });
    check(v1::PipeRequest { calls: Vec::<v1::PipeCall>::new(), message_bytes_max: 0_u64 });
    check(v1::OpenLineRequest {});
    check(v1::GetOutcomeRequest { token: None::<v1::Token>, table: String::new(), key: Bytes::new() });
    check(v1::SessionToken { lineage: 0_u64, epoch: 0_u64, seq: 0_u64, ts: 0_u64 });
    check(v1::WriteOp { op: None::<v1::write_op::Op>, condition: None::<v1::write_op::Condition> });
    check(v1::Token { client_id: Bytes::new(), seq: 0_u64, issued_ms: 0_u64 });
    check(v1::PipeCall { id: 0_u64, call: None::<v1::pipe_call::Call> });
    check(v1::SetOp { key: Bytes::new(), value: Bytes::new(), ttl_ms: 0_u64 });
    check(v1::DeleteOp { key: Bytes::new() });
    check(v1::AddOp { key: Bytes::new(), delta: 0_i64 });
    check(v1::DeleteRangeOp { from: Bytes::new(), to: Bytes::new() });
    check(v1::ReplayOp {
        key: Bytes::new(),
        dropped_ts: 0_u64,
        deleted: false,
        value: Bytes::new(),
        ttl_ms: 0_u64,
    });
    check(v1::AppendOp { topic: Bytes::new(), routing_key: Bytes::new(), value: Bytes::new() });
    check(v1::PointsOp { points: None::<v1::SeriesPoints>, slot: None::<u32>, spreads_ts: 0_u64 });
    check(v1::SeriesPoints { series: Bytes::new(), times_us: Vec::<u64>::new(), values: Vec::<f64>::new() });
}

#[test]
fn requests_of_log_service() {
    check(v1::ReadRequest {
        table: String::new(),
        topic: Bytes::new(),
        from: Bytes::new(),
        after: None::<v1::LogOffset>,
        before: None::<v1::LogOffset>,
        reverse: false,
        limit: 0_u64,
        at_ts: 0_u64,
        to: Bytes::new(),
    });
    check(v1::ConsumeRequest { request: None::<v1::consume_request::Request> });
    check(v1::ListTopicsRequest { table: String::new(), from: Bytes::new() });
    check(v1::ListGroupsRequest { table: String::new(), topic: None::<Bytes>, from: Bytes::new() });
    check(v1::ListDeadLettersRequest {
        table: String::new(),
        topic: Bytes::new(),
        group: Bytes::new(),
        from: Bytes::new(),
    });
    check(v1::DeleteGroupRequest {
        table: String::new(),
        topic: Bytes::new(),
        group: Bytes::new(),
        from: Bytes::new(),
    });
    check(v1::LogOffset { ts: 0_u64, place: 0_u32 });
    check(v1::JoinGroup {
        table: String::new(),
        topic: Bytes::new(),
        group: Bytes::new(),
        from: Bytes::new(),
        redeliver_after_ms: 0_u64,
        messages_max: 0_u32,
    });
    check(v1::AckMessages {
        id: 0_u64,
        lane: 0_u32,
        turn: 0_u64,
        offset: None::<v1::LogOffset>,
        results: Vec::<v1::ResultOp>::new(),
        routing_key: Bytes::new(),
    });
    check(v1::RejectMessage { lane: 0_u32, turn: 0_u64 });
    check(v1::StillHere {});
    check(v1::ResultOp { key: Bytes::new(), op: None::<v1::result_op::Op> });
}

#[test]
fn requests_of_lost_service() {
    check(v1::ListLostRequest { table: String::new(), after: 0_u64, limit: 0_u32 });
    check(v1::ShowLostRequest { id: 0_u64 });
    check(v1::DiscardLostRequest { id: 0_u64 });
}

#[test]
fn requests_of_metadata_service() {
    check(v1::GetMetadataRequest { only_summary: false });
    check(v1::SetMastersRequest { cluster_id: String::new(), masters: Vec::<v1::Master>::new() });
    check(v1::DiscardCopiesRequest { dry_run: false });
    check(v1::Master { id: 0_u64, address: String::new(), leader: false });
}

#[test]
fn requests_of_room_service() {
    check(v1::SubscribeRequest {
        id: 0_u64,
        join: Vec::<Bytes>::new(),
        leave: Vec::<Bytes>::new(),
        listeners: Vec::<u32>::new(),
    });
    check(v1::PublishRequest { room: Bytes::new(), message: Bytes::new(), timeout_ms: 0_u64 });
    check(v1::PublishStreamRequest { calls: Vec::<v1::PublishCall>::new() });
    check(v1::WhoRequest { room: Bytes::new() });
    check(v1::PublishCall { id: 0_u64, room: Bytes::new(), message: Bytes::new() });
}

#[test]
fn requests_of_route_service() {
    check(v1::GetRoutesRequest {
        table: String::new(),
        paged: false,
        resume: Bytes::new(),
        reads_old_ms: false,
        newer_than: 0_u64,
        tablet_id: 0_u64,
    });
    check(v1::WatchRoutesRequest { tables: Vec::<String>::new(), whole: false });
}

#[test]
fn requests_of_series_service() {
    check(v1::QueryRequest {
        range: None::<v1::SeriesRange>,
        step_us: 0_u64,
        all_together: false,
        with_classes: false,
    });
    check(v1::ListSeriesRequest { range: None::<v1::SeriesRange> });
    check(v1::GetSpreadsRequest { table: String::new(), at_ts: 0_u64 });
    check(v1::SpreadSeriesRequest { table: String::new(), series: Bytes::new() });
    check(v1::SeriesRange {
        table: String::new(),
        series: Bytes::new(),
        prefix: Bytes::new(),
        from_us: 0_u64,
        to_us: 0_u64,
        at_ts: 0_u64,
        from_key: Bytes::new(),
        to_key: Bytes::new(),
    });
}

#[test]
fn requests_of_split_service() {
    check(v1::SuggestSplitRequest { tablet_id: 0_u64, parts: 0_u32, by_load: false });
}

#[test]
fn requests_of_upgrade_service() {
    check(v1::FinalizeUpgradeRequest { ignore_offline: false, only_check: false });
}

#[test]
fn requests_of_verify_service() {
    check(v1::VerifyTabletRequest { tablet_id: 0_u64, only_look: false, replace_on_server_id: 0_u64 });
}

#[test]
fn requests_of_watch_service() {
    check(v1::WatchRequest {
        table: String::new(),
        key: Bytes::new(),
        prefix: Bytes::new(),
        from: Bytes::new(),
        to: Bytes::new(),
        message_bytes_max: 0_u64,
        begin: None::<v1::watch_request::Begin>,
    });
}
