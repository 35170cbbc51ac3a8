//! The rows and bytes of the prefixes in one tablet.
//!
//! It counts live rows. Once a prefix has filled a page, and the files have much more of it, the rest is an estimate: the
//! tablet's size, in proportion to the bytes in its files. So the work depends on the number of prefixes, not on their size.

use crate::request::Node;
use crate::request::read::{At, ReadSpec, Rows, SCAN_PAGE, ScanOptions};
use crate::request::store_error;
use crate::storage::store::split_points::split_points;
use bytes::Bytes;
use ebla_kernel::op::Body;
use ebla_kernel::quota::prefix_at;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_proto::convert::{scan_range, separator};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{GetUsageRequest, GetUsageResponse, PrefixUsage};
use std::collections::BTreeMap;
use std::sync::Arc;

/// From so many bytes in files on, a range is estimated. The error of the store's figure is then a few percent.
const ESTIMATED_BYTES_MIN: u64 = 4 << 20;

/// An answer ends after so many pages, which take well below a second ...
const PAGES_MAX: usize = 64;

/// ... or after the page with which it has so many prefixes.
const PREFIXES_MAX: usize = 256;

/// Each cut takes a bisection.
const PARTS_MAX: u32 = 1_024;

/// Answers for the start of the range, as far as it lies in one tablet that is led here.
///
/// # Errors
/// As a scan; `WRONG_SHAPE` unless the table has the shape rows.
pub async fn usage(node: &Arc<Node>, request: GetUsageRequest) -> Result<GetUsageResponse, ApiError> {
    let table = node.table(&request.table)?;
    if table.shape != Shape::Rows {
        let hint = format!(
            "only tables with the shape rows have prefixes: see `ebla table describe` for the size of {:?}",
            request.table
        );
        return Err(ApiError::new(Reason::WrongShape, hint));
    }
    let Some(asked) = scan_range(&request.from, &Bytes::new(), &request.prefix)? else {
        return Ok(GetUsageResponse::default());
    };
    let read = node.begin_read(Arc::clone(&table), ReadSpec::new(&asked, At::Present))?.reach().await?;
    let (range, parts) = (read.range.clone(), request.parts.min(PARTS_MAX) as usize);
    let mut tally = Tally { separator: separator(&request.separator)?, request, prefixes: BTreeMap::new() };
    let answer = read.run_on_thread(move |rows| {
        let rest = tally.count(rows, range.clone())?;
        let counted = rest.and_then(|rest| range.without(&rest).next()).unwrap_or(range);
        let mut cuts = Vec::new();
        if parts > 1 {
            cuts = split_points(&*rows.reader.store, table.id, &counted, parts).map_err(store_error)?;
            cuts.retain(|key| !table.definitions.hides(key));
        }
        let next = asked.without(&counted).next().map(|rest| rest.start().clone()).unwrap_or_default();
        let prefixes =
            tally.prefixes.into_iter().map(|(prefix, (rows, bytes))| PrefixUsage { prefix, rows, bytes });
        Ok(GetUsageResponse { prefixes: prefixes.collect(), next, cuts })
    });
    Ok(answer.await?.value)
}

struct Tally {
    request: GetUsageRequest,
    separator: Bytes,
    /// Rows and bytes.
    prefixes: BTreeMap<Bytes, (u64, u64)>,
}

impl Tally {
    /// Counts the start of a range, and returns the rest.
    fn count(&mut self, rows: Rows<'_>, mut range: KeyRange) -> Result<Option<KeyRange>, ApiError> {
        for _ in 0..PAGES_MAX {
            let page = rows.stored_page(range.clone(), ScanOptions::ROWS, &SCAN_PAGE)?;
            for row in &page.rows {
                let bytes = row.key.len() + row.body.as_ref().map_or(0, Body::bytes);
                self.add(self.prefix_of(&row.key).0, (1, bytes as u64));
            }
            let mut rest = page.next.as_ref().and_then(|next| ScanOptions::ROWS.order.rest(&range, next));
            if let Some((first, unread)) = page.rows.first().zip(rest.as_ref())
                && let Some(estimated) = self.estimate(rows, &first.key, unread)
            {
                rest = unread.without(&estimated).next();
            }
            match rest {
                Some(rest) if self.prefixes.len() < PREFIXES_MAX => range = rest,
                rest => return Ok(rest),
            }
        }
        Ok(Some(range))
    }

    /// Estimates the `unread` rows that have the prefix of `key`, if they are many. Returns their range.
    fn estimate(&mut self, rows: Rows<'_>, key: &[u8], unread: &KeyRange) -> Option<KeyRange> {
        let ((prefix, true), false) = (self.prefix_of(key), self.request.exact) else { return None };
        let range = unread.intersect(&KeyRange::prefix(Bytes::copy_from_slice(prefix)))?;
        let in_files = |range| rows.reader.store.approximate_bytes(rows.tablet.table, range);
        let part = Some(in_files(&range)).filter(|bytes| *bytes >= ESTIMATED_BYTES_MIN)?;
        let (whole, (all_rows, all_bytes)) = (in_files(&rows.tablet.range).max(part), rows.tablet.size.get());
        let share = |all: u64| (u128::from(all) * u128::from(part) / u128::from(whole)) as u64;
        // A copy that has not been counted yet has no size.
        (all_rows > 0).then(|| self.add(prefix, (share(all_rows), share(all_bytes))))?;
        Some(range)
    }

    /// The prefix that a row counts for, and whether all keys with that prefix do.
    fn prefix_of<'k>(&self, key: &'k [u8]) -> (&'k [u8], bool) {
        let base = self.request.prefix.len();
        let (own, is_whole) = prefix_at(&key[base..], &self.separator, self.request.depth);
        (&key[..base + own.len()], is_whole)
    }

    fn add(&mut self, prefix: &[u8], (rows, bytes): (u64, u64)) {
        match self.prefixes.get_mut(prefix) {
            Some(sum) => *sum = (sum.0 + rows, sum.1 + bytes),
            None => drop(self.prefixes.insert(Bytes::copy_from_slice(prefix), (rows, bytes))),
        }
    }
}
