//! `ebla lease`: leases, whose rows end with them.

use super::{context, note, output};
use crate::cli::{Global, Lease};
use crate::operations::leases::{grant, renew, revoke};
use ebla_client::Client;
use ebla_client::LeaseId;
use std::process::ExitCode;
use std::time::Duration;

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
            let renewed = renew(&context, &args.lease).await?;
            out.one(&renewed, || {
                format!("the lease lasts for another {}", crate::parse::duration_text(renewed.ttl_ms))
            })?;
            if args.keep_alive {
                return Err(keep_alive(
                    &context.client,
                    args.lease.lease,
                    Duration::from_millis(renewed.ttl_ms),
                )
                .await
                .into());
            }
        }
        Lease::Revoke(args) => {
            let revoked = revoke(&context(global, args.wait).await?, &args).await?;
            out.one(&revoked, || "the lease has ended, and its rows are deleted".to_owned())?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Renews a lease until it has ended.
async fn keep_alive(client: &Client, lease: LeaseId, ttl: Duration) -> ebla_client::Error {
    let client = client.with_timeout(ttl / 2);
    loop {
        match client.renew_lease(lease).await {
            Ok(_) => tokio::time::sleep(ttl / 4).await,
            Err(error) if error.is_retryable() => {
                note(&format!("warning: the lease was not renewed: {error}"));
                tokio::time::sleep(ttl / 16).await;
            }
            Err(error) => return error,
        }
    }
}
