//! Pages. A token holds the timestamp, a hash of the statement and its parameters, and a place. So any worker
//! continues it. It grants nothing: each page is read with its caller's rights.
//!
//! In key order, the place is the last key. Any other page runs the statement again, and skips the rows of the pages
//! before. It is refused unless those are the rows that were given, so all pages together are the result of one run.
//!
//! While replication lags, log positions follow, each behind a dot.

use super::Run;
use super::answer::Answer;
use super::read::Reading;
use super::read::pushdown::key_direction;
use crate::bind::Planned;
use crate::bind::source::Source;
use crate::catalog::layout::KEY_BYTES;
use crate::error::{Result, bad_query, failed, failure};
use crate::expr::arrays::{Row, rows};
use crate::expr::trees::any_node;
use crate::limits::{PAGE_POSITIONS_MAX, PAGE_ROWS_MAX};
use crate::traversal::Tree as _;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::{Buf as _, BufMut as _};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Sort, ident, lit};
use ebla_client::{Reason, v1};
use ebla_schema::{Datum, is_seeded};
use prost::Message as _;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The column in which a plan in key order carries the key.
const PLACE: &str = "page place";

/// Part of the hash in a token, so that workers with another layout refuse it.
const TOKEN_FORMAT: u64 = 2;

/// The bits of a float that a hash leaves out, because each run adds floats in another order.
const INEXACT_BITS: u32 = 28;

/// Where a page begins.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Page {
    statement_hash: u64,
    /// 0 for the first page.
    pub(crate) ts: u64,
    size: u32,
    /// Rows of the pages before.
    skipped: u32,
    /// The sum of their hashes, unless rows come in key order.
    skipped_hash: u64,
    /// The last key before, if rows come in key order.
    last_key: Vec<u8>,
    /// What the pages before depend on, and a failover may drop.
    unreplicated: Vec<v1::CheckPositionRequest>,
}

impl Page {
    /// None if the request wants all rows.
    pub(crate) fn of(request: &v1::SqlRequest) -> Result<Option<Self>> {
        let params: Vec<_> = request.params.iter().map(|param| &param.text).collect();
        let statement_hash =
            xxh3_64(serde_json::json!([TOKEN_FORMAT, request.sql.trim(), params]).to_string().as_bytes());
        let foreign =
            "the page token is not from this statement with these parameters: begin with the first page";
        let mut page = match request.page.as_str() {
            "" => Self { statement_hash, ..Self::default() },
            token => Self::decode(token, statement_hash).ok_or_else(|| bad_query("22023", foreign))?,
        };
        if request.page_size > 0 {
            page.size = request.page_size;
        }
        if page.size as usize > PAGE_ROWS_MAX {
            let hint = format!("a page has at most {PAGE_ROWS_MAX} rows: ask for fewer");
            return Err(failure(Reason::LimitReached, "54000", hint));
        }
        Ok((page.size > 0).then_some(page))
    }

    fn decode(token: &str, statement_hash: u64) -> Option<Self> {
        let mut parts = token.split('.').map(|part| BASE64_URL_SAFE_NO_PAD.decode(part).ok());
        let mut bytes = &parts.next()??[..];
        let position = |part: Option<Vec<u8>>| v1::CheckPositionRequest::decode(part?.as_slice()).ok();
        let unreplicated = parts.take(PAGE_POSITIONS_MAX).map(position).collect::<Option<_>>()?;
        let (ts, size, skipped) =
            (bytes.try_get_u64().ok()?, bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?);
        let skipped_hash = bytes.try_get_u64().ok()?;
        let last_key = bytes.split_last_chunk::<8>()?.0.to_vec();
        let page = Self { statement_hash, ts, size, skipped, skipped_hash, last_key, unreplicated };
        (page.encode() == token).then_some(page)
    }

    fn encode(&self) -> String {
        let mut bytes = self.ts.to_be_bytes().to_vec();
        bytes.put_u32(self.size);
        bytes.put_u32(self.skipped);
        bytes.put_u64(self.skipped_hash);
        bytes.put_slice(&self.last_key);
        bytes.extend(xxh3_64_with_seed(&bytes, self.statement_hash).to_be_bytes());
        let mut token = BASE64_URL_SAFE_NO_PAD.encode(bytes);
        for position in self.unreplicated.iter().take(PAGE_POSITIONS_MAX) {
            token.push('.');
            BASE64_URL_SAFE_NO_PAD.encode_string(position.encode_to_vec(), &mut token);
        }
        token
    }

