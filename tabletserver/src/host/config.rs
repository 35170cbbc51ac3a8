//! How a tablet server is set up.

use crate::host::budget::MemoryShares;
use crate::host::machine;
use crate::host::slow_log::limits::SLOW_AFTER_DEFAULT;
use crate::limits;
use ebla_kernel::edit::Dialect;
use ebla_keys::KeySource;
use ebla_proto::access::{Credential, LOBBY_PLACES_DEFAULT, Mode};
use ebla_tls::TlsSettings;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// How the last level of the data store is compressed. It holds nine tenths of the rows. Each block names its own
/// method, so the setting may change at any start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Compression {
    /// Faster reads.
    #[default]
    Lz4,
    /// Smaller files.
    Zstd,
}

/// Settings of one tablet server; everything but the first three has a default that serves.
#[derive(Clone, Debug)]
pub struct Config {
    /// Masters to register with, as HOST:PORT; any of them knows the others.
    pub masters: Vec<String>,
    /// Where to listen, as HOST:PORT.
    pub listen: String,
    /// The address that clients and other servers are told; none: `listen`. Port 0 stands for the bound port.
    pub advertise: Option<String>,
    /// The data directory; belongs to this server alone.
    pub data_dir: PathBuf,
    /// Failure domain; copies of a tablet are spread over zones.
    pub zone: String,
    /// What caches and buffers may take.
    pub memory: MemoryShares,
    /// That of new data files.
    pub compression: Compression,
    /// How many threads order writes, at least one. Each has a part of the tablets.
    pub sequencers: usize,
    /// Log bytes from which on old entries go although a token window wants them.
    pub oplog_bytes_max: u64,
    /// Longest time that applied rows stay unflushed; none: only shutdown flushes.
    pub flush_interval: Option<Duration>,
    /// How often the janitor looks for old versions and dead tombstones.
    pub gc_interval: Duration,
    /// Bytes per second at which copies are sent to servers that lack them.
    pub bootstrap_bytes_per_s: u64,
    /// How fast copies are compared.
    pub scrub_rate: ScrubRate,
    /// Most rooms that one stream is in.
    pub subscriptions_per_stream: usize,
    /// Most subscriptions of rooms at this server.
    pub subscriptions_max: usize,
    /// How long a request may take before the log of the server has a line about it; none: for ever.
    pub slow_after: Option<Duration>,
    /// Certificates for encrypted connections; none: plain text.
    pub tls: Option<TlsSettings>,
    /// Whether this server asks its callers for tokens.
    pub auth: Mode,
    /// Whether an operator chose `auth`. If not, `Off` gives way to a data directory or a cluster that requires
    /// tokens.
    pub is_auth_given: bool,
    /// What this server shows to masters and to other servers.
    pub credential: Credential,
    /// Whether the audit log names keys.
    pub audit_keys: bool,
    /// Most connections at once on which no call was allowed yet.
    pub unauthenticated_connections: usize,
    /// Where the master keys of encrypted tables are; none: this server cannot read such tables.
    pub keys: Option<KeySource>,
    /// Whether it serves what is left when log or registry have lost their end and some tablet needs them.
    pub accepts_loss: bool,
    /// The dialects whose tables it can serve.
    pub dialects: Vec<Dialect>,
    /// The check of schemas, and functions over scans.
    pub hooks: ebla_proto::hooks::Hooks,
}

impl Config {
    /// A server with default settings.
    #[must_use]
    pub fn new(masters: Vec<String>, listen: String, data_dir: PathBuf) -> Self {
        Self {
            masters,
            listen,
            advertise: None,
            data_dir,
            zone: "default".to_owned(),
            memory: MemoryShares::default(),
            sequencers: machine::sequencers(),
            oplog_bytes_max: limits::OPLOG_BYTES_MAX_DEFAULT,
            compression: Compression::default(),
            flush_interval: Some(limits::FLUSH_INTERVAL_DEFAULT),
            gc_interval: limits::GC_INTERVAL_DEFAULT,
            bootstrap_bytes_per_s: limits::BOOTSTRAP_BYTES_PER_S_DEFAULT,
            scrub_rate: ScrubRate::Weekly,
            subscriptions_per_stream: limits::SUBSCRIPTIONS_PER_STREAM_DEFAULT,
            subscriptions_max: limits::SUBSCRIPTIONS_PER_SERVER_DEFAULT,
            slow_after: Some(SLOW_AFTER_DEFAULT),
            tls: None,
            auth: Mode::Off,
            is_auth_given: false,
            credential: Credential::default(),
            audit_keys: false,
            unauthenticated_connections: LOBBY_PLACES_DEFAULT,
            keys: None,
            accepts_loss: false,
            dialects: Vec::new(),
            hooks: Default::default(),
        }
    }

    /// The address that clients are told. The bound port takes the place of port 0.
    #[must_use]
    pub fn advertised(&self, bound: SocketAddr) -> String {
        let address = self.advertise.as_ref().unwrap_or(&self.listen);
        match address.strip_suffix(":0") {
            Some(host) => format!("{host}:{}", bound.port()),
            None => address.clone(),
        }
    }

    /// The mode that an operator chose.
    pub(crate) fn given_auth(&self) -> Option<Mode> {
        (self.is_auth_given || self.auth != Mode::Off).then_some(self.auth)
    }

    /// Whether servers that require tokens can tell who this server is.
    #[must_use]
    pub fn proves_itself(&self) -> bool {
        !self.credential.is_none() || self.tls.as_ref().is_some_and(TlsSettings::proves_servers)
    }

    /// The absolute path of the file with the master keys; empty for none.
    pub(crate) fn key_file(&self) -> String {
        match &self.keys {
            Some(KeySource::File(path)) => {
                std::path::absolute(path).unwrap_or_default().to_string_lossy().into_owned()
            }
            Some(KeySource::Command(_)) | None => String::new(),
        }
    }
}

/// How fast a server compares the tablets that it leads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScrubRate {
    /// All of them once a week.
    Weekly,
    /// So many bytes per second, again and again.
    BytesPerS(u64),
    /// Only those of which a copy was wrong.
    Off,
}
