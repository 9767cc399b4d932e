//! Columns of Parquet whose values are used without a detour through text.
//!
//! Each value still stands for its text, to which all rules apply. [`Typed::format`] writes it where a rule needs it.

use arrow::array::{Array, AsArray as _, BooleanArray, Float32Array, Float64Array, Int64Array};
use arrow::datatypes::{DataType as Arrow, Float32Type, Float64Type, Int64Type, TimeUnit};
use arrow::util::display::{ArrayFormatter, FormatOptions};
use chrono::{DateTime, Datelike as _, Timelike as _};

use super::block::Span;
use super::record::Kind;
use crate::parse::local_time::WallTime;

/// No typed value has a longer text.
pub const TEXT_BYTES_MAX: usize = 30;

/// One column of a block.
pub enum Typed {
    Integers(Int64Array),
    Floats(Float32Array),
    Doubles(Float64Array),
    Booleans(BooleanArray),
    Times(Times),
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
    /// Whether a column of this type can be typed. Its values have a fixed size.
    pub(super) fn supports(data_type: &Arrow) -> bool {
        data_type.is_integer()
            || matches!(data_type, Arrow::Boolean | Arrow::Float32 | Arrow::Float64 | Arrow::Timestamp(..))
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
                let to_ns = |ticks: i64| ticks.checked_mul(ns_per_tick).filter(|ns| *ns >= 0).ok_or(());
                Self::Times(Times {
                    ns: integers(array)?.try_unary::<_, Int64Type, ()>(to_ns).ok()?,
                    is_utc: is_exported || zone.is_some(),
                    digits_min: if is_exported { digits } else { 0 },
                })
            }
            other if other.is_integer() => Self::Integers(integers(array)?),
            _ => return None,
        })
    }

    fn array(&self) -> &dyn Array {
        match self {
            Self::Integers(array) => array,
            Self::Floats(array) => array,
            Self::Doubles(array) => array,
            Self::Booleans(array) => array,
            Self::Times(times) => &times.ns,
        }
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
    ) {
        let (array, options) = (self.array(), FormatOptions::new());
        let nulls = array.nulls();
        let rows = rows.filter(|row| nulls.is_none_or(|nulls| nulls.is_valid(*row)));
        let kind = match self {
            Self::Times(times) => return times.format(rows, text, set),
            Self::Booleans(_) => Kind::Bool,
            _ => Kind::Number,
        };
        // Formatting a number or a boolean cannot fail.
        let Ok(formatter) = ArrayFormatter::try_new(array, &options) else { return };
        for row in rows {
            let start = text.len();
            if formatter.value(row).write(&mut *text).is_ok() {
                set(row, Span::new(start, text.len(), kind));
            }
        }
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

    fn format(&self, rows: impl Iterator<Item = usize>, text: &mut String, mut set: impl FnMut(usize, Span)) {
        // In time order, the rows of all devices share a time.
        let (mut last_ns, mut span) = (-1, Span::default());
        for row in rows {
            let ns = self.ns.value(row);
            if ns != last_ns {
                let start = text.len();
                self.write(ns, text);
                (last_ns, span) = (ns, Span::new(start, text.len(), Kind::String));
            }
            set(row, span);
        }
    }

    fn write(&self, ns: i64, text: &mut String) {
        let time = DateTime::from_timestamp_nanos(ns).naive_utc();
        let mut bytes = *b"0000-00-00T00:00:00.000000000Z";
        write_digits(&mut bytes[..4], time.year().cast_unsigned());
        write_digits(&mut bytes[5..7], time.month());
        write_digits(&mut bytes[8..10], time.day());
        write_digits(&mut bytes[11..13], time.hour());
        write_digits(&mut bytes[14..16], time.minute());
        write_digits(&mut bytes[17..19], time.second());
        write_digits(&mut bytes[20..29], time.nanosecond());
        let len = self.text_bytes(self.wall_time(ns).digits);
        if self.is_utc {
            bytes[len - 1] = b'Z';
        }
        text.push_str(std::str::from_utf8(&bytes[..len]).unwrap_or_default());
    }
}

#[inline(always)]
fn write_digits(digits: &mut [u8], mut number: u32) {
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
