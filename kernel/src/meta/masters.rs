//! The members of the metadata group, and how they change while the group serves.
//!
//! The masters that formed the cluster vote until the first change: there is no record before it. One change
//! is under way at a time. Each of its steps is a command in the log, and the shell tells Raft of the step
//! when the command is applied:
//!
//! ```text
//! masters 1 2 3, and 4 is to take the place of 3
//!
//! Admit     1 2 3 vote                 4 receives the metadata and has no vote
//! Switch    1 2 4 vote, and 1 2 3      a decision needs a majority of both (joint consensus)
//! Settle    1 2 4 vote                 3 is out
//! ```
//!
//! - An id is given once. One that was given and has no record was removed, for ever.
//! - A record names the data directory of its master: with an empty one a master has forgotten its votes.
//! - Any leading master continues a change, as the record says how far it is. A leading master that leaves
//!   the group first lets another one lead.

use crate::limits::MASTERS_MAX;
use crate::mutated;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A member of the group.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Member {
    /// HOST:PORT under which other processes reach it.
    pub address: String,
    /// The number of its data directory.
    pub directory: u64,
}

/// A change of who votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct VoterChange {
    /// The master that gets a vote.
    pub comes: Option<u64>,
    /// The master that loses its vote and goes.
    pub goes: Option<u64>,
}

/// One step of a change.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum MasterStep {
    /// A new master receives everything and has no vote yet.
    Admit {
        /// HOST:PORT of it.
        address: String,
        /// The number of its data directory.
        directory: u64,
        /// The master whose place it takes.
        instead_of: Option<u64>,
    },
    /// The new set of voters and the former one decide together from now on.
    Switch {
        /// What makes the difference.
        change: VoterChange,
    },
    /// The new set of voters decides alone.
    Settle,
    /// A new master that has no vote yet goes again.
    GiveUp {
        /// Which.
        master: u64,
    },
    /// A master is reached at another address, as it says itself.
    Move {
        /// Which.
        master: u64,
        /// HOST:PORT of it from now on.
        address: String,
    },
}

/// The group.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct MasterGroup {
    pub(super) members: BTreeMap<u64, Member>,
    voters: BTreeSet<u64>,
    /// Who voted before, while both sets decide; empty at other times.
    former: BTreeSet<u64>,
    change: Option<VoterChange>,
    /// The greatest id that was ever given.
    pub(super) last: u64,
}

/// The next step of the leading master for a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MasterWork {
    /// It proposes a step.
    Take(MasterStep),
    /// It is to go, and lets another master lead.
    HandOver,
}

/// Whether a master's data directory belongs to a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MasterStanding {
    /// It is that of a member.
    Member,
    /// The master was removed.
    Removed,
    /// The master has another directory.
    OtherDirectory,
    /// This metadata does not know the master yet.
    Unknown,
}

/// Why the members stay as they are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MasterRefusal {
    /// Another change is under way.
    ChangeRuns(VoterChange),
    /// No such master.
    NoMaster(u64),
    /// The group would have no member.
    LastMaster(u64),
    /// A member has this address or this data directory.
    Taken(u64),
    /// The group has as many members as it may have.
    TooMany,
    /// The step does not fit the change under way.
    OutOfStep,
}

impl fmt::Display for MasterRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ChangeRuns(change) => {
                write!(f, "{change}, and the masters change one at a time: ")?;
                match change.comes {
                    Some(new) => write!(
                        f,
                        "wait until `ebla masters list` shows master {new} as a voter, or remove it with \
                         `ebla masters remove {new}`"
                    ),
                    None => f.write_str("wait until `ebla masters list` shows that this is done"),
                }
            }
            Self::NoMaster(id) => write!(f, "there is no master {id}: `ebla masters list` shows them"),
            Self::LastMaster(id) => write!(
                f,
                "master {id} is the only one, and without a master no tablet gets a new leader: replace it \
                 with `ebla masters replace {id} --with HOST:PORT`"
            ),
            Self::Taken(id) => {
                write!(f, "master {id} has this address or data directory: `ebla masters list` shows it")
            }
            Self::TooMany => write!(
                f,
                "the cluster has {MASTERS_MAX} masters, and more would only make each change slower: replace \
                 one with `ebla masters replace`"
            ),
            Self::OutOfStep => f.write_str("the masters changed concurrently: try again"),
        }
    }
}

