//! PERCENTILE. DataFusion's `percentile_cont` truncates the interpolation weight to six decimals.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Float64Array};
use arrow::datatypes::Float64Type;
use arrow_schema::{DataType as Arrow, Field, FieldRef};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

use super::call::{Aggregation, Call, range_error, type_error};
use super::coerce::to_double;
use super::registry::Registry;
use crate::expr::Typed;

pub(super) fn register(registry: &mut Registry) {
    registry.aggregate("percentile", 2..=usize::MAX, bind);
    registry.udaf::<PercentileFunction>("percentile");
}

/// The exact percentile, interpolated linearly between neighbours.
fn bind(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    let [value, percent] = call.args.as_slice() else {
        return Err(Error::not_supported("PERCENTILE of several percentages"));
    };
    if !aggregation.single_table {
        return Err(Error::text(Code::SingleTable, "percentile is only supported in single table query"));
    }
    if !value.ty.is_numeric() || !percent.ty.is_numeric() {
        return Err(type_error(call.name));
    }
    let Some(&ScalarValue::Float64(Some(percent))) = to_double(percent.clone())?.folded()?.constant() else {
        return Err(type_error(call.name));
    };
    let udaf = AggregateUDF::from(PercentileFunction::try_from(percent.to_bits())?);
    Ok(Typed::double(aggregation.add(udaf.call(vec![to_double(value.clone())?.expr]))))
}

/// Serialized as the bits of its percentage, which decimal text might not preserve.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "u64", try_from = "u64")]
struct PercentileFunction {
    name: String,
    percent_bits: u64,
    signature: Signature,
}

impl From<PercentileFunction> for u64 {
    fn from(function: PercentileFunction) -> Self {
        function.percent_bits
    }
}

impl TryFrom<u64> for PercentileFunction {
    type Error = Error;

    fn try_from(percent_bits: u64) -> Result<Self> {
        let percent = f64::from_bits(percent_bits);
        if !(0.0..=100.0).contains(&percent) {
            return Err(range_error("percentile"));
        }
        let signature = Signature::exact(vec![Arrow::Float64], Volatility::Immutable);
        Ok(Self { name: format!("percentile[{percent}]"), percent_bits, signature })
    }
}

impl AggregateUDFImpl for PercentileFunction {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(Arrow::Float64)
    }

    fn accumulator(&self, _args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        Ok(Box::new(Percentile { percent: f64::from_bits(self.percent_bits), values: Vec::new() }))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        let list = Arrow::new_list(Arrow::Float64, true);
        Ok(vec![Arc::new(Field::new(format_state_name(args.name, "values"), list, true))])
    }
}

#[derive(Debug)]
struct Percentile {
    percent: f64,
    values: Vec<f64>,
}

impl Accumulator for Percentile {
    fn update_batch(&mut self, arrays: &[ArrayRef]) -> DfResult<()> {
        self.values.extend(arrays.iter().flat_map(|array| array.as_primitive::<Float64Type>()).flatten());
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        let mut lists = states.iter().flat_map(|state| state.as_list::<i32>().iter()).flatten();
        lists.try_for_each(|values| self.update_batch(&[values]))
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let values = Arc::new(Float64Array::from(std::mem::take(&mut self.values)));
        Ok(vec![SingleRowListArrayBuilder::new(values).build_list_scalar()])
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        Ok(ScalarValue::Float64(percentile(&mut self.values, self.percent)))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.values.capacity() * size_of::<f64>()
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the rank is a whole number below the length")]
fn percentile(values: &mut [f64], percent: f64) -> Option<f64> {
    let last = values.len().checked_sub(1)?;
    // The position is in hundredths of a rank. Dividing last keeps whole ranks exact.
    let position = percent * last as f64;
    let (rank, weight) = (position.div_euclid(100.0) as usize, position % 100.0);
    let (_, &mut lower, above) = values.select_nth_unstable_by(rank.min(last), f64::total_cmp);
    if weight == 0.0 {
        return Some(lower);
    }
    let upper = above.iter().copied().min_by(f64::total_cmp).unwrap_or(lower);
    let value = lower + (upper - lower) * weight / 100.0;
    // The distance between two finite values can overflow.
    Some(if value.is_finite() { value } else { lower * (1.0 - weight / 100.0) + upper * (weight / 100.0) })
}
