//! Both ends of connections, with certificates that each test makes.

use crate::limits::HANDSHAKE_TIMEOUT;
use crate::socket::accept_within;
use crate::transport::is_open;
use crate::{Authority, ConnectionLimit, Error, Made, Mode, TlsSettings, Transport, enter, from_server};
use ebla_proto::access::{Line, Lobby};
use ebla_proto::v1::meta_raft_service_client::MetaRaftServiceClient;
use ebla_proto::v1::route_service_client::RouteServiceClient;
use ebla_proto::v1::{GetRoutesRequest, HelloRequest};
use rustls::pki_types::ServerName;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::service::Routes;
use tonic::transport::{Endpoint, Server};
use tonic::{Code, Status};

/// A CA, a server's certificate and a client's.
struct Place {
    dir: TempDir,
    authority: Authority,
    node: Made,
    client: Made,
}

fn later() -> SystemTime {
    SystemTime::now() + Duration::from_secs(3_600)
}

impl Place {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::create(dir.path(), later()).unwrap();
        let node = authority.node(&["127.0.0.1".to_owned()], later()).unwrap();
        let client = authority.client("c", later()).unwrap();
        Self { dir, authority, node, client }
    }

    /// Trusts the CA and shows nothing.
    fn trusting(&self) -> TlsSettings {
        TlsSettings::new(self.dir.path().join("ca.crt"))
    }

    fn showing(&self, made: &Made) -> TlsSettings {
        self.trusting().certificate(&made.certificate, &made.key)
    }

    fn server(&self, mode: Mode) -> Transport {
        Transport::of_server(Some(&self.showing(&self.node).mode(mode)), "127.0.0.1:1").unwrap()
    }
}

fn client(settings: &TlsSettings) -> Transport {
    Transport::of_client(Some(settings)).unwrap()
}

/// Connections without an allowed call that a server of these tests keeps: there is no gate that allows one.
const PLACES: usize = 8;

/// Has no services: a request that passes the guard gets `Unimplemented`.
async fn serve(transport: &Transport) -> Endpoint {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let connections = transport.welcome(enter(Lobby::new(PLACES), TcpListenerStream::new(listener)));
    let server = Server::builder().layer(transport.guard()).add_routes(Routes::default());
    tokio::spawn(server.serve_with_incoming(connections));
    Endpoint::from_shared(format!("http://{address}")).unwrap()
}

async fn ask(line: Line) -> Status {
    RouteServiceClient::new(line).get_routes(GetRoutesRequest::default()).await.unwrap_err()
}

/// The answer that a client gets; a failure to connect counts as `Unavailable`.
async fn told(transport: &Transport, server: &Endpoint) -> (Code, String) {
    let status = match transport.connect(server).await {
        Ok(line) => ask(line).await,
        Err(error) => Status::unavailable(error.to_string()),
    };
    (status.code(), status.message().to_owned())
}

#[tokio::test]
async fn only_nodes_call_what_is_between_servers() {
    let place = Place::new();
    let server = serve(&place.server(Mode::Required)).await;
    for (settings, code) in [
        (place.trusting(), Code::Unavailable),
        (place.showing(&place.client), Code::Unavailable),
        (place.showing(&place.node), Code::Unimplemented),
    ] {
        let transport = client(&settings);
        assert_eq!(told(&transport, &server).await.0, Code::Unimplemented, "every client may read rows");
        let line = transport.connect_lazy(&server);
        let status = MetaRaftServiceClient::new(line).hello(HelloRequest::default()).await.unwrap_err();
        assert_eq!(status.code(), code, "{settings:?}: {status}");
    }
}

