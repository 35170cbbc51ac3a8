//! Turns the files of certificates into the settings of hand-shakes.
//!
//! Hand-shakes are never resumed: each one judges certificates by the files as they are now.

use crate::algorithms::KEYS;
use crate::certificate::Role;
use crate::error::Error;
use crate::fault::Fault;
use crate::judge::Judge;
use crate::limits::FILE_BYTES_MAX;
use crate::reading::{chain_ends_ms, identity, is_issuer, unsupported_key};
use crate::settings::{Mode, OwnFiles, TlsSettings};
use ebla_proto::address::is_wildcard;
use rustls::client::{Resumption, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, InconsistentKeys, RootCertStore, ServerConfig};
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

/// The protocol that both sides agree on during the hand-shake.
const HTTP_2: &[u8] = b"h2";

/// The same for browsers.
const HTTP_1: &[u8] = b"http/1.1";

/// The ways in which a process uses its certificates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    /// It connects, and may have no certificate.
    Client,
    /// It connects and accepts; others reach it at this host.
    Server(String),
}

/// The bytes of all files, to notice a change.
#[derive(PartialEq, Eq)]
pub(crate) struct Files {
    ca: Vec<u8>,
    /// The certificate and its key.
    own: Option<(Vec<u8>, Vec<u8>)>,
}

impl Files {
    /// Reads them all.
    pub fn read(settings: &TlsSettings) -> Result<Self, Error> {
        let own = settings.own.as_ref().map(|own| Ok::<_, Error>((read(&own.certificate)?, read(&own.key)?)));
        Ok(Self { ca: read(&settings.ca)?, own: own.transpose()? })
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    let limited = File::open(path).map(|file| file.take(FILE_BYTES_MAX));
    let done = limited.and_then(|mut file| file.read_to_end(&mut bytes));
    done.map_err(|source| Error::Read { path: path.to_owned(), source })?;
    Ok(bytes)
}

/// The settings of hand-shakes, made from one state of the files.
pub(crate) struct Material {
    pub files: Files,
    /// For connections that this process makes.
    pub client: Arc<ClientConfig>,
    /// For those that it accepts.
    pub server: Option<ServerSide>,
}

/// The settings of a server for connections that it accepts.
pub(crate) struct ServerSide {
    pub config: Arc<ServerConfig>,
    /// The same for browsers, which are not asked for certificates.
    pub web: Arc<ServerConfig>,
    /// Judges the certificates of clients.
    pub judge: Judge,
    /// When the first certificate between this process and its CA ends, in milliseconds since 1970.
    pub ends_ms: u64,
}

/// A certificate with those above it, and its key.
struct Own {
    chain: Vec<CertificateDer<'static>>,
    shown: Arc<SingleCertAndKey>,
}

impl Material {
    /// Checks the files, and makes the settings.
    pub fn new(files: Files, settings: &TlsSettings, side: &Side) -> Result<Self, Error> {
        let provider = crate::algorithms::provider();
        let cas = certificates(&files.ca, &settings.ca)?;
        let roots = Arc::new(trust(&cas, &settings.ca)?);
        let own = match (&files.own, &settings.own) {
            (Some(bytes), Some(files)) => Some(own(bytes, files, &provider)?),
            (None, _) | (_, None) => None,
        };
        let judge = Judge::new(Arc::clone(&roots), Arc::clone(&provider));
        let server = match (side, &own, &settings.own) {
            (Side::Server(host), Some(own), Some(files)) => {
                let server = server_side(own, &files.certificate, &cas, judge)?;
                check_host(&own.chain[0], host, &files.certificate)?;
                check_role(&own.chain[0], settings.mode, &files.certificate)?;
                Some(server)
            }
            (Side::Server(_), ..) => return Err(Error::NoCertificate),
            (Side::Client, Some(own), Some(files)) => {
                check_time(own, &files.certificate, &judge)?;
                None
            }
            (Side::Client, ..) => None,
        };
        Ok(Self { files, client: Arc::new(client_config(own.as_ref(), roots, provider)), server })
    }
}

/// Servers say whether the certificate of a client counts. That it has ended is known before.
fn check_time(own: &Own, path: &Path, judge: &Judge) -> Result<(), Error> {
    let fault = judge.check_client(&own.chain).err().map(|error| Fault::behind(&error));
    if let Some(ended @ Fault::Ended(_)) = fault {
        return Err(unusable(path, &ended));
    }
    Ok(())
}

/// A certificate without extended key usages passes the hand-shake, but others take its holder for a client.
fn check_role(leaf: &CertificateDer<'static>, mode: Mode, path: &Path) -> Result<(), Error> {
    if identity(leaf).is_none_or(|holder| holder.role == Role::Node) {
        return Ok(());
    }
    let why = "has no extended key usage, so other servers treat its holder as a client: make one with \
               `ebla cert node`, or one with serverAuth and clientAuth";
    let error = Error::Certificate { path: path.to_owned(), why: why.to_owned() };
    match mode {
        Mode::Required => return Err(error),
        Mode::Optional => tracing::warn!(%error, "this certificate will not work with --tls required"),
    }
    Ok(())
}

/// Refuses a key file with a passphrase, in the form of PKCS #8 or in the older one of OpenSSL.
pub(crate) fn check_passphrase(pem: &str, key: &Path, certificate: &Path) -> Result<(), Error> {
    if !pem.contains("BEGIN ENCRYPTED PRIVATE KEY") && !pem.contains("Proc-Type: 4,ENCRYPTED") {
        return Ok(());
    }
    let why = format!(
        "has a key with a passphrase, which is not supported: decrypt it with `openssl pkey -in {} -out NEW.key`",
        ebla_proto::shell::path(key)
    );
    Err(Error::Certificate { path: certificate.to_owned(), why })
}

/// Others compare the certificate with the name by which they reach this server.
fn check_host(leaf: &CertificateDer<'static>, host: &str, path: &Path) -> Result<(), Error> {
    let Ok(name) = ServerName::try_from(host.to_owned()) else { return Ok(()) };
    let checked = ParsedCertificate::try_from(leaf).and_then(|leaf| verify_server_name(&leaf, &name));
    let Some(fault) = checked.err().and_then(|error| Fault::of(&error)) else { return Ok(()) };
    let why = if is_wildcard(&format!("{host}:0")) {
        format!("cannot be for {host}: give --advertise or --listen with a host that others can reach")
    } else {
        format!("{}; others reach this server as {host}", fault.of_own())
    };
    Err(Error::Certificate { path: path.to_owned(), why })
}

/// The text of a PEM file with each part on lines of its own. The reader of the library leaves out one that
/// begins elsewhere: behind a byte order mark, or where files were joined of which the first has no line end.
fn parted(pem: &[u8]) -> String {
    String::from_utf8_lossy(pem).replace("-----BEGIN ", "\n-----BEGIN ")
}

/// All certificates of a file.
pub(crate) fn certificates(pem: &[u8], path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(parted(pem).as_bytes()).collect();
    let read = read.ok().filter(|read| !read.is_empty());
    read.ok_or_else(|| Error::NotPem { path: path.to_owned(), what: "certificate" })
}

pub(crate) fn trust(cas: &[CertificateDer<'static>], path: &Path) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    for ca in cas {
        let added = roots.add(ca.clone());
        added.map_err(|error| unusable(path, &Fault::Damaged(error.to_string())))?;
    }
    Ok(roots)
}

fn unusable(path: &Path, fault: &Fault) -> Error {
    Error::Certificate { path: path.to_owned(), why: fault.of_own() }
}

/// The certificate of this process and its key, which must be a pair.
fn own(
    (certificate, key): &(Vec<u8>, Vec<u8>),
    files: &OwnFiles,
    provider: &CryptoProvider,
) -> Result<Own, Error> {
    let chain = certificates(certificate, &files.certificate)?;
    let key = parted(key);
    check_passphrase(&key, &files.key, &files.certificate)?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes())
        .map_err(|_| Error::NotPem { path: files.key.clone(), what: "private key" })?;
    let pair = CertifiedKey::from_der(chain.clone(), key, provider).map_err(|source| match source {
        rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
            Error::WrongKey { certificate: files.certificate.clone(), key: files.key.clone() }
        }
        source => match (Fault::of(&source), unsupported_key(&chain[0])) {
            (Some(fault), _) => unusable(&files.certificate, &fault),
            (None, Some(kind)) => {
                let why = format!("has a key that is {kind}, which is not supported: use {KEYS}");
                Error::Certificate { path: files.certificate.clone(), why }
            }
            (None, None) => Error::Key { path: files.key.clone(), source },
        },
    })?;
    Ok(Own { chain, shown: Arc::new(SingleCertAndKey::from(pair)) })
}

