//! Drives one partition of an aggregation: reads the input, reserves memory and decides when groups are emitted.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::cast;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::EmitTo;
use datafusion::physical_plan::ExecutionPlan as _;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use sql::opaque::Opaque;

use super::accumulator::Output;
use super::calls::Calls;
use super::group_table::GroupTable;
use super::input::Input;
use super::operands::{Operands, OperandsBuilder};
use crate::error::to_datafusion;
use crate::memory::{QueryMemory, Reservation, Spillable};
use crate::operator::aggregate::rewrite::{execute_final, rebuild};
use crate::operator::node::Batches;
use crate::operator::spill::Parts;

/// Lists of values are emitted once they have this many bytes in all, and this many for each group.
const LISTS_BYTES_MIN: usize = 256 << 10;
const LIST_BYTES_MIN: usize = 4 << 10;

/// When groups are emitted, unless memory runs out first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Release {
    AtEnd,
    /// The input is sorted by the keys, so all groups but the latest are complete.
    Completed,
    /// Only for a partial stage.
    EachBatch,
}

/// What happens when the groups outgrow their memory.
enum Memory {
    /// The query fails, because there is only one group.
    Fixed(Reservation),
    /// The stage becomes a partial one.
    Single(Spillable),
    /// All states are emitted.
    Partial(Spillable),
}

pub(super) struct Stage {
    aggregate: Opaque<AggregateExec>,
    context: Arc<TaskContext>,
    /// `None` once it has ended.
    input: Option<Batches>,
    operands: Operands,
    table: GroupTable,
    calls: Calls,
    release: Release,
    batch_rows: usize,
    memory: Memory,
    bytes: usize,
    /// Set when the pool has refused, until the groups are emitted.
    is_full: bool,
    metrics: ExecutionPlanMetricsSet,
    partition: usize,
    baseline: BaselineMetrics,
}

