//! Neighbours become one tablet. Their leaders close both logs. When no copy holds anything from before, the
//! merged tablet begins a log of its own behind them.

use super::copies::{Copy, Store};
use super::tablets::Tablet;
use super::world::{Outcome, World};
use ebla_kernel::ids::{ReplicaId, Seq};
use ebla_kernel::journal::copy::Journal;
use ebla_kernel::journal::marks::{Closed, Marks};
use ebla_kernel::journal::operation::OpId;
use std::collections::{BTreeMap, BTreeSet};

impl World {
    /// Lets two neighbours come together, step by step, or gives that up.
    pub(super) fn merge_on(&mut self) -> Outcome {
        let Some(pair) = self.merging else {
            if self.rng.chance(50) {
                self.choose_pair();
            }
            return Ok(());
        };
        let is_gone = pair.iter().any(|id| !self.tablets[*id].children.is_empty());
        if is_gone || self.rng.chance(8) {
            self.give_merge_up();
            return Ok(());
        }
        for id in pair {
            self.fold(id)?;
            self.close(id);
            self.raise_q(id);
            let servers: Vec<usize> = self.tablets[id].members.values().copied().collect();
            for server in servers {
                self.tell(id, server);
                (0..3).try_for_each(|_| self.deliver())?;
                if self.hears_of_log(server, id) {
                    self.follow(server, id)?;
                }
            }
        }
        if pair.iter().all(|id| self.may_merge(*id)) && self.are_alike(pair) {
            self.merge(pair);
        }
        Ok(())
    }

    /// The leader closes the log when nothing waits to be folded, and asks all copies what they have from before.
    fn close(&mut self, id: usize) {
        let (asks_again, tablet) = (self.rng.chance(40), &mut self.tablets[id]);
        let Some(leader) = &mut tablet.leader else { return };
        let closes = tablet.closed.is_none() && leader.folder.is_empty();
        if closes || (tablet.closed.is_some() && asks_again) {
            leader.question = leader.folder.ask(tablet.members.keys().copied().collect());
        }
        if closes {
            tablet.close();
        }
    }

    /// Two tablets that lie side by side. If there is one only, it is split first.
    fn choose_pair(&mut self) {
        let mut present = self.present();
        present.sort_by_cached_key(|id| self.tablets[*id].range.clone());
        match present.len() {
            1 => self.split(present[0]),
            count => {
                let first = self.rng.index(count - 1);
                self.merging = Some([present[first], present[first + 1]]);
            }
        }
    }

    /// The logs are opened again.
    pub(super) fn give_merge_up(&mut self) {
        for id in self.merging.take().into_iter().flatten() {
            self.tablets[id].closed = None;
        }
    }

    fn may_merge(&self, id: usize) -> bool {
        let tablet = &self.tablets[id];
        let (Some(leader), Some(closed)) = (&tablet.leader, tablet.closed) else { return false };
        let copies = tablet.members.keys().copied().collect();
        tablet.q == tablet.end() && leader.folder.may_merge(closed, &copies, self.awaited(id))
    }

    /// Whether the tablets lie on the same servers, and each has all operations on its keys that the other
    /// has. What only one was told of in time is in some of its rows, and the oracle knows no parts.
    fn are_alike(&self, pair: [usize; 2]) -> bool {
        let [(one, at), (other, other_at)] = pair.map(|id| {
            let tablet = &self.tablets[id];
            (tablet.state(tablet.end()).0, tablet.members.values().copied().collect::<BTreeSet<usize>>())
        });
        let is_on = |op: &OpId, id: usize| {
            let mut changes = self.taken[op].operation.changes.iter();
            changes.any(|change| self.tablets[id].range.contains(&change.key))
        };
        at == other_at
            && !one.folded.difference(&other.folded).any(|op| is_on(op, pair[1]))
            && !other.folded.difference(&one.folded).any(|op| is_on(op, pair[0]))
    }

    fn merge(&mut self, pair: [usize; 2]) {
        let [one, other] = pair.map(|id| &self.tablets[id]);
        let range = one.range.followed_by(&other.range).expect("they are neighbours");
        let (base, servers) = (one.end().max(other.end()), one.members.values().copied());
        let members: BTreeMap<ReplicaId, usize> = (self.replicas + 1..).map(ReplicaId).zip(servers).collect();
        self.replicas += members.len() as u64;
        let (merged, mut store, mut closed) = (self.tablets.len(), Store::default(), Vec::new());
        for id in pair {
            let tablet = &mut self.tablets[id];
            let (rows, marks) = tablet.state(tablet.end());
            store.join(rows);
            let at = tablet.closed.expect("only closed logs are merged");
            closed.push(Closed { range: tablet.range.clone(), at, marks });
            (tablet.children, tablet.leader) = (vec![merged], None);
        }
        let base: (Seq, Store, Marks) = (base, store, Marks::merged(closed, base));
        self.say(|| format!("tablets {pair:?} become tablet {merged} behind {}", base.0));
        self.tablets.push(Tablet::new(range, base, members));
        self.merging = None;
        self.merges += 1;
    }

    /// The tablet that became one with this one.
    pub(super) fn twin(&self, id: usize) -> Option<usize> {
        let child = self.tablets[id].children.first()?;
        (0..self.tablets.len()).find(|other| *other != id && self.tablets[*other].children.contains(child))
    }

    /// Gives a server its copy of the merged tablet, once it has everything of both. Returns whether it has.
    pub(super) fn switch_both(&mut self, server: usize, copy: Copy, twin: usize) -> Result<bool, String> {
        let of_twin = &self.tablets[twin];
        let is_whole = self.copies.get(&(server, twin)).is_some_and(|other| {
            let has_all = other.journal.applied() == of_twin.end() && other.lineage == of_twin.breaks.len();
            has_all && other.unsynced.is_empty()
        });
        if !is_whole {
            self.copies.insert((server, copy.tablet), copy);
            return Ok(false);
        }
        let other = self.copies.remove(&(server, twin)).expect("it was looked at");
        let id = self.tablets[twin].children[0];
        self.say(|| format!("server {server} switches to the merged tablet {id}"));
        let tablet = &self.tablets[id];
        let (base, _, marks) = &tablet.base;
        let operations = copy.journal.operations().chain(other.journal.operations()).cloned().collect();
        let replica = tablet.members.iter().find(|(_, at)| **at == server).map(|(replica, _)| *replica);
        let mut store = copy.store;
        store.join(other.store);
        let merged = Copy {
            replica: replica.expect("a server without the merged tablet has none of both"),
            tablet: id,
            journal: Journal::new(tablet.range.clone(), marks.clone(), *base, operations),
            store,
            before: None,
            unsynced: Vec::new(),
            lineage: tablet.breaks.len(),
            peers: tablet.members.keys().copied().collect(),
        };
        self.judge(&merged)?;
        self.copies.insert((server, id), merged);
        Ok(true)
    }
}