#[tokio::test]
async fn a_full_server_refuses_clients_and_makes_room_for_a_peer() {
    let (limit, transport) = (ConnectionLimit::new(10), Transport::default());
    let mut clients: Vec<_> = (0..9).map(|_| limit.take_for_server().unwrap()).collect();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
    let connections = transport.welcome(enter(Lobby::new(PLACES), accept_within(listener, limit)));
    let services = Server::builder().layer(transport.guard()).add_routes(Routes::default());
    tokio::spawn(services.serve_with_incoming(connections));

    let refused = transport.connect(&server).await.unwrap();
    let status = ask(refused.clone()).await;
    assert!(status.message().contains("too many connections"), "{status}");

    // The refused client holds the last slot, and loses it.
    let peer = transport.connect(&server).await.unwrap();
    let hello = MetaRaftServiceClient::new(peer.clone()).hello(HelloRequest::default()).await;
    assert_eq!(hello.unwrap_err().code(), Code::Unimplemented);
    assert_eq!(ask(peer.clone()).await.code(), Code::Unimplemented, "its connection is admitted");

    clients.pop();
    let watcher = transport.connect(&server).await.unwrap();
    let routes =
        RouteServiceClient::new(watcher.clone()).get_routes(from_server(GetRoutesRequest::default())).await;
    assert_eq!(routes.unwrap_err().code(), Code::Unimplemented);

    clients.truncate(6);
    assert_eq!(told(&transport, &server).await.0, Code::Unimplemented);
}

