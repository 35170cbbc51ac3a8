//! `ebla lease`: leases, whose rows end with them.

use super::{context, output};
use crate::cli::{Global, Lease};
use crate::operations::leases::{grant, renew, revoke};
use ebla_client::internal::AsInternal as _;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::Instant;

/// Runs one of the commands about leases.
pub async fn run(global: &Global, command: Lease) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Lease::Grant(args) => {
            let granted = grant(&context(global, args.wait).await?, &args).await?;
            out.one(&granted, || granted.lease.clone())?;
        }
        Lease::Renew(args) => {
            let context = context(global, args.lease.wait).await?;
            let sent = Instant::now();
            let renewed = renew(&context, &args.lease).await?;
            out.one(&renewed, || {
                format!("the lease lasts for another {}", crate::parse::duration_text(renewed.ttl_ms))
            })?;
            if args.keep_alive {
                let ttl = Duration::from_millis(renewed.ttl_ms);
                let loss = context.client.internal().keep_lease_alive(args.lease.lease, ttl, sent).await;
                return Err(loss.into());
            }
        }
        Lease::Revoke(args) => {
            let revoked = revoke(&context(global, args.wait).await?, &args).await?;
            out.one(&revoked, || "the lease has ended, and its rows are deleted".to_owned())?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
