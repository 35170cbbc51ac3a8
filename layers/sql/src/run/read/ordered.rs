//! Finds the first rows of an order by an index. The sort above the scan chooses among them.
//!
//! A walk follows the first sort column until enough rows have passed the filters. Only rows that tie with the last
//! of them can still be missing. So it fixes that value, and continues with the next sort column.
//! An entry counts only if its row has the entry's values at the timestamp of the scan.

use super::indexed::{Entries, TOO_MANY, Unused};
use super::piece::{Job, Output};
use super::{Scan, Top};
use crate::catalog::layout::KEY_BYTES;
use crate::expr::arrays::{bytes, rows};
use crate::limits::{GETS_AT_ONCE, INDEX_GETS_BYTES};
use crate::plan::access::indexes::IndexKeys;
use crate::plan::access::operands::sorted_column;
use crate::plan::access::seeks::{Nans, Seek, not_nulls, nulls};
use crate::plan::evaluator::Evaluator;
use crate::plan::fragment::decoder::{Counts, Records};
use crate::plan::fragment::{Fragment, Program, Term};
use bytes::Bytes;
use datafusion::logical_expr::SortExpr;
use ebla_kernel::range::KeyRange;
use ebla_schema::Column;
use futures::TryStreamExt as _;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The sort keys that a seek leaves open, and how many of them are the next columns of the index.
pub(super) fn open_keys<'a>(
    order: &'a [SortExpr],
    columns: &[Column],
    seek: &Seek,
) -> (Vec<&'a SortExpr>, usize) {
    let (fixed, next) = columns.split_at(seek.equal.len());
    let sorts = |key: &SortExpr, column: &Column| sorted_column(&key.expr) == Some(&column.name);
    let keys: Vec<_> = order.iter().filter(|key| !fixed.iter().any(|column| sorts(key, column))).collect();
    let served = keys.iter().zip(next).take_while(|(key, column)| sorts(key, column)).count();
    (keys, served)
}

