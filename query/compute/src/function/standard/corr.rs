//! DataFusion's `corr` without its accumulator for groups. That one subtracts sums of squares, which loses all digits
//! for large values that vary little. Its result for NaN and infinity is corrected too.

use arrow::array::ArrayRef;
use arrow_schema::{DataType as Arrow, FieldRef};
use datafusion::common::{Result as DfResult, ScalarValue, internal_err};
use datafusion::functions_aggregate::correlation::Correlation;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDFImpl, Signature};

#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Corr(Correlation);

impl AggregateUDFImpl for Corr {
    fn name(&self) -> &str {
        self.0.name()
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
        Ok(Box::new(Sums(self.0.accumulator(args)?)))
    }
}

#[derive(Debug)]
struct Sums(Box<dyn Accumulator>);

impl Accumulator for Sums {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.0.merge_batch(states)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        self.0.state()
    }

    /// NULL if either argument is constant, and otherwise NaN if a value is not finite.
    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        use ScalarValue::Float64;
        let [_, _, Float64(Some(first_squares)), _, Float64(Some(second_squares)), _] = self.state()?[..]
        else {
            return internal_err!("corr has an unexpected state");
        };
        if first_squares == 0.0 || second_squares == 0.0 {
            return Ok(Float64(None));
        }
        if first_squares.is_nan() || second_squares.is_nan() {
            Ok(Float64(Some(f64::NAN)))
        } else {
            self.0.evaluate()
        }
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
