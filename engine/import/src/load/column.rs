//! Converts the cells of one column to an Arrow array.
//!
//! The usual spellings of each type, and the usual typed values, are read here. Any other cell goes to [`Cells`](super::cells::Cells), which has
//! all the rules and gives the same value for the usual ones.

use std::collections::VecDeque;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayRef, BinaryArray, BooleanBufferBuilder, Decimal128Array, Float64Array, Int64Array,
    StringArray, UInt64Array,
};
use arrow::buffer::{Buffer, NullBuffer, OffsetBuffer};
use arrow::compute::cast;
use arrow::error::ArrowError;
use model::{DataType, DecimalText, Value, Zone};

use super::usual_times::UsualTimes;
use crate::detect::times::TimeReading;
use crate::parse::digits::POWERS_OF_TEN;
use crate::parse::number::DecimalMark;
use crate::plan::field::Field;
use crate::read::block::{Block, RawCell};
use crate::read::record::Kind;
use crate::read::typed::Typed;
use crate::read::words::Words;

/// Converts the cell of a row by the general rules. It returns NULL for a bad cell.
pub type General<'a> = &'a mut dyn FnMut(usize) -> Value;

/// The values of one column of a block.
pub struct Column<'a> {
    field: &'a Field,
    /// The texts of `--null`.
    null_texts: &'a [String],
    /// For the primary timestamp, the ticks that the database accepts.
    accepted: Option<RangeInclusive<i64>>,
    times: UsualTimes<'a>,
    values: Values,
    /// If `values` has all rows of a typed column, those that still wait for the general rules.
    unusual_rows: Option<VecDeque<usize>>,
    /// A typed column that takes the place of `values`.
    unchanged: Option<ArrayRef>,
}

/// Only the buffers for the column's type are used.
#[derive(Default)]
struct Values {
    /// Integers, booleans and ticks, or the bits of a `u64` or `f64`.
    numbers: Vec<i64>,
    decimals: Vec<i128>,
    bytes: Vec<u8>,
    /// Where each value starts in `bytes`, and where the last ends.
    offsets: Vec<i32>,
    null_rows: Vec<usize>,
}

impl<'a> Column<'a> {
    pub fn new(field: &'a Field, rows: usize, null_texts: &'a [String], zone: Zone) -> Self {
        let mut values = Values::default();
        if is_bytes(field.column.data_type) {
            values.offsets.reserve(rows + 1);
            values.offsets.push(0);
        } else {
            values.numbers.reserve(rows);
        }
        Self {
            field,
            null_texts,
            accepted: None,
            times: UsualTimes::new(field, zone),
            values,
            unusual_rows: None,
            unchanged: None,
        }
    }

    /// The array of values that are converted already.
    pub fn array_of(field: &'a Field, values: impl Iterator<Item = Value>) -> Result<ArrayRef, ArrowError> {
        let (mut column, mut rows) = (Self::new(field, 0, &[], Zone::UTC), 0);
        for value in values {
            column.values.push(rows, field.column.data_type, value);
            rows += 1;
        }
        column.finish(rows)
    }

    /// Makes this the primary timestamp, which cannot be NULL or outside `accepted`.
    pub fn primary(self, accepted: RangeInclusive<i64>) -> Self {
        Self { accepted: Some(accepted), ..self }
    }

    /// Takes a typed column of `block` as it is, if no value needs a rule. Only [`Self::finish`] has the values then.
    pub fn take_unchanged(&mut self, block: &Block) -> bool {
        let Some(typed) = block.typed(self.field.source).filter(|_| self.null_texts.is_empty()) else {
            return false;
        };
        let array: ArrayRef = match (typed, self.field.column.data_type) {
            (Typed::Doubles(array), DataType::Double)
                if array.values().iter().all(|value| value.is_finite()) =>
            {
                Arc::new(array.clone())
            }
            (Typed::Floats(array), DataType::Float)
                if array.values().iter().all(|value| value.is_finite()) =>
            {
                Arc::new(array.clone())
            }
            (Typed::Integers(array), own)
                if integer_range(own)
                    .is_some_and(|range| array.values().iter().all(|value| range.contains(value))) =>
            {
                Arc::new(array.clone())
            }
            (Typed::Words(words), DataType::Varchar(bytes_max) | DataType::NChar(bytes_max)) => {
                let Some(array) = text_array(block, words, bytes_max.into()) else { return false };
                Arc::new(array)
            }
            _ => return false,
        };
        (self.unchanged, self.unusual_rows) = (Some(array), Some(VecDeque::new()));
        true
    }

