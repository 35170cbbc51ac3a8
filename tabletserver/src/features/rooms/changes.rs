//! Changes of tables as messages: of a table with `--publish-changes`, each committed change of key K is
//! published to the room `TABLE/K` by the leader of the key's tablet.
//!
//! The leader publishes the entries that a watch shows: those at or below Q, never a reverted one. It
//! begins with the first entry of its epoch, and ends with the last, so none is published twice. It first asks the
//! leaders of the rooms which of them have subscribers, so a change in an empty room costs only the room's name. It
//! then waits for the answers, and falls behind the writes rather than dropping changes. A value that is too long for a
//! message is left out, and the message says so.

use super::fan_out::Leader;
use super::outbox::Outbox;
use super::{Message, Rooms};
use crate::features::watch::feed::Feed;
use crate::limits;
use crate::storage::oplog::Oplog;
use crate::tablet::routes::changes_tables;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Seq, ServerId, TableId, TabletId};
use ebla_kernel::limits::{ROOM_MESSAGE_BYTES_MAX, ROOM_NAME_BYTES_MAX};
use ebla_kernel::op::{Body, Cause};
use ebla_kernel::text::escape;
use ebla_kernel::watch::{Event, events_of};
use ebla_proto::error::ApiError;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_reply::Reply;
use ebla_proto::v1::{RoomBitsDone, RoomsHeard, WatchRoutesResponse};
use futures::future::join_all;
use serde_json::{Map, Value as Json};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinHandle;

/// Which tables are published, as the map says.
#[derive(Default)]
struct Tables {
    published: BTreeMap<TableId, Arc<str>>,
    /// Tables that were there and not published: one that is turned on begins with what comes.
    silent: HashSet<TableId>,
}

/// Tablets whose changes are being published.
type Followed = HashMap<TabletId, (Epoch, JoinHandle<()>)>;

impl Rooms {
    /// Publishes the changes of tables that want it, for ever.
    pub(super) async fn publish_changes(self: Arc<Self>, oplog: Arc<Oplog>) {
        let (_, mut news) = self.node.routes.watch();
        let (mut tables, mut followed) = (Tables::default(), Followed::new());
        loop {
            self.look_at_tables(&mut tables);
            self.follow_all(&oplog, &tables, &mut followed);
            let changed = tokio::select! {
                changed = self.next_change(&mut news, &tables) => changed,
                () = tokio::time::sleep(limits::PUBLISHED_LOOK_EVERY), if !tables.published.is_empty() => continue,
            };
            match changed {
                Ok(()) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            }
        }
    }

    /// Waits for a change of a table, or of a published tablet that is here.
    async fn next_change(
        &self,
        news: &mut Receiver<Arc<WatchRoutesResponse>>,
        tables: &Tables,
    ) -> Result<(), RecvError> {
        loop {
            let change = news.recv().await?;
            let directory = self.node.directory.load();
            let tablets = change.routes.iter().flat_map(|routes| &routes.tablets);
            let mut copies = tablets.filter_map(|tablet| directory.tablet(TabletId(tablet.id)));
            if changes_tables(&change) || copies.any(|copy| tables.published.contains_key(&copy.table)) {
                return Ok(());
            }
        }
    }

    fn look_at_tables(&self, tables: &mut Tables) {
        let routes = self.node.routes.now();
        tables.published.clear();
        for info in routes.tables() {
            if info.publish_changes {
                tables.published.insert(info.id, Arc::from(&*info.table.name));
            } else {
                tables.silent.insert(info.id);
            }
        }
    }