    /// Reads the page, and one more row to learn whether another page follows.
    pub(crate) async fn read(mut self, run: &Run, planned: Planned) -> Result<Answer> {
        // A change of the schema between two pages must not change how they are found.
        let may_seek = (self.skipped == 0 || !self.last_key.is_empty()) && !planned.has_unstable_subquery();
        let (Planned { plan, columns, .. }, size) = (planned, self.size as usize);
        let mut rows = match self.seek(run, &plan).filter(|_| may_seek) {
            Some(plan) => run.collect(first_rows(plan, size + 1)?).await?,
            None => {
                let mut plan = break_ties(plan)?;
                // `GET /v1/views` cannot name an order.
                if !plan.transformed && !run.views().is_empty() {
                    plan = break_ties(unordered_sort(plan.data))?;
                }
                self.skip(run, plan.data).await?
            }
        };
        let Reading { client, positions, .. } = &*run.reading;
        for earlier in &self.unreplicated {
            positions.add(client, &earlier.table, &earlier.key, run.reading.at(), earlier.position).await?;
        }
        if rows.len() > size {
            rows.truncate(size);
            match rows[size - 1].get(columns.len()) {
                Some(Datum::Bytes(key)) => self.last_key = key.to_vec(),
                _ => self.skipped_hash = add_hashes(self.skipped_hash, &rows),
            }
            self.unreplicated = positions.take_unreplicated(client).await;
            let next =
                Self { ts: run.reading.at().0, skipped: self.skipped.saturating_add(self.size), ..self };
            run.reading.summary().next = next.encode();
        }
        rows.iter_mut().for_each(|row| row.truncate(columns.len()));
        Ok(Answer::of("SELECT", columns, rows).with_context(run.context()).with_statistics(&run.reading))
    }

    /// The rows that follow those of the pages before.
    async fn skip(&self, run: &Run, plan: LogicalPlan) -> Result<Vec<Row>> {
        let (mut left, mut hash) = (self.skipped as usize, 0);
        let plan = first_rows(plan, left + self.size as usize + 1)?;
        let rest = run
            .collect_from(plan, |batch| {
                let skipped = batch.slice(0, left.min(batch.num_rows()));
                hash = add_hashes(hash, &rows(skipped.columns(), skipped.num_rows())?);
                left -= skipped.num_rows();
                Ok(skipped.num_rows())
            })
            .await?;
        if left > 0 || hash != self.skipped_hash {
            let hint = "the statement gives other rows or another order in each run, so it has only a first page: add an ORDER BY that is not random, or read all rows at once";
            return Err(failed("55000", hint));
        }
        Ok(rest)
    }

    /// The plan from the last key on, if it reads one table in key order.
    fn seek(&self, run: &Run, plan: &LogicalPlan) -> Option<LogicalPlan> {
        let (mut rows, mut is_reverse) = (with_place(plan)?, false);
        if any_node(plan, |node| matches!(node, LogicalPlan::Sort(_))) {
            let optimized = run.optimize(plan).ok()?;
            let mut nodes = std::iter::successors(Some(&optimized), |node| node.inputs().first().copied());
            let sort = nodes.find_map(|node| if let LogicalPlan::Sort(it) = node { Some(it) } else { None });
            is_reverse = key_direction(sort?, &run.reading)?;
        }
        if !self.last_key.is_empty() {
            let last = lit(self.last_key.clone());
            rows =
                rows.filter(if is_reverse { ident(PLACE).lt(last) } else { ident(PLACE).gt(last) }).ok()?;
        }
        rows.sort([ident(PLACE).sort(!is_reverse, false)]).ok()?.build().ok()
    }
}

fn first_rows(plan: LogicalPlan, count: usize) -> Result<LogicalPlan> {
    Ok(LogicalPlanBuilder::from(plan).limit(0, Some(count))?.build()?)
}

fn add_hashes(sum: u64, rows: &[Row]) -> u64 {
    rows.iter().fold(sum, |sum, row| sum.wrapping_add(hash_values(row)))
}

