//! The Redis ports of a server.

use super::role::warn_if_open;
use crate::cli::Web;
use crate::http::{Settings, connection_limit};
use anyhow::Context as _;
use ebla_client::{Builder, Reason, TlsSettings, v1};
use ebla_gateway::{Accounts, Port};
use ebla_redis_port::RedisTable;
use ebla_tls::Transport;
use futures::future::join_all;
use std::time::Duration;
use tokio::net::TcpListener;

/// How long commands in flight may take at a stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// One running port for each `--redis`.
pub struct RedisPorts(Vec<Port>);

impl RedisPorts {
    /// Serves with the certificates of this process, and with the token of each caller.
    pub async fn start(web: &Web, settings: &Settings) -> anyhow::Result<Self> {
        let mut ports = Vec::new();
        for (table, address) in web.redis_ports() {
            let listener = TcpListener::bind(address).await.with_context(|| {
                format!("cannot serve Redis's protocol at {address}: give a free address")
            })?;
            let (bound, Settings { endpoints, tls, zone, .. }) = (listener.local_addr()?, settings.clone());
            if tls.is_none() {
                warn_if_open(bound);
            }
            let settings = ebla_redis_port::Settings {
                table: table.to_owned(),
                transport: Transport::of_server(
                    tls.as_ref(),
                    endpoints.given().first().map_or(address, String::as_str),
                )?,
                needs_tls: tls.as_ref().is_some_and(TlsSettings::proves_servers),
                accounts: Accounts::new(endpoints, tls, zone),
            };
            crate::stderr::print(&format!("Redis's protocol at {bound}, for table {table}"));
            ports.push(ebla_redis_port::start(listener, connection_limit(), settings));
        }
        Ok(Self(ports))
    }

    /// Closes the ports, and lets commands in flight end.
    pub async fn stop(self) {
        join_all(self.0.into_iter().map(|port| port.stop(STOP_TIMEOUT))).await;
    }
}

/// Creates the missing tables of the ports of `ebla dev`.
pub async fn create_tables(web: &Web, settings: &Settings, token: Option<String>) {
    let builder = settings.tls.clone().into_iter().fold(settings.endpoints.builder(), Builder::tls);
    let builder = token.into_iter().fold(builder, Builder::token);
    for (table, _) in web.redis_ports() {
        let request = v1::CreateTableRequest { name: table.to_owned(), ..Default::default() };
        let created =
            async { RedisTable::create(&builder.clone().connect().await?, request, false, "").await };
        if let Some(error) = created.await.err().filter(|error| error.reason() != Reason::TableExists) {
            tracing::warn!(table, %error, "cannot create the table of a Redis port");
        }
    }
}