    /// Converts a typed column of `block` at once, and formats the cells that are left for [`Self::add`].
    pub fn take_typed(&mut self, block: &mut Block) -> model::Result<()> {
        let source = self.field.source;
        let typed = block.typed(source).filter(|_| self.null_texts.is_empty());
        self.unusual_rows = typed.and_then(|typed| self.add_typed(typed));
        match &self.unusual_rows {
            Some(rows) => block.format_cells(source, rows.iter().copied()),
            None => block.format(&[source]),
        }
    }

    /// Returns the unusual rows, or `None` if only the text gives the values of this type.
    fn add_typed(&mut self, typed: &Typed) -> Option<VecDeque<usize>> {
        let Self { field, accepted, times, values, .. } = self;
        let is_nullable = accepted.is_none();
        let finite = |value: f64| value.is_finite().then_some(bits(value));
        Some(match (typed, field.column.data_type) {
            (Typed::Times(own), DataType::Timestamp) if matches!(field.times, TimeReading::Calendar(_)) => {
                let accepted = accepted.clone().unwrap_or(i64::MIN..=i64::MAX);
                let mut last = (-1, None);
                values.add_all(own.ns.iter(), is_nullable, |ns: i64| {
                    if ns != last.0 {
                        last = (ns, times.of_date(own.wall_time(ns)).filter(|at| accepted.contains(at)));
                    }
                    last.1
                })
            }
            (Typed::Doubles(array), DataType::Double) => values.add_all(array.iter(), is_nullable, finite),
            (Typed::Floats(array), DataType::Float) => {
                values.add_all(array.iter(), is_nullable, |value: f32| finite(f64::from(value)))
            }
            (Typed::Booleans(array), DataType::Bool) => {
                values.add_all(array.iter(), is_nullable, |value: bool| Some(i64::from(value)))
            }
            (Typed::Integers(array), DataType::Double) => {
                values.add_all(array.iter(), is_nullable, |value: i64| Some(bits(value as f64)))
            }
            (Typed::Decimals(array, scale), DataType::Double) => {
                let power = *POWERS_OF_TEN.get(*scale)? as f64;
                // Both operands are exact, so the quotient is rounded once, as the text would be.
                values.add_all(array.iter(), is_nullable, |digits: i64| {
                    (digits.unsigned_abs() <= 1 << 53).then_some(bits(digits as f64 / power))
                })
            }
            (Typed::Integers(array), other) => {
                let range = integer_range(other)?;
                values
                    .add_all(array.iter(), is_nullable, |value: i64| range.contains(&value).then_some(value))
            }
            _ => return None,
        })
    }

    /// Adds the next rows of `block`.
    pub fn add(&mut self, block: &Block, rows: Range<usize>, general: General<'_>) {
        let Self { field, null_texts, accepted, times, values, unusual_rows, .. } = self;
        if let Some(unusual_rows) = unusual_rows {
            let count = unusual_rows.partition_point(|row| *row < rows.end);
            for row in unusual_rows.drain(..count) {
                // The new last number takes the place of the row.
                values.push(row, field.column.data_type, general(row));
                values.numbers.swap_remove(row);
            }
            return;
        }
        let source = Source { block, field, rows, null_texts, is_nullable: accepted.is_none() };
        let mark = if field.mark == DecimalMark::Comma { b',' } else { b'.' };
        match field.column.data_type {
            DataType::Timestamp => {
                let accepted = accepted.clone().unwrap_or(i64::MIN..=i64::MAX);
                values.add_numbers(source, general, |cell| {
                    times.ticks(cell).filter(|at| accepted.contains(at))
                });
            }
            DataType::Double => values.add_numbers(source, general, |cell| {
                let short =
                    cell.digits().filter(|digits| digits.fits_mark(mark)).and_then(|digits| digits.to_f64());
                short.or_else(|| long_float(cell, mark).filter(|value: &f64| value.is_finite())).map(bits)
            }),
            DataType::Float => values.add_numbers(source, general, |cell| {
                let short =
                    cell.digits().filter(|digits| digits.fits_mark(mark)).and_then(|digits| digits.to_f32());
                short
                    .or_else(|| long_float(cell, mark).filter(|value: &f32| value.is_finite()))
                    .map(f64::from)
                    .map(bits)
            }),
            DataType::Bool => values.add_numbers(source, general, |cell| match cell.bytes() {
                b"true" | b"True" | b"1" => Some(1),
                b"false" | b"False" | b"0" => Some(0),
                _ => None,
            }),
            DataType::Varchar(bytes_max) | DataType::NChar(bytes_max) => {
                values.add_text(source, general, bytes_max.into());
            }
            other => match integer_range(other) {
                Some(range) => values.add_numbers(source, general, |cell| {
                    cell.digits()?.to_i64().filter(|value| range.contains(value))
                }),
                None => source.rows.for_each(|row| values.push(row, other, general(row))),
            },
        }
    }

