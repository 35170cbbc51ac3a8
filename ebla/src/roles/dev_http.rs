//! The HTTP server of `ebla dev`: on unless its ports are taken, at an address that people can remember.

use super::dev_plan::Plan;
use super::dev_protection::Protection;
use super::role::warn_if_open;
use crate::cli::Dev;
use crate::http::{self, Pages, Settings};
use ebla_proto::address::is_wildcard;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::ops::Range;
use tokio::net::TcpListener;

/// Ports that are tried in this order when no address is given.
const PORTS: Range<u16> = 7480..7580;

/// The address of the HTTP server, held while the cluster starts.
pub struct Door {
    /// None: all ports are taken.
    listener: Option<TcpListener>,
}

impl Door {
    /// Takes the address of the flag, or the first that is free.
    pub async fn open(args: &Dev) -> anyhow::Result<Self> {
        if let Some(address) = &args.http {
            return Ok(Self { listener: Some(http::bind(address).await?) });
        }
        for port in PORTS {
            match TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await {
                Ok(listener) => return Ok(Self { listener: Some(listener) }),
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                Err(_) => break,
            }
        }
        Ok(Self { listener: None })
    }

    /// Serves the cluster by HTTP, and gives the server with its URL; none without a port. `plan` has the advertised addresses.
    pub async fn serve(
        self,
        args: &Dev,
        plan: &Plan,
        protection: &Protection,
        pages: &Pages,
    ) -> anyhow::Result<Option<(http::Server, String)>> {
        let Some(listener) = self.listener else { return Ok(None) };
        let address = listener.local_addr()?;
        let endpoints: Vec<_> = plan.masters.iter().chain(&plan.servers).cloned().collect();
        let (tls, origins) = (protection.tls.clone(), args.web.origins(Some(&address.to_string())));
        // On this machine a browser needs no certificate.
        let is_encrypted = tls.is_some() && !address.ip().is_loopback();
        if tls.is_none() {
            warn_if_open(address);
        }
        let server = http::start(
            Some(listener),
            pages.clone(),
            Settings {
                endpoints: endpoints.into(),
                tls,
                origins,
                apps: args.web.http_apps.clone(),
                zone: None,
            },
        )
        .await?;
        let bound = address.to_string();
        let address = match (&args.web.http_advertise, &args.advertise) {
            (Some(advertised), _) => advertised.of(&bound),
            (None, Some(advertised)) if is_wildcard(&bound) => {
                format!("{}:{}", advertised.host, address.port())
            }
            (None, _) => bound,
        };
        Ok(Some((server, format!("{}://{address}", if is_encrypted { "https" } else { "http" }))))
    }
}

/// Tells people where the cluster serves HTTP.
pub fn announce(url: Option<&str>) {
    let line = match url {
        Some(url) => format!("HTTP at {url}"),
        None => format!("no HTTP: the ports {} to {} are taken; give --http", PORTS.start, PORTS.end - 1),
    };
    crate::stderr::print(&line);
}
