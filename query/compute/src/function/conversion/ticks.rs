//! The common conversions of timestamp columns in 64-bit ticks. 128-bit nanoseconds are many times slower.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, Int64Array};
use arrow::datatypes::{Date32Type, Int64Type, IntervalMonthDayNano};
use arrow_schema::{DataType as Arrow, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use model::{Precision, Zone};

use super::time::relabel;
use super::{Conversion, Target};
use crate::calendar::Calendar;
use crate::function::vector::time::{DAY_S, Runs, map_shifted};
use crate::function::vector::{array_of, integers};

/// `None` for other conversions and for unusual values, which take the general path.
pub(super) fn convert(conversion: Conversion, args: &[ColumnarValue], to: &Arrow) -> Option<ArrayRef> {
    let Some(ColumnarValue::Array(input)) = args.first() else { return None };
    let (from, is_instant) = match input.data_type() {
        Arrow::Timestamp(TimeUnit::Millisecond, zone) => (Precision::Ms, zone.is_some()),
        Arrow::Timestamp(TimeUnit::Microsecond, zone) => (Precision::Us, zone.is_some()),
        Arrow::Timestamp(TimeUnit::Nanosecond, zone) => (Precision::Ns, zone.is_some()),
        _ => return None,
    };
    let calendar = Calendar { precision: from, zone: if is_instant { conversion.zone } else { Zone::UTC } };
    let ticks = || relabel(input, &Arrow::Int64).ok().map(|ticks| ticks.as_primitive::<Int64Type>().clone());
    let values = match (conversion.target, args) {
        (Target::Loaded(to) | Target::Stored(to), _) if to != from => rescaled(ticks()?.values(), from, to),
        (Target::Instant(to), _) if is_instant => rescaled(ticks()?.values(), from, to),
        (Target::WallClock(to), _) => {
            rescaled(&map_shifted(ticks()?.values(), calendar, |_, wall| wall)?, from, to)
        }
        (Target::Date, _) => return days(&ticks()?, calendar),
        (Target::Later | Target::Earlier, [_, ColumnarValue::Scalar(step)]) => {
            let shift =
                if conversion.target == Target::Later { integers::sums } else { integers::differences };
            shift(ticks()?.values(), &[fixed_length(step, calendar)?])
        }
        _ => None,
    }?;
    array_of(to, values, input.nulls().cloned()).ok()
}

fn rescaled(values: &[i64], from: Precision, to: Precision) -> Option<Vec<i64>> {
    let (from_ns, to_ns) = (from.ns_per_tick(), to.ns_per_tick());
    if from_ns >= to_ns {
        return integers::products(values, &[from_ns / to_ns]);
    }
    Some(values.iter().map(|ticks| ticks.div_euclid(to_ns / from_ns)).collect())
}

fn days(ticks: &Int64Array, calendar: Calendar) -> Option<ArrayRef> {
    let per_second = calendar.precision.ticks_per_second();
    let mut day = |ticks: i64| {
        let second = ticks.div_euclid(per_second);
        i32::try_from((second + i64::from(calendar.zone.offset_at(second))).div_euclid(DAY_S)).map(Some)
    };
    Some(Arc::new(Runs::days(ticks, calendar).map::<Date32Type, _>(&mut day).ok()?))
}

/// The ticks by which `step` moves every time, if they are the same for all.
fn fixed_length(step: &ScalarValue, Calendar { precision, zone }: Calendar) -> Option<i64> {
    let ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano { months: 0, days, nanoseconds })) =
        *step
    else {
        return None;
    };
    if nanoseconds % precision.ns_per_tick() != 0 || (days != 0 && matches!(zone, Zone::Named(_))) {
        return None;
    }
    let days = i64::from(days).checked_mul(DAY_S * precision.ticks_per_second())?;
    days.checked_add(nanoseconds / precision.ns_per_tick())
}
