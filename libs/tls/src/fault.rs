//! Faults of certificates and hand-shakes, in messages that name the cause and the remedy.

use crate::algorithms::{self, KEYS, SIGNATURES};
use ebla_proto::convert::time_text;
use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error};
use std::io;
use std::net::IpAddr;

/// A fault of a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// It has ended; when, if that is known.
    Ended(String),
    /// It does not hold yet.
    Early(String),
    /// No CA that is trusted here has signed it.
    Foreign,
    /// It is for other hosts, which are listed.
    OtherHost(String),
    /// It may not be used for this.
    OtherUse,
    /// Another tool made it in a form that is not supported: the cause and the remedy, as the rest of a sentence.
    Unsupported(String),
    /// Anything else, in the words of the library.
    Damaged(String),
}

impl Fault {
    /// Reads an error of the library; none when it is not about a certificate.
    pub fn of(error: &Error) -> Option<Self> {
        let Error::InvalidCertificate(error) = error else { return None };
        Some(match error {
            CertificateError::Expired => Self::Ended(String::new()),
            CertificateError::ExpiredContext { not_after, .. } => Self::Ended(at(*not_after)),
            CertificateError::NotValidYet => Self::Early(String::new()),
            CertificateError::NotValidYetContext { not_before, .. } => Self::Early(at(*not_before)),
            // Two CAs of the same name differ in their keys only.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::Foreign,
            CertificateError::NotValidForName => Self::OtherHost("other hosts".to_owned()),
            CertificateError::NotValidForNameContext { presented, .. } => Self::OtherHost(hosts(presented)),
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
                Self::OtherUse
            }
            CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, .. } => {
                let name = algorithms::name(signature_algorithm_id).unwrap_or("an algorithm");
                Self::Unsupported(format!(
                    "is signed by {name}, which is not supported: have its CAs sign with {SIGNATURES}"
                ))
            }
            CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                public_key_algorithm_id,
                ..
            } => Self::of_ca_key(algorithms::name(public_key_algorithm_id).unwrap_or("of a kind")),
            other => Self::of_other(other.to_string()),
        })
    }

    /// The key of the CA is of this kind.
    pub fn of_ca_key(kind: &str) -> Self {
        Self::Unsupported(format!(
            "is from a CA whose key is {kind}, which is not supported: use a CA whose key is {KEYS}"
        ))
    }

    /// The library passes these errors on under their names only.
    fn of_other(error: String) -> Self {
        const KNOWN: [(&str, &str); 6] = [
            (
                "UnsupportedCertVersion",
                "is of X.509 version 1: sign it with the extensions subjectAltName and extendedKeyUsage \
                 (serverAuth, clientAuth)",
            ),
            (
                "CaUsedAsEndEntity",
                "is that of a CA (basicConstraints CA:TRUE): let this CA sign one with CA:FALSE",
            ),
            ("EndEntityUsedAsCa", "is signed by a certificate without CA:TRUE: let a CA sign it"),
            ("CriticalExtension", "has a critical extension that is not supported: sign it without that"),
            ("NameConstraintViolation", "has a name that the name constraints of its CA forbid: remove it"),
            ("PathLenConstraintViolated", "has more CAs above it than one of them allows (pathlen)"),
        ];
        match KNOWN.iter().find(|(name, _)| error.contains(name)) {
            Some((_, why)) => Self::Unsupported((*why).to_owned()),
            None => Self::Damaged(error),
        }
    }

    /// Reads an error of the library that came of a look at a certificate.
    pub fn behind(error: &Error) -> Self {
        Self::of(error).unwrap_or_else(|| Self::Damaged(error.to_string()))
    }

    /// The message for the process that has the certificate; the name of the file stands before it.
    pub fn of_own(&self) -> String {
        match self {
            Self::Ended(when) => format!("has expired{when}: make a new one with `ebla cert`"),
            Self::Early(when) => format!("is not yet valid{when}: set the clock of this machine"),
            Self::Foreign => "is from none of the CAs in --tls-ca: give the CA that signed it, and put \
                              intermediate certificates after this one in its file"
                .to_owned(),
            Self::OtherHost(hosts) => format!("is for {hosts}: make one for this host with `ebla cert node`"),
            Self::OtherUse => {
                "is not for servers: make one with `ebla cert node`, or one with both extended key usages, \
                 serverAuth and clientAuth"
                    .to_owned()
            }
            Self::Unsupported(why) => why.clone(),
            Self::Damaged(why) => format!("cannot be used ({why}): make a new one with `ebla cert`"),
        }
    }

    /// The message for a client that connected to the holder.
    fn of_server(&self, address: &str) -> String {
        match self {
            Self::Ended(when) => format!(
                "the certificate of {address} has expired{when}: renew it there with `ebla cert node`, or \
                 set the clock of this machine"
            ),
            Self::Early(when) => {
                format!("the certificate of {address} is not yet valid{when}: set the clock of this machine")
            }
            Self::Foreign => format!(
                "the certificate of {address} is from a CA that is not trusted here: give the CA of the \
                 cluster with --tls-ca"
            ),
            Self::OtherHost(hosts) => format!(
                "the certificate of {address} is for {hosts}: use a name that it has, or make one for this \
                 name with `ebla cert node`"
            ),
            Self::OtherUse => {
                format!("the certificate of {address} is not for servers: make one with `ebla cert node`")
            }
            Self::Unsupported(why) => format!("the certificate of {address} {why}"),
            Self::Damaged(why) => {
                format!("the certificate of {address} cannot be used ({why}): make one with `ebla cert node`")
            }
        }
    }

    /// The answer of a server to a client that is the holder.
    pub fn of_caller(&self) -> String {
        match self {
            Self::Ended(when) => {
                format!("the certificate of this client has expired{when}: make a new one with `ebla cert`")
            }
            Self::Early(when) => format!(
                "the certificate of this client is not yet valid{when}: set the clocks of both machines"
            ),
            Self::Foreign => {
                "the certificate of this client is from a CA that the server does not trust: use one \
                              that the CA of the cluster signed"
                    .to_owned()
            }
            Self::OtherHost(_) | Self::OtherUse => {
                "the certificate of this client is not for clients: make one with `ebla cert client`"
                    .to_owned()
            }
            Self::Unsupported(why) => format!("the certificate of this client {why}"),
            Self::Damaged(why) => {
                format!(
                    "the certificate of this client cannot be used ({why}): make one with `ebla cert client`"
                )
            }
        }
    }
}

