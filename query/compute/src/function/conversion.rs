//! The conversions of standard SQL for which Arrow's casts differ from PostgreSQL's.
//!
//! A timestamp with a zone is an instant, and one without is a wall-clock time. Arrow ignores the zone when it converts
//! the first to the second, fails on times that a clock change skips or repeats, and overflows between units.

mod interval;
mod interval_text;
mod number;
mod text;
mod ticks;
pub mod time;

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, Float64Array};
use arrow::datatypes::{Float64Type, Int64Type};
use arrow_schema::{DataType as Arrow, IntervalUnit, TimeUnit};
use datafusion::common::{Result as DfResult, ScalarValue, exec_err, internal_err};
use datafusion::logical_expr::interval_arithmetic::Interval;
use datafusion::logical_expr::preimage::PreimageResult;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use model::{Precision, Zone, arrow_unit};
use serde::{Deserialize, Serialize};

use super::vector::floats::round_ties_even;
use super::vector::widen::cast;
use crate::calendar::{zone_serde, zone_text};

pub use interval::length as interval_length;
pub use interval::shifted;
pub use interval_text::parse_interval;

/// The registered name of the UDF.
pub(crate) const NAME: &str = "convert_to";

/// The type of [`Target::Nanos`].
const NANOS: Arrow = Arrow::Decimal128(38, 0);
/// The type of [`Target::Sortable`].
const SORTABLE: Arrow = Arrow::Decimal256(76, 0);
/// The type of intervals.
pub const INTERVAL: Arrow = Arrow::Interval(IntervalUnit::MonthDayNano);

/// What a conversion produces. Those that produce a time accept any timestamp, a date or text, unless noted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// A timestamp with the zone.
    Instant(Precision),
    /// A timestamp without zone that shows the time in the zone.
    WallClock(Precision),
    /// A timestamp with the zone, from one as it is stored: an instant whose type has no zone.
    Loaded(Precision),
    /// A timestamp as it is stored, from one with a zone.
    Stored(Precision),
    /// A date.
    Date,
    /// A time of day.
    Time,
    /// Nanoseconds since the epoch, or the length of an interval, in a type that holds all of them.
    Nanos,
    /// Text as PostgreSQL prints it.
    Text,
    /// The same, or an error if it is too long for a VARCHAR.
    Varchar,
    /// The nearest whole number of a float, ties to even.
    Rounded,
    /// A timestamp plus an interval.
    Later,
    /// A timestamp minus an interval.
    Earlier,
    /// The value of a scalar subquery, or an error if the number of its rows, the second argument, is above one.
    OnlyRow,
    /// The first argument, hidden from the optimizer: it may be NULL, has no order, and depends on all arguments.
    Opaque,
    /// A decimal of this precision and scale, from a number or text.
    Decimal(u8, u8),
    /// A DOUBLE that is a number times ten to this power.
    Scaled(i8),
    /// A DOUBLE that stands for a decimal, rounded to as many digits as the second argument says, ties away from zero.
    RoundedAway,
    /// A timestamp or time of day, rounded to so many digits after the second.
    RoundedTime(u8),
    /// An interval, from text, a difference of timestamps or a time of day.
    Interval,
    /// The length of an interval, as a difference of timestamps.
    Duration(Precision),
    /// A number that sorts as the length of an interval, and keeps its parts.
    Sortable,
    /// The inverse of [`Self::Sortable`].
    FromSortable,
    /// An interval, or NULL if the second argument has the same length.
    NullIfSameLength,
}

/// A conversion in a time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conversion {
    /// The type of the result.
    pub target: Target,
    /// The session's time zone.
    #[serde(with = "zone_serde")]
    pub zone: Zone,
}

/// The type of instants in `zone`.
pub fn instant_type(precision: Precision, zone: Zone) -> Arrow {
    Arrow::Timestamp(arrow_unit(precision), Some(zone_text(zone).into()))
}

impl Conversion {
    /// A call of the conversion.
    pub fn call(self, args: Vec<Expr>) -> Expr {
        self.udf().call(args)
    }

