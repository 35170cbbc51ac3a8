//! The allocator ranks the servers that could take, keep or lead a copy of a tablet.
//!
//! New tables, restores, repairs, elections and the balancer all ask it. It compares servers by these rules, and an
//! earlier rule always wins:
//!
//! 1. A tablet has its number of copies, so any server is better than none.
//! 2. The copies span as many zones as possible, include the zone in which the table wants its leaders, and span as
//!    many hosts as possible ([`Spread`]).
//! 3. A server has disk space for its copies ([`Space`]).
//! 4. Servers hold copies in proportion to their disks.
//!
//! For example, a tablet has copies in the zones `a` and `b`. A crowded server in `c` is a better place for the third
//! copy than an empty one in `a`. If all servers in `c` are full, they cannot build the copy, so it goes to `a`.
//!
//! | File | What it holds |
//! |---|---|
//! | `member.rs` | what the allocator knows of a server |
//! | `vacancy.rs` | the rank of a server for one copy |
//! | `neighbours.rs` | which servers should share tablets |
//! | `new_table.rs` | the servers and leaders of a table's first tablets |
//! | `limits.rs`, `bug.rs` | the constants; a seeded bug for each rule |
//!
//! The allocator knows nothing of jobs and time. Its callers say how much each server holds.

pub(crate) mod bug;
pub mod limits;
mod member;
mod neighbours;
mod new_table;
mod vacancy;

pub use member::{Condition, Disk, Fitness, LeadRank, Member, Space};
pub use new_table::TableLayout;
pub use vacancy::{Choice, Load, Rank, Rule, Spread, Vacancy};

use crate::ids::ServerId;
use crate::meta::Duty;
use bug::{Bug, is_seeded};
use limits::DISK_SHARE_MEAN;
use neighbours::Position;
use std::collections::BTreeMap;

/// The servers of a cluster, prepared for ranking.
#[derive(Clone, Debug, Default)]
pub struct Allocator {
    seats: BTreeMap<ServerId, Seat>,
    /// The number of zones that have a server which stays in the cluster.
    zones: usize,
    /// The same for hosts.
    hosts: usize,
}

/// A server, and what follows for it from the others.
#[derive(Clone, Debug)]
struct Seat {
    member: Member,
    /// Servers of one zone have the same number.
    zone: usize,
    /// Servers of one host have the same number.
    host: usize,
    /// The size of its disk, where [`DISK_SHARE_MEAN`] is the mean size.
    disk_share: u64,
    position: Position,
}

/// The smallest failure domain that two servers share.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Domain {
    /// They run on one host of one zone.
    Host,
    /// They run in one zone.
    Zone,
    /// They have nothing else in common.
    Cluster,
}

impl Allocator {
    /// An allocator for these servers.
    #[must_use]
    pub fn new(members: BTreeMap<ServerId, Member>) -> Self {
        let staying = || members.values().filter(|member| member.duty != Duty::Leaves);
        let zones = numbered(members.values().map(|member| &member.zone));
        let hosts = numbered(members.values().map(|member| &member.host));
        let sizes: Vec<u64> = staying().map(|member| member.disk.bytes).filter(|bytes| *bytes > 0).collect();
        let mean = sizes.iter().copied().map(u128::from).sum::<u128>() / (sizes.len() as u128).max(1);
        let positions = neighbours::positions(&members);
        let seat = |(id, member): (&ServerId, &Member)| {
            let seat = Seat {
                member: member.clone(),
                zone: zones[&member.zone],
                host: hosts[&member.host],
                disk_share: disk_share(member.disk.bytes, mean),
                position: positions.get(id).copied().unwrap_or_default(),
            };
            (*id, seat)
        };
        Self {
            seats: members.iter().map(seat).collect(),
            zones: numbered(staying().map(|member| &member.zone)).len(),
            hosts: numbered(staying().map(|member| &member.host)).len(),
        }
    }

    /// What is known of a server.
    #[must_use]
    pub fn member(&self, server: ServerId) -> Option<&Member> {
        self.seats.get(&server).map(|seat| &seat.member)
    }

    /// Every server.
    pub fn members(&self) -> impl Iterator<Item = (ServerId, &Member)> {
        self.seats.iter().map(|(id, seat)| (*id, &seat.member))
    }

    /// Whether both allocators find the same tablets misplaced.
    #[must_use]
    pub fn has_layout_of(&self, other: &Self) -> bool {
        fn place((id, member): (ServerId, &Member)) -> Option<(ServerId, &str, &str)> {
            (member.duty != Duty::Leaves).then_some((id, &member.zone, &member.host))
        }
        self.members().filter_map(place).eq(other.members().filter_map(place))
    }

    /// The smallest failure domain that two servers share.
    #[must_use]
    pub fn shared_domain(&self, one: ServerId, other: ServerId) -> Domain {
        match (self.seats.get(&one), self.seats.get(&other)) {
            (Some(one), Some(other)) if (one.zone, one.host) == (other.zone, other.host) => Domain::Host,
            (Some(one), Some(other)) if one.zone == other.zone => Domain::Zone,
            _ => Domain::Cluster,
        }
    }

    /// The size of a server's disk, where [`DISK_SHARE_MEAN`] is the mean size.
    #[must_use]
    pub fn disk_share(&self, server: ServerId) -> u64 {
        self.seats.get(&server).map_or(DISK_SHARE_MEAN, |seat| seat.disk_share)
    }

