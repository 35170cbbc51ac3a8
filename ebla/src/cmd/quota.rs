//! `ebla quota`: limits on the bytes of prefixes.

use super::{context, output};
use crate::cli::{Global, Quota};
use crate::operations::tenants::{quotas, remove_quota, set_quota};
use std::process::ExitCode;

/// The columns of prefixes with their usage.
pub const COLUMNS: &[&str] = &["prefix", "rows", "bytes", "quota_bytes"];

/// Runs one of the commands about quotas.
pub async fn run(global: &Global, command: Quota) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Quota::Set(args) => {
            let quota = set_quota(&context(global, args.quota.wait).await?, &args).await?;
            out.one(&quota, || format!("prefix {:?} may have {} bytes", quota.prefix, args.max_bytes))?;
        }
        Quota::List(args) => out.list(COLUMNS, &quotas(&context(global, args.wait).await?, &args).await?)?,
        Quota::Remove(args) => {
            let quota = remove_quota(&context(global, args.wait).await?, &args).await?;
            out.one(&quota, || format!("prefix {:?} has no quota", quota.prefix))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
