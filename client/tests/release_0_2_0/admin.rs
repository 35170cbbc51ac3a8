//! The functions of `Admin`, with their signatures.

use ebla_client::{Admin, Bytes, Error, RestartCheck, v1};
use std::time::Duration;

async fn create_token(
    it: &Admin,
    name: &str,
    rights: Vec<String>,
    ttl: Option<Duration>,
) -> Result<v1::CreateTokenResponse, Error> {
    Admin::create_token(it, name, rights, ttl).await
}

async fn create_certificate_token(
    it: &Admin,
    name: &str,
    rights: Vec<String>,
    ttl: Option<Duration>,
) -> Result<v1::CreateTokenResponse, Error> {
    Admin::create_certificate_token(it, name, rights, ttl).await
}

async fn create_token_as(
    it: &Admin,
    request: v1::CreateTokenRequest,
) -> Result<v1::CreateTokenResponse, Error> {
    Admin::create_token_as(it, request).await
}

async fn list_tokens(it: &Admin) -> Result<Vec<v1::AccessToken>, Error> {
    Admin::list_tokens(it).await
}

async fn describe_token(it: &Admin, name: &str) -> Result<v1::AccessToken, Error> {
    Admin::describe_token(it, name).await
}

async fn revoke_token(it: &Admin, name: &str) -> Result<v1::RevokeTokenResponse, Error> {
    Admin::revoke_token(it, name).await
}

async fn rotate_token(it: &Admin, name: &str, former: Duration) -> Result<v1::RotateTokenResponse, Error> {
    Admin::rotate_token(it, name, former).await
}

async fn limit_token(it: &Admin, request: v1::LimitTokenRequest) -> Result<v1::LimitTokenResponse, Error> {
    Admin::limit_token(it, request).await
}

async fn create_table(it: &Admin, request: v1::CreateTableRequest) -> Result<v1::Table, Error> {
    Admin::create_table(it, request).await
}

async fn create_table_in_zone(
    it: &Admin,
    request: v1::CreateTableRequest,
    zone: &str,
) -> Result<v1::Table, Error> {
    Admin::create_table_in_zone(it, request, zone).await
}

async fn change_table(it: &Admin, request: v1::ChangeTableRequest) -> Result<v1::Table, Error> {
    Admin::change_table(it, request).await
}

async fn change_table_key(
    it: &Admin,
    name: &str,
    action: v1::KeyAction,
) -> Result<v1::ChangeTableKeyResponse, Error> {
    Admin::change_table_key(it, name, action).await
}

async fn drop_table(it: &Admin, name: &str) -> Result<(), Error> {
    Admin::drop_table(it, name).await
}

async fn list_tables(it: &Admin) -> Result<Vec<v1::TableSummary>, Error> {
    Admin::list_tables(it).await
}

async fn list_all_tables(it: &Admin) -> Result<Vec<v1::TableSummary>, Error> {
    Admin::list_all_tables(it).await
}

async fn describe_table(it: &Admin, name: &str) -> Result<v1::DescribeTableResponse, Error> {
    Admin::describe_table(it, name).await
}

async fn list_tablets(it: &Admin, table: &str) -> Result<Vec<v1::TabletSummary>, Error> {
    Admin::list_tablets(it, table).await
}

async fn list_tablets_and_awaited(it: &Admin, table: &str) -> Result<v1::ListTabletsResponse, Error> {
    Admin::list_tablets_and_awaited(it, table).await
}

async fn describe_tablet(it: &Admin, id: u64) -> Result<v1::TabletSummary, Error> {
    Admin::describe_tablet(it, id).await
}

async fn transfer_leader(
    it: &Admin,
    tablet_id: u64,
    server_id: u64,
) -> Result<v1::TransferLeaderResponse, Error> {
    Admin::transfer_leader(it, tablet_id, server_id).await
}

async fn list_servers(it: &Admin) -> Result<Vec<v1::ServerSummary>, Error> {
    Admin::list_servers(it).await
}

async fn status(it: &Admin) -> Result<v1::GetStatusResponse, Error> {
    Admin::status(it).await
}

async fn create_backup(it: &Admin, request: v1::CreateBackupRequest) -> Result<v1::Job, Error> {
    Admin::create_backup(it, request).await
}

async fn restore_backup(it: &Admin, request: v1::RestoreBackupRequest) -> Result<v1::Job, Error> {
    Admin::restore_backup(it, request).await
}

async fn list_backup_attempts(it: &Admin) -> Result<Vec<v1::Job>, Error> {
    Admin::list_backup_attempts(it).await
}

async fn set_backup_schedule(it: &Admin, schedule: v1::BackupSchedule) -> Result<v1::BackupSchedule, Error> {
    Admin::set_backup_schedule(it, schedule).await
}

async fn remove_backup_schedule(it: &Admin, url: &str) -> Result<(), Error> {
    Admin::remove_backup_schedule(it, url).await
}

