//! Reads the public keys of an identity provider: a JWK Set (RFC 7517), one JWK, PEM, or a JSON map from key ids to PEM.
//!
//! Keys for other purposes or algorithms are skipped. No error repeats the text, which may hold a secret.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use ebla_kernel::meta::{IssuerKey, PublicKey};
use ebla_proto::error::{ApiError, Reason};
use serde_json::Value;
use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_PKCS1_RSAENCRYPTION, OID_SIG_ED25519};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::public_key::RSAPublicKey;

const PRIVATE: &str =
    "contain a private key: give only public keys, such as the output of `openssl pkey -pubout`";
const SYMMETRIC: &str = "contain a symmetric key: give public keys for RS256, ES256, ES384 or EdDSA";
const BAD_JSON: &str = "are not valid JSON: give the whole JWKS";
const BAD_PEM: &str = "contain a damaged PEM block: copy it again";
const NONE: &str = "contain no usable public key: give a JWKS or PEM with a signing key for RS256 (2048 to 8192 \
                    bits), ES256 (P-256), ES384 (P-384) or EdDSA (Ed25519)";

/// At least one key.
pub(crate) fn parse(text: &str) -> Result<Vec<IssuerKey>, ApiError> {
    let text = text.trim_start_matches('\u{feff}').trim();
    let keys = if text.starts_with('{') { from_jwks(text) } else { from_pem(text) };
    keys.and_then(|keys| if keys.is_empty() { Err(NONE) } else { Ok(keys) })
        .map_err(|why| ApiError::new(Reason::BadRequest, format!("the JWT keys {why}")))
}

fn from_jwks(text: &str) -> Result<Vec<IssuerKey>, &'static str> {
    let set: Value = serde_json::from_str(text).map_err(|_| BAD_JSON)?;
    let keys = set["keys"].as_array().map_or(std::slice::from_ref(&set), Vec::as_slice);
    if keys.iter().any(|key| key["d"].is_string()) {
        return Err(PRIVATE);
    }
    if keys.iter().any(|key| key["kty"] == "oct") {
        return Err(SYMMETRIC);
    }
    let mut keys: Vec<_> = keys.iter().filter_map(from_jwk).collect();
    for (id, pem) in set.as_object().into_iter().flatten() {
        keys.extend(
            from_pem(pem.as_str().unwrap_or_default())?
                .into_iter()
                .map(|key| IssuerKey { id: Some(id.clone()), ..key }),
        );
    }
    Ok(keys)
}

fn from_jwk(key: &Value) -> Option<IssuerKey> {
    let bytes = |name: &str| BASE64_URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok();
    let public = match (key["kty"].as_str()?, key["crv"].as_str()) {
        ("RSA", _) => rsa(&bytes("n")?, &bytes("e")?),
        ("EC", Some("P-256")) => p256(&[vec![4], bytes("x")?, bytes("y")?].concat()),
        ("EC", Some("P-384")) => p384(&[vec![4], bytes("x")?, bytes("y")?].concat()),
        ("OKP", Some("Ed25519")) => ed25519(&bytes("x")?),
        _ => None,
    }?;
    let verifies = key["use"].as_str().is_none_or(|purpose| purpose == "sig")
        && key["key_ops"].as_array().is_none_or(|operations| operations.contains(&"verify".into()))
        && key["alg"].as_str().is_none_or(|alg| public.is_for(alg));
    let id = key["kid"].as_str().filter(|id| !id.is_empty()).map(str::to_owned);
    verifies.then_some(IssuerKey { id, public })
}

fn from_pem(text: &str) -> Result<Vec<IssuerKey>, &'static str> {
    if text.contains("PRIVATE KEY-----") {
        return Err(PRIVATE);
    }
    let mut keys = Vec::new();
    for block in text.split("-----BEGIN ").skip(1) {
        let (label, rest) = block.split_once("-----").ok_or(BAD_PEM)?;
        let (body, _) = rest.split_once("-----END ").ok_or(BAD_PEM)?;
        let der = BASE64_STANDARD.decode(body.replace(char::is_whitespace, "")).map_err(|_| BAD_PEM)?;
        let public = match label {
            "PUBLIC KEY" => from_spki(&SubjectPublicKeyInfo::from_der(&der).map_err(|_| BAD_PEM)?.1),
            "CERTIFICATE" => from_spki(X509Certificate::from_der(&der).map_err(|_| BAD_PEM)?.1.public_key()),
            "RSA PUBLIC KEY" => from_pkcs1(&der),
            _ => None,
        };
        keys.extend(public.map(|public| IssuerKey { id: None, public }));
    }
    Ok(keys)
}

