//! Reads that any copy may answer: the copies are tried for a moment, then the leader.

use crate::client::{Client, Place, Taker};
use crate::error::Error;
use crate::limits::COPY_READ_TIMEOUT;
use crate::pipe::{Call, expect_get};
use crate::retry::Deadline;
use crate::row::Cell;
use crate::session::SessionToken;
use bytes::Bytes;
use ebla_kernel::op::check_key;
use ebla_proto::clock::whole_ms;
use ebla_proto::v1;
use rand::seq::SliceRandom as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// What a read must see.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consistency {
    /// Every write that was acknowledged before the read began; the leader answers.
    Linearizable,
    /// Everything but the last so much; any copy answers.
    Bounded(Duration),
    /// The write that this token names; any copy answers.
    Session(SessionToken),
}

impl Consistency {
    /// A get that asks for it, without table and key.
    pub(crate) fn to_wire(self) -> v1::GetRequest {
        let (kind, staleness_ms, session) = match self {
            Self::Linearizable => (v1::Consistency::Linearizable, 0, None),
            Self::Bounded(staleness) => (v1::Consistency::Bounded, whole_ms(staleness), None),
            Self::Session(token) => (v1::Consistency::Session, 0, Some(token.to_wire())),
        };
        v1::GetRequest { consistency: kind as i32, staleness_ms, session, ..v1::GetRequest::default() }
    }
}

impl Client {
    /// A row as `consistency` wants it. A copy chosen by chance is asked first, with the shape `crdt` the
    /// nearest one, and the leader when no copy can answer soon.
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
        let request = consistency.to_wire();
        match consistency {
            Consistency::Linearizable => {}
            Consistency::Bounded(_) | Consistency::Session(_) => {
                if let Some(answer) = self.ask_a_replica(table, &key, &request).await {
                    return Cell::from_wire(answer?);
                }
            }
        }
        let taker = match consistency {
            Consistency::Linearizable | Consistency::Session(_) => Taker::AnyCopy,
            Consistency::Bounded(_) => Taker::Leader,
        };
        self.get_cell((table, &key), taker, &request).await
    }

    /// Sends a get of the wire protocol to the leader of its row, or with the shape `crdt` to the nearest copy.
    ///
    /// # Errors
    /// As [`Self::get`].
    #[doc(hidden)]
    pub async fn forward_get(&self, mut request: v1::GetRequest) -> Result<v1::GetResponse, Error> {
        let (table, key) = (std::mem::take(&mut request.table), std::mem::take(&mut request.key));
        check_key(&key)?;
        let is_newest = request.at_ts == 0 && request.consistency() != v1::Consistency::Bounded;
        self.get_response((&table, &key), if is_newest { Taker::AnyCopy } else { Taker::Leader }, &request)
            .await
    }

    /// The newest version of a row of a table with the shape `crdt`, as `copies` of its copies together know
    /// it. The nearest copy answers, after it has asked the others.
    ///
    /// # Errors
    /// As [`Self::get`]; `UNAVAILABLE` when fewer copies can be reached until the deadline.
    pub async fn get_merged(
        &self,
        table: &str,
        key: impl Into<Bytes>,
        copies: u32,
    ) -> Result<Option<Cell>, Error> {
        let key = key.into();
        check_key(&key)?;
        let request = v1::GetRequest { merged_copies: copies, ..Consistency::Linearizable.to_wire() };
        self.get_cell((table, &key), Taker::AnyCopy, &request).await
    }

    /// A read at a timestamp. While the leader does not answer, the other copies are asked, too: a server that has
    /// restarted without masters answers for the past.
    pub(crate) async fn get_past(
        &self,
        table: &str,
        key: &Bytes,
        request: &v1::GetRequest,
    ) -> Result<Option<Cell>, Error> {
        let from_copy = async {
            loop {
                tokio::time::sleep(COPY_READ_TIMEOUT).await;
                if let Some(Ok(answer)) = Box::pin(self.ask_a_replica(table, key, request)).await {
                    return answer;
                }
            }
        };
        tokio::select! {
            biased;
            cell = self.get_cell((table, key), Taker::Leader, request) => cell,
            answer = from_copy => Cell::from_wire(answer),
        }
    }

    /// The answer of some copy; none when no copy answers soon, and the leader may.
    async fn ask_a_replica(
        &self,
        table: &str,
        key: &Bytes,
        request: &v1::GetRequest,
    ) -> Option<Result<v1::GetResponse, Error>> {
        let deadline = Deadline::after(self.timeout);
        let route = self.find_route(table, Place::At(key), deadline).await.ok()?;
        let is_crdt = self.known_shape(table).is_crdt();
        let mut addresses = match is_crdt {
            // The nearest copy knows its own writes best.
            true if request.session.is_some() => return None,
            // Each place has a copy, and may be cut off from the others.
            true => vec![self.nearest_copy(table, route.tablet_id, deadline).await.ok()?],
            false => route.replicas,
        };
        addresses.shuffle(&mut rand::rng());
        let until = Instant::now() + COPY_READ_TIMEOUT.min(deadline.left() / 2);
        for address in &addresses {
            let get = async {
                let call = Call::get((table, key), request);
                let pending = self.shared.pipes.call((&self.shared.channels, address), call)?;
                expect_get(pending.answer().await)
            };
            match tokio::time::timeout_at(until, get).await {
                Ok(Ok(response)) => return Some(Ok(response)),
                Ok(Err(error)) if !error.is_retryable() => return Some(Err(error)),
                Ok(Err(error)) => tracing::debug!(table, %error, "a copy did not answer"),
                Err(_) => break,
            }
        }
        if let Some(address) = addresses.pop().filter(|_| is_crdt) {
            // If its process has gone, later reads ask the next nearest one.
            let shared = Arc::clone(&self.shared);
            tokio::spawn(async move { shared.doubt(&address).await });
        }
        None
    }
}
