//! What the allocator knows of a server: its place, its disk and its health.

use super::limits::{DISK_RESERVE_BYTES, DISK_RESERVE_SHARE};
use crate::meta::{Duty, Server};

/// The file system of a server's data directory. Both numbers are 0 until the server has reported them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Disk {
    /// Its size.
    pub bytes: u64,
    /// What is free of it.
    pub bytes_free: u64,
}

/// How much of a disk is free, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Space {
    /// At least twice its reserve.
    #[default]
    Ample,
    /// At least its reserve. The server takes copies that a tablet needs, and none for balance. So a server that has
    /// just given up copies does not get them back.
    Tight,
    /// Less than its reserve. The server builds no copies, and gives up first its leaderships and then its copies.
    Full,
}

impl Disk {
    /// The bytes that must stay free for it not to count as full.
    #[must_use]
    pub fn reserve(self) -> u64 {
        (self.bytes / DISK_RESERVE_SHARE).min(DISK_RESERVE_BYTES)
    }

    /// How much of it is free. A disk of unknown size has ample space.
    #[must_use]
    pub fn space(self) -> Space {
        let reserve = self.reserve();
        if self.bytes_free < reserve {
            Space::Full
        } else if self.bytes_free < 2 * reserve {
            Space::Tight
        } else {
            Space::Ample
        }
    }

    /// The disk after so many more bytes are written to it.
    #[must_use]
    pub fn after(self, bytes: u64) -> Self {
        Self { bytes_free: self.bytes_free.saturating_sub(bytes), ..self }
    }
}

/// What the heartbeats of a server say of its storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Condition {
    /// Its disk.
    pub disk: Disk,
    /// Whether it has met damage in its data files.
    pub is_damaged: bool,
    /// The bytes that it has received of the copies that it is building.
    pub bytes_received: u64,
}

/// A tablet server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Member {
    /// Its failure zone.
    pub zone: String,
    /// The machine on which it runs: its address without the port.
    pub host: String,
    /// What it is wanted for.
    pub duty: Duty,
    /// Whether it is connected and not stopping.
    pub is_up: bool,
    /// Whether it stalls, or has a slow disk or network.
    pub is_slow: bool,
    /// Whether it has met damage in its data files.
    pub is_damaged: bool,
    /// Its disk.
    pub disk: Disk,
}

/// Whether a server should lead, from best to worst. A leader hands over to a copy on a fitter server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Fitness {
    /// Nothing is wrong with it.
    #[default]
    Good,
    /// It delays its writes.
    Slow,
    /// It refuses writes, now or soon.
    Full,
    /// It is drained or leaves, or it cannot read the table.
    Barred,
}

/// How well a server would lead a tablet. The least is the best. Of equal servers, callers take the one that leads least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct LeadRank {
    /// Whether it should lead at all.
    pub fitness: Fitness,
    /// Whether it is outside of the zone in which the table wants its leaders.
    pub is_away: bool,
    /// Whether it may soon become unfit, because its files are damaged or its disk is filling.
    pub is_at_risk: bool,
}

impl Member {
    /// A server that is offline and not slow.
    #[must_use]
    pub fn new(server: &Server, condition: Condition) -> Self {
        let host = server.address.rsplit_once(':').map_or(server.address.as_str(), |(host, _)| host);
        Self {
            zone: server.zone.clone(),
            host: host.to_ascii_lowercase(),
            duty: server.duty,
            is_up: false,
            is_slow: false,
            is_damaged: condition.is_damaged,
            disk: condition.disk,
        }
    }

    /// Whether it is up, and neither drained nor leaving.
    #[must_use]
    pub fn serves(&self) -> bool {
        self.is_up && self.duty == Duty::Serves
    }

    /// Whether others should get new copies first.
    #[must_use]
    pub fn is_impaired(&self) -> bool {
        !self.serves() || self.is_slow || self.is_damaged
    }

    /// Whether it should lead.
    #[must_use]
    pub fn fitness(&self) -> Fitness {
        if self.duty != Duty::Serves {
            Fitness::Barred
        } else if self.disk.space() == Space::Full {
            Fitness::Full
        } else if self.is_slow {
            Fitness::Slow
        } else {
            Fitness::Good
        }
    }

    pub(super) fn lead_rank(&self, home: &str) -> LeadRank {
        LeadRank {
            fitness: self.fitness(),
            is_away: !home.is_empty() && self.zone != home,
            is_at_risk: self.is_damaged || self.disk.space() != Space::Ample,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_a_share_of_a_small_disk_and_a_size_on_a_large_one() {
        let space = |mib: u64, free: u64| Disk { bytes: mib << 20, bytes_free: free << 20 }.space();
        assert_eq!(
            [99, 100, 199, 200].map(|free| space(700, free)),
            [Space::Full, Space::Tight, Space::Tight, Space::Ample]
        );
        assert_eq!(
            [1_023, 1_024, 2_048].map(|free| space(70_000, free)),
            [Space::Full, Space::Tight, Space::Ample]
        );
        assert_eq!(Disk::default().after(1 << 30).space(), Space::Ample);
    }
}
