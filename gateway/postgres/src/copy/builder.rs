//! Converts the values of one column, and collects them in an array that the engine accepts without further errors.

use std::mem::take;
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryArray, Float64Array, Int64Array, NullBufferBuilder, StringArray, UInt64Array,
};
use arrow::buffer::{Buffer, OffsetBuffer, ScalarBuffer};
use model::{Code, DataType, DatabaseOptions, Decimal, DecimalText, Error, Precision, Zone};
use query::binding::{expand_compact_time, without_excess_blanks};
use query::literal::{Leniency, LiteralContext, Misfit, Raw, Warnings, parse_binary, parse_value, range_of};

use super::table::Target;
use crate::errors::{PgError, PgResult};
use crate::values::{Format, Type, bytea, numeric, time};

/// How timestamps are read and checked.
pub(super) struct Times {
    pub zone: Zone,
    pub table: String,
    pub options: DatabaseOptions,
    /// The range for primary timestamps.
    pub accepted: RangeInclusive<i64>,
    /// How many had more digits than the database keeps.
    pub cut: u64,
    /// About the values of all columns.
    pub warnings: Warnings,
}

impl Times {
    fn ticks(&mut self, value: i64, unit: Precision) -> Option<i64> {
        let (from_ns, to_ns) = (unit.ns_per_tick(), self.options.precision.ns_per_tick());
        if from_ns >= to_ns {
            return value.checked_mul(from_ns / to_ns);
        }
        self.cut += u64::from(value % (to_ns / from_ns) != 0);
        Some(value.div_euclid(to_ns / from_ns))
    }

    /// As in INSERT, an integer counts ticks unless it is a date.
    fn read_text(&mut self, text: &str) -> Option<i64> {
        let expanded = expand_compact_time(text);
        let text = expanded.as_deref().unwrap_or(text);
        if let Ok(ticks) = text.parse() {
            self.warnings.insert(Leniency::NumberAsTime);
            return Some(ticks);
        }
        let zone = self.zone;
        let read = |unit| Some((time::read_text(text, unit, zone)?, unit));
        // Nanoseconds end in 2262.
        let (value, unit) = read(Precision::Ns).or_else(|| read(Precision::Us))?;
        self.ticks(value, unit)
    }
}

/// The values of a column in one batch.
pub(super) struct Builder {
    pub target: Target,
    /// The type whose binary format the client sends.
    value_type: Type,
    /// The values of an integer type.
    range: RangeInclusive<i128>,
    /// The bits of booleans, integers, ticks and doubles.
    words: Vec<u64>,
    /// Text, bytes and the digits of decimals, and where each value ends.
    bytes: Vec<u8>,
    ends: Vec<i32>,
    nulls: NullBufferBuilder,
}

impl Builder {
    pub fn new(target: Target) -> Self {
        let data_type = target.data_type;
        let span = 1_i128 << (8 * data_type.length().min(8));
        let range = match data_type {
            DataType::TinyInt | DataType::SmallInt | DataType::Int | DataType::BigInt => {
                -span / 2..=span / 2 - 1
            }
            _ => 0..=span - 1,
        };
        let (value_type, nulls) = (Type::of(data_type), NullBufferBuilder::new(0));
        Self { target, value_type, range, words: Vec::new(), bytes: Vec::new(), ends: Vec::new(), nulls }
    }

    /// Appends a value, or nothing if it is invalid.
    #[inline]
    pub fn push(&mut self, value: Option<&[u8]>, format: Format, times: &mut Times) -> PgResult<()> {
        match (value, format) {
            (None, _) => return self.push_null(),
            (Some(bytes), Format::Text) => self.push_text(utf8(bytes)?, times)?,
            (Some(bytes), Format::Binary) => self.push_binary(bytes, times)?,
        }
        self.nulls.append_non_null();
        Ok(())
    }

    /// Keeps the first `rows` values.
    pub fn truncate(&mut self, rows: usize) {
        self.words.truncate(rows);
        self.ends.truncate(rows);
        self.bytes.truncate(self.ends.last().and_then(|end| usize::try_from(*end).ok()).unwrap_or(0));
        self.nulls.truncate(rows);
    }

    /// Takes the values.
    pub fn finish(&mut self) -> model::Result<ArrayRef> {
        let (data_type, nulls) = (self.target.data_type, self.nulls.finish());
        if !self.has_words() {
            let offsets =
                OffsetBuffer::new([0].into_iter().chain(self.ends.drain(..)).collect::<ScalarBuffer<i32>>());
            let bytes = Buffer::from_vec(take(&mut self.bytes));
            return Ok(match data_type.is_binary() {
                true => Arc::new(BinaryArray::try_new(offsets, bytes, nulls).map_err(Error::internal)?),
                false => Arc::new(StringArray::try_new(offsets, bytes, nulls).map_err(Error::internal)?),
            });
        }
        let words = Buffer::from_vec(take(&mut self.words));
        Ok(match data_type {
            DataType::Float | DataType::Double => Arc::new(Float64Array::new(words.into(), nulls)),
            DataType::UBigInt => Arc::new(UInt64Array::new(words.into(), nulls)),
            _ => Arc::new(Int64Array::new(words.into(), nulls)),
        })
    }

