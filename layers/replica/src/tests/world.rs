//! Real replicas on SQLite and the server's core, around a simulated tablet and network.
//!
//! Every message stays in the network, and may arrive at any time and any number of times. That covers lost
//! responses, killed replicas, second processes and servers that wake up late.
//!
//! Write number `i` also adds 16^i to one counter. So each of its hexadecimal digits says how often a write took effect.

use super::table::{Rows, Table, Version};
use crate::bug::Bug;
use crate::position::Position;
use crate::protocol::{Id, Op, Push, Pushing, Rebase, Receipt, Response, Update, Value};
use crate::session::{End, Session};
use crate::store::{Origin, Store};
use crate::{Batch, Conflict, ConflictRow, Keep};
use rusqlite::Connection;
use rusqlite::backup::Backup;
use std::collections::HashMap;

const COUNTER: &[u8] = b"n";

/// The invariant that broke.
pub(super) type Checked = Result<(), &'static str>;

pub(super) struct World {
    pub(super) table: Table,
    pub(super) replicas: Vec<Session>,
    pub(super) pushes: Vec<(Id, Push)>,
    /// Pushes whose server has read this receipt.
    pub(super) working: Vec<(Id, Push, Receipt)>,
    pub(super) updates: Vec<(Origin, Vec<Update>)>,
    /// The conflicts that the user of the first replica is looking at.
    listed: Vec<Conflict>,
    /// The digits of the writes that the table has refused. After a restore, a late server may repeat a settled one.
    refused: i64,
    writes: usize,
    /// What the author of a write saw, by its digits and the key. A merged conflict has several digits.
    seen: HashMap<(i64, Vec<u8>), Vec<Option<Value>>>,
    /// For each replica, the digits of the writes that its program was promised.
    promised: Vec<i64>,
    pub(super) went_back: bool,
    pub(super) lost_receipts: bool,
    /// A replica whose receipt was deleted may miss the restore of a disk snapshot.
    may_miss_loss: bool,
}

impl World {
    pub(super) fn new() -> Self {
        Self {
            table: Table::new(),
            replicas: vec![session(Connection::open_in_memory().unwrap())],
            pushes: Vec::new(),
            working: Vec::new(),
            updates: Vec::new(),
            listed: Vec::new(),
            refused: 0,
            writes: 0,
            seen: HashMap::new(),
            promised: vec![0],
            went_back: false,
            lost_receipts: false,
            may_miss_loss: false,
        }
    }

    pub(super) fn position(&self, replica: usize) -> Position {
        self.replicas[replica].store.head().unwrap().position
    }

    /// The table and the first replica, for a trace.
    pub(super) fn describe(&self) -> String {
        let (store, Version { ts, rows, receipts, .. }) = (&self.replicas[0].store, self.table.newest());
        let (receipts, is_snapshot) =
            (Vec::from_iter(receipts.values().map(|receipt| receipt.number)), self.table.is_snapshot);
        let [theirs, mine] = [rows, &synced(store)].map(|rows| count(rows.get(COUNTER)));
        let head = serde_json::to_string(&store.head().unwrap()).unwrap();
        format!("table at {ts}: {theirs:x} {receipts:?} {is_snapshot}; replica: {mine:x} {head}")
    }

    /// With a key, the write also sets or deletes that row.
    pub(super) fn write(&mut self, replica: usize, key: Option<&str>, deletes: bool) {
        let (store, digit) = (&mut self.replicas[replica].store, 1 << (4 * self.writes));
        self.writes += 1;
        self.seen.extend(key.map(|key| ((digit, key.into()), vec![store.get(key.as_bytes()).unwrap()])));
        let batch = Batch::new().add(COUNTER, digit);
        let batch = match key {
            Some(key) if deletes => batch.delete(key),
            Some(key) => batch.set(key, digit.to_string()),
            None => batch,
        };
        store.transact(|transaction| transaction.write(batch)).unwrap();
        self.promised[replica] |= digit;
    }

    /// A write that is pushed, and then lost with the power.
    pub(super) fn write_unsynced(&mut self, replica: usize) {
        let (on_disk, promised) = (self.copy(replica), self.promised.clone());
        self.write(replica, None, false);
        self.push(replica, 0);
        (self.replicas[replica], self.promised) = (on_disk, promised);
    }

    /// Lists the conflicts, or keeps one that was listed earlier.
    pub(super) fn decide(&mut self) {
        let store = &mut self.replicas[0].store;
        let Some(Conflict { number, rows, .. }) = self.listed.pop() else {
            self.listed = store.conflicts().unwrap();
            return self.listed.retain(|conflict| conflict.reason == "changed");
        };
        if store.conflicts().unwrap().iter().all(|conflict| conflict.number != number) {
            return;
        }
        for ConflictRow { key, theirs, .. } in &rows[1..] {
            let shown = (synced(store).get(key) == theirs.as_ref()).then(|| store.get(key).unwrap());
            self.seen.insert(
                (rows[0].delta.unwrap(), key.clone()),
                shown.into_iter().chain([theirs.clone()]).collect(),
            );
        }
        store.transact(|transaction| transaction.resolve(number, Keep::Mine, &rows)).unwrap();
    }

