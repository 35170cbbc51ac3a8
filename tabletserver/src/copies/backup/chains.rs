//! The manifests that restores read. All imports of a restore on this server share one reading of them.

use super::limits::CHAIN_LOOK_EVERY;
use super::work::restoring;
use crate::request::Node;
use ebla_backup::{BackupError, Manifest, Repository};
use ebla_kernel::ids::TableId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use tokio::sync::OnceCell;

type Chain = Arc<Vec<Manifest>>;

/// By the job of each restore, and its backup.
type Readings = BTreeMap<(u64, String), Arc<OnceCell<Chain>>>;

#[derive(Default)]
struct Chains(Mutex<Readings>);

impl Chains {
    fn lock(&self) -> MutexGuard<'_, Readings> {
        self.0.lock().expect("no holder of this lock panics")
    }
}

/// The chain of `backup`, from which `table` is being restored.
pub(super) async fn chain(
    node: &Arc<Node>,
    table: TableId,
    repository: &Repository,
    backup: &str,
) -> Result<Chain, BackupError> {
    let (chains, job) = (node.extensions.get::<Chains>(), restoring(node, table));
    let cell = Arc::clone(chains.lock().entry((job, backup.to_owned())).or_insert_with(|| {
        node.spawn(forget(Arc::downgrade(node), table, job));
        Arc::default()
    }));
    cell.get_or_try_init(|| async { repository.chain(backup).await.map(Arc::new) }).await.cloned()
}

/// Frees the chain of a restore once that has ended.
async fn forget(node: Weak<Node>, table: TableId, job: u64) {
    loop {
        tokio::time::sleep(CHAIN_LOOK_EVERY).await;
        let Some(node) = node.upgrade() else { return };
        if job == 0 || restoring(&node, table) != job {
            node.extensions.get::<Chains>().lock().retain(|(of, _), _| *of != job);
            return;
        }
    }
}
