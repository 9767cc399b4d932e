//! The accumulator of `corr`. It has the states and results of DataFusion's, which makes three passes over the rows.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, BooleanArray, Float64Array, UInt64Array};
use arrow::buffer::NullBuffer;
use datafusion::common::cast::{as_float64_array, as_uint64_array};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

use super::selection::mask_of;
use crate::function::comoments::Comoments as State;

#[derive(Default)]
pub(super) struct Correlations(Vec<State>);

impl Correlations {
    /// `None` for any other call. Without keys there is one group, even if no row arrives.
    pub(super) fn of(call: &AggregateFunctionExpr, has_keys: bool) -> Option<Self> {
        let applies = call.fun().name() == "corr" && !call.is_distinct() && call.order_bys().is_empty();
        applies.then(|| Self(vec![State::default(); usize::from(!has_keys)]))
    }
}

impl GroupsAccumulator for Correlations {
    fn update_batch(
        &mut self,
        args: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> DfResult<()> {
        let [x, y] = args else { return internal_err!("corr takes two arguments") };
        let (x, y) = (as_float64_array(x)?, as_float64_array(y)?);
        self.0.resize(total_groups, State::default());
        let mut add = |(start, end): (usize, usize)| {
            let pairs = x.values()[start..end].iter().zip(&y.values()[start..end]);
            pairs.zip(&groups[start..end]).for_each(|((x, y), group)| self.0[*group].add(*x, *y));
        };
        match NullBuffer::union(mask_of(Some(x), filter).map(NullBuffer::new).as_ref(), y.nulls()) {
            Some(mask) => mask.valid_slices().for_each(add),
            None => add((0, x.len())),
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> DfResult<()> {
        let floats =
            states.iter().skip(1).map(|state| as_float64_array(state)).collect::<DfResult<Vec<_>>>()?;
        let (Some(counts), Ok(floats)) = (states.first(), <[_; 5]>::try_from(floats)) else {
            return internal_err!("corr has six states");
        };
        let counts = as_uint64_array(counts)?;
        self.0.resize(total_groups, State::default());
        for (row, group) in groups.iter().enumerate() {
            let [mean_x, xx, mean_y, yy, xy] = floats.map(|state| state.value(row));
            self.0[*group] =
                self.0[*group].merged(State { count: counts.value(row), mean_x, xx, mean_y, yy, xy });
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        Ok(Arc::new(
            emit_to.take_needed(&mut self.0).iter().map(State::correlation).collect::<Float64Array>(),
        ))
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let states = emit_to.take_needed(&mut self.0);
        let column = |of: fn(&State) -> f64| Arc::new(Float64Array::from_iter_values(states.iter().map(of)));
        Ok(vec![
            Arc::new(UInt64Array::from_iter_values(states.iter().map(|state| state.count))),
            column(|state| state.mean_x),
            column(|state| state.xx),
            column(|state| state.mean_y),
            column(|state| state.yy),
            column(|state| state.xy),
        ])
    }

    fn convert_to_state(&self, args: &[ArrayRef], filter: Option<&BooleanArray>) -> DfResult<Vec<ArrayRef>> {
        let groups: Vec<usize> = (0..args.first().map_or(0, |values| values.len())).collect();
        let mut correlations = Self::default();
        correlations.update_batch(args, &groups, filter, groups.len())?;
        correlations.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.0.capacity() * size_of::<State>()
    }
}
