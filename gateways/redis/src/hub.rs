//! The subscriptions of all connections with one token. The cluster sees one relay, which says how many listen in each room.
//!
//! Redis's protocol cannot report a gap, so the hub closes the connections that may have missed a message.

use crate::limits::{HUB_PAUSE, PATTERNS_RENEWED_EVERY, SUBSCRIBE_TIMEOUT};
use crate::lock;
use crate::peer::Peer;
use crate::table::{RedisTable, refusal};
use bytes::Bytes;
use ebla_client::{Error, Reason, RelayEvent, RelayRooms, RoomRelay, Selector};
use ebla_redis::limits::PATTERN_KEPT_MS;
use ebla_redis::protocol::{Refusal, Reply};
use ebla_redis::{PatternLease, Renewal, Request, Topic};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, SetOnce};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const LATE: Refusal = Refusal::of("LOADING no server took the subscription: try again");

pub(crate) struct Hub {
    pub rooms: Arc<Rooms>,
    /// They end with the hub.
    _tasks: JoinSet<()>,
}

impl Hub {
    pub(crate) fn start(table: RedisTable, token: &str) -> Self {
        let ((stream, relay), mut tasks) = (table.client.relay(), JoinSet::new());
        let lease = PatternLease::new(token, rand::random());
        let patterns = Patterns { lease, held: BTreeSet::new(), renewed: Instant::now() }.into();
        let rooms =
            Arc::new(Rooms { table, relay, known: Mutex::default(), patterns, pattern_ended: Notify::new() });
        tasks.spawn(Arc::clone(&rooms).pass_on(stream));
        tasks.spawn(Arc::clone(&rooms).renew_patterns());
        Self { rooms, _tasks: tasks }
    }
}

pub(crate) struct Rooms {
    table: RedisTable,
    relay: RelayRooms,
    known: Mutex<HashMap<Bytes, Room>>,
    /// Locked during a renewal.
    patterns: tokio::sync::Mutex<Patterns>,
    pattern_ended: Notify,
}

struct Patterns {
    lease: PatternLease,
    /// Those of the last successful renewal, and when that began.
    held: BTreeSet<Bytes>,
    renewed: Instant,
}

#[derive(Default)]
struct Room {
    /// By what they have subscribed to, and then by their ids.
    listeners: BTreeMap<(Topic, Bytes), BTreeMap<u64, Arc<Peer>>>,
    joined: Arc<SetOnce<Result<(), Refusal>>>,
    /// It is that of a pattern, and the leader has accepted that.
    is_leased: bool,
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
            self.close();
        }
    }

    fn close(self) {
        self.listeners.values().flat_map(BTreeMap::values).for_each(|peer| peer.killed.notify_one());
    }
}

impl Rooms {
    pub(crate) fn room(&self, topic: Topic, name: &[u8]) -> Result<Bytes, Refusal> {
        Ok([self.table.name.as_bytes(), b"/", &topic.room(name)?].concat().into())
    }

    /// Waits until the messages in flight have reached the present subscribers, so that one who joins next does not get them.
    pub(crate) async fn barrier(&self) -> Result<(), Refusal> {
        timeout(SUBSCRIBE_TIMEOUT, self.relay.barrier()).await.map_err(|_| LATE)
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
        timeout(SUBSCRIBE_TIMEOUT, joined.wait()).await.map_err(|_| LATE)?.clone()?;
        self.confirmed(topic, name).await;
        Ok(())
    }

