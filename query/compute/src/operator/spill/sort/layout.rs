//! The form in which a sort stores its rows.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, RecordBatch, Scalar};
use arrow::compute::kernels::cmp::{gt_eq, lt_eq};
use arrow::compute::{SortOptions, filter_record_batch, interleave};
use arrow::row::{RowConverter, Rows, SortField};
use arrow_schema::{Field, Schema, SchemaRef};
use datafusion::common::Result as DfResult;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};

use crate::float_order::{self, key_operand};
use crate::memory::{plain_schema, with_schema};

/// A stored row has the input's columns and then the keys that are not among them, all in their plain types. Each key is
/// thus evaluated once, which matters for a volatile one. The key of a float column is not stored, but derived on use.
pub(super) struct Layout {
    pub(super) schema: SchemaRef,
    computed: Vec<Arc<dyn PhysicalExpr>>,
    /// The column of each key.
    keys: Vec<(usize, SortOptions)>,
    converter: RowConverter,
}

impl Layout {
    pub(super) fn new(sort: &[PhysicalSortExpr], input: &Schema) -> DfResult<Self> {
        let (mut fields, mut computed, mut keys) = (input.fields().to_vec(), Vec::new(), Vec::new());
        for key in sort {
            let source = key_operand(key.expr.as_ref()).unwrap_or(&key.expr);
            if let Some(column) = source.downcast_ref::<Column>() {
                keys.push((column.index(), key.options));
            } else {
                keys.push((fields.len(), key.options));
                fields.push(Arc::new(Field::new("key", key.expr.data_type(input)?, true)));
                computed.push(Arc::clone(&key.expr));
            }
        }
        let schema = plain_schema(&Schema::new(fields));
        let field = |&(column, options): &(usize, SortOptions)| {
            SortField::new_with_options(schema.field(column).data_type().clone(), options)
        };
        let converter = RowConverter::new(keys.iter().map(field).collect())?;
        Ok(Self { schema, computed, keys, converter })
    }

    /// Converts a batch of the input.
    pub(super) fn stored(&self, batch: &RecordBatch) -> DfResult<RecordBatch> {
        let mut columns = batch.columns().to_vec();
        for key in &self.computed {
            columns.push(key.evaluate(batch)?.into_array(batch.num_rows())?);
        }
        with_schema(&columns, batch.num_rows(), &self.schema)
    }

    /// The keys as bytes that compare in the sort order. No key is a prefix of another.
    pub(super) fn keys(&self, batch: &RecordBatch) -> DfResult<Rows> {
        let columns: Vec<_> =
            self.keys.iter().map(|(column, _)| float_order::keys(batch.column(*column))).collect();
        Ok(self.converter.convert_columns(&columns)?)
    }

    /// Copies rows, each given by its batch and its position there. `None` if there are none.
    pub(super) fn gather(
        &self,
        batches: &[RecordBatch],
        rows: &[(usize, usize)],
    ) -> DfResult<Option<RecordBatch>> {
        if rows.is_empty() {
            return Ok(None);
        }
        let mut columns = Vec::with_capacity(self.schema.fields().len());
        for column in 0..self.schema.fields().len() {
            let arrays: Vec<&dyn Array> = batches.iter().map(|batch| batch.column(column).as_ref()).collect();
            columns.push(interleave(&arrays, rows)?);
        }
        with_schema(&columns, rows.len(), &self.schema).map(Some)
    }

    /// The first key of the last row, if [`Self::up_to`] can compare with it.
    pub(super) fn last_bound(&self, batch: &RecordBatch) -> Option<ArrayRef> {
        let bound = batch.column(self.keys.first()?.0).slice(batch.num_rows().checked_sub(1)?, 1);
        (bound.logical_null_count() == 0 && !bound.data_type().is_nested()).then(|| float_order::keys(&bound))
    }

    /// The rows whose first key does not sort after `bound`.
    pub(super) fn up_to(&self, bound: &ArrayRef, batch: RecordBatch) -> DfResult<RecordBatch> {
        let Some(&(column, options)) = self.keys.first() else { return Ok(batch) };
        let compare = if options.descending { gt_eq } else { lt_eq };
        let mut kept = compare(&float_order::keys(batch.column(column)), &Scalar::new(bound))?;
        if let Some(nulls) = kept.nulls().filter(|_| options.nulls_first) {
            kept = BooleanArray::new(kept.values() | &!nulls.inner(), None);
        }
        Ok(filter_record_batch(&batch, &kept)?)
    }
}
