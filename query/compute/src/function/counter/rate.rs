//! The UDAF of RATE. Its arguments are the step, the nanoseconds that it spans, and the name of its table.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, Float64Array};
use arrow_schema::DataType as Arrow;
use datafusion::common::cast::{as_float64_array, as_string_array};
use datafusion::common::{Result as DfResult, internal_err};
use serde::{Deserialize, Serialize};

use crate::error::Invariant as _;
use crate::function::statistics::reduction::Reduction;

const NS_PER_SECOND: f64 = 1e9;
/// An estimate of the memory for one table of a group, with its name.
const ENTRY_BYTES: usize = 128;
/// The first node of a map.
const NODE_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::function) struct Rate;

/// The steps of one table in one group.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::function) struct Total {
    increase: f64,
    span_ns: f64,
}

impl Total {
    fn merge(&mut self, other: Self) {
        self.increase += other.increase;
        self.span_ns += other.span_ns;
    }

    /// `None` if the steps took no time, as those between rows with a composite key can.
    fn per_second(&self) -> Option<f64> {
        (self.span_ns > 0.0).then(|| self.increase / (self.span_ns / NS_PER_SECOND))
    }
}

impl Reduction for Rate {
    const NAME: &'static str = "counter_rate";

    type State = BTreeMap<String, Total>;

    fn result_type(&self, _arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(Arrow::Float64)
    }

    fn update(&self, arguments: &[ArrayRef], groups: &[usize], states: &mut [Self::State]) -> DfResult<()> {
        let [steps, spans, tables] = arguments else { return internal_err!("a rate has three arguments") };
        let steps = as_float64_array(steps)?.iter().zip(as_float64_array(spans)?.iter());
        let keys = groups.iter().zip(as_string_array(tables)?.iter());
        let mut rows = keys
            .zip(steps)
            .filter_map(|((group, table), (step, span))| {
                Some(((*group, table?), Total { increase: step?, span_ns: span? }))
            })
            .peekable();
        while let Some((key, mut total)) = rows.next() {
            while let Some((_, more)) = rows.next_if(|(next, _)| *next == key) {
                total.merge(more);
            }
            let (group, table) = key;
            let state = states.get_mut(group).invariant("a group has a state")?;
            state.entry(table.to_owned()).or_default().merge(total);
        }
        Ok(())
    }

    fn merge(&self, state: &mut Self::State, other: Self::State) -> DfResult<()> {
        for (table, total) in other {
            state.entry(table).or_default().merge(total);
        }
        Ok(())
    }

    fn finish(&self, states: &[Self::State], _arguments: &[Arrow]) -> DfResult<ArrayRef> {
        let rates =
            states.iter().map(|state| state.values().filter_map(Total::per_second).reduce(|a, b| a + b));
        Ok(Arc::new(rates.collect::<Float64Array>()))
    }

    fn heap_bytes(state: &Self::State) -> usize {
        if state.is_empty() { 0 } else { NODE_BYTES + state.len() * ENTRY_BYTES }
    }
}
