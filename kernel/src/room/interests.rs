//! What a leader knows of the subscriptions that no row holds: prefixes, groups, and the watchers of a room's presence.
//!
//! A prefix can span the tablets of many leaders, and a group needs the number of its members at each server. So each
//! server pushes these *interests* to the leaders (`replica.rs`), and a message needs no further read or hop for them.
//!
//! For example, server 1 has three members of the group `workers` and server 2 has one. Of four consecutive messages,
//! server 1 then gets three, with the turns 0, 1 and 2. It gives each to the member of that number.

use super::replica::{Behind, Change, Replica, Update};
use super::selector::{Selector, names_above};
use crate::ids::ServerRun;
use crate::mutated;
use crate::range::KeyRange;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What some subscribers of a server want.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Interest {
    /// The messages of a prefix or of a group.
    Messages(Selector),
    /// The members of a room.
    Presence(Bytes),
}

impl Interest {
    /// The room or prefix that it is about.
    #[must_use]
    pub fn name(&self) -> &Bytes {
        match self {
            Self::Messages(Selector { name, .. }) | Self::Presence(name) => name,
        }
    }

    /// The names of its rooms.
    #[must_use]
    pub fn range(&self) -> KeyRange {
        match self {
            Self::Messages(selector) => selector.range(),
            Self::Presence(room) => KeyRange::only(room),
        }
    }

    /// The bytes of its names.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Messages(selector) => selector.bytes(),
            Self::Presence(room) => room.len(),
        }
    }

    /// The same with a name that shares no buffer.
    #[must_use]
    pub fn copied(&self) -> Self {
        let name = Bytes::copy_from_slice(self.name());
        match self {
            Self::Messages(selector) => Self::Messages(Selector { name, ..selector.clone() }),
            Self::Presence(_) => Self::Presence(name),
        }
    }
}

/// Which member of a group at one server gets a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Turn {
    /// The group.
    pub group: Arc<str>,
    /// The member's place among those of the server.
    pub place: u64,
}

/// For whom a server gets a message, beside the members of the room.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Audience {
    /// All subscribers of the room's prefixes.
    pub has_prefixes: bool,
    /// One member of each of these groups.
    pub turns: Vec<Turn>,
}

/// The interests of all servers, each with its number of subscriptions.
#[derive(Debug, Default)]
pub struct Interests {
    replicas: BTreeMap<ServerRun, Replica<Interest, u32>>,
    /// The same entries, for the lookup by a room's names.
    by_name: BTreeMap<Bytes, BTreeMap<(Interest, ServerRun), u32>>,
}

impl Interests {
    /// Applies a push of a server.
    ///
    /// # Errors
    /// As [`Replica::apply`].
    pub fn apply(&mut self, run: ServerRun, update: Update<Interest, u32>) -> Result<(), Behind> {
        let changes = self.replicas.entry(run).or_default().apply(update)?;
        self.index(run, changes);
        Ok(())
    }

    /// Forgets the runs that are over.
    pub fn retain(&mut self, is_present: impl Fn(ServerRun) -> bool) {
        let over: Vec<_> = self.replicas.extract_if(.., |run, _| !is_present(*run)).collect();
        over.into_iter().for_each(|(run, replica)| self.index(run, replica.into_removals()));
    }

    /// The servers that get a message of a room. `count` rises by one with each message of the room. A group's turn goes
    /// to a server that `is_up`, if the group has one.
    #[must_use]
    pub fn audiences(
        &self,
        room: &[u8],
        count: u64,
        is_up: impl Fn(ServerRun) -> bool,
    ) -> Vec<(ServerRun, Audience)> {
        let (mut audiences, mut members) = (Vec::new(), Vec::new());
        for (selector, run, subscriptions) in self.selecting(room) {
            match &selector.group {
                None => audience_of(&mut audiences, run).has_prefixes = true,
                Some(group) => members.push(GroupMembers { group, run, count: subscriptions.into() }),
            }
        }
        // A server may have members of one group in the room and in several of its prefixes.
        members.sort_unstable_by_key(|it| (it.group, it.run));
        members.dedup_by(|next, kept| {
            let is_same = (next.group, next.run) == (kept.group, kept.run);
            kept.count += if is_same { next.count } else { 0 };
            is_same
        });
        for servers in members.chunk_by_mut(|a, b| a.group == b.group) {
            if servers.len() > 1 && servers.iter().any(|it| is_up(it.run)) && !mutated!(DownServerChosen) {
                servers.iter_mut().filter(|it| !is_up(it.run)).for_each(|it| it.count = 0);
            }
            if let Some((run, place)) = choose(servers, count) {
                audience_of(&mut audiences, run)
                    .turns
                    .push(Turn { group: Arc::clone(servers[0].group), place });
            }
        }
        audiences
    }

