//! What travels between servers. It may come late, in another order, twice or never.

use super::copies::Copy;
use super::world::{Outcome, World};
use ebla_kernel::ids::{ReplicaId, Seq};
use ebla_kernel::journal::copy::Holding;
use ebla_kernel::journal::marks::Standing;
use ebla_kernel::journal::operation::{Known, Operation};
use std::collections::BTreeSet;

/// Letters of which any may come next.
const DISORDER: usize = 8;

#[derive(Clone)]
pub(super) struct Letter {
    from: usize,
    to: usize,
    tablet: usize,
    says: Says,
}

#[derive(Clone)]
enum Says {
    /// The leader of an epoch says what it knows and which copies there are, and may ask what this one holds.
    Known { epoch: u64, known: Known, members: BTreeSet<ReplicaId>, question: u64 },
    /// A copy says what the leader lacks, and what it holds.
    Operations { epoch: u64, operations: Vec<Operation>, question: u64, copy: ReplicaId, holding: Holding },
    /// A copy asks another one for what it lacks itself.
    Ask { lineage: usize, known: Known },
    /// What the other one lacked, or what the copy has just taken.
    Gift { lineage: usize, operations: Vec<Operation>, last_drop: Seq, copy: ReplicaId },
}

impl World {
    /// The leader of a tablet writes to one of its copies.
    pub(super) fn tell(&mut self, id: usize, to: usize) {
        let tablet = &self.tablets[id];
        let Some(leader) = &tablet.leader else { return };
        let members = tablet.members.keys().copied().collect();
        let (known, question) = (leader.folder.known(), leader.question);
        let says = Says::Known { epoch: tablet.epoch, known, members, question };
        self.mail.push(Letter { from: leader.server, to, tablet: id, says });
    }

    /// A copy asks another one what it has.
    pub(super) fn gossip(&mut self) {
        let keys: Vec<(usize, usize)> = self.copies.keys().copied().collect();
        let (from, id) = keys[self.rng.index(keys.len())];
        let members: Vec<usize> = self.tablets[id].members.values().copied().collect();
        let to = members[self.rng.index(members.len())];
        let copy = &self.copies[&(from, id)];
        let says = Says::Ask { lineage: copy.lineage, known: copy.journal.known() };
        if to != from {
            self.mail.push(Letter { from, to, tablet: id, says });
        }
    }

    /// A copy tells all others what it took last. They do not answer.
    pub(super) fn tell_all(&mut self, (from, id): (usize, usize)) {
        let copy = &self.copies[&(from, id)];
        let Some((_, last)) = copy.journal.own_since(0).last() else { return };
        let (lineage, last_drop) = (copy.lineage, copy.journal.marks().last_drop());
        let says = Says::Gift { lineage, operations: vec![last.clone()], last_drop, copy: copy.replica };
        let others = self.tablets[id].members.values().filter(|to| **to != from);
        self.mail.extend(others.map(|to| Letter { from, to: *to, tablet: id, says: says.clone() }));
    }

    /// Some letter arrives, unless it is lost.
    pub(super) fn deliver(&mut self) -> Outcome {
        if self.mail.is_empty() {
            return Ok(());
        }
        let at = self.rng.index(self.mail.len().min(DISORDER));
        let letter = self.mail.remove(at);
        if !self.are_linked(letter.from, letter.to) || self.rng.chance(50) {
            return Ok(());
        }
        if self.rng.chance(50) {
            self.mail.push(letter.clone());
        }
        self.receive(letter)
    }

    /// Everything that is on its way arrives, and what answers it.
    pub(super) fn deliver_all(&mut self) -> Outcome {
        while !self.mail.is_empty() {
            let letter = self.mail.remove(0);
            self.receive(letter)?;
        }
        Ok(())
    }

    fn receive(&mut self, letter: Letter) -> Outcome {
        let Letter { from, to, tablet, says } = letter;
        match says {
            Says::Known { epoch, known, members, question } => {
                // What the copy learns of the log comes first.
                if self.tablets[tablet].epoch != epoch || self.meet(to, tablet) {
                    return Ok(());
                }
                let Some(copy) = self.copies.get_mut(&(to, tablet)) else { return Ok(()) };
                copy.peers = members;
                let mut operations: Vec<Operation> = copy.journal.lacking(&known).cloned().collect();
                let (copy, holding) = (copy.replica, copy.journal.holding());
                if !self.is_calm && self.rng.chance(300) && !operations.is_empty() {
                    let lost = self.rng.index(operations.len());
                    operations.drain(..lost);
                }
                let says = Says::Operations { epoch, operations, question, copy, holding };
                self.mail.push(Letter { from: to, to: from, tablet, says });
                Ok(())
            }
            Says::Operations { epoch, operations, question, copy, holding } => {
                let this = &mut self.tablets[tablet];
                let Some(leader) = this.leader.as_mut().filter(|_| this.epoch == epoch) else {
                    return Ok(());
                };
                for operation in operations {
                    let id = operation.id;
                    if let Standing::Refused(why) = leader.folder.hear(operation) {
                        return Err(format!(
                            "{id} of living copy {copy} is refused in tablet {tablet}: {why}"
                        ));
                    }
                }
                leader.folder.answer(question, copy, holding);
                Ok(())
            }
            Says::Ask { lineage, known } => {
                let copy = self.copies.get(&(to, tablet)).filter(|copy| copy.lineage == lineage);
                if let Some(copy) = copy {
                    let operations = copy.journal.lacking(&known).cloned().collect();
                    let (last_drop, copy) = (copy.journal.marks().last_drop(), copy.replica);
                    let says = Says::Gift { lineage, operations, last_drop, copy };
                    self.mail.push(Letter { from: to, to: from, tablet, says });
                }
                Ok(())
            }
            Says::Gift { lineage, operations, last_drop, copy } => {
                let Some(mut taker) = self.copies.remove(&(to, tablet)) else { return Ok(()) };
                let mut outcome = Ok(());
                if taker.lineage == lineage && taker.peers.contains(&copy) {
                    outcome = self.accept(&mut taker, &operations, last_drop);
                }
                self.copies.insert((to, tablet), taker);
                outcome
            }
        }
    }

    /// What a copy takes from another one becomes durable behind everything that it took before.
    fn accept(&mut self, copy: &mut Copy, operations: &[Operation], last_drop: Seq) -> Outcome {
        for operation in operations {
            copy.journal.accept(operation, last_drop);
        }
        self.sync(copy);
        self.judge(copy)
    }
}
