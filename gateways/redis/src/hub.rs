//! The subscriptions of all connections with one token. The cluster sees one relay, which says how many listen in each room.

use crate::limits::{HUB_PAUSE, PATTERNS_RENEWED_EVERY, SUBSCRIBE_TIMEOUT};
use crate::lock;
use crate::peer::Peer;
use crate::table::{RedisTable, refusal};
use bytes::Bytes;
use ebla_client::{Error, Reason, RelayEvent, RelayRooms, RoomRelay};
use ebla_redis::protocol::{Refusal, Reply};
use ebla_redis::{Request, Topic};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use tokio::sync::SetOnce;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(crate) struct Hub {
    pub rooms: Arc<Rooms>,
    /// They end with the hub.
    _tasks: JoinSet<()>,
}

impl Hub {
    pub(crate) fn start(table: RedisTable) -> Self {
        let ((stream, relay), mut tasks) = (table.client.relay(), JoinSet::new());
        let rooms = Arc::new(Rooms { table, relay, known: Mutex::default() });
        tasks.spawn(Arc::clone(&rooms).pass_on(stream));
        tasks.spawn(Arc::clone(&rooms).renew_patterns());
        Self { rooms, _tasks: tasks }
    }
}

pub(crate) struct Rooms {
    table: RedisTable,
    relay: RelayRooms,
    known: Mutex<HashMap<Bytes, Room>>,
}

#[derive(Default)]
struct Room {
    /// By what they have subscribed to, and then by their ids.
    listeners: BTreeMap<(Topic, Bytes), BTreeMap<u64, Arc<Peer>>>,
    joined: Arc<SetOnce<Result<(), Refusal>>>,
}

impl Room {
    fn count(&self) -> u32 {
        self.listeners.values().map(|peers| peers.len() as u32).sum()
    }

    /// Connections that were in it are closed, so that they subscribe again.
    fn refuse(self, error: &Error) {
        let why = if error.reason() == Reason::PermissionDenied {
            Refusal::NO_CHANNEL
        } else {
            refusal(error.clone())
        };
        if self.joined.set(Err(why)).is_err() {
            self.listeners.values().flat_map(BTreeMap::values).for_each(|peer| peer.killed.notify_one());
        }
    }
}

impl Rooms {
    pub(crate) fn room(&self, topic: Topic, name: &[u8]) -> Result<Bytes, Refusal> {
        Ok([self.table.name.as_bytes(), b"/", &topic.room(name)?].concat().into())
    }

    /// Returns once messages reach the peer, and publishers count it. After an error, the caller leaves.
    pub(crate) async fn join(&self, peer: &Arc<Peer>, topic: Topic, name: &Bytes) -> Result<(), Refusal> {
        let room = self.room(topic, name)?;
        let joined = {
            let mut known = lock(&self.known);
            let there = known.entry(room.clone()).or_default();
            there.listeners.entry((topic, name.clone())).or_default().insert(peer.id, Arc::clone(peer));
            if self.relay.set(room.clone(), there.count()) {
                there.joined.set(Ok(())).ok();
            }
            Arc::clone(&there.joined)
        };
        let late = |_| Refusal::of("LOADING no server took the subscription: try again");
        timeout(SUBSCRIBE_TIMEOUT, joined.wait()).await.map_err(late)?.clone()?;
        self.confirmed(topic, name).await;
        Ok(())
    }

    pub(crate) fn leave(&self, peer: &Peer, topic: Topic, name: &Bytes) {
        let (room, mut known) = (self.room(topic, name).unwrap_or_default(), lock(&self.known));
        let Some(there) = known.get_mut(&room) else { return };
        there.listeners.entry((topic, name.clone())).or_default().remove(&peer.id);
        there.listeners.retain(|_, peers| !peers.is_empty());
        self.relay.set(room.clone(), there.count());
        if there.listeners.is_empty() {
            known.remove(&room);
        }
    }

    /// Waits until publishers get the present count.
    pub(crate) async fn confirmed(&self, topic: Topic, name: &[u8]) {
        timeout(SUBSCRIBE_TIMEOUT, self.relay.confirmed(&self.room(topic, name).unwrap_or_default()))
            .await
            .ok();
    }

    /// The channels or patterns that have subscribers here.
    pub(crate) fn names(&self, topic: Topic) -> Vec<Bytes> {
        let known = lock(&self.known);
        known
            .values()
            .flat_map(|room| room.listeners.keys())
            .filter(|(of, _)| *of == topic)
            .map(|(_, name)| name.clone())
            .collect()
    }

    /// Tells the leader to match messages against these patterns.
    pub(crate) async fn enter_patterns(&self, patterns: &[Bytes]) -> Result<(), Refusal> {
        if patterns.is_empty() {
            return Ok(());
        }
        let request = Request::of([&["psubscribe".into()], patterns].concat())?;
        if let Reply::Error(refusal) = self.table.ask(0, request).await.map_err(refusal)? {
            Err(refusal)
        } else {
            Ok(())
        }
    }

    async fn renew_patterns(self: Arc<Self>) {
        loop {
            sleep(PATTERNS_RENEWED_EVERY).await;
            if let Err(Refusal(error)) = self.enter_patterns(&self.names(Topic::Pattern)).await {
                tracing::debug!(%error, "the patterns of Redis clients were not renewed");
            }
        }
    }

    async fn pass_on(self: Arc<Self>, mut stream: RoomRelay) {
        loop {
            match stream.next().await {
                Ok(event) => self.take(event),
                Err(error) => {
                    tracing::debug!(%error, "the subscriptions of Redis clients are cut off");
                    if matches!(error.reason(), Reason::Unauthenticated | Reason::PermissionDenied) {
                        let rooms: Vec<_> = lock(&self.known).keys().cloned().collect();
                        rooms
                            .into_iter()
                            .for_each(|room| self.take(RelayEvent::Refused(room, error.clone())));
                    }
                    sleep(HUB_PAUSE).await;
                }
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    fn take(&self, event: RelayEvent) {
        let mut known = lock(&self.known);
        match event {
            RelayEvent::Joined(rooms) => {
                rooms.iter().filter_map(|room| known.get(room)).for_each(|room| drop(room.joined.set(Ok(()))))
            }
            RelayEvent::Refused(room, error) => {
                known.remove(&room).unwrap_or_default().refuse(&error);
                self.relay.set(room, 0);
            }
            RelayEvent::Message(message) => {
                for ((topic, name), peers) in
                    known.get(&message.room).into_iter().flat_map(|room| &room.listeners)
                {
                    let (Some(reply), mut encoded) = (topic.message(name, &message.message), BTreeMap::new())
                    else {
                        continue;
                    };
                    for peer in peers.values() {
                        peer.deliver(|resp| {
                            encoded.entry(resp as u8).or_insert_with(|| reply.encode(resp)).clone()
                        });
                    }
                }
            }
        }
    }
}
