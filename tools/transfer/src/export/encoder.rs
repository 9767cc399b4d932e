//! Record batches as Parquet, CSV or xlsx.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{Field, Schema, SchemaRef};
use client::Column;
use import::export_schema::PARQUET_KEY;
use model::Zone;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{WriterProperties, WriterVersion};
use tool_common::output::{Format, Printer};

use super::args::FileFormat;
use super::source::FileSchema;
use super::workbook::Sheet;

/// The writer holds a row group in memory.
const ROW_GROUP_BYTES: usize = 64 << 20;
const BUFFER_BYTES: usize = 256 << 10;

pub(super) enum Encoder<W: Write + Send> {
    Parquet { writer: Box<ArrowWriter<W>>, schema: SchemaRef },
    Csv { printer: Box<Printer<BufWriter<W>>>, columns: Vec<Column> },
    Xlsx { sheet: Box<Sheet>, out: BufWriter<W> },
}

impl<W: Write + Send> Encoder<W> {
    /// `columns` are those of the batches, and `described` has their names in the file. Parquet ignores `zone`.
    pub fn new(
        format: FileFormat,
        out: W,
        described: &FileSchema,
        columns: &[Column],
        zone: Zone,
    ) -> io::Result<Self> {
        let renamed = columns.iter().zip(&described.schema.columns);
        let columns: Vec<_> =
            renamed.map(|(column, named)| Column { name: named.name.clone(), ..column.clone() }).collect();
        if format == FileFormat::Csv {
            let out = BufWriter::with_capacity(BUFFER_BYTES, out);
            let mut printer =
                Box::new(Printer::new(out, Format::Csv, zone).raw_text(described.schema.raw_text));
            printer.begin(&columns)?;
            return Ok(Self::Csv { printer, columns });
        }
        if format == FileFormat::Xlsx {
            let sheet = Box::new(Sheet::new(columns, zone)?);
            return Ok(Self::Xlsx { sheet, out: BufWriter::with_capacity(BUFFER_BYTES, out) });
        }
        let field =
            |column: &Column| Field::new(&column.name, column.data_type.arrow(column.precision), true);
        let schema = Arc::new(Schema::new(columns.iter().map(field).collect::<Vec<_>>()));
        let metadata = KeyValue::new(PARQUET_KEY.to_owned(), serde_json::to_string(described)?);
        // Version 1 has only the plain and dictionary encodings, which every reader knows.
        let properties = WriterProperties::builder()
            .set_writer_version(WriterVersion::PARQUET_1_0)
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_key_value_metadata(Some(vec![metadata]))
            .build();
        let options = ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true);
        let writer = ArrowWriter::try_new_with_options(out, Arc::clone(&schema), options).map_err(to_io)?;
        Ok(Self::Parquet { writer: Box::new(writer), schema })
    }

    pub fn write(&mut self, batch: &RecordBatch) -> io::Result<()> {
        match self {
            Self::Csv { printer, columns } => printer.rows(columns, batch),
            Self::Xlsx { sheet, .. } => sheet.write(batch),
            Self::Parquet { writer, schema } => {
                let renamed = RecordBatch::try_new(Arc::clone(schema), batch.columns().to_vec());
                writer.write(&renamed.map_err(io::Error::other)?).map_err(to_io)?;
                if writer.memory_size() >= ROW_GROUP_BYTES {
                    writer.flush().map_err(to_io)?;
                }
                Ok(())
            }
        }
    }

    /// Returns notes for the user.
    pub fn finish(self) -> io::Result<Vec<String>> {
        match self {
            Self::Csv { mut printer, .. } => printer.end().map(|()| Vec::new()),
            Self::Xlsx { sheet, mut out } => sheet.finish(&mut out),
            Self::Parquet { writer, .. } => writer.close().map(|_| Vec::new()).map_err(to_io),
        }
    }
}

/// Keeps the kind of an I/O error, such as a closed pipe.
fn to_io(error: ParquetError) -> io::Error {
    match error {
        ParquetError::External(cause) => cause.downcast().map_or_else(io::Error::other, |cause| *cause),
        other => io::Error::other(other),
    }
}
