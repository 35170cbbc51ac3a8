//! A copy of the table that knows only the events of a watch.

use super::world::{Shown, World};
use crate::limits::SIZES;
use crate::request::Request;
use crate::{Families, Mutation, Row, Rule, Time};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Body;
use ebla_kernel::watch::Event;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Watcher {
    /// Values by row, family, qualifier and time.
    pub cells: BTreeMap<(Bytes, String, Bytes, i64), Bytes>,
}

impl Watcher {
    pub fn of(rows: impl Iterator<Item = Row>) -> Self {
        let cells = rows.flat_map(|Row { key, cells }| {
            cells.into_iter().map(move |cell| {
                ((key.clone(), cell.family.to_string(), cell.qualifier, cell.time_us), cell.value)
            })
        });
        Self { cells: cells.collect() }
    }

    /// What a snapshot shows in pages of so many stored rows.
    pub fn of_snapshot(world: &mut World, page_rows: usize) -> Self {
        let set = |(key, value)| (Hlc(1), Event::Set { key, body: Body::Value(value), expires_ms: None });
        let (rows, mut watcher): (Vec<_>, _) =
            (world.store.rows.clone().into_iter().map(set).collect(), Self::default());
        for page in rows.chunks(page_rows) {
            world.show(page, true);
        }
        watcher.take(world);
        watcher
    }

    pub fn take(&mut self, world: &mut World) {
        for shown in world.events.drain(..) {
            match shown {
                Shown::Rows(rows) => self.cells.retain(|(row, ..), _| !rows.contains(row)),
                Shown::Row(row, mutations) => {
                    mutations.into_iter().for_each(|mutation| self.apply(&row, mutation))
                }
            }
        }
    }

    pub fn drop_family(&mut self, name: &str) {
        self.cells.retain(|(_, family, ..), _| family != name);
    }

    fn apply(&mut self, row: &Bytes, mutation: Mutation) {
        if let Mutation::Set { family, qualifier, time: Time::Exact(time_us), value } = mutation {
            self.cells.insert((row.clone(), family, qualifier, time_us), value);
            return;
        }
        self.cells.retain(|(key, own_family, own_qualifier, time_us), _| match &mutation {
            _ if key != row => true,
            Mutation::DeleteRow => false,
            Mutation::DeleteFamily(family) => family != own_family,
            Mutation::DeleteColumn { family, qualifier, from_us, to_us } => {
                (family, qualifier) != (own_family, own_qualifier)
                    || !(*from_us..to_us.unwrap_or(i64::MAX)).contains(time_us)
            }
            other => unreachable!("{other:?}"),
        });
    }
}

fn families(rule: Rule) -> Families {
    let mut families = Families::default();
    families.create("f", rule, None).unwrap();
    families
}

fn cell(time_ms: i64) -> Mutation {
    Mutation::Set {
        family: "f".into(),
        qualifier: "q".into(),
        time: Time::Exact(time_ms * 1_000),
        value: "v".into(),
    }
}

fn write(world: &mut World, mutations: Vec<Mutation>) {
    world.send(&Request::Mutate { row: "r".into(), mutations, token: None }).unwrap();
}

#[test]
fn a_cell_that_a_snapshot_hid_as_garbage_is_shown_when_it_is_written_again() {
    for seed in 0..4 {
        let mut world = World::new(families(Rule::Never), SIZES, seed);
        write(&mut world, vec![cell(1), cell(2)]);
        (world.families, world.events) = (families(Rule::Versions(1)), Vec::new());
        let mut watcher = Watcher::of_snapshot(&mut world, 1);
        write(&mut world, vec![Mutation::DeleteRow, cell(1)]);
        watcher.take(&mut world);
        assert_eq!(watcher.cells.keys().map(|(.., time_us)| *time_us).collect::<Vec<_>>(), [1_000]);
    }
}

#[test]
fn a_small_write_that_replaces_many_cells_has_a_small_event() {
    for seed in 0..4 {
        let mut world = World::new(families(Rule::Never), SIZES, seed);
        write(&mut world, (1..1_000).map(cell).collect());
        write(&mut world, vec![Mutation::DeleteRow, cell(0)]);
        assert!(
            matches!(world.events.last(), Some(Shown::Row(_, event)) if *event == [Mutation::DeleteRow, cell(0)])
        );
    }
}
