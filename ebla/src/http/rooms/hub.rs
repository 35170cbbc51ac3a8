//! The rooms of all sockets that show the same token. The cluster sees one subscriber, which says how many
//! listeners it stands for in each room.
//!
//! - A message becomes a frame once, and each socket gets the same bytes.
//! - A socket is told that it is in a room when everything that is published there comes.

use super::mailbox::Mailbox;
use super::told;
use crate::http::apps;
use crate::http::limits::{RELAY_PAUSE, ROOM_SOCKETS_AT_ONCE};
use crate::http::trouble::Trouble;
use crate::http::websocket::closing_for;
use bytes::Bytes;
use ebla_client::{Client, Error, Reason, RelayEvent, RelayRooms, RoomRelay, Selector};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::task::JoinSet;

/// The sockets of one token, and their connection to the cluster.
#[derive(Default)]
pub struct Hub {
    /// Where they are.
    pub rooms: Arc<Rooms>,
    /// Ends with the hub.
    _relaying: JoinSet<()>,
}

impl Hub {
    /// A hub without sockets. Call it in a runtime.
    pub fn start(client: &Client) -> Self {
        let (mut stream, relay) = client.relay();
        let rooms = Arc::new(Rooms { relay, ..Rooms::default() });
        let mut relaying = JoinSet::new();
        let served = Arc::clone(&rooms);
        // Its errors reach the sockets of both ports.
        relaying.spawn(apps::scope(true, async move { pass_on(&mut stream, &served).await }));
        Self { rooms, _relaying: relaying }
    }
}

/// Rooms with the sockets in each.
#[derive(Default)]
pub struct Rooms {
    known: Mutex<HashMap<Bytes, Room>>,
    relay: RelayRooms,
}

#[derive(Default)]
struct Room {
    sockets: Arc<Vec<Arc<Mailbox>>>,
    /// Those that have not been told that they are in it, each with the frame that says so.
    waiting: Vec<(Arc<Mailbox>, Bytes)>,
}

impl Rooms {
    /// Puts a socket into a room where it is not. It gets the frame `joined` when it is there.
    pub fn join(&self, room: &Bytes, socket: &Arc<Mailbox>, joined: Bytes) {
        let mut known = self.known();
        let there = known.entry(room.clone()).or_default();
        Arc::make_mut(&mut there.sockets).push(Arc::clone(socket));
        self.confirm(room, there, socket, joined);
    }

    /// As [`Self::join`], for a socket that may be in the room already. It misses no message by that.
    pub fn join_again(&self, room: &Bytes, socket: &Arc<Mailbox>, joined: Bytes) {
        let mut known = self.known();
        let there = known.entry(room.clone()).or_default();
        there.waiting.retain(|(one, _)| !Arc::ptr_eq(one, socket));
        if !there.sockets.iter().any(|one| Arc::ptr_eq(one, socket)) {
            Arc::make_mut(&mut there.sockets).push(Arc::clone(socket));
        }
        self.confirm(room, there, socket, joined);
    }

    fn confirm(&self, room: &Bytes, there: &mut Room, socket: &Arc<Mailbox>, joined: Bytes) {
        if self.count(room, there) {
            socket.put(joined);
        } else {
            there.waiting.push((Arc::clone(socket), joined));
        }
    }

    /// Takes a socket out of a room.
    pub fn leave(&self, room: &Bytes, socket: &Arc<Mailbox>) {
        let mut known = self.known();
        let Some(there) = known.get_mut(room) else { return };
        if let Some(at) = there.waiting.iter().position(|(one, _)| Arc::ptr_eq(one, socket)) {
            there.waiting.swap_remove(at);
        }
        let Some(at) = there.sockets.iter().position(|one| Arc::ptr_eq(one, socket)) else { return };
        Arc::make_mut(&mut there.sockets).swap_remove(at);
        self.count(room, there);
        if there.sockets.is_empty() {
            known.remove(room);
        }
    }

    /// Tells the cluster how many listen; gives whether everything that is published comes already.
    fn count(&self, room: &Bytes, there: &Room) -> bool {
        self.relay.set(room.clone(), u32::try_from(there.sockets.len()).unwrap_or(u32::MAX))
    }

    async fn take(&self, event: RelayEvent) {
        match event {
            RelayEvent::Message(message) => {
                let sockets = self.known().get(&message.room).map(|there| Arc::clone(&there.sockets));
                tell(&sockets.unwrap_or_default(), &told::message(&message)).await;
            }
            RelayEvent::Joined(rooms) => {
                for room in rooms {
                    let waiting =
                        self.known().get_mut(&room.name).map(|there| std::mem::take(&mut there.waiting));
                    welcome(waiting.unwrap_or_default()).await;
                }
            }
            RelayEvent::Missed(rooms) => {
                for room in rooms {
                    let sockets = self.known().get(&room.name).map(|there| Arc::clone(&there.sockets));
                    tell(&sockets.unwrap_or_default(), &told::missed("room", &room.name)).await;
                }
            }
            RelayEvent::Lost(..) | RelayEvent::MemberJoined(_) | RelayEvent::MemberLeft(_) => {}
            RelayEvent::Refused(Selector { name: room, .. }, error)
            | RelayEvent::Ended(Selector { name: room, .. }, error) => {
                let there = self.forget(&room);
                tell(&there.sockets, &told::refused(&room, &error.into())).await;
            }
        }
    }

