//! Leases and locks, for callers that renew them with requests of their own.

use super::flags::Wait;
use super::{Context, Route};
use crate::parse;
use clap::Args;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Fence, LeaseId, LockOptions};
use ebla_proto::clock::whole_ms;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use std::ffi::OsString;
use std::time::Duration;

/// The text of a [`LeaseId`].
pub const LEASE_PATTERN: &str = "^[0-9a-f]{32}$";

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    let fence = || json!({ "pattern": "^[1-9][0-9]{0,17}$" });
    let id = || json!({ "pattern": LEASE_PATTERN });
    vec![
        Route::call("POST /v1/leases", "grantLease", grant)
            .about("rows", "Begin a lease, as `ebla lease grant`")
            .secret(),
        Route::call("POST /v1/leases:renew", "renewLease", renew)
            .about("rows", "Start the time of a lease again, as `ebla lease renew`")
            .field("lease", id())
            .errors(&[404]),
        Route::call("POST /v1/leases:revoke", "revokeLease", revoke)
            .about("rows", "End a lease and delete its rows, as `ebla lease revoke`")
            .field("lease", id()),
        Route::call("POST /v1/tables/{table}:lock", "acquireLock", acquire)
            .about("rows", "Take a lock, and get its fencing token"),
        Route::call("POST /v1/tables/{table}:renew-lock", "renewLock", renew_lock)
            .about("rows", "Give a lock a new time to live")
            .field("fence", fence()),
        Route::call("POST /v1/tables/{table}:unlock", "releaseLock", release)
            .about("rows", "Release a lock")
            .field("fence", fence()),
    ]
}

#[derive(Args, Debug)]
pub struct GrantLease {
    /// How long the lease lasts after its last renewal, 1s to 24h
    #[arg(long, default_value = "10s", value_parser = parse::duration, value_name = "DURATION")]
    pub ttl: Duration,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct LeaseName {
    /// The id that its grant has returned
    pub lease: LeaseId,
    #[command(flatten)]
    pub wait: Wait,
}

/// A lease.
#[derive(Serialize, JsonSchema)]
pub struct LeaseObject {
    /// A secret: whoever knows it can renew and revoke the lease.
    pub lease: String,
    /// It lasts at least so long after the request was sent; 0 once it is revoked.
    pub ttl_ms: u64,
}

/// `ebla lease grant`.
pub async fn grant(context: &Context, args: &GrantLease) -> anyhow::Result<LeaseObject> {
    Ok(LeaseObject {
        lease: context.client.grant_lease(args.ttl).await?.to_string(),
        ttl_ms: whole_ms(args.ttl),
    })
}

/// `ebla lease renew`.
pub async fn renew(context: &Context, args: &LeaseName) -> anyhow::Result<LeaseObject> {
    Ok(LeaseObject {
        lease: args.lease.to_string(),
        ttl_ms: whole_ms(context.client.renew_lease(args.lease).await?),
    })
}

/// `ebla lease revoke`.
pub async fn revoke(context: &Context, args: &LeaseName) -> anyhow::Result<LeaseObject> {
    context.client.revoke_lease(args.lease).await?;
    Ok(LeaseObject { lease: args.lease.to_string(), ttl_ms: 0 })
}

#[derive(Args, Debug)]
pub struct LockRow {
    /// Name of the table
    pub table: String,
    /// Key of the lock's row
    pub key: OsString,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct LockTtl {
    /// How long the lock lasts after its last renewal, 1s to 24h
    #[arg(long, default_value = "10s", value_parser = parse::duration, value_name = "DURATION")]
    pub ttl: Duration,
}

#[derive(Args, Debug)]
struct AcquireLock {
    #[command(flatten)]
    row: LockRow,
    #[command(flatten)]
    ttl: LockTtl,
    /// How long to wait for the lock; 0s does not wait
    #[arg(long, default_value = "0s", value_parser = parse::age, value_name = "DURATION")]
    max_wait: Duration,
}

#[derive(Args, Debug)]
struct HeldLock {
    #[command(flatten)]
    row: LockRow,
    /// The fencing token of the holder
    #[arg(long, value_parser = fence, value_name = "TOKEN")]
    fence: String,
}

#[derive(Args, Debug)]
struct RenewLock {
    #[command(flatten)]
    held: HeldLock,
    #[command(flatten)]
    ttl: LockTtl,
}

/// A lock.
#[derive(Serialize, JsonSchema)]
struct LockObject {
    /// The fencing token, which is the value of the lock's row. It is greater than that of every earlier holder.
    fence: String,
    /// The lock lasts at least so long after this answer was sent; 0 once it is released.
    left_ms: u64,
}

/// JSON carries a token as text, because it has more digits than JavaScript's numbers.
fn fence(text: &str) -> Result<String, String> {
    parse::version_ts(text).map(|token| token.to_string())
}

impl HeldLock {
    fn to_fence(&self, context: &Context) -> anyhow::Result<Fence> {
        Ok(Fence {
            table: self.row.table.clone(),
            key: context.notation.argument(&self.row.key),
            token: self.fence.parse()?,
        })
    }
}

async fn acquire(context: &Context, args: &AcquireLock) -> anyhow::Result<LockObject> {
    let (key, options) = (
        context.notation.argument(&args.row.key),
        LockOptions { ttl: args.ttl.ttl, wait: Some(args.max_wait) },
    );
    let (fence, sent) = context.client.internal().acquire_lock(&args.row.table, key, options).await?;
    Ok(LockObject {
        fence: fence.token.to_string(),
        left_ms: whole_ms(options.ttl.saturating_sub(sent.elapsed())),
    })
}

async fn renew_lock(context: &Context, args: &RenewLock) -> anyhow::Result<LockObject> {
    let sent = std::time::Instant::now();
    context.client.renew_lock(&args.held.to_fence(context)?, args.ttl.ttl).await?;
    Ok(LockObject {
        fence: args.held.fence.clone(),
        left_ms: whole_ms(args.ttl.ttl.saturating_sub(sent.elapsed())),
    })
}

async fn release(context: &Context, args: &HeldLock) -> anyhow::Result<LockObject> {
    context.client.release_lock(&args.to_fence(context)?).await?;
    Ok(LockObject { fence: args.fence.clone(), left_ms: 0 })
}
