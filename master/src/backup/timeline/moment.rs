//! Which moment of which timeline a restore takes.
//!
//! | The request names | The restore takes |
//! |---|---|
//! | a backup | that backup |
//! | a timestamp or a timeline | that moment; of the cluster's own timeline, or else of the only open one |
//! | nothing | the end of that timeline, unless the cluster has a better backup of its own at the target |

use super::super::request::one_url;
use super::super::servers::cluster_id;
use super::requests::await_round;
use crate::service::Shared;
use ebla_backup::timeline::Moment;
use ebla_backup::{BackupError, Repository};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::{ClusterVersion, Rejection};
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

/// The timeline and the moment; none if the restore takes a backup.
pub(crate) async fn choose_moment(
    shared: &Shared,
    repository: &Repository,
    request: &RestoreBackupRequest,
    wanted: Option<WantedMoment>,
) -> Result<Option<(String, Moment)>, ApiError> {
    let failed = |error: BackupError| ApiError::from(&error);
    let has_rounds = shared.raft.view().state().cluster_version() >= ClusterVersion::FIFTH;
    let is_asked = wanted.is_some();
    match (is_asked, request.backup_id.is_empty(), has_rounds) {
        (true, false, _) => {
            return Err(ApiError::new(
                Reason::BadRequest,
                "--id names a backup: leave --at and --timeline out",
            ));
        }
        (true, _, false) => return Err(Rejection::NeedsVersion(ClusterVersion::FIFTH).into()),
        (false, false, _) | (false, _, false) => return Ok(None),
        (_, true, true) => {}
    }
    let (WantedMoment { timeline, at }, url) = (wanted.unwrap_or_default(), one_url(&request.url)?);
    let current = shared
        .raft
        .view()
        .state()
        .archive()
        .timeline
        .as_ref()
        .filter(|it| it.url == url)
        .map(|it| it.id.clone());
    let named = Some(timeline).filter(|timeline| !timeline.is_empty()).or_else(|| current.clone());
    if named.is_some() && named == current {
        await_round(shared, at).await;
    }
    let heads = repository.heads().await.map_err(failed)?;
    if !is_asked && heads.all().is_empty() && heads.unreadable().is_empty() {
        return Ok(None);
    }
    let (own, inventory) = (cluster_id(shared), repository.inventory().await.map_err(failed)?);
    let own_backup = inventory.newest_by_cluster().get(own.as_str()).map(|backup| backup.ts);
    let has_own = heads.all().iter().any(|head| head.cluster_id == own);
    let head = match &named {
        Some(id) => heads.get(id).map_err(failed)?,
        None if !is_asked && own_backup.is_some() && !has_own => return Ok(None),
        None if !is_asked && own_backup.is_some() => heads.choose(|head| head.cluster_id == own)?,
        None => heads.choose(|_| true)?,
    };
    let summary = repository.summary(&head.id, &heads, &inventory).await.map_err(failed)?;
    let newest = inventory.newest_by_cluster().get(head.cluster_id.as_str()).map(|backup| backup.ts);
    let is_superseded =
        own_backup.max(newest) > Some(summary.until().0) || summary.from.is_none() && newest.is_some();
    if !is_asked && is_superseded {
        return Ok(None);
    }
    let ts = summary.check(at)?;
    let moment = repository.moment((&head.id, ts), (&heads, &inventory), |_| true).await.map_err(failed)?;
    Ok(Some((head.id.clone(), moment)))
}
