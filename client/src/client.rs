//! The client itself: how it connects, and the state that its clones share. The later stages add its methods.

use crate::connections::{Call, Channels, Deadline, Endpoints, Pending, Pipes, in_time, remembered};
use crate::error::Error;
use crate::limits::TIMEOUT_DEFAULT;
use crate::routes::{Hedging, Lookup, RouteCache, Router, SpreadCache, TabletRoute};
use bytes::Bytes;
use ebla_kernel::op::{AckLevel, Token};
use ebla_kernel::shape::Shape;
use ebla_proto::access::{Credential, claimed_expiry_ms};
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::shape::shape;
use ebla_proto::v1;
use ebla_tls::{Network, TlsSettings, Transport};
use std::collections::HashMap;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;
use tonic::Status;

/// Where and how to connect.
#[derive(Clone, Debug)]
pub struct Builder {
    endpoints: Endpoints,
    timeout: Duration,
    tls: Option<TlsSettings>,
    credential: Result<Credential, ApiError>,
    remember: Option<PathBuf>,
    zone: Option<String>,
    network: Option<Network>,
}

impl Builder {
    /// The addresses, as HOST:PORT, of masters or tablet servers in any mix. One that answers
    /// is enough; the others are learned.
    #[must_use]
    pub fn endpoints<E: Into<String>>(mut self, endpoints: impl IntoIterator<Item = E>) -> Self {
        self.endpoints.given = endpoints.into_iter().map(Into::into).collect();
        self
    }

    /// The deadline of each request; ten seconds when not given.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Encrypts every connection. The files are read again when they change.
    ///
    /// ```no_run
    /// # use ebla_client::{Client, TlsSettings};
    /// let tls = TlsSettings::new("ca.crt").certificate("client-orders.crt", "client-orders.key");
    /// let builder = Client::builder().endpoints(["m1.example.net:7401"]).tls(tls);
    /// ```
    #[must_use]
    pub fn tls(mut self, settings: TlsSettings) -> Self {
        self.tls = Some(settings);
        self
    }

    /// The access token that goes with every call, for clusters that ask for one. Blanks and line ends
    /// around it do not count, so that it can come out of a file.
    #[must_use]
    pub fn token(mut self, token: impl AsRef<str>) -> Self {
        self.credential = Credential::new(token.as_ref());
        self
    }

    /// A file in which the client keeps the addresses of all masters and tablet servers. When no endpoint
    /// answers, it connects to these: the cluster may have moved since. Give each cluster a file of its own.
    #[must_use]
    pub fn remember(mut self, path: impl Into<PathBuf>) -> Self {
        self.remember = Some(path.into());
        self
    }

    /// The zone of this machine, as tablet servers there have it in `--zone`. Reads and writes of tables with
    /// the shape `crdt` go to a copy in this zone, while there is one.
    #[must_use]
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = Some(zone.into());
        self
    }

    /// Connects to the first endpoint that answers.
    ///
    /// # Errors
    /// `BAD_REQUEST` for an endpoint that is not HOST:PORT, for a token that cannot be one and for
    /// certificates that cannot be used; `UNAVAILABLE` naming every endpoint when none answers.
    pub async fn connect(mut self) -> Result<Client, Error> {
        if self.endpoints.given.is_empty() {
            return Err(Error::new(Reason::BadRequest, "no endpoint is given: give at least one HOST:PORT"));
        }
        let credential = self.credential.map_err(Error::from_api)?;
        let transport = Transport::of_client(self.tls.as_ref()).map_err(|error| unusable(&error))?;
        let transport = transport.showing(credential).within(self.network);
        let new_router = |endpoints: &Endpoints| {
            let channels = Channels::new(transport.clone());
            Router::new(endpoints.clone(), channels, self.zone.clone(), Arc::default())
        };
        let (mut router, mut failed) = (new_router(&self.endpoints), Vec::new());
        if let Err(error) = router.reach_one(&self.endpoints.all(), &mut failed, self.timeout).await {
            let mut known = self.remember.as_deref().map(remembered::read).unwrap_or_default();
            known.retain(|address| !self.endpoints.given.contains(address));
            if known.is_empty() || error.reason() == Reason::BadRequest {
                return Err(error);
            }
            self.endpoints.given.extend_from_slice(&known);
            router = new_router(&self.endpoints);
            router.reach_one(&known, &mut failed, self.timeout).await?;
        }
        if let Some(path) = self.remember {
            tokio::spawn(remembered::keep(path, router.routes.watch_addresses()));
        }
        Ok(Client { shared: Shared::new(router, Arc::default()), timeout: self.timeout, outwaited: None })
    }
}

