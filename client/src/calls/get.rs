//! Gets. Where any copy may answer, the copies are tried as `routes/hedge.rs` plans it, then the leader.

use super::row::Cell;
use super::session::SessionToken;
use crate::client::{Client, Internal, Shared};
use crate::connections::{Call, Deadline, expect_get};
use crate::error::Error;
use crate::limits::{COPY_READ_TIMEOUT, HEDGE_READ_AFTER};
use crate::retries::{ServedBy, TableKey, Target};
use crate::routes::{Hedging, Lookup};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::check_key;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use rand::seq::SliceRandom as _;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// What a read must see.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consistency {
    /// Every write that was acknowledged before the read began; the leader answers.
    Linearizable,
    /// Everything but the last so much; any copy answers.
    Bounded(Duration),
    /// The write that this token names; any copy answers.
    Session(SessionToken),
    /// In a table with the shape `crdt`: what so many of its copies together know. The nearest copy answers, after it
    /// has asked the others. The read fails with `UNAVAILABLE` if fewer can be reached.
    Merged(u32),
}

impl Consistency {
    /// A get that asks for it, without table and key.
    pub(crate) fn to_wire(self) -> v1::GetRequest {
        let (kind, staleness_ms, session) = match self {
            Self::Merged(merged_copies) => {
                return v1::GetRequest { merged_copies, ..Self::Linearizable.to_wire() };
            }
            Self::Linearizable => (v1::Consistency::Linearizable, 0, None),
            Self::Bounded(staleness) => (v1::Consistency::Bounded, whole_ms(staleness), None),
            Self::Session(token) => (v1::Consistency::Session, 0, Some(token.to_wire())),
        };
        v1::GetRequest { consistency: kind as i32, staleness_ms, session, ..v1::GetRequest::default() }
    }
}

impl Client {
    /// The newest version of a row; none when there is no such row.
    ///
    /// # Errors
    /// `BAD_REQUEST`, `TABLE_NOT_FOUND`, `UNAVAILABLE`, `TIMED_OUT` and what a server reports.
    pub async fn get(&self, table: &str, key: impl Into<Bytes>) -> Result<Option<Cell>, Error> {
        self.get_version(table, key.into(), None).await
    }

    /// The version of a row at a timestamp.
    ///
    /// # Errors
    /// As [`Self::get`], and `TIMESTAMP_OUT_OF_RANGE` when it is no longer kept.
    pub async fn get_at(&self, table: &str, key: impl Into<Bytes>, at: Hlc) -> Result<Option<Cell>, Error> {
        self.get_version(table, key.into(), Some(at)).await
    }

    async fn get_version(&self, table: &str, key: Bytes, at: Option<Hlc>) -> Result<Option<Cell>, Error> {
        check_key(&key)?;
        let how = v1::GetRequest { at_ts: at.map_or(0, |at| at.0), ..Consistency::Linearizable.to_wire() };
        let row = TableKey { table, key: &key };
        Cell::from_wire(match at {
            None => self.get_response(row, ServedBy::AnyCopy, &how).await?,
            // What a copy has taken locally has no place in the order of all writes yet.
            Some(_) => Box::pin(self.get_or_ask_copies(row, ServedBy::Leader, &how)).await?,
        })
    }

    /// Asks for a row in a frame, again and again until it succeeds, is refused for good, or the deadline passes.
    /// `how` has all fields but table and key.
    pub(crate) fn get_response(
        &self,
        row: TableKey<'_>,
        served_by: ServedBy,
        how: &v1::GetRequest,
    ) -> impl Future<Output = Result<v1::GetResponse, Error>> {
        let ask = move |target: Target, deadline| async move {
            self.on_pipe(row, &target, deadline, Call::get(row.table, row.key, how)).await.map(expect_get)
        };
        self.until_answered(row, served_by, ask)
    }

    /// A row as `consistency` wants it. Bounded and session reads are spread over all copies, with the shape `crdt`
    /// over the nearest ones. They avoid a slow copy, and ask a second one when the first is late.
    ///
    /// # Errors
    /// As [`Self::get`], and `WRITE_LOST` when a failover dropped the write that a session
    /// token names.
    pub async fn get_with(
        &self,
        table: &str,
        key: impl Into<Bytes>,
        consistency: Consistency,
    ) -> Result<Option<Cell>, Error> {
        let key = key.into();
        check_key(&key)?;
        Cell::from_wire(self.get_routed(TableKey { table, key: &key }, &consistency.to_wire()).await?)
    }

    async fn get_routed(&self, row: TableKey<'_>, how: &v1::GetRequest) -> Result<v1::GetResponse, Error> {
        let is_bounded = how.consistency() == v1::Consistency::Bounded;
        let served_by = if how.at_ts == 0 && !is_bounded { ServedBy::AnyCopy } else { ServedBy::Leader };
        if !is_bounded && how.consistency() != v1::Consistency::Session {
            return self.get_response(row, served_by, how).await;
        }
        let began = Instant::now();
        if let Some(answer) = Box::pin(self.ask_copies(row, how, &self.shared.hedging)).await {
            return answer;
        }
        // Whole seconds, because an error names the timeout.
        let spent = Duration::from_secs(began.elapsed().as_secs()).min(self.timeout / 2);
        let client = self.with_timeout(self.timeout.saturating_sub(spent));
        Box::pin(client.get_or_ask_copies(row, served_by, how)).await
    }

