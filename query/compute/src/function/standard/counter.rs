//! The functions of counters as DataFusion's SQL planner sees them. Our planner checks each call and replaces it.

use arrow::array::ArrayRef;
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, not_impl_err};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDFImpl, Signature, Volatility};
use model::{Error, Result};

use super::arguments::Arguments;
use super::definition::Param::Any;
use super::definition::{Definition, Returns};
use crate::expr::Ty;
use crate::function::counter::{COUNTER_EVENT, CounterFunction, total_type};

pub(super) const FUNCTIONS: &[Definition] =
    &[Definition::new(COUNTER_EVENT, &[Any, Any], Returns::Text, misplaced).optional(1)];

fn misplaced(_args: &Arguments<'_>) -> Result<ArrayRef> {
    Err(Error::not_supported(format_args!("{COUNTER_EVENT} in this position"))
        .hint("call it in a query that reads the counter's table"))
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct CounterUdaf {
    function: CounterFunction,
    signature: Signature,
}

impl CounterUdaf {
    pub(super) fn new(function: CounterFunction) -> Self {
        Self { function, signature: Signature::user_defined(Volatility::Immutable) }
    }
}

impl AggregateUDFImpl for CounterUdaf {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(arguments.to_vec())
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        let readings = arguments.first().filter(|_| self.function != CounterFunction::Rate);
        let total = readings.and_then(total_type);
        Ok(total.map_or(Arrow::Float64, |total| Ty::plain(total).arrow()))
    }

    fn accumulator(&self, _args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        not_impl_err!("{} in this position", self.function.name())
    }
}
