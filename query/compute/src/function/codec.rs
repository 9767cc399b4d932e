//! Encodes the functions of a plan so that another node can rebuild them.
//!
//! A function travels as its `name()` and a JSON payload. The previous release reads it too, so a function
//! whose payload changes needs a new name. It is never stored.

use std::sync::Arc;

use datafusion::logical_expr::{AggregateUDF, ScalarUDF};
use model::{Code, Error, Result};

use super::catalog::REGISTRY;
use super::conversion;
use super::kernel::{self, base_name};
use super::standard::codec as standard;
use crate::float_order;

const VERSION_HINT: &str = "run the same Tidemark version and time zone database on all nodes";

/// Encodes the parameters of a scalar UDF.
///
/// # Errors
/// [`Code::FunctionNotExist`] if the UDF is not registered.
pub fn encode_udf(udf: &ScalarUDF) -> Result<Vec<u8>> {
    if float_order::udf_named(udf.name()).is_some_and(|ours| *ours == *udf) {
        return Ok(Vec::new());
    }
    let json = kernel::encode(udf).filter(|_| REGISTRY.udfs.contains_key(base_name(udf.name())));
    let bytes = json.map(String::into_bytes).or_else(|| standard::encode_udf(udf));
    bytes.or_else(|| conversion::encode(udf)).ok_or_else(|| unknown(udf.name()))
}

/// Rebuilds a scalar UDF from its name and the output of [`encode_udf`]. The result equals the original.
///
/// # Errors
/// [`Code::FunctionNotExist`] for an unknown name, [`Code::ParameterValue`] for malformed parameters.
pub fn decode_udf(name: &str, bytes: &[u8]) -> Result<Arc<ScalarUDF>> {
    if let Some(parameters) = bytes.strip_prefix(standard::PREFIX) {
        let decoded = standard::decode_udf(name, parameters).ok_or_else(|| unknown(name))?;
        return decoded.map_err(|error| malformed(name, &error));
    }
    if let Some(udf) = float_order::udf_named(name) {
        return Ok(udf);
    }
    if base_name(name) == conversion::NAME {
        return conversion::decode(bytes).map(Arc::new).map_err(|error| malformed(name, &error));
    }
    let decode = REGISTRY.udfs.get(base_name(name)).ok_or_else(|| unknown(name))?;
    decode(bytes).map_err(|error| malformed(name, &error))
}

/// Encodes the parameters of an aggregate UDF.
///
/// # Errors
/// [`Code::FunctionNotExist`] if the UDAF is not registered.
pub fn encode_udaf(udaf: &AggregateUDF) -> Result<Vec<u8>> {
    let json = REGISTRY.udafs.get(base_name(udaf.name())).and_then(|codec| (codec.encode)(udaf));
    json.map(String::into_bytes).or_else(|| standard::encode_udaf(udaf)).ok_or_else(|| unknown(udaf.name()))
}

/// Rebuilds an aggregate UDF from its name and the output of [`encode_udaf`]. The result equals the original.
///
/// # Errors
/// [`Code::FunctionNotExist`] for an unknown name, [`Code::ParameterValue`] for malformed parameters.
pub fn decode_udaf(name: &str, bytes: &[u8]) -> Result<Arc<AggregateUDF>> {
    if let Some(parameters) = bytes.strip_prefix(standard::PREFIX) {
        let decoded = standard::decode_udaf(name, parameters).ok_or_else(|| unknown(name))?;
        return decoded.map_err(|error| malformed(name, &error));
    }
    let codec = REGISTRY.udafs.get(base_name(name)).ok_or_else(|| unknown(name))?;
    (codec.decode)(bytes).map_err(|error| malformed(name, &error))
}

fn unknown(name: &str) -> Error {
    Error::with(Code::FunctionNotExist, base_name(name)).hint(VERSION_HINT)
}

fn malformed(name: &str, error: &serde_json::Error) -> Error {
    let text = format!("cannot decode function parameters: function={} reason={error}", base_name(name));
    Error::text(Code::ParameterValue, text).hint(VERSION_HINT)
}
