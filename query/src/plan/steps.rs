//! Adds the steps of counters to the input of an aggregation, and their events to that of any node, in both SQL modes.
//!
//! Steps are computed directly above the scan, so values and conditions are rewritten in terms of its columns. Every
//! condition stays where it is. Those that select readings or tables are also applied below the steps.
//!
//! This must run before the optimizer, which would move conditions on groups below the aggregation.

use std::collections::HashSet;
use std::sync::Arc;

use arrow_schema::DataType;
use compute::error::to_datafusion;
use compute::expr::{all_of, conjuncts};
use compute::function::conditional::opaque_operand;
use compute::function::counter::CounterCall;
use compute::operator::pushdown::time_range;
use compute::operator::scan::VnodeTable;
use compute::operator::steps::{Grouping, Series, Steps, StepsNode};
use compute::source::{ScanColumn, TimeRange};
use compute::tree::Tree as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, DFSchemaRef, DataFusionError, Result as DfResult, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    Expr, Filter, Join, JoinType, LogicalPlan, Projection, Subquery, SubqueryAlias, TableScan, cast, lit,
    when,
};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use model::{ColumnId, Error};

use super::context::Context;
use super::simplify::simplified;

/// Expression nodes that one subquery may add to the values and conditions. Nested ones multiply them.
const INLINED_MAX: usize = 1 << 14;

const IN_SUBQUERY: &str =
    "call the function in a subquery that reads the counter's table, and use its result in the outer query";

/// A call and its FILTER.
pub(super) type FilteredCall = (CounterCall, Option<Expr>);

/// `plan` with the same rows and more columns. Also returns the columns that each call reads for its result. `keys`
/// are what the rows will be grouped by.
pub(super) fn add_steps(
    cx: &Context<'_>,
    plan: LogicalPlan,
    calls: &[FilteredCall],
    keys: Vec<Expr>,
) -> DfResult<(LogicalPlan, Vec<Vec<Column>>)> {
    let series = calls.iter().map(|(call, _)| Series { counter: call.counter, function: call.function });
    let steps =
        Steps { id: cx.unique(), has_tables: false, series: series.collect(), grouping: Grouping::default() };
    let values = calls.iter().map(|(call, filter)| (call.value.clone(), filter.clone())).collect();
    let planner = Planner { cx, steps };
    let plan = planner.descend(plan, Demand { values, conditions: Vec::new(), keys })?;
    let columns = planner.columns(&plan)?;
    Ok((plan, columns))
}

fn refused(what: &str, hint: &str) -> DataFusionError {
    to_datafusion(Error::not_supported(format_args!("a counter function {what}")).hint(hint))
}

fn not_readings() -> DataFusionError {
    refused(
        "over rows that are grouped, limited, combined, joined by ASOF or WINDOW, or not stored in a table",
        IN_SUBQUERY,
    )
}

/// Stands for any column of another table.
fn foreign() -> Expr {
    Expr::Column(Column::new(Some("other#"), "other#"))
}

/// What the nodes above a plan ask of it, in terms of its columns.
struct Demand {
    /// The value and the FILTER of each call.
    values: Vec<(Expr, Option<Expr>)>,
    /// In the order of their evaluation.
    conditions: Vec<Expr>,
    keys: Vec<Expr>,
}

impl Demand {
    /// Replaces each column of `schema` with the one of `sources` at its index.
    fn lowered(self, schema: &DFSchema, sources: &[Expr]) -> DfResult<Self> {
        let mut inlined = 0;
        let mut lower = |expr: Expr| -> DfResult<Expr> {
            let lowered = expr.rewrite_up(&mut |part| {
                let index = part.try_as_col().and_then(|column| schema.maybe_index_of_column(column));
                let Some(source) = index.and_then(|index| sources.get(index)) else {
                    return Ok(Transformed::no(part));
                };
                let source = source.clone().unalias();
                inlined += operand_count(&source)?;
                if inlined > INLINED_MAX {
                    return Err(refused("over expressions that are nested this deeply", IN_SUBQUERY));
                }
                Ok(Transformed::yes(source))
            });
            lowered.data()
        };
        let mut values = Vec::new();
        for (value, filter) in self.values {
            values.push((lower(value)?, filter.map(&mut lower).transpose()?));
        }
        let conditions = self.conditions.into_iter().map(&mut lower).collect::<DfResult<_>>()?;
        Ok(Self { values, conditions, keys: self.keys.into_iter().map(lower).collect::<DfResult<_>>()? })
    }
}

