//! The subscribers of prefixes and the members of groups on this server.

use super::delivery::Delivered;
use super::members::{Member, Members, Subscriber, Unsent};
use super::message::Message;
use bytes::Bytes;
use ebla_kernel::room::interests::{Audience, Turn};
use ebla_kernel::room::selector::{Selector, names_above};
use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

type ByName = HashMap<Bytes, BTreeMap<Selector, Members>>;

#[derive(Default)]
pub(super) struct Selections(RwLock<ByName>);

impl Selections {
    pub(super) fn insert(&self, selector: &Selector, subscriber: &Arc<Subscriber>) {
        let mut by_name = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let members = by_name.entry(selector.name.clone()).or_default().entry(selector.clone()).or_default();
        members.insert(Member { subscriber: Arc::clone(subscriber), listeners: 1, state: None });
    }

    pub(super) fn remove(&self, selector: &Selector, subscriber: u64) {
        let mut by_name = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let Some(selectors) = by_name.get_mut(&selector.name) else { return };
        selectors.entry(selector.clone()).or_default().remove(subscriber);
        if matches!(selectors.get(selector), Some(Members::None)) {
            selectors.remove(selector);
        }
        if selectors.is_empty() {
            by_name.remove(&selector.name);
        }
    }

    pub(super) fn deliver(
        &self,
        message: &Arc<Message>,
        audience: &Audience,
        unsent: &mut Vec<Unsent>,
    ) -> Delivered {
        let mut delivered = Delivered::default();
        if *audience == Audience::default() {
            return delivered;
        }
        let by_name = self.read();
        let of_group = |group: Option<&Arc<str>>| -> smallvec::SmallVec<&Members, 2> {
            let selecting =
                selecting(&by_name, &message.room).filter(|(selector, _)| selector.group.as_ref() == group);
            selecting.map(|(_, members)| members).collect()
        };
        if audience.has_prefixes {
            delivered.reached +=
                of_group(None).iter().map(|members| members.deliver(message, unsent)).sum::<u64>();
        }
        for Turn { group, place } in &audience.turns {
            // A member that was cut off passes its turn to the next one.
            let parts = of_group(Some(group));
            let total: u64 = parts.iter().map(|members| members.streams()).sum();
            let mut members = (0..total).filter_map(|step| nth(&parts, (place % total + step) % total));
            if members.any(|member| member.deliver(message, unsent) > 0) {
                delivered.reached += 1;
            } else {
                delivered.declined.push(Arc::clone(group));
            }
        }
        delivered
    }

    /// The members of the groups of a room.
    pub(super) fn count(&self, room: &[u8]) -> u64 {
        let by_name = self.read();
        selecting(&by_name, room)
            .filter(|(selector, _)| selector.group.is_some())
            .map(|(_, members)| members.count())
            .sum()
    }

    /// Tells the subscribers whose selectors are meant that a message may be missing.
    pub(super) fn report_missed(&self, is_meant: impl Fn(&Selector) -> bool) {
        let by_name = self.read();
        by_name
            .values()
            .flatten()
            .filter(|(selector, _)| is_meant(selector))
            .for_each(|(it, members)| members.report_missed(it));
    }

    /// The same for the selectors of one room.
    pub(super) fn report_missed_in(&self, room: &[u8]) {
        selecting(&self.read(), room).for_each(|(selector, members)| members.report_missed(selector));
    }

    /// Calls `visit` with each name.
    pub(super) fn visit(&self, mut visit: impl FnMut(&[u8])) {
        self.read().keys().for_each(|name| visit(name));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.read().is_empty()
    }

    fn read(&self) -> RwLockReadGuard<'_, ByName> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }
}

fn selecting<'a>(by_name: &'a ByName, room: &'a [u8]) -> impl Iterator<Item = (&'a Selector, &'a Members)> {
    names_above(room)
        .filter_map(|name| by_name.get(name))
        .flatten()
        .filter(|(selector, _)| selector.matches(room))
}

/// The member at a place among all parts of a group.
fn nth(parts: &[&Members], mut place: u64) -> Option<Member> {
    parts.iter().find_map(|members| {
        members.nth(place).or_else(|| {
            place -= members.streams();
            None
        })
    })
}
