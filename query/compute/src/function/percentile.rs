//! PERCENTILE. DataFusion's `percentile_cont` truncates the interpolation weight to six decimals.

use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Float64Array};
use arrow::datatypes::Float64Type;
use arrow_schema::{DataType as Arrow, Field, FieldRef};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use model::{Code, DataType, Error, Result};
use serde::{Deserialize, Serialize};

use super::call::{Aggregation, Call, range_error, type_error};
use super::coerce::to_double;
use super::registry::Registry;
use crate::expr::{Ty, Typed};
use crate::float_order::one_nan;

const PERCENT_RANGE: RangeInclusive<f64> = 0.0..=100.0;
const PERCENTAGES_MAX: usize = 10;
/// The length of ten of the largest DOUBLE values with six decimals each.
const LIST_BYTES_MAX: u16 = 3_200;

pub(super) fn register(registry: &mut Registry) {
    registry.aggregate("percentile", 2..=PERCENTAGES_MAX + 1, bind);
    registry.udaf::<PercentileFunction>("percentile");
}

/// The exact percentile, interpolated linearly between neighbours. Several percentiles are returned as one string.
fn bind(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    let value = call.arg(0)?;
    if !aggregation.single_table {
        let hint = "for a super table or a subquery use APERCENTILE, or percentile_cont(0.95) WITHIN GROUP (ORDER BY x) \
                    after SET sql_dialect = 'standard'";
        return Err(
            Error::text(Code::SingleTable, "percentile is only supported in single table query").hint(hint)
        );
    }
    if !value.ty.is_numeric() {
        return Err(type_error(call.name));
    }
    let percents = call.args.iter().skip(1).map(|percent| percentage(call, percent).map(f64::to_bits));
    let function = PercentileFunction::try_from(percents.collect::<Result<Vec<_>>>()?)?;
    let result = if function.is_single() { DataType::Double } else { DataType::Varchar(LIST_BYTES_MAX) };
    let column = aggregation.add(AggregateUDF::from(function).call(vec![to_double(value.clone())?.expr]));
    Ok(Typed::new(column, Ty::plain(result)))
}

/// The value of an argument that must be a constant from 0 to 100.
pub(super) fn percentage(call: &Call<'_>, argument: &Typed) -> Result<f64> {
    if !argument.ty.is_numeric() {
        return Err(type_error(call.name));
    }
    match to_double(argument.clone())?.folded()?.constant() {
        Some(&ScalarValue::Float64(Some(percent))) if PERCENT_RANGE.contains(&percent) => Ok(percent),
        Some(ScalarValue::Float64(Some(_))) => Err(range_error(call.name)),
        _ => Err(type_error(call.name)),
    }
}

/// Serialized as the bits of its percentages, which decimal text might not preserve.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "Vec<u64>", try_from = "Vec<u64>")]
struct PercentileFunction {
    name: String,
    percent_bits: Vec<u64>,
    signature: Signature,
}

impl PercentileFunction {
    fn is_single(&self) -> bool {
        self.percent_bits.len() == 1
    }
}

impl From<PercentileFunction> for Vec<u64> {
    fn from(function: PercentileFunction) -> Self {
        function.percent_bits
    }
}

impl TryFrom<Vec<u64>> for PercentileFunction {
    type Error = Error;

    fn try_from(percent_bits: Vec<u64>) -> Result<Self> {
        let percents: Vec<f64> = percent_bits.iter().copied().map(f64::from_bits).collect();
        if !percents.iter().all(|percent| PERCENT_RANGE.contains(percent)) {
            return Err(range_error("percentile"));
        }
        let signature = Signature::exact(vec![Arrow::Float64], Volatility::Immutable);
        Ok(Self { name: format!("percentile{percents:?}"), percent_bits, signature })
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
        Ok(if self.is_single() { Arrow::Float64 } else { Arrow::Utf8 })
    }

    fn accumulator(&self, _args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let percents = self.percent_bits.iter().copied().map(f64::from_bits).collect();
        Ok(Box::new(Percentile { percents, values: Vec::new() }))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        let list = Arrow::new_list(Arrow::Float64, true);
        Ok(vec![Arc::new(Field::new(format_state_name(args.name, "values"), list, true))])
    }
}

#[derive(Debug)]
struct Percentile {
    percents: Vec<f64>,
    values: Vec<f64>,
}

impl Accumulator for Percentile {
    fn update_batch(&mut self, arrays: &[ArrayRef]) -> DfResult<()> {
        let values = arrays.iter().flat_map(|array| array.as_primitive::<Float64Type>());
        self.values.extend(values.flatten().map(one_nan));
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
        if let [percent] = self.percents.as_slice() {
            return Ok(ScalarValue::Float64(percentile(&mut self.values, *percent)));
        }
        let text = |percent: &f64| percentile(&mut self.values, *percent).map(|value| format!("{value:.6}"));
        let texts: Option<Vec<String>> = self.percents.iter().map(text).collect();
        Ok(ScalarValue::Utf8(texts.map(|texts| format!("[{}]", texts.join(", ")))))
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
    Some(interpolate(lower, || above.iter().copied().min_by(f64::total_cmp), weight))
}

/// The value that lies `weight` percent of the way from `lower` to the next value, if there is one.
pub(super) fn interpolate(lower: f64, next: impl FnOnce() -> Option<f64>, weight: f64) -> f64 {
    if weight == 0.0 {
        return lower;
    }
    let upper = next().unwrap_or(lower);
    let value = lower + (upper - lower) * weight / 100.0;
    // The distance between two finite values can overflow.
    if value.is_finite() { value } else { lower * (1.0 - weight / 100.0) + upper * (weight / 100.0) }
}
