//! Finds the long values that need not travel, in both directions (o17).

use super::Store;
use super::outbox::oldest_ops;
use super::rows::{overlay, synced};
use crate::Result;
use crate::protocol::{Checksum, Offer, Push, PushedOp, Row, Value};
use std::collections::{HashMap, HashSet};

impl Store {
    /// Puts checksums in place of bases, and of values that the server finds in the table or earlier in the push.
    pub(crate) fn shorten(&self, push: &mut Push<PushedOp>) -> Result<()> {
        let mut known = HashSet::new();
        for pushed in push.writes.iter_mut().flat_map(|write| &mut write.ops) {
            known.extend(pushed.shorten_base());
            let (op, key) = (&pushed.op, pushed.op.key());
            let Some(checksum) = op.value().and_then(Checksum::of_long) else { continue };
            // Another pending operation may replace the synced value first.
            if !known.insert(checksum)
                || (overlay(&self.sqlite, key)?.hiding == 1 && op.leaves(synced(&self.sqlite, key)?.as_ref()))
            {
                pushed.shorten_value(checksum);
            }
        }
        Ok(())
    }

    /// The offered rows whose value is synced or pending here, in key order.
    pub(crate) fn held(&mut self, offers: &[Offer]) -> Result<Vec<Row>> {
        let snapshot = self.sqlite.transaction()?;
        let (mut rows, mut rewritten) = (Vec::new(), HashMap::new());
        for offer @ Offer(key, ..) in offers {
            let overlay = overlay(&snapshot, &key.0)?;
            let values = [overlay.value, synced(&snapshot, &key.0)?];
            if let Some(row) = values.iter().flatten().find_map(|value| accept(offer, value.as_bytes()?)) {
                rows.push(row);
            } else if overlay.hiding > 1 {
                rewritten.insert(&key.0[..], offer);
            }
        }
        if !rewritten.is_empty() {
            let ops = oldest_ops(&snapshot)?;
            rows.extend(ops.iter().filter_map(|op| accept(rewritten.get(op.key())?, op.value()?)));
        }
        rows.sort_by(|a, b| a.0.cmp(&b.0));
        rows.dedup();
        Ok(rows)
    }
}

fn accept(Offer(key, checksum, hash): &Offer, value: &[u8]) -> Option<Row> {
    (Checksum::of(value) == *checksum).then(|| Row(key.clone(), Value::Bytes(value.to_vec()), *hash))
}
