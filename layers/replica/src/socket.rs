//! The WebSocket, over TCP or TLS.

use crate::limits::RESPONSE_BYTES_MAX;
use crate::protocol::{Request, Response};
use crate::{Error, Result};
use futures::{SinkExt as _, StreamExt as _};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::fmt::Display;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};
use tokio_rustls::TlsConnector;
use tokio_tungstenite::tungstenite::http::Uri;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{self, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

/// Where a table's socket is.
pub(crate) struct Address {
    url: String,
    route: Uri,
    host: ServerName<'static>,
    port: u16,
    is_tls: bool,
}

impl Address {
    pub(crate) fn new(url: &str, table: &str) -> Result<Self> {
        Self::parse(url, table).ok_or_else(|| {
            Error::bad_request(format!(
                "{url:?} is not the URL of a server: give one such as http://127.0.0.1:7480"
            ))
        })
    }

    fn parse(url: &str, table: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://").filter(|_| !url.contains(['?', '#', '@']))?;
        let (is_tls, default_port) = match scheme {
            "http" | "ws" => (false, 80),
            "https" | "wss" => (true, 443),
            _ => return None,
        };
        let route: Uri =
            format!("ws://{}/v1/tables/{table}/replica", rest.trim_end_matches('/')).parse().ok()?;
        let port = if route.authority()? == route.host()? { default_port } else { route.port_u16()? };
        let host = route.host()?.trim_matches(['[', ']']).to_owned().try_into().ok()?;
        Some(Self { url: url.to_owned(), route, host, port, is_tls })
    }

    pub(crate) fn unreachable(&self, cause: impl Display) -> Error {
        let url = &self.url;
        Error::unavailable(format!("cannot reach {url} ({cause}); pending writes stay: sync again later"))
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

pub(crate) struct Socket(WebSocketStream<Box<dyn Stream>>);

impl Socket {
    /// Opens a socket, which fails when no byte moves for the time `silence`.
    pub(crate) async fn open(address: &Address, ca_file: Option<&Path>, silence: Duration) -> Result<Self> {
        let unreachable = |error| address.unreachable(error);
        let tcp = TcpStream::connect((&*address.host.to_str(), address.port)).await.map_err(unreachable)?;
        tcp.set_nodelay(true).map_err(unreachable)?;
        let tcp = IdleTimeout { tcp, silence, timer: Box::pin(sleep(silence)) };
        let stream: Box<dyn Stream> = if address.is_tls {
            Box::new(connector(ca_file)?.connect(address.host.clone(), tcp).await.map_err(|error| {
                let hint =
                    format!("TLS with {} failed ({error}): check the URL and the CA file", address.url);
                Error::unavailable(hint)
            })?)
        } else {
            Box::new(tcp)
        };
        let limit = Some(RESPONSE_BYTES_MAX);
        let config = WebSocketConfig::default().max_frame_size(limit).max_message_size(limit);
        match client_async_with_config(&address.route, stream, Some(config)).await {
            Ok((socket, _)) => Ok(Self(socket)),
            // A proxy or a captive portal may have answered, which is no reason to stop.
            Err(tungstenite::Error::Http(response)) => {
                let refusal = serde_json::from_slice(response.body().as_deref().unwrap_or_default());
                Err(refusal
                    .unwrap_or_else(|_| address.unreachable(format!("HTTP status {}", response.status()))))
            }
            Err(error) => Err(address.unreachable(format!("is this the HTTP port? {error}"))),
        }
    }

    pub(crate) async fn send(&mut self, requests: impl IntoIterator<Item = Request>) -> Result<()> {
        for request in requests {
            let text = serde_json::to_string(&request).expect("a request is JSON");
            self.0.send(Message::text(text)).await.map_err(lost)?;
        }
        Ok(())
    }

    /// It is safe to cancel.
    pub(crate) async fn receive(&mut self) -> Result<Response> {
        while let Some(message) = self.0.next().await {
            if let Message::Text(text) = message.map_err(lost)? {
                return serde_json::from_str(&text).map_err(lost);
            }
        }
        Err(lost("the server closed it"))
    }
}

fn lost(cause: impl Display) -> Error {
    Error::unavailable(format!("the connection failed ({cause}); pending writes stay: sync again later"))
}

fn connector(ca_file: Option<&Path>) -> Result<TlsConnector> {
    let certificates = match ca_file {
        Some(path) => CertificateDer::pem_file_iter(path).and_then(Iterator::collect).map_err(|error| {
            Error::bad_request(format!(
                "cannot read {} ({error}): give the CA's certificate as PEM",
                path.display()
            ))
        })?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    #[expect(
        deprecated,
        reason = "ring lacks post-quantum key exchange, but is the only cryptography that Ebla builds"
    )]
    let builder = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().expect("ring supports the default versions");
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()).into())
}

/// A timeout for whole messages would never let a large one through a slow network.
struct IdleTimeout {
    tcp: TcpStream,
    silence: Duration,
    timer: Pin<Box<Sleep>>,
}

impl IdleTimeout {
    fn check<T>(&mut self, poll: Poll<io::Result<T>>, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if poll.is_ready() {
            self.timer.set(sleep(self.silence));
            return poll;
        }
        self.timer.as_mut().poll(context).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for IdleTimeout {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        space: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.tcp).poll_read(context, space);
        self.check(poll, context)
    }
}

impl AsyncWrite for IdleTimeout {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.tcp).poll_write(context, bytes);
        self.check(poll, context)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(context)
    }
}
