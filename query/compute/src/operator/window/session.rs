//! SESSION: a new window begins after a gap.

use datafusion::common::Result as DfResult;

use super::{Part, Spans, Splitter};

pub(super) struct Sessions {
    gap_ticks: i64,
    last_time: Option<i64>,
}

impl Sessions {
    pub(super) fn new(gap_ticks: i64) -> Self {
        Self { gap_ticks, last_time: None }
    }
}

impl Splitter for Sessions {
    fn push(&mut self, part: &Part<'_>, spans: &mut Spans) -> DfResult<()> {
        let mut start = part.rows.start;
        let mut last_time = self.last_time.unwrap_or(i64::MAX);
        for (row, &time) in part.rows.clone().zip(part.times) {
            if time > last_time.saturating_add(self.gap_ticks) {
                spans.add(start..row, None);
                spans.next_window();
                start = row;
            }
            last_time = time;
        }
        spans.add(start..part.rows.end, None);
        self.last_time = Some(last_time);
        Ok(())
    }

    fn end_partition(&mut self, _next: usize, _spans: &mut Spans) -> DfResult<()> {
        self.last_time = None;
        Ok(())
    }
}
