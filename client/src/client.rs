//! The client itself: what it shares, how it connects, and calls to the leader of a key.

use crate::calls::get::Consistency;
use crate::calls::outcome::{Committed, Outcome, Ticket};
use crate::calls::row::Cell;
use crate::connections::backoff::{Backoff, Deadline, Outwaited};
use crate::connections::channel::{Channels, Lane};
use crate::connections::endpoints::Endpoints;
use crate::connections::pipe::joined;
use crate::connections::pipe::{Call, Pipes, expect_get};
use crate::connections::remembered;
use crate::error::Error;
use crate::limits::{COPY_SILENCE_MAX, MESSAGE_BYTES_MAX, TABLES_CACHED_MAX, TIMEOUT_DEFAULT};
use crate::ranges::spreads::SpreadCache;
use crate::retries::silence::{Sent, Unanswered};
use crate::routes::cache::{RouteCache, TabletRoute};
use crate::routes::distances::Distances;
use crate::routes::hedge::Hedging;
use crate::routes::survey::unreachable;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::ClusterVersion;
use ebla_kernel::op::{AckLevel, Token, check_key};
use ebla_kernel::shape::Shape;
use ebla_proto::access::{Credential, Line, claimed_expiry_ms};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::shape::shape;
use ebla_proto::v1;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_tls::{Network, TlsSettings, Transport};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

/// Where and how to connect.
#[derive(Clone, Debug)]
pub struct Builder {
    pub(crate) endpoints: Endpoints,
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

    /// Connects through the network of an embedded database. Programs get such a builder from `ebla-embedded`.
    #[doc(hidden)]
    #[must_use]
    pub fn within(mut self, network: Network) -> Self {
        self.network = Some(network);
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
        let mut shared =
            Shared::new(self.endpoints.clone(), Channels::new(transport.clone()), self.zone.clone());
        let mut failed = Vec::new();
        if let Err(error) = shared.reach_one(&self.endpoints.all(), &mut failed, self.timeout).await {
            let mut known = self.remember.as_deref().map(remembered::read).unwrap_or_default();
            known.retain(|address| !self.endpoints.given.contains(address));
            if known.is_empty() || error.reason() == Reason::BadRequest {
                return Err(error);
            }
            self.endpoints.given.extend_from_slice(&known);
            shared = Shared::new(self.endpoints, Channels::new(transport), self.zone);
            shared.reach_one(&known, &mut failed, self.timeout).await?;
        }
        if let Some(path) = self.remember {
            tokio::spawn(remembered::keep(path, shared.routes.watch_addresses()));
        }
        Ok(Client { shared: Arc::new(shared), timeout: self.timeout, outwaited: None })
    }

    /// A client that reaches no cluster, for code that only plans.
    #[doc(hidden)]
    #[must_use]
    pub fn unconnected(self) -> Client {
        let shared = Shared::new(Endpoints::default(), Channels::new(Transport::default()), None);
        Client { shared: Arc::new(shared), timeout: self.timeout, outwaited: None }
    }
}

/// A connection to a cluster. Clones are cheap and share everything.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) timeout: Duration,
    pub(crate) outwaited: Option<Outwaited>,
}

/// What the clones of a client share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) endpoints: Endpoints,
    pub(crate) channels: Channels,
    pub(crate) pipes: Pipes,
    pub(crate) routes: RouteCache,
    pub(crate) spreads: SpreadCache,
    pub(crate) distances: Distances,
    pub(crate) hedging: Arc<Hedging>,
    pub(crate) recent: Mutex<crate::calls::workers::Recent>,
    /// The zone of this machine.
    pub(crate) zone: Option<String>,
    /// The last source of routes that answered.
    pub(crate) last_source: Mutex<Option<String>>,
    /// When each table's routes were last asked for; its lock lets one ask for many.
    refreshes: Mutex<HashMap<String, Arc<tokio::sync::Mutex<Option<Instant>>>>>,
    pub(crate) watched: Mutex<HashSet<String>>,
    client_id: u128,
    next_seq: AtomicU64,
    /// The time of the cluster, milliseconds since 1970, and when it was that; none while the
    /// clock of this machine does.
    time: Mutex<Option<(Instant, u64)>>,
    /// Dropped with the client. Then its background tasks end.
    alive: OnceLock<watch::Sender<()>>,
}

