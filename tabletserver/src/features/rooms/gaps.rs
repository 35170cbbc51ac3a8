//! Tells relays of which channels they may have missed a message.
//!
//! Sequence numbers show neither the loss of the last message, nor a loss before the room's leader. So a server with
//! relays polls the *sources* of their table for losses: the leaders of its tablets, and those of its rooms' rows.
//!
//! Invariant: a source answers a query after its last message, or all channels of the table are reported. So a crash is
//! a gap, and a handover, split or merge is none.

use super::Rooms;
use super::limits::{FORMER_LEADER_POLLED_MS, LOSSES_POLLED_EVERY, LOSSES_UNKNOWN_MS_MAX};
use super::losses::{channel_table, list_losses};
use super::members::Subscriber;
use crate::limits::ROOM_SILENCE;
use bytes::Bytes;
use ebla_kernel::ids::{Incarnation, ServerId, Tick};
use ebla_kernel::room::{ROOMS_TABLE, rooms_of};
use ebla_proto::convert::tablet_range;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_reply::Reply;
use ebla_proto::v1::{RoomLossQuery, RoomLosses, SubscribeRequest};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::collections::HashSet;
use std::sync::{Arc, Mutex, Weak};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

type Source = (ServerId, Incarnation);

/// Polls the sources of a table until its last relay drops it.
pub struct GapWatch {
    table: String,
    task: JoinHandle<()>,
}

impl Drop for GapWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// An extension of the node.
#[derive(Default)]
struct GapWatches(Mutex<Vec<Weak<GapWatch>>>);

/// When a source was last a leader, and when it last answered.
struct Contact {
    led: Tick,
    answered: Tick,
}

#[derive(PartialEq, Eq, Debug)]
enum Verdict {
    AskAgain,
    /// It has no more messages, and has told all of its losses.
    Retired,
    /// It may have lost any message.
    Lost,
}

impl Contact {
    /// What follows a query that has ended at `now`.
    fn verdict(&self, now: Tick) -> Verdict {
        if self.answered.max(self.led) < now || now.ms_since(self.answered) > LOSSES_UNKNOWN_MS_MAX {
            Verdict::Lost
        } else if now.ms_since(self.led) > FORMER_LEADER_POLLED_MS {
            Verdict::Retired
        } else {
            Verdict::AskAgain
        }
    }
}

impl Rooms {
    /// If a relay joins channels, lets it use the overflow, and adds the watches of their tables to those that it holds.
    pub fn watch_gaps(
        self: &Arc<Self>,
        subscriber: &Subscriber,
        request: &SubscribeRequest,
        held: &mut Vec<Arc<GapWatch>>,
    ) {
        let relayed = request.join.iter().take(request.listeners.len());
        for table in relayed.filter_map(|room| channel_table(&self.node, room)) {
            if held.iter().all(|watch| watch.table != table) {
                subscriber.overflow.get_or_init(|| self.node.extensions.get());
                held.push(self.gap_watch(table));
            }
        }
    }

    fn gap_watch(self: &Arc<Self>, table: &str) -> Arc<GapWatch> {
        let shared = self.node.extensions.get::<GapWatches>();
        let mut watches = shared.0.lock().expect("no holder of this lock panics");
        watches.retain(|watch| watch.strong_count() > 0);
        if let Some(known) = watches.iter().filter_map(Weak::upgrade).find(|watch| watch.table == table) {
            return known;
        }
        let task = self.node.spawn(Arc::clone(self).poll_sources(table.to_owned()));
        let watch = Arc::new(GapWatch { table: table.to_owned(), task });
        watches.push(Arc::downgrade(&watch));
        watch
    }

