//! The port, and the start of a connection: TLS, the password, and requests to cancel.

use crate::connection::{report_settings, serve};
use crate::limits::{BUDGET_BYTES, DRAIN_TIMEOUT, PASSWORD_BYTES_MAX, STARTUP_BYTES_MAX, STARTUP_TIMEOUT};
use crate::options::configure;
use crate::wire::{Body, Wire, lost, malformed, put_text, refusal};
use bytes::BufMut as _;
use ebla_client::{Error, Reason};
use ebla_gateway::{Accounts, Budget, ConnectionLimit, Incoming, Port, StopSignal, TokenEnd};
use ebla_sql::{Engine, Session};
use ebla_tls::Transport;
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// What stands in place of the protocol's version.
const CANCEL: u32 = 80_877_102;
const TLS: u32 = 80_877_103;
const VERSION: u32 = 3 << 16;

/// The end of a token can interrupt a commit, so its code is `transaction_resolution_unknown`.
fn interrupted(why: &Error) -> Error {
    refusal("08007", format!("the connection ends, and a statement in flight may have committed: {why}"))
}

/// Ends when a stopping port has waited long enough for a transaction.
async fn overdue(mut stop: StopSignal) -> Error {
    stop.requested().await;
    tokio::time::sleep(DRAIN_TIMEOUT).await;
    refusal("57P01", "the worker has stopped, and a commit in flight may have succeeded: connect again")
}

/// The Postgres port of a worker.
pub struct Server {
    engine: Arc<Engine>,
    accounts: Arc<Accounts>,
    /// None without certificates.
    tls: Option<Transport>,
    /// Whether other machines may send tokens without TLS.
    takes_plaintext_tokens: bool,
    /// The names and values of the settings with which each session starts.
    defaults: Vec<(String, String)>,
    budget: Budget,
    /// What cancels the statements of each connection, by its secret key.
    cancellers: Mutex<HashMap<[u8; 8], Arc<Notify>>>,
}

impl Server {
    /// With `tls`, or if the cluster requires tokens, only programs of this machine may connect in plain text.
    #[must_use]
    pub fn new(engine: Arc<Engine>, accounts: Arc<Accounts>, tls: Option<Transport>) -> Self {
        let budget = Budget::new(BUDGET_BYTES);
        Self {
            engine,
            accounts,
            tls,
            takes_plaintext_tokens: false,
            defaults: Vec::new(),
            budget,
            cancellers: Mutex::default(),
        }
    }

    /// Starts each session with these settings, which must pass [`ebla_sql::check_default_settings`].
    #[must_use]
    pub fn with_defaults(self, defaults: Vec<(String, String)>) -> Self {
        Self { defaults, ..self }
    }

    /// Lets other machines send tokens in plain text, if the port has no certificates.
    #[must_use]
    pub fn with_plaintext_tokens(self) -> Self {
        Self { takes_plaintext_tokens: true, ..self }
    }

    /// Serves until the port is stopped. Open transactions then have [`DRAIN_TIMEOUT`] to end.
    #[must_use]
    pub fn start(self, listener: TcpListener, limit: ConnectionLimit) -> Port {
        let server = Arc::new(self);
        Port::start(listener, "postgres", limit, move |incoming| Arc::clone(&server).attend(incoming))
    }

    async fn attend(self: Arc<Self>, incoming: Incoming) -> Result<(), Error> {
        let (is_local, stop) = (incoming.address.ip().to_canonical().is_loopback(), incoming.stop_signal());
        let address = incoming.address;
        let (deadline, late) = (Instant::now() + STARTUP_TIMEOUT, |_| lost(io::ErrorKind::TimedOut.into()));
        let mut wire = timeout_at(deadline, self.negotiate(incoming)).await.map_err(late)?.map_err(lost)?;
        let ended = match timeout_at(deadline, self.log_in(&mut wire, is_local)).await.map_err(late)? {
            Ok(Some((session, token_end))) => {
                session.note_address(address);
                let key = (i64::from(session.id()) << 32 | i64::from(rand::random::<u32>())).to_be_bytes();
                self.cancellers().insert(key, session.canceller());
                wire.send(b'K', |out| out.extend(key));
                let ended = tokio::select! {
                    biased;
                    why = token_end => Err(interrupted(&why)),
                    why = session.termination() => Err(refusal("57P01", why)),
                    ended = serve(&mut wire, session, stop.clone()) => ended,
                    why = overdue(stop) => Err(why),
                };
                self.cancellers().remove(&key);
                ended
            }
            other => other.map(drop),
        };
        if wire.is_torn {
            return ended;
        }
        if let Err(error) = &ended {
            wire.report("FATAL", error);
        }
        wire.flush().await?;
        ended.and(wire.socket.shutdown().await.map_err(lost))
    }

