//! Describes one overload of a scalar function: its argument types, result type and implementation.

use arrow::array::ArrayRef;
use arrow_schema::{DataType as Arrow, IntervalUnit, TimeUnit};
use model::{Precision, Result, arrow_unit};

use super::arguments::Arguments;
use crate::calendar::{Calendar, zone_text};

pub(super) const INTERVAL: Arrow = Arrow::Interval(IntervalUnit::MonthDayNano);

pub(super) type Eval = fn(&Arguments<'_>) -> Result<ArrayRef>;

/// Overloads are tried in order. Converted arguments must select the same overload again.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) name: &'static str,
    params: &'static [Param],
    /// The fewest arguments.
    required: usize,
    /// Whether the last parameter can be repeated.
    is_variadic: bool,
    pub(super) returns: Returns,
    pub(super) eval: Eval,
}

/// What a parameter accepts besides NULL.
#[derive(Clone, Copy, Debug)]
pub(super) enum Param {
    Text,
    /// Any value, as text.
    Printed,
    /// Binary or text, as binary.
    Bytes,
    /// Any integer, as BIGINT.
    Integer,
    /// Any number, as DOUBLE.
    Double,
    /// An integer or a decimal, unconverted.
    Exact,
    /// A timestamp, or a date or text as a timestamp in the session's zone.
    Time,
    /// The same, but a date becomes a timestamp without zone.
    Local,
    /// Any of these as a timestamp in the session's zone.
    Instant,
    /// A time of day, in nanoseconds.
    TimeOfDay,
    /// An interval, a difference of timestamps, or text as an interval.
    Interval,
    /// Any value, unconverted.
    Any,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Returns {
    Boolean,
    Text,
    Bytes,
    Integer,
    Double,
    /// A decimal with the greatest scale of the arguments.
    Decimal,
    Date,
    /// A timestamp with the session's zone.
    Instant,
    Interval,
    /// The type of the argument with this index.
    Argument(usize),
    /// BIGINT UNSIGNED if an operand is, else the type of the first. NULL only if an operand is.
    Operands,
}

impl Definition {
    pub(super) const fn new(
        name: &'static str,
        params: &'static [Param],
        returns: Returns,
        eval: Eval,
    ) -> Self {
        Self { name, params, required: params.len(), is_variadic: false, returns, eval }
    }

    /// Makes the last `count` parameters optional.
    pub(super) const fn optional(self, count: usize) -> Self {
        Self { required: self.params.len() - count, ..self }
    }

    pub(super) const fn variadic(self) -> Self {
        Self { is_variadic: true, ..self }
    }

    pub(super) fn takes(&self, arguments: usize) -> bool {
        arguments >= self.required && (self.is_variadic || arguments <= self.params.len())
    }

    /// The types to convert the arguments to. `None` if this overload does not accept them.
    pub(super) fn coerce(&self, arguments: &[Arrow], calendar: Calendar) -> Option<Vec<Arrow>> {
        let params = self.params.iter().chain(self.params.last().into_iter().cycle());
        let types = arguments.iter().zip(params).map(|(argument, param)| param.coerce(argument, calendar));
        self.takes(arguments.len()).then(|| types.collect()).flatten()
    }

