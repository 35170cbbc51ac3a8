//! Reads the requests of gRPC calls that write, each once its bytes are reserved (`host/intake/`).
//!
//! tonic would read a message as soon as it comes, and a stream would keep the buffer of its longest one. So this
//! layer reads them. tonic gets the one message of a unary call. A service takes those of a stream from [`stream_of`].

use super::items::{self, Layout};
use super::limits::{STREAM_WINDOW_BYTES, UNREAD_BYTES_MAX};
use super::pipe::decode;
use crate::host::intake::{Inflow, Intake, Reservation, Source, Stalled, weight};
use bytes::{Buf as _, Bytes};
use ebla_kernel::ids::AccessTokenId;
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::REQUEST_BYTES_MAX;
use futures::future::{BoxFuture, Either};
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use hyper::body::{Body as _, Frame};
use hyper::{Request, Response};
use prost::Message;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use tokio::sync::Semaphore;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::{Code, Status};

/// The flag and the length before each message of gRPC.
const HEAD_BYTES: usize = 5;

/// The first size of the buffer for a message. Most fit.
const BUFFER_BYTES: usize = 256;

/// How many messages a call has.
#[derive(Clone, Copy)]
enum Messages {
    One,
    Stream,
}

/// None for calls that reserve nothing. `CommitStream` waits for a slot of its own before its upload.
fn messages_of(path: &str) -> Option<(Messages, &'static Layout)> {
    match path.strip_prefix("/ebla.v1.")? {
        "KvService/Write" => Some((Messages::One, items::WRITE)),
        "KvService/Pipe" => Some((Messages::Stream, items::FRAME)),
        "TransactionService/Commit" | "RoomService/Publish" => Some((Messages::One, items::UNCOUNTED)),
        "TransactionService/Lock" => Some((Messages::One, items::LOCK)),
        "ChangeService/WriteWithin" => Some((Messages::One, items::WRITE_WITHIN)),
        "RoomService/PublishStream" => Some((Messages::Stream, items::PUBLISHES)),
        _ => None,
    }
}

/// What the calls of one connection share. It is an extension of their requests.
#[derive(Clone)]
pub(super) struct ConnectionInflow {
    inflow: Arc<Inflow>,
    /// Bytes that HTTP/2 may hold for calls that wait for the budget.
    unread: Arc<Semaphore>,
}

impl ConnectionInflow {
    pub(super) fn new(intake: Arc<Intake>) -> Self {
        Self { inflow: Inflow::new(intake), unread: Arc::new(Semaphore::new(UNREAD_BYTES_MAX)) }
    }
}

/// Services whose writes are admitted by their bytes. It stands behind the gate, so strangers reserve nothing.
#[derive(Clone)]
pub(super) struct Admitted<S>(pub(super) S);

impl<S> Service<Request<Body>> for Admitted<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Some((messages, layout)) = messages_of(request.uri().path()) else {
            return Either::Left(self.0.call(request));
        };
        let (mut head, body) = request.into_parts();
        let mut upload = Upload {
            connection: head
                .extensions
                .remove()
                .expect("a connection gives its inflow to all calls but gets"),
            token: head.extensions.get().and_then(Caller::token_id),
            source: GrpcSource { body, layout, chunk: Bytes::new(), buffer: Vec::new() },
        };
        match messages {
            Messages::Stream => {
                head.extensions.insert(UploadSlot(Arc::new(Mutex::new(Some(upload)))));
                Either::Left(self.0.call(Request::from_parts(head, Body::empty())))
            }
            Messages::One => {
                // Generated services are always ready, and so are their clones.
                let mut services = self.0.clone();
                let call = async move {
                    let (message, _reservation) = match upload.only_message().await {
                        Ok(read) => read.unzip(),
                        Err(status) => return Ok(status.into_http()),
                    };
                    services.call(Request::from_parts(head, Body::new(WholeBody(message)))).await
                };
                Either::Right(call.boxed())
            }
        }
    }
}

/// A message of a client, and the reservation of its bytes. A client within this process reserves none.
pub(super) type Received<T> = (T, Option<Arc<Reservation>>);

