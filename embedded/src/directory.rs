//! The layout of a data directory with several roles.
//!
//! ```text
//! DIR/master-1 ..    one directory per master
//! DIR/server-1 ..    one directory per tablet server
//! DIR/admin.token    where tokens are checked: the secret of the roles, which allows everything
//! ```

use crate::error::Error;
use ebla_proto::access::{Mode, end_tls, ran_open, random_secret, recorded_mode, recorded_tls};
use ebla_proto::hex::to_hex;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The name of the file with the secret of the roles.
pub const ADMIN_TOKEN: &str = "admin.token";

/// A data directory with several roles. Their numbers count from 1.
#[derive(Clone, Copy, Debug)]
pub struct Directory<'a>(pub &'a Path);

impl Directory<'_> {
    /// Creates it if it is missing, and makes it private. Beside files of other programs, only Ebla's become private.
    ///
    /// # Errors
    /// When it cannot be created or read.
    pub fn create(self) -> io::Result<()> {
        ebla_durable::create_private_entries(self.0, |name| {
            let kind = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
            matches!(kind, "master-" | "server-")
                || matches!(name, ADMIN_TOKEN | "dev.json" | "worker" | "certificates")
        })
    }

    pub(crate) fn master(self, number: usize) -> PathBuf {
        self.0.join(format!("master-{number}"))
    }

    pub(crate) fn server(self, number: usize) -> PathBuf {
        self.0.join(format!("server-{number}"))
    }

    /// The addresses by id with which the masters formed their group; none before the first start. A master that
    /// `ebla masters rebuild` has made has a new id.
    #[must_use]
    pub fn group(self) -> Option<BTreeMap<u64, String>> {
        ebla_master::group_of(&self.master(1)).filter(|group| !group.is_empty())
    }

    /// How many tablet servers have run here.
    #[must_use]
    pub fn servers(self) -> usize {
        (1..).take_while(|number| self.server(*number).is_dir()).count()
    }

    /// Whether the last start required tokens. Release 0.2.0 recorded no mode, but its roles had a secret only if
    /// they asked for tokens.
    #[must_use]
    pub fn required_tokens(self) -> bool {
        let roles = [self.master(1), self.master(2), self.master(3), self.server(1)];
        let modes = roles.map(|role| recorded_mode(&role));
        modes.contains(&Some(Mode::Required))
            || (modes.iter().all(Option::is_none) && ebla_tabletserver::had_admin_secrets(&self.server(1)))
    }

    /// Whether the roles have run here without requiring tokens.
    #[must_use]
    pub fn ran_open(self) -> bool {
        self.roles().any(|role| ran_open(&role))
    }

    /// Whether the roles use TLS; none if none of them has a record.
    #[must_use]
    pub fn recorded_tls(self) -> Option<bool> {
        self.roles().filter_map(|role| recorded_tls(&role)).max()
    }

    /// Records that an operator has turned TLS off.
    pub fn end_tls(self) {
        self.roles().for_each(|role| end_tls(&role));
    }

    fn roles(self) -> impl Iterator<Item = PathBuf> {
        let masters = self.group().map_or(1, |group| group.len());
        let masters = (1..=masters).map(move |number| self.master(number));
        masters.chain((1..=self.servers()).map(move |number| self.server(number)))
    }

    /// The file with the secret of the roles, which is created if it is missing.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn admin_token(self) -> Result<PathBuf, Error> {
        let path = self.0.join(ADMIN_TOKEN);
        let secret = random_secret().ok_or_else(|| io::Error::other("the system gives no random numbers"));
        let line = secret.map(|(secret, _)| to_hex(&secret) + "\n");
        match line.and_then(|line| ebla_durable::create_private(&path, line.as_bytes())) {
            Err(source) if source.kind() != ErrorKind::AlreadyExists => Err(Error::File { path, source }),
            Ok(()) | Err(_) => Ok(path),
        }
    }
}
