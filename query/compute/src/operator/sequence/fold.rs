//! Evaluates DIFF, DERIVATIVE, CSUM, MAVG, STATECOUNT, STATEDURATION and FILL_FORWARD in one pass.

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{cast, filter, filter_record_batch};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType, Field};
use datafusion::common::{DataFusionError, Result as DfResult};
use model::{Code, Error};

use super::steps::{Rows, Step, step};
use super::{Partitions, append, column};
use crate::error::to_datafusion;
use crate::function::pack_flags;
use crate::function::sequence::Fold;
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

/// Appends one column for each call, and drops the rows for which no call has a result.
#[derive(Clone, Debug)]
pub struct Folds {
    /// The columns of PARTITION BY.
    pub keys: Vec<usize>,
    /// The column of the timestamp.
    pub time: usize,
    /// The treatment of rows with equal timestamps.
    pub equal_times: EqualTimes,
    /// The calculations. Each appends a column.
    pub calls: Vec<FoldCall>,
}

/// One function of a [`Folds`] operator.
#[derive(Clone, Debug)]
pub struct FoldCall {
    /// The calculation.
    pub fold: Fold,
    /// The column that it reads.
    pub input: usize,
    /// The column that it appends.
    pub output: Field,
}

/// What happens to rows of one partition that have the same timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EqualTimes {
    /// All take part.
    Keep,
    /// They are an error.
    Reject,
    /// Only the first takes part. If there is a column of table names, the rows must agree in it.
    KeepFirst {
        /// The column of table names.
        table: Option<usize>,
    },
}

impl Operator for Folds {
    fn describe(&self) -> String {
        let Self { keys, time, equal_times, calls } = self;
        let calls: Vec<String> = calls
            .iter()
            .map(|call| format!("{}={:?}@{}", call.output.name(), call.fold, call.input))
            .collect();
        format!(
            "Sequence: keys={keys:?}, time={time}, equal_times={equal_times:?}, calls=[{}]",
            calls.join(", ")
        )
    }

    fn appended(&self) -> Vec<Field> {
        self.calls.iter().map(|call| call.output.clone()).collect()
    }

    fn partition_keys(&self) -> usize {
        self.keys.len()
    }

    fn start(&self, _memory: Reservation) -> Box<dyn Running> {
        Box::new(Run {
            operator: self.clone(),
            partitions: Partitions::new(&self.keys),
            steps: Vec::new(),
            last_time: 0,
            last_table: String::new(),
        })
    }
}

struct Run {
    operator: Folds,
    partitions: Partitions,
    /// One for each call, made when the first batch shows the input types.
    steps: Vec<Box<dyn Step>>,
    last_time: i64,
    last_table: String,
}

impl Running for Run {
    fn push(&mut self, mut batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let mut starts = self.partitions.starts(&batch)?;
        let mut times = cast(column(&batch, self.operator.time)?, &DataType::Int64)?;
        if let Some(keep) = self.first_of_each_time(&batch, ticks(&times), &starts)? {
            starts = starts
                .into_iter()
                .zip(keep.values())
                .filter_map(|(start, keep)| keep.then_some(start))
                .collect();
            times = filter(&times, &keep)?;
            batch = filter_record_batch(&batch, &keep)?;
        }
        if self.steps.is_empty() {
            for call in &self.operator.calls {
                self.steps.push(step(call.fold, column(&batch, call.input)?.data_type()));
            }
        }
        let rows = Rows { times: ticks(&times), starts: &starts };
        let mut results = Vec::with_capacity(self.steps.len());
        for (step, call) in self.steps.iter_mut().zip(&self.operator.calls) {
            results.push(step.evaluate(column(&batch, call.input)?, &rows)?);
        }
        let keep = BooleanArray::new(self.rows_with_result(&results, &starts), None);
        let output = filter_record_batch(&append(&batch, results)?, &keep)?;
        Ok(if output.num_rows() == 0 { Vec::new() } else { vec![output] })
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        Ok(Vec::new())
    }
}

impl Run {
    /// Applies [`EqualTimes`]. Returns the rows that take part, or `None` if all do.
    fn first_of_each_time(
        &mut self,
        batch: &RecordBatch,
        times: &[i64],
        starts: &[bool],
    ) -> DfResult<Option<BooleanArray>> {
        if self.operator.equal_times == EqualTimes::Keep {
            return Ok(None);
        }
        let is_new =
            |(&time, &start): (&i64, &bool)| (std::mem::replace(&mut self.last_time, time) != time) | start;
        let is_first: Vec<bool> = times.iter().zip(starts).map(is_new).collect();
        if let EqualTimes::KeepFirst { table: Some(table) } = self.operator.equal_times {
            let names = cast(column(batch, table)?, &DataType::Utf8)?;
            for (name, &is_first) in names.as_string::<i32>().iter().zip(&is_first) {
                // No table has an empty name.
                let name = name.unwrap_or_default();
                if is_first {
                    name.clone_into(&mut self.last_table);
                } else if name != self.last_table {
                    return Err(duplicate_timestamps());
                }
            }
        }
        match self.operator.equal_times {
            _ if !is_first.contains(&false) => Ok(None),
            EqualTimes::Reject => Err(duplicate_timestamps()),
            _ => Ok(Some(is_first.into())),
        }
    }

    fn rows_with_result(&self, results: &[ArrayRef], starts: &[bool]) -> BooleanBuffer {
        let mut keep = BooleanBuffer::new_unset(starts.len());
        for (call, result) in self.operator.calls.iter().zip(results) {
            let of_call = match (call.fold, result.nulls()) {
                (Fold::Diff { drops_null: false, .. }, _) => !&pack_flags(starts),
                (Fold::StateCount | Fold::StateDuration { .. } | Fold::FillForward, _) | (_, None) => {
                    return BooleanBuffer::new_set(starts.len());
                }
                (_, Some(nulls)) => nulls.inner().clone(),
            };
            keep = &keep | &of_call;
        }
        keep
    }
}

fn ticks(times: &ArrayRef) -> &[i64] {
    times.as_primitive::<Int64Type>().values()
}

fn duplicate_timestamps() -> DataFusionError {
    to_datafusion(Error::of(Code::DuplicateTimestamps))
}