/// The messages of a stream that [`Admitted`] has passed on.
///
/// # Errors
/// `INTERNAL` for any other call.
pub(super) fn stream_of<T: Message + Default + 'static>(
    request: &tonic::Request<tonic::Streaming<T>>,
) -> Result<BoxStream<'static, Result<Received<T>, Status>>, ApiError> {
    let slot = request.extensions().get::<UploadSlot>();
    let upload = slot.and_then(|slot| slot.0.lock().unwrap_or_else(PoisonError::into_inner).take());
    let hint = "the server did not admit this stream: report this as a bug";
    let upload = upload.ok_or_else(|| ApiError::new(Reason::Internal, hint))?;
    Ok(stream::try_unfold(upload, Upload::next_message).boxed())
}

/// An extension must be `Clone` and `Sync`.
#[derive(Clone)]
struct UploadSlot(Arc<Mutex<Option<Upload>>>);

/// The requests of one call.
struct Upload {
    connection: ConnectionInflow,
    token: Option<AccessTokenId>,
    source: GrpcSource,
}

impl Upload {
    /// The message of a unary call, with its head, once its write may run.
    async fn only_message(&mut self) -> Result<Option<(Bytes, Arc<Reservation>)>, Status> {
        let Some(bytes) = self.source.length().await? else { return Ok(None) };
        let ConnectionInflow { inflow, unread } = &self.connection;
        let ahead = u32::try_from(bytes).unwrap_or(u32::MAX).min(STREAM_WINDOW_BYTES);
        let waiting = unread.try_acquire_many(ahead).map_err(|_| {
            let hint = "too many requests of this connection wait for memory; nothing was written: try again \
                        a little later, or send fewer at once";
            ApiError::new(Reason::Overloaded, hint)
        })?;
        let reservation = inflow.reserve(self.token, bytes).await;
        drop(waiting);
        let (message, reservation) = inflow.read(self.token, reservation, &mut self.source).await?;
        let operations = if reservation.is_throttled() {
            self.source.layout.operations(&message[HEAD_BYTES..])
        } else {
            0
        };
        Ok(Some((message, Arc::new(reservation).admit(weight(bytes, operations)).await)))
    }

    async fn next_message<T: Message + Default>(mut self) -> Result<Option<(Received<T>, Self)>, Status> {
        let next = self.connection.inflow.next(self.token, &mut self.source).await?;
        let Some((mut message, reservation)) = next else { return Ok(None) };
        message.advance(HEAD_BYTES);
        Ok(Some(((decode(message)?, Some(Arc::new(reservation))), self)))
    }
}

/// Cuts a body into its messages, each with its head.
struct GrpcSource {
    body: Body,
    layout: &'static Layout,
    /// The rest of the last chunk of the body.
    chunk: Bytes,
    /// The beginning of the next message.
    buffer: Vec<u8>,
}

impl GrpcSource {
    /// Reads until the buffer has so many bytes. False if the client has ended or cancelled the call instead.
    async fn fill(&mut self, bytes: usize) -> Result<bool, Status> {
        while self.buffer.len() < bytes {
            if self.chunk.is_empty() {
                match poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await {
                    Some(Ok(frame)) => self.chunk = frame.into_data().unwrap_or_default(),
                    Some(Err(status)) if status.code() != Code::Cancelled => return Err(status),
                    Some(Err(_)) | None => return Ok(false),
                }
            }
            let part = self.chunk.split_to(self.chunk.len().min(bytes - self.buffer.len()));
            self.buffer.reserve_exact(bytes.max(BUFFER_BYTES) - self.buffer.len());
            self.buffer.extend_from_slice(&part);
        }
        Ok(true)
    }

    /// The length in the head, which must be in the buffer.
    fn announced(&self) -> usize {
        (&self.buffer[1..HEAD_BYTES]).get_u32() as usize
    }
}

impl Source for GrpcSource {
    type Error = Status;

    async fn length(&mut self) -> Result<Option<usize>, Status> {
        if !self.fill(HEAD_BYTES).await? {
            return if self.buffer.is_empty() { Ok(None) } else { Err(cut_off()) };
        }
        if self.buffer[0] != 0 {
            let hint = "the request is compressed, and the server takes none that are: correct the client";
            return Err(ApiError::new(Reason::BadRequest, hint).into());
        }
        let bytes = self.announced();
        if bytes > REQUEST_BYTES_MAX {
            // tonic gives this code for the other calls.
            let hint = format!("a request of {bytes} bytes is above the limit of {REQUEST_BYTES_MAX}");
            return Err(Status::out_of_range(hint));
        }
        Ok(Some(bytes))
    }

