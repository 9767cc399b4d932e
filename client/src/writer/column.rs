//! One column of a batch while it grows.

use std::sync::Arc;

use arrow_array::builder::{
    ArrayBuilder, BinaryBuilder, BooleanBuilder, Decimal128Builder, Float32Builder, Float64Builder,
    Int8Builder, Int16Builder, Int32Builder, Int64Builder, StringBuilder, TimestampMicrosecondBuilder,
    TimestampMillisecondBuilder, TimestampNanosecondBuilder, UInt8Builder, UInt16Builder, UInt32Builder,
    UInt64Builder,
};
use arrow_array::{Array, ArrayRef};
use model::{Code, DataType, Decimal, DecimalText, Error, Precision, Result, Value};
use proto::write::check_precision;

use crate::decode::Column;

/// Builds one column of a batch. Appending a value checks its type, range and length immediately.
#[derive(Debug)]
pub struct ColumnBuilder {
    column: Arc<Column>,
    pending: Pending,
    /// Whole arrays that were appended, and what was pending before each.
    chunks: Vec<ArrayRef>,
    chunk_rows: usize,
}

/// A builder without room for the thousand values that it would have by default: a batch may be a row, or whole arrays.
macro_rules! empty {
    (StringBuilder) => {
        StringBuilder::with_capacity(0, 0)
    };
    (BinaryBuilder) => {
        BinaryBuilder::with_capacity(0, 0)
    };
    ($builder:ident) => {
        $builder::with_capacity(0)
    };
}

macro_rules! pending {
    ($($variant:ident($builder:ident)),+) => {
        #[derive(Debug)]
        enum Pending { $($variant($builder)),+ }

        impl Pending {
            fn len(&self) -> usize {
                match self { $(Self::$variant(b) => b.len()),+ }
            }

            fn append_null(&mut self) {
                match self { $(Self::$variant(b) => b.append_null()),+ }
            }

            fn finish(&mut self) -> ArrayRef {
                match self { $(Self::$variant(b) => Arc::new(b.finish())),+ }
            }

            fn take(&mut self) -> Self {
                match self { $(Self::$variant(b) => Self::$variant(std::mem::replace(b, empty!($builder)))),+ }
            }
        }
    };
}

pending! {
    Bool(BooleanBuilder), Int8(Int8Builder), Int16(Int16Builder), Int32(Int32Builder), Int64(Int64Builder),
    UInt8(UInt8Builder), UInt16(UInt16Builder), UInt32(UInt32Builder), UInt64(UInt64Builder),
    Float(Float32Builder), Double(Float64Builder), Text(StringBuilder), Bytes(BinaryBuilder),
    Ms(TimestampMillisecondBuilder), Us(TimestampMicrosecondBuilder), Ns(TimestampNanosecondBuilder),
    Decimal(Decimal128Builder)
}

impl Pending {
    fn new(data_type: DataType, precision: Precision) -> Result<Self> {
        Ok(match (data_type, precision) {
            (DataType::Bool, _) => Self::Bool(empty!(BooleanBuilder)),
            (DataType::TinyInt, _) => Self::Int8(empty!(Int8Builder)),
            (DataType::SmallInt, _) => Self::Int16(empty!(Int16Builder)),
            (DataType::Int, _) => Self::Int32(empty!(Int32Builder)),
            (DataType::BigInt, _) => Self::Int64(empty!(Int64Builder)),
            (DataType::UTinyInt, _) => Self::UInt8(empty!(UInt8Builder)),
            (DataType::USmallInt, _) => Self::UInt16(empty!(UInt16Builder)),
            (DataType::UInt, _) => Self::UInt32(empty!(UInt32Builder)),
            (DataType::UBigInt, _) => Self::UInt64(empty!(UInt64Builder)),
            (DataType::Float, _) => Self::Float(empty!(Float32Builder)),
            (DataType::Double, _) => Self::Double(empty!(Float64Builder)),
            (DataType::Varchar(_) | DataType::NChar(_), _) => Self::Text(empty!(StringBuilder)),
            (binary, _) if binary.is_binary() => Self::Bytes(empty!(BinaryBuilder)),
            (DataType::Timestamp, Precision::Ms) => Self::Ms(empty!(TimestampMillisecondBuilder)),
            (DataType::Timestamp, Precision::Us) => Self::Us(empty!(TimestampMicrosecondBuilder)),
            (DataType::Timestamp, Precision::Ns) => Self::Ns(empty!(TimestampNanosecondBuilder)),
            (DataType::Decimal { .. }, _) => Self::Decimal(empty!(Decimal128Builder)),
            (other, _) => return Err(Error::not_supported(format!("writing columns of type {other}"))),
        })
    }
}

