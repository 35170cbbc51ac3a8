//! The way of a call of edits: check it, find its tablet, and then read or queue it.

use super::dialects::{dialect_of, stopped};
use super::limits::CALL_EDITS_MAX;
use super::messages::room_of;
use super::queue::{Call, Class, Queue, Ran, Wait};
use super::reclaim::check_full;
use super::stored::{TabletRows, scope};
use super::{task, usage};
use crate::request::read::{At, Files, ReadSpec, Stamped, from_file};
use crate::request::{Node, check_level, check_no_mirror, stopping, wrong_shape};
use crate::storage::store::Unread;
use crate::storage::store::scan::Order;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::edit::{self, Answers, Demand, Permits, RowEdit, Rows, Scope, Stop};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::AckLevel;
use ebla_kernel::range::KeyRange;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::pipe_answer::Answer;
use ebla_proto::v1::{EditRequest, EditResponse, EditResult};
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A call that its caller may make, at a tablet that this server leads.
pub struct CheckedEdits {
    table: Arc<TableInfo>,
    tablet: Arc<TabletHandle>,
    key: Bytes,
    edits: SmallVec<Box<dyn RowEdit>, 1>,
    bytes: usize,
    access: Access,
    /// None for that of the table.
    level: Option<AckLevel>,
    timeout_ms: u64,
    /// The id of its token, or 0.
    caller: u64,
}

/// What a call does with rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Writes,
    ReadsNewest,
    ReadsAt(At),
}

/// An edit that could not be decoded. It fails in its turn, and the others of its call run.
struct Malformed {
    key: Bytes,
    stop: Stop,
}

impl RowEdit for Malformed {
    fn key(&self) -> &Bytes {
        &self.key
    }

    fn is_read(&self) -> bool {
        true
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        Vec::new()
    }

    fn run(&self, _: &mut Rows<'_>) -> Result<Bytes, Stop> {
        Err(self.stop.clone())
    }
}

impl CheckedEdits {
    /// Decodes the edits, checks their rights, and finds their tablet. The fast path in `get.rs` makes the same checks.
    ///
    /// # Errors
    /// As the API says of `EditRequest`; no edit has run.
    pub fn new(node: &Node, caller: &Caller, request: EditRequest) -> Result<Self, ApiError> {
        let EditRequest { table: name, dialect, key, edits, reads_only, snapshot, at_ts, timeout_ms, ack } =
            request;
        if node.stopping.load(Ordering::Relaxed) {
            return Err(stopping());
        }
        let count = u32::try_from(edits.len()).ok().filter(|_| (1..=CALL_EDITS_MAX).contains(&edits.len()));
        let count =
            count.ok_or_else(|| bad_request(format!("a call has 1 to {CALL_EDITS_MAX} edits: split it")))?;
        // A pipeline takes what is left of the quota. If it waited for more, single calls would starve it.
        let is_paced =
            caller.has_rate_limit() && node.table(&name).is_ok_and(|table| table.definitions.is_hashed());
        let mut count = caller.count_burst(if is_paced { 1 } else { count })?;
        caller.check_reaches(&name, || node.routes.look().is_hashed(&name))?;
        let table = node.table(&name)?;
        if table.definitions.dialect() != Some(&dialect) {
            return Err(wrong_shape(&table));
        }
        let (dialect, bytes) = (dialect_of(node, &table)?, edits.iter().map(Bytes::len).sum());
        let permits = std::cell::LazyCell::new(|| permits(caller.clone(), name.clone()));
        let decode = |edit| {
            let dialect = Arc::clone(dialect);
            let decoded = if caller.is_free() {
                dialect.decode(edit)
            } else {
                dialect.decode_for(edit, &|| Arc::clone(&permits))
            };
            decoded.unwrap_or_else(|stop| Box::new(Malformed { key: key.clone(), stop }))
        };
        let mut edits: SmallVec<_, 1> = edits.iter().map(decode).collect();
        if !caller.is_free() {
            for (action, keys) in edits.iter().flat_map(|edit| edit.needs()) {
                caller.check(action, Object::Table(&name, keys))?;
            }
        }
        let are_reads = edits.iter().all(|edit| edit.is_read());
        if (reads_only || snapshot) && !are_reads || *edits[0].key() != key {
            return Err(bad_request(
                "the key or the flags of the call do not fit its edits: correct the client",
            ));
        }
        let tablet = match at_ts {
            1.. if snapshot => node.locate_at(&table, &KeyRange::only(&key), Order::Forward, Hlc(at_ts)),
            _ => node.locate(&table, &key),
        }?;
        node.keys.check(&table)?;
        if is_paced {
            let here = edits[1..].iter().take_while(|edit| tablet.range.contains(edit.key()));
            count += here.take_while(|_| caller.count_part()).count() as u32;
        }
        edits.truncate(count as usize);
        let access = match (are_reads, snapshot) {
            (false, _) => check_no_mirror(&table).map(|()| Access::Writes)?,
            (true, true) => Access::ReadsAt(At::from_wire(at_ts)),
            // The newest rows of a standby may not be published yet.
            (true, false) if table.is_replayed() => Access::ReadsAt(At::Present),
            (true, false) => Access::ReadsNewest,
        };
        match (are_reads, snapshot) {
            (true, true) => node.meters.scan(),
            (true, false) => node.meters.get(),
            (false, _) => node.meters.write(count),
        }
        let level = match ebla_proto::convert::ack(ack.as_ref())?.unwrap_or(table.ack) {
            AckLevel::Leader if dialect.needs_copies() => AckLevel::Copies(table.min_in_sync as u8),
            level => level,
        };
        let level = (level != table.ack).then(|| check_level(level, &table)).transpose()?;
        let caller = caller.token_id().map_or(0, |id| id.0);
        Ok(Self { table, tablet, key, edits, bytes, access, level, timeout_ms, caller })
    }

