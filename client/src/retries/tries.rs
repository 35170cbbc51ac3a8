//! The tries of one request: which server gets the next one, and whether there is a next one.

use super::silence::{TableKey, Target, Unanswered};
use crate::client::{Client, Outwaited};
use crate::connections::{Backoff, Deadline, Lane};
use crate::error::Error;
use crate::limits::COPY_SILENCE_MAX;
use crate::routes::{Leader, Lookup, TabletRoute};
use bytes::Bytes;
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::{Response, Status};

/// Which copy of a tablet may take a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ServedBy {
    Leader,
    /// The nearest copy in tables whose every copy takes reads and writes, and the leader in all others.
    AnyCopy,
}

impl ServedBy {
    /// How long a copy may be silent before another one is asked.
    fn silence(self) -> Option<Duration> {
        match self {
            Self::Leader => None,
            Self::AnyCopy => Some(COPY_SILENCE_MAX),
        }
    }
}

/// The tries of one request.
#[derive(Debug)]
pub(crate) struct Tries {
    pub(crate) deadline: Deadline,
    backoff: Backoff,
    /// Address that the last server named as the leader.
    hint: Option<String>,
    /// When the present try looked for its route.
    pub(crate) began: Instant,
    /// The first try follows at once, so it needs no look at the clock.
    is_starting: bool,
    count: u32,
    /// How long a copy may be silent before another one is asked, where every copy does what is wanted; none
    /// when only the leader will do.
    any_copy: Option<Duration>,
    /// The copy that was asked last.
    copy: Option<String>,
    /// Copies that did not do it.
    passed: Vec<String>,
    /// The only copy that will do: it may have done it before.
    bound: Option<String>,
    /// What a copy lacked that the caller wants to see.
    behind: Option<Error>,
}

impl Tries {
    pub(crate) fn new(deadline: Deadline, served_by: ServedBy) -> Self {
        Self { began: Instant::now(), is_starting: false, ..Self::starting(deadline, served_by.silence()) }
    }

    /// Tries whose deadline was set just now.
    pub(crate) fn starting(deadline: Deadline, any_copy: Option<Duration>) -> Self {
        let (hint, count, copy, passed, bound, behind) = Default::default();
        let (backoff, began, is_starting) = (Backoff::new(), deadline.start(), true);
        Self { deadline, backoff, hint, began, is_starting, count, any_copy, copy, passed, bound, behind }
    }

    /// What may have been done at the copy that was asked last is only done again there.
    pub(crate) fn bind(&mut self) {
        self.bound = self.bound.take().or_else(|| self.copy.clone());
    }

    /// Learns from a failed try and waits for the next. False when the deadline has passed.
    pub(crate) async fn again(&mut self, client: &Client, table: &str, error: &Error) -> bool {
        let router = client.router();
        self.count += 1;
        if let Some(copy) = self.copy.take() {
            if matches!(error.reason(), Reason::Unavailable | Reason::Draining | Reason::TimedOut) {
                router.distances.lose(&copy);
            }
            if error.reason() == Reason::CopyBehind {
                self.behind = Some(error.clone());
            }
            if self.bound.is_none() {
                self.passed.push(copy);
                return !self.deadline.has_passed();
            }
        }
        self.passed.clear();
        self.hint = error.fact("leader").filter(|hint| hint.contains(':')).map(str::to_owned);
        // No push corrects the routes of a user.
        if self.hint.is_some() && self.count == 1 && router.users().is_none() {
            return !self.deadline.has_passed();
        }
        if !self.backoff.pause(self.deadline, error).await {
            return false;
        }
        if error.is_about_the_route() {
            // A failed refresh leaves the old route in place; the next try tells.
            let refreshed = router.refresh(table, self.began, self.deadline).await;
            if let Err(error) = refreshed {
                tracing::debug!(table, %error, "cannot refresh the routes");
            }
        }
        !self.deadline.has_passed()
    }
}

impl Client {
    /// Makes a gRPC call that may be run twice at the leader of `key`, again and again until it
    /// succeeds, is refused for good, or the deadline passes.
    pub(crate) async fn at_leader<T, F>(
        &self,
        table: &str,
        key: &Bytes,
        lane: Lane,
        call: impl Fn(Line) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let call = |line| async { Ok(call(line).await?.into_inner()) };
        self.at_server(TableKey { table, key }, ServedBy::Leader, lane, call).await
    }

    /// The same at any server that may take the call, for a caller that judges each answer itself.
    pub(crate) async fn at_server<T, F>(
        &self,
        row: TableKey<'_>,
        served_by: ServedBy,
        lane: Lane,
        call: impl Fn(Line) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let call = &call;
        let ask = |target: Target, deadline| async move {
            let call = pin!(async { call(self.channels().get(&target.address, lane)?).await });
            self.while_leading(row, &target, deadline, call).await
        };
        self.until_answered(row, served_by, ask).await
    }

