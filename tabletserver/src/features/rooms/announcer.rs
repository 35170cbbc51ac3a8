//! Pushes the interests of this server's subscribers to the leaders of rooms. `interests.rs` is the other end.
//!
//! An interest is in effect when leaders that have it serve all of its rooms. Every later leader asks for the
//! interests of all servers before it publishes.

use super::limits::PUSH_PATIENCE;
use super::{Rooms, lock};
use crate::limits::{ROOM_JOIN_TIMEOUT_MS, ROOM_LEADER_PAUSE};
use ebla_kernel::ids::{ServerId, ServerRun};
use ebla_kernel::range::{KeyRange, RangeSet};
use ebla_kernel::room::ROOMS_TABLE;
use ebla_kernel::room::interests::Interest;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::room::{interest_to_wire, range_of};
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_reply::Reply;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

#[derive(Default)]
pub(super) struct Announcer(Mutex<State>);

#[derive(Default)]
struct State {
    /// Each with its number of subscriptions.
    interests: BTreeMap<Interest, u32>,
    /// That of the last push.
    number: u64,
    /// The leaders that were sent all interests and each change since.
    current: BTreeSet<ServerRun>,
    /// Some of the interests were confirmed to their subscribers.
    is_in_effect: bool,
}

/// A push. It ends with the rooms that its leader serves, or with none if it has failed.
type Push = oneshot::Receiver<Option<Vec<KeyRange>>>;

impl Rooms {
    /// Counts one more subscription for each interest. [`Self::announce`] must follow.
    pub(super) fn add_interests(&self, added: &[Interest]) {
        for interest in added {
            *lock(&self.announcer.0).interests.entry(interest.clone()).or_default() += 1;
        }
    }

    /// Counts one subscription less for each, and tells the leaders.
    pub(super) fn withdraw(&self, ended: &[Interest]) {
        if ended.is_empty() {
            return;
        }
        let mut state = lock(&self.announcer.0);
        for interest in ended {
            let (interest, count) = state.interests.remove_entry(interest).expect("it was added");
            state.interests.extend((count > 1).then(|| (interest, count - 1)));
        }
        state.is_in_effect &= !state.interests.is_empty();
        drop(self.push_to_leaders(&mut state, ended));
    }

    /// Returns when these interests are in effect.
    pub(super) async fn announce(&self, wanted: &[Interest]) -> Result<(), ApiError> {
        let announcing = async {
            loop {
                let pushes = self.push_to_leaders(&mut lock(&self.announcer.0), wanted);
                if timeout(PUSH_PATIENCE, covers(pushes, wanted)).await == Ok(true) {
                    return lock(&self.announcer.0).is_in_effect = true;
                }
                sleep(ROOM_LEADER_PAUSE).await;
            }
        };
        timeout(Duration::from_millis(ROOM_JOIN_TIMEOUT_MS), announcing).await.map_err(|_| {
            ApiError::new(
                Reason::Unavailable,
                "a leader of the rooms did not answer in time: subscribe again, or unsubscribe",
            )
        })
    }

    /// Pushes all interests to a new leader. False if that has failed.
    pub(super) async fn send_interests(&self, leader: ServerRun) -> bool {
        let push = {
            let mut state = lock(&self.announcer.0);
            state.current.remove(&leader);
            (state.number > 0).then(|| self.push(&mut state, leader, &[]))
        };
        match push {
            Some(push) => matches!(push.await, Ok(Some(_))),
            None => true,
        }
    }

    /// Pushes all interests to the leaders that may lack some.
    pub(super) fn repair_announcements(&self) {
        let mut state = lock(&self.announcer.0);
        if state.number > 0 {
            for leader in &self.room_leaders() - &state.current {
                self.push(&mut state, leader, &[]);
            }
        }
    }

    fn room_leaders(&self) -> BTreeSet<ServerRun> {
        let (routes, servers) = (self.node.routes.now(), self.servers());
        let tablets = routes.table(ROOMS_TABLE).into_iter().flat_map(|table| routes.tablets_of(table.id));
        tablets.filter_map(|tablet| servers.run_of(ServerId(tablet.leader_server_id))).collect()
    }

    fn push_to_leaders(&self, state: &mut State, changed: &[Interest]) -> FuturesUnordered<Push> {
        let leaders = self.room_leaders();
        state.current.retain(|run| leaders.contains(run));
        // From now on a new leader must be answered with a push, even if the map knows no leader yet.
        state.number += 1;
        leaders.into_iter().map(|leader| self.push(state, leader, changed)).collect()
    }

    /// The lock on `state` keeps the pushes in the order of their changes.
    fn push(&self, state: &mut State, leader: ServerRun, changed: &[Interest]) -> Push {
        let whole = state.current.insert(leader);
        let entry =
            |interest| interest_to_wire(interest, state.interests.get(interest).copied().unwrap_or(0));
        let interests = if whole {
            state.interests.keys().map(entry).collect()
        } else {
            changed.iter().map(entry).collect()
        };
        state.number += 1;
        let call =
            v1::RoomInterests { number: state.number, whole, interests, in_effect: state.is_in_effect };
        let (asked, rooms) = (self.links.ask(leader.server, Call::Interests(call)), self.this());
        self.detach(async move {
            if let Some(Reply::Pushed(v1::RoomPushed { behind: false, led, .. })) = asked.await {
                return Some(led.into_iter().filter_map(range_of).collect());
            }
            lock(&rooms.announcer.0).current.remove(&leader);
            None
        })
    }
}

/// Whether the leaders that answer serve all rooms of these interests. It waits for no further leader.
async fn covers(mut pushes: FuturesUnordered<Push>, wanted: &[Interest]) -> bool {
    let mut led = Vec::new();
    while let Some(pushed) = pushes.next().await {
        led.extend(pushed.ok().flatten().unwrap_or_default());
        let served = RangeSet::new(led.clone());
        if wanted.iter().all(|interest| served.covers(&interest.range())) {
            return true;
        }
    }
    false
}
