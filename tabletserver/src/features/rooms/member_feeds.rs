//! Pushes this server's members of a room to the servers that watch it. `presence.rs` is the other end.
//!
//! A watcher that comes after this server's bit asks for them. One that came before is named by the leader when it
//! confirms the bit. A room without watchers costs nothing here.

use super::limits::PUSH_PATIENCE;
use super::{Rooms, Servers, lock};
use bytes::Bytes;
use ebla_kernel::ids::ServerRun;
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_reply::Reply;
use futures::future::join_all;
use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::sync::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

#[derive(Default)]
pub(super) struct MemberFeeds(Mutex<State>);

#[derive(Default)]
struct State {
    rooms: HashMap<Bytes, BTreeMap<ServerRun, Watcher>>,
    /// That of the last push.
    number: u64,
}

#[derive(Default)]
struct Watcher {
    /// The number of the last push of all members. None if it needs another one.
    current_since: Option<u64>,
}

/// A push. It tells whether the watcher has taken it.
type Push = oneshot::Receiver<bool>;

impl Rooms {
    /// Tells the watchers of these rooms what a stream is there now. None if there are no watchers. Otherwise the
    /// future waits for them, but not for one that hangs.
    pub(super) fn push_member<R: AsRef<[u8]>>(
        &self,
        stream: u64,
        rooms: &[R],
    ) -> Option<impl Future<Output = ()> + use<R>> {
        let (mut state, mut pushes) = (lock(&self.member_feeds.0), Vec::new());
        for room in rooms {
            let Some((room, watchers)) = state.rooms.get_key_value(room.as_ref()) else { continue };
            let (room, watchers) = (room.clone(), Vec::from_iter(watchers.keys().copied()));
            pushes.extend(
                watchers
                    .into_iter()
                    .map(|watcher| self.push_members(&mut state, &room, watcher, Some(stream))),
            );
        }
        (!pushes.is_empty()).then(|| all_taken(pushes))
    }

    /// Adds the watchers that a leader has named. The future waits until the new ones have all members.
    pub(super) fn add_watchers(&self, watchers: Vec<(Bytes, ServerRun)>) -> impl Future<Output = ()> + use<> {
        let (mut state, mut pushes) = (lock(&self.member_feeds.0), Vec::new());
        for (room, watcher) in watchers {
            if state.rooms.get(&room).is_none_or(|known| !known.contains_key(&watcher)) {
                pushes.push(self.push_members(&mut state, &room, watcher, None));
            }
        }
        all_taken(pushes)
    }

    /// Adds a watcher that asks, and pushes all members to it.
    pub(super) fn send_members(&self, room: &[u8], watcher: ServerRun) -> Push {
        self.push_members(&mut lock(&self.member_feeds.0), &Bytes::copy_from_slice(room), watcher, None)
    }

    /// Pushes all members to the watchers that may lack some, and forgets what is over.
    pub(super) fn repair_member_feeds(&self, servers: &Servers) {
        let (mut state, mut behind) = (lock(&self.member_feeds.0), Vec::new());
        state.rooms.retain(|room, watchers| {
            watchers.retain(|run, _| servers.is_present(*run));
            let before = behind.len();
            behind.extend(
                watchers
                    .iter()
                    .filter(|(_, it)| it.current_since.is_none())
                    .map(|(run, _)| (room.clone(), *run)),
            );
            behind.len() > before || !watchers.is_empty() && self.registry.has(room)
        });
        for (room, watcher) in behind.into_iter().filter(|(_, run)| !self.links.is_down(run.server)) {
            self.push_members(&mut state, &room, watcher, None);
        }
    }

    /// Pushes one stream if that is enough, or else all. It reads them under the lock on `state`, so the last push has
    /// the latest members.
    fn push_members(&self, state: &mut State, room: &Bytes, to: ServerRun, stream: Option<u64>) -> Push {
        state.number += 1;
        let (number, watcher) =
            (state.number, state.rooms.entry(room.clone()).or_default().entry(to).or_default());
        let members = self.registry.members(room);
        let stream = stream.filter(|_| watcher.current_since.is_some());
        let streams = if let Some(number) = stream {
            let found = members.list(number, 1).pop().filter(|found| found.number == number);
            vec![found.unwrap_or(v1::RoomStream { number, ..Default::default() })]
        } else {
            watcher.current_since = Some(number);
            members.list(0, usize::MAX)
        };
        let call = v1::RoomMembers { number, whole: stream.is_none(), room: room.clone(), streams };
        let (asked, rooms, room) =
            (self.links.ask(to.server, Call::Members(call)), self.this(), room.clone());
        self.detach(async move {
            let pushed = if let Some(Reply::Pushed(pushed)) = asked.await { Some(pushed) } else { None };
            if pushed.as_ref().is_some_and(|pushed| !pushed.behind && !pushed.unwanted) {
                return true;
            }
            let mut state = lock(&rooms.member_feeds.0);
            let watchers = state.rooms.entry(room).or_default();
            // A later push of all members makes this answer void.
            if watchers.get(&to).is_none_or(|watcher| watcher.current_since <= Some(number)) {
                watchers.insert(to, Watcher::default());
                if pushed.is_some_and(|pushed| pushed.unwanted) {
                    watchers.remove(&to);
                }
            }
            false
        })
    }
}

async fn all_taken(pushes: Vec<Push>) {
    // The repair reaches a watcher that is late.
    drop(timeout(PUSH_PATIENCE, join_all(pushes)).await);
}