    /// The length of its edits on the wire.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the call changes nothing, so that it may run twice.
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.access != Access::Writes
    }

    /// Answers reads of the newest rows without waiting for anything. `now_ms` gives the time of the server.
    ///
    /// # Errors
    /// `InFile` if the call has to wait: [`Self::run`] follows.
    pub fn at_once(&self, node: &Node, now_ms: impl FnOnce() -> u64) -> Result<Answer, Unread<ApiError>> {
        if self.access != Access::ReadsNewest {
            return Err(Unread::InFile);
        }
        let read = self.read_newest(node, now_ms(), Files::NotRead).map_err(Unread::Failed)?;
        let mut answers = read.ok_or(Unread::InFile)?;
        Ok(match &mut answers[..] {
            [Ok(answer)] => Answer::Read(std::mem::take(answer)),
            _ => Answer::Edit(response(answers, Hlc(0))),
        })
    }

    /// Runs the call to its end.
    ///
    /// # Errors
    /// As the API says of `EditRequest`; no edit has run.
    pub async fn run(self, node: &Arc<Node>) -> Result<EditResponse, ApiError> {
        if self.is_read() { Arc::new(self).read(node).await } else { self.write(node).await }
    }

    /// The same for a read, which may be repeated.
    pub async fn read(self: &Arc<Self>, node: &Arc<Node>) -> Result<EditResponse, ApiError> {
        let (call, server) = (Arc::clone(self), Arc::clone(node));
        let changed = || ApiError::new(Reason::Overloaded, "the row changed during the read: try again");
        let Access::ReadsAt(at) = self.access else {
            let read = from_file(move || call.read_newest(&server, server.clock.now_ms(), Files::Read));
            return Ok(response(read.await??.ok_or_else(changed)?, Hlc(0)));
        };
        let read = node.begin_read(Arc::clone(&self.table), ReadSpec::new(&KeyRange::only(&self.key), at))?;
        // An edit may read any row of its tablet.
        let all = read.tablet().range.clone();
        let read = read.with_range(all).reach().await?.run_on_thread(move |rows| {
            let scope = scope(&call.table, rows.tablet, rows.at.ms());
            call.read_from(scope, &mut TabletRows::of(&server, rows)).ok_or_else(changed)
        });
        let Stamped { value: answers, stamp } = read.await?;
        // It always names its position, because only its dialect knows whether more of the tablet follows.
        Ok(EditResponse { position: stamp.position, ..response(answers, stamp.at) })
    }

    /// The same for a call that is no read, with a smaller future.
    pub fn write(self, node: &Arc<Node>) -> impl Future<Output = Result<EditResponse, ApiError>> {
        self.write_or_wait(node, None)
    }

    pub(super) fn queue(&self) -> Arc<Queue> {
        self.tablet.extensions.get()
    }

    pub(super) async fn write_or_wait(
        self,
        node: &Arc<Node>,
        wait: Option<Arc<Wait>>,
    ) -> Result<EditResponse, ApiError> {
        let deadline = node.deadline(self.timeout_ms);
        if let Some(turn) = node.disk.backpressure.bulk.turn((self.bytes / self.edits.len()) as u64) {
            Box::pin(tokio::time::sleep_until(turn)).await;
        }
        let (count, class) = (self.edits.len(), Class { level: self.level, frees_space: false });
        let edits = self.edits.into_iter().collect();
        let call = Call { edits, count, bytes: self.bytes, class, deadline, caller: self.caller, wait };
        let Ran { answers, ts, deliveries, refused_bytes } =
            task::run(node, (&self.table, &self.tablet), call).await?;
        // A failed edit has changed nothing, so its client may repeat it.
        if let Some(bytes) = refused_bytes
            && matches!(answers[..], [Err(_)])
        {
            check_full(node, &self.table, bytes, deadline).await?;
        }
        Ok(match ts {
            Some(ts) => EditResponse { delivered: deliveries.counts().await, ..response(answers, ts) },
            None => {
                let results = vec![EditResult::default(); answers.len()];
                EditResponse { results, unknown: true, ..EditResponse::default() }
            }
        })
    }

    /// Reads at the tablet's applied timestamp, without a pin. None if the read has to be repeated.
    fn read_newest(&self, node: &Node, now_ms: u64, files: Files) -> Result<Option<Answers>, ApiError> {
        let mut rows = TabletRows::new(node, &self.tablet, self.tablet.applied_ts(), files);
        let Some(answers) = self.read_from(scope(&self.table, &self.tablet, now_ms), &mut rows) else {
            return Ok(None);
        };
        node.check_serving(&self.table, &self.tablet, &self.key)?;
        Ok(rows.was_whole().then_some(answers).inspect(|_| usage::record(&self.table, rows.tally)))
    }

    /// None if the reads have to wait.
    fn read_from(&self, scope: Scope<'_>, rows: &mut TabletRows<'_>) -> Option<Answers> {
        edit::read(&self.edits, scope, rows).ok().inspect(|_| rows.note_read(&self.key))
    }
}

fn permits(caller: Caller, table: String) -> Permits {
    Arc::new(move |action, keys, demand| {
        let room = if let (Action::Subscribe | Action::Publish, Keys::One(name)) = (action, keys) {
            Some(room_of(&table, name))
        } else {
            None
        };
        let object = room.as_deref().map_or(Object::Table(&table, keys), Object::Room);
        match demand {
            Demand::Required => caller.check(action, object).is_ok(),
            Demand::Optional => caller.may(action, object),
        }
    })
}

fn response(answers: Answers, ts: Hlc) -> EditResponse {
    let results = answers.into_iter().map(|answer| match answer {
        Ok(answer) => EditResult { answer, error: None },
        Err((fault, text)) => {
            EditResult { answer: Bytes::new(), error: Some(stopped(Stop::Failed(fault, text)).into()) }
        }
    });
    EditResponse { results: results.collect(), ts: ts.0, ..EditResponse::default() }
}

fn bad_request(hint: impl Into<String>) -> ApiError {
    ApiError::new(Reason::BadRequest, hint.into())
}
