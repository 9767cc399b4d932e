//! The primary keys of a batch of rows.

use arrow::array::{ArrayRef, AsArray as _};
use arrow::buffer::ScalarBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use model::{DatabaseId, Error, Result, TableUid};
use proto::keys::RowKeys;
use twox_hash::XxHash64;

use super::keys::hash;

/// The time, and the composite key as a number or a text.
pub(crate) type Key<'a> = (i64, i64, &'a str);

/// Rows are given by their position in the batch.
#[derive(Debug)]
pub(crate) struct BatchKeys {
    times: ScalarBuffer<i64>,
    pub composite: RowKeys,
    table_hash: u64,
}

impl BatchKeys {
    pub fn new(
        table: (DatabaseId, TableUid),
        times: &ArrayRef,
        composite: Option<&ArrayRef>,
    ) -> Result<Self> {
        let times = cast(times, &DataType::Int64).map_err(Error::internal)?;
        let composite = match composite {
            None => RowKeys::None,
            Some(values) => match RowKeys::of(values) {
                Some(keys) => keys,
                // A query may return text in another layout.
                None => RowKeys::of(&cast(values, &DataType::Utf8).map_err(Error::internal)?)
                    .ok_or_else(|| Error::internal("a composite key has an invalid type"))?,
            },
        };
        Ok(Self {
            times: times.as_primitive::<Int64Type>().values().clone(),
            composite,
            table_hash: hash(table),
        })
    }

    pub fn len(&self) -> usize {
        self.times.len()
    }

    pub fn time(&self, row: usize) -> i64 {
        self.times[row]
    }

    pub fn key(&self, row: usize) -> Key<'_> {
        (self.time(row), self.composite.number(row), self.composite.text(row))
    }

    /// A hash of the table and the composite key.
    pub fn series(&self, row: usize) -> u64 {
        match &self.composite {
            RowKeys::None => self.table_hash,
            RowKeys::Text(_) => XxHash64::oneshot(self.table_hash, self.composite.text(row).as_bytes()),
            _ => {
                let number = self.composite.number(row).cast_unsigned();
                XxHash64::oneshot(self.table_hash, &number.to_le_bytes())
            }
        }
    }

    /// Each series with the times of its adjacent rows.
    pub fn runs(&self) -> impl Iterator<Item = (u64, &[i64])> {
        let mut next = 0;
        std::iter::from_fn(move || {
            let start = next;
            let rest = self.times.get(start..).filter(|rest| !rest.is_empty())?;
            next = match self.composite {
                RowKeys::None => self.len(),
                _ => (start + 1..self.len())
                    .find(|&row| self.composite.compare(start, row).is_ne())
                    .unwrap_or(self.len()),
            };
            Some((self.series(start), rest.get(..next - start)?))
        })
    }

    /// The largest number of the composite key, which is 0 if it is text or missing. `None` without rows.
    pub fn number_max(&self) -> Option<i64> {
        (0..self.len()).map(|row| self.composite.number(row)).max()
    }
}
