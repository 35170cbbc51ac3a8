//! Tablets on one map. Edits run through the real editor, and scans through the real cursor.

use crate::cell::Row;
use crate::client::cursor::Cursor;
use crate::codec::encode;
use crate::key::{GROUPS, HeadKey};
use crate::leader::Table;
use crate::limits::Sizes;
use crate::page::{Page, ReadStats};
use crate::request::Request;
use crate::{Families, Piece, ReadRows};
use bytes::Bytes;
use ebla_kernel::edit::{Chunk, Editor, Fault, Order, RowEdit, Rows, Scope, Stop, Stored, TableDialect as _};
use ebla_kernel::ids::{Epoch, Pos, Seq};
use ebla_kernel::op::Action;
use ebla_kernel::range::KeyRange;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

pub struct Store {
    pub rows: BTreeMap<Bytes, Bytes>,
    /// Rows that scans have given.
    pub scanned: usize,
    random: StdRng,
}

impl Stored for Store {
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Stop> {
        Ok(self.rows.get(key).cloned())
    }

    fn scan(&mut self, range: &KeyRange, order: Order, rows_max: usize) -> Result<Chunk, Stop> {
        let from = self.rows.range(range.start().clone()..).take_while(|(key, _)| range.contains(key));
        let mut rows: Vec<_> = from.map(|(key, value)| (key.clone(), value.clone())).collect();
        if order == Order::Reverse {
            rows.reverse();
        }
        // A chunk may end early, even before its first row.
        let count = if self.random.random_ratio(1, 4) {
            self.random.random_range(0..=rows_max.min(3))
        } else {
            rows_max
        };
        let rest = rows.get(count).map(|(next, _)| match order {
            Order::Forward => KeyRange::new(next.clone(), range.end().cloned()).unwrap(),
            Order::Reverse => {
                KeyRange::new(range.start().clone(), Some(crate::key::successor(next))).unwrap()
            }
        });
        rows.truncate(count);
        self.scanned += rows.len();
        Ok(Chunk { rows, rest })
    }
}

pub struct World {
    pub store: Store,
    pub families: Families,
    pub sizes: Sizes,
    pub now_ms: u64,
    tablets: Vec<KeyRange>,
}

pub type Answer = Result<Bytes, (Fault, String)>;

impl World {
    pub fn new(families: Families, sizes: Sizes, seed: u64) -> Self {
        let store = Store { rows: BTreeMap::new(), scanned: 0, random: StdRng::seed_from_u64(seed) };
        Self { store, families, sizes, now_ms: 10, tablets: vec![KeyRange::all()] }
    }

    pub fn cut_at(&mut self, mut rows: Vec<Bytes>) {
        rows.sort();
        rows.dedup();
        self.tablets =
            KeyRange::cut_at(&rows.iter().map(|row| HeadKey::of(row).0).collect::<Vec<_>>()).unwrap();
    }

    fn table(&self) -> Arc<Table> {
        Arc::new(Table { families: self.families.clone(), sizes: self.sizes })
    }

    pub fn send(&mut self, request: &Request) -> Answer {
        self.send_bytes(&encode(request))
    }

    pub fn send_bytes(&mut self, edit: &Bytes) -> Answer {
        match self.table().decode(edit) {
            Ok(edit) => self.run(edit),
            Err(Stop::Failed(fault, text)) => Err((fault, text)),
            Err(Stop::WouldWait) => unreachable!("decoding reads nothing"),
        }
    }

    fn run(&mut self, edit: Box<dyn RowEdit>) -> Answer {
        edit.needs();
        let tablet = self.tablets.iter().find(|tablet| tablet.contains(edit.key())).unwrap();
        let mut editor = Editor::new(Pos::new(Epoch(1), Seq(1)));
        let answer = editor.run(&[edit], scope(tablet, self.now_ms), &mut self.store).unwrap().remove(0);
        editor.hold((), Vec::new());
        for op in editor.submit().unwrap().ops {
            match op.action {
                Action::Set { key, value, .. } => drop(self.store.rows.insert(key, value)),
                Action::Delete { key, .. } => drop(self.store.rows.remove(&key)),
                Action::DeleteRange { from, to } => {
                    let range = KeyRange::new(from, to).unwrap();
                    self.store.rows.retain(|key, _| !range.contains(key));
                }
                other => unreachable!("{other:?}"),
            }
        }
        answer
    }

    pub fn scan(&mut self, read: ReadRows) -> Result<(Vec<Row>, ReadStats), (Fault, String)> {
        let (mut cursor, mut pieces) = (Cursor::new(read, 1), VecDeque::new());
        while let Some(span) = cursor.span() {
            // A reverse scan finds its tablet only by the hints of leaders.
            let key =
                cursor.elsewhere.clone().filter(|_| cursor.begins_at_end()).unwrap_or(span.start().clone());
            let page = self.send(&Request::Read(cursor.read(key)))?;
            cursor.take(Page::decode(page).unwrap(), &mut pieces);
        }
        let (mut rows, mut is_open) = (Vec::<Row>::new(), false);
        for piece in pieces {
            let Piece::Cells(row, is_last) = piece else { continue };
            match rows.last_mut().filter(|_| is_open) {
                Some(open) => {
                    assert_eq!(open.key, row.key);
                    open.cells.extend(row.cells);
                }
                None => rows.push(row),
            }
            is_open = !is_last;
        }
        assert!(!is_open, "the last row is unfinished");
        Ok((rows, cursor.stats))
    }

    /// Walks all tablets once. Gives the time at which the next cell becomes garbage.
    pub fn tidy(&mut self) -> Option<u64> {
        let mut due_ms = Vec::new();
        for tablet in self.tablets.clone() {
            let mut place = Some(Bytes::new());
            while let Some(from) = place {
                let table = self.table();
                let tidied = table
                    .tidy(&mut Rows::reading(scope(&tablet, self.now_ms), &mut self.store), &from)
                    .unwrap();
                for edit in tidied.edits {
                    self.run(edit).unwrap();
                }
                due_ms.extend(tidied.due_ms);
                place = tidied.next;
            }
        }
        due_ms.into_iter().min()
    }
}

fn scope(tablet: &KeyRange, now_ms: u64) -> Scope<'_> {
    Scope { tablet, tablet_bytes: 0, range_tombstones: 0, groups: GROUPS, now_ms }
}
