//! Two devices edit the same rows offline, with so few values that they often agree (o15 to o17).

use super::table::Rows;
use super::table::Version;
use super::world::{Checked, require, session, synced};
use crate::limits::LONG_VALUE_BYTES;
use crate::protocol::{
    Blob, Id, Op, Push, PushedOp, Pushing, Rebase, Receipt, Request, Response, Row, Update, Value,
};
use crate::session::{End, Session};
use crate::{Batch, Keep};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rusqlite::Connection;
use std::collections::{BTreeMap, BTreeSet};

const KEYS: [&str; 3] = ["a", "b", "c"];

struct Device {
    session: Session,
    receipt: Receipt,
    /// The last edit of each row since the last sync.
    edits: BTreeMap<Vec<u8>, Option<Value>>,
}

pub(super) fn walk(seed: u64) -> Checked {
    let (mut dice, mut table) = (SmallRng::seed_from_u64(seed), Version::default());
    let mut devices = [Device::new(), Device::new()];
    for _ in 0..30 {
        devices.rotate_left(dice.random_range(0..2));
        let [device, other] = &mut devices;
        match dice.random_range(0..8) {
            0 => device.sync(&mut table, None)?,
            1 => device.sync(&mut table, Some(other))?,
            2 => device.resolve(if dice.random() { Keep::Mine } else { Keep::Theirs }),
            _ => device.edit(&mut dice),
        }
    }
    devices.iter_mut().try_for_each(|device| device.sync(&mut table, None))
}

impl Device {
    fn new() -> Self {
        let session = session(Connection::open_in_memory().unwrap());
        Self { session, receipt: Receipt::default(), edits: BTreeMap::new() }
    }

    fn edit(&mut self, dice: &mut SmallRng) {
        let (mut batch, count) = (Batch::new(), dice.random_range(1..3));
        for &key in KEYS.sample(dice, count) {
            let value = dice.random_bool(0.7).then(|| vec![dice.random_range(b'x'..=b'z'); LONG_VALUE_BYTES]);
            self.edits.insert(key.into(), value.clone().map(Value::Bytes));
            batch = match value {
                Some(value) => batch.set(key, value),
                None => batch.delete(key),
            };
            if dice.random_bool(0.1) {
                batch = batch.overwrite();
            }
        }
        self.session.store.transact(|transaction| transaction.write(batch)).unwrap();
    }

    fn resolve(&mut self, keep: Keep) {
        let store = &mut self.session.store;
        let Some(conflict) = store.conflicts().unwrap().pop() else { return };
        store.transact(|transaction| transaction.resolve(conflict.number, keep, &conflict.rows)).unwrap();
        for row in conflict.rows.into_iter().filter(|_| keep == Keep::Mine) {
            self.edits.insert(row.key.clone(), store.get(&row.key).unwrap());
        }
    }

    /// The `rival` syncs between this device's first update and its push.
    fn sync(&mut self, table: &mut Version, rival: Option<&mut Self>) -> Checked {
        self.session.hello(None).unwrap();
        self.session.receive(Response::Welcome { id: Some(Id([0; 16])), checksums: true }).unwrap();
        self.pull(&table.rows)?;
        rival.map_or(Ok(()), |rival| rival.sync(table, None))?;
        if let Some(request) = self.session.pushes().unwrap().pop() {
            let Ok(Request::Push(push)) = Request::decode(&serde_json::to_string(&request).unwrap()) else {
                panic!("no push")
            };
            let Some(rebased) = self.rebase(&push, &table.rows) else {
                let ack = Response::Ack { number: push.writes.last().unwrap().number, resend: true };
                assert!(matches!(self.session.receive(ack), Err(End::Outdated)));
                return self.sync(table, None);
            };
            self.push(&rebased, table)?;
        }
        self.pull(&table.rows)?;
        self.check(&table.rows)
    }

    fn rebase(&self, push: &Push<PushedOp>, rows: &Rows) -> Option<Push> {
        let mut rebase = Rebase::new(push, self.receipt.number);
        for key in rebase.keys() {
            rebase.learn(key, rows.get(key).and_then(Value::as_bytes));
        }
        rebase.finish()
    }

    /// Runs a push, and compares the result with that of the writes as their author made them.
    fn push(&mut self, rebased: &Push, table: &mut Version) -> Checked {
        let mut expected = table.clone();
        for write in self.session.store.next_push(Id([0; 16]), 0).unwrap().unwrap().0.writes {
            let (mut next, only_deletes) =
                (expected.clone(), write.ops.iter().all(|one| one.op.value().is_none()));
            let mut runs = |op: &Op| next.apply(op) || (only_deletes && !next.rows.contains_key(op.key()));
            if write.ops.iter().all(|pushed| runs(&pushed.op)) {
                expected = next;
            }
        }
        let mut pushing = Pushing::begin(self.receipt.clone(), rebased).unwrap();
        while let Some(attempt) = pushing.attempt() {
            let mut next = table.clone();
            if let Some(op) = attempt.ops.iter().position(|op| !next.apply(op)) {
                assert!(pushing.refuse(Some(op), "changed", ""));
            } else {
                *table = next;
                pushing.commit();
            }
        }
        self.receipt = pushing.into_receipt();
        require(table.rows == expected.rows, "a push had another effect than its writes")
    }

    /// Sends every row, as if all had been written again.
    fn pull(&mut self, table: &Rows) -> Checked {
        let rows = table.iter().map(|(key, value)| Row::new(key.clone(), value.clone())).collect();
        let deleted =
            KEYS.into_iter().map(|key| Blob(key.into())).filter(|key| !table.contains_key(&key.0)).collect();
        let mut update = Update { rows, deleted, receipt: Some(self.receipt.clone()), ..Update::default() };
        if let Some(offer) = update.offer() {
            let Ok(Some(Request::Held(held))) = self.session.receive(Response::Update(offer)) else {
                panic!("no held")
            };
            held.remove_from(&mut update.rows);
        }
        let store = &mut self.session.store;
        for Row(Blob(key), value, _) in &update.rows {
            let own = [synced(store).remove(key), store.get(key).unwrap()];
            require(!own.contains(&Some(value.clone())), "a replica received a value that it has")?;
        }
        self.session.receive(Response::Update(update)).unwrap();
        require(synced(&self.session.store) == *table, "the rows are not those of the table")
    }

    fn check(&mut self, table: &Rows) -> Checked {
        let (store, mut keys) = (&self.session.store, BTreeSet::new());
        let conflicts = store.conflicts().unwrap();
        assert_eq!(store.head().unwrap().status().conflicts, conflicts.len() as u64);
        self.edits.retain(|key, value| table.get(key) != value.as_ref());
        for conflict in conflicts {
            require(
                conflict.rows.iter().any(|row| row.mine != row.theirs),
                "both sides of a conflict agree",
            )?;
            for row in conflict.rows {
                self.edits.retain(|key, value| (key, &*value) != (&row.key, &row.mine));
                require(keys.insert(row.key), "a row has two conflicts")?;
            }
        }
        require(self.edits.is_empty(), "the last edit of a row is neither in the table nor in a conflict")
    }
}
