//! One interface over the kinds of accumulators that a call can have.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use arrow::compute::filter as filter_array;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::{self, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::GroupsAccumulatorAdapter;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

use super::distinct_counts::DistinctCounts;
use super::moments::{Dispersion, Moments};
use super::pairs::{PairFunction, Pairs};
use super::quantiles::{Quantile, Quantiles};

/// What an aggregation emits for each group.
#[derive(Clone, Copy, Debug)]
pub(super) enum Output {
    States,
    Results,
}

pub(super) enum Accumulator {
    /// For an aggregation without keys.
    Whole(Box<dyn logical_expr::Accumulator>),
    Groups(Box<dyn GroupsAccumulator>),
}

impl Accumulator {
    pub(super) fn new(call: &Arc<AggregateFunctionExpr>, has_keys: bool) -> DfResult<Self> {
        Ok(match own_accumulator(call, has_keys) {
            Some(own) => Self::Groups(own),
            None if has_keys => Self::Groups(groups_accumulator(call)?),
            None => Self::Whole(call.create_accumulator()?),
        })
    }

    /// Adds rows. `groups` gives the group of each, and is called only if that is needed.
    pub(super) fn update<G: AsRef<[usize]>>(
        &mut self,
        args: &[ArrayRef],
        filter: Option<&BooleanArray>,
        groups: impl FnOnce() -> G,
        total_groups: usize,
    ) -> DfResult<()> {
        match (self, filter) {
            (Self::Groups(all), _) => all.update_batch(args, groups().as_ref(), filter, total_groups),
            (Self::Whole(whole), None) => whole.update_batch(args),
            (Self::Whole(whole), Some(filter)) => {
                let args = args.iter().map(|arg| filter_array(arg, filter));
                whole.update_batch(&args.collect::<Result<Vec<_>, _>>()?)
            }
        }
    }

    pub(super) fn merge(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        total_groups: usize,
    ) -> DfResult<()> {
        match self {
            Self::Whole(whole) => whole.merge_batch(states),
            Self::Groups(all) => all.merge_batch(states, groups, total_groups),
        }
    }

    pub(super) fn emit(&mut self, emit_to: EmitTo, output: Output) -> DfResult<Vec<ArrayRef>> {
        match (self, output) {
            (Self::Whole(whole), Output::States) => {
                whole.state()?.iter().map(ScalarValue::to_array).collect()
            }
            (Self::Whole(whole), Output::Results) => Ok(vec![whole.evaluate()?.to_array()?]),
            (Self::Groups(all), Output::States) => all.state(emit_to),
            (Self::Groups(all), Output::Results) => Ok(vec![all.evaluate(emit_to)?]),
        }
    }

    pub(super) fn size(&self) -> usize {
        match self {
            Self::Whole(whole) => whole.size(),
            Self::Groups(all) => all.size(),
        }
    }
}

/// The accumulator of `call` in an aggregation with keys.
pub(crate) fn groups_accumulator(call: &Arc<AggregateFunctionExpr>) -> DfResult<Box<dyn GroupsAccumulator>> {
    if let Some(own) = own_accumulator(call, true) {
        return Ok(own);
    }
    if call.groups_accumulator_supported() {
        return call.create_groups_accumulator();
    }
    let call = Arc::clone(call);
    Ok(Box::new(GroupsAccumulatorAdapter::new(move || call.create_accumulator())))
}

/// Our replacement for one of DataFusion's accumulators, with the same states.
fn own_accumulator(call: &AggregateFunctionExpr, has_keys: bool) -> Option<Box<dyn GroupsAccumulator>> {
    if let Some(function) = Dispersion::of(call) {
        return Some(Box::new(Moments::new(function, has_keys)));
    }
    if let Some(function) = PairFunction::of(call) {
        return Some(Box::new(Pairs::new(function, has_keys)));
    }
    if has_keys && let Some(counts) = DistinctCounts::of(call) {
        return Some(Box::new(counts));
    }
    Some(Box::new(Quantiles::new(Quantile::of(call)?, has_keys)))
}
