//! Runs a session over a socket, and reconnects.

use crate::changes::Commit;
use crate::limits::{
    BACKOFF_MAX, BACKOFF_MIN, POLL_INTERVAL, RENEWAL_INTERVAL, RENEWAL_WAIT, RENEWALS_MAX, SILENCE_MAX,
    TIMEOUT_MARGIN,
};
use crate::protocol::{Renewal, Request, Response};
use crate::session::{End, Session};
use crate::socket::{Address, Socket};
use crate::store::Head;
use crate::{Error, Replica, Report, Result, SyncOptions};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::broadcast;
use tokio::time::{Instant, sleep, timeout};

impl Replica {
    /// Fetches every change that the table acknowledged before the call, and settles the writes made before it.
    /// It continues through failovers, and is safe to cancel.
    ///
    /// # Errors
    /// `UNAVAILABLE` without a server, and what the server refuses. Conflicts are no error.
    pub async fn sync(&self, options: &SyncOptions) -> Result<Report> {
        let mut link = Link::new(self, options, options.timeout.saturating_add(TIMEOUT_MARGIN)).await?;
        if let Err(error) = link.catch_up().await {
            link.record(&error).await;
            return Err(error);
        }
        link.with(Session::take_report).await
    }

    /// Stays connected, and reconnects with backoff. Calls `notify` after each update, and with each error that it
    /// retries. Drop the future to stop.
    ///
    /// # Errors
    /// An error whose [`Error::state`] is `Denied` or `Failed`. A missing table is retried, because a restore may follow.
    pub async fn follow(
        &self,
        options: &SyncOptions,
        mut notify: impl FnMut(Result<Report, Error>),
    ) -> Result<Infallible> {
        let mut link = Link::new(self, options, SILENCE_MAX).await?;
        loop {
            let Err(end) = link.follow(&mut notify).await;
            match end {
                End::Failed(error) if !link.has_expired(&error) => {
                    link.record(&error).await;
                    if !error.is_retried() {
                        return Err(error);
                    }
                    notify(Err(error));
                    link.back_off().await;
                }
                End::Failed(error) => {
                    link.await_renewal(&error).await;
                    link.yield_to_others().await;
                }
                End::Outdated => link.yield_to_others().await,
            }
        }
    }
}

/// A session, and what its connections share.
struct Link<'a> {
    session: Arc<Mutex<Session>>,
    commits: broadcast::Receiver<Commit>,
    options: &'a SyncOptions,
    /// The next server first.
    addresses: VecDeque<Address>,
    silence: Duration,
    /// When the current connection was welcomed.
    welcomed: Option<Instant>,
    /// How many more connections may fail for their token.
    renewals: u8,
    /// The token of the last `hello`, and one that the next `hello` takes.
    used_token: Option<String>,
    renewed_token: Option<String>,
    backoff: Duration,
}

/// What one turn of a connection has received.
#[derive(PartialEq, Eq)]
enum Turn {
    Nothing,
    Ping,
    Part,
    Update,
}

impl<'a> Link<'a> {
    async fn new(replica: &Replica, options: &'a SyncOptions, silence: Duration) -> Result<Self> {
        let replica = replica.clone();
        let store = blocking(move || replica.another_store()).await?;
        let urls = if options.urls.is_empty() { store.settings.urls() } else { &options.urls };
        let addresses =
            urls.iter().map(|url| Address::new(url, store.settings.table())).collect::<Result<_>>()?;
        let commits = store.commits.subscribe();
        let session = Arc::new(Mutex::new(Session::new(store)));
        Ok(Self {
            session,
            commits,
            options,
            addresses,
            silence,
            welcomed: None,
            renewals: 0,
            used_token: None,
            renewed_token: None,
            backoff: BACKOFF_MIN,
        })
    }

    async fn catch_up(&mut self) -> Result<()> {
        let Head { position, resume, .. } = self.with(|session| session.store.head()).await?;
        let (mut reached, mut failing_since) = ((position.settled, resume), None);
        // Without a network, this fails at once. Later connections wait for a server that restarts.
        let mut socket = Ok(self.connect().await?);
        loop {
            let Err(end) = async { self.run_until(socket?, position.last).await }.await else {
                return Ok(());
            };
            // Each connection brings an update, so only settled writes and saved messages count as progress.
            let head = self.with(|session| session.store.head()).await?;
            let now = (head.position.settled, head.resume);
            if std::mem::replace(&mut reached, now) != reached {
                (failing_since, self.backoff) = (None, BACKOFF_MIN);
            }
            match end {
                End::Outdated => self.yield_to_others().await,
                End::Failed(error) => {
                    let is_patient =
                        failing_since.get_or_insert_with(Instant::now).elapsed() < self.options.timeout;
                    if !(is_patient && (error.is_transient() || self.has_expired(&error))) {
                        return Err(error);
                    }
                    self.await_renewal(&error).await;
                    self.back_off().await;
                }
            }
            socket = self.connect().await;
        }
    }

