//! Passes the frames of a pipe through the throttle (`host/intake/`), in portions.
//!
//! One frame can hold thousands of writes. If it were admitted as a whole, the writes of other access tokens would wait
//! behind all of them, however low the throttle's limit is.

use crate::host::intake::{Reservation, weight};
use crate::service::limits::PORTION_WEIGHT;
use crate::service::requests::Received;
use ebla_proto::v1::pipe_call::Call;
use ebla_proto::v1::{PipeCall, PipeRequest};
use futures::{Stream, StreamExt as _, stream};
use prost::Message as _;
use std::iter;
use std::sync::Arc;
use tonic::Status;

type Arrival = Result<Received<PipeRequest>, Status>;

/// The same calls in the same order. A frame stays whole while no other token is active.
pub(super) fn throttled(frames: impl Stream<Item = Arrival>) -> impl Stream<Item = Arrival> {
    frames.flat_map(|frame| match frame {
        Ok((frame, Some(reservation))) if reservation.is_throttled() => {
            admitted_portions(frame, reservation).boxed().left_stream()
        }
        frame => stream::iter([frame]).right_stream(),
    })
}

/// The portions of the frame's calls, each once it may run, and then the rest of the frame.
fn admitted_portions(
    mut frame: PipeRequest,
    reservation: Arc<Reservation>,
) -> impl Stream<Item = Arrival> + Send {
    let (mut calls, message_bytes_max) =
        (std::mem::take(&mut frame.calls).into_iter(), frame.message_bytes_max);
    let rest = stream::iter([Ok((frame, Some(Arc::clone(&reservation))))]);
    let admit = move |(calls, weight): (Vec<PipeCall>, usize)| {
        let portion = PipeRequest { calls, message_bytes_max, ..PipeRequest::default() };
        let admitted = Arc::clone(&reservation).admit(weight);
        async move { Ok((portion, Some(admitted.await))) }
    };
    stream::iter(iter::from_fn(move || next_portion(&mut calls))).then(admit).chain(rest)
}

/// The next calls with the weight of their writes. None at the end.
fn next_portion(calls: &mut impl Iterator<Item = PipeCall>) -> Option<(Vec<PipeCall>, usize)> {
    let (mut portion, mut total) = (Vec::new(), 0);
    while total < PORTION_WEIGHT
        && let Some(call) = calls.next()
    {
        if let Some(Call::Write(write)) = &call.call {
            total += weight(write.encoded_len(), write.ops.len());
        }
        portion.push(call);
    }
    (!portion.is_empty()).then_some((portion, total))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::intake::{Inflow, Source};
    use bytes::Bytes;
    use ebla_kernel::ids::AccessTokenId;
    use ebla_proto::v1::{EncodedCall, WriteOp, WriteRequest};
    use futures::FutureExt as _;

    struct EmptyMessages;

    impl Source for EmptyMessages {
        type Error = Status;

        fn length(&mut self) -> impl Future<Output = Result<Option<usize>, Status>> + Send {
            std::future::ready(Ok(Some(0)))
        }

        fn received(&self) -> usize {
            0
        }

        fn message(&mut self) -> impl Future<Output = Result<Bytes, Status>> + Send {
            std::future::ready(Ok(Bytes::new()))
        }
    }

    /// A frame of 100 batches and an edit, as a pipe gets it from this token.
    async fn long_frame(inflow: &Arc<Inflow>, token: u64) -> impl Stream<Item = Arrival> + Unpin + use<> {
        let (_, reservation) =
            inflow.next(Some(AccessTokenId(token)), &mut EmptyMessages).await.unwrap().unwrap();
        let write = WriteRequest { ops: vec![WriteOp::default(); 100], ..WriteRequest::default() };
        let calls = (0..100).map(|id| PipeCall { id, call: Some(Call::Write(write.clone())) }).collect();
        let frame = PipeRequest { calls, edits: vec![EncodedCall::default()], ..PipeRequest::default() };
        throttled(stream::iter([Ok((frame, Some(Arc::new(reservation))))])).boxed()
    }

    #[tokio::test]
    async fn a_long_frame_runs_in_portions_while_another_token_is_active() {
        let inflow = Inflow::new(Arc::default());
        let (whole, _) = long_frame(&inflow, 1).await.next().await.unwrap().unwrap();
        assert_eq!((whole.calls.len(), whole.edits.len()), (100, 1));

        let mut portions = long_frame(&inflow, 2).await;
        let running: Vec<_> = iter::from_fn(|| portions.next().now_or_never()?).collect();
        assert!((1..10).contains(&running.len()), "{} batches run at once", running.len());
        // Dropping a reservation stands for the answers to its writes.
        let frames: Vec<PipeRequest> =
            stream::iter(running).chain(portions).map(|it| it.unwrap().0).collect().await;
        assert!(frames.iter().flat_map(|frame| &frame.calls).map(|call| call.id).eq(0..100));
        assert_eq!(frames.last().unwrap().edits.len(), 1);
    }
}
