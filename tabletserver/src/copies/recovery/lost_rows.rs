//! A store that has lost rows which the registry counts as flushed. That is damage. If an operator accepts the loss,
//! the log restores as many of the rows as it still has.

use crate::host::config::Config;
use crate::storage::error::Error;
use crate::storage::identity::{DataDir, Verdict};
use crate::storage::oplog::Oplog;
use crate::storage::registry::{ReplicaRecord, ReplicaState};
use crate::storage::replica_records::ReplicaRecords;
use std::path::Path;
use tracing::warn;

/// Checks the closed store in `data`. Returns whether it has lost rows that an operator gives up.
pub(super) fn check_store(config: &Config, dir: &mut DataDir, data: &Path) -> Result<bool, Error> {
    let Some(what) = dir.identity().reached.store.shortfall(data)? else { return Ok(false) };
    if !config.accepts_loss {
        return Err(Error::Damaged { what });
    }
    warn!(%what, "the log restores the rows that it still has");
    // An engine that opens writes a new manifest. After a crash, the next start would find nothing wrong.
    dir.judge(Verdict::Incomplete)?;
    Ok(true)
}

/// Lets each copy apply its log again, from behind the oldest entry that is left.
pub(super) fn replay_whole_logs(oplog: &Oplog, replicas: &ReplicaRecords) -> Result<(), Error> {
    let mut rewound = Vec::new();
    for record in replicas.all().into_iter().filter(|record| record.state == ReplicaState::Active) {
        let Some((first, _)) = oplog.bounds(record.tablet) else { continue };
        let oldest = oplog.read(record.tablet, first, 1)?.first().map(|entry| entry.end());
        if let Some(flushed) = oldest.filter(|_| first < record.flushed.pos.seq) {
            rewound.push(ReplicaRecord { flushed, ..record });
        }
    }
    Ok(replicas.put(rewound)?)
}