fn from_spki(info: &SubjectPublicKeyInfo<'_>) -> Option<PublicKey> {
    let key = &info.subject_public_key.data;
    if info.algorithm.algorithm == OID_PKCS1_RSAENCRYPTION {
        from_pkcs1(key)
    } else if info.algorithm.algorithm == OID_SIG_ED25519 {
        ed25519(key)
    } else if info.algorithm.parameters.as_ref()?.as_oid().ok()? == OID_EC_P256 {
        p256(key)
    } else if info.algorithm.parameters.as_ref()?.as_oid().ok()? == OID_NIST_EC_P384 {
        p384(key)
    } else {
        None
    }
}

fn from_pkcs1(der: &[u8]) -> Option<PublicKey> {
    let (_, key) = RSAPublicKey::from_der(der).ok()?;
    rsa(key.modulus, key.exponent)
}

/// The bounds are those within which `ring` verifies.
fn rsa(modulus: &[u8], exponent: &[u8]) -> Option<PublicKey> {
    let trimmed = |number: &[u8]| number.iter().copied().skip_while(|byte| *byte == 0).collect::<Bytes>();
    let bits = |number: &[u8]| Some(8 * number.len() - number.first()?.leading_zeros() as usize);
    let (modulus, exponent) = (trimmed(modulus), trimmed(exponent));
    let is_usable = (2048..=8192).contains(&bits(&modulus)?) && (2..=33).contains(&bits(&exponent)?);
    is_usable.then_some(PublicKey::Rsa(modulus, exponent))
}

fn p256(point: &[u8]) -> Option<PublicKey> {
    (point.len() == 65 && point[0] == 4).then(|| PublicKey::P256(Bytes::copy_from_slice(point)))
}

fn p384(point: &[u8]) -> Option<PublicKey> {
    (point.len() == 97 && point[0] == 4).then(|| PublicKey::P384(Bytes::copy_from_slice(point)))
}

fn ed25519(key: &[u8]) -> Option<PublicKey> {
    (key.len() == 32).then(|| PublicKey::Ed25519(Bytes::copy_from_slice(key)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    const JWKS: &str = include_str!("../tests/issuer/jwks.json");
    const PEM: &str = include_str!("../tests/issuer/keys.pem");

    #[test]
    fn every_form_gives_the_same_keys() {
        let keys = |text: &str| parse(text).unwrap().into_iter().map(|key| key.public).collect::<Vec<_>>();
        let expected = keys(JWKS);
        assert!(expected.iter().map(PublicKey::algorithm).eq(["RS256", "ES256", "EdDSA"]));
        assert_eq!(keys(PEM), [&expected, &expected[..2]].concat());
        for text in [JWKS, PEM] {
            assert_eq!(keys(&format!("\u{feff}{}", text.replace('\n', "\r\n"))), keys(text));
        }
    }

    #[test]
    fn secrets_and_damaged_files_are_refused() {
        for (text, why) in [
            (&*PEM.replace("RSA PUBLIC", "RSA PRIVATE"), PRIVATE),
            (&JWKS.replace("\"y\"", "\"d\""), PRIVATE),
            (r#"{"kty":"oct","k":"AA"}"#, SYMMETRIC),
            (&JWKS[..200], BAD_JSON),
            (&PEM[..200], BAD_PEM),
            (r#"{"keys":[7]}"#, NONE),
            ("", NONE),
        ] {
            assert!(parse(text).unwrap_err().message.ends_with(why), "{text}");
        }
    }

    #[test]
    fn random_damage_causes_no_panic() {
        let mut random = StdRng::seed_from_u64(1);
        for text in [JWKS, PEM].repeat(1_000) {
            let mut bytes = text.as_bytes().to_vec();
            (0..3).for_each(|_| {
                bytes.swap(random.random_range(..text.len()), random.random_range(..text.len()))
            });
            let _ = parse(&String::from_utf8_lossy(&bytes));
        }
    }
}
