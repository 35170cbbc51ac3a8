//! One tablet and its editor. Every call commits at once.

use crate::protocol::{Parser, Refusal, Reply};
use crate::{Call, Outcome, Pipeline, Request, Settings};
use bytes::Bytes;
use ebla_kernel::edit::{
    Answers, Chunk, Editor, Message, Order, Permits, RowEdit, Rows, Scope, Stop, Stored, TableDialect as _,
    Tidied, Usage,
};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Action;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::row_groups::RowGroups;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// Pages of four elements.
pub const TINY_PAGES: usize = 64;

#[derive(Default)]
pub struct Store {
    pub rows: BTreeMap<Bytes, Bytes>,
    changed: BTreeMap<Bytes, Hlc>,
    commits: u64,
    floor: Hlc,
    pub caller: u64,
    /// Set if the table is full.
    pub fill_percent: Option<u64>,
    pub memory_limit_bytes: Option<u64>,
}

impl Stored for Store {
    fn caller(&self) -> u64 {
        self.caller
    }

    fn usage(&self) -> Usage {
        Usage { memory_limit_bytes: self.memory_limit_bytes, ..Usage::default() }
    }

    fn is_full(&self) -> bool {
        self.fill_percent.is_some()
    }

    fn fill_percent(&self, _: u64) -> Option<u64> {
        self.fill_percent
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Stop> {
        Ok(self.rows.get(key).cloned())
    }

    fn changed_at(&mut self, key: &[u8]) -> Result<Hlc, Stop> {
        Ok(self.changed.get(key).copied().unwrap_or(Hlc::MIN))
    }

    fn garbage_floor(&self) -> Hlc {
        self.floor
    }

    fn scan(&mut self, range: &KeyRange, _: Order, rows_max: usize) -> Result<Chunk, Stop> {
        let mut found = self.rows.range(range.start().clone()..).take_while(|(key, _)| range.contains(key));
        let rows = found.by_ref().take(rows_max).map(|(key, value)| (key.clone(), value.clone())).collect();
        let rest = found.next().map(|(next, _)| KeyRange::new(next.clone(), range.end().cloned()).unwrap());
        Ok(Chunk { rows, rest, ..Chunk::default() })
    }
}

pub struct World {
    pub table: Settings,
    pub store: Store,
    pub pipeline: Pipeline,
    pub permits: Permits,
    pub messages: Vec<Message>,
    pub now_ms: u64,
}

/// An inline command.
pub fn request(line: &str) -> Request {
    Request::new(Parser::default().next(&mut format!("{line}\n").as_bytes(), false).unwrap().unwrap())
        .unwrap()
}

impl World {
    pub fn new(page_bytes: usize) -> Self {
        let (table, (store, pipeline, messages)) =
            (Settings { has_slots: false, events: Default::default(), page_bytes }, Default::default());
        Self {
            table,
            store,
            pipeline,
            permits: Arc::new(|_, _, _| true),
            messages,
            now_ms: 1_800_000_000_000,
        }
    }

    fn scope(&self) -> Scope<'static> {
        static ALL: LazyLock<KeyRange> = LazyLock::new(KeyRange::all);
        Scope {
            tablet: &ALL,
            tablet_bytes: 0,
            range_tombstone_bytes: 0,
            groups: RowGroups::by_slashes(0),
            now_ms: self.now_ms,
            is_outdated: false,
        }
    }

    pub fn commit(&mut self, edits: &[Box<dyn RowEdit>]) -> Answers {
        let (mut editor, scope, store) = (Editor::new(Default::default()), self.scope(), &mut self.store);
        let step = editor.run_or_wait(edits, None, scope, store).unwrap();
        if step.changed > 0 {
            let (answers, messages) = (&step.answers[..step.changed], &step.messages[..]);
            editor.add_receipt(
                &*edits[0],
                ebla_kernel::edit::CallEffects { answers, messages, is_full: false },
            );
        }
        editor.hold((), Vec::new());
        store.commits += 1;
        for op in editor.submit().unwrap().ops {
            store.changed.insert(op.action.route_key().clone(), Hlc(store.commits));
            match op.action {
                Action::Set { key, value, .. } => drop(store.rows.insert(key, value)),
                Action::DeleteRange { from, to } => {
                    store.rows.retain(|key, _| *key < from || to.as_ref().is_some_and(|to| key >= to))
                }
                delete => drop(store.rows.remove(delete.route_key())),
            }
        }
        self.messages.extend(step.messages.into_iter().map(|(_, message)| message));
        step.answers
    }

    pub fn serve(&mut self, call: &Call) -> Outcome {
        let decode = |edit| Arc::new(self.table).decode_for(edit, &|| Arc::clone(&self.permits)).unwrap();
        let answers = self.commit(&call.edits.iter().map(decode).collect::<Vec<_>>());
        Outcome::Ran(
            answers.into_iter().map(|answer| answer.map_err(|(_, text)| Refusal(text.into()))).collect(),
            Vec::new(),
        )
    }

    pub fn send(&mut self, request: Request) -> Vec<u8> {
        let mut out = Vec::new();
        self.pipeline.push(request, false);
        while let Some(call) = self.pipeline.next_call() {
            let outcome = self.serve(&call);
            self.pipeline.take(outcome, &mut out).unwrap();
        }
        out
    }

    pub fn call(&mut self, line: &str) -> Reply {
        Reply::read(&mut &self.send(request(line))[..]).unwrap()
    }

    /// Lets time pass, and removes all tombstones.
    pub fn collect_garbage(&mut self) {
        let store = &mut self.store;
        store.changed.retain(|key, _| store.rows.contains_key(key));
        store.floor = Hlc::new(self.now_ms, u16::MAX);
        self.now_ms += 1;
    }

    /// One whole walk.
    pub fn tidy(&mut self) {
        let mut place = Some(Bytes::new());
        while let Some(from) = place {
            let tidied =
                Arc::new(self.table).tidy(&mut Rows::reading(self.scope(), &mut self.store), &from).unwrap();
            for edit in tidied.edits.chunks(1) {
                while self.commit(edit)[0].as_ref().unwrap() == Tidied::UNFINISHED {}
            }
            place = tidied.next;
        }
    }
}
