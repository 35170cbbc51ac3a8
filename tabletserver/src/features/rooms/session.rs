//! The subscriptions of one stream. A request is answered when all that it joins is in effect.

use super::members::{Member, Subscriber};
use super::quota::{Share, Usage};
use super::registry::{JoinRequest, Joined};
use super::{Parcel, Rooms};
use crate::host::mailbox::Mailbox;
use bytes::Bytes;
use ebla_kernel::ids::ServerRun;
use ebla_kernel::meta::ClusterVersion;
use ebla_kernel::room::interests::Interest;
use ebla_kernel::room::selector::Selector;
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use futures::FutureExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A subscription whose names were checked.
pub struct Subscription {
    /// Its messages.
    pub selector: Selector,
    /// What other members see of it.
    pub state: Bytes,
    /// Whether it watches the members of its room.
    pub has_presence: bool,
    /// Set if it is that of a relay: how many subscribers it stands for.
    pub listeners: Option<u32>,
}

impl Subscription {
    /// What the leaders must know of it, beside a bit.
    fn interest(&self) -> Option<Interest> {
        if self.selector.is_plain() {
            return self.has_presence.then(|| Interest::Presence(self.selector.name.clone()));
        }
        Some(Interest::Messages(self.selector.clone()))
    }
}

/// One stream of a subscriber. Dropping it ends all of its subscriptions.
pub struct Session {
    rooms: Arc<Rooms>,
    subscriber: Arc<Subscriber>,
    joined: Joined,
    interests: BTreeSet<Interest>,
    /// The length of each state that is not empty.
    states: BTreeMap<Bytes, usize>,
    /// The bytes of `interests` and `states`.
    bytes: usize,
    share: Share,
}

impl Session {
    /// A stream without subscriptions.
    #[must_use]
    pub fn new(rooms: Arc<Rooms>, caller: &Caller) -> Self {
        let (subscriber, share) =
            (rooms.registry.subscriber(caller.sender().to_owned()), rooms.quotas.share(caller));
        let (interests, states) = (BTreeSet::new(), BTreeMap::new());
        Self { rooms, subscriber, joined: Joined::default(), interests, states, bytes: 0, share }
    }

    /// Its queue.
    #[must_use]
    pub fn mailbox(&self) -> Arc<Mailbox<Parcel>> {
        Arc::clone(&self.subscriber.mailbox)
    }

    /// Ends some subscriptions, and then begins others.
    pub fn request(&mut self, id: u64, leave: Vec<Selector>, join: Vec<Subscription>) {
        let answer = JoinRequest::new(id, self.mailbox(), self.rooms.node.clock.tick());
        self.leave(leave);
        match self.reserve(&join) {
            Ok(()) => self.join(join, &answer),
            Err(error) => answer.fail(error),
        }
        answer.arrived();
        let usage = Usage {
            members: self.joined.len(),
            interests: self.interests.len(),
            bytes: self.bytes,
            requests: 0,
        };
        self.share.resize(usage).expect("it has reserved at least so much");
    }

    fn leave(&mut self, selectors: Vec<Selector>) {
        let (mut names, mut ended) = (Vec::new(), Vec::new());
        for selector in selectors {
            if selector.is_plain() {
                self.set_state(&selector.name, 0);
                ended.extend(self.end_interest(Interest::Presence(selector.name.clone())));
                names.push(selector.name);
            } else {
                ended.extend(self.end_interest(Interest::Messages(selector)));
            }
        }
        self.rooms.registry.leave(
            self.rooms.node.clock.tick(),
            self.subscriber.number,
            &mut self.joined,
            &names,
        );
        drop(self.rooms.push_member(self.subscriber.number, &names));
        self.rooms.withdraw(&ended);
    }

    /// Reserves the most that these subscriptions can add.
    fn reserve(&mut self, join: &[Subscription]) -> Result<(), ApiError> {
        let plain = join.iter().filter(|it| it.selector.is_plain()).map(|it| &it.selector.name);
        let mut usage = self.share.usage();
        usage.members += self.rooms.registry.count_new(&self.joined, plain)?;
        for subscription in join {
            let interest = subscription.interest();
            if interest.is_some() || !subscription.state.is_empty() {
                self.rooms.finalized_run()?;
            }
            usage.bytes += subscription.state.len();
            if interest.is_some_and(|interest| !self.interests.contains(&interest)) {
                usage.interests += 1;
                usage.bytes += subscription.selector.bytes();
            }
        }
        self.share.resize(usage)
    }

