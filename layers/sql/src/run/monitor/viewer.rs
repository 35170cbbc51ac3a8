//! What a token may see and change at one worker: an admin's everything, and any other only what it has run itself.

use super::activity::{Activity, TokenHash};
use crate::error::failure;
use crate::limits::RIGHTS_TIMEOUT;
use crate::run::engine::Engine;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason, v1};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The sessions and the statistics of a worker, for one caller.
#[derive(Debug)]
pub struct Viewer {
    engine: Arc<Engine>,
    /// None for an admin.
    only: Option<TokenHash>,
}

impl Viewer {
    /// Asks a server for the rights of `token`, which is that of `client`.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, or `UNAVAILABLE` if no server answers.
    pub async fn new(engine: Arc<Engine>, client: &Client, token: &str) -> Result<Self, Error> {
        Self::limited(engine, TokenHash::of(token)).with_rights_of(client).await
    }

    pub(super) fn limited(engine: Arc<Engine>, token: TokenHash) -> Self {
        Self { engine, only: Some(token) }
    }

    pub(super) async fn with_rights_of(self, client: &Client) -> Result<Self, Error> {
        let is_admin = client.with_timeout(RIGHTS_TIMEOUT).internal().rights().await?.is_admin;
        Ok(Self { only: self.only.filter(|_| !is_admin), ..self })
    }

    fn activities(&self) -> impl Iterator<Item = Arc<Activity>> {
        self.engine.activities.all().into_iter().filter(|it| self.only.is_none_or(|own| own == it.token))
    }

    /// Its connections and running requests.
    #[must_use]
    pub fn sessions(&self) -> v1::ListSessionsResponse {
        let used: BTreeSet<_> = self.engine.activities.all().iter().map(|it| it.database_oid()).collect();
        v1::ListSessionsResponse {
            sessions: self.activities().map(|activity| activity.describe()).collect(),
            database_oids: used.into_iter().collect(),
        }
    }

    /// False if it has no such session.
    #[must_use]
    pub fn signal(&self, request: v1::SignalSessionRequest) -> bool {
        let Some(found) = self.activities().find(|it| it.pid() == request.pid) else { return false };
        found.signal(request);
        true
    }

    /// What its statements have cost.
    #[must_use]
    pub fn statements(&self) -> Vec<v1::SqlStatement> {
        self.engine.statistics.list(self.only)
    }

    /// Discards statistics.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` unless it is an admin's.
    pub fn reset(&self, request: v1::ResetStatementsRequest) -> Result<(), Error> {
        if self.only.is_some() {
            let hint = "pg_stat_statements_reset() needs the right `admin`: use an admin's token";
            return Err(failure(Reason::PermissionDenied, "42501", hint).into());
        }
        self.engine.statistics.reset(request);
        Ok(())
    }
}
