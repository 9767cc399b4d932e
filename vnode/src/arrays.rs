//! Arrow and DataFusion helpers shared by scans, the tag index and subscriptions.

use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::Int32Type;
use arrow_array::{
    Array as _, ArrayRef, BooleanArray, DictionaryArray, Int32Array, RecordBatch, StringArray,
};
use arrow_schema::DataType;
use datafusion::error::Result as DfResult;
use datafusion::physical_plan::PhysicalExpr;
use model::{Error, Result};

/// Builds a `tbname` array, dictionary-encoded if `data_type` is a dictionary.
pub(crate) fn names<'a>(names: impl Iterator<Item = &'a str>, data_type: &DataType) -> Result<ArrayRef> {
    let values: ArrayRef = Arc::new(StringArray::from_iter_values(names));
    if !matches!(data_type, DataType::Dictionary(..)) {
        return Ok(values);
    }
    let keys: Int32Array = (0_i32..).take(values.len()).collect();
    let dictionary = DictionaryArray::<Int32Type>::try_new(keys, values);
    Ok(Arc::new(dictionary.map_err(|e| Error::internal("cannot build the tbname column").caused_by(e))?))
}

/// Evaluates a boolean expression for each row of `batch`.
pub(crate) fn evaluate_predicate(
    predicate: &dyn PhysicalExpr,
    batch: &RecordBatch,
) -> DfResult<BooleanArray> {
    let mask = query::expr::evaluate(predicate, batch)?;
    let mask = mask.as_boolean_opt().cloned();
    mask.ok_or_else(|| {
        datafusion::error::DataFusionError::Internal("filter expression is not boolean".into())
    })
}
