//! Plans operators and calls while DataFusion reads the syntax tree, before any type is fixed.

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use datafusion::common::{DFSchema, DataFusionError, Result as DfResult, ScalarValue};
use datafusion::functions::unicode::strpos;
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::functions_aggregate::min_max::{max_udaf, min_udaf};
use datafusion::logical_expr::expr::{AggregateFunction, WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawWindowExpr,
};
use datafusion::logical_expr::{
    Expr, ExprSchemable as _, Operator, WindowFunctionDefinition, cast, lit, when,
};
use model::{Code, Error};
use sqlparser::ast::BinaryOperator;

use super::arithmetic::{XOR, checked};
use super::ordered_set::OrderedSet;
use super::udf::{StandardUdf, call};
use super::{date_part, interval, regex, text};
use crate::calendar::Calendar;
use crate::error::to_datafusion;
use crate::expr::binary;

/// `approx_percentile_cont` allocates its centroids without reserving memory.
const CENTROIDS_MAX: i64 = 10_000;
/// `string_agg` copies its delimiter for each row.
const DELIMITER_BYTES_MAX: usize = 256;

/// DataFusion returns these as unsigned integers, whose differences could not be negative.
const UNSIGNED_RESULTS: &[&str] =
    &["row_number", "rank", "dense_rank", "ntile", "approx_distinct", "regr_count"];

#[derive(Debug)]
pub(super) struct Planner {
    pub(super) calendar: Calendar,
}

type Planned<T> = DfResult<PlannerResult<T>>;

impl ExprPlanner for Planner {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Planned<RawBinaryExpr> {
        if let Some(planned) = self.time_arithmetic(&raw, schema) {
            return Ok(PlannerResult::Planned(planned));
        }
        let function = match raw.op {
            BinaryOperator::StringConcat => text::CONCATENATE,
            BinaryOperator::Arrow => text::JSON_MEMBER,
            BinaryOperator::LongArrow => text::JSON_TEXT,
            BinaryOperator::Plus => return Ok(arithmetic(raw, Operator::Plus, schema)),
            BinaryOperator::Minus => return Ok(arithmetic(raw, Operator::Minus, schema)),
            BinaryOperator::Multiply => return Ok(arithmetic(raw, Operator::Multiply, schema)),
            BinaryOperator::Divide => return Ok(arithmetic(raw, Operator::Divide, schema)),
            BinaryOperator::Modulo => return Ok(arithmetic(raw, Operator::Modulo, schema)),
            BinaryOperator::PGBitwiseXor => return Ok(xor(raw, schema)),
            BinaryOperator::PGRegexMatch => return matches(raw, false).map(PlannerResult::Planned),
            BinaryOperator::PGRegexIMatch => return matches(raw, true).map(PlannerResult::Planned),
            BinaryOperator::PGRegexNotMatch => return Ok(PlannerResult::Planned(!matches(raw, false)?)),
            BinaryOperator::PGRegexNotIMatch => return Ok(PlannerResult::Planned(!matches(raw, true)?)),
            _ => return Ok(PlannerResult::Original(raw)),
        };
        Ok(PlannerResult::Planned(call(function, vec![raw.left, raw.right])))
    }

    fn plan_extract(&self, args: Vec<Expr>) -> Planned<Vec<Expr>> {
        Ok(PlannerResult::Planned(StandardUdf::build(date_part::NAME, self.calendar).call(args)))
    }

    fn plan_position(&self, args: Vec<Expr>) -> Planned<Vec<Expr>> {
        Ok(PlannerResult::Planned(strpos().call(args)))
    }

    fn plan_substring(&self, args: Vec<Expr>) -> Planned<Vec<Expr>> {
        Ok(PlannerResult::Planned(StandardUdf::build("substr", self.calendar).call(args)))
    }

    fn plan_overlay(&self, args: Vec<Expr>) -> Planned<Vec<Expr>> {
        Ok(PlannerResult::Planned(StandardUdf::build("overlay", self.calendar).call(args)))
    }

    fn plan_aggregate(&self, mut raw: RawAggregateExpr) -> Planned<RawAggregateExpr> {
        check_constants(raw.func.name(), &raw.args)?;
        check_distinct(raw.func.name(), raw.distinct)?;
        if let Some(set) = OrderedSet::of(&raw.func) {
            check_ordered_set(set, &raw)?;
            let is_descending = raw.order_by.drain(..).any(|key| !key.asc);
            raw.func = Arc::new(OrderedSet { is_descending, ..set }.udaf());
            return Ok(PlannerResult::Planned(aggregate_call(raw)));
        }
        Ok(match raw.func.name() {
            // Applies the limit on the length of text.
            "string_agg" => {
                PlannerResult::Planned(call(text::CONCATENATE, vec![aggregate_call(raw), lit("")]))
            }
            name if UNSIGNED_RESULTS.contains(&name) => {
                PlannerResult::Planned(cast(aggregate_call(raw), Arrow::Int64))
            }
            _ => PlannerResult::Original(raw),
        })
    }

