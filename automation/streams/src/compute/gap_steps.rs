//! Reports a table that has a new row after a gap, when the reading before the gap has expired and partitions are not tables.
//!
//! The results of the other tables hide that gap from [`super::first_steps`], so this looks at the written rows.
//! They also hide a DELETE of the reading that has the step from an expired one.

use std::collections::HashMap;
use std::sync::Arc;

use model::{Result, TableKeeps};
use query::source::TimeRange;
use query::stream::{Partitioning, StreamPlan};

use super::context::Context;
use super::dirty::DirtyRange;
use super::expiry;
use super::final_keys::{all_tables, first_points, may_have_step};
use super::nearest::{Goal, Side};
use super::neighbours::{Neighbours, by_table};
use super::ranges::{hull, range};

/// Half the shortest KEEP. A reading of this age has not expired.
const RECENT_NS: i64 = TableKeeps::MINUTES_MIN.cast_signed() * 30_000_000_000;

#[derive(Debug, Default)]
pub(super) struct GapStepCheck {
    /// The times of the written rows that may end a gap.
    unchecked: HashMap<Arc<str>, TimeRange>,
    /// The deletes that may have removed a table's first reading.
    deleted: Vec<DirtyRange>,
    /// Whether records were lost, so that any table may have ended a gap.
    is_blind: bool,
    /// The time of a reading in each series of a table. While that is recent, later rows need no check.
    readings: HashMap<Arc<str>, Vec<i64>>,
}

impl GapStepCheck {
    pub fn note(&mut self, plan: &StreamPlan, table: &Arc<str>, time: TimeRange, now_ns: i64) {
        if !is_needed(plan) {
            return;
        }
        let earlier = range(recent_from(plan, now_ns), time.first);
        if !self.readings.get(table).is_some_and(|series| series.iter().all(|ticks| earlier.contains(*ticks)))
        {
            let known = self.unchecked.entry(Arc::clone(table)).or_insert(time);
            *known = hull([*known, time]);
        }
    }

    pub fn note_deleted(&mut self, plan: &StreamPlan, table: Option<&Arc<str>>, time: TimeRange) {
        if is_needed(plan) {
            self.deleted.push((table.cloned(), time));
        }
    }

    pub fn note_lost_records(&mut self, plan: &StreamPlan) {
        self.is_blind = is_needed(plan);
    }

    pub fn is_due(&self) -> bool {
        self.is_blind || !self.unchecked.is_empty() || !self.deleted.is_empty()
    }

    /// Reports the noted rows that are the first of their table after its missing ones. After an error it is still due.
    pub async fn check(&mut self, cx: &mut Context<'_>) -> Result<()> {
        if !self.deleted.is_empty() {
            Box::pin(report_deleted(cx, &self.deleted)).await?;
            self.deleted.clear();
        }
        let (plan, recent_from) = (cx.plan(), recent_from(cx.plan(), cx.statement.now_ns));
        let (mut starts, mut limit) = (Vec::new(), i64::MIN);
        for (table, time) in &self.unchecked {
            let before = time.first.saturating_sub(1);
            starts.push((Arc::clone(table), range(before, before)));
            limit = limit.max(time.last_inclusive);
        }
        let goal = Goal { side: Side::After, series: plan.series().len(), limit, max_time: None };
        let mut points = Neighbours::new(plan).find(cx, goal, &starts).await?;
        points.retain(|point| {
            let known = self.readings.get(&point.table).and_then(|series| series.get(point.series));
            !known.is_some_and(|ticks| range(recent_from, point.ticks).contains(*ticks))
        });
        let mut tables = Vec::from_iter(points.iter().map(|point| Arc::clone(&point.table)));
        tables.sort_unstable();
        tables.dedup();
        if self.is_blind {
            (tables, limit) = (all_tables(cx).await?, i64::MAX);
        }
        if !tables.is_empty() {
            self.report(cx, &tables, limit).await?;
        }

        (self.unchecked, self.is_blind) = (HashMap::new(), false);
        // The map drops its silent tables before it grows.
        if self.readings.len() + points.len() > self.readings.capacity() {
            self.readings.retain(|_, series| series.iter().any(|ticks| *ticks >= recent_from));
        }
        for point in points.into_iter().filter(|point| point.ticks >= recent_from) {
            let series = self.readings.entry(point.table).or_insert_with(|| vec![i64::MIN; goal.series]);
            if let Some(ticks) = series.get_mut(point.series) {
                *ticks = point.ticks;
            }
        }
        Ok(())
    }

    async fn report(&self, cx: &mut Context<'_>, tables: &[Arc<str>], limit: i64) -> Result<()> {
        if !has_known_loss(cx).await? {
            return Ok(());
        }
        for (table, points) in first_points(cx, tables, limit).await? {
            let written = self.unchecked.get(&table).copied().unwrap_or_else(|| hull([]));
            let new =
                points.iter().filter(|of| written.contains(of.ticks) || (self.is_blind && !of.may_have_step));
            let Some(ticks) = new.map(|point| point.ticks).max() else { continue };
            note_lost_step(cx, &table, ticks);
        }
        Ok(())
    }
}

/// Reports the first readings that follow `deleted` times. The step from the expired reading may have ended there.
async fn report_deleted(cx: &mut Context<'_>, deleted: &[DirtyRange]) -> Result<()> {
    if !has_known_loss(cx).await? {
        return Ok(());
    }
    let mut times: HashMap<Arc<str>, Vec<TimeRange>> = HashMap::new();
    for (table, time) in by_table(cx, deleted).await? {
        times.entry(table).or_default().push(time);
    }
    let tables = Vec::from_iter(times.keys().cloned());
    for (table, mut points) in first_points(cx, &tables, i64::MAX).await? {
        points.retain(|point| {
            let silence = range(point.lost_until.saturating_add(1), point.ticks.saturating_sub(1));
            let mut within = times.get(&table).into_iter().flatten().map(|time| time.intersect(silence));
            within.any(|time| !time.is_empty() && may_have_step(cx, point.lost_until, time.first))
        });
        if let Some(ticks) = points.iter().map(|point| point.ticks).max() {
            note_lost_step(cx, &table, ticks);
        }
    }
    Ok(())
}

/// Whether rows are missing, and the vgroups know of which tables. Otherwise each new table would seem to have lost some.
pub(super) async fn has_known_loss(cx: &mut Context<'_>) -> Result<bool> {
    let loss = expiry::summary(cx).await?;
    Ok(loss.recorded_end().is_some() && cx.expiry.knows_tables())
}

/// Reports the window of the reading at `ticks`.
pub(super) fn note_lost_step(cx: &mut Context<'_>, table: &str, ticks: i64) {
    let table = Some(table).filter(|name| !name.is_empty());
    cx.note_final(table, cx.plan().starts(range(ticks, ticks)).last_inclusive);
    if !cx.expiry.summary().hidden.is_empty() {
        cx.note_hidden();
    }
}

fn is_needed(plan: &StreamPlan) -> bool {
    plan.reads_previous_row() && plan.has_child_tables() && plan.partitioning() != Partitioning::PerTable
}

fn recent_from(plan: &StreamPlan, now_ns: i64) -> i64 {
    plan.precision().ticks_from_ns(now_ns.saturating_sub(RECENT_NS))
}