/// The rows that were fetched for one scan.
pub(super) struct Walk<'a> {
    job: Arc<Job>,
    top: &'a Top,
    columns: &'a [Column],
    /// Gives a row's values of those.
    evaluator: Evaluator,
    entries: Entries<'a>,
    /// It appends the key to the columns of the scan.
    probe: Program,
    fetched: HashSet<Bytes>,
    /// The encoded values of the rows that have passed the filters.
    passed: HashMap<Bytes, Vec<Vec<u8>>>,
    held_bytes: usize,
    /// It is held back, because the walk may still give up.
    pub(super) output: Output,
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        Scan { table, fragment, .. }: &Scan,
        job: Arc<Job>,
        top: &'a Top,
        keys: &'a IndexKeys,
        entries: Entries<'a>,
    ) -> Result<Self, Unused> {
        let mut probe = Fragment { order: Vec::new(), ..fragment.clone() };
        probe.columns.push(Term::Column(KEY_BYTES.to_owned()));
        let probe = Program::new(&probe, table.schema.clone())?;
        let (columns, evaluator) = (&keys.columns[..], keys.evaluator(table)?);
        let (fetched, passed, output) = Default::default();
        Ok(Self { job, top, columns, evaluator, entries, probe, fetched, passed, held_bytes: 0, output })
    }

    /// Fetches at least the first rows of a seek.
    pub(super) async fn follow(&mut self, mut seek: Seek) -> Result<(), Unused> {
        let ((keys, served), mut wanted) = (open_keys(&self.top.order, self.columns, &seek), self.top.rows);
        for key in &keys[..served] {
            let (nans, mut values) = (Nans::of(&self.columns[seek.equal.len()].kind), not_nulls());
            if let Some(Nans { below, .. }) = &nans {
                self.fetch_all(Seek { next: below.clone(), ..seek.clone() }).await?;
                values = KeyRange::new(below.end().cloned().unwrap_or_default(), None).unwrap_or(values);
            }
            let Some((last, ties)) = self.last_value(&seek, values, key, wanted).await? else {
                return Ok(());
            };
            if let Some(nans) = nans.filter(|nans| nans.above.contains(&last)) {
                return self.fetch_all(Seek { next: nans.above, ..seek }).await;
            }
            seek.equal.push(last);
            (seek.next, wanted) = (KeyRange::all(), ties);
            if self.entries.truncates(&seek.equal) {
                return self.fetch_all(seek).await;
            }
        }
        if served > 0 && served == keys.len() { Ok(()) } else { self.fetch_all(seek).await }
    }

    /// Fetches the first rows by one column, which is NULL or in `values`. Returns the value of the last row, and how
    /// many of the rows have it. None if there are too few.
    async fn last_value(
        &mut self,
        seek: &Seek,
        values: KeyRange,
        key: &SortExpr,
        wanted: usize,
    ) -> Result<Option<(Vec<u8>, usize)>, Unused> {
        let (mut last, mut ties, mut found, mut missed) = (Vec::new(), 0, 0, 0);
        for range in if key.nulls_first { [nulls(), values] } else { [values, nulls()] } {
            let Some(next) = range.intersect(&seek.next) else { continue };
            let mut stream = self.entries.scan(&Seek { next, ..seek.clone() }, !key.asc)?;
            let mut has_more = true;
            while has_more {
                let count = (wanted - found).max(missed).min(GETS_AT_ONCE);
                let entries = self.entries.take(&mut stream, count).await?;
                has_more = entries.len() == count;
                self.fetch(entries.iter().map(|(_, row)| row.clone()).collect()).await?;
                for (entry, row) in entries {
                    let is_current =
                        |values: &&Vec<Vec<u8>>| self.entries.layout.entry(values, &row) == entry;
                    let Some(values) = self.passed.get(&row).filter(is_current) else {
                        missed += 1;
                        continue;
                    };
                    if last != values[seek.equal.len()] {
                        (last, ties) = (values[seek.equal.len()].clone(), 0);
                    }
                    (found, ties) = (found + 1, ties + 1);
                    if found == wanted {
                        return Ok(Some((last, ties)));
                    }
                }
            }
        }
        Ok(None)
    }

    async fn fetch_all(&mut self, seek: Seek) -> Result<(), Unused> {
        let keys = self.entries.keys(&[seek]).await?;
        self.fetch(keys.into_iter().collect()).await
    }

    /// Adds rows to the output, each at most once.
    pub(super) async fn fetch(&mut self, mut keys: Vec<Bytes>) -> Result<(), Unused> {
        keys.retain(|key| self.fetched.insert(key.clone()));
        let mut batches = Arc::clone(&self.job).get(keys);
        while let Some(stored) = batches.try_next().await? {
            let records: Vec<_> = stored.iter().map(Into::into).collect();
            let passed =
                self.top.kept(self.probe.compute(Records::Stored(&records), &mut Counts::default())?)?;
            let appended = rows(&passed.columns()[passed.num_columns() - 1..], passed.num_rows())?;
            let passed: HashSet<_> = appended.iter().filter_map(|row| bytes(&row[0])).collect();
            let passed: Vec<_> = stored.iter().filter(|row| passed.contains(&row.key)).collect();
            for (row, values) in passed.iter().zip(self.evaluator.values(&passed)?) {
                let Some(values) = values else { continue };
                let pairs = values.iter().zip(self.columns);
                let values: Vec<_> = pairs.map(|(value, column)| value.ordered(&column.kind)).collect();
                self.held_bytes += values.iter().map(Vec::len).sum::<usize>();
                self.passed.insert(row.key.clone(), values);
            }
            for batch in self.job.run_on(&stored).await? {
                self.held_bytes += batch.get_array_memory_size();
                self.output.push(batch);
            }
            if self.held_bytes > INDEX_GETS_BYTES {
                return Err(TOO_MANY);
            }
        }
        Ok(())
    }
}
