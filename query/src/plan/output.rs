//! The last steps of every SELECT: projection, order, limits.

use std::sync::Arc;

use compute::error::from_datafusion;
use compute::expr::{Ty, Typed};
use compute::function::json;
use compute::operator::node::OperatorNode;
use compute::operator::partition::PartitionLimit;
use datafusion::common::Column;
use datafusion::logical_expr::{Distinct, Expr as DfExpr, LogicalPlan, LogicalPlanBuilder, SortExpr};
use model::{Code, Error, Result};
use sql::ast::Limit;

use crate::binder::clauses::{BoundItem, SortKey};
use crate::plan::context::Context;
use crate::plan::{build, wide};

/// A result column while its query is planned.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    pub(crate) name: String,
    /// Its column in the plan.
    pub(crate) column: Column,
    pub(crate) ty: Ty,
    /// An expression without alias: an outer query has no name for it.
    pub(crate) nameless: bool,
    /// Rows are ordered by it, or could be: the timeline of an outer query.
    pub(crate) timeline: bool,
}

/// A planned query.
#[derive(Clone, Debug)]
pub(crate) struct Planned {
    pub(crate) plan: LogicalPlan,
    pub(crate) columns: Vec<Output>,
    /// Rows come in order of the timeline.
    pub(crate) ordered: bool,
}

/// What [`finish`] makes a result of.
pub(crate) struct Tail {
    pub(crate) plan: LogicalPlan,
    pub(crate) items: Vec<BoundItem>,
    pub(crate) distinct: bool,
    /// ORDER BY. Without that clause, keys that sort the rows of each partition before `natural` does.
    pub(crate) order: Vec<SortKey>,
    /// ORDER BY was there, even if nothing in it sorts.
    pub(crate) ordered: bool,
    /// Keys of PARTITION BY or GROUP BY.
    pub(crate) keys: Vec<Typed>,
    /// Rows of one partition are to lie together even without a limit.
    pub(crate) cluster: bool,
    /// Order inside a partition, or of the whole, where ORDER BY is absent.
    pub(crate) natural: Vec<DfExpr>,
    pub(crate) limit: Option<Limit>,
    pub(crate) slimit: Option<Limit>,
}

