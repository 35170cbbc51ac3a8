//! Clients of the cluster on behalf of callers. Each presents the token of its caller, so each server decides
//! what that token allows. None presents a token or a certificate of this process.

use crate::expiry::{TokenCheck, TokenEnd};
use crate::limits::{ACCOUNT_IDLE, ACCOUNTS_MAX, CALL_TIMEOUT};
use ebla_client::internal::{AsInternal as _, Endpoints};
use ebla_client::{Client, Error, TlsSettings};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tokio::sync::OnceCell;

/// A bounded cache with one account for each access token, and one for all callers without a token.
///
/// The account `A` is what a gateway keeps for a token: a [`LazyClient`], or a type that contains one. Tokens
/// are not checked here.
pub struct Accounts<A = LazyClient> {
    cluster: Arc<Cluster>,
    cached: Mutex<Cache<A>>,
}

/// The client of one token. All tokens share their connections, which open at their first use.
pub struct LazyClient {
    cluster: Arc<Cluster>,
    /// Its token, until the client has that. There may be a million of them.
    token: Mutex<Option<String>>,
    client: OnceCell<Client>,
    check: TokenCheck,
}

struct Cluster {
    endpoints: Endpoints,
    tls: Option<TlsSettings>,
    zone: Option<String>,
    /// The client from which those of the callers derive.
    client: OnceCell<Client>,
}

struct Cache<A> {
    accounts: HashMap<Option<String>, Cached<A>>,
    swept: Instant,
}

impl<A> Cache<A> {
    /// Evicts idle accounts, and the older quarter of a full cache. So few misses need a sweep.
    fn sweep(&mut self, now: Instant) {
        self.swept = now;
        let mut uses: Vec<_> = self.accounts.values().map(|known| known.used).collect();
        let evicted_upto =
            (uses.len() >= ACCOUNTS_MAX).then(|| *uses.select_nth_unstable(ACCOUNTS_MAX / 4).1);
        self.accounts.retain(|_, known| {
            let is_used =
                Arc::strong_count(&known.account) > 1 || now.duration_since(known.used) < ACCOUNT_IDLE;
            is_used && Some(known.used) > evicted_upto
        });
    }
}

struct Cached<A> {
    account: Arc<A>,
    used: Instant,
}

impl<A: From<LazyClient>> Accounts<A> {
    /// An empty cache for the cluster at `endpoints`. Clients use only the CAs of `tls`. `zone` is that of
    /// this process.
    #[must_use]
    pub fn new(endpoints: impl Into<Endpoints>, tls: Option<TlsSettings>, zone: Option<String>) -> Self {
        // The certificate of this process would allow everything.
        let tls = tls.map(|tls| TlsSettings { own: None, ..tls });
        let cluster = Arc::new(Cluster { endpoints: endpoints.into(), tls, zone, client: OnceCell::new() });
        Self { cluster, cached: Mutex::new(Cache { accounts: HashMap::new(), swept: Instant::now() }) }
    }

    /// The account of a token. An evicted account keeps working for those who hold it.
    pub fn of(&self, token: Option<String>) -> Arc<A> {
        self.at(Instant::now(), token)
    }

    fn at(&self, now: Instant, token: Option<String>) -> Arc<A> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = cached.accounts.get_mut(&token) {
            known.used = now;
            return Arc::clone(&known.account);
        }
        if cached.accounts.len() >= ACCOUNTS_MAX || now.duration_since(cached.swept) >= ACCOUNT_IDLE {
            cached.sweep(now);
        }
        let (cluster, client) = (Arc::clone(&self.cluster), OnceCell::new());
        let account = Arc::new(A::from(LazyClient {
            cluster,
            token: token.clone().into(),
            client,
            check: TokenCheck::of(token.as_deref()),
        }));
        cached.accounts.insert(token, Cached { account: Arc::clone(&account), used: now });
        account
    }
}

impl LazyClient {
    /// The connected client.
    ///
    /// # Errors
    /// `UNAVAILABLE` when no server answers. The next call tries again.
    pub async fn get(&self) -> Result<Client, Error> {
        self.client.get_or_try_init(|| self.connect()).await.cloned()
    }

    /// What ends the connections and streams of this token.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn token_end(&self) -> Result<TokenEnd, Error> {
        Ok(self.check.join(self.get().await?))
    }

    async fn connect(&self) -> Result<Client, Error> {
        let shared = self.cluster.client.get_or_try_init(|| self.cluster.connect()).await?;
        let mut token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        // It succeeds only once.
        shared.internal().for_caller(token.as_deref()).inspect(|_| *token = None)
    }
}

impl Cluster {
    async fn connect(&self) -> Result<Client, Error> {
        let mut builder = self.endpoints.builder().timeout(CALL_TIMEOUT);
        if let Some(tls) = &self.tls {
            builder = builder.tls(tls.clone());
        }
        if let Some(zone) = &self.zone {
            builder = builder.zone(zone);
        }
        builder.connect().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_token_has_one_account_and_there_are_not_too_many() {
        let accounts: Accounts = Accounts::new(Vec::new(), None, None);
        let of = |token: &str| accounts.of(Some(token.to_owned()));
        let (first, anonymous) = (of("0"), accounts.of(None));
        assert!(Arc::ptr_eq(&first, &of("0")) && Arc::ptr_eq(&anonymous, &accounts.of(None)));
        for token in 1..2 * ACCOUNTS_MAX {
            let _ = of(&token.to_string());
        }
        assert!((ACCOUNTS_MAX / 2..=ACCOUNTS_MAX).contains(&accounts.cached.lock().unwrap().accounts.len()));
    }

    #[test]
    fn an_idle_account_is_dropped_unless_it_is_held() {
        let (accounts, start): (Accounts, _) = (Accounts::new(Vec::new(), None, None), Instant::now());
        let held = accounts.at(start, Some("held".to_owned()));
        let idle = Arc::downgrade(&accounts.at(start, Some("idle".to_owned())));
        assert!(idle.upgrade().is_some());
        let _ = accounts.at(start + ACCOUNT_IDLE, None);
        assert!(idle.upgrade().is_none());
        assert!(Arc::ptr_eq(&held, &accounts.at(start + ACCOUNT_IDLE, Some("held".to_owned()))));
    }

    #[test]
    fn a_client_has_the_token_of_its_caller_and_no_certificate() {
        let tls = TlsSettings::new("ca.pem").certificate("node.pem", "node.key");
        let accounts: Accounts = Accounts::new(Vec::new(), Some(tls), None);
        let client = accounts.of(Some("ebla_1".to_owned()));
        assert_eq!(client.token.lock().unwrap().as_deref(), Some("ebla_1"));
        assert_eq!(client.cluster.tls, Some(TlsSettings::new("ca.pem")));
    }
}
