//! Commands and flags of `ebla lock`, `lease`, `watches`, `snapshot` and `quota`.

use crate::operations::holds::{CreateSnapshot, HoldName, ListHolds};
use crate::operations::leases::{GrantLease, LeaseName, LockRow, LockTtl};
use crate::operations::tenants::{ListQuotas, QuotaName, SetQuota};
use crate::parse;
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::time::Duration;

#[derive(Args, Debug)]
pub struct Lock {
    #[command(flatten)]
    pub row: LockRow,
    #[command(flatten)]
    pub ttl: LockTtl,
    /// Fail if the lock is still held after this time; 0s does not wait; default: no limit
    #[arg(long, value_parser = parse::age, value_name = "DURATION")]
    pub max_wait: Option<Duration>,
    /// The command and its arguments. It finds the fencing token in EBLA_FENCE, and is stopped before the lock can be lost
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}

#[derive(Subcommand, Debug)]
pub enum Lease {
    /// Begin a lease and print its id; `ebla set --lease` attaches rows to it
    Grant(GrantLease),
    /// Start the time of a lease again
    Renew(RenewLease),
    /// End a lease and delete its rows
    Revoke(LeaseName),
}

#[derive(Args, Debug)]
pub struct RenewLease {
    #[command(flatten)]
    pub lease: LeaseName,
    /// Go on renewing it until this command is ended
    #[arg(long)]
    pub keep_alive: bool,
}

#[derive(Subcommand, Debug)]
pub enum Watches {
    /// List the named watches with their lag
    List(ListHolds),
    /// Drop a named watch, and release the old versions that it holds
    Drop(HoldName),
}

#[derive(Subcommand, Debug)]
pub enum Snapshot {
    /// Hold the present of a table, and print its timestamp and even ranges of its keys
    Create(CreateSnapshot),
    /// List the snapshots
    List(ListHolds),
    /// Drop a snapshot before its time is over
    Drop(HoldName),
}

#[derive(Subcommand, Debug)]
pub enum Quota {
    /// Limit the bytes of a prefix; above that, sets are refused and deletes still work
    Set(SetQuota),
    /// List the quotas of a table with their usage
    List(ListQuotas),
    /// Remove the quota of a prefix
    Remove(QuotaName),
}