    fn plan_window(&self, mut raw: RawWindowExpr) -> Planned<RawWindowExpr> {
        check_constants(raw.func_def.name(), &raw.args)?;
        check_distinct(raw.func_def.name(), raw.distinct)?;
        if let WindowFunctionDefinition::AggregateUDF(udaf) = &raw.func_def
            && (udaf.name() == "string_agg" || OrderedSet::of(udaf).is_some())
        {
            let error = Error::not_supported("OVER with string_agg, mode or percentile_disc");
            return Err(to_datafusion(error.hint("use GROUP BY, and join the result")));
        }
        // Unlike these two, MIN and MAX can slide. The AND keeps the requirement of a boolean argument.
        if let name @ ("bool_and" | "bool_or") = raw.func_def.name() {
            let extreme = if name == "bool_and" { min_udaf() } else { max_udaf() };
            raw.func_def = WindowFunctionDefinition::AggregateUDF(extreme);
            raw.args = raw.args.into_iter().map(|value| value.and(lit(true))).collect();
        }
        let is_xor = raw.func_def.name() == "bit_xor";
        if !is_xor && !UNSIGNED_RESULTS.contains(&raw.func_def.name()) {
            return Ok(PlannerResult::Original(raw));
        }
        let RawWindowExpr {
            func_def,
            args,
            partition_by,
            order_by,
            window_frame,
            filter,
            null_treatment,
            distinct,
        } = raw;
        let params = WindowFunctionParams {
            args,
            partition_by,
            order_by,
            window_frame,
            filter,
            null_treatment,
            distinct,
        };
        // DataFusion's result stays 0 when the last value has left the frame.
        let count =
            is_xor.then(|| Expr::from(WindowFunction { fun: count_udaf().into(), params: params.clone() }));
        let value = Expr::from(WindowFunction { fun: func_def, params });
        Ok(PlannerResult::Planned(match count {
            Some(count) => when(count.gt(lit(0_i64)), value).end()?,
            None => cast(value, Arrow::Int64),
        }))
    }
}

impl Planner {
    /// The operators on intervals and times of day that DataFusion lacks.
    fn time_arithmetic(
        &self,
        RawBinaryExpr { op, left, right }: &RawBinaryExpr,
        schema: &DFSchema,
    ) -> Option<Expr> {
        use Arrow::{Duration, Interval, Time32, Time64};
        use BinaryOperator::{Divide, Minus, Multiply, Plus};
        if !matches!(op, Plus | Minus | Multiply | Divide) {
            return None;
        }
        let (function, first, second) = match (left.get_type(schema).ok()?, op, right.get_type(schema).ok()?)
        {
            (Interval(_) | Duration(_), Multiply, _) => (interval::MULTIPLY, left, right),
            (_, Multiply, Interval(_) | Duration(_)) => (interval::MULTIPLY, right, left),
            (Interval(_) | Duration(_), Divide, _) => (interval::DIVIDE, left, right),
            (Time32(_) | Time64(_), Plus, Interval(_) | Duration(_) | Arrow::Utf8) => {
                (interval::TIME_PLUS, left, right)
            }
            (Interval(_) | Duration(_), Plus, Time32(_) | Time64(_)) => (interval::TIME_PLUS, right, left),
            (Time32(_) | Time64(_), Minus, Interval(_) | Duration(_)) => (interval::TIME_MINUS, left, right),
            (Time32(_) | Time64(_), Minus, Time32(_) | Time64(_)) => (interval::TIME_DIFFERENCE, left, right),
            _ => return None,
        };
        Some(StandardUdf::build(function, self.calendar).call(vec![first.clone(), second.clone()]))
    }
}

fn matches(raw: RawBinaryExpr, ignores_case: bool) -> DfResult<Expr> {
    regex::operator(raw.left, raw.right, ignores_case).map_err(to_datafusion)
}

/// Computes in 64 bits. Operands of one type keep it.
fn xor(raw: RawBinaryExpr, schema: &DFSchema) -> PlannerResult<RawBinaryExpr> {
    let (left, right) = match (raw.left.get_type(schema), raw.right.get_type(schema)) {
        (Ok(left), Ok(right)) if left.is_integer() && right.is_integer() => (left, right),
        _ => return PlannerResult::Original(raw),
    };
    let widen = |operand, from: &Arrow| match from {
        Arrow::Int64 | Arrow::UInt64 => operand,
        _ => cast(operand, Arrow::Int64),
    };
    let result = call(XOR, vec![widen(raw.left, &left), widen(raw.right, &right)]);
    PlannerResult::Planned(if left == right { cast(result, left) } else { result })
}

