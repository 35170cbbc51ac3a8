//! Makes certificates: a CA in a directory, and the certificates that it signs.
//!
//! ```text
//! DIR/ca.crt, ca.key              the CA
//! DIR/node-HOST.crt, node-HOST.key      a master or a tablet server
//! DIR/client-NAME.crt, client-NAME.key  a program or a person
//! ```
//!
//! Each file is replaced as a whole. A process that reads a new key beside an old certificate keeps its old
//! pair until both are there.

use crate::algorithms::KEYS;
use crate::certificate::Role;
use crate::error::Error;
use crate::fault::Fault;
use crate::judge::Judge;
use crate::limits::BEGINS_BEFORE;
use crate::material::{certificates, check_passphrase, trust};
use crate::reading::{is_issuer, unsupported_key};
use ebla_proto::hex::to_hex;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, ServerName};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Longest common name that a certificate may have.
const COMMON_NAME_CHARS_MAX: usize = 64;

/// A certificate that was made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Made {
    /// The certificate.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

impl Made {
    fn at(dir: &Path, name: &str) -> Self {
        let name: String =
            name.chars().map(|letter| if ":*/".contains(letter) { '_' } else { letter }).collect();
        Self { certificate: dir.join(format!("{name}.crt")), key: dir.join(format!("{name}.key")) }
    }

    fn write(&self, certificate: &str, key: &str) -> Result<(), Error> {
        let failed = |path: &Path, source| Error::Write { path: path.to_owned(), source };
        ebla_durable::replace_private(&self.key, key.as_bytes())
            .map_err(|source| failed(&self.key, source))?;
        // Whatever the umask is, only the owner may change it.
        ebla_durable::replace_private(&self.certificate, certificate.as_bytes())
            .and_then(|()| fs::set_permissions(&self.certificate, fs::Permissions::from_mode(0o644)))
            .map_err(|source| failed(&self.certificate, source))
    }
}

/// A CA whose key is at hand.
pub struct Authority {
    dir: PathBuf,
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Makes a CA in a directory that has none.
    ///
    /// # Errors
    /// When there is one, or the directory cannot be written.
    pub fn create(dir: &Path, until: SystemTime) -> Result<Self, Error> {
        let files = Made::at(dir, "ca");
        if files.key.exists() || files.certificate.exists() {
            return Err(Error::Exists { path: files.key });
        }
        fs::create_dir_all(dir).map_err(|source| Error::Write { path: dir.to_owned(), source })?;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        // Each CA has a name of its own: while one replaces another, both are trusted.
        let public = key.public_key_raw();
        let number = to_hex(&public[public.len().saturating_sub(4)..]);
        let mut params = params(Vec::new(), &format!("Ebla CA {number}"), until)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key)?;
        files.write(&certificate.pem(), &key.serialize_pem())?;
        Ok(Self {
            dir: dir.to_owned(),
            certificate: certificate.der().clone(),
            issuer: Issuer::new(params, key),
        })
    }

    /// The CA of a directory.
    ///
    /// # Errors
    /// When there is none, its files are damaged or no pair, or it cannot sign.
    pub fn open(dir: &Path) -> Result<Self, Error> {
        let files = Made::at(dir, "ca");
        let read = |path: &Path| {
            fs::read_to_string(path).map_err(|source| Error::Read { path: path.to_owned(), source })
        };
        let key = read(&files.key)?;
        let all = certificates(read(&files.certificate)?.as_bytes(), &files.certificate)?;
        let key = read_key(&key, &all[0], &files)?;
        // While one CA replaces another, the file has both.
        let has_key = |der: &&CertificateDer<'static>| {
            let parsed = x509_parser::parse_x509_certificate(der);
            parsed.is_ok_and(|(_, ca)| *ca.public_key().subject_public_key.data == *key.public_key_raw())
        };
        let Some(certificate) = all.iter().find(has_key).cloned() else {
            return Err(Error::WrongKey { certificate: files.certificate, key: files.key });
        };
        check_signer(&certificate, &files.certificate)?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(|_| uncopied_subject(dir))?;
        Ok(Self { dir: dir.to_owned(), certificate, issuer })
    }

    /// Makes a certificate for a master or a tablet server that others reach by these names and addresses,
    /// and replaces the one that it had.
    ///
    /// # Errors
    /// When a name is no host, or the directory cannot be written.
    pub fn node(&self, hosts: &[String], until: SystemTime) -> Result<Made, Error> {
        Self::check_hosts(hosts)?;
        let first = hosts.first().map_or("", String::as_str);
        self.sign(Role::Node, first, hosts.to_vec(), until)
    }

    /// Checks that [`Self::node`] can make a certificate for these names and addresses.
    ///
    /// # Errors
    /// When there is none, or one is no host.
    pub fn check_hosts(hosts: &[String]) -> Result<(), Error> {
        if hosts.is_empty() {
            let what = "list of hosts: give at least one host name or IP address";
            return Err(Error::Name { name: String::new(), what });
        }
        for host in hosts {
            // A certificate may be for all hosts of a domain: `*.example.net`.
            let name = host.strip_prefix("*.").unwrap_or(host);
            let what = "host name or IP address: give one such as m1.example.net or 10.0.0.1";
            ServerName::try_from(name).map_err(|_| Error::Name { name: host.clone(), what })?;
        }
        Ok(())
    }

    /// Makes a certificate for a program or a person, and replaces the one that it had.
    ///
    /// # Errors
    /// When the name cannot be one of a file, or the directory cannot be written.
    pub fn client(&self, name: &str, until: SystemTime) -> Result<Made, Error> {
        Self::check_client(name)?;
        self.sign(Role::Client, name, Vec::new(), until)
    }

    /// Checks that [`Self::client`] can make a certificate with this name.
    ///
    /// # Errors
    /// When it cannot be the name of a file.
    pub fn check_client(name: &str) -> Result<(), Error> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.@".contains(letter);
        if name.is_empty() || name.len() > COMMON_NAME_CHARS_MAX || !name.chars().all(is_plain) {
            let what = "name of a client: give up to 64 letters, digits, dots and dashes, such as orders-api";
            return Err(Error::Name { name: name.to_owned(), what });
        }
        Ok(())
    }

    fn sign(&self, role: Role, name: &str, hosts: Vec<String>, until: SystemTime) -> Result<Made, Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut params = params(hosts, name, until)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // A node is a server to some and a client to others.
        let (kind, uses) = match role {
            Role::Node => {
                ("node", vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth])
            }
            Role::Client => ("client", vec![ExtendedKeyUsagePurpose::ClientAuth]),
        };
        params.extended_key_usages = uses;
        params.use_authority_key_identifier_extension = true;
        let made = Made::at(&self.dir, &format!("{kind}-{name}"));
        let certificate = params.signed_by(&key, &self.issuer)?;
        self.check_signed(certificate.der(), &made.certificate)?;
        made.write(&certificate.pem(), &key.serialize_pem())?;
        Ok(made)
    }

    /// Verifies a new certificate as its peers will, before it replaces one that works.
    fn check_signed(&self, signed: &CertificateDer<'static>, path: &Path) -> Result<(), Error> {
        if !is_issuer(&self.certificate, signed) {
            return Err(uncopied_subject(&self.dir));
        }
        let roots = trust(std::slice::from_ref(&self.certificate), &Made::at(&self.dir, "ca").certificate)?;
        let judge = Judge::new(Arc::new(roots), crate::algorithms::provider());
        match judge.check_client(std::slice::from_ref(signed)).err().map(|error| Fault::behind(&error)) {
            // The caller chose the time.
            None | Some(Fault::Ended(_)) => Ok(()),
            Some(fault) => Err(Error::Certificate { path: path.to_owned(), why: fault.of_own() }),
        }
    }
}

