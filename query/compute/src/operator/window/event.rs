//! EVENT_WINDOW: one condition opens a window and another closes it.
//!
//! Rows are output before it is known whether their window closes. The planner drops windows without a mark.

use arrow::array::{Array as _, AsArray as _};
use arrow::buffer::BooleanBuffer;
use datafusion::common::{Result as DfResult, internal_err};

use super::{Part, Spans, Splitter};

pub(super) struct Events {
    opens: usize,
    closes: usize,
    is_open: bool,
}

impl Events {
    pub(super) fn new(opens: usize, closes: usize) -> Self {
        Self { opens, closes, is_open: false }
    }
}

impl Splitter for Events {
    fn push(&mut self, part: &Part<'_>, spans: &mut Spans) -> DfResult<()> {
        let (opens, closes) = (true_rows(part, self.opens)?, true_rows(part, self.closes)?);
        let mut start = self.is_open.then_some(part.rows.start);
        for (row, (opens, closes)) in part.rows.clone().zip(opens.iter().zip(closes.iter())) {
            start = start.or(opens.then_some(row));
            if closes && let Some(start) = start.take() {
                spans.add(start..row + 1, Some(0));
                spans.next_window();
            }
        }
        spans.add(start.unwrap_or(part.rows.end)..part.rows.end, None);
        self.is_open = start.is_some();
        Ok(())
    }

    fn end_partition(&mut self, _next: usize, _spans: &mut Spans) -> DfResult<()> {
        self.is_open = false;
        Ok(())
    }
}

/// Evaluates NULL as false.
fn true_rows(part: &Part<'_>, column: usize) -> DfResult<BooleanBuffer> {
    let column = part.column(column)?;
    let Some(flags) = column.as_boolean_opt() else { return internal_err!("a condition is not boolean") };
    Ok(flags.nulls().map_or_else(|| flags.values().clone(), |valid| flags.values() & valid.inner()))
}
