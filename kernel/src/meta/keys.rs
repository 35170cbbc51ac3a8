//! Keys of encrypted tables, as the masters record them: each is wrapped by a master key, so that a record
//! alone opens nothing.
//!
//! - A table is encrypted from its first record on or never.
//! - Each storage has a record. A draft begins with the keys of the storage that it replaces (n1).
//! - The newest key seals. Older ones stay, because values that they have sealed stay.
//! - A table whose keys were destroyed keeps its record without keys. No command gives it new ones:
//!   otherwise only some of its rows would be readable.

use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::spec::TableSpec;
use super::state::{State, Table};
use super::tables;
use super::tablet_changes::NewTablet;
use crate::ids::TableId;
use crate::limits::{KEYS_MAX, TABLE_KEYS_MAX, WRAPPED_KEY_BYTES_MAX};
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeMap;

/// A key of a table, of use only with the master key that has wrapped it.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct WrappedKey {
    /// Which of the table's keys it is, from 1.
    pub number: u16,
    /// Names the master key.
    pub master: String,
    /// The wrapped key.
    pub bytes: Vec<u8>,
    /// When it was made, milliseconds since 1970.
    pub created_ms: u64,
}

/// A change of the keys of a table.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum KeyChange {
    /// A new one seals from now on.
    Add(WrappedKey),
    /// The same keys, wrapped by another master key.
    Wrap(Vec<WrappedKey>),
    /// All of them go, and with them every value of the table.
    Destroy,
}

/// The keys of all encrypted tables.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Keyring {
    tables: BTreeMap<TableId, Vec<WrappedKey>>,
    version: u64,
}

impl Keyring {
    /// Every encrypted table with its keys, oldest first; without any if they were destroyed.
    pub fn iter(&self) -> impl Iterator<Item = (TableId, &[WrappedKey])> {
        self.tables.iter().map(|(table, keys)| (*table, &keys[..]))
    }

    /// The keys of a table, oldest first; none of one that is not encrypted.
    #[must_use]
    pub fn of(&self, table: TableId) -> Option<&[WrappedKey]> {
        self.tables.get(&table).map(|keys| &keys[..])
    }

    /// Index of the last command that changed them; 0 for none.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Whether so many more fit.
    ///
    /// # Errors
    /// `LimitReached`.
    pub(super) fn check_room(&self, more: usize) -> Result<(), Rejection> {
        let known: usize = self.tables.values().map(Vec::len).sum();
        if known + more > KEYS_MAX {
            return Err(Rejection::LimitReached("keys of encrypted tables"));
        }
        Ok(())
    }

    /// The same tables without any key.
    pub(super) fn emptied(&self) -> Self {
        let tables = self.tables.keys().map(|table| (*table, Vec::new())).collect();
        Self { tables, version: self.version }
    }

    pub(super) fn set(&mut self, table: TableId, keys: Vec<WrappedKey>, version: u64) {
        self.tables.insert(table, keys);
        self.version = version;
    }

    /// Forgets those of a table that is dropped.
    pub(super) fn forget(&mut self, table: TableId, version: u64) {
        if self.tables.remove(&table).is_some() {
            self.version = version;
        }
    }
}

impl State {
    /// The keys of encrypted tables.
    #[must_use]
    pub fn keyring(&self) -> &Keyring {
        &self.keys
    }

    /// The keys of all encrypted tables by oid.
    #[must_use]
    pub fn keys_by_oid(&self) -> BTreeMap<TableId, &[WrappedKey]> {
        self.keyed_storage_by_oid()
            .into_iter()
            .filter_map(|(oid, id)| Some((oid, self.keys.of(id)?)))
            .collect()
    }

    /// For each encrypted table, the storage that has all of its keys.
    #[must_use]
    pub fn keyed_storage_by_oid(&self) -> BTreeMap<TableId, TableId> {
        let mut all = BTreeMap::new();
        for (table, keys) in self.keys.iter().filter_map(|(id, keys)| Some((self.table(id)?, keys))) {
            let most = all.entry(table.oid()).or_insert(table.id);
            if keys.len() > self.keys.of(*most).map_or(0, <[_]>::len) {
                *most = table.id;
            }
        }
        all
    }

    /// Gives the encrypted tables of a snapshot without keys those that were kept elsewhere, by oid. A table that
    /// has keys, or is unknown here, stays as it is.
    pub fn bring_keys(&mut self, kept: BTreeMap<TableId, Vec<WrappedKey>>) {
        for (id, present) in self.keys.tables.iter_mut().filter(|(_, present)| present.is_empty()) {
            if let Some(keys) = self.tables.get(id).and_then(|table| kept.get(&table.oid())) {
                present.clone_from(keys);
            }
        }
    }
}

