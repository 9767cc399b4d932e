//! Columns of Parquet whose values are used without a detour through text.
//!
//! Each value still stands for its text, to which all rules apply. [`Typed::format`] writes it where a rule needs it.

use arrow::array::{Array, AsArray as _, BooleanArray, Float32Array, Float64Array, Int64Array};
use arrow::datatypes::{DataType as Arrow, Decimal128Type, Float32Type, Float64Type, Int64Type, TimeUnit};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use chrono::{DateTime, Datelike as _};
use model::{Error, Result};

use super::record::Kind;
use super::span::Span;
use super::words::Words;
use crate::parse::SECONDS_PER_DAY;
use crate::parse::digits::POWERS_OF_TEN;
use crate::parse::local_time::WallTime;

/// No number or time has a longer text.
pub const TEXT_BYTES_MAX: usize = 30;
const DATE_BYTES: usize = "1970-01-01".len();
/// An `i64` holds every number of this many digits.
const DECIMAL_DIGITS_MAX: u8 = 18;

/// One column of a block.
pub enum Typed {
    Integers(Int64Array),
    /// The digits without the point, and how many of them follow it: 1 to [`DECIMAL_DIGITS_MAX`].
    Decimals(Int64Array, usize),
    Floats(Float32Array),
    Doubles(Float64Array),
    Booleans(BooleanArray),
    Times(Times),
    Words(Words),
}

/// Times of the years 1970 to 2262.
pub struct Times {
    /// Nanoseconds since 1970, on the clock that the file uses.
    pub ns: Int64Array,
    is_utc: bool,
    /// The decimal places that are written even if they are zero.
    digits_min: u8,
}

impl Typed {
    /// Whether a column of this type can be typed.
    pub(super) fn supports(data_type: &Arrow) -> bool {
        data_type.is_integer()
            || matches!(data_type, Arrow::Boolean | Arrow::Float32 | Arrow::Float64 | Arrow::Timestamp(..))
            || matches!(data_type, Arrow::Decimal128(..))
    }

    /// `None` if the type is not [supported](Self::supports), or some value is outside the range of its variant.
    pub(super) fn of(array: &dyn Array, is_exported: bool) -> Option<Self> {
        Some(match array.data_type() {
            Arrow::Boolean => Self::Booleans(array.as_boolean_opt()?.clone()),
            Arrow::Float32 => Self::Floats(array.as_primitive_opt::<Float32Type>()?.clone()),
            Arrow::Float64 => Self::Doubles(array.as_primitive_opt::<Float64Type>()?.clone()),
            Arrow::Timestamp(unit, zone) => {
                let (digits, ns_per_tick) = match unit {
                    TimeUnit::Second => (0, 1_000_000_000),
                    TimeUnit::Millisecond => (3, 1_000_000),
                    TimeUnit::Microsecond => (6, 1_000),
                    TimeUnit::Nanosecond => (9, 1),
                };
                let to_ns = |ticks: i64| {
                    ticks.checked_mul(ns_per_tick).filter(|ns| (0..i64::MAX).contains(ns)).ok_or(())
                };
                Self::Times(Times {
                    ns: integers(array)?.try_unary::<_, Int64Type, ()>(to_ns).ok()?,
                    is_utc: is_exported || zone.is_some(),
                    digits_min: if is_exported { digits } else { 0 },
                })
            }
            Arrow::Decimal128(precision, scale) => {
                let scale = u8::try_from(*scale).ok().filter(|scale| *scale <= DECIMAL_DIGITS_MAX)?;
                let end = *POWERS_OF_TEN.get(usize::from(DECIMAL_DIGITS_MAX.min(*precision)))?;
                let narrow =
                    |wide: i128| i64::try_from(wide).ok().filter(|own| own.unsigned_abs() < end).ok_or(());
                let digits =
                    array.as_primitive_opt::<Decimal128Type>()?.try_unary::<_, Int64Type, ()>(narrow).ok()?;
                if scale == 0 { Self::Integers(digits) } else { Self::Decimals(digits, usize::from(scale)) }
            }
            other if other.is_integer() => Self::Integers(integers(array)?),
            _ => return None,
        })
    }

    fn array(&self) -> &dyn Array {
        match self {
            Self::Integers(array) | Self::Decimals(array, _) => array,
            Self::Floats(array) => array,
            Self::Doubles(array) => array,
            Self::Booleans(array) => array,
            Self::Times(times) => &times.ns,
            Self::Words(words) => &words.array,
        }
    }

    /// No value has a longer text.
    pub(super) fn text_bytes_max(&self) -> usize {
        if let Self::Words(words) = self { words.bytes_max() } else { TEXT_BYTES_MAX }
    }

    pub fn is_all_null(&self) -> bool {
        self.array().null_count() == self.array().len()
    }

