//! One connection. Commands that have arrived together go to the leader as one call. A command of the port first waits for
//! those before it.
//!
//! | File | Commands |
//! |---|---|
//! | `connection.rs` | `AUTH`, `HELLO` and others of one connection; which function runs a command of the port |
//! | `transaction.rs` | `MULTI`, `EXEC` and `WATCH`; scripts in a table with slots |
//! | `pubsub.rs`, `clients.rs` | subscriptions; `CLIENT` |
//! | `info.rs`, `about.rs` | `INFO`; `CONFIG`, `COMMAND` and `CLUSTER` |

mod about;
mod clients;
mod connection;
mod info;
mod pubsub;
mod transaction;

use crate::hub::Rooms;
use crate::limits::{INQUIRY_PAUSE, INQUIRY_TIMEOUT, UNSENT_BYTES_MAX};
use crate::peer::Peer;
use crate::port::{Account, Gateway};
use crate::socket::Socket;
use crate::table::{RedisTable, refusal};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Error, Reason};
use ebla_gateway::StopSignal;
use ebla_redis::protocol::{Refusal, Reply, is};
use ebla_redis::{Call, Outcome, Pipeline, Request, Tickets};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use transaction::Transaction;

type Answer = Result<Reply, Refusal>;

/// What `CLIENT REPLY` has set.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replies {
    On,
    Off,
    /// Those of so many commands are left out.
    Skipped(u8),
}

static TICKETS: Tickets = Tickets::new(rand::random::<[u64; 2]>);

/// How long calls have had no known outcome.
#[derive(Default)]
struct Doubt {
    since: Option<Instant>,
}

impl Doubt {
    /// Gives the pipeline the outcome of its call. False if no further call may follow.
    fn report(&mut self, sent: Result<Outcome, Error>, pipeline: &mut Pipeline, out: &mut Vec<u8>) -> bool {
        let outcome = match sent {
            // The receipt may have expired while the inquiry waited.
            _ if self.since.is_some_and(|since| since.elapsed() > 2 * INQUIRY_TIMEOUT) => return false,
            Ok(outcome) => outcome,
            Err(error) if error.reason() == Reason::Unauthenticated => return false,
            Err(error) if error.is_definite() => Outcome::Refused(refusal(error)),
            Err(_) => Outcome::Unknown,
        };
        let is_taken = pipeline.take(outcome, out).is_ok();
        self.since = pipeline.is_delayed().then(|| self.since.unwrap_or_else(Instant::now));
        is_taken && self.since.is_none_or(|since| since.elapsed() < INQUIRY_TIMEOUT)
    }
}

pub(crate) struct Session {
    socket: Socket,
    gateway: Arc<Gateway>,
    peer: Arc<Peer>,
    /// None until the cluster has accepted the caller.
    account: Option<Arc<Account>>,
    table: Option<Arc<RedisTable>>,
    rooms: Option<Arc<Rooms>>,
    pipeline: Pipeline,
    transaction: Transaction,
    replies: Replies,
    last_command: Option<&'static str>,
    is_closing: bool,
    /// Tells the peer when its token ends.
    token_watch: JoinSet<()>,
    _stop_watch: JoinSet<()>,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.leave_all();
        self.gateway.forget(&self.peer);
    }
}

impl Session {
    pub(crate) fn new(socket: Socket, gateway: Arc<Gateway>, peer: Arc<Peer>, mut stop: StopSignal) -> Self {
        let told = Arc::clone(&peer);
        let _stop_watch = JoinSet::from_iter([async move {
            stop.requested().await;
            told.state().is_stopping = true;
            told.news.notify_one();
        }]);
        let (account, table, rooms, transaction, last_command, token_watch) = Default::default();
        Self {
            socket,
            gateway,
            peer,
            account,
            table,
            rooms,
            pipeline: Pipeline::default(),
            transaction,
            replies: Replies::On,
            last_command,
            is_closing: false,
            token_watch,
            _stop_watch,
        }
    }

