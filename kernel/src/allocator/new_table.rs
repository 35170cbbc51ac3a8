//! The servers and leaders of a table's first tablets.

use super::Allocator;
use super::vacancy::Load;
use crate::ids::ServerId;
use std::collections::BTreeMap;

/// What a new table asks for.
#[derive(Clone, Copy, Debug)]
pub struct TableLayout<'a> {
    /// The number of its tablets.
    pub tablets: usize,
    /// The number of copies of each.
    pub replicas: usize,
    /// The zone in which it wants its leaders; empty for any.
    pub home: &'a str,
}

impl Allocator {
    /// The servers of each tablet, with its intended leader first. None if there are fewer servers than copies.
    ///
    /// `servers` has the candidates and the number of copies that each holds already. Their order breaks ties. An empty
    /// copy needs no building, so a server that is full or offline can take one.
    #[must_use]
    pub fn place_table(
        &self,
        layout: TableLayout<'_>,
        mut servers: Vec<(ServerId, usize)>,
    ) -> Option<Vec<Vec<ServerId>>> {
        let mut led: BTreeMap<ServerId, usize> = BTreeMap::new();
        let mut placed = Vec::with_capacity(layout.tablets);
        for _ in 0..layout.tablets {
            let mut chosen = self.place_tablet(layout, &mut servers)?;
            chosen.sort_by_key(|server| {
                let is_up = self.member(*server).is_some_and(|member| member.is_up);
                (!is_up, self.lead_rank(*server, layout.home), led.get(server).copied())
            });
            *led.entry(*chosen.first()?).or_default() += 1;
            placed.push(chosen);
            // Equal servers take turns, so that the tablets do not all get the same sets of them.
            servers.rotate_left(1);
        }
        Some(placed)
    }

    fn place_tablet(
        &self,
        layout: TableLayout<'_>,
        servers: &mut [(ServerId, usize)],
    ) -> Option<Vec<ServerId>> {
        let mut chosen: Vec<ServerId> = Vec::with_capacity(layout.replicas);
        for _ in 0..layout.replicas {
            let vacancy = self.vacancy(chosen.iter().copied(), layout.home);
            let free = servers.iter_mut().filter(|(server, _)| !chosen.contains(server));
            let ranked =
                free.filter_map(|entry| Some((vacancy.rank(entry.0, Load::of_copies(entry.1))?, entry)));
            let (_, (server, copies)) = ranked.min_by_key(|(rank, _)| *rank)?;
            *copies += 1;
            chosen.push(*server);
        }
        Some(chosen)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::members;
    use super::super::{Disk, Member};
    use super::*;
    use std::collections::BTreeSet;

    struct Placed(Vec<Vec<ServerId>>);

    impl Placed {
        fn on(members: BTreeMap<ServerId, Member>, tablets: usize, replicas: usize, home: &str) -> Self {
            let servers = members.keys().map(|server| (*server, 0)).collect();
            let layout = TableLayout { tablets, replicas, home };
            Self(Allocator::new(members).place_table(layout, servers).unwrap())
        }

        fn copies(&self, server: u64) -> usize {
            self.0.iter().filter(|servers| servers.contains(&ServerId(server))).count()
        }

        fn led(&self, server: u64) -> usize {
            self.0.iter().filter(|servers| servers[0] == ServerId(server)).count()
        }

        fn peers(&self, server: u64) -> usize {
            let shared = self.0.iter().filter(|servers| servers.contains(&ServerId(server)));
            shared.flatten().collect::<BTreeSet<_>>().len() - 1
        }
    }

    fn with(places: &[&str], server: u64, change: impl FnOnce(&mut Member)) -> BTreeMap<ServerId, Member> {
        let mut members = members(places);
        members.entry(ServerId(server)).and_modify(change);
        members
    }

    #[test]
    fn copies_span_zones_and_then_hosts() {
        let placed = Placed::on(members(&["a", "a", "b", "b", "c"]), 50, 3, "");
        assert_eq!([1, 2, 3, 4, 5].map(|server| placed.copies(server)), [25, 25, 25, 25, 50]);
        let placed = Placed::on(members(&["a/x", "a/x", "a/x", "a/y"]), 30, 2, "");
        assert_eq!([1, 2, 3, 4].map(|server| placed.copies(server)), [10, 10, 10, 30]);
    }

    #[test]
    fn copies_follow_the_sizes_of_disks() {
        let mut members = members(&["", "", ""]);
        for (member, tib) in members.values_mut().zip([1, 1, 3]) {
            member.disk = Disk { bytes: tib << 40, bytes_free: tib << 40 };
        }
        let placed = Placed::on(members, 500, 1, "");
        assert_eq!([1, 2, 3].map(|server| placed.copies(server)), [100, 100, 300]);
    }

    #[test]
    fn leaders_are_even_whatever_the_servers_hold() {
        let (allocator, layout) =
            (Allocator::new(members(&["", "", ""])), TableLayout { tablets: 30, replicas: 3, home: "" });
        let placed =
            Placed(allocator.place_table(layout, (1..).map(ServerId).zip([7, 1, 0]).collect()).unwrap());
        assert_eq!([1, 2, 3].map(|server| placed.led(server)), [10, 10, 10]);
        assert_eq!(allocator.place_table(layout, vec![(ServerId(1), 0), (ServerId(2), 0)]), None);
    }

    #[test]
    fn an_impaired_server_gets_only_the_copies_that_its_zone_needs_and_leads_none() {
        let faults: [fn(&mut Member); 4] = [
            |member| member.is_slow = true,
            |member| member.is_damaged = true,
            |member| member.is_up = false,
            |member| member.disk = Disk { bytes: 1 << 40, bytes_free: 0 },
        ];
        for fault in faults {
            assert_eq!(Placed::on(with(&["a", "a", "a"], 3, fault), 20, 2, "").copies(3), 0);
            let placed = Placed::on(with(&["a", "a", "b"], 3, fault), 20, 2, "");
            assert_eq!((placed.copies(3), placed.led(3)), (20, 0));
        }
    }

    #[test]
    fn each_tablet_is_led_in_the_zone_that_its_table_names() {
        assert_eq!(Placed::on(members(&["a", "b", "c", "d"]), 20, 2, "d").led(4), 20);
    }

    #[test]
    fn a_server_shares_tablets_with_as_few_others_in_a_large_cluster_as_in_a_small_one() {
        for (servers, zones) in [(15, 1), (30, 1), (30, 3), (120, 1), (120, 3)] {
            let places: Vec<String> = (0..servers).map(|at| format!("z{}/h{at}", at % zones)).collect();
            let places: Vec<&str> = places.iter().map(String::as_str).collect();
            let placed = Placed::on(members(&places), 20 * servers, 3, "");
            let all = || 1..=servers as u64;
            let peers = all().map(|server| placed.peers(server)).max().unwrap();
            assert!(peers <= 10, "{servers} servers in {zones} zones: {peers} peers");
            assert!(all().all(|server| (57..=63).contains(&placed.copies(server))), "{servers} servers");
        }
    }
}
