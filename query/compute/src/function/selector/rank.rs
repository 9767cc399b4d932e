//! Ranks rows by key, then time, then composite key. NULL ranks below any value.

use std::cmp::Ordering;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use arrow::compute::cast;
use arrow::datatypes::{Float32Type, Float64Type, Int64Type, UInt64Type};
use arrow::row::{OwnedRow, RowConverter, Rows, SortField};
use arrow_schema::{DataType as Arrow, SortOptions};
use datafusion::common::{Result as DfResult, internal_err};
use serde::{Deserialize, Serialize};

use crate::float_order::{self, ordinal};

/// Which row a selector chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RowOrder {
    /// Prefer the largest key rather than the smallest. If all keys are NULL, time alone decides.
    pub(super) key_largest: bool,
    /// Break ties by the largest time and composite key rather than the smallest.
    pub(super) time_largest: bool,
}

impl RowOrder {
    pub(crate) const SMALLEST: Self = Self { key_largest: false, time_largest: false };
    pub(crate) const LARGEST: Self = Self { key_largest: true, time_largest: false };
    pub(crate) const LAST: Self = Self { key_largest: true, time_largest: true };
}

/// How rows are ranked.
#[derive(Debug)]
pub(super) enum Ranker {
    /// Key, time and tie-breaker are all numeric.
    Numbers(RowOrder),
    /// As bytes that compare like the values.
    Bytes(RowConverter),
}

/// The ranks of a batch's rows.
pub(super) enum Ranks {
    Numbers(Box<Numbers>),
    Bytes(Rows),
}

/// The rank of one row, on its own.
#[derive(Clone, Debug)]
pub(super) enum Rank {
    /// Whether there is a key, key, time, tie: the largest first.
    Numbers([i64; 4]),
    Bytes(OwnedRow),
}

/// Key, time and tie of a batch, turned so that larger is better.
pub(super) struct Numbers {
    pub(super) keys: Int64Array,
    times: Int64Array,
    ties: Option<Int64Array>,
}

impl Ranker {
    /// `heads` are the types of key, time, and tie where there is one.
    pub(super) fn new(order: RowOrder, heads: &[Arrow]) -> DfResult<Self> {
        if heads.iter().all(is_number) {
            return Ok(Self::Numbers(order));
        }
        let fields = heads.iter().enumerate().map(|(at, data_type)| {
            let largest = if at == 0 { order.key_largest } else { order.time_largest };
            let options = SortOptions { descending: !largest, nulls_first: true };
            SortField::new_with_options(data_type.clone(), options)
        });
        Ok(Self::Bytes(RowConverter::new(fields.collect())?))
    }

    /// Of rows with these keys, times and ties.
    pub(super) fn ranks(&self, heads: &[ArrayRef]) -> DfResult<Ranks> {
        let order = match self {
            Self::Numbers(order) => order,
            Self::Bytes(converter) => {
                let heads: Vec<ArrayRef> = heads.iter().map(float_order::keys).collect();
                return Ok(Ranks::Bytes(converter.convert_columns(&heads)?));
            }
        };
        let [key, time, ties @ ..] = heads else { return internal_err!("a key and a time expected") };
        let ties = ties.first().map(|tie| numbers(tie, order.time_largest)).transpose()?;
        let (keys, times) = (numbers(key, order.key_largest)?, numbers(time, order.time_largest)?);
        Ok(Ranks::Numbers(Box::new(Numbers { keys, times, ties })))
    }
}

impl Numbers {
    pub(super) fn rank(&self, row: usize) -> [i64; 4] {
        let value = |array: &Int64Array| if array.is_null(row) { i64::MIN } else { array.value(row) };
        let has_key = i64::from(self.keys.is_valid(row));
        [has_key, value(&self.keys), value(&self.times), self.ties.as_ref().map_or(0, value)]
    }
}

impl Ranks {
    /// Whether a row is better than another one.
    pub(super) fn beats(&self, row: usize, other: usize) -> bool {
        match self {
            Self::Numbers(numbers) => numbers.rank(row) > numbers.rank(other),
            Self::Bytes(rows) => rows.row(row) > rows.row(other),
        }
    }

    /// Whether a row is better than one of an earlier batch.
    pub(super) fn beats_rank(&self, row: usize, other: &Rank) -> bool {
        let order = match (self, other) {
            (Self::Numbers(numbers), Rank::Numbers(other)) => numbers.rank(row).cmp(other),
            (Self::Bytes(rows), Rank::Bytes(other)) => rows.row(row).cmp(&other.row()),
            // Ranks of one order are of one kind.
            _ => Ordering::Less,
        };
        order == Ordering::Greater
    }

    pub(super) fn rank(&self, row: usize) -> Rank {
        match self {
            Self::Numbers(numbers) => Rank::Numbers(numbers.rank(row)),
            Self::Bytes(rows) => Rank::Bytes(rows.row(row).owned()),
        }
    }
}

impl Rank {
    /// Bytes that it holds elsewhere.
    pub(super) fn owned_bytes(&self) -> usize {
        match self {
            Self::Numbers(_) => 0,
            Self::Bytes(row) => row.as_ref().len(),
        }
    }
}

/// Whether `data_type` is an integer, a float or a timestamp.
pub fn is_number(data_type: &Arrow) -> bool {
    data_type.is_integer() || matches!(data_type, Arrow::Float32 | Arrow::Float64 | Arrow::Timestamp(..))
}

/// Values as integers of the same order, or of the opposite one.
pub(crate) fn numbers(array: &ArrayRef, largest: bool) -> DfResult<Int64Array> {
    let numbers: Int64Array = match array.data_type() {
        Arrow::Float32 => array.as_primitive::<Float32Type>().unary(|v| ordinal(float_order::key(v.into()))),
        Arrow::Float64 => array.as_primitive::<Float64Type>().unary(|v| ordinal(float_order::key(v))),
        Arrow::UInt64 => array.as_primitive::<UInt64Type>().unary(|v| (v ^ (1 << 63)).cast_signed()),
        _ => cast(array, &Arrow::Int64)?.as_primitive::<Int64Type>().clone(),
    };
    let numbers = if largest { numbers } else { numbers.unary(|v| !v) };
    Ok(numbers)
}
