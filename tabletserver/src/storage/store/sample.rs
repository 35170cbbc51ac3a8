//! Live rows and bytes of a large range, estimated from a fixed number of samples.
//!
//! The indexes of the files tell how many bytes of files any range takes. A sample tells how many live rows such a byte
//! stands for. Rows that are still in a memtable count only where a sample meets them.

use super::limits::{SAMPLE_BYTES, SAMPLE_VERSIONS, SAMPLES};
use super::scan::{PageLimits, ScanSpec, Scanner};
use super::split_points::split_points;
use super::{Store, StoreError};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;
use std::iter;

/// What the samples of a range say.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Estimate {
    /// Live rows.
    pub rows: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
}

/// Estimates the rows that `spec` reads. None if the rows of a sample are in no file.
///
/// # Errors
/// As the store says.
pub fn estimate(
    store: &dyn Store,
    tombstones: &RangeTombstones,
    spec: &ScanSpec,
) -> Result<Option<Estimate>, StoreError> {
    let limits = PageLimits { rows_max: usize::MAX, bytes_max: SAMPLE_BYTES, work_max: SAMPLE_VERSIONS };
    let points = split_points(store, spec.table, &spec.range, SAMPLES)?;
    let starts = iter::once(spec.range.start()).chain(&points);
    let ends = points.iter().map(Some).chain([spec.range.end()]);
    let mut all = Estimate { rows: 0, bytes: 0 };
    for part in starts.zip(ends).filter_map(|(start, end)| KeyRange::new(start.clone(), end.cloned()).ok()) {
        let page =
            Scanner::begin(store.cold_cursor(spec.table, &part)?, tombstones, spec).next_page(&limits)?;
        let read = page.next.and_then(|next| KeyRange::new(part.start().clone(), Some(next)).ok());
        let file_bytes = |range| store.approximate_bytes(spec.table, range);
        let (part_bytes, read_bytes) =
            read.as_ref().map_or((1, 1), |read| (file_bytes(&part), file_bytes(read)));
        if read_bytes == 0 {
            return Ok(None);
        }
        all.rows += page.count.saturating_mul(part_bytes) / read_bytes;
        all.bytes += (page.bytes as u64).saturating_mul(part_bytes) / read_bytes;
    }
    Ok(Some(all))
}