impl ColumnBuilder {
    pub(super) fn new(column: Arc<Column>) -> Result<Self> {
        let pending = Pending::new(column.data_type, column.precision)?;
        Ok(Self { column, pending, chunks: Vec::new(), chunk_rows: 0 })
    }

    /// Returns the column's name and type.
    #[must_use]
    pub fn column(&self) -> &Column {
        &self.column
    }

    /// Number of values.
    #[must_use]
    pub fn len(&self) -> usize {
        self.chunk_rows + self.pending.len()
    }

    /// Whether the builder has no values.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends NULL.
    pub fn append_null(&mut self) {
        self.pending.append_null();
    }

    /// Appends an integer to a numeric column, or an epoch time in the database's precision to a TIMESTAMP column.
    ///
    /// # Errors
    /// [`Code::OutOfRange`] if the value does not fit ([`Code::DecimalOverflow`] for DECIMAL),
    /// [`Code::WrongValueType`] for any other column.
    pub fn append_i64(&mut self, value: i64) -> Result<()> {
        let column = &self.column;
        macro_rules! narrow {
            ($builder:expr) => {
                $builder
                    .append_value(value.try_into().map_err(|_| refusal(column, Code::OutOfRange, &value))?)
            };
        }
        match &mut self.pending {
            Pending::Int8(b) => narrow!(b),
            Pending::Int16(b) => narrow!(b),
            Pending::Int32(b) => narrow!(b),
            Pending::Int64(b) => b.append_value(value),
            Pending::UInt8(b) => narrow!(b),
            Pending::UInt16(b) => narrow!(b),
            Pending::UInt32(b) => narrow!(b),
            Pending::UInt64(b) => narrow!(b),
            Pending::Ms(b) => b.append_value(value),
            Pending::Us(b) => b.append_value(value),
            Pending::Ns(b) => b.append_value(value),
            #[expect(clippy::cast_precision_loss, reason = "what a float column is for")]
            Pending::Float(b) => b.append_value(value as f32),
            #[expect(clippy::cast_precision_loss, reason = "what a float column is for")]
            Pending::Double(b) => b.append_value(value as f64),
            Pending::Decimal(_) => return self.append_decimal_text(&value.to_string()),
            Pending::Bool(_) | Pending::Text(_) | Pending::Bytes(_) => {
                return Err(self.column_error(Code::WrongValueType, &value));
            }
        }
        Ok(())
    }

    /// Appends a number to a FLOAT or DOUBLE column, or to a DECIMAL column as [`Self::append_decimal`] does.
    ///
    /// # Errors
    /// [`Code::WrongValueType`] for any other column.
    pub fn append_f64(&mut self, value: f64) -> Result<()> {
        match &mut self.pending {
            #[expect(clippy::cast_possible_truncation, reason = "FLOAT keeps what 32 bits hold")]
            Pending::Float(b) => b.append_value(value as f32),
            Pending::Double(b) => b.append_value(value),
            Pending::Decimal(_) => return self.append_decimal_text(&format!("{value:?}")),
            _ => return Err(self.column_error(Code::WrongValueType, &value)),
        }
        Ok(())
    }

    /// Appends to a DECIMAL column. Digits past its scale are rounded half away from zero.
    ///
    /// # Errors
    /// [`Code::DecimalOverflow`] if the value does not fit, [`Code::WrongValueType`] for any other column.
    pub fn append_decimal(&mut self, value: Decimal) -> Result<()> {
        match (&mut self.pending, self.column.data_type) {
            (Pending::Decimal(b), DataType::Decimal { precision, scale })
                if value.scale == scale && value.fits(precision) =>
            {
                b.append_value(value.unscaled);
                Ok(())
            }
            _ => self.append_decimal_text(&value.to_string()),
        }
    }

    fn append_decimal_text(&mut self, text: &str) -> Result<()> {
        let (Pending::Decimal(b), DataType::Decimal { precision, scale }, Some(number)) =
            (&mut self.pending, self.column.data_type, DecimalText::parse(text))
        else {
            return Err(self.column_error(Code::WrongValueType, &text));
        };
        let value = number
            .round(precision, scale)
            .ok_or_else(|| refusal(&self.column, Code::DecimalOverflow, &text))?;
        b.append_value(value.unscaled);
        Ok(())
    }

