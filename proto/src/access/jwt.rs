//! A JSON Web Token in compact form: its claims and its signature (RFC 7515, 7519 and 8725).
//!
//! The key decides the algorithm. The header only narrows the choice of keys: `jwk`, `jku`, `x5c` and `x5u` are
//! ignored. No error repeats text whose signature was not verified.

use super::limits::{NOT_BEFORE_LEEWAY_MS, SUBJECT_BYTES_MAX, USER_GRANTS_MAX};
use crate::convert::time_text;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use ebla_kernel::meta::{Issuer, PublicKey};
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256,
    RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde::de::{Deserializer as _, Error as _, MapAccess, Visitor};
use serde_json::{Map, Value};
use std::fmt;

/// A well-formed JWT. Its signature is not verified yet.
pub(super) struct Jwt<'a> {
    signed: &'a str,
    signature: Vec<u8>,
    algorithm: String,
    pub key_id: Option<String>,
    pub issuer: String,
    audiences: Vec<String>,
    pub subject: String,
    not_before_ms: u64,
    pub expires_ms: u64,
    claims: Fields,
}

/// What a verified JWT proves.
pub(super) struct User {
    pub subject: String,
    key: PublicKey,
    not_before_ms: u64,
    expires_ms: u64,
}

/// Why a JWT is not accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum BadJwt {
    Malformed,
    Unsigned,
    /// This header parameter asks for something that is not supported.
    Unsupported(&'static str),
    /// This claim or header parameter is missing, or has the wrong type.
    Field(&'static str),
    Subject,
    /// The subject would become part of a key, where `%` begins an escape in some tables and not in others.
    Percent,
    TooManyRights,
    Issuer,
    Audience,
    NoKey,
    Signature,
    /// The subject, and `nbf` in milliseconds.
    Early(String, u64),
    /// The subject, and `exp` in milliseconds.
    Expired(String, u64),
}

impl<'a> Jwt<'a> {
    /// Whether a text is meant to be a JWT. `eyJ` is how a JSON object usually begins in base64.
    pub fn is_meant(text: &str) -> bool {
        text.starts_with("eyJ") || text.matches('.').count() == 2
    }

    pub fn parse(token: &'a str) -> Result<Self, BadJwt> {
        let (signed, signature) = token.rsplit_once('.').ok_or(BadJwt::Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(BadJwt::Malformed)?;
        let (header, claims) = (Fields::parse(header)?, Fields::parse(claims)?);
        let algorithm = header.required("alg", text)?;
        if signature.is_empty() || algorithm.eq_ignore_ascii_case("none") {
            return Err(BadJwt::Unsigned);
        }
        if header.0.contains_key("crit") {
            return Err(BadJwt::Unsupported("crit"));
        }
        // A provider signs other things with the same key, such as `logout+jwt`.
        let kind = header.optional("typ", text)?.unwrap_or_default().to_ascii_lowercase();
        if kind.ends_with("+jwt") && kind.trim_start_matches("application/") != "at+jwt" {
            return Err(BadJwt::Unsupported("typ"));
        }
        let subject = claims.required("sub", text)?;
        let is_forbidden = |letter: char| letter == '/' || letter.is_control();
        if !(1..=SUBJECT_BYTES_MAX).contains(&subject.len()) || subject.contains(is_forbidden) {
            return Err(BadJwt::Subject);
        }
        // The access tokens of Cognito and the session tokens of Clerk name only their client.
        let audience = ["aud", "client_id", "azp"]
            .into_iter()
            .find(|name| claims.0.get(*name).is_some_and(|it| !it.is_null()));
        Ok(Self {
            signed,
            signature: decode(signature)?,
            algorithm,
            key_id: header.optional("kid", text)?,
            issuer: claims.required("iss", text)?,
            audiences: claims.required(audience.unwrap_or("aud"), texts)?,
            subject,
            not_before_ms: claims.optional("nbf", time_ms)?.unwrap_or(0),
            expires_ms: claims.required("exp", time_ms)?,
            claims,
        })
    }

    pub fn is_for(&self, audience: &String) -> bool {
        self.audiences.contains(audience)
    }

    /// The strings and integers in a claim. `a.b` is the field `b` of `a`, unless a claim has that name.
    pub fn values(&self, name: &str) -> Vec<String> {
        // The outer name may be a URL.
        let below = |(dot, _): (usize, _)| {
            name[dot + 1..].split('.').try_fold(self.claims.0.get(&name[..dot])?, Value::get)
        };
        let nested = || name.rmatch_indices('.').find_map(below);
        let text = |value: &Value| {
            text(value).or_else(|| (value.is_i64() || value.is_u64()).then(|| value.to_string()))
        };
        self.claims.0.get(name).or_else(nested).into_iter().flat_map(items).filter_map(text).collect()
    }

    /// Verifies the signature.
    pub fn verify(&self, issuer: &Issuer) -> Result<User, BadJwt> {
        let named = issuer
            .keys
            .iter()
            .filter(|key| key.id.is_none() || self.key_id.is_none() || key.id == self.key_id);
        let mut keys = named.map(|key| &key.public).filter(|key| key.is_for(&self.algorithm)).peekable();
        keys.peek().ok_or(BadJwt::NoKey)?;
        let key = keys.find(|key| self.is_signed_by(key)).ok_or(BadJwt::Signature)?.clone();
        let Self { not_before_ms, expires_ms, .. } = *self;
        Ok(User { subject: self.subject.clone(), key, not_before_ms, expires_ms })
    }

    fn is_signed_by(&self, key: &PublicKey) -> bool {
        let (signed, signature) = (self.signed.as_bytes(), &self.signature);
        let verified = match key {
            PublicKey::Rsa(n, e) => {
                RsaPublicKeyComponents { n, e }.verify(&RSA_PKCS1_2048_8192_SHA256, signed, signature)
            }
            PublicKey::P256(key) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, key).verify(signed, signature)
            }
            PublicKey::P384(key) => {
                UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, key).verify(signed, signature)
            }
            PublicKey::Ed25519(key) => UnparsedPublicKey::new(&ED25519, key).verify(signed, signature),
        };
        verified.is_ok()
    }
}