impl Shared {
    fn new(endpoints: Endpoints, channels: Channels, zone: Option<String>) -> Self {
        Self {
            endpoints,
            channels,
            pipes: Pipes::default(),
            routes: RouteCache::default(),
            spreads: SpreadCache::default(),
            distances: Distances::default(),
            hedging: Arc::default(),
            recent: Mutex::default(),
            zone,
            last_source: Mutex::default(),
            refreshes: Mutex::default(),
            watched: Mutex::default(),
            client_id: rand::random(),
            next_seq: AtomicU64::new(1),
            time: Mutex::default(),
            alive: OnceLock::new(),
        }
    }

    /// Tries these addresses at once until one answers. `failed` collects the others, with the reason.
    fn reach_one<'a>(
        &'a self,
        addresses: &'a [String],
        failed: &'a mut Vec<String>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let attempts = addresses
                .iter()
                .map(|address| async move { (address, self.channels.connect(address).await) });
            let mut attempts: FuturesUnordered<_> = attempts.collect();
            let first = async {
                while let Some((address, connected)) = attempts.next().await {
                    match connected {
                        Ok(line) => {
                            self.channels.keep(address, line);
                            return Ok(());
                        }
                        Err(error) if error.reason() == Reason::BadRequest => return Err(error),
                        Err(error) => failed.push(format!("{address} ({error})")),
                    }
                }
                Err(unreachable(failed))
            };
            match tokio::time::timeout(timeout, first).await {
                Ok(result) => result,
                Err(_) => Err(unreachable(addresses)),
            }
        })
    }

    /// The addresses that the client was given.
    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints.given
    }

    /// Whether a member may run release 0.5.0, which ignores the newer fields of requests.
    pub(crate) fn may_meet_previous_release(&self) -> bool {
        self.cluster().cluster_version() < ClusterVersion::SIXTH
    }

    /// Resolves when the client is dropped.
    pub(crate) fn stopped(&self) -> watch::Receiver<()> {
        self.alive.get_or_init(watch::Sender::default).subscribe()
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

    /// A name for one write of this client.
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

    /// Fetches the routes of `table` unless another caller asked for them after `since`. So callers that meet
    /// the same wrong route share one question.
    pub(crate) fn refresh<'a>(
        self: &'a Arc<Self>,
        table: &'a str,
        since: Instant,
        deadline: Deadline,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let slot = self.refresh_slot(table);
            let mut asked = slot.lock().await;
            if asked.is_some_and(|asked| asked > since) && self.routes.knows(table) {
                return Ok(());
            }
            let now = Instant::now();
            let sources = if self.routes.knows(table) { Self::sources_of_news } else { Self::sources };
            self.fetch_routes(table, sources, deadline).await?;
            *asked = Some(now);
            Ok(())
        })
    }

    pub(crate) fn refresh_slot(&self, table: &str) -> Arc<tokio::sync::Mutex<Option<Instant>>> {
        let mut refreshes = self.refreshes.lock().unwrap_or_else(PoisonError::into_inner);
        if refreshes.len() >= TABLES_CACHED_MAX && !refreshes.contains_key(table) {
            refreshes.clear();
        }
        refreshes.entry(table.to_owned()).or_default().clone()
    }
}

/// Certificates that cannot be used are a mistake of the caller.
fn unusable(error: &ebla_tls::Error) -> Error {
    let source = std::error::Error::source(error).map(|source| format!(" ({source})"));
    Error::new(Reason::BadRequest, format!("{error}{}", source.unwrap_or_default()))
}

pub(crate) fn distinct(addresses: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = HashSet::new();
    addresses.filter(|address| seen.insert(address.clone())).collect()
}

/// Which tablet of a table a call is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place<'a> {
    /// The one that holds this key.
    At(&'a Bytes),
    /// The one that holds the keys just below this key; with an empty key the last one.
    Below(&'a Bytes),
}

/// Which copy of a tablet may take a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Taker {
    Leader,
    /// The nearest copy in tables whose every copy takes reads and writes, and the leader in all others.
    AnyCopy,
}

