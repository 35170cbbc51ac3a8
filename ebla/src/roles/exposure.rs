//! What a start without `--auth` or certificates may serve.
//!
//! - A process with a public port requires access tokens, unless `--auth` says otherwise. A port is public if it
//!   listens beyond loopback. That of `--http-apps` always is, because a proxy may stand before it.
//! - A data directory that has run without tokens is never closed unasked, which would lock its clients out in the
//!   middle of a rolling restart. Its start is refused until the operator chooses.
//! - A data directory that has used TLS starts without it only after `--tls off`.

use crate::cli::{AuthMode, Global, TlsMode, Web};
use crate::exit::Failure;
use ebla_proto::access::{Mode, end_tls, ran_open, recorded_mode, recorded_tls};
use ebla_proto::address::{bind_advice, is_loopback};
use ebla_tls::TlsSettings;
use std::path::Path;

/// Why a process without certificates does not start.
pub const HAD_TLS: &str = "this data directory has used TLS: give --tls-ca, --tls-cert and --tls-key again, or \
                           --tls off to serve in plaintext from now on";

/// The ports of a process.
pub struct Ports<'a> {
    /// The addresses of its gRPC ports.
    pub listen: &'a [String],
    pub http: Option<&'a str>,
    pub postgres: Option<&'a str>,
    pub bigtable: Option<&'a str>,
    pub web: &'a Web,
}

impl Ports<'_> {
    /// The first public port, as its flag and address.
    pub fn public(&self) -> anyhow::Result<Option<String>> {
        if let Some(address) = &self.web.http_apps {
            return Ok(Some(format!("--http-apps {address}")));
        }
        let single = [
            ("--http", self.http),
            ("--postgres", self.postgres),
            ("--bigtable", self.bigtable),
            ("--s3", self.web.s3.as_deref()),
        ];
        let listen = self.listen.iter().map(|address| ("--listen", address.as_str()));
        let redis = self.web.redis_ports().map(|(_, address)| ("--redis", address));
        let single = single.into_iter().filter_map(|(flag, address)| Some((flag, address?)));
        for (flag, address) in listen.chain(single).chain(redis) {
            let unknown = |error| {
                let advice = bind_advice(&error, flag, "--advertise");
                anyhow::Error::from(error).context(format!("cannot listen on {address}: {advice}"))
            };
            if !is_loopback(address).map_err(unknown)? {
                return Ok(Some(format!("{flag} {address}")));
            }
        }
        Ok(None)
    }
}

/// The refusal of a public `port` for a data directory that has run without tokens.
pub fn was_open(port: &str) -> Failure {
    Failure::usage(format!(
        "{port} serves other machines, and this data directory has not required access tokens: give --auth off to \
         allow every caller as before, or --auth required. To close a running cluster without downtime, begin \
         with --auth optional"
    ))
}

/// A master or tablet server that is about to start.
pub struct Server<'a> {
    pub auth: Option<AuthMode>,
    pub data_dir: &'a Path,
    pub ports: Ports<'a>,
    /// Whether it has a secret or a certificate by which other servers know it.
    pub proves_itself: bool,
    /// The flag that gives it a secret.
    pub secret_flag: &'a str,
}

impl Server<'_> {
    /// The mode that its flag or its ports demand. None: it follows its data directory and its cluster.
    pub fn mode(&self) -> anyhow::Result<Option<Mode>> {
        if self.auth.is_some() || recorded_mode(self.data_dir) == Some(Mode::Required) {
            return Ok(self.auth.map(Mode::from));
        }
        let Some(port) = self.ports.public()? else { return Ok(None) };
        if ran_open(self.data_dir) {
            return Err(was_open(&port).into());
        }
        if !self.proves_itself {
            return Err(Failure::usage(format!(
                "{port} serves other machines, so callers need access tokens: write the output of `openssl rand -hex \
                 32` into a file, copy it to all machines, and give it in {}. Or give certificates with --tls-ca, \
                 --tls-cert and --tls-key, or --auth off to allow every caller",
                self.secret_flag
            ))
            .into());
        }
        Ok(Some(Mode::Required))
    }
}

/// The certificates of a master, tablet server or worker.
pub fn certificates(global: &Global, data_dir: &Path) -> Result<Option<TlsSettings>, Failure> {
    let tls = global.tls.settings()?;
    if global.tls.tls_mode == Some(TlsMode::Off) {
        end_tls(data_dir);
    } else if tls.is_none() && recorded_tls(data_dir) == Some(true) {
        return Err(Failure::usage(HAD_TLS));
    }
    Ok(tls)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_proto::access::record_mode;

    fn ports<'a>(listen: &'a [String], web: &'a Web) -> Ports<'a> {
        Ports { listen, http: None, postgres: None, bigtable: None, web }
    }

    #[test]
    fn every_port_counts() {
        let (local, web) = (["127.0.0.2:1".to_owned(), "[::1]:1".to_owned()], Web::default());
        let (all, local) = (Some("0.0.0.0:1"), &local[..]);
        assert_eq!(ports(local, &web).public().unwrap(), None);
        let s3 = Web { s3: all.map(str::to_owned), ..Web::default() };
        let redis = Web { redis: vec!["127.0.0.1:2".to_owned(), "t=[::]:1".to_owned()], ..Web::default() };
        let apps = Web { http_apps: Some("127.0.0.1:2".to_owned()), ..Web::default() };
        for (ports, flag) in [
            (ports(&["10.0.0.1:1".to_owned()], &web), "--listen "),
            (Ports { http: all, ..ports(local, &web) }, "--http "),
            (Ports { postgres: all, ..ports(local, &web) }, "--postgres "),
            (Ports { bigtable: all, ..ports(local, &web) }, "--bigtable "),
            (ports(local, &s3), "--s3 "),
            (ports(local, &redis), "--redis "),
            (ports(local, &apps), "--http-apps "),
        ] {
            assert!(ports.public().unwrap().is_some_and(|port| port.starts_with(flag)), "{flag}");
        }
    }

    #[test]
    fn a_public_port_closes_a_new_directory_and_no_open_one() {
        let (dir, listen, web) = (tempfile::tempdir().unwrap(), ["0.0.0.0:1".to_owned()], Web::default());
        let mode = |auth, proves_itself| {
            let (data_dir, ports) = (dir.path(), ports(&listen, &web));
            let server = Server { auth, data_dir, ports, proves_itself, secret_flag: "--token-file" };
            server.mode().map_err(|error| error.to_string())
        };
        assert_eq!(mode(None, true), Ok(Some(Mode::Required)));
        assert!(mode(None, false).unwrap_err().contains("--token-file"));
        record_mode(dir.path(), Mode::Off);
        assert!(mode(None, true).unwrap_err().contains("--auth off"));
        assert_eq!(mode(Some(AuthMode::Off), false), Ok(Some(Mode::Off)));
    }
}
