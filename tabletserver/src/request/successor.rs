//! Requests that wait for the successor of a tablet: others take its place here, after a split or a
//! merge. That takes some synced round trips, and a client that is sent away comes back later.
//!
//! A handle says until when it is worth waiting. The parent's says so from just before it ceases
//! to serve, the children's from when they are there; both only on the server that led.

use super::node::Node;
use super::retry::Refused;
use super::write::{CheckedWrite, Place, PlacedWrite};
use crate::limits;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_proto::convert::route_key;

impl Node {
    /// Whether another tablet is about to serve `key` here.
    #[must_use]
    pub fn awaits_successor(&self, table: &TableInfo, key: &[u8]) -> bool {
        let directory = self.directory.load();
        let tablet = directory.table(table.id).and_then(|tablets| tablets.find(key));
        tablet.is_some_and(|tablet| self.is_awaited(tablet))
    }

    fn is_awaited(&self, tablet: &TabletHandle) -> bool {
        tablet.serving().is_none() && tablet.successor_wait.is_under_way(self.clock.tick())
    }

    /// Waits until a successor serves `key`, or the time for it is over. Such waits are rare and end
    /// within milliseconds, so they look again and again.
    pub(super) async fn await_successor(&self, table: &TableInfo, key: &[u8]) {
        while self.awaits_successor(table, key) {
            tokio::time::sleep(limits::SUCCESSOR_LOOK_EVERY).await;
        }
    }

    /// Finds the place of a write for which there was none, once a successor serves.
    ///
    /// # Errors
    /// As [`Self::place_write`].
    pub async fn place_at_successor(&self, write: CheckedWrite) -> Result<PlacedWrite, Refused> {
        self.await_successor(&write.table, route_key(&write.ops)).await;
        match self.place_write(write)? {
            Place::Here(write) => Ok(write),
            // It waited once, and the client can try elsewhere meanwhile.
            Place::Awaited(write) | Place::Alone(write) => {
                Err(self.elsewhere(&write.table, route_key(&write.ops)).into())
            }
        }
    }
}
