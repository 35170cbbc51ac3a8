//! The rank of a server for one copy of a tablet, given the tablet's other copies.

use super::bug::{Bug, is_seeded};
use super::limits::{COPY_WEIGHT, STRANGER_COPIES, STRANGER_PERCENT};
use super::member::Space;
use super::{Allocator, Seat, level};
use crate::ids::ServerId;

/// A copy that needs a server, or whose server is in question.
pub struct Vacancy<'a> {
    allocator: &'a Allocator,
    /// The servers of the copies that stay.
    others: Vec<&'a Seat>,
    /// The zone in which the table wants its leaders, if no other copy is there.
    home: Option<&'a str>,
}

/// How well a copy is separated from the others of its tablet (rule 2). The least is the best.
///
/// A move to a lesser spread lowers the number of pairs of copies that share a zone or a host. So such moves end.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Spread {
    /// The other copies in its zone.
    pub in_zone: usize,
    /// Whether the tablet has no copy in the zone in which its table wants its leaders.
    pub lacks_home: bool,
    /// The other copies on its host.
    pub on_host: usize,
}

/// A rule that a copy can break.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// The copies span as many zones as possible.
    Zones,
    /// One copy is in the zone in which the table wants its leaders.
    LeaderZone,
    /// The copies span as many hosts as possible.
    Hosts,
    /// The server has disk space.
    Space,
}

/// What a server holds and receives, as the caller sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Load {
    /// Its copies, of which an empty one weighs [`COPY_WEIGHT`].
    pub weight: u64,
    /// The bytes that its disk has yet to take, including those of the copy in question.
    pub bytes_coming: u64,
    /// Whether it receives as many copies as it may at a time.
    pub is_busy: bool,
}

/// How good a server is for a copy. The least is the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Rank {
    /// Rule 2.
    pub spread: Spread,
    /// Rule 3.
    pub space: Space,
    /// Whether it is slow, damaged, drained or offline.
    pub is_impaired: bool,
    /// Whether the copy would have to wait. It waits for a better spread, and not for a lower level.
    pub is_busy: bool,
    /// Rule 4: its level with the copy.
    pub level: u64,
}

/// The best server for a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Choice {
    /// The server.
    pub server: ServerId,
    /// Its rank.
    pub rank: Rank,
}

impl Load {
    /// The load of a server of which only the number of copies is known.
    #[must_use]
    pub fn of_copies(copies: usize) -> Self {
        Self { weight: copies as u64 * COPY_WEIGHT, ..Self::default() }
    }
}

impl Spread {
    /// The first rule that a copy keeps better with this spread than with the `present` one.
    #[must_use]
    pub fn mends(self, present: Self) -> Option<Rule> {
        if self >= present {
            None
        } else if self.in_zone < present.in_zone {
            Some(Rule::Zones)
        } else if self.lacks_home != present.lacks_home {
            Some(Rule::LeaderZone)
        } else {
            Some(Rule::Hosts)
        }
    }
}

impl Allocator {
    /// A copy beside those on `others`, of a table that wants its leaders in the zone `home`, or anywhere if that is empty.
    pub fn vacancy<'a>(&'a self, others: impl IntoIterator<Item = ServerId>, home: &'a str) -> Vacancy<'a> {
        let others: Vec<&Seat> = others.into_iter().filter_map(|server| self.seats.get(&server)).collect();
        let is_lacking = !home.is_empty() && others.iter().all(|seat| seat.member.zone != home);
        Vacancy { allocator: self, others, home: is_lacking.then_some(home) }
    }
}

impl Vacancy<'_> {
    /// The spread of the copy on a server. None for a server that is unknown.
    #[must_use]
    pub fn spread(&self, server: ServerId) -> Option<Spread> {
        self.allocator.seats.get(&server).map(|seat| self.spread_at(seat))
    }

    /// Whether a server is a neighbour of all other copies.
    #[must_use]
    pub fn is_neighbour(&self, server: ServerId) -> bool {
        self.allocator.seats.get(&server).is_some_and(|seat| self.is_beside(seat))
    }

    /// The rank of a server. None for a server that is unknown.
    #[must_use]
    pub fn rank(&self, server: ServerId, load: Load) -> Option<Rank> {
        self.allocator.seats.get(&server).map(|seat| self.rank_at(seat, load))
    }

    /// The best server that could build the copy; of equal ones the first. `load` returns none for the servers that the
    /// caller rules out, which must include those of the other copies.
    pub fn choose(&self, load: impl Fn(ServerId) -> Option<Load>) -> Option<Choice> {
        let serving = self.allocator.seats.iter().filter(|(_, seat)| seat.member.serves());
        let ranked = serving.filter_map(|(server, seat)| {
            Some(Choice { server: *server, rank: self.rank_at(seat, load(*server)?) })
        });
        if is_seeded(Bug::FullServerChosen) {
            return ranked.min_by_key(|choice| (choice.rank.spread, choice.rank.level));
        }
        ranked.filter(|choice| choice.rank.space != Space::Full).min_by_key(|choice| choice.rank)
    }

    fn spread_at(&self, seat: &Seat) -> Spread {
        let shares_host = |other: &&&Seat| other.host == seat.host && !is_seeded(Bug::HostsIgnored);
        Spread {
            in_zone: self.others.iter().filter(|other| other.zone == seat.zone).count(),
            lacks_home: self.home.is_some_and(|home| seat.member.zone != home),
            on_host: self.others.iter().filter(shares_host).count(),
        }
    }

    fn is_beside(&self, seat: &Seat) -> bool {
        self.others.iter().all(|other| other.position.is_beside(seat.position))
    }

    fn rank_at(&self, seat: &Seat, load: Load) -> Rank {
        let mut weight = load.weight.saturating_add(COPY_WEIGHT);
        if !self.is_beside(seat) {
            weight =
                weight.saturating_add((STRANGER_COPIES * COPY_WEIGHT).max(weight / 100 * STRANGER_PERCENT));
        }
        Rank {
            spread: self.spread_at(seat),
            space: seat.member.disk.after(load.bytes_coming).space(),
            is_impaired: seat.member.is_impaired(),
            is_busy: load.is_busy,
            level: level(weight, seat.disk_share),
        }
    }
}