    /// As [`Self::get_response`], but while that has no answer, all copies are asked again and again: a server that
    /// has restarted without masters answers for the past.
    pub(crate) async fn get_or_ask_copies(
        &self,
        row: TableKey<'_>,
        served_by: ServedBy,
        request: &v1::GetRequest,
    ) -> Result<v1::GetResponse, Error> {
        let from_copy = async {
            loop {
                tokio::time::sleep(COPY_READ_TIMEOUT).await;
                // Healthy followers may refuse such a read, so other reads must not learn from it.
                let hedging = Hedging::default();
                if let Some(Ok(answer)) = Box::pin(self.ask_copies(row, request, &hedging)).await {
                    return answer;
                }
            }
        };
        tokio::select! {
            biased;
            answer = self.get_response(row, served_by, request) => answer,
            answer = from_copy => Ok(answer),
        }
    }

    /// Asks each copy at most once, for at most half of the timeout.
    async fn ask_copies(
        &self,
        TableKey { table, key }: TableKey<'_>,
        how: &v1::GetRequest,
        hedging: &Hedging,
    ) -> CopyAnswer {
        let deadline = Deadline::after(self.timeout);
        let mut route = self.router().find_route(table, Lookup::At(key), deadline).await.ok()?;
        let copies = if self.known_shape(table).is_crdt() {
            // Each place has a copy, and may be cut off from the others.
            self.router().copies_by_distance(table, route.tablet_id, deadline).await.ok()?
        } else {
            route.replicas.shuffle(&mut rand::rng());
            route.replicas
        };
        let (shared, call, began) = (&*self.shared, || Call::get(table, key, how), Instant::now());
        let (plan, end) = (hedging.plan(copies, began), began + deadline.left() / 2);
        if let Some(address) = plan.probe {
            tokio::spawn(probe(Arc::clone(&self.shared), address, call()));
        }
        let mut rest = plan.copies.iter();
        loop {
            let sent = Instant::now();
            let address = rest.next().filter(|_| sent < end)?;
            let mut first = pin!(ask_copy(shared, hedging, address, call()));
            match timeout_at(end.min(sent + plan.hedge_after), first.as_mut()).await {
                Ok(None) => continue,
                Ok(answer) => return answer,
                // Other reads avoid it from now on.
                Err(_) => hedging.note_silence(address, sent.elapsed(), Instant::now()),
            }
            let is_hedged = !rest.as_slice().is_empty() && Instant::now() < end && hedging.take_hedge();
            let second = async {
                for other in rest.by_ref() {
                    if let Some(answer) = ask_copy(shared, hedging, other, call()).await {
                        return Some(answer);
                    }
                }
                None
            };
            let either = async {
                tokio::select! {
                    biased;
                    Some(answer) = first => Some(answer),
                    Some(answer) = second, if is_hedged => Some(answer),
                    else => None,
                }
            };
            let until = end.min(sent + plan.hedge_after + COPY_READ_TIMEOUT);
            if let Ok(Some(answer)) = timeout_at(until, either).await {
                return Some(answer);
            }
        }
    }
}

impl Internal<&Client> {
    /// Sends a get of the wire protocol to a server that may answer it.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn forward_get(self, mut request: v1::GetRequest) -> Result<v1::GetResponse, Error> {
        let (table, key) = (std::mem::take(&mut request.table), std::mem::take(&mut request.key));
        check_key(&key)?;
        self.get_routed(TableKey { table: &table, key: &key }, &request).await
    }
}

/// A row or a final error. None if another server may do better.
type CopyAnswer = Option<Result<v1::GetResponse, Error>>;

/// Asks one copy, and notes its latency.
async fn ask_copy(shared: &Shared, hedging: &Hedging, address: &str, call: Call) -> CopyAnswer {
    let wait = CopyWait { hedging, address, since: Instant::now() };
    let answer = match shared.call(address, call) {
        Ok(pending) => expect_get(pending.answer().await),
        Err(error) => Err(error),
    };
    let now = Instant::now();
    let Err(error) = &answer else {
        hedging.note_answer(address, now - wait.since, now);
        return Some(answer);
    };
    tracing::debug!(address, %error, "a copy did not answer");
    // The limit of one token says nothing about the server.
    if error.is_retryable() && error.reason() != Reason::RateLimited {
        hedging.note_silence(address, COPY_READ_TIMEOUT, now);
    }
    // Another copy may have newer metadata, more history, or a better disk.
    let is_local = matches!(
        error.reason(),
        Reason::TableNotFound | Reason::TableRestoring | Reason::TimestampOutOfRange | Reason::Corrupt
    );
    if is_local || error.is_retryable() { None } else { Some(answer) }
}

/// Repeats a read at a slow copy, only for its latency.
async fn probe(shared: Arc<Shared>, address: String, call: Call) {
    let _ = timeout(COPY_READ_TIMEOUT, ask_copy(&shared, &shared.hedging, &address, call)).await;
}

/// Notes how long a copy was silent, also when its read is abandoned.
struct CopyWait<'a> {
    hedging: &'a Hedging,
    address: &'a str,
    since: Instant,
}

impl Drop for CopyWait<'_> {
    fn drop(&mut self) {
        let now = Instant::now();
        if now - self.since >= HEDGE_READ_AFTER {
            self.hedging.note_silence(self.address, now - self.since, now);
        }
    }
}
