//! HYPERLOGLOG: the approximate number of distinct values.

use std::sync::Arc;

use arrow::array::AsArray;
use arrow::datatypes::{Float64Type, UInt64Type};
use arrow_schema::DataType as Arrow;
use datafusion::common::internal_err;
use datafusion::functions_aggregate::expr_fn::approx_distinct;
use datafusion::logical_expr::Expr;
use model::Result;

use crate::function::native;
use crate::plan::coerce::to_double;
use crate::plan::types::Typed;

/// The aggregate. DataFusion's does not take floats, so they are counted by their bits.
pub(crate) fn call(value: Typed) -> Result<Expr> {
    if !value.ty.is_float() {
        return Ok(approx_distinct(value.expr));
    }
    let bits = native::call("float_bits", Arrow::UInt64, vec![to_double(value)?.expr], |args, _| {
        let [array] = args else { return internal_err!("one argument expected") };
        // All NaNs count as one value. Adding zero turns -0.0 into 0.0.
        let bits = |value: f64| if value.is_nan() { f64::NAN } else { value + 0.0 }.to_bits();
        Ok(Arc::new(array.as_primitive::<Float64Type>().unary::<_, UInt64Type>(bits)))
    });
    Ok(approx_distinct(bits))
}
