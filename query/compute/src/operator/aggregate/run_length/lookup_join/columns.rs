//! The columns that a lookup join returns, and the types that it encodes as dictionaries.

use arrow_schema::DataType;
use datafusion::physical_plan::joins::HashJoinExec;

pub(super) fn is_text(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Utf8 | DataType::Binary)
}

/// The columns that `join` returns, as indexes into those of its build side followed by those of its probe side.
pub(super) fn output_columns(join: &HashJoinExec) -> Vec<usize> {
    let all = || (0..join.join_schema().fields().len()).collect();
    join.projection.as_ref().map_or_else(all, |kept| kept.to_vec())
}
