//! Divides sums of BIGINT values as DOUBLE. Such a sum is a `numeric` in PostgreSQL, so its quotient is not truncated.

use std::sync::Arc;

use arrow_schema::{DataType as Arrow, FieldRef};
use compute::function::conversion::Target;
use datafusion::common::{Column, DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{Case, Expr, ExprSchemable as _, LogicalPlan, cast};
use model::cold::ColdSort as _;
use parking_lot::Mutex;
use sql::binding::SqlType;
use sqlparser::ast::BinaryOperator;

use super::quotients::{STEPS_MAX, definition, keeps_numeric};
use super::source::Source;
use super::types::{TimeTypes, sql_type_of};

/// The columns that are compared to tell apart two relations with the same name.
const COMPARED_COLUMNS_MAX: usize = 16;

/// Functions that return a BIGINT, but an `integer` in PostgreSQL.
const RETURN_INTEGER: [&str; 5] = ["char_length", "length", "octet_length", "regexp_count", "width_bucket"];

#[derive(Debug)]
pub(super) struct SumQuotients {
    times: TimeTypes,
    /// The items of FROM that have been planned. An operator sees only a schema, which does not say what is a sum.
    relations: Mutex<Vec<LogicalPlan>>,
    /// The sums among the columns of views, whose plans are hidden while the query is planned.
    in_views: Vec<FieldRef>,
}

impl SumQuotients {
    pub(super) fn new(sources: &[Source], times: TimeTypes) -> Self {
        let in_views = sources.iter().flat_map(|source| source.sums.iter().cloned()).collect();
        Self { times, relations: Mutex::default(), in_views }
    }

    pub(super) fn add_relation(&self, relation: &LogicalPlan) {
        self.relations.lock().push(relation.clone());
    }

    /// The indexes of the columns of `plan` that are such sums. Type coercion must not have run.
    pub(super) fn sums(&self, plan: &LogicalPlan) -> Vec<usize> {
        let fields = plan.schema().fields().iter().enumerate();
        let wide = fields.filter(|(_, field)| matches!(field.data_type(), Arrow::Int64 | Arrow::UInt64));
        wide.map(|(index, _)| index).filter(|index| self.search().in_column(plan, *index)).collect()
    }

    fn search(&self) -> Search<'_> {
        Search { steps: STEPS_MAX, in_views: &self.in_views }
    }

    fn has_sum(&self, operands: [&Expr; 2], schema: &DFSchema) -> bool {
        let relations = self.relations.lock();
        let mut inputs: Vec<&LogicalPlan> = relations.iter().rev().collect();
        inputs.cold_sort_by_key(|input| Likeness::of(input.schema(), schema));
        operands.into_iter().any(|operand| self.search().in_expr(operand, schema, &inputs))
    }
}

/// How the columns of a relation appear in the schema of an operator. A relation of another query can have the same names.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Likeness {
    Identical,
    /// An outer join copies its fields.
    SameNames,
    Different,
}

impl Likeness {
    fn of(relation: &DFSchema, schema: &DFSchema) -> Self {
        let columns = relation.iter().take(COMPARED_COLUMNS_MAX).map(|(qualifier, field)| {
            match schema.index_of_column_by_name(qualifier, field.name()) {
                Some(index) if Arc::ptr_eq(schema.field(index), field) => Self::Identical,
                Some(_) => Self::SameNames,
                None => Self::Different,
            }
        });
        columns.max().unwrap_or(Self::Different)
    }
}

impl ExprPlanner for SumQuotients {
    fn plan_binary_op(
        &self,
        mut raw: RawBinaryExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
        if matches!(raw.op, Plus | Minus | Multiply | Divide | Modulo) {
            mark_bigint_cast(&mut raw.left, schema);
            mark_bigint_cast(&mut raw.right, schema);
        }
        let operands = [&raw.left, &raw.right];
        if raw.op != Divide
            || !operands.iter().all(|operand| operand.get_type(schema).is_ok_and(|own| own.is_integer()))
            || !self.has_sum(operands, schema)
        {
            return Ok(PlannerResult::Original(raw));
        }
        let double = |value: Expr| self.times.conversion(Target::Scaled(0)).call(vec![value]);
        Ok(PlannerResult::Planned(double(raw.left) / double(raw.right)))
    }
}

/// Looks for a sum that makes an integer a `numeric` in PostgreSQL. A cast ends the search.
struct Search<'a> {
    /// How many more expressions it follows.
    steps: usize,
    in_views: &'a [FieldRef],
}