/// The private key of a CA, which another tool may have made.
fn read_key(pem: &str, certificate: &[u8], files: &Made) -> Result<KeyPair, Error> {
    check_passphrase(pem, &files.key, &files.certificate)?;
    KeyPair::from_pem(pem).map_err(|_| {
        let why = match unsupported_key(certificate) {
            Some(kind) => format!("has a key that is {kind}, which is not supported: use {KEYS}"),
            None if pem.contains("BEGIN EC PRIVATE KEY") || pem.contains("BEGIN RSA PRIVATE KEY") => format!(
                "has a key that is not in the form PKCS #8: convert it with `openssl pkey -in {} -out NEW.key`",
                ebla_proto::shell::path(&files.key)
            ),
            None if pem.contains("BEGIN PRIVATE KEY") => format!("needs a key that is {KEYS}"),
            None => return Error::NotPem { path: files.key.clone(), what: "private key of a CA" },
        };
        Error::Certificate { path: files.certificate.clone(), why }
    })
}

/// Checks that other tools, too, accept what this certificate signs.
fn check_signer(der: &[u8], path: &Path) -> Result<(), Error> {
    let why = match x509_parser::parse_x509_certificate(der) {
        // Version 1 has no extension that could say so.
        Ok((_, ca)) if !ca.is_ca() && !ca.extensions().is_empty() => "is not that of a CA (CA:TRUE)",
        Ok((_, ca)) if ca.key_usage().ok().flatten().is_some_and(|usage| !usage.value.key_cert_sign()) => {
            "lacks the key usage keyCertSign"
        }
        Ok((_, ca)) if !ca.validity().is_valid() => "has expired, or is not yet valid",
        Ok(_) | Err(_) => return Ok(()),
    };
    Err(Error::Certificate { path: path.to_owned(), why: format!("{why}: make a CA with `ebla cert init`") })
}

/// The library keeps one attribute of each type of a subject, so it cannot copy `DC=example,DC=net`.
fn uncopied_subject(dir: &Path) -> Error {
    let why = "has a subject that `ebla cert` cannot copy, such as one with two DC or OU: sign with the tool \
               that made this CA";
    Error::Certificate { path: Made::at(dir, "ca").certificate, why: why.to_owned() }
}

fn params(hosts: Vec<String>, name: &str, until: SystemTime) -> Result<CertificateParams, Error> {
    let at = |time: SystemTime| {
        let since_1970 = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        date_time_ymd(1970, 1, 1) + Duration::from_secs(since_1970.as_secs())
    };
    let mut params = CertificateParams::new(hosts)?;
    params.not_before = at(SystemTime::now() - BEGINS_BEFORE);
    params.not_after = at(until);
    params.distinguished_name = rcgen::DistinguishedName::new();
    let name: String = name.chars().take(COMMON_NAME_CHARS_MAX).collect();
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}
