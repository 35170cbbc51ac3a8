//! The options of a database, and the settings of its roles that follow from them.

use crate::closing::Closing;
use crate::database::Database;
use crate::directory::Directory;
use crate::error::Error;
use crate::settings::{Addresses, Protection, Settings};
use ebla_kernel::edit::Dialect;
use ebla_keys::KeySource;
use ebla_proto::access::{AdminSecrets, Credential, Mode};
use ebla_proto::address::{is_loopback, is_wildcard, memory};
use ebla_proto::hooks::{Hooks, OpenCheck, OpenServices};
use ebla_tabletserver::{MEMORY_BYTES_DEFAULT, MEMORY_BYTES_MIN};
use ebla_tls::{Network, TlsSettings};
use std::fs;
use std::path::PathBuf;

/// The options of a [`Database`].
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    dir: PathBuf,
    memory: u64,
    listen: Option<String>,
    advertise: Option<String>,
    tls: Option<TlsSettings>,
    ends_tls: bool,
    auth: Option<Mode>,
    key_file: Option<PathBuf>,
    accepts_loss: bool,
    dialects: Vec<Dialect>,
    hooks: Hooks,
}

impl Builder {
    pub(crate) fn new(dir: PathBuf) -> Self {
        let (listen, advertise, tls, auth, key_file) = (None, None, None, None, None);
        Self {
            dir,
            memory: MEMORY_BYTES_DEFAULT,
            listen,
            advertise,
            tls,
            ends_tls: false,
            auth,
            key_file,
            accepts_loss: false,
            dialects: Vec::new(),
            hooks: Hooks::default(),
        }
    }

    /// Bytes for caches and buffers: 512 MiB by default, and at least 32 MiB.
    pub fn memory(self, bytes: u64) -> Self {
        Self { memory: bytes, ..self }
    }

    /// Also serves other processes: the master at this HOST:PORT, and the tablet server at the next port.
    pub fn listen(self, address: impl Into<String>) -> Self {
        Self { listen: Some(address.into()), ..self }
    }

    /// The host name or IP address at which clients reach the ports of [`listen`](Self::listen), if it is another
    /// one. It is required with `0.0.0.0`.
    pub fn advertise(self, host: impl Into<String>) -> Self {
        Self { advertise: Some(host.into()), ..self }
    }

    /// Encrypts the ports of [`listen`](Self::listen), as `--tls-ca`, `--tls-cert` and `--tls-key` do. Without ports
    /// it has no effect. The directory then refuses to open ports without it.
    pub fn tls(self, settings: TlsSettings) -> Self {
        Self { tls: Some(settings), ends_tls: false, ..self }
    }

    /// Lets a directory that has used [`tls`](Self::tls) open its ports in plaintext from now on, as `--tls off` does.
    pub fn tls_off(self) -> Self {
        Self { tls: None, ends_tls: true, ..self }
    }

    /// Whether callers need access tokens, as with `--auth`. The file `admin.token` in the directory has a secret
    /// that allows everything. By default a directory requires tokens if it did at its last start, or if it is new
    /// and listens beyond loopback. One that has run without tokens needs this call to listen there.
    pub fn auth(self, mode: Mode) -> Self {
        Self { auth: Some(mode), ..self }
    }

    /// The file with the master keys of encrypted tables, as with `--key-file`.
    pub fn key_file(self, path: impl Into<PathBuf>) -> Self {
        Self { key_file: Some(path.into()), ..self }
    }

    /// Serves what is left when the disk has lost the end of the log, as with `--accept-loss`. Use it for one start,
    /// and only after an error has asked for it.
    pub fn accept_loss(self) -> Self {
        Self { accepts_loss: true, ..self }
    }

    /// Serves the tables of a layer, such as `ebla_wide::DIALECT`. A program compiles only the layers that it names.
    pub fn with(mut self, dialect: Dialect) -> Self {
        self.dialects.push(dialect);
        self
    }

    /// Checks writes to tables that have a schema: give `ebla_schema::CHECK`. Without it, such writes are refused.
    pub fn checking(mut self, check: OpenCheck) -> Self {
        self.hooks.check = Some(check);
        self
    }

    /// Serves the gRPC services of a layer, for its tests. This is no part of the stable interface.
    #[doc(hidden)]
    pub fn serving(mut self, services: OpenServices) -> Self {
        self.hooks.services = Some(services);
        self
    }

    /// Replaces all hooks of the tablet server, for the tests of a layer. This is no part of the stable interface.
    #[doc(hidden)]
    pub fn hooks(self, hooks: Hooks) -> Self {
        Self { hooks, ..self }
    }

