//! Lets listeners learn that a worker has died between a commit and its notifications.
//!
//! Each channel has a second room, which only workers use. There a worker opens an announcement before the commit, and
//! renews it until the notifications are published or the commit has failed. Then it closes it. A listener that hears
//! neither may have missed a notification.

use crate::error::Result;
use crate::limits::{ANNOUNCEMENT_PATIENCE, ANNOUNCEMENT_RENEWAL, GETS_AT_ONCE};
use bytes::Bytes;
use datafusion::common::runtime::SpawnedTask;
use ebla_client::{Client, RoomEvent, RoomSubscriber};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tokio::time::{Instant, sleep, sleep_until};

/// A message is one of these, and the id of its announcement.
const OPEN: u8 = b'+';
const RENEW: u8 = b'=';
const CLOSE: u8 = b'-';

fn room_beside(room: &str) -> Bytes {
    format!("ebla.announcements/{room}").into()
}

/// If it is dropped without [`Self::close`], its listeners are disconnected.
#[derive(Debug)]
pub(crate) struct Announcement {
    publisher: Arc<Publisher>,
    _renewals: SpawnedTask<()>,
}

#[derive(Debug)]
struct Publisher {
    client: Client,
    rooms: Vec<Bytes>,
    id: u128,
}

impl Publisher {
    async fn publish(&self, kind: u8) -> Result<()> {
        let message = Bytes::from([&[kind][..], &self.id.to_be_bytes()].concat());
        let calls: Vec<_> =
            self.rooms.iter().map(|room| self.client.publish(room.clone(), message.clone())).collect();
        Ok(stream::iter(calls).buffer_unordered(GETS_AT_ONCE).try_for_each(async |_| Ok(())).await?)
    }
}

impl Announcement {
    /// `client` is the worker's own.
    pub(super) async fn open(client: &Client, rooms: &[String]) -> Result<Self> {
        let rooms = rooms.iter().map(|room| room_beside(room)).collect();
        let publisher = Arc::new(Publisher { client: client.clone(), rooms, id: rand::random() });
        publisher.publish(OPEN).await?;
        let renewer = Arc::clone(&publisher);
        let renewals = SpawnedTask::spawn(async move {
            loop {
                sleep(ANNOUNCEMENT_RENEWAL).await;
                drop(renewer.publish(RENEW).await);
            }
        });
        Ok(Self { publisher, _renewals: renewals })
    }

    /// Its session does not wait for that.
    pub(crate) fn close(self) {
        let publisher = self.publisher;
        tokio::spawn(async move { drop(publisher.publish(CLOSE).await) });
    }
}

/// The announcements that one listener has heard.
#[derive(Debug)]
pub(super) struct Expected {
    subscriber: RoomSubscriber,
    rooms: HashSet<Bytes>,
    /// When each open one is overdue, by its room and its id.
    deadlines: HashMap<(Bytes, Bytes), Instant>,
}

impl Expected {
    /// `client` is the worker's own.
    pub(super) async fn new(client: &Client) -> Result<Self> {
        Ok(Self { subscriber: client.subscriber().await?, rooms: HashSet::new(), deadlines: HashMap::new() })
    }

    pub(super) async fn join(&mut self, room: &str) -> Result<()> {
        self.rooms.insert(room_beside(room));
        Ok(self.subscriber.join([room_beside(room)]).await?)
    }

    pub(super) async fn leave(&mut self, room: &str) -> Result<()> {
        let room = room_beside(room);
        self.subscriber.leave([room.clone()]).await?;
        self.deadlines.retain(|(other, _), _| *other != room);
        self.rooms.remove(&room);
        Ok(())
    }

    /// Ends when a notification may have been lost. It can be cancelled.
    pub(super) async fn loss(&mut self) {
        loop {
            let first = self.deadlines.values().min().copied();
            // What has arrived while the session was busy comes first.
            let event = tokio::select! {
                biased;
                event = self.subscriber.next() => event,
                () = sleep_until(first.unwrap_or_else(Instant::now)), if first.is_some() => return,
            };
            let Ok(RoomEvent::Message(heard)) = event else { return };
            let Some(&kind) = heard.message.first().filter(|_| self.rooms.contains(&heard.room)) else {
                continue;
            };
            let key = (heard.room, heard.message.slice(1..));
            // A renewal can arrive after the end.
            if kind == OPEN || kind == RENEW && self.deadlines.contains_key(&key) {
                self.deadlines.insert(key, Instant::now() + ANNOUNCEMENT_PATIENCE);
            } else {
                self.deadlines.remove(&key);
            }
        }
    }
}
