//! `FragmentService`: lends a scan to a function of a layer, and confirms definitions.

use super::limits::{
    FRAGMENT_BYTES, FRAGMENT_NICENESS, FRAGMENT_PAGE, FRAGMENT_PART_BYTES_MIN, FRAGMENT_TIME,
    FRAGMENTS_PER_CORE,
};
use super::pace::Pace;
use crate::copies::resume::map::outdate_stored;
use crate::features::edits::CheckedEdits;
use crate::features::series;
use crate::host::backlog::Backlog;
use crate::host::machine;
use crate::request::read::{Scan, Stamped, Stretch, TabletRead};
use crate::request::{Node, store_error};
use crate::storage::store::page_rows::LentRows;
use crate::storage::store::scan::Order;
use crate::storage::store::split_points::bisect;
use crate::tablet::hooks;
use crate::tablet::routes::TableInfo;
use bytes::Bytes;
use ebla_kernel::ids::TableId;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::hooks::{Identity, Input, ScanFunction};
use ebla_proto::v1::fragment_service_server::FragmentService;
use ebla_proto::v1::{
    ConfirmRequest, ConfirmResponse, EditRequest, QueryRequest, RunRequest, RunResponse, ScanRequest,
    SeriesRange, run_request,
};
use prost::Message as _;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Request, Response, Status};

/// The service.
pub struct Fragments {
    node: Arc<Node>,
    /// They bound the threads and the memory of fragments.
    turns: Arc<Semaphore>,
}

impl Fragments {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self { node, turns: Arc::new(Semaphore::new(FRAGMENTS_PER_CORE * machine::cores())) }
    }
}

/// A call, and its turn once it has one.
struct Call {
    node: Arc<Node>,
    caller: Caller,
    fragment: Bytes,
    turns: Arc<Semaphore>,
    _turn: Option<OwnedSemaphorePermit>,
}

impl Call {
    async fn in_turn(self) -> Self {
        let _turn = Arc::clone(&self.turns).acquire_owned().await.ok();
        self.node.extensions.get::<Backlog>().space().await;
        Self { _turn, ..self }
    }

    async fn rows(self, request: ScanRequest, parts_max: usize) -> Result<RunResponse, ApiError> {
        let ScanRequest { table, from, to, reverse, at_ts, limit, .. } = request;
        let rows = ScanRequest { table, from, to, reverse, at_ts, limit, ..ScanRequest::default() };
        self.caller.check_scan(&rows)?;
        self.node.meters.fragment();
        let Some(stretch) = Stretch::first(&self.node, rows_or_log(&self.node, &rows.table)?, &rows)? else {
            return Ok(RunResponse::default());
        };
        // The wait comes first, so that calls that wait for a row in doubt do not take all turns.
        let Stretch { scan, read } = stretch.reach().await?;
        let call = self.in_turn().await;
        let (Stamped { value: response, mut stamp }, read) = at_low_priority(move || {
            let mut fed = call.feed(scan, &read, call.function(&rows.table)?)?;
            let is_cut = parts_max > 1 && !reverse && !fed.value.next.is_empty();
            if let Some(rest) = Order::Forward.rest(&read.range, &fed.value.next).filter(|_| is_cut) {
                fed.value.cuts = call.cuts(read.table.id, &rest, parts_max)?;
            }
            Ok((fed, read))
        })
        .await?;
        if !response.next.is_empty() {
            stamp = read.await_replication(stamp).await?;
        }
        // It always names its position, because a worker combines the results of several calls to a tablet.
        Ok(RunResponse { position: stamp.position, replicated: stamp.is_replicated, ..response })
    }

    async fn points(self, range: SeriesRange) -> Result<RunResponse, ApiError> {
        let table = range.table.clone();
        self.caller.check(Action::Read, Object::Table(&table, Keys::All))?;
        let query = QueryRequest { range: Some(range), ..QueryRequest::default() };
        let read = series::query(Arc::clone(&self.node), query).await?;
        at_low_priority(move || {
            let response = self.apply(&table, Input::Points(&read.points), read.encoded_len())?;
            Ok(RunResponse { next: read.next, position: read.position, ..response })
        })
        .await
    }

    async fn edit(self, read: EditRequest) -> Result<RunResponse, ApiError> {
        let table = read.table.clone();
        let read = CheckedEdits::new(&self.node, &self.caller, EditRequest { snapshot: true, ..read })?;
        let result = read.run(&self.node).await?.results.pop().unwrap_or_default();
        let page = result.error.map_or(Ok(result.answer), Err)?;
        at_low_priority(move || self.apply(&table, Input::Answer(&page), page.len())).await
    }

    fn function(&self, table: &str) -> Result<Box<dyn ScanFunction>, ApiError> {
        if self.fragment.is_empty() {
            return Ok(Box::<Identity>::default());
        }
        let open = hooks::of(&self.node.extensions).function.ok_or_else(|| {
            ApiError::new(Reason::ConditionFailed, "this server runs no fragments: scan the rows")
        })?;
        open(&self.fragment, hooks::check_of(&self.node.extensions, &*self.node.table(table)?)?.cloned())
    }