    fn has_words(&self) -> bool {
        !matches!(self.value_type, Type::Varchar | Type::Json | Type::Bytea)
            && !self.target.data_type.is_decimal()
    }

    fn push_null(&mut self) -> PgResult<()> {
        if self.target.is_key {
            let error = Error::with(Code::KeyNull, &self.target.name);
            return Err(error.into());
        }
        if self.has_words() {
            self.words.push(0)
        } else {
            self.push_bytes(&[])
        }
        self.nulls.append_null();
        Ok(())
    }

    fn push_text(&mut self, text: &str, times: &mut Times) -> PgResult<()> {
        let (data_type, trimmed) = (self.target.data_type, text.trim_ascii());
        let word = match data_type {
            DataType::Varchar(_) | DataType::NChar(_) | DataType::Json => {
                return self.push_string(text, times);
            }
            DataType::Geometry(_) if !text.starts_with(r"\x") => {
                let bytes = parse_binary(data_type, Raw::Quoted(text)).ok().filter(|bytes| !bytes.is_empty());
                return self.push_blob(&bytes.ok_or_else(|| self.invalid(text))?);
            }
            DataType::Geometry(_) | DataType::Varbinary(_) | DataType::Blob => {
                return self.push_blob(&bytea::read_text(text.as_bytes()).ok_or_else(|| self.invalid(text))?);
            }
            DataType::Decimal { precision, scale } => return self.push_decimal(trimmed, precision, scale),
            DataType::Timestamp => {
                let ticks = times.read_text(trimmed).ok_or_else(|| self.invalid(text))?;
                return self.push_ticks(ticks, times);
            }
            DataType::Bool => boolean(trimmed).map(u64::from),
            DataType::Float => trimmed.parse::<f32>().ok().map(|value| f64::from(value).to_bits()),
            DataType::Double => trimmed.parse().ok().map(f64::to_bits),
            _ => {
                return self
                    .push_integer(integer(trimmed, &mut times.warnings).ok_or_else(|| self.invalid(text))?);
            }
        };
        let word = word.ok_or_else(|| self.invalid(text))?;
        if f64::from_bits(word).is_infinite() && text.contains(|c: char| c.is_ascii_digit()) {
            return Err(self.out_of_range(text));
        }
        self.words.push(word);
        Ok(())
    }

    fn push_binary(&mut self, bytes: &[u8], times: &mut Times) -> PgResult<()> {
        let word = match (self.value_type, bytes) {
            (Type::Varchar | Type::Json, _) => return self.push_string(utf8(bytes)?, times),
            (Type::Bytea, _) => return self.push_blob(bytes),
            (Type::Numeric, _) => {
                return self.push_text(&numeric::read_binary(bytes).ok_or_else(|| self.malformed())?, times);
            }
            // A column that was created as `date`.
            (Type::Timestamptz, &[_, _, _, _]) => {
                let day = time::binary_to_text(bytes, Type::Date).ok_or_else(|| self.malformed())?;
                return self.push_text(&day, times);
            }
            (Type::Timestamptz, _) => {
                let ticks = time::read_binary(bytes).and_then(|micros| times.ticks(micros, Precision::Us));
                return self.push_ticks(ticks.ok_or_else(|| self.malformed())?, times);
            }
            (Type::Int2, &[a, b]) => return self.push_integer(i16::from_be_bytes([a, b]).into()),
            (Type::Int4, &[a, b, c, d]) => return self.push_integer(i32::from_be_bytes([a, b, c, d]).into()),
            (Type::Bool, &[byte]) => Some(u64::from(byte != 0)),
            (Type::Float4, &[a, b, c, d]) => Some(f64::from(f32::from_be_bytes([a, b, c, d])).to_bits()),
            (Type::Float8, _) => bytes.try_into().ok().map(u64::from_be_bytes),
            (Type::Int8, _) => {
                let value = bytes.try_into().map(i64::from_be_bytes).map_err(|_| self.malformed())?;
                return self.push_integer(value.into());
            }
            _ => None,
        };
        self.words.push(word.ok_or_else(|| self.malformed())?);
        Ok(())
    }

