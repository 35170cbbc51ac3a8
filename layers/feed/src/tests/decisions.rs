//! Placement, holds and stored formats.

use super::simulation::feed;
use crate::pure::{Chore, Placement, chores, later, sink_spec};
use crate::*;
use ebla_client::{Hlc, v1};
use ebla_kernel::range::KeyRange;
use rand::{RngExt as _, SeedableRng as _};

const NOW: Hlc = Hlc(1 << 50);

/// The workers that would claim a copy. The first letter of an address is its zone.
fn claimers(addresses: &[&'static str], copies: &[Part], sink: Kind, after_ms: u64) -> Vec<&'static str> {
    let worker = |address: &&str| v1::Worker {
        address: (*address).to_owned(),
        zone: address[..1].to_owned(),
        does: vec![sink.work().to_owned()],
        ..Default::default()
    };
    let (workers, now) = (&addresses.iter().map(worker).collect::<Vec<_>>(), later(NOW, after_ms));
    addresses
        .iter()
        .copied()
        .filter(|me| Placement { me, workers, sink, now }.choose(copies, false).is_some())
        .collect()
}

#[test]
fn parts_spread_evenly_and_any_worker_steps_in() {
    let parts = Part::all_new(&feed(Kind::Index), KeyRange::cut_at(&["g".into(), "p".into()]).unwrap(), NOW);
    let mut first: Vec<_> =
        parts.chunks(1).flat_map(|part| claimers(&["a", "b", "c"], part, Kind::Index, 1)).collect();
    first.sort_unstable();
    assert_eq!(first, ["a", "b", "c"]);
    assert_eq!(claimers(&["a", "b", "c"], &parts[..1], Kind::Index, 4_000).len(), 3);
}

#[test]
fn the_second_copy_goes_to_another_zone_and_waits_a_minute_for_its_worker() {
    let (mut feed, workers) = (feed(Kind::Search), ["a1", "a2", "a3", "b1"]);
    feed.spec.copies = 2;
    let mut copies = Part::all_new(&feed, vec![KeyRange::all()], NOW);
    (copies[0].holder, copies[0].claim_ends) = ("a1".to_owned(), Hlc::MAX);
    assert_eq!(claimers(&workers, &copies, Kind::Search, 1), ["a1", "b1"]);
    copies[1].holder = "gone".to_owned();
    assert_eq!(claimers(&workers, &copies, Kind::Search, 59_000), ["a1"]);
    assert_eq!(claimers(&workers, &copies, Kind::Search, 61_000), ["a1", "b1"]);
}

#[test]
fn the_hold_of_a_forgotten_feed_ends_and_a_grown_table_gets_more_parts() {
    let mut feeds = [feed(Kind::Index)];
    feeds[0].spec.paused = true;
    let mut parts = Part::all_new(&feeds[0], vec![KeyRange::all()], NOW);
    parts[0].progress.end_step(NOW, NOW);
    let source = (*feeds[0].table).clone();
    let sink = v1::Table {
        id: 2,
        name: parts[0].id.sink_table(),
        spec: Some(sink_spec(&source, v1::Policy::Unspecified)),
        ..Default::default()
    };
    let mut tables =
        [source, sink].map(|table| v1::TableSummary { table: Some(table), ..Default::default() });
    let end = later(NOW, limits::HOLD_MS_DEFAULT);
    assert!(
        matches!(chores(&tables, &feeds, &parts, NOW)[..], [Chore::Hold(_, Some(hold))] if hold.at <= NOW && hold.until_ms == end.ms())
    );
    assert!(chores(&tables, &feeds, &parts, end).is_empty());
    assert!(matches!(chores(&tables[..1], &feeds, &parts, end)[..], [Chore::Rebuild(_)]), "its sink is lost");
    tables[0].bytes = limits::PART_BYTES;
    assert!(matches!(chores(&tables, &feeds, &parts, end)[..], [Chore::Rebuild(_)]));
}

#[test]
fn a_range_has_its_entries_also_where_values_are_cut() {
    let (layout, mut random) =
        (Layout::new(PartId::default(), None).unwrap(), rand::rngs::SmallRng::seed_from_u64(1));
    for _ in 0..2_000 {
        let equal = vec![7; random.random_range(1_018..1_026)];
        let mut values = [(); 3].map(|()| [(); 4].map(|()| [0, 1, 255][random.random_range(0..3)]).to_vec());
        values.sort();
        let [from, value, to] = values;
        if let Some(next) =
            KeyRange::new(from.into(), Some(to.into())).ok().filter(|next| next.contains(&value))
        {
            assert!(
                layout
                    .range(std::slice::from_ref(&equal), &next)
                    .contains(&layout.entry(&[equal, value], &[random.random()]))
            );
        }
    }
}

#[test]
fn a_truncated_or_newer_part_is_refused() {
    let mut bytes = Part::all_new(&feed(Kind::View), vec![KeyRange::all()], NOW)[0].encode().to_vec();
    assert_eq!(
        Part::decode(&bytes, NOW).unwrap().id.to_string(),
        "00000001.0000000000000007.00000001.0000.0"
    );
    assert!((0..bytes.len()).all(|end| Part::decode(&bytes[..end], NOW).is_none()));
    bytes[0] += 1;
    assert!(Part::decode(&bytes, NOW).is_none());
}
