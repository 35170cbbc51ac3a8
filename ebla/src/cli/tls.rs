//! Flags for encrypted connections.

use crate::exit::Failure;
use clap::{Args, ValueEnum};
use ebla_tls::{Mode, TlsSettings};
use std::ffi::OsString;

/// The certificates of this process. An empty variable for a file counts as none.
#[derive(Args, Clone, Debug)]
pub struct Tls {
    /// Trusted CA certificates; enables TLS
    #[arg(long, global = true, env = "EBLA_TLS_CA", value_name = "FILE")]
    pub tls_ca: Option<OsString>,
    /// TLS certificate of this process; required for servers
    #[arg(long, global = true, env = "EBLA_TLS_CERT", value_name = "FILE")]
    pub tls_cert: Option<OsString>,
    /// Private key for --tls-cert
    #[arg(long, global = true, env = "EBLA_TLS_KEY", value_name = "FILE")]
    pub tls_key: Option<OsString>,
    /// TLS mode; default: `required` with --tls-ca, otherwise `off`. A server that has used TLS needs `off` to start without it
    #[arg(long = "tls", global = true, env = "EBLA_TLS", value_enum, value_name = "MODE")]
    pub tls_mode: Option<TlsMode>,
}

/// Which connections are encrypted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum TlsMode {
    /// No TLS, even if certificates are given.
    Off,
    /// Use TLS if the peer supports it, otherwise plaintext.
    Optional,
    /// Use TLS for every connection.
    Required,
}

impl Tls {
    /// The settings that the flags give; none: plain text.
    pub fn settings(&self) -> Result<Option<TlsSettings>, Failure> {
        let given = |file: &Option<OsString>| file.clone().filter(|file| !file.is_empty());
        let (ca, certificate, key) = (given(&self.tls_ca), given(&self.tls_cert), given(&self.tls_key));
        let mode = match self.tls_mode {
            Some(TlsMode::Off) => return Ok(None),
            Some(TlsMode::Optional) => Mode::Optional,
            Some(TlsMode::Required) | None => Mode::Required,
        };
        let Some(ca) = ca else {
            if certificate.is_none() && key.is_none() && self.tls_mode.is_none() {
                return Ok(None);
            }
            let hint = "encryption needs the certificates of the CAs to trust: give --tls-ca FILE \
                        (EBLA_TLS_CA), or --tls off";
            return Err(Failure::usage(hint));
        };
        let settings = TlsSettings::new(ca).mode(mode);
        match (certificate, key) {
            (Some(certificate), Some(key)) => Ok(Some(settings.certificate(certificate, key))),
            (None, None) => Ok(Some(settings)),
            (Some(_), None) => {
                Err(Failure::usage("--tls-cert needs the key of the certificate: give --tls-key"))
            }
            (None, Some(_)) => Err(Failure::usage("--tls-key needs its certificate: give --tls-cert")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(files: [&str; 3], tls_mode: Option<TlsMode>) -> Result<Option<TlsSettings>, String> {
        let [tls_ca, tls_cert, tls_key] = files.map(|file| Some(OsString::from(file)));
        Tls { tls_ca, tls_cert, tls_key, tls_mode }.settings().map_err(|error| error.to_string())
    }

    #[test]
    fn flags_that_lack_others_are_refused() {
        assert_eq!(read(["", "", ""], None), Ok(None));
        assert_eq!(read(["ca", "c", "k"], Some(TlsMode::Off)), Ok(None));
        assert_eq!(read(["ca", "", ""], None), Ok(Some(TlsSettings::new("ca"))));
        let optional = TlsSettings::new("ca").certificate("c", "k").mode(Mode::Optional);
        assert_eq!(read(["ca", "c", "k"], Some(TlsMode::Optional)), Ok(Some(optional)));
        for (files, mode, missing) in [
            (["", "c", "k"], None, "--tls-ca"),
            (["", "", ""], Some(TlsMode::Required), "--tls-ca"),
            (["ca", "c", ""], None, "--tls-key"),
            (["ca", "", "k"], None, "--tls-cert"),
        ] {
            assert!(read(files, mode).is_err_and(|error| error.contains(missing)), "{files:?}");
        }
    }
}
