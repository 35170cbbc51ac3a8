//! The messages of the leading master in a session, in their order.
//!
//! An order waits until the metadata behind it is written down here. If the session ends meanwhile, this
//! server does not carry the order out, and the next session repeats it. Else a server could have seen
//! metadata that is in no file after the loss of all masters, and `ebla masters rebuild` would refuse.

use crate::limits;
use ebla_proto::v1::SessionResponse;
use futures::{Stream, TryStreamExt as _};
use std::collections::VecDeque;
use std::pin::pin;
use tonic::Status;

/// A message of the master, or the end of the session.
type Said = Result<Option<SessionResponse>, Status>;

/// The messages of one session.
pub(super) struct Orders<S> {
    stream: S,
    /// What came while an order waited.
    early: VecDeque<Said>,
}

impl<S: Stream<Item = Result<SessionResponse, Status>> + Unpin> Orders<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, early: VecDeque::new() }
    }

    /// The next message; none when the master has ended the session. May be dropped at any time and called
    /// again.
    pub async fn next(&mut self) -> Said {
        match self.early.pop_front() {
            Some(said) => said,
            None => self.stream.try_next().await,
        }
    }

    /// Waits until `kept` resolves. Returns false if the session ends earlier.
    pub async fn outlast(&mut self, kept: impl Future<Output = ()>) -> bool {
        let mut kept = pin!(kept);
        while !matches!(self.early.back(), Some(Ok(None) | Err(_))) {
            let has_room = self.early.len() < limits::ORDERS_EARLY_MAX;
            tokio::select! {
                // A master that is lost also stops sending metadata: its end counts.
                biased;
                said = self.stream.try_next(), if has_room => self.early.push_back(said),
                () = &mut kept => return true,
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::stream::{self, StreamExt as _};
    use std::future::{pending, ready};

    #[tokio::test]
    async fn an_order_outlives_no_master_that_is_lost_before_it_is_written_down() {
        let message = || -> Result<SessionResponse, Status> { Ok(SessionResponse::default()) };
        let mut orders = Orders::new(stream::iter([message(), message()]).chain(stream::pending()));
        assert!(orders.outlast(ready(())).await);
        assert!(orders.next().await.unwrap().is_some() && orders.next().await.unwrap().is_some());

        let lost = || Err(Status::unavailable("it was killed"));
        let mut orders = Orders::new(stream::iter([message(), lost()]));
        assert!(!orders.outlast(pending()).await && !orders.outlast(ready(())).await);
        assert!(orders.next().await.unwrap().is_some());
        assert_eq!(orders.next().await.unwrap_err().message(), "it was killed");
    }
}