fn client_config(
    own: Option<&Own>,
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
) -> ClientConfig {
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.expect("ring has ciphers for TLS 1.2 and 1.3").with_root_certificates(roots);
    let mut config = match own {
        Some(own) => config.with_client_cert_resolver(own.shown.clone()),
        None => config.with_no_client_auth(),
    };
    config.alpn_protocols = vec![HTTP_2.to_vec()];
    config.resumption = Resumption::disabled();
    config
}

/// Also checks that other servers will take the certificate: as that of a server and as that of a client.
fn server_side(
    own: &Own,
    path: &Path,
    cas: &[CertificateDer<'static>],
    judge: Judge,
) -> Result<ServerSide, Error> {
    let checked = judge.check_server(&own.chain).and_then(|()| judge.check_client(&own.chain));
    checked.map_err(|error| unusable(path, &chain_fault(&error, &own.chain, cas)))?;
    let config = || {
        let config = ServerConfig::builder_with_provider(Arc::clone(&judge.provider));
        config.with_safe_default_protocol_versions().expect("ring has ciphers for TLS 1.2 and 1.3")
    };
    let of_nodes = config().with_client_cert_verifier(Arc::new(judge.clone()));
    let of_nodes = without_sessions(of_nodes.with_cert_resolver(own.shown.clone()), HTTP_2);
    let of_web = config().with_no_client_auth().with_cert_resolver(own.shown.clone());
    let of_web = without_sessions(of_web, HTTP_1);
    let chain = own.chain.iter().map(|certificate| &certificate[..]);
    let ends_ms = chain_ends_ms(chain, cas.iter().map(|ca| &ca[..]));
    Ok(ServerSide { config: Arc::new(of_nodes), web: Arc::new(of_web), judge, ends_ms })
}

/// The fault of a chain. The library reports the signature of a short RSA key as a wrong one.
fn chain_fault(error: &rustls::Error, chain: &[CertificateDer<'_>], cas: &[CertificateDer<'_>]) -> Fault {
    let fault = Fault::behind(error);
    let mut signers = chain.iter().chain(cas).filter(|ca| chain.iter().any(|signed| is_issuer(ca, signed)));
    match signers.find_map(|ca| unsupported_key(ca)) {
        Some(kind) if fault == Fault::Foreign => Fault::of_ca_key(&kind),
        Some(_) | None => fault,
    }
}

/// Hand-shakes that agree on this protocol and are never resumed.
fn without_sessions(config: ServerConfig, protocol: &[u8]) -> ServerConfig {
    let mut config = config;
    config.alpn_protocols = vec![protocol.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}
