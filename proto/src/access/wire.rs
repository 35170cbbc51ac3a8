//! Access tokens for the wire and out of it.

use crate::error::{ApiError, Reason};
use crate::v1;
use bytes::Bytes;
use ebla_kernel::access::{BadGrant, Grant};
use ebla_kernel::ids::AccessTokenId;
use ebla_kernel::meta::{
    AccessToken, AccessTokens, ClusterId, Issuer, IssuerKey, SecretHash, TokenLimits, TokenLimitsChange,
};

/// Rights out of their texts.
///
/// # Errors
/// `BAD_REQUEST` for the first text that is no right.
pub fn grants(rights: &[String]) -> Result<Vec<Grant>, ApiError> {
    let grants: Result<_, BadGrant> = rights.iter().map(|right| right.parse()).collect();
    grants.map_err(|bad| ApiError::new(Reason::BadRequest, bad.to_string()))
}

/// A token for people: without any hash.
#[must_use]
pub fn token_to_wire(token: &AccessToken) -> v1::AccessToken {
    let issuer = token.issuer.as_ref();
    let describe = |key: &IssuerKey| match &key.id {
        Some(id) => format!("{} {id}", key.public.algorithm()),
        None => key.public.algorithm().to_owned(),
    };
    let written = |right: String| if issuer.is_some() { Grant::written_form(&right) } else { right };
    v1::AccessToken {
        id: token.id.0,
        name: token.name.clone(),
        rights: rights(&token.grants).into_iter().map(written).collect(),
        created_ms: token.created_ms,
        expires_ms: token.expires_ms.unwrap_or(0),
        former_until_ms: token.former.map_or(0, |(_, until_ms)| until_ms),
        certificate: token.secret.is_none(),
        limits: limits_to_wire(token.limits),
        issuer: issuer.map(|issuer| issuer.name.clone()).unwrap_or_default(),
        audience: issuer.map(|issuer| issuer.audience.clone()).unwrap_or_default(),
        jwt_keys: issuer.iter().flat_map(|issuer| &issuer.keys).map(describe).collect(),
        jwks_url: token.jwks_url().cloned().unwrap_or_default(),
    }
}

fn limits_to_wire(limits: TokenLimits) -> Option<v1::TokenLimits> {
    let TokenLimits { requests_per_s, bytes_per_s, connections } = limits;
    let wire =
        v1::TokenLimits { requests_per_second: requests_per_s, bytes_per_second: bytes_per_s, connections };
    (limits != TokenLimits::default()).then_some(wire)
}

/// Limits out of a message, which may have none.
#[must_use]
pub fn limits(wire: Option<v1::TokenLimits>) -> TokenLimits {
    let v1::TokenLimits { requests_per_second, bytes_per_second, connections } = wire.unwrap_or_default();
    TokenLimits { requests_per_s: requests_per_second, bytes_per_s: bytes_per_second, connections }
}

/// What of the limits of a token is to change.
#[must_use]
pub fn limits_change(request: &v1::LimitTokenRequest) -> TokenLimitsChange {
    TokenLimitsChange {
        requests_per_s: request.requests_per_second,
        bytes_per_s: request.bytes_per_second,
        connections: request.connections,
    }
}

fn rights(grants: &[Grant]) -> Vec<String> {
    grants.iter().map(Grant::to_string).collect()
}

/// Everything by which a server knows its callers. The version is above 0, so that a server can confirm it.
#[must_use]
pub fn list_to_wire(cluster: ClusterId, tokens: &AccessTokens, admin: &[SecretHash]) -> v1::AccessList {
    let known = |token: &AccessToken| v1::KnownToken {
        id: token.id.0,
        name: token.name.clone(),
        rights: rights(&token.grants),
        secret_hash: token.secret.as_ref().map(hash_to_wire).unwrap_or_default(),
        former_hash: token.former.map(|(secret, _)| hash_to_wire(&secret)).unwrap_or_default(),
        former_until_ms: token.former.map_or(0, |(_, until_ms)| until_ms),
        expires_ms: token.expires_ms.unwrap_or(0),
        created_ms: token.created_ms,
        limits: limits_to_wire(token.limits),
        issuer: token.issuer.as_ref().map(Issuer::encode).unwrap_or_default(),
    };
    v1::AccessList {
        version: tokens.version().max(1),
        cluster_id: cluster.to_string(),
        tokens: tokens.iter().map(known).collect(),
        last_token_id: tokens.last().0,
        admin_hashes: admin.iter().map(hash_to_wire).collect(),
    }
}

/// What a list of a master says: the cluster, its tokens, and secrets that allow everything. None when a
/// part of it cannot be read: a server that left it out would let in whom it should not know.
#[must_use]
pub fn list(wire: &v1::AccessList) -> Option<(ClusterId, AccessTokens, Vec<SecretHash>)> {
    let token = |token: &v1::KnownToken| {
        let former = match &token.former_hash[..] {
            [] => None,
            hash => Some((secret_hash(hash)?, token.former_until_ms)),
        };
        let secret = match &token.secret_hash[..] {
            [] => None,
            hash => Some(secret_hash(hash)?),
        };
        let issuer = match &token.issuer[..] {
            [] => None,
            issuer => Some(Issuer::decode(issuer)?),
        };
        Some(AccessToken {
            id: AccessTokenId(token.id),
            name: token.name.clone(),
            grants: grants(&token.rights).ok()?,
            secret,
            former,
            expires_ms: (token.expires_ms > 0).then_some(token.expires_ms),
            created_ms: token.created_ms,
            limits: limits(token.limits),
            issuer,
        })
    };
    let tokens = wire.tokens.iter().map(token).collect::<Option<Vec<_>>>()?;
    let admin = wire.admin_hashes.iter().map(|hash| secret_hash(hash)).collect::<Option<Vec<_>>>()?;
    let tokens = AccessTokens::from_parts(tokens, AccessTokenId(wire.last_token_id), wire.version);
    Some((ClusterId::parse(&wire.cluster_id)?, tokens, admin))
}

fn hash_to_wire(hash: &SecretHash) -> Bytes {
    Bytes::copy_from_slice(&hash.0)
}

fn secret_hash(bytes: &[u8]) -> Option<SecretHash> {
    bytes.try_into().ok().map(SecretHash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_comes_out_as_it_went_in() {
        let token = AccessToken {
            id: AccessTokenId(3),
            name: "orders-api".to_owned(),
            grants: grants(&["read,write orders".to_owned(), "read customers/eu/".to_owned()]).unwrap(),
            secret: Some(SecretHash([1; 32])),
            former: Some((SecretHash([2; 32]), 9)),
            expires_ms: None,
            created_ms: 5,
            limits: TokenLimits { requests_per_s: 100, bytes_per_s: 0, connections: 3 },
            issuer: None,
        };
        let limits = TokenLimits::default();
        let certificate =
            AccessToken { id: AccessTokenId(4), secret: None, former: None, limits, ..token.clone() };
        let tokens = AccessTokens::from_parts(vec![token, certificate], AccessTokenId(4), 17);
        let admin = vec![SecretHash([3; 32])];
        let mut wire = list_to_wire(ClusterId(7), &tokens, &admin);
        assert_eq!(list(&wire), Some((ClusterId(7), tokens, admin)));
        wire.tokens[0].rights.push("steal orders".to_owned());
        assert_eq!(list(&wire), None);
    }
}
