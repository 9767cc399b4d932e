//! COUNT_WINDOW: windows of `size` rows that begin every `slide` rows.

use datafusion::common::Result as DfResult;

use super::{Part, Spans, Splitter};

pub(super) struct Counts {
    size: usize,
    slide: usize,
    /// The first row of the current window.
    start: usize,
    /// Its first row that has not been output.
    pending: usize,
}

impl Counts {
    /// `slide` is in `1..=size`.
    pub(super) fn new(size: usize, slide: usize) -> Self {
        Self { size, slide, start: 0, pending: 0 }
    }

    fn close_before(&mut self, next: usize, spans: &mut Spans) {
        spans.add(self.pending..next, None);
        spans.next_window();
        self.start += self.slide;
        self.pending = self.start;
    }
}

impl Splitter for Counts {
    fn push(&mut self, part: &Part<'_>, spans: &mut Spans) -> DfResult<()> {
        while self.start + self.size <= part.rows.end {
            self.close_before(self.start + self.size, spans);
        }
        spans.add(self.pending..part.rows.end, None);
        self.pending = part.rows.end;
        Ok(())
    }

    fn end_partition(&mut self, next: usize, spans: &mut Spans) -> DfResult<()> {
        while self.start < next {
            self.close_before(next, spans);
        }
        (self.start, self.pending) = (next, next);
        Ok(())
    }

    fn first_needed(&self) -> Option<usize> {
        Some(self.start + self.slide)
    }
}
