//! Reads many locked rows with one scan, which is far cheaper than a get for each.

use crate::calls::Cell;
use crate::client::Client;
use crate::limits::SCANNED_PER_LOCKED_ROW;
use crate::ranges::Scan;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::{is_entry, is_hidden, is_large, successor};
use ebla_kernel::range::KeyRange;
use futures::TryStreamExt as _;

/// What a get would return for each span. None where the scan cannot tell: it ends at an error, or among too many other rows.
pub(super) async fn scan_keys(
    client: &Client,
    table: &str,
    spans: &[KeyRange],
    at: Hlc,
) -> Vec<Option<Option<Cell>>> {
    let mut keys: Vec<_> =
        spans.iter().enumerate().filter_map(|(index, span)| Some((span.only_key()?, index))).collect();
    keys.retain(|(key, _)| !is_entry(key) && !is_hidden(key) && !is_large(key));
    keys.sort_unstable();
    let (mut cells, limit) = (vec![None; spans.len()], SCANNED_PER_LOCKED_ROW * keys.len() as u64);
    let [(first, _), .., (last, _)] = keys[..] else { return cells };
    let scan = Scan { at: Some(at), limit: Some(limit), ..Scan::range(first.clone(), successor(last)) };
    let (Ok(mut rows), mut keys) = (client.scan(table, scan), keys.into_iter().peekable()) else {
        return cells;
    };
    for _ in 0..limit {
        let Ok(row) = rows.try_next().await else { break };
        while let Some((key, index)) =
            keys.next_if(|(key, _)| row.as_ref().is_none_or(|row| **key <= row.key))
        {
            let own = row.as_ref().filter(|row| row.key == *key);
            cells[index] = Some(own.map(|row| Cell {
                value: row.value.clone(),
                ts: row.ts,
                expires_ms: row.expires_ms,
            }));
        }
        if keys.len() == 0 {
            break;
        }
    }
    cells
}
