//! Evaluates a correlated subquery of any shape once for each distinct value of the outer columns.
//!
//! DataFusion moves the conditions on outer columns to the top of a subquery, which is wrong across LIMIT, windows,
//! outer joins and most aggregates. Here the distinct values are joined at the bottom instead. Each operator passes them
//! on as its last columns, the *keys*, and works for each key separately.

use std::sync::Arc;

use compute::error::to_datafusion;
use compute::expr::binary;
use compute::function::conversion::Target;
use compute::tree::Tree as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{Column, DataFusionError, Result as DfResult};
use datafusion::functions_aggregate::expr_fn::{count, first_value};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, Distinct, DistinctOn, Expr, ExprSchemable as _, FetchType, Join, JoinType, Limit, LogicalPlan,
    LogicalPlanBuilder, Operator, Projection, SkipType, SortExpr, Union, Window, lit, when,
};
use model::Error;

use super::correlation::check_size;
use super::ordering::rows_between;
use super::source::column_named;
use super::subquery_order::with_sort_keys;
use super::types::TimeTypes;

/// The same rows as `subquery`, correlated only by one filter at the top. `outer` are the inputs of its operator.
pub(super) fn rows(subquery: &LogicalPlan, outer: &[LogicalPlan]) -> DfResult<LogicalPlan> {
    let mut join = DependentJoin::new(subquery, outer)?;
    let keyed = join.whole(subquery)?;
    join.correlated(keyed, columns_of(subquery))
}

/// As [`rows`], for a scalar subquery.
pub(super) fn value(
    subquery: &LogicalPlan,
    outer: &[LogicalPlan],
    times: TimeTypes,
) -> DfResult<LogicalPlan> {
    let mut join = DependentJoin::new(subquery, outer)?;
    let keyed = join.whole(subquery)?;
    let value = columns_of(subquery).pop().unwrap_or_default();
    let calls = vec![first_value(value, Vec::new()).alias("first#"), count(lit(1)).alias("rows#")];
    let keys = join.keys(&keyed);
    let condition = all_same(keys.clone(), join.references);
    let totals = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(keyed), keys, calls)?);
    let only = times.conversion(Target::OnlyRow).call(vec![column_named("first#"), column_named("rows#")]);
    LogicalPlanBuilder::from(totals).filter(condition)?.project([only.alias("value#")])?.build()
}

/// A LATERAL join as a plain one.
pub(super) fn lateral(lateral: &Join) -> DfResult<LogicalPlan> {
    if !matches!(lateral.join_type, JoinType::Inner | JoinType::Left) {
        return Err(refused("LATERAL in a RIGHT or FULL JOIN"));
    }
    let mut join = DependentJoin::new(&lateral.right, std::slice::from_ref(&*lateral.left))?;
    let right = join.whole(&lateral.right)?;
    let condition = all_same(join.columns.clone(), join.keys(&right));
    let joined = rejoined(lateral, lateral.left.as_ref().clone(), right, Some(condition))?;
    projected(joined, lateral.schema.columns().into_iter().map(Expr::Column).collect())
}

/// Whether `plan` refers to an outer query.
pub(super) fn is_correlated(plan: &LogicalPlan) -> bool {
    !plan.all_out_ref_exprs().is_empty()
}

/// The sort or the DISTINCT ON whose order `plan` has.
fn sorted_part(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    match plan {
        LogicalPlan::Sort(_) | LogicalPlan::Distinct(Distinct::On(DistinctOn { sort_expr: Some(_), .. })) => {
            Some(plan)
        }
        LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Limit(_) => sorted_part(plan.inputs().pop()?),
        _ => None,
    }
}

fn is_unordered_limit(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Limit(limit) = plan else { return false };
    let keeps_all = matches!(
        (limit.get_skip_type(), limit.get_fetch_type()),
        (Ok(SkipType::Literal(0)), Ok(FetchType::Literal(None)))
    );
    !keeps_all && sorted_part(plan).is_none()
}

fn refused(what: &str) -> DataFusionError {
    to_datafusion(Error::not_supported(what).hint("compute it in a subquery in FROM, and join that"))
}

