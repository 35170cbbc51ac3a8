//! Gets. [`Get::new`] tells their kinds apart. [`Node::try_get`] answers from memory or says what it must wait for, and
//! [`Node::resume_get`] waits.

use super::file_reads::{from_file, or_from_file};
use super::replica_get::ReplicaGet;
use super::rows::ReadResult;
use super::rows::Rows;
use super::tablet_read::{At, ReadSpec, Stamped};
use super::wire::{found_to_wire, shown};
use super::{crdt_get, part_get};
use crate::request::{Node, not_merged};
use crate::storage::store::Unread;
use crate::storage::store::short_scan::Files;
use crate::tablet::heat::Counts;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{self, Version};
use ebla_kernel::range::KeyRange;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::ReaderLimit;
use ebla_proto::v1::{Consistency, GetRequest, GetResponse};
use std::sync::Arc;
use std::time::Instant;

/// Why [`Node::try_get`] has no row.
#[derive(Debug)]
pub enum Unanswered {
    Waits(Wait),
    Failed(ApiError),
}

/// What a get must wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// A file of the store.
    File,
    /// The outcome of a transaction that is writing the row.
    Prepare,
    /// The tablet that is about to take the place of a split or merged one.
    Successor,
    /// The writes before its timestamp.
    EarlierWrites,
    /// Writes that only other copies have.
    OtherCopies,
}

impl From<ApiError> for Unanswered {
    fn from(error: ApiError) -> Self {
        Self::Failed(error)
    }
}

impl From<Unread<ApiError>> for Unanswered {
    fn from(unread: Unread<ApiError>) -> Self {
        match unread {
            Unread::InFile => Self::Waits(Wait::File),
            Unread::Failed(error) => Self::Failed(error),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The newest row, at the leader.
    Newest,
    /// The row at a timestamp, at the leader.
    At(At),
    /// The same at the present, or at `at_ts` if that is later.
    Snapshot,
    /// A row that is at most `staleness_ms` old, at any copy.
    Bounded,
    /// A row that is at least as new as a session, at any copy.
    Session,
    /// The row as the copy here shows it, in a table whose every copy takes writes.
    Crdt,
    /// A further part of a long value.
    Part,
}

/// A get that is within the limits.
struct Get<'a> {
    request: &'a GetRequest,
    table: Arc<TableInfo>,
    kind: Kind,
    message_limit: ReaderLimit,
}

impl Node {
    /// Reads a row, or as much of it as its client takes.
    ///
    /// # Errors
    /// As the API says of `Get`.
    pub async fn get(self: &Arc<Self>, request: &GetRequest) -> Result<GetResponse, ApiError> {
        match self.try_get(request, Files::NotRead) {
            Ok(row) => Ok(row),
            Err(Unanswered::Waits(wait)) => self.resume_get(request, wait).await,
            Err(Unanswered::Failed(error)) => Err(error),
        }
    }

    /// The same without a wait for anything, or for anything but a file.
    pub fn try_get(&self, request: &GetRequest, files: Files) -> Result<GetResponse, Unanswered> {
        self.meters.get();
        Get::new(self, request)?.try_now(self, files)
    }

    /// Continues a get after [`Self::try_get`]. It looks its table up again, which may have changed since.
    pub async fn resume_get(
        self: &Arc<Self>,
        request: &GetRequest,
        wait: Wait,
    ) -> Result<GetResponse, ApiError> {
        if wait == Wait::File {
            let (node, request) = (Arc::clone(self), request.clone());
            let read = from_file(move || {
                let began = Instant::now();
                let row = Get::new(&node, &request)?.try_now(&node, Files::Read);
                node.note_slow_get(&request, began.elapsed(), Files::Read);
                row
            });
            match read.await? {
                Ok(row) => return Ok(row),
                Err(Unanswered::Failed(error)) => return Err(error),
                Err(Unanswered::Waits(_)) => {}
            }
        }
        let began = Instant::now();
        let row = Box::pin(Get::new(self, request)?.wait(self)).await;
        self.note_slow_get(request, began.elapsed(), Files::NotRead);
        row
    }

