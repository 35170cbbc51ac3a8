//! Access tokens, as the masters record them: who may call, and what they may do. A record has the hash
//! of a secret, never the secret. A token without one belongs to the holder of a certificate with its name.

use super::issuer::Issuer;
use crate::access::Grant;
use crate::ids::AccessTokenId;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeMap;

/// SHA-256 of a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct SecretHash(pub [u8; 32]);

impl SecretHash {
    /// The hash of no known secret. A token for JWTs has it, so a server that ignores the issuer accepts neither a
    /// secret nor a certificate for that token.
    pub const UNMATCHED: Self = Self([0; 32]);
}

/// How much each server takes from the holder of a token; 0 for no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct TokenLimits {
    /// Requests in a second.
    pub requests_per_s: u64,
    /// Bytes of requests and answers in a second.
    pub bytes_per_s: u64,
    /// Connections at the same time.
    pub connections: u64,
}

/// Limits to change. One without a number stays, and 0 removes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct TokenLimitsChange {
    /// Requests in a second.
    pub requests_per_s: Option<u64>,
    /// Bytes of requests and answers in a second.
    pub bytes_per_s: Option<u64>,
    /// Connections at the same time.
    pub connections: Option<u64>,
}

impl TokenLimits {
    pub(super) fn changed(self, change: TokenLimitsChange) -> Self {
        Self {
            requests_per_s: change.requests_per_s.unwrap_or(self.requests_per_s),
            bytes_per_s: change.bytes_per_s.unwrap_or(self.bytes_per_s),
            connections: change.connections.unwrap_or(self.connections),
        }
    }
}

/// A token that is to be created.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct NewAccessToken {
    /// What people call it.
    pub name: String,
    /// What it allows.
    pub grants: Vec<Grant>,
    /// Its secret; none: its holder shows a certificate with the name of the token.
    pub secret: Option<SecretHash>,
    /// When it expires, milliseconds since 1970; none: never.
    pub expires_ms: Option<u64>,
    /// When it was asked for, milliseconds since 1970.
    pub time_ms: u64,
    /// How much servers take from its holder.
    pub limits: TokenLimits,
}

/// An access token.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct AccessToken {
    /// Its name for ever.
    pub id: AccessTokenId,
    /// What people call it.
    pub name: String,
    /// What it allows.
    pub grants: Vec<Grant>,
    /// Its present secret; none: its holder shows a certificate with the name of the token.
    pub secret: Option<SecretHash>,
    /// The secret before, and until when it is accepted, milliseconds since 1970.
    pub former: Option<(SecretHash, u64)>,
    /// When it expires, milliseconds since 1970; none: never.
    pub expires_ms: Option<u64>,
    /// When it was created, milliseconds since 1970.
    pub created_ms: u64,
    /// How much servers take from its holder.
    pub limits: TokenLimits,
    /// Whose JWTs it accepts in place of a secret. A snapshot stores this apart from the released record.
    #[borsh(skip)]
    pub issuer: Option<Issuer>,
}

impl AccessToken {
    /// Where the keys of its issuer are fetched.
    #[must_use]
    pub fn jwks_url(&self) -> Option<&String> {
        self.issuer.as_ref()?.jwks_url.as_ref()
    }
}

/// All access tokens of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct AccessTokens {
    pub(super) tokens: BTreeMap<AccessTokenId, AccessToken>,
    pub(super) last: AccessTokenId,
    pub(super) version: u64,
}

impl AccessTokens {
    /// Tokens as a message has them: `last` is the greatest id that was ever given, and `version` the index
    /// of the last command that changed them.
    #[must_use]
    pub fn from_parts(tokens: Vec<AccessToken>, last: AccessTokenId, version: u64) -> Self {
        let tokens = tokens.into_iter().map(|token| (token.id, token)).collect();
        Self { tokens, last, version }
    }

    /// Every token, by id.
    pub fn iter(&self) -> impl Iterator<Item = &AccessToken> {
        self.tokens.values()
    }

    /// The token of this id.
    #[must_use]
    pub fn get(&self, id: AccessTokenId) -> Option<&AccessToken> {
        self.tokens.get(&id)
    }

    /// The token of this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&AccessToken> {
        self.iter().find(|token| token.name == name)
    }

    /// The greatest id that was ever given; 0 for none.
    #[must_use]
    pub fn last(&self) -> AccessTokenId {
        self.last
    }

    /// Index of the last command that changed them; 0 for none.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The issuer of each token for JWTs.
    #[must_use]
    pub fn issuers(&self) -> BTreeMap<AccessTokenId, &Issuer> {
        self.iter().filter_map(|token| Some((token.id, token.issuer.as_ref()?))).collect()
    }

    pub(super) fn set_issuers(&mut self, mut issuers: BTreeMap<AccessTokenId, Issuer>) {
        self.tokens.values_mut().for_each(|token| token.issuer = issuers.remove(&token.id));
    }
}