/// Creates an encrypted table with its tablets.
pub(super) fn create_table(
    state: &mut State,
    named: (String, u64),
    spec: TableSpec,
    tablets: Vec<NewTablet>,
    key: WrappedKey,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    check(std::slice::from_ref(&key), 1)?;
    state.keys.check_room(1)?;
    let created = tables::create_table(state, named, spec, tablets, changes)?;
    let Reply::Created(table, ids) = created else { return Ok(created) };
    Ok(Reply::Created(encrypt(state, table, vec![key]), ids))
}

/// Gives a table that was just created its keys.
pub(super) fn encrypt(state: &mut State, mut table: Table, keys: Vec<WrappedKey>) -> Table {
    table.encrypted = true;
    state.insert_table(table.clone());
    state.keys.set(table.id, keys, state.applied);
    table
}

/// Changes the keys of a table.
pub(super) fn change(
    state: &mut State,
    id: TableId,
    change: KeyChange,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let table = state.table(id).cloned().ok_or(Rejection::NoTable(id))?;
    let present = state.keys.of(id).ok_or_else(|| Rejection::NotEncrypted(table.name.clone()))?;
    let last = present.last().ok_or_else(|| Rejection::KeyDestroyed(table.name.clone()))?;
    let keys = match change {
        KeyChange::Add(_) if present.len() >= TABLE_KEYS_MAX => {
            return Err(Rejection::KeysFull(table.name));
        }
        KeyChange::Add(key) => {
            check(std::slice::from_ref(&key), last.number + 1)?;
            state.keys.check_room(1)?;
            present.iter().cloned().chain([key]).collect()
        }
        KeyChange::Wrap(keys) if keys.len() == present.len() => {
            check(&keys, 1)?;
            keys
        }
        KeyChange::Wrap(_) => return Err(Rejection::BadKeys),
        KeyChange::Destroy => return destroy(state, table, changes),
    };
    state.keys.set(id, keys, state.applied);
    changes.tables.insert(id);
    Ok(Reply::Changed(table))
}

/// Destroys the keys of all storage of a table.
fn destroy(state: &mut State, table: Table, changes: &mut Changes) -> Result<Reply, Rejection> {
    let is_own = |other: &&Table| {
        other.id == table.id || state.is_of_version_5() && other.encrypted && other.oid() == table.oid()
    };
    let all: Vec<_> = state.tables().filter(is_own).collect();
    if let Some(protected) = all.iter().find(|it| it.definitions.is_protected() && state.is_of_version_4()) {
        return Err(Rejection::TableProtected(protected.name.clone()));
    }
    for id in all.into_iter().map(|it| it.id).collect::<Vec<_>>() {
        state.keys.set(id, Vec::new(), state.applied);
        changes.tables.insert(id);
    }
    Ok(Reply::Changed(table))
}

