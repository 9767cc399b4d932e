//! Builds partial aggregation states from the latest rows of each table.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::PhysicalExpr;
use model::ColumnId;

use super::exec::evaluate_all;
use super::lineage::{data_column, is_constant_per_table, is_time, non_null_operand};
use crate::error::Invariant as _;
use crate::function::selector;
use crate::source::{LatestRow, LatestRows, ScanColumn};

/// The calls of an aggregation that chooses latest rows and nothing else: LAST and LAST_ROW.
#[derive(Clone, Debug)]
pub(super) struct Latest(Vec<Call>);

#[derive(Clone, Debug)]
struct Call {
    row: LatestRow,
    /// Key, time, optional composite key, values. A row's state is these plus the seen flag.
    arguments: Vec<Arc<dyn PhysicalExpr>>,
}

impl Latest {
    /// `None` if some call wants other rows.
    pub(super) fn of(calls: &[Arc<AggregateFunctionExpr>], columns: &[ScanColumn]) -> DfResult<Option<Self>> {
        let calls: DfResult<Option<Vec<Call>>> = calls.iter().map(|call| Call::of(call, columns)).collect();
        Ok(calls?.filter(|calls| !calls.is_empty()).map(Self))
    }

    /// The rows that it needs of each table.
    pub(super) fn choices(&self) -> Vec<LatestRow> {
        self.0.iter().map(|call| call.row.clone()).collect()
    }

    /// One row of partial aggregation output per latest row.
    pub(super) fn states(
        &self,
        schema: &SchemaRef,
        latest: &LatestRows,
        keys: &[Arc<dyn PhysicalExpr>],
    ) -> DfResult<RecordBatch> {
        let rows = latest.rows.num_rows();
        let mut columns = evaluate_all(keys, &latest.rows)?;
        let seen: ArrayRef = Arc::new(BooleanArray::from(vec![true; rows]));
        for call in &self.0 {
            columns.extend(evaluate_all(&call.arguments, &latest.rows)?);
            columns.push(Arc::clone(&seen));
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
    }
}

impl Call {
    fn of(call: &AggregateFunctionExpr, columns: &[ScanColumn]) -> DfResult<Option<Self>> {
        if call.is_distinct() || !call.order_bys().is_empty() || !selector::is_last(call.fun()) {
            return Ok(None);
        }
        let arguments = call.expressions();
        let [key, time, ..] = arguments.as_slice() else { return Ok(None) };
        if !is_time(time, columns) {
            return Ok(None);
        }
        let with_value_of = match non_null_operand(key, time) {
            None if is_time(key, columns) => None,
            Some(known) if is_constant_per_table(known, columns) => None,
            Some(known) => match data_column(known, columns) {
                Some((id, _)) => Some(id),
                None => return Ok(None),
            },
            None => return Ok(None),
        };
        let mut read: Vec<ColumnId> = Vec::new();
        for column in arguments.iter().flat_map(collect_columns) {
            match columns.get(column.index()).invariant("an argument reads columns of the scan")? {
                ScanColumn::Column(id) => read.push(*id),
                ScanColumn::Tag(_) | ScanColumn::Tbname => {}
            }
        }
        read.sort_unstable();
        read.dedup();
        Ok(Some(Self { row: LatestRow { with_value_of, columns: read }, arguments }))
    }
}
