//! The groups of an aggregation that are in memory.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::group_values::GroupValues;
use datafusion::physical_plan::aggregates::order::GroupOrdering;
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateMode, PhysicalGroupBy, evaluate_group_by,
};
use datafusion::physical_plan::{ExecutionPlan as _, InputOrderMode};

use crate::error::Invariant as _;
use crate::operator::aggregate::{group_values, groups_accumulator};

/// An array holds at most 2 GiB of text.
const KEY_BYTES_MAX: usize = 3 << 29;

/// What an aggregation computes.
pub(super) struct Definition {
    pub(super) mode: AggregateMode,
    keys: PhysicalGroupBy,
    key_schema: SchemaRef,
    calls: Vec<Call>,
    schema: SchemaRef,
    order: InputOrderMode,
}

struct Call {
    function: Arc<AggregateFunctionExpr>,
    filter: Option<Arc<dyn PhysicalExpr>>,
    state_columns: usize,
}

impl Definition {
    pub(super) fn of(node: &AggregateExec) -> DfResult<Self> {
        let calls = node.aggr_expr().iter().zip(node.filter_expr()).map(|(function, filter)| {
            let state_columns = function.state_fields()?.len();
            Ok(Call { function: Arc::clone(function), filter: filter.clone(), state_columns })
        });
        Ok(Self {
            mode: *node.mode(),
            keys: node.group_expr().clone(),
            key_schema: node.group_expr().group_schema(&node.input().schema())?,
            calls: calls.collect::<DfResult<_>>()?,
            schema: node.schema(),
            order: InputOrderMode::Linear,
        })
    }

    /// The distinct values of one column.
    pub(super) fn distinct(schema: SchemaRef) -> Self {
        let keys = PhysicalGroupBy::new_single(vec![(Arc::new(Column::new("value", 0)), "value".to_owned())]);
        Self {
            mode: AggregateMode::Single,
            keys,
            key_schema: Arc::clone(&schema),
            calls: Vec::new(),
            schema,
            order: InputOrderMode::Linear,
        }
    }

    /// Makes a table return its groups in the order of their first rows.
    pub(super) fn in_order(self) -> Self {
        Self { order: InputOrderMode::Sorted, ..self }
    }

    pub(super) fn key_count(&self) -> usize {
        self.key_schema.fields().len()
    }

    /// The columns of a batch from a partial stage.
    pub(super) fn keys_and_states(&self, batch: &RecordBatch) -> DfResult<Vec<ArrayRef>> {
        let keys = self.keys.expr().iter().map(|(key, _)| key.evaluate(batch)?.into_array(batch.num_rows()));
        keys.chain(batch.columns().iter().skip(self.key_count()).cloned().map(Ok)).collect()
    }

    /// The index of each COUNT(DISTINCT), and the column of its state.
    pub(super) fn distinct_counts(&self) -> Vec<(usize, usize)> {
        let (mut found, mut column) = (Vec::new(), self.key_count());
        for (index, call) in self.calls.iter().enumerate() {
            if is_distinct_count(&call.function) {
                found.push((index, column));
            }
            column += call.state_columns;
        }
        found
    }
}

/// Whether `call` counts distinct values, and its state is the list of them.
pub(super) fn is_distinct_count(call: &AggregateFunctionExpr) -> bool {
    let is_list = |fields: Vec<Arc<Field>>| matches!(fields.as_slice(), [field] if matches!(field.data_type(), DataType::List(_)));
    call.is_distinct() && call.fun().name() == "count" && call.state_fields().is_ok_and(is_list)
}

pub(super) struct Table {
    /// `None` without keys. There is always one group then.
    keys: Option<Box<dyn GroupValues>>,
    /// Each with the number of its columns.
    states: Vec<(State, usize)>,
    /// The group of each row of the current batch.
    groups: Vec<usize>,
}

/// The state of one call.
enum State {
    Groups(Box<dyn GroupsAccumulator>),
    Ungrouped(Box<dyn Accumulator>),
    /// The result for the only group, which was computed elsewhere.
    Counted(i64),
}

impl Table {
    pub(super) fn new(definition: &Definition) -> DfResult<Self> {
        let has_keys = definition.key_count() > 0;
        let states = definition.calls.iter().map(|call| {
            let function = Arc::clone(&call.function);
            let state = if !has_keys {
                State::Ungrouped(function.create_accumulator()?)
            } else {
                State::Groups(groups_accumulator(&function)?)
            };
            Ok((state, call.state_columns))
        });
        let order = GroupOrdering::try_new(&definition.order)?;
        let keys = has_keys.then(|| group_values(Arc::clone(&definition.key_schema), &order));
        Ok(Self { keys: keys.transpose()?, states: states.collect::<DfResult<_>>()?, groups: Vec::new() })
    }

    pub(super) fn bytes(&self) -> usize {
        let states = self.states.iter().map(|(state, _)| match state {
            State::Groups(accumulator) => accumulator.size(),
            State::Ungrouped(accumulator) => accumulator.size(),
            State::Counted(_) => 0,
        });
        states.sum::<usize>() + self.keys.as_ref().map_or(0, |keys| keys.size())
    }