    /// The *level* of a server: what it would hold with a disk of the mean size. Rule 4 wants equal levels.
    #[must_use]
    pub fn level(&self, server: ServerId, weight: u64) -> u64 {
        level(weight, self.disk_share(server))
    }

    /// How well a server would lead a tablet whose table wants its leaders in the zone `home`.
    #[must_use]
    pub fn lead_rank(&self, server: ServerId, home: &str) -> LeadRank {
        self.member(server).map_or_else(LeadRank::default, |member| member.lead_rank(home))
    }

    /// The part of rule 2 that copies on these servers break, although another server would keep it. That server may be
    /// offline or full.
    #[must_use]
    pub fn broken_rule(&self, copies: &[ServerId], home: &str) -> Option<Rule> {
        let seats: Vec<&Seat> = copies.iter().filter_map(|server| self.seats.get(server)).collect();
        // This answers for nearly all tablets, without a look at every server.
        if is_widest(&seats, |seat| seat.zone, self.zones)
            && is_widest(&seats, |seat| seat.host, self.hosts)
            && (home.is_empty() || seats.iter().any(|seat| seat.member.zone == home))
        {
            return None;
        }
        let broken_by = |copy: &ServerId| {
            let vacancy = self.vacancy(copies.iter().copied().filter(|other| other != copy), home);
            let free =
                self.members().filter(|(id, member)| member.duty != Duty::Leaves && !copies.contains(id));
            let best = free.filter_map(|(id, _)| vacancy.spread(id)).min()?;
            best.mends(vacancy.spread(*copy)?)
        };
        copies.iter().filter_map(broken_by).min()
    }
}

/// Gives each distinct name a number.
fn numbered<'a>(names: impl Iterator<Item = &'a String>) -> BTreeMap<&'a String, usize> {
    names.zip(0..).collect()
}

/// A disk of unknown size counts as one of the mean size.
fn disk_share(bytes: u64, mean: u128) -> u64 {
    if bytes == 0 || mean == 0 || is_seeded(Bug::DisksCountAsEqual) {
        return DISK_SHARE_MEAN;
    }
    u64::try_from(u128::from(bytes) * u128::from(DISK_SHARE_MEAN) / mean).unwrap_or(u64::MAX).max(1)
}

fn level(weight: u64, disk_share: u64) -> u64 {
    weight.saturating_mul(DISK_SHARE_MEAN) / disk_share
}

/// Whether copies use as many of the `domains` as they can, and none of those for two more copies than another.
fn is_widest(copies: &[&Seat], domain: fn(&Seat) -> usize, domains: usize) -> bool {
    let beside = |copy: &&Seat| copies.iter().filter(|other| domain(other) == domain(copy)).count();
    let counts = || copies.iter().map(beside);
    let (fewest, most) = (counts().min().unwrap_or(0), counts().max().unwrap_or(0));
    let is_first = |at: &usize| copies[..*at].iter().all(|other| domain(other) != domain(copies[*at]));
    (0..copies.len()).filter(is_first).count() >= domains.min(copies.len()) && most <= fewest + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Servers 1, 2, ... at places that are written `zone/host`.
    pub(super) fn members(places: &[&str]) -> BTreeMap<ServerId, Member> {
        let member = |place: &&str| {
            let (zone, host) = place.split_once('/').unwrap_or((place, ""));
            Member { zone: zone.to_owned(), host: host.to_owned(), is_up: true, ..Member::default() }
        };
        (1..).map(ServerId).zip(places.iter().map(member)).collect()
    }

    #[test]
    fn a_rule_is_broken_only_if_another_server_would_keep_it() {
        let cases = [
            (&["a", "a", "b", "c"][..], &[1, 2, 3][..], "", Some(Rule::Zones)),
            (&["a", "a", "b", "c"], &[1, 3, 4], "", None),
            (&["a", "a", "b", "b"], &[1, 2, 3], "", None),
            (&["a", "a", "a", "b", "b"], &[1, 2, 3, 4], "", Some(Rule::Zones)),
            (&["a", "a", "a", "a", "b"], &[1, 2, 3, 5], "", None),
            (&["a/x", "a/x", "a/y", "a/z"], &[1, 2, 3], "", Some(Rule::Hosts)),
            (&["a/x", "b/x", "a/y"], &[1, 2], "", Some(Rule::Hosts)),
            (&["a", "b", "c"], &[1, 2], "c", Some(Rule::LeaderZone)),
            (&["a", "b", "c"], &[1, 2], "gone", None),
        ];
        for (places, copies, home, broken) in cases {
            let copies: Vec<ServerId> = copies.iter().copied().map(ServerId).collect();
            assert_eq!(
                Allocator::new(members(places)).broken_rule(&copies, home),
                broken,
                "{places:?} {copies:?}"
            );
        }
    }

    #[test]
    fn an_offline_server_could_keep_a_rule_and_one_that_leaves_could_not() {
        let (mut members, copies) = (members(&["a", "a", "b"]), [ServerId(1), ServerId(2)]);
        members.entry(ServerId(3)).and_modify(|member| member.is_up = false);
        assert_eq!(Allocator::new(members.clone()).broken_rule(&copies, ""), Some(Rule::Zones));
        members.entry(ServerId(3)).and_modify(|member| member.duty = Duty::Leaves);
        assert_eq!(Allocator::new(members).broken_rule(&copies, ""), None);
    }
}
