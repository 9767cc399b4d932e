//! Operators whose result type in PostgreSQL differs from DataFusion's.

use arrow_schema::DataType as Arrow;
use compute::error::to_datafusion;
use compute::function::conversion::time::parse_instant;
use compute::function::conversion::{Conversion, INTERVAL, Target};
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{Expr, ExprSchemable as _, cast};
use model::{Code, Error, Zone};
use sqlparser::ast::BinaryOperator as Op;

use super::cast_names;
use super::comparisons::literal_text;
use super::types::{TimeTypes, is_interval, is_text, is_time, precision_of};

// Syntax whose meaning depends on types is rewritten to these operators: only their planning can see the schema.
/// `left AT TIME ZONE right`.
pub(super) const AT_TIME_ZONE: &str = "AT TIME ZONE";
/// `-right`.
pub(super) const NEGATE: &str = "NEGATE";
/// The string literal `right` in the type of `left`.
pub(super) const TYPED_AS: &str = "TYPED AS";

#[derive(Debug)]
pub(super) struct Operators(pub(super) TimeTypes);

impl ExprPlanner for Operators {
    fn plan_binary_op(
        &self,
        raw: RawBinaryExpr,
        schema: &DFSchema,
    ) -> DfResult<PlannerResult<RawBinaryExpr>> {
        match &raw.op {
            Op::Custom(name) if name == AT_TIME_ZONE => {
                return self.at_time_zone(raw.left, &raw.right, schema).map(PlannerResult::Planned);
            }
            Op::Custom(name) if name == NEGATE => {
                return Ok(PlannerResult::Planned(negate(raw.right, schema)));
            }
            Op::Custom(name) if name == cast_names::NAMED => {
                return Ok(PlannerResult::Planned(cast_names::named(raw.left)));
            }
            Op::Custom(name) if name == TYPED_AS => {
                let data_type = raw.left.get_type(schema).ok().filter(|ty| !is_text(ty) && !ty.is_null());
                return Ok(PlannerResult::Planned(data_type.into_iter().fold(raw.right, cast)));
            }
            Op::Plus | Op::Minus | Op::Divide => {}
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq
                if literal_text(&raw.left).or(literal_text(&raw.right)).is_some() => {}
            _ => return Ok(PlannerResult::Original(raw)),
        }
        // An unknown column is reported later, with its place.
        let (Ok(left_type), Ok(right_type)) = (raw.left.get_type(schema), raw.right.get_type(schema)) else {
            return Ok(PlannerResult::Original(raw));
        };
        let RawBinaryExpr { op, left, right } = raw;
        let left = self.operand(left, &left_type, &op, &right_type);
        let right = self.operand(right, &right_type, &op, &left_type);
        Ok(PlannerResult::Original(RawBinaryExpr { op, left, right }))
    }
}

fn negate(value: Expr, schema: &DFSchema) -> Expr {
    match value.get_type(schema) {
        Ok(Arrow::UInt64) => -cast(value, Arrow::Decimal128(20, 0)),
        Ok(data_type) if data_type.is_unsigned_integer() => -cast(value, Arrow::Int64),
        _ => -value,
    }
}

impl Operators {
    /// One operand, cast to the type that the operation needs.
    fn operand(&self, value: Expr, own: &Arrow, op: &Op, other: &Arrow) -> Expr {
        let is_interval_text = |text: &str| *op == Op::Plus || parse_instant(text, self.0.zone).is_err();
        let to = match (own, other) {
            // Arrow would keep only four more digits than the dividend has.
            _ if *op == Op::Divide && own.is_numeric() && (own.is_decimal() || other.is_decimal()) => {
                Arrow::Float64
            }
            (Arrow::Utf8, _) if is_interval(other) => INTERVAL,
            _ if !matches!(op, Op::Plus | Op::Minus) => return value,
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
        let Some(zone) = literal_text(zone).and_then(Zone::parse) else {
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
