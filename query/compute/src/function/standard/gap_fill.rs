//! The calls that ask for gap filling, and the sequence of buckets that it fills.
//!
//! The planner replaces these calls with an operator. Where there are no gaps to fill, each returns its first argument.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow_schema::DataType as Arrow;
use datafusion::common::ScalarValue;
use model::{Code, Error, Result, Zone};

use super::arguments::{Arguments, NS_PER_DAY};
use super::definition::Param::Any;
use super::definition::{Definition, Returns, precision_of};
use super::time::{Stride, stride, zone_named};
use super::time_bucket::{Buckets, floor, is_local};
use crate::calendar::Calendar;

/// Takes a call of `time_bucket`, the start and the finish.
pub const GAPFILL: &str = "time_bucket_gapfill";
/// Takes the value, the value before the first row, and whether NULL counts as missing.
pub const LOCF: &str = "locf";
/// Takes the value, then the time and value before the first row, and those after the last.
pub const INTERPOLATE: &str = "interpolate";

/// The most buckets for one group.
const BUCKETS_MAX: u64 = 10_000_000;
const MONTH_DAYS_MIN: i64 = 28;

pub(super) const FUNCTIONS: &[Definition] = &[
    Definition::new(GAPFILL, &[Any, Any, Any], Returns::Argument(0), first_argument),
    Definition::new(LOCF, &[Any, Any, Any], Returns::Argument(0), first_argument),
    Definition::new(INTERPOLATE, &[Any, Any, Any, Any, Any], Returns::Argument(0), first_argument),
];

fn first_argument(args: &Arguments<'_>) -> Result<ArrayRef> {
    let value = args.operand(0)?;
    if !value.is_constant {
        return Ok(Arc::clone(&value.array));
    }
    let repeated =
        ScalarValue::try_from_array(&value.array, 0).and_then(|one| one.to_array_of_size(args.rows));
    repeated.map_err(Error::internal)
}

/// The values of `time_bucket` for a range of times, in ascending order.
#[derive(Debug)]
pub struct BucketSeries {
    first: i64,
    last_inclusive: i64,
    /// The width in ticks. For months, the least that it can be.
    step: i64,
    /// Set if a calendar or a clock change can make buckets unequal.
    uneven: Option<(Buckets, Stride)>,
}

impl BucketSeries {
    /// The buckets of type `bucket` that overlap `first..=last_inclusive`, which is in ticks of that type. `zone` is the
    /// argument of `time_bucket`. Without it, days follow `session_zone` only with `has_local_days`.
    ///
    /// # Errors
    /// [`Code::ParameterValue`] for a bad width or zone, and [`Code::FillRange`] for too many buckets.
    pub fn new(
        bucket: &Arrow,
        width: &ScalarValue,
        zone: Option<&str>,
        session_zone: Zone,
        has_local_days: bool,
        (first, last_inclusive): (i64, i64),
    ) -> Result<Self> {
        let out_of_range =
            || Error::text(Code::ValueOutOfRange, format!("start out of range: function={GAPFILL}"));
        let series = match (bucket, width) {
            (Arrow::Int64, &ScalarValue::Int64(Some(step @ 1..))) => Self {
                first: floor(first, 0, step).ok_or_else(out_of_range)?,
                last_inclusive,
                step,
                uneven: None,
            },
            (Arrow::Timestamp(unit, own_zone), &ScalarValue::IntervalMonthDayNano(Some(width))) => {
                let (precision, rows) = (precision_of(*unit), 0);
                let calendar = Calendar { precision, zone: Zone::UTC };
                let args = Arguments { name: GAPFILL, values: Vec::new(), rows, calendar, result: bucket };
                let stride = stride(&args, width, precision.ns_per_tick())?;
                let zone = match zone {
                    Some(name) => Zone::abbreviated(name).map_or_else(|| zone_named(&args, name), Ok)?,
                    None if is_local(width, has_local_days) && own_zone.is_some() => session_zone,
                    None => Zone::UTC,
                };
                let (step, is_even) = match stride {
                    Stride::Ticks(length) => (length, matches!(zone, Zone::Fixed(_))),
                    Stride::Months(months) => (
                        months.saturating_mul(MONTH_DAYS_MIN * (NS_PER_DAY / precision.ns_per_tick())),
                        false,
                    ),
                };
                let buckets = Buckets::new(Calendar { precision, zone }, width);
                let first = buckets.checked_start(&stride, first).ok_or_else(out_of_range)?;
                Self { first, last_inclusive, step, uneven: (!is_even).then_some((buckets, stride)) }
            }
            _ => {
                let error =
                    Error::with(Code::ParameterValue, format_args!("invalid width: function={GAPFILL}"));
                return Err(error.hint("use a positive constant, such as '5 minutes'"));
            }
        };
        series.checked()
    }