    fn follow_all(self: &Arc<Self>, oplog: &Arc<Oplog>, tables: &Tables, followed: &mut Followed) {
        let directory = self.node.directory.load_full();
        followed.retain(|id, (_, task)| {
            // The task of a tablet that has left ends by itself, after the last change.
            let Some(tablet) = directory.tablet(*id) else { return false };
            let stays = tables.published.contains_key(&tablet.table);
            if !stays {
                task.abort();
            }
            stays
        });
        let published =
            tables.published.iter().filter_map(|(id, table)| Some((directory.table(*id)?, table)));
        for (tablet, table) in
            published.flat_map(|(tablets, table)| tablets.iter().map(move |tablet| (tablet, table)))
        {
            let Some(epoch) = tablet.serving() else { continue };
            if followed.get(&tablet.id).is_some_and(|(known, _)| *known == epoch) {
                continue;
            }
            let after =
                if tables.silent.contains(&tablet.table) { tablet.safe_seq() } else { before(tablet, epoch) };
            let feed = Feed::after(Arc::clone(oplog), Arc::clone(tablet), after);
            let (rooms, tablet) = (Arc::clone(self), Arc::clone(tablet));
            let table = Arc::clone(table);
            let id = tablet.id;
            let task = self.node.spawn(async move { rooms.follow(&tablet, epoch, &table, feed).await });
            followed.insert(id, (epoch, task));
        }
    }

    /// Publishes the changes that a tablet commits in this epoch.
    async fn follow(&self, tablet: &TabletHandle, epoch: Epoch, table: &str, mut feed: Feed) {
        let (outbox, mut ended) = (self.outbox(), None);
        loop {
            let is_leading = tablet.serving() == Some(epoch);
            ended = ended.filter(|_| !is_leading);
            let batch = match feed.next().await {
                Ok(batch) => batch,
                Err(error) => {
                    tracing::warn!(tablet = %tablet.id, error = %ApiError::from(error), "cannot read changes to publish");
                    self.note_unnamed_loss();
                    if !is_leading {
                        return;
                    }
                    feed.skip_to(tablet.safe_seq().next());
                    tokio::time::sleep(limits::PUBLISHED_PATIENCE).await;
                    continue;
                }
            };
            let own = batch.entries.iter().filter(|logged| logged.entry.end().pos.epoch <= epoch);
            let mut changes = Vec::new();
            for write in own.flat_map(|logged| logged.entry.writes()) {
                changes.extend(
                    events_of(write, &tablet.range)
                        .filter_map(|event| self.change_of((tablet.table, table), event, write.ts)),
                );
            }
            self.publish_all(&outbox, tablet.table, changes).await;
            match batch.upto {
                Some(upto) if upto.end.pos.epoch <= epoch => {}
                None if is_leading => feed.wait(limits::PUBLISHED_PATIENCE).await,
                Some(_) => return,
                // A split or merge has replaced it.
                None if self.node.directory.load().tablet(tablet.id).is_none()
                    && tablet.applied_seq() <= tablet.safe_seq() =>
                {
                    return;
                }
                // The next leader commits the last entries, but does not publish them. Its first entry follows them.
                None if ended.get_or_insert_with(Instant::now).elapsed()
                    < limits::PUBLISHED_CHANGE_TIMEOUT =>
                {
                    feed.wait(limits::PUBLISHED_PATIENCE).await;
                }
                None => return self.note_unnamed_loss(),
            }
        }
    }

    fn change_of(&self, (id, name): (TableId, &str), event: Event, ts: Hlc) -> Option<Change> {
        // A range that is gone names no rows, so no rooms.
        let (Event::Set { key, .. } | Event::Gone { key, .. }) = &event else { return None };
        let room = Bytes::from([name.as_bytes(), b"/", key].concat());
        let is_hidden =
            self.node.routes.look().table_of(id).is_some_and(|table| table.definitions.hides(key));
        (room.len() <= ROOM_NAME_BYTES_MAX && !is_hidden).then_some(Change { room, event, ts })
    }

    /// Publishes the changes whose rooms may have subscribers, and waits for them.
    async fn publish_all(&self, outbox: &Arc<Outbox>, table: TableId, changes: Vec<Change>) {
        let empty = self.empty_rooms(&changes).await;
        let mut published = Vec::new();
        for change in changes.into_iter().filter(|change| !empty.contains(&change.room)) {
            let room = change.room.clone();
            match self.message_of_change(table, change) {
                Ok(message) => {
                    published.push(self.publish(outbox, message, limits::PUBLISHED_CHANGE_TIMEOUT))
                }
                Err(error) => {
                    tracing::warn!(%error, "a change was not published");
                    self.note_loss(&room);
                }
            }
        }
        // The outbox notes the losses.
        join_all(published).await;
    }

