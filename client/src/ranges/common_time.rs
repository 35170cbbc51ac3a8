//! The timestamp of a read over several leaders: the latest of their clocks.

use super::scan::Scan;
use crate::client::{Client, Internal};
use crate::connections::{Deadline, Lane};
use crate::error::Error;
use crate::limits::{LEADER_TIME_PATIENCE, SILENT_CLOCK_PATIENCE};
use bytes::Bytes;
use ebla_kernel::clocks::latest;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_proto::error::Reason;
use ebla_proto::v1::ReadClockRequest;
use ebla_proto::v1::reader_service_client::ReaderServiceClient;
use futures::future::{BoxFuture, join_all, select_ok};
use std::collections::HashMap;
use std::sync::{MutexGuard, PoisonError};
use tokio::time::{Instant, sleep_until, timeout};

impl Client {
    /// The time of the cluster, above everything that was acknowledged before. It is not the wall
    /// clock of this machine: count by it how long ago something was.
    ///
    /// # Errors
    /// As [`Self::count`].
    pub async fn now(&self, table: &str) -> Result<Hlc, Error> {
        let first = Bytes::new();
        self.route(table, &first).await?;
        match self.latest(table, self.routes().key_per_leader(table, &KeyRange::all())).await? {
            Some(latest) => Ok(latest),
            None => self.time_at(table, first).await,
        }
    }

    /// None if the server's release lacks the call.
    async fn read_clock(self, address: String) -> Result<Option<Hlc>, Error> {
        let mut service = ReaderServiceClient::new(self.channels().get(&address, Lane::Calls)?);
        let time = match timeout(LEADER_TIME_PATIENCE, service.read_clock(ReadClockRequest {})).await {
            Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => None,
            Ok(response) => Some(Hlc(response?.get_ref().now_ts)),
            Err(_) => return Err(Error::timed_out("the read of a clock", LEADER_TIME_PATIENCE, None)),
        };
        self.silent_clocks().remove(&address);
        Ok(time)
    }

