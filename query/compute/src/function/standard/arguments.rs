//! Reads the arguments of one batch and builds its result within the size limits.

use std::fmt::Display;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayAccessor, ArrayRef, ArrowPrimitiveType, AsArray, BinaryArray, BinaryBuilder, Decimal128Array,
    Float64Array, Int64Array, PrimitiveArray, PrimitiveBuilder, StringArray,
};
use arrow::buffer::NullBuffer;
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{ArrowNativeType, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType};
use arrow_schema::{DataType as Arrow, TimeUnit};
use model::{Code, Error, Result, Zone};

use super::definition::precision_of;
use crate::calendar::Calendar;
use crate::function::vector::widen::cast;
use crate::function::vector::{Operand, array_of};

/// The longest text or binary value that a function returns.
const VALUE_BYTES_MAX: usize = model::VARCHAR_BYTES_MAX as usize;
/// The most text that one call returns for one batch of rows.
const BATCH_BYTES_MAX: usize = 64 << 20;

pub(super) const NS_PER_DAY: i64 = 86_400_000_000_000;

/// The result for one row. `None` is NULL.
pub(super) type Cell<T> = Option<Result<T>>;

pub(super) struct Arguments<'a> {
    pub(super) name: &'static str,
    /// A constant has one row, so a long one is not copied for each row.
    pub(super) values: Vec<Operand>,
    pub(super) rows: usize,
    pub(super) calendar: Calendar,
    pub(super) result: &'a Arrow,
}

/// One argument.
pub(super) struct Column<A> {
    /// Has one row if it is a constant.
    pub(super) array: A,
    is_constant: bool,
}

impl<A> Column<A> {
    #[inline]
    pub(super) fn get<'a>(&'a self, row: usize) -> Option<<&'a A as ArrayAccessor>::Item>
    where
        &'a A: ArrayAccessor,
    {
        let (array, row) = (&self.array, if self.is_constant { 0 } else { row });
        Array::is_valid(&array, row).then(|| ArrayAccessor::value(&array, row))
    }

    /// The value of a constant other than NULL.
    pub(super) fn constant<'a>(&'a self) -> Option<<&'a A as ArrayAccessor>::Item>
    where
        &'a A: ArrayAccessor,
    {
        self.is_constant.then(|| self.get(0)).flatten()
    }

    /// The array, unless it is a constant.
    pub(super) fn rows(&self) -> Option<&A> {
        (!self.is_constant).then_some(&self.array)
    }
}

