//! Finds the rows next to a change or a window, for counters, and for TWA and ELAPSED with INTERVAL.
//!
//! A change also affects the windows of its table's next point in each series, and for CONSUMPTION those up to the 65th
//! different value. With interpolation, it affects those of the previous point too, and a query must read the points on
//! both sides of its windows.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use arrow::array::AsArray as _;
use arrow::datatypes::Float64Type;
use model::{Error, Result};
use query::source::TimeRange;
use query::stream::StreamPlan;

use super::context::{Context, NAMES_MAX, names_of};
use super::diff::ticks_of;
use super::dirty::DirtyRange;
use super::extent::all_tables;
use super::nearest::{Goal, Nearest, Point, Round, Side};
use super::part::Part;
use super::piece::{Piece, Windows};
use super::ranges::{hull, range};
use super::schedule::{Schedule, slack_ticks};
use super::search::Search;

/// The first search expects a point within this time. Later ones follow the data.
const FIRST_DISTANCE_SECONDS: i64 = 10;

#[derive(Debug)]
pub(super) struct Neighbours {
    search: Search,
    /// Without FILL_HISTORY, rows that the stream does not know may be stored up to about this time.
    pub history_until: Option<i64>,
}

impl Neighbours {
    pub fn new(plan: &StreamPlan) -> Self {
        let search = Search::new(FIRST_DISTANCE_SECONDS * plan.precision().ticks_per_second());
        Self { search, history_until: None }
    }

    /// Schedules the windows of the points next to the unlinked changes of `schedule`.
    pub async fn link(&mut self, cx: &Context<'_>, schedule: &mut Schedule, now_ns: i64) -> Result<()> {
        let changes = schedule.unlinked.take_until(i64::MAX);
        let points = match self.next_to(cx, schedule, &changes).await {
            Ok(points) => points,
            Err(error) => {
                changes.iter().for_each(|(table, time)| schedule.unlinked.add(table.as_ref(), *time, 0));
                return Err(error);
            }
        };
        // A range may have been joined from several changes, and hold their neighbours.
        for (table, time) in changes {
            schedule.add_stored(cx.plan(), table.as_ref(), time, now_ns);
        }
        for point in points {
            schedule.add_neighbour(cx.plan(), &point.table, range(point.ticks, point.reach), now_ns);
        }
        Ok(())
    }

    async fn next_to(
        &mut self,
        cx: &Context<'_>,
        schedule: &Schedule,
        changes: &[DirtyRange],
    ) -> Result<Vec<Point>> {
        let (plan, changes) = (cx.plan(), by_table(cx, changes).await?);
        let max_time = schedule.max_time();
        let after = Goal { side: Side::After, series: plan.series().len(), limit: i64::MAX, max_time };
        let mut points = self.find(cx, after, &changes).await?;
        if plan.interpolates() {
            let limit = schedule.min_time().unwrap_or(i64::MIN);
            let before =
                Goal { side: Side::Before, series: plan.interpolated_series().len(), limit, max_time };
            points.extend(self.find(cx, before, &changes).await?);
        }
        Ok(points)
    }

    /// Extends `source` to the points that `parts` interpolate from. Tables that reach much further get their own range.
    pub async fn widen(
        &mut self,
        cx: &Context<'_>,
        parts: Vec<Part>,
        source: TimeRange,
        max_time: Option<i64>,
    ) -> Result<Vec<(TimeRange, Vec<Part>)>> {
        let mut ranges: Vec<(Arc<str>, TimeRange)> = Vec::new();
        for part in &parts {
            ranges.push((Arc::from(part.table_name().unwrap_or_default()), source));
        }
        let series = cx.plan().interpolated_series().len();
        let mut needed: HashMap<Arc<str>, TimeRange> = HashMap::new();
        for (side, limit) in [(Side::Before, i64::MIN), (Side::After, i64::MAX)] {
            for point in self.find(cx, Goal { side, series, limit, max_time }, &ranges).await? {
                let time = needed.entry(point.table).or_insert(source);
                *time = hull([*time, range(point.ticks, point.ticks)]);
            }
        }
        let mut groups: BTreeMap<[usize; 2], (TimeRange, Vec<Part>)> = BTreeMap::new();
        for part in parts {
            let time = needed.get(part.table_name().unwrap_or_default()).copied().unwrap_or(source);
            let before = source.first.saturating_sub(time.first);
            let after = time.last_inclusive.saturating_sub(source.last_inclusive);
            let rounds = [before, after].map(|ticks| self.search.round_of(ticks));
            let (group_time, group) = groups.entry(rounds).or_insert_with(|| (time, Vec::new()));
            *group_time = hull([*group_time, time]);
            group.push(part);
        }
        Ok(groups.into_values().collect())
    }