    pub(crate) async fn run(&mut self) -> io::Result<()> {
        // If the cluster requires a token, the first command says so.
        Box::pin(self.log_in(None)).await.ok();
        loop {
            self.take_arrived().await?;
            self.exchange_state();
            if self.is_closing {
                return self.socket.close().await;
            }
            self.socket.flush().await?;
            if self.socket.has_input {
                continue;
            }
            tokio::select! {
                biased;
                is_open = self.socket.await_commands() => self.is_closing = !is_open?,
                () = self.peer.news.notified() => {}
            }
        }
    }

    /// Closes the connection, and puts back what a blocking pop has taken for it.
    pub(crate) async fn finish(mut self) {
        let (mut pipeline, table) = (std::mem::take(&mut self.pipeline), self.table.take());
        drop(self);
        pipeline.abandon();
        let mut doubt = Doubt::default();
        while let Some((call, table)) = pipeline.next_call().zip(table.as_ref()) {
            let (is_undoing, sent, mut out) = (pipeline.is_undoing(), table.send(call).await, Vec::new());
            let continues = doubt.report(sent, &mut pipeline, &mut out);
            if is_undoing && (!continues || out.starts_with(b"-")) {
                tracing::warn!(table = %table.name, "cannot put back an element that was popped for a disconnected client");
            }
            if !continues {
                return;
            }
            if doubt.since.is_some() {
                tokio::time::sleep(INQUIRY_PAUSE).await;
            }
        }
    }

    /// Shows others what it does, and takes its messages.
    fn exchange_state(&mut self) {
        let mut state = self.peer.state();
        (state.db, state.resp, state.queued) =
            (self.pipeline.db, self.pipeline.resp, self.transaction.queued());
        state.last_command =
            self.last_command.take().map(|name| (name, Instant::now())).or(state.last_command);
        state.take_mail(&mut self.socket.output);
        self.is_closing |= state.is_stopping;
        self.socket.kept_bytes = self.transaction.bytes() + state.name.len();
    }

    async fn take_arrived(&mut self) -> io::Result<()> {
        while !self.is_closing {
            match self.socket.next_command() {
                Ok(None) => break,
                // No web page can send commands.
                Ok(Some(words))
                    if ["post", "host:"].iter().any(|word| is(Request::name_in(&words), word)) =>
                {
                    return Err(io::Error::other("a client has sent HTTP to the Redis port"));
                }
                Ok(Some(words)) => self.take(Request::new(words)).await?,
                Err(fault) => {
                    self.drain().await?;
                    self.reply(Err(fault));
                    self.is_closing = true;
                }
            }
        }
        self.drain().await
    }

    async fn take(&mut self, request: Result<Request, Refusal>) -> io::Result<()> {
        self.peer.count_command();
        self.last_command = request.as_ref().ok().map(|request| request.command.name);
        if request.as_ref().is_ok_and(|request| self.socket.turn.must_wait(request)) {
            self.socket.turn.wait().await;
        }
        let is_plain =
            self.transaction.queued().is_none() && self.replies == Replies::On && !self.only_listens();
        match (request, self.table.as_ref().filter(|table| table.is_current())) {
            (Ok(request), Some(table))
                if is_plain && !request.command.is_local() && !transaction::needs_script(table, &request) =>
            {
                self.pipeline.push(request, table.has_slots);
                if self.pipeline.is_full() { self.drain().await } else { Ok(()) }
            }
            (request, _) => Box::pin(self.take_alone(request)).await,
        }
    }

