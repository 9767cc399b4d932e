//! Reports a current window that has lost its first step, because the reading before it has expired meanwhile.
//!
//! Such a window stays live, so the next row recomputes it without the step. The search reads the oldest rows of each written
//! table, so it runs once a minute and not in every job.

use std::collections::HashMap;
use std::sync::Arc;

use model::Result;
use query::stream::{StreamPlan, WindowKind};

use super::context::Context;
use super::final_keys::{first_points, past_keys};
use super::gap_steps::{has_known_loss, note_lost_step};
use super::ranges::range;

const PERIOD_NS: i64 = 60_000_000_000;

#[derive(Debug, Default)]
pub(super) struct CurrentStepCheck {
    /// The time of the last row of each table that was written since the last search.
    written: HashMap<Arc<str>, i64>,
    /// The key of the current window that was reported for a table.
    reported: HashMap<Arc<str>, i64>,
    next_ns: i64,
    is_due: bool,
}

impl CurrentStepCheck {
    pub fn note(&mut self, plan: &StreamPlan, table: &Arc<str>, last_ticks: i64) {
        if plan.reads_previous_row() {
            let table = if plan.has_child_tables() { Arc::clone(table) } else { Arc::from("") };
            let known = self.written.entry(table).or_insert(last_ticks);
            *known = last_ticks.max(*known);
        }
    }

    pub fn due_ns(&self) -> Option<i64> {
        (!self.written.is_empty()).then_some(self.next_ns)
    }

    pub fn follow_clock(&mut self, now_ns: i64) {
        self.next_ns = self.next_ns.min(now_ns.saturating_add(PERIOD_NS));
        self.is_due = self.due_ns().is_some_and(|due_ns| due_ns <= now_ns);
    }

    pub const fn is_due(&self) -> bool {
        self.is_due
    }

    /// Call it after the jobs of the noted rows. After an error it is still due.
    pub async fn check(&mut self, cx: &mut Context<'_>, now_ns: i64) -> Result<()> {
        let (plan, past) = (cx.plan(), past_keys(cx));
        self.reported.retain(|_, key| !past.contains(*key));
        let current = self.written.iter().filter(|(_, ticks)| !past.contains(**ticks));
        let (tables, times): (Vec<_>, Vec<_>) =
            current.map(|(table, ticks)| (Arc::clone(table), *ticks)).unzip();
        if let Some(limit) = times.into_iter().max()
            && has_known_loss(cx).await?
        {
            for point in first_points(cx, &tables, limit).await?.into_values().flatten() {
                let Some(&last) = self.written.get(&point.table) else { continue };
                let key = plan.starts(range(point.ticks, point.ticks)).last_inclusive;
                let is_recomputed = last > point.ticks
                    && (plan.window() != WindowKind::Interval || plan.starts(range(last, last)).first <= key);
                if !point.may_have_step || !is_recomputed || past.contains(key) {
                    continue;
                }
                // A job reports a result that has never had the step.
                let is_named = cx.finals.time == Some(key)
                    && cx.finals.table.as_deref().is_none_or(|table| *table == *point.table);
                if self.reported.insert(Arc::clone(&point.table), key) != Some(key) && !is_named {
                    note_lost_step(cx, &point.table, point.ticks);
                }
            }
        }
        self.written.clear();
        (self.next_ns, self.is_due) = (now_ns.saturating_add(PERIOD_NS), false);
        Ok(())
    }
}