/// Host names and addresses, which the library lists as `DnsName("h")` and `IpAddress(127.0.0.1)`.
fn hosts(presented: &[String]) -> String {
    let host = |name: &String| {
        let host = name.split(['(', ')']).nth(1).unwrap_or(name).trim_matches('"');
        if name.starts_with("DnsName") && host.parse::<IpAddr>().is_ok() {
            return format!("{host} as a DNS name (an IP address must be written as IP:{host})");
        }
        host.to_owned()
    };
    match presented {
        [] => "no host (it has no subjectAltName, and the common name does not count)".to_owned(),
        presented => presented.iter().map(host).collect::<Vec<_>>().join(", "),
    }
}

fn at(time: UnixTime) -> String {
    format!(" (at {})", time_text(time.as_secs().saturating_mul(1_000)))
}

/// The error of the library behind one of the stream.
fn library_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Whether the other side does not speak TLS at all.
pub(crate) fn is_plain(error: &io::Error) -> bool {
    matches!(library_error(error), Some(Error::InvalidMessage(_)))
}

/// Why no encrypted connection to a server came about, and what to do.
pub(crate) fn of_handshake(error: &io::Error, address: &str) -> String {
    match library_error(error) {
        Some(Error::InvalidMessage(_)) => format!(
            "{address} does not accept TLS connections: start that server with --tls-cert, --tls-key and \
             --tls-ca, or connect without --tls-ca (EBLA_TLS_CA)"
        ),
        Some(library) => match Fault::of(library) {
            Some(fault) => fault.of_server(address),
            None => format!(
                "the TLS handshake with {address} failed: {library}; check that an Ebla server listens there"
            ),
        },
        None => format!(
            "{address} ended the connection during the TLS handshake ({error}): check that it is an Ebla \
             server with --tls-cert"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::InvalidMessage;

    #[test]
    fn each_fault_names_a_way_out() {
        let ended = CertificateError::ExpiredContext {
            time: UnixTime::since_unix_epoch(std::time::Duration::from_secs(86_400)),
            not_after: UnixTime::since_unix_epoch(std::time::Duration::from_secs(10)),
        };
        let said = |error: Error| of_handshake(&io::Error::new(io::ErrorKind::InvalidData, error), "h:1");
        for (error, words) in [
            (Error::InvalidCertificate(ended), ["1970-01-01T00:00:10", "renew"]),
            (Error::InvalidCertificate(CertificateError::UnknownIssuer), ["CA", "--tls-ca"]),
            (Error::InvalidCertificate(CertificateError::NotValidForName), ["h:1", "ebla cert node"]),
            (Error::InvalidMessage(InvalidMessage::InvalidContentType), ["not accept TLS", "--tls-cert"]),
        ] {
            let text = said(error);
            assert!(words.iter().all(|word| text.contains(word)), "{words:?} in {text}");
        }
        let gone = of_handshake(&io::ErrorKind::UnexpectedEof.into(), "h:1");
        assert!(gone.contains("ended the connection"), "{gone}");
    }
}
