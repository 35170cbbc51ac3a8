//! Rooms: the calls, and a subscriber that one thread or task can change while another reads.

use crate::call::{Call, Output};
use crate::connection::Connection;
use crate::gaps::Gaps;
use crate::stream::Stream;
use crate::{Result, bad_request};
use ebla_client::{
    Bytes, Reason, RoomMember, RoomMessage, RoomSubscriber, RoomSubscription, RoomUpdate, SubscriberHandle,
};
use futures::stream;
use pyo3::prelude::*;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::SetOnce;

/// The pause of a subscriber that has reached no server.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

type Message = (Bytes, Bytes, u64, String, Option<Bytes>);

fn message(it: RoomMessage) -> Message {
    (it.room, it.message, it.seq, it.from, it.reply_to)
}

fn member(it: RoomMember) -> (Bytes, String, String, Bytes) {
    (it.room, it.id, it.from, it.state)
}

#[pyfunction]
pub(crate) fn publish(db: &Connection, room: Vec<u8>, message: Vec<u8>) -> PyResult<Call> {
    db.call(async move |client| Ok(client.publish(room, message).await?.delivered))
}

#[pyfunction]
pub(crate) fn request(
    db: &Connection,
    room: Vec<u8>,
    body: Vec<u8>,
    timeout_ms: Option<u32>,
) -> PyResult<Call> {
    db.call(async move |mut client| {
        if let Some(ms) = timeout_ms {
            client = client.with_timeout(Duration::from_millis(ms.into()));
        }
        client.request(room, body).await.map(message)
    })
}

#[pyfunction]
pub(crate) fn who(db: &Connection, room: Vec<u8>) -> PyResult<Call> {
    db.call(async move |client| client.who(room).await.map(|who| (who.subscribers, who.partial)))
}

#[pyfunction]
pub(crate) fn members(db: &Connection, room: Vec<u8>) -> PyResult<Call> {
    db.call(async move |client| Ok(client.members(room).await?.into_iter().map(member).collect::<Vec<_>>()))
}

/// Rooms and a prefix, with the options of them all.
#[derive(FromPyObject)]
pub(crate) struct Selection {
    rooms: Vec<Vec<u8>>,
    prefix: Option<Vec<u8>>,
    group: Option<String>,
    state: Vec<u8>,
    presence: bool,
}

impl Selection {
    fn subscriptions(self) -> Vec<RoomSubscription> {
        let Self { rooms, prefix, group, state, presence } = self;
        let with_options = |subscription: RoomSubscription| {
            let subscription = group.as_deref().into_iter().fold(subscription, RoomSubscription::group);
            if presence { subscription.presence() } else { subscription }.state(state.clone())
        };
        let rooms = rooms.into_iter().map(RoomSubscription::room);
        rooms.chain(prefix.map(RoomSubscription::prefix)).map(with_options).collect()
    }
}

#[pyfunction]
pub(crate) fn subscribe(py: Python<'_>, db: &Connection, selection: Selection) -> PyResult<Subscriber> {
    let handle = Arc::new(SetOnce::new());
    let opened = Arc::clone(&handle);
    let updates = db.stream(async move |client| {
        let mut subscriber = client.subscriber().await?;
        subscriber.subscribe(selection.subscriptions()).await?;
        let handle = Arc::new(subscriber.handle());
        opened.set(Arc::downgrade(&handle)).expect("a stream opens once");
        let reader = Reader { subscriber, gaps: Gaps::default(), _handle: handle };
        Ok(stream::unfold(reader, async |mut reader| Some((reader.next().await, reader))))
    })?;
    Ok(Subscriber { updates: Py::new(py, updates)?, handle })
}

struct Reader {
    subscriber: RoomSubscriber,
    gaps: Gaps,
    /// The stream owns it, so that a closed subscriber keeps no connection open.
    _handle: Arc<SubscriberHandle>,
}

impl Reader {
    /// The kind of the next update, and its fields. It outlasts any outage.
    async fn next(&mut self) -> Result<(&'static str, Output)> {
        loop {
            match self.subscriber.next_update().await {
                Ok(RoomUpdate::Message(it)) => {
                    let has_gap = self.gaps.take(&it.room);
                    return Ok(("message", Output::new((message(it), has_gap))));
                }
                Ok(RoomUpdate::Missed { rooms, prefixes, .. }) => {
                    self.gaps.note(&rooms, &prefixes);
                    return Ok(("missed", Output::new((rooms, prefixes))));
                }
                Ok(RoomUpdate::Joined(it)) => return Ok(("joined", Output::new(member(it)))),
                Ok(RoomUpdate::Left(it)) => return Ok(("left", Output::new(member(it)))),
                Ok(_) => {}
                Err(error) if matches!(error.reason(), Reason::TimedOut | Reason::Unavailable) => {
                    tokio::time::sleep(RECONNECT_PAUSE).await
                }
                Err(error) => return Err(error),
            }
        }
    }
}

#[pyclass(frozen)]
pub(crate) struct Subscriber {
    #[pyo3(get)]
    updates: Py<Stream>,
    /// It is set when the stream has opened.
    handle: Arc<SetOnce<Weak<SubscriberHandle>>>,
}

impl Subscriber {
    /// Opens the stream, unless a reader does so first. That reader then holds the stream until an update comes.
    fn handle(&self) -> PyResult<impl Future<Output = Result<Arc<SubscriberHandle>>> + use<>> {
        let (handle, opening) = (Arc::clone(&self.handle), self.updates.get().opening()?);
        Ok(async move {
            tokio::select! {
                biased;
                _ = handle.wait() => {}
                opened = opening => opened?,
            }
            let handle = handle.get().and_then(Weak::upgrade);
            handle.ok_or_else(|| bad_request("the subscription is closed: subscribe again"))
        })
    }
}

#[pymethods]
impl Subscriber {
    fn join(&self, selection: Selection) -> PyResult<Call> {
        let handle = self.handle()?;
        Call::new(async move { handle.await?.subscribe(selection.subscriptions()).await })
    }

    fn leave(&self, selection: Selection) -> PyResult<Call> {
        let handle = self.handle()?;
        Call::new(async move { handle.await?.unsubscribe(selection.subscriptions()).await })
    }
}
