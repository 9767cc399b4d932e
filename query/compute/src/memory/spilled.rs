//! Record batches in a spill file.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::buffer::Buffer;
use arrow::compute::cast;
use arrow_schema::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::arrow::ipc::reader::StreamDecoder;
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::common::Result as DfResult;
use proto::size::batch_bytes;

use super::spill_file::SpillFile;
use crate::error::to_datafusion;

/// A list of batches of one schema. Several lists can share a file. Its methods block.
///
/// Each batch is an Arrow IPC stream of its own, so reading needs no state.
#[derive(Debug)]
pub struct SpilledBatches {
    file: Arc<SpillFile>,
    /// That of the first batch, as it was given and as it is stored.
    schemas: Option<(SchemaRef, SchemaRef)>,
    /// The offset and size of each batch.
    extents: Vec<(u64, usize)>,
}

impl SpilledBatches {
    /// An empty list.
    #[must_use]
    pub const fn new(file: Arc<SpillFile>) -> Self {
        Self { file, schemas: None, extents: Vec::new() }
    }

    /// Appends a batch, and returns its size in the file.
    pub fn push(&mut self, batch: &RecordBatch) -> DfResult<usize> {
        let (_, plain) =
            self.schemas.get_or_insert_with(|| (batch.schema(), plain_schema(batch.schema_ref())));
        let batch = with_schema(batch.columns(), batch.num_rows(), plain)?;
        let capacity = batch_bytes(&batch) + plain.fields().len() * (batch.num_rows() / 8 + 512);
        let mut writer = StreamWriter::try_new(Vec::with_capacity(capacity), plain)?;
        writer.write(&batch)?;
        let bytes = writer.into_inner()?;
        self.extents.push((self.file.append(&bytes).map_err(to_datafusion)?, bytes.len()));
        Ok(bytes.len())
    }

    /// The batch at `index`, or `None` past the end.
    pub fn get(&self, index: usize) -> DfResult<Option<RecordBatch>> {
        let (Some(&(offset, count)), Some((schema, _))) = (self.extents.get(index), &self.schemas) else {
            return Ok(None);
        };
        let mut bytes = Buffer::from_vec(self.file.read(offset, count).map_err(to_datafusion)?);
        let Some(batch) = StreamDecoder::new().decode(&mut bytes)? else {
            return datafusion::common::internal_err!("a spill file lacks a batch");
        };
        with_schema(batch.columns(), batch.num_rows(), schema).map(Some)
    }

    pub(crate) const fn len(&self) -> usize {
        self.extents.len()
    }

    /// The size of the largest batch.
    pub(crate) fn batch_bytes_max(&self) -> usize {
        self.extents.iter().map(|(_, bytes)| *bytes).max().unwrap_or_default()
    }
}

/// `schema` without dictionaries and views. A few rows of those types keep the values of many others alive.
pub(crate) fn plain_schema(schema: &Schema) -> SchemaRef {
    Arc::new(Schema::new(schema.fields().iter().map(plain_field).collect::<Vec<_>>()))
}

fn plain_field(field: &FieldRef) -> FieldRef {
    // A dictionary can have NULL among its values, whatever its field says.
    Arc::new(field.as_ref().clone().with_data_type(plain_type(field.data_type())).with_nullable(true))
}

fn plain_type(data_type: &DataType) -> DataType {
    let nested =
        |field: &FieldRef| Arc::new(field.as_ref().clone().with_data_type(plain_type(field.data_type())));
    match data_type {
        DataType::Dictionary(_, values) => plain_type(values),
        DataType::Utf8View => DataType::Utf8,
        DataType::BinaryView => DataType::Binary,
        DataType::List(item) => DataType::List(nested(item)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(nested).collect()),
        other => other.clone(),
    }
}

/// A batch of the first of `columns`, converted to or from their plain types.
pub(crate) fn with_schema(columns: &[ArrayRef], rows: usize, schema: &SchemaRef) -> DfResult<RecordBatch> {
    let columns = columns.iter().zip(schema.fields()).map(|(column, field)| {
        if column.data_type() == field.data_type() {
            Ok(Arc::clone(column))
        } else {
            cast(column, field.data_type())
        }
    });
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns.collect::<Result<_, _>>()?, &options)?)
}
