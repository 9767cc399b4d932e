//! Rows of memtables in the order in which they came. Where no key is there twice and nobody asks for an order, nothing has
//! to be merged: a batch is a slice of what was written, whatever devices its rows are of.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow_array::types::Int32Type;
use arrow_array::{ArrayRef, DictionaryArray, Int32Array};
use arrow_schema::ArrowError;
use arrow_select::take::take;
use model::{Error, Result, TableUid};

use super::memtable::MemBlock;
use super::output::{FillLimit, Merged, Output};
use super::projection::Projection;
use super::rows::Segment;

/// What all rows of a table share: a value for each number that a memtable gives a table.
#[derive(Debug)]
pub(super) enum Label {
    Names(ArrayRef),
    Tags(ArrayRef),
}

/// What is still to be given.
#[derive(Debug, Default)]
pub(super) struct RowsAsCame(VecDeque<Part>);

/// Rows of a block that are left.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) rows: Segment,
    pub(super) block: Arc<MemBlock>,
    /// By output column; `None` for those of the rows themselves.
    pub(super) labels: Arc<[Option<Label>]>,
}

impl RowsAsCame {
    pub(super) fn new(parts: VecDeque<Part>) -> Self {
        Self(parts)
    }

    pub(super) fn is_over(&self) -> bool {
        self.0.is_empty()
    }

    /// The next rows, and their labels by output column. Few rows go together, many by themselves: a batch of one block is a
    /// slice of it.
    pub(super) fn next(
        &mut self,
        projection: &Projection,
        limit: FillLimit,
    ) -> Result<Option<(Merged, Vec<Option<ArrayRef>>)>> {
        let Some(labels) = self.0.front().map(|part| Arc::clone(&part.labels)) else { return Ok(None) };
        let (mut output, mut tables) = (Output::default(), Vec::new());
        while let Some(next) = self.0.front_mut().filter(|next| Arc::ptr_eq(&next.labels, &labels)) {
            let is_begun = output.rows() > 0;
            if output.is_full(limit) || (is_begun && output.rows().max(next.rows.len()) >= limit.rows / 2) {
                break;
            }
            let room = limit.less(&output);
            let mut piece = next.rows.clone();
            piece.end = piece.end.min(piece.start.saturating_add(room.rows));
            piece.end = piece.rows.widths.within(piece.start..piece.end, room.bytes).end;
            if labels.iter().any(Option::is_some) {
                next.block.add_tables(piece.start..piece.end, &mut tables);
            }
            next.rows.start = piece.end;
            if next.rows.len() == 0 {
                self.0.pop_front();
            }
            output.push(TableUid(0), &piece);
        }
        let tables = Int32Array::from(tables);
        let labels = labels.iter().map(|label| label.as_ref().map(|label| label.spread(&tables)).transpose());
        let labels = labels
            .collect::<Result<_, _>>()
            .map_err(|e| Error::internal("names and tags of rows").caused_by(e))?;
        Ok(Some((output.finish(projection)?, labels)))
    }
}

impl Label {
    /// To rows of the tables with these numbers.
    fn spread(&self, tables: &Int32Array) -> Result<ArrayRef, ArrowError> {
        match self {
            Self::Names(names) => {
                Ok(Arc::new(DictionaryArray::<Int32Type>::try_new(tables.clone(), Arc::clone(names))?))
            }
            Self::Tags(values) => take(values, tables, None),
        }
    }
}
