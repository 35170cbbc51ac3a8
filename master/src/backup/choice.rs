//! Which backup a restore takes when the request names none. Several clusters may share a target.
//!
//! | The target has | The restore takes |
//! |---|---|
//! | backups of this cluster | the newest of these |
//! | backups of one other cluster only | the newest, with a warning |
//! | backups of several other clusters | none |
//! | an unreadable backup that may be the newest | none |

use ebla_backup::{BackupError, Inventory, Manifest};
use ebla_kernel::hlc::Hlc;
use ebla_proto::convert::time_text;
use ebla_proto::error::{ApiError, Reason};

/// The id of the backup for the cluster `own`, and a warning if another cluster has a newer one.
pub(super) fn newest(inventory: &Inventory, own: &str) -> Result<(String, Option<String>), ApiError> {
    let newest = inventory.newest_by_cluster();
    let ours = newest.get(own).copied();
    if let Some((id, error)) = inventory.unreadable_since(ours.map_or("", |ours| &ours.id)) {
        let hint = format!("backup {id} may be the newest, so name a backup with --id: {error}");
        return Err(ApiError::new(ApiError::from(error).reason, hint));
    }
    let all: Vec<&Manifest> = newest.into_values().collect();
    match (ours, &all[..]) {
        (Some(ours), _) => {
            let newer = all.iter().filter(|other| other.ts > ours.ts).max_by_key(|other| other.ts);
            let warning = newer.map(|newer| {
                format!(
                    "the restore takes {}, the newest backup of this cluster, and not {}: --id chooses another one",
                    ours.id,
                    described(newer)
                )
            });
            Ok((ours.id.clone(), warning))
        }
        (None, [only]) => Ok((only.id.clone(), None)),
        (None, []) => {
            Err(ApiError::from(&BackupError::NoBackup("there is no backup at that target".to_owned())))
        }
        (None, several) => {
            let listed: Vec<String> = several.iter().copied().map(described).collect();
            let hint = format!(
                "the target has backups of {} other clusters and none of this one: choose with --id; the newest are {}",
                several.len(),
                listed.join(", ")
            );
            Err(ApiError::new(Reason::WrongCluster, hint))
        }
    }
}

fn described(manifest: &Manifest) -> String {
    format!("{} of cluster {} as of {}", manifest.id, manifest.cluster_id, time_text(Hlc(manifest.ts).ms()))
}
