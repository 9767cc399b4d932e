//! `mode()` and `percentile_disc(fraction)` with `WITHIN GROUP (ORDER BY value)`.

use std::collections::HashMap;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::Float64Type;
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, internal_datafusion_err, internal_err};
use datafusion::logical_expr::AggregateUDF;
use hashbrown::DefaultHashBuilder;
use model::{Code, Error};
use serde::{Deserialize, Serialize};

use crate::error::{Invariant as _, to_datafusion};
use crate::float_order;
use crate::function::statistics::reduction::{Reduction, ReductionUdaf};
use crate::function::statistics::row_codec::{decode, encode, value_fields};

/// Takes the value, and for a percentile then the fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::function) struct OrderedSet {
    pub(super) is_percentile: bool,
    pub(super) is_descending: bool,
}

impl OrderedSet {
    pub(super) fn udaf(self) -> AggregateUDF {
        AggregateUDF::new_from_impl(ReductionUdaf::new(self))
    }

    pub(super) fn of(udaf: &AggregateUDF) -> Option<Self> {
        udaf.inner().downcast_ref::<ReductionUdaf<Self>>().map(|udaf| udaf.reduction)
    }

    /// Ties go to the value that comes first.
    fn pick<'a>(&self, state: &'a Counts) -> Option<&'a [u8]> {
        let mut values: Vec<_> = state.by_value.iter().collect();
        values.sort_unstable_by(|a, b| if self.is_descending { b.0.cmp(a.0) } else { a.0.cmp(b.0) });
        let mut values = values.into_iter();
        let picked = if self.is_percentile {
            let position = state.fraction? * state.by_value.values().sum::<u64>() as f64;
            let mut seen = 0;
            values.find(|(_, count)| {
                seen += **count;
                seen as f64 >= position
            })
        } else {
            values.min_by_key(|(_, count)| std::cmp::Reverse(**count))
        };
        picked.map(|(value, _)| value.as_slice())
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::function) struct Counts {
    by_value: HashMap<Vec<u8>, u64, DefaultHashBuilder>,
    fraction: Option<f64>,
    bytes: usize,
}

impl Counts {
    fn add(&mut self, value: &[u8], count: u64) {
        if let Some(known) = self.by_value.get_mut(value) {
            *known += count;
        } else {
            // The table can be half empty.
            self.bytes += value.len() + 2 * size_of::<(Vec<u8>, u64)>();
            self.by_value.insert(value.to_vec(), count);
        }
    }
}

impl Reduction for OrderedSet {
    const NAME: &'static str = "ordered_set";
    const WITHIN_GROUP: bool = true;
    type State = Counts;

    fn result_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        let value = value_fields(arguments).first().map(|field| field.data_type().clone());
        value.ok_or_else(|| internal_datafusion_err!("a value expected"))
    }

    fn update(&self, arguments: &[ArrayRef], groups: &[usize], states: &mut [Counts]) -> DfResult<()> {
        let [values, rest @ ..] = arguments else { return internal_err!("a value expected") };
        let fractions = rest.first().map(|fractions| cast(fractions, &Arrow::Float64)).transpose()?;
        let fractions = fractions.as_ref().map(|fractions| fractions.as_primitive::<Float64Type>());
        if fractions.is_some_and(|all| all.iter().flatten().any(|fraction| !(0.0..=1.0).contains(&fraction)))
        {
            let error =
                Error::with(Code::ParameterValue, "percentile_disc").hint("use a fraction from 0 to 1");
            return Err(to_datafusion(error));
        }
        let (nulls, rows) = (values.logical_nulls(), encode(&[float_order::keys(values)])?);
        for (row, group) in groups.iter().enumerate() {
            if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
                let state = states.get_mut(*group).invariant("a group has a state")?;
                state.add(rows.row(row).data(), 1);
                state.fraction = fractions.filter(|all| all.is_valid(row)).map(|all| all.value(row));
            }
        }
        Ok(())
    }

    fn merge(&self, state: &mut Counts, other: Counts) -> DfResult<()> {
        state.fraction = state.fraction.or(other.fraction);
        other.by_value.iter().for_each(|(value, count)| state.add(value, *count));
        Ok(())
    }

    fn finish(&self, states: &[Counts], arguments: &[Arrow]) -> DfResult<ArrayRef> {
        let Some(types) = arguments.get(..1) else { return internal_err!("a value expected") };
        let mut columns = decode(types, states.iter().map(|state| self.pick(state)))?;
        columns.pop().ok_or_else(|| internal_datafusion_err!("a value expected"))
    }

    fn heap_bytes(state: &Counts) -> usize {
        state.bytes
    }
}