fn columns_of(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

fn projected(input: LogicalPlan, exprs: Vec<Expr>) -> DfResult<LogicalPlan> {
    Projection::try_new(exprs, Arc::new(input)).map(LogicalPlan::Projection)
}

fn all_same(left: Vec<Expr>, right: Vec<Expr>) -> Expr {
    let pairs =
        left.into_iter().zip(right).map(|(left, right)| binary(left, Operator::IsNotDistinctFrom, right));
    conjunction(pairs).unwrap_or_else(|| lit(true))
}

fn rejoined(join: &Join, left: LogicalPlan, right: LogicalPlan, more: Option<Expr>) -> DfResult<LogicalPlan> {
    let joined = Join::try_new(
        Arc::new(left),
        Arc::new(right),
        join.on.clone(),
        conjunction(join.filter.clone().into_iter().chain(more)),
        join.join_type,
        join.join_constraint,
        join.null_equality,
        join.null_aware,
    );
    joined.map(LogicalPlan::Join)
}

struct DependentJoin<'a> {
    outer: &'a LogicalPlan,
    /// The references to outer columns, one for each key.
    references: Vec<Expr>,
    /// The same as columns of `outer`.
    columns: Vec<Expr>,
    /// The size of the subquery, which keeps the names of its keys apart from those of a subquery inside it.
    size: usize,
    /// How many sets of columns have been added. It makes their names unique.
    copies: usize,
}

