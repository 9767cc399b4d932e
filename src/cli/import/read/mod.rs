//! Bytes to records. Every format yields cells of text, so detection and loading are the same for all of them.

pub(super) mod csv;
pub(super) mod csv_table;
pub(super) mod json;
pub(super) mod lines;
pub(super) mod parquet;
pub(super) mod record;
pub(super) mod source;

use encoding_rs::Encoding;
use model::{DataType, Result};

use crate::cli::export_schema::ExportSchema;
use csv_table::{CsvLayout, CsvTable};
use json::JsonReader;
use lines::Lines;
use parquet::ParquetReader;
use record::{Next, Record, Records};
use source::Source;

/// A file format with the settings needed to read it.
pub(super) enum Format {
    Csv(CsvLayout),
    JsonLines,
    /// With the column types that the file declares.
    Parquet(Vec<Option<DataType>>),
}

/// A file whose format is known. It can be read any number of times.
pub(super) struct Input {
    pub source: Source,
    pub format: Format,
    pub encoding: &'static Encoding,
    /// Column names; empty for a column without one.
    pub names: Vec<String>,
    /// Columns that hold the time together. Their joined text replaces the cell of the first.
    pub time_parts: Vec<usize>,
    /// The schema that `tidemark export` stored with the file.
    pub exported: Option<ExportSchema>,
}

impl Input {
    /// Starts a pass over the data.
    pub fn reader(&self) -> Result<Reader<'_>> {
        let lines = || Lines::open(&self.source, self.encoding);
        let records: Box<dyn Records> = match &self.format {
            Format::Csv(layout) => Box::new(CsvTable::new(lines(), layout.clone())?),
            Format::JsonLines => Box::new(JsonReader::new(lines(), &self.names)),
            Format::Parquet(_) => Box::new(ParquetReader::open(&self.source)?),
        };
        Ok(Reader { records, time_parts: &self.time_parts })
    }

    pub fn file(&self) -> &str {
        self.source.name()
    }

    pub fn name(&self, column: usize) -> &str {
        self.names.get(column).map_or("", String::as_str)
    }

    pub fn csv(&self) -> Option<&CsvLayout> {
        if let Format::Csv(layout) = &self.format { Some(layout) } else { None }
    }

    pub fn declared_type(&self, column: usize) -> Option<DataType> {
        if let Some(schema) = &self.exported {
            return Some(schema.columns.get(column)?.data_type);
        }
        if let Format::Parquet(types) = &self.format { *types.get(column)? } else { None }
    }
}

/// One pass over the data of an [`Input`].
pub(super) struct Reader<'a> {
    records: Box<dyn Records>,
    time_parts: &'a [usize],
}

impl Reader<'_> {
    /// See [`Records::next`].
    pub fn next(&mut self, record: &mut Record) -> Result<Next> {
        let next = self.records.next(record)?;
        if self.time_parts.len() > 1 && matches!(next, Next::Row) {
            record.join(self.time_parts);
        }
        Ok(next)
    }
}