    pub(super) fn group_count(&self) -> usize {
        self.keys.as_ref().map_or(1, |keys| keys.len())
    }

    pub(super) fn is_full(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.size() > KEY_BYTES_MAX)
    }

    /// Fixes the result of a call, whose states are then ignored. The table must get only one group.
    pub(super) fn set_count(&mut self, call: usize, count: usize) -> DfResult<()> {
        let (state, _) = self.states.get_mut(call).invariant("each call has a state")?;
        *state = State::Counted(i64::try_from(count).unwrap_or(i64::MAX));
        Ok(())
    }

    /// Looks up the groups of a batch, and returns the number of all groups.
    fn intern(&mut self, keys: &[ArrayRef]) -> DfResult<usize> {
        let Some(values) = &mut self.keys else { return Ok(1) };
        values.intern(keys, &mut self.groups)?;
        Ok(values.len())
    }

    pub(super) fn add_rows(&mut self, definition: &Definition, batch: &RecordBatch) -> DfResult<()> {
        let evaluate = |expr: &Arc<dyn PhysicalExpr>, rows: &RecordBatch| {
            expr.evaluate(rows)?.into_array(rows.num_rows())
        };
        let mut inputs: Vec<(Vec<ArrayRef>, Option<BooleanArray>)> = Vec::new();
        for Call { function, filter, .. } in &definition.calls {
            let kept = filter.as_ref().map(|filter| evaluate(filter, batch)).transpose()?;
            let kept = kept.map(|kept| as_boolean_array(&kept).cloned()).transpose()?;
            // Without keys, an argument must cause no error on a row that FILTER rejects.
            let rows = match &kept {
                Some(kept) if self.keys.is_none() => &filter_record_batch(batch, kept)?,
                _ => batch,
            };
            let args = function.expressions();
            let args = args.iter().chain(function.order_bys().iter().map(|order| &order.expr));
            inputs.push((args.map(|arg| evaluate(arg, rows)).collect::<DfResult<_>>()?, kept));
        }
        let grouping_sets =
            if self.keys.is_some() { evaluate_group_by(&definition.keys, batch)? } else { vec![Vec::new()] };
        for keys in grouping_sets {
            let count = self.intern(&keys)?;
            for ((state, _), (args, kept)) in self.states.iter_mut().zip(&inputs) {
                match state {
                    State::Groups(state) => state.update_batch(args, &self.groups, kept.as_ref(), count)?,
                    State::Ungrouped(state) => state.update_batch(args)?,
                    State::Counted(_) => {}
                }
            }
        }
        Ok(())
    }

    pub(super) fn add_states(&mut self, keys: &[ArrayRef], mut states: &[ArrayRef]) -> DfResult<()> {
        let count = self.intern(keys)?;
        for (state, columns) in &mut self.states {
            let Some(own) = states.split_off(..*columns) else {
                return datafusion::common::internal_err!("an aggregate lacks columns of its state");
            };
            match state {
                State::Groups(state) => state.merge_batch(own, &self.groups, count)?,
                State::Ungrouped(state) => state.merge_batch(own)?,
                State::Counted(_) => {}
            }
        }
        Ok(())
    }

    /// The rows that the aggregation returns. `None` if there is no group.
    pub(super) fn into_output(self, definition: &Definition) -> DfResult<Option<RecordBatch>> {
        let Some(columns) = self.into_columns(definition.mode == AggregateMode::Partial)? else {
            return Ok(None);
        };
        Ok(Some(RecordBatch::try_new(Arc::clone(&definition.schema), columns)?))
    }

    /// Keys and states for [`Self::add_states`]. `None` if there is no group.
    pub(super) fn into_states(self) -> DfResult<Option<RecordBatch>> {
        let Some(columns) = self.into_columns(true)? else { return Ok(None) };
        let fields: Vec<_> =
            columns.iter().map(|column| Field::new("", column.data_type().clone(), true)).collect();
        Ok(Some(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?))
    }

    /// Drops each part of the table as soon as it is copied.
    fn into_columns(self, as_states: bool) -> DfResult<Option<Vec<ArrayRef>>> {
        let mut columns = match self.keys {
            Some(keys) if keys.is_empty() => return Ok(None),
            Some(mut keys) => keys.emit(EmitTo::All)?,
            None => Vec::new(),
        };
        for (state, _) in self.states {
            match state {
                State::Groups(mut state) if as_states => columns.extend(state.state(EmitTo::All)?),
                State::Groups(mut state) => columns.push(state.evaluate(EmitTo::All)?),
                State::Ungrouped(mut state) if as_states => {
                    columns.extend(
                        state.state()?.iter().map(ScalarValue::to_array).collect::<DfResult<Vec<_>>>()?,
                    );
                }
                State::Ungrouped(mut state) => columns.push(state.evaluate()?.to_array()?),
                State::Counted(count) => columns.push(Arc::new(Int64Array::from(vec![count]))),
            }
        }
        Ok(Some(columns))
    }
}
