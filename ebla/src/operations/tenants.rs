//! The usage and the quotas of prefixes.

use super::flags::Wait;
use super::{Context, Route};
use crate::output::Marks;
use crate::parse;
use clap::Args;
use ebla_client::{Bytes, Grouping, Usage, v1};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use schemars::JsonSchema;
use serde::Serialize;
use std::ffi::OsString;

/// The deepest prefixes that can be asked for.
pub const DEPTH_MAX: u32 = 64;

/// The quotas whose usage is read at once.
const USAGE_READS: usize = 8;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/tables/{table}/usage", "tableUsage", usage)
            .about("operations", "Get the rows and bytes of each prefix, as `ebla table usage`")
            .range("depth", 0, DEPTH_MAX.into())
            .errors(&[409]),
        Route::call("GET /v1/tables/{table}/quotas", "listQuotas", quotas)
            .about("operations", "List the quotas of a table, as `ebla quota list`"),
        Route::call("POST /v1/tables/{table}/quotas", "setQuota", set_quota)
            .about("operations", "Limit the bytes of a prefix, as `ebla quota set`"),
        Route::call("DELETE /v1/tables/{table}/quotas", "removeQuota", remove_quota)
            .about("operations", "Remove the quota of a prefix, as `ebla quota remove`"),
    ]
}

/// How keys are cut into prefixes.
#[derive(Args, Debug)]
pub struct Prefixes {
    /// A prefix ends with the separator of this number
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=i64::from(DEPTH_MAX)), value_name = "N")]
    pub depth: u32,
    /// What separates the parts of a key, up to 8 bytes
    #[arg(long, default_value = "/", allow_hyphen_values = true, value_name = "S")]
    pub separator: OsString,
}

impl Prefixes {
    /// As the client takes it.
    pub fn grouping(&self, context: &Context) -> Grouping {
        Grouping { depth: self.depth, separator: context.notation.argument(&self.separator) }
    }
}

#[derive(Args, Debug)]
pub struct TableUsage {
    /// Name of the table
    pub table: String,
    /// Only keys with this prefix; the depth counts from its end
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<OsString>,
    #[command(flatten)]
    pub prefixes: Prefixes,
    /// Count every row; otherwise prefixes above a few megabytes are estimated
    #[arg(long)]
    pub exact: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct ListQuotas {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct QuotaName {
    /// Name of the table
    pub table: String,
    /// How the keys begin; '' for the whole table
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: OsString,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct SetQuota {
    #[command(flatten)]
    pub quota: QuotaName,
    /// Sets are refused once the keys and values of the prefix have this size, such as 10GiB
    #[arg(long, value_parser = parse::bytes, value_name = "BYTES")]
    pub max_bytes: u64,
}

/// The live rows of a prefix.
#[derive(Serialize, JsonSchema)]
pub struct PrefixUsage {
    prefix: String,
    rows: u64,
    /// Of keys and values, before compression and replication.
    bytes: u64,
    /// Null if the prefix has no quota.
    quota_bytes: Option<u64>,
    #[serde(flatten)]
    marks: Marks,
}

/// A quota that was set or removed.
#[derive(Serialize, JsonSchema)]
pub struct Quota {
    pub prefix: String,
    /// Null once it is removed.
    quota_bytes: Option<u64>,
    #[serde(flatten)]
    marks: Marks,
}

impl PrefixUsage {
    fn new(
        context: &Context,
        v1::PrefixUsage { prefix, rows, bytes }: &v1::PrefixUsage,
        quota_bytes: Option<u64>,
    ) -> Self {
        let ([prefix], marks) = context.notation.texts([("prefix", prefix)]);
        Self { prefix, rows: *rows, bytes: *bytes, quota_bytes, marks }
    }
}

/// `ebla table usage`.
pub async fn usage(context: &Context, args: &TableUsage) -> anyhow::Result<Vec<PrefixUsage>> {
    let prefix = args.prefix.as_ref().map(|prefix| context.notation.argument(prefix)).unwrap_or_default();
    let wanted = Usage { prefix, grouping: args.prefixes.grouping(context), exact: args.exact };
    let prefixes = context.client.usage(&args.table, wanted).await?;
    let quotas = context.admin().quotas(&args.table).await?;
    let quota = |prefix: &Bytes| {
        quotas.binary_search_by(|it| it.prefix.cmp(prefix)).ok().map(|at| quotas[at].bytes_max)
    };
    Ok(prefixes.iter().map(|usage| PrefixUsage::new(context, usage, quota(&usage.prefix))).collect())
}

/// `ebla quota list`.
pub async fn quotas(context: &Context, args: &ListQuotas) -> anyhow::Result<Vec<PrefixUsage>> {
    let with_usage = |v1::Quota { prefix, bytes_max }| async move {
        let usage = context
            .client
            .usage(&args.table, Usage { prefix: prefix.clone(), ..Usage::default() })
            .await?
            .pop();
        anyhow::Ok(PrefixUsage::new(
            context,
            &v1::PrefixUsage { prefix, ..usage.unwrap_or_default() },
            Some(bytes_max),
        ))
    };
    stream::iter(context.admin().quotas(&args.table).await?)
        .map(with_usage)
        .buffered(USAGE_READS)
        .try_collect()
        .await
}

/// `ebla quota set`.
pub async fn set_quota(context: &Context, args: &SetQuota) -> anyhow::Result<Quota> {
    change_quota(context, &args.quota, Some(args.max_bytes)).await
}

/// `ebla quota remove`.
pub async fn remove_quota(context: &Context, args: &QuotaName) -> anyhow::Result<Quota> {
    change_quota(context, args, None).await
}

async fn change_quota(
    context: &Context,
    args: &QuotaName,
    quota_bytes: Option<u64>,
) -> anyhow::Result<Quota> {
    let prefix = context.notation.argument(&args.prefix);
    context.admin().set_quota(&args.table, prefix.clone(), quota_bytes).await?;
    let ([prefix], marks) = context.notation.texts([("prefix", &prefix)]);
    Ok(Quota { prefix, quota_bytes, marks })
}