    /// The values of a TIMESTAMP column.
    pub fn ticks(&self) -> &[i64] {
        &self.values.numbers
    }

    pub fn null_rows(&self) -> &[usize] {
        &self.values.null_rows
    }

    /// A hash of each value, for the second column of a composite key.
    pub fn hashes(&self) -> Vec<u64> {
        let Values { numbers, bytes, offsets, .. } = &self.values;
        let texts = offsets.array_windows().map(|[start, end]| {
            let text = bytes.get(start.cast_unsigned() as usize..end.cast_unsigned() as usize);
            BuildHasherDefault::<DefaultHasher>::new().hash_one(text)
        });
        numbers.iter().map(|number| number.cast_unsigned()).chain(texts).collect()
    }

    pub fn finish(self, rows: usize) -> Result<ArrayRef, ArrowError> {
        let Values { numbers, decimals, bytes, offsets, null_rows } = self.values;
        let (data_type, numbers) = (self.field.column.data_type, Buffer::from_vec(numbers));
        let arrow_type = data_type.arrow(self.field.column.precision);
        if let Some(array) = self.unchanged {
            return cast(&array, &arrow_type);
        }
        let nulls = (!null_rows.is_empty()).then(|| {
            let mut valid = BooleanBufferBuilder::new(rows);
            valid.append_n(rows, true);
            null_rows.iter().for_each(|row| valid.set_bit(*row, false));
            NullBuffer::new(valid.finish())
        });
        Ok(match data_type {
            DataType::Varchar(_) | DataType::NChar(_) | DataType::Json => {
                Arc::new(StringArray::try_new(OffsetBuffer::new(offsets.into()), bytes.into(), nulls)?)
            }
            binary if is_bytes(binary) => {
                Arc::new(BinaryArray::try_new(OffsetBuffer::new(offsets.into()), bytes.into(), nulls)?)
            }
            DataType::Decimal { .. } => {
                Arc::new(Decimal128Array::try_new(decimals.into(), nulls)?.with_data_type(arrow_type))
            }
            DataType::Double | DataType::Float => {
                cast(&Float64Array::try_new(numbers.into(), nulls)?, &arrow_type)?
            }
            DataType::UBigInt => Arc::new(UInt64Array::try_new(numbers.into(), nulls)?),
            _ => cast(&Int64Array::try_new(numbers.into(), nulls)?, &arrow_type)?,
        })
    }
}

/// Some rows of one input column.
struct Source<'a> {
    block: &'a Block,
    field: &'a Field,
    rows: Range<usize>,
    null_texts: &'a [String],
    is_nullable: bool,
}

impl Values {
    /// Adds a number for each of `cells`. Returns the rows that only have a missing-value marker.
    #[inline(never)]
    fn add_all<T: Copy>(
        &mut self,
        cells: impl Iterator<Item = Option<T>>,
        is_nullable: bool,
        mut usual: impl FnMut(T) -> Option<i64>,
    ) -> VecDeque<usize> {
        let (mut unusual_rows, null_rows) = (VecDeque::new(), &mut self.null_rows);
        self.numbers.extend(cells.enumerate().map(|(row, cell)| {
            let number = cell.and_then(&mut usual);
            match number {
                Some(_) => {}
                None if is_nullable && cell.is_none() => null_rows.push(row),
                None => unusual_rows.push_back(row),
            }
            number.unwrap_or(0)
        }));
        unusual_rows
    }

