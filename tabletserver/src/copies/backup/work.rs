//! What the work behind all streams shares: its answers, its errors, its target and its directory.

use crate::request::{Node, store_error};
use crate::storage::store::StoreError;
use ebla_backup::{BackupError, Location, Repository, Scratch};
use ebla_kernel::ids::{TableId, TabletId};
use ebla_proto::error::{ApiError, Reason};
use std::path::PathBuf;
use tokio::sync::mpsc;
use tokio::task::JoinError;
use tonic::Status;
use tracing::{debug, info};

/// Where the answers of a stream go.
pub(super) type Answers<T> = mpsc::Sender<Result<T, Status>>;

/// Why an export or an import ended early.
#[derive(Debug)]
pub(super) enum Stop {
    /// Its caller is gone.
    GivenUp,
    /// It cannot be done.
    Failed(ApiError),
}

impl Stop {
    pub(super) fn panicked(error: &JoinError) -> Self {
        Self::Failed(ApiError::new(Reason::Internal, format!("a part of the work failed: {error}")))
    }
}

impl From<ApiError> for Stop {
    fn from(error: ApiError) -> Self {
        Self::Failed(error)
    }
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Self {
        Self::Failed(store_error(error))
    }
}

impl From<ebla_failpoints::Failed> for Stop {
    fn from(failed: ebla_failpoints::Failed) -> Self {
        Self::Failed(ApiError::new(Reason::Internal, failed.to_string()))
    }
}

impl From<BackupError> for Stop {
    fn from(error: BackupError) -> Self {
        Self::Failed(ApiError::from(&error))
    }
}

/// Does work, and reports its progress to the caller now and then.
pub(super) async fn telling<T, R>(
    answers: &Answers<T>,
    so_far: impl Fn() -> T,
    work: impl Future<Output = R>,
) -> R {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            ended = &mut work => return ended,
            () = tokio::time::sleep(crate::limits::BACKUP_SAY_EVERY) => {
                // A slow listener is told the next time.
                let _ = answers.try_send(Ok(so_far()));
            }
        }
    }
}

/// Tells the caller how the work ended.
pub(super) async fn end<T>(to: &Answers<T>, ended: Result<T, Stop>, what: &'static str, tablet: TabletId) {
    match ended {
        Ok(answer) => {
            info!(%tablet, "finished an {what}");
            metrics::counter!(format!("ebla_backup_{what}s_total")).increment(1);
            let _ = to.send(Ok(answer)).await;
        }
        Err(Stop::GivenUp) => debug!(%tablet, "the request for an {what} was cancelled"),
        Err(Stop::Failed(error)) => {
            info!(%tablet, reason = error.reason.as_str(), %error, "an {what} was refused or failed");
            metrics::counter!(format!("ebla_backup_{what}s_failed_total")).increment(1);
            let _ = to.send(Err(error.into())).await;
        }
    }
}

/// The same for the work of a round. That is too frequent for the log: the master reports what fails.
pub(super) async fn answer<T>(to: &Answers<T>, ended: Result<T, Stop>) {
    // The caller may be gone.
    let _ = match ended {
        Ok(answer) => to.send(Ok(answer)).await,
        Err(Stop::Failed(error)) => to.send(Err(error.into())).await,
        Err(Stop::GivenUp) => Ok(()),
    };
}

pub(super) async fn open_repository(url: &str) -> Result<Repository, Stop> {
    let location = Location::parse(url).map_err(BackupError::from)?;
    Ok(Repository::open(&location).await?)
}

/// The job that restores a table, 0 for none.
pub(super) fn restoring(node: &Node, table: TableId) -> u64 {
    node.routes.now().table_of(table).map_or(0, |info| info.table.restoring_job_id)
}

/// Names become parts of names at the target.
pub(super) fn check_name(field: &str, name: &str) -> Result<(), ApiError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if !name.is_empty() && name.bytes().all(is_plain) {
        return Ok(());
    }
    let hint = format!("{field} {name:?} is not a name of letters, digits, - and _: give one");
    Err(ApiError::new(Reason::BadRequest, hint))
}

/// A directory for files on their way.
pub(super) fn scratch(dir: PathBuf) -> Result<Scratch, Stop> {
    Scratch::make(dir.clone()).map_err(|error| {
        let hint = format!("cannot create {}: {error}; check the disk of this server", dir.display());
        Stop::Failed(ApiError::new(Reason::Internal, hint))
    })
}

/// Whether the rows of leases arrive in a table as expired ones. Their leases do not come along, so nothing would delete them.
/// A drill keeps them, because it compares its copy with the original.
pub(super) fn ends_leases(node: &Node, table: TableId) -> bool {
    node.routes.look().table_of(table).is_none_or(|it| !ebla_kernel::meta::is_scratch_name(&it.table.name))
}
