//! How a process speaks to others: in plain text, or with certificates that follow their files. The access
//! token of the process, if it has one, goes with each of its calls.
//!
//! A task looks at the files every few seconds and compares their bytes, so that it also notices a mount
//! point that swaps its links. Hand-shakes that follow use the new files. Connections that are open stay
//! open. Files that cannot be used change nothing. If they stay so until the next look, the log says why.

use crate::error::Error;
use crate::limits::LOOK_EVERY;
use crate::material::{Files, Material, Side};
use crate::network::Network;
use crate::said::{Complaint, Said};
use crate::settings::{Mode, TlsSettings};
use arc_swap::ArcSwap;
use ebla_proto::access::{self, Credential};
use ebla_proto::v1::Protection;
use futures::future::BoxFuture;
use std::error::Error as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::{fmt, fs};
use tokio::task::JoinHandle;

/// How a process speaks to others. Clones share everything; the default is plain text.
#[derive(Clone, Default)]
pub struct Transport {
    pub(crate) live: Option<Arc<Live>>,
    /// The access token that goes with each call of this process.
    pub(crate) credential: Credential,
    /// That of an embedded database; none: TCP alone.
    pub(crate) network: Option<Network>,
}

/// Certificates in use.
pub(crate) struct Live {
    pub settings: TlsSettings,
    side: Side,
    pub material: ArcSwap<Material>,
    pub said: Said,
    /// Why the files cannot be used as they are now.
    complaint: Complaint,
}

impl Transport {
    /// For a master or a tablet server that others reach at `address`, HOST:PORT. Call it in a runtime,
    /// where it keeps a task; none: plain text.
    ///
    /// # Errors
    /// When the certificates cannot be used, or others would not take them.
    #[cfg(any(test, feature = "server"))]
    pub fn of_server(settings: Option<&TlsSettings>, address: &str) -> Result<Self, Error> {
        let transport = Self::start(settings, Side::Server(host_of(address).to_owned()))?;
        if let Some(live) = &transport.live {
            live.tell_end();
            live.tell_open_key();
        }
        Ok(transport)
    }

    /// For a client. Call it in a runtime, where it keeps a task; none: plain text.
    ///
    /// # Errors
    /// When the certificates cannot be used.
    pub fn of_client(settings: Option<&TlsSettings>) -> Result<Self, Error> {
        Self::start(settings, Side::Client)
    }

    fn start(settings: Option<&TlsSettings>, side: Side) -> Result<Self, Error> {
        let Some(settings) = settings else { return Ok(Self::default()) };
        let live = Arc::new(Live::load(settings.clone(), side)?);
        tokio::spawn(keep_fresh(Arc::downgrade(&live)));
        Ok(Self { live: Some(live), ..Self::default() })
    }

    /// The same with an access token for the calls of this process.
    #[must_use]
    pub fn showing(self, credential: Credential) -> Self {
        Self { credential, ..self }
    }

    /// The same inside the network of an embedded database, if there is one.
    #[must_use]
    pub fn within(self, network: Option<Network>) -> Self {
        Self { network, ..self }
    }

    /// Whether it belongs to an embedded database.
    #[must_use]
    pub fn is_embedded(&self) -> bool {
        self.network.is_some()
    }

    /// Runs a task of a server until it ends or the server's network closes. Without a network, it may run until
    /// the process ends.
    pub fn spawn(&self, task: BoxFuture<'static, ()>) -> JoinHandle<()> {
        let Some(network) = self.network.clone() else { return tokio::spawn(task) };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = task => {}
                () = network.closed() => {}
            }
        })
    }

    /// What a server with this transport asks of its callers, for the masters.
    #[must_use]
    pub fn protection(&self, auth: access::Mode) -> Protection {
        Protection {
            certificate_ends_ms: self.certificate_ends_ms(),
            requires_tls: self.requires_tls(),
            requires_tokens: auth == access::Mode::Required,
        }
    }

    /// When the certificate of this server ends, or one above it, in milliseconds since 1970; 0 for none.
    pub(crate) fn certificate_ends_ms(&self) -> u64 {
        self.live.as_ref().map_or(0, |live| live.ends_ms())
    }

    /// Whether it takes encrypted connections only.
    pub(crate) fn requires_tls(&self) -> bool {
        self.live.as_ref().is_some_and(|live| live.settings.mode == Mode::Required)
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").field("tls", &self.live.as_ref().map(|live| &live.settings)).finish()
    }
}

/// Looks at the files for as long as the process uses them.
async fn keep_fresh(live: Weak<Live>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let Some(live) = live.upgrade() else { return };
        // The files may lie on a slow disk. A runtime that ends does not run it, and needs no files.
        let _ = tokio::task::spawn_blocking(move || live.look()).await;
    }
}

impl Live {
    pub fn load(settings: TlsSettings, side: Side) -> Result<Self, Error> {
        let material = Material::new(Files::read(&settings)?, &settings, &side)?;
        let (material, complaint) = (ArcSwap::from_pointee(material), Complaint::default());
        Ok(Self { settings, side, material, said: Said::default(), complaint })
    }

    /// Takes the files into use if they have changed and can be used.
    pub fn look(&self) {
        let read = Files::read(&self.settings);
        if read.as_ref().is_ok_and(|files| *files == self.material.load().files) {
            self.complain(None);
        } else {
            match read.and_then(|files| Material::new(files, &self.settings, &self.side)) {
                Ok(material) => {
                    self.material.store(Arc::new(material));
                    self.complain(None);
                    tracing::info!(ca = %self.settings.ca.display(), "read the certificates again");
                }
                Err(error) => self.complain(Some(&error)),
            }
        }
        self.tell_end();
    }

    /// Takes note of a fault of the files, or that there is none.
    fn complain(&self, error: Option<&Error>) {
        let why = error.map(|error| match error.source() {
            Some(source) => format!("{error} ({source})"),
            None => error.to_string(),
        });
        if self.complaint.is_due(why.as_deref()) {
            let why = why.unwrap_or_default();
            tracing::warn!(%why, "cannot use the new certificates, and continues with the old ones");
        }
    }

    fn tell_open_key(&self) {
        if let Some(own) = self.settings.own.as_ref().filter(|own| is_open(&own.key)) {
            tracing::warn!(
                key = %own.key.display(),
                "every user of this machine can read the private key: restrict it to the user of this \
                 process"
            );
        }
    }

    fn ends_ms(&self) -> u64 {
        self.material.load().server.as_ref().map_or(0, |server| server.ends_ms)
    }

    fn tell_end(&self) {
        if matches!(self.side, Side::Server(_)) {
            metrics::gauge!("ebla_tls_certificate_end_seconds").set((self.ends_ms() / 1_000) as f64);
        }
    }
}

/// Whether every user of the machine may read a file.
pub(crate) fn is_open(file: &Path) -> bool {
    const READ_BY_OTHERS: u32 = 0o004;
    fs::metadata(file).is_ok_and(|file| file.permissions().mode() & READ_BY_OTHERS != 0)
}

/// The host in HOST:PORT or HOST, without the brackets of IPv6.
#[must_use]
pub fn host_of(address: &str) -> &str {
    match address.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => address.rsplit_once(':').map_or(address, |(host, _)| host),
    }
}