impl<'a> DependentJoin<'a> {
    fn new(subquery: &LogicalPlan, outer: &'a [LogicalPlan]) -> DfResult<Self> {
        let [outer] = outer else { return Err(refused("this correlated subquery in a join condition")) };
        let references = subquery.all_out_ref_exprs();
        let columns = references.iter().map(|reference| match reference {
            Expr::OuterReferenceColumn(_, column) if outer.schema().has_column(column) => {
                Some(Expr::Column(column.clone()))
            }
            _ => None,
        });
        let Some(columns) = columns.collect::<Option<Vec<_>>>().filter(|_| !is_correlated(outer)) else {
            return Err(refused("this subquery inside another correlated subquery"));
        };
        check_size(outer)?;
        // The outer rows are read twice, and must be the same both times.
        let found = outer.walk(&mut |node| {
            let varies = node.expressions().iter().any(Expr::is_volatile) || is_unordered_limit(node);
            Ok(if varies { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        if found == TreeNodeRecursion::Stop {
            let what = "this correlated subquery for rows that random(), or LIMIT without ORDER BY, selects";
            return Err(to_datafusion(
                Error::not_supported(what).hint("select the rows with ORDER BY and LIMIT"),
            ));
        }
        Ok(Self { outer, references, columns, size: check_size(subquery)?, copies: 0 })
    }

    fn whole(&mut self, subquery: &LogicalPlan) -> DfResult<LogicalPlan> {
        let keyed = self.keyed(subquery)?;
        check_size(&keyed)?;
        Ok(keyed)
    }

    fn correlated(self, keyed: LogicalPlan, columns: Vec<Expr>) -> DfResult<LogicalPlan> {
        let condition = all_same(self.keys(&keyed), self.references);
        projected(LogicalPlanBuilder::from(keyed).filter(condition)?.build()?, columns)
    }

    /// The distinct values of the outer columns, under new names.
    fn values(&mut self) -> DfResult<LogicalPlan> {
        self.copies += 1;
        let named = |(index, column): (usize, &Expr)| {
            column.clone().alias(format!("key#{}#{}#{index}", self.size, self.copies))
        };
        let columns = self.columns.iter().enumerate().map(named).collect();
        LogicalPlanBuilder::from(projected(self.outer.clone(), columns)?).distinct()?.build()
    }

    fn keys(&self, keyed: &LogicalPlan) -> Vec<Expr> {
        let mut columns = columns_of(keyed);
        columns.split_off(columns.len().saturating_sub(self.references.len()))
    }

    /// `expr` with `keys` in place of the outer columns.
    fn bind(&self, expr: Expr, keys: &[Expr]) -> DfResult<Expr> {
        let bound = expr.rewrite_up(&mut |part| {
            Ok(match self.references.iter().zip(keys).find(|(reference, _)| **reference == part) {
                Some((_, key)) => Transformed::yes(key.clone()),
                None => Transformed::no(part),
            })
        });
        bound.data()
    }

    /// Binds the expressions that give the columns `names`, and keeps those names.
    fn bind_columns(&self, exprs: &[Expr], names: &[Column], keys: &[Expr]) -> DfResult<Vec<Expr>> {
        let bound = exprs.iter().zip(names).map(|(expr, name)| {
            Ok(match self.bind(expr.clone().unalias(), keys)? {
                Expr::Column(column) if column == *name => Expr::Column(column),
                other => other.alias_qualified(name.relation.clone(), &name.name),
            })
        });
        bound.collect()
    }

    fn bind_order(&self, order: &[SortExpr], keys: &[Expr]) -> DfResult<Vec<SortExpr>> {
        order.iter().map(|key| Ok(key.with_expr(self.bind(key.expr.clone(), keys)?))).collect()
    }

    /// The rows of `plan` for all keys, with its columns and then the keys. They have no order.
    fn keyed(&mut self, plan: &LogicalPlan) -> DfResult<LogicalPlan> {
        match plan {
            _ if !is_correlated(plan) => {
                LogicalPlanBuilder::from(plan.clone()).cross_join(self.values()?)?.build()
            }
            LogicalPlan::Subquery(subquery) => self.keyed(&subquery.subquery),
            LogicalPlan::Sort(sort) => self.keyed(&sort.input),
            LogicalPlan::SubqueryAlias(alias) => {
                LogicalPlanBuilder::from(self.keyed(&alias.input)?).alias(alias.alias.clone())?.build()
            }
            LogicalPlan::Filter(filter) => {
                let input = self.keyed(&filter.input)?;
                let condition = self.bind(filter.predicate.clone(), &self.keys(&input))?;
                LogicalPlanBuilder::from(input).filter(condition)?.build()
            }
            LogicalPlan::Projection(projection) => {
                let input = self.keyed(&projection.input)?;
                self.projection(projection, input)
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                LogicalPlanBuilder::from(self.keyed(input)?).distinct()?.build()
            }
            LogicalPlan::Union(union) => {
                let inputs = union.inputs.iter().map(|input| self.keyed(input).map(Arc::new));
                Union::try_new_with_loose_types(inputs.collect::<DfResult<_>>()?).map(LogicalPlan::Union)
            }
            LogicalPlan::Distinct(Distinct::On(distinct)) => self.distinct_on(distinct),
            LogicalPlan::Limit(limit) => self.limit(limit),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::Join(join) => self.join(join),
            _ => Err(refused("a column of the outer query in this part of a subquery")),
        }
    }

    fn projection(&self, projection: &Projection, input: LogicalPlan) -> DfResult<LogicalPlan> {
        let keys = self.keys(&input);
        let exprs = self.bind_columns(&projection.expr, &projection.schema.columns(), &keys)?;
        projected(input, [exprs, keys].concat())
    }

    fn distinct_on(&mut self, distinct: &DistinctOn) -> DfResult<LogicalPlan> {
        let input = self.keyed(&distinct.input)?;
        let keys = self.keys(&input);
        let on = distinct.on_expr.iter().map(|key| self.bind(key.clone(), &keys));
        let partition = keys.iter().cloned().map(Ok).chain(on).collect::<DfResult<_>>()?;
        let order = self.bind_order(distinct.sort_expr.as_deref().unwrap_or_default(), &keys)?;
        let exprs = self.bind_columns(&distinct.select_expr, &distinct.schema.columns(), &keys)?;
        projected(rows_between(input, partition, order, 0, Some(1))?, [exprs, keys].concat())
    }

    fn limit(&mut self, limit: &Limit) -> DfResult<LogicalPlan> {
        let (SkipType::Literal(skip), FetchType::Literal(fetch)) =
            (limit.get_skip_type()?, limit.get_fetch_type()?)
        else {
            return Err(refused("a computed LIMIT or OFFSET in a correlated subquery"));
        };
        if matches!(sorted_part(&limit.input), Some(LogicalPlan::Distinct(_))) {
            return Err(refused("DISTINCT ON with LIMIT in a correlated subquery"));
        }
        self.copies += 1;
        let (input, order) = with_sort_keys(&limit.input, &format!("limit#{}", self.copies))?
            .unwrap_or_else(|| (limit.input.as_ref().clone(), Vec::new()));
        let rows = self.keyed(&input)?;
        let keys = self.keys(&rows);
        let kept = rows_between(rows, keys.clone(), order, skip, fetch)?;
        projected(kept, [columns_of(&limit.input), keys].concat())
    }

    fn aggregate(&mut self, aggregate: &Aggregate) -> DfResult<LogicalPlan> {
        if matches!(aggregate.group_expr.first(), Some(Expr::GroupingSet(_))) {
            return Err(refused("GROUPING SETS, ROLLUP or CUBE in a correlated subquery"));
        }
        // Such a call belongs to the outer query.
        if aggregate.aggr_expr.iter().any(|call| call.contains_outer() && !call.any_column_refs()) {
            return Err(refused("an aggregate of outer columns in a subquery"));
        }
        let input = self.keyed(&aggregate.input)?;
        let (keys, names) = (self.keys(&input), aggregate.schema.columns());
        let groups = self.bind_columns(&aggregate.group_expr, &names, &keys)?;
        let calls =
            self.bind_columns(&aggregate.aggr_expr, names.get(groups.len()..).unwrap_or_default(), &keys)?;
        let grouped = Aggregate::try_new(Arc::new(input), [groups, keys.clone()].concat(), calls)?;
        if !aggregate.group_expr.is_empty() {
            let columns = names.into_iter().map(Expr::Column).chain(keys).collect();
            return projected(LogicalPlan::Aggregate(grouped), columns);
        }
        // Without GROUP BY, a key without rows has a result too.
        let values = self.values()?;
        let all_keys = self.keys(&values);
        let mut columns = Vec::new();
        for (call, name) in aggregate.aggr_expr.iter().zip(names) {
            let column = Expr::Column(name.clone());
            let Expr::AggregateFunction(call) = call.clone().unalias_nested().data else {
                return Err(refused("this aggregate in a correlated subquery"));
            };
            let empty = call.func.default_value(&column.get_type(&aggregate.schema)?)?;
            columns.push(match empty.is_null() {
                true => column,
                false => when(column.clone().is_null(), lit(empty)).otherwise(column)?.alias(name.name),
            });
        }
        let condition = all_same(all_keys.clone(), keys);
        let joined = LogicalPlanBuilder::from(values).join_on(
            LogicalPlan::Aggregate(grouped),
            JoinType::Left,
            [condition],
        )?;
        projected(joined.build()?, [columns, all_keys].concat())
    }

    fn window(&mut self, window: &Window) -> DfResult<LogicalPlan> {
        let input = self.keyed(&window.input)?;
        let (keys, names) = (self.keys(&input), window.schema.columns());
        let own = names.get(window.input.schema().fields().len()..).unwrap_or_default();
        let calls = self.bind_columns(&window.window_expr, own, &keys)?.into_iter().map(|call| {
            let partitioned = call.rewrite_up(&mut |mut part| {
                if let Expr::WindowFunction(call) = &mut part {
                    call.params.partition_by.extend(keys.iter().cloned());
                }
                Ok(Transformed::yes(part))
            });
            partitioned.data()
        });
        let windowed = Window::try_new(calls.collect::<DfResult<_>>()?, Arc::new(input))?;
        projected(LogicalPlan::Window(windowed), names.into_iter().map(Expr::Column).chain(keys).collect())
    }

    /// A side gets keys if it is correlated, if its rows stay without a match, or if the condition needs them.
    fn join(&mut self, join: &Join) -> DfResult<LogicalPlan> {
        let (keeps_left, keeps_right) = match join.join_type {
            JoinType::Inner => (join.filter.as_ref().is_some_and(Expr::contains_outer), false),
            JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti => (true, false),
            JoinType::Right => (false, true),
            _ => return Err(refused("a FULL JOIN of a correlated subquery")),
        };
        let mut side = |plan: &LogicalPlan, is_kept: bool| -> DfResult<(LogicalPlan, Option<Vec<Expr>>)> {
            if !is_kept && !is_correlated(plan) {
                return Ok((plan.clone(), None));
            }
            let keyed = self.keyed(plan)?;
            let keys = self.keys(&keyed);
            Ok((keyed, Some(keys)))
        };
        let ((left, left_keys), (right, right_keys)) =
            (side(&join.left, keeps_left)?, side(&join.right, keeps_right)?);
        let condition = left_keys.clone().zip(right_keys.clone()).map(|(left, right)| all_same(left, right));
        let keys = if keeps_right { right_keys } else { left_keys.or(right_keys) }.unwrap_or_default();
        let filter = join.filter.clone().map(|filter| self.bind(filter, &keys)).transpose()?;
        let columns = join.schema.columns().into_iter().map(Expr::Column).chain(keys);
        projected(rejoined(&Join { filter, ..join.clone() }, left, right, condition)?, columns.collect())
    }
}
