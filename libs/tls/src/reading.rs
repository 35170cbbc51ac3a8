//! Reads what stands in certificates.

use crate::algorithms;
use crate::certificate::{Identity, Role};
use std::net::IpAddr;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::public_key::PublicKey;

/// The holder of a certificate; none if it is damaged.
pub fn identity(der: &[u8]) -> Option<Identity> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let host = first_host(&certificate);
    let common = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    let name = common.or(host.as_deref()).unwrap_or_default().into();
    // A certificate without any use in it does not make a server of its holder.
    let serves = match certificate.extended_key_usage() {
        Ok(Some(usage)) => usage.value.server_auth,
        Ok(None) | Err(_) => false,
    };
    let role = if serves { Role::Node } else { Role::Client };
    Some(Identity { name, role })
}

/// The kind of the key in a certificate, if it is one that is known not to work.
pub fn unsupported_key(der: &[u8]) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let key = certificate.public_key();
    if let Ok(PublicKey::RSA(rsa)) = key.parsed() {
        let bits = rsa.key_size();
        return (bits > 0 && !(2048..=4096).contains(&bits)).then(|| format!("RSA with {bits} bits"));
    }
    algorithms::name(key.raw).map(str::to_owned)
}

/// Whether a certificate names this CA as its issuer.
pub fn is_issuer(ca: &[u8], der: &[u8]) -> bool {
    let parsed = (x509_parser::parse_x509_certificate(ca), x509_parser::parse_x509_certificate(der));
    matches!(parsed, (Ok((_, ca)), Ok((_, signed))) if ca.subject().as_raw() == signed.issuer().as_raw())
}

/// When the first certificate on the way from `chain` up to the CA ends, in milliseconds since 1970. Of
/// CAs with the same name the last one counts: one replaces the other.
pub fn chain_ends_ms<'a>(
    chain: impl IntoIterator<Item = &'a [u8]>,
    cas: impl IntoIterator<Item = &'a [u8]>,
) -> u64 {
    let parse = |der: &'a [u8]| x509_parser::parse_x509_certificate(der).ok().map(|(_, parsed)| parsed);
    let chain: Vec<X509Certificate<'a>> = chain.into_iter().filter_map(parse).collect();
    let issuer = chain.last().map(|last| last.issuer().as_raw());
    let cas = cas.into_iter().filter_map(parse);
    let signers = cas.filter(|ca| Some(ca.subject().as_raw()) == issuer);
    let ca_ends_ms = signers.map(|ca| ends_ms(&ca)).max();
    chain.iter().map(ends_ms).chain(ca_ends_ms).min().unwrap_or_default()
}

fn ends_ms(certificate: &X509Certificate<'_>) -> u64 {
    let seconds = u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or_default();
    seconds.saturating_mul(1_000)
}

/// The first host name or IP address that a certificate is made for.
fn first_host(certificate: &X509Certificate<'_>) -> Option<String> {
    let names = certificate.subject_alternative_name().ok()??;
    let host = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => address(bytes).map(|address| address.to_string()),
        _ => None,
    };
    names.value.general_names.iter().find_map(host)
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