impl fmt::Display for VoterChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.comes, self.goes) {
            (Some(new), Some(old)) => write!(f, "master {new} is replacing master {old}"),
            (Some(new), None) => write!(f, "master {new} is being added"),
            (None, Some(old)) => write!(f, "master {old} is being removed"),
            (None, None) => f.write_str("the masters are changing"),
        }
    }
}

impl MasterGroup {
    /// The masters that formed the cluster, with their addresses; none unless each has one.
    pub(super) fn founded(
        directories: &BTreeMap<u64, u64>,
        addresses: &BTreeMap<u64, String>,
    ) -> Option<Self> {
        let member = |(id, directory): (&u64, &u64)| {
            Some((*id, Member { address: addresses.get(id)?.clone(), directory: *directory }))
        };
        let members: BTreeMap<u64, Member> = directories.iter().map(member).collect::<Option<_>>()?;
        let (last, voters) = (*members.last_key_value()?.0, members.keys().copied().collect());
        Some(Self { members, voters, former: BTreeSet::new(), change: None, last })
    }

    /// A group of one master.
    pub(super) fn of_one(id: u64, member: Member) -> Self {
        let (members, voters) = (BTreeMap::from([(id, member)]), BTreeSet::from([id]));
        Self { members, voters, former: BTreeSet::new(), change: None, last: id }
    }

    /// Every member, those without a vote included.
    pub fn members(&self) -> impl Iterator<Item = (u64, &Member)> {
        self.members.iter().map(|(id, member)| (*id, member))
    }

    /// The member of this id.
    #[must_use]
    pub fn member(&self, id: u64) -> Option<&Member> {
        self.members.get(&id)
    }

    /// The id that a data directory has in the group.
    #[must_use]
    pub fn id_of(&self, directory: u64) -> Option<u64> {
        self.members().find(|(_, member)| member.directory == directory).map(|(id, _)| id)
    }

    /// Who votes.
    #[must_use]
    pub fn voters(&self) -> &BTreeSet<u64> {
        &self.voters
    }

    /// Who voted before the change, while both sets decide; empty at other times.
    #[must_use]
    pub fn former_voters(&self) -> &BTreeSet<u64> {
        &self.former
    }

    /// Whether a master has a vote, in the new set or in the former one.
    #[must_use]
    pub fn has_vote(&self, id: u64) -> bool {
        self.voters.contains(&id) || self.former.contains(&id)
    }

    /// Members without a vote.
    pub fn learners(&self) -> impl Iterator<Item = u64> {
        self.members.keys().copied().filter(|id| !self.has_vote(*id))
    }

    /// The change under way.
    #[must_use]
    pub fn change(&self) -> Option<VoterChange> {
        self.change
    }

    /// Whether master `old` stays although `new` is there: no change lets `new` take its place.
    #[must_use]
    pub fn stays_beside(&self, old: u64, new: u64) -> bool {
        let change = VoterChange { comes: Some(new), goes: Some(old) };
        self.members.contains_key(&old) && self.change != Some(change)
    }

    /// The greatest id that was ever given.
    #[must_use]
    pub fn last_id(&self) -> u64 {
        self.last
    }

    /// The next step of `leader` for the change under way; none while it only waits. `is_level` says whether
    /// a master answers and has everything that the leading one has.
    pub fn next_work(&self, leader: u64, is_level: impl Fn(u64) -> bool) -> Option<MasterWork> {
        let change = self.change?;
        if self.former.is_empty() {
            let is_ready = change.comes.is_some_and(is_level);
            return is_ready.then_some(MasterWork::Take(MasterStep::Switch { change }));
        }
        match self.voters.contains(&leader) {
            true => Some(MasterWork::Take(MasterStep::Settle)),
            false => Some(MasterWork::HandOver),
        }
    }

