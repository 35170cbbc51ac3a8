//! Creates, changes and revokes access tokens.
//!
//! - The id of a token is never given again: one without a record was revoked.
//! - The rights of a token never change. To change them, people create another token. Its limits may change.

use super::access_token::{AccessToken, AccessTokens, NewAccessToken, SecretHash, TokenLimitsChange};
use super::issuer::{BadIssuer, Issuer, IssuerKey};
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::state::State;
use crate::access::Grant;
use crate::ids::AccessTokenId;
use crate::limits::{ACCESS_TOKEN_NAME_BYTES_MAX, ACCESS_TOKENS_MAX, GRANTS_BYTES_MAX, GRANTS_PER_TOKEN_MAX};

impl State {
    /// The access tokens.
    #[must_use]
    pub fn access_tokens(&self) -> &AccessTokens {
        &self.access
    }
}

/// Creates a token.
pub(super) fn create(
    state: &mut State,
    new: NewAccessToken,
    issuer: Option<Issuer>,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    check(&new)?;
    if let Some(issuer) = &issuer {
        issuer.check(&new.grants, state.is_of_version_4()).map_err(Rejection::Issuer)?;
    }
    let access = &mut state.access;
    if access.named(&new.name).is_some() {
        return Err(Rejection::AccessTokenExists(new.name));
    }
    if access.tokens.len() >= ACCESS_TOKENS_MAX {
        return Err(Rejection::LimitReached("access tokens"));
    }
    let NewAccessToken { name, grants, secret, expires_ms, time_ms, limits } = new;
    let (id, former, created_ms) = (access.last.next(), None, time_ms);
    let secret = if issuer.is_some() { Some(SecretHash::UNMATCHED) } else { secret };
    let token = AccessToken { id, name, grants, secret, former, expires_ms, created_ms, limits, issuer };
    access.last = id;
    access.tokens.insert(id, token.clone());
    let places: Vec<_> = token.grants.iter().filter_map(|grant| Some(grant.table()?.0)).collect();
    if places.iter().any(|place| place.contains(':')) {
        state.supersede_retired(&places, changes);
    }
    Ok(changed(state, token, changes))
}

/// Removes a token: it is not accepted from now on.
pub(super) fn revoke(state: &mut State, name: &str, changes: &mut Changes) -> Result<Reply, Rejection> {
    let id = find(state, name)?;
    let token = state.access.tokens.remove(&id).ok_or_else(|| no_token(name))?;
    Ok(changed(state, token, changes))
}

/// Gives a token another secret. The present one is accepted until then.
pub(super) fn rotate(
    state: &mut State,
    name: &str,
    secret: SecretHash,
    former_until_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let id = find(state, name)?;
    let token = state.access.tokens.get_mut(&id).ok_or_else(|| no_token(name))?;
    if token.issuer.is_some() {
        return Err(Rejection::Issuer(BadIssuer::NoSecret(name.to_owned())));
    }
    let former = token.secret.ok_or_else(|| Rejection::NoSecret(name.to_owned()))?;
    token.former = Some((former, former_until_ms));
    token.secret = Some(secret);
    let token = token.clone();
    Ok(changed(state, token, changes))
}

/// Changes how much servers take from the holder of a token.
pub(super) fn limit(
    state: &mut State,
    name: &str,
    change: TokenLimitsChange,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let id = find(state, name)?;
    let token = state.access.tokens.get_mut(&id).ok_or_else(|| no_token(name))?;
    token.limits = token.limits.changed(change);
    let token = token.clone();
    Ok(changed(state, token, changes))
}

/// Replaces the keys of a token for JWTs.
pub(super) fn set_keys(
    state: &mut State,
    name: &str,
    (keys, url): (Vec<IssuerKey>, Option<String>),
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let mut token = state.access.named(name).ok_or_else(|| no_token(name))?.clone();
    let issuer =
        token.issuer.as_mut().ok_or_else(|| Rejection::Issuer(BadIssuer::NoKeys(name.to_owned())))?;
    (issuer.keys, issuer.jwks_url) = (keys, url);
    issuer.check(&token.grants, state.is_of_version_4()).map_err(Rejection::Issuer)?;
    state.access.tokens.insert(token.id, token.clone());
    Ok(changed(state, token, changes))
}

fn check(new: &NewAccessToken) -> Result<(), Rejection> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-.@:/".contains(letter);
    if new.name.is_empty() || new.name.len() > ACCESS_TOKEN_NAME_BYTES_MAX || !new.name.chars().all(is_plain)
    {
        return Err(Rejection::BadAccessTokenName);
    }
    let bytes: usize = new.grants.iter().map(Grant::bytes).sum();
    if new.grants.is_empty() || new.grants.len() > GRANTS_PER_TOKEN_MAX || bytes > GRANTS_BYTES_MAX {
        return Err(Rejection::BadAccessTokenRights);
    }
    Ok(())
}

fn find(state: &State, name: &str) -> Result<AccessTokenId, Rejection> {
    state.access.named(name).map(|token| token.id).ok_or_else(|| no_token(name))
}

fn no_token(name: &str) -> Rejection {
    Rejection::NoAccessToken(name.to_owned())
}

fn changed(state: &mut State, token: AccessToken, changes: &mut Changes) -> Reply {
    state.access.version = state.applied;
    changes.access = true;
    Reply::AccessToken(Box::new(token))
}
