//! Scans memtables in apply order. If no key repeats and the query needs no order, the merge is skipped, and
//! batches are slices of the written blocks with their tables interleaved.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow_array::types::Int32Type;
use arrow_array::{ArrayRef, DictionaryArray, Int32Array};
use arrow_schema::ArrowError;
use arrow_select::take::take;
use model::{Error, Result, TableUid};

use crate::store::memtable::MemBlock;
use crate::store::rows::{BatchBuilder, BatchLimit, MergedBatch, Projection, Segment};

/// The name or one tag of each table, indexed by the memtable's table number.
#[derive(Debug)]
pub(crate) enum TableValues {
    Names(ArrayRef),
    Tags(ArrayRef),
}

/// The blocks that remain to be returned.
#[derive(Debug, Default)]
pub(crate) struct UnorderedScan(VecDeque<PendingBlock>);

/// The remaining rows of a block.
#[derive(Debug)]
pub(crate) struct PendingBlock {
    pub(crate) rows: Segment,
    pub(crate) block: Arc<MemBlock>,
    /// Indexed by output column; `None` for data columns.
    pub(crate) tag_columns: Arc<[Option<TableValues>]>,
}

impl UnorderedScan {
    pub(crate) fn new(parts: VecDeque<PendingBlock>) -> Self {
        Self(parts)
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the next batch and its tag columns, indexed by output column. Small blocks are combined; large
    /// blocks are sliced without a copy.
    pub(crate) fn next(
        &mut self,
        projection: &Projection,
        limit: BatchLimit,
    ) -> Result<Option<(MergedBatch, Vec<Option<ArrayRef>>)>> {
        let Some(tag_columns) = self.0.front().map(|part| Arc::clone(&part.tag_columns)) else {
            return Ok(None);
        };
        let (mut output, mut tables) = (BatchBuilder::default(), Vec::new());
        while let Some(next) = self.0.front_mut().filter(|next| Arc::ptr_eq(&next.tag_columns, &tag_columns))
        {
            let is_begun = output.rows() > 0;
            if output.is_full(limit) || (is_begun && output.rows().max(next.rows.len()) >= limit.rows / 2) {
                break;
            }
            let room = limit.less(&output);
            let mut piece = next.rows.clone();
            piece.end = piece.end.min(piece.start.saturating_add(room.rows));
            piece.end = piece.rows.widths.within(piece.start..piece.end, room.bytes).end;
            if tag_columns.iter().any(Option::is_some) {
                next.block.add_tables(piece.start..piece.end, &mut tables);
            }
            next.rows.start = piece.end;
            if next.rows.len() == 0 {
                self.0.pop_front();
            }
            output.push(TableUid(0), &piece);
        }
        let tables = Int32Array::from(tables);
        let tag_columns = tag_columns
            .iter()
            .map(|tag_column| tag_column.as_ref().map(|tag_column| tag_column.expand(&tables)).transpose());
        let tag_columns = tag_columns
            .collect::<Result<_, _>>()
            .map_err(|e| Error::internal("cannot build the tag columns of a scan").caused_by(e))?;
        Ok(Some((output.finish(projection)?, tag_columns)))
    }
}

impl TableValues {
    /// Builds a column from the table number of each row.
    fn expand(&self, tables: &Int32Array) -> Result<ArrayRef, ArrowError> {
        match self {
            Self::Names(names) => {
                Ok(Arc::new(DictionaryArray::<Int32Type>::try_new(tables.clone(), Arc::clone(names))?))
            }
            Self::Tags(values) => take(values, tables, None),
        }
    }
}