/// The nodes of `expr` below its root.
fn operand_count(expr: &Expr) -> DfResult<usize> {
    let mut nodes = 0;
    expr.walk(&mut |_| {
        nodes += 1;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(nodes - 1)
}

fn columns_of(schema: &DFSchema) -> Vec<Expr> {
    schema.columns().into_iter().map(Expr::Column).collect()
}

struct Planner<'a, 'c> {
    cx: &'a Context<'c>,
    steps: Steps,
}

impl Planner<'_, '_> {
    /// The column with the name of the table as text, which RATE reads.
    fn label_name(&self, series: usize) -> String {
        format!("steps#{}#label{series}", self.steps.id)
    }

    /// The columns of each call in `plan`, which has the steps.
    fn columns(&self, plan: &LogicalPlan) -> DfResult<Vec<Vec<Column>>> {
        let mut all = Vec::new();
        for (index, series) in self.steps.series.iter().enumerate() {
            let mut names = vec![self.steps.step_name(index)];
            if series.has_spans() {
                names.extend([self.steps.span_name(index), self.label_name(index)]);
            }
            let mut columns = Vec::new();
            for name in names {
                columns.push(Column::from(plan.schema().qualified_field_with_unqualified_name(&name)?));
            }
            all.push(columns);
        }
        Ok(all)
    }

    fn input(&self, input: &LogicalPlan, demand: Demand) -> DfResult<Arc<LogicalPlan>> {
        self.descend(input.clone(), demand).map(Arc::new)
    }

    fn descend(&self, plan: LogicalPlan, mut demand: Demand) -> DfResult<LogicalPlan> {
        match plan {
            LogicalPlan::TableScan(scan) => self.over_scan(scan, demand),
            LogicalPlan::Filter(mut filter) => {
                demand.conditions.insert(0, filter.predicate.clone());
                filter.input = self.input(&filter.input, demand)?;
                Ok(LogicalPlan::Filter(filter))
            }
            LogicalPlan::Sort(mut sort) if sort.fetch.is_none() => {
                sort.input = self.input(&sort.input, demand)?;
                Ok(LogicalPlan::Sort(sort))
            }
            LogicalPlan::SubqueryAlias(alias) => {
                let demand = demand.lowered(&alias.schema, &columns_of(alias.input.schema()))?;
                let input = self.input(&alias.input, demand)?;
                SubqueryAlias::try_new(input, alias.alias).map(LogicalPlan::SubqueryAlias)
            }
            LogicalPlan::Projection(projection) => {
                let input =
                    self.input(&projection.input, demand.lowered(&projection.schema, &projection.expr)?)?;
                let mut exprs = projection.expr;
                exprs.extend(self.columns(&input)?.into_iter().flatten().map(Expr::Column));
                Projection::try_new(exprs, input).map(LogicalPlan::Projection)
            }
            LogicalPlan::Join(join) => self.below_join(join, demand),
            LogicalPlan::Extension(extension) if extension.node.as_any().is::<StepsNode>() => {
                Err(refused("over a subquery with COUNTER_EVENT", "call both functions in the same SELECT"))
            }
            _ => Err(not_readings()),
        }
    }

    /// The counters must all be on one side, which the join does not pad with NULL.
    fn below_join(&self, mut join: Join, mut demand: Demand) -> DfResult<LogicalPlan> {
        let left_width = join.left.schema().fields().len();
        let columns = demand.values.iter().flat_map(|(value, _)| value.column_refs());
        let indices: Vec<usize> =
            columns.filter_map(|column| join.schema.maybe_index_of_column(column)).collect();
        let is_left = indices.iter().any(|index| *index < left_width);
        if is_left == indices.iter().any(|index| *index >= left_width) {
            return Err(refused("over a join, unless all calls read the columns of one table", IN_SUBQUERY));
        }
        let is_inner = match (join.join_type, is_left) {
            (JoinType::Inner, _) => true,
            (JoinType::Left, true) | (JoinType::Right, false) => false,
            _ => return Err(refused("over this side or kind of join", IN_SUBQUERY)),
        };
        let keys = join.on.iter().map(|(left, right)| Expr::eq(left.clone(), right.clone()));
        for condition in keys.chain(join.filter.clone()) {
            // ON of an outer join removes no row, so it counts as a condition on both tables.
            demand.conditions.insert(0, if is_inner { condition } else { condition.or(foreign()) });
        }
        let mut sources = columns_of(&join.schema);
        for (index, source) in sources.iter_mut().enumerate() {
            if (index < left_width) != is_left {
                *source = foreign();
            }
        }
        let demand = demand.lowered(&join.schema, &sources)?;
        let side = if is_left { &mut join.left } else { &mut join.right };
        *side = self.input(side, demand)?;
        LogicalPlan::Join(join).recompute_schema()
    }

    fn over_scan(&self, mut scan: TableScan, demand: Demand) -> DfResult<LogicalPlan> {
        let table = Table::of(&scan).ok_or_else(not_readings)?;
        let (mut range, mut below) = (TimeRange::ALL, Vec::new());
        for condition in demand.conditions.iter().flat_map(parts) {
            match table.selects(condition)? {
                Selects::Readings | Selects::Tables => below.push(condition.clone()),
                Selects::Times => range = range.intersect(table.time_range(condition)),
                Selects::Steps => {}
            }
        }
        // The operator reads behind these bounds. As filters of the scan, they do not depend on the optimizer.
        scan.filters.extend(table.bounds(range)?);
        let mut input = LogicalPlan::TableScan(scan);
        if let Some(condition) = all_of(below) {
            input = LogicalPlan::Filter(Filter::try_new(self.cx.bounded(&condition), Arc::new(input))?);
        }

        let (grouping, tags) = table.grouping(&demand.keys);
        let steps = Steps { has_tables: table.name.is_some(), grouping, ..self.steps.clone() };
        let mut exprs = columns_of(&table.schema);
        exprs.extend(tags.into_iter().enumerate().map(|(index, tag)| tag.alias(steps.tag_name(index))));
        exprs.push(Expr::Column(table.time.clone()).alias(steps.time_name()));
        exprs.extend(table.name.clone().map(|name| name.alias(steps.table_name())));
        for (index, ((value, filter), series)) in demand.values.into_iter().zip(&steps.series).enumerate() {
            exprs.push(table.reading(value, filter.as_ref())?.alias(steps.value_name(index)));
            if series.has_spans() {
                let label = table.name.clone().map_or_else(|| lit(""), |name| cast(name, DataType::Utf8));
                exprs.push(label.alias(self.label_name(index)));
            }
        }
        StepsNode::plan(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?), steps)
    }
}

/// The conditions that must all hold for `condition` to keep a row.
fn parts(condition: &Expr) -> Vec<&Expr> {
    let (mut outer, mut all) = (Vec::new(), Vec::new());
    conjuncts(condition, &mut outer);
    for part in outer {
        let wrapped = match part {
            Expr::IsTrue(inner) => Some(&**inner),
            other => opaque_operand(other),
        };
        match wrapped {
            Some(inner) => all.extend(parts(inner)),
            None => all.push(part),
        }
    }
    all
}

fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::Exists(test) => Some(&test.subquery),
        Expr::InSubquery(test) => Some(&test.subquery),
        Expr::SetComparison(test) => Some(&test.subquery),
        _ => None,
    }
}

