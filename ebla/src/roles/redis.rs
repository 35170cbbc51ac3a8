//! The Redis ports of a server.

use super::role::warn_if_open;
use crate::cli::Web;
use crate::exit::Failure;
use crate::http::Settings;
use anyhow::Context as _;
use ebla_client::{Reason, TlsSettings, v1};
use ebla_gateway::{Accounts, ConnectionLimit, Port};
use ebla_redis_port::RedisTable;
use ebla_tls::Transport;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::net::TcpListener;

/// How long commands in flight may take at a stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// One running port for each `--redis`.
pub struct RedisPorts(Vec<Port>);

impl RedisPorts {
    /// Serves with the certificates of this process, and with the token of each caller.
    pub async fn start(web: &Web, settings: &Settings) -> anyhow::Result<Self> {
        let (mut ports, mut addresses) = (Vec::new(), Addresses::new(web)?);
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
                advertised: addresses.assign(table, bound.port())?,
                transport: Transport::of_server(
                    tls.as_ref(),
                    endpoints.given().first().map_or(address, String::as_str),
                )?,
                needs_tls: tls.as_ref().is_some_and(TlsSettings::proves_servers),
                accounts: Accounts::new(endpoints, tls, zone),
            };
            crate::stderr::print(&format!("Redis's protocol at {bound}, for table {table}"));
            ports.push(ebla_redis_port::start(listener, ConnectionLimit::of_process(), settings));
        }
        Ok(Self(ports))
    }

    /// Closes the ports, and lets commands in flight end.
    pub async fn stop(self) {
        join_all(self.0.into_iter().map(|port| port.stop(STOP_TIMEOUT))).await;
    }
}

/// The addresses of `--redis-advertise`.
struct Addresses<'a> {
    web: &'a Web,
    tables: BTreeMap<(String, u16), &'a str>,
}

impl<'a> Addresses<'a> {
    fn new(web: &'a Web) -> anyhow::Result<Self> {
        let mut named = web.redis_advertise.iter().filter_map(|(table, _)| table.as_deref());
        if let Some(table) = named.find(|name| web.redis_ports().all(|(table, _)| table != *name)) {
            let hint =
                format!("--redis-advertise names a table without a port: add --redis {table}=HOST:PORT");
            return Err(Failure::usage(hint).into());
        }
        Ok(Self { web, tables: BTreeMap::new() })
    }

    /// The address for a port of a table. Two tables cannot share one, or clients would write to the wrong table.
    fn assign(&mut self, table: &'a str, port: u16) -> anyhow::Result<Option<(String, u16)>> {
        let given = self
            .web
            .redis_advertise
            .iter()
            .filter(|(name, _)| name.as_deref().is_none_or(|name| name == table));
        let Some((_, given)) = given.max_by_key(|(name, _)| name.is_some()) else { return Ok(None) };
        let address = (given.host.clone(), given.port.unwrap_or(port));
        if let Some(other) = self.tables.insert(address.clone(), table).filter(|other| *other != table) {
            let hint = format!(
                "tables {other} and {table} advertise one address: add --redis-advertise {table}=HOST:PORT"
            );
            return Err(Failure::usage(hint).into());
        }
        Ok(Some(address))
    }
}

/// Creates the missing tables of the ports of `ebla dev`.
pub async fn create_tables(web: &Web, settings: &Settings, token: Option<String>) {
    let builder = settings.client(token);
    for (table, _) in web.redis_ports() {
        let request = v1::CreateTableRequest { name: table.to_owned(), ..Default::default() };
        let created = async { RedisTable::create(&builder.clone().connect().await?, request, false).await };
        // A standby gets the table from its source.
        let is_expected = |reason| matches!(reason, Reason::TableExists | Reason::Standby);
        if let Some(error) = created.await.err().filter(|error| !is_expected(error.reason())) {
            tracing::warn!(table, %error, "cannot create the table of a Redis port");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_table_advertises_its_own_address() {
        let given = [(Some("a".to_owned()), "own".parse().unwrap()), (None, "all:9".parse().unwrap())];
        let mut web = Web { redis_advertise: Vec::from(given), ..Web::default() };
        assert!(Addresses::new(&web).is_err());
        web.redis.push("a=h:1".to_owned());
        let mut addresses = Addresses::new(&web).unwrap();
        assert_eq!(addresses.assign("a", 1).unwrap(), Some(("own".to_owned(), 1)));
        assert_eq!(addresses.assign("b", 2).unwrap(), Some(("all".to_owned(), 9)));
        assert!(addresses.assign("b", 3).is_ok() && addresses.assign("c", 4).is_err());
    }
}