    /// A change of an encrypted table stays sealed until the server of the subscribers has it.
    fn message_of_change(
        &self,
        table: TableId,
        Change { room, event, ts }: Change,
    ) -> Result<Message, ApiError> {
        let is_sealed = matches!(event, Event::Set { body: Body::Sealed(_), .. });
        let keys = if is_sealed { Some(self.node.keys.of(table)?) } else { None };
        let body = message_of(&self.node.keys.open_event(table, event)?, ts, |message| match &keys {
            Some(keys) => keys.seal_message(&room, &message),
            None => message,
        });
        Ok(Message {
            room,
            body,
            is_row_change: true,
            sealed_in: is_sealed.then_some(table),
            ..Message::default()
        })
    }

    /// The rooms of these changes that their leaders know to be empty.
    async fn empty_rooms(&self, changes: &[Change]) -> HashSet<Bytes> {
        let mut by_leader: BTreeMap<ServerId, Vec<Bytes>> = BTreeMap::new();
        for Change { room, .. } in changes {
            let leader = match self.leader(room) {
                Ok(Leader::Here) => self.own_run().map(|own| own.server),
                Ok(Leader::At(server)) => Some(server),
                Err(_) => None,
            };
            leader.into_iter().for_each(|leader| by_leader.entry(leader).or_default().push(room.clone()));
        }
        let ask = async |(leader, rooms): (ServerId, Vec<Bytes>)| -> Vec<Bytes> {
            let Some(Reply::Bits(empty)) =
                self.links.ask(leader, Call::Heard(RoomsHeard { rooms: rooms.clone() })).await
            else {
                return Vec::new();
            };
            empty.refused.into_iter().filter_map(|at| rooms.get(at as usize).cloned()).collect()
        };
        join_all(by_leader.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// Answers that question for rooms that are led here.
    pub(super) fn find_empty(&self, rooms: &[Bytes]) -> RoomBitsDone {
        let servers = self.servers();
        let is_empty = |room: &[u8]| {
            self.read_row(room).is_ok_and(|(row, tablet)| {
                row.bits().all(|(ordinal, stamp)| servers.runs.is_over(ordinal, stamp.incarnation))
                    && self.interests_of(&tablet).is_ok_and(|interests| !interests.selects(room))
            })
        };
        let refused = (0..).zip(rooms).filter(|(_, room)| is_empty(room)).map(|(at, _)| at).collect();
        RoomBitsDone { refused, watchers: Vec::new() }
    }
}

/// A committed change, and its room.
struct Change {
    room: Bytes,
    event: Event,
    ts: Hlc,
}

/// The entry before the first of an epoch.
fn before(tablet: &TabletHandle, epoch: Epoch) -> Seq {
    let epochs = tablet.epochs.load();
    let begun = epochs.iter().find(|(known, _)| *known == epoch);
    begun.map_or(tablet.safe_seq(), |(_, first)| Seq(first.0.saturating_sub(1)))
}

/// Whether a message has the value that a row got.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Value {
    Told,
    Omitted,
}

/// What the room of a row hears of a change, as `seal` makes it. A value that is too long is left out.
fn message_of(event: &Event, ts: Hlc, seal: impl Fn(Bytes) -> Bytes) -> Bytes {
    let whole = seal(document(event, ts, Value::Told));
    if whole.len() <= ROOM_MESSAGE_BYTES_MAX {
        return whole;
    }
    metrics::counter!("ebla_room_omitted_values_total").increment(1);
    seal(document(event, ts, Value::Omitted))
}

/// A change as the object that `ebla watch -o jsonl` prints, without a token.
fn document(event: &Event, ts: Hlc, told: Value) -> Bytes {
    let mut object = Map::new();
    let mut put = |name: &str, value: Json| drop(object.insert(name.to_owned(), value));
    let (key, value) = match event {
        Event::Set { key, body: Body::Value(value), .. } if told == Value::Told => {
            (&key[..], Some(&value[..]))
        }
        Event::Set { key, .. } | Event::Gone { key, .. } => (&key[..], None),
        Event::RangeGone { .. } => (&b""[..], None),
    };
    // One mark is for both: where one has to be escaped, the other is read the same way.
    let is_text = [Some(key), value].into_iter().flatten().all(|bytes| std::str::from_utf8(bytes).is_ok());
    let mut encoded = Vec::new();
    let mut text = |name: &str, bytes: &[u8]| {
        let text = if is_text { String::from_utf8_lossy(bytes).into_owned() } else { escape(bytes) };
        if text.as_bytes() != bytes {
            encoded.push(Json::from(name));
        }
        Json::from(text)
    };
    let kind = match event {
        Event::Set { .. } => "set",
        Event::Gone { cause: Cause::Expired, .. } => "expire",
        Event::Gone { .. } | Event::RangeGone { .. } => "delete",
    };
    put("type", kind.into());
    put("key", text("key", key));
    if let Some(value) = value {
        put("value", text("value", value));
    }
    if let Event::Set { body: Body::Counter(count), .. } = event {
        put("value", (*count).into());
        put("counter", count.to_string().into());
    }
    if matches!(event, Event::Gone { cause: Cause::Evicted, .. }) {
        put("reason", "evicted".into());
    }
    put("ts", ts.0.to_string().into());
    if told == Value::Omitted {
        put("omitted", vec!["value"].into());
    }
    if !is_text {
        put("escaped", true.into());
        put("encoded", encoded.into());
    }
    Json::from(object).to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_look_like_those_of_a_watch() {
        let key = Bytes::from_static(b"k");
        let set =
            Event::Set { key: key.clone(), body: Body::Value(Bytes::from_static(b"v")), expires_ms: None };
        assert_eq!(document(&set, Hlc(7), Value::Told), r#"{"type":"set","key":"k","value":"v","ts":"7"}"#);
        let count =
            Event::Set { key: Bytes::from_static(b"\xff"), body: Body::Counter(-2), expires_ms: None };
        let text = r#"{"type":"set","key":"\\xff","value":-2,"counter":"-2","ts":"7","escaped":true,"encoded":["key"]}"#;
        assert_eq!(document(&count, Hlc(7), Value::Told), text);
        let both = Event::Set {
            key: Bytes::from_static(b"C:\\x41"),
            body: Body::Value(Bytes::from_static(b"\xff")),
            expires_ms: None,
        };
        let text = r#"{"type":"set","key":"C:\\x5cx41","value":"\\xff","ts":"7","escaped":true,"encoded":["key","value"]}"#;
        assert_eq!(document(&both, Hlc(7), Value::Told), text);
        let gone = Event::Gone { key, cause: Cause::Evicted };
        assert_eq!(
            document(&gone, Hlc(7), Value::Told),
            r#"{"type":"delete","key":"k","reason":"evicted","ts":"7"}"#
        );
    }

    #[test]
    fn a_value_that_is_too_long_for_a_message_is_left_out() {
        let set = |bytes: usize| Event::Set {
            key: Bytes::from_static(b"k"),
            body: Body::Value(vec![b'v'; bytes].into()),
            expires_ms: None,
        };
        let beside = document(&set(0), Hlc(7), Value::Told).len();
        let longest = set(ROOM_MESSAGE_BYTES_MAX - beside);
        assert_eq!(message_of(&longest, Hlc(7), |message| message).len(), ROOM_MESSAGE_BYTES_MAX);
        let omitted = r#"{"type":"set","key":"k","ts":"7","omitted":["value"]}"#;
        assert_eq!(message_of(&set(ROOM_MESSAGE_BYTES_MAX), Hlc(7), |message| message), omitted);
        // What is sealed is a little longer.
        let seal = |message: Bytes| -> Bytes { [&message[..], &[0; 40]].concat().into() };
        assert!(message_of(&longest, Hlc(7), seal).starts_with(omitted.as_bytes()));
    }
}
