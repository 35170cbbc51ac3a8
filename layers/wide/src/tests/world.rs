//! Tablets on one map. Edits run through the real editor, and scans through the real cursor.

use crate::bug::{Bug, is_seeded};
use crate::cell::Row;
use crate::client::cursor::Cursor;
use crate::key::{GROUPS, HeadKey, row_from, rows_in};
use crate::leader::Table;
use crate::limits::Sizes;
use crate::page::{Page, ReadStats};
use crate::request::Request;
use crate::{Families, Mutation, Piece, ReadRows};
use bytes::Bytes;
use ebla_kernel::edit::{
    Chunk, Context, Editor, Fault, Order, Part, RowEdit, Rows, Scope, Stop, Stored, TableDialect as _, parts,
};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Pos, Seq};
use ebla_kernel::op::{Action, Body, Cause};
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::Event;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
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
                KeyRange::new(range.start().clone(), Some(ebla_kernel::key::successor(next))).unwrap()
            }
        });
        rows.truncate(count);
        self.scanned += rows.len();
        Ok(Chunk { rows, rest, ..Chunk::default() })
    }
}

pub struct World {
    pub store: Store,
    pub families: Families,
    /// The current families, while the server lacks one. A watch fails and retries until it knows them.
    pub awaited: Option<Families>,
    pub sizes: Sizes,
    pub now_ms: u64,
    pub grace_until_ms: u64,
    tablets: Vec<KeyRange>,
    /// What a watch has shown and nobody has taken.
    pub events: Vec<Shown>,
}

pub enum Shown {
    Rows(KeyRange),
    Row(Bytes, Vec<Mutation>),
}

pub type Answer = Result<Bytes, (Fault, String)>;

impl World {
    pub fn new(families: Families, sizes: Sizes, seed: u64) -> Self {
        let store = Store { rows: BTreeMap::new(), scanned: 0, random: StdRng::seed_from_u64(seed) };
        Self {
            store,
            families,
            awaited: None,
            sizes,
            now_ms: 10,
            grace_until_ms: 0,
            tablets: vec![KeyRange::all()],
            events: Vec::new(),
        }
    }

    pub fn cut_at(&mut self, mut rows: Vec<Bytes>) {
        rows.sort();
        rows.dedup();
        self.tablets =
            KeyRange::cut_at(&rows.iter().map(|row| HeadKey::of(row).0).collect::<Vec<_>>()).unwrap();
    }

    pub fn table(&self) -> Arc<Table> {
        Arc::new(Table {
            families: self.families.clone(),
            sizes: self.sizes,
            grace_until_ms: self.grace_until_ms,
        })
    }

    pub fn send(&mut self, request: &Request) -> Answer {
        self.send_bytes(&request.encode())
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
        let event = |action| match action {
            Action::Set { key, value, .. } => Event::Set { key, body: Body::Value(value), expires_ms: None },
            Action::Delete { key, .. } => Event::Gone { key, cause: Cause::Deleted },
            Action::DeleteRange { from, to } => Event::RangeGone { range: KeyRange::new(from, to).unwrap() },
            other => unreachable!("{other:?}"),
        };
        let events: Vec<_> =
            editor.submit().unwrap().ops.into_iter().map(|op| (Hlc(1), event(op.action))).collect();
        self.show(&events, false);
        for (_, event) in events {
            match event {
                Event::Set { key, body: Body::Value(value), .. } => drop(self.store.rows.insert(key, value)),
                Event::Set { key, .. } | Event::Gone { key, .. } => drop(self.store.rows.remove(&key)),
                Event::RangeGone { range } => self.store.rows.retain(|key, _| !range.contains(key)),
            }
        }
        answer
    }

    /// Shows a commit that is not in the store yet, or rows of the store.
    pub fn show(&mut self, events: &[(Hlc, Event)], is_snapshot: bool) {
        let families = self.awaited.as_ref().unwrap_or(&self.families).clone();
        let (table, all) = (Table { families, sizes: self.sizes, grace_until_ms: 0 }, KeyRange::all());
        for part in parts(GROUPS, events) {
            let is_past_gone = self.store.random.random_ratio(1, 8);
            let mut rows = Rows::reading(scope(&all, self.now_ms), &mut self.store);
            let (change, context) = match part {
                Part::Groups(range) => {
                    self.events.extend(rows_in(&range).map(Shown::Rows));
                    continue;
                }
                Part::Group(_, change, _) if is_snapshot => (change, Context::Snapshot(&mut rows)),
                Part::Group(_, change, was_deleted) if was_deleted || is_past_gone => {
                    (change, Context::Unknown)
                }
                Part::Group(_, change, _) => (change, Context::Before(&mut rows)),
            };
            // The fuzzer damages rows.
            let list = table.event(&change, context).ok().flatten();
            self.events.extend(
                list.map(|list| Shown::Row(row_from(&change.group), crate::mutations::owned(&list).unwrap())),
            );
        }
    }

    pub fn scan(&mut self, read: ReadRows) -> Result<(Vec<Row>, ReadStats), (Fault, String)> {
        self.finish_scan(Cursor::new(read, 1), VecDeque::new())
    }

    /// Reads the next page. Tells whether there was one.
    pub fn read_page(
        &mut self,
        cursor: &mut Cursor,
        pieces: &mut VecDeque<Piece>,
    ) -> Result<bool, (Fault, String)> {
        let Some(span) = cursor.span() else { return Ok(false) };
        // A reverse scan finds its tablet only by the hints of leaders.
        let key = cursor.elsewhere.clone().filter(|_| cursor.begins_at_end()).unwrap_or(span.start().clone());
        let page = self.send(&Request::Read(Box::new(cursor.read(key))))?;
        cursor.take(Page::decode(&page).unwrap(), pieces);
        Ok(true)
    }

    pub fn finish_scan(
        &mut self,
        mut cursor: Cursor,
        mut pieces: VecDeque<Piece>,
    ) -> Result<(Vec<Row>, ReadStats), (Fault, String)> {
        while self.read_page(&mut cursor, &mut pieces)? {}
        let (mut rows, mut is_open) = (Vec::<Row>::new(), false);
        for piece in pieces {
            if piece == Piece::Reset {
                (_, is_open) = (rows.pop(), false);
            }
            let Piece::Cells(row, is_last) = piece else { continue };
            match rows.last_mut().filter(|_| is_open) {
                Some(open) => {
                    assert_eq!(open.key, row.key);
                    open.cells.append(&row.cells);
                }
                None => rows.push(row),
            }
            is_open = !is_last;
        }
        assert!(!is_open || is_seeded(Bug::HeadReadEarlier), "the last row is unfinished");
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
    Scope { tablet, tablet_bytes: 0, range_tombstone_bytes: 0, groups: GROUPS, now_ms, is_outdated: false }
}