impl Endpoints {
    /// A builder of a client that shares them.
    #[must_use]
    pub fn builder(&self) -> Builder {
        Builder { endpoints: self.clone(), ..Client::builder() }
    }
}

/// Connects through the network of an embedded database. Programs get such a builder from `ebla-embedded`.
#[must_use]
pub fn through_network(builder: Builder, network: Network) -> Builder {
    Builder { network: Some(network), ..builder }
}

/// A connection to a cluster. Clones are cheap and share everything.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) timeout: Duration,
    pub(crate) outwaited: Option<Outwaited>,
}

/// A reference to a client or to one of its values, with the methods that only Ebla's own crates call.
#[derive(Clone, Copy, Debug)]
pub struct Internal<T>(pub(crate) T);

impl<T> Deref for Internal<&T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0
    }
}

/// What a request waits for beyond its timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outwaited {
    Commits,
    RateLimits,
}

/// What the clones of a client share.
#[derive(Debug)]
pub(crate) struct Shared {
    router: Arc<Router>,
    pipes: Pipes,
    pub(crate) spreads: SpreadCache,
    pub(crate) hedging: Arc<Hedging>,
    pub(crate) recent: Mutex<Recent>,
    client_id: u128,
    next_seq: AtomicU64,
    /// The time of the cluster, milliseconds since 1970, and when it was that; none while the
    /// clock of this machine does.
    time: Mutex<Option<(Instant, u64)>>,
}

/// Recent answers about workers and rights, with their times.
#[derive(Default, Debug)]
pub(crate) struct Recent {
    pub(crate) workers: Option<(Instant, Vec<v1::Worker>)>,
    pub(crate) granted: HashMap<v1::CheckRightRequest, Instant>,
}

impl Shared {
    fn new(router: Router, hedging: Arc<Hedging>) -> Arc<Self> {
        let (pipes, spreads, recent, time) = Default::default();
        let (router, client_id, next_seq) = (Arc::new(router), rand::random(), AtomicU64::new(1));
        Arc::new(Self { router, pipes, spreads, hedging, recent, client_id, next_seq, time })
    }

    /// Prepares a call in a frame to `address`, as [`Pipes::call`] does.
    pub(crate) fn call(&self, address: &str, call: Call) -> Result<Pending, Error> {
        self.pipes.call(&self.router.channels, address, call, || self.router.may_meet_previous_release())
    }

    /// The time of the cluster as far as it is known, in milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        let time = *self.time.lock().unwrap_or_else(PoisonError::into_inner);
        let now = time.map_or_else(
            || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
            |(at, ms)| Duration::from_millis(ms) + at.elapsed(),
        );
        whole_ms(now)
    }

    /// A token for one write of this client.
    pub(crate) fn new_token(&self) -> Token {
        let issued_ms = self.now_ms();
        Token { issued_ms, client: self.client_id, seq: self.next_seq.fetch_add(1, Ordering::Relaxed) }
    }

    /// Whether a new token was refused because the cluster goes by another time than this machine,
    /// and the answer says by which: tokens are issued by that from now on.
    pub(crate) fn learns_time(&self, error: &Error) -> bool {
        let Some(now_ms) = error.fact("now_ms").and_then(|ms| ms.parse().ok()) else { return false };
        *self.time.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), now_ms));
        true
    }
}

/// Certificates that cannot be used are a mistake of the caller.
fn unusable(error: &ebla_tls::Error) -> Error {
    let source = std::error::Error::source(error).map(|source| format!(" ({source})"));
    Error::new(Reason::BadRequest, format!("{error}{}", source.unwrap_or_default()))
}

