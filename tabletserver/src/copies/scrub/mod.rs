//! Scrub: the copies of a tablet say what they see of the same keys at the same timestamp.
//!
//! ```text
//!   leader                                     other copies
//!     T = now; read a piece at T: digest
//!     ── DigestRange(piece, T) ──────────────▶ have everything up to T? read it: digest
//!     ◀── digest, or what cannot be read ─────
//!     judge (`ebla_kernel::scrub`); where they differ, all look again at a later T
//!     a copy is outvoted: it leaves the in-sync set and is rebuilt
//! ```
//!
//! Two good copies always agree, although they hold different bytes:
//! `docs/internals/decisions/scrubs.md`.
//!
//! | File | What it holds |
//! |---|---|
//! | `mod.rs` | what the copy here sees |
//! | `comparison.rs` | the leader's side: one tablet, piece by piece |
//! | `others.rs` | other copies, and what their servers answer |
//! | `rounds.rs` | the turns of all tablets that a server leads |
//! | `asked.rs` | tablets that do not wait for their turn |
//! | `log_check.rs` | damage in the log, which no row shows |
//! | `limits.rs` | every bound with its reason |

mod asked;
mod comparison;
pub mod limits;
mod log_check;
mod others;
mod rounds;

pub use asked::Asked;
pub use comparison::{Compared, Comparison};
pub use log_check::LogCheck;
pub use rounds::Rounds;

use crate::request::{Node, store_error};
use crate::storage::oplog::Oplog;
use crate::storage::store::digest::{LookSpec, Sight, look};
use crate::storage::store::pins::PinKind;
use crate::tablet::tablets::TabletHandle;
use arc_swap::ArcSwap;
use ebla_backup::background;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, TabletId};
use ebla_kernel::range::KeyRange;
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// The parts that all scrubs of a server share.
pub struct Scrub {
    /// The server.
    pub node: Arc<Node>,
    /// What is compared before its turn.
    pub asked: Asked,
    /// Damage in the log.
    pub log_check: Arc<LogCheck>,
    oplog: Arc<Oplog>,
    reads: Semaphore,
}

impl Scrub {
    /// The scrubs of a server.
    #[must_use]
    pub fn new(node: Arc<Node>, oplog: Arc<Oplog>) -> Self {
        let log_check = node.extensions.get();
        Self { node, asked: Asked::default(), log_check, oplog, reads: Semaphore::new(limits::READS_MAX) }
    }

    /// The digest of a range at a timestamp on the copy here, up to about `bytes_max` bytes of versions.
    /// Waits until the copy has everything up to the timestamp. With the first keys of the tablet, its log is
    /// checked, too.
    ///
    /// # Errors
    /// `STALE_ROUTE` when the copy goes meanwhile, `TIMESTAMP_OUT_OF_RANGE` when what a read there sees is no
    /// longer kept, `UNAVAILABLE` when the copy is too far behind, `INTERNAL` when the store fails.
    pub async fn look(
        &self,
        tablet: &Arc<TabletHandle>,
        range: &KeyRange,
        at: Hlc,
        bytes_max: u64,
    ) -> Result<Sight, ApiError> {
        let spec =
            LookSpec { table: tablet.table, hashed_as: tablet.table, range: range.clone(), at, bytes_max };
        self.read(tablet, spec, (range.start() == tablet.range.start()).then_some(tablet.id)).await
    }

    /// As [`Self::look`], for a drill. Its timestamp is old, so an earlier retention may have let versions go.
    ///
    /// # Errors
    /// As [`Self::look`].
    pub async fn look_back(&self, tablet: &Arc<TabletHandle>, spec: LookSpec) -> Result<Sight, ApiError> {
        let routes = self.node.routes.now();
        let live = routes.table_of(tablet.table).filter(|info| info.table.restoring_job_id == 0);
        if live.is_some_and(|table| spec.at < self.node.complete_from(table)) {
            return Err(collected());
        }
        self.read(tablet, spec, None).await
    }

    /// Also checks the log of the tablet `checked`.
    async fn read(
        &self,
        tablet: &Arc<TabletHandle>,
        spec: LookSpec,
        checked: Option<TabletId>,
    ) -> Result<Sight, ApiError> {
        let at = spec.at;
        // First, because garbage collection continues while this waits.
        let _pin = self.node.pins.pin(tablet.table, PinKind::Revocable, at);
        self.check_kept(tablet, at)?;
        self.node.wait_closed(tablet, at, limits::CLOSED_WITHIN).await?;
        let _turn = self.reads.acquire().await.map_err(|error| failed(&error))?;
        let (store, log_check) = (Arc::clone(&self.node.reader.store), Arc::clone(&self.log_check));
        let oplog = Arc::clone(&self.oplog);
        let work = move || {
            if let Some(tablet) = checked {
                log_check.run(&oplog, tablet);
            }
            look(&*store, &spec)
        };
        let reading = spawn_blocking(move || background::work(work));
        let sight = reading.await.map_err(|error| failed(&error))?.map_err(store_error)?;
        self.node.check_replica(tablet)?;
        self.check_kept(tablet, at)?;
        Ok(sight)
    }

    fn check_kept(&self, tablet: &TabletHandle, at: Hlc) -> Result<(), ApiError> {
        if self.node.floors.can_read(tablet.table, at) { Ok(()) } else { Err(collected()) }
    }
}

fn collected() -> ApiError {
    let hint = "the rows of that time are no longer kept: compare them at a later one";
    ApiError::new(Reason::TimestampOutOfRange, hint)
}

/// Kept for each tablet: the copies for which a person has to decide.
#[derive(Default)]
struct Doubtful(ArcSwap<Vec<ReplicaId>>);

/// Copies of a tablet that this server leads for which an operator has to decide. Copies that left the
/// in-sync set since the comparison are rebuilt.
#[must_use]
pub fn doubtful(node: &Node, tablet: &TabletHandle) -> Arc<Vec<ReplicaId>> {
    let state = tablet.extensions.get::<Doubtful>();
    let doubtful = state.0.load_full();
    if doubtful.is_empty() {
        return doubtful;
    }
    let routes = node.routes.now();
    let known = routes.tablet(tablet.id).filter(|_| tablet.leading().is_some());
    let is_in_sync = |id: &&ReplicaId| {
        let mut copies = known.into_iter().flat_map(|known| &known.replicas);
        copies.any(|copy| copy.replica_id == id.0 && copy.in_sync && !copy.lost)
    };
    let left: Vec<ReplicaId> = doubtful.iter().filter(is_in_sync).copied().collect();
    if left.len() < doubtful.len() {
        set_doubtful(tablet, left);
    }
    state.0.load_full()
}

/// Publishes which copies are wrong or damaged, as far as this leader can tell, until a person decides.
pub fn set_doubtful(tablet: &TabletHandle, copies: Vec<ReplicaId>) {
    tablet.extensions.get::<Doubtful>().0.store(Arc::new(copies));
    tablet.note_news();
}

/// The first damage found in the data files or in the log of this server, if any.
#[must_use]
pub fn first_damage(node: &Node) -> Option<String> {
    node.reader.store.damage().or_else(|| node.extensions.get::<LogCheck>().damage())
}

fn failed(error: &dyn std::error::Error) -> ApiError {
    ApiError::new(Reason::Internal, format!("a copy could not be read: {error}"))
}