impl Search<'_> {
    fn in_expr(&mut self, expr: &Expr, schema: &DFSchema, inputs: &[&LogicalPlan]) -> bool {
        let Some(steps) = self.steps.checked_sub(1) else { return false };
        self.steps = steps;
        let (name, args) = match expr {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => {
                return self.in_any(column, inputs);
            }
            Expr::ScalarSubquery(rows) => return self.in_column(&rows.subquery, 0),
            Expr::Alias(alias) => return self.in_expr(&alias.expr, schema, inputs),
            Expr::Negative(value) => return self.in_expr(value, schema, inputs),
            Expr::Case(case) => return results(case).any(|result| self.in_expr(result, schema, inputs)),
            Expr::ScalarFunction(call) => (call.name(), &call.args),
            Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
            Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
            _ => return false,
        };
        (name == "sum" && args.iter().any(|value| self.is_bigint(value, schema, inputs)))
            || (passes_on(name) && args.iter().any(|value| self.in_expr(value, schema, inputs)))
    }

    fn in_any(&mut self, column: &Column, inputs: &[&LogicalPlan]) -> bool {
        find(column, inputs).is_some_and(|(input, index)| self.in_column(input, index))
    }

    fn in_column(&mut self, plan: &LogicalPlan, index: usize) -> bool {
        let Some((qualifier, field)) = plan.schema().iter().nth(index) else { return false };
        let inputs = plan.inputs();
        match (plan, definition(plan, index)) {
            (LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_), _) => {
                inputs.iter().any(|input| self.in_column(input, index))
            }
            (LogicalPlan::Subquery(rows), _) => self.in_column(&rows.subquery, index),
            (LogicalPlan::TableScan(_), _) => self.in_views.iter().any(|sum| Arc::ptr_eq(sum, field)),
            (_, Some(expr)) => {
                inputs.first().is_some_and(|input| self.in_expr(expr, input.schema(), &inputs))
            }
            (_, None) => self.in_any(&Column::from((qualifier, field)), &inputs),
        }
    }

    /// Whether `value` may need more than PostgreSQL's `integer`. Small literals have that type there, and arithmetic keeps it.
    fn is_bigint(&mut self, value: &Expr, schema: &DFSchema, inputs: &[&LogicalPlan]) -> bool {
        if !value.get_type(schema).is_ok_and(|own| is_wide(&own)) {
            return false;
        }
        let Some(steps) = self.steps.checked_sub(1) else { return true };
        self.steps = steps;
        let parts: Vec<&Expr> = match value {
            Expr::Literal(ScalarValue::Int64(Some(number)), _) => return i32::try_from(*number).is_err(),
            Expr::Column(column) => return self.is_bigint_in_any(column, inputs),
            Expr::Alias(alias) => vec![&*alias.expr],
            Expr::Negative(operand) => vec![&**operand],
            Expr::Case(case) => {
                results(case).map(|result| widened(result, schema).unwrap_or(result)).collect()
            }
            Expr::ScalarFunction(call) if RETURN_INTEGER.contains(&call.name()) => return false,
            Expr::ScalarFunction(call) if is_operator(call.name()) => {
                call.args.iter().map(|arg| widened(arg, schema).unwrap_or(arg)).collect()
            }
            Expr::ScalarFunction(call) if passes_on(call.name()) => call.args.iter().collect(),
            Expr::AggregateFunction(call) if matches!(call.func.name(), "max" | "min") => {
                call.params.args.iter().collect()
            }
            _ => return true,
        };
        parts.into_iter().any(|part| self.is_bigint(part, schema, inputs))
    }

    fn is_bigint_in_any(&mut self, column: &Column, inputs: &[&LogicalPlan]) -> bool {
        find(column, inputs).is_none_or(|(input, index)| self.is_bigint_column(input, index))
    }

    fn is_bigint_column(&mut self, plan: &LogicalPlan, index: usize) -> bool {
        let Some((qualifier, field)) = plan.schema().iter().nth(index) else { return true };
        let inputs = plan.inputs();
        match (plan, definition(plan, index)) {
            (LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_), _) => {
                inputs.iter().any(|input| self.is_bigint_column(input, index))
            }
            (LogicalPlan::Values(rows), _) => {
                let mut values = rows.values.iter().filter_map(|row| row.get(index));
                values.any(|value| self.is_bigint(value, plan.schema(), &[]))
            }
            _ if !is_wide(field.data_type()) => false,
            (_, Some(expr)) => {
                inputs.first().is_none_or(|input| self.is_bigint(expr, input.schema(), &inputs))
            }
            (_, None) => self.is_bigint_in_any(&Column::from((qualifier, field)), &inputs),
        }
    }
}

fn results(case: &Case) -> impl Iterator<Item = &Expr> {
    case.when_then_expr.iter().map(|(_, then)| &**then).chain(case.else_expr.as_deref())
}

fn find<'p>(column: &Column, inputs: &[&'p LogicalPlan]) -> Option<(&'p LogicalPlan, usize)> {
    inputs.iter().find_map(|input| Some((*input, input.schema().maybe_index_of_column(column)?)))
}

/// Whether `function` is an operator of integers.
fn is_operator(function: &str) -> bool {
    function.starts_with("checked_")
}

/// Whether the result of `function` is as wide as its widest argument in PostgreSQL, or wider.
fn passes_on(function: &str) -> bool {
    keeps_numeric(function)
        || is_operator(function)
        || function.starts_with("ordered_set")
        || matches!(function, "any_value" | "interpolate" | "locf" | "mod")
}

fn is_wide(data_type: &Arrow) -> bool {
    matches!(sql_type_of(data_type), Some(SqlType::Int8 | SqlType::Numeric))
}

/// The operand of `value`, if that casts a smaller integer to BIGINT.
fn widened<'e>(value: &'e Expr, schema: &DFSchema) -> Option<&'e Expr> {
    let Expr::Cast(to) = value else { return None };
    let is_small = to.expr.get_type(schema).is_ok_and(|own| own.is_integer() && !is_wide(&own));
    (is_small && *to.field.data_type() == Arrow::Int64).then_some(&*to.expr)
}

/// Repeats a cast to BIGINT that the query has written. The planner adds single ones to the operands of arithmetic and CASE.
pub(super) fn mark_bigint_cast(operand: &mut Expr, schema: &DFSchema) {
    if widened(operand, schema).is_some() {
        *operand = cast(std::mem::take(operand), Arrow::Int64);
    }
}