    /// The conversion of one value. That of a literal is evaluated, so that a bad one fails even without rows.
    pub fn of(self, value: Expr) -> DfResult<Expr> {
        let Expr::Literal(constant, _) = &value else { return Ok(self.call(vec![value])) };
        Ok(lit(ScalarValue::try_from_array(&self.evaluate(&[constant.to_array()?])?, 0)?))
    }

    fn udf(self) -> ScalarUDF {
        let name = format!("{NAME}[{:?} {}]", self.target, zone_text(self.zone));
        let signature = Signature::variadic_any(Volatility::Immutable);
        ScalarUDF::new_from_impl(ConversionUdf { name, conversion: self, signature })
    }

    fn result_type(self, input: &Arrow) -> Arrow {
        match self.target {
            Target::Instant(precision) | Target::Loaded(precision) => instant_type(precision, self.zone),
            Target::WallClock(precision) | Target::Stored(precision) => {
                Arrow::Timestamp(arrow_unit(precision), None)
            }
            Target::Date => Arrow::Date32,
            Target::Time => Arrow::Time64(TimeUnit::Nanosecond),
            Target::Nanos => NANOS,
            Target::Text | Target::Varchar => Arrow::Utf8,
            Target::Rounded | Target::Scaled(_) | Target::RoundedAway => Arrow::Float64,
            Target::Decimal(precision, scale) => Arrow::Decimal128(precision, scale.cast_signed()),
            Target::Interval | Target::FromSortable => INTERVAL,
            Target::Duration(precision) => Arrow::Duration(arrow_unit(precision)),
            Target::Sortable => SORTABLE,
            Target::Later
            | Target::Earlier
            | Target::OnlyRow
            | Target::Opaque
            | Target::RoundedTime(_)
            | Target::NullIfSameLength => input.clone(),
        }
    }

    fn evaluate(self, args: &[ArrayRef]) -> DfResult<ArrayRef> {
        let (Some(input), Some(last)) = (args.first(), args.last()) else {
            return internal_err!("a conversion needs an argument");
        };
        let (zone, to) = (self.zone, self.result_type(input.data_type()));
        match self.target {
            Target::Loaded(_) | Target::Stored(_) => time::rescale(input, &to),
            Target::Instant(_) => time::from_nanos(&time::instants(input, zone)?, &to),
            Target::WallClock(_) | Target::Date | Target::Time => {
                time::from_nanos(&time::wall_clocks(input, zone)?, &to)
            }
            Target::Nanos if interval::is_interval(input.data_type()) => {
                Ok(Arc::new(interval::lengths(input)?.with_data_type(NANOS)))
            }
            Target::Nanos => Ok(Arc::new(time::instants(input, zone)?.with_data_type(NANOS))),
            Target::Text => text::print(input, zone),
            Target::Varchar => text::within_limit(text::print(input, zone)?),
            Target::Rounded => {
                let doubles = cast(input, &Arrow::Float64)?;
                let rounded: Float64Array = doubles.as_primitive::<Float64Type>().unary(round_ties_even);
                Ok(Arc::new(rounded))
            }
            Target::OnlyRow => {
                match arrow::compute::max(cast(last, &Arrow::Int64)?.as_primitive::<Int64Type>()) {
                    Some(2..) => exec_err!("a scalar subquery returned more than one row"),
                    _ => Ok(Arc::clone(input)),
                }
            }
            Target::Later => interval::shift(input, last, 1, zone),
            Target::Earlier => interval::shift(input, last, -1, zone),
            Target::Opaque => Ok(Arc::clone(input)),
            Target::Decimal(precision, scale) => number::decimals(input, precision, scale),
            Target::Scaled(digits) => number::scaled(input, digits),
            Target::RoundedAway => number::round_away(input, last),
            Target::RoundedTime(digits) => time::round(input, digits),
            Target::Interval => Ok(Arc::new(interval::intervals(input)?)),
            Target::Duration(_) => time::from_nanos(&interval::lengths(input)?, &to),
            Target::Sortable => interval::sortable(input),
            Target::FromSortable => interval::from_sortable(input),
            Target::NullIfSameLength => interval::null_if(input, last),
        }
    }