    fn apply(&self, table: &str, input: Input<'_>, bytes: usize) -> Result<RunResponse, ApiError> {
        // The next call waits if the token is above its limit.
        let _ = self.caller.count_read(bytes);
        let mut function = self.function(table)?;
        function.take(input)?;
        function.finish()
    }

    /// Hands pages to `function` until it has enough, the stretch ends, or the call has used up its share.
    fn feed(
        &self,
        mut scan: Scan,
        read: &TabletRead,
        mut function: Box<dyn ScanFunction>,
    ) -> Result<Stamped<RunResponse>, ApiError> {
        let (began, mut bytes, mut lent, mut pace) =
            (Instant::now(), 0, LentRows::default(), Pace::new(&self.node.meters));
        let last = read.with_scanner(scan.options, |scanner| {
            loop {
                // Without a function, one page is the whole response.
                let limits =
                    if self.fragment.is_empty() { FRAGMENT_PAGE } else { pace.page(function.rows_wanted()) };
                let page = scan.lend(scanner, limits, &mut lent)?;
                let is_within_limits = self.caller.count_read(page.bytes);
                bytes += page.bytes;
                if !page.ends_stretch {
                    pace.give_way();
                }
                function.take(Input::Rows(&lent.rows().collect::<Vec<_>>()))?;
                let has_share = is_within_limits && bytes < FRAGMENT_BYTES && began.elapsed() < FRAGMENT_TIME;
                if page.ends_stretch || !has_share || function.rows_wanted() == 0 {
                    return Ok(page);
                }
                pace.give_way();
            }
        })?;
        Ok(Stamped { value: RunResponse { next: last.next, ..function.finish()? }, stamp: last.stamp })
    }

    /// Keys that give each core a part of a large range.
    fn cuts(&self, table: TableId, rest: &KeyRange, parts_max: usize) -> Result<Vec<Bytes>, ApiError> {
        let store = &*self.node.reader.store;
        let by_size = store.approximate_bytes(table, rest) / FRAGMENT_PART_BYTES_MIN;
        let parts = usize::try_from(by_size).unwrap_or(usize::MAX).min(parts_max).min(machine::cores());
        bisect(store, table, rest, parts).map_err(store_error)
    }
}

fn rows_or_log(node: &Node, name: &str) -> Result<Arc<TableInfo>, ApiError> {
    let table = node.table(name)?;
    if matches!(table.shape, Shape::Log { .. }) { Ok(table) } else { node.table_of_rows(name) }
}

/// A thread cannot raise its priority again, so `work` gets its own. The runtime still waits for it at a stop.
async fn at_low_priority<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let thread = || {
        // A failure means that the priority is lower already.
        let _ = rustix::process::setpriority_process(None, FRAGMENT_NICENESS);
        work()
    };
    let builder = std::thread::Builder::new()
        .name("fragment".to_owned())
        .stack_size(super::limits::FRAGMENT_STACK_BYTES);
    let joined = tokio::task::spawn_blocking(|| builder.spawn(thread).ok()?.join().ok()).await;
    let hint = "the thread of a fragment failed: see the log of the tablet server";
    joined.ok().flatten().ok_or_else(|| ApiError::new(Reason::Internal, hint))?
}

#[ebla_service::service]
impl FragmentService for Fragments {
    async fn run(&self, request: Request<RunRequest>) -> Result<Response<RunResponse>, Status> {
        let (caller, RunRequest { input, fragment, parts_max }) =
            (Caller::of(&request)?, request.into_inner());
        let (node, turns) = (Arc::clone(&self.node), Arc::clone(&self.turns));
        let call = Call { node, caller, fragment, turns, _turn: None };
        let response = match input.unwrap_or_else(|| run_request::Input::Scan(ScanRequest::default())) {
            run_request::Input::Scan(rows) => call.rows(rows, parts_max as usize).await,
            run_request::Input::Series(range) => call.in_turn().await.points(range).await,
            run_request::Input::Edit(read) => call.in_turn().await.edit(read).await,
        };
        Ok(Response::new(self.node.meters.count_refusal(response)?))
    }

    async fn confirm(&self, request: Request<ConfirmRequest>) -> Result<Response<ConfirmResponse>, Status> {
        let (ConfirmRequest { table, key, version }, node) = (request.get_ref(), &self.node);
        Caller::of(&request)?.check(Action::Operate, Object::Table(table, Keys::All))?;
        if node.routes.now().version < *version {
            let hint = "the leader has not received the definition yet: try again";
            return Err(ApiError::new(Reason::Unavailable, hint).into());
        }
        node.routes.checked.drain().await;
        let table = node.table_despite_mark(table)?;
        let tablet = node.locate(&table, key)?;
        let is_sole = node.routes.look().tablet(tablet.id).is_some_and(|it| it.replicas.len() == 1);
        if is_sole && (table.definitions.is_marked() || table.definitions.lease().is_some()) {
            outdate_stored(Arc::clone(node)).await?;
        }
        node.barrier(&tablet).await?;
        // Open prepares were checked against the former definition.
        node.reach(&tablet, &tablet.range, node.present_of(&table)?).await?;
        node.check_serving(&table, &tablet, key)?;
        let end = tablet.range.end().cloned().unwrap_or_default();
        Ok(Response::new(ConfirmResponse { end, now_ts: node.now_of(&table).0 }))
    }
}
