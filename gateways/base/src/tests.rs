//! Ports with real sockets and small protocols.

use crate::limits::{PROBE_TIMEOUT, PROBES_MAX};
use crate::{Connection, ConnectionLimit, GrpcPort, Incoming, Port};
use ebla_tiers::DEADLINE;
use ebla_tls::{Authority, TlsSettings, Transport};
use metrics_exporter_prometheus::PrometheusBuilder;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::future::pending;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

/// Shorter than the timeouts that would end a connection without a stop.
const STOPPED_WITHIN: Duration = Duration::from_secs(20);

/// A stop timeout that no test may reach.
const NEVER: Duration = Duration::from_secs(3_600);

async fn start<F>(
    limit: ConnectionLimit,
    handler: impl FnMut(Incoming) -> F + Send + 'static,
) -> (Port, SocketAddr)
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (Port::start(listener, "test", limit, handler), address)
}

/// Greets with one byte, and returns when the peer closes.
async fn greet(incoming: Incoming) -> io::Result<()> {
    let mut connection = incoming.handshake(&Transport::default()).await?;
    connection.write_u8(1).await?;
    connection.read_to_end(&mut Vec::new()).await.map(drop)
}

/// A connection that has been greeted; none if the port closes it instead.
async fn greeted(address: SocketAddr) -> Option<TcpStream> {
    let mut peer = TcpStream::connect(address).await.unwrap();
    timeout(DEADLINE, peer.read_u8()).await.unwrap().ok().map(|_| peer)
}

/// A connection whose handler has returned, and its peer.
pub async fn detached() -> (Port, TcpStream, Connection) {
    let (sender, mut connections) = mpsc::unbounded_channel();
    let (port, address) = start(ConnectionLimit::new(1), move |incoming| {
        let sender = sender.clone();
        async move {
            assert!(sender.send(incoming.handshake(&Transport::default()).await?).is_ok());
            Ok(())
        }
    })
    .await;
    let peer = TcpStream::connect(address).await.unwrap();
    (port, peer, connections.recv().await.unwrap())
}

/// The transport of a server at `localhost`, and a client that trusts it.
fn certificates(dir: &Path) -> (Transport, TlsConnector) {
    let until = SystemTime::now() + 1_000 * NEVER;
    let node = Authority::create(dir, until).unwrap().node(&["localhost".to_owned()], until).unwrap();
    let settings = TlsSettings::new(dir.join("ca.crt")).certificate(node.certificate, node.key);
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&settings.ca).unwrap()).unwrap();
    let client = ClientConfig::builder_with_provider(ebla_tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    (Transport::of_server(Some(&settings), "localhost:1").unwrap(), Arc::new(client).into())
}

