//! Entries of a tablet's log for watches and published changes: out of memory while they are there, else
//! from the log.

use super::TabletHandle;
use crate::storage::oplog::{Logged, Oplog, OplogError};
use ebla_kernel::ids::Seq;
use std::sync::Arc;

/// Entries from `from` to `upto`, as many as fit `bytes_max` and at least one; none past the end
/// of the log.
///
/// # Errors
/// As [`Oplog::read`].
pub async fn entries(
    oplog: &Arc<Oplog>,
    tablet: &TabletHandle,
    (from, upto): (Seq, Seq),
    bytes_max: usize,
) -> Result<Vec<Arc<Logged>>, OplogError> {
    if from > upto {
        return Ok(Vec::new());
    }
    if let Some(entries) = tablet.tail.take(from, upto, bytes_max) {
        return Ok(entries);
    }
    let (oplog, id) = (Arc::clone(oplog), tablet.id);
    let read = tokio::task::spawn_blocking(move || oplog.read(id, from, bytes_max)).await;
    let read = read.map_err(|error| OplogError::Damaged { what: format!("a read failed ({error})") })?;
    let within = read?.into_iter().filter(|entry| entry.seq() <= upto);
    Ok(within.map(|entry| Arc::new(entry.into())).collect())
}
