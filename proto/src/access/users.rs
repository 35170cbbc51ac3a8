//! What a gate keeps for the users of identity providers: their usage, and the JWTs that it has verified.

use super::caller::Pass;
use super::jwt::{BadJwt, Jwt, User};
use super::limits::{USER_GRANTS_MAX, VERIFIED_JWTS_MAX};
use super::usage::{Usage, sweep};
use ebla_kernel::access::{Grant, Holder, Identity, Rights};
use ebla_kernel::meta::{AccessToken, Issuer, SecretHash, TokenLimits};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The users of one access token.
pub(super) struct Users {
    token: AccessToken,
    pub issuer: Issuer,
    /// Outlives changes of the token.
    usages: Arc<Mutex<Usages>>,
}

#[derive(Default)]
struct Usages {
    limits: TokenLimits,
    by_subject: HashMap<String, Arc<Usage>>,
}

/// A user's rights, and what a call remembers of the JWT.
pub(super) type Login = (Arc<Identity>, Pass);

impl Users {
    /// None if the token accepts no JWTs.
    pub fn of(token: &AccessToken, before: Option<&Self>) -> Option<Self> {
        let issuer = token.issuer.clone()?;
        let usages = before.map(|before| Arc::clone(&before.usages)).unwrap_or_default();
        usages.lock().unwrap_or_else(PoisonError::into_inner).limit(token.limits);
        Some(Self { token: token.clone(), issuer, usages })
    }

    pub fn log_in(&self, jwt: &Jwt<'_>, user: User) -> Result<Login, BadJwt> {
        let (id, subject) = (self.token.id, &user.subject);
        if subject.contains('%')
            && self
                .token
                .grants
                .iter()
                .filter_map(Grant::claims)
                .flatten()
                .any(|claim| matches!(claim, "sub" | "sub:exact"))
        {
            return Err(BadJwt::Percent);
        }
        let mut grants = Vec::new();
        for grant in &self.token.grants {
            grants.extend(
                grant
                    .of_user(|claim| jwt.values(claim), USER_GRANTS_MAX - grants.len())
                    .ok_or(BadJwt::TooManyRights)?,
            );
        }
        let holder =
            Holder { id, name: format!("{} ({subject})", self.token.name), rights: Rights::new(&grants) };
        let usage = self.usages.lock().unwrap_or_else(PoisonError::into_inner).of(subject);
        let pass = Pass { id, secret: self.token.secret, user: Some(Arc::new(user)), usage };
        Ok((Arc::new(Identity::Token(holder)), pass))
    }
}

impl Usages {
    fn limit(&mut self, limits: TokenLimits) {
        if std::mem::replace(&mut self.limits, limits) != limits {
            self.by_subject.values().for_each(|usage| usage.limit(limits));
        }
    }

    fn of(&mut self, subject: &str) -> Arc<Usage> {
        sweep(&mut self.by_subject, |usage| Arc::strong_count(usage) > 1 || !usage.has_full_quota());
        let usage = self.by_subject.entry(subject.to_owned()).or_default();
        usage.limit(self.limits);
        Arc::clone(usage)
    }
}

/// Verified JWTs by their hashes. A hash selects a shard, and a full shard is emptied.
pub(super) struct Verified([Mutex<HashMap<[u8; 32], Login>>; 256]);

impl Default for Verified {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Mutex::default()))
    }
}

impl Verified {
    pub fn get(&self, SecretHash(hash): SecretHash) -> Option<Login> {
        self.0[usize::from(hash[0])].lock().unwrap_or_else(PoisonError::into_inner).get(&hash).cloned()
    }

    pub fn insert(&self, SecretHash(hash): SecretHash, login: Login) {
        let mut shard = self.0[usize::from(hash[0])].lock().unwrap_or_else(PoisonError::into_inner);
        if shard.len() >= VERIFIED_JWTS_MAX / self.0.len() {
            shard.clear();
        }
        shard.insert(hash, login);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_forgotten_unless_active_or_over_a_limit() {
        let mut usages = Usages::default();
        usages.limit(TokenLimits { bytes_per_s: 1, ..TokenLimits::default() });
        let active = usages.of("active");
        usages.of("greedy").count_bytes(1_000);
        (0..10_000).for_each(|user| drop(usages.of(&user.to_string())));
        assert!(usages.by_subject.len() < 100);
        assert!(Arc::ptr_eq(&active, &usages.of("active")) && usages.of("greedy").count_call().is_err());
    }
}