    /// Runs a connection until the rows are current and the writes up to `number` are settled.
    async fn run_until(&mut self, mut socket: Socket, number: u64) -> Result<(), End> {
        let mut progress = Instant::now();
        while !self.with(move |session| session.has_reached(number)).await? {
            match self.turn(&mut socket).await? {
                Turn::Part | Turn::Update => progress = Instant::now(),
                Turn::Ping if progress.elapsed() > self.options.timeout => {
                    let hint = "the table does not respond; pending writes stay: sync again later";
                    return Err(Error::new("TIMED_OUT", hint).into());
                }
                Turn::Ping | Turn::Nothing => {}
            }
        }
        Ok(())
    }

    async fn follow(&mut self, notify: &mut impl FnMut(Result<Report>)) -> Result<Infallible, End> {
        let mut socket = self.connect().await?;
        loop {
            if self.turn(&mut socket).await? == Turn::Update {
                notify(Ok(self.with(Session::take_report).await?));
            }
        }
    }

    /// Says `hello` to the first server that answers.
    async fn connect(&mut self) -> Result<Socket> {
        (self.welcomed, self.renewals) = (None, self.renewals.saturating_sub(1));
        let token = match self.renewed_token.take() {
            None => self.token().await?,
            renewed => renewed,
        };
        self.used_token.clone_from(&token);
        let mut opened = Err(Error::corrupt("it has no URL"));
        for _ in 0..self.addresses.len() {
            let address = &self.addresses[0];
            let opening = Socket::open(address, self.options.ca_file.as_deref(), self.silence);
            opened = timeout(self.options.timeout / self.addresses.len() as u32, opening)
                .await
                .unwrap_or_else(|_| Err(address.unreachable("timed out")));
            self.addresses.rotate_left(1);
            if opened.is_ok() {
                break;
            }
        }
        let mut socket = opened?;
        socket.send([self.with(|session| session.hello(token)).await?]).await?;
        Ok(socket)
    }

    async fn token(&self) -> Result<Option<String>> {
        let Some(source) = &self.options.token else { return Ok(None) };
        Ok(Some(source().await?.trim().to_owned()))
    }

    /// Waits for a message or a local write, and sends what follows from it.
    async fn turn(&mut self, socket: &mut Socket) -> Result<Turn, End> {
        let response = tokio::select! {
            response = socket.receive() => Some(response?),
            _ = timeout(POLL_INTERVAL, self.commits.recv()) => None,
        };
        let turn = match &response {
            Some(Response::Welcome { .. }) => {
                (self.welcomed, self.renewals) = (Some(Instant::now()), RENEWALS_MAX);
                Turn::Part
            }
            Some(Response::Renew) => {
                socket.send([Request::Token(Renewal { token: self.token().await? })]).await?;
                Turn::Part
            }
            Some(Response::Update(update)) if !update.more => Turn::Update,
            Some(
                Response::Update(_) | Response::Digests(_) | Response::Ack { .. } | Response::Transfer { .. },
            ) => Turn::Part,
            Some(Response::Ping) => Turn::Ping,
            Some(Response::Error(_)) | None => Turn::Nothing,
        };
        // The pushes below cover every commit so far.
        self.commits = self.commits.resubscribe();
        let requests = self.with(|session| -> Result<_, End> {
            let answer = response.map(|response| session.receive(response)).transpose()?.flatten();
            Ok(answer.into_iter().chain(session.pushes()?))
        });
        socket.send(requests.await?).await?;
        Ok(turn)
    }

    /// Whether a token was valid a moment ago. The program may have a newer one.
    fn has_expired(&self, error: &Error) -> bool {
        self.renewals > 0 && error.reason() == "UNAUTHENTICATED"
    }

    /// After an expiry, waits until the program has another token.
    async fn await_renewal(&mut self, error: &Error) {
        if !(self.options.renews && error.is_expiry()) {
            return;
        }
        let deadline = Instant::now() + RENEWAL_WAIT;
        while Instant::now() < deadline {
            // A file that is being rewritten may be missing or empty.
            match self.token().await {
                Ok(Some(token)) if !token.is_empty() && self.used_token.as_ref() != Some(&token) => {
                    self.renewed_token = Some(token);
                    return;
                }
                Ok(_) | Err(_) => sleep(RENEWAL_INTERVAL).await,
            }
        }
        self.renewals = 0;
    }

    async fn record(&self, error: &Error) {
        let error = error.clone();
        // The device may be full. The caller still gets the error.
        let _ = self.with(|session| session.store.fail(error)).await;
    }

    /// Another process may sync the same directory. A random pause lets one of them finish.
    async fn yield_to_others(&self) {
        sleep(POLL_INTERVAL.mul_f64(rand::random())).await;
    }

    /// The jitter keeps the replicas of a restarted server from returning together.
    async fn back_off(&mut self) {
        if self.welcomed.is_some_and(|since| since.elapsed() > BACKOFF_MAX) {
            self.backoff = BACKOFF_MIN;
        }
        sleep(self.backoff.mul_f64(rand::random_range(0.5..1.0))).await;
        self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
    }

    async fn with<T: Send + 'static>(&self, work: impl FnOnce(&mut Session) -> T + Send + 'static) -> T {
        let session = Arc::clone(&self.session);
        blocking(move || work(&mut session.lock().unwrap_or_else(PoisonError::into_inner))).await
    }
}

/// Runs work that waits for the disk.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime stops, and drops this task too.
        Err(_) => std::future::pending().await,
    }
}