impl Arguments<'_> {
    pub(super) fn array(&self, index: usize) -> Result<&ArrayRef> {
        Ok(&self.operand(index)?.array)
    }

    pub(super) fn operand(&self, index: usize) -> Result<&Operand> {
        self.values.get(index).ok_or_else(|| self.mistyped(index))
    }

    /// The validity of a result that is NULL if any argument is.
    pub(super) fn nulls(&self) -> Option<NullBuffer> {
        Operand::any_null(&self.values, self.rows)
    }

    /// The result with a value for each row, which is NULL if any argument is.
    pub(super) fn finish<T: ArrowNativeType>(&self, values: Vec<T>) -> Result<ArrayRef> {
        array_of(self.result, values, self.nulls()).map_err(Error::internal)
    }

    fn column<A>(&self, index: usize, read: impl FnOnce(&ArrayRef) -> Option<A>) -> Result<Column<A>> {
        let Operand { array, is_constant } = self.operand(index)?;
        Ok(Column { array: read(array).ok_or_else(|| self.mistyped(index))?, is_constant: *is_constant })
    }

    fn mistyped(&self, index: usize) -> Error {
        Error::internal(format_args!("missing or mistyped argument: function={} index={index}", self.name))
    }

    pub(super) fn primitive<T: ArrowPrimitiveType>(&self, index: usize) -> Result<Column<PrimitiveArray<T>>> {
        self.column(index, |array| cast(array, &T::DATA_TYPE).ok()?.as_primitive_opt().cloned())
    }

    pub(super) fn integers(&self, index: usize) -> Result<Column<Int64Array>> {
        self.primitive(index)
    }

    pub(super) fn integers_or(&self, index: usize, default: i64) -> Result<Column<Int64Array>> {
        if self.has(index) {
            return self.integers(index);
        }
        Ok(Column { array: Int64Array::from(vec![default]), is_constant: true })
    }

    /// Integers or decimals, in units of the last of `scale` digits after the point.
    pub(super) fn decimals(&self, index: usize, scale: i8) -> Result<Column<Decimal128Array>> {
        let strict = CastOptions { safe: false, ..CastOptions::default() };
        let decimals = cast_with_options(self.array(index)?, &Arrow::Decimal128(38, scale), &strict)
            .map_err(|_| self.out_of_range("DECIMAL"))?;
        self.column(index, |_| decimals.as_primitive_opt().cloned())
    }

    pub(super) fn doubles(&self, index: usize) -> Result<Column<Float64Array>> {
        self.primitive(index)
    }

    pub(super) fn texts(&self, index: usize) -> Result<Column<StringArray>> {
        self.column(index, |array| array.as_string_opt().cloned())
    }

    pub(super) fn bytes(&self, index: usize) -> Result<Column<BinaryArray>> {
        self.column(index, |array| cast(array, &Arrow::Binary).ok()?.as_binary_opt().cloned())
    }

    pub(super) fn has(&self, index: usize) -> bool {
        index < self.values.len()
    }

    pub(super) fn texts_or(&self, index: usize, default: &str) -> Result<Column<StringArray>> {
        if self.has(index) {
            return self.texts(index);
        }
        Ok(Column { array: StringArray::from(vec![default]), is_constant: true })
    }

    /// Ticks and how to read them. A timestamp without a zone is a wall-clock time, which reads like UTC.
    pub(super) fn times(&self, index: usize) -> Result<(Column<Int64Array>, Calendar)> {
        let Arrow::Timestamp(unit, zone) = self.array(index)?.data_type() else {
            return Err(self.mistyped(index));
        };
        let zone = if zone.is_some() { self.calendar.zone } else { Zone::UTC };
        Ok((self.integers(index)?, Calendar { precision: precision_of(*unit), zone }))
    }

    /// A difference of timestamps is divided into days and the rest, as in PostgreSQL.
    pub(super) fn intervals(&self, index: usize) -> Result<Column<PrimitiveArray<IntervalMonthDayNanoType>>> {
        let Arrow::Duration(unit) = self.array(index)?.data_type() else { return self.primitive(index) };
        let tick_ns =
            if *unit == TimeUnit::Second { 1_000_000_000 } else { precision_of(*unit).ns_per_tick() };
        let per_day = NS_PER_DAY / tick_ns;
        let Column { array, is_constant } = self.integers(index)?;
        let array = array.try_unary(|ticks| {
            let days = i32::try_from(ticks / per_day).map_err(|_| self.out_of_range("interval"))?;
            Ok::<_, Error>(IntervalMonthDayNano::new(0, days, ticks % per_day * tick_ns))
        })?;
        Ok(Column { array, is_constant })
    }

    /// Computes a value of a fixed width for each row.
    pub(super) fn map<T: ArrowPrimitiveType>(
        &self,
        mut compute: impl FnMut(usize) -> Cell<T::Native>,
    ) -> Result<ArrayRef> {
        let mut values = PrimitiveBuilder::<T>::with_capacity(self.rows);
        for row in 0..self.rows {
            values.append_option(compute(row).transpose()?);
        }
        Ok(Arc::new(values.finish()))
    }

    /// Computes the ticks of a timestamp for each row.
    pub(super) fn map_times(&self, compute: impl FnMut(usize) -> Cell<i64>) -> Result<ArrayRef> {
        self.as_times(&self.map::<Int64Type>(compute)?)
    }

    /// Gives ticks the type of the result.
    pub(super) fn as_times(&self, ticks: &dyn Array) -> Result<ArrayRef> {
        let ticks = ticks.to_data().into_builder();
        Ok(arrow::array::make_array(ticks.data_type(self.result.clone()).build().map_err(Error::internal)?))
    }

    /// Computes text or bytes for each row. `compute` calls [`Self::check_length`] before a large allocation.
    pub(super) fn map_bytes<V: AsRef<[u8]>>(
        &self,
        mut compute: impl FnMut(usize) -> Cell<V>,
    ) -> Result<ArrayRef> {
        self.write_bytes(|row, out| Some(compute(row)?.map(|value| out.extend_from_slice(value.as_ref()))))
    }

    /// Like [`Self::map_bytes`], without an allocation for each row: `write` appends to an empty buffer.
    pub(super) fn write_bytes(
        &self,
        mut write: impl FnMut(usize, &mut Vec<u8>) -> Cell<()>,
    ) -> Result<ArrayRef> {
        let (mut values, mut value) = (BinaryBuilder::with_capacity(self.rows, 0), Vec::new());
        for row in 0..self.rows {
            value.clear();
            let written = write(row, &mut value).transpose()?;
            self.check_length(value.len())?;
            values.append_option(written.map(|()| &value));
            if values.values_slice().len() > BATCH_BYTES_MAX {
                let text =
                    format!("results of {} exceed {BATCH_BYTES_MAX} bytes in one batch of rows", self.name);
                return Err(
                    Error::text(Code::ValueTooLong, text).hint("compute shorter values or fewer rows")
                );
            }
        }
        arrow::compute::cast(&values.finish(), self.result).map_err(Error::internal)
    }

    #[inline]
    pub(super) fn check_length(&self, bytes: usize) -> Result<()> {
        if bytes <= VALUE_BYTES_MAX { Ok(()) } else { Err(self.too_long()) }
    }

    /// Whether `texts` are so short that no parts of them exceed the limits.
    pub(super) fn is_within_limits(texts: &StringArray) -> bool {
        let offsets = texts.value_offsets();
        let longest = offsets.iter().zip(&offsets[1..]).map(|(start, end)| end - start).max().unwrap_or(0);
        let longest = longest.cast_unsigned() as usize;
        longest <= VALUE_BYTES_MAX && longest * texts.len() <= BATCH_BYTES_MAX
    }

    #[cold]
    fn too_long(&self) -> Error {
        let text = format!("result of {} is longer than {VALUE_BYTES_MAX} bytes", self.name);
        Error::text(Code::ValueTooLong, text).hint("compute a shorter value")
    }

    pub(super) fn invalid(&self, reason: impl Display) -> Error {
        Error::with(Code::ParameterValue, format_args!("{reason}: function={}", self.name))
    }

    pub(super) fn out_of_range(&self, what: &str) -> Error {
        Error::text(Code::ValueOutOfRange, format!("{what} out of range: function={}", self.name))
    }
}