    /// Starts the database on the caller's tokio runtime, and waits until every table serves. After 30 s it goes
    /// on with a warning: tablets may lie on servers of other processes that are down.
    ///
    /// # Errors
    /// [`Error::InUse`] at once if the directory is open already. Otherwise when an option, the directory or a port
    /// cannot be used.
    pub async fn open(self) -> Result<Database, Error> {
        let settings = self.settings()?;
        Closing::wait(&settings.data_dir).await;
        Database::open(settings).await
    }

    fn settings(self) -> Result<Settings, Error> {
        if self.memory < MEMORY_BYTES_MIN {
            let (bytes, least) = (self.memory, MEMORY_BYTES_MIN >> 20);
            return Err(Error::Option(format!(
                "memory({bytes}) is too little: give at least {least} << 20 bytes"
            )));
        }
        // A directory of `ebla dev` may have more roles.
        let directory = Directory(&self.dir);
        let masters = directory.group().map_or(1, |group| group.len());
        let (bound, advertised) = self.addresses(masters, directory.servers().max(1))?;
        let made = directory.create().and_then(|()| self.dir.canonicalize());
        let data_dir = made.map_err(Error::file(&self.dir))?;
        let protection = self.protection(Directory(&data_dir))?;
        Ok(Settings {
            data_dir,
            peers: advertised.masters.clone(),
            bound,
            advertised,
            memory: self.memory,
            protection,
            keys: self.key_file.map(KeySource::File),
            accepts_loss: self.accepts_loss,
            dialects: self.dialects,
            hooks: self.hooks,
            network: Some(if self.listen.is_some() { Network::with_tcp() } else { Network::isolated() }),
        })
    }

    /// Where the roles listen, and what they advertise.
    fn addresses(&self, masters: usize, servers: usize) -> Result<(Addresses, Addresses), Error> {
        let all = |address: &dyn Fn(usize) -> String| Addresses {
            masters: (0..masters).map(address).collect(),
            servers: (masters..masters + servers).map(address).collect(),
        };
        let Some(listen) = &self.listen else {
            let pipes = all(&|index| memory(index + 1));
            return Ok((pipes.clone(), pipes));
        };
        let ports = 1..=usize::from(u16::MAX) + 1 - masters - servers;
        let parts = listen.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let Some((host, port)) = parts.filter(|(host, port)| !host.is_empty() && ports.contains(port)) else {
            let last = ports.end();
            return Err(Error::Option(format!(
                "listen({listen:?}) is not HOST:PORT: give a port from 1 to {last}"
            )));
        };
        let told = self.advertise.as_deref().unwrap_or(host);
        if told.rsplit(']').next().is_some_and(|rest| rest.contains(':')) {
            let hint = "give a host without a port, and an IPv6 address in brackets";
            return Err(Error::Option(format!("clients cannot connect to {told:?}: {hint}")));
        }
        let at = |host| all(&|index| format!("{host}:{}", port + index));
        if is_wildcard(&format!("{told}:{port}")) {
            let hint = "call advertise() with a host at which they reach this machine";
            return Err(Error::Option(format!("clients cannot connect to {told:?}: {hint}")));
        }
        Ok((at(host), at(told)))
    }

    fn protection(&self, directory: Directory<'_>) -> Result<Protection, Error> {
        let tls = self.tls.clone().filter(|_| self.listen.is_some());
        let (auth, is_auth_given) = (self.mode(directory)?, self.auth.is_some());
        if self.ends_tls {
            directory.end_tls();
        } else if self.listen.is_some() && tls.is_none() && directory.recorded_tls() == Some(true) {
            let hint =
                "this data directory has used TLS: call tls() again, or tls_off() to serve in plaintext";
            return Err(Error::Option(hint.to_owned()));
        }
        if auth == Mode::Off {
            return Ok(Protection { tls, is_auth_given, ..Protection::default() });
        }
        let path = directory.admin_token()?;
        let unusable = |why: String| Error::Option(format!("the file {} {why}", path.display()));
        let text = fs::read_to_string(&path).map_err(Error::file(&path))?;
        let accepted = AdminSecrets::parse(&text).map_err(unusable)?;
        let shown =
            Credential::new(accepted.first().unwrap_or_default()).map_err(|error| unusable(error.message))?;
        Ok(Protection { tls, auth, is_auth_given, accepted, shown, ..Protection::default() })
    }

    fn mode(&self, directory: Directory<'_>) -> Result<Mode, Error> {
        if let Some(mode) = self.auth.or_else(|| directory.required_tokens().then_some(Mode::Required)) {
            return Ok(mode);
        }
        let is_public = |listen: &&String| !is_loopback(listen).unwrap_or(false);
        match self.listen.as_ref().filter(is_public) {
            None => Ok(Mode::Off),
            Some(listen) if directory.ran_open() => Err(Error::Option(format!(
                "listen({listen:?}) serves other machines, and this data directory has not required access \
                 tokens: call auth(Auth::Required), or auth(Auth::Off) to allow every caller"
            ))),
            Some(_) => Ok(Mode::Required),
        }
    }
}
