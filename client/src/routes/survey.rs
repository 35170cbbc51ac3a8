//! Where a table's tablets are, as several sources say.
//!
//! Any master or tablet server may be cut off from the rest of the cluster and have an old map. The
//! client uses the map of a source that calls it old only when no other source has a newer one. When the
//! known map led to no leader, one source that repeats it is not enough. The client asks the sources in
//! turn, and a silent one delays the next only for a moment.

use super::fetch::{FetchedRoutes, all_pages};
use super::router::Router;
use crate::connections::Deadline;
use crate::error::{Error, unreachable};
use crate::limits::{ROUTE_OLD_OPINIONS, ROUTE_OPINIONS, ROUTE_STAGGER};
use bytes::Bytes;
use ebla_kernel::definition::MARK;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use futures::stream::{FuturesUnordered, StreamExt as _};

/// Gives the addresses to ask, in order.
pub(crate) type Sources = fn(&Router) -> Vec<String>;

/// What is asked, and what was answered so far.
#[derive(Default, Debug)]
pub(crate) struct Survey<'a> {
    table: &'a str,
    /// Version of the map that is in doubt, 0 for none: only a newer one settles the question.
    doubted: u64,
    /// Version of the map that is trusted so far, 0 for none.
    known: u64,
    present: Option<FetchedRoutes>,
    old: Option<FetchedRoutes>,
    opinions: usize,
    opinions_wanted: usize,
    old_opinions: usize,
    missing: Option<Error>,
    /// A master says that a DDL commit may be creating the table.
    awaited: Option<Error>,
    /// Why a source answers no question of this client.
    refused: Option<Error>,
    failed: Vec<String>,
}

impl<'a> Survey<'a> {
    /// Asks for the routes of `table`; `doubted` is the version of those that have led nowhere.
    pub(crate) fn new(table: &'a str, doubted: u64) -> Self {
        Self { table, doubted, opinions_wanted: ROUTE_OPINIONS, ..Self::default() }
    }

    /// Asks only whether there is anything newer.
    pub(crate) fn for_news(table: &'a str, known: u64) -> Self {
        Self { known, ..Self::new(table, known) }
    }

    /// The same without any doubt, so one source is enough.
    pub(crate) fn for_poll(table: &'a str, known: u64) -> Self {
        Self { opinions_wanted: 1, ..Self::for_news(table, known) }
    }

    /// Asks `sources` until the question is settled or all have spoken. None: there is nothing new.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND` when no source knows the table, `PERMISSION_DENIED` when the client may not know it,
    /// `BAD_REQUEST` and `UNAUTHENTICATED` when no source lets the client ask, `UNAVAILABLE` when none
    /// answers.
    pub(crate) async fn ask(
        mut self,
        router: &Router,
        sources: Sources,
        deadline: Deadline,
    ) -> Result<Option<FetchedRoutes>, Error> {
        // A silent server soon loses its place as the first source. A silent master would keep it, and all turns.
        let mut turn = match router.users() {
            Some(users) if !sources(router).first().is_some_and(|first| users.is_master(first)) => {
                users.turn(deadline).await
            }
            Some(_) | None => None,
        };
        // The order may have changed during the wait.
        let mut unasked = sources(router).into_iter();
        let ask_one = |source: String, request| async move {
            let answer = match router.users() {
                Some(users) => users.fetch(&router.channels, &source, request, deadline).await,
                None => all_pages(&router.channels, &source, request, deadline).await,
            };
            (source, answer)
        };
        let mut asked = FuturesUnordered::new();
        loop {
            let next = if deadline.has_passed() { None } else { unasked.next() };
            let is_last = next.is_none();
            asked.extend(next.map(|source| ask_one(source, self.request())));
            if asked.is_empty() {
                return self.result();
            }
            let answer = tokio::time::timeout(ROUTE_STAGGER, asked.next()).await;
            drop(turn.take());
            let answer = match answer {
                Ok(answer) => answer,
                // When all were asked, those that have answered are believed before silent ones are
                // waited for.
                Err(_) if is_last && self.opinions + self.old_opinions > 0 => return self.result(),
                Err(_) if is_last => asked.next().await,
                Err(_) => continue,
            };
            if let Some((source, answer)) = answer
                && self.take(&source, answer)
            {
                return self.result();
            }
        }
    }

    fn request(&self) -> v1::GetRoutesRequest {
        v1::GetRoutesRequest {
            table: self.table.to_owned(),
            paged: true,
            resume: Bytes::new(),
            reads_old_ms: true,
            newer_than: self.newer_than(),
            tablet_id: 0,
        }
    }

    /// What is not above this version needs not be sent.
    fn newer_than(&self) -> u64 {
        self.present.as_ref().map_or(self.known, |fetched| fetched.map.version)
    }

    /// Takes an answer. Whether it settles the question.
    fn take(&mut self, source: &str, answer: Result<FetchedRoutes, Error>) -> bool {
        let fetched = match answer {
            Ok(fetched) => fetched,
            Err(error) if error.reason() == Reason::TableNotFound => {
                self.missing = Some(error);
                return false;
            }
            Err(error) if error.fact(MARK).is_some() => {
                self.awaited = Some(error);
                return false;
            }
            // All sources have the same rights.
            Err(error) if error.reason() == Reason::PermissionDenied => {
                self.missing = Some(error);
                return true;
            }
            // Another source may know a newer token, take this connection, or have heard less of this client.
            Err(error)
                if matches!(
                    error.reason(),
                    Reason::Unauthenticated | Reason::BadRequest | Reason::RateLimited
                ) =>
            {
                self.refused.get_or_insert(error);
                return false;
            }
            Err(error) => {
                self.failed.push(format!("{source} ({error})"));
                return false;
            }
        };
        let (is_old, version) = (fetched.map.old_ms > 0, fetched.map.version);
        let has_table = fetched.map.tables.iter().any(|table| table.name == self.table);
        if !has_table && version > self.newer_than() {
            self.missing = Some(table_not_found(self.table));
            return false;
        }
        let known = if is_old { &mut self.old } else { &mut self.present };
        if has_table && known.as_ref().is_none_or(|known| known.map.version < version) {
            *known = Some(fetched);
        }
        if is_old {
            self.old_opinions += 1;
            return self.old_opinions >= ROUTE_OLD_OPINIONS;
        }
        self.opinions += 1;
        (has_table && version > self.doubted) || self.opinions >= self.opinions_wanted
    }

    fn result(self) -> Result<Option<FetchedRoutes>, Error> {
        let has_answers = self.opinions + self.old_opinions > 0;
        match self.present.or(self.old) {
            Some(fetched) => Ok(Some(fetched)),
            None if has_answers => Ok(None),
            None => Err(self
                .awaited
                .or(self.missing)
                .or(self.refused)
                .unwrap_or_else(|| unreachable(&self.failed))),
        }
    }
}

fn table_not_found(table: &str) -> Error {
    let hint =
        format!("there is no table {table:?}: see `ebla table list`, or create it with `ebla table create`");
    Error::new(Reason::TableNotFound, hint)
}
