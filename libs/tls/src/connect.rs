//! The connecting side: channels to servers, plain or encrypted.

use crate::connection::Connection;
use crate::fault::{is_plain, of_handshake};
use crate::judge::Standing;
use crate::limits::{TCP_KEEPALIVE_IDLE, TCP_KEEPALIVE_INTERVAL, TCP_KEEPALIVE_PROBES};
use crate::network::Network;
use crate::settings::Mode;
use crate::socket::Socket;
use crate::transport::{Live, Transport};
use ebla_proto::access::Line;
use ebla_proto::address::is_memory;
use futures::future::{BoxFuture, FutureExt as _};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;
use tonic::transport::{Endpoint, Uri};
use tower::{Service, ServiceExt as _};
use tracing::{info, warn};

type BoxError = Box<dyn Error + Send + Sync>;

/// Why a server was not reached, and what to do where that is known.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ConnectError(String);

impl Transport {
    /// Connects to a server now. The scheme of the endpoint is `http` in any case.
    ///
    /// # Errors
    /// When the server is not reached within the time of the endpoint, or the hand-shake fails.
    pub async fn connect(&self, endpoint: &Endpoint) -> Result<Line, ConnectError> {
        self.connect_after(endpoint, &[]).await
    }

    /// The same; `preface` leaves in plain text before anything else.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub async fn connect_after(
        &self,
        endpoint: &Endpoint,
        preface: &'static [u8],
    ) -> Result<Line, ConnectError> {
        let connected = if self.is_ordinary(endpoint) && preface.is_empty() {
            with_keepalive(endpoint).connect().await
        } else {
            endpoint.connect_with_connector(self.connector(preface)).await
        };
        let channel = connected.map_err(|error| ConnectError(innermost(&error)))?;
        Ok(self.credential.on(channel))
    }

    /// Opens a line, which [`ebla_proto::line`] describes. `preface` leaves in plain text before anything else.
    ///
    /// Waits until the server has taken the ticket, however long that takes: a frame must not leave for a server
    /// that may be another one.
    ///
    /// # Errors
    /// When the server is not reached, the hand-shake fails, or the ticket does not count. Always where TLS is
    /// optional: a server that does not encrypt would take the hand-shake for the ticket.
    pub async fn open_line(
        &self,
        uri: &Uri,
        preface: &'static [u8],
        ticket: &[u8],
    ) -> io::Result<Connection> {
        if self.live.as_ref().is_some_and(|live| live.settings.mode == Mode::Optional) {
            return Err(io::Error::other("TLS is optional here"));
        }
        let connection = self.connector(preface).open(uri).await;
        let mut connection = connection.map_err(|error| io::Error::other(innermost(&*error)))?;
        connection.write_all(ticket).await?;
        connection.flush().await?;
        // The first frame is empty: nothing but its length comes.
        if !matches!(connection.read_u32_le().await, Ok(0)) {
            return Err(io::Error::other("the server did not take the ticket"));
        }
        Ok(connection)
    }

    /// A connection that is made when it is first used, and again after a loss.
    #[must_use]
    pub fn connect_lazy(&self, endpoint: &Endpoint) -> Line {
        let channel = if self.is_ordinary(endpoint) {
            with_keepalive(endpoint).connect_lazy()
        } else {
            endpoint.connect_with_connector_lazy(self.connector(&[]))
        };
        self.credential.on(channel)
    }

    /// Whether plain TCP is the way to a server, which tonic connects by itself.
    fn is_ordinary(&self, endpoint: &Endpoint) -> bool {
        self.live.is_none() && self.network.is_none() && !is_memory(authority(endpoint.uri()))
    }

    fn connector(&self, preface: &'static [u8]) -> Connector {
        Connector { live: self.live.clone(), network: self.network.clone(), preface }
    }
}

fn with_keepalive(endpoint: &Endpoint) -> Endpoint {
    endpoint
        .clone()
        .tcp_keepalive(Some(TCP_KEEPALIVE_IDLE))
        .tcp_keepalive_interval(Some(TCP_KEEPALIVE_INTERVAL))
        .tcp_keepalive_retries(Some(TCP_KEEPALIVE_PROBES))
}

fn authority(uri: &Uri) -> &str {
    uri.authority().map_or("", |authority| authority.as_str())
}

/// The deepest cause, such as "Connection refused", which the outer layers hide.
#[must_use]
pub fn innermost(error: &dyn Error) -> String {
    let mut deepest = error;
    while let Some(source) = deepest.source() {
        deepest = source;
    }
    deepest.to_string()
}

/// Opens connections for the channels of tonic.
#[derive(Clone)]
struct Connector {
    live: Option<Arc<Live>>,
    network: Option<Network>,
    preface: &'static [u8],
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Connection>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        async move { connector.open(&uri).await.map(TokioIo::new) }.boxed()
    }
}

impl Connector {
    async fn open(&self, uri: &Uri) -> Result<Connection, BoxError> {
        let stream = self.dial(uri).await?;
        let Some(live) = &self.live else { return Ok(Connection::plain(stream)) };
        let address = authority(uri);
        let error = match live.encrypt(stream, uri.host().unwrap_or_default()).await {
            Ok(connection) => return Ok(connection),
            Err(error) => error,
        };
        let why = of_handshake(&error, address);
        match live.settings.mode {
            Mode::Required => {
                if live.said.is_due(address) {
                    info!(%address, %why, "no encrypted connection to a server");
                }
                Err(why.into())
            }
            Mode::Optional => {
                if !is_plain(&error) && live.said.is_due(address) {
                    warn!(%address, %why, "TLS failed and is optional: this connection is not encrypted");
                }
                Ok(Connection::plain(self.dial(uri).await?))
            }
        }
    }

    /// A stream that has said its preface.
    async fn dial(&self, uri: &Uri) -> Result<Socket, BoxError> {
        let mut socket = match &self.network {
            Some(network) => match network.connect(authority(uri)).await? {
                Some(pipe) => pipe,
                None => network.adopt(dial_tcp(uri).await?),
            },
            // A directory that was embedded may still name such an address. No resolver is asked for it.
            None if is_memory(authority(uri)) => {
                return Err(
                    "only the program that embeds this database can reach it: open it with `listen`".into()
                );
            }
            None => dial_tcp(uri).await?,
        };
        socket.write_all(self.preface).await?;
        Ok(socket)
    }
}

async fn dial_tcp(uri: &Uri) -> Result<Socket, BoxError> {
    let mut http = HttpConnector::new();
    http.set_nodelay(true);
    http.set_keepalive(Some(TCP_KEEPALIVE_IDLE));
    http.set_keepalive_interval(Some(TCP_KEEPALIVE_INTERVAL));
    http.set_keepalive_retries(Some(TCP_KEEPALIVE_PROBES));
    Ok(http.oneshot(uri.clone()).await?.into_inner().into())
}

impl Live {
    async fn encrypt(&self, stream: Socket, host: &str) -> io::Result<Connection> {
        let name = ServerName::try_from(host.trim_start_matches('[').trim_end_matches(']').to_owned())
            .map_err(io::Error::other)?;
        let config = Arc::clone(&self.material.load().client);
        let stream = TlsConnector::from(config).connect(name, stream).await?;
        // The hand-shake has judged the server, and only servers ask for the other end of a connection.
        Ok(Connection::encrypted(stream.into(), Standing::Anonymous))
    }
}