    /// Appends text to a VARCHAR or NCHAR column, or numeric text to a DECIMAL column as [`Self::append_decimal`] does.
    ///
    /// # Errors
    /// [`Code::ValueTooLong`] past the declared length, [`Code::WrongValueType`] for any other column.
    pub fn append_str(&mut self, value: &str) -> Result<()> {
        if !self.column.data_type.fits(value) {
            return Err(self.column_error(Code::ValueTooLong, &value));
        }
        match &mut self.pending {
            Pending::Text(b) => b.append_value(value),
            Pending::Decimal(_) => return self.append_decimal_text(value),
            _ => return Err(self.column_error(Code::WrongValueType, &value)),
        }
        Ok(())
    }

    /// Appends bytes to a VARBINARY or BLOB column, or well-known binary to a GEOMETRY column.
    ///
    /// # Errors
    /// [`Code::ValueTooLong`] past the declared length, [`Code::WrongValueType`] for any other column.
    pub fn append_bytes(&mut self, value: &[u8]) -> Result<()> {
        let shown = || format!("{} bytes", value.len());
        if !self.column.data_type.fits_bytes(value) {
            return Err(self.column_error(Code::ValueTooLong, &shown()));
        }
        match &mut self.pending {
            // Arrow's offsets have 32 bits.
            Pending::Bytes(b) if i32::try_from(b.values_slice().len() + value.len()).is_err() => {
                let error = self.column_error(Code::ValueTooLong, &shown());
                return Err(error.hint("a column of a batch holds 2 GiB; write the batch and start another"));
            }
            Pending::Bytes(b) => b.append_value(value),
            _ => return Err(self.column_error(Code::WrongValueType, &shown())),
        }
        Ok(())
    }

    /// Appends to a BOOL column.
    ///
    /// # Errors
    /// [`Code::WrongValueType`] for any other column.
    pub fn append_bool(&mut self, value: bool) -> Result<()> {
        match &mut self.pending {
            Pending::Bool(b) => b.append_value(value),
            _ => return Err(self.column_error(Code::WrongValueType, &value)),
        }
        Ok(())
    }

    /// Appends any value that fits the column.
    ///
    /// # Errors
    /// The errors of the typed methods, such as [`Self::append_i64`].
    pub fn append(&mut self, value: &Value) -> Result<()> {
        match value {
            Value::Null => self.append_null(),
            Value::Bool(v) => self.append_bool(*v)?,
            Value::Int(v) | Value::Timestamp(v) => self.append_i64(*v)?,
            Value::UInt(v) => match (&mut self.pending, i64::try_from(*v)) {
                (Pending::UInt64(b), _) => b.append_value(*v),
                (Pending::Decimal(_), _) => self.append_decimal_text(&v.to_string())?,
                (_, Ok(v)) => self.append_i64(v)?,
                (_, Err(_)) => return Err(self.column_error(Code::OutOfRange, v)),
            },
            Value::Float(v) if self.column.data_type.is_decimal() => {
                self.append_decimal_text(&format!("{v:?}"))?
            }
            Value::Float(v) => self.append_f64(f64::from(*v))?,
            Value::Double(v) => self.append_f64(*v)?,
            Value::Text(v) => self.append_str(v)?,
            Value::Bytes(v) => self.append_bytes(v)?,
        }
        Ok(())
    }

    /// Appends an Arrow array. It is not copied if the column gets no other values.
    ///
    /// # Errors
    /// [`Code::WrongValueType`] if the array does not have the column's [Arrow type](DataType::arrow).
    /// [`Code::DecimalOverflow`] if a value has more digits than a DECIMAL column.
    pub fn append_array(&mut self, array: ArrayRef) -> Result<()> {
        self.takes(&array, array.len())?;
        self.seal();
        self.chunk_rows += array.len();
        self.chunks.push(array);
        Ok(())
    }

    /// Whether an array of that many rows can be appended.
    pub(super) fn takes(&self, array: &ArrayRef, rows: usize) -> Result<()> {
        if *array.data_type() != self.column.data_type.arrow(self.column.precision) {
            return Err(self.column_error(Code::WrongValueType, array.data_type()));
        }
        if array.len() != rows {
            return Err(self.column_error(Code::ColumnCount, &format!("{} of {rows} rows", array.len())));
        }
        check_precision(&self.column.name, self.column.data_type, array)
    }

    /// The values given so far; the column goes on without them.
    pub(super) fn take(&mut self) -> Self {
        Self {
            column: Arc::clone(&self.column),
            pending: self.pending.take(),
            chunks: std::mem::take(&mut self.chunks),
            chunk_rows: std::mem::take(&mut self.chunk_rows),
        }
    }

