//! What layers need beside rows: a table's definitions, and code that runs at its leaders.

use crate::client::{Client, Internal};
use crate::connections::{Deadline, Lane};
use crate::error::Error;
use crate::limits::FRAGMENT_OUTPUT_BYTES_MAX;
use crate::routes::Router;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::fragment_service_client::FragmentServiceClient;
use ebla_proto::v1::run_request::Input;
use std::sync::Arc;
use tokio::time::Instant;

impl Internal<&Client> {
    /// A table with its definitions, from the cached routes. It may be some seconds old.
    ///
    /// # Errors
    /// As [`Client::route`].
    pub async fn cached_table(self, name: &str) -> Result<Arc<v1::Table>, Error> {
        match self.routes().table(name) {
            Some(table) => Ok(table),
            None => Box::pin(self.recent_table(name)).await,
        }
    }

    /// The same from a master, or from a tablet server while no master answers.
    ///
    /// # Errors
    /// As [`Client::route`].
    pub async fn current_table(self, name: &str) -> Result<Arc<v1::Table>, Error> {
        if self.router().users().is_none() {
            return self.recent_table(name).await;
        }
        self.fetch_table(name, |deadline| self.router().fetch_routes(name, Router::masters_first, deadline))
            .await
    }

    /// The same, but a user of a gateway asks a tablet server.
    ///
    /// # Errors
    /// As [`Client::route`].
    pub async fn recent_table(self, name: &str) -> Result<Arc<v1::Table>, Error> {
        self.fetch_table(name, |deadline| self.router().refresh(name, Instant::now(), deadline)).await
    }

    /// A caller that changes the table removes it from the cache, maybe just after the fetch.
    async fn fetch_table<T, F: Future<Output = Result<T, Error>>>(
        self,
        name: &str,
        fetch: impl Fn(Deadline) -> F,
    ) -> Result<Arc<v1::Table>, Error> {
        const TRIES: usize = 3;
        let deadline = Deadline::after(self.timeout);
        for _ in 0..TRIES {
            fetch(deadline).await?;
            if let Some(table) = self.routes().table(name) {
                return Ok(table);
            }
        }
        Err(Error::new(Reason::StaleRoute, format!("table {name:?} has just changed: try again")))
    }

    /// A table without any call. None unless its routes are cached.
    #[must_use]
    pub fn known_table(self, name: &str) -> Option<Arc<v1::Table>> {
        self.routes().table(name)
    }

    /// A text that no other table has, in this cluster or another one. A restored table gets a new one.
    #[must_use]
    pub fn table_identity(self, table: &v1::Table) -> String {
        format!("{}-{}", self.routes().cluster_id(), table.id)
    }

    /// Runs a fragment over the first rows of its input, at their leader.
    ///
    /// # Errors
    /// As [`Client::scan`]. `CONDITION_FAILED` if the leader cannot run this fragment.
    pub async fn run_fragment(self, request: &v1::RunRequest) -> Result<v1::RunResponse, Error> {
        let call = |line| async {
            let service = FragmentServiceClient::new(line);
            service.max_decoding_message_size(FRAGMENT_OUTPUT_BYTES_MAX).run(request.clone()).await
        };
        let (table, key) = match &request.input {
            Some(Input::Scan(scan)) if scan.reverse => {
                (&scan.table, &self.route_below(&scan.table, &scan.to).await?.start)
            }
            Some(Input::Scan(scan)) => (&scan.table, &scan.from),
            Some(Input::Series(range)) => (&range.table, &range.from_key),
            Some(Input::Edit(read)) => (&read.table, &read.key),
            None => return Ok(v1::RunResponse::default()),
        };
        self.at_leader(table, key, Lane::Scans, call).await
    }

    /// Waits until every leader of a table has the definition of `version`, and has ended the writes that it checked
    /// without it. Returns the latest clock of those leaders.
    ///
    /// # Errors
    /// `TIMED_OUT` if a tablet has no leader, or one that no master reaches.
    pub async fn confirm_definition(self, table: &str, version: u64) -> Result<Hlc, Error> {
        let (mut key, mut latest) = (Bytes::new(), Hlc::MIN);
        loop {
            let request = v1::ConfirmRequest { table: table.to_owned(), key, version };
            let call = |line| async { FragmentServiceClient::new(line).confirm(request.clone()).await };
            let confirmed = self.at_leader(table, &request.key, Lane::Calls, call).await?;
            (key, latest) = (confirmed.end, latest.max(Hlc(confirmed.now_ts)));
            if key.is_empty() {
                return Ok(latest);
            }
        }
    }

    /// Waits until every leader of a table has its current definitions.
    ///
    /// # Errors
    /// As [`Self::confirm_definition`].
    pub async fn confirm_current(self, table: &str) -> Result<(), Error> {
        self.current_table(table).await?;
        self.confirm_definition(table, self.routes().version(table)).await.map(drop)
    }
}
