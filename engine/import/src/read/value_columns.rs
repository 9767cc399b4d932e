//! Moves the cells of the column `_value` of an InfluxDB 2 result to a column for each class of types.

use model::DataType;

use super::block::Block;
use super::span::Span;

/// Where the cells of `_value` go.
#[derive(Default)]
pub struct ValueColumns {
    pub(super) source: usize,
    /// The number of columns that the input has after those of the file.
    pub(super) added: usize,
    /// The line at which each run of blocks starts, and its column.
    pub(super) runs: Vec<(u64, usize)>,
    /// The columns whose type the file states. Integers are typed by their cells.
    pub(super) types: Vec<(usize, DataType)>,
}

impl ValueColumns {
    pub(super) fn declared_type(&self, column: usize) -> Option<DataType> {
        self.types.iter().find(|(of, _)| *of == column).map(|(_, data_type)| *data_type)
    }

    /// Gives a block the added columns, and moves each value to its own.
    pub(super) fn spread(&self, block: &mut Block) {
        if self.added == 0 {
            return;
        }
        let width = block.width + self.added;
        let mut spans = Vec::with_capacity(block.rows() * width);
        for (row, line) in block.spans.chunks_exact(block.width).zip(&block.lines) {
            let run = self.runs.partition_point(|(first, _)| first <= line).checked_sub(1);
            let column = run.and_then(|run| self.runs.get(run)).map_or(self.source, |(_, column)| *column);
            let start = spans.len();
            spans.extend_from_slice(row);
            spans.resize(start + width, Span::default());
            spans.swap(start + self.source, start + column);
        }
        (block.spans, block.width) = (spans, width);
    }
}
