//! Shared by tests of this folder: a server with one tablet of one table of topics, and no threads. Also a
//! test of how long the core of a group takes.

use crate::copies::recovery::Opened;
use crate::instruction_tests::handle;
use crate::request::Node;
use crate::request::read::{Files, Rows, TabletRead};
use crate::shared_by_tests::{open_server, set_copies, set_routes};
use crate::storage::store::Applied;
use crate::storage::store::pins::PinKind;
use crate::tablet::routes::{TableInfo, table_info};
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Tick;
use ebla_kernel::op::{Body, Change};
use ebla_kernel::shape::group::{AckId, ConsumerId, Effect, Given, Group, Input, Place};
use ebla_kernel::shape::log::{Message, Offset, message_key};
use ebla_proto::v1;
use ebla_tiers::limit;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub(super) struct Server {
    pub node: Arc<Node>,
    pub opened: Opened,
    pub table: Arc<TableInfo>,
    pub tablet: Arc<TabletHandle>,
    _dir: TempDir,
}

impl Server {
    pub fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (opened, node) = open_server(dir.path());
        let tablet = handle();
        set_copies(&node, &[&tablet]);
        let table = v1::Table { id: tablet.table.0, ..v1::Table::default() };
        set_routes(&node.routes, v1::RouteMap { tables: vec![table.clone()], ..Default::default() });
        Self { node: Arc::new(node), opened, table: Arc::new(table_info(&table)), tablet, _dir: dir }
    }

    pub fn read(&self, at: Hlc) -> TabletRead {
        let pin = self.node.pins.pin(self.table.id, PinKind::Firm, at);
        TabletRead::at_closed(&self.node, Arc::clone(&self.table), Arc::clone(&self.tablet), at, pin)
    }

    pub fn rows(&self, at: Hlc) -> Rows<'_> {
        self.node.reader.unchecked(&self.tablet, at, Files::Read)
    }

    /// Puts rows into the store, as of one timestamp.
    pub fn put(&self, ts: Hlc, rows: &[Change]) {
        let rows: Vec<Applied<'_>> =
            rows.iter().map(|change| Applied { table: self.table.id, ts, change }).collect();
        self.node.reader.store.apply(&rows).unwrap();
    }
}

/// The row of a message without a routing key.
pub(super) fn message(topic: &[u8], lane: u16, offset: Offset, value: &[u8]) -> Change {
    let message = Message { value: value.to_vec().into(), ..Message::default() };
    let body = Body::Value(message.encode().unwrap());
    Change::Put { key: message_key(topic, lane, offset), body, expires_ms: None }
}

/// If each input looked through all lanes for each consumer, this would take minutes.
#[test]
fn many_lanes_and_consumers_are_acknowledged_in_time() {
    const LANES: u16 = 1_024;
    const MESSAGES: u64 = 20_000;
    let (mut group, mut effects, now) = (Group::new(None), Vec::new(), Tick(1));
    for lane in 0..LANES {
        let place = Some(Place::default());
        let idle = Input::Lane { lane, place, oldest: None, newest: Offset::FIRST };
        group.step(now, idle, &mut effects);
    }
    for consumer in (1..=100).map(ConsumerId) {
        group.step(now, Input::Join { consumer, patience_ms: 1_000, messages_max: 1_000 }, &mut effects);
    }
    let (began, mut done) = (Instant::now(), 0);
    for number in 1..=MESSAGES {
        let lane = (number % u64::from(LANES)) as u16;
        let offset = Offset { ts: Hlc(number), place: 0 };
        let mut next = Some(Input::Appended { lane, offset });
        while let Some(input) = next.take() {
            group.step(now, input, &mut effects);
            next = effects.drain(..).next().and_then(|effect| match effect {
                Effect::Read { number, .. } => {
                    let messages = vec![Given { offset, bytes: 1 }];
                    Some(Input::Read { lane, number, messages, upto: offset, expired: Offset::FIRST })
                }
                Effect::Give { consumer, turn, .. } => {
                    Some(Input::Ack { consumer, ack: AckId(number), lane, turn, offset, bytes: 0 })
                }
                Effect::Commit { .. } => Some(Input::Committed { lane }),
                Effect::Answer { .. } => {
                    done += 1;
                    None
                }
                Effect::Gap { .. } | Effect::Take { .. } | Effect::End(_) => panic!("{effect:?}"),
            });
        }
    }
    assert_eq!(done, MESSAGES);
    assert!(began.elapsed() < limit(Duration::from_secs(15)), "{:?}", began.elapsed());
}