    /// Reads the newest row of a table that the caller has looked up. It waits for the prepares that it meets, and
    /// ignores later ones. So a hot row cannot starve it.
    pub async fn get_newest(
        self: &Arc<Self>,
        table: Arc<TableInfo>,
        key: &Bytes,
    ) -> Result<GetResponse, ApiError> {
        self.await_successor(&table, key).await;
        if table.is_replayed() {
            return Box::pin(get_at(self, table, key, (At::Present, false))).await;
        }
        let tablet = self.locate(&table, key)?;
        if tablet.is_prepared(key) {
            self.reach(&tablet, &KeyRange::only(key), self.present()?).await?;
        }
        let in_memory = read_newest(self, &table, &tablet, key, Files::NotRead);
        let (node, key) = (Arc::clone(self), key.clone());
        or_from_file(in_memory, || move || read_newest(&node, &table, &tablet, &key, Files::Read)).await
    }

    /// Lets the processor fetch the cached rows of gets that are about to run.
    pub fn prefetch<'a>(&self, rows: impl Iterator<Item = (&'a str, &'a [u8])>) {
        let routes = self.routes.look();
        self.reader.cache.prefetch(rows.filter_map(|(table, key)| Some((routes.table(table)?.id, key))));
    }

    /// Counts a read of `version` for reports of busy tablets and keys.
    #[inline]
    pub(crate) fn note_read(&self, tablet: &TabletHandle, key: &[u8], version: Option<&Version>) {
        let bytes = key.len() + version.map_or(0, |version| version.body.bytes());
        self.heat.note(tablet, key, Counts::read(bytes));
    }
}

impl<'a> Get<'a> {
    // These functions are inlined, so that the answer is built once, in the place where the caller wants it.
    #[inline(always)]
    fn new(node: &Node, request: &'a GetRequest) -> Result<Self, ApiError> {
        let message_limit = ReaderLimit::new(request.message_bytes_max)?;
        let consistency = Consistency::try_from(request.consistency).map_err(|_| {
            let hint = format!("unknown consistency {}: leave it at 0 for linearizable", request.consistency);
            ApiError::new(Reason::BadRequest, hint)
        })?;
        op::check_key(&request.key)?;
        let table = node.table_of_row(&request.table, &request.key)?;
        let kind = match consistency {
            _ if request.part_ts != 0 || request.part_from != 0 => Kind::Part,
            Consistency::Snapshot => Kind::Snapshot,
            Consistency::Session if table.is_replayed() => {
                let hint = "a standby does not know the sessions of its source: read without the session, or at its timestamp";
                return Err(ApiError::new(Reason::Standby, hint));
            }
            // Only the leader of a standby knows that it has all published versions.
            _ if request.at_ts != 0 || table.is_replayed() => Kind::At(At::from_wire(request.at_ts)),
            Consistency::Bounded => Kind::Bounded,
            _ if table.shape.is_crdt() => Kind::Crdt,
            Consistency::Session => Kind::Session,
            Consistency::Unspecified | Consistency::Linearizable => Kind::Newest,
        };
        // No copy of a standby takes writes, so its leader has all that a merge would find.
        let merges =
            || matches!(kind, Kind::Crdt | Kind::Part) || table.shape.is_crdt() && table.is_replayed();
        if request.merged_copies > 1 && !merges() {
            return Err(not_merged());
        }
        Ok(Self { request, table, kind, message_limit })
    }

    #[inline(always)]
    fn try_now(&self, node: &Node, files: Files) -> Result<GetResponse, Unanswered> {
        let Self { request, table, .. } = self;
        let row = match self.kind {
            Kind::Newest => match try_newest(node, table, &request.key, files) {
                Err(Unanswered::Failed(_)) if node.awaits_successor(table, &request.key) => {
                    return Err(Unanswered::Waits(Wait::Successor));
                }
                whole if request.message_bytes_max == 0 => return whole,
                row => row?,
            },
            Kind::At(_) | Kind::Snapshot => return Err(Unanswered::Waits(Wait::EarlierWrites)),
            Kind::Bounded | Kind::Session => {
                self.of_replica(node)?.try_now(node, files)?.ok_or(Unanswered::Waits(Wait::OtherCopies))?
            }
            Kind::Crdt if request.consistency() == Consistency::Session || request.merged_copies > 1 => {
                return Err(Unanswered::Waits(Wait::OtherCopies));
            }
            Kind::Crdt => crdt_get::read(node, table, request, files)?,
            Kind::Part => return Ok(part_get::read(node, table, request, self.message_limit, files)?),
        };
        Ok(self.message_limit.first(row))
    }

