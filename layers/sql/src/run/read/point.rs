//! A query of one row needs no optimizer. One fragment filters the row and computes the result.

use super::{Reading, Scan, rows};
use crate::bind::source::Source;
use crate::catalog::table::Content;
use crate::plan::access::ranges::key_ranges;
use crate::plan::fragment::Term;
use datafusion::arrow::datatypes::Schema;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::TryStreamExt as _;
use std::sync::Arc;

/// The result of a plan, if it reads one row of one table, and a fragment can compute its expressions.
pub(crate) fn result(plan: &LogicalPlan, reading: &Arc<Reading>) -> Option<SendableRecordBatchStream> {
    let scan = Arc::new(scan(plan, reading)?);
    Some(Box::pin(RecordBatchStreamAdapter::new(
        Arc::clone(&scan.output),
        rows::batches(scan, true).err_into(),
    )))
}

fn scan(plan: &LogicalPlan, reading: &Arc<Reading>) -> Option<Scan> {
    let LogicalPlan::Projection(projection) = plan else { return None };
    let (conditions, input) = match &*projection.input {
        LogicalPlan::Filter(filter) => (std::slice::from_ref(&filter.predicate), &*filter.input),
        input => (&[][..], input),
    };
    let LogicalPlan::TableScan(node) = input else { return None };
    let source = Source::of(node).filter(|source| source.table.has_rows() && reading.pushes_down)?;
    let is_one_row = matches!(&source.table.content, Content::Given(rows) if rows.len() == 1)
        || matches!(&key_ranges(&source.table, conditions)[..], [range] if range.only_key().is_some());
    is_one_row.then_some(())?;
    let typing = ExprSimplifier::new(SimplifyContext::builder().build());
    let term = |expr: &Expr| Term::of(&typing.coerce(expr.clone(), input.schema()).ok()?);
    let mut scan = Scan::of(&TableScan { projection: Some(Vec::new()), ..node.clone() }, reading)?;
    scan.fragment.filters = conditions.iter().map(term).collect::<Option<_>>()?;
    scan.fragment.columns = projection.expr.iter().map(term).collect::<Option<_>>()?;
    let fields: Vec<_> = plan.schema().fields().iter().map(|it| (**it).clone().with_nullable(true)).collect();
    Some(Scan { conditions: conditions.to_vec(), output: Arc::new(Schema::new(fields)), ..scan })
}
