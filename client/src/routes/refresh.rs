//! Where routes come from: masters and tablet servers, asked when a route is needed or in doubt, and
//! one stream of pushes per table in use.

use crate::client::{Shared, distinct};
use crate::connections::backoff::{Backoff, Deadline};
use crate::error::Error;
use crate::limits::{ROUTE_NEWS_EVERY, ROUTE_WATCH_AFTER, WATCH_BACKOFF_MAX};
use crate::routes::cache::RouteCache;
use crate::routes::survey::{Found, Sources, Survey, route_client};
use crate::routes::users::poll_routes;
use ebla_proto::v1;
use std::sync::{Arc, MutexGuard, PoisonError, Weak};
use tokio::time::Instant;

impl Shared {
    /// The cache that has the addresses of the cluster.
    pub(crate) fn cluster(&self) -> &RouteCache {
        self.channels.users().map_or(&self.routes, |users| &users.cluster)
    }

    pub(crate) fn last_source(&self) -> MutexGuard<'_, Option<String>> {
        let last = self.channels.users().map_or(&self.last_source, |users| &users.last_source);
        last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn remember_source(&self, address: &str) {
        if !self.channels.users().is_some_and(|users| users.is_master(address)) {
            *self.last_source() = Some(address.to_owned());
        }
    }

    /// Addresses to ask for routes, the most promising first.
    pub(crate) fn sources(&self) -> Vec<String> {
        let last = self.last_source().clone();
        let servers = self
            .channels
            .users()
            .map(|users| users.servers(last.as_ref(), self.endpoints()))
            .unwrap_or_default();
        distinct(
            servers.into_iter().chain(last).chain(self.endpoints.all()).chain(self.cluster().addresses()),
        )
    }

    /// The same with masters before servers, which hear of changes from them.
    pub(crate) fn masters_first(&self) -> Vec<String> {
        distinct(self.cluster().masters().into_iter().chain(self.sources()))
    }

    /// Addresses to ask whether there is anything newer than what is known. After a failover, all users would ask at once.
    pub(crate) fn sources_of_news(&self) -> Vec<String> {
        if self.channels.users().is_some() { self.sources() } else { self.masters_first() }
    }

    /// Addresses that may be masters, the most promising first.
    pub(crate) fn master_candidates(&self) -> Vec<String> {
        distinct(self.cluster().masters().into_iter().chain(self.endpoints.all()))
    }

    /// Fetches the routes of `table` until the deadline. Those that are known have led nowhere: a
    /// source that knows nothing newer is not believed alone.
    pub(crate) async fn fetch_routes(
        self: &Arc<Self>,
        table: &str,
        sources: Sources,
        deadline: Deadline,
    ) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        loop {
            let survey = Survey::new(table, self.routes.version(table));
            match survey.ask(self, sources, deadline).await {
                Ok(found) => {
                    self.routes.note_use(table);
                    self.take_routes(table, found);
                    return Ok(());
                }
                Err(error) if !error.is_worth_a_retry() => {
                    self.routes.forget(table);
                    return Err(error);
                }
                Err(error) => {
                    if !backoff.pause(deadline, &error).await {
                        return Err(Error::timed_out(
                            format!("finding table {table:?}"),
                            deadline.timeout,
                            Some(&error),
                        ));
                    }
                }
            }
        }
    }

    /// Looks whether the routes of `table` have changed, unless another caller did just now.
    pub(crate) async fn look_for_news(self: &Arc<Self>, table: &str, deadline: Deadline) {
        let slot = self.refresh_slot(table);
        let mut asked = slot.lock().await;
        if asked.is_some_and(|asked| asked.elapsed() < ROUTE_NEWS_EVERY) {
            return;
        }
        *asked = Some(Instant::now());
        let survey = Survey::for_news(table, self.routes.version(table));
        match survey.ask(self, Self::sources_of_news, deadline).await {
            Ok(found) => self.take_routes(table, found),
            Err(error) => tracing::debug!(table, %error, "no server sent new routes"),
        }
    }

    pub(crate) fn take_routes(self: &Arc<Self>, table: &str, found: Option<Found>) {
        let Some(Found { source, map, shared }) = found else { return };
        if map.old_ms == 0 {
            self.remember_source(&source);
        }
        match shared {
            Some(routes) => self.routes.put_shared(table, &map, routes),
            None => self.routes.put_table(table, map),
        }
        self.watch_later(table);
    }

    /// Keeps the routes of `table` fresh from soon on, for as long as the client lives and
    /// the table is in use.
    fn watch_later(self: &Arc<Self>, table: &str) {
        if self.watched.lock().unwrap_or_else(PoisonError::into_inner).insert(table.to_owned()) {
            let (shared, table) = (Arc::downgrade(self), table.to_owned());
            match self.channels.users() {
                Some(_) => tokio::spawn(poll_routes(shared, table)),
                None => tokio::spawn(watch(shared, table)),
            };
        }
    }

    /// Notes that a table is watched no longer, if `forget` removes it. The lock keeps a concurrent fetch from leaving
    /// routes that nothing watches.
    pub(crate) fn end_watching_if(&self, table: &str, forget: impl FnOnce() -> bool) -> bool {
        let mut watched = self.watched.lock().unwrap_or_else(PoisonError::into_inner);
        forget() && watched.remove(table)
    }
}

