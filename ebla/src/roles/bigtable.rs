//! The Bigtable gateway: within a server, or alone as `ebla bigtable`.

use super::role::warn_if_open;
use crate::exit::Failure;
use crate::http::Settings;
use crate::signals::Signals;
use anyhow::Context as _;
use ebla_bigtable::Cluster;
use ebla_client::{Client, TlsSettings};
use ebla_gateway::{Accounts, ConnectionLimit, GrpcPort, Port};
use ebla_tls::Transport;
use std::process::ExitCode;
use std::time::Duration;
use tokio::net::TcpListener;

/// How long calls in flight may take at a stop. Clients repeat scans that are cut short.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A running gateway, if one was asked for.
pub struct Gateway(Option<Port>);

impl Gateway {
    /// Serves at `address` with the certificates of this process, and with the token of each caller.
    pub async fn start(address: Option<&str>, settings: &Settings) -> anyhow::Result<Self> {
        let Some(address) = address else { return Ok(Self(None)) };
        let (listener, Settings { endpoints, tls, zone, .. }) = (bind(address).await?, settings.clone());
        let bound = listener.local_addr()?;
        if tls.is_none() {
            warn_if_open(bound);
        }
        let transport =
            Transport::of_server(tls.as_ref(), endpoints.given().first().map_or(address, String::as_str))?;
        let needs_tls = tls.as_ref().is_some_and(TlsSettings::proves_servers);
        let cluster = Cluster::AsCaller(Accounts::new(endpoints, tls, zone));
        crate::stderr::print(&format!("Bigtable's API at {bound}"));
        Ok(Self(Some(ebla_bigtable::start(
            GrpcPort::new(listener, ConnectionLimit::of_process(), transport, needs_tls),
            cluster,
        ))))
    }

    /// Closes the port, and lets calls in flight end.
    pub async fn stop(self) {
        if let Some(port) = self.0 {
            port.stop(STOP_TIMEOUT).await;
        }
    }
}

/// `ebla bigtable`. Every caller gets the rights of `client`, so only this machine may connect.
pub async fn run(
    listen: &str,
    client: impl Future<Output = anyhow::Result<Client>>,
) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::listen()?;
    let listener = bind(listen).await?;
    let bound = listener.local_addr()?;
    if !bound.ip().is_loopback() {
        let hint = "`ebla bigtable` lends its token to every caller, so it listens only on loopback: give \
                    --listen 127.0.0.1:8086, or start a tablet server with --bigtable";
        return Err(Failure::usage(hint).into());
    }
    let cluster = Cluster::AsClient(client.await?);
    let port = ebla_bigtable::start(
        GrpcPort::new(listener, ConnectionLimit::of_process(), Transport::default(), false),
        cluster,
    );
    crate::output::Output::new(crate::output::Format::Table, false)
        .bytes(format!("export BIGTABLE_EMULATOR_HOST={bound}\n").as_bytes())?;
    signals.next().await;
    Gateway(Some(port)).stop().await;
    Ok(ExitCode::SUCCESS)
}

async fn bind(address: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot serve Bigtable's API at {address}: give a free address"))
}
