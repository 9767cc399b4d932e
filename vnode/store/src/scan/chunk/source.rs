//! A chunk as one input of a merge.

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Result, TableUid};
use proto::keys::RowKeys;
use query::memory::QueryMemory;

use super::reader::{ChunkReader, ChunkRows, SpanIndex};
use crate::rows::{Columns, Presence, RowSet, Segment, Widths};

/// Walks the selected tables of one chunk in uid order. All its rows must be complete.
#[derive(Debug)]
pub(crate) struct ChunkSource {
    reader: ChunkReader,
    spans: VecDeque<SpanIndex>,
    /// The page that was read last, and its rows.
    current: Option<(usize, Arc<RowSet>)>,
}

impl ChunkSource {
    pub(in crate::scan) fn open(rows: ChunkRows, memory: &QueryMemory) -> Result<Self> {
        let reader = ChunkReader::open(rows, memory)?;
        Ok(Self { spans: reader.needed_spans().into(), reader, current: None })
    }

    /// The next table that may have rows.
    pub(crate) fn peek(&self) -> Result<Option<TableUid>> {
        self.spans.front().map(|index| Ok(self.reader.span(*index)?.table)).transpose()
    }

    /// The next rows of `table`; `None` once there are no more.
    pub(crate) fn next_segment(&mut self, table: TableUid) -> Result<Option<Segment>> {
        while self.peek()? == Some(table)
            && let Some(index) = self.spans.pop_front()
        {
            let (_, rows) = self.reader.visible(index)?;
            if !rows.is_empty() {
                let (start, end, rank) = (rows.start, rows.end, self.reader.rows.rank());
                return Ok(Some(Segment { rows: self.page(index.page)?, start, end, rank }));
            }
        }
        Ok(None)
    }

    /// Bytes of the current page.
    pub(crate) fn held_bytes(&self) -> usize {
        self.current.as_ref().map_or(0, |(_, rows)| rows.owned_bytes())
    }

    fn page(&mut self, page: usize) -> Result<Arc<RowSet>> {
        if let Some((_, rows)) = self.current.as_ref().filter(|(current, _)| *current == page) {
            return Ok(Arc::clone(rows));
        }
        let positions = 0..self.reader.rows.range.projection.columns.len();
        let columns: Vec<_> =
            positions.map(|at| self.reader.plain_column(page, at)).collect::<Result<_>>()?;
        let ticks = self.reader.ticks(page)?;
        let rows = Arc::new(RowSet {
            len: ticks.len(),
            ticks,
            keys: RowKeys::None,
            widths: Widths::of(columns.iter(), true),
            columns: Columns::Dense(columns.into_iter().map(Some).collect()),
            presence: Presence::Complete,
        });
        self.current = Some((page, Arc::clone(&rows)));
        Ok(rows)
    }
}