#[tokio::test]
async fn ports_share_the_limit_and_count_their_connections() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let shows = |name: &str, value: u32| {
        let line = format!("ebla_gateway_{name}{{protocol=\"test\"}} {value}");
        recorder.handle().render().lines().any(|shown| shown == line)
    };
    let limit = ConnectionLimit::new(2);
    let ((_a, a), (_b, b)) = (start(limit.clone(), greet).await, start(limit, greet).await);
    let (first, _second) = (greeted(a).await.unwrap(), greeted(b).await.unwrap());
    assert!(greeted(a).await.is_none());
    assert!(shows("connections", 2) && shows("connections_refused_total", 1));
    drop(first);
    let closed = async {
        while !shows("connections", 1) {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(DEADLINE, closed).await.unwrap();
    assert!(greeted(b).await.is_some());
    assert!(shows("connections_accepted_total", 3) && shows("connections_refused_total", 1));
}

#[tokio::test]
async fn idle_connections_above_the_limit_keep_no_probe_out() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let _port = Port::start_with_probes(listener, "test", ConnectionLimit::new(0), greet);
    let mut idle = Vec::new();
    for _ in 0..=PROBES_MAX {
        idle.push(greeted(address).await.unwrap());
    }
    let evicted = timeout(PROBE_TIMEOUT / 2, idle[0].read_u8()).await.unwrap();
    assert_eq!(evicted.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn a_dropped_port_keeps_serving() {
    let (port, address) = start(ConnectionLimit::of_process(), greet).await;
    drop(port);
    for _ in 0..3 {
        assert!(greeted(address).await.is_some());
    }
}

#[tokio::test]
async fn a_stop_refuses_connections_and_waits_for_requests_in_flight() {
    let (port, address) = start(ConnectionLimit::of_process(), |incoming| async move {
        let mut stop = incoming.stop_signal();
        let mut connection = incoming.handshake(&Transport::default()).await?;
        connection.write_u8(1).await?;
        stop.requested().await;
        connection.write_u8(2).await?;
        let request = connection.read_u8().await?;
        connection.write_u8(request).await
    })
    .await;
    let mut peer = greeted(address).await.unwrap();
    let stopping = tokio::spawn(port.stop(NEVER));
    assert_eq!(peer.read_u8().await.unwrap(), 2);
    assert_eq!(TcpStream::connect(address).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
    assert!(!stopping.is_finished());
    peer.write_u8(7).await.unwrap();
    assert_eq!(peer.read_u8().await.unwrap(), 7);
    timeout(STOPPED_WITHIN, stopping).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_stop_cancels_handlers_at_its_timeout() {
    let (port, address) = start(ConnectionLimit::of_process(), |mut incoming| async move {
        incoming.stream.write_u8(1).await?;
        pending().await
    })
    .await;
    let mut peer = greeted(address).await.unwrap();
    let (began, within) = (Instant::now(), Duration::from_millis(50));
    timeout(STOPPED_WITHIN, port.stop(within)).await.unwrap();
    assert!(began.elapsed() >= within);
    assert_eq!(peer.read_u8().await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn a_connection_that_outlives_its_handler_keeps_its_slot_and_ends_with_the_port() {
    let (port, peer, mut connection) = detached().await;
    assert!(greeted(peer.peer_addr().unwrap()).await.is_none());
    let both = async { tokio::join!(connection.read_u8(), port.stop(NEVER)) };
    let (read, ()) = timeout(STOPPED_WITHIN, both).await.unwrap();
    assert_eq!(read.unwrap_err().kind(), ErrorKind::ConnectionAborted);
    // The peer reads nothing, so a write blocks at last.
    connection.stalls().allow();
    let written = timeout(STOPPED_WITHIN, tokio::io::copy(&mut tokio::io::repeat(0), &mut connection)).await;
    assert_eq!(written.unwrap().unwrap_err().kind(), ErrorKind::ConnectionAborted);
}

#[tokio::test]
async fn tls_can_begin_after_plain_text_and_a_stop_ends_the_handshake() {
    let dir = tempfile::tempdir().unwrap();
    let (transport, connector) = certificates(dir.path());
    let (sender, mut results) = mpsc::unbounded_channel();
    let (port, address) = start(ConnectionLimit::of_process(), move |mut incoming| {
        let (transport, sender) = (transport.clone(), sender.clone());
        async move {
            incoming.stream.write_u8(1).await?;
            assert!(sender.send(incoming.handshake(&transport).await).is_ok());
            Ok(())
        }
    })
    .await;

    let name = ServerName::try_from("localhost").unwrap();
    let mut encrypted = connector.connect(name, greeted(address).await.unwrap()).await.unwrap();
    encrypted.write_u8(7).await.unwrap();
    let mut connection = results.recv().await.unwrap().unwrap();
    assert_eq!((connection.is_plain(), connection.read_u8().await.unwrap()), (false, 7));

    let mut plain = greeted(address).await.unwrap();
    plain.write_u8(8).await.unwrap();
    let mut connection = results.recv().await.unwrap().unwrap();
    assert_eq!((connection.is_plain(), connection.read_u8().await.unwrap()), (true, 8));

    let _silent = greeted(address).await.unwrap();
    port.stop(NEVER).await;
    let error = results.recv().await.unwrap().err().unwrap();
    assert_eq!(error.kind(), ErrorKind::ConnectionAborted);
}

#[tokio::test]
async fn a_burst_of_cancelled_calls_leaves_the_connection_open() {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const SETTINGS: u8 = 4;
    const GO_AWAY: u8 = 7;
    const LAST_STREAM: u32 = 401;
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    };
    // `POST`, `http` and `/` from the static table of HPACK, with the flag END_HEADERS.
    let call = |stream| frame(HEADERS, 4, stream, &[0x83, 0x86, 0x84]);
    let mut burst = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat();
    for stream in (1..LAST_STREAM).step_by(2) {
        burst.extend(call(stream));
        burst.extend(frame(RESET, 0, stream, &8_u32.to_be_bytes()));
    }
    burst.extend(call(LAST_STREAM));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    peer.write_all(&burst).await.unwrap();
    let port = GrpcPort::new(listener, ConnectionLimit::new(1), Transport::default(), false);
    let _port = port.serve("test", tonic::service::Routes::default(), |_| None);
    loop {
        let mut head = [0; 9];
        timeout(DEADLINE, peer.read_exact(&mut head)).await.unwrap().unwrap();
        assert_ne!(head[3], GO_AWAY);
        if head[3] == HEADERS && head[5..] == LAST_STREAM.to_be_bytes() {
            break;
        }
        peer.read_exact(&mut vec![0; u16::from_be_bytes([head[1], head[2]]).into()]).await.unwrap();
    }
}
