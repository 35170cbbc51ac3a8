//! The command that starts a rebuilt master, with the protection that its cluster had.
//!
//! The tablet servers say what they require. The files come from the flags of `ebla masters rebuild`. A file
//! that is needed and not known stands in the command as a word in capitals, and a note explains it.

use super::note;
use crate::cli::{Global, RebuildMasters, Wait};
use crate::credential::{self, DEV_FILE, Secrets, write_secret};
use ebla_client::Client;
use ebla_client::v1::MetadataKeeper;
use ebla_kernel::meta::State;
use ebla_proto::access::{AdminSecrets, Mode, record_mode};
use ebla_proto::address::is_loopback;
use ebla_proto::shell;
use ebla_tls::{TlsSettings, Transport};
use futures::future::join_all;
use std::path::Path;

/// What the cluster needs of a master.
pub struct Needs {
    tokens: bool,
    /// None: no certificates.
    tls: Option<ebla_tls::Mode>,
    /// Whether servers or operators may show a secret of `--admin-token-file`.
    admin_secrets: bool,
    master_keys: bool,
    /// The `--key-file` of a tablet server, if this machine has it too.
    key_file: Option<String>,
}

impl Needs {
    /// Reads the answers of the tablet servers, each with its address.
    pub async fn of(
        global: &Global,
        state: &State,
        servers: &[(&str, &MetadataKeeper)],
    ) -> anyhow::Result<Self> {
        let keepers: Vec<_> = servers.iter().map(|(_, keeper)| keeper).collect();
        let told: Vec<_> = keepers.iter().filter_map(|keeper| keeper.protection).collect();
        let key_files = || keepers.iter().map(|keeper| &keeper.key_file).filter(|file| !file.is_empty());
        let mut needs = Self {
            tokens: told.iter().any(|server| server.requires_tokens),
            tls: told.iter().any(|server| server.certificate_ends_ms > 0).then(|| {
                let is_required = told.iter().any(|server| server.requires_tls);
                if is_required { ebla_tls::Mode::Required } else { ebla_tls::Mode::Optional }
            }),
            admin_secrets: keepers.iter().any(|keeper| keeper.has_admin_secrets),
            master_keys: state.keyring().iter().next().is_some() || key_files().next().is_some(),
            key_file: key_files().find(|file| Path::new(file).is_file()).cloned(),
        };
        // Servers of a release before 0.3.0 do not say what they require.
        let silent = servers.iter().filter(|(_, keeper)| keeper.protection.is_none());
        let tls = global.tls.settings()?;
        if join_all(silent.map(|(address, _)| is_open(address, tls.as_ref()))).await.contains(&false) {
            needs.tokens = true;
            needs.admin_secrets |= told.is_empty();
        }
        if told.is_empty() {
            needs.tls = tls.map(|tls| tls.mode);
        }
        Ok(needs)
    }
}

/// Whether a tablet server answers a caller that shows neither a token nor a certificate.
async fn is_open(address: &str, tls: Option<&TlsSettings>) -> bool {
    let mut builder = Client::builder().endpoints([address]).timeout(Wait::default().timeout);
    if let Some(tls) = tls {
        builder = builder.tls(TlsSettings { own: None, ..tls.clone() });
    }
    match builder.connect().await {
        Ok(client) => client.kept_metadata(address, true).await.is_ok(),
        Err(_) => false,
    }
}

/// The command, as far as it is known before the master is made.
pub struct Start {
    address: String,
    mode: Mode,
    flags: Vec<String>,
    /// A secret out of `EBLA_TOKEN`, which the master needs in a file.
    secret: Option<String>,
    /// What the words in capitals stand for.
    notes: Vec<String>,
}

impl Start {
    /// For a master that others reach at `address`.
    pub fn new(global: &Global, args: &RebuildMasters, needs: &Needs, address: &str) -> anyhow::Result<Self> {
        let mode = if needs.tokens { Mode::Required } else { Mode::Off };
        let (address, flags, notes) = (address.to_owned(), Vec::new(), Vec::new());
        let mut start = Self { address, mode, flags, secret: None, notes };
        if let Some(listen) = args.listen.as_ref().filter(|listen| **listen != start.address) {
            start.add("--listen", &shell::word(listen));
        }
        if needs.tokens {
            start.add("--auth", "required");
        } else if !is_loopback(args.listen.as_deref().unwrap_or(&start.address)).unwrap_or(false) {
            start.add("--auth", "off");
        }
        start.add_secrets(global, args, needs)?;
        start.add_certificates(global, needs)?;
        start.add_master_keys(args, needs);
        Ok(start)
    }

