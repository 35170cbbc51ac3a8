//! The operators of subqueries in a logical plan.

use super::parameter::Parameter;
use super::recursion::Seen;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, TableScan, UserDefinedLogicalNodeCore};
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// What an expression asks of a subquery.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Test {
    Scalar,
    Exists,
    In,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Step {
    /// Adds a column with the result of the subplan. The expressions are the arguments, the condition under which
    /// the result is needed, and the left operand of `IN`.
    Apply { test: Test, column: String },
    /// Joins each row to those of the subplan. The expressions are the arguments.
    Lateral { is_outer: bool },
    /// `OFFSET` and `LIMIT`, which are the columns of the subplan's only row.
    Slice,
    /// Keeps the rows of its input. The expressions are pairs of a key and the value to look up. `scan` is the input
    /// with its conditions on parameters, if it is a scan.
    Cache { scan: Option<Box<TableScan>> },
    /// Drops the rows that a term of a recursive query repeats. The expression is their key.
    Unique { seen: Seen, is_first: bool },
    /// Returns each row as a batch.
    RowByRow,
    /// Computes rows with these columns, one at a time. The expressions are their cells.
    Values(DFSchemaRef),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Node {
    pub(crate) step: Step,
    pub(crate) parameters: Vec<Parameter>,
    /// On the rows of the first input.
    pub(crate) exprs: Vec<Expr>,
    /// The second is the subplan.
    pub(crate) inputs: Vec<Arc<LogicalPlan>>,
    pub(crate) schema: DFSchemaRef,
}

impl Node {
    pub(crate) fn new(
        step: Step,
        parameters: Vec<Parameter>,
        exprs: Vec<Expr>,
        inputs: Vec<LogicalPlan>,
    ) -> Result<Self> {
        let shown = inputs.iter().take(if matches!(step, Step::Lateral { .. }) { 2 } else { 1 });
        let mut fields: Vec<_> = shown
            .map(|input| if let Step::Values(schema) = &step { schema } else { input.schema() })
            .flat_map(|schema| schema.iter())
            .map(|(table, field)| (table.cloned(), Arc::new(Field::clone(field).with_nullable(true))))
            .collect();
        if let Step::Apply { test, column } = &step {
            let kind = match test {
                Test::Scalar => inputs[1].schema().field(0).data_type().clone(),
                Test::Exists | Test::In => DataType::Boolean,
            };
            fields.push((None, Arc::new(Field::new(column, kind, true))));
        }
        let schema = Arc::new(DFSchema::new_with_metadata(fields, inputs[0].schema().metadata().clone())?);
        Ok(Self { step, parameters, exprs, inputs: inputs.into_iter().map(Arc::new).collect(), schema })
    }

    pub(crate) fn of(plan: &LogicalPlan) -> Option<&Self> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }

    /// Whether its subplan runs for each row.
    pub(crate) fn repeats(&self) -> bool {
        !self.parameters.is_empty() || matches!(self.step, Step::Lateral { .. })
    }

    /// Its input, if it treats each row of it on its own.
    pub(crate) fn outer(&self) -> Option<&LogicalPlan> {
        matches!(self.step, Step::Apply { .. } | Step::Lateral { .. }).then(|| &*self.inputs[0])
    }

    /// The column that it adds, if it does nothing else.
    pub(crate) fn column(&self) -> Option<&str> {
        if let Step::Apply { column, .. } = &self.step { Some(column) } else { None }
    }

    /// Replaces the first input.
    pub(crate) fn with_outer(&self, outer: LogicalPlan) -> Result<LogicalPlan> {
        let subplan = self.inputs[1..].iter().map(|input| LogicalPlan::clone(input));
        Ok(self
            .with_exprs_and_inputs(self.exprs.clone(), [outer].into_iter().chain(subplan).collect())?
            .into())
    }
}

impl From<Node> for LogicalPlan {
    fn from(node: Node) -> Self {
        Self::Extension(Extension { node: Arc::new(node) })
    }
}

impl PartialOrd for Node {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl UserDefinedLogicalNodeCore for Node {
    fn name(&self) -> &str {
        match self.step {
            Step::Apply { .. } => "Apply",
            Step::Lateral { .. } => "LateralJoin",
            Step::Slice => "Slice",
            Step::Cache { .. } => "Cache",
            Step::Unique { .. } => "Unique",
            Step::RowByRow => "RowByRow",
            Step::Values(_) => "Values",
        }
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.inputs.iter().map(AsRef::as_ref).collect()
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        self.exprs.clone()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.name())?;
        if let Step::Apply { test, column } = &self.step {
            write!(f, "{column}={test:?}, ")?;
        }
        let exprs: Vec<_> = self.exprs.iter().map(|expr| expr.clone().unalias().to_string()).collect();
        write!(f, "on=[{}]", exprs.join(", "))
    }

    fn with_exprs_and_inputs(&self, exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        Self::new(self.step.clone(), self.parameters.clone(), exprs, inputs)
    }

    fn necessary_children_exprs(&self, needed: &[usize]) -> Option<Vec<Vec<usize>>> {
        if let Step::Unique { .. } = self.step {
            return Some(vec![needed.to_vec()]);
        }
        let [outer, subplan] = &self.inputs[..] else { return None };
        let width = outer.schema().fields().len();
        let of_subplan = match self.step {
            Step::Lateral { .. } => needed.iter().filter_map(|place| place.checked_sub(width)).collect(),
            _ => (0..subplan.schema().fields().len()).collect(),
        };
        Some(vec![needed.iter().copied().filter(|place| *place < width).collect(), of_subplan])
    }
}
