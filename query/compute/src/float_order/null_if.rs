//! NULLIF of floats. DataFusion's compares bits, and with keys as its arguments it would lose the sign of a zero.

use std::sync::{Arc, LazyLock};

use arrow::array::Scalar;
use arrow::compute::kernels::cmp::eq;
use arrow::compute::nullif;
use arrow_schema::DataType;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use super::keys;

static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::any(2, Volatility::Immutable));

/// Takes two floats of one type.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct NullIf;

impl NullIf {
    pub(super) fn udf() -> Arc<ScalarUDF> {
        Arc::new(Self.into())
    }
}

impl ScalarUDFImpl for NullIf {
    fn name(&self) -> &str {
        "float_nullif"
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn return_type(&self, arguments: &[DataType]) -> DfResult<DataType> {
        let [data_type, _] = arguments else { return internal_err!("two floats expected") };
        Ok(data_type.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let [value, other] = call.args.as_slice() else { return internal_err!("two floats expected") };
        let value = value.to_array(call.number_rows)?;
        let is_equal = match other {
            ColumnarValue::Array(other) => eq(&keys(&value), &keys(other)),
            ColumnarValue::Scalar(other) => eq(&keys(&value), &Scalar::new(keys(&other.to_array()?))),
        };
        Ok(ColumnarValue::Array(nullif(&value, &is_equal?)?))
    }
}