    #[inline(never)]
    fn add_numbers(
        &mut self,
        source: Source<'_>,
        general: General<'_>,
        mut usual: impl FnMut(RawCell<'_>) -> Option<i64>,
    ) {
        let Source { block, field, rows, null_texts, is_nullable } = source;
        for (row, cell) in block.column(field.source, rows) {
            match if cell.is_in(null_texts) { None } else { usual(cell) } {
                Some(value) => self.numbers.push(value),
                None if is_nullable && cell.len() == 0 => {
                    self.null_rows.push(row);
                    self.numbers.push(0);
                }
                None => self.push(row, field.column.data_type, general(row)),
            }
        }
    }

    fn add_text(&mut self, source: Source<'_>, general: General<'_>, bytes_max: usize) {
        let Source { block, field, rows, null_texts, .. } = source;
        for (row, cell) in block.column(field.source, rows) {
            let is_bare = cell.kind() == Kind::Bare;
            let is_usual = is_usual_text(cell, bytes_max)
                && !(field.text.bare_word_is_null && is_bare)
                && !cell.is_in(null_texts);
            if is_usual {
                cell.append_to(&mut self.bytes);
                self.end_bytes();
            } else if is_bare && cell.len() == 0 {
                self.null_rows.push(row);
                self.end_bytes();
            } else {
                self.push(row, field.column.data_type, general(row));
            }
        }
    }

    fn push(&mut self, row: usize, data_type: DataType, value: Value) {
        if matches!(value, Value::Null) {
            self.null_rows.push(row);
        }
        match (value, data_type) {
            (Value::Text(text), DataType::Decimal { precision, scale }) => {
                let value = DecimalText::parse(&text).and_then(|number| number.round(precision, scale));
                self.decimals.push(value.map_or(0, |value| value.unscaled));
            }
            (_, DataType::Decimal { .. }) => self.decimals.push(0),
            (Value::Text(text), _) => self.bytes.extend_from_slice(text.as_bytes()),
            (Value::Bytes(bytes), _) => self.bytes.extend(bytes),
            (Value::Null, _) if is_bytes(data_type) => {}
            (Value::Null, _) => self.numbers.push(0),
            (Value::Bool(value), _) => self.numbers.push(value.into()),
            (Value::Int(value) | Value::Timestamp(value), _) => self.numbers.push(value),
            (Value::UInt(value), _) => self.numbers.push(value.cast_signed()),
            (Value::Float(value), _) => self.numbers.push(bits(value.into())),
            (Value::Double(value), _) => self.numbers.push(bits(value)),
        }
        if is_bytes(data_type) {
            self.end_bytes();
        }
    }

    #[inline(always)]
    fn end_bytes(&mut self) {
        self.offsets.push(self.bytes.len().try_into().unwrap_or(i32::MAX));
    }
}

#[inline(always)]
fn is_usual_text(cell: RawCell<'_>, bytes_max: usize) -> bool {
    // An apostrophe may escape a formula.
    cell.bytes().first().is_some_and(|first| *first != b'\'') && cell.len() <= bytes_max
}

/// `None` if some word needs the general rules.
fn text_array(block: &Block, words: &Words, bytes_max: usize) -> Option<StringArray> {
    let cells = block.cells_of(words);
    // The first is NULL.
    if !cells.iter().skip(1).all(|cell| is_usual_text(*cell, bytes_max)) {
        return None;
    }
    let (mut bytes, mut offsets) = (Vec::<u8>::new(), Vec::<i32>::with_capacity(words.codes.len() + 1));
    offsets.push(0);
    for &code in &words.codes {
        if code != 0 {
            cells.get(usize::from(code))?.append_to(&mut bytes);
        }
        offsets.push(i32::try_from(bytes.len()).ok()?);
    }
    let nulls = words.array.nulls().filter(|nulls| nulls.null_count() > 0).cloned();
    StringArray::try_new(OffsetBuffer::new(offsets.into()), Buffer::from_vec(bytes), nulls).ok()
}

fn is_bytes(data_type: DataType) -> bool {
    data_type.is_binary() || matches!(data_type, DataType::Varchar(_) | DataType::NChar(_) | DataType::Json)
}

#[inline(always)]
fn bits(value: f64) -> i64 {
    value.to_bits().cast_signed()
}

/// A number with many digits or an exponent.
#[inline(never)]
fn long_float<T: std::str::FromStr>(cell: RawCell<'_>, mark: u8) -> Option<T> {
    (mark == b'.' && cell.len() > 0).then(|| cell.cell().text.parse().ok())?
}

/// The values of an integer type that an `i64` holds.
pub fn integer_range(data_type: DataType) -> Option<RangeInclusive<i64>> {
    Some(match data_type {
        DataType::TinyInt => i8::MIN.into()..=i8::MAX.into(),
        DataType::SmallInt => i16::MIN.into()..=i16::MAX.into(),
        DataType::Int => i32::MIN.into()..=i32::MAX.into(),
        DataType::BigInt => i64::MIN..=i64::MAX,
        DataType::UTinyInt => 0..=u8::MAX.into(),
        DataType::USmallInt => 0..=u16::MAX.into(),
        DataType::UInt => 0..=u32::MAX.into(),
        DataType::UBigInt => 0..=i64::MAX,
        _ => return None,
    })
}
