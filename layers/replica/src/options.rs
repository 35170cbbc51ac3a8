//! The settings that a replica stores, and the options of a sync, which it does not store.

use crate::limits::TIMEOUT_DEFAULT;
use crate::protocol::{Blob, check_prefix};
use crate::socket::Address;
use crate::{Error, Result};
use futures::future::{BoxFuture, FutureExt as _, TryFutureExt as _, ready};
use serde::{Deserialize, Serialize};
use std::convert::Infallible;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Which rows a replica keeps, and where it syncs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Settings {
    urls: Vec<String>,
    table: String,
    prefix: Blob,
    read_only: bool,
}

impl Settings {
    /// The rows of `table` with this prefix, which must lie in one row group. `url` names the HTTP port of any server.
    #[must_use]
    pub fn new(url: impl Into<String>, table: impl Into<String>, prefix: impl Into<Vec<u8>>) -> Self {
        Self { urls: vec![url.into()], table: table.into(), prefix: Blob(prefix.into()), read_only: false }
    }

    /// Adds a server. They are tried in turn.
    #[must_use]
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.urls.push(url.into());
        self
    }

    /// The replica refuses writes. It may then have any prefix of any table of rows.
    #[must_use]
    pub fn read_only(self) -> Self {
        Self { read_only: true, ..self }
    }

    /// The servers.
    #[must_use]
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// The name of the table.
    #[must_use]
    pub fn table(&self) -> &str {
        &self.table
    }

    /// What every key begins with.
    #[must_use]
    pub fn prefix(&self) -> &[u8] {
        &self.prefix.0
    }

    /// Whether the replica refuses writes.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.read_only
    }

    pub(crate) fn has_rows_of(&self, other: &Self) -> bool {
        self.table == other.table && self.has_keys_of(other)
    }

    pub(crate) fn has_keys_of(&self, other: &Self) -> bool {
        (&self.prefix, self.read_only) == (&other.prefix, other.read_only)
    }

    pub(crate) fn check(&self) -> Result<()> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        if self.table.is_empty() || !self.table.bytes().all(is_allowed) {
            let hint = format!("{:?} is not a table name: use letters, digits, `_`, `-` and `.`", self.table);
            return Err(Error::bad_request(hint));
        }
        check_prefix(self.prefix())?;
        self.urls.iter().try_for_each(|url| Address::new(url, &self.table).map(drop))
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, prefix) =
            (if self.read_only { "read-only " } else { "" }, String::from_utf8_lossy(self.prefix()));
        write!(f, "a {kind}replica of table {:?} with the prefix {prefix:?}", self.table)
    }
}

type TokenSource = Arc<dyn Fn() -> BoxFuture<'static, Result<String>> + Send + Sync>;

/// How to connect.
#[derive(Clone)]
pub struct SyncOptions {
    pub(crate) urls: Vec<String>,
    pub(crate) token: Option<TokenSource>,
    /// Whether the source can return another token.
    pub(crate) renews: bool,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) timeout: Duration,
}

impl SyncOptions {
    /// The stored URLs, no token, the system's CAs, and a timeout of 30 s.
    #[must_use]
    pub fn new() -> Self {
        Self { urls: Vec::new(), token: None, renews: false, ca_file: None, timeout: TIMEOUT_DEFAULT }
    }

    /// Adds a server to use instead of the stored ones.
    #[must_use]
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.urls.push(url.into());
        self
    }

    /// An access token, or a user's JSON Web Token.
    #[must_use]
    pub fn token(self, token: impl Into<String>) -> Self {
        let token = token.into();
        Self { renews: false, ..self.token_from(move || ready(Ok::<_, Infallible>(token.clone()))) }
    }

    /// Calls `source` for each connection, also after a token has expired. Its error counts as being offline.
    /// While it returns the expired token, it is called again for up to 5 s.
    #[must_use]
    pub fn token_from<F, E>(self, source: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: fmt::Display + 'static,
    {
        let failed = |error: E| Error::unavailable(format!("cannot get a token: {error}"));
        Self { token: Some(Arc::new(move || source().map_err(failed).boxed())), renews: true, ..self }
    }

    /// Trusts the CAs of this PEM file for `https`, instead of the system's.
    #[must_use]
    pub fn ca_file(self, path: impl Into<PathBuf>) -> Self {
        Self { ca_file: Some(path.into()), ..self }
    }

    /// How long a sync may make no progress.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }
}

impl Default for SyncOptions {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for SyncOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncOptions")
            .field("urls", &self.urls)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}