    fn checked(self) -> Result<Self> {
        let steps = self.last_inclusive.abs_diff(self.first) / self.step.unsigned_abs();
        if self.first().is_some() && steps >= BUCKETS_MAX {
            let text = format!(
                "time range too large: buckets={} buckets_max={BUCKETS_MAX}",
                steps.saturating_add(1)
            );
            return Err(Error::text(Code::FillRange, text).hint("use a shorter time range or wider buckets"));
        }
        Ok(self)
    }

    pub(crate) fn first(&self) -> Option<i64> {
        (self.first <= self.last_inclusive).then_some(self.first)
    }

    /// The bucket that follows `bucket`.
    pub(crate) fn next(&self, bucket: i64) -> Option<i64> {
        let next = match &self.uneven {
            None => bucket.checked_add(self.step)?,
            Some((buckets, stride)) => {
                let later_start = |ticks| {
                    buckets.checked_start(stride, ticks).map(|start| (start > bucket).then_some(start))
                };
                let mut probe = bucket;
                let mut next = loop {
                    probe = probe.checked_add(self.step)?;
                    if let Some(start) = later_start(probe)? {
                        break start;
                    }
                };
                // The probe may have passed a bucket that a clock change has shortened.
                while let Some(earlier) = later_start(next - 1)?.filter(|earlier| *earlier < next) {
                    next = earlier;
                }
                next
            }
        };
        (next <= self.last_inclusive).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use arrow::datatypes::IntervalMonthDayNano;
    use arrow_schema::TimeUnit;

    use super::*;

    const MINUTE_MS: i64 = 60_000;

    #[test]
    fn the_series_has_the_bucket_of_every_minute_around_clock_changes() {
        let bucket = Arrow::Timestamp(TimeUnit::Millisecond, Some("UTC".into()));
        // 2024-03-31 and 2024-10-27, at 01:00 UTC.
        for change_ms in [1_711_846_800_000_i64, 1_729_990_800_000] {
            for minutes in [1, 15, 45, 50, 60, 90, 120, 360, 1440] {
                let width = IntervalMonthDayNano::new(0, 0, minutes * MINUTE_MS * 1_000_000);
                let range = (change_ms - 3_000 * MINUTE_MS, change_ms + 3_000 * MINUTE_MS);
                let width = ScalarValue::IntervalMonthDayNano(Some(width));
                let series =
                    BucketSeries::new(&bucket, &width, Some("Europe/Berlin"), Zone::UTC, true, range)
                        .unwrap();
                let (buckets, stride) = series.uneven.as_ref().unwrap();
                let times = (range.0..=range.1).step_by(60_000);
                let expected: BTreeSet<i64> =
                    times.map(|time| buckets.checked_start(stride, time).unwrap()).collect();
                let found = std::iter::successors(series.first(), |bucket| series.next(*bucket));
                assert_eq!(
                    Vec::from_iter(found),
                    Vec::from_iter(expected),
                    "{minutes} minutes at {change_ms}"
                );
            }
        }
    }
}
