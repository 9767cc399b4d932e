//! Plans `time_bucket_gapfill`, `locf` and `interpolate`. The gaps are filled after HAVING and before window functions.

use std::slice::from_ref;
use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use compute::error::to_datafusion;
use compute::function::standard::gap_fill::{GAPFILL, INTERPOLATE, LOCF};
use compute::operator::gap_fill::{GapFill, GapValue};
use compute::operator::node::OperatorNode;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, DataFusionError, Result as DfResult, ScalarValue, internal_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprSchemable as _, LogicalPlan, LogicalPlanBuilder, Projection, cast, lit,
};
use model::{Code, Error};

use super::gap_fill_range::buckets;
use super::source::column_named;
use super::types::TimeTypes;

/// Inserts the operator into each SELECT that groups by `time_bucket_gapfill`. Runs on the plan as it was written.
pub(super) fn plan(plan: LogicalPlan, times: TimeTypes) -> DfResult<LogicalPlan> {
    let found = plan.walk_with_subqueries(&mut |node| match node {
        LogicalPlan::Aggregate(aggregate) if calls(&aggregate.group_expr, &[GAPFILL])? => {
            Ok(TreeNodeRecursion::Stop)
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    if found != TreeNodeRecursion::Stop {
        return Ok(plan);
    }
    let rewrite = |node: LogicalPlan| {
        let grouping = match &node {
            LogicalPlan::Projection(_) | LogicalPlan::Distinct(Distinct::On(_)) => {
                grouping_below(&node).cloned()
            }
            LogicalPlan::Sort(_) if calls(&node.expressions(), &[LOCF, INTERPOLATE])? => {
                return Err(misplaced("locf or interpolate in ORDER BY", "select it, and order by its name"));
            }
            _ => None,
        };
        match grouping {
            Some(aggregate) if calls(&aggregate.group_expr, &[GAPFILL])? => {
                Select { aggregate, times, filled: Vec::new() }.plan(node)
            }
            // Columns may have become nullable.
            _ => node.recompute_schema(),
        }
    };
    plan.rewrite_up_with_subqueries(&mut |node| rewrite(node).map(Transformed::yes)).data()
}

fn misplaced(what: &str, hint: &str) -> DataFusionError {
    to_datafusion(Error::text(Code::FillNotAllowed, format!("cannot fill gaps: {what}")).hint(hint))
}

fn call_of<'e>(expr: &'e Expr, names: &[&str]) -> Option<&'e ScalarFunction> {
    match expr {
        Expr::ScalarFunction(call) if names.contains(&call.name()) => Some(call),
        _ => None,
    }
}

/// Whether any of `exprs` contains a call of one of `names`.
fn calls(exprs: &[Expr], names: &[&str]) -> DfResult<bool> {
    for expr in exprs {
        if expr.any_node(&mut |part| Ok(call_of(part, names).is_some()))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The aggregation of the SELECT whose list is `node`.
fn grouping_below(node: &LogicalPlan) -> Option<&Aggregate> {
    match node.inputs().pop()? {
        LogicalPlan::Aggregate(aggregate) => Some(aggregate),
        input @ (LogicalPlan::Filter(_) | LogicalPlan::Window(_)) => grouping_below(input),
        _ => None,
    }
}

/// Whether `node` is the aggregation or its HAVING.
fn is_grouping(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Filter(filter) => is_grouping(&filter.input),
        other => matches!(other, LogicalPlan::Aggregate(_)),
    }
}

/// The name of a column that the operator fills, or with a `part` above zero, of one that it reads for that.
fn filled_name(index: usize, part: usize) -> String {
    format!("filled#{index}#{part}")
}

struct Select {
    aggregate: Aggregate,
    times: TimeTypes,
    /// The calls of `locf` and `interpolate`.
    filled: Vec<ScalarFunction>,
}

impl Select {
    /// Replaces the calls from `node` down to the grouping with columns of the operator.
    fn plan(&mut self, node: LogicalPlan) -> DfResult<LogicalPlan> {
        if is_grouping(&node) {
            return self.fill(node);
        }
        let names = NamePreserver::new(&node);
        let node = node.rewrite_expressions(&mut |expr| {
            let name = names.save(&expr);
            let expr = expr.rewrite_down(&mut |part| {
                let Some(call) = call_of(&part, &[LOCF, INTERPOLATE]) else {
                    return Ok(Transformed::no(part));
                };
                let index = self.filled.iter().position(|known| known == call).unwrap_or(self.filled.len());
                if index == self.filled.len() {
                    self.filled.push(call.clone());
                }
                Ok(Transformed::yes(column_named(&filled_name(index, 0))))
            })?;
            Ok(expr.update_data(|expr| name.restore(expr)))
        })?;
        node.data
            .rewrite_children(&mut |input| self.plan(input).map(Transformed::yes))?
            .data
            .recompute_schema()
    }

    /// The operator over `groups`.
    fn fill(&self, groups: LogicalPlan) -> DfResult<LogicalPlan> {
        let Aggregate { group_expr, aggr_expr, input, schema, .. } = &self.aggregate;
        if calls(aggr_expr, &[LOCF, INTERPOLATE])? {
            return Err(misplaced(
                "locf or interpolate in an aggregate",
                "put the aggregate inside, as in locf(avg(v))",
            ));
        }
        let mut found = group_expr
            .iter()
            .enumerate()
            .filter(|(_, key)| calls(from_ref(*key), &[GAPFILL]).unwrap_or(true));
        let plain = found.next().and_then(|(position, key)| Some((position, call_of(key, &[GAPFILL])?)));
        let (Some((position, call)), None) = (plain, found.next()) else {
            let hint =
                "use it once in GROUP BY, not inside an expression; compute with it in the select list";
            return Err(misplaced("this use of time_bucket_gapfill in GROUP BY", hint));
        };
        let mut columns: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
        let (keys, bucket) = (group_expr.len() - 1, columns.remove(position));
        let bucket_type = bucket.get_type(schema)?;
        columns.insert(keys, bucket);
        let sort = columns.iter().take(keys + 1).map(|key| key.clone().sort(true, true)).collect();
        let mut values = vec![GapValue::Null; columns.len() - keys - 1];
        for (index, call) in self.filled.iter().enumerate() {
            let (method, arguments) = self.method(call, &bucket_type)?;
            for (part, argument) in arguments.into_iter().enumerate() {
                values.push(if part == 0 { method } else { GapValue::Null });
                columns.push(argument.alias(filled_name(index, part)));
            }
        }
        let mut rows = LogicalPlan::Projection(Projection::try_new(columns.clone(), Arc::new(groups))?);
        if keys == 0 {
            rows = LogicalPlanBuilder::from(rows).union(group_row(columns, schema)?)?.build()?;
        }
        let buckets = buckets(call, &bucket_type, input, self.times).map(Arc::new);
        OperatorNode::plan(rows, sort, Arc::new(GapFill { keys, values, buckets }))
    }

    /// How to fill the column of `call`, and the columns that the operator needs for it.
    fn method(&self, call: &ScalarFunction, bucket_type: &Arrow) -> DfResult<(GapValue, Vec<Expr>)> {
        let (name, schema) = (call.name(), &self.aggregate.schema);
        let [value, rest @ ..] = call.args.as_slice() else { return internal_err!("a value expected") };
        if calls(&call.args, &[LOCF, INTERPOLATE])?
            || call.args.iter().flat_map(Expr::column_refs).any(|column| !schema.has_column(column))
        {
            let what = format!("locf, interpolate or a window function inside {name}");
            return Err(misplaced(&what, "compute it in an outer query"));
        }
        let keys = schema.columns().into_iter().zip(&self.aggregate.group_expr);
        let keys: Vec<_> =
            keys.filter(|(_, key)| call_of(key, &[GAPFILL]).is_none()).map(|(key, _)| key).collect();
        if rest.iter().flat_map(Expr::column_refs).any(|column| !keys.contains(column)) {
            let what = format!("an aggregate or the time bucket in the prev or next argument of {name}");
            return Err(misplaced(
                &what,
                "use a constant, or a subquery that refers to the other keys of GROUP BY",
            ));
        }
        let own = value.get_type(schema)?;
        let typed = |value: &Expr, to: &Arrow| cast(value.clone(), to.clone());
        let wrong = |hint: &str| Err(to_datafusion(Error::with(Code::ParameterType, name).hint(hint)));
        match rest {
            [before, option] => {
                let replaces_null = match option.as_literal() {
                    Some(ScalarValue::Boolean(Some(is_set))) => *is_set,
                    Some(other) if other.is_null() => false,
                    _ => return wrong("treat_null_as_missing must be true or false"),
                };
                Ok((GapValue::Previous { replaces_null }, vec![value.clone(), typed(before, &own)]))
            }
            _ if own.is_numeric() => {
                let neighbours = rest.iter().zip([bucket_type, &own].into_iter().cycle());
                let neighbours = neighbours.map(|(part, to)| typed(part, to));
                Ok((GapValue::Linear, [value.clone()].into_iter().chain(neighbours).collect()))
            }
            _ => wrong("only numbers can be interpolated; locf takes any type"),
        }
    }
}

/// The row that stands for the only group. It has the neighbours among `columns`, and is otherwise NULL.
fn group_row(columns: Vec<Expr>, schema: &DFSchema) -> DfResult<LogicalPlan> {
    let values = columns.into_iter().map(|column| {
        let reads_groups = column.any_column_refs();
        let null = || lit(ScalarValue::Null);
        Ok(if reads_groups {
            cast(null(), column.get_type(schema)?).alias(column.schema_name().to_string())
        } else {
            column
        })
    });
    let values = values.collect::<DfResult<_>>()?;
    Projection::try_new(values, Arc::new(LogicalPlanBuilder::empty(true).build()?))
        .map(LogicalPlan::Projection)
}
