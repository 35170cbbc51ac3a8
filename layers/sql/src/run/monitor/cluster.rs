//! Asks all workers for their sessions and statistics, and sends them signals.

use super::sessions::Sessions;
use super::statistics::{add, facts};
use super::viewer::Viewer;
use crate::catalog::system::facts::Facts;
use crate::error::{Failure, Result, unsupported};
use crate::limits::{
    DROP_DATABASE_WAIT, LISTED_WAITERS_MAX, PEER_ANSWER_BYTES_MAX, PEER_TIMEOUT, RETRY_PAUSE_MAX,
    STATEMENTS_MAX,
};
use crate::run::effects::Actor;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::session_service_client::SessionServiceClient;
use ebla_client::{Error, Reason, v1};
use ebla_proto::access::Line;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

type Peer = SessionServiceClient<Line>;

async fn in_time<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let late = |_| Err(Error::new(Reason::Unavailable, format!("no answer within {PEER_TIMEOUT:?}")));
    tokio::time::timeout(PEER_TIMEOUT, call).await.unwrap_or_else(late)
}

impl Actor {
    /// As if its caller were no admin.
    fn limited_viewer(&self) -> Result<Viewer> {
        let activity = self.backend.activity.get().ok_or_else(|| unsupported("this outside of a session"))?;
        Ok(Viewer::limited(Arc::clone(&self.engine), activity.token))
    }

    async fn viewer(&self) -> Result<Viewer> {
        Ok(self.limited_viewer()?.with_rights_of(&self.reading.client).await?)
    }

    /// Without an answer about its rights, the caller still sees its own part.
    async fn viewer_or_limited(&self) -> Option<Viewer> {
        let limited = self.limited_viewer().ok()?;
        let warn = |why: &Failure| {
            self.reading.note(format!("other tokens are left out, as the rights are unknown: {}", why.error));
        };
        Some(self.viewer().await.inspect_err(warn).unwrap_or(limited))
    }

    fn peer(&self, address: &str) -> Result<Peer, Error> {
        Ok(Peer::new(self.reading.client.internal().line_to(address)?)
            .max_decoding_message_size(PEER_ANSWER_BYTES_MAX))
    }

    /// Makes a call at all other workers at once. `take` gets each answer with the address of its worker.
    async fn ask_peers<T, F: Future<Output = Result<T, Error>>>(
        &self,
        call: impl Fn(Peer) -> F + Copy,
        mut take: impl FnMut(&str, T),
    ) {
        let mut calls = FuturesUnordered::new();
        for worker in self.peers().await {
            calls.push(async move {
                let answer = in_time(async { call(self.peer(&worker.address)?).await }).await;
                (worker, answer)
            });
        }
        while let Some((worker, answer)) = calls.next().await {
            match answer {
                Ok(answer) => take(&worker.address, answer),
                Err(error) => self.leave_out(&worker, &error),
            }
        }
    }

    fn leave_out(&self, v1::Worker { address, version, .. }: &v1::Worker, error: &Error) {
        self.reading.note(format!(
            "the worker at {address} (release {version}) is left out: {error}; see `ebla worker list`"
        ));
    }

    async fn peers(&self) -> Vec<v1::Worker> {
        let feeds = &self.engine.feeds;
        let listed = in_time(async { feeds.client().await?.internal().recent_workers(false).await }).await;
        let warn = |error: &Error| self.reading.note(format!("other workers are left out: {error}"));
        let mut workers = listed.inspect_err(warn).unwrap_or_default();
        workers.retain(|it| it.address != feeds.address && it.does.iter().any(|does| does == "sql"));
        workers
    }

    /// They are fetched once for a statement, so its tables and functions agree.
    pub(crate) async fn sessions(&self) -> &Sessions {
        self.reading.sessions.get_or_init(|| Box::pin(self.fetch_sessions())).await
    }

    async fn fetch_sessions(&self) -> Sessions {
        let (mut all, viewer) = (Sessions::default(), self.viewer_or_limited().await);
        let list = |mut peer: Peer| async move {
            Ok(peer.list_sessions(v1::ListSessionsRequest {}).await?.into_inner())
        };
        self.ask_peers(list, |address, sessions| all.add(address, sessions)).await;
        all.add(&self.engine.feeds.address, viewer.map(|it| it.sessions()).unwrap_or_default());
        if all.may_wait() {
            let warn = |error: &Error| self.reading.note(format!("waits for locks are left out: {error}"));
            all.add_waiters(self.waiters().await.inspect_err(warn).unwrap_or_default());
        }
        all
    }

