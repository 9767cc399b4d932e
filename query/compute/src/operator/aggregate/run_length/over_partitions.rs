//! Aggregates with `OVER (PARTITION BY ..)` and no order. They need a hash table, but no sort.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, UInt64Array};
use arrow::compute::take_arrays;
use arrow::record_batch::RecordBatch;
use arrow_schema::Field;
use datafusion::common::Result as DfResult;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::{ExecutionPlan, displayable};
use proto::size::rows_bytes;

use super::accumulator::Output;
use super::calls::Calls;
use super::dictionary_expr::InputColumns;
use super::group_table::GroupTable;
use super::input::open_encoded;
use super::local_groups::LocalGroups;
use super::operands::{Operands, OperandsBuilder};
use crate::error::to_datafusion;
use crate::memory::Reservation;
use crate::operator::node::{Batches, Operator, Running};
use crate::operator::sequence::append;

/// Appends to each row the results of its group. Holds the whole input.
#[derive(Clone, Debug)]
pub struct PartitionAggregates {
    /// Supplies the keys, the calls and the input schema. It is never executed.
    pub aggregate: Arc<AggregateExec>,
}

impl Operator for PartitionAggregates {
    fn describe(&self) -> String {
        format!("PartitionAggregates: {}", displayable(self.aggregate.as_ref()).one_line())
            .trim_end()
            .to_owned()
    }

    fn appended(&self) -> Vec<Field> {
        self.aggregate.aggr_expr().iter().map(|call| call.field().as_ref().clone()).collect()
    }

    fn open(&self, input: &Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> DfResult<Batches> {
        open_encoded(input, &context)
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        Box::new(Run {
            aggregate: Arc::clone(&self.aggregate),
            groups: None,
            held: VecDeque::new(),
            held_bytes: 0,
            dictionaries: HashSet::new(),
            results: None,
            memory,
        })
    }
}

struct Groups {
    operands: Operands,
    table: GroupTable,
    calls: Calls,
}

/// A batch and the groups of its rows.
struct Held {
    batch: RecordBatch,
    local: Option<LocalGroups>,
    /// The group of each local group, or without them of each row.
    groups: Vec<usize>,
}

struct Run {
    aggregate: Arc<AggregateExec>,
    /// Set by the first batch, which shows which columns are dictionaries.
    groups: Option<Groups>,
    held: VecDeque<Held>,
    held_bytes: usize,
    /// The addresses of the dictionaries in `held_bytes`.
    dictionaries: HashSet<usize>,
    /// For each call, the result of each group. Set at the end of the input.
    results: Option<Vec<ArrayRef>>,
    memory: Reservation,
}

impl Run {
    fn new_groups(&self, batch: &RecordBatch) -> DfResult<Groups> {
        let columns = InputColumns { planned: self.aggregate.input_schema(), actual: batch.schema() };
        let mut operands = OperandsBuilder::new(columns);
        let table = GroupTable::new(&self.aggregate, &mut operands)?;
        let calls = Calls::new(&self.aggregate, &mut operands)?;
        Ok(Groups { operands: operands.finish(), table, calls })
    }

    fn hold(&mut self, held: Held) {
        for column in held.batch.columns() {
            let dictionary = column.as_any_dictionary_opt();
            self.held_bytes +=
                rows_bytes(dictionary.map_or(column.as_ref(), |all| all.keys()), 0..column.len());
            if let Some(values) = dictionary.map(|all| all.values())
                && self.dictionaries.insert(Arc::as_ptr(values).addr())
            {
                self.held_bytes += rows_bytes(values, 0..values.len());
            }
        }
        self.held_bytes +=
            size_of_val(held.groups.as_slice()) + held.local.as_ref().map_or(0, LocalGroups::size);
        self.held.push_back(held);
    }
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let mut groups = self.groups.take().map_or_else(|| self.new_groups(&batch), Ok)?;
        let rows = groups.operands.evaluate(&batch)?;
        let assignment = groups.table.assign(&rows)?;
        groups.calls.update(&rows, &assignment)?;
        self.hold(Held { batch: batch.clone(), groups: assignment.groups.to_vec(), local: assignment.local });
        self.memory
            .resize(self.held_bytes + groups.table.size() + groups.calls.size())
            .map_err(to_datafusion)?;
        self.groups = Some(groups);
        Ok(Vec::new())
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        let emit = |mut groups: Groups| groups.calls.emit(EmitTo::All, Output::Results);
        self.results = self.groups.take().map(emit).transpose()?;
        Ok(Vec::new())
    }

    fn more(&mut self) -> DfResult<Option<RecordBatch>> {
        let Some(results) = &self.results else { return Ok(None) };
        let Some(Held { batch, local, groups }) = self.held.pop_front() else { return Ok(None) };
        let groups = local.map(|local| local.spread(&groups)).unwrap_or(groups);
        let groups = UInt64Array::from(groups.into_iter().map(|group| group as u64).collect::<Vec<_>>());
        append(&batch, take_arrays(results, &groups, None)?).map(Some)
    }
}