    /// Writes what the new master needs into its directory, and gives the command. Nothing fails here, because
    /// the master exists by now.
    pub fn finish(mut self, id: u64, data_dir: &Path) -> String {
        record_mode(data_dir, self.mode);
        if let Some(secret) = self.secret.take() {
            let file = data_dir.join(DEV_FILE);
            self.add("--admin-token-file", &shell::path(&file));
            self.notes.push(match write_secret(&file, secret.trim()) {
                Ok(()) => format!("wrote the secret in EBLA_TOKEN to {}, for the new master", file.display()),
                Err(error) => format!("{error:#}: write the secret in EBLA_TOKEN there"),
            });
        }
        self.notes.iter().for_each(|text| note(text));
        let (peers, dir) = (shell::word(&format!("{id}={}", self.address)), shell::path(data_dir));
        format!("ebla master --id {id} --peers {peers} --data-dir {dir}{}", self.flags.concat())
    }

    fn add(&mut self, flag: &str, word: &str) {
        self.flags.push(format!(" {flag} {word}"));
    }

    fn add_unknown(&mut self, flag: &str, word: &str, meaning: &str) {
        self.add(flag, word);
        self.notes.push(format!("replace {word} by {meaning}"));
    }

    fn add_secrets(&mut self, global: &Global, args: &RebuildMasters, needs: &Needs) -> anyhow::Result<()> {
        const FLAG: &str = "--admin-token-file";
        if let Some(file) = &args.admin_token_file {
            Secrets::of_master(global, Some(file))?;
            self.add(FLAG, &shell::path(file));
            return Ok(());
        }
        // Servers with certificates know each other without a secret.
        let is_needed = needs.tokens && needs.tls != Some(ebla_tls::Mode::Required);
        if !is_needed && !needs.admin_secrets {
            return Ok(());
        }
        // An access token does for the master itself, but does not let in the holders of the old secrets.
        let serves = |token: &String| {
            AdminSecrets::parse(token).is_ok_and(|read| !needs.admin_secrets || !read.hashes().is_empty())
        };
        match (credential::token(global)?.filter(serves), &global.token_file) {
            (Some(_), Some(file)) => self.add(FLAG, &shell::path(file)),
            (Some(secret), None) => self.secret = Some(secret),
            (None, _) if is_needed => {
                self.add_unknown(FLAG, "ADMIN_TOKEN_FILE", "the file that the masters had")
            }
            (None, _) => self.notes.push(format!("add {FLAG} if the secrets of the lost masters are in use")),
        }
        Ok(())
    }

    fn add_certificates(&mut self, global: &Global, needs: &Needs) -> anyhow::Result<()> {
        let Some(mode) = needs.tls else {
            // The shell may have variables for another cluster.
            if global.tls.tls_ca.is_some() || global.tls.tls_mode.is_some() {
                self.add("--tls", "off");
            }
            return Ok(());
        };
        let settings = global.tls.settings()?;
        match &settings {
            Some(settings) => self.add("--tls-ca", &shell::path(&settings.ca)),
            None => self.add_unknown("--tls-ca", "CA_FILE", "the file with the CA of the cluster"),
        }
        // The certificate of this command may be that of a client, or of another host.
        let serves = |settings: &_| Transport::of_server(Some(settings), &self.address).is_ok();
        if let Some(own) = settings.filter(serves).and_then(|settings| settings.own) {
            self.add("--tls-cert", &shell::path(own.certificate));
            self.add("--tls-key", &shell::path(own.key));
        } else {
            let host = shell::word(ebla_tls::host_of(&self.address));
            self.add_unknown(
                "--tls-cert",
                "CERT_FILE",
                &format!("a certificate from `ebla cert node {host}`"),
            );
            self.add_unknown("--tls-key", "CERT_KEY_FILE", "its key");
        }
        match mode {
            ebla_tls::Mode::Optional => self.add("--tls", "optional"),
            ebla_tls::Mode::Required => self.add("--tls", "required"),
        }
        Ok(())
    }

    fn add_master_keys(&mut self, args: &RebuildMasters, needs: &Needs) {
        let file = args.master_keys.key_file.as_deref().or(needs.key_file.as_deref().map(Path::new));
        match (&args.master_keys.key_command, file) {
            (Some(command), _) => self.add("--key-command", &shell::word(command)),
            (None, Some(file)) => self.add("--key-file", &shell::path(file)),
            (None, None) if needs.master_keys => {
                let meaning =
                    "the file with the master keys of encrypted tables, or give --key-command instead";
                self.add_unknown("--key-file", "MASTER_KEY_FILE", meaning);
            }
            (None, None) => {}
        }
    }
}
