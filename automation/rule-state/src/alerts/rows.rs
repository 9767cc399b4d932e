//! Written rows, in the form that all alerts of a table share.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, Int64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType as Arrow, Int64Type};
use model::invariant::Invariant as _;
use model::{Error, Result, Version};
use query::source::ScanColumn;

/// The rows of one or more whole WAL records of one vgroup.
pub(super) struct Rows {
    /// The timestamps, as they were given.
    pub time: ArrayRef,
    ticks: Int64Array,
    columns: Vec<(ScanColumn, ArrayRef)>,
    /// The rows by record, table and time.
    order: Vec<usize>,
    runs: Vec<Run>,
}

/// The part of [`Rows`] that one WAL record has written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub version: Version,
    pub received_ns: i64,
    /// How many rows it has. They follow those of the previous record.
    pub rows: usize,
}

/// The rows that one record has written to one table.
pub(super) struct Run {
    pub table: Arc<str>,
    pub version: Version,
    pub received_ns: i64,
    within_order: Range<usize>,
}

impl Rows {
    /// Each array has one item for each row. `tables` has the names, and `time` the timestamps. `columns` has data columns and
    /// tags, with NULL where a write has left one out. One that is missing is NULL in every row. `records` are in version order.
    pub fn new(
        records: &[Record],
        tables: &ArrayRef,
        time: &ArrayRef,
        mut columns: Vec<(ScanColumn, ArrayRef)>,
    ) -> Result<Self> {
        let malformed = || Error::internal("the rows of an alert are malformed");
        let tables = cast(tables, &Arrow::Utf8).map_err(Error::internal)?;
        let ticks = cast(time, &Arrow::Int64).map_err(Error::internal)?;
        let ticks = ticks.as_primitive_opt::<Int64Type>().ok_or_else(malformed)?.clone();
        let names = tables.as_string_opt::<i32>().ok_or_else(malformed)?;
        columns.push((ScanColumn::Tbname, Arc::clone(&tables)));
        let count = records.iter().map(|record| record.rows).sum::<usize>();
        if ticks.len() != count || columns.iter().any(|(_, array)| array.len() != count) {
            return Err(malformed());
        }
        let (mut order, mut runs, mut first) = (Vec::from_iter(0..count), Vec::new(), 0);
        for &Record { version, received_ns, rows } in records {
            let rows = order.get_mut(first..first + rows).ok_or_else(malformed)?;
            // A write is in time order only among the rows that have the same columns.
            rows.sort_by_key(|row| (names.value(*row), ticks.value(*row)));
            for run in rows.chunk_by(|a, b| names.value(*a) == names.value(*b)) {
                let table = Arc::from(names.value(*run.first().invariant("a run has a row")?));
                runs.push(Run { table, version, received_ns, within_order: first..first + run.len() });
                first += run.len();
            }
        }
        Ok(Self { time: Arc::clone(time), ticks, columns, order, runs })
    }

    /// The runs of the records with these versions, in order.
    pub fn runs(&self, versions: &Range<Version>) -> Result<&[Run]> {
        let first_at = |version: Version| self.runs.partition_point(|run| run.version < version);
        self.runs
            .get(first_at(versions.start)..first_at(versions.end))
            .invariant("a range of versions ascends")
    }

    /// The index and the timestamp of each row of `run`, in time order.
    pub fn of(&self, run: &Run) -> Result<impl Iterator<Item = (usize, i64)>> {
        let rows = self.order.get(run.within_order.clone()).invariant("a run lies within its rows")?;
        Ok(rows.iter().map(move |row| (*row, self.ticks.value(*row))))
    }

    pub fn column(&self, wanted: ScanColumn) -> Option<&ArrayRef> {
        self.columns.iter().find(|(column, _)| *column == wanted).map(|(_, array)| array)
    }
}