impl Taker {
    /// How long a copy may be silent before another one is asked.
    fn silence(self) -> Option<Duration> {
        match self {
            Self::Leader => None,
            Self::AnyCopy => Some(COPY_SILENCE_MAX),
        }
    }
}

/// The tries of one request.
#[derive(Debug)]
pub(crate) struct Tries {
    pub(crate) deadline: Deadline,
    backoff: Backoff,
    /// Address that the last server named as the leader.
    hint: Option<String>,
    /// When the present try looked for its route.
    pub(crate) began: Instant,
    /// The first try follows at once, so it needs no look at the clock.
    is_starting: bool,
    count: u32,
    /// How long a copy may be silent before another one is asked, where every copy does what is wanted; none
    /// when only the leader will do.
    pub(crate) any_copy: Option<Duration>,
    /// The copy that was asked last.
    pub(crate) copy: Option<String>,
    /// Copies that did not do it.
    pub(crate) passed: Vec<String>,
    /// The only copy that will do: it may have done it before.
    pub(crate) bound: Option<String>,
    /// What a copy lacked that the caller wants to see.
    pub(crate) behind: Option<Error>,
}

impl Tries {
    pub(crate) fn new(deadline: Deadline, taker: Taker) -> Self {
        Self { began: Instant::now(), is_starting: false, ..Self::starting(deadline, taker.silence()) }
    }

    /// Tries whose deadline was set just now.
    pub(crate) fn starting(deadline: Deadline, any_copy: Option<Duration>) -> Self {
        Self {
            deadline,
            backoff: Backoff::new(),
            hint: None,
            began: deadline.start(),
            is_starting: true,
            count: 0,
            any_copy,
            copy: None,
            passed: Vec::new(),
            bound: None,
            behind: None,
        }
    }

    /// What may have been done at the copy that was asked last is only done again there.
    pub(crate) fn bind(&mut self) {
        self.bound = self.bound.take().or_else(|| self.copy.clone());
    }

    /// Learns from a failed try and waits for the next. False when the deadline has passed.
    pub(crate) async fn again(&mut self, shared: &Arc<Shared>, table: &str, error: &Error) -> bool {
        self.count += 1;
        if let Some(copy) = self.copy.take() {
            if matches!(error.reason(), Reason::Unavailable | Reason::Draining | Reason::TimedOut) {
                shared.distances.lose(&copy);
            }
            if error.reason() == Reason::CopyBehind {
                self.behind = Some(error.clone());
            }
            if self.bound.is_none() {
                self.passed.push(copy);
                return !self.deadline.has_passed();
            }
        }
        self.passed.clear();
        self.hint = error.fact("leader").filter(|hint| hint.contains(':')).map(str::to_owned);
        // No push corrects the routes of a user.
        if self.hint.is_some() && self.count == 1 && shared.channels.users().is_none() {
            return !self.deadline.has_passed();
        }
        if !self.backoff.pause(self.deadline, error).await {
            return false;
        }
        if error.is_about_the_route() {
            // A failed refresh leaves the old route in place; the next try tells.
            let refreshed = shared.refresh(table, self.began, self.deadline).await;
            if let Err(error) = refreshed {
                tracing::debug!(table, %error, "cannot refresh the routes");
            }
        }
        !self.deadline.has_passed()
    }
}

impl Client {
    /// Begins to describe a client.
    #[must_use]
    pub fn builder() -> Builder {
        Builder {
            endpoints: Endpoints::default(),
            timeout: TIMEOUT_DEFAULT,
            tls: None,
            credential: Ok(Credential::default()),
            remember: None,
            zone: None,
            network: None,
        }
    }

    /// The same client with another deadline per request.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// The same client, whose reads wait for prepared transactions beyond its timeout. Its caller must bound them.
    #[doc(hidden)]
    #[must_use]
    pub fn outwaiting_commits(self) -> Self {
        Self { outwaited: Some(Outwaited::Commits), ..self }
    }

    /// Whether the timeout of a read begins again after this error.
    pub(crate) fn outwaits(&self, error: &Error) -> bool {
        self.outwaited == Some(Outwaited::Commits) && error.fact("waits_for") == Some("transaction")
    }

