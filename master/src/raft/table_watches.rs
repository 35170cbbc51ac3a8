//! The changes of single tables. A client has a watch for each of its tables, and a new table must not wake all of them.

use crate::limits::TABLE_CHANGES_KEPT_MAX;
use ebla_kernel::meta::{Changes, State};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tokio::sync::broadcast::{Receiver, Sender};

/// By the name of the table, which need not exist.
#[derive(Default)]
pub(super) struct TableWatches(HashMap<String, Sender<Arc<Changes>>>);

impl TableWatches {
    pub(super) fn subscribe(&mut self, name: &str) -> Receiver<Arc<Changes>> {
        // Before the map grows, so that ended watches do not add up.
        if self.0.len() == self.0.capacity() {
            self.0.retain(|_, sender| sender.receiver_count() > 0);
        }
        self.0.entry(name.to_owned()).or_insert_with(|| Sender::new(TABLE_CHANGES_KEPT_MAX)).subscribe()
    }

    /// `state` is what the changes have left.
    pub(super) fn publish(&self, changes: &Arc<Changes>, state: &State) {
        let send = |sender: &Sender<_>| drop(sender.send(Arc::clone(changes)));
        match tables_of(changes, state) {
            Some(names) => names.into_iter().filter_map(|name| self.0.get(name)).for_each(send),
            None => self.0.values().for_each(send),
        }
    }
}

/// The names of the changed tables, unless the changes may concern other tables too.
fn tables_of<'a>(changes: &Changes, state: &'a State) -> Option<BTreeSet<&'a str>> {
    let Changes { tables, tablets, removed_replicas, .. } = changes.clone();
    if *changes != (Changes { tables, tablets, removed_replicas, ..Changes::default() }) {
        return None;
    }
    let of_tablets = changes.tablets.iter().filter_map(|id| Some(state.tablet(*id)?.table));
    let ids = changes.tables.iter().copied().chain(of_tablets);
    Some(ids.filter_map(|id| Some(state.table(id)?.name.as_str())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::ids::TableId;

    #[test]
    fn a_watch_sleeps_through_the_changes_of_other_tables() {
        let (mut watches, other) = (TableWatches::default(), BTreeSet::from([TableId(7)]));
        let mut watch = watches.subscribe("t");
        for (changes, wakes) in [
            (Changes { tables: other.clone(), ..Changes::default() }, false),
            (Changes { removed_tables: other, ..Changes::default() }, true),
            (Changes::everything(), true),
        ] {
            watches.publish(&Arc::new(changes), &State::default());
            assert_eq!(watch.try_recv().is_ok(), wakes);
        }
    }

    #[test]
    fn ended_watches_are_forgotten() {
        let mut watches = TableWatches::default();
        (0..1_000).for_each(|number| drop(watches.subscribe(&number.to_string())));
        assert!(watches.0.len() < 10);
    }
}