    fn sources(&self, table: &str) -> HashSet<Source> {
        let (routes, names, mut leaders) = (self.node.routes.now(), rooms_of(table), HashSet::new());
        if let Some((table, rows)) = routes.table(table).zip(routes.table(ROOMS_TABLE)) {
            let rows = routes
                .tablets_of(rows.id)
                .filter(|tablet| tablet_range(tablet).is_ok_and(|range| range.overlaps(&names)));
            leaders.extend(routes.tablets_of(table.id).chain(rows).map(|tablet| tablet.leader_server_id));
        }
        leaders.into_iter().filter_map(|id| self.present_run(ServerId(id))).collect()
    }

    fn present_run(&self, server: ServerId) -> Option<Source> {
        self.node.routes.look().server(server.0).map(|known| (server, Incarnation(known.incarnation)))
    }

    async fn poll_sources(self: Arc<Self>, table: String) {
        let (mut polled, mut polls) = (HashSet::<Source>::new(), FuturesUnordered::new());
        loop {
            for source in self.sources(&table) {
                if polled.insert(source) {
                    polls.push(self.poll_source(&table, source));
                }
            }
            tokio::select! {
                Some(source) = polls.next() => { polled.remove(&source); }
                () = sleep(LOSSES_POLLED_EVERY) => {}
            }
        }
    }

    /// Gives the source back when it has retired or is lost.
    async fn poll_source(&self, table: &str, source: Source) -> Source {
        let (began, names, mut since_ms) = (self.node.clock.tick(), rooms_of(table), 0);
        let mut contact = Contact { led: began, answered: began };
        loop {
            let losses = self.losses_at(source.0, table, since_ms).await;
            let now = self.node.clock.tick();
            // A new run knows nothing of the former one's messages.
            if let Some(RoomLosses { rooms, all, now_ms }) = losses
                && self.present_run(source.0) == Some(source)
            {
                (contact.answered, since_ms) = (now, now_ms);
                if all || !rooms.is_empty() {
                    let rooms: HashSet<Bytes> = rooms.into_iter().collect();
                    self.registry.report_missed(|room| rooms.contains(room) || (all && names.contains(room)));
                }
            }
            if self.sources(table).contains(&source) {
                contact.led = now;
            }
            match contact.verdict(now) {
                Verdict::AskAgain => sleep(LOSSES_POLLED_EVERY).await,
                Verdict::Retired => return source,
                Verdict::Lost => {
                    self.registry.report_missed(|room| names.contains(room));
                    return source;
                }
            }
        }
    }

    async fn losses_at(&self, server: ServerId, table: &str, since_ms: u64) -> Option<RoomLosses> {
        let server_id = self.node.peers.identity()?.run.server.0;
        let query = RoomLossQuery { table: table.to_owned(), server_id, since_ms };
        if self.is_own(server) {
            return Some(list_losses(&self.node, &query));
        }
        let reply = timeout(ROOM_SILENCE, self.links.ask(server, Call::Losses(query))).await.ok()?.ok()?;
        // A refusal also shows that the server runs.
        Some(if let Reply::Losses(losses) = reply { losses } else { RoomLosses::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_retires_only_with_an_answer() {
        let cases = [
            ("a leader", 0, 0, Verdict::AskAgain),
            ("a stall", 0, LOSSES_UNKNOWN_MS_MAX, Verdict::AskAgain),
            ("a partition", 0, LOSSES_UNKNOWN_MS_MAX + 1, Verdict::Lost),
            ("a failover", 1, 1, Verdict::Lost),
            ("a handover", FORMER_LEADER_POLLED_MS, 0, Verdict::AskAgain),
            ("its end", FORMER_LEADER_POLLED_MS + 1, 0, Verdict::Retired),
            ("a crash before its end", FORMER_LEADER_POLLED_MS + 1, 1, Verdict::Lost),
        ];
        let ago = |ms: u64| Tick(100_000 - ms);
        for (case, led, answered, verdict) in cases {
            assert_eq!(Contact { led: ago(led), answered: ago(answered) }.verdict(ago(0)), verdict, "{case}");
        }
    }
}