    /// The group after a step.
    pub(super) fn after(mut self, step: &MasterStep) -> Result<Self, MasterRefusal> {
        match step {
            MasterStep::Admit { address, directory, instead_of } => {
                self.admit(Member { address: address.clone(), directory: *directory }, *instead_of)?;
            }
            MasterStep::Switch { change } => self.switch(*change)?,
            MasterStep::Settle => {
                let change = self.change.filter(|_| !self.former.is_empty());
                let change = change.ok_or(MasterRefusal::OutOfStep)?;
                self.members.retain(|id, _| Some(*id) != change.goes);
                self.former.clear();
                self.change = None;
            }
            MasterStep::GiveUp { master } => {
                let is_new =
                    self.former.is_empty() && self.change.is_some_and(|change| change.comes == Some(*master));
                if !is_new {
                    return Err(MasterRefusal::OutOfStep);
                }
                self.members.remove(master);
                self.change = None;
            }
            MasterStep::Move { master, address } => {
                let member = self.members.get_mut(master).ok_or(MasterRefusal::NoMaster(*master))?;
                member.address.clone_from(address);
            }
        }
        Ok(self)
    }

    fn admit(&mut self, new: Member, instead_of: Option<u64>) -> Result<(), MasterRefusal> {
        self.check_idle()?;
        if let Some(old) = instead_of.filter(|old| !self.voters.contains(old)) {
            return Err(MasterRefusal::NoMaster(old));
        }
        if let Some(taken) = self.id_of(new.directory) {
            return Err(MasterRefusal::Taken(taken));
        }
        // The new master may have the address of the one whose place it takes.
        self.check_free(instead_of.unwrap_or(0), &new.address)?;
        if instead_of.is_none() && self.voters.len() >= MASTERS_MAX {
            return Err(MasterRefusal::TooMany);
        }
        self.last += 1;
        self.members.insert(self.last, new);
        self.change = Some(VoterChange { comes: Some(self.last), goes: instead_of });
        Ok(())
    }

    fn switch(&mut self, change: VoterChange) -> Result<(), MasterRefusal> {
        match change.comes {
            // It was admitted for this change.
            Some(_) if self.change == Some(change) && self.former.is_empty() => {}
            Some(_) => return Err(MasterRefusal::OutOfStep),
            None if change.goes.is_none() => return Err(MasterRefusal::OutOfStep),
            None => self.check_idle()?,
        }
        if let Some(old) = change.goes.filter(|old| !self.voters.contains(old)) {
            return Err(MasterRefusal::NoMaster(old));
        }
        let mut voters = self.voters.clone();
        voters.retain(|id| Some(*id) != change.goes || mutated!(RemovedMasterVotes));
        voters.extend(change.comes);
        if let Some(old) = change.goes.filter(|_| voters.is_empty()) {
            return Err(MasterRefusal::LastMaster(old));
        }
        self.former = std::mem::replace(&mut self.voters, voters);
        self.change = Some(change);
        Ok(())
    }

    fn check_idle(&self) -> Result<(), MasterRefusal> {
        self.change.map_or(Ok(()), |change| Err(MasterRefusal::ChangeRuns(change)))
    }

    /// Whether no member but `own` is reached at `address`.
    fn check_free(&self, own: u64, address: &str) -> Result<(), MasterRefusal> {
        let taken = self.members().find(|(id, member)| *id != own && member.address == address);
        taken.map_or(Ok(()), |(id, _)| Err(MasterRefusal::Taken(id)))
    }
}