/// Watches one table until it, its use or the client is gone.
async fn watch(shared: Weak<Shared>, table: String) {
    follow_all(&shared, &table).await;
    if let Some(shared) = shared.upgrade() {
        shared.end_watching_if(&table, || {
            shared.routes.forget(&table);
            true
        });
    }
}

/// Follows the pushes of one table; opened again with growing pauses after a loss.
async fn follow_all(shared: &Weak<Shared>, table: &str) {
    tokio::time::sleep(ROUTE_WATCH_AFTER).await;
    let mut backoff = Backoff::up_to(WATCH_BACKOFF_MAX);
    loop {
        let Some((sources, mut stop)) = shared.upgrade().map(|shared| (shared.sources(), shared.stopped()))
        else {
            return;
        };
        for address in sources {
            let following = follow(shared, &address, table);
            let followed = tokio::select! {
                followed = following => followed,
                _ = stop.changed() => return,
            };
            match followed {
                Followed::Gone => return,
                Followed::Lost => {
                    backoff = Backoff::up_to(WATCH_BACKOFF_MAX);
                    break;
                }
                Followed::Refused => {}
            }
        }
        tokio::select! {
            () = tokio::time::sleep(backoff.next_pause()) => {}
            _ = stop.changed() => return,
        }
    }
}

/// How following one source ended.
enum Followed {
    /// The table is gone or no longer in use, or the client or its token is.
    Gone,
    /// The stream ended after it had worked.
    Lost,
    /// The source gave nothing.
    Refused,
}

async fn follow(shared: &Weak<Shared>, address: &str, table: &str) -> Followed {
    let Some(client) = shared.upgrade().map(|shared| route_client(&shared.channels, address)) else {
        return Followed::Gone;
    };
    let request = v1::WatchRoutesRequest { tables: vec![table.to_owned()], ..Default::default() };
    let Ok(mut client) = client else { return Followed::Refused };
    let response = match client.watch_routes(request).await {
        Ok(response) => response,
        // A gateway keeps the clients of many expired tokens. Only a new call asks again.
        Err(status) if status.code() == tonic::Code::Unauthenticated => return Followed::Gone,
        Err(_) => return Followed::Refused,
    };
    let mut pushes = response.into_inner();
    let mut worked = false;
    while let Ok(Some(push)) = pushes.message().await {
        let Some(shared) = shared.upgrade() else { return Followed::Gone };
        if !shared.routes.knows(table) || !shared.routes.apply_push(table, push) {
            return Followed::Gone;
        }
        worked = true;
    }
    if worked { Followed::Lost } else { Followed::Refused }
}
