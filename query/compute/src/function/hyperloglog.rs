//! HYPERLOGLOG: the approximate number of distinct values.

use std::sync::Arc;

use arrow::datatypes::UInt64Type;
use arrow_schema::DataType as Arrow;
use datafusion::functions_aggregate::approx_distinct::{approx_distinct, approx_distinct_udaf};
use datafusion::logical_expr::cast;
use model::{DataType, Result};

use super::call::{Aggregation, Call};
use super::coerce::to_double;
use super::kernel::Kernel;
use super::registry::Registry;
use crate::expr::{Ty, Typed};

/// DataFusion's aggregate does not take floats, so they are counted by their bits.
const FLOAT_BITS: Kernel = Kernel::new("float_bits", |(), args| {
    let bits = |value: f64| crate::float_order::key(value).to_bits();
    Ok(Arc::new(args.doubles(0)?.unary::<_, UInt64Type>(bits)))
});

pub(super) fn register(registry: &mut Registry) {
    registry.aggregate("hyperloglog", 1..=1, bind).counts();
    registry.builtin_udaf(approx_distinct_udaf);
    registry.kernel(FLOAT_BITS);
}

fn bind(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    let mut value = call.arg(0)?.clone();
    if value.ty.is_float() {
        value = FLOAT_BITS.call((), Ty::plain(DataType::UBigInt), vec![to_double(value)?.expr]);
    }
    Ok(Typed::bigint(cast(aggregation.add(approx_distinct(value.expr)), Arrow::Int64)))
}
