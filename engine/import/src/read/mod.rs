//! Bytes to blocks of rows. Every format yields cells of text, so detection and loading are the same for all of them.
//! The numbers and times of Parquet become text only where a rule needs it: see [`typed`]. Its text that repeats is
//! numbered: see [`words`].

pub(super) mod block;
pub(super) mod csv;
mod csv_rows;
pub(super) mod csv_table;
pub(super) mod influx;
mod int96;
pub(super) mod json;
pub(super) mod json_array;
mod json_flat;
pub(super) mod lines;
pub(super) mod nem12;
pub(super) mod parallel;
pub(super) mod parquet;
pub(super) mod record;
pub(super) mod source;
mod text_views;
pub(super) mod typed;
pub(super) mod words;
pub(super) mod workbook;

use encoding_rs::Encoding;
use model::{DataType, Error, Result};

use crate::export_schema::ExportSchema;
use crate::parse::calendar::DateOrder;
use block::Block;
use csv_table::{CsvLayout, CsvTable};
use influx::ValueColumns;
use json::JsonChunk;
use lines::Lines;
use parallel::Parallelism;
use parquet::{ParquetChunk, ParquetFile, ParquetReader};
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
    /// Whether the encoding is UTF-8 only because the start of the file is.
    pub is_encoding_assumed: bool,
    /// Whether this is the CSV that [`workbook`] wrote.
    pub is_sheet: bool,
    /// Column names; empty for a column without one.
    pub names: Vec<String>,
    /// Columns that hold the time together. Their joined text replaces the cell of the first.
    pub time_parts: Vec<usize>,
    /// What follows the joined text.
    pub time_suffix: &'static str,
    /// The order of dates that are valid in several, if something else in the file shows it.
    pub date_order: Option<DateOrder>,
    /// The lines of rows that are not read, in ascending order.
    pub left_out: Vec<u64>,
    /// The schema that `tidemark export` stored with the file.
    pub exported: Option<ExportSchema>,
    /// For a result of InfluxDB, the columns that `_value` is split into.
    pub value_columns: ValueColumns,
    pub parallelism: Parallelism,
    /// Whether [`parallel::for_each_block`] may leave columns typed. No result depends on it.
    pub keeps_types: bool,
    /// Whether the import is refused if most rows overwrite each other.
    pub refuses_overwrites: bool,
}

impl Input {
    pub fn new(source: Source, format: Format, encoding: &'static Encoding, names: Vec<String>) -> Self {
        let (time_parts, parallelism) = Default::default();
        Self {
            source,
            format,
            encoding,
            is_encoding_assumed: false,
            is_sheet: false,
            names,
            time_parts,
            time_suffix: "",
            date_order: None,
            left_out: Vec::new(),
            exported: None,
            value_columns: ValueColumns::default(),
            parallelism,
            keeps_types: true,
            refuses_overwrites: true,
        }
    }

    /// Starts a pass over the data on this thread. See also [`parallel::for_each_block`].
    pub fn reader(&self) -> Result<Reader<'_>> {
        let lines = || Lines::open(&self.source, self.encoding);
        let format = match &self.format {
            Format::Csv(layout) => FormatReader::Csv(Box::new(CsvTable::new(lines(), layout.clone())?)),
            Format::JsonLines => FormatReader::Json(Box::new(lines())),
            Format::Parquet(_) => {
                let reader = ParquetFile::open(&self.source)?.reader(self.parallelism.block_bytes)?;
                FormatReader::Parquet(Box::new(reader))
            }
        };
        Ok(Reader { input: self, format, has_more: Ok(true) })
    }

    /// Completes the block that [`Reader::read`] began. Blocks can be decoded in any order.
    fn decode(&self, chunk: Chunk, block: &mut Block, keeps_types: bool) -> Result<()> {
        match chunk {
            Chunk::Csv if self.is_sheet => block.mark_bare_cells_as_numbers(),
            Chunk::Csv => {}
            Chunk::Json(chunk) => chunk.decode(self, block),
            Chunk::Parquet(chunk) => {
                // Only text can be joined or left out.
                let keeps_types = keeps_types && self.left_out.is_empty();
                let joined: &[usize] = if self.time_parts.len() > 1 { &self.time_parts } else { &[] };
                chunk.decode(self.file(), block, &|column| keeps_types && !joined.contains(&column))?;
            }
        }
        self.value_columns.spread(block);
        block.leave_out(&self.left_out);
        block.join(&self.time_parts, self.time_suffix);
        block.pad();
        Ok(())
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

    /// Whether text such as `'=1+1` got its apostrophe to keep spreadsheets from running it.
    pub fn escapes_formulas(&self) -> bool {
        self.csv().is_some() && !self.is_sheet
    }

    pub fn declared_type(&self, column: usize) -> Option<DataType> {
        if let Some(schema) = &self.exported {
            return Some(schema.columns.get(column)?.data_type);
        }
        match &self.format {
            Format::Parquet(types) => *types.get(column)?,
            _ => self.value_columns.declared_type(column),
        }
    }
}

/// One pass over the data of an [`Input`].
pub(super) struct Reader<'a> {
    input: &'a Input,
    format: FormatReader,
    /// An error waits here while the rows before it are returned.
    has_more: Result<bool, Error>,
}

enum FormatReader {
    Csv(Box<CsvTable>),
    Json(Box<Lines>),
    Parquet(Box<ParquetReader>),
}

/// What is left to decode of a block.
enum Chunk {
    Csv,
    Json(JsonChunk),
    Parquet(ParquetChunk),
}

impl Reader<'_> {
    /// Reads the next block, which may be empty and has only text. Returns `false` at the end. An error ends the import, even with
    /// `--on-error skip`.
    pub fn next(&mut self, block: &mut Block) -> Result<bool> {
        let Some(chunk) = self.read(block)? else { return Ok(false) };
        self.input.decode(chunk, block, false).map(|()| true)
    }

    /// The part of [`Self::next`] that must be done in file order.
    fn read(&mut self, block: &mut Block) -> Result<Option<Chunk>> {
        if !std::mem::replace(&mut self.has_more, Ok(false))? {
            return Ok(None);
        }
        self.input.source.limits().check_stop(self.input.file())?;
        let width = self.input.names.len() - self.input.value_columns.added;
        let bytes_max = self.input.parallelism.block_bytes;
        block.clear(width);
        Ok(Some(match &mut self.format {
            FormatReader::Csv(table) => {
                self.has_more = table.fill(block, bytes_max);
                Chunk::Csv
            }
            FormatReader::Json(lines) => {
                let mut chunk = JsonChunk::default();
                self.has_more = chunk.fill(lines, width, bytes_max);
                Chunk::Json(chunk)
            }
            FormatReader::Parquet(reader) => {
                let mut chunk = reader.chunk();
                self.has_more = reader.fill(&mut chunk, bytes_max);
                Chunk::Parquet(chunk)
            }
        }))
    }
}