/// Projection, DISTINCT, order, limits.
pub(super) fn finish(cx: &Context<'_>, tail: Tail) -> Result<Planned> {
    let number = cx.unique();
    let Tail { plan, items, distinct, order, ordered, keys, cluster, natural, limit, slimit } = tail;
    let mut hidden = Hidden { number, items: &items, exprs: Vec::new(), distinct };
    let mut projection = Vec::with_capacity(items.len());
    let mut columns = Vec::with_capacity(items.len());
    for (index, item) in items.iter().enumerate() {
        let name = item_name(number, index);
        projection.push(item.value.expr.clone().alias(name.clone()));
        columns.push(Output {
            name: item.name.clone(),
            column: Column::new_unqualified(name),
            ty: item.value.ty,
            nameless: item.nameless,
            timeline: item.value.timeline,
        });
    }
    let per_partition = !ordered && !keys.is_empty() && (limit.is_some() || slimit.is_some());
    let mut sort = Vec::new();
    let mut partition_keys = Vec::new();
    if !ordered && (per_partition || cluster) {
        for key in keys {
            let key =
                hidden.sort(SortKey { json_member: key.ty.json_member, ..SortKey::ascending(key.expr) })?;
            partition_keys.extend(key.expr.column_refs().into_iter().cloned());
            sort.push(key);
        }
    }
    // An ORDER BY of constants does not sort, and leaves the rows in their natural order.
    let is_natural = !ordered || order.is_empty();
    for key in order {
        sort.push(hidden.sort(key)?);
    }
    if is_natural {
        for natural in natural.into_iter().filter(|_| !distinct) {
            sort.push(hidden.sort(SortKey::ascending(natural))?);
        }
    }
    let extra = !hidden.exprs.is_empty();
    projection.extend(hidden.exprs);
    let timeline = columns.iter().find(|c| c.timeline).map(|c| DfExpr::Column(c.column.clone()));
    let ordered_by_time = match (sort.first(), &timeline) {
        (Some(first), Some(timeline)) => first.asc && first.expr == *timeline,
        _ => false,
    };
    let project = if cx.depth.get() == 1 { wide::project } else { build::project };
    let mut plan = project(plan, projection)?;
    if distinct {
        plan = LogicalPlan::Distinct(Distinct::All(Arc::new(plan)));
    }
    if per_partition {
        let indices =
            partition_keys.iter().filter_map(|key| plan.schema().index_of_column(key).ok()).collect();
        let operator = PartitionLimit { keys: indices, limit, partitions: slimit };
        plan = OperatorNode::plan(plan, sort, Arc::new(operator)).map_err(from_datafusion)?;
    } else {
        if !sort.is_empty() {
            // DataFusion removes a sort without a fetch if an outer query needs no order, even below a limit.
            // The outermost sort is safe, and without a fetch it can spill.
            let fetch =
                limit.map(|limit| saturating(limit.offset.saturating_add(limit.count.unwrap_or(u64::MAX))));
            plan = build::sort(plan, sort, fetch.filter(|rows| *rows > 0 && cx.depth.get() > 1));
        }
        let mut builder = LogicalPlanBuilder::from(plan);
        // With ORDER BY everything is one slice.
        let nothing = slimit.is_some_and(|s| s.offset > 0 || s.count == Some(0));
        if nothing {
            builder = builder.limit(0, Some(0)).map_err(from_datafusion)?;
        }
        if let Some(limit) = limit {
            builder = builder
                .limit(saturating(limit.offset), limit.count.map(saturating))
                .map_err(from_datafusion)?;
        }
        plan = builder.build().map_err(from_datafusion)?;
    }
    if extra {
        let visible: Vec<DfExpr> = columns.iter().map(|c| DfExpr::Column(c.column.clone())).collect();
        plan = project(plan, visible)?;
    }
    Ok(Planned { plan, columns, ordered: ordered_by_time })
}

/// The plan of the outermost query, with JSON members formatted for the result.
pub(super) fn print_json_members(planned: Planned) -> Result<LogicalPlan> {
    if !planned.columns.iter().any(|output| output.ty.json_member) {
        return Ok(planned.plan);
    }
    let printed = planned.columns.into_iter().map(|output| {
        let name = format!("p{}", output.column.name);
        json::printed(Typed::column(output.column, output.ty)).expr.alias(name)
    });
    build::project(planned.plan, printed.collect())
}

fn saturating(count: u64) -> usize {
    // DataFusion's optimizer takes limits for signed.
    usize::try_from(count.min(i64::MAX.unsigned_abs())).unwrap_or(usize::MAX)
}

fn item_name(number: usize, index: usize) -> String {
    format!("o{number}_{index}")
}

/// Columns that only sorting needs.
struct Hidden<'a> {
    number: usize,
    items: &'a [BoundItem],
    exprs: Vec<DfExpr>,
    distinct: bool,
}

impl Hidden<'_> {
    /// The sort key over the projection's columns.
    fn sort(&mut self, key: SortKey) -> Result<SortExpr> {
        let name = match self.items.iter().position(|i| i.value.expr == key.value) {
            Some(index) => item_name(self.number, index),
            None if self.distinct => return Err(Error::of(Code::NotSelected)),
            None => {
                let name = format!("s{}_{}", self.number, self.exprs.len());
                self.exprs.push(key.value.alias(name.clone()));
                name
            }
        };
        let column = DfExpr::Column(Column::new_unqualified(name));
        let value = if key.json_member { json::sort_key(column) } else { column };
        Ok(SortExpr::new(value, !key.descending, key.nulls_first))
    }
}