impl Client {
    /// Begins to describe a client.
    #[must_use]
    pub fn builder() -> Builder {
        let (endpoints, tls, remember, zone, network) = Default::default();
        let credential = Ok(Credential::default());
        Builder { endpoints, timeout: TIMEOUT_DEFAULT, tls, credential, remember, zone, network }
    }

    /// The same client with another deadline per request.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Whether the timeout of a read begins again after this error.
    pub(crate) fn outwaits(&self, error: &Error) -> bool {
        self.outwaited == Some(Outwaited::Commits) && error.fact("waits_for") == Some("transaction")
    }

    pub(crate) fn router(&self) -> &Arc<Router> {
        &self.shared.router
    }

    pub(crate) fn routes(&self) -> &RouteCache {
        &self.router().routes
    }

    pub(crate) fn channels(&self) -> &Channels {
        &self.router().channels
    }

    /// Waits for the answer of one server, at most for the client's deadline.
    pub(crate) async fn within<T>(
        &self,
        answer: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Error> {
        in_time("the server", Deadline::after(self.timeout), answer).await
    }

    /// The tablet that holds `key`, as far as is known.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, or `UNAVAILABLE` when no server can tell.
    pub async fn route(&self, table: &str, key: &Bytes) -> Result<TabletRoute, Error> {
        self.router().find_route(table, Lookup::At(key), Deadline::after(self.timeout)).await
    }

    /// What the rows of a table mean.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, or `UNAVAILABLE` when no server can tell.
    pub async fn shape(&self, table: &str) -> Result<Shape, Error> {
        // Each append asks.
        if let Some(spec) = self.routes().spec(table) {
            return Ok(shape(&spec));
        }
        self.route(table, &Bytes::new()).await?;
        Ok(self.known_shape(table))
    }

    /// The same of a table whose routes are known.
    pub(crate) fn known_shape(&self, table: &str) -> Shape {
        self.routes().spec(table).map(|spec| shape(&spec)).unwrap_or_default()
    }

    /// Checks that a write of `table` may ask for `level`, as far as the client knows. Useful before many
    /// writes.
    ///
    /// # Errors
    /// `BAD_REQUEST` for `copies=n` with n outside of what the table has; as [`Self::route`].
    pub async fn check_ack(&self, table: &str, level: AckLevel) -> Result<(), Error> {
        let AckLevel::Copies(copies) = level else { return Ok(()) };
        self.route(table, &Bytes::new()).await?;
        let Some(spec) = self.routes().spec(table) else { return Ok(()) };
        let least = if shape(&spec).is_crdt() { 2 } else { spec.min_in_sync };
        if (least..=spec.replicas).contains(&u32::from(copies)) {
            return Ok(());
        }
        let hint = format!(
            "ack copies={copies} is not possible in table {table:?}: give {least} to {} copies",
            spec.replicas
        );
        Err(Error::new(Reason::BadRequest, hint))
    }
}

impl Internal<&Client> {
    /// The same client, whose reads wait for prepared transactions beyond its timeout. Its caller must bound them.
    #[must_use]
    pub fn outwaiting_commits(self) -> Client {
        Client { outwaited: Some(Outwaited::Commits), ..self.0.clone() }
    }

    /// A client for one caller of a gateway, with that caller's token. All such clients of this one share their
    /// connections and its certificate. An idle one holds no file descriptor, unless it has used rooms without a JWT.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a token that cannot be one.
    pub fn for_caller(self, token: Option<&str>) -> Result<Client, Error> {
        let credential = token.map(Credential::new).transpose().map_err(Error::from_api)?.unwrap_or_default();
        let router = self.router().for_caller(credential, token.and_then(claimed_expiry_ms).is_some());
        Ok(Client { shared: Shared::new(router, Arc::clone(&self.shared.hedging)), ..*self.0 })
    }

    /// The tablet that holds the keys just below `key`, as far as is known. With an empty key it is the last one.
    ///
    /// # Errors
    /// As [`Client::route`].
    pub async fn route_below(self, table: &str, key: &Bytes) -> Result<TabletRoute, Error> {
        self.router().find_route(table, Lookup::Below(key), Deadline::after(self.timeout)).await
    }
}
