//! A copy of the table that knows only the events of a watch.

use super::world::{Shown, World};
use crate::{Mutation, Row, Time};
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