    fn silent_clocks(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        self.router().distances.silent_clocks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The timestamp for a read of `range`, if several servers lead it: the first one may be behind what another has
    /// acknowledged. With none, the first leader chooses the timestamp.
    ///
    /// # Errors
    /// As [`Self::route`], when no leader answers, and when one stays too far ahead of the others.
    pub async fn common_time(&self, table: &str, range: &KeyRange) -> Result<Option<Hlc>, Error> {
        self.route(table, range.start()).await?;
        match self.routes().key_per_leader(table, range) {
            keys if keys.len() > 1 => self.latest(table, keys).await,
            _ => Ok(None),
        }
    }

    /// A time above all that the leaders of `keys` have acknowledged: the latest of their clocks. If one is so far
    /// ahead that the others would refuse its time, it waits until they have passed its first answer.
    ///
    /// A silent leader must not block a scan that may never reach its tablets. After the greatest clock offset, every
    /// other clock has passed its writes. So any reading from then on will do.
    async fn latest(&self, table: &str, keys: Vec<Bytes>) -> Result<Option<Hlc>, Error> {
        let deadline = Deadline::after(self.timeout);
        let ask = |key| timeout(LEADER_TIME_PATIENCE, self.time_at(table, key));
        let mut next_round = Instant::now() + LEADER_TIME_PATIENCE;
        let answers = join_all(keys.clone().into_iter().map(ask)).await;
        let misses_one = answers.iter().any(|answer| match answer {
            Ok(Ok(_)) => false,
            Ok(Err(error)) => matches!(error.reason(), Reason::TimedOut | Reason::Unavailable),
            Err(_) => true,
        });
        let heard: Vec<(Hlc, Bytes)> = (answers.into_iter().zip(keys.clone()))
            .filter_map(|(answer, key)| Some((answer.ok()?.ok()?, key)))
            .collect();
        let foremost = heard.iter().max();
        let chosen = latest(heard.iter().map(|(time, _)| *time).collect());
        if !misses_one && chosen == foremost.map(|(time, _)| *time) {
            return Ok(chosen);
        }
        loop {
            sleep_until(next_round).await;
            next_round = Instant::now() + LEADER_TIME_PATIENCE;
            let again: Vec<_> = heard.iter().map(|(_, key)| ask(key.clone())).collect();
            let times = join_all(again).await;
            let time = match latest(times.into_iter().flatten().flatten().collect()) {
                Some(time) => time,
                None => select_ok(keys.clone().into_iter().map(|key| self.time_at(table, key))).await?.0,
            };
            let Some((ahead, key)) = foremost.filter(|(ahead, _)| *ahead > time) else {
                return Ok(Some(time));
            };
            if deadline.left() <= LEADER_TIME_PATIENCE {
                let server = self.route(table, key).await?.leader.unwrap_or_default();
                let message = format!(
                    "the timestamps of tablet server {server} are at least {} ms ahead of the others, so a read of \
                     {table} could miss its writes: try again then, or stop that server if `ebla status` names it",
                    ahead.ms() - time.ms()
                );
                return Err(Error::new(Reason::Unavailable, message));
            }
        }
    }

    /// A key in the tablet of `key` that cannot have a row. So a read of it waits for no prepared row.
    fn reserved_key_near(&self, table: &str, key: &Bytes) -> Option<Bytes> {
        let (near, routes) = (KeyRange::rowless(key).start().clone(), self.routes());
        (near.starts_with(key) && routes.tablet_id(table, &near) == routes.tablet_id(table, key))
            .then_some(near)
    }

    /// The time of the server that leads the tablet of `key`.
    fn time_at<'a>(&'a self, table: &'a str, key: Bytes) -> BoxFuture<'a, Result<Hlc, Error>> {
        Box::pin(async move {
            let told = match self.known_shape(table) {
                Shape::Series { .. } => self.series_time(table, &key).await,
                // Scans of what copies have taken locally have no common time.
                Shape::Log { .. } | Shape::Crdt { .. } => self.log_time(table, &key).await,
                Shape::Dialect => Internal(self).edit_time(table, key).await,
                Shape::Rows => {
                    let key = self.reserved_key_near(table, &key).unwrap_or(key);
                    let end = successor(&key);
                    self.count(table, Scan::range(key, end)).await.map(|counted| counted.ts)
                }
            };
            match told {
                Ok(ts) => Ok(ts),
                // A server says the time also to a caller that may not read the key, and of a table of any shape.
                Err(error) if matches!(error.reason(), Reason::PermissionDenied | Reason::WrongShape) => {
                    let time_ms = error.fact("time_ms").and_then(|ms| ms.parse().ok());
                    time_ms.map(|ms| Hlc::new(ms, u16::MAX)).ok_or(error)
                }
                Err(error) => Err(error),
            }
        })
    }
}

impl Internal<&Client> {
    /// The latest clock of all tablet servers, for a snapshot whose tables are not known yet. After the greatest clock
    /// offset, the others have passed the writes of a silent one. Servers before release 0.6.0 are left out.
    pub async fn latest_clock(self) -> Option<Hlc> {
        let (began, servers) = (Instant::now(), self.router().servers());
        let ask = |address: &String| {
            let was_silent = self.silent_clocks().contains_key(address);
            // The call goes on after the wait, and so finds a distant server that has returned.
            let call = tokio::spawn(self.0.clone().read_clock(address.clone()));
            timeout(if was_silent { SILENT_CLOCK_PATIENCE } else { LEADER_TIME_PATIENCE }, call)
        };
        let mut answers = join_all(servers.iter().map(ask)).await;
        let since = |address: &String| *self.silent_clocks().entry(address.clone()).or_insert(began);
        let silent = servers.iter().zip(&answers).filter(|(_, answer)| !matches!(answer, Ok(Ok(Ok(_)))));
        let passed_at = silent.map(|(address, _)| since(address) + LEADER_TIME_PATIENCE).max();
        if let Some(passed_at) = passed_at.filter(|at| *at > began) {
            sleep_until(passed_at).await;
            answers = join_all(servers.iter().map(ask)).await;
        }
        self.silent_clocks().retain(|address, _| servers.contains(address));
        latest(answers.into_iter().filter_map(|answer| answer.ok()?.ok()?.ok()?).collect())
    }

    /// The server that leads all tablets of a table, as far as the client knows.
    ///
    /// # Errors
    /// As [`Client::route`].
    pub async fn only_leader(self, table: &str) -> Result<Option<String>, Error> {
        let first = self.route(table, &Bytes::new()).await?;
        let is_alone =
            first.end.is_empty() || self.routes().key_per_leader(table, &KeyRange::all()).len() == 1;
        Ok(first.leader.filter(|_| is_alone))
    }
}
