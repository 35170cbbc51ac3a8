//! Set-returning functions as an operator.
//!
//! | File | What it holds |
//! |---|---|
//! | `exec.rs` | computes the rows on demand, batch by batch |

mod exec;

use super::arrays::field;
use super::typed::routine::{Action, Routine};
use super::typed::{Bound, Typer};
use datafusion::arrow::datatypes::{Fields, Schema};
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use ebla_schema::{Column, Type};
use std::cmp::Ordering;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

/// Repeats each row of `input` for the results of `calls`, which advance together. Shorter results end in NULLs.
///
/// The output has the input's columns, an unqualified column of the given name for each call, and then a `bigint`
/// that counts from 1 if `ordinality` names one. A scalar function has one result.
pub(crate) fn expand(
    typer: &Typer,
    input: LogicalPlan,
    calls: Vec<(String, Bound)>,
    ordinality: Option<String>,
) -> crate::error::Result<LogicalPlan> {
    let (mut routines, mut arguments, mut added) = (Vec::new(), Vec::new(), Vec::new());
    for (name, call) in calls {
        let (exprs, types): (Vec<_>, _) = call.arguments.into_iter().map(|it| (it.expr, it.kind)).unzip();
        arguments.extend(exprs);
        added.push(Column::new(name, call.result.clone()));
        routines.push(Routine::new(
            Action::Call(call.function),
            types,
            call.result,
            Arc::clone(&typer.context),
        ));
    }
    added.extend(ordinality.map(|name| Column::new(name, Type::Bigint)));
    let node = ProjectSet::new(input, routines.into(), arguments, added.iter().map(field).collect())?;
    Ok(LogicalPlan::Extension(Extension { node: Arc::new(node) }))
}

/// The logical operator.
#[derive(PartialEq, Eq, Hash, Debug)]
pub(crate) struct ProjectSet {
    input: LogicalPlan,
    routines: Arc<[Routine]>,
    /// Those of all routines, one after the other.
    arguments: Vec<Expr>,
    added: Fields,
    schema: DFSchemaRef,
}

impl ProjectSet {
    fn new(
        input: LogicalPlan,
        routines: Arc<[Routine]>,
        arguments: Vec<Expr>,
        added: Fields,
    ) -> Result<Self> {
        let schema = input.schema().join(&DFSchema::try_from(Schema::new(added.clone()))?)?;
        // Rows repeat, so no key of the input stays unique.
        let schema = Arc::new(
            schema.with_functional_dependencies(datafusion::common::FunctionalDependencies::empty())?,
        );
        Ok(Self { input, routines, arguments, added, schema })
    }
}

impl PartialOrd for ProjectSet {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl UserDefinedLogicalNodeCore for ProjectSet {
    fn name(&self) -> &str {
        "ProjectSet"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        self.arguments.clone()
    }

    fn prevent_predicate_push_down_columns(&self) -> HashSet<String> {
        self.added.iter().map(|field| field.name().clone()).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }

    fn with_exprs_and_inputs(&self, arguments: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        Self::new(inputs.remove(0), Arc::clone(&self.routines), arguments, self.added.clone())
    }

    fn necessary_children_exprs(&self, output: &[usize]) -> Option<Vec<Vec<usize>>> {
        let inherited = self.input.schema().fields().len();
        Some(vec![output.iter().copied().filter(|index| *index < inherited).collect()])
    }
}
