//! The primary keys of a batch of rows.

use std::sync::OnceLock;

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
    /// The series and length of each run.
    runs: OnceLock<Vec<(u64, usize)>>,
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
            runs: OnceLock::new(),
        })
    }

    pub fn len(&self) -> usize {
        self.times.len()
    }

    pub fn times(&self) -> &[i64] {
        &self.times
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
        let mut rest: &[i64] = &self.times;
        self.runs.get_or_init(|| self.find_runs()).iter().map(move |&(series, rows)| {
            let (times, later) = rest.split_at(rows);
            rest = later;
            (series, times)
        })
    }

    fn find_runs(&self) -> Vec<(u64, usize)> {
        if matches!(self.composite, RowKeys::None) {
            return Vec::from_iter((self.len() > 0).then_some((self.table_hash, self.len())));
        }
        let mut runs: Vec<(u64, usize)> = Vec::new();
        for row in 0..self.len() {
            match (self.series(row), runs.last_mut()) {
                (series, Some((last, rows))) if series == *last => *rows += 1,
                (series, _) => runs.push((series, 1)),
            }
        }
        runs
    }

    /// The largest number of the composite key, which is 0 if it is text or missing. `None` without rows.
    pub fn number_max(&self) -> Option<i64> {
        match self.composite {
            RowKeys::None | RowKeys::Text(_) => (self.len() > 0).then_some(0),
            _ => (0..self.len()).map(|row| self.composite.number(row)).max(),
        }
    }
}
