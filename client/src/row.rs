//! Row-wise reading of record batches, for those who do not need columns.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use model::{Code, Decimal, DecimalText, Error, Result, Value};
pub use proto::value::value_at;

use crate::decode::Column;

/// All rows of a result, in memory.
#[derive(Clone, Debug)]
pub struct Rows {
    pub(crate) columns: Arc<[Column]>,
    pub(crate) batches: Vec<RecordBatch>,
}

impl Rows {
    /// Returns the column names and types.
    #[must_use]
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Returns the rows as Arrow record batches.
    #[must_use]
    pub fn batches(&self) -> &[RecordBatch] {
        &self.batches
    }

    /// Number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.batches.iter().map(RecordBatch::num_rows).sum()
    }

    /// Whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Iterates over the rows.
    pub fn iter(&self) -> impl Iterator<Item = Row<'_>> {
        self.batches.iter().flat_map(|batch| rows_of(&self.columns, batch, 0..batch.num_rows()))
    }
}

impl<'a> IntoIterator for &'a Rows {
    type Item = Row<'a>;
    type IntoIter = Box<dyn Iterator<Item = Row<'a>> + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}

/// These rows of a batch.
pub(crate) fn rows_of<'a>(
    columns: &'a [Column],
    batch: &'a RecordBatch,
    rows: Range<usize>,
) -> impl Iterator<Item = Row<'a>> {
    rows.map(move |row| Row { columns, batch, row })
}

/// One row.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    columns: &'a [Column],
    batch: &'a RecordBatch,
    row: usize,
}

impl<'a> Row<'a> {
    /// Returns the column names and types.
    #[must_use]
    pub fn columns(&self) -> &'a [Column] {
        self.columns
    }

    /// Returns the value of the column at the zero-based `index`, or NULL if there is no such column.
    #[must_use]
    pub fn value(&self, index: usize) -> Value {
        self.batch.columns().get(index).map_or(Value::Null, |array| value_at(array, self.row))
    }

    /// Iterates over the values in column order.
    pub fn values(&self) -> impl Iterator<Item = Value> + use<'a> {
        let row = self.row;
        self.batch.columns().iter().map(move |array| value_at(array, row))
    }

    /// Returns the value of the column at `index` as a Rust type. Use `Option<T>` for a value that may be NULL.
    ///
    /// # Errors
    /// [`Code::WrongValueType`] if the value has another type, is out of range for `T`, or is an unexpected NULL.
    /// [`Code::InvalidColumn`] if there is no such column.
    pub fn get<T: FromValue>(&self, index: usize) -> Result<T> {
        let column = self.columns.get(index);
        let column = column.ok_or_else(|| Error::with(Code::InvalidColumn, format!("index={index}")))?;
        let value = self.value(index);
        T::from_value(&value).ok_or_else(|| {
            let wanted = std::any::type_name::<T>();
            let text = format!("column={} value={value} wanted={wanted}", column.name);
            Error::with(Code::WrongValueType, text)
        })
    }

    /// The value of the first column called `name`.
    ///
    /// # Errors
    /// As [`Row::get`].
    pub fn by_name<T: FromValue>(&self, name: &str) -> Result<T> {
        let index = self.columns.iter().position(|column| column.name == name);
        self.get(index.ok_or_else(|| Error::with(Code::InvalidColumn, name))?)
    }
}

/// A Rust type that a value can be read as.
pub trait FromValue: Sized {
    /// Converts `value`. Returns `None` if it has another type or is out of range.
    fn from_value(value: &Value) -> Option<Self>;
}

macro_rules! integer {
    ($($t:ty),+) => {$(
        impl FromValue for $t {
            fn from_value(value: &Value) -> Option<Self> {
                match value {
                    Value::Int(v) | Value::Timestamp(v) => Self::try_from(*v).ok(),
                    Value::UInt(v) => Self::try_from(*v).ok(),
                    _ => None,
                }
            }
        }
    )+};
}

integer!(i8, i16, i32, i64, u8, u16, u32, u64, usize);

impl FromValue for f64 {
    fn from_value(value: &Value) -> Option<Self> {
        match value {
            Value::Double(v) => Some(*v),
            Value::Float(v) => Some(Self::from(*v)),
            _ => None,
        }
    }
}

impl FromValue for f32 {
    fn from_value(value: &Value) -> Option<Self> {
        if let Value::Float(v) = value { Some(*v) } else { None }
    }
}

impl FromValue for Decimal {
    fn from_value(value: &Value) -> Option<Self> {
        if let Value::Text(text) = value { DecimalText::parse(text)?.exact() } else { None }
    }
}

impl FromValue for bool {
    fn from_value(value: &Value) -> Option<Self> {
        if let Value::Bool(v) = value { Some(*v) } else { None }
    }
}

impl FromValue for String {
    fn from_value(value: &Value) -> Option<Self> {
        if let Value::Text(v) = value { Some(v.clone()) } else { None }
    }
}

impl FromValue for Vec<u8> {
    fn from_value(value: &Value) -> Option<Self> {
        if let Value::Bytes(v) = value { Some(v.clone()) } else { None }
    }
}

impl FromValue for Value {
    fn from_value(value: &Value) -> Option<Self> {
        Some(value.clone())
    }
}

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: &Value) -> Option<Self> {
        if value.is_null() { Some(None) } else { T::from_value(value).map(Some) }
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::{Int64Array, StringArray};
    use model::{DataType, Precision};

    use super::*;
    use crate::decode::Layout;

    #[test]
    fn rows_read_as_rust_types() {
        let column =
            |name: &str, data_type| Column { name: name.into(), data_type, precision: Precision::Ms };
        let layout = Layout::new(vec![column("n", DataType::BigInt), column("s", DataType::Varchar(8))]);
        let batch = RecordBatch::try_new(
            Arc::clone(&layout.schema),
            vec![
                Arc::new(Int64Array::from(vec![Some(300), None])),
                Arc::new(StringArray::from(vec![Some("a"), None])),
            ],
        )
        .unwrap();
        let rows = Rows { columns: layout.columns, batches: vec![batch] };
        let read: Vec<_> = rows.iter().collect();
        assert_eq!(read[0].get::<i64>(0).unwrap(), 300);
        assert_eq!(read[0].by_name::<String>("s").unwrap(), "a");
        assert_eq!(read[0].get::<u8>(0).unwrap_err().code(), Code::WrongValueType, "300 is no u8");
        assert_eq!(read[1].get::<Option<i64>>(0).unwrap(), None);
        assert_eq!(read[1].get::<i64>(0).unwrap_err().code(), Code::WrongValueType);
        assert_eq!(read[0].by_name::<i64>("zz").unwrap_err().code(), Code::InvalidColumn);
        assert_eq!(read[0].value(7), Value::Null);
    }
}
