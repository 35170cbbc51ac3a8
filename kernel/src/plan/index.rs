//! Sums over the tablets of a picture, and sets of those that a plan looks at.
//!
//! Each tablet is added once and removed once with each change. So the index costs what changes, and it
//! always says what the tablets say.

use super::picture::TabletView;
use super::{busy, split};
use crate::ids::{ServerId, TableId, TabletId};
use std::collections::{BTreeMap, BTreeSet};

/// What the tablets of a picture are together.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Index {
    /// Bytes of all tablets.
    pub bytes: u128,
    /// Requests per second of all tablets.
    pub requests: u128,
    /// What each server leads, once the copies on their way have arrived.
    pub led: BTreeMap<ServerId, Share>,
    /// What each server holds, once the copies on their way have arrived.
    pub held: BTreeMap<ServerId, Share>,
    /// What each server leads of each table that has several copies.
    pub tables: BTreeMap<TableId, BTreeMap<ServerId, BTreeSet<TabletId>>>,
    /// Tablets with which something is under way.
    pub working: BTreeSet<TabletId>,
    /// Tablets of tables that want their leaders in a zone.
    pub homed: BTreeSet<TabletId>,
    /// Tablets with more bytes than their tables want.
    pub large: BTreeSet<TabletId>,
    /// Tablets with more requests than their tables want.
    pub busy: BTreeSet<TabletId>,
}

/// What one server has.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Share {
    pub tablets: BTreeSet<TabletId>,
    /// How many copies: a tablet may have a lost one beside its successor.
    pub count: u64,
    pub bytes: u128,
    /// Requests per second. Of copies only those count that are their tablets' only ones: they must lead.
    pub requests: u128,
}

impl Index {
    pub fn add(&mut self, id: TabletId, view: &TabletView) {
        if let Some(leader) = view.next_leader() {
            self.led.entry(leader).or_default().tablets.insert(id);
            if view.wanted > 1 {
                self.tables.entry(view.table).or_default().entry(leader).or_default().insert(id);
            }
        }
        for server in view.holders() {
            self.held.entry(server).or_default().tablets.insert(id);
        }
        if view.work.is_some() {
            self.working.insert(id);
        }
        if !view.home.is_empty() {
            self.homed.insert(id);
        }
        self.weigh(id, view);
    }

    pub fn remove(&mut self, id: TabletId, view: &TabletView) {
        self.unweigh(id, view);
        self.working.remove(&id);
        self.homed.remove(&id);
        if let Some(leader) = view.next_leader() {
            take_out(&mut self.led, leader, id);
            self.remove_from_table(view.table, leader, id);
        }
        for server in view.holders() {
            take_out(&mut self.held, server, id);
        }
    }

    fn remove_from_table(&mut self, table: TableId, leader: ServerId, id: TabletId) {
        let Some(led) = self.tables.get_mut(&table) else { return };
        if led.get_mut(&leader).is_some_and(|tablets| tablets.remove(&id) && tablets.is_empty()) {
            led.remove(&leader);
        }
        if led.is_empty() {
            self.tables.remove(&table);
        }
    }

    /// Adds a tablet to the sums, and to the sets that follow from what it weighs.
    pub fn weigh(&mut self, id: TabletId, view: &TabletView) {
        self.bytes += u128::from(view.bytes);
        self.requests += u128::from(view.requests);
        self.shares(view, |share, bytes, requests| {
            share.count += 1;
            share.bytes += bytes;
            share.requests += requests;
        });
        if split::is_too_large(view) {
            self.large.insert(id);
        }
        if busy::is_too_busy(view) {
            self.busy.insert(id);
        }
    }

    /// Takes it out of them.
    pub fn unweigh(&mut self, id: TabletId, view: &TabletView) {
        self.bytes -= u128::from(view.bytes);
        self.requests -= u128::from(view.requests);
        self.shares(view, |share, bytes, requests| {
            share.count -= 1;
            share.bytes -= bytes;
            share.requests -= requests;
        });
        self.large.remove(&id);
        self.busy.remove(&id);
    }

    /// Changes what each server has of a tablet: a function of its bytes and requests there.
    fn shares(&mut self, view: &TabletView, change: impl Fn(&mut Share, u128, u128)) {
        let (bytes, requests) = (u128::from(view.bytes), u128::from(view.requests));
        let must_lead = if view.wanted == 1 { requests } else { 0 };
        if let Some(share) = view.next_leader().and_then(|leader| self.led.get_mut(&leader)) {
            change(share, bytes, requests);
        }
        for server in view.holders() {
            if let Some(share) = self.held.get_mut(&server) {
                change(share, bytes, must_lead);
            }
        }
    }
}

/// A server that has nothing left goes.
fn take_out(shares: &mut BTreeMap<ServerId, Share>, server: ServerId, id: TabletId) {
    if let Some(share) = shares.get_mut(&server) {
        share.tablets.remove(&id);
        if share.tablets.is_empty() {
            shares.remove(&server);
        }
    }
}
