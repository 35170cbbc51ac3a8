//! The port of the HTTP server: HTTP/1.1 on the connections that [`ebla_gateway::Port`] accepts.

use super::apps;
use super::limits::{HEAD_BYTES_MAX, HEAD_TIMEOUT, STOP_STREAM_TIMEOUT, STOP_TIMEOUT};
use super::trouble::Trouble;
use axum::Router;
use axum::body::HttpBody as _;
use axum::extract::ConnectInfo;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use bytes::{Buf as _, Bytes};
use ebla_client::Reason;
use ebla_gateway::{Connection, ConnectionLimit, Incoming, Port};
use ebla_tls::Transport;
use futures::TryFutureExt as _;
use futures::future::{Either, ok};
use hyper::Request;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tower::Service as _;

/// Each request has that of its connection among its extensions.
pub use ebla_gateway::Stalls;

/// The pages that a process serves even above its connection limit.
const PROBES: [&str; 3] = ["/health", "/ready", "/metrics"];

/// Whether the connection of a request is not encrypted. Each request has it among its extensions.
#[derive(Clone, Copy, Debug)]
pub struct IsPlain(pub bool);

/// A running HTTP server. Dropping the value leaves it running.
#[derive(Debug, Default)]
pub struct Server(Vec<Port>);

impl Server {
    /// Serves `routes` at one more port.
    pub(super) fn serve(
        &mut self,
        listener: TcpListener,
        transport: Transport,
        routes: Router,
        is_for_apps: bool,
    ) {
        self.0.push(Port::start_with_probes(
            listener,
            "http",
            ConnectionLimit::of_process(),
            move |incoming| apps::scope(is_for_apps, attend(incoming, transport.clone(), routes.clone())),
        ));
    }

    /// Closes the port, and waits at most [`STOP_TIMEOUT`] for requests in flight. Idle connections, streamed
    /// responses and WebSockets are closed: their clients reconnect, as after any lost connection.
    pub async fn stop(self) {
        futures::future::join_all(self.0.into_iter().map(|port| port.stop(STOP_TIMEOUT))).await;
    }
}

/// Serves a connection until it closes or becomes a WebSocket.
async fn attend(incoming: Incoming, transport: Transport, routes: Router) -> anyhow::Result<()> {
    let (address, mut stop) = (incoming.address, incoming.stop_signal());
    let is_above_limit = incoming.is_above_limit();
    let connection = incoming.handshake(&transport).await?;
    let (is_plain, stalls) = (IsPlain(connection.is_plain()), connection.stalls());
    let progress = Arc::new(Progress::default());
    let socket = Socket { connection, progress: Arc::clone(&progress), refusal: None };
    let service = service_fn(|mut request: Request<hyper::body::Incoming>| {
        progress.has_request.store(true, Ordering::Relaxed);
        progress.is_streaming.store(false, Ordering::Relaxed);
        if is_above_limit && !PROBES.contains(&request.uri().path()) {
            let hint = "this server has too many connections: close some, or raise its limit of open files";
            let refusal = Trouble::new(StatusCode::SERVICE_UNAVAILABLE, Reason::Overloaded, hint);
            return Either::Left(ok(refusal.into_response()));
        }
        request.extensions_mut().insert(ConnectInfo(address));
        request.extensions_mut().insert(is_plain);
        request.extensions_mut().insert(stalls.clone());
        Either::Right(routes.clone().call(request).inspect_ok(|response| {
            progress.is_streaming.store(response.body().size_hint().exact().is_none(), Ordering::Relaxed);
        }))
    });
    let mut http = Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    http.keep_alive(!is_above_limit);
    let mut serving = pin!(http.serve_connection(TokioIo::new(socket), service).with_upgrades());
    tokio::select! {
        biased;
        served = &mut serving => return Ok(served?),
        () = stop.requested() => serving.as_mut().graceful_shutdown(),
    }
    // A request in flight may still turn into a stream. The port bounds this loop.
    loop {
        match timeout(STOP_STREAM_TIMEOUT, &mut serving).await {
            Ok(served) => return Ok(served?),
            // The last chunk is never sent, so the client sees that the response is incomplete.
            Err(_) if progress.is_streaming.load(Ordering::Relaxed) => return Ok(()),
            Err(_) => {}
        }
    }
}

/// How far a connection is.
#[derive(Default)]
struct Progress {
    /// Whether a request could be parsed.
    has_request: AtomicBool,
    /// Whether the current response has no known length.
    is_streaming: AtomicBool,
}

/// A connection as `hyper` gets it. If the first request cannot be parsed, `hyper` answers without a body. This
/// type replaces that answer with one that says what is wrong.
struct Socket {
    connection: Connection,
    progress: Arc<Progress>,
    /// The unsent rest of the replacement.
    refusal: Option<Bytes>,
}

impl Socket {
    fn has_request(&self) -> bool {
        self.progress.has_request.load(Ordering::Relaxed)
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().connection).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let socket = self.get_mut();
        if socket.has_request() {
            return Pin::new(&mut socket.connection).poll_write(context, bytes);
        }
        let rest = socket.refusal.get_or_insert_with(|| refusal(bytes));
        while rest.has_remaining() {
            let written = ready!(Pin::new(&mut socket.connection).poll_write(context, &rest[..]))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            rest.advance(written);
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match slices {
            [first, ..] if !self.has_request() => self.poll_write(context, first),
            _ => Pin::new(&mut self.get_mut().connection).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().connection).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().connection).poll_shutdown(context)
    }
}

