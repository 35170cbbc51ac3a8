//! Makes the physical plans of our own operators.

use crate::expr::sets::ProjectSet;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, TableScan, UserDefinedLogicalNode};
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::{ExecutionPlan, Partitioning, PlanProperties};
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use futures::future::BoxFuture;
use std::future::ready;
use std::sync::Arc;

pub(crate) type Plan = Arc<dyn ExecutionPlan>;

/// The tables as the statement that runs a plan sees them.
pub(crate) trait Storage: std::fmt::Debug + Send + Sync {
    fn plan_scan(self: Arc<Self>, node: TableScan) -> Result<Plan>;

    /// The rows that all its scans have read so far.
    fn rows_read(&self) -> u64;
}

pub(crate) fn physical_planner(storage: Arc<dyn Storage>) -> DefaultPhysicalPlanner {
    DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(Extensions(storage))])
}

struct Extensions(Arc<dyn Storage>);

// Under the lifetime bounds of these methods, rustc takes seconds to prove a future `Send`. So they have no async body.
impl ExtensionPlanner for Extensions {
    fn plan_table_scan<'a: 'f, 'b: 'f, 'c: 'f, 'd: 'f, 'e: 'f, 'f>(
        &'a self,
        _: &'b dyn PhysicalPlanner,
        node: &'c TableScan,
        _: &'d dyn Session,
        _: &'e PhysicalPlanningContext,
    ) -> BoxFuture<'f, Result<Option<Plan>>> {
        Box::pin(ready(Arc::clone(&self.0).plan_scan(node.clone()).map(Some)))
    }

    fn plan_extension<'a: 'f, 'b: 'f, 'c: 'f, 'd: 'f, 'e: 'f, 'g: 'f, 'h: 'f, 'i: 'f, 'f>(
        &'a self,
        planner: &'b dyn PhysicalPlanner,
        node: &'c dyn UserDefinedLogicalNode,
        logical: &'d [&'e LogicalPlan],
        inputs: &'g [Plan],
        session: &'h dyn Session,
        context: &'i PhysicalPlanningContext,
    ) -> BoxFuture<'f, Result<Option<Plan>>> {
        let project = |set: &ProjectSet| {
            let physical = |expr| planner.create_physical_expr(&expr, logical[0].schema(), session, context);
            let arguments = node.expressions().into_iter().map(physical).collect::<Result<_>>()?;
            Ok(set.physical(Arc::clone(&inputs[0]), arguments))
        };
        let plan = match node.as_any().downcast_ref::<crate::expr::subplans::node::Node>() {
            Some(node) => Some(node.physical(inputs, session, Arc::clone(&self.0))),
            None => node.as_any().downcast_ref().map(project),
        };
        Box::pin(ready(plan.transpose()))
    }
}

/// The properties of an operator that streams one partition.
pub(crate) fn one_partition(schema: SchemaRef, order: Option<LexOrdering>) -> Arc<PlanProperties> {
    let (columns, one) =
        (EquivalenceProperties::new_with_orderings(schema, order), Partitioning::UnknownPartitioning(1));
    Arc::new(PlanProperties::new(columns, one, EmissionType::Incremental, Boundedness::Bounded))
}