    async fn wait(self, node: &Arc<Node>) -> Result<GetResponse, ApiError> {
        let (request, table, key) = (self.request, Arc::clone(&self.table), &self.request.key);
        let mut row = match self.kind {
            Kind::Newest => node.get_newest(table, key).await?,
            Kind::At(at) => get_at(node, table, key, (at, request.with_expired)).await?,
            Kind::Snapshot => {
                let at = node.present_of(&table)?.max(Hlc(request.at_ts));
                get_at(node, table, key, (At::Exactly(at), false)).await?
            }
            Kind::Bounded | Kind::Session => self.of_replica(node)?.wait(node).await?,
            Kind::Crdt => crdt_get::wait(node, table, request).await?,
            Kind::Part => {
                let (node, request, limit) = (Arc::clone(node), request.clone(), self.message_limit);
                return Ok(
                    from_file(move || part_get::read(&node, &table, &request, limit, Files::Read)).await??
                );
            }
        };
        // Only a client that has left the timestamp to the server is told it.
        if matches!(request.consistency(), Consistency::Unspecified | Consistency::Linearizable) {
            row.at_ts = 0;
        }
        Ok(self.message_limit.first(row))
    }

    fn of_replica(&self, node: &Node) -> Result<ReplicaGet, ApiError> {
        let (table, arrived) = (Arc::clone(&self.table), node.clock.now());
        match self.kind {
            Kind::Bounded => Ok(ReplicaGet::bounded(table, self.request, arrived)),
            _ => ReplicaGet::of_session(table, self.request, arrived),
        }
    }
}

/// The newest row takes neither a timestamp nor a pin, because garbage collection leaves it.
#[inline(always)]
fn try_newest(node: &Node, table: &TableInfo, key: &[u8], files: Files) -> Result<GetResponse, Unanswered> {
    let tablet = node.locate(table, key)?;
    // This comes before the read. Afterwards, a resolve may have both changed the row and removed its prepare.
    if tablet.is_prepared(key) {
        return Err(Unanswered::Waits(Wait::Prepare));
    }
    Ok(read_newest(node, table, &tablet, key, files)?)
}

#[inline(always)]
fn read_newest(
    node: &Node,
    table: &TableInfo,
    tablet: &TabletHandle,
    key: &[u8],
    files: Files,
) -> Result<GetResponse, Unread<ApiError>> {
    let rows = node.reader.newest(tablet, files);
    let version = rows.version(key)?;
    node.note_read(tablet, key, version.as_ref());
    // This follows the read, because a leader that pauses after an earlier check could return a stale row (m22).
    node.check_serving(table, tablet, key)?;
    // Requests and the sequencer share one clock, which has a lock. Only a row that can expire needs it.
    let can_expire = version.as_ref().is_some_and(|version| version.expires_ms.is_some());
    let row = rows.as_of(if can_expire { node.clock.now() } else { Hlc::MIN }).live(key, version)?;
    Ok(GetResponse { schema_version: table.schema_version, ..found_to_wire(row) })
}

async fn get_at(
    node: &Arc<Node>,
    table: Arc<TableInfo>,
    key: &Bytes,
    (at, with_expired): (At, bool),
) -> Result<GetResponse, ApiError> {
    let read = node.begin_read(Arc::clone(&table), ReadSpec::new(&KeyRange::only(key), at))?.reach().await?;
    let (tablet, wanted) = (Arc::clone(&read.tablet), key.clone());
    let get = move |rows: Rows<'_>| {
        let judged = if with_expired { rows.as_of(Hlc::MIN) } else { rows };
        ReadResult::Ok(judged.live(&wanted, rows.version(&wanted)?)?)
    };
    let Stamped { value, stamp } =
        or_from_file(read.run(Files::NotRead, &get), || move || read.run(Files::Read, get)).await?;
    node.note_read(&tablet, key, value.as_ref());
    Ok(GetResponse {
        at_ts: stamp.at.0,
        tablet_id: tablet.id.0,
        epoch: stamp.epoch.0,
        position: stamp.unreplicated_position().map(Box::new),
        // On a standby, this is how clients read the newest row.
        schema_version: if table.is_replayed() { table.schema_version } else { 0 },
        ..found_to_wire(shown(&table, value, stamp.at)?)
    })
}