/// What a condition decides on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Selects {
    /// It reads a data column other than the time.
    Readings,
    /// It reads only tags and the name.
    Tables,
    /// It reads the time, and perhaps tags and the name. It selects steps, and may bound the scan.
    Times,
    /// It reads no column, or needs more than this table.
    Steps,
}

/// The primary timestamp of `scan`, if that reads the rows of vnodes.
pub(super) fn time_of(scan: &TableScan) -> Option<Column> {
    Table::of(scan).map(|table| table.time)
}

/// The table of the counters.
struct Table {
    schema: DFSchemaRef,
    /// One for each field of `schema`.
    columns: Vec<ScanColumn>,
    time: Column,
    /// The column of a composite key.
    key: Option<ColumnId>,
    /// `tbname`, if the scan reads several tables.
    name: Option<Expr>,
}

impl Table {
    /// `None` unless `scan` reads the rows of vnodes.
    fn of(scan: &TableScan) -> Option<Self> {
        let provider = source_as_provider(&scan.source).ok().filter(|_| scan.projection.is_none())?;
        let table = provider.downcast_ref::<VnodeTable>()?;
        let names = scan.projected_schema.columns();
        let find =
            |wanted: ScanColumn| names.get(table.columns.iter().position(|own| *own == wanted)?).cloned();
        Some(Self {
            schema: Arc::clone(&scan.projected_schema),
            columns: table.columns.clone(),
            time: find(ScanColumn::Column(ColumnId::TIMESTAMP))?,
            key: table.key,
            name: if table.single { None } else { Some(Expr::Column(find(ScanColumn::Tbname)?)) },
        })
    }