    /// The worker's own rights list all of them. Only those of visible sessions are shown.
    async fn waiters(&self) -> Result<Vec<v1::RowLock>, Error> {
        let admin = self.engine.feeds.client().await?.with_timeout(PEER_TIMEOUT).admin();
        let listed = admin.transactions("", LISTED_WAITERS_MAX).await?;
        for (server, error) in &listed.unreachable {
            self.reading.note(format!("waits for locks at {} are left out: {error}", server.address));
        }
        let (shown, all) = (listed.waiters.len() as u64, listed.counts.waiters);
        if shown < all {
            self.reading.note(format!("only the oldest {shown} of {all} waits for locks are shown"));
        }
        Ok(listed.waiters)
    }

    /// False if the caller sees no such session, or if that outlasts a `timeout` above zero.
    pub(crate) async fn signal(&self, request: v1::SignalSessionRequest, timeout: Duration) -> Result<bool> {
        let (began, pid) = (Instant::now(), request.pid);
        if !self.deliver(request).await? {
            self.reading.note(format!("this token sees no session with PID {pid}"));
            return Ok(false);
        }
        while !timeout.is_zero() && self.deliver(request).await? {
            if began.elapsed() >= timeout {
                self.reading.note(format!("the session with PID {pid} has not ended within {timeout:?}"));
                return Ok(false);
            }
            tokio::time::sleep(RETRY_PAUSE_MAX).await;
        }
        Ok(true)
    }

    async fn deliver(&self, request: v1::SignalSessionRequest) -> Result<bool> {
        // That needs neither a server nor a master.
        if self.limited_viewer()?.signal(request) {
            return Ok(true);
        }
        match self.sessions().await.worker_of(request.pid) {
            None => Ok(false),
            Some(address) if address == self.engine.feeds.address => Ok(self.viewer().await?.signal(request)),
            Some(address) => {
                let call = async { Ok(self.peer(address)?.signal_session(request).await?.into_inner()) };
                Ok(in_time(call).await.map_err(|it| it.context(format!("the worker at {address}")))?.is_found)
            }
        }
    }

    /// False if a database still has sessions of any token after [`DROP_DATABASE_WAIT`].
    pub(crate) async fn wait_until_unused(&self, database_oid: u32) -> bool {
        let began = Instant::now();
        while self.fetch_sessions().await.databases.contains(&database_oid) {
            if began.elapsed() >= DROP_DATABASE_WAIT {
                return false;
            }
            tokio::time::sleep(RETRY_PAUSE_MAX).await;
        }
        true
    }

    /// The rows of `pg_stat_statements`, the most expensive first.
    pub(super) async fn statements(&self) -> Vec<Facts> {
        let total_ms = |statement: &v1::SqlStatement| statement.cost.map_or(0.0, |cost| cost.total_ms);
        let most_expensive = |all: HashMap<_, v1::SqlStatement>| {
            let mut all: Vec<_> = all.into_iter().collect();
            all.sort_by(|(_, one), (_, other)| total_ms(other).total_cmp(&total_ms(one)));
            all.into_iter().take(STATEMENTS_MAX)
        };
        let mut all = HashMap::<(u32, i64), v1::SqlStatement>::new();
        let mut merge = |_: &str, statements: Vec<v1::SqlStatement>| {
            for mut statement in statements {
                let (key, cost) = ((statement.database_oid, statement.query_id), statement.cost.take());
                let known = all.entry(key).or_insert(statement);
                add(known.cost.get_or_insert_default(), &cost.unwrap_or_default());
            }
            if all.len() > STATEMENTS_MAX {
                all = most_expensive(std::mem::take(&mut all)).collect();
            }
        };
        merge("", self.viewer_or_limited().await.map(|it| it.statements()).unwrap_or_default());
        let list = |mut peer: Peer| async move {
            Ok(peer.list_statements(v1::ListStatementsRequest {}).await?.into_inner().statements)
        };
        self.ask_peers(list, merge).await;
        most_expensive(all).map(|(_, statement)| facts(&statement)).collect()
    }

    pub(crate) async fn reset_statements(&self, request: v1::ResetStatementsRequest) -> Result<()> {
        self.viewer().await?.reset(request)?;
        let reset = move |mut peer: Peer| async move { Ok(peer.reset_statements(request).await.map(drop)?) };
        self.ask_peers(reset, |_, ()| {}).await;
        Ok(())
    }
}
