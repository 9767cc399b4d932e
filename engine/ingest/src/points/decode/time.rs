//! The timestamps of points.

use model::{Code, Error, Result, TimeUnit};

const NS_PER_S: i64 = 1_000_000_000;
/// The units that a timestamp may have been meant in: how many make a second, their name, and their `precision`.
const COARSER_UNITS: [(i64, &str, &str); 3] =
    [(1, "seconds", "s"), (1_000, "milliseconds", "ms"), (1_000_000, "microseconds", "us")];
/// 2010-01-01. Below it are the round numbers that examples and tests use as nanoseconds.
const PLAUSIBLE_FROM_S: i64 = 1_262_304_000;
/// Five years.
const PLAUSIBLE_AHEAD_S: i64 = 5 * 365 * 86_400;
/// InfluxDB 3 takes the coarsest unit in which a timestamp is before this time, in the year 2128.
const AUTO_BEFORE_S: i64 = 5_000_000_000;

/// The unit of line protocol timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinePrecision {
    /// The request names it.
    Given(TimeUnit),
    /// Nanoseconds. A timestamp that is a recent time in a coarser unit is rejected, because it would land in 1970.
    Missing,
    /// The size of each timestamp decides.
    Auto,
}

/// How the timestamps of a request are read.
#[derive(Clone, Copy)]
pub(super) struct LineTimes {
    pub precision: LinePrecision,
    pub unit_ns: i64,
    /// The greatest timestamp.
    pub max: i128,
    /// Otherwise 0 is the server's time.
    pub zero_is_epoch: bool,
}

impl LineTimes {
    pub fn new(precision: LinePrecision) -> Result<Self> {
        let unit_ns = match precision {
            LinePrecision::Given(unit) => unit
                .fixed_ns()
                .filter(|_| !matches!(unit, TimeUnit::Day | TimeUnit::Week))
                .ok_or_else(|| Error::with(Code::LinePrecision, unit.letter()))?,
            LinePrecision::Missing | LinePrecision::Auto => 1,
        };
        Ok(Self { precision, unit_ns, max: i64::MAX.into(), zero_is_epoch: false })
    }

    /// The time of a line with this timestamp. `None` is the server's time.
    #[inline]
    pub fn ns(&self, timestamp: Option<i128>, now_ns: i64) -> Result<Option<i128>> {
        let Some(timestamp) = timestamp.filter(|time| *time != 0 || self.zero_is_epoch) else {
            return Ok(None);
        };
        let unit_ns = match self.precision {
            LinePrecision::Given(_) => self.unit_ns,
            _ if timestamp >= i128::from(AUTO_BEFORE_S) * 1_000_000 => 1,
            LinePrecision::Missing => check_nanoseconds(timestamp, now_ns).map(|()| 1)?,
            LinePrecision::Auto => guess_unit_ns(timestamp),
        };
        Ok(Some(timestamp.saturating_mul(unit_ns.into())))
    }
}

fn check_nanoseconds(timestamp: i128, now_ns: i64) -> Result<()> {
    let plausible_s = i128::from(PLAUSIBLE_FROM_S)..i128::from(now_ns / NS_PER_S + PLAUSIBLE_AHEAD_S);
    let meant =
        COARSER_UNITS.iter().find(|(per_s, ..)| plausible_s.contains(&(timestamp / i128::from(*per_s))));
    let Some((_, unit, precision)) = meant else { return Ok(()) };
    let detail = format!("{timestamp} looks like {unit}, and is in 1970 as nanoseconds");
    Err(Error::with(Code::TimestampOutOfRange, detail)
        .hint(format!("set precision={precision}, or precision=ns if 1970 is meant")))
}

fn guess_unit_ns(timestamp: i128) -> i64 {
    let fits = |per_s: &i64| timestamp.abs() < i128::from(AUTO_BEFORE_S) * i128::from(*per_s);
    COARSER_UNITS.iter().map(|(per_s, ..)| *per_s).find(fits).map_or(1, |per_s| NS_PER_S / per_s)
}

/// An OpenTSDB timestamp, whose length gives its unit. `None` is the server's time.
pub(super) fn opentsdb_ns(text: &str) -> Result<Option<i128>> {
    let number =
        |digits: &str| digits.parse::<u64>().ok().filter(|_| !digits.starts_with('+')).map(i128::from);
    let (whole, fraction) =
        text.split_once('.').map_or((text, None), |(whole, fraction)| (whole, Some(fraction)));
    let time_ns = match (number(whole), whole.len(), fraction) {
        (Some(0), _, None) => return Ok(None),
        (Some(seconds), 10, None) => Some(seconds * 1_000_000_000),
        (Some(seconds), 10, Some(digits)) if digits.len() <= 9 => {
            let ns = number(digits).map(|fraction| (digits.len()..9).fold(fraction, |ns, _| ns * 10));
            ns.map(|ns| seconds * 1_000_000_000 + ns)
        }
        (Some(milliseconds), 13, None) => Some(milliseconds * 1_000_000),
        _ => None,
    };
    // Programs written for TDengine match these words.
    time_ns.map(Some).ok_or_else(|| {
        Error::with(Code::LineFormat, format!("parse timestamp failed: {text:?}")).hint(
            "write 10 digits for seconds, which may have a fraction, 13 for milliseconds, or 0 for the server's time",
        )
    })
}
