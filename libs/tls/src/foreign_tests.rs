//! Certificates as other tools make them. Each works, or the error names the cause.

use crate::fault::Fault;
use crate::judge::Judge;
use crate::material::trust;
use crate::reading::unsupported_key;
use crate::{Authority, Mode, TlsSettings, Transport};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose as Use, IsCa, Issuer,
    KeyPair, SanType,
};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

fn later() -> SystemTime {
    SystemTime::now() + Duration::from_secs(3_600)
}

/// Writes a CA and the certificate of a node that it signed after `change`. Gives both.
fn write(dir: &Path, change: impl FnOnce(&mut CertificateParams)) -> (Certificate, Certificate) {
    let [ca_key, key] = [(); 2].map(|()| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let mut ca = CertificateParams::default();
    ca.distinguished_name.push(DnType::CommonName, "ca");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root = ca.self_signed(&ca_key).unwrap();
    let mut node = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    node.extended_key_usages = vec![Use::ServerAuth, Use::ClientAuth];
    change(&mut node);
    fs::write(dir.join("ca.key"), ca_key.serialize_pem()).unwrap();
    let node = node.signed_by(&key, &Issuer::new(ca, ca_key)).unwrap();
    for (name, text) in [("ca.crt", root.pem()), ("n.crt", node.pem()), ("n.key", key.serialize_pem())] {
        fs::write(dir.join(name), text).unwrap();
    }
    (root, node)
}

/// The error of a server with those files; empty if it starts.
fn start(dir: &Path, mode: Mode) -> String {
    let settings = TlsSettings::new(dir.join("ca.crt")).certificate(dir.join("n.crt"), dir.join("n.key"));
    let started = Transport::of_server(Some(&settings.mode(mode)), "127.0.0.1:1");
    started.err().map(|error| error.to_string()).unwrap_or_default()
}

/// The same DER with another last byte of an object identifier.
fn with_oid(der: &[u8], oid: &[u8], last: u8) -> Vec<u8> {
    let mut changed = der.to_vec();
    for (at, _) in der.windows(oid.len()).enumerate().filter(|(_, bytes)| *bytes == oid) {
        changed[at + oid.len() - 1] = last;
    }
    changed
}

#[tokio::test]
async fn a_server_names_what_is_wrong_with_its_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let told = |change: fn(&mut CertificateParams), mode| {
        write(dir, change);
        start(dir, mode)
    };
    assert_eq!(told(|_| (), Mode::Required), "");
    assert_eq!(told(|node| node.extended_key_usages.clear(), Mode::Optional), "");
    let as_name: fn(&mut CertificateParams) =
        |node| node.subject_alt_names = vec![SanType::DnsName("127.0.0.1".try_into().unwrap())];
    for (error, words) in [
        (told(|node| node.extended_key_usages.clear(), Mode::Required), "no extended key usage"),
        (told(|node| node.extended_key_usages.truncate(1), Mode::Required), "clientAuth"),
        (told(|node| node.subject_alt_names.clear(), Mode::Required), "subjectAltName"),
        (told(|node| node.is_ca = IsCa::Ca(BasicConstraints::Unconstrained), Mode::Required), "CA:TRUE"),
        (told(as_name, Mode::Required), "as a DNS name"),
    ] {
        assert!(error.contains(words), "{words:?} is missing in {error:?}");
    }
    for head in ["BEGIN ENCRYPTED PRIVATE KEY-----", "BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED"] {
        fs::write(dir.join("n.key"), format!("-----{head}\n")).unwrap();
        assert!(start(dir, Mode::Required).contains("passphrase"), "{head}");
    }
}

#[test]
fn unsupported_algorithms_have_names() {
    let dir = tempfile::tempdir().unwrap();
    let (root, node) = write(dir.path(), |_| ());
    let roots = Arc::new(trust(std::slice::from_ref(root.der()), dir.path()).unwrap());
    let judge = Judge::new(roots, crate::algorithms::provider());
    let sha_512 = with_oid(node.der(), b"\x2a\x86\x48\xce\x3d\x04\x03\x02", 4);
    let told = Fault::behind(&judge.check_server(&[sha_512.into()]).unwrap_err()).of_own();
    assert!(told.starts_with("is signed by ECDSA with SHA-512") && told.len() < 200, "{told}");

    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    let p_384 = CertificateParams::default().self_signed(&key).unwrap();
    assert_eq!(unsupported_key(p_384.der()), None);
    let p_521 = with_oid(p_384.der(), b"\x2b\x81\x04\x00\x22", 0x23);
    assert!(unsupported_key(&p_521).is_some_and(|kind| kind.contains("P-521")));
}

#[test]
fn a_ca_signs_only_with_its_own_key() {
    let (ours, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (root, _) = write(ours.path(), |node| node.is_ca = IsCa::ExplicitNoCa);
    let (foreign, _) = write(other.path(), |_| ());
    let sign = |certificates: String| {
        fs::write(ours.path().join("ca.crt"), certificates).unwrap();
        let made = Authority::open(ours.path()).and_then(|authority| authority.client("c", later()));
        made.err().map(|error| error.to_string()).unwrap_or_default()
    };
    assert!(sign(foreign.pem()).contains("does not belong to the certificate"));
    assert!(!ours.path().join("client-c.crt").exists());
    assert_eq!(sign(foreign.pem() + &root.pem()), "");
    fs::copy(ours.path().join("n.key"), ours.path().join("ca.key")).unwrap();
    assert!(sign(fs::read_to_string(ours.path().join("n.crt")).unwrap()).contains("not that of a CA"));
}