    #[expect(clippy::cast_possible_truncation, reason = "the range has at most 64 bits")]
    fn push_integer(&mut self, value: i128) -> PgResult<()> {
        if !self.range.contains(&value) {
            return Err(self.out_of_range(&value.to_string()));
        }
        self.words.push(value as u64);
        Ok(())
    }

    fn push_ticks(&mut self, ticks: i64, times: &Times) -> PgResult<()> {
        if self.target.is_row_time && !times.accepted.contains(&ticks) {
            times.options.check_tick(&times.accepted, ticks, &times.table)?;
        }
        self.words.push(ticks.cast_unsigned());
        Ok(())
    }

    fn push_decimal(&mut self, text: &str, precision: u8, scale: u8) -> PgResult<()> {
        let number = DecimalText::parse(text).ok_or_else(|| self.invalid(text))?;
        if number.round(precision, scale).is_none() {
            return Err(Decimal::overflow(
                &self.target.name,
                self.target.data_type,
                format_args!("{text:.64}"),
            )
            .into());
        }
        self.push_bytes(text.as_bytes());
        Ok(())
    }

    fn push_string(&mut self, text: &str, times: &Times) -> PgResult<()> {
        let data_type = self.target.data_type;
        let text = without_excess_blanks(text, data_type);
        if data_type == DataType::Json || !data_type.fits(text) {
            let literals = LiteralContext::new(times.options.precision, times.zone, 0);
            parse_value(data_type, Raw::Quoted(text), &literals).map_err(|misfit| match misfit {
                Misfit::TooLong(..) => misfit.into_error(text, &self.target.name).into(),
                _ => self.invalid(text).hint(misfit.reason()),
            })?;
        }
        self.push_bytes(text.as_bytes());
        Ok(())
    }

    fn push_blob(&mut self, bytes: &[u8]) -> PgResult<()> {
        let data_type = self.target.data_type;
        if !data_type.fits_bytes(bytes) {
            return Err(Misfit::TooLong(data_type, bytes.len()).into_error("", &self.target.name).into());
        }
        self.push_bytes(bytes);
        Ok(())
    }

    /// A batch is far smaller than 2 GiB.
    fn push_bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        self.ends.push(i32::try_from(self.bytes.len()).unwrap_or(i32::MAX));
    }

    #[cold]
    fn invalid(&self, text: &str) -> PgError {
        let data_type = self.target.data_type;
        let (state, hint) = match data_type {
            DataType::Timestamp => (
                "22007",
                "write a time as 2026-05-04 08:00:00+02; skip a line of names with HEADER, and name the columns if the table has another order",
            ),
            DataType::Geometry(_) => {
                ("22P02", r"write well-known text that fits the column, or \x and well-known binary")
            }
            _ => (
                "22P02",
                "correct the value, or name the columns if the table has another order; the option NULL says how a missing one is written",
            ),
        };
        PgError::new(state, format!("invalid input syntax for type {data_type}: \"{text:.64}\"")).hint(hint)
    }

    #[cold]
    fn out_of_range(&self, text: &str) -> PgError {
        let data_type = self.target.data_type;
        PgError::new("22003", format!("value \"{text:.64}\" is out of range for type {data_type}"))
            .hint(range_of(data_type))
    }

    #[cold]
    fn malformed(&self) -> PgError {
        PgError::new("22P03", "incorrect binary data format")
            .hint(format!("send a {} that the column can hold", self.value_type.name()))
    }
}

#[inline]
fn utf8(bytes: &[u8]) -> PgResult<&str> {
    str::from_utf8(bytes).map_err(|_| PgError::new("22021", "invalid UTF-8").hint("save the data as UTF-8"))
}

/// Also takes `25.0`, which pandas writes for the integers of a column with missing values.
#[inline]
fn integer(text: &str, warnings: &mut Warnings) -> Option<i128> {
    text.parse::<i64>().ok().map(i128::from).or_else(|| {
        let whole = DecimalText::parse(text).filter(|number| number.is_exact_at(0))?.truncate(0)?;
        if text.contains(['.', 'e', 'E']) {
            warnings.insert(Leniency::FractionText);
        }
        Some(whole.unscaled)
    })
}

/// Takes any unambiguous start of PostgreSQL's words.
fn boolean(text: &str) -> Option<bool> {
    const WORDS: [(&str, usize, bool); 8] = [
        ("true", 1, true),
        ("false", 1, false),
        ("1", 1, true),
        ("0", 1, false),
        ("yes", 1, true),
        ("no", 1, false),
        ("on", 2, true),
        ("off", 2, false),
    ];
    let begins = |word: &str| word.get(..text.len()).is_some_and(|start| start.eq_ignore_ascii_case(text));
    WORDS
        .iter()
        .find(|(word, shortest, _)| text.len() >= *shortest && begins(word))
        .map(|(_, _, value)| *value)
}