    fn cancellers(&self) -> MutexGuard<'_, HashMap<[u8; 8], Arc<Notify>>> {
        self.cancellers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Answers requests for encryption, the only messages of eight bytes. It reads nothing beyond them, so no plain
    /// text can pass for encrypted text.
    async fn negotiate(&self, mut incoming: Incoming) -> io::Result<Wire> {
        let mut length = [0; 4];
        loop {
            while (1..4).contains(&incoming.stream.peek(&mut length).await?) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            if u32::from_be_bytes(length) != 8 {
                break;
            }
            let agrees = incoming.stream.read_u64().await? as u32 == TLS && self.tls.is_some();
            incoming.stream.write_all(if agrees { b"S" } else { b"N" }).await?;
            if agrees {
                break;
            }
        }
        let socket =
            incoming.handshake_for(&self.tls.clone().unwrap_or_default(), Some(b"postgresql")).await?;
        Ok(Wire::new(socket, self.budget.clone()))
    }

    /// None after a request to cancel.
    async fn log_in(&self, wire: &mut Wire, is_local: bool) -> Result<Option<(Session, TokenEnd)>, Error> {
        let message = wire.receive_untagged(STARTUP_BYTES_MAX).await?;
        let (mut body, mut settings) = (Body(&message), Vec::new());
        let version = body.u32()?;
        if version == CANCEL {
            self.cancellers().get(body.0).inspect(|canceller| canceller.notify_waiters());
            return Ok(None);
        }
        if version >> 16 != VERSION >> 16 {
            return Err(malformed());
        }
        while body.0.len() > 1 {
            settings.push((body.text()?, body.text()?));
        }
        let extensions: Vec<_> = settings.extract_if(.., |(name, _)| name.starts_with("_pq_.")).collect();
        if version > VERSION || !extensions.is_empty() {
            wire.send(b'v', |out| {
                [VERSION, extensions.len() as u32].into_iter().for_each(|number| out.put_u32(number));
                extensions.iter().for_each(|(name, _)| put_text(out, name));
            });
        }
        let (mut session, token_end) = self.authenticate(wire, is_local).await?;
        configure(&mut session, &self.defaults, &settings)?;
        wire.send(b'R', |out| out.put_u32(0));
        session.open_database().await?;
        report_settings(wire, &mut session);
        Ok(Some((session, token_end)))
    }

    /// Asks for a password only if the cluster refuses callers without a token.
    async fn authenticate(&self, wire: &mut Wire, is_local: bool) -> Result<(Session, TokenEnd), Error> {
        let anonymous = self.session(None).await;
        let needs_token = anonymous.as_ref().is_err_and(|error| error.reason() == Reason::Unauthenticated);
        let needs_tls = self.tls.is_some() || needs_token && !self.takes_plaintext_tokens;
        if needs_tls && wire.socket.is_plain() && !is_local {
            return Err(refusal(
                "28000",
                "other machines need TLS: give the worker certificates, and connect with sslmode=verify-full. \
                 In a trusted network, a worker without certificates may take --postgres-plaintext instead",
            ));
        }
        if !needs_token {
            return anonymous;
        }
        wire.send(b'R', |out| out.put_u32(3));
        let (b'p', password) = wire.receive(PASSWORD_BYTES_MAX).await? else { return Err(malformed()) };
        self.session(Some(Body(&password).text()?.to_owned()))
            .await
            .map_err(|error| error.context("the password must be an access token"))
    }

    async fn session(&self, token: Option<String>) -> Result<(Session, TokenEnd), Error> {
        let account = self.accounts.of(token.clone());
        let client = account.get().await?;
        client.authenticate().await?;
        let session = Session::new(Arc::clone(&self.engine), client);
        session.register(&token.unwrap_or_default());
        Ok((session, account.token_end().await?))
    }
}
