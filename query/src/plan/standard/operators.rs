//! Operators whose result type in PostgreSQL differs from DataFusion's.

use arrow_schema::DataType as Arrow;
use compute::error::to_datafusion;
use compute::function::conversion::time::{parse_instant, unit_ns};
use compute::function::conversion::{Conversion, INTERVAL, Target, of_udf};
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{Expr, ExprSchemable as _, cast};
use model::{Code, Error, Zone};
use sqlparser::ast::BinaryOperator as Op;

use super::comparisons::literal_text;
use super::operator_names::{
    AT_TIME_ZONE, AVERAGED, BRANCHES, NEGATE, NUMERIC, RANGE_KEY, ROUNDED_TIME, SUMMED, TIMES, TYPED_AS,
    WITH_DEFAULT,
};
use super::types::{TimeTypes, is_interval, is_text, is_time, precision_of, scale_of};
use super::{arguments, branches, cast_names, frames, literals, time_arguments};

#[derive(Debug)]
pub(super) struct Operators(pub(super) TimeTypes);

impl ExprPlanner for Operators {
    fn plan_binary_op(
        &self,
        raw: RawBinaryExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawBinaryExpr>> {
        match &raw.op {
            Op::Custom(_) => return self.custom(raw, schema),
            Op::Plus | Op::Minus | Op::Divide => {}
            Op::Multiply | Op::Modulo | Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq
                if literal_text(&raw.left).or(literal_text(&raw.right)).is_some() => {}
            _ => return Ok(PlannerResult::Original(raw)),
        }
        // An unknown column is reported later, with its place.
        let (Ok(left_type), Ok(right_type)) = (raw.left.get_type(schema), raw.right.get_type(schema)) else {
            return Ok(PlannerResult::Original(raw));
        };
        let RawBinaryExpr { op, left, right } = raw;
        let needs_type = |value: &Expr, other: &Arrow| {
            let computes = matches!(op, Op::Plus | Op::Minus | Op::Multiply | Op::Divide | Op::Modulo);
            literal_text(value).is_some() && (*other == Arrow::Boolean || (computes && other.is_numeric()))
        };
        if needs_type(&left, &right_type) {
            return self.plan_binary_op(
                RawBinaryExpr { op, left: literals::typed(left, &right_type), right },
                schema,
            );
        }
        if needs_type(&right, &left_type) {
            return self.plan_binary_op(
                RawBinaryExpr { op, left, right: literals::typed(right, &left_type) },
                schema,
            );
        }
        if op == Op::Divide && scale_of(&right_type) > 0 && self.is_epoch(&left, schema) {
            return Ok(PlannerResult::Planned(self.whole_microseconds(left) / self.microseconds(right)));
        }
        let left = self.operand(left, &left_type, &op, &right_type);
        let right = self.operand(right, &right_type, &op, &left_type);
        Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }))
    }
}

fn negate(value: Expr, schema: &DFSchema) -> DfResult<Expr> {
    Ok(match value.get_type(schema) {
        Ok(Arrow::UInt64) => -cast(value, Arrow::Decimal128(20, 0)),
        Ok(Arrow::Duration(_) | Arrow::Time64(_)) => -cast(value, INTERVAL),
        Ok(data_type) if data_type.is_unsigned_integer() => -cast(value, Arrow::Int64),
        Ok(data_type) if is_time(&data_type) => {
            let error = Error::with(Code::ParameterType, "a timestamp or date cannot be negated");
            return Err(to_datafusion(error.hint("subtract it from another one, or sort with DESC")));
        }
        _ => -value,
    })
}