    fn join(&mut self, join: Vec<Subscription>, answer: &Arc<JoinRequest>) {
        let rooms = Arc::clone(&self.rooms);
        let (mut members, mut wanted, mut added, mut ended) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for subscription in join {
            let interest = subscription.interest();
            let Subscription { selector, state, listeners, .. } = subscription;
            rooms.watch_table_of(&selector.name, &self.subscriber, listeners.is_some());
            match &interest {
                Some(interest) => added.extend(self.begin_interest(interest)),
                None if self.interests.is_empty() => {}
                None => ended.extend(self.end_interest(Interest::Presence(selector.name.clone()))),
            }
            wanted.extend(interest);
            if selector.is_plain() {
                self.set_state(&selector.name, state.len());
                let (listeners, state) =
                    (listeners.unwrap_or(1).max(1), (!state.is_empty()).then(|| state[..].into()));
                members.push((
                    selector.name,
                    Member { subscriber: Arc::clone(&self.subscriber), listeners, state },
                ));
            }
        }
        let names: Vec<Bytes> = members.iter().map(|(name, _)| name.clone()).collect();
        rooms.registry.join(rooms.node.clock.tick(), &mut self.joined, members, answer);
        rooms.gaps.wake();
        if let Some(pushed) = rooms.push_member(self.subscriber.number, &names) {
            answer.wait_for(&rooms.node, pushed.map(Ok));
        }
        rooms.add_interests(&added);
        rooms.withdraw(&ended);
        if !wanted.is_empty() {
            let number = self.subscriber.number;
            answer.wait_for(&self.rooms.node, async move {
                rooms.announce(&wanted).await?;
                rooms.begin_presence(number, &wanted).await
            });
        }
    }

    /// Returns the interest if it is new.
    fn begin_interest(&mut self, interest: &Interest) -> Option<Interest> {
        // A name is a part of its request, which must not stay in memory.
        let interest = interest.copied();
        if !self.interests.insert(interest.clone()) {
            return None;
        }
        self.bytes += interest.bytes();
        match &interest {
            Interest::Messages(selector) => self.rooms.selections.insert(selector, &self.subscriber),
            Interest::Presence(room) => self.rooms.presence.insert(room, &self.subscriber),
        }
        Some(interest)
    }

    /// Returns the interest if the stream has had it.
    fn end_interest(&mut self, interest: Interest) -> Option<Interest> {
        let interest = self.interests.take(&interest)?;
        self.bytes -= interest.bytes();
        match &interest {
            Interest::Messages(selector) => self.rooms.selections.remove(selector, self.subscriber.number),
            Interest::Presence(room) => self.rooms.presence.remove(room, self.subscriber.number),
        }
        Some(interest)
    }

    fn set_state(&mut self, room: &[u8], bytes: usize) {
        let old = if bytes == 0 {
            self.states.remove(room)
        } else {
            self.states.insert(Bytes::copy_from_slice(room), bytes)
        };
        self.bytes = self.bytes - old.unwrap_or(0) + bytes;
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.subscriber.mailbox.end(None);
        let ended: Vec<_> =
            self.interests.clone().into_iter().filter_map(|it| self.end_interest(it)).collect();
        self.rooms.withdraw(&ended);
        let names = self.rooms.registry.gone(
            self.rooms.node.clock.tick(),
            self.subscriber.number,
            std::mem::take(&mut self.joined),
        );
        drop(self.rooms.push_member(self.subscriber.number, &names));
    }
}

impl Rooms {
    /// The run of this server, if all servers know prefixes, groups, presence and requests.
    pub(super) fn finalized_run(&self) -> Result<ServerRun, ApiError> {
        let version = self.node.cluster_version.load(Ordering::Relaxed);
        match self.own_run().filter(|_| version > 0) {
            None => Err(ApiError::new(
                Reason::Unavailable,
                "this server has not reached the masters yet: try again",
            )),
            Some(run) if version >= ClusterVersion::SIXTH.0 => Ok(run),
            Some(_) => {
                let hint = "prefixes, groups, presence and requests need cluster version 6: run `ebla upgrade finalize`";
                Err(ApiError::new(Reason::NotFinalized, hint))
            }
        }
    }
}