fn hash_values(values: &[Datum<'_>]) -> u64 {
    let add = |seed, value: &Datum<'_>| match value {
        Datum::Double(number) => {
            // It rounds, so that a sum near a short number such as 1 has one hash.
            let rounded = number.to_bits().wrapping_add(1 << (INEXACT_BITS - 1)) >> INEXACT_BITS;
            xxh3_64_with_seed(&rounded.to_be_bytes(), seed)
        }
        Datum::List(items) => xxh3_64_with_seed(&hash_values(items).to_be_bytes(), seed),
        Datum::Text(text) => xxh3_64_with_seed(text.as_bytes(), seed),
        Datum::Bytes(bytes) => xxh3_64_with_seed(bytes, seed),
        _ => xxh3_64_with_seed(format!("{value:?}").as_bytes(), seed),
    };
    values.iter().fold(0, add)
}

/// A sort without keys, which [`break_ties`] gives it.
fn unordered_sort(plan: LogicalPlan) -> LogicalPlan {
    LogicalPlan::Sort(Sort { expr: Vec::new(), input: Arc::new(plan), fetch: None })
}

/// The plan without its sorts and with the key as its last column, if each of its rows is a row of one table.
fn with_place(plan: &LogicalPlan) -> Option<LogicalPlanBuilder> {
    let rebuilt = match plan {
        LogicalPlan::Projection(node) => {
            with_place(&node.input)?.project(node.expr.iter().cloned().chain([ident(PLACE)]))
        }
        LogicalPlan::Filter(node) => with_place(&node.input)?.filter(node.predicate.clone()),
        LogicalPlan::SubqueryAlias(node) => with_place(&node.input)?.alias(node.alias.clone()),
        LogicalPlan::Sort(node) if node.fetch.is_none() => return with_place(&node.input),
        LogicalPlan::TableScan(node) => {
            let source = Source::undecided(node).filter(|source| source.table.has_keys())?;
            let source = Source { schema: Source::schema_of(&source.table, true), ..source.clone() };
            let scan = LogicalPlanBuilder::scan(node.table_name.clone(), Arc::new(source), None);
            scan.ok()?.project(
                plan.schema().columns().into_iter().map(Expr::Column).chain([ident(KEY_BYTES).alias(PLACE)]),
            )
        }
        _ => return None,
    };
    rebuilt.ok()
}

/// Extends the order of the result by all other columns, so that every run has the same one. Groups get an order
/// too, since they read all rows anyway. Other plans keep theirs, so that the first page ends the read.
fn break_ties(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    Ok(plan.transform_down(|node| {
        let has_groups = matches!(&node, LogicalPlan::Aggregate(it) if !it.group_expr.is_empty());
        Ok(match if has_groups { unordered_sort(node) } else { node } {
            LogicalPlan::Sort(mut sort) => {
                for column in sort.input.schema().iter().filter(|_| !is_seeded("TiesDropped")) {
                    let key = match column.1.data_type() {
                        DataType::Map(..) => {
                            crate::expr::functions::FUNCTIONS["to_text"].call(vec![column.into()])
                        }
                        _ => column.into(),
                    };
                    sort.expr.push(key.sort(true, false));
                }
                Transformed::new(LogicalPlan::Sort(sort), true, TreeNodeRecursion::Stop)
            }
            node @ (LogicalPlan::Projection(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Limit(_)) => Transformed::no(node),
            node => Transformed::new(node, false, TreeNodeRecursion::Stop),
        })
    })?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_token_reads_back_only_whole_and_for_its_statement(ts: u64, last_key: Vec<u8>, cut in 0..32_usize) {
            let position = v1::CheckPositionRequest { table: "t".to_owned(), ..Default::default() };
            let unreplicated = vec![position; cut % 3];
            let page = Page { statement_hash: 1, ts, size: 10, skipped: 20, skipped_hash: 7, last_key, unreplicated };
            let token = page.encode();
            prop_assert_eq!(Page::decode(&token, 1), Some(page));
            prop_assert_eq!(Page::decode(&token, 2), None);
            prop_assert_eq!(Page::decode(&token[..cut], 1), None);
        }
    }
}