async fn list_backup_schedules(it: &Admin) -> Result<Vec<v1::BackupSchedule>, Error> {
    Admin::list_backup_schedules(it).await
}

async fn balancer(it: &Admin, dry_run: bool) -> Result<v1::GetBalancerResponse, Error> {
    Admin::balancer(it, dry_run).await
}

async fn pause_balancer(it: &Admin, paused: bool) -> Result<bool, Error> {
    Admin::pause_balancer(it, paused).await
}

async fn explain_tablet(it: &Admin, tablet_id: u64) -> Result<v1::ExplainTabletResponse, Error> {
    Admin::explain_tablet(it, tablet_id).await
}

async fn split_tablet(
    it: &Admin,
    tablet_id: u64,
    keys: Vec<Bytes>,
) -> Result<v1::SplitTabletResponse, Error> {
    Admin::split_tablet(it, tablet_id, keys).await
}

async fn suggest_split(it: &Admin, tablet_id: u64, parts: u32) -> Result<Vec<Bytes>, Error> {
    Admin::suggest_split(it, tablet_id, parts).await
}

async fn suggest_split_by_load(
    it: &Admin,
    tablet_id: u64,
    parts: u32,
) -> Result<v1::SuggestSplitResponse, Error> {
    Admin::suggest_split_by_load(it, tablet_id, parts).await
}

async fn list_jobs(it: &Admin, running: bool) -> Result<Vec<v1::Job>, Error> {
    Admin::list_jobs(it, running).await
}

async fn describe_job(it: &Admin, id: u64) -> Result<v1::Job, Error> {
    Admin::describe_job(it, id).await
}

async fn wait_for_job(it: &Admin, id: u64, patience: Duration) -> Result<v1::Job, Error> {
    Admin::wait_for_job(it, id, patience).await
}

async fn cancel_job(it: &Admin, id: u64) -> Result<v1::Job, Error> {
    Admin::cancel_job(it, id).await
}

async fn list_masters(it: &Admin) -> Result<v1::ListMastersResponse, Error> {
    Admin::list_masters(it).await
}

async fn add_master(it: &Admin, address: &str, instead_of_id: u64) -> Result<u64, Error> {
    Admin::add_master(it, address, instead_of_id).await
}

async fn remove_master(it: &Admin, id: u64) -> Result<(), Error> {
    Admin::remove_master(it, id).await
}

async fn check_merge(it: &Admin, tablet_id: u64, other_tablet_id: u64) -> Result<(), Error> {
    Admin::check_merge(it, tablet_id, other_tablet_id).await
}

async fn merge_tablets(
    it: &Admin,
    tablet_id: u64,
    other_tablet_id: u64,
) -> Result<v1::MergeTabletsResponse, Error> {
    Admin::merge_tablets(it, tablet_id, other_tablet_id).await
}

async fn move_tablet(
    it: &Admin,
    tablet_id: u64,
    from_server_id: u64,
    to_server_id: u64,
) -> Result<u64, Error> {
    Admin::move_tablet(it, tablet_id, from_server_id, to_server_id).await
}

async fn check_move(it: &Admin, tablet_id: u64, from_server_id: u64, to_server_id: u64) -> Result<(), Error> {
    Admin::check_move(it, tablet_id, from_server_id, to_server_id).await
}

async fn set_server_duty(
    it: &Admin,
    server_id: u64,
    duty: v1::ServerDuty,
) -> Result<v1::ServerSummary, Error> {
    Admin::set_server_duty(it, server_id, duty).await
}

async fn forget_server(it: &Admin, server_id: u64) -> Result<(), Error> {
    Admin::forget_server(it, server_id).await
}

async fn plan_recovery(it: &Admin, tablet_ids: Vec<u64>) -> Result<Vec<v1::TabletRecovery>, Error> {
    Admin::plan_recovery(it, tablet_ids).await
}

async fn recover_unclean(it: &Admin, tablet_ids: Vec<u64>) -> Result<Vec<v1::TabletRecovery>, Error> {
    Admin::recover_unclean(it, tablet_ids).await
}

async fn check_restart(it: &Admin, server_id: u64) -> Result<RestartCheck, Error> {
    Admin::check_restart(it, server_id).await
}

async fn check_master_restart(it: &Admin, master_id: u64) -> Result<RestartCheck, Error> {
    Admin::check_master_restart(it, master_id).await
}

async fn finalize_upgrade(it: &Admin, ignore_offline: bool) -> Result<u32, Error> {
    Admin::finalize_upgrade(it, ignore_offline).await
}

async fn check_upgrade(it: &Admin, ignore_offline: bool) -> Result<u32, Error> {
    Admin::check_upgrade(it, ignore_offline).await
}

async fn verify_tablet(
    it: &Admin,
    request: v1::VerifyTabletRequest,
) -> Result<futures::stream::BoxStream<'static, Result<v1::VerifyTabletResponse, Error>>, Error> {
    Admin::verify_tablet(it, request).await
}