    /// Runs a command after all earlier ones have their replies.
    async fn take_alone(&mut self, request: Result<Request, Refusal>) -> io::Result<()> {
        self.drain().await?;
        self.exchange_state();
        if self.is_closing {
            return Ok(());
        }
        if self.replies != Replies::On || self.socket.output.len() >= UNSENT_BYTES_MAX {
            self.socket.flush().await?;
        }
        let start = self.socket.output.len();
        let is_pushed = request.as_ref().is_ok_and(|request| request.command.name.ends_with("subscribe"));
        match self.admit(request).await {
            Err(refusal) => {
                self.transaction.fail();
                self.reply(Err(refusal));
            }
            Ok(request) if self.transaction.takes(&request) => {
                let queued = self.transaction.push(request);
                self.reply(queued);
            }
            Ok(request) if request.command.name == "exec" => Box::pin(self.exec()).await?,
            Ok(request) if request.command.is_local() => Box::pin(self.run_local(&request)).await,
            Ok(request) => {
                let request = Box::pin(self.with_script(request)).await;
                self.forward(request).await?;
            }
        }
        if self.replies != Replies::On && !is_pushed {
            self.socket.output.truncate(start);
        }
        if let Replies::Skipped(count) = self.replies {
            self.replies = if count > 1 { Replies::Skipped(count - 1) } else { Replies::On };
        }
        Ok(())
    }

    fn reply(&mut self, answer: Answer) {
        answer.unwrap_or_else(Reply::Error).write(self.pipeline.resp, &mut self.socket.output);
    }

    /// Opens the table again if it may have changed. The pipeline must be empty.
    async fn table(&mut self) -> Result<Arc<RedisTable>, Refusal> {
        if let Some(table) = self.table.as_ref().filter(|table| table.is_current()) {
            return Ok(Arc::clone(table));
        }
        let account = self.account.as_ref().ok_or(connection::NO_AUTH)?;
        let table = Box::pin(async {
            RedisTable::open(
                account.client.get().await?.internal().outwaiting_rate_limits(),
                &self.gateway.settings.table,
            )
            .await
        });
        let table = table.await.map_err(refusal)?;
        self.pipeline.use_receipts(&TICKETS, table.receipts);
        Ok(Arc::clone(self.table.insert(Arc::new(table))))
    }

    /// The reply of the leader to a command of the port itself.
    async fn ask(&mut self, db: u8, words: &[&[u8]]) -> Answer {
        match Box::pin(self.table().await?.ask(db, Request::of(words)?)).await.map_err(refusal)? {
            Reply::Error(refusal) => Err(refusal),
            reply => Ok(reply),
        }
    }

    /// Sends one command to the leader. Its reply is the end of the output.
    async fn forward(&mut self, request: Result<Request, Refusal>) -> io::Result<()> {
        match (request, self.table().await) {
            (Ok(request), Ok(table)) => self.pipeline.push(request, table.has_slots),
            (Err(refusal), _) | (_, Err(refusal)) => self.reply(Err(refusal)),
        }
        self.drain().await
    }

    /// Gets the replies to all commands of the pipeline.
    async fn drain(&mut self) -> io::Result<()> {
        let mut doubt = Doubt::default();
        while let Some((call, table)) = self.pipeline.next_call().zip(self.table.clone()) {
            if call.wait_ms.is_some() || self.socket.output.len() >= UNSENT_BYTES_MAX {
                self.socket.flush().await?;
            }
            let has_pop = self.pipeline.awaits_pop();
            let sent = match call.wait_ms {
                _ if has_pop && call.edits.len() == 1 && self.socket.has_ended() => {
                    return self.hang_up("the client of a pop has gone").await;
                }
                Some(timeout_ms) => Box::pin(self.block(&table, call, timeout_ms, &mut doubt)).await?,
                None => table.send(call).await,
            };
            let is_misrouted = match &sent {
                Ok(outcome) => self.pipeline.is_misrouted(outcome, table.has_slots),
                Err(error) => table.has_slots && error.reason() == Reason::BadRequest,
            };
            if is_misrouted && Box::pin(self.reopen(&table)).await {
                continue;
            }
            let is_gone = has_pop && self.socket.has_ended();
            if is_gone {
                self.pipeline.abandon();
            }
            if !doubt.report(sent, &mut self.pipeline, &mut self.socket.output) {
                self.pipeline = Pipeline::default();
                return self.hang_up("the outcome of a write is unknown, or the token has ended").await;
            }
            if let Some((call, ticket)) = self.pipeline.erasure() {
                tokio::spawn(async move {
                    table.send(call).await.ok();
                    drop(ticket);
                });
            }
            if is_gone {
                return self.hang_up("the client of a pop has gone").await;
            }
            // The client could leave during the commands that follow.
            if has_pop && self.replies == Replies::On {
                self.socket.flush().await?;
            }
            if doubt.since.is_some() {
                Box::pin(tokio::time::sleep(INQUIRY_PAUSE)).await;
            }
        }
        Ok(())
    }

