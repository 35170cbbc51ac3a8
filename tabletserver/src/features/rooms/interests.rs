//! What this server knows, as a leader of rooms, of the prefixes, groups and watchers of all servers.
//!
//! Before it publishes in a new epoch of a tablet, it asks every server for them. A server that does not answer pushes
//! them later. Its subscribers are then told that they may have missed messages.

use super::limits::PUSH_PATIENCE;
use super::{Rooms, Servers};
use crate::host::id_map::IdMap;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ids::{Epoch, ServerRun, TabletId};
use ebla_kernel::room::ROOMS_TABLE;
use ebla_kernel::room::interests::Interests;
use ebla_kernel::room::replica::Update;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::room::{interest_of, range_to_wire};
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::SetOnce;
use tokio::time::timeout;

#[derive(Default)]
pub(super) struct KnownInterests(RwLock<Known>);

#[derive(Default)]
pub(super) struct Known {
    interests: Interests,
    /// For each tablet, the latest epoch in which all servers were asked. It is set when they have answered.
    asked: IdMap<TabletId, (Option<Epoch>, Arc<SetOnce<()>>)>,
    /// The runs whose interests were known for every message since.
    reached: BTreeSet<ServerRun>,
}

impl Deref for Known {
    type Target = Interests;

    fn deref(&self) -> &Interests {
        &self.interests
    }
}

impl KnownInterests {
    pub(super) fn read(&self) -> RwLockReadGuard<'_, Known> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Known> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn forget_former_runs(&self, servers: &Servers) {
        let mut known = self.write();
        known.interests.retain(|run| servers.is_present(run));
        known.reached.retain(|run| servers.is_present(*run));
    }
}

impl Rooms {
    /// The interests, if they are complete for the rooms of a tablet that is led here.
    ///
    /// # Errors
    /// `UNAVAILABLE` while the servers are being asked.
    pub(super) fn interests_of(&self, tablet: &TabletHandle) -> Result<RwLockReadGuard<'_, Known>, ApiError> {
        let known = self.interests.read();
        if known
            .asked
            .get(&tablet.id)
            .is_some_and(|(epoch, done)| *epoch == tablet.serving() && done.initialized())
        {
            return Ok(known);
        }
        drop(known);
        self.ask_for_interests(tablet);
        Err(ApiError::new(
            Reason::Unavailable,
            "the room has a new leader, which is not ready yet: try again in a moment",
        ))
    }

    /// Asks all servers, unless that was done in this epoch. The result is set when the interests are complete.
    pub(super) fn ask_for_interests(&self, tablet: &TabletHandle) -> Arc<SetOnce<()>> {
        let (mut known, epoch) = (self.interests.write(), tablet.serving());
        if let Some((_, done)) = known.asked.get(&tablet.id).filter(|(asked_in, _)| *asked_in == epoch) {
            return Arc::clone(done);
        }
        let (done, rooms, directory) =
            (Arc::<SetOnce<()>>::default(), self.this(), self.node.directory.load());
        known.asked.retain(|id, _| directory.tablet(*id).is_some());
        known.asked.insert(tablet.id, (epoch, Arc::clone(&done)));
        let told = Arc::clone(&done);
        self.node.spawn(async move {
            let servers = rooms.servers();
            join_all(
                servers.by_id.keys().filter_map(|id| servers.run_of(*id)).map(|run| rooms.ask_server(run)),
            )
            .await;
            told.set(()).expect("only this task sets it");
        });
        done
    }

    async fn ask_server(&self, run: ServerRun) {
        let asked = self.links.ask(run.server, Call::SendInterests(v1::RoomInterestQuery {}));
        // Release 0.5.0 refuses the call, and has no interests.
        let has_answered =
            matches!(timeout(PUSH_PATIENCE, asked).await, Ok(Some(reply)) if reply != Self::NOT_PUSHED);
        let reached = &mut self.interests.write().reached;
        if has_answered {
            reached.insert(run);
        } else {
            reached.remove(&run);
        }
    }

    /// The answer of a server whose push has failed.
    pub(super) const NOT_PUSHED: v1::room_reply::Reply = v1::room_reply::Reply::Reached(0);

    /// Applies the push of a server.
    pub(super) fn take_interests(&self, run: ServerRun, push: v1::RoomInterests) -> v1::RoomPushed {
        let entries = push.interests.into_iter().map(interest_of).collect();
        let mut known = self.interests.write();
        // As with a bit, messages go only to the runs of the map.
        let is_taken = self.servers().is_present(run)
            && known
                .interests
                .apply(run, Update { number: push.number, is_whole: push.whole, entries })
                .is_ok();
        if !is_taken {
            return v1::RoomPushed { behind: true, ..Default::default() };
        }
        let has_published = known.asked.values().any(|(_, done)| done.initialized());
        if known.reached.insert(run) && has_published && push.in_effect {
            self.links.note_drop(run);
        }
        drop(known);
        let (routes, directory) = (self.node.routes.look(), self.node.directory.load());
        let tablets = routes.table(ROOMS_TABLE).and_then(|table| directory.table(table.id));
        let served =
            tablets.into_iter().flat_map(|it| it.iter()).filter(|it| it.may_answer(&self.node.leases));
        v1::RoomPushed {
            led: served.map(|tablet| range_to_wire(&tablet.range)).collect(),
            ..Default::default()
        }
    }
}
