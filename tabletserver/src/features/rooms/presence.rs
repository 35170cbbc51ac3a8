//! Tells the watchers of a room on this server who joins and leaves it.
//!
//! The server keeps a copy of each other server's members of the room, and turns the changes of that copy into events.
//! When a server falls silent or restarts, its members have left.

use super::limits::{LISTENERS_SHOWN_MAX, PUSH_PATIENCE};
use super::members::{Parcel, Subscriber};
use super::{PARCEL_BYTES, Rooms, Servers, lock};
use crate::limits::ROOM_SILENCE;
use bytes::Bytes;
use ebla_kernel::ids::{ServerId, ServerRun};
use ebla_kernel::room::interests::Interest;
use ebla_kernel::room::replica::{Change, Replica, Update};
use ebla_proto::error::ApiError;
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_message::Presence as Event;
use futures::future::join_all;
use hashbrown::HashMap;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use tokio::sync::OnceCell;
use tokio::time::timeout;

#[derive(Default)]
pub(super) struct Presence(Mutex<State>);

#[derive(Default)]
struct State {
    rooms: HashMap<Bytes, Watched>,
    /// The runs that may have members in those rooms.
    runs: BTreeSet<ServerRun>,
    /// Servers that could not be asked, or whose members were removed. They are asked when they are heard again.
    absent: BTreeSet<ServerId>,
}

#[derive(Default)]
struct Watched {
    /// By the numbers of their streams.
    watchers: BTreeMap<u64, Watcher>,
    members: BTreeMap<ServerRun, Replica<u64, v1::RoomStream>>,
    /// Set when all servers with members were asked for them.
    is_complete: Arc<OnceCell<()>>,
    /// A new server may not have learned of this one, so all must be asked again.
    is_doubted: bool,
}

struct Watcher {
    subscriber: Arc<Subscriber>,
    /// It gets events. Until then, the members that are found have been there before it.
    is_active: bool,
}

impl Presence {
    pub(super) fn insert(&self, room: &Bytes, subscriber: &Arc<Subscriber>) {
        let watcher = Watcher { subscriber: Arc::clone(subscriber), is_active: false };
        lock(&self.0).rooms.entry(room.clone()).or_default().watchers.insert(subscriber.number, watcher);
    }

    pub(super) fn remove(&self, room: &Bytes, stream: u64) {
        let mut state = lock(&self.0);
        if let Some(watched) = state.rooms.get_mut(room) {
            watched.watchers.remove(&stream);
            if watched.watchers.is_empty() {
                state.rooms.remove(room);
            }
        }
    }

    /// A leader may not have known that these rooms are watched here.
    pub(super) fn doubt(&self, is_meant: impl Fn(&[u8]) -> bool) {
        lock(&self.0).rooms.iter_mut().for_each(|(room, watched)| watched.is_doubted |= is_meant(room));
    }
}

impl Watched {
    /// Sends the events for the changes of a server's members. A watcher gets none about itself.
    fn tell(&self, room: &Bytes, run: ServerRun, is_own: bool, changes: Vec<Change<u64, v1::RoomStream>>) {
        for Change { key, before, after } in changes {
            let (before, after) = (before.unwrap_or_default(), after.unwrap_or_default());
            let unchanged = if before.state == after.state { before.listeners } else { 0 };
            let left = members_of(run, &before, after.listeners).map(|member| Event::Left(Box::new(member)));
            let joined = members_of(run, &after, unchanged).map(|member| Event::Joined(Box::new(member)));
            for event in left.chain(joined) {
                let event = Arc::new(v1::RoomMessage {
                    room: room.clone(),
                    presence: Some(event),
                    ..Default::default()
                });
                let watchers =
                    self.watchers.iter().filter(|(stream, it)| it.is_active && !(is_own && **stream == key));
                let bytes = event.encoded_len() + PARCEL_BYTES;
                watchers.for_each(|(_, it)| {
                    it.subscriber.put_or_cut(Parcel::Presence(Arc::clone(&event)), bytes)
                });
            }
        }
    }
}

