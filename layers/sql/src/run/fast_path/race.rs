//! Lets the [`Rivals`] of a scan race, so that it is quick for a common value and for a rare one.
//!
//! A narrow path is tried by its entries alone, which cost little. The ordered path shows how many rows pass the
//! conditions, and so how many it would have to read. The narrow paths then get that budget.

use super::demand::Demand;
use super::require;
use super::rows::Rows;
use super::scans::Scanning;
use crate::error::Result;
use crate::limits::{FAST_GROWTH, FAST_TRIED_ROWS};
use crate::plan::access::paths::Rivals;

impl Scanning<'_> {
    pub(super) async fn race(&self, rivals: &Rivals<'_, '_>, demand: &Demand) -> Result<Rows> {
        let (whole, wanted, fast) = (demand.whole(), demand.count.unwrap_or(usize::MAX), self.executor.path);
        let (mut ordered, mut tried) = (rivals.ordered, 0);
        // A narrow path that ranks higher has a condition which the ordered one can only filter by.
        let (mut budget, mut count) =
            if rivals.is_ordered_best { (0, wanted) } else { (FAST_TRIED_ROWS, wanted.saturating_mul(2)) };
        loop {
            if budget > tried {
                for path in &rivals.narrow {
                    if let Some(found) = self.read(path, &whole, Some(budget)).await? {
                        return Ok(found);
                    }
                }
                tried = budget;
            }
            let walk = Demand { count: Some(count), ..demand.clone() };
            let found = match ordered {
                Some(path) => self.read(path, &walk, None).await?,
                None => None,
            };
            let Some(found) = found else {
                (ordered, budget) = (None, (FAST_GROWTH * tried).max(FAST_TRIED_ROWS).min(fast.rows_left()));
                require(budget > tried)?;
                continue;
            };
            let found = found.filter(&demand.conditions)?;
            if found.is_complete || found.len() >= wanted {
                return Ok(found);
            }
            let needed = count.saturating_mul(wanted) / found.len().max(1);
            let next = needed.saturating_add(needed / 2).max(count.saturating_mul(2)).min(fast.rows_left());
            budget = next.max(FAST_TRIED_ROWS).min(fast.rows_left());
            // Without room for a longer walk, only a narrow path can still win.
            ordered = ordered.filter(|_| next > count);
            count = next;
        }
    }
}
