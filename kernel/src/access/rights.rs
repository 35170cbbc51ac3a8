//! All rights of a caller together, sorted for the check: a look at a few flags, then one search for the
//! table and one for the key.

use super::grant::{Action, Grant};
use crate::meta::{Superseded, database_of, draft_of, is_system_name, lies_in, namespaces_of, retired_of};
use crate::range::{KeyRange, RangeSet};
use crate::room::{ROOMS_TABLE, rooms_of};
use std::collections::BTreeMap;

/// The subject of a call.
#[derive(Clone, Copy, Debug)]
pub enum Object<'a> {
    /// Servers, jobs and tokens: all that belongs to no table.
    Cluster,
    /// Rows of the table of this name.
    Table(&'a str, Keys<'a>),
    /// The room of this name.
    Room(&'a [u8]),
    /// All rooms whose names lie in this range.
    Rooms(&'a KeyRange),
}

/// Some keys of a table.
#[derive(Clone, Copy, Debug)]
pub enum Keys<'a> {
    /// Every key that there is or can be.
    All,
    /// One key.
    One(&'a [u8]),
    /// The keys of a range.
    Range(&'a KeyRange),
}

impl Keys<'_> {
    fn lie_in(self, keys: &RangeSet) -> bool {
        match self {
            Self::All => keys.covers(&KeyRange::all()),
            Self::One(key) => keys.contains(key),
            Self::Range(range) => keys.covers(range),
        }
    }
}

/// Keys by the place of an action in [`Action::ALL`].
type ByAction<T> = [T; Action::ALL.len()];

/// All rights of a caller.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rights {
    /// Actions that are allowed everywhere.
    everywhere: ByAction<bool>,
    /// By the name of a table or a namespace.
    tables: Vec<TableRights>,
    /// Names of the rooms to which the caller may subscribe.
    subscribed: RangeSet,
    /// Names of the rooms to which it may publish.
    published: RangeSet,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct TableRights {
    name: String,
    keys: ByAction<RangeSet>,
    /// Keys with which something is allowed.
    known: RangeSet,
}

impl Rights {
    /// The rights that `grants` give together.
    #[must_use]
    pub fn new(grants: &[Grant]) -> Self {
        let mut everywhere = [false; Action::ALL.len()];
        let mut tables: BTreeMap<&str, ByAction<Vec<KeyRange>>> = BTreeMap::new();
        let (mut subscribed, mut published) = (Vec::new(), Vec::new());
        for (grant, action) in grants.iter().flat_map(|grant| grant.actions().map(move |it| (grant, it))) {
            if grant.is_everywhere() {
                everywhere[action as usize] = true;
                continue;
            }
            match action {
                // The grant also has its two parts.
                Action::Room => {}
                Action::Subscribe | Action::Publish => {
                    let names = grant.rooms();
                    // Who may use rooms may see their names, which are the keys of a table.
                    let keys = tables.entry(ROOMS_TABLE).or_default();
                    keys[Action::Read as usize].extend_from_slice(&names);
                    if action == Action::Subscribe { &mut subscribed } else { &mut published }.extend(names);
                }
                Action::Read | Action::Write | Action::Operate | Action::Admin => {
                    if let Some((name, keys)) = grant.table() {
                        tables.entry(name).or_default()[action as usize].push(keys);
                    }
                }
            }
        }
        // The innermost place has the rights of those around it too, so that a check needs only that one.
        let tables = tables.keys().map(|name| {
            let places = || namespaces_of(name).chain([*name]).filter_map(|place| tables.get(place));
            let keys = std::array::from_fn(|action| places().flat_map(|it| &it[action]).cloned().collect());
            let known = RangeSet::new(places().flatten().flatten().cloned().collect());
            TableRights { name: (*name).to_owned(), known, keys: keys.map(RangeSet::new) }
        });
        // A server keeps the rights of each connected user.
        let mut tables: Vec<_> = tables.collect();
        tables.shrink_to_fit();
        Self {
            everywhere,
            tables,
            subscribed: RangeSet::new(subscribed),
            published: RangeSet::new(published),
        }
    }

    /// Whether they allow an action.
    #[must_use]
    pub fn allow(&self, action: Action, object: Object<'_>) -> bool {
        match object {
            Object::Cluster => self.holds_everywhere(action),
            Object::Room(name) => self.allow_in_rooms(action, |rooms| rooms.contains(name)),
            Object::Rooms(names) => self.allow_in_rooms(action, |rooms| rooms.covers(names)),
            Object::Table(name, keys) => {
                self.holds_in_every_table(action, name)
                    || self.table(name).is_some_and(|table| keys.lie_in(&table.keys[action as usize]))
            }
        }
    }

    /// Whether they allow an action with some rows or rooms, or everywhere.
    #[must_use]
    pub fn allow_somewhere(&self, action: Action) -> bool {
        let in_a_table = |table: &TableRights| !table.keys[action as usize].is_empty();
        self.allow_in_rooms(action, |rooms| !rooms.is_empty()) || self.tables.iter().any(in_a_table)
    }

    /// Whether they allow an action with some rows of a table.
    #[must_use]
    pub fn allow_some(&self, action: Action, name: &str) -> bool {
        let in_part = |table: &TableRights| !table.keys[action as usize].is_empty();
        self.holds_in_every_table(action, name) || self.table(name).is_some_and(in_part)
    }

    /// Whether they allow anything with some rows of a table.
    #[must_use]
    pub fn know_table(&self, name: &str) -> bool {
        self.seen_of(name, &KeyRange::all()).is_some()
    }

    /// Whether they allow anything in a database: with one of its tables, or with a room of its channels.
    #[must_use]
    pub fn know_database(&self, name: &str) -> bool {
        self.know_as_every_table(name)
            || self.tables.iter().any(|table| lies_in(&table.name, name))
            || self.allow_rooms_of(name)
    }

    /// Whether they allow some room that begins with `TABLE/`.
    #[must_use]
    pub fn allow_rooms_of(&self, table: &str) -> bool {
        let allows = |action| self.allow_in_rooms(action, |rooms| rooms.overlaps(&rooms_of(table)));
        allows(Action::Subscribe) || allows(Action::Publish)
    }

    /// Whether an action holds everywhere, or its rooms are `enough`.
    fn allow_in_rooms(&self, action: Action, enough: impl Fn(&RangeSet) -> bool) -> bool {
        self.holds_everywhere(action)
            || match action {
                Action::Subscribe => enough(&self.subscribed),
                Action::Publish => enough(&self.published),
                Action::Room => enough(&self.subscribed) && enough(&self.published),
                Action::Read | Action::Write | Action::Operate | Action::Admin => false,
            }
    }

    /// The part of a tablet of the table `name` that the caller may see: see [`RangeSet::seen_of`].
    #[must_use]
    pub fn seen_of(&self, name: &str, tablet: &KeyRange) -> Option<KeyRange> {
        if self.know_as_every_table(name) {
            return Some(tablet.clone());
        }
        self.table(name)?.known.seen_of(tablet)
    }

    /// The keys of the table `name` whose tablets the caller may see.
    #[must_use]
    pub fn known_keys(&self, name: &str) -> Vec<KeyRange> {
        if self.know_as_every_table(name) {
            return vec![KeyRange::all()];
        }
        self.table(name).map(|table| table.known.iter().cloned().collect()).unwrap_or_default()
    }

    /// The keys with which they allow an action, by table. None if they allow it everywhere.
    #[must_use]
    pub fn ranges(&self, action: Action) -> Option<Vec<(&str, &KeyRange)>> {
        let ranges = self
            .tables
            .iter()
            .flat_map(|table| table.keys[action as usize].iter().map(|keys| (&table.name[..], keys)));
        (!self.holds_everywhere(action)).then(|| ranges.collect())
    }

    fn know_as_every_table(&self, name: &str) -> bool {
        let actions = [Action::Read, Action::Write, Action::Operate, Action::Admin];
        actions.into_iter().any(|action| self.holds_in_every_table(action, name))
    }

    fn holds_everywhere(&self, action: Action) -> bool {
        self.everywhere[action as usize]
    }

    /// A right that holds everywhere is about the tables of users. Those of the system need their own.
    fn holds_in_every_table(&self, action: Action, name: &str) -> bool {
        if !is_system_name(self.governing(name)) {
            return self.holds_everywhere(action);
        }
        let names_of_rooms = name == ROOMS_TABLE && action == Action::Read;
        self.holds_everywhere(Action::Admin)
            || (action == Action::Operate && self.holds_everywhere(action))
            || (names_of_rooms
                && (self.holds_everywhere(Action::Subscribe) || self.holds_everywhere(Action::Publish)))
    }

    /// The name whose rights count. A draft and retired storage have those of their table, for a caller that may operate that.
    /// If its schema or its database is superseded, the caller must operate what lies around that.
    fn governing<'a>(&self, name: &'a str) -> &'a str {
        let operates = |table: &&str| {
            let place = match Superseded::of(name) {
                None => Object::Table(table, Keys::All),
                Some(Superseded::Schema) => Object::Table(database_of(table), Keys::All),
                Some(Superseded::Database) => Object::Cluster,
            };
            self.allow(Action::Operate, place)
        };
        draft_of(name).or_else(|| retired_of(name)).filter(operates).unwrap_or(name)
    }

    fn table(&self, name: &str) -> Option<&TableRights> {
        let name = self.governing(name);
        let find = |place| self.tables.binary_search_by(|table| table.name.as_str().cmp(place)).ok();
        self.tables.get(find(name).or_else(|| namespaces_of(name).find_map(find))?)
    }
}
