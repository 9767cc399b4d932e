//! Reads an input of any format block by block.

use model::{Error, Result};

use super::block::Block;
use super::csv_table::CsvTable;
use super::input::{Format, Input};
use super::json::JsonChunk;
use super::lines::Lines;
use super::parquet::{ParquetChunk, ParquetFile, ParquetReader};
use crate::parse::clock_range::ClockRange;
use crate::parse::unit;

/// One pass over the data of an [`Input`].
pub(crate) struct Reader<'a> {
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
pub(super) enum Chunk {
    Csv,
    Json(JsonChunk),
    Parquet(ParquetChunk),
}

impl Input {
    /// Starts a pass over the data on this thread. See also [`super::parallel::for_each_block`].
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
    pub(super) fn decode(&self, chunk: Chunk, block: &mut Block, keeps_types: bool) -> Result<()> {
        match chunk {
            Chunk::Csv if self.sheet.is_some() => block.mark_bare_cells_as_numbers(),
            Chunk::Csv => {}
            Chunk::Json(chunk) => chunk.decode(self, block),
            Chunk::Parquet(chunk) => {
                // Only text can be joined or left out.
                let keeps_types = keeps_types && self.left_out.is_empty();
                let joined: &[usize] = if self.time_parts.len() > 1 { &self.time_parts } else { &[] };
                let is_edited = |column| self.clock_ranges == Some(column) || self.unit(column).is_some();
                chunk.decode(self.file(), block, &|column| {
                    keeps_types && !joined.contains(&column) && !is_edited(column)
                })?;
            }
        }
        self.value_columns.spread(block);
        block.leave_out(&self.left_out);
        for (column, text) in &self.units {
            block.edit(*column, |cell| unit::remove(cell, text));
        }
        if let Some(column) = self.clock_ranges {
            // Beside a column of dates, a word before the period, as in `Kl. 00-01`, says nothing.
            let is_word = |c: char| self.time_parts.len() > 1 && !c.is_ascii_digit();
            block.edit(column, |cell| {
                ClockRange::parse(cell).map(|range| [range.start.trim_start_matches(is_word), range.minutes])
            });
        }
        block.join(&self.time_parts, self.time_suffix);
        block.pad();
        Ok(())
    }
}

impl Reader<'_> {
    /// Reads the next block, which may be empty and has only text. Returns `false` at the end. An error ends the import, even with
    /// `--on-error skip`.
    pub fn next(&mut self, block: &mut Block) -> Result<bool> {
        let Some(chunk) = self.read(block)? else { return Ok(false) };
        self.input.decode(chunk, block, false).map(|()| true)
    }

    /// The part of [`Self::next`] that must be done in file order.
    pub(super) fn read(&mut self, block: &mut Block) -> Result<Option<Chunk>> {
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