    /// Follows a table that was created again with or without slots. False if it was not.
    async fn reopen(&mut self, former: &RedisTable) -> bool {
        former.client.internal().recent_table(&former.name).await.ok();
        let opened = RedisTable::open(former.client.clone(), &former.name).await.ok();
        let Some(table) = opened.filter(|table| table.has_slots != former.has_slots) else { return false };
        self.pipeline.use_receipts(&TICKETS, table.receipts);
        self.pipeline.reroute(table.has_slots);
        self.table = Some(Arc::new(table));
        true
    }

    /// Sends the replies so far, and ends the session.
    async fn hang_up(&mut self, why: &'static str) -> io::Result<()> {
        self.socket.close().await?;
        Err(io::Error::other(why))
    }

    /// Lets a command wait at its leader. If the client disconnects, it stops waiting.
    async fn block(
        &mut self,
        table: &RedisTable,
        call: Call,
        timeout_ms: u64,
        doubt: &mut Doubt,
    ) -> io::Result<Result<Outcome, Error>> {
        self.exchange_state();
        let (peer, interrupted) = (&self.peer, Notify::new());
        let timeout = if timeout_ms == 0 { Duration::MAX } else { Duration::from_millis(timeout_ms) };
        let give_up = async { _ = tokio::time::timeout(timeout, interrupted.notified()).await };
        let disconnected = serve_blocked(&mut self.socket, peer, self.replies, &interrupted);
        let waits = || (peer.state().is_blocked, doubt.since) = (true, None);
        let outcome = tokio::select! {
            // The leader's probe is answered only after a look at the socket.
            biased;
            ended = disconnected => return ended.and(Err(io::ErrorKind::UnexpectedEof.into())),
            outcome = table.wait(call, give_up, waits) => outcome,
        };
        let mut state = peer.state();
        state.is_blocked = false;
        peer.settled.notify_waiters();
        Ok(match state.unblocked.take() {
            _ if !outcome.as_ref().is_ok_and(Outcome::is_blocked) => outcome,
            Some(true) => Ok(Outcome::Refused(Refusal::of("UNBLOCKED client unblocked via CLIENT UNBLOCK"))),
            // Its timeout has not passed, so it connects to another port.
            None if state.is_stopping => {
                self.pipeline = Pipeline::default();
                return Err(io::Error::other("the port stops"));
            }
            Some(false) | None => outcome,
        })
    }
}

/// Serves a blocked client until its input ends. In RESP3 it can be a subscriber, and gets its messages meanwhile.
/// Cancel safe.
async fn serve_blocked(
    socket: &mut Socket,
    peer: &Peer,
    replies: Replies,
    interrupted: &Notify,
) -> io::Result<()> {
    let mut is_open = true;
    while is_open {
        if Some(peer.state()).is_some_and(|state| state.unblocked.is_some() || state.is_stopping) {
            interrupted.notify_one();
        }
        // Without replies, all output of this command is discarded, so the messages wait.
        if replies == Replies::On {
            peer.state().take_mail(&mut socket.output);
            socket.flush().await?;
        }
        tokio::select! {
            biased;
            filled = socket.fill() => is_open = filled?,
            () = peer.news.notified() => {}
        }
    }
    Ok(())
}
