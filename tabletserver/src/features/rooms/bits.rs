//! Bits in the rows of rooms, from both ends. This server sends its own bits in batches to the leaders of the
//! rows, and applies the bits of other servers to rows that it leads.

use super::fan_out::Leader;
use super::registry::BitOrder;
use super::{ROOM_OP_TRIES, Rooms};
use crate::limits;
use crate::request::CheckedWrite;
use crate::request::read::Files;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::ids::{Epoch, Incarnation, Lineage, Ordinal, ServerId, ServerRun, TabletId};
use ebla_kernel::op::{AckLevel, Action, Op};
use ebla_kernel::range::RangeSet;
use ebla_kernel::room::row::{BitChange, RoomRow};
use ebla_kernel::room::{ROOMS_TABLE, Stamp, SubSeq, check_name};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_reply::Reply;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use tokio::sync::broadcast::error::RecvError;

/// One change of a bit, and where it stands in its call.
struct Wanted {
    at: u32,
    room: Bytes,
    change: BitChange,
}

/// What the map has said of a tablet of rooms.
struct Leadership {
    epoch: Epoch,
    lineage: Lineage,
}

impl Rooms {
    /// Says what is to be said of this server's bits, for ever.
    pub async fn keep_bits(self: Arc<Self>) {
        loop {
            let (orders, next) = self.registry.look(self.node.clock.tick());
            for (leader, orders) in self.by_leader(orders) {
                self.node.spawn(Arc::clone(&self).say(leader, orders));
            }
            let (subscriptions, rooms) = self.registry.totals();
            metrics::gauge!("ebla_room_subscriptions").set(subscriptions as f64);
            metrics::gauge!("ebla_rooms").set(rooms as f64);
            let ordered = self.registry.ordered.notified();
            let pause = next.map(|at| at.ms_since(self.node.clock.tick())).unwrap_or(u64::MAX);
            let pause = std::time::Duration::from_millis(pause.min(limits::ROOM_JOINS_LOOK_MS));
            let _ = tokio::time::timeout(pause.max(limits::ROOM_LOOK_PAUSE), ordered).await;
        }
    }

    /// Cuts orders into batches to one leader each; those without one under none.
    fn by_leader(&self, orders: Vec<BitOrder>) -> Vec<(Option<ServerId>, Vec<BitOrder>)> {
        let own = self.own_run().map(|own| own.server);
        let mut batches: BTreeMap<Option<ServerId>, Vec<BitOrder>> = BTreeMap::new();
        for order in orders {
            let leader = match self.leader(&order.name) {
                Ok(Leader::Here) => own,
                Ok(Leader::At(server)) => Some(server),
                Err(_) => None,
            };
            batches.entry(leader).or_default().push(order);
        }
        let cut = |(leader, orders): (Option<ServerId>, Vec<BitOrder>)| {
            let parts: Vec<_> = orders.chunks(limits::ROOM_BITS_PER_CALL).map(<[_]>::to_vec).collect();
            parts.into_iter().map(move |part| (leader, part))
        };
        batches.into_iter().flat_map(cut).collect()
    }

    /// Says one batch to its leader.
    async fn say(self: Arc<Self>, leader: Option<ServerId>, orders: Vec<BitOrder>) {
        let reply = match (leader, self.own_bits(&orders)) {
            (Some(leader), Some(bits)) => self.links.ask(leader, Call::Bits(bits)).await,
            (None, _) | (_, None) => None,
        };
        let mut refused: Option<HashSet<u32>> = None;
        if let Some(Reply::Bits(done)) = reply {
            let watcher = |it: &v1::RoomWatcher| {
                let run =
                    ServerRun { server: ServerId(it.server_id), incarnation: Incarnation(it.incarnation) };
                Some((Bytes::copy_from_slice(&orders.get(it.bit as usize)?.name), run))
            };
            // A member's join returns only after the watchers know of it.
            self.add_watchers(done.watchers.iter().filter_map(watcher).collect()).await;
            refused = Some(done.refused.into_iter().collect());
        }
        let holds = |at: usize| {
            let at = u32::try_from(at).expect("a batch has few bits");
            refused.as_ref().is_some_and(|refused| !refused.contains(&at))
        };
        let told: Vec<_> = orders.into_iter().enumerate().map(|(at, order)| (order, holds(at))).collect();
        self.registry.told(self.node.clock.tick(), &told);
    }

