//! The gate of a server: it knows the access tokens of the cluster and tells who calls.
//!
//! [`Gate::take`] replaces the tokens as a whole. A call whose token the server does not know yet waits for a
//! moment, so that a new token works everywhere at once.
//!
//! A server without `--auth` may follow its cluster ([`Gate::follow`]): it requires tokens as soon as a master
//! does. No message opens a gate that has closed.

use super::audit::Audit;
use super::caller::{Caller, Pass, Record};
use super::calls::{Call, Needs};
use super::jwt::{BadJwt, Jwt};
use super::layer::GateLayer;
use super::limits::{NEWS_PATIENCE, TOKEN_BYTES_MAX};
use super::lobby::{Lobby, Visitor};
use super::missing_keys::MissingKeys;
use super::secret::{BadSecret, ClusterTag, Secret, hash, is_same};
use super::stranger::Stranger;
use super::tally::Tally;
use super::usage::Usage;
use super::users::{Login, Users, Verified};
use crate::error::{ApiError, Reason};
use arc_swap::ArcSwap;
use ebla_kernel::access::{Holder, Identity, Object, Rights};
use ebla_kernel::ids::AccessTokenId;
use ebla_kernel::meta::{AccessTokens, ClusterId, SecretHash};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tonic::Extensions;

/// Whether a server asks its callers for tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Mode {
    /// It allows every call, and looks at no token.
    #[default]
    Off,
    /// The same, and the audit log has each call that [`Self::Required`] would refuse.
    Optional,
    /// It refuses what the token of a call does not allow.
    Required,
}

/// The other end of a connection, as far as the connection itself tells.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// Its address.
    pub address: Option<SocketAddr>,
    /// Who it is.
    pub proof: Proof,
    /// The connection.
    pub visitor: Visitor,
}

/// What a connection proves about its other end.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Proof {
    /// Nothing.
    #[default]
    Nothing,
    /// It is a server of this cluster.
    Server,
    /// It holds the certificate of a client with this name.
    Client(Arc<str>),
}

/// How a gate is set up.
pub struct GateSettings {
    /// Whether it asks for tokens.
    pub mode: Mode,
    /// Where it writes down what it refuses.
    pub audit: Audit,
    /// The time of the cluster, in milliseconds since 1970.
    pub now_ms: Box<dyn Fn() -> u64 + Send + Sync>,
    /// Reads the other end out of the extensions of a request.
    pub peer: fn(&Extensions) -> Peer,
    /// Most connections at once on which no call was allowed yet.
    pub lobby_places: usize,
}

/// The gate of a server.
#[derive(Clone)]
pub struct Gate(Arc<Parts>);

/// The mode is that of the settings, and stays.
const FIXED: u8 = 0;
/// The mode is that of the settings until a master requires tokens.
const FOLLOWS: u8 = 1;
/// No master has said yet whether it requires tokens. Only known callers pass.
const UNDECIDED: u8 = 2;
/// A master has required tokens.
const CLOSED: u8 = 3;

struct Parts {
    settings: GateSettings,
    /// One of the four constants above.
    following: AtomicU8,
    lobby: Lobby,
    known: ArcSwap<Known>,
    /// Tells of every new list of tokens.
    lists: watch::Sender<()>,
    missing_keys: MissingKeys,
    tally: Tally,
    /// The time up to which a standby has its tables. It is 0 in other clusters.
    applied_ms: AtomicU64,
}

/// Everything by which callers are known.
#[derive(Default)]
struct Known {
    /// False before the first list of tokens.
    is_told: bool,
    cluster: Option<ClusterTag>,
    tokens: HashMap<AccessTokenId, KnownToken>,
    /// Tokens of certificates by their names.
    certificates: HashMap<String, AccessTokenId>,
    /// Tokens for JWTs by their issuers, the oldest first.
    issuers: HashMap<String, Vec<AccessTokenId>>,
    verified: Box<Verified>,
    last: AccessTokenId,
    /// Secrets of the masters' file.
    admin: Vec<SecretHash>,
}

