//! `increase` and `rate` as DataFusion's SQL planner sees them. Our planner checks each call and replaces it.

use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, not_impl_err};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{Accumulator, AggregateUDFImpl, Signature, Volatility};

use crate::expr::Ty;
use crate::function::counter::{INCREASE, total_type};

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct CounterUdaf {
    name: &'static str,
    signature: Signature,
}

impl CounterUdaf {
    pub(super) fn new(name: &'static str) -> Self {
        Self { name, signature: Signature::user_defined(Volatility::Immutable) }
    }
}

impl AggregateUDFImpl for CounterUdaf {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(arguments.to_vec())
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        let total = arguments.first().filter(|_| self.name == INCREASE).and_then(total_type);
        Ok(total.map_or(Arrow::Float64, |total| Ty::plain(total).arrow()))
    }

    fn accumulator(&self, _args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        not_impl_err!("{} in this position", self.name)
    }
}
