//! The algorithms of connections, and names of those that other tools use and the TLS library does not support.

/// The keys that are supported, for messages.
pub(crate) const KEYS: &str = "ECDSA on P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits";

/// The signatures that are supported, for messages.
pub(crate) const SIGNATURES: &str = "ECDSA with SHA-256 or SHA-384, Ed25519, or RSA with SHA-256 to SHA-512";

/// Object identifiers in DER (RFC 3279, 4055, 5480, 5758, 8410).
const NAMES: [(&[u8], &str); 12] = [
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x04", "ECDSA with SHA-512"),
    (b"\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x01", "ECDSA with SHA-224"),
    (b"\x06\x07\x2a\x86\x48\xce\x3d\x04\x01", "ECDSA with SHA-1"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x04", "RSA with MD5"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05", "RSA with SHA-1"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0e", "RSA with SHA-224"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a", "RSA-PSS in this form"),
    (b"\x06\x05\x2b\x81\x04\x00\x23", "ECDSA on the curve P-521"),
    (b"\x06\x05\x2b\x81\x04\x00\x21", "ECDSA on the curve P-224"),
    (b"\x06\x05\x2b\x81\x04\x00\x0a", "ECDSA on the curve secp256k1"),
    (b"\x06\x07\x2a\x86\x48\xce\x38\x04\x01", "DSA"),
    (b"\x06\x03\x2b\x65\x71", "Ed448"),
];

/// The name of the unsupported algorithm in an `AlgorithmIdentifier`, if it is a known one.
pub(crate) fn name(der: &[u8]) -> Option<&'static str> {
    let found = NAMES.iter().find(|(oid, _)| der.windows(oid.len()).any(|bytes| bytes == *oid));
    found.map(|(_, name)| *name)
}

/// The cryptography of all connections.
#[must_use]
#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but is the only cryptography that Ebla builds"
)]
pub fn provider() -> std::sync::Arc<rustls::crypto::CryptoProvider> {
    rustls::crypto::ring::default_provider().into()
}
