//! How the roles of `ebla dev` know each other and their callers: by certificates in `certificates/` of the
//! data directory, and by the secret in `admin.token`.

use super::dev_plan::Plan;
use super::exposure::{HAD_TLS, Ports, was_open};
use crate::cli::{Auth, AuthMode, Dev, Global, TlsMode};
use crate::credential::{DEV_FILE, Secrets};
use crate::exit::Failure;
use anyhow::Context as _;
use ebla_embedded::roles::{self, Directory};
use ebla_proto::access::STAYS_CLOSED;
use ebla_proto::shell;
use ebla_tls::{Authority, TlsSettings, host_of};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// How long certificates hold: no operator renews those of a cluster for development.
const HOLDS: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Directory of the certificates, below that of the data.
const CERTIFICATES: &str = "certificates";

/// What protects the cluster.
pub struct Protection {
    /// The certificates of all roles; none: plain text.
    pub tls: Option<TlsSettings>,
    auth: AuthMode,
    secrets: Secrets,
    flags: Auth,
    /// The data directory, for people in any other one.
    dir: PathBuf,
}

impl Protection {
    /// That which the flags ask for. `--secure` turns on all that they do not turn off.
    pub fn new(global: &Global, args: &Dev, plan: &Plan) -> anyhow::Result<Self> {
        let dir = args.data_dir.canonicalize().context("the data directory is gone")?;
        let auth = match args.auth.auth {
            Some(given) => given,
            None if args.secure => AuthMode::Required,
            None => default_auth(Directory(&dir), args, plan)?,
        };
        let makes_certificates = args.secure || stays_secure(global, &dir)?;
        let tls =
            if makes_certificates { Some(make_certificates(&dir, args, plan)?) } else { given(global)? };
        Ok(Self { tls, auth, secrets: Secrets::of_dev(&dir, auth)?, flags: args.auth, dir })
    }

    /// This protection as the roles take it.
    pub fn of_roles(&self) -> roles::Protection {
        roles::Protection {
            tls: self.tls.clone(),
            auth: self.auth.into(),
            is_auth_given: self.flags.auth.is_some(),
            accepted: self.secrets.accepted.clone(),
            shown: self.secrets.shown.clone(),
            audit_keys: self.flags.audit_keys,
            unauthenticated_connections: self.flags.unauthenticated_connections,
        }
    }

    /// The flags with which a command reaches the cluster.
    pub fn client_flags(&self, endpoint: &str) -> String {
        let mut flags = format!("--endpoints {}", shell::word(endpoint));
        if let Some(tls) = &self.tls {
            flags += &format!(" --tls-ca {}", shell::path(&tls.ca));
        }
        if self.auth != AuthMode::Off {
            flags += &format!(" --token-file {}", shell::path(self.dir.join(DEV_FILE)));
        }
        flags
    }

    /// Lines that users paste into the shell in which they run commands; none for an open cluster.
    pub fn exports(&self, endpoint: &str) -> String {
        let mut lines = Vec::new();
        if let Some(tls) = &self.tls {
            lines.push(format!("export EBLA_TLS_CA={}\n", shell::path(&tls.ca)));
        }
        if self.auth != AuthMode::Off {
            // The secret itself would stay in the history of the terminal.
            lines.push(format!("export EBLA_TOKEN=\"$(cat {})\"\n", shell::path(self.dir.join(DEV_FILE))));
        }
        if !lines.is_empty() {
            lines.insert(0, format!("export EBLA_ENDPOINTS={}\n", shell::word(endpoint)));
        }
        lines.concat()
    }
}

/// The mode of a start without `--auth` and `--secure`.
fn default_auth(directory: Directory<'_>, args: &Dev, plan: &Plan) -> anyhow::Result<AuthMode> {
    if directory.required_tokens() {
        tracing::warn!("{STAYS_CLOSED}");
        return Ok(AuthMode::Required);
    }
    let bound = plan.bound(args);
    let ports = Ports {
        listen: &[bound.masters, bound.servers].concat(),
        http: args.http.as_deref(),
        postgres: args.queries.postgres.as_deref(),
        bigtable: args.bigtable.as_deref(),
        web: &args.web,
    };
    match ports.public()? {
        None => Ok(AuthMode::Off),
        Some(port) if directory.ran_open() => Err(was_open(&port).into()),
        Some(_) => Ok(AuthMode::Required),
    }
}

