//! HISTOGRAM: one row of JSON text for each bin. A bin includes its upper edge but not its lower edge.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Float64Array, StringArray};
use arrow::datatypes::Float64Type;
use arrow_schema::{DataType as Arrow, Field};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::Expr;
use model::{DataType, Result};
use serde::{Deserialize, Serialize};

use super::{bins, list_type, lists};
use crate::error::Invariant as _;
use crate::expr::{Ty, Typed};
use crate::function::call::{Call, type_error};
use crate::function::coerce::to_double;
use crate::function::kernel::{Args, Kernel, Output};
use crate::function::number_text::general;
use crate::function::registry::{Category, Registry};
use crate::function::statistics::reduction::{Reduction, ReductionUdaf};

/// The fields of a bin. `total` is the count of all bins of the group.
const FIELDS: [&str; 4] = ["lower", "upper", "count", "total"];

/// The parameter tells whether counts are shown as shares of the total.
const BIN_TEXT: Kernel<bool> = Kernel::new("bin_text", |is_normalized, args| bin_text(*is_normalized, args));

pub(super) fn register(registry: &mut Registry) {
    registry.planned("histogram", 4..=4, Category::MultiRow);
    registry.udaf::<ReductionUdaf<Histogram>>("histogram");
    registry.kernel(BIN_TEXT);
}

/// `unnest` adds a UDAF call that returns rows, and gives the columns of the named fields.
pub fn bind(call: &Call<'_>, unnest: impl FnOnce(Expr, &[&str]) -> Vec<Expr>) -> Result<Typed> {
    let value = call.arg(0)?;
    let (Some(bin_type), Some(description)) = (call.arg(1)?.text(), call.arg(2)?.text()) else {
        return Err(type_error(call.name));
    };
    if !value.ty.is_numeric() || call.arg(3)?.integer().is_none() {
        return Err(type_error(call.name));
    }
    let is_normalized = call.flag(3, false)?;
    let edge_bits = bins::edges(bin_type, description)?.into_iter().map(f64::to_bits).collect();
    let columns = unnest(Histogram { edge_bits }.call(vec![to_double(value.clone())?.expr]), &FIELDS);
    Ok(BIN_TEXT.call(is_normalized, Ty::plain(DataType::Varchar(512)), columns))
}

fn bin_text(is_normalized: bool, args: &Args<'_>) -> Output {
    let edges = args.doubles(0)?.iter().zip(args.doubles(1)?);
    let counts = args.doubles(2)?.iter().zip(args.doubles(3)?);
    let texts = edges.zip(counts).map(|((lower, upper), (count, total))| {
        let (lower, upper) = (general(lower?, 6), general(upper?, 6));
        let count =
            if is_normalized { format!("{:.6}", count? / total?.max(1.0)) } else { count?.to_string() };
        Some(format!(r#"{{"lower_bin":{lower}, "upper_bin":{upper}, "count":{count}}}"#))
    });
    Ok(Arc::new(texts.collect::<StringArray>()))
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::function) struct Histogram {
    /// The bits of the edges, because JSON has no infinity.
    edge_bits: Vec<u64>,
}

impl Histogram {
    fn edges(&self) -> Vec<f64> {
        self.edge_bits.iter().copied().map(f64::from_bits).collect()
    }
}

fn fields() -> Vec<Field> {
    FIELDS.iter().map(|name| Field::new(*name, Arrow::Float64, true)).collect()
}

impl Reduction for Histogram {
    const NAME: &'static str = "histogram";
    /// The counts of the bins that are not empty.
    type State = BTreeMap<usize, u64>;

    fn result_type(&self, _arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(list_type(fields()))
    }

    fn update(&self, arguments: &[ArrayRef], groups: &[usize], states: &mut [Self::State]) -> DfResult<()> {
        let Some(values) = arguments.first().and_then(|array| array.as_primitive_opt::<Float64Type>()) else {
            return internal_err!("a DOUBLE argument expected");
        };
        let edges = self.edges();
        let ascends = edges.first() < edges.last();
        for (value, group) in values.iter().zip(groups) {
            let Some(value) = value else { continue };
            let state = states.get_mut(*group).invariant("a group has a state")?;
            let next_edge =
                edges.partition_point(|edge| if ascends { *edge < value } else { *edge >= value });
            if (1..edges.len()).contains(&next_edge) {
                *state.entry(next_edge - 1).or_default() += 1;
            }
        }
        Ok(())
    }

    fn merge(&self, state: &mut Self::State, other: Self::State) -> DfResult<()> {
        for (bin, count) in other {
            *state.entry(bin).or_default() += count;
        }
        Ok(())
    }

    #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^53")]
    fn finish(&self, states: &[Self::State], _arguments: &[Arrow]) -> DfResult<ArrayRef> {
        let edges = self.edges();
        let mut columns: [Vec<f64>; 4] = Default::default();
        for state in states {
            let total = state.values().sum::<u64>() as f64;
            for (bin, (from, to)) in edges.iter().zip(edges.iter().skip(1)).enumerate() {
                let row =
                    [from.min(*to), from.max(*to), state.get(&bin).map_or(0.0, |count| *count as f64), total];
                columns.iter_mut().zip(row).for_each(|(column, value)| column.push(value));
            }
        }
        let columns = columns.map(|column| Arc::new(Float64Array::from(column)) as ArrayRef);
        lists(fields(), columns.into(), &vec![edges.len().saturating_sub(1); states.len()])
    }

    fn heap_bytes(state: &Self::State) -> usize {
        state.len() * 2 * size_of::<(usize, u64)>()
    }

    fn result_bytes(&self) -> usize {
        self.edge_bits.len() * (FIELDS.len() + 1) * size_of::<f64>()
    }
}
