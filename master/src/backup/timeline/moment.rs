//! Which backup or moment a request for a restore means. [`Repository::find`] ranks those at the target.

use super::super::request::one_url;
use super::super::servers::cluster_id;
use super::requests::await_round;
use crate::service::Shared;
use ebla_backup::timeline::{Found, Wanted};
use ebla_backup::{Inventory, Repository};
use ebla_kernel::hlc::Hlc;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::RestoreBackupRequest;

/// What `--timeline` and `--at` say.
#[derive(Default)]
pub(crate) struct WantedMoment {
    /// Empty for any.
    pub timeline: String,
    /// None for the last timestamp.
    pub at: Option<Hlc>,
}

/// What the restore takes, with warnings about what that leaves out.
pub(crate) async fn choose_restored(
    shared: &Shared,
    repository: &Repository,
    request: &RestoreBackupRequest,
    moment: Option<WantedMoment>,
) -> Result<(Found, Vec<String>), ApiError> {
    let named = moment.as_ref().map(|it| it.timeline.as_str()).filter(|id| !id.is_empty());
    let at = moment.as_ref().and_then(|it| it.at);
    let wanted = match (moment.is_some(), request.backup_id.is_empty()) {
        (true, false) => {
            return Err(ApiError::new(
                Reason::BadRequest,
                "--id names a backup: leave --at and --timeline out",
            ));
        }
        (true, true) => Wanted::Moment { timeline: named, at },
        (false, false) => return Ok((Found::Backup(request.backup_id.clone()), Vec::new())),
        (false, true) => Wanted::Newest,
    };
    let (found, warnings, _) = find(shared, repository, &one_url(&request.url)?, wanted).await?;
    Ok((found, warnings))
}

/// Searches the target at `url`. If this cluster writes the wanted timeline, it first waits for its latest round.
pub(crate) async fn find(
    shared: &Shared,
    repository: &Repository,
    url: &str,
    wanted: Wanted<'_>,
) -> Result<(Found, Vec<String>, Inventory), ApiError> {
    let (named, at) =
        if let Wanted::Moment { timeline, at } = wanted { (timeline, at) } else { (None, None) };
    let own =
        shared.raft.view().state().archive().timeline.as_ref().map(|it| (it.url.clone(), it.id.clone()));
    if own.is_some_and(|(at_url, id)| at_url == url && named.is_none_or(|named| named == id)) {
        await_round(shared, at).await;
    }
    repository.find(wanted, &cluster_id(shared)).await
}
