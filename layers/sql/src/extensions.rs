//! Makes the physical plans of our own operators.

use crate::sets::ProjectSet;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::execution::context::QueryPlanner;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::{ExecutionPlan, Partitioning, PlanProperties};
use datafusion::physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Extensions;

#[async_trait::async_trait]
impl QueryPlanner for Extensions {
    async fn create_physical_plan(
        &self,
        plan: &LogicalPlan,
        session: &dyn Session,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(Self)])
            .create_physical_plan(plan, session)
            .await
    }
}

#[async_trait::async_trait]
impl ExtensionPlanner for Extensions {
    async fn plan_extension(
        &self,
        planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        logical: &[&LogicalPlan],
        inputs: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        context: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        if let Some(node) = node.as_any().downcast_ref::<crate::subqueries::Node>() {
            return node.physical(inputs, session).map(Some);
        }
        let Some(set) = node.as_any().downcast_ref::<ProjectSet>() else { return Ok(None) };
        let physical = |expr| planner.create_physical_expr(&expr, logical[0].schema(), session, context);
        let arguments = node.expressions().into_iter().map(physical).collect::<Result<_>>()?;
        Ok(Some(set.physical(Arc::clone(&inputs[0]), arguments)))
    }
}

/// The properties of an operator that streams one partition.
pub(crate) fn one_partition(schema: SchemaRef, order: Option<LexOrdering>) -> Arc<PlanProperties> {
    let (columns, one) =
        (EquivalenceProperties::new_with_orderings(schema, order), Partitioning::UnknownPartitioning(1));
    Arc::new(PlanProperties::new(columns, one, EmissionType::Incremental, Boundedness::Bounded))
}
