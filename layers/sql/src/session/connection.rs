//! The notifications of a connection, and a session's row in `pg_stat_activity`.

use super::Session;
use crate::catalog::enums;
use crate::error::Failure;
use crate::parse::ChannelRequest;
use crate::run::answer::Answer;
use crate::run::caller::Status;
use crate::run::monitor::activity::Activity;
use ebla_client::Error;
use ebla_pgtypes::enums::element_oid;
use ebla_pgtypes::session::Login;
use ebla_pgtypes::types::{array_of, oid_of, type_of_oid};
use ebla_schema::Type;
use std::net::SocketAddr;
use std::sync::Arc;

impl Session {
    /// Lists it in `pg_stat_activity`, for admins and for sessions with the same token.
    pub fn register(&self, token: &str) {
        let caller = &self.state.caller;
        caller.backend.activity.get_or_init(|| self.engine.activities.add(token, caller, self.canceller()));
    }

    /// Notes where its client is.
    pub fn note_address(&self, address: SocketAddr) {
        self.activity().into_iter().for_each(|activity| _ = activity.client_address.set(address));
    }

    /// Names its role and its database, before any setting is given.
    pub fn log_in(&self, login: Login<'_>) {
        self.state.caller.settings.log_in(login);
    }

    pub(super) fn activity(&self) -> Option<&Arc<Activity>> {
        self.state.caller.backend.activity.get()
    }

    /// Notes the text of the statement that begins.
    pub fn report(&self, sql: &str) {
        self.activity().into_iter().for_each(|activity| activity.begin(sql));
    }

    /// Ends when `pg_terminate_backend` names it, or when it has lost a session-level advisory lock. Says which.
    pub fn termination(&self) -> impl Future<Output = &'static str> + use<> {
        let (activity, engine) = (self.activity().cloned(), Arc::clone(&self.engine));
        let backend = Arc::clone(&self.state.caller.backend);
        async move {
            let Some(activity) = activity else { return std::future::pending().await };
            tokio::select! {
                () = activity.terminate.notified() => "another session has ended this one: connect again",
                () = backend.lost_session_lock(&engine) => "the session has lost an advisory lock: connect again",
            }
        }
    }

    /// Ends the implicit transaction. The caller must do that after each message or pipeline.
    ///
    /// # Errors
    /// If a `LISTEN` or `NOTIFY` of a committed transaction fails.
    pub async fn sync(&mut self) -> Result<(), Error> {
        self.end_reads().await;
        if self.status() == Status::Idle {
            self.state.end(true);
        }
        self.activity().into_iter().for_each(|activity| activity.rest(self.status()));
        self.release_advisory_locks().await;
        Ok(self.state.caller.backend.channels.flush(&self.client, &self.engine.feeds).await?)
    }

    /// Releases those that a rollback or a commit has ended, and all after `DISCARD ALL`.
    pub(super) async fn release_advisory_locks(&mut self) {
        self.state.caller.backend.release_locks().await;
        if std::mem::take(&mut self.state.is_discarded) {
            self.state.caller.backend.release_session_locks().await;
        }
    }

    /// The types of the OIDs that a client has declared for its parameters. Only an enum needs a master.
    ///
    /// # Errors
    /// If no master answers.
    pub async fn types_of(&self, declared: &[u32]) -> Result<Vec<Option<Type>>, Error> {
        let mut named = Vec::new();
        if declared.iter().any(|oid| element_oid(*oid).is_some()) {
            let all = enums::all(Box::pin(self.begin().listed()).await?).into_values().map(Type::Enum);
            named.extend(all.flat_map(|kind| [kind.clone(), array_of(kind)]));
        }
        let find = |&oid| type_of_oid(oid).or_else(|| named.iter().find(|kind| oid_of(kind) == oid).cloned());
        Ok(declared.iter().map(find).collect())
    }

    /// Whether it listens on a channel.
    #[must_use]
    pub fn listens(&self) -> bool {
        self.state.caller.backend.channels.are_heard()
    }

    /// The channel and the payload of the next notification.
    ///
    /// # Errors
    /// If it may have missed one. The connection must end then.
    pub async fn notification(&self) -> Result<[String; 2], Error> {
        Ok(self.state.caller.backend.channels.next().await?)
    }

    pub(super) async fn request(&self, request: &ChannelRequest) -> Result<Answer, Failure> {
        let channels = &self.state.caller.backend.channels;
        request.check(&self.client, channels).await?;
        channels.request(request.clone())?;
        Ok(Answer::done(match request {
            ChannelRequest::Listen(_) => "LISTEN",
            ChannelRequest::Unlisten(_) => "UNLISTEN",
            ChannelRequest::Notify(..) => "NOTIFY",
        }))
    }
}