/// Whether keys count up from `first` and are no larger than keys are.
pub(super) fn check(keys: &[WrappedKey], first: u16) -> Result<(), Rejection> {
    let is_good = |(key, number): (&WrappedKey, u16)| {
        key.number == number && key.bytes.len() + key.master.len() <= WRAPPED_KEY_BYTES_MAX
    };
    if keys.len() <= TABLE_KEYS_MAX && keys.iter().zip(first..).all(is_good) {
        Ok(())
    } else {
        Err(Rejection::BadKeys)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{
        ClusterId, Command, NewTable, Origin, RegisterServer, RestoreStep, RestoreWish, Wish, apply,
        decode_snapshot, encode_snapshot, encode_snapshot_without_keys,
    };
    use super::*;
    use crate::hlc::Hlc;
    use crate::ids::ServerId;
    use crate::range::KeyRange;

    fn key(number: u16, master: &str) -> WrappedKey {
        WrappedKey { number, master: master.to_owned(), bytes: vec![7; 80], created_ms: 5 }
    }

    /// A state with a table `plain` and an encrypted table `notes`.
    fn state() -> (State, TableId, TableId) {
        let mut state = State::default();
        let cluster_id = ClusterId(7);
        apply(&mut state, 1, Command::InitCluster { cluster_id, masters: BTreeMap::new() });
        apply(&mut state, 2, Command::RegisterServer(RegisterServer::first(1, "h:1")));
        let tablets = || vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }];
        let (spec, time_ms) = (TableSpec::default(), 1);
        let (name, tablets_of_plain) = ("plain".to_owned(), tablets());
        let plain = Command::CreateTable { name, spec: spec.clone(), tablets: tablets_of_plain, time_ms };
        let (name, tablets, key) = ("notes".to_owned(), tablets(), key(1, "one"));
        let notes = Command::CreateEncryptedTable { name, spec, tablets, time_ms, key };
        let mut create = |index, command| match apply(&mut state, index, command).0 {
            Reply::Created(table, _) => table,
            other => panic!("{other:?}"),
        };
        let (plain, notes) = (create(3, plain), create(4, notes));
        assert!(!plain.encrypted && notes.encrypted);
        (state, plain.id, notes.id)
    }

    fn numbers(state: &State, table: TableId) -> Vec<u16> {
        state.keyring().of(table).unwrap().iter().map(|key| key.number).collect()
    }

    #[test]
    fn keys_are_added_wrapped_anew_and_destroyed() {
        let (mut state, plain, notes) = state();
        let mut change = |table, change| {
            let index = state.applied() + 1;
            let reply = apply(&mut state, index, Command::ChangeKeys { table, change }).0;
            (reply, state.keyring().version() == index)
        };
        let refused = |why| (Reply::Rejected(why), false);
        assert!(matches!(change(notes, KeyChange::Add(key(2, "one"))), (Reply::Changed(_), true)));
        assert_eq!(change(notes, KeyChange::Add(key(2, "one"))), refused(Rejection::BadKeys));
        assert_eq!(change(notes, KeyChange::Wrap(vec![key(1, "two")])), refused(Rejection::BadKeys));
        let anew = KeyChange::Wrap(vec![key(1, "two"), key(2, "two")]);
        assert!(matches!(change(notes, anew), (Reply::Changed(_), true)));
        let add = || KeyChange::Add(key(3, "two"));
        assert_eq!(change(plain, add()), refused(Rejection::NotEncrypted("plain".to_owned())));
        for number in 3..=u16::try_from(TABLE_KEYS_MAX).unwrap() {
            let added = change(notes, KeyChange::Add(key(number, "two")));
            assert!(matches!(added, (Reply::Changed(_), true)), "{number}");
        }
        assert_eq!(change(notes, add()), refused(Rejection::KeysFull("notes".to_owned())));
        assert!(matches!(change(notes, KeyChange::Destroy), (Reply::Changed(_), true)));
        assert_eq!(change(notes, add()), refused(Rejection::KeyDestroyed("notes".to_owned())));
        assert!(state.table(notes).unwrap().encrypted);
        assert!(numbers(&state, notes).is_empty());
    }

    #[test]
    fn a_restore_brings_the_keys_of_its_encrypted_tables() {
        let (mut state, ..) = state();
        let wish = RestoreWish {
            backup: "b".to_owned(),
            url: "file:///b".to_owned(),
            ts: Hlc::new(5, 0),
            tables: vec![(TableId(1), "open".to_owned()), (TableId(2), "sealed".to_owned())],
            replicas: None,
            rate_bytes: 0,
            by: "me".to_owned(),
        };
        let start =
            Command::StartJob { wish: Wish::Restore(Box::new(wish)), origin: Origin::Operator, time_ms: 7 };
        let Reply::Job(job) = apply(&mut state, 5, start).0 else { panic!("no job") };
        let mut create = |index, keys| {
            let tablets = vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }];
            let tables = vec![NewTable { spec: TableSpec::default(), tablets }; 2];
            let step = RestoreStep::CreateEncrypted { tables, keys };
            let step = Command::ChangeRestore { job: job.id, attempt: job.attempt, step };
            apply(&mut state, index, step).0
        };
        let refused = create(6, vec![Vec::new(), vec![key(2, "one")]]);
        assert_eq!(refused, Reply::Rejected(Rejection::BadKeys));
        let created = create(7, vec![Vec::new(), vec![key(1, "one"), key(2, "one")]]);
        assert!(matches!(created, Reply::Job(_)), "{created:?}");
        let (open, sealed) = (state.table_named("open").unwrap(), state.table_named("sealed").unwrap());
        assert!(!open.encrypted && sealed.encrypted);
        assert_eq!((state.keyring().of(open.id), numbers(&state, sealed.id)), (None, vec![1, 2]));
    }

    #[test]
    fn keys_are_part_of_snapshots_and_go_with_their_table() {
        let (mut state, plain, notes) = state();
        assert_eq!(numbers(&state, notes), [1]);
        assert_eq!(state.keyring().of(plain), None);
        assert_eq!(decode_snapshot(&encode_snapshot(&state)), Ok(state.clone()));
        apply(&mut state, 5, Command::DropTable { table: notes, time_ms: 9 });
        assert_eq!((state.keyring().of(notes), state.keyring().version()), (None, 5));
        assert_eq!(decode_snapshot(&encode_snapshot(&state)), Ok(state));
    }

    #[test]
    fn a_snapshot_without_keys_gets_them_back_unless_they_were_destroyed() {
        let (state, plain, notes) = state();
        let mut bare = decode_snapshot(&encode_snapshot_without_keys(&state)).unwrap();
        assert!(numbers(&bare, notes).is_empty() && bare.table(notes).unwrap().encrypted);
        assert_ne!(bare, state);
        bare.bring_keys(BTreeMap::from([(plain, vec![key(1, "one")])]));
        assert_eq!((bare.keyring().of(plain), numbers(&bare, notes)), (None, vec![]));
        bare.bring_keys(BTreeMap::from([(notes, vec![key(1, "one")])]));
        assert_eq!(bare, state);
        bare.bring_keys(BTreeMap::from([(notes, vec![key(2, "two")])]));
        assert_eq!(bare, state);
    }
}