    /// What `keys` read of this table, and the tags that the result counts.
    fn grouping(&self, keys: &[Expr]) -> (Grouping, Vec<Expr>) {
        let read = HashSet::<&Column>::from_iter(keys.iter().flat_map(Expr::column_refs));
        let (mut grouping, mut tags) = (Grouping::default(), Vec::new());
        for (column, kind) in self.schema.columns().into_iter().zip(&self.columns) {
            match *kind {
                _ if column == self.time || !read.contains(&column) => {}
                ScanColumn::Column(id) => {
                    grouping.by_data = true;
                    grouping.by_key |= Some(id) == self.key;
                }
                ScanColumn::Tag(_) => tags.push(Expr::Column(column)),
                ScanColumn::Tbname => grouping.by_table = true,
            }
        }
        tags.retain(|_| self.name.is_some() && !grouping.by_table);
        (Grouping { tags: tags.len(), ..grouping }, tags)
    }

    /// Whether a row of this table alone determines `expr`.
    fn determines(&self, expr: &Expr) -> DfResult<bool> {
        let has_subquery = expr.any_node(&mut |part| Ok(subquery_of(part).is_some()))?;
        let is_own = expr.column_refs().into_iter().all(|column| self.schema.has_column(column));
        Ok(is_own && !has_subquery && !expr.is_volatile() && !expr.contains_outer())
    }

    fn selects(&self, condition: &Expr) -> DfResult<Selects> {
        let indices =
            condition.column_refs().into_iter().filter_map(|own| self.schema.maybe_index_of_column(own));
        let read: Vec<ScanColumn> = indices.filter_map(|index| self.columns.get(index).copied()).collect();
        let reads_data =
            read.iter().any(|own| matches!(own, ScanColumn::Column(id) if *id != ColumnId::TIMESTAMP));
        if self.determines(condition)? {
            return Ok(if reads_data {
                Selects::Readings
            } else if read.contains(&ScanColumn::Column(ColumnId::TIMESTAMP)) {
                Selects::Times
            } else if read.is_empty() {
                Selects::Steps
            } else {
                Selects::Tables
            });
        }
        let is_correlated = condition.any_node(&mut |part| {
            Ok(subquery_of(part).is_some_and(|rows| !rows.outer_ref_columns.is_empty()))
        })?;
        if reads_data || is_correlated {
            let hint = "join on the time and tags, and compare other columns with constants; or group by such a \
                column in a subquery, and filter or join its result";
            return Err(refused(
                "with a condition on readings that needs another table, a subquery or RAND",
                hint,
            ));
        }
        Ok(Selects::Steps)
    }

    /// `value`, or NULL in the rows that are no readings by `filter`.
    fn reading(&self, value: Expr, filter: Option<&Expr>) -> DfResult<Expr> {
        if !self.determines(&value)? {
            let hint = "pass columns of the counter's table, and compute with the result of the function";
            return Err(refused("of a value that needs another table, a subquery or RAND", hint));
        }
        let mut required = Vec::new();
        for condition in filter.into_iter().flat_map(parts) {
            if self.selects(condition)? == Selects::Readings {
                required.push(condition.clone());
            }
        }
        match all_of(required) {
            Some(condition) => when(condition, value).end(),
            None => Ok(value),
        }
    }

    /// A range with all times that `condition` allows.
    fn time_range(&self, condition: &Expr) -> TimeRange {
        let context = SimplifyContext::builder().with_schema(Arc::clone(&self.schema)).build();
        // An error is reported where the query evaluates the condition.
        let simple = simplified(&ExprSimplifier::new(context), condition.clone()).ok();
        let bound = time_range(simple.as_ref().unwrap_or(condition), &self.time.name);
        bound.map_or(TimeRange::ALL, |bound| bound.range)
    }

    /// The conditions that the time is in `range`.
    fn bounds(&self, range: TimeRange) -> DfResult<Vec<Expr>> {
        let (_, field) = self.schema.qualified_field_from_column(&self.time)?;
        let instant = |ticks: i64| ScalarValue::Int64(Some(ticks)).cast_to(field.data_type()).map(lit);
        let mut bounds = Vec::new();
        if range.first > i64::MIN {
            bounds.push(Expr::Column(self.time.clone()).gt_eq(instant(range.first)?));
        }
        if range.last_inclusive < i64::MAX {
            bounds.push(Expr::Column(self.time.clone()).lt_eq(instant(range.last_inclusive)?));
        }
        Ok(bounds)
    }
}
