//! PERCENTILE. DataFusion's `percentile_cont` truncates the interpolation weight to six decimals.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Float64Array};
use arrow::datatypes::Float64Type;
use arrow_schema::{DataType as Arrow, Field, FieldRef};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Expr, Signature, Volatility};

/// The exact percentile of a DOUBLE expression, linear between neighbours. `percent` is from 0 to 100.
pub(crate) fn call(value: Expr, percent: f64) -> Expr {
    let signature = Signature::exact(vec![Arrow::Float64], Volatility::Immutable);
    let function = PercentileFunction {
        name: format!("percentile_{percent}"),
        percent_bits: percent.to_bits(),
        signature,
    };
    AggregateUDF::new_from_impl(function).call(vec![value])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct PercentileFunction {
    name: String,
    percent_bits: u64,
    signature: Signature,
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
