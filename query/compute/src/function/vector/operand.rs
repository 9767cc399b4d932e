//! An array or a constant, and access to its values.

use std::sync::Arc;

use arrow::array::{Array, ArrayData, ArrayRef, Datum, make_array};
use arrow::buffer::{BooleanBuffer, NullBuffer, ScalarBuffer};
use arrow::datatypes::ArrowNativeType;
use arrow_schema::{ArrowError, DataType as Arrow};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::ColumnarValue;

/// One argument for a batch of rows.
#[derive(Clone, Debug)]
pub(crate) struct Operand {
    /// Has one row if it is a constant.
    pub(crate) array: ArrayRef,
    pub(crate) is_constant: bool,
}

impl Operand {
    pub(crate) fn new(value: ColumnarValue) -> DfResult<Self> {
        Ok(match value {
            ColumnarValue::Array(array) => Self::column(array),
            ColumnarValue::Scalar(scalar) => Self { array: scalar.to_array()?, is_constant: true },
        })
    }

    pub(crate) fn column(array: ArrayRef) -> Self {
        Self { array, is_constant: false }
    }

    pub(crate) fn null(data_type: &Arrow) -> Self {
        Self { array: arrow::array::new_null_array(data_type, 1), is_constant: true }
    }

    pub(crate) fn data_type(&self) -> &Arrow {
        self.array.data_type()
    }

    /// The index in `array` of the value of `row`.
    #[inline]
    pub(crate) fn index(&self, row: usize) -> usize {
        if self.is_constant { 0 } else { row }
    }

    /// The validity of each of `rows` rows. `None` if all are valid.
    pub(crate) fn nulls(&self, rows: usize) -> Option<NullBuffer> {
        let nulls = self.array.logical_nulls().filter(|nulls| nulls.null_count() > 0)?;
        Some(if self.is_constant { NullBuffer::new_null(rows) } else { nulls })
    }

    /// The rows that are not NULL.
    pub(crate) fn valid(&self, rows: usize) -> BooleanBuffer {
        self.nulls(rows).map_or_else(|| BooleanBuffer::new_set(rows), NullBuffer::into_inner)
    }

    /// The validity of a result that is NULL if any operand is.
    pub(crate) fn any_null<'a>(
        operands: impl IntoIterator<Item = &'a Self>,
        rows: usize,
    ) -> Option<NullBuffer> {
        let union = |nulls: Option<NullBuffer>, operand: &Self| {
            NullBuffer::union(nulls.as_ref(), operand.nulls(rows).as_ref())
        };
        operands.into_iter().fold(None, union)
    }

    /// An array with a value for each row.
    pub(crate) fn expanded(&self, rows: usize) -> DfResult<ArrayRef> {
        if !self.is_constant || rows == 1 {
            return Ok(Arc::clone(&self.array));
        }
        ScalarValue::try_from_array(&self.array, 0)?.to_array_of_size(rows)
    }
}

impl Datum for Operand {
    fn get(&self) -> (&dyn Array, bool) {
        (self.array.as_ref(), self.is_constant)
    }
}

/// The values of a primitive array as `T`, without a copy. `None` unless they have the width of `T`.
pub(crate) fn values_of<T: ArrowNativeType>(array: &dyn Array) -> Option<ScalarBuffer<T>> {
    let data_type = array.data_type();
    // Intervals are less aligned than integers of their width.
    if data_type.primitive_width() != Some(size_of::<T>()) || matches!(data_type, Arrow::Interval(_)) {
        return None;
    }
    let data = array.to_data();
    Some(ScalarBuffer::new(data.buffers().first()?.clone(), data.offset(), data.len()))
}

/// The inverse of [`values_of`].
pub(crate) fn array_of<T: ArrowNativeType>(
    data_type: &Arrow,
    values: Vec<T>,
    nulls: Option<NullBuffer>,
) -> Result<ArrayRef, ArrowError> {
    let data = ArrayData::builder(data_type.clone()).len(values.len()).add_buffer(values.into());
    Ok(make_array(data.nulls(nulls).build()?))
}

/// Applies `f` to pairs of values. A slice of one value is a constant.
#[inline]
pub(crate) fn zip_map<A: Copy, B: Copy, R>(left: &[A], right: &[B], mut f: impl FnMut(A, B) -> R) -> Vec<R> {
    match (left, right) {
        (_, &[right]) => left.iter().map(move |left| f(*left, right)).collect(),
        (&[left], _) => right.iter().map(move |right| f(left, *right)).collect(),
        _ => left.iter().zip(right).map(move |(left, right)| f(*left, *right)).collect(),
    }
}