    /// Takes the last value back.
    pub(super) fn pop(&mut self) -> Result<()> {
        let all = self.finish()?;
        let kept = all.slice(0, all.len().saturating_sub(1));
        if !kept.is_empty() {
            self.append_array(kept)?;
        }
        Ok(())
    }

    fn finish_pending(&mut self) -> ArrayRef {
        match &mut self.pending {
            Pending::Decimal(b) => {
                Arc::new(b.finish().with_data_type(self.column.data_type.arrow(self.column.precision)))
            }
            pending => pending.finish(),
        }
    }

    fn seal(&mut self) {
        if self.pending.len() > 0 {
            self.chunk_rows += self.pending.len();
            let chunk = self.finish_pending();
            self.chunks.push(chunk);
        }
    }

    /// All values; the builder is empty then.
    pub(super) fn finish(&mut self) -> Result<ArrayRef> {
        self.seal();
        self.chunk_rows = 0;
        let mut chunks = std::mem::take(&mut self.chunks);
        match (chunks.len(), chunks.pop()) {
            (_, None) => Ok(self.finish_pending()),
            (1, Some(only)) => Ok(only),
            (_, Some(last)) => {
                chunks.push(last);
                let chunks: Vec<&dyn Array> = chunks.iter().map(AsRef::as_ref).collect();
                arrow_select::concat::concat(&chunks).map_err(|e| Error::internal(&e).caused_by(e))
            }
        }
    }

    fn column_error(&self, code: Code, value: &dyn std::fmt::Display) -> Error {
        refusal(&self.column, code, value)
    }
}

fn refusal(column: &Column, code: Code, value: &dyn std::fmt::Display) -> Error {
    let Column { name, data_type, .. } = column;
    Error::with(code, format!("column={name} type={data_type} value={value}"))
}

#[cfg(test)]
mod tests {
    use arrow_array::{Int32Array, Int64Array};

    use super::*;

    fn builder(data_type: DataType) -> ColumnBuilder {
        let column = Column { name: "v".into(), data_type, precision: Precision::Ms };
        ColumnBuilder::new(Arc::new(column)).unwrap()
    }

    #[test]
    fn values_are_checked_where_they_are_given() {
        let code = |data_type, value: Value| builder(data_type).append(&value).err().map(|e| e.code());
        assert_eq!(code(DataType::TinyInt, Value::Int(128)), Some(Code::OutOfRange));
        assert_eq!(code(DataType::TinyInt, Value::Int(-128)), None);
        assert_eq!(code(DataType::UInt, Value::Int(-1)), Some(Code::OutOfRange));
        assert_eq!(code(DataType::UBigInt, Value::UInt(u64::MAX)), None);
        assert_eq!(code(DataType::BigInt, Value::UInt(u64::MAX)), Some(Code::OutOfRange));
        assert_eq!(code(DataType::Varchar(3), Value::Text("abcd".into())), Some(Code::ValueTooLong));
        assert_eq!(code(DataType::NChar(3), Value::Text("äöü".into())), None);
        assert_eq!(code(DataType::Int, Value::Text("7".into())), Some(Code::WrongValueType));
        assert_eq!(code(DataType::Varbinary(2), Value::Bytes(vec![1, 2])), None);
        assert_eq!(code(DataType::Varbinary(2), Value::Bytes(vec![1, 2, 3])), Some(Code::ValueTooLong));
        assert_eq!(code(DataType::Varchar(9), Value::Bytes(vec![1])), Some(Code::WrongValueType));
        assert_eq!(code(DataType::Double, Value::Int(7)), None);
        assert_eq!(code(DataType::Bool, Value::Null), None);
    }

    #[test]
    fn values_and_arrays_mix_in_order() {
        let mut builder = builder(DataType::Int);
        builder.append_i64(1).unwrap();
        builder.append_array(Arc::new(Int32Array::from(vec![2, 3]))).unwrap();
        builder.append_null();
        assert_eq!(builder.len(), 4);
        let wrong = builder.append_array(Arc::new(Int64Array::from(vec![9]))).unwrap_err();
        assert_eq!(wrong.code(), Code::WrongValueType);
        let array = builder.finish().unwrap();
        assert_eq!(array.as_ref(), &Int32Array::from(vec![Some(1), Some(2), Some(3), None]) as &dyn Array);
        assert!(builder.is_empty() && builder.finish().unwrap().is_empty());
    }
}
