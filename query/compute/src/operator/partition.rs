//! LIMIT inside each partition, and SLIMIT over them.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, UInt64Array, make_array};
use arrow::compute::{partition, take_arrays};
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result as DfResult, ScalarValue};
use sql::ast::Limit;

use crate::error::Invariant as _;
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

/// Reads rows of which those of one partition lie together.
#[derive(Debug)]
pub struct PartitionLimit {
    /// Columns that tell partitions apart.
    pub keys: Vec<usize>,
    /// Inside each.
    pub limit: Option<Limit>,
    /// Over them.
    pub partitions: Option<Limit>,
}

impl Operator for PartitionLimit {
    fn describe(&self) -> String {
        format!(
            "PartitionLimit: keys={:?}, limit={:?}, partitions={:?}",
            self.keys, self.limit, self.partitions
        )
    }

    fn start(&self, _memory: Reservation) -> Box<dyn Running> {
        Box::new(Run {
            keys: self.keys.clone(),
            limit: Slice::of(self.limit),
            partitions: Slice::of(self.partitions),
            current: None,
            partition: 0,
            row: 0,
        })
    }
}

/// Positions `first..next` of something counted.
#[derive(Clone, Copy, Debug)]
struct Slice {
    first: u64,
    next: u64,
}

impl Slice {
    fn of(limit: Option<Limit>) -> Self {
        match limit {
            None => Self { first: 0, next: u64::MAX },
            Some(l) => {
                Self { first: l.offset, next: l.count.map_or(u64::MAX, |c| l.offset.saturating_add(c)) }
            }
        }
    }
}

struct Run {
    keys: Vec<usize>,
    limit: Slice,
    partitions: Slice,
    current: Option<Vec<ScalarValue>>,
    /// Partitions before the current one.
    partition: u64,
    /// Rows of the current partition seen.
    row: u64,
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let mut output = Vec::new();
        for (start, rows) in runs(&batch, &self.keys)? {
            let key = row_key(&batch, &self.keys, start)?;
            if self.current.as_ref() != Some(&key) {
                if self.current.is_some() {
                    self.partition += 1;
                }
                self.current = Some(key);
                self.row = 0;
            }
            let (first, next) = (self.row, self.row + rows as u64);
            self.row = next;
            if self.partition < self.partitions.first || self.partition >= self.partitions.next {
                continue;
            }
            let (from, to) = (first.max(self.limit.first), next.min(self.limit.next));
            if from < to {
                let count = |rows: u64| usize::try_from(rows).ok().invariant("the rows lie within a batch");
                output.push(batch.slice(start + count(from - first)?, count(to - from)?));
            }
        }
        Ok(output)
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        Ok(Vec::new())
    }

    fn is_done(&self) -> bool {
        self.partition >= self.partitions.next
    }
}

/// Stretches of equal keys: first row and number of rows.
pub(crate) fn runs(batch: &RecordBatch, keys: &[usize]) -> DfResult<Vec<(usize, usize)>> {
    if batch.num_rows() == 0 {
        return Ok(Vec::new());
    }
    let columns: Vec<ArrayRef> = keys.iter().map(|&k| batch.column(k).clone()).collect();
    if columns.is_empty() {
        return Ok(vec![(0, batch.num_rows())]);
    }
    Ok(equal_ranges(&columns)?.into_iter().map(|r| (r.start, r.len())).collect())
}

/// The longest ranges of rows that are equal in all `columns`, of which there is at least one.
pub(crate) fn equal_ranges(columns: &[ArrayRef]) -> DfResult<Vec<Range<usize>>> {
    let ranges = partition(&columns.iter().map(comparable).collect::<Vec<_>>())?.ranges();
    if ranges.len() < 2 || columns.iter().all(|column| column.as_any_dictionary_opt().is_none()) {
        return Ok(ranges);
    }
    // Joins the ranges that only a duplicate dictionary entry has split.
    let firsts = UInt64Array::from_iter_values(ranges.iter().map(|range| range.start as u64));
    let equal = partition(&take_arrays(columns, &firsts, None)?)?.ranges();
    let joined = |equal: Range<usize>| Some(ranges.get(equal.start)?.start..ranges.get(equal.end - 1)?.end);
    equal.into_iter().map(|equal| joined(equal).invariant("only known ranges are joined")).collect()
}

/// The array to compare for run boundaries. Dictionary indices are cheaper to compare than text, and a
/// duplicate dictionary entry only splits a run.
pub(crate) fn comparable(key: &ArrayRef) -> ArrayRef {
    key.as_any_dictionary_opt().map_or_else(|| Arc::clone(key), |names| make_array(names.keys().to_data()))
}

/// Keys of one row.
pub(crate) fn row_key(batch: &RecordBatch, keys: &[usize], row: usize) -> DfResult<Vec<ScalarValue>> {
    keys.iter().map(|&k| ScalarValue::try_from_array(batch.column(k), row)).collect()
}

#[cfg(test)]
mod tests {
    use arrow::array::{AsArray, DictionaryArray, Int32Array, StringArray};
    use arrow::datatypes::Int32Type;
    use arrow_schema::{DataType, Field, Schema};

    use super::*;

    fn batch(rows: &[(Option<i32>, i32)]) -> RecordBatch {
        let schema = Schema::new(vec![
            Field::new("k", DataType::Int32, true),
            Field::new("v", DataType::Int32, false),
        ]);
        let keys: Int32Array = rows.iter().map(|r| r.0).collect();
        let values: Int32Array = rows.iter().map(|r| Some(r.1)).collect();
        RecordBatch::try_new(Arc::new(schema), vec![Arc::new(keys), Arc::new(values)]).unwrap()
    }

    fn run(limit: Option<Limit>, partitions: Option<Limit>) -> Vec<i32> {
        let memory = crate::memory::QueryMemory::default().reservation("a test");
        let mut run = PartitionLimit { keys: vec![0], limit, partitions }.start(memory);
        let mut out = run.push(batch(&[(None, 1), (None, 2), (Some(1), 3)])).unwrap();
        out.extend(run.push(batch(&[(Some(1), 4), (Some(1), 5), (Some(2), 6)])).unwrap());
        out.extend(run.finish().unwrap());
        out.iter().flat_map(|b| b.column(1).as_primitive::<Int32Type>().values().to_vec()).collect()
    }

    #[test]
    fn duplicate_dictionary_entries_are_equal() {
        let names = Arc::new(StringArray::from(vec!["a", "b", "a"]));
        let column = DictionaryArray::new(Int32Array::from(vec![0, 0, 2, 1, 1, 2]), names);
        assert_eq!(equal_ranges(&[Arc::new(column) as ArrayRef]).unwrap(), [0..3, 3..5, 5..6]);
    }

    #[test]
    fn counts_across_batches() {
        let limit = |count, offset| Some(Limit { count: Some(count), offset });
        assert_eq!(run(limit(1, 1), None), [2, 4]);
        assert_eq!(run(limit(2, 0), limit(1, 1)), [3, 4]);
        assert_eq!(run(None, limit(1, 2)), [6]);
        assert_eq!(run(limit(0, 0), None), [] as [i32; 0]);
    }
}