    /// Forgets the settled writes, which release 0.3.0 does not record.
    pub(super) fn forget_history(&mut self, replica: usize) {
        let forget =
            "DELETE FROM history; UPDATE replica SET head = json_remove(head, '$.history_from', '$.resume')";
        self.replicas[replica].store.sqlite.execute_batch(forget).unwrap();
    }

    pub(super) fn copy_directory(&mut self) {
        self.replicas.push(self.copy(0));
        self.promised.push(self.promised[0]);
    }

    fn copy(&self, replica: usize) -> Session {
        let mut copy = Connection::open_in_memory().unwrap();
        Backup::new(&self.replicas[replica].store.sqlite, &mut copy).unwrap().step(-1).unwrap();
        session(copy)
    }

    pub(super) fn hello(&mut self, replica: usize) {
        let (mut version, known) = (self.table.draft(), self.position(replica).id);
        if known.is_some() && !Bug::ReplicaPicksId.is_seeded() {
            return;
        }
        let id = known.unwrap_or(Id(u128::from(version.ts).to_be_bytes()));
        version.receipts.entry(id).or_default();
        self.table.commit(version);
        if !Bug::WelcomeBeforeSafe.is_seeded() {
            self.table.replicate();
        }
        self.replicas[replica].store.adopt(id).unwrap();
    }

    /// Sends the outbox without its first writes. False if nothing is left.
    pub(super) fn push(&mut self, replica: usize, skipped: u64) -> bool {
        let Position { id: Some(id), settled, .. } = self.position(replica) else { return false };
        let push = self.replicas[replica].store.next_push(id, settled + skipped).unwrap();
        push.map(|(push, _)| self.pushes.push((id, Rebase::new(&push, 0).finish().unwrap()))).is_some()
    }

    /// False if there is no receipt.
    pub(super) fn read_receipt(&mut self, push: usize) -> bool {
        let (id, push) = self.pushes[push].clone();
        receipt_in(self.table.newest(), id).map(|receipt| self.working.push((id, push, receipt))).is_some()
    }

    /// Writes the batches of a push. A server that `dies` stops after its first write.
    pub(super) fn run_push(&mut self, job: usize, dies: bool) -> Checked {
        let (id, push, receipt) = self.working.swap_remove(job);
        let Some(mut pushing) = Pushing::begin(receipt, &push) else { return Ok(()) };
        while let Some(attempt) = pushing.attempt() {
            let mut version = self.table.draft();
            if receipt_in(&version, id) != Some(attempt.before) && !Bug::ReceiptUnconditional.is_seeded() {
                return Ok(());
            }
            if let Some(op) = self.apply(&mut version, &attempt.ops)? {
                assert!(pushing.refuse(Some(op), "changed", ""));
                continue;
            }
            if Bug::RefusalLeavesReceipt.is_seeded() && attempt.ops.is_empty() {
                self.settle_by_response(id, &attempt.after);
                return Ok(());
            }
            if !(dies && Bug::ReceiptApart.is_seeded()) {
                version.receipts.insert(id, attempt.after);
            }
            self.table.commit(version);
            pushing.commit();
            if dies {
                return Ok(());
            }
        }
        if Bug::SettleOnAck.is_seeded() {
            self.settle_by_response(id, &pushing.into_receipt());
        }
        Ok(())
    }

