//! The logical plan of a merge join.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Field};
use datafusion::common::{Column, DFSchema, DFSchemaRef, Result as DfResult, internal_datafusion_err};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};

use super::Matching;

/// One input of a merge join.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JoinSide {
    /// The plan that returns its rows.
    pub plan: LogicalPlan,
    /// Grouping keys, of the same types on both sides. NULL matches nothing.
    pub keys: Vec<Expr>,
    /// The compared time. It must not decrease in the order of `order`.
    pub time: Expr,
    /// The primary key: the sort order within a group.
    pub order: Vec<Expr>,
}

impl JoinSide {
    fn expressions(&self) -> impl Iterator<Item = &Expr> {
        self.keys.iter().chain([&self.time]).chain(&self.order)
    }

    fn rebuilt(&self, plan: Option<LogicalPlan>, exprs: &mut impl Iterator<Item = Expr>) -> Option<Self> {
        let keys = exprs.by_ref().take(self.keys.len()).collect();
        let time = exprs.next()?;
        let order = exprs.by_ref().take(self.order.len()).collect();
        Some(Self { plan: plan?, keys, time, order })
    }
}

/// A merge join.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MergeJoin {
    /// The side for whose rows matches are searched.
    pub driving: JoinSide,
    /// The side that supplies the matches.
    pub other: JoinSide,
    /// Which rows match.
    pub matching: Matching,
    /// A further condition on both sides. Only for a semi join.
    pub residual: Option<Expr>,
    /// Makes the names of the appended columns unique.
    pub number: usize,
}

impl MergeJoin {
    /// The output column that numbers the driving rows.
    pub fn driving_row(&self) -> Column {
        Column::new_unqualified(format!("jd{}", self.number))
    }

    /// The output column that numbers the output rows.
    pub fn output_row(&self) -> Column {
        Column::new_unqualified(format!("jo{}", self.number))
    }

    /// The join at the root of `plan`, if there is one.
    pub fn of(plan: &LogicalPlan) -> Option<&Self> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref::<MergeJoinNode>().map(|node| &node.join)
    }

    /// The logical plan of the join.
    pub fn into_plan(self) -> DfResult<LogicalPlan> {
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(MergeJoinNode::new(self)?) }))
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct MergeJoinNode {
    pub(super) join: MergeJoin,
    pub(super) schema: DFSchemaRef,
}

impl MergeJoinNode {
    fn new(join: MergeJoin) -> DfResult<Self> {
        let driving =
            join.driving.plan.schema().iter().map(|(table, field)| (table.cloned(), Arc::clone(field)));
        let other = join.other.plan.schema().iter();
        let other = other
            .map(|(table, field)| (table.cloned(), Arc::new(field.as_ref().clone().with_nullable(true))));
        let numbers = [join.driving_row(), join.output_row()]
            .map(|column| (None, Arc::new(Field::new(column.name, Arrow::Int64, false))));
        let fields = driving.chain(other).chain(numbers).collect();
        let schema = Arc::new(DFSchema::new_with_metadata(fields, Default::default())?);
        Ok(Self { join, schema })
    }
}

impl PartialOrd for MergeJoinNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

// DataFusion can push a filter only to all inputs of an extension node. The default, which pushes no condition on a
// column, is therefore kept, and the planner moves the conditions itself.
impl UserDefinedLogicalNodeCore for MergeJoinNode {
    fn name(&self) -> &str {
        "MergeJoin"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.join.driving.plan, &self.join.other.plan]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        let MergeJoin { driving, other, residual, .. } = &self.join;
        driving.expressions().chain(other.expressions()).chain(residual).cloned().collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MergeJoin: {:?}", self.join.matching)
    }

    fn with_exprs_and_inputs(&self, exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> DfResult<Self> {
        let (mut exprs, mut inputs) = (exprs.into_iter(), inputs.into_iter());
        let mut rebuild = |side: &JoinSide| {
            side.rebuilt(inputs.next(), &mut exprs)
                .ok_or_else(|| internal_datafusion_err!("incomplete merge join"))
        };
        let (driving, other) = (rebuild(&self.join.driving)?, rebuild(&self.join.other)?);
        let MergeJoin { matching, number, .. } = self.join;
        Self::new(MergeJoin { driving, other, matching, residual: exprs.next(), number })
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        let width = |side: &JoinSide| side.plan.schema().fields().len();
        let (driving, other) = (width(&self.join.driving), width(&self.join.other));
        let within = |start: usize, count: usize| {
            output_columns
                .iter()
                .filter_map(|index| index.checked_sub(start))
                .filter(|index| *index < count)
                .collect()
        };
        Some(vec![within(0, driving), within(driving, other)])
    }
}