    /// Takes all sockets out of a room.
    fn forget(&self, room: &Bytes) -> Room {
        let mut known = self.known();
        self.relay.set(room.clone(), 0);
        known.remove(room).unwrap_or_default()
    }

    /// Closes all sockets that are in a room.
    fn end(&self, error: Error) {
        let trouble = Trouble::from(error);
        let (last, closing) = (told::error(&trouble, None), closing_for(&trouble));
        for (room, there) in self.known().drain() {
            self.relay.set(room, 0);
            there.sockets.iter().for_each(|socket| socket.end(last.clone(), closing));
        }
    }

    fn known(&self) -> MutexGuard<'_, HashMap<Bytes, Room>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Puts a frame into many mailboxes. A full room holds up no other work of the process.
async fn tell(sockets: &[Arc<Mailbox>], frame: &Bytes) {
    for some in sockets.chunks(ROOM_SOCKETS_AT_ONCE) {
        some.iter().for_each(|socket| socket.put(frame.clone()));
        tokio::task::yield_now().await;
    }
}

/// Tells sockets that they are in a room.
async fn welcome(mut waiting: Vec<(Arc<Mailbox>, Bytes)>) {
    while !waiting.is_empty() {
        let some = waiting.len().min(ROOM_SOCKETS_AT_ONCE);
        waiting.drain(..some).for_each(|(socket, joined)| socket.put(joined));
        tokio::task::yield_now().await;
    }
}

/// Brings what comes from the cluster to the sockets.
async fn pass_on(stream: &mut RoomRelay, rooms: &Rooms) {
    loop {
        match stream.next().await {
            Ok(event) => Box::pin(rooms.take(event)).await,
            Err(error) => {
                tracing::debug!(%error, "the rooms of HTTP clients are cut off");
                if matches!(error.reason(), Reason::Unauthenticated | Reason::PermissionDenied) {
                    rooms.end(error);
                }
                tokio::time::sleep(RELAY_PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::websocket::frame::Closing;
    use ebla_client::RoomMessage;
    use serde_json::json;
    use std::future::poll_fn;
    use std::task::Poll;

    /// The frames that wait.
    async fn frames(socket: &Mailbox) -> Vec<Bytes> {
        poll_fn(|context| {
            let next = || match socket.poll_next(context) {
                Poll::Ready(frame) => frame,
                Poll::Pending => None,
            };
            Poll::Ready(std::iter::from_fn(next).collect())
        })
        .await
    }

    #[tokio::test]
    async fn sockets_hear_what_is_published_in_their_rooms() {
        let (rooms, room) = (Rooms::default(), Bytes::from_static(b"r"));
        let sockets = [Arc::<Mailbox>::default(), Arc::default(), Arc::default()];
        let joined = |id| told::joined("room", &room, id);
        rooms.join(&room, &sockets[0], joined(None));
        sockets[1..].iter().for_each(|socket| rooms.join(&room, socket, joined(Some(json!(7)))));
        rooms.leave(&room, &sockets[2]);
        rooms.join_again(&room, &sockets[0], joined(None));
        rooms.take(RelayEvent::Joined(vec![Selector::room(room.clone())])).await;
        // The stream was lost and stands again.
        rooms.take(RelayEvent::Joined(vec![Selector::room(room.clone())])).await;
        let message = RoomMessage { room: room.clone(), message: "m".into(), ..RoomMessage::default() };
        let expected = |id| [joined(id), told::message(&message)];
        rooms.take(RelayEvent::Message(message.clone())).await;
        assert_eq!(frames(&sockets[0]).await, expected(None));
        assert_eq!(frames(&sockets[1]).await, expected(Some(json!(7))));
        assert!(frames(&sockets[2]).await.is_empty());
    }

    #[tokio::test]
    async fn a_token_without_the_right_ends_in_no_room() {
        let (rooms, room) = (Rooms::default(), Bytes::from_static(b"r"));
        let socket = Arc::default();
        rooms.join(&room, &socket, told::joined("room", &room, None));
        let denied = || Error::new(Reason::PermissionDenied, "no");
        rooms.take(RelayEvent::Refused(Selector::room(room.clone()), denied())).await;
        assert_eq!(frames(&socket).await, [told::refused(&room, &denied().into())]);
        assert!(rooms.known().is_empty());
        rooms.join(&room, &socket, told::joined("room", &room, None));
        rooms.end(denied());
        assert_eq!(frames(&socket).await.last(), Some(&Closing::Policy.frame()));
    }
}