/// Whether a start without `--secure` uses the CA of an earlier one. Certificates of the user must be given again.
fn stays_secure(global: &Global, dir: &Path) -> anyhow::Result<bool> {
    if global.tls.tls_mode == Some(TlsMode::Off) {
        Directory(dir).end_tls();
        return Ok(false);
    }
    if global.tls.settings()?.is_some_and(|tls| tls.own.is_some()) {
        return Ok(false);
    }
    let has_ca = dir.join(CERTIFICATES).join("ca.key").exists();
    match Directory(dir).recorded_tls() {
        Some(true) if !has_ca => Err(Failure::usage(HAD_TLS).into()),
        Some(is_on) => Ok(is_on),
        // Releases before 0.6.0 left no record.
        None => Ok(has_ca),
    }
}

/// The certificates that the flags name.
fn given(global: &Global) -> anyhow::Result<Option<TlsSettings>> {
    let tls = global.tls.settings()?;
    // The shell may have the variables of an earlier start.
    if tls.as_ref().is_some_and(|tls| tls.own.is_none()) {
        let hint = "EBLA_TLS_CA or --tls-ca is set, but the cluster has no certificate: give --secure, which \
                    makes one, or unset EBLA_TLS_CA";
        return Err(Failure::usage(hint).into());
    }
    Ok(tls)
}

/// Makes a certificate for all roles of this start; the CA stays the same.
fn make_certificates(data_dir: &Path, args: &Dev, plan: &Plan) -> anyhow::Result<TlsSettings> {
    let dir = data_dir.join(CERTIFICATES);
    let until = SystemTime::now() + HOLDS;
    let is_new = !dir.join("ca.key").exists();
    let authority = if is_new { Authority::create(&dir, until)? } else { Authority::open(&dir)? };
    let addresses = plan.masters.iter().chain(&plan.servers);
    let mut hosts: BTreeSet<String> = addresses.map(|address| host_of(address).to_owned()).collect();
    hosts.extend(["127.0.0.1".to_owned(), "localhost".to_owned()]);
    let advertised = args.advertise.iter().chain(&args.web.http_advertise);
    hosts.extend(advertised.map(|advertised| host_of(&advertised.host).to_owned()));
    let node = authority.node(&hosts.into_iter().collect::<Vec<_>>(), until)?;
    Ok(TlsSettings::new(dir.join("ca.crt")).certificate(node.certificate, node.key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Cli, Command};
    use clap::Parser as _;
    use std::fs;

    /// What `ebla dev` makes of these flags in a directory.
    fn protection(dir: &Path, flags: &[&str]) -> Protection {
        let line = [&["ebla", "dev", "--data-dir", dir.to_str().unwrap()], flags].concat();
        let cli = Cli::parse_from(line);
        let Command::Dev(args) = cli.command else { panic!("another command") };
        let plan = Plan { masters: vec!["127.0.0.1:1".to_owned()], servers: vec!["[::1]:2".to_owned()] };
        Protection::new(&cli.global, &args, &plan).unwrap()
    }

    #[test]
    fn the_ca_stays_and_the_lines_can_be_pasted() {
        let place = tempfile::tempdir().unwrap();
        let dir = place.path().join("it's here");
        fs::create_dir(&dir).unwrap();
        let first = protection(&dir, &["--secure"]);
        let tls = first.tls.clone().unwrap();
        let ca = fs::read(&tls.ca).unwrap();
        assert_eq!(protection(&dir, &["--secure"]).tls, Some(tls.clone()));
        assert_eq!(fs::read(&tls.ca).unwrap(), ca);
        let lines = first.exports("127.0.0.1:1");
        let lines: Vec<&str> = lines.lines().collect();
        assert_eq!(lines[0], "export EBLA_ENDPOINTS=127.0.0.1:1");
        assert!(lines[1].starts_with("export EBLA_TLS_CA='/"), "{lines:?}");
        assert!(lines[1].ends_with(r"it'\''s here/certificates/ca.crt'"), "{lines:?}");
        assert!(lines[2].ends_with(r#"it'\''s here/admin.token')""#), "{lines:?}");
    }

    #[test]
    fn secure_asks_for_tokens_unless_it_is_told_otherwise() {
        for (flags, is_encrypted, auth) in [
            (&["--secure"][..], true, AuthMode::Required),
            (&["--secure", "--auth", "off"], true, AuthMode::Off),
            (&["--auth", "optional"], false, AuthMode::Optional),
            (&["--postgres", "0.0.0.0:1"], false, AuthMode::Required),
            (&["--http-apps", "127.0.0.1:1"], false, AuthMode::Required),
            (&[], false, AuthMode::Off),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let first = protection(dir.path(), flags);
            assert_eq!((first.tls.is_some(), first.auth), (is_encrypted, auth), "{flags:?}");
            assert_eq!(first.exports("h:1").is_empty(), flags.is_empty(), "{flags:?}");
            assert_eq!(protection(dir.path(), &[]).tls, first.tls, "{flags:?}");
            assert_eq!(protection(dir.path(), &["--tls", "off"]).tls, None, "{flags:?}");
        }
    }
}