#[tokio::test]
async fn browsers_come_by_tls_or_in_plain_text() {
    let place = Place::new();
    let (server, trusting) = (place.server(Mode::Required), client(&place.trusting()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let connect = async || {
        let connecting = TcpStream::connect(listener.local_addr().unwrap());
        let (stream, accepted) = tokio::join!(connecting, listener.accept());
        (stream.unwrap(), accepted.unwrap().0)
    };
    let (mut stream, accepted) = connect().await;
    stream.write_all(b"GET").await.unwrap();
    assert!(server.welcome_web(accepted).await.unwrap().is_plain());

    let mut config = (*trusting.live.as_ref().unwrap().material.load().client).clone();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let browser = TlsConnector::from(Arc::new(config));
    let (stream, accepted) = connect().await;
    let name = ServerName::try_from("127.0.0.1").unwrap();
    let (shaken, welcomed) = tokio::join!(browser.connect(name, stream), server.welcome_web(accepted));
    assert!(!welcomed.unwrap().is_plain());
    assert_eq!(shaken.unwrap().get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
}

#[tokio::test]
async fn a_client_that_cannot_connect_hears_why() {
    let (place, other) = (Place::new(), Place::new());
    let (encrypted, plain) = (place.server(Mode::Required), Transport::default());
    let (encrypted, open) = (serve(&encrypted).await, serve(&plain).await);
    let foreign = place.trusting().certificate(&other.client.certificate, &other.client.key);
    for (transport, server, code, words) in [
        (plain, &encrypted, Code::InvalidArgument, "--tls-ca"),
        (client(&place.trusting()), &open, Code::Unavailable, "does not accept TLS connections"),
        (client(&other.trusting()), &encrypted, Code::Unavailable, "CA that is not trusted here"),
        (client(&foreign), &encrypted, Code::InvalidArgument, "CA that the server does not trust"),
    ] {
        let (heard, message) = told(&transport, server).await;
        assert!(heard == code && message.contains(words), "{words}: {heard:?} {message}");
    }
}

#[tokio::test]
async fn where_tls_is_optional_every_client_is_served() {
    let (place, other) = (Place::new(), Place::new());
    let (optional, open) = (serve(&place.server(Mode::Optional)).await, serve(&Transport::default()).await);
    let prefers = client(&place.trusting().mode(Mode::Optional));
    for (transport, server) in [
        (&Transport::default(), &optional),
        (&client(&place.trusting()), &optional),
        (&prefers, &optional),
        (&prefers, &open),
        (&client(&other.trusting().mode(Mode::Optional)), &optional),
    ] {
        let (code, message) = told(transport, server).await;
        assert_eq!(code, Code::Unimplemented, "{transport:?}: {message}");
    }
}

#[tokio::test]
async fn each_ca_of_a_joined_file_counts() {
    let (place, other) = (Place::new(), Place::new());
    let read = |place: &Place| fs::read_to_string(place.trusting().ca).unwrap();
    // An editor has put a byte order mark in front, and `cat` has joined a file without a last line end.
    let joined = format!("\u{feff}{}{}", read(&other).trim_end(), read(&place).replace('\n', "\r\n"));
    let file = other.dir.path().join("joined.crt");
    fs::write(&file, joined).unwrap();
    for place in [&place, &other] {
        let server = serve(&place.server(Mode::Required)).await;
        let (code, message) = told(&client(&TlsSettings::new(&file)), &server).await;
        assert_eq!(code, Code::Unimplemented, "{message}");
    }
}

fn replace(made: &Made, by: &Made) {
    fs::copy(&by.certificate, &made.certificate).unwrap();
    fs::copy(&by.key, &made.key).unwrap();
}

#[tokio::test]
async fn new_files_count_for_new_connections() {
    let (place, next) = (Place::new(), Place::new());
    let transport = place.server(Mode::Required);
    let look = || transport.live.as_ref().unwrap().look();
    let server = serve(&transport).await;
    // A client that does not follow the files of the server.
    let old = client(&TlsSettings::new(copy(&place, "ca.crt")));
    let open = old.connect(&server).await.unwrap();
    assert_eq!(ask(open.clone()).await.code(), Code::Unimplemented);

    fs::write(&place.node.certificate, "no certificate").unwrap();
    look();
    assert_eq!(told(&old, &server).await.0, Code::Unimplemented, "files that are no use change nothing");

    replace(&place.node, &next.node);
    fs::copy(next.dir.path().join("ca.crt"), place.dir.path().join("ca.crt")).unwrap();
    look();
    assert_eq!(told(&old, &server).await.0, Code::Unavailable, "the old CA has not signed this");
    assert_eq!(told(&client(&next.trusting()), &server).await.0, Code::Unimplemented);
    let by_old_ca = next.trusting().certificate(&place.client.certificate, &place.client.key);
    assert_eq!(told(&client(&by_old_ca), &server).await.0, Code::InvalidArgument, "the old CA is gone");
    assert_eq!(ask(open).await.code(), Code::Unimplemented, "an open connection stays open");
}

#[tokio::test]
async fn a_silent_client_holds_up_no_other_one() {
    let place = Place::new();
    let server = serve(&place.server(Mode::Required)).await;
    let address = server.uri().authority().unwrap().to_string();
    let silent = TcpStream::connect(&address).await.unwrap();
    let mut stalled = TcpStream::connect(&address).await.unwrap();
    stalled.write_all(&[0x16, 3, 1]).await.unwrap();
    let heard = timeout(HANDSHAKE_TIMEOUT / 2, told(&client(&place.trusting()), &server)).await;
    assert_eq!(heard.unwrap().0, Code::Unimplemented);
    drop((silent, stalled));
}

#[tokio::test]
async fn the_oldest_silent_clients_make_room() {
    let place = Place::new();
    for (server, client) in [
        (place.server(Mode::Required), client(&place.trusting())),
        (Transport::default(), Transport::default()),
    ] {
        let server = serve(&server).await;
        let address = server.uri().authority().unwrap().to_string();
        let mut silent = Vec::new();
        for _ in 0..5 * PLACES {
            silent.push(TcpStream::connect(&address).await.unwrap());
        }
        let heard = timeout(HANDSHAKE_TIMEOUT / 2, told(&client, &server)).await;
        assert_eq!(heard.unwrap().0, Code::Unimplemented);
        let mut said = Vec::new();
        let oldest = silent[0].read_to_end(&mut said);
        // It may be reset.
        let _ = timeout(HANDSHAKE_TIMEOUT / 2, oldest).await.expect("the server has closed it");
    }
}

fn copy(place: &Place, name: &str) -> std::path::PathBuf {
    let to = place.dir.path().join(format!("copy-{name}"));
    fs::copy(place.dir.path().join(name), &to).unwrap();
    to
}

#[tokio::test]
async fn files_that_cannot_serve_are_named_at_the_start() {
    let (place, other) = (Place::new(), Place::new());
    let ended = SystemTime::now() - Duration::from_secs(60);
    let old = place.authority.node(&["127.0.0.2".to_owned()], ended).unwrap();
    let elsewhere = place.authority.node(&["m2.example.net".to_owned()], later()).unwrap();
    let text = place.dir.path().join("text");
    fs::write(&text, "hello").unwrap();
    let start = |settings: TlsSettings| match Transport::of_server(Some(&settings), "127.0.0.1:1") {
        Ok(_) => panic!("{settings:?} is no use"),
        Err(error) => error.to_string(),
    };
    let pair = |certificate: &Path, key: &Path| place.trusting().certificate(certificate, key);
    for (settings, words) in [
        (place.trusting(), "--tls-cert"),
        (pair(Path::new("/nowhere"), &place.node.key), "cannot read /nowhere"),
        (pair(&text, &place.node.key), "no certificate in PEM form"),
        (pair(&place.node.certificate, &text), "no private key in PEM form"),
        (pair(&place.node.certificate, &place.client.key), "does not belong to the certificate"),
        (place.showing(&old), "has expired"),
        (place.showing(&place.client), "not for servers"),
        (place.showing(&other.node), "none of the CAs"),
        (place.showing(&elsewhere), "is for m2.example.net"),
    ] {
        let error = start(settings);
        assert!(error.contains(words), "{words:?} is missing in {error:?}");
    }
    let ended = place.authority.client("old", ended).unwrap();
    for (settings, is_told) in [(place.showing(&ended), true), (place.showing(&other.client), false)] {
        let told = Transport::of_client(Some(&settings)).err().map(|error| error.to_string());
        assert_eq!(told.is_some_and(|told| told.contains("has expired")), is_told, "{settings:?}");
    }
    let nowhere = Transport::of_server(Some(&place.showing(&place.node)), "0.0.0.0:1").err().unwrap();
    assert!(nowhere.to_string().contains("--listen"), "{nowhere}");
}

#[tokio::test]
async fn a_server_knows_when_its_certificates_end() {
    let place = Place::new();
    let ends_ms = place.server(Mode::Required).certificate_ends_ms();
    let left = Duration::from_millis(ends_ms).saturating_sub(SystemTime::UNIX_EPOCH.elapsed().unwrap());
    assert!((3_500..=3_600).contains(&left.as_secs()), "{left:?}");
    assert_eq!(Transport::default().certificate_ends_ms(), 0);
}

#[test]
fn a_ca_is_made_once_and_opened_again() {
    let place = Place::new();
    assert!(matches!(Authority::create(place.dir.path(), later()), Err(Error::Exists { .. })));
    let again = Authority::open(place.dir.path()).unwrap();
    for bad in ["", "a/b", "a b"] {
        assert!(again.client(bad, later()).is_err(), "{bad:?}");
        assert!(again.node(&[bad.to_owned()], later()).is_err(), "{bad:?}");
    }
    assert!(again.node(&["*.example.net".to_owned(), "::1".to_owned()], later()).is_ok());
    for key in [&place.dir.path().join("ca.key"), &place.node.key, &place.client.key] {
        let mode = fs::metadata(key).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "only the owner may read {}", key.display());
        assert!(!is_open(key));
    }
    fs::set_permissions(&place.node.key, fs::Permissions::from_mode(0o644)).unwrap();
    assert!(is_open(&place.node.key));
    let missing = Authority::open(Path::new("/nowhere")).err().unwrap();
    assert!(missing.to_string().contains("/nowhere/ca.key"), "{missing}");
}