impl User {
    /// Until when the issuer, with its present keys, vouches for the user.
    pub fn until_ms(&self, issuer: &Issuer, now_ms: u64) -> Result<u64, BadJwt> {
        if !issuer.keys.iter().any(|key| key.public == self.key) {
            Err(BadJwt::NoKey)
        } else if now_ms >= self.expires_ms {
            Err(BadJwt::Expired(self.subject.clone(), self.expires_ms))
        } else if now_ms < self.not_before_ms.saturating_sub(NOT_BEFORE_LEEWAY_MS) {
            Err(BadJwt::Early(self.subject.clone(), self.not_before_ms))
        } else {
            Ok(self.expires_ms)
        }
    }
}

/// The header or the claims: a JSON object in which no name repeats.
struct Fields(Map<String, Value>);

impl Fields {
    fn parse(part: &str) -> Result<Self, BadJwt> {
        let json = decode(part)?;
        let mut reader = serde_json::Deserializer::from_slice(&json);
        let fields = reader.deserialize_map(Self(Map::new()));
        reader.end().and(fields).map_err(|_| BadJwt::Malformed)
    }

    fn optional<T>(&self, name: &'static str, read: fn(&Value) -> Option<T>) -> Result<Option<T>, BadJwt> {
        self.0.get(name).map(|value| read(value).ok_or(BadJwt::Field(name))).transpose()
    }

    fn required<T>(&self, name: &'static str, read: fn(&Value) -> Option<T>) -> Result<T, BadJwt> {
        self.0.get(name).and_then(read).ok_or(BadJwt::Field(name))
    }
}

impl<'de> Visitor<'de> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = object.next_entry()? {
            if self.0.insert(name, value).is_some() {
                return Err(A::Error::custom("duplicate name"));
            }
        }
        Ok(self)
    }
}

fn decode(part: &str) -> Result<Vec<u8>, BadJwt> {
    BASE64_URL_SAFE_NO_PAD.decode(part).map_err(|_| BadJwt::Malformed)
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

/// One value, or an array of them.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn texts(value: &Value) -> Option<Vec<String>> {
    items(value).iter().map(text).collect()
}

/// Seconds may have a fraction. The cast saturates.
fn time_ms(seconds: &Value) -> Option<u64> {
    Some((seconds.as_f64()? * 1_000.0) as u64)
}

impl fmt::Display for BadJwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const RENEW: &str = "get a new token from the identity provider";
        const CONFIGURE: &str = "check the settings of the identity provider";
        match self {
            Self::Malformed => f.write_str(
                "the JWT is malformed: give three parts in base64url, the first two JSON objects without \
                 duplicate names",
            ),
            Self::Unsigned => f.write_str("the JWT is unsigned: it needs a signature by RS256, ES256, ES384 or EdDSA"),
            Self::Unsupported(name) => write!(f, "the JWT's `{name}` header is not supported: {CONFIGURE}"),
            Self::Field(name) => write!(f, "the JWT's `{name}` is missing or has the wrong type: {CONFIGURE}"),
            Self::Subject => write!(
                f,
                "the JWT's `sub` must have 1 to {SUBJECT_BYTES_MAX} bytes, and no `/` or control character: \
                 {CONFIGURE}"
            ),
            Self::Percent => write!(f, "the JWT's `sub` has a `%`, which is ambiguous in a key: {CONFIGURE}"),
            Self::TooManyRights => write!(f, "the JWT's claims give more than {USER_GRANTS_MAX} rights: {CONFIGURE}"),
            Self::Issuer => f.write_str(
                "no access token has the JWT's issuer, or it was revoked: compare `iss` with `ebla token list`",
            ),
            Self::Audience => f.write_str("the JWT is for another audience: compare `aud` with `ebla token describe`"),
            Self::NoKey => write!(
                f,
                "no key matches the algorithm and key id of the JWT's signature: {RENEW}, or update the keys \
                 with `ebla token set-keys`"
            ),
            Self::Signature => write!(f, "the JWT's signature is invalid, or its key was removed: {RENEW}"),
            Self::Early(subject, at_ms) => write!(
                f,
                "the JWT of {subject} is not valid before {} (`nbf`): wait, or check the clocks",
                time_text(*at_ms)
            ),
            Self::Expired(subject, at_ms) => write!(f, "the JWT of {subject} expired at {}: {RENEW}", time_text(*at_ms)),
        }
    }
}
