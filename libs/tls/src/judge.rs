//! Judges the certificates of clients.
//!
//! The hand-shake only proves that the client has the key of its certificate. Whether a trusted CA signed
//! it is decided right after, with the same rules. So a client whose certificate does not count hears why
//! from [`Guard`](crate::Guard), in the answer to its request, instead of a connection that breaks.
//! No request of such a client is served, and [`Peer::identity`](crate::Peer::identity) is none.

use crate::certificate::{Identity, Role};
use crate::fault::Fault;
use crate::reading::identity;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use std::sync::Arc;

/// The other end of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Standing {
    /// The connection is not encrypted.
    Plain,
    /// The other side showed no certificate.
    Anonymous,
    /// A trusted CA signed its certificate.
    Known(Arc<Identity>),
    /// Its certificate does not count, for this reason.
    Refused(Arc<str>),
}

/// Takes the signatures of the hand-shake to account, and leaves the certificate to [`Judge::judge`].
#[derive(Clone, Debug)]
pub(crate) struct Judge {
    /// The rules of the library for clients.
    rules: Arc<dyn ClientCertVerifier>,
    roots: Arc<RootCertStore>,
    pub provider: Arc<CryptoProvider>,
}

impl Judge {
    /// Trusts these CAs, of which there is at least one.
    pub fn new(roots: Arc<RootCertStore>, provider: Arc<CryptoProvider>) -> Self {
        let rules = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let rules = rules.allow_unauthenticated().build().expect("there is a CA");
        Self { rules, roots, provider }
    }

    /// Whether a trusted CA signed a certificate, for a client, and it holds now.
    pub fn check_client(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (leaf, between) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.rules.verify_client_cert(leaf, between, UnixTime::now()).map(|_| ())
    }

    /// The same for a server.
    pub fn check_server(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (leaf, between) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        let leaf = ParsedCertificate::try_from(leaf)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, between, UnixTime::now(), algorithms)
    }

    /// The client that showed these certificates.
    pub fn judge(&self, chain: Option<&[CertificateDer<'_>]>) -> Standing {
        let Some(chain) = chain.filter(|chain| !chain.is_empty()) else { return Standing::Anonymous };
        let fault = match self.check_client(chain) {
            Ok(()) => match identity(&chain[0]) {
                Some(identity) => return Standing::Known(Arc::new(self.limited(identity, chain))),
                None => Fault::Damaged("it cannot be read".to_owned()),
            },
            Err(error) => Fault::behind(&error),
        };
        Standing::Refused(fault.of_caller().into())
    }

    /// The identity without a role that its CA may not give: some CAs sign for clients only.
    fn limited(&self, identity: Identity, chain: &[CertificateDer<'_>]) -> Identity {
        match identity.role {
            Role::Node if self.check_server(chain).is_err() => Identity { role: Role::Client, ..identity },
            Role::Node | Role::Client => identity,
        }
    }
}

impl ClientCertVerifier for Judge {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    /// Names no CA. So a client shows its certificate also when another CA signed it.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.rules.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.rules.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.rules.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose as Use, IsCa, Issuer, KeyPair,
    };

    fn params(name: &str, is_ca: IsCa, uses: Vec<Use>) -> CertificateParams {
        let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        params.extended_key_usages = uses;
        params
    }

    /// The role that a node's certificate gives when a CA with these uses signed it.
    fn role_by(uses: Vec<Use>) -> Role {
        let ca = || IsCa::Ca(BasicConstraints::Unconstrained);
        let (root_key, middle_key, key) =
            (KeyPair::generate().unwrap(), KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let root = params("root", ca(), Vec::new());
        let mut roots = RootCertStore::empty();
        roots.add(root.self_signed(&root_key).unwrap().der().clone()).unwrap();
        let root = Issuer::new(root, root_key);
        let middle = params("middle", ca(), uses);
        let signer = middle.signed_by(&middle_key, &root).unwrap();
        let middle = Issuer::new(middle, middle_key);
        let leaf = params("leaf", IsCa::NoCa, vec![Use::ServerAuth, Use::ClientAuth]);
        let leaf = leaf.signed_by(&key, &middle).unwrap();
        let judge = Judge::new(Arc::new(roots), crate::algorithms::provider());
        let standing = judge.judge(Some(&[leaf.der().clone(), signer.der().clone()]));
        let Standing::Known(identity) = &standing else { panic!("{standing:?}") };
        identity.role
    }

    #[test]
    fn a_ca_for_clients_makes_no_nodes() {
        assert_eq!(role_by(Vec::new()), Role::Node);
        assert_eq!(role_by(vec![Use::ClientAuth]), Role::Client);
    }
}