    fn own_bits(&self, orders: &[BitOrder]) -> Option<v1::RoomBits> {
        let run = self.node.peers.identity()?.run;
        let ordinal = self.servers().own?;
        let bit = |order: &BitOrder| v1::RoomBit {
            room: Bytes::copy_from_slice(&order.name),
            sub_seq: order.sub_seq.0,
            clear: order.is_clear,
        };
        let bits = orders.iter().map(bit).collect();
        Some(v1::RoomBits { ordinal: ordinal.0, incarnation: run.incarnation.0, bits })
    }

    /// Changes bits in rows that are led here.
    pub async fn change_bits(&self, bits: v1::RoomBits) -> v1::RoomBitsDone {
        let (ordinal, incarnation) = (Ordinal(bits.ordinal), Incarnation(bits.incarnation));
        if !self.servers().runs.may_confirm(ordinal, incarnation) {
            return v1::RoomBitsDone { refused: (0..).take(bits.bits.len()).collect(), watchers: Vec::new() };
        }
        let wanted = bits.bits.into_iter().zip(0..).map(|(bit, at)| {
            let stamp = Stamp { incarnation, sub_seq: SubSeq(bit.sub_seq) };
            let change = if bit.clear { BitChange::Clear } else { BitChange::Set };
            Wanted { at, room: bit.room, change: change(ordinal, stamp) }
        });
        self.change_rows(wanted.collect()).await
    }

    /// Lets the bits of runs that are over go from rows that are led here.
    pub(super) async fn sweep_rows(&self, rooms: Vec<Bytes>) {
        let sweep = |(room, at)| Wanted { at, room, change: BitChange::Sweep };
        self.change_rows(rooms.into_iter().zip(0..).map(sweep).collect()).await;
    }

    async fn change_rows(&self, wanted: Vec<Wanted>) -> v1::RoomBitsDone {
        let (mut refused, mut watchers) = (Vec::new(), Vec::new());
        let Ok(table) = self.node.table(ROOMS_TABLE) else {
            return v1::RoomBitsDone {
                refused: wanted.iter().map(|one| one.at).collect(),
                watchers: Vec::new(),
            };
        };
        let mut by_tablet: HashMap<TabletId, (Arc<TabletHandle>, Vec<Wanted>)> = HashMap::new();
        for one in wanted {
            match self.node.locate(&table, &one.room) {
                Ok(tablet) if check_name(&one.room).is_ok() => {
                    by_tablet.entry(tablet.id).or_insert_with(|| (tablet, Vec::new())).1.push(one);
                }
                Ok(_) | Err(_) => refused.push(one.at),
            }
        }
        for (tablet, wanted) in by_tablet.into_values() {
            let all: Vec<u32> = wanted.iter().map(|one| one.at).collect();
            let is_set = |one: &&Wanted| matches!(one.change, BitChange::Set(..));
            let set: Vec<(u32, Bytes)> =
                wanted.iter().filter(is_set).map(|one| (one.at, one.room.clone())).collect();
            if let Err(error) = self.change_tablet(&table, &tablet, wanted).await {
                tracing::debug!(tablet = %tablet.id, %error, "cannot change the bits of rooms yet");
                refused.extend(all);
            } else if !set.is_empty() {
                // The watchers are read after the write. So a watcher that comes meanwhile is named, or finds the bit.
                self.ask_for_interests(&tablet).wait().await;
                watchers.extend(self.watchers_of(&set));
            }
        }
        v1::RoomBitsDone { refused, watchers }
    }

    fn watchers_of(&self, rooms: &[(u32, Bytes)]) -> Vec<v1::RoomWatcher> {
        let interests = self.interests.read();
        let watcher = |bit, run: ServerRun| v1::RoomWatcher {
            bit,
            server_id: run.server.0,
            incarnation: run.incarnation.0,
        };
        rooms.iter().flat_map(|(bit, room)| interests.watchers(room).map(|run| watcher(*bit, run))).collect()
    }