    /// For example `lpad(text, integer[, text])`.
    pub(super) fn usage(&self) -> String {
        let mut list = String::new();
        for (index, param) in self.params.iter().enumerate() {
            let item = format!("{}{}", if index == 0 { "" } else { ", " }, param.name());
            list += &if index < self.required { item } else { format!("[{item}]") };
        }
        format!("{}({list}{})", self.name, if self.is_variadic { ", ..." } else { "" })
    }
}

impl Param {
    fn coerce(self, argument: &Arrow, calendar: Calendar) -> Option<Arrow> {
        let plain = if let Arrow::Dictionary(_, values) = argument { &**values } else { argument };
        let is_text = matches!(plain, Arrow::Null | Arrow::Utf8 | Arrow::LargeUtf8 | Arrow::Utf8View);
        match (self, plain) {
            (Self::Any, _) => Some(argument.clone()),
            (Self::Text, _) => is_text.then_some(Arrow::Utf8),
            (Self::Printed, _) => (!is_binary(plain) && !plain.is_nested()).then_some(Arrow::Utf8),
            (Self::Bytes, _) => (is_text || is_binary(plain)).then_some(Arrow::Binary),
            (Self::Integer, _) => (plain.is_null() || plain.is_integer()).then_some(Arrow::Int64),
            (Self::Double, _) => (plain.is_null() || plain.is_numeric()).then_some(Arrow::Float64),
            (Self::Exact, Arrow::Null) => Some(Arrow::Int64),
            (Self::Exact, _) => {
                (plain.is_integer() || matches!(plain, Arrow::Decimal128(..))).then(|| plain.clone())
            }
            (Self::Local, Arrow::Date32) => Some(Arrow::Timestamp(arrow_unit(calendar.precision), None)),
            (Self::Instant, Arrow::Timestamp(_, None)) => Some(instant(calendar)),
            (Self::Local | Self::Instant, _) => Self::Time.coerce(argument, calendar),
            (Self::TimeOfDay, _) => matches!(plain, Arrow::Null | Arrow::Time32(_) | Arrow::Time64(_))
                .then_some(Arrow::Time64(TimeUnit::Nanosecond)),
            (Self::Time, Arrow::Timestamp(TimeUnit::Second, zone)) => {
                Some(Arrow::Timestamp(TimeUnit::Millisecond, zone.clone()))
            }
            (Self::Time, Arrow::Timestamp(..)) | (Self::Interval, Arrow::Duration(_)) => Some(plain.clone()),
            (Self::Time, _) => (is_text || *plain == Arrow::Date32).then(|| instant(calendar)),
            (Self::Interval, _) => (is_text || matches!(plain, Arrow::Interval(_))).then_some(INTERVAL),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Printed | Self::Any => "value",
            Self::Bytes => "bytea",
            Self::Integer => "integer",
            Self::Double | Self::Exact => "number",
            Self::Time | Self::Local | Self::Instant => "timestamp",
            Self::TimeOfDay => "time",
            Self::Interval => "interval",
        }
    }
}

impl Returns {
    pub(super) fn data_type(self, arguments: &[Arrow], calendar: Calendar) -> Arrow {
        let argument = |index: usize| arguments.get(index).cloned().unwrap_or(Arrow::Null);
        match self {
            Self::Boolean => Arrow::Boolean,
            Self::Text => Arrow::Utf8,
            Self::Bytes => Arrow::Binary,
            Self::Integer => Arrow::Int64,
            Self::Double => Arrow::Float64,
            Self::Decimal => remainder_type(arguments),
            Self::Date => Arrow::Date32,
            Self::Instant => instant(calendar),
            Self::Interval => INTERVAL,
            Self::Argument(index) => argument(index),
            Self::Operands if arguments.contains(&Arrow::UInt64) => Arrow::UInt64,
            Self::Operands => argument(0),
        }
    }
}

/// The most digits after the point that one of `types` has.
pub(super) fn greatest_scale<'a>(types: impl Iterator<Item = &'a Arrow>) -> i8 {
    types
        .map(|data_type| if let Arrow::Decimal128(_, scale) = data_type { *scale } else { 0 })
        .max()
        .unwrap_or(0)
}

/// A remainder has no more whole digits than either operand. A wider type would leave AVG no room for its own digits.
fn remainder_type(operands: &[Arrow]) -> Arrow {
    let whole_digits = |data_type: &Arrow| match data_type {
        Arrow::Decimal128(precision, scale) => precision.saturating_add_signed(-scale),
        _ => 20,
    };
    let scale = greatest_scale(operands.iter());
    let digits = operands.iter().map(whole_digits).min().unwrap_or(0).saturating_add_signed(scale);
    Arrow::Decimal128(digits.clamp(1, 38), scale)
}

fn is_binary(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Binary | Arrow::LargeBinary | Arrow::BinaryView | Arrow::FixedSizeBinary(_))
}

fn instant(calendar: Calendar) -> Arrow {
    Arrow::Timestamp(arrow_unit(calendar.precision), Some(zone_text(calendar.zone).into()))
}

/// The precision of ticks in `unit`. Parameters convert seconds to milliseconds.
pub(super) fn precision_of(unit: TimeUnit) -> Precision {
    match unit {
        TimeUnit::Second | TimeUnit::Millisecond => Precision::Ms,
        TimeUnit::Microsecond => Precision::Us,
        TimeUnit::Nanosecond => Precision::Ns,
    }
}
