//! COUNT(DISTINCT) of one group whose values do not fit in memory.

use arrow::array::{AsArray as _, RecordBatch};
use arrow::compute::{filter, is_not_null};
use datafusion::common::{Result as DfResult, internal_datafusion_err};

use super::aggregation::Aggregation;
use super::buckets::Bucket;
use super::table::{Definition, Table};
use crate::error::ensure;
use crate::operator::spill::parts::Parts;
use crate::operator::spill::task::{Resources, Step, Task as _};

/// Reads the bucket once for each such call, groups the values in its states, and counts the groups.
pub(super) struct DistinctCounts {
    bucket: Bucket,
    /// The calls that are not done, with the column of their state. The last one is in progress.
    calls: Vec<(usize, usize)>,
    pass: Pass,
}

#[derive(Default)]
struct Pass {
    next_batch: usize,
    values: Option<Parts>,
    groups: Option<Aggregation>,
    count: usize,
}

impl DistinctCounts {
    pub(super) fn new(bucket: Bucket, definition: &Definition) -> Self {
        Self { bucket, calls: definition.distinct_counts(), pass: Pass::default() }
    }

    /// Works for a short time, and stores finished counts in `table`. Returns false when all are done.
    pub(super) fn step(&mut self, resources: &Resources, table: &mut Table) -> DfResult<bool> {
        let Some(&(call, column)) = self.calls.last() else { return Ok(false) };
        match self.pass.groups.as_mut().map_or(Ok(Step::NeedsInput), Aggregation::step)? {
            Step::NeedsInput => {
                let values = self.next_values(column, resources)?;
                let groups = match (&mut self.pass.groups, &values) {
                    (Some(groups), _) => groups,
                    (groups, Some(values)) => groups
                        .insert(Aggregation::new(Definition::distinct(values.schema()), resources.clone())?),
                    (None, None) => return self.finish(call, table),
                };
                groups.push(values)?;
            }
            Step::Worked => {}
            Step::Output(groups) => self.pass.count += groups.num_rows(),
            Step::Done => return self.finish(call, table),
        }
        Ok(true)
    }

    fn finish(&mut self, call: usize, table: &mut Table) -> DfResult<bool> {
        table.set_count(call, std::mem::take(&mut self.pass).count)?;
        self.calls.pop();
        Ok(true)
    }

    fn next_values(&mut self, column: usize, resources: &Resources) -> DfResult<Option<RecordBatch>> {
        loop {
            if let Some(values) = self.pass.values.as_mut().and_then(Parts::next_slice) {
                return Ok(Some(values));
            }
            self.pass.values = None;
            let Some(states) = self.bucket.states.get(self.pass.next_batch)? else { return Ok(None) };
            self.pass.next_batch += 1;
            ensure(states.num_rows() == 1, "each batch in the bucket of one group has one row")?;
            let list = states.column(column).as_list_opt::<i32>();
            let list =
                list.ok_or_else(|| internal_datafusion_err!("the state of a distinct count is no list"))?;
            if let Some(Some(values)) = list.iter().next() {
                let values =
                    RecordBatch::try_from_iter([("value", filter(&values, &is_not_null(&values)?)?)])?;
                self.pass.values = Some(Parts::with_limit(values, resources.output));
            }
        }
    }

    pub(super) fn into_bucket(self) -> Bucket {
        self.bucket
    }
}
