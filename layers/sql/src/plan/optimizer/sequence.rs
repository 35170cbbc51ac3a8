//! Keeps the order of subqueries and of `UNION ALL`, on which users of PostgreSQL rely.
//!
//! DataFusion drops a sort that no operator requires, and runs the inputs of a union at the same time. It also
//! derives a wrong order for some joins.

use crate::expr::trees::{any_node, reads_table, runs_effects};
use crate::plan::extensions::{Plan, one_partition};
use crate::traversal::Tree as _;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, OrderingRequirements, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter_pushdown::{FilterDescription, FilterPushdownPhase};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, ExecutionPlanProperties as _,
    InputDistributionRequirements, PlanProperties,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::fmt;
use std::sync::Arc;

/// Whether a plan has parameters or effects, or an operator that sees the order of a subquery or of a function's rows.
pub(crate) fn must_be_serial(plan: &LogicalPlan) -> bool {
    let sorts = |plan: &LogicalPlan| any_node(plan, |node| matches!(node, LogicalPlan::Sort(_)));
    let mut top = plan;
    while let LogicalPlan::Projection(_) | LogicalPlan::Limit(_) | LogicalPlan::SubqueryAlias(_) = top {
        top = top.inputs()[0];
    }
    super::repeats(plan) || top.inputs().into_iter().any(sorts) || !reads_table(plan) || runs_effects(plan)
}

/// The steps around the rule with which DataFusion places sorts.
#[derive(Debug)]
pub(super) enum KeepOrder {
    Before,
    /// Hides the order of a hash join's build side. DataFusion appends it to that of the probe side, which is wrong
    /// where probe rows tie.
    OfProbeSide,
    After,
}

impl PhysicalOptimizerRule for KeepOrder {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let has_order = |node: &Plan| {
            Ok(node.output_ordering().is_some() || node.required_input_ordering().iter().any(Option::is_some))
        };
        let rewrite = |node: Plan| {
            let replacement = match self {
                Self::Before if config.execution.target_partitions > 1 => None,
                Self::Before if node.is::<UnionExec>() => {
                    Some(Sequence::of(Arc::clone(&node), Needs::Nothing))
                }
                Self::Before => node
                    .downcast_ref::<SortExec>()
                    .map(|sort| Sequence::of(Arc::clone(&node), Needs::Order(sort.expr().clone()))),
                Self::OfProbeSide => match node.downcast_ref::<HashJoinExec>() {
                    Some(join) if join.left().exists(has_order)? => {
                        let build = Sequence::of(Arc::clone(join.left()), Needs::OnePartition);
                        let inputs = vec![build, Arc::clone(join.right())];
                        Some(replace_children_if_necessary(Arc::clone(&node), inputs)?)
                    }
                    _ => None,
                },
                Self::After => node
                    .downcast_ref::<Sequence>()
                    .filter(|it| matches!(it.needs, Needs::Order(_)))
                    .map(|it| Arc::clone(&it.input)),
            };
            Ok(replacement.map_or(Transformed::no(node), Transformed::yes))
        };
        plan.transform_up(rewrite).data()
    }

    fn name(&self) -> &str {
        "KeepOrder"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// What a [`Sequence`] requires of its input.
#[derive(Clone, Debug)]
enum Needs {
    Nothing,
    OnePartition,
    /// Only in a serial plan. It is the only order that a sequence declares.
    Order(LexOrdering),
}

impl Needs {
    fn order(&self) -> Option<LexOrdering> {
        if let Self::Order(order) = self { Some(order.clone()) } else { None }
    }
}

/// Reads the partitions of its input one after the other.
#[derive(Debug)]
struct Sequence {
    input: Plan,
    needs: Needs,
    properties: Arc<PlanProperties>,
}

impl Sequence {
    fn of(input: Plan, needs: Needs) -> Plan {
        let properties = one_partition(input.schema(), needs.order());
        Arc::new(Self { input, needs, properties })
    }
}

impl DisplayAs for Sequence {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Sequence {
    fn name(&self) -> &str {
        "Sequence"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![self.needs.order().map(Into::into)]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![match self.needs {
            Needs::OnePartition => Distribution::SinglePartition,
            Needs::Nothing | Needs::Order(_) => Distribution::UnspecifiedDistribution,
        }])
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    /// The keys of a join may narrow a sorted scan. They must not pass a limit, and computed keys could fail there.
    fn gather_filters_for_pushdown(
        &self,
        _: FilterPushdownPhase,
        filters: Vec<Arc<dyn PhysicalExpr>>,
        _: &ConfigOptions,
    ) -> Result<FilterDescription> {
        if matches!(self.needs, Needs::Order(_))
            && filters.iter().flat_map(|filter| filter.children()).all(|key| key.is::<Column>())
            && !self.input.exists(|node| Ok(node.fetch().is_some()))?
        {
            return FilterDescription::from_children(filters, &self.children());
        }
        Ok(FilterDescription::all_unsupported(&filters, &self.children()))
    }

    fn with_new_children(self: Arc<Self>, mut inputs: Vec<Plan>) -> Result<Plan> {
        Ok(Self::of(inputs.swap_remove(0), self.needs.clone()))
    }

    fn execute(&self, _: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (input, partitions) =
            (Arc::clone(&self.input), self.input.output_partitioning().partition_count());
        let parts =
            stream::iter(0..partitions).map(move |partition| input.execute(partition, Arc::clone(&task)));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), parts.try_flatten())))
    }
}