impl Known {
    fn users(&self, id: AccessTokenId) -> Option<&Users> {
        self.tokens.get(&id)?.users.as_ref()
    }
}

struct KnownToken {
    identity: Arc<Identity>,
    /// None: its holder shows a certificate.
    secret: Option<SecretHash>,
    former: Option<(SecretHash, u64)>,
    expires_ms: Option<u64>,
    usage: Arc<Usage>,
    /// None: it accepts no JWTs.
    users: Option<Users>,
}

impl KnownToken {
    /// Until when a secret of the token is accepted, or a certificate in place of one, in milliseconds since
    /// 1970; the greatest number if it never expires.
    fn until_ms(&self, shown: Option<SecretHash>) -> Option<u64> {
        let expires_ms = self.expires_ms.unwrap_or(u64::MAX);
        let (Some(secret), Some(shown)) = (self.secret, shown) else {
            return (self.secret == shown).then_some(expires_ms);
        };
        if is_same(secret, shown) {
            return Some(expires_ms);
        }
        let (_, until_ms) = self.former.filter(|(former, _)| is_same(*former, shown))?;
        Some(until_ms.min(expires_ms))
    }

    /// Who holds it, and what a call remembers of it.
    fn let_in(&self, id: AccessTokenId, secret: Option<SecretHash>) -> (Arc<Identity>, Option<Pass>) {
        let pass = Pass { id, secret, user: None, usage: Arc::clone(&self.usage) };
        (Arc::clone(&self.identity), Some(pass))
    }
}

/// What a request shows of its caller.
pub(super) struct Shown {
    /// The text behind `Bearer`, if there is any.
    pub token: Result<Option<String>, Stranger>,
    pub peer: Peer,
}

impl Gate {
    /// A gate that knows no token yet.
    #[must_use]
    pub fn new(settings: GateSettings) -> Self {
        let lobby = Lobby::new(settings.lobby_places);
        let (following, known, lists) = (AtomicU8::new(FIXED), ArcSwap::default(), watch::Sender::new(()));
        Self(Arc::new(Parts {
            settings,
            following,
            lobby,
            known,
            lists,
            missing_keys: MissingKeys::default(),
            tally: Tally::default(),
            applied_ms: AtomicU64::new(0),
        }))
    }

    /// Whether it asks for tokens.
    #[must_use]
    pub fn mode(&self) -> Mode {
        match self.0.following.load(Ordering::SeqCst) {
            UNDECIDED | CLOSED => Mode::Required,
            _ => self.0.settings.mode,
        }
    }

    /// Lets [`Self::hear`] close the gate. Call it before the server serves.
    pub fn follow(&self) {
        self.0.following.store(FOLLOWS, Ordering::SeqCst);
    }

    /// The same, and unknown callers get `UNAVAILABLE` until the first [`Self::hear`]. A stream that they opened
    /// before it would never be checked.
    pub fn follow_undecided(&self) {
        self.0.following.store(UNDECIDED, Ordering::SeqCst);
    }

