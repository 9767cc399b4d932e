//! States of partial aggregations, from the latest rows of each table.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::PhysicalExpr;
use model::ColumnId;

use super::is_label;
use super::state::{data_column, is_time, known_at};
use crate::function::pick;
use crate::source::{LatestRow, LatestRows, ScanColumn};

/// The calls of an aggregation that chooses latest rows and nothing else: LAST and LAST_ROW.
#[derive(Clone, Debug)]
pub(super) struct Latest(Vec<Call>);

#[derive(Clone, Debug)]
struct Call {
    row: LatestRow,
    /// Key, time, perhaps a composite key, values: a row's state is what these are of it, and that there is a row.
    arguments: Vec<Arc<dyn PhysicalExpr>>,
}

impl Latest {
    /// `None` if some call wants other rows.
    pub(super) fn of(calls: &[Arc<AggregateFunctionExpr>], columns: &[ScanColumn]) -> Option<Self> {
        let calls: Option<Vec<Call>> = calls.iter().map(|call| Call::of(call, columns)).collect();
        calls.filter(|calls| !calls.is_empty()).map(Self)
    }

    /// The rows that it needs of each table.
    pub(super) fn choices(&self) -> Vec<LatestRow> {
        self.0.iter().map(|call| call.row.clone()).collect()
    }

    /// Keys and states of rows as the partial aggregation has them.
    pub(super) fn states(
        &self,
        schema: &SchemaRef,
        latest: &LatestRows,
        keys: &[Arc<dyn PhysicalExpr>],
    ) -> DfResult<RecordBatch> {
        let rows = latest.rows.num_rows();
        let of_rows = |expr: &Arc<dyn PhysicalExpr>| expr.evaluate(&latest.rows)?.into_array(rows);
        let mut columns: Vec<ArrayRef> = keys.iter().map(of_rows).collect::<DfResult<_>>()?;
        let seen: ArrayRef = Arc::new(BooleanArray::from(vec![true; rows]));
        for call in &self.0 {
            for argument in &call.arguments {
                columns.push(of_rows(argument)?);
            }
            columns.push(Arc::clone(&seen));
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
    }
}

impl Call {
    fn of(call: &AggregateFunctionExpr, columns: &[ScanColumn]) -> Option<Self> {
        if call.is_distinct() || !call.order_bys().is_empty() || !pick::is_last(call.fun()) {
            return None;
        }
        let arguments = call.expressions();
        let [key, time, ..] = arguments.as_slice() else { return None };
        if !is_time(time, columns) {
            return None;
        }
        let with_value_of = match known_at(key, time) {
            None if is_time(key, columns) => None,
            Some(known) if is_label(known, columns) => None,
            Some(known) => Some(data_column(known, columns)?.0),
            None => return None,
        };
        let read =
            arguments.iter().flat_map(collect_columns).filter_map(|column| columns.get(column.index()));
        let read = read.filter_map(|column| match column {
            ScanColumn::Column(id) => Some(*id),
            ScanColumn::Tag(_) | ScanColumn::Tbname => None,
        });
        let mut read: Vec<ColumnId> = read.collect();
        read.sort_unstable();
        read.dedup();
        Some(Self { row: LatestRow { with_value_of, columns: read }, arguments })
    }
}
