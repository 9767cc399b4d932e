//! Encodes the functions of standard SQL for other nodes. A prefix tells them from the dialect's of the same name.

use std::any::Any;
use std::sync::Arc;

use datafusion::logical_expr::{AggregateUDF, ScalarUDF};

use super::catalog::{SCALAR_TABLE, aggregate};
use super::ordered_set::OrderedSet;
use super::udf::{StandardUdf, definitions};
use crate::function::kernel::to_json;

/// Followed by the parameters as JSON, or by nothing for DataFusion's functions.
pub(in crate::function) const PREFIX: &[u8] = b"standard:";

/// `None` if `udf` is not a function of standard SQL.
pub(in crate::function) fn encode_udf(udf: &ScalarUDF) -> Option<Vec<u8>> {
    match udf.inner().downcast_ref::<StandardUdf>() {
        Some(ours) => Some([PREFIX, to_json(&ours.calendar).as_bytes()].concat()),
        None => (**SCALAR_TABLE.get(udf.name())? == *udf).then(|| PREFIX.to_vec()),
    }
}

/// `parameters` is what follows the prefix. `None` for an unknown name.
pub(in crate::function) fn decode_udf(
    name: &str,
    parameters: &[u8],
) -> Option<serde_json::Result<Arc<ScalarUDF>>> {
    if parameters.is_empty() {
        return SCALAR_TABLE.get(name).cloned().map(Ok);
    }
    let name = definitions().find(|definition| definition.name == name)?.name;
    Some(serde_json::from_slice(parameters).map(|calendar| Arc::new(StandardUdf::build(name, calendar))))
}

/// `None` if `udaf` is not a function of standard SQL.
pub(in crate::function) fn encode_udaf(udaf: &AggregateUDF) -> Option<Vec<u8>> {
    if let Some(set) = OrderedSet::of(udaf) {
        return Some([PREFIX, to_json(&set).as_bytes()].concat());
    }
    // Not equality: the optimizer tells `first_value` whether its input is sorted, which only makes it faster.
    let implementation = |udaf: &AggregateUDF| (udaf.inner().as_ref() as &dyn Any).type_id();
    (implementation(&*aggregate(udaf.name())?) == implementation(udaf)).then(|| PREFIX.to_vec())
}

/// As [`decode_udf`].
pub(in crate::function) fn decode_udaf(
    name: &str,
    parameters: &[u8],
) -> Option<serde_json::Result<Arc<AggregateUDF>>> {
    if parameters.is_empty() {
        return aggregate(name).map(Ok);
    }
    Some(serde_json::from_slice(parameters).map(|set: OrderedSet| Arc::new(set.udaf())))
}