    /// Whether it waits for the first [`Self::hear`].
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        self.0.following.load(Ordering::SeqCst) == UNDECIDED
    }

    /// Notes whether a master requires tokens. Returns true if that has closed the gate.
    pub fn hear(&self, requires_tokens: bool) -> bool {
        let next = if requires_tokens { CLOSED } else { FOLLOWS };
        let step = |now| matches!(now, FOLLOWS | UNDECIDED).then_some(next);
        let has_closed =
            self.0.following.try_update(Ordering::SeqCst, Ordering::SeqCst, step).is_ok() && requires_tokens;
        if has_closed {
            tracing::warn!("a master requires access tokens, so this server does too: add --auth required");
        }
        has_closed
    }

    /// Where new connections wait until a call is allowed on them.
    #[must_use]
    pub fn lobby(&self) -> &Lobby {
        &self.0.lobby
    }

    /// The issuers whose keys the leading master should fetch.
    #[must_use]
    pub fn missing_keys(&self) -> &MissingKeys {
        &self.0.missing_keys
    }

    /// The audit log of the server.
    #[must_use]
    pub fn audit(&self) -> &Audit {
        &self.0.settings.audit
    }

    /// The time of the cluster, in milliseconds since 1970.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        (self.0.settings.now_ms)()
    }

    /// Notes the time up to which a standby has its tables; 0 if the cluster is no standby.
    pub fn set_applied_ms(&self, applied_ms: u64) {
        self.0.applied_ms.store(applied_ms, Ordering::Relaxed);
    }

    /// The time at which tables can be read without waiting.
    pub(super) fn present_ms(&self) -> u64 {
        Some(self.0.applied_ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0).unwrap_or_else(|| self.now_ms())
    }

    /// The requests of each token.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.0.tally
    }

    /// Puts the gate before all services of a server.
    #[must_use]
    pub fn layer(&self) -> GateLayer {
        GateLayer { gate: self.clone() }
    }

    /// Knows these tokens and no others from now on. `cluster` is none before the cluster is formed. `admin`
    /// has hashes of secrets that allow everything.
    pub fn take(&self, cluster: Option<ClusterId>, tokens: &AccessTokens, admin: Vec<SecretHash>) {
        let before = self.0.known.load();
        let known = tokens.iter().map(|token| {
            let (id, name, rights) = (token.id, token.name.clone(), Rights::new(&token.grants));
            let identity = Arc::new(Identity::Token(Holder { id, name, rights }));
            let (secret, former, expires_ms) = (token.secret, token.former, token.expires_ms);
            let usage = before.tokens.get(&id).map(|before| Arc::clone(&before.usage)).unwrap_or_default();
            usage.limit(token.limits);
            let users = Users::of(token, before.users(id));
            (id, KnownToken { identity, secret, former, expires_ms, usage, users })
        });
        let mut issuers: HashMap<_, Vec<_>> = HashMap::new();
        for (id, issuer) in tokens.issuers() {
            issuers.entry(issuer.name.clone()).or_default().push(id);
        }
        let of_certificates = tokens.iter().filter(|token| token.secret.is_none());
        let known = Known {
            is_told: true,
            cluster: cluster.map(ClusterTag::of),
            tokens: known.collect(),
            certificates: of_certificates.map(|token| (token.name.clone(), token.id)).collect(),
            issuers,
            verified: Box::default(),
            last: tokens.last(),
            admin,
        };
        self.0.known.store(Arc::new(known));
        self.0.missing_keys.allow_waits();
        self.0.lists.send_replace(());
    }

    /// Tells of every new list of tokens.
    pub(super) fn watch_lists(&self) -> watch::Receiver<()> {
        self.0.lists.subscribe()
    }

    /// Until when a token is accepted, in milliseconds since 1970; the greatest number if it never expires.
    pub(super) fn accepted_until(&self, pass: &Pass) -> Result<u64, Stranger> {
        let known = self.0.known.load();
        let (token, until_ms) = self.accepted(&known, pass.id, pass.secret)?;
        let Some(user) = &pass.user else { return Ok(until_ms) };
        let users = token.users.as_ref().ok_or(Stranger::Revoked(pass.id))?;
        Ok(user.until_ms(&users.issuer, self.now_ms()).map_err(Stranger::Jwt)?.min(until_ms))
    }

    /// The token of an id, and until when it is accepted with this secret, or with a certificate.
    fn accepted<'a>(
        &self,
        known: &'a Known,
        id: AccessTokenId,
        secret: Option<SecretHash>,
    ) -> Result<(&'a KnownToken, u64), Stranger> {
        let Some(token) = known.tokens.get(&id) else {
            // An id is given once: one that was given and is not here was revoked.
            return Err(if id > known.last { Stranger::NotKnown(id) } else { Stranger::Revoked(id) });
        };
        let until_ms = token.until_ms(secret).ok_or(Stranger::OtherSecret(id))?;
        // A token that does not end costs no look at the clock.
        if until_ms == u64::MAX || self.now_ms() < until_ms {
            return Ok((token, until_ms));
        }
        Err(match token.expires_ms {
            Some(expires_ms) if expires_ms == until_ms => Stranger::Expired(id, expires_ms),
            Some(_) | None => Stranger::OtherSecret(id),
        })
    }

    /// The other end of a connection.
    pub(super) fn peer(&self, extensions: &Extensions) -> Peer {
        (self.0.settings.peer)(extensions)
    }

    /// Lets a call in, as far as its right does not depend on what it asks for.
    pub(super) async fn admit(&self, call: &'static Call, shown: Shown) -> Result<Caller, ApiError> {
        let address = shown.peer.address;
        let is_asked = self.mode() != Mode::Off && call.needs != Needs::Nothing;
        let known = if is_asked { self.recognise(shown).await.map(Some) } else { Ok(None) };
        let is_unknown = match &known {
            Ok(known) => known.as_ref().is_some_and(|(who, _)| matches!(**who, Identity::Anonymous)),
            Err(_) => true,
        };
        if is_unknown && self.is_undecided() {
            let hint = "no master has told this server yet whether access tokens are required: try again, or \
                        start the server with --auth";
            return Err(ApiError::new(Reason::Unavailable, hint));
        }
        let record = Record { gate: self.clone(), call, address };
        match known {
            Ok(Some((identity, pass))) => {
                let caller = Caller::new(record, identity, pass);
                match call.needs {
                    Needs::Cluster(action) => caller.check(action, Object::Cluster)?,
                    Needs::Token => caller.check_token()?,
                    // Where nothing is refused the check of the service tells.
                    Needs::Named(_) | Needs::EachNamed(_) if self.mode() == Mode::Required => {
                        caller.check_token()?;
                    }
                    Needs::Named(_) | Needs::EachNamed(_) | Needs::Nothing => {}
                }
                Ok(caller)
            }
            Ok(None) => Ok(Caller::unchecked(record)),
            Err(stranger) => {
                record.refuse("unknown", "", stranger.into())?;
                Ok(Caller::unchecked(record))
            }
        }
    }

    async fn recognise(&self, shown: Shown) -> Result<(Arc<Identity>, Option<Pass>), Stranger> {
        if shown.peer.proof == Proof::Server {
            return Ok((Arc::new(Identity::Cluster), None));
        }
        let token = match (shown.token?, &shown.peer.proof) {
            (Some(token), _) => token,
            (None, Proof::Client(name)) => return self.look_up_certificate(name),
            (None, Proof::Nothing | Proof::Server) => return Ok((Arc::new(Identity::Anonymous), None)),
        };
        if token.len() > TOKEN_BYTES_MAX {
            return Err(Stranger::TooLong);
        }
        let found = self.look_up(&token);
        let until = match &found {
            Err(Stranger::NothingHeard | Stranger::NotKnown(_)) => Some(Instant::now() + NEWS_PATIENCE),
            Err(Stranger::Jwt(BadJwt::NoKey | BadJwt::Signature)) => self.ask_for_keys(&token),
            Ok(_) | Err(_) => None,
        };
        // A server that refuses nothing lets no call wait.
        let Some(until) = until.filter(|_| self.mode() == Mode::Required) else { return found };
        let (mut lists, is_new_key) = (self.watch_lists(), matches!(found, Err(Stranger::Jwt(_))));
        loop {
            let found = self.look_up(&token);
            let may_wait = match &found {
                Err(Stranger::Jwt(BadJwt::NoKey | BadJwt::Signature)) => is_new_key,
                found => matches!(found, Err(Stranger::NothingHeard | Stranger::NotKnown(_))),
            };
            if !may_wait || !matches!(timeout_at(until, lists.changed()).await, Ok(Ok(()))) {
                return found;
            }
        }
    }

    /// Until when a JWT waits for the new keys of its issuer; none if they are not fetched.
    fn ask_for_keys(&self, text: &str) -> Option<Instant> {
        let (known, jwt) = (self.0.known.load(), Jwt::parse(text).ok()?);
        let is_fetched =
            |users: &Users| users.issuer.jwks_url.is_some() && jwt.is_for(&users.issuer.audience);
        let ids =
            known.issuers.get(&jwt.issuer)?.iter().filter(|id| known.users(**id).is_some_and(is_fetched));
        ids.filter_map(|id| self.0.missing_keys.note(*id, jwt.key_id.clone())).max()
    }

    fn look_up(&self, text: &str) -> Result<(Arc<Identity>, Option<Pass>), Stranger> {
        let known = self.0.known.load();
        if !Secret::is_meant(text) {
            let shown = hash(text.as_bytes());
            let is_admin = known.admin.iter().any(|admin| is_same(*admin, shown));
            return match (is_admin, known.is_told) {
                (true, _) => Ok((Arc::new(Identity::Cluster), None)),
                (false, true) if Jwt::is_meant(text) => {
                    self.look_up_user(&known, text, shown).map(|(identity, pass)| (identity, Some(pass)))
                }
                (false, true) => Err(Stranger::NoToken),
                (false, false) => Err(Stranger::NothingHeard),
            };
        }
        let secret = Secret::parse(text).map_err(|bad| match bad {
            BadSecret::CutOff => Stranger::CutOff,
            BadSecret::Damaged => Stranger::Misspelled,
        })?;
        match known.cluster {
            None => return Err(Stranger::NothingHeard),
            Some(cluster) if cluster != secret.cluster => return Err(Stranger::OtherCluster),
            Some(_) => {}
        }
        let (id, shown) = (secret.id, Some(secret.hash()));
        let (token, _) = self.accepted(&known, id, shown)?;
        Ok(token.let_in(id, shown))
    }

    /// The user of a JWT, with the rights of the oldest token that accepts it.
    fn look_up_user(&self, known: &Known, text: &str, hash: SecretHash) -> Result<Login, Stranger> {
        let accept = |login: Login| self.accepted_until(&login.1).map(|_| login);
        if let Some(Ok(login)) = known.verified.get(hash).map(accept) {
            return Ok(login);
        }
        let jwt = Jwt::parse(text).map_err(Stranger::Jwt)?;
        let ids = known.issuers.get(&jwt.issuer).ok_or(Stranger::Jwt(BadJwt::Issuer))?;
        let (mut unverified, mut refused) = (BadJwt::Audience, None);
        for users in ids.iter().filter_map(|id| known.users(*id)).filter(|it| jwt.is_for(&it.issuer.audience))
        {
            match jwt
                .verify(&users.issuer)
                .map(|user| users.log_in(&jwt, user).map_err(Stranger::Jwt).and_then(accept))
            {
                Ok(Ok(login)) => {
                    known.verified.insert(hash, login.clone());
                    return Ok(login);
                }
                Ok(Err(why)) => refused = Some(why),
                Err(why) => unverified = why,
            }
        }
        Err(refused.unwrap_or(Stranger::Jwt(unverified)))
    }

    /// The token that belongs to the certificate of this name.
    fn look_up_certificate(&self, name: &Arc<str>) -> Result<(Arc<Identity>, Option<Pass>), Stranger> {
        let known = self.0.known.load();
        if !known.is_told {
            return Err(Stranger::NothingHeard);
        }
        let id = known.certificates.get(&**name).ok_or_else(|| Stranger::Certificate(Arc::clone(name)))?;
        let (token, _) = self.accepted(&known, *id, None)?;
        Ok(token.let_in(*id, None))
    }
}
