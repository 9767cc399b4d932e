//! Decodes the Arrow IPC messages of a client.
//!
//! Arrow's reader validates values, but panics on inconsistent metadata. So `fields` converts the schema itself, and
//! `batch` checks the layout of a batch before Arrow reads it.

mod batch;
mod fields;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, Int32DictionaryArray, new_empty_array};
use arrow::buffer::Buffer;
use arrow::compute::{CastOptions, cast_with_options, concat};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::ipc;
use arrow::record_batch::RecordBatch;
use arrow_flight::FlightData;
use model::{Code, Error, Result};

use self::fields::Column;
use super::call::malformed;

/// The dictionaries of one stream together.
const DICTIONARY_BYTES_MAX: usize = 64 << 20;

/// The state of one IPC stream.
#[derive(Default)]
pub(super) struct Decoder {
    /// Its dictionaries all have `Int32` keys.
    pub schema: Option<SchemaRef>,
    columns: Vec<Column>,
    /// The values of each dictionary, and the size of the messages that brought them.
    dictionaries: HashMap<i64, (ArrayRef, usize)>,
}

impl Decoder {
    /// Returns a batch if the message is one and has columns.
    pub fn decode(&mut self, data: &FlightData) -> Result<Option<RecordBatch>> {
        if data.data_header.is_empty() && data.data_body.is_empty() {
            return Ok(None);
        }
        let message = ipc::root_as_message(&data.data_header).map_err(malformed)?;
        let body = Buffer::from(data.data_body.clone());
        if let (Some(batch), Some(schema)) = (message.header_as_record_batch(), &self.schema) {
            return self.batch(schema, batch, &body);
        } else if let (Some(schema), None) = (message.header_as_schema(), &self.schema) {
            self.columns = fields::columns(schema)?;
            self.schema = Some(Arc::new(Schema::new(Vec::from_iter(self.columns.iter().map(Column::field)))));
        } else if let Some(dictionary) = message.header_as_dictionary_batch() {
            self.dictionary(dictionary, &body)?;
        } else {
            return Err(malformed("a stream has one schema, followed by dictionaries and record batches"));
        }
        Ok(None)
    }

    pub fn dictionary_bytes(&self) -> usize {
        self.dictionaries.values().map(|(_, bytes)| bytes).sum()
    }

    fn batch(
        &self,
        schema: &SchemaRef,
        batch: ipc::RecordBatch<'_>,
        body: &Buffer,
    ) -> Result<Option<RecordBatch>> {
        if self.columns.is_empty() {
            return Ok(None);
        }
        if batch.length() == 0 {
            return Ok(Some(RecordBatch::new_empty(Arc::clone(schema))));
        }
        let types = Vec::from_iter(self.columns.iter().map(Column::wire_type));
        let arrays =
            batch::read(&types, batch, body)?.into_iter().zip(&self.columns).map(|(array, column)| {
                let Some((id, _)) = column.dictionary else { return Ok(array) };
                let values = self
                    .dictionaries
                    .get(&id)
                    .map_or_else(|| new_empty_array(&column.values), |(values, _)| Arc::clone(values));
                let keys = cast_with_options(
                    &array,
                    &DataType::Int32,
                    &CastOptions { safe: false, ..CastOptions::default() },
                )?;
                Ok(Arc::new(Int32DictionaryArray::try_new(keys.as_primitive().clone(), values)?) as ArrayRef)
            });
        let batch = arrays
            .collect::<Result<_, _>>()
            .and_then(|arrays| RecordBatch::try_new(Arc::clone(schema), arrays));
        batch.map(Some).map_err(malformed)
    }

    fn dictionary(&mut self, dictionary: ipc::DictionaryBatch<'_>, body: &Buffer) -> Result<()> {
        let id = dictionary.id();
        let column =
            self.columns.iter().find(|column| matches!(column.dictionary, Some((used, _)) if used == id));
        let (column, data) =
            column.zip(dictionary.data()).ok_or_else(|| malformed("unknown or empty dictionary"))?;
        let earlier = self.dictionaries.remove(&id).filter(|_| dictionary.isDelta());
        let bytes = body.len() + earlier.as_ref().map_or(0, |(_, bytes)| *bytes);
        if self.dictionary_bytes() + bytes > DICTIONARY_BYTES_MAX {
            return Err(Error::with(
                Code::RequestTooLarge,
                format!("dictionaries exceed {DICTIONARY_BYTES_MAX} bytes"),
            )
            .hint("send the column without dictionary encoding"));
        }
        let added = batch::read(&[&column.values], data, body)?;
        let parts = Vec::from_iter(earlier.iter().map(|(values, _)| values).chain(&added).map(AsRef::as_ref));
        self.dictionaries.insert(id, (concat(&parts).map_err(malformed)?, bytes));
        Ok(())
    }
}
