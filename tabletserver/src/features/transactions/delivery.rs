//! Finds the leader for a call or a notice. A tablet that serves here counts before the map, which may lag.

use super::Transactions;
use super::limits::READ_KEYS_MAX;
use super::message::{Answered, MapView, Message};
use super::rows::{OldRows, unread};
use crate::tablet::pipeline::{Control, Outbox};
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::ids::{Epoch, ServerId, TableId, Tick};
use ebla_kernel::transaction::limits::ATTEMPT_MS;
use ebla_kernel::transaction::{Address, Call, Notice};
use ebla_proto::convert::non_empty;
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;

enum Leader {
    Here(Arc<TabletHandle>),
    At(ServerId),
    Unknown,
    /// The map has no such table: it was dropped, or the map is too old.
    NoTable,
}

impl Transactions {
    /// The tablet of a key, if it serves here.
    pub(super) fn served(&self, table: TableId, key: &[u8]) -> Option<Arc<TabletHandle>> {
        self.node
            .directory
            .load()
            .table(table)?
            .find(key)
            .filter(|tablet| tablet.serving().is_some())
            .cloned()
    }

    /// Where the tablet of a key ends.
    pub(super) fn tablet_end(&self, table: TableId, key: &[u8]) -> Option<Bytes> {
        match self.served(table, key) {
            Some(tablet) => tablet.range.end().cloned(),
            None => non_empty(self.node.routes.look().tablet_of(table, key)?.end.clone()),
        }
    }

    fn leader(&self, to: &Address) -> Leader {
        if let Some(tablet) = self.served(to.table, &to.key) {
            return Leader::Here(tablet);
        }
        let routes = self.node.routes.look();
        match routes.tablet_of(to.table, &to.key).map_or(0, |tablet| tablet.leader_server_id) {
            0 if routes.table_of(to.table).is_none() => Leader::NoTable,
            0 => Leader::Unknown,
            server if self.node.peers.identity().is_none_or(|own| own.run.server.0 == server) => {
                Leader::Unknown
            }
            server => Leader::At(ServerId(server)),
        }
    }

    /// Delivers a call of a coordinator here, at most once. An error says that it has not run.
    pub(super) async fn deliver(
        &self,
        call: Call,
        map: MapView,
        deadline: Tick,
    ) -> Result<Answered, ApiError> {
        match self.leader(&call.to) {
            Leader::Here(tablet) => self.lead(&tablet, &call, map, deadline).await,
            Leader::At(server) => {
                let link = self.state.links.to(&self.node, server);
                let timeout_ms = deadline.ms_since(self.node.clock.tick());
                let message = |id| match map.decides {
                    None => Message::Call { id, timeout_ms, call, map_version: map.version },
                    Some(_) => Message::DecidingCall { id, timeout_ms, call, map },
                };
                Box::pin(link.ask(message, timeout_ms, [Answered::NO_LEADER, Answered::LOST])).await
            }
            Leader::Unknown => Ok(Answered::NO_LEADER),
            Leader::NoTable => {
                let hint =
                    "a table of the transaction was dropped; nothing was written: see `ebla table list`";
                Err(ApiError::new(Reason::TableNotFound, hint))
            }
        }
    }

    /// The newest rows of the first of these rising keys: at least one.
    pub(super) async fn read(
        &self,
        table: TableId,
        keys: &[Bytes],
        deadline: Tick,
    ) -> Result<OldRows, ApiError> {
        let (end, leader) =
            (self.tablet_end(table, &keys[0]), self.leader(&Address { table, key: keys[0].clone() }));
        let count =
            end.map_or(keys.len(), |end| keys.partition_point(|key| *key < end)).clamp(1, READ_KEYS_MAX);
        let (keys, timeout_ms) =
            (keys[..count].to_vec(), deadline.ms_since(self.node.clock.tick()).min(ATTEMPT_MS));
        let rows = match leader {
            Leader::Here(_) => self.read_here(table, keys).await?,
            Leader::At(server) => {
                let link = self.state.links.to(&self.node, server);
                link.ask(|id| Message::Read { id, table, keys }, timeout_ms, Default::default()).await?
            }
            Leader::Unknown | Leader::NoTable => OldRows::new(),
        };
        Some(rows).filter(|rows| (1..=count).contains(&rows.len())).ok_or_else(unread)
    }

    /// Delivers the notices of the cores, for ever.
    pub(super) async fn forward_notices(&self) {
        let outbox = self.node.extensions.get::<Outbox>();
        loop {
            self.deliver_notices(outbox.take().await);
        }
    }

    pub(super) fn deliver_notices(&self, notices: Vec<Notice>) {
        let mut here = Vec::new();
        for notice in notices {
            match self.leader(notice.to()) {
                Leader::Here(_) => here.push(notice),
                Leader::At(server) => self.state.links.to(&self.node, server).notify(notice),
                Leader::NoTable => {
                    let table = notice.to().table;
                    here.extend(notice.bounced().filter(|back| self.is_dropped(table, back.to())));
                }
                Leader::Unknown => {}
            }
        }
        self.take_notices(here);
    }

    /// Whether the map proves to the tablet of `sender` that a table of one of its records was dropped (I19).
    ///
    /// A leader logs a record only if its map has the tables of that record. A map that names a later leader is newer.
    fn is_dropped(&self, table: TableId, sender: &Address) -> bool {
        let (is_current, routes) = (self.node.routes.is_current(), self.node.routes.look());
        let is_named = self.served(sender.table, &sender.key).is_some_and(|tablet| {
            routes.tablet(tablet.id).is_some_and(|known| {
                known.leader_server_id != 0 && Some(Epoch(known.epoch)) == tablet.serving()
            })
        });
        is_current && is_named && routes.table_of(table).is_none()
    }

    /// Hands notices to the tablets that serve here, and drops the others.
    pub(super) fn take_notices(&self, notices: Vec<Notice>) {
        let place = |notice: Notice| Some((self.served(notice.to().table, &notice.to().key)?.id, notice));
        for (sequencer, notices) in
            self.node.sequencers.divide(notices.into_iter().filter_map(place).collect())
        {
            // This thread must not wait for a higher bound of the clock.
            let steps = if self.node.clock.has_bound_ahead() { notices.len() } else { usize::MAX };
            sequencer.tell(steps, Control::Notices(notices));
        }
    }
}
