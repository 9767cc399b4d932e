//! Estimates the output of a scan, so that a join builds its hash table from the smaller side.

use arrow_schema::Schema;
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;

use crate::source::{RelationSize, ScanColumn, ScanRequest, TimeRange};

/// A condition is assumed to keep 1/n of the rows.
const SELECTIVITY_DIVISOR: u64 = 4;
/// DataFusion draws conclusions from fewer rows, even if the number is inexact.
const ROWS_MIN: u64 = 2;

/// Inexact statistics of `request` over a relation of `size`. Without `gives_rows`, it lists the tables.
pub(super) fn statistics(
    request: &ScanRequest,
    size: RelationSize,
    gives_rows: bool,
    output: &Schema,
) -> Statistics {
    let tables = match &request.table_filter {
        _ if request.child.is_some() => 1,
        Some(filter) => {
            filter.names.as_ref().map_or(size.tables / SELECTIVITY_DIVISOR, |names| names.len() as u64)
        }
        None => size.tables,
    };
    let tables = tables.clamp(1, size.tables.max(1));
    let mut rows = tables;
    if gives_rows {
        rows = tables.saturating_mul(size.rows / size.tables.max(1));
        for has_condition in [request.time != TimeRange::ALL, !request.row_filters.is_empty()] {
            rows /= if has_condition { SELECTIVITY_DIVISOR } else { 1 };
        }
    }
    let inexact = |count: u64| Precision::Inexact(usize::try_from(count).unwrap_or(usize::MAX));
    let mut statistics =
        Statistics { num_rows: inexact(rows.max(ROWS_MIN)), ..Statistics::new_unknown(output) };
    for (column, of_column) in request.columns.iter().zip(&mut statistics.column_statistics) {
        if !matches!(column, ScanColumn::Column(_)) {
            of_column.distinct_count = inexact(tables);
        }
    }
    statistics
}
