//! Takes the predicates out of a scan, and evaluates them on the rows that arrive.

use std::mem::take;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::{cast, filter_record_batch};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{DataType, FieldRef, Schema, SchemaRef};
use compute::source::{RowFilter, ScanColumn, ScanRequest, TableFilter};
use datafusion::common::Result as DfResult;
use datafusion::common::cast::as_boolean_array;
use datafusion::physical_plan::PhysicalExpr;

pub(super) struct Conditions {
    /// In the order in which a vnode evaluates them, because one may fail on a row that an earlier one rejects.
    predicates: Vec<(Arc<dyn PhysicalExpr>, Projection)>,
    output: Projection,
}

impl Conditions {
    /// Leaves `request` without expressions, and with the columns that they read.
    pub(super) fn take(request: &mut ScanRequest) -> Self {
        let output =
            Projection { columns: (0..request.columns.len()).collect(), schema: Arc::clone(&request.schema) };
        let mut predicates = Vec::new();
        if let Some(TableFilter { names, predicate, columns, schema, .. }) = request.table_filter.take() {
            if let Some(predicate) = predicate {
                predicates.push((predicate, Projection::add(request, &columns, schema)));
            }
            request.table_filter = names.map(only_named);
        }
        for RowFilter { predicate, columns, schema } in take(&mut request.row_filters) {
            let columns = Vec::from_iter(columns.into_iter().map(ScanColumn::Column));
            predicates.push((predicate, Projection::add(request, &columns, schema)));
        }
        if !predicates.is_empty() {
            // Both count only the rows that pass.
            (request.limit, request.top) = (None, None);
        }
        Self { predicates, output }
    }

    /// The rows of `batch` that pass, with the columns of the original request.
    pub(super) fn apply(&self, mut batch: RecordBatch) -> DfResult<RecordBatch> {
        for (predicate, input) in &self.predicates {
            if batch.num_rows() > 0 {
                let passes = predicate.evaluate(&input.of(&batch)?)?.into_array(batch.num_rows())?;
                batch = filter_record_batch(&batch, as_boolean_array(&passes)?)?;
            }
        }
        self.output.of(&batch)
    }
}

/// The filter that keeps the children called `names`.
pub(super) fn only_named(names: Vec<String>) -> TableFilter {
    TableFilter { names: Some(names), tags_suffice: false, ..TableFilter::all() }
}

/// Some columns of the scan, with the names and types that their reader expects.
struct Projection {
    columns: Vec<usize>,
    schema: SchemaRef,
}

impl Projection {
    /// Appends those of `columns` to `request` that it lacks.
    fn add(request: &mut ScanRequest, columns: &[ScanColumn], schema: SchemaRef) -> Self {
        let mut fields: Vec<FieldRef> = request.schema.fields().to_vec();
        let mut places = Vec::new();
        for (column, field) in columns.iter().zip(schema.fields()) {
            let place = request.columns.iter().position(|known| known == column);
            places.push(place.unwrap_or(request.columns.len()));
            if place.is_none() {
                let mut field = field.as_ref().clone().with_name(format!("filter#{}", fields.len()));
                if *column == ScanColumn::Tbname {
                    field.set_data_type(DataType::Dictionary(DataType::Int32.into(), DataType::Utf8.into()));
                }
                fields.push(Arc::new(field));
                request.columns.push(*column);
            }
        }
        request.schema = Arc::new(Schema::new(fields));
        Self { columns: places, schema }
    }

    fn of(&self, batch: &RecordBatch) -> DfResult<RecordBatch> {
        let chosen = batch.project(&self.columns)?;
        let mut columns: Vec<ArrayRef> = Vec::new();
        for (column, field) in chosen.columns().iter().zip(self.schema.fields()) {
            // One reader of a column may want a dictionary, and another the values.
            columns.push(cast(column, field.data_type())?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?)
    }
}
