//! Moves the frame of one call over the rows, in constant amortized time for each.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, Int64Array, PrimitiveArray};
use arrow::compute::cast;
use arrow::compute::kernels::numeric::div;
use arrow::datatypes::{Decimal128Type, Float64Type, Int64Type};
use arrow::record_batch::RecordBatch;
use arrow_schema::DataType;
use datafusion::common::Result as DfResult;
use datafusion::common::cast::as_primitive_array;

use super::call::{End, FrameCall, Function};
use crate::float_order::with_one_nan;
use crate::function::over::AggregateQueue;
use crate::operator::sequence::column;

/// The results of one call, in the order of their rows.
pub(super) trait Totals: Send {
    /// `partitions` and `peers` mark the rows where the keys of PARTITION BY and of ORDER BY change.
    fn push(&mut self, batch: &RecordBatch, partitions: &[bool], peers: &[bool]) -> DfResult<()>;

    fn end_partition(&mut self);

    /// The number of results that can be removed.
    fn ready(&self) -> usize;

    /// Removes the first results. `rows` is at most [`Self::ready`].
    fn pop(&mut self, rows: usize) -> DfResult<ArrayRef>;

    fn bytes(&self) -> usize;
}

pub(super) fn totals_of(call: &FrameCall) -> Box<dyn Totals> {
    match call.operand {
        DataType::Float64 => Box::new(Frame::<Float64Type>::new(call)),
        DataType::Decimal128(..) => Box::new(Frame::<Decimal128Type>::new(call)),
        _ => Box::new(Frame::<Int64Type>::new(call)),
    }
}

/// The aggregate of some rows.
#[derive(Clone, Copy, Default)]
struct Total<N> {
    value: N,
    /// The values that are not NULL.
    count: i64,
}

fn merger<N: ArrowNativeTypeOp>(function: Function) -> impl Fn(Total<N>, Total<N>) -> Total<N> {
    move |one, other| {
        let value = match function {
            // The planner has widened the argument, and checks the result.
            Function::Count | Function::Sum | Function::Avg => one.value.add_wrapping(other.value),
            _ if other.count == 0 => one.value,
            _ if one.count == 0 || other.value.is_lt(one.value) == (function == Function::Min) => other.value,
            _ => one.value,
        };
        Total { value, count: one.count + other.count }
    }
}

struct Frame<T: ArrowPrimitiveType> {
    call: FrameCall,
    rows: AggregateQueue<Total<T::Native>>,
    /// The last rows, whose frames have not ended.
    open: usize,
    results: VecDeque<Total<T::Native>>,
}

impl<T: ArrowPrimitiveType> Frame<T> {
    fn new(call: &FrameCall) -> Self {
        Self { call: call.clone(), rows: AggregateQueue::default(), open: 0, results: VecDeque::new() }
    }

    fn operand(&self, batch: &RecordBatch) -> DfResult<ArrayRef> {
        match self.call.input.map(|input| column(batch, input)).transpose()? {
            Some(input) if matches!(self.call.function, Function::Min | Function::Max) => {
                Ok(with_one_nan(&cast(input, &self.call.operand)?))
            }
            Some(input) if self.call.function != Function::Count => Ok(cast(input, &self.call.operand)?),
            input => {
                let nulls = input.and_then(|input| input.logical_nulls());
                Ok(Arc::new(Int64Array::try_new(vec![0; batch.num_rows()].into(), nulls)?))
            }
        }
    }

    fn enter(&mut self, value: Option<T::Native>) {
        let row = value.map_or_else(Total::default, |value| Total { value, count: 1 });
        match self.call.preceding {
            Some(_) => self.rows.push(row, merger(self.call.function)),
            None => self.rows.add(row, merger(self.call.function)),
        }
        self.open += 1;
    }

    /// Ends the frames of all open rows but the last `kept` at the newest row.
    fn close(&mut self, kept: usize) {
        while self.open > kept {
            let rows_max = self.open.saturating_add(self.call.preceding.unwrap_or(usize::MAX));
            while self.rows.len() > rows_max {
                self.rows.pop(merger(self.call.function));
            }
            self.results.push_back(self.rows.total(merger(self.call.function)));
            self.open -= 1;
        }
    }
}

impl<T: ArrowPrimitiveType> Totals for Frame<T> {
    fn push(&mut self, batch: &RecordBatch, partitions: &[bool], peers: &[bool]) -> DfResult<()> {
        let operand = self.operand(batch)?;
        let values = as_primitive_array::<T>(&operand)?;
        for ((value, starts_partition), starts_peers) in values.iter().zip(partitions).zip(peers) {
            if *starts_partition {
                self.end_partition();
            } else if *starts_peers && self.call.end == End::LastPeer {
                self.close(0);
            }
            self.enter(value);
            if let End::Following(rows) = self.call.end {
                self.close(rows);
            }
        }
        Ok(())
    }

    fn end_partition(&mut self) {
        self.close(0);
        self.rows = AggregateQueue::default();
    }

    fn ready(&self) -> usize {
        self.results.len()
    }

    fn pop(&mut self, rows: usize) -> DfResult<ArrayRef> {
        let totals: Vec<_> = self.results.drain(..rows).collect();
        let counts = Int64Array::from_iter_values(totals.iter().map(|total| total.count));
        let values = PrimitiveArray::<T>::from_iter_values_with_nulls(
            totals.iter().map(|total| total.value),
            Some(totals.iter().map(|total| total.count > 0).collect()),
        );
        let output = self.call.output.data_type();
        Ok(match self.call.function {
            Function::Count => Arc::new(counts),
            Function::Avg => div(&values, &cast(&counts, output)?)?,
            _ if PrimitiveArray::<T>::is_compatible(output) => {
                Arc::new(values.with_data_type(output.clone()))
            }
            _ => cast(&values, output)?,
        })
    }

    fn bytes(&self) -> usize {
        // Open rows will have results, and a vector may have twice the room that it needs.
        2 * (self.rows.len() + self.open + self.results.len()) * size_of::<Total<T::Native>>()
    }
}
