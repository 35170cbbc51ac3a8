//! Keeps the cache fresh: a fetch when a route is needed or in doubt, and one stream of pushes per table in use.

use super::cache::TabletRoute;
use super::fetch::{FetchedRoutes, route_client};
use super::router::Router;
use super::survey::{Sources, Survey};
use crate::connections::{Backoff, Deadline};
use crate::error::Error;
use crate::limits::{
    ROUTE_FETCH_TIMEOUT, ROUTE_NEWS_EVERY, ROUTE_WATCH_AFTER, TABLES_CACHED_MAX, USER_ROUTE_POLL,
    WATCH_BACKOFF_MAX,
};
use bytes::Bytes;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use futures::future::BoxFuture;
use std::sync::{Arc, PoisonError, Weak};
use tokio::time::Instant;

/// Which tablet of a table a call is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lookup<'a> {
    /// The one that holds this key.
    At(&'a Bytes),
    /// The one that holds the keys just below this key; with an empty key the last one.
    Below(&'a Bytes),
}

impl Router {
    /// The route of a tablet. It fetches the routes of the table if the cache lacks that one.
    pub(crate) async fn find_route(
        self: &Arc<Self>,
        table: &str,
        lookup: Lookup<'_>,
        deadline: Deadline,
    ) -> Result<TabletRoute, Error> {
        let routes = &self.routes;
        let find = || match lookup {
            Lookup::At(key) => routes.find(table, key),
            Lookup::Below(key) => routes.find_below(table, key),
        };
        if let Some(route) = find() {
            return Ok(route);
        }
        self.refresh(table, Instant::now(), deadline).await?;
        find().ok_or_else(|| {
            let hint = format!("the client knows no tablet of table {table:?} for the key yet: try again");
            Error::new(Reason::StaleRoute, hint)
        })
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

    fn refresh_slot(&self, table: &str) -> Arc<tokio::sync::Mutex<Option<Instant>>> {
        let mut refreshes = self.refreshes.lock().unwrap_or_else(PoisonError::into_inner);
        if refreshes.len() >= TABLES_CACHED_MAX && !refreshes.contains_key(table) {
            refreshes.clear();
        }
        refreshes.entry(table.to_owned()).or_default().clone()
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
                Ok(fetched) => {
                    self.routes.note_use(table);
                    self.take_routes(table, fetched);
                    return Ok(());
                }
                Err(error) if !error.is_worth_a_retry() => {
                    self.routes.forget(table);
                    return Err(error);
                }
                Err(error) => {
                    if !backoff.pause(deadline, &error).await {
                        let what = format!("finding table {table:?}");
                        return Err(Error::timed_out(what, deadline.timeout, Some(&error)));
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
            Ok(fetched) => self.take_routes(table, fetched),
            Err(error) => tracing::debug!(table, %error, "no server sent new routes"),
        }
    }

    fn take_routes(self: &Arc<Self>, table: &str, fetched: Option<FetchedRoutes>) {
        let Some(FetchedRoutes { source, map, shared, .. }) = fetched else { return };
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
            let (router, table) = (Arc::downgrade(self), table.to_owned());
            match self.users() {
                Some(_) => tokio::spawn(poll_routes(router, table)),
                None => tokio::spawn(watch(router, table)),
            };
        }
    }

    /// Notes that a table is watched no longer, if `forget` removes it. The lock keeps a concurrent fetch from leaving
    /// routes that nothing watches.
    fn end_watching_if(&self, table: &str, forget: impl FnOnce() -> bool) -> bool {
        let mut watched = self.watched.lock().unwrap_or_else(PoisonError::into_inner);
        forget() && watched.remove(table)
    }
}

/// Keeps a user's routes of `table` fresh, and forgets them when they are no longer used.
async fn poll_routes(router: Weak<Router>, table: String) {
    loop {
        tokio::time::sleep(USER_ROUTE_POLL).await;
        let Some(router) = router.upgrade() else { return };
        if router.end_watching_if(&table, || router.routes.forget_unused(&table)) {
            return;
        }
        let version = router.routes.version(&table);
        if router.users().is_some_and(|users| users.is_latest(version)) {
            continue;
        }
        let survey = Survey::for_poll(&table, version);
        match Box::pin(survey.ask(&router, Router::sources, Deadline::after(ROUTE_FETCH_TIMEOUT))).await {
            Ok(fetched) => router.take_routes(&table, fetched),
            Err(error) if error.is_worth_a_retry() => {}
            Err(_) => router.routes.forget(&table),
        }
    }
}

/// Watches one table until it, its use or the client is gone.
async fn watch(router: Weak<Router>, table: String) {
    follow_all(&router, &table).await;
    if let Some(router) = router.upgrade() {
        router.end_watching_if(&table, || {
            router.routes.forget(&table);
            true
        });
    }
}

/// Follows the pushes of one table; opened again with growing pauses after a loss.
async fn follow_all(router: &Weak<Router>, table: &str) {
    tokio::time::sleep(ROUTE_WATCH_AFTER).await;
    let mut backoff = Backoff::up_to(WATCH_BACKOFF_MAX);
    loop {
        let Some((sources, mut stop)) = router.upgrade().map(|router| (router.sources(), router.stopped()))
        else {
            return;
        };
        for address in sources {
            let following = follow(router, &address, table);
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

async fn follow(router: &Weak<Router>, address: &str, table: &str) -> Followed {
    let Some(client) = router.upgrade().map(|router| route_client(&router.channels, address)) else {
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
        let Some(router) = router.upgrade() else { return Followed::Gone };
        if !router.routes.knows(table) || !router.routes.apply_push(table, push) {
            return Followed::Gone;
        }
        worked = true;
    }
    if worked { Followed::Lost } else { Followed::Refused }
}