    /// The instants, in nanoseconds, that convert to `value`. `None` if they are not one range.
    fn source_range(self, input: &Arrow, value: &ScalarValue) -> Option<std::ops::Range<i128>> {
        let is_instant = matches!(input, Arrow::Timestamp(_, Some(_)));
        match (self.target, value) {
            (Target::Nanos, ScalarValue::Decimal128(Some(nanos), ..)) if is_instant => {
                Some(*nanos..nanos.checked_add(1)?)
            }
            (Target::Date, ScalarValue::Date32(Some(day))) if is_instant => {
                let midnight = |day: i128| time::first_instant(day * time::DAY_NS, self.zone);
                Some(midnight(i128::from(*day))..midnight(i128::from(*day) + 1))
            }
            (Target::Instant(_), _) if !is_instant => None,
            (Target::Instant(precision) | Target::Loaded(precision) | Target::Stored(precision), _) => {
                let (ticks, tick_ns) =
                    (crate::expr::scalar_ticks(value)?, i128::from(precision.ns_per_tick()));
                Some(i128::from(ticks) * tick_ns..(i128::from(ticks) + 1) * tick_ns)
            }
            _ => None,
        }
    }
}

/// The conversion that `udf` is.
pub fn of_udf(udf: &ScalarUDF) -> Option<Conversion> {
    udf.inner().downcast_ref::<ConversionUdf>().map(|udf| udf.conversion)
}

/// The parameters of `udf`, if it is a conversion.
pub(crate) fn encode(udf: &ScalarUDF) -> Option<Vec<u8>> {
    serde_json::to_vec(&of_udf(udf)?).ok()
}

/// The inverse of [`encode`].
pub(crate) fn decode(bytes: &[u8]) -> serde_json::Result<ScalarUDF> {
    serde_json::from_slice(bytes).map(Conversion::udf)
}

#[derive(Debug, PartialEq, Eq)]
struct ConversionUdf {
    /// Includes the parameters, because DataFusion tells expressions apart by name.
    name: String,
    conversion: Conversion,
    signature: Signature,
}

impl Hash for ConversionUdf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for ConversionUdf {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[Arrow]) -> DfResult<Arrow> {
        Ok(self.conversion.result_type(types.first().unwrap_or(&Arrow::Null)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let is_constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        if let (Target::Opaque, Some(value), false) = (self.conversion.target, args.args.first(), is_constant)
        {
            return value.to_array(args.number_rows).map(ColumnarValue::Array);
        }
        let result = match ticks::convert(self.conversion, &args.args, args.return_type()) {
            Some(result) => result,
            None => self.conversion.evaluate(&ColumnarValue::values_to_arrays(&args.args)?)?,
        };
        Ok(match is_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?),
            false => ColumnarValue::Array(result),
        })
    }

    /// Turns a comparison of the result with a constant into one of the argument, which a scan can use.
    fn preimage(&self, args: &[Expr], constant: &Expr, info: &SimplifyContext) -> DfResult<PreimageResult> {
        let ([arg], Expr::Literal(value, _)) = (args, constant) else { return Ok(PreimageResult::None) };
        let input = info.get_data_type(arg)?;
        let (Arrow::Timestamp(unit, _), Some(range)) = (&input, self.conversion.source_range(&input, value))
        else {
            return Ok(PreimageResult::None);
        };
        if arg.is_volatile() {
            return Ok(PreimageResult::None);
        }
        let first_tick_from = |nanos: i128| {
            let ticks = crate::calendar::within_time(-(-nanos).div_euclid(time::unit_ns(*unit)));
            ScalarValue::Int64(Some(ticks))
                .to_array()
                .and_then(|ticks| ScalarValue::try_from_array(&time::relabel(&ticks, &input)?, 0))
        };
        let interval = Interval::try_new(first_tick_from(range.start)?, first_tick_from(range.end)?)?;
        Ok(PreimageResult::Range { expr: arg.clone(), interval: Box::new(interval) })
    }

    fn output_ordering(&self, inputs: &[ExprProperties]) -> DfResult<SortProperties> {
        Ok(match (self.conversion.target, inputs) {
            (Target::Loaded(_) | Target::Stored(_), [input]) => input.sort_properties,
            _ => SortProperties::Unordered,
        })
    }
}