    /// The nearest points on one side of each of `ranges`. Ranges that end close together share their queries.
    pub async fn find(
        &mut self,
        cx: &Context<'_>,
        goal: Goal,
        ranges: &[(Arc<str>, TimeRange)],
    ) -> Result<Vec<Point>> {
        let goal = Goal { max_time: goal.max_time.max(self.history_until), ..goal };
        let mut starts: Vec<DirtyRange> = Vec::new();
        for (table, time) in ranges {
            let ticks = if goal.side == Side::Before { time.first } else { time.last_inclusive };
            starts.push((Some(Arc::clone(table)), range(ticks, ticks)));
        }
        let mut points = Vec::new();
        for group in Piece::group(starts, slack_ticks(cx.plan()), Windows::All) {
            let starts = group.tables.unwrap_or_default();
            let mut nearest = Nearest::new(goal, starts.into_iter().map(|(table, time)| (table, time.first)));
            let mut number = 0;
            while let Some(round) = nearest.next_round(self.search.distance(number)) {
                // The first round is short, so it can read all tables.
                if number == 0 && round.tables.len() > NAMES_MAX {
                    read(cx, None, &round, &mut nearest).await?;
                } else {
                    for tables in round.tables.chunks(NAMES_MAX) {
                        read(cx, Some(tables), &round, &mut nearest).await?;
                    }
                }
                number += 1;
            }
            points.extend(nearest.into_points());
        }
        self.search.learn(points.iter().map(|point| point.distance_ticks).collect());
        Ok(points)
    }
}

/// Replaces a change of all tables with one for each. A source without child tables has the empty name.
async fn by_table(cx: &Context<'_>, changes: &[DirtyRange]) -> Result<Vec<(Arc<str>, TimeRange)>> {
    let has_child_tables = cx.plan().has_child_tables();
    let needs_all = !has_child_tables || changes.iter().any(|(table, _)| table.is_none());
    let all = if needs_all { all_tables(cx).await? } else { Vec::new() };
    let mut ranges = Vec::new();
    for (table, time) in changes {
        match table {
            Some(table) if has_child_tables => ranges.push((Arc::clone(table), *time)),
            _ => ranges.extend(all.iter().map(|table| (Arc::clone(table), *time))),
        }
    }
    Ok(ranges)
}

async fn read(
    cx: &Context<'_>,
    tables: Option<&[String]>,
    round: &Round,
    nearest: &mut Nearest,
) -> Result<()> {
    let mut result = cx.read(cx.plan().points_query(tables, round.time, &round.series)).await?;
    while let Some(batch) = result.query.next().await.transpose()? {
        let (names, times) = (names_of(batch.columns().first())?, ticks_of(batch.columns().get(1))?);
        for (series, column) in round.series.iter().zip(batch.columns().iter().skip(2)) {
            if let Some(values) = column.as_primitive_opt::<Float64Type>() {
                for ((name, ticks), value) in names.iter().zip(times.iter()).zip(values.iter()) {
                    if let Some(value) = value.filter(|value| value.is_finite()) {
                        nearest.note_value(name.unwrap_or_default(), *series, *ticks, value);
                    }
                }
                continue;
            }
            let flags = column.as_boolean_opt().ok_or_else(|| Error::internal("a condition is no BOOL"))?;
            for ((name, ticks), is_point) in names.iter().zip(times.iter()).zip(flags.iter()) {
                if is_point == Some(true) {
                    nearest.note(name.unwrap_or_default(), *series, *ticks);
                }
            }
        }
    }
    Ok(())
}