    pub(crate) fn leave(&self, peer: &Peer, topic: Topic, name: &Bytes) {
        let (room, mut known) = (self.room(topic, name).unwrap_or_default(), lock(&self.known));
        if topic == Topic::Pattern && known.get(&room).is_none_or(|there| there.count() <= 1) {
            self.pattern_ended.notify_one();
        }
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

    /// Tells the leader to match messages against the joined patterns, among which are the caller's `added` ones.
    /// Concurrent callers share a renewal.
    pub(crate) async fn enter_patterns(&self, added: &[Bytes]) -> Result<(), Refusal> {
        let came = Instant::now();
        let entering = async {
            let mut patterns = self.patterns.lock().await;
            if patterns.renewed > came && added.iter().all(|name| patterns.held.contains(name)) {
                return Ok(());
            }
            if self.renew(&mut patterns, None).await.is_ok() {
                return Ok(());
            }
            // The patterns of another caller may be over the limit.
            let own: BTreeSet<Bytes> = patterns.held.iter().chain(added).cloned().collect();
            self.renew(&mut patterns, Some(&own)).await
        };
        timeout(SUBSCRIBE_TIMEOUT, entering).await.unwrap_or(Err(LATE))
    }

    /// The patterns whose rooms the cluster has accepted.
    fn joined_patterns(&self, among: Option<&BTreeSet<Bytes>>) -> Vec<Bytes> {
        let known = lock(&self.known);
        known
            .values()
            .filter(|room| room.joined.initialized())
            .flat_map(|room| room.listeners.keys())
            .filter(|(topic, name)| {
                *topic == Topic::Pattern && among.is_none_or(|among| among.contains(name))
            })
            .map(|(_, name)| name.clone())
            .collect()
    }

    async fn renew(&self, patterns: &mut Patterns, among: Option<&BTreeSet<Bytes>>) -> Result<(), Refusal> {
        loop {
            let (began, names) = (Instant::now(), self.joined_patterns(among));
            let reply = self.ask(patterns.lease.renew(&names)?).await?;
            if patterns.lease.take(reply)? == Renewal::Lapsed {
                self.lose_patterns(patterns);
                continue;
            }
            (patterns.held, patterns.renewed) = (names.into_iter().collect(), began);
            for room in lock(&self.known).values_mut() {
                room.is_leased |= room
                    .listeners
                    .keys()
                    .any(|(topic, name)| *topic == Topic::Pattern && patterns.held.contains(name));
            }
            return Ok(());
        }
    }

    /// Repeats an idempotent request until its outcome is known.
    async fn ask(&self, request: Request) -> Result<Reply, Refusal> {
        loop {
            // The hub may be older than the table, and its slots.
            let table =
                RedisTable::open(self.table.client.clone(), &self.table.name).await.map_err(refusal)?;
            match table.ask(0, request.clone()).await {
                Err(error) if !error.is_definite() => sleep(HUB_PAUSE).await,
                outcome => return outcome.map_err(refusal),
            }
        }
    }

    fn lose_patterns(&self, patterns: &mut Patterns) {
        for name in std::mem::take(&mut patterns.held) {
            self.close(self.room(Topic::Pattern, &name).unwrap_or_default(), |there| there.is_leased);
        }
    }

    async fn renew_patterns(self: Arc<Self>) {
        loop {
            timeout(PATTERNS_RENEWED_EVERY, self.pattern_ended.notified()).await.ok();
            if self.patterns.lock().await.held.is_empty() {
                continue;
            }
            if let Err(Refusal(error)) = self.enter_patterns(&[]).await {
                tracing::debug!(%error, "the patterns of Redis clients were not renewed");
                let mut patterns = self.patterns.lock().await;
                if patterns.renewed.elapsed() >= Duration::from_millis(PATTERN_KEPT_MS) {
                    self.lose_patterns(&mut patterns);
                }
            }
        }
    }

    /// Closes the connections in a room that may have missed a message, if their subscription was in effect.
    fn close(&self, room: Bytes, was_in_effect: fn(&Room) -> bool) {
        let mut known = lock(&self.known);
        if known.get(&room).is_some_and(was_in_effect) {
            tracing::debug!("Redis subscribers may have missed a message, and are disconnected");
            known.remove(&room).unwrap_or_default().close();
            self.relay.set(room, 0);
        }
    }

    async fn pass_on(self: Arc<Self>, mut stream: RoomRelay) {
        loop {
            match stream.next().await {
                Ok(RelayEvent::Lost(rooms, _) | RelayEvent::Missed(rooms)) => rooms
                    .into_iter()
                    .for_each(|room| self.close(room.name, |there| there.joined.initialized())),
                Ok(event) => self.take(event),
                Err(error) => {
                    tracing::debug!(%error, "the subscriptions of Redis clients are cut off");
                    if matches!(error.reason(), Reason::Unauthenticated | Reason::PermissionDenied) {
                        let rooms: Vec<_> = lock(&self.known).keys().cloned().collect();
                        rooms.into_iter().for_each(|room| {
                            self.take(RelayEvent::Refused(Selector::room(room), error.clone()))
                        });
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
            RelayEvent::Joined(rooms) => rooms
                .iter()
                .filter_map(|room| known.get(&room.name))
                .for_each(|room| drop(room.joined.set(Ok(())))),
            RelayEvent::Lost(..)
            | RelayEvent::Missed(_)
            | RelayEvent::MemberJoined(_)
            | RelayEvent::MemberLeft(_) => {}
            RelayEvent::Refused(Selector { name: room, .. }, error)
            | RelayEvent::Ended(Selector { name: room, .. }, error) => {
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
