//! Detects that `ebla.feeds` has lost progress (f8). Before a part applies a batch, it stores the position of that batch
//! in its hidden table. The batch is recorded by then, so only a loss puts the progress below this high watermark.

use crate::Result;
use crate::claim::Claim;
use crate::cluster::set;
use crate::pure::Progress;
use crate::sinks::Layout;
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason};

/// Rises with each batch, and with the end of each step.
fn position(progress: &Progress) -> Bytes {
    let (upto, base) =
        progress.step.as_ref().map_or((progress.checkpoint, Hlc::MAX), |step| (step.upto, step.base));
    [upto.0.to_be_bytes(), base.0.to_be_bytes()].concat().into()
}

pub(crate) async fn raise(claim: &Claim) -> Result<()> {
    let part = claim.part();
    claim
        .write(&part.id.sink_table(), vec![set(Layout::watermark(part.id), position(&part.progress), 0)])
        .await
}

/// One check per claim is enough, because a loss in the row of a part ends its claim.
pub(crate) async fn check(claim: &Claim) -> Result<()> {
    let part = claim.part();
    // A part that has not begun clears its sink.
    let has_begun = part.progress.checkpoint > Hlc::MIN || part.progress.step.is_some();
    if has_begun && claim.watermark_checked.get().is_none() {
        let keys = vec![Layout::watermark(part.id)];
        let mut stored = claim.cluster.get(&part.id.sink_table(), keys, claim.written()).await?;
        if stored.pop().flatten() > Some(position(&part.progress)) {
            return Err(Error::new(
                Reason::WriteLost,
                "the feed has lost progress: wait until it is rebuilt",
            ));
        }
    }
    claim.watermark_checked.get_or_init(|| ());
    Ok(())
}
