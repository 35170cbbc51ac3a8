//! The requests of one connection: its allowance, and how a request is read once its bytes are reserved.

use super::limits::{ALLOWANCE_BYTES, OPERATION_WEIGHT, UPLOAD_BYTES_MIN, UPLOAD_PATIENCE};
use super::throttle::{Permit, Throttle};
use super::{Intake, Lease};
use bytes::Bytes;
use ebla_kernel::ids::AccessTokenId;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::time::timeout;

/// Messages that each follow their length: those of a line, or of a gRPC call.
pub trait Source: Send {
    /// Why no further message comes.
    type Error: From<Stalled>;

    /// The length of the next message; none at the end. It reads little of the message itself.
    fn length(&mut self) -> impl Future<Output = Result<Option<usize>, Self::Error>> + Send;

    /// How many bytes of that message are here.
    fn received(&self) -> usize;

    /// Reads that message. Nothing is lost when the future is dropped.
    fn message(&mut self) -> impl Future<Output = Result<Bytes, Self::Error>> + Send;
}

/// A client has paused in the middle of a request while others waited for its bytes.
pub struct Stalled;

/// The way of one connection into the budget.
pub struct Inflow {
    intake: Arc<Intake>,
    /// The used part of its allowance.
    allowed: AtomicUsize,
}

/// The bytes of one request. Keep it until the request is answered.
pub struct Reservation {
    kind: Kind,
    /// Set if other tokens were active when the request was read. Its writes then need permits.
    throttle: Option<(Arc<Throttle>, AccessTokenId)>,
}

enum Kind {
    Allowance(Arc<Inflow>, usize),
    Budget(Lease),
    /// Some writes of a request, which the throttle has admitted.
    Admitted {
        _request: Arc<Reservation>,
        _permit: Permit,
    },
}

/// What a write counts at the throttle. Commits and locks have no operations and no weight, because others may wait for them.
#[must_use]
pub fn weight(bytes: usize, operations: usize) -> usize {
    if operations == 0 { 0 } else { bytes + operations * OPERATION_WEIGHT }
}

impl Inflow {
    /// That of a new connection.
    #[must_use]
    pub fn new(intake: Arc<Intake>) -> Arc<Self> {
        Arc::new(Self { intake, allowed: AtomicUsize::new(0) })
    }

    /// Reserves the bytes of the next message, and reads it. None at the end.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn next<S: Source>(
        self: &Arc<Self>,
        token: Option<AccessTokenId>,
        source: &mut S,
    ) -> Result<Option<(Bytes, Reservation)>, S::Error> {
        let Some(bytes) = source.length().await? else { return Ok(None) };
        let reservation = self.reserve(token, bytes).await;
        self.read(token, reservation, source).await.map(Some)
    }

    /// Waits until a request of this length may be read.
    pub async fn reserve(self: &Arc<Self>, token: Option<AccessTokenId>, bytes: usize) -> Reservation {
        if self.allowed.fetch_add(bytes, Relaxed) + bytes <= ALLOWANCE_BYTES {
            return Reservation { kind: Kind::Allowance(Arc::clone(self), bytes), throttle: None };
        }
        self.allowed.fetch_sub(bytes, Relaxed);
        Reservation { kind: Kind::Budget(Box::pin(self.intake.lease(token, bytes)).await), throttle: None }
    }

    /// Reads the message that has this reservation. Its writes must still pass [`Reservation::admit`].
    ///
    /// # Errors
    /// When the source fails. [`Stalled`] if the client stalls while other requests need the bytes.
    pub async fn read<S: Source>(
        &self,
        token: Option<AccessTokenId>,
        mut reservation: Reservation,
        source: &mut S,
    ) -> Result<(Bytes, Reservation), S::Error> {
        let message = if let Kind::Budget(lease) = &reservation.kind {
            Box::pin(upload(lease, source)).await?
        } else {
            source.message().await?
        };
        let throttle = &self.intake.throttle;
        reservation.throttle =
            token.filter(|token| throttle.note(*token)).map(|token| (Arc::clone(throttle), token));
        Ok((message, reservation))
    }
}

impl Reservation {
    /// Whether [`Self::admit`] may have to wait.
    #[must_use]
    pub fn is_throttled(&self) -> bool {
        self.throttle.is_some()
    }

    /// Waits until writes of this request with this [`weight`] may run. Keep the result until they are answered.
    pub async fn admit(self: Arc<Self>, weight: usize) -> Arc<Self> {
        let Some((throttle, token)) = self.throttle.as_ref().filter(|_| weight > 0) else { return self };
        let permit = Box::pin(throttle.admit(*token, weight)).await;
        Arc::new(Self { kind: Kind::Admitted { _request: self, _permit: permit }, throttle: None })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        match &self.kind {
            Kind::Allowance(inflow, bytes) => drop(inflow.allowed.fetch_sub(*bytes, Relaxed)),
            Kind::Budget(_) | Kind::Admitted { .. } => {}
        }
    }
}

async fn upload<S: Source>(lease: &Lease, source: &mut S) -> Result<Bytes, S::Error> {
    loop {
        let before = source.received();
        if let Ok(message) = timeout(UPLOAD_PATIENCE, source.message()).await {
            lease.renew();
            return message;
        }
        if source.received() < before + UPLOAD_BYTES_MIN && lease.is_contended() {
            metrics::counter!("ebla_requests_stalled_total").increment(1);
            return Err(Stalled.into());
        }
    }
}