    /// Changes bits in rows of one tablet, as few writes as there can be: most that is said again
    /// is so already. What is seen has been acknowledged by as many copies as a write asks for.
    async fn change_tablet(
        &self,
        table: &Arc<TableInfo>,
        tablet: &Arc<TabletHandle>,
        wanted: Vec<Wanted>,
    ) -> Result<(), ApiError> {
        let servers = self.servers();
        let (mut ops, mut last) = (Vec::new(), Bytes::new());
        for one in wanted {
            let version = self.node.reader.newest(tablet, Files::Read).version(&one.room)?;
            let mut row = RoomRow::of(version.as_ref().map(|version| &version.body));
            last = one.room.clone();
            if row.change(one.change, &servers.runs) {
                let runs = Arc::clone(&servers.runs);
                let action = Action::Room { key: one.room, change: one.change, runs };
                ops.push(Op { condition: None, action });
            }
        }
        self.node.check_serving(table, tablet, &last)?;
        if ops.is_empty() { Ok(()) } else { self.write_ops(table, ops).await }
    }

    async fn write_ops(&self, table: &Arc<TableInfo>, ops: Vec<Op>) -> Result<(), ApiError> {
        let copies = u8::try_from(table.min_in_sync).unwrap_or(u8::MAX);
        for _ in 0..ROOM_OP_TRIES {
            let deadline = self.node.clock.tick().plus_ms(limits::ROOM_BITS_TIMEOUT_MS);
            let checked = CheckedWrite {
                level: AckLevel::Copies(copies),
                deadline,
                // The bits do not depend on each other, so the balancer may split between them.
                calls: u32::try_from(ops.len()).expect("a batch has few bits"),
                ..CheckedWrite::own(&self.node, Arc::clone(table), ops.clone())
            };
            let response = self.node.write_checked(checked).await?;
            match response.outcome() {
                v1::WriteOutcome::Committed => return Ok(()),
                // It is gone for sure and never was.
                v1::WriteOutcome::Reverted => {}
                v1::WriteOutcome::Unknown | v1::WriteOutcome::Unspecified => break,
            }
        }
        Err(ApiError::new(Reason::Unavailable, "too few copies acknowledged the bits"))
    }

    /// Says bits again when another leads their rows, or their history broke.
    pub async fn watch_leaders(self: Arc<Self>) {
        let mut known: HashMap<TabletId, Leadership> = HashMap::new();
        let (_, mut changes) = self.node.routes.watch();
        loop {
            self.doubt_what_changed(&mut known);
            loop {
                match changes.recv().await {
                    Ok(change)
                        if !change.full
                            && change.routes.as_ref().is_some_and(|routes| routes.tablets.is_empty()) => {}
                    Ok(_) | Err(RecvError::Lagged(_)) => break,
                    Err(RecvError::Closed) => return,
                }
            }
        }
    }

    fn doubt_what_changed(&self, known: &mut HashMap<TabletId, Leadership>) {
        let routes = self.node.routes.now();
        let Some(table) = routes.table(ROOMS_TABLE) else { return };
        let (mut now, mut changed, mut lost) = (HashMap::new(), Vec::new(), Vec::new());
        for tablet in routes.tablets_of(table.id) {
            let Ok(range) = ebla_proto::convert::tablet_range(tablet) else { continue };
            let (id, epoch, lineage) = (TabletId(tablet.id), Epoch(tablet.epoch), Lineage(tablet.lineage));
            let before = known.get(&id);
            if before.is_none_or(|before| (before.epoch, before.lineage) != (epoch, lineage)) {
                changed.push(range.clone());
            }
            lost.extend(before.filter(|before| before.lineage != lineage).map(|_| range));
            now.insert(id, Leadership { epoch, lineage });
        }
        *known = now;
        if !changed.is_empty() {
            let (changed, lost) = (RangeSet::new(changed), RangeSet::new(lost));
            self.registry.doubt(
                self.node.clock.tick(),
                |room| changed.contains(room),
                |room| lost.contains(room),
            );
            self.presence.doubt(|room| lost.contains(room));
        }
    }
}