    /// The servers with members of a group in this room: of the one with this name, or of any.
    pub fn group_servers<'a>(
        &'a self,
        room: &'a [u8],
        name: Option<&'a str>,
    ) -> impl Iterator<Item = ServerRun> {
        let is_meant = move |group: &str| name.is_none_or(|name| name == group);
        self.selecting(room)
            .filter(move |(it, ..)| it.group.as_deref().is_some_and(is_meant))
            .map(|(_, run, _)| run)
    }

    /// Whether a prefix or a group selects the room.
    #[must_use]
    pub fn selects(&self, room: &[u8]) -> bool {
        !self.by_name.is_empty() && self.selecting(room).next().is_some()
    }

    /// The servers whose subscribers watch the members of a room.
    pub fn watchers(&self, room: &[u8]) -> impl Iterator<Item = ServerRun> {
        let entries = self.by_name.get(room).into_iter().flat_map(BTreeMap::keys);
        entries.filter(|(interest, _)| matches!(interest, Interest::Presence(_))).map(|(_, run)| *run)
    }

    fn selecting<'a>(&'a self, room: &'a [u8]) -> impl Iterator<Item = (&'a Selector, ServerRun, u32)> {
        let entries = names_above(room).filter_map(|name| self.by_name.get(name)).flatten();
        entries.filter_map(|((interest, run), subscriptions)| match interest {
            Interest::Messages(selector) if selector.matches(room) => Some((selector, *run, *subscriptions)),
            Interest::Messages(_) | Interest::Presence(_) => None,
        })
    }

    fn index(&mut self, run: ServerRun, changes: Vec<Change<Interest, u32>>) {
        for Change { key, after, .. } in changes {
            let name = key.name().clone();
            let entries = self.by_name.entry(name.clone()).or_default();
            match after {
                Some(subscriptions) => entries.insert((key, run), subscriptions),
                None => entries.remove(&(key, run)),
            };
            if entries.is_empty() {
                self.by_name.remove(&name);
            }
        }
    }
}

/// The members of a group at one server.
struct GroupMembers<'a> {
    group: &'a Arc<str>,
    run: ServerRun,
    count: u64,
}

/// The entry of a server in a list that is sorted by servers.
fn audience_of(audiences: &mut Vec<(ServerRun, Audience)>, run: ServerRun) -> &mut Audience {
    let at = audiences.binary_search_by_key(&run, |(run, _)| *run).unwrap_or_else(|at| {
        audiences.insert(at, (run, Audience::default()));
        at
    });
    &mut audiences[at].1
}

/// Weighted round robin: the server whose turn it is, and the place of the member there.
fn choose(servers: &[GroupMembers<'_>], count: u64) -> Option<(ServerRun, u64)> {
    if mutated!(GroupWeightsIgnored) {
        let up: Vec<_> = servers.iter().filter(|it| it.count > 0).collect();
        return up
            .get(usize::try_from(count.checked_rem(up.len() as u64)?).ok()?)
            .map(|it| (it.run, count / up.len() as u64));
    }
    let mut place = count.checked_rem(servers.iter().map(|it| it.count).sum())?;
    for GroupMembers { run, count, .. } in servers {
        match place.checked_sub(*count) {
            None => return Some((*run, place)),
            Some(further) => place = further,
        }
    }
    None
}