    /// Appends the text of `rows` to `text`, and gives `set` the span of each that is not NULL.
    pub(super) fn format(
        &self,
        rows: impl Iterator<Item = usize>,
        text: &mut String,
        mut set: impl FnMut(usize, Span),
    ) -> Result<()> {
        let (array, options) = (self.array(), FormatOptions::new());
        let nulls = array.nulls();
        let mut rows = rows.filter(|row| nulls.is_none_or(|nulls| nulls.is_valid(*row)));
        let kind = match self {
            Self::Times(times) => {
                let mut date = (-1, [0; DATE_BYTES]);
                let write = |ns: i64, out: &mut Vec<u8>| times.write(ns, &mut date, out);
                return format_with(&times.ns, rows, Kind::String, text, set, write);
            }
            Self::Integers(numbers) => {
                let write = |number: i64, out: &mut Vec<u8>| write_number(number, 0, out);
                return format_with(numbers, rows, Kind::Number, text, set, write);
            }
            Self::Decimals(numbers, scale) => {
                let write = |number: i64, out: &mut Vec<u8>| write_number(number, *scale, out);
                return format_with(numbers, rows, Kind::Number, text, set, write);
            }
            // Their text is there already.
            Self::Words(words) => {
                let missing = || Error::internal("a row without a word");
                return rows
                    .try_for_each(|row| words.span(row).map(|span| set(row, span)).ok_or_else(missing));
            }
            Self::Booleans(_) => Kind::Bool,
            Self::Floats(_) | Self::Doubles(_) => Kind::Number,
        };
        let formatter = ArrayFormatter::try_new(array, &options).map_err(Error::internal)?;
        for row in rows {
            let start = text.len();
            formatter.value(row).write(&mut *text).map_err(Error::internal)?;
            set(row, Span::new(start, text.len(), kind));
        }
        Ok(())
    }
}

impl Times {
    /// What the text of one of [`Self::ns`] states.
    #[inline]
    pub fn wall_time(&self, ns: i64) -> WallTime {
        let time = WallTime::from_unix_ns_i64(ns);
        let digits = if time.fraction_ns == 0 { 0 } else { time.digits };
        WallTime { digits: digits.max(self.digits_min), offset: self.is_utc.then_some(0), ..time }
    }

    /// The length of the text of a time with this many decimal places.
    pub fn text_bytes(&self, digits: u8) -> usize {
        "1970-01-01T00:00:00".len() + usize::from(digits > 0) + usize::from(digits) + usize::from(self.is_utc)
    }

    /// `date` is the last day that was written, with its text.
    #[inline]
    fn write(&self, ns: i64, date: &mut (i64, [u8; DATE_BYTES]), out: &mut Vec<u8>) {
        let time = self.wall_time(ns);
        let day = time.seconds.div_euclid(SECONDS_PER_DAY);
        let second = time.seconds.rem_euclid(SECONDS_PER_DAY).cast_unsigned();
        if day != date.0 {
            *date = (day, date_text(ns));
        }
        let mut bytes = *b"0000-00-00T00:00:00.000000000Z";
        bytes[..DATE_BYTES].copy_from_slice(&date.1);
        write_digits(&mut bytes[11..13], second / 3_600);
        write_digits(&mut bytes[14..16], second / 60 % 60);
        write_digits(&mut bytes[17..19], second % 60);
        if time.fraction_ns != 0 {
            write_digits(&mut bytes[20..29], time.fraction_ns.into());
        }
        let (start, len) = (out.len(), self.text_bytes(time.digits));
        if self.is_utc {
            bytes[len - 1] = b'Z';
        }
        out.extend_from_slice(&bytes);
        out.truncate(start + len);
    }
}

/// [`Typed::format`] for values that `write` appends as ASCII.
#[inline]
fn format_with(
    values: &Int64Array,
    rows: impl Iterator<Item = usize>,
    kind: Kind,
    text: &mut String,
    mut set: impl FnMut(usize, Span),
    mut write: impl FnMut(i64, &mut Vec<u8>),
) -> Result<()> {
    let rows_max = rows.size_hint().1.unwrap_or(0);
    let (base, mut bytes) = (text.len(), Vec::<u8>::with_capacity(rows_max * TEXT_BYTES_MAX));
    // Consecutive rows often share their time or their device.
    let (mut last, mut span) = (None, Span::default());
    for row in rows {
        let value = values.value(row);
        if last != Some(value) {
            let start = base + bytes.len();
            write(value, &mut bytes);
            (last, span) = (Some(value), Span::new(start, base + bytes.len(), kind));
        }
        set(row, span);
    }
    text.push_str(std::str::from_utf8(&bytes).map_err(Error::internal)?);
    Ok(())
}

fn date_text(ns: i64) -> [u8; DATE_BYTES] {
    let (date, mut bytes) = (DateTime::from_timestamp_nanos(ns).date_naive(), *b"0000-00-00");
    write_digits(&mut bytes[..4], date.year().cast_unsigned().into());
    write_digits(&mut bytes[5..7], date.month().into());
    write_digits(&mut bytes[8..], date.day().into());
    bytes
}

/// Appends `number` with a point before its last `scale` digits.
#[inline]
fn write_number(number: i64, scale: usize, out: &mut Vec<u8>) {
    if number < 0 {
        out.push(b'-');
    }
    let (start, mut rest, mut digits) = (out.len(), number.unsigned_abs(), 0);
    while rest > 0 || digits <= scale {
        if digits == scale && scale > 0 {
            out.push(b'.');
        }
        out.push(b'0' + (rest % 10) as u8);
        (rest, digits) = (rest / 10, digits + 1);
    }
    out.split_at_mut(start).1.reverse();
}

#[inline(always)]
fn write_digits(digits: &mut [u8], mut number: u64) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}

fn integers(array: &dyn Array) -> Option<Int64Array> {
    let wide = arrow::compute::cast(array, &Arrow::Int64).ok()?;
    // The cast turns a value that does not fit into NULL.
    wide.as_primitive_opt::<Int64Type>().filter(|wide| wide.null_count() == array.null_count()).cloned()
}
