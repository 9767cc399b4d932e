//! Chooses how `count(DISTINCT tag)` is computed.
//!
//! DataFusion groups by the keys and the tag, and then counts those groups. Block sums can answer that if all keys are
//! tags. With a window among them, there is a group for each table and window, and a set of each window's tags is cheaper.

use arrow_schema::DataType;
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, LogicalPlan};
use datafusion::optimizer::single_distinct_to_groupby::SingleDistinctToGroupBy;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::plan::labels::has_label;

/// Wraps [`SingleDistinctToGroupBy`], and has its name.
#[derive(Debug, Default)]
pub(crate) struct DistinctToGroups(SingleDistinctToGroupBy);

impl OptimizerRule for DistinctToGroups {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        match &plan {
            LogicalPlan::Aggregate(aggregate) if prefers_sets(aggregate) => Ok(Transformed::no(plan)),
            _ => self.0.rewrite(plan, config),
        }
    }
}

/// Whether it counts the distinct values of a text label, by keys of which some vary within a table.
fn prefers_sets(Aggregate { input, group_expr, aggr_expr, .. }: &Aggregate) -> bool {
    let reads_labels = |expr: &Expr| expr.column_refs().into_iter().all(|column| has_label(input, column));
    let is_text = |expr: &Expr| {
        matches!(expr.get_type(input.schema()), Ok(DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View))
    };
    let counts_label = |expr: &Expr| {
        matches!(expr, Expr::AggregateFunction(call) if call.params.distinct
            && call.func.name() == "count"
            && matches!(call.params.args.as_slice(), [arg] if is_text(arg) && reads_labels(arg)))
    };
    aggr_expr.iter().any(counts_label) && !group_expr.iter().all(reads_labels)
}
