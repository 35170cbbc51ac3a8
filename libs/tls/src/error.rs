//! Why certificates cannot be used or made.

use crate::algorithms::KEYS;
use std::path::PathBuf;

/// The error of this crate. Every message says what to do next.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read.
    #[error("cannot read {path}: check the path, and who may read the file")]
    Read {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: std::io::Error,
    },
    /// A file holds something else.
    #[error("{path} holds no {what} in PEM form: give a file that `ebla cert` made, or convert it")]
    NotPem {
        /// The file.
        path: PathBuf,
        /// The missing content.
        what: &'static str,
    },
    /// Key and certificate are not a pair.
    #[error(
        "the key {key} does not belong to the certificate {certificate}: give the two files of one pair. In a \
         file with several certificates, that of the key comes first"
    )]
    WrongKey {
        /// The certificate.
        certificate: PathBuf,
        /// The key.
        key: PathBuf,
    },
    /// The key is of a kind that is not known here.
    #[error("cannot use the key {path}: give one that `ebla cert` made, or one that is {KEYS}")]
    Key {
        /// The key.
        path: PathBuf,
        /// The error of the library.
        source: rustls::Error,
    },
    /// A certificate cannot be used here.
    #[error("the certificate {path} {why}")]
    Certificate {
        /// The certificate.
        path: PathBuf,
        /// The rest of the sentence.
        why: String,
    },
    /// A server has nothing to show.
    #[error(
        "a server with --tls-ca (EBLA_TLS_CA) needs a certificate: give --tls-cert and --tls-key \
         (EBLA_TLS_CERT, EBLA_TLS_KEY) with files that `ebla cert node` made, or --tls off"
    )]
    NoCertificate,
    /// A file cannot be written.
    #[error("cannot write {path}: check the directory, and who may write to it")]
    Write {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: std::io::Error,
    },
    /// The directory has a CA already.
    #[error(
        "{path} exists: add certificates with `ebla cert node` and `ebla cert client`, or make a new CA in \
         another --out"
    )]
    Exists {
        /// The key of the CA.
        path: PathBuf,
    },
    /// This cannot stand in a certificate.
    #[error("{name:?} is no {what}")]
    Name {
        /// The given text.
        name: String,
        /// The expected kind of text.
        what: &'static str,
    },
    /// A certificate cannot be made.
    #[cfg(any(test, feature = "authority"))]
    #[error("cannot make the certificate")]
    Make(#[from] rcgen::Error),
}
