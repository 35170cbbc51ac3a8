//! Where a process finds its certificates, and whether its connections may do without them.

use std::path::PathBuf;

/// How much encryption counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Mode {
    /// Encrypts where the other side can do it, and talks to all others in plain text. For the time in
    /// which a cluster changes from plain to encrypted connections.
    Optional,
    /// Encrypts every connection.
    #[default]
    Required,
}

/// The certificates of a process. All files are PEM. They are read again when they change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsSettings {
    /// Whether plain connections are taken, too.
    pub mode: Mode,
    /// Certificates of the CAs that this process trusts.
    pub ca: PathBuf,
    /// The certificate of this process. Clients may do without.
    pub own: Option<OwnFiles>,
}

/// A certificate with its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnFiles {
    /// The certificate, and behind it those between it and the CA.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

impl TlsSettings {
    /// Encrypts every connection, and trusts these CAs.
    pub fn new(ca: impl Into<PathBuf>) -> Self {
        Self { mode: Mode::Required, ca: ca.into(), own: None }
    }

    /// The same with a certificate that says who this process is.
    #[must_use]
    pub fn certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.own = Some(OwnFiles { certificate: certificate.into(), key: key.into() });
        self
    }

    /// Whether masters and tablet servers with these settings know each other by their certificates: in the
    /// other mode a connection may be plain.
    #[must_use]
    pub fn proves_servers(&self) -> bool {
        self.mode == Mode::Required && self.own.is_some()
    }

    /// The same in another mode.
    #[must_use]
    pub fn mode(mut self, mode: Mode) -> Self {
        self.mode = mode;
        self
    }
}