/// The members that a stream stands for, from the one with the index `first` on.
pub(super) fn members_of(
    run: ServerRun,
    stream: &v1::RoomStream,
    first: u32,
) -> impl Iterator<Item = v1::RoomMember> {
    (first..stream.listeners.min(LISTENERS_SHOWN_MAX)).map(move |index| v1::RoomMember {
        id: format!("{}.{}.{}.{index}", run.server.0, run.incarnation.0, stream.number),
        from: stream.from.clone(),
        state: stream.state.clone(),
    })
}

impl Rooms {
    /// Returns when a stream gets the events of the rooms that it watches. The leaders must know these interests already.
    pub(super) async fn begin_presence(&self, stream: u64, interests: &[Interest]) -> Result<(), ApiError> {
        let begin = async |room: &Bytes| {
            let Some(is_complete) =
                lock(&self.presence.0).rooms.get(room).map(|it| Arc::clone(&it.is_complete))
            else {
                return Ok(());
            };
            is_complete.get_or_try_init(|| self.ask_for_members(room)).await?;
            let mut state = lock(&self.presence.0);
            if let Some(watcher) =
                state.rooms.get_mut(room).and_then(|watched| watched.watchers.get_mut(&stream))
            {
                watcher.is_active = true;
            }
            Ok(())
        };
        let mut begun = Vec::new();
        for interest in interests {
            if let Interest::Presence(room) = interest {
                begun.push(begin(room));
            }
        }
        join_all(begun).await.into_iter().collect()
    }

    /// Asks each server of a room to push its members.
    async fn ask_for_members(&self, room: &Bytes) -> Result<(), ApiError> {
        let ask = async |server: ServerId| {
            let asked = self.links.ask(server, Call::SendMembers(v1::RoomWho { room: room.clone() }));
            if !matches!(timeout(PUSH_PATIENCE, asked).await, Ok(Some(reply)) if reply != Self::NOT_PUSHED) {
                lock(&self.presence.0).absent.insert(server);
            }
        };
        join_all(self.find_servers(room).await?.into_iter().map(ask)).await;
        Ok(())
    }

    /// Applies the push of a server.
    pub(super) fn take_members(&self, run: ServerRun, push: v1::RoomMembers) -> v1::RoomPushed {
        let mut state = lock(&self.presence.0);
        let Some(watched) = state.rooms.get_mut(&push.room) else {
            return v1::RoomPushed { unwanted: true, ..Default::default() };
        };
        let entry = |stream: v1::RoomStream| {
            // The state is a part of its frame, which must not stay in memory.
            let stream = v1::RoomStream { state: Bytes::copy_from_slice(&stream.state), ..stream };
            (stream.number, (stream.listeners > 0).then_some(stream))
        };
        let update = Update {
            number: push.number,
            is_whole: push.whole,
            entries: push.streams.into_iter().map(entry).collect(),
        };
        let applied =
            self.servers().is_present(run).then(|| watched.members.entry(run).or_default().apply(update));
        let Some(Ok(changes)) = applied else { return v1::RoomPushed { behind: true, ..Default::default() } };
        watched.tell(&push.room, run, self.own_run() == Some(run), changes);
        state.runs.insert(run);
        v1::RoomPushed::default()
    }

    /// Removes the members of the servers that are gone, and asks those that are back.
    pub(super) fn repair_presence(&self, servers: &Servers) {
        let mut state = lock(&self.presence.0);
        let State { rooms, runs, absent } = &mut *state;
        if rooms.is_empty() {
            runs.clear();
            return absent.clear();
        }
        let is_back = absent
            .extract_if(.., |server| self.links.answers(*server) || servers.run_of(*server).is_none())
            .count()
            > 0;
        let is_gone =
            |run: &ServerRun| !servers.is_present(*run) || self.links.silence(run.server) >= ROOM_SILENCE;
        for run in runs.extract_if(.., is_gone) {
            absent.insert(run.server);
            for (room, watched) in rooms.iter_mut() {
                let removals = watched.members.remove(&run).map(Replica::into_removals);
                watched.tell(room, run, false, removals.unwrap_or_default());
            }
        }
        for (room, watched) in rooms {
            if std::mem::take(&mut watched.is_doubted) || is_back {
                let (rooms, room) = (self.this(), room.clone());
                self.node.spawn(async move {
                    if rooms.ask_for_members(&room).await.is_err() {
                        rooms.presence.doubt(|other| *other == room);
                    }
                });
            }
        }
    }
}
