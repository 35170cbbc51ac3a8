//! Where routes come from: masters and tablet servers, asked when a route is needed or in doubt, and
//! one stream of pushes per table in use.

use crate::client::Shared;
use crate::error::Error;
use crate::limits::{ROUTE_NEWS_EVERY, ROUTE_WATCH_AFTER, WATCH_BACKOFF_MAX};
use crate::retry::{Backoff, Deadline};
use crate::survey::{Found, Survey, route_client};
use ebla_proto::v1;
use std::sync::{Arc, Weak};
use tokio::time::Instant;

impl Shared {
    /// Fetches the routes of `table` until the deadline. Those that are known have led nowhere: a
    /// source that knows nothing newer is not believed alone.
    pub(crate) async fn fetch_routes(self: &Arc<Self>, table: &str, deadline: Deadline) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        loop {
            let sources = if self.routes.knows(table) { self.sources_of_news() } else { self.sources() };
            let survey = Survey::new(table, self.routes.version(table));
            match survey.ask(&self.channels, sources, deadline).await {
                Ok(found) => {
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
        match survey.ask(&self.channels, self.sources_of_news(), deadline).await {
            Ok(found) => self.take_routes(table, found),
            Err(error) => tracing::debug!(table, %error, "no server sent new routes"),
        }
    }

    fn take_routes(self: &Arc<Self>, table: &str, found: Option<Found>) {
        let Some(Found { source, map }) = found else { return };
        if map.old_ms == 0 {
            self.remember_source(&source);
        }
        let is_new = !self.routes.knows(table);
        self.routes.put_table(table, map);
        if is_new {
            self.watch_later(table);
        }
    }

    /// Keeps the routes of `table` fresh from soon on, for as long as the client lives and
    /// the table is in use.
    fn watch_later(self: &Arc<Self>, table: &str) {
        if self.begin_watching(table) {
            tokio::spawn(watch(Arc::downgrade(self), table.to_owned()));
        }
    }
}

/// Watches one table until it, its use or the client is gone.
async fn watch(shared: Weak<Shared>, table: String) {
    follow_all(&shared, &table).await;
    if let Some(shared) = shared.upgrade() {
        shared.end_watching(&table);
        shared.routes.forget(&table);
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
