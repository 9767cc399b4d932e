//! Lists the tables of a scan, so that they can be read a few at a time.

use std::sync::Arc;

use arrow::array::{ArrayRef, NullArray};
use arrow::record_batch::RecordBatch;
use datafusion::common::Result as DfResult;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan as _;

use super::{VnodeScan, table_batch};
use crate::error::to_datafusion;
use crate::operator::stored_time::has_zone;
use crate::source::{ScanColumn, ScanRequest, SelectedTable, TableFilter, TableListRequest};

impl VnodeScan {
    /// Roughly how many tables its relation has. `None` if it has a limit, one child, a remote vnode, or a tag that
    /// [`Self::labels`] cannot give.
    pub(crate) fn listable_tables(&self) -> Option<u64> {
        let (request, schema) = (&self.request, self.schema());
        let mut columns = request.columns.iter().zip(schema.fields());
        if !self.gives_rows()
            || request.child.is_some()
            || request.limit.is_some()
            || request.top.is_some()
            || columns.any(|(column, field)| matches!(column, ScanColumn::Tag(_)) && has_zone(field))
            || self.vnodes.iter().any(|vnode| vnode.remote().is_some())
        {
            return None;
        }
        self.vnodes.iter().map(|vnode| vnode.size(request.relation).map(|size| size.tables)).sum()
    }

    /// The same scan of [frozen](crate::source::VnodeSource::frozen) vnodes. It shares the metrics of this one.
    pub(crate) fn frozen(&self, context: &TaskContext) -> DfResult<Option<Self>> {
        let mut vnodes = Vec::new();
        for vnode in &self.vnodes {
            let frozen = vnode.frozen(self.request(context), &self.tag_ids).map_err(to_datafusion)?;
            let Some(frozen) = frozen else { return Ok(None) };
            vnodes.push(frozen);
        }
        Ok(Some(Self { metrics: self.metrics.clone(), ..self.with_vnodes(vnodes) }))
    }

    /// The children that pass its filter.
    pub(crate) fn tables(&self) -> DfResult<Vec<SelectedTable>> {
        let mut tables = Vec::new();
        for vnode in &self.vnodes {
            let filter = self.request.table_filter.clone();
            let request = TableListRequest { stable: self.request.relation, filter };
            for chunk in vnode.tables(request).map_err(to_datafusion)? {
                tables.extend(chunk.map_err(to_datafusion)?);
            }
        }
        Ok(tables)
    }

    /// Its columns with one row for each of `tables`. Only those at the indexes `wanted`, which are tags or the name,
    /// have their types and values.
    pub(crate) fn labels(&self, tables: &[SelectedTable], wanted: &[usize]) -> DfResult<RecordBatch> {
        let (schema, mut columns) = (self.schema(), Vec::new());
        for (index, (column, field)) in self.columns().iter().zip(schema.fields()).enumerate() {
            let values: ArrayRef = if wanted.contains(&index) {
                let own = Arc::new(schema.project(&[index])?);
                Arc::clone(table_batch(tables, &self.tag_ids, &[*column], &own)?.column(0))
            } else {
                Arc::new(NullArray::new(tables.len()))
            };
            columns.push((field.name(), values, true));
        }
        Ok(RecordBatch::try_from_iter_with_nullable(columns)?)
    }

    /// The same scan of those of its children that are called `names`. It shares the metrics of this one.
    pub(crate) fn among(&self, names: &[String]) -> Self {
        let table_filter = Some(TableFilter::among(self.request.table_filter.clone(), names));
        let request = ScanRequest { table_filter, ..self.request.clone() };
        Self { metrics: self.metrics.clone(), ..self.with_request(request) }
    }
}
