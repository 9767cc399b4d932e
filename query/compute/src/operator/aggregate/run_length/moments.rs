//! The accumulator of the variance and the standard deviation.
//!
//! It has DataFusion's states. DataFusion's own merge rounds the mean, so a constant would get a variance above zero.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, BooleanArray, Float64Array, UInt64Array};
use datafusion::common::cast::{as_float64_array, as_uint64_array};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

/// Which of the four functions a call is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dispersion {
    is_sample: bool,
    is_root: bool,
}

impl Dispersion {
    pub(super) fn of(call: &AggregateFunctionExpr) -> Option<Self> {
        let (is_sample, is_root) = match call.fun().name() {
            _ if call.is_distinct() || !call.order_bys().is_empty() => return None,
            "var" => (true, false),
            "var_pop" => (false, false),
            "stddev" => (true, true),
            "stddev_pop" => (false, true),
            _ => return None,
        };
        Some(Self { is_sample, is_root })
    }
}

#[derive(Clone, Copy, Default)]
struct State {
    count: u64,
    mean: f64,
    /// The sum of the squared deviations from the mean.
    squares: f64,
}

impl State {
    /// Welford's update.
    fn add(&mut self, value: f64) {
        let deviation = value - self.mean;
        self.count += 1;
        self.mean += deviation / self.count as f64;
        self.squares += deviation * (value - self.mean);
    }

    /// The pairwise update of Chan, Golub and LeVeque.
    fn merge(&mut self, other: Self) {
        if self.count == 0 {
            *self = other;
        } else if other.count > 0 {
            let (distance, own) = (other.mean - self.mean, self.count as f64);
            self.count += other.count;
            let share = other.count as f64 / self.count as f64;
            self.mean += distance * share;
            self.squares += other.squares + distance * distance * own * share;
        }
    }
}

pub(super) struct Moments {
    function: Dispersion,
    has_keys: bool,
    states: Vec<State>,
}

impl Moments {
    /// Without keys there is one group, even if no row arrives.
    pub(super) fn new(function: Dispersion, has_keys: bool) -> Self {
        Self { function, has_keys, states: vec![State::default(); usize::from(!has_keys)] }
    }

    fn result(&self, state: &State) -> Option<f64> {
        let variance = match state.count.checked_sub(self.function.is_sample.into())? {
            0 => return None,
            // As in DataFusion, this holds even for an infinite value, but only without keys.
            _ if state.count == 1 && !self.has_keys => 0.0,
            divisor => state.squares / divisor as f64,
        };
        Some(if self.function.is_root { variance.sqrt() } else { variance })
    }
}

impl GroupsAccumulator for Moments {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> DfResult<()> {
        let [values] = values else { return internal_err!("the variance takes one argument") };
        let values = as_float64_array(values)?;
        self.states.resize(total_groups, State::default());
        for (row, (value, group)) in values.values().iter().zip(groups).enumerate() {
            if values.is_valid(row) && filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row)) {
                self.states[*group].add(*value);
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> DfResult<()> {
        let [counts, means, squares] = states else { return internal_err!("the variance has three states") };
        let (counts, means, squares) =
            (as_uint64_array(counts)?, as_float64_array(means)?, as_float64_array(squares)?);
        self.states.resize(total_groups, State::default());
        for (row, group) in groups.iter().enumerate() {
            let state =
                State { count: counts.value(row), mean: means.value(row), squares: squares.value(row) };
            self.states[*group].merge(state);
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        let states = emit_to.take_needed(&mut self.states);
        Ok(Arc::new(states.iter().map(|state| self.result(state)).collect::<Float64Array>()))
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let states = emit_to.take_needed(&mut self.states);
        Ok(vec![
            Arc::new(UInt64Array::from_iter_values(states.iter().map(|state| state.count))),
            Arc::new(Float64Array::from_iter_values(states.iter().map(|state| state.mean))),
            Arc::new(Float64Array::from_iter_values(states.iter().map(|state| state.squares))),
        ])
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        let groups: Vec<usize> = (0..values.first().map_or(0, |values| values.len())).collect();
        let mut moments = Self::new(self.function, true);
        moments.update_batch(values, &groups, filter, groups.len())?;
        moments.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.states.capacity() * size_of::<State>()
    }
}