/// The answer to a request that cannot be read. `bare` is the same without a body.
fn refusal(bare: &[u8]) -> Bytes {
    let status = bare.get(9..12).and_then(|digits| StatusCode::from_bytes(digits).ok());
    let status = status.unwrap_or(StatusCode::BAD_REQUEST);
    let hint = match status {
        StatusCode::URI_TOO_LONG => "the URL is too long: shorten it",
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => {
            "the request headers are too large: send fewer or shorter ones"
        }
        _ => "malformed HTTP request: percent-encode bytes of the URL that are not UTF-8, for example as %FF",
    };
    let body = Trouble::new(status, Reason::BadRequest, hint).object().to_string();
    let head = format!(
        "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    Bytes::from(head + &body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use axum::routing::{get, put};
    use ebla_proto::address::FreePort;
    use futures::{StreamExt as _, stream};
    use std::net::SocketAddr;
    use std::time::Instant;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    /// A server with an upload, two endless streams and a socket.
    async fn start() -> (Server, SocketAddr) {
        let chunks = || stream::repeat_with(|| Ok::<_, io::Error>(vec![b'x'; 1 << 16]));
        let upgrade = |request: axum::extract::Request| async {
            tokio::spawn(async {
                let mut socket = TokioIo::new(hyper::upgrade::on(request).await.unwrap());
                let _ = socket.read_u8().await;
            });
            StatusCode::SWITCHING_PROTOCOLS
        };
        let routes = Router::new()
            .route("/echo", put(|body: String| async { body }))
            .route(
                "/quiet",
                get(move || async move { Body::from_stream(chunks().take(1).chain(stream::pending())) }),
            )
            .route("/flood", get(move || async move { Body::from_stream(chunks()) }))
            .route("/socket", get(upgrade));
        let listener = TcpListener::bind(FreePort::find().unwrap().keep()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut server = Server::default();
        server.serve(listener, Transport::default(), routes, false);
        (server, address)
    }

    /// Sends the head of a request, and reads that of a response with this status.
    async fn open(address: SocketAddr, head: &str, status: u16) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(format!("{head}\r\n\r\n").as_bytes()).await.unwrap();
        let mut response = String::new();
        while !response.ends_with("\r\n\r\n") {
            response.push(stream.read_u8().await.unwrap().into());
        }
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
        stream
    }

    /// What a client reads until the server closes the connection.
    async fn rest(mut stream: TcpStream) -> String {
        let mut text = String::new();
        timeout(STOP_TIMEOUT, stream.read_to_string(&mut text)).await.unwrap().unwrap();
        text
    }

    #[tokio::test]
    async fn a_full_process_answers_only_its_probes() {
        let routes = Router::new().fallback(|| async { "ok" });
        let listener = TcpListener::bind(FreePort::find().unwrap().keep()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let _port = Port::start_with_probes(listener, "http", ConnectionLimit::new(0), move |incoming| {
            attend(incoming, Transport::default(), routes.clone())
        });
        for path in PROBES {
            assert_eq!(rest(open(address, &format!("GET {path} HTTP/1.1"), 200).await).await, "ok");
        }
        assert!(rest(open(address, "GET /v1/tables HTTP/1.1", 503).await).await.contains("OVERLOADED"));
    }

    #[tokio::test]
    async fn a_stop_lets_a_request_in_flight_finish() {
        let (server, address) = start().await;
        let mut upload =
            open(address, "PUT /echo HTTP/1.1\r\ncontent-length: 2\r\nexpect: 100-continue", 100).await;
        let mut stopping = pin!(server.stop());
        assert!(timeout(3 * STOP_STREAM_TIMEOUT, &mut stopping).await.is_err());
        assert!(TcpStream::connect(address).await.is_err());
        upload.write_all(b"hi").await.unwrap();
        let response = rest(upload).await;
        assert!(response.starts_with("HTTP/1.1 200 ") && response.ends_with("\r\n\r\nhi"), "{response}");
        stopping.await;
    }

    #[tokio::test]
    async fn streams_sockets_and_idle_connections_let_a_server_stop_in_time() {
        let (server, address) = start().await;
        let clients = [
            TcpStream::connect(address).await.unwrap(),
            open(address, "PUT /echo HTTP/1.1", 200).await,
            open(address, "GET /quiet HTTP/1.1", 200).await,
            open(address, "GET /flood HTTP/1.1", 200).await,
            open(address, "GET /socket HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket", 101).await,
        ];
        let began = Instant::now();
        server.stop().await;
        assert!(
            began.elapsed() < ebla_tiers::limit(STOP_TIMEOUT / 2).min(STOP_TIMEOUT),
            "{:?}",
            began.elapsed()
        );
        for client in clients {
            assert!(!rest(client).await.ends_with("0\r\n\r\n"), "a stream must not look complete");
        }
    }

    #[tokio::test]
    async fn a_request_that_cannot_be_read_is_answered_with_the_reason() {
        let (_server, address) = start().await;
        let long = [&b"GET /"[..], &b"x".repeat(70_000)[..], &b" HTTP/1.1\r\n\r\n"[..]].concat();
        let many = [&b"GET / HTTP/1.1\r\n"[..], &b"a: b\r\n".repeat(200)[..], &b"\r\n"[..]].concat();
        for (request, status, hint) in [
            (&b"GET /v1/tables/t/rows/\xff HTTP/1.1\r\n\r\n"[..], 400, "not UTF-8"),
            (&long[..], 414, "URL"),
            (&many[..], 431, "headers"),
        ] {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(request).await.unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.unwrap();
            let (head, body) = answer.split_once("\r\n\r\n").unwrap();
            assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{answer}");
            let told: serde_json::Value = serde_json::from_str(body).unwrap();
            assert!(told["message"].to_string().contains(hint), "{answer}");
        }
    }
}