    /// Returns the first operation whose condition fails.
    fn apply(&mut self, version: &mut Version, ops: &[&Op]) -> Result<Option<usize>, &'static str> {
        let mut write = 0;
        for (at, op) in ops.iter().enumerate() {
            let old = version.rows.get(op.key()).cloned();
            match op {
                _ if !version.apply(op) => {
                    self.refused |= write;
                    return Ok(Some(at));
                }
                Op::Add { delta, .. } => write = delta.0,
                Op::Set { .. } | Op::Delete { .. } => require(
                    self.seen[&(write, op.key().to_vec())].contains(&old),
                    "a write replaced an unseen value",
                )?,
            }
        }
        Ok(None)
    }

    fn settle_by_response(&mut self, id: Id, receipt: &Receipt) {
        let position = self.position(0);
        if position.id == Some(id) && position.settled < receipt.number {
            self.replicas[0].store.transact(|transaction| transaction.take_receipt(Some(receipt))).unwrap();
        }
    }

    /// Sends the changes since the cursor, or a resync.
    pub(super) fn make_update(&mut self, replica: usize) {
        if self.position(replica).id.is_some() {
            let session = &mut self.replicas[replica];
            let messages = super::pull::update(&self.table, session);
            self.updates.push((session.origin.clone(), messages));
        }
    }

    /// Delivers an update to a replica that dies after `count` messages.
    pub(super) fn take_update(&mut self, replica: usize, update: usize, count: usize) {
        let ((origin, messages), position) = (self.updates[update].clone(), self.position(replica));
        let session = &mut self.replicas[replica];
        session.hello(None).unwrap();
        session.origin = origin;
        // The cursor may change behind the first message, so each one has to decide.
        for message in messages.iter().take(count) {
            assert!(!matches!(session.receive(Response::Update(message.clone())), Err(End::Failed(_))));
        }
        if Bug::Renumbered.is_seeded()
            && let Some(receipt) =
                messages[0].receipt.as_ref().filter(|receipt| receipt.number < position.settled)
            && session.take_report().unwrap().went_back
        {
            renumber(&mut session.store, position.settled - receipt.number);
        }
    }

    /// One round without faults.
    pub(super) fn sync(&mut self, replica: usize) -> Checked {
        self.hello(replica);
        if self.push(replica, 0) && self.read_receipt(self.pushes.len() - 1) {
            self.run_push(self.working.len() - 1, false)?;
        }
        self.table.replicate();
        self.make_update(replica);
        self.take_update(replica, self.updates.len() - 1, usize::MAX);
        self.check()
    }

    /// Without faults, every outbox must empty and every replica equal the table.
    pub(super) fn heal(&mut self) -> Checked {
        let replicas = 0..self.replicas.len();
        (0..5).flat_map(|_| replicas.clone()).try_for_each(|replica| self.sync(replica))?;
        let is_equal = |Session { store, .. }: &Session| {
            store.head().unwrap().status().pending == 0 && synced(store) == self.table.newest().rows
        };
        require(self.replicas.iter().all(is_equal), "a replica does not catch up")
    }

    pub(super) fn check(&mut self) -> Checked {
        let (effects, is_alone) = (count(self.table.newest().rows.get(COUNTER)), self.replicas.len() == 1);
        require(is_once(effects), "a write took effect twice")?;
        let safe = count(self.table.newest_safe().rows.get(COUNTER));
        for (Session { store, .. }, promised) in self.replicas.iter_mut().zip(&self.promised) {
            let (rows, ts) = (synced(store), store.head().unwrap().status().ts.unwrap_or(0));
            require(rows == self.table.history[ts as usize], "the rows are not those of one moment")?;
            let (shown, mut conflicts) = (count(store.get(COUNTER).unwrap().as_ref()), 0);
            require(is_once(shown), "a replica shows a write twice")?;
            for conflict in store.conflicts().unwrap() {
                let digit = conflict.rows.iter().find_map(|row| row.delta).unwrap_or(0);
                conflicts |= digit;
                if conflict.reason != "changed" {
                    require(
                        self.went_back || self.lost_receipts || !is_alone,
                        "an outcome is unknown without cause",
                    )?;
                } else {
                    require(self.went_back || effects & digit == 0, "a refused write took effect")?;
                }
            }
            self.may_miss_loss |= self.table.is_snapshot && self.lost_receipts;
            if is_alone && !self.may_miss_loss {
                require(
                    promised & !(shown | conflicts | self.refused) == 0,
                    "a replica has lost its user's work",
                )?;
            }
            let owed = if self.went_back { 0 } else { promised & !conflicts };
            require(owed & !shown == 0, "a replica does not show its own write")?;
            let pending = shown - count(rows.get(COUNTER));
            require(owed & !(safe | pending) == 0, "a write is neither safe, pending nor a conflict")?;
        }
        Ok(())
    }
}

pub(super) fn session(sqlite: Connection) -> Session {
    Session::new(Store::initialize(sqlite, &super::settings("")).unwrap())
}

pub(super) fn synced(store: &Store) -> Rows {
    let mut statement = store.sqlite.prepare_cached("SELECT key, value FROM synced").unwrap();
    statement.query_map([], |row| row.try_into()).unwrap().map(Result::unwrap).collect()
}

fn receipt_in(version: &Version, id: Id) -> Option<Receipt> {
    version.receipts.get(&id).cloned().or(Bug::MissingReceiptIsZero.is_seeded().then(Receipt::default))
}

fn renumber(store: &mut Store, less: u64) {
    let renumbered = store.transact(|transaction| {
        transaction.head.position.settled -= less;
        transaction.head.position.last -= less;
        Ok(transaction.sqlite.execute("UPDATE outbox SET number = number - ?", [less])?)
    });
    renumbered.unwrap();
}

fn count(counter: Option<&Value>) -> i64 {
    counter.and_then(Value::as_counter).unwrap_or(0)
}

fn is_once(digits: i64) -> bool {
    digits & !0x1111_1111_1111_1111 == 0
}

pub(super) fn require(holds: bool, broken: &'static str) -> Checked {
    if holds { Ok(()) } else { Err(broken) }
}
