//! Encodes the columns of one row group in memory.

use std::io::Write;
use std::sync::Arc;

use arrow_array::{Array, ArrayRef};
use arrow_buffer::NullBuffer;
use arrow_schema::{FieldRef, Schema, SchemaRef};
use model::invariant;
use parquet::arrow::ArrowSchemaConverter;
use parquet::arrow::arrow_writer::ArrowColumnWriter;
use parquet::errors::{ParquetError, Result};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{SchemaDescriptor, TypePtr};

use super::chunk::{ClosedChunk, PAGE_ROWS};
use super::compression::Compressor;
use super::error::internal;
use super::library;
use super::numbers::NumberEncoder;
use super::physical::{Physical, widen};
use super::text::TextEncoder;
use crate::format::scaling::{Scaling, Scalings};
use crate::format::schema::{column_id, is_blob, scaled_fields};

/// Values of a column that decide whether it gets a dictionary.
const SAMPLE_VALUES: usize = 32 * 1_024;
/// The same for all columns together, which bounds the memory for wide tables.
const SAMPLE_VALUES_TOTAL: usize = 2 << 20;

/// How the columns of a file map to Parquet leaves.
pub(crate) struct Layout {
    schema: SchemaRef,
    /// By column: its scaling and its exceptions leaf.
    scalings: Vec<Option<(Scaling, usize)>>,
    leaves: SchemaDescriptor,
}

impl Layout {
    /// `schema` is that of the batches.
    pub(crate) fn new(schema: SchemaRef, scalings: &Scalings) -> Result<Self> {
        let mut fields = schema.fields().to_vec();
        let (mut exceptions, mut by_column) = (Vec::new(), Vec::new());
        for field in &mut fields {
            let scaling = column_id(field).and_then(|id| Some((id, *scalings.get(&id)?)));
            by_column.push(scaling.map(|(_, scaling)| (scaling, schema.fields().len() + exceptions.len())));
            if let Some((id, scaling)) = scaling {
                let (integers, floats) = scaled_fields(&schema, field, id, scaling);
                *field = Arc::new(integers);
                exceptions.push(Arc::new(floats));
            }
        }
        fields.extend(exceptions);
        let leaves = ArrowSchemaConverter::new().schema_root("rows").convert(&Schema::new(fields))?;
        Ok(Self { schema, scalings: by_column, leaves })
    }

    /// The Parquet schema.
    pub(crate) fn root(&self) -> TypePtr {
        self.leaves.root_schema_ptr()
    }
}

enum Column {
    Numbers(Box<NumberEncoder>),
    Scaled { scaling: Scaling, integers: Box<NumberEncoder>, exceptions: Box<NumberEncoder> },
    Text(Box<TextEncoder>),
    Library(FieldRef, Box<ArrowColumnWriter>),
}

/// An open row group.
pub(crate) struct RowGroupEncoder {
    columns: Vec<Column>,
    compressor: Compressor,
    rows: usize,
}

impl RowGroupEncoder {
    /// `first` are the first rows, which are not written yet. `level` is the zstd level.
    pub(crate) fn new(layout: &Layout, first: &[ArrayRef], level: i32) -> Result<Self> {
        invariant::ensure(first.len() == layout.scalings.len(), "a batch has the columns of its file")
            .map_err(internal)?;
        let sample_values = SAMPLE_VALUES.min(SAMPLE_VALUES_TOTAL / layout.leaves.num_columns().max(1));
        let numbers = |leaf: usize| {
            let column = layout.leaves.column(leaf);
            Physical::of(&column)
                .map(|physical| Box::new(NumberEncoder::new(column, physical, sample_values)))
        };
        let mut columns = Vec::with_capacity(first.len());
        for (leaf, ((field, scaling), first)) in
            layout.schema.fields().iter().zip(&layout.scalings).zip(first).enumerate()
        {
            let scaled = scaling.and_then(|(scaling, leaf)| Some((scaling, numbers(leaf)?)));
            columns.push(match (numbers(leaf), scaled) {
                (Some(integers), Some((scaling, exceptions))) => {
                    Column::Scaled { scaling, integers, exceptions }
                }
                (Some(numbers), None) => Column::Numbers(numbers),
                (None, _) if is_blob(field) || field.data_type().is_numeric() => {
                    Column::Library(Arc::clone(field), Box::new(library::column_writer(field, first, level)?))
                }
                (None, _) => {
                    Column::Text(Box::new(TextEncoder::new(layout.leaves.column(leaf), sample_values)))
                }
            });
        }
        Ok(Self { columns, compressor: Compressor::new(level)?, rows: 0 })
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows
    }

    pub(crate) fn held_bytes(&self) -> usize {
        let bytes = |column: &Column| match column {
            Column::Numbers(numbers) => numbers.held_bytes(),
            Column::Scaled { integers, exceptions, .. } => integers.held_bytes() + exceptions.held_bytes(),
            Column::Text(text) => text.held_bytes(),
            Column::Library(_, writer) => writer.memory_size(),
        };
        self.columns.iter().map(bytes).sum()
    }

    /// Appends up to a page of the rows of `arrays` from `start`. Returns how many.
    pub(crate) fn write(&mut self, arrays: &[ArrayRef], start: usize) -> Result<usize> {
        invariant::ensure(arrays.len() == self.columns.len(), "a batch has the columns of its file")
            .map_err(internal)?;
        let left = arrays.first().map_or(0, |array| array.len().saturating_sub(start));
        let (rows, compressor) = (left.min(PAGE_ROWS - self.rows % PAGE_ROWS), &mut self.compressor);
        for (column, array) in self.columns.iter_mut().zip(arrays) {
            let array = array.slice(start, rows);
            let unsupported =
                || ParquetError::General(format!("cannot encode {} as numbers", array.data_type()));
            match column {
                Column::Numbers(numbers) => {
                    numbers.write(&widen(&array).ok_or_else(unsupported)?, array.nulls(), compressor)?;
                }
                Column::Scaled { scaling, integers, exceptions } => {
                    let split = scaling.split(&array).ok_or_else(unsupported)?;
                    integers.write(&split.integers, split.has_integer.as_ref(), compressor)?;
                    match split.is_exception {
                        Some(rows) => exceptions.write(
                            &widen(&array).ok_or_else(unsupported)?,
                            Some(&rows),
                            compressor,
                        )?,
                        None => exceptions.write(
                            &split.integers,
                            Some(&NullBuffer::new_null(rows)),
                            compressor,
                        )?,
                    }
                }
                Column::Text(text) => text.write(&array, compressor)?,
                Column::Library(field, writer) => library::write(writer, field, &array)?,
            }
        }
        self.rows += rows;
        Ok(rows)
    }

    /// Appends the row group to `file`.
    pub(crate) fn close<W: Write + Send>(mut self, file: &mut SerializedFileWriter<W>) -> Result<()> {
        let (mut group, mut last) = (file.next_row_group()?, Vec::new());
        for column in self.columns {
            let ClosedChunk { bytes, close } = match column {
                Column::Numbers(numbers) => numbers.close(false, &mut self.compressor)?,
                Column::Scaled { integers, exceptions, .. } => {
                    last.push(exceptions.close(true, &mut self.compressor)?);
                    integers.close(false, &mut self.compressor)?
                }
                Column::Text(text) => text.close(&mut self.compressor)?,
                Column::Library(_, writer) => {
                    writer.close()?.append_to_row_group(&mut group)?;
                    continue;
                }
            };
            group.append_column(&bytes, close)?;
        }
        for ClosedChunk { bytes, close } in last {
            group.append_column(&bytes, close)?;
        }
        group.close().map(drop)
    }
}