    fn received(&self) -> usize {
        self.buffer.len()
    }

    async fn message(&mut self) -> Result<Bytes, Status> {
        if !self.fill(HEAD_BYTES + self.announced()).await? {
            return Err(cut_off());
        }
        self.layout.check(&self.buffer[HEAD_BYTES..])?;
        Ok(std::mem::take(&mut self.buffer).into())
    }
}

impl From<Stalled> for Status {
    /// It has no reason, because that would say that nothing was written. Earlier calls of a stream may have run.
    fn from(_: Stalled) -> Self {
        Self::unavailable("the request stalled on its way while others waited for memory: send it again")
    }
}

fn cut_off() -> Status {
    Status::internal("the call ended in the middle of a request")
}

/// A body that is here already.
struct WholeBody(Option<Bytes>);

impl hyper::body::Body for WholeBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(self.get_mut().0.take().map(|bytes| Ok(Frame::data(bytes))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_proto::access::Call;

    const MIB: usize = 1 << 20;

    /// A call that has sent the head of a message of this length, and `rest`.
    fn upload(connection: &ConnectionInflow, bytes: usize, rest: &[u8]) -> Upload {
        let sent = [&[0][..], &u32::try_from(bytes).unwrap().to_be_bytes(), rest].concat();
        let body = Body::new(WholeBody(Some(sent.into())));
        let source = GrpcSource { body, layout: items::WRITE, chunk: Bytes::new(), buffer: Vec::new() };
        Upload { connection: connection.clone(), token: None, source }
    }

    #[tokio::test]
    async fn a_body_is_cut_into_its_messages() {
        let connection = ConnectionInflow::new(Arc::default());
        let mut call = upload(&connection, 2, b"ab\0\0\0\0\0\0\0\0\0\x02c");
        assert_eq!(call.only_message().await.unwrap().unwrap().0, b"\0\0\0\0\x02ab"[..]);
        assert_eq!(call.only_message().await.unwrap().unwrap().0, [0; HEAD_BYTES][..]);
        assert_eq!(call.only_message().await.err().map(|status| status.code()), Some(Code::Internal));
        let too_long = upload(&connection, REQUEST_BYTES_MAX + 1, b"").only_message().await;
        assert_eq!(too_long.err().map(|status| status.code()), Some(Code::OutOfRange));
    }

    #[tokio::test]
    async fn calls_wait_unread_and_leave_a_part_of_the_window_of_their_connection() {
        let connection = ConnectionInflow::new(Arc::default());
        let full = connection.inflow.reserve(None, REQUEST_BYTES_MAX).await;
        let value = vec![1; MIB];
        let mut calls: Vec<_> = (0..UNREAD_BYTES_MAX / STREAM_WINDOW_BYTES as usize)
            .map(|_| upload(&connection, MIB, b""))
            .collect();
        calls[0] = upload(&connection, MIB, &value);
        let mut waiting: Vec<_> = calls.iter_mut().map(|call| call.only_message().boxed()).collect();
        assert!(waiting.iter_mut().all(|call| call.now_or_never().is_none()));
        let refused = upload(&connection, MIB, b"").only_message().await.err().unwrap();
        assert_eq!(ApiError::from_status(&refused).reason, Reason::Overloaded);

        drop(full);
        assert_eq!(waiting.remove(0).await.unwrap().unwrap().0[HEAD_BYTES..], value[..]);
        drop(waiting);
        assert_eq!(calls[1].source.received(), HEAD_BYTES);
    }

    #[test]
    fn calls_between_servers_reserve_nothing() {
        let admitted = ebla_proto::access::CALLS.iter().filter(|call| messages_of(call.path).is_some());
        let admitted: Vec<&Call> = admitted.collect();
        assert_eq!(admitted.len(), 7);
        assert!(admitted.iter().all(|call| !call.is_between_servers));
    }
}
