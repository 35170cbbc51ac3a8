//! Pages. A token holds the timestamp, a hash of the statement and its parameters, and a place. So any worker
//! continues it. It grants nothing: each page is read with its caller's rights.
//!
//! While replication lags, log positions follow, each behind a dot. Older workers refuse such a token.

use super::Run;
use super::answer::Answer;
use super::read::Reading;
use super::read::pushdown::key_direction;
use crate::bind::Planned;
use crate::bind::source::Source;
use crate::catalog::layout::KEY_BYTES;
use crate::error::{Result, bad_query, failure};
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

/// Where a page begins.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Page {
    statement_hash: u64,
    /// 0 for the first page.
    pub(crate) ts: u64,
    size: u32,
    /// Rows of the pages before.
    skipped: u32,
    /// The last key before, if rows come in key order.
    last_key: Vec<u8>,
    /// What the pages before depend on, and a failover may drop.
    unreplicated: Vec<v1::CheckPositionRequest>,
}

impl Page {
    /// None if the request wants all rows.
    pub(crate) fn of(request: &v1::SqlRequest) -> Result<Option<Self>> {
        let params: Vec<_> = request.params.iter().map(|param| &param.text).collect();
        let statement_hash = xxh3_64(serde_json::json!([request.sql.trim(), params]).to_string().as_bytes());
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
        let last_key = bytes.split_last_chunk::<8>()?.0.to_vec();
        let page = Self { statement_hash, ts, size, skipped, last_key, unreplicated };
        (page.encode() == token).then_some(page)
    }

    fn encode(&self) -> String {
        let mut bytes = self.ts.to_be_bytes().to_vec();
        bytes.put_u32(self.size);
        bytes.put_u32(self.skipped);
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
    pub(crate) async fn read(mut self, run: &Run, Planned { plan, columns, .. }: Planned) -> Result<Answer> {
        let size = self.size as usize;
        // A change of the schema between two pages must not change how they are found.
        let seeking = self.seek(run, &plan).filter(|_| self.skipped == 0 || !self.last_key.is_empty());
        let (is_ordered, skipped, plan) = match seeking {
            Some(plan) => (true, 0, plan),
            None => {
                let mut plan = break_ties(plan)?;
                // `GET /v1/views` cannot name an order.
                if !plan.transformed && !run.views().is_empty() {
                    let sort = Sort { expr: Vec::new(), input: Arc::new(plan.data), fetch: None };
                    plan = break_ties(LogicalPlan::Sort(sort))?;
                }
                (plan.transformed, self.skipped as usize, plan.data)
            }
        };
        let mut rows =
            run.collect(LogicalPlanBuilder::from(plan).limit(skipped, Some(size + 1))?.build()?).await?;
        let Reading { client, positions, .. } = &*run.reading;
        for earlier in &self.unreplicated {
            positions.add(client, &earlier.table, &earlier.key, run.reading.at(), earlier.position).await?;
        }
        if rows.len() > size {
            if !is_ordered {
                return Err(bad_query("42P10", "the result has several pages, and no order: add ORDER BY"));
            }
            rows.truncate(size);
            if let Some(Datum::Bytes(key)) = rows[size - 1].get(columns.len()) {
                self.last_key = key.to_vec();
            }
            self.unreplicated = positions.take_unreplicated(client).await;
            let next =
                Self { ts: run.reading.at().0, skipped: self.skipped.saturating_add(self.size), ..self };
            run.reading.summary().next = next.encode();
        }
        rows.iter_mut().for_each(|row| row.truncate(columns.len()));
        Ok(Answer::of("SELECT", columns, rows).with_context(run.context()).with_statistics(&run.reading))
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

/// Extends the order of the result by all other columns, so that every run has the same one.
fn break_ties(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    Ok(plan.transform_down(|node| {
        Ok(match node {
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
            LogicalPlan::Projection(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Limit(_) => Transformed::no(node),
            _ => Transformed::new(node, false, TreeNodeRecursion::Stop),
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
            let page = Page { statement_hash: 1, ts, size: 10, skipped: 20, last_key, unreplicated };
            let token = page.encode();
            prop_assert_eq!(Page::decode(&token, 1), Some(page));
            prop_assert_eq!(Page::decode(&token, 2), None);
            prop_assert_eq!(Page::decode(&token[..cut], 1), None);
        }
    }
}