    /// A client for one caller of a gateway, with that caller's token. All such clients of this one share their
    /// connections and its certificate. An idle one holds no file descriptor, unless it has used rooms without a JWT.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a token that cannot be one.
    #[doc(hidden)]
    pub fn for_caller(&self, token: Option<&str>) -> Result<Self, Error> {
        let credential = token.map(Credential::new).transpose().map_err(Error::from_api)?.unwrap_or_default();
        let Shared { endpoints, channels, zone, hedging, .. } = &*self.shared;
        let is_user = token.and_then(claimed_expiry_ms).is_some();
        let shared = Shared::new(endpoints.clone(), channels.pooled_as(credential, is_user), zone.clone());
        Ok(Self { shared: Arc::new(Shared { hedging: Arc::clone(hedging), ..shared }), ..*self })
    }

    /// Waits for the answer of one server, at most for the client's deadline.
    pub(crate) async fn within<T>(
        &self,
        answer: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Error> {
        match tokio::time::timeout(self.timeout, answer).await {
            Ok(answer) => answer.map_err(Error::from),
            Err(_) => Err(Error::timed_out("the server", self.timeout, None)),
        }
    }

    /// The tablet that holds `key`, as far as is known.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, or `UNAVAILABLE` when no server can tell.
    pub async fn route(&self, table: &str, key: &Bytes) -> Result<TabletRoute, Error> {
        self.find_route(table, Place::At(key), Deadline::after(self.timeout)).await
    }

    /// What the rows of a table mean.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, or `UNAVAILABLE` when no server can tell.
    pub async fn shape(&self, table: &str) -> Result<Shape, Error> {
        // Each append asks.
        if let Some(spec) = self.shared.routes.spec(table) {
            return Ok(shape(&spec));
        }
        self.route(table, &Bytes::new()).await?;
        Ok(self.known_shape(table))
    }

    /// The same of a table whose routes are known.
    pub(crate) fn known_shape(&self, table: &str) -> Shape {
        self.shared.routes.spec(table).map(|spec| shape(&spec)).unwrap_or_default()
    }

    /// Checks that a write of `table` may ask for `level`, as far as the client knows. Useful before many
    /// writes.
    ///
    /// # Errors
    /// `BAD_REQUEST` for `copies=n` with n outside of what the table has; as [`Self::route`].
    pub async fn check_ack(&self, table: &str, level: AckLevel) -> Result<(), Error> {
        let AckLevel::Copies(copies) = level else { return Ok(()) };
        self.route(table, &Bytes::new()).await?;
        let Some(spec) = self.shared.routes.spec(table) else { return Ok(()) };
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

    /// The newest version of a row; none when there is no such row.
    ///
    /// # Errors
    /// `BAD_REQUEST`, `TABLE_NOT_FOUND`, `UNAVAILABLE`, `TIMED_OUT` and what a server reports.
    pub async fn get(&self, table: &str, key: impl Into<Bytes>) -> Result<Option<Cell>, Error> {
        self.get_version(table, key.into(), None).await
    }

    /// The version of a row at a timestamp.
    ///
    /// # Errors
    /// As [`Self::get`], and `TIMESTAMP_OUT_OF_RANGE` when it is no longer kept.
    pub async fn get_at(&self, table: &str, key: impl Into<Bytes>, at: Hlc) -> Result<Option<Cell>, Error> {
        self.get_version(table, key.into(), Some(at)).await
    }

    async fn get_version(&self, table: &str, key: Bytes, at: Option<Hlc>) -> Result<Option<Cell>, Error> {
        check_key(&key)?;
        let how = v1::GetRequest { at_ts: at.map_or(0, |at| at.0), ..Consistency::Linearizable.to_wire() };
        match at {
            None => self.get_cell((table, &key), Taker::AnyCopy, &how).await,
            // What a copy has taken locally has no place in the order of all writes yet.
            Some(_) => Cell::from_wire(Box::pin(self.get_past(table, &key, &how)).await?),
        }
    }

    /// Asks for a row in a frame, again and again until it succeeds, is refused for good, or the deadline passes.
    /// `how` has all fields but table and key.
    pub(crate) async fn get_cell(
        &self,
        row: (&str, &Bytes),
        taker: Taker,
        how: &v1::GetRequest,
    ) -> Result<Option<Cell>, Error> {
        Cell::from_wire(self.get_response(row, taker, how).await?)
    }

    /// The same, with the whole answer.
    pub(crate) fn get_response(
        &self,
        row: (&str, &Bytes),
        taker: Taker,
        how: &v1::GetRequest,
    ) -> impl Future<Output = Result<v1::GetResponse, Error>> {
        let ask = move |sent: Sent, deadline| async move {
            self.on_pipe(row, &sent, deadline, Call::get((row.0, row.1), how)).await.map(expect_get)
        };
        self.until_answered(row, taker, ask)
    }

    /// How a write ended whose outcome was unknown. The answer is final unless it is
    /// [`Outcome::Unknown`]: a write that was not found can never run afterwards.
    ///
    /// # Errors
    /// As [`Self::get`], and `TOKEN_TOO_OLD` when the servers no longer remember.
    pub async fn outcome(&self, ticket: &Ticket) -> Result<Outcome, Error> {
        let request = v1::GetOutcomeRequest {
            token: Some(convert::token_to_wire(ticket.token)),
            table: ticket.table.clone(),
            key: ticket.key.clone(),
        };
        let call = |address: String| {
            let request = request.clone();
            async move { Ok(self.kv(&address, Lane::Calls)?.get_outcome(request).await?.into_inner()) }
        };
        let response = self.at_server(&ticket.table, &ticket.key, Taker::AnyCopy, call).await?;
        Ok(match response.outcome() {
            v1::WriteOutcome::Committed => Outcome::Committed(Committed {
                epoch: response.epoch,
                seq: response.seq,
                counters: response.results.iter().map(|result| result.counter).collect(),
                place: joined::first_of_ticket(&ticket.key),
                ..Committed::at(Hlc(response.ts))
            }),
            v1::WriteOutcome::Reverted => Outcome::Reverted,
            v1::WriteOutcome::Unknown | v1::WriteOutcome::Unspecified => Outcome::Unknown(ticket.clone()),
        })
    }

    pub(crate) fn kv(&self, address: &str, lane: Lane) -> Result<KvServiceClient<Line>, Error> {
        let client = KvServiceClient::new(self.shared.channels.get(address, lane)?);
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Makes a call that may be run twice at the leader of `key`, again and again until it
    /// succeeds, is refused for good, or the deadline passes.
    pub(crate) async fn at_leader<T, F, C>(&self, table: &str, key: &Bytes, call: C) -> Result<T, Error>
    where
        C: Fn(String) -> F,
        F: Future<Output = Result<T, Error>>,
    {
        self.at_server(table, key, Taker::Leader, call).await
    }

    /// The same as [`Self::at_leader`], at any server that may take the call.
    async fn at_server<T, F, C>(&self, table: &str, key: &Bytes, taker: Taker, call: C) -> Result<T, Error>
    where
        C: Fn(String) -> F,
        F: Future<Output = Result<T, Error>>,
    {
        let (row, call) = ((table, key), &call);
        let ask = |sent: Sent, deadline| async move {
            let call = pin!(call(sent.address.clone()));
            self.while_leading(row, &sent, deadline, call).await
        };
        self.until_answered(row, taker, ask).await
    }

    /// Lets `ask` try one server after the other, until one answers or refuses for good, or the deadline passes.
    pub(crate) async fn until_answered<T, F>(
        &self,
        (table, key): (&str, &Bytes),
        taker: Taker,
        ask: impl Fn(Sent, Deadline) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Result<T, Error>, Unanswered>>,
    {
        let mut tries = Tries::starting(Deadline::after(self.timeout), taker.silence());
        loop {
            let answer = match self.leader_in_time(table, key, &mut tries).await {
                Some(Ok(sent)) => ask(sent, tries.deadline).await,
                Some(Err(error)) => Ok(Err(error)),
                None => Err(Unanswered::TimedOut),
            };
            let failure = match answer {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => Ok(error),
                Err(unanswered) => Err(unanswered),
            };
            Box::pin(self.before_next_try(table, &mut tries, failure)).await?;
        }
    }

    /// Learns from the refusal of a try, or from its silence, and waits for the next one.
    ///
    /// # Errors
    /// For the caller, if no further try follows.
    pub(crate) async fn before_next_try(
        &self,
        table: &str,
        tries: &mut Tries,
        failure: Result<Error, Unanswered>,
    ) -> Result<(), Error> {
        let error = match failure {
            Ok(error) if tries.deadline.waits_for_copies(&error) => error,
            Ok(error) if !error.is_worth_a_retry() => return Err(error),
            Ok(error) | Err(Unanswered::Moved(error)) => error,
            Err(Unanswered::TimedOut) => {
                return Err(Error::timed_out("the request", self.timeout, tries.behind.as_ref()));
            }
        };
        if self.outwaits(&error) {
            tries.deadline = Deadline::after(self.timeout);
        } else if let (Some(Outwaited::RateLimits), Some(wait)) = (self.outwaited, error.throttled_for()) {
            tries.deadline = tries.deadline.throttled(wait + self.timeout);
        }
        if tries.again(&self.shared, table, &error).await {
            return Ok(());
        }
        Err(Error::timed_out("the request", self.timeout, Some(&error)))
    }

    /// The server to try next; none when the deadline passes first. Most calls know it, and make no timer.
    pub(crate) async fn leader_in_time(
        &self,
        table: &str,
        key: &Bytes,
        tries: &mut Tries,
    ) -> Option<Result<Sent, Error>> {
        match self.known_leader(table, key, tries) {
            Some(sent) => Some(Ok(sent)),
            None => Box::pin(timeout_at(tries.deadline.at, self.leader(table, key, tries))).await.ok(),
        }
    }

    /// The server to try next.
    pub(crate) async fn leader(&self, table: &str, key: &Bytes, tries: &mut Tries) -> Result<Sent, Error> {
        if let Some(sent) = self.known_leader(table, key, tries) {
            return Ok(sent);
        }
        let route = self.find_route(table, Place::At(key), tries.deadline).await?;
        self.server_of(table, &route, tries).await
    }

    /// The server to try next, if the client knows it.
    fn known_leader(&self, table: &str, key: &Bytes, tries: &mut Tries) -> Option<Sent> {
        let at = if std::mem::take(&mut tries.is_starting) { tries.began } else { Instant::now() };
        tries.began = at;
        if let Some(address) = tries.bound.clone() {
            tries.copy = Some(address.clone());
            return Some(Sent { address, at, by_hint: false, silence: tries.any_copy, tablet_id: None });
        }
        if let Some(address) = tries.hint.take() {
            return Some(Sent { address, at, by_hint: true, silence: None, tablet_id: None });
        }
        let routes = &self.shared.routes;
        let known = match tries.any_copy {
            Some(_) => routes.only_leader(table, key).map(|(address, tablet_id)| (address, Some(tablet_id))),
            None => routes.leader(table, key).map(|address| (address, None)),
        };
        known.map(|(address, tablet_id)| Sent { address, at, by_hint: false, silence: None, tablet_id })
    }

    pub(crate) async fn find_route(
        &self,
        table: &str,
        place: Place<'_>,
        deadline: Deadline,
    ) -> Result<TabletRoute, Error> {
        let routes = &self.shared.routes;
        let find = || match place {
            Place::At(key) => routes.find(table, key),
            Place::Below(key) => routes.find_below(table, key),
        };
        if let Some(route) = find() {
            return Ok(route);
        }
        self.shared.refresh(table, Instant::now(), deadline).await?;
        find().ok_or_else(|| {
            let hint = format!("the client knows no tablet of table {table:?} for the key yet: try again");
            Error::new(Reason::StaleRoute, hint)
        })
    }
}

/// The leader, or the error that there is none.
pub(crate) fn leader_of(route: &TabletRoute) -> Result<String, Error> {
    route.leader.clone().ok_or_else(|| {
        let hint = format!("tablet {} has no leader now: see `ebla server list`", route.tablet_id);
        Error::new(Reason::Unavailable, hint)
    })
}
