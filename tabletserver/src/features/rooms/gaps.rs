//! Tells subscribers of which rooms they may have missed a message. It polls the sources of their messages, and
//! `ebla_kernel::room::sources` decides what is a gap.

use super::limits::{LOSSES_POLLED_EVERY, TABLES_RECOUNTED_EVERY};
use super::members::Subscriber;
use super::{Rooms, lock};
use crate::limits::ROOM_SILENCE;
use crate::tablet::routes::TableInfo;
use bytes::Bytes;
use ebla_kernel::ids::{ServerId, ServerRun};
use ebla_kernel::range::{KeyRange, RangeSet};
use ebla_kernel::room::sources::Sources;
use ebla_kernel::room::{ROOMS_TABLE, rooms_of, rooms_of_rows, row_of};
use ebla_proto::convert::tablet_range;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_reply::Reply;
use ebla_proto::v1::{RoomLossQuery, RoomLosses};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Instant;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

#[derive(Default)]
pub(super) struct Gaps {
    sources: Mutex<Sources>,
    /// The tables that publish to rooms which may have subscribers here.
    tables: Mutex<BTreeSet<String>>,
    subscribed: Notify,
}

impl Gaps {
    /// The server has a subscriber.
    pub(super) fn wake(&self) {
        self.subscribed.notify_one();
    }
}

/// What the sources were last taken from.
#[derive(Default)]
struct Seen {
    map_version: u64,
    /// All tables that publish to rooms.
    publishing: BTreeSet<String>,
    /// Those with subscribers, and when they were counted.
    subscribed: BTreeSet<String>,
    counted: Option<Instant>,
}

impl Rooms {
    /// If a table publishes to this room or prefix, its leaders are sources. A relay of its channels may use the overflow.
    pub(super) fn watch_table_of(&self, name: &[u8], subscriber: &Subscriber, is_relay: bool) {
        let routes = self.node.routes.look();
        let Some(table) =
            row_of(name).and_then(|(table, _)| routes.table(table)).filter(|table| self.publishes(table))
        else {
            return;
        };
        lock(&self.gaps.tables).insert(table.table.name.clone());
        if is_relay && routes.is_hashed(&table.table.name) {
            subscriber.overflow.get_or_init(|| self.node.extensions.get());
        }
    }

    fn publishes(&self, table: &TableInfo) -> bool {
        table.publish_changes || self.node.routes.look().is_hashed(&table.table.name)
    }

    /// Polls the sources whenever the server has subscribers.
    pub(super) async fn poll_sources(self: Arc<Self>) {
        loop {
            self.gaps.subscribed.notified().await;
            let (mut seen, mut polled, mut polls) =
                (Seen::default(), BTreeSet::new(), FuturesUnordered::new());
            while self.registry.totals().0 > 0 || !self.selections.is_empty() {
                self.find_sources(&mut seen);
                let runs: Vec<ServerRun> = lock(&self.gaps.sources).runs().collect();
                polls.extend(
                    runs.into_iter().filter(|run| polled.insert(*run)).map(|run| self.poll_source(run)),
                );
                tokio::select! {
                    Some(run) = polls.next() => { polled.remove(&run); }
                    () = sleep(LOSSES_POLLED_EVERY) => {}
                }
            }
            lock(&self.gaps.sources).rest();
        }
    }

    /// Takes the sources from the map. A source that was removed as lost comes back if it still leads.
    fn find_sources(&self, seen: &mut Seen) {
        let routes = self.node.routes.now();
        if std::mem::replace(&mut seen.map_version, routes.version) != routes.version {
            let publishing = routes
                .tables()
                .filter(|table| self.publishes(table))
                .map(|it| it.table.name.clone())
                .collect();
            if std::mem::replace(&mut seen.publishing, publishing) != seen.publishing {
                seen.counted = None;
            }
        }
        if seen.counted.is_none_or(|counted| counted.elapsed() > TABLES_RECOUNTED_EVERY) {
            // A subscription that begins meanwhile adds its table to the next count.
            (seen.subscribed, seen.counted) = (self.subscribed_among(&seen.publishing), Some(Instant::now()));
        }
        seen.subscribed.append(&mut lock(&self.gaps.tables));
        let (servers, mut leaders) = (self.servers(), BTreeMap::<_, Vec<KeyRange>>::new());
        for name in seen.subscribed.iter().map(String::as_str).chain([ROOMS_TABLE]) {
            for tablet in routes.table(name).into_iter().flat_map(|table| routes.tablets_of(table.id)) {
                let (Some(run), Ok(rows)) =
                    (servers.run_of(ServerId(tablet.leader_server_id)), tablet_range(tablet))
                else {
                    continue;
                };
                leaders.entry(run).or_default().push(match name {
                    ROOMS_TABLE => rows,
                    table if routes.is_hashed(table) => rooms_of(table),
                    table => rooms_of_rows(table, &rows),
                });
            }
        }
        let leaders = leaders.into_iter().map(|(run, rooms)| (run, RangeSet::new(rooms))).collect();
        lock(&self.gaps.sources).lead(self.node.clock.tick(), leaders);
    }