/// Chooses the type that an operator computes in. `checks` later replaces the operators that could wrap.
fn arithmetic(raw: RawBinaryExpr, operator: Operator, schema: &DFSchema) -> PlannerResult<RawBinaryExpr> {
    let (Ok(left_type), Ok(right_type)) = (raw.left.get_type(schema), raw.right.get_type(schema)) else {
        return PlannerResult::Original(raw);
    };
    let convert =
        |operand: Expr, from: &Arrow, to: Arrow| if *from == to { operand } else { cast(operand, to) };
    let types = [&left_type, &right_type];
    let RawBinaryExpr { op, left, right } = raw;
    PlannerResult::Planned(match (operator, checked(operator)) {
        (_, Some(function)) if types.iter().all(|data_type| data_type.is_integer()) => {
            let widen = |operand, from: &Arrow| {
                convert(operand, from, if *from == Arrow::UInt64 { Arrow::UInt64 } else { Arrow::Int64 })
            };
            call(function, vec![widen(left, &left_type), widen(right, &right_type)])
        }
        // DataFusion would round the other operand to the 24 bits of a FLOAT.
        _ if types.contains(&&Arrow::Float32)
            && left_type != right_type
            && types.iter().all(|t| t.is_numeric()) =>
        {
            binary(
                convert(left, &left_type, Arrow::Float64),
                operator,
                convert(right, &right_type, Arrow::Float64),
            )
        }
        _ => return PlannerResult::Original(RawBinaryExpr { op, left, right }),
    })
}

fn aggregate_call(raw: RawAggregateExpr) -> Expr {
    let RawAggregateExpr { func, args, distinct, filter, order_by, null_treatment } = raw;
    Expr::AggregateFunction(AggregateFunction::new_udf(
        func,
        args,
        distinct,
        filter,
        order_by,
        null_treatment,
    ))
}

fn refused(code: Code, function: &str, hint: impl Into<String>) -> DataFusionError {
    to_datafusion(Error::with(code, function).hint(hint.into()))
}

fn check_ordered_set(set: OrderedSet, raw: &RawAggregateExpr) -> DfResult<()> {
    let (name, parameter) = if set.is_percentile { ("percentile_disc", "constant") } else { ("mode", "") };
    match raw.args.as_slice() {
        [_] if !set.is_percentile && !raw.distinct => Ok(()),
        [_, fraction] if set.is_percentile && !raw.distinct && !fraction.any_column_refs() => Ok(()),
        _ => Err(refused(
            Code::ParameterValue,
            name,
            format!("use {name}({parameter}) WITHIN GROUP (ORDER BY value)"),
        )),
    }
}

/// Refuses DISTINCT for the aggregates whose accumulators ignore it.
fn check_distinct(function: &str, is_distinct: bool) -> DfResult<()> {
    let ignores =
        matches!(function, "approx_percentile_cont" | "bit_xor" | "corr" | "covar_pop" | "covar_samp")
            || function.starts_with("regr_");
    if is_distinct && ignores {
        let error = Error::not_supported(format_args!("DISTINCT in {function}"));
        return Err(to_datafusion(error.hint("aggregate the rows of a subquery with SELECT DISTINCT")));
    }
    Ok(())
}

/// Checks the arguments that DataFusion reads only once, or that decide how much it allocates.
fn check_constants(function: &str, args: &[Expr]) -> DfResult<()> {
    let hint = match (function, args) {
        ("approx_percentile_cont", [_, _, centroids])
            if !matches!(centroids, Expr::Literal(ScalarValue::Int64(Some(1..=CENTROIDS_MAX)), _)) =>
        {
            format!("use from 1 to {CENTROIDS_MAX} centroids")
        }
        ("string_agg", [_, delimiter]) if !is_short_text(delimiter) => {
            format!("use a constant delimiter of at most {DELIMITER_BYTES_MAX} bytes")
        }
        ("lag" | "lead" | "nth_value", [_, rest @ ..]) | ("ntile", rest)
            if rest.iter().any(|argument| argument.any_column_refs() || argument.is_volatile()) =>
        {
            "use constants for the offset, the default and the number of buckets".to_owned()
        }
        _ => return Ok(()),
    };
    Err(refused(Code::ParameterValue, function, hint))
}

fn is_short_text(value: &Expr) -> bool {
    match value {
        Expr::Literal(value, _) => {
            value.try_as_str().flatten().is_none_or(|text| text.len() <= DELIMITER_BYTES_MAX)
        }
        Expr::Cast(cast) => is_short_text(&cast.expr),
        _ => false,
    }
}