impl Stage {
    pub(super) fn new(
        aggregate: &AggregateExec,
        (input, columns): Input,
        release: Release,
        partition: usize,
        context: Arc<TaskContext>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> DfResult<Self> {
        let mut operands = OperandsBuilder::new(columns);
        let table = GroupTable::new(aggregate, &mut operands)?;
        let calls = Calls::new(aggregate, &mut operands)?;
        // A final stage can spill the values of a DISTINCT call even for one group.
        let is_divisible = table.has_keys() || aggregate.aggr_expr().iter().any(|call| call.is_distinct());
        let memory = if is_divisible && release != Release::Completed {
            Memory::Single(QueryMemory::of(&context).spillable())
        } else {
            Memory::Fixed(QueryMemory::of(&context).reservation("state of an aggregation"))
        };
        Ok(Self {
            aggregate: Opaque::new(aggregate.clone()),
            input: Some(input),
            operands: operands.finish(),
            table,
            calls,
            release,
            batch_rows: context.session_config().batch_size().max(1),
            memory,
            bytes: 0,
            is_full: false,
            context,
            metrics: metrics.clone(),
            partition,
            baseline: BaselineMetrics::new(metrics, partition),
        })
    }

    /// The output of a partial stage, in which a group can occur several times.
    pub(super) fn states(mut self, schema: SchemaRef) -> SendableRecordBatchStream {
        if self.table.has_keys() || matches!(self.memory, Memory::Single(_)) {
            (self.memory, self.bytes) = (Memory::Partial(QueryMemory::of(&self.context).spillable()), 0);
        }
        if self.release == Release::AtEnd && self.calls.are_cheap_per_group() {
            self.table.allow_pass_through(&self.context.session_config().options().execution);
        }
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&schema), self.batches(schema, Output::States)))
    }

    /// The finished groups. If they do not fit in memory, their states go to a final stage, which can spill.
    pub(super) fn results(mut self, schema: SchemaRef) -> SendableRecordBatchStream {
        let output = Arc::clone(&schema);
        if matches!(self.memory, Memory::Fixed(_)) {
            return Box::pin(RecordBatchStreamAdapter::new(output, self.batches(schema, Output::Results)));
        }
        let batches = stream::once(async move {
            self.fill().await?;
            if self.is_full { self.overflow(schema) } else { Ok(self.batches(schema, Output::Results)) }
        });
        Box::pin(RecordBatchStreamAdapter::new(output, batches.try_flatten()))
    }

    fn overflow(self, schema: SchemaRef) -> DfResult<Batches> {
        let partial = rebuild(&self.aggregate, AggregateMode::Partial, Arc::clone(self.aggregate.input()))?;
        let (state_schema, context) = (partial.schema(), Arc::clone(&self.context));
        let last = rebuild(&self.aggregate, AggregateMode::Final, Arc::new(partial))?;
        let (metrics, partition) = (self.metrics.clone(), self.partition);
        let results = execute_final(&last, self.states(state_schema), context, &metrics, partition)?;
        // The two schemas can differ in names and nullability.
        Ok(results.map(move |batch| conformed(&batch?, &schema)).boxed())
    }

    fn batches(self, schema: SchemaRef, output: Output) -> Batches {
        let parts = stream::try_unfold(Some(self), move |stage| async move {
            let Some(mut stage) = stage else { return Ok::<_, DataFusionError>(None) };
            let emit_to = stage.fill().await?;
            let batches = stream::iter(stage.emit(emit_to, output)?.into_iter().flatten());
            Ok(Some((batches, stage.input.is_some().then_some(stage))))
        });
        parts.try_flatten().map(move |batch| conformed(&batch?, &schema)).boxed()
    }

    /// Reads the input until there are groups to emit, and returns which.
    async fn fill(&mut self) -> DfResult<EmitTo> {
        while let Some(input) = self.input.as_mut().filter(|_| !self.is_full) {
            let Some(batch) = input.next().await.transpose()? else {
                self.input = None;
                break;
            };
            self.add(&batch)?;
            let groups = self.table.len();
            match self.release {
                Release::Completed if groups > 1 => return Ok(EmitTo::First(groups - 1)),
                Release::EachBatch => break,
                _ if self.table.passes_through() && groups >= self.batch_rows => break,
                _ if self.table.has_stale_groups() || self.should_pass_lists_on() => break,
                _ => self.account()?,
            }
        }
        Ok(EmitTo::All)
    }

    /// Keeping lists of all values does not shrink them, so a partial stage holds only enough for efficient batches.
    fn should_pass_lists_on(&self) -> bool {
        let bytes = self.calls.listed_bytes();
        matches!(self.memory, Memory::Partial(_))
            && bytes >= LISTS_BYTES_MIN.max(self.table.len() * LIST_BYTES_MIN)
            && bytes * 2 >= self.calls.size()
    }

    fn add(&mut self, batch: &RecordBatch) -> DfResult<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let _timer = self.baseline.elapsed_compute().timer();
        let rows = self.operands.evaluate(batch)?;
        let assignment = self.table.assign(&rows)?;
        self.calls.update(&rows, &assignment)
    }

    fn account(&mut self) -> DfResult<()> {
        let bytes = self.table.size() + self.calls.size();
        match &mut self.memory {
            _ if std::mem::replace(&mut self.bytes, bytes) == bytes => {}
            Memory::Fixed(reservation) => reservation.resize(bytes).map_err(to_datafusion)?,
            // Tables double as they grow, and are copied when they are emitted.
            Memory::Single(memory) => self.is_full = !memory.resize(bytes + bytes / 2),
            Memory::Partial(memory) => self.is_full = !memory.fits_partial(bytes),
        }
        Ok(())
    }

    /// Removes groups and returns them in batches of bounded size. Dictionary keys are still plain values.
    fn emit(&mut self, emit_to: EmitTo, output: Output) -> DfResult<Option<Parts>> {
        let groups = if let EmitTo::First(groups) = emit_to { groups } else { self.table.len() };
        let is_full = std::mem::take(&mut self.is_full);
        if groups == 0 {
            return Ok(None);
        }
        let mut columns = self.table.emit(emit_to)?;
        columns.extend(self.calls.emit(emit_to, output)?);
        if emit_to == EmitTo::All && self.input.is_some() {
            self.calls.reset()?;
        }
        if let Memory::Single(memory) | Memory::Partial(memory) = &mut self.memory
            && is_full
        {
            self.bytes = 0;
            memory.resize(0);
        }
        self.baseline.record_output(groups);
        let fields = columns.iter().map(|column| Field::new("", column.data_type().clone(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let options = RecordBatchOptions::new().with_row_count(Some(groups));
        let batch = RecordBatch::try_new_with_options(schema, columns, &options)?;
        Ok(Some(Parts::new(batch, &self.context)))
    }
}

/// `batch` with the names and the dictionary types of `schema`.
fn conformed(batch: &RecordBatch, schema: &SchemaRef) -> DfResult<RecordBatch> {
    let column = |(column, field): (&ArrayRef, &FieldRef)| match field.data_type() {
        to @ DataType::Dictionary(..) if column.data_type() != to => cast(column, to),
        _ => Ok(Arc::clone(column)),
    };
    let columns = batch.columns().iter().zip(schema.fields()).map(column).collect::<Result<_, _>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}