/// The voters that the leading master does not reach, if a change would leave it without a majority; none if
/// the change may begin. `voters` says of each whether it is reached. A new master counts as reached.
#[must_use]
pub fn missed_after(voters: &BTreeMap<u64, bool>, goes: Option<u64>, one_comes: bool) -> Vec<u64> {
    let stay = voters.iter().filter(|(id, _)| Some(**id) != goes);
    let (there, away): (Vec<_>, Vec<_>) = stay.partition(|(_, is_there)| **is_there);
    let new = usize::from(one_comes);
    let (there, count) = (there.len() + new, there.len() + away.len() + new);
    // The last one to go is refused with its own reason.
    if count == 0 || there * 2 > count {
        return Vec::new();
    }
    away.into_iter().map(|(id, _)| *id).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{
        ClusterId, Command, Rejection, Reply, State, apply, decode_snapshot, encode_snapshot,
    };
    use super::*;
    use proptest::prelude::*;

    fn founded(count: u64) -> (State, BTreeMap<u64, String>) {
        let mut state = State::default();
        let masters = (1..=count).map(|id| (id, id * 10)).collect();
        let _ = apply(&mut state, 1, Command::InitCluster { cluster_id: ClusterId(7), masters });
        (state, (1..=count).map(|id| (id, format!("h:{id}"))).collect())
    }

    fn admit(number: u64, instead_of: Option<u64>) -> MasterStep {
        MasterStep::Admit { address: format!("h:{number}"), directory: number * 10, instead_of }
    }

    fn take(state: &mut State, founders: &BTreeMap<u64, String>, step: MasterStep) -> Result<(), Rejection> {
        let index = state.applied() + 1;
        let command = Command::ChangeMasters { founders: founders.clone(), step };
        let (reply, changes) = apply(state, index, command);
        match reply {
            Reply::Masters(group) => {
                assert!(changes.masters && state.master_group() == Some(&*group));
                Ok(())
            }
            Reply::Rejected(why) => Err(why),
            other => panic!("{other:?}"),
        }
    }

    fn refused(why: MasterRefusal) -> Result<(), Rejection> {
        Err(Rejection::Masters(why))
    }

    #[test]
    fn one_master_takes_the_place_of_another() {
        let (mut state, founders) = founded(3);
        assert_eq!(take(&mut state, &founders, admit(4, Some(3))), Ok(()));
        let change = VoterChange { comes: Some(4), goes: Some(3) };
        let group = state.master_group().unwrap().clone();
        assert_eq!(group.learners().collect::<Vec<_>>(), [4]);
        assert!(group.stays_beside(2, 4) && !group.stays_beside(3, 4));
        assert_eq!(group.next_work(1, |_| false), None);
        assert_eq!(group.next_work(1, |_| true), Some(MasterWork::Take(MasterStep::Switch { change })));
        let second = take(&mut state, &founders, admit(5, None));
        assert_eq!(second, refused(MasterRefusal::ChangeRuns(change)));

        assert_eq!(take(&mut state, &founders, MasterStep::Switch { change }), Ok(()));
        let group = state.master_group().unwrap().clone();
        assert_eq!(group.voters(), &BTreeSet::from([1, 2, 4]));
        assert_eq!(group.former_voters(), &BTreeSet::from([1, 2, 3]));
        assert_eq!(group.next_work(3, |_| true), Some(MasterWork::HandOver));
        assert_eq!(group.next_work(4, |_| true), Some(MasterWork::Take(MasterStep::Settle)));

        assert_eq!(take(&mut state, &founders, MasterStep::Settle), Ok(()));
        let group = state.master_group().unwrap();
        assert_eq!(group.voters(), &BTreeSet::from([1, 2, 4]));
        assert!(group.stays_beside(2, 4) && !group.stays_beside(3, 4));
        let standings = [(4, 40), (4, 41), (3, 30), (5, 50)];
        let standings = standings.map(|(id, directory)| state.master_standing(id, directory));
        let expected = [
            MasterStanding::Member,
            MasterStanding::OtherDirectory,
            MasterStanding::Removed,
            MasterStanding::Unknown,
        ];
        assert_eq!(standings, expected);
        assert_eq!(decode_snapshot(&encode_snapshot(&state)), Ok(state.clone()));
        assert_eq!(take(&mut state, &founders, MasterStep::Settle), refused(MasterRefusal::OutOfStep));
    }

    #[test]
    fn the_last_master_stays_and_no_id_is_given_twice() {
        let (mut state, founders) = founded(1);
        let remove = |master| MasterStep::Switch { change: VoterChange { comes: None, goes: Some(master) } };
        assert_eq!(take(&mut state, &founders, remove(1)), refused(MasterRefusal::LastMaster(1)));
        assert_eq!(take(&mut state, &founders, remove(2)), refused(MasterRefusal::NoMaster(2)));
        assert_eq!(take(&mut state, &founders, admit(1, None)), refused(MasterRefusal::Taken(1)));
        assert_eq!(take(&mut state, &founders, admit(2, None)), Ok(()));
        assert_eq!(take(&mut state, &founders, MasterStep::GiveUp { master: 2 }), Ok(()));
        assert_eq!(take(&mut state, &founders, admit(2, None)), Ok(()));
        assert_eq!(state.master_group().unwrap().id_of(20), Some(3));
        assert_eq!(state.master_standing(2, 20), MasterStanding::Removed);
    }

    #[test]
    fn no_change_leaves_fewer_than_a_majority() {
        /// Masters that are offline, the one that goes, whether one comes, and those that are missed then.
        type Case<'a> = (&'a [u64], Option<u64>, bool, &'a [u64]);
        let voters = |away: &[u64]| (1..=3).map(|id| (id, !away.contains(&id))).collect::<BTreeMap<_, _>>();
        // Master 1 leads.
        let cases: [Case<'_>; 7] = [
            (&[], Some(3), false, &[]),
            (&[3], Some(3), false, &[]),
            (&[3], Some(2), false, &[3]),
            (&[3], Some(3), true, &[]),
            (&[3], None, true, &[]),
            (&[2, 3], None, true, &[2, 3]),
            (&[2, 3], Some(3), true, &[]),
        ];
        for (away, goes, one_comes, missed) in cases {
            assert_eq!(missed_after(&voters(away), goes, one_comes), missed, "{away:?} {goes:?} {one_comes}");
        }
        assert!(missed_after(&BTreeMap::from([(1, true)]), Some(1), false).is_empty());
    }

    /// A step with ids of a few masters, fitting or not.
    fn any_step() -> impl Strategy<Value = MasterStep> {
        let (id, some) = (|| 1..9_u64, || proptest::option::of(1..9_u64));
        prop_oneof![
            (1..20_u64, some()).prop_map(|(number, instead_of)| admit(number, instead_of)),
            (some(), some())
                .prop_map(|(comes, goes)| MasterStep::Switch { change: VoterChange { comes, goes } }),
            Just(MasterStep::Settle),
            id().prop_map(|master| MasterStep::GiveUp { master }),
            (id(), 1..20_u64)
                .prop_map(|(master, at)| MasterStep::Move { master, address: format!("h:{at}") }),
        ]
    }

    proptest! {
        /// With any sequence of steps, consecutive sets of voters differ by one master, or by one that takes
        /// the place of another. Ids only rise, and no directory belongs to two members.
        #[test]
        fn sets_of_voters_follow_each_other_one_master_at_a_time(
            count in 1..4_u64,
            steps in proptest::collection::vec(any_step(), 1..60),
        ) {
            let (mut state, founders) = founded(count);
            for step in steps {
                let before = state.master_group().cloned();
                let taken = take(&mut state, &founders, step);
                let Some(group) = state.master_group() else { continue };
                if taken.is_err() {
                    prop_assert_eq!(Some(group), before.as_ref());
                    continue;
                }
                prop_assert!(!group.voters.is_empty() && group.voters.len() <= MASTERS_MAX);
                prop_assert!(group.voters.union(&group.former).all(|id| group.members.contains_key(id)));
                prop_assert!(group.learners().count() <= 1);
                prop_assert!(group.members.keys().all(|id| *id <= group.last));
                let directories: BTreeSet<u64> =
                    group.members.values().map(|member| member.directory).collect();
                prop_assert_eq!(directories.len(), group.members.len());
                if let Some(before) = before {
                    prop_assert!(before.last <= group.last);
                    if before.voters != group.voters {
                        prop_assert_eq!(&before.voters, &group.former);
                        prop_assert!(before.voters.symmetric_difference(&group.voters).count() <= 2);
                    }
                }
            }
        }
    }
}