    fn subscribed_among(&self, tables: &BTreeSet<String>) -> BTreeSet<String> {
        let mut subscribed = BTreeSet::new();
        let mut note = |name: &[u8]| subscribed.extend(row_of(name).and_then(|(table, _)| tables.get(table)));
        if !tables.is_empty() {
            self.registry.visit(&mut note);
            self.selections.visit(&mut note);
        }
        subscribed.into_iter().cloned().collect()
    }

    /// Gives the source back when it has retired or is lost.
    async fn poll_source(&self, run: ServerRun) -> ServerRun {
        let mut since_ms = 0;
        while lock(&self.gaps.sources).runs().any(|other| other == run) {
            let asked = self.node.clock.tick();
            let losses = self.losses_at(run, since_ms).await;
            let now = self.node.clock.tick();
            if let Some(RoomLosses { rooms, all, now_ms, dropped }) = losses {
                since_ms = now_ms;
                self.report_drops(run, dropped);
                self.report_missed_in(&rooms);
                let all = all.then(|| lock(&self.gaps.sources).rooms_of(run));
                all.iter().for_each(|rooms| self.report_missed(rooms));
                lock(&self.gaps.sources).answered(now, run, asked);
            } else {
                let lost = lock(&self.gaps.sources).unanswered(now, run);
                lost.iter().for_each(|rooms| self.report_missed(rooms));
            }
            sleep(LOSSES_POLLED_EVERY).await;
        }
        run
    }

    async fn losses_at(&self, run: ServerRun, since_ms: u64) -> Option<RoomLosses> {
        let query = RoomLossQuery { server_id: self.own_run()?.server.0, since_ms };
        let reply = timeout(ROOM_SILENCE, self.links.ask(run.server, Call::Losses(query))).await.ok()??;
        // A new run knows nothing of the former one's messages.
        let Reply::Losses(losses) = reply else { return None };
        self.is_same_run(run).then_some(losses)
    }

    fn is_same_run(&self, run: ServerRun) -> bool {
        self.servers().is_present(run)
            && self.links.run_of(run.server).is_none_or(|connected| connected == run)
    }

    /// Takes a source's count of the messages that it could not send here.
    pub(super) fn report_drops(&self, source: ServerRun, count: u64) {
        if count > 0 && lock(&self.gaps.sources).has_dropped(source, count) {
            self.report_missed(&RangeSet::new(vec![KeyRange::all()]));
        }
    }

    /// Comes before each message: reports the rooms of a lost leader that `sender` has replaced.
    pub(super) fn report_replaced_source(&self, sender: ServerRun, room: &[u8]) {
        let is_lost = |run: ServerRun| {
            run.server == sender.server || self.links.is_lost(run.server) || !self.is_same_run(run)
        };
        let mut sources = lock(&self.gaps.sources);
        // The lock holds back other messages until the report is in the queues.
        while let Some(rooms) = sources.replaced(sender, room, is_lost) {
            self.report_missed(&rooms);
        }
    }

    pub(super) fn report_missed(&self, rooms: &RangeSet) {
        self.registry.report_missed(|room| rooms.contains(room));
        self.selections.report_missed(|selector| rooms.overlaps(&selector.range()));
        self.presence.doubt(|room| rooms.contains(room));
    }

    pub(super) fn report_missed_in(&self, rooms: &[Bytes]) {
        for room in rooms {
            self.registry
                .members(room)
                .report_missed(&ebla_kernel::room::selector::Selector::room(room.clone()));
            self.selections.report_missed_in(room);
        }
    }
}
