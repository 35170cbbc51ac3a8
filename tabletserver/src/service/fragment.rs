//! `FragmentService`: lends a scan to a function of a layer, and confirms definitions.

use super::limits::{FRAGMENT_BYTES, FRAGMENT_NICENESS, FRAGMENT_PAGE, FRAGMENT_TIME};
use super::scan::{Scan, resume};
use crate::request::{Node, store_error};
use crate::store::scan::{PageLimits, ScanSpec, Scanner};
use crate::tablets::TabletHandle;
use crate::{hooks, machine};
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::hooks::ScanFunction;
use ebla_proto::v1::fragment_service_server::FragmentService;
use ebla_proto::v1::{ConfirmRequest, ConfirmResponse, RunRequest, RunResponse, ScanRequest};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

/// The service.
pub struct Fragments {
    node: Arc<Node>,
    /// One for each core. They bound the memory of fragments, too.
    turns: Arc<Semaphore>,
}

impl Fragments {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self { node, turns: Arc::new(Semaphore::new(machine::cores())) }
    }

    async fn run_for(&self, caller: Caller, request: RunRequest) -> Result<RunResponse, ApiError> {
        let ScanRequest { table, from, to, reverse, at_ts, .. } = request.scan.unwrap_or_default();
        let rows = ScanRequest { table, from, to, reverse, at_ts, ..ScanRequest::default() };
        caller.check_scan(&rows)?;
        let node = Arc::clone(&self.node);
        let open = hooks::of(&node.extensions).function.ok_or_else(|| {
            ApiError::new(Reason::ConditionFailed, "this server runs no fragments: scan the rows")
        })?;
        let check = hooks::check_of(&node.extensions, &*node.table(&rows.table)?)?.cloned();
        let turn = Arc::clone(&self.turns).acquire_owned().await;
        node.meters.scan();
        let Some(scan) = Scan::new(Arc::clone(&node), &rows)? else { return Ok(RunResponse::default()) };
        let (tablet, spec) = scan.begin()?;
        node.reach(&tablet, scan.at).await?;
        at_low_priority(move || {
            let _turn = turn;
            feed(&node, &caller, (scan, &tablet, &spec), open(&request.fragment, check)?)
        })
        .await
    }
}

/// Hands pages to `function` until it has enough, the tablet ends, or the call has used up its share.
fn feed(
    node: &Node,
    caller: &Caller,
    (mut scan, tablet, spec): (Scan, &TabletHandle, &ScanSpec),
    mut function: Box<dyn ScanFunction>,
) -> Result<RunResponse, ApiError> {
    let (began, rest, tombstones) = (Instant::now(), scan.beyond(tablet), tablet.tombstones.load());
    let mut scanner = Scanner::open(&*node.reader.store, &tombstones, spec).map_err(store_error)?;
    let (mut bytes, mut rows_read) = (0, 0);
    loop {
        let limits =
            PageLimits { rows_max: function.rows_wanted().min(FRAGMENT_PAGE.rows_max), ..FRAGMENT_PAGE };
        let page = scanner.next_page(&limits).map_err(store_error)?;
        let is_within_limits = caller.count_read(page.bytes);
        bytes += page.bytes;
        rows_read += page.count;
        let page = scan.answer(tablet, spec, rest.as_ref(), page)?;
        function.take(&page.rows)?;
        let has_share = is_within_limits && bytes < FRAGMENT_BYTES && began.elapsed() < FRAGMENT_TIME;
        if page.tablet_done || !has_share || function.rows_wanted() == 0 {
            let next = resume(&page.resume)?.map(|resume| resume.key).unwrap_or_default();
            return Ok(RunResponse { next, rows_read, ..function.finish()? });
        }
    }
}

/// A thread cannot raise its priority again, so `work` gets its own. The runtime still waits for it at a stop.
async fn at_low_priority(
    work: impl FnOnce() -> Result<RunResponse, ApiError> + Send + 'static,
) -> Result<RunResponse, ApiError> {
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

#[tonic::async_trait]
impl FragmentService for Fragments {
    async fn run(&self, request: Request<RunRequest>) -> Result<Response<RunResponse>, Status> {
        let response = self.run_for(Caller::of(&request)?, request.into_inner()).await;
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
        let table = node.table(table)?;
        let tablet = node.locate(&table, key)?;
        node.barrier(&tablet).await?;
        node.check_serving(&table, &tablet, key)?;
        Ok(Response::new(ConfirmResponse { end: tablet.range.end().cloned().unwrap_or_default() }))
    }
}
