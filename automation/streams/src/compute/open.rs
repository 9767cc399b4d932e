//! Tells a run which of its windows are still open.

use arrow::record_batch::RecordBatch;
use model::Result;
use model::stream::Trigger;
use query::stream::{FittedPlan, WindowKind};

use super::closing::Holds;
use super::piece::Windows;
use super::ranges::RangeSet;
use super::schedule::Schedule;
use super::scope::OpenWindows;

pub(super) struct Open<'a> {
    pub treatment: OpenWindows,
    /// No table has passed it. So later windows are open, even if the stream has yet to read their rows.
    pub watermark_max: i64,
    /// The newest timestamp of any table.
    pub max_time: Option<i64>,
    /// `None` if open windows are written.
    holds: Option<Holds<'a>>,
}

impl<'a> Open<'a> {
    pub fn new(plan: &FittedPlan, schedule: &'a Schedule, windows: Windows) -> Self {
        let closes_by_silence = matches!(plan.window(), WindowKind::Interval | WindowKind::Session { .. });
        let treatment = match (windows, schedule.trigger()) {
            (Windows::All, _) => OpenWindows::Write,
            (Windows::Closed, Trigger::WindowClose) if !closes_by_silence => OpenWindows::Omit,
            (Windows::Closed, _) => OpenWindows::Keep,
        };
        let last_noted = schedule.future.saved.waiting_from.map(|_| i64::MAX).or(schedule.max_time());
        Self {
            treatment,
            watermark_max: schedule.closing.watermark_max(plan, schedule.max_time(), last_noted),
            max_time: schedule.max_time(),
            holds: (windows == Windows::Closed).then(|| schedule.closing.holds(plan)),
        }
    }

    /// The keys in which tables wait, in the partition of a row of the stream's query or probe.
    pub fn held(&self, plan: &FittedPlan, batch: &RecordBatch, row: usize) -> Result<Option<&RangeSet>> {
        Ok(match &self.holds {
            None => None,
            Some(Holds::ByTable(closing)) => {
                plan.source_table(batch, row)?.and_then(|table| closing.waiting_of(&table))
            }
            Some(Holds::ByGroup(holds)) => holds.get(&plan.table_group(batch, row)?),
        })
    }
}