impl Operators {
    fn custom(&self, raw: RawBinaryExpr, schema: &DFSchema) -> DfResult<PlannerResult<RawBinaryExpr>> {
        let RawBinaryExpr { op, left, right } = raw;
        let name = if let Op::Custom(name) = &op { name.as_str() } else { "" };
        Ok(PlannerResult::Planned(match name {
            AT_TIME_ZONE => self.at_time_zone(left, &right, schema)?,
            NEGATE => negate(right, schema)?,
            cast_names::NAMED => cast_names::named(left),
            TYPED_AS => literals::typed(right, &left.get_type(schema).unwrap_or(Arrow::Null)),
            NUMERIC => self.0.conversion(Target::Scaled(0)).call(vec![left]),
            BRANCHES => branches::typed(left, schema, self.0)?,
            TIMES => time_arguments::typed(left, schema, self.0),
            ROUNDED_TIME => self.rounded_time(left, &right, schema),
            RANGE_KEY => frames::range_key(left, &right, schema, self.0)?,
            SUMMED => arguments::summed(left, schema),
            AVERAGED => arguments::averaged(left, schema, self.0),
            WITH_DEFAULT => arguments::with_default(left, &right, schema)?,
            _ => return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right })),
        }))
    }

    /// Whether `value` is `EXTRACT(epoch FROM timestamp)`.
    fn is_epoch(&self, value: &Expr, schema: &DFSchema) -> bool {
        let Expr::ScalarFunction(mark) = value else { return false };
        let [Expr::ScalarFunction(extract)] = mark.args.as_slice() else { return false };
        let [field, time] = extract.args.as_slice() else { return false };
        of_udf(&mark.func) == Some(self.0.conversion(Target::Scaled(0)))
            && literal_text(field).is_some_and(|field| field.eq_ignore_ascii_case("epoch"))
            && matches!(time.get_type(schema), Ok(Arrow::Timestamp(..)))
    }

    fn microseconds(&self, seconds: Expr) -> Expr {
        self.0.conversion(Target::Scaled(6)).call(vec![seconds])
    }

    /// Whole numbers divide exactly. As DOUBLE, 0.3 s divided by 0.1 is less than 3, whose floor is the previous bucket.
    fn whole_microseconds(&self, seconds: Expr) -> Expr {
        let whole = self.0.conversion(Target::Rounded).call(vec![self.microseconds(seconds)]);
        self.0.conversion(Target::Scaled(0)).call(vec![whole])
    }

    /// `time` is a cast. If its operand has no more digits, it stays a plain one, which a scan can use.
    fn rounded_time(&self, time: Expr, digits: &Expr, schema: &DFSchema) -> Expr {
        let Some(&ScalarValue::Int64(Some(digits @ 0..9))) = digits.as_literal() else { return time };
        let digits = u8::try_from(digits).unwrap_or_default();
        if let Expr::Cast(to) = &time
            && let Ok(Arrow::Timestamp(unit, _)) = to.expr.get_type(schema)
            && unit_ns(unit) >= 10_i128.pow((9 - digits).into())
        {
            return time;
        }
        self.0.conversion(Target::RoundedTime(digits)).call(vec![time])
    }

    /// One operand, cast to the type that the operation needs.
    fn operand(&self, value: Expr, own: &Arrow, op: &Op, other: &Arrow) -> Expr {
        let is_interval_text = |text: &str| *op == Op::Plus || parse_instant(text, self.0.zone).is_err();
        let to = match (own, other) {
            // Arrow would keep only four more digits than the dividend has.
            _ if *op == Op::Divide && own.is_numeric() && (own.is_decimal() || other.is_decimal()) => {
                if own.is_floating() {
                    return if *own == Arrow::Float64 { value } else { cast(value, Arrow::Float64) };
                }
                // Whole numbers divide with one rounding, so that 0.3 / 0.1 is 3.
                let is_exact = other.is_integer() || other.is_decimal();
                let digits = if is_exact { scale_of(own).max(scale_of(other)) } else { 0 };
                return self.0.conversion(Target::Scaled(digits)).call(vec![value]);
            }
            (Arrow::Utf8, _) if is_interval(other) && matches!(op, Op::Multiply | Op::Divide) => {
                Arrow::Float64
            }
            (Arrow::Utf8, _) if is_interval(other) => INTERVAL,
            _ if !matches!(op, Op::Plus | Op::Minus) => return value,
            // Its days follow the calendar, and add apart from its time.
            (Arrow::Duration(_), _) => INTERVAL,
            (Arrow::Null, Arrow::Timestamp(..)) if *op == Op::Plus => INTERVAL,
            (Arrow::Utf8, Arrow::Date32) if *op == Op::Minus => Arrow::Date32,
            (Arrow::Date32, _) if is_interval(other) => self.0.wall_clock(),
            (Arrow::Date32 | Arrow::Timestamp(_, None), Arrow::Timestamp(_, Some(_))) => self.0.instant(),
            (Arrow::Date32, Arrow::Timestamp(..)) => self.0.wall_clock(),
            (Arrow::Utf8, Arrow::Timestamp(..)) if literal_text(&value).is_some_and(is_interval_text) => {
                INTERVAL
            }
            (Arrow::Utf8, Arrow::Timestamp(..)) => other.clone(),
            _ => return value,
        };
        cast(value, to)
    }

    /// An instant becomes the wall-clock time of the zone, and a wall-clock time of the zone becomes an instant.
    fn at_time_zone(&self, time: Expr, zone: &Expr, schema: &DFSchema) -> DfResult<Expr> {
        let hint = "give the zone as a string, such as 'Europe/Berlin', 'UTC' or '+02:00'";
        let Some(zone) = literal_text(zone).and_then(Zone::parse_standard) else {
            let name = literal_text(zone).map_or("not a constant".to_owned(), |name| format!("'{name}'"));
            let error = Error::with(Code::ParameterValue, format_args!("unknown time zone: {name}"));
            return Err(to_datafusion(error.hint(hint)));
        };
        let data_type = time.get_type(schema)?;
        if !is_time(&data_type) && !is_text(&data_type) && !data_type.is_null() {
            return Err(to_datafusion(Error::with(Code::ParameterType, "AT TIME ZONE needs a timestamp")));
        }
        Ok(match data_type {
            Arrow::Timestamp(unit, None) => {
                let target = Target::Instant(precision_of(unit));
                self.0.conversion(target).call(vec![Conversion { target, zone }.call(vec![time])])
            }
            Arrow::Timestamp(unit, Some(_)) => {
                Conversion { target: Target::WallClock(precision_of(unit)), zone }.call(vec![time])
            }
            _ => Conversion { target: Target::WallClock(self.0.computed_precision()), zone }
                .call(vec![cast(time, self.0.instant())]),
        })
    }
}
