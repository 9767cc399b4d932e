//! `percentile_cont` with DataFusion's signature and states. DataFusion's own accumulators truncate the interpolation
//! weight to six decimals.

use std::collections::VecDeque;

use arrow::array::{Array as _, ArrayRef, Float64Array};
use arrow::compute::cast;
use arrow_schema::{DataType as Arrow, FieldRef};
use datafusion::common::cast::{as_float64_array, as_list_array};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result as DfResult, ScalarValue, internal_err};
use datafusion::functions_aggregate::percentile_cont;
use datafusion::logical_expr::function::{AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDFImpl, Signature};
use datafusion::physical_expr::expressions::Literal;

#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PercentileCont(percentile_cont::PercentileCont);

impl AggregateUDFImpl for PercentileCont {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        self.0.return_type(arguments)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        self.0.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let fraction = args.exprs.get(1).and_then(|fraction| fraction.downcast_ref::<Literal>());
        let data_type = args.expr_fields.first().map(|value| value.data_type());
        let (Some(&ScalarValue::Float64(Some(fraction @ 0.0..=1.0))), Some(data_type)) =
            (fraction.map(Literal::value), data_type.filter(|data_type| data_type.is_floating()))
        else {
            // Refuses an invalid fraction, and handles an untyped NULL.
            return self.0.accumulator(args);
        };
        let is_descending = args.order_bys.first().is_some_and(|order| order.options.descending);
        Ok(Box::new(Values {
            fraction: if is_descending { 1.0 - fraction } else { fraction },
            is_distinct: args.is_distinct,
            data_type: data_type.clone(),
            values: VecDeque::new(),
        }))
    }

    fn simplify(&self) -> Option<AggregateFunctionSimplification> {
        self.0.simplify()
    }

    fn supports_within_group_clause(&self) -> bool {
        true
    }
}

#[derive(Debug)]
struct Values {
    fraction: f64,
    is_distinct: bool,
    data_type: Arrow,
    /// In the order of arrival, which is also the order in which a sliding frame retracts them.
    values: VecDeque<f64>,
}

impl Values {
    #[expect(clippy::cast_possible_truncation, reason = "the rank is a whole number below the length")]
    fn result(&self) -> Option<f64> {
        let mut values = Vec::from(self.values.clone());
        if self.is_distinct {
            values.sort_unstable_by(f64::total_cmp);
            values.dedup_by_key(|value| value.to_bits());
        }
        let position = values.len().checked_sub(1)? as f64 * self.fraction;
        let (_, &mut lower, above) = values.select_nth_unstable_by(position as usize, f64::total_cmp);
        let upper = above.iter().copied().min_by(f64::total_cmp).filter(|_| position.fract() > 0.0);
        Some(upper.map_or(lower, |upper| lower + (upper - lower) * position.fract()))
    }
}

impl Accumulator for Values {
    fn update_batch(&mut self, args: &[ArrayRef]) -> DfResult<()> {
        let Some(values) = args.first() else { return internal_err!("a percentile needs a value") };
        let values = cast(values, &Arrow::Float64)?;
        match as_float64_array(&values)? {
            values if values.null_count() == 0 => self.values.extend(values.values().iter()),
            values => self.values.extend(values.iter().flatten()),
        }
        Ok(())
    }

    fn retract_batch(&mut self, args: &[ArrayRef]) -> DfResult<()> {
        let count = args.first().map_or(0, |values| values.len() - values.null_count());
        self.values.drain(..count.min(self.values.len()));
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        let [lists] = states else { return internal_err!("a percentile has one state") };
        as_list_array(lists)?.iter().flatten().try_for_each(|values| self.update_batch(&[values]))
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let values = Float64Array::from(Vec::from(std::mem::take(&mut self.values)));
        Ok(vec![SingleRowListArrayBuilder::new(cast(&values, &self.data_type)?).build_list_scalar()])
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        ScalarValue::Float64(self.result()).cast_to(&self.data_type)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.values.capacity() * size_of::<f64>()
    }
}
