//! The identity provider whose users share an access token. Each user presents a JSON Web Token (JWT).

use crate::access::{Action, Grant};
use crate::limits::{ISSUER_KEYS_MAX, ISSUER_TEXT_BYTES_MAX};
use crate::meta::is_system_name;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::fmt;

/// Which JWTs an access token accepts.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Issuer {
    /// The claim `iss`.
    pub name: String,
    /// One value of the claim `aud`.
    pub audience: String,
    /// The keys that may have signed them.
    pub keys: Vec<IssuerKey>,
    /// Where the leading master fetches them. It is stored apart from the released record.
    #[borsh(skip)]
    pub jwks_url: Option<String>,
}

/// A key of an issuer.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct IssuerKey {
    /// Its `kid`.
    pub id: Option<String>,
    /// What verifies signatures.
    pub public: PublicKey,
}

/// A public key. Each has exactly one algorithm.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum PublicKey {
    /// The modulus and the exponent, big-endian without leading zeros.
    Rsa(Bytes, Bytes),
    /// An uncompressed point.
    P256(Bytes),
    /// The 32 bytes of RFC 8032.
    Ed25519(Bytes),
    /// An uncompressed point. Since cluster version 4.
    P384(Bytes),
}

impl PublicKey {
    /// The name of its algorithm.
    #[must_use]
    pub fn algorithm(&self) -> &'static str {
        match self {
            Self::Rsa(..) => "RS256",
            Self::P256(_) => "ES256",
            Self::P384(_) => "ES384",
            Self::Ed25519(_) => "EdDSA",
        }
    }

    /// Whether `alg` names its algorithm. RFC 9864 adds the name `Ed25519`.
    #[must_use]
    pub fn is_for(&self, alg: &str) -> bool {
        alg == self.algorithm() || (alg == "Ed25519" && matches!(self, Self::Ed25519(_)))
    }
}

impl Issuer {
    /// Its bytes for tablet servers.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = borsh::to_vec(self).expect("writing to a vector does not fail");
        bytes.extend(self.jwks_url.iter().flat_map(|url| url.bytes()));
        bytes.into()
    }

    /// Reads what [`Self::encode`] wrote.
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let issuer = Self::deserialize(&mut bytes).ok()?;
        Some(Self {
            jwks_url: Some(str::from_utf8(bytes).ok()?.to_owned()).filter(|url| !url.is_empty()),
            ..issuer
        })
    }

    /// Whether the keys of a request are given by their URL.
    #[must_use]
    pub fn is_url(keys: &str) -> bool {
        keys.starts_with("https://") || keys.starts_with("http://")
    }

    /// Checks its bounds, and the rights of its users.
    pub(super) fn check(&self, grants: &[Grant], takes_any_claim: bool) -> Result<(), BadIssuer> {
        let is_plain = |text: &String| {
            (1..=ISSUER_TEXT_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
        };
        if !self
            .keys
            .iter()
            .flat_map(|key| &key.id)
            .chain([&self.name, &self.audience])
            .chain(&self.jwks_url)
            .all(is_plain)
        {
            return Err(BadIssuer::Text);
        }
        if !(1..=ISSUER_KEYS_MAX).contains(&self.keys.len()) {
            return Err(BadIssuer::KeyCount);
        }
        for grant in grants {
            // `admin` includes `operate`.
            if grant.actions().any(|action| action == Action::Operate)
                || grant.table().is_some_and(|(name, _)| is_system_name(name))
            {
                return Err(BadIssuer::Privileged);
            }
            let claims = grant.claims().ok_or_else(|| BadIssuer::Placeholder(grant.to_string()))?;
            if !takes_any_claim && claims.iter().any(|claim| *claim != "sub") {
                return Err(BadIssuer::OnlySubject);
            }
        }
        Ok(())
    }
}

/// Why a command about a token for JWTs is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BadIssuer {
    /// The issuer, the audience or a key id is empty, too long or not printable.
    Text,
    /// There is no key, or there are too many.
    KeyCount,
    /// A right is not for users.
    Privileged,
    /// This right has a misplaced placeholder.
    Placeholder(String),
    /// Servers of release 0.3.0 know no other placeholder than `{sub}`.
    OnlySubject,
    /// The token of this name has no issuer.
    NoKeys(String),
    /// The token of this name has an issuer.
    NoSecret(String),
}

impl fmt::Display for BadIssuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text => write!(
                f,
                "invalid issuer, audience, URL or key id: give 1 to {ISSUER_TEXT_BYTES_MAX} bytes without control \
                 characters"
            ),
            Self::KeyCount => write!(f, "an issuer has 1 to {ISSUER_KEYS_MAX} keys: remove unused ones"),
            Self::Privileged => f.write_str(
                "a token for JWTs cannot have `operate`, `admin` or a right to a system table: give it `read`, \
                 `write` or `room`",
            ),
            Self::Placeholder(right) => write!(
                f,
                "the right `{right}` does not keep users apart: put a placeholder after \
                 the first `/`, and directly before another or at the end, as in 'read todos/{{sub}}/'"
            ),
            Self::OnlySubject => f.write_str("other placeholders than {sub}/ need cluster version 4: run `ebla upgrade finalize` first"),
            Self::NoKeys(name) => write!(
                f,
                "access token {name} accepts no JWTs: create one that does with `ebla token create --jwt-keys`"
            ),
            Self::NoSecret(name) => write!(
                f,
                "access token {name} accepts JWTs and has no secret: replace its keys with `ebla token set-keys`"
            ),
        }
    }
}