    /// Lets `ask` try one server after the other, until one answers or refuses for good, or the deadline passes.
    pub(crate) async fn until_answered<T, F>(
        &self,
        TableKey { table, key }: TableKey<'_>,
        served_by: ServedBy,
        ask: impl Fn(Target, Deadline) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Result<T, Error>, Unanswered>>,
    {
        let mut tries = Tries::starting(Deadline::after(self.timeout), served_by.silence());
        loop {
            let answer = match self.target_in_time(table, key, &mut tries).await {
                Some(Ok(target)) => ask(target, tries.deadline).await,
                Some(Err(error)) => Ok(Err(error)),
                None => Err(Unanswered::TimedOut),
            };
            let failure = match answer {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => Ok(error),
                Err(unanswered) => Err(unanswered),
            };
            Box::pin(self.before_next_try(table, &mut tries, failure)).await?;
        }
    }

    /// Learns from the refusal of a try, or from its silence, and waits for the next one.
    ///
    /// # Errors
    /// For the caller, if no further try follows.
    pub(crate) async fn before_next_try(
        &self,
        table: &str,
        tries: &mut Tries,
        failure: Result<Error, Unanswered>,
    ) -> Result<(), Error> {
        let error = match failure {
            Ok(error) if tries.deadline.waits_for_copies(&error) => error,
            Ok(error) if !error.is_worth_a_retry() => return Err(error),
            Ok(error) | Err(Unanswered::Moved(error)) => error,
            Err(Unanswered::TimedOut) => {
                return Err(Error::timed_out("the request", self.timeout, tries.behind.as_ref()));
            }
        };
        if self.outwaits(&error) {
            tries.deadline = Deadline::after(self.timeout);
        } else if let (Some(Outwaited::RateLimits), Some(wait)) = (self.outwaited, error.throttled_for()) {
            tries.deadline = tries.deadline.throttled(wait + self.timeout);
        }
        if tries.again(self, table, &error).await {
            return Ok(());
        }
        Err(Error::timed_out("the request", self.timeout, Some(&error)))
    }

    /// The server to try next; none when the deadline passes first. Most calls know it, and make no timer.
    pub(crate) async fn target_in_time(
        &self,
        table: &str,
        key: &Bytes,
        tries: &mut Tries,
    ) -> Option<Result<Target, Error>> {
        match self.known_target(table, key, tries) {
            Some(target) => Some(Ok(target)),
            None => Box::pin(timeout_at(tries.deadline.at, self.target(table, key, tries))).await.ok(),
        }
    }

    /// The server to try next.
    pub(crate) async fn target(&self, table: &str, key: &Bytes, tries: &mut Tries) -> Result<Target, Error> {
        if let Some(target) = self.known_target(table, key, tries) {
            return Ok(target);
        }
        let route = self.router().find_route(table, Lookup::At(key), tries.deadline).await?;
        self.target_of(table, &route, tries).await
    }

    /// The server to try next, if the client knows it.
    fn known_target(&self, table: &str, key: &Bytes, tries: &mut Tries) -> Option<Target> {
        let at = if std::mem::take(&mut tries.is_starting) { tries.began } else { Instant::now() };
        tries.began = at;
        if let Some(address) = tries.bound.clone() {
            tries.copy = Some(address.clone());
            return Some(Target { silence: tries.any_copy, ..Target::leader(address, at) });
        }
        if let Some(address) = tries.hint.take() {
            return Some(Target { by_hint: true, ..Target::leader(address, at) });
        }
        if tries.any_copy.is_none() {
            return Some(Target::leader(self.routes().leader(table, key)?, at));
        }
        let Leader { address, tablet_id } = self.routes().exclusive_leader(table, key)?;
        Some(Target { tablet_id: Some(tablet_id), ..Target::leader(address, at) })
    }

    /// The server that is to do what `tries` is about: the leader of the tablet, or the nearest copy if every
    /// copy does it.
    pub(crate) async fn target_of(
        &self,
        table: &str,
        route: &TabletRoute,
        tries: &mut Tries,
    ) -> Result<Target, Error> {
        let Some(silence) = tries.any_copy.filter(|_| self.known_shape(table).is_crdt()) else {
            let leader = route.leader.clone().ok_or_else(|| {
                let hint = format!("tablet {} has no leader now: see `ebla server list`", route.tablet_id);
                Error::new(Reason::Unavailable, hint)
            });
            return Ok(Target::leader(leader?, Instant::now()));
        };
        let mut fresh = self.routes().copies(table, route.tablet_id);
        fresh.retain(|copy| !tries.passed.contains(&copy.address));
        let nearest = self.router().nearest(route.tablet_id, &fresh, tries.deadline).await;
        // What the last copy lacked says more than that no other one is left.
        let address = nearest.map_err(|error| tries.behind.clone().unwrap_or(error))?;
        tries.copy = Some(address.clone());
        Ok(Target { silence: Some(silence), ..Target::leader(address, Instant::now()) })
    }
}
