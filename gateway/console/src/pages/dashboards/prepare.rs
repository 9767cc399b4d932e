//! Turns the text of a panel into the query that runs: decides which bounds on time apply, and what `$interval` is.

use std::collections::BTreeSet;

use arrow::array::AsArray as _;
use arrow::compute::cast;
use arrow::datatypes::{DataType as Arrow, Int64Type};
use engine::{Outcome, StatementContext};
use gateway_http::plain_arrays;
use model::{DataType, DurationLiteral, Precision, Result, TimeUnit, Zone, parse_timestamp};
use query::ast::{Query, Statement};
use query::parser::parse_query_in;

use super::definition::{Kind, Panel};
use super::filter::{self, Filter, Shape};
use super::range::{DAY_MS, Offsets, Period};
use super::selection::Selection;
use super::tables::Table;
use crate::web::Operator;

const DAY: DurationLiteral = DurationLiteral { count: 1, unit: TimeUnit::Day };

pub(super) struct Prepared {
    pub query: Query,
    pub shape: Shape,
    pub tables: Vec<Table>,
    /// The range, if it limits the query or a part of it.
    pub period: Option<Period>,
}

/// `cx` has the zone of `selection`. The range and the query take the present from it, so they agree on the day.
pub(super) async fn prepare(
    operator: &Operator,
    cx: &StatementContext,
    panel: &Panel,
    selection: &Selection,
    adds_keys: bool,
) -> Result<Prepared> {
    let now_ms = cx.now_ns / 1_000_000;
    let range = selection.range.period(now_ms, selection.zone);
    // The value of `$interval`, and the offsets of the zone, for a query that reads `period`.
    let windows_of = |period: Period| {
        let offsets = Offsets::new(selection.zone, period);
        (
            offsets.fit(if panel.kind == Kind::Bar { period.bar_interval() } else { period.interval() }),
            offsets,
        )
    };
    let in_range = windows_of(range);
    let parsed = filter::parse(&panel.sql, panel.dialect, in_range.0)?;
    let tables = Table::all_of(operator, cx, &parsed).await?;
    let tag = selection.tag.as_deref().zip(selection.value.as_deref());
    let unranged = Filter { tables: &tables, period: None, tag, adds_keys };
    let build =
        |rewriter: Filter<'_>, (interval, offsets): (DurationLiteral, Offsets)| -> Result<(Query, Shape)> {
            let mut query = filter::parse(&panel.sql, panel.dialect, interval)?;
            let misaligned = filter::align_windows(&mut query, rewriter.tables, offsets);
            let shape = Shape { misaligned, ..rewriter.apply(&mut query) };
            Ok((query, shape))
        };

    let period = (!panel.ignore_range).then_some(range);
    let (mut query, mut shape) = build(Filter { period, ..unranged }, in_range)?;
    if !shape.range.limited.is_empty() {
        // Filling would invent values for the rest of the day, month or year.
        if let Some(elapsed) = selection.range.elapsed(now_ms, selection.zone).filter(|_| shape.has_fill) {
            (query, shape) = build(Filter { period: Some(elapsed), ..unranged }, in_range)?;
            shape.ends_now = true;
        }
        let views =
            Vec::from_iter(shape.range.limited.iter().filter_map(|index| timed_view(tables.get(*index)?)));
        // They only add a note, so a failure is no error.
        shape.own.kept += conditions_in_views(operator, cx.zone, views).await.unwrap_or_default();
        return Ok(Prepared { query, shape, tables, period });
    }

    let (_, unranged_shape) = build(unranged, in_range)?;
    let mut times_ms = Vec::new();
    for time in &unranged_shape.own.times {
        times_ms.push(evaluate(operator, cx, time.clone()).await);
    }
    let Shape { own, timed_selects, has_fill, .. } = unranged_shape;
    let (first_ms, end_ms) = own.ends(&times_ms, timed_selects);
    // Filling needs a start, which `ts < TODAY()` lacks. Of several SELECTs, one may have its own.
    let supplied = if has_fill && first_ms.is_none() && timed_selects == 1 && !panel.ignore_range {
        let elapsed = selection.range.elapsed(now_ms, selection.zone).unwrap_or(range);
        end_ms.map_or(Some(elapsed), |end_ms| elapsed.up_to(end_ms))
    } else {
        None
    };
    let own_period = supplied.or_else(|| own.period(&times_ms, timed_selects, now_ms));
    let mut spanned = own_period;
    // Without bounds, it may read rows of any season.
    let all_year =
        Offsets::new(selection.zone, Period { first_ms: now_ms - 366 * DAY_MS, end_ms: now_ms + 1 });
    if spanned.is_none() && filter::has_interval(&panel.sql, panel.dialect) {
        let (daily, _) = build(Filter { adds_keys: true, ..unranged }, (DAY, all_year))?;
        spanned = days_with_rows(operator, cx, &panel.sql, daily).await;
    }
    let (mut query, mut shape) =
        build(unranged, spanned.map_or((all_year.fit(in_range.0), all_year), windows_of))?;
    shape.supplied = supplied.filter(|supplied| unranged.add_bounds(&mut query, *supplied));
    // It also needs an end, which `ts >= TODAY()` lacks.
    if has_fill && first_ms.is_some() && end_ms.is_none() {
        shape.ends_now = unranged.add_bounds(&mut query, Period::until(now_ms + 1));
    }
    shape.own_period = own_period;
    Ok(Prepared { query, shape, tables, period: None })
}

/// Counts the conditions on time inside the views `pending`, and inside the views that those read.
async fn conditions_in_views(
    operator: &Operator,
    zone: Zone,
    mut pending: Vec<(String, String)>,
) -> Result<usize> {
    let (mut seen, mut found) = (BTreeSet::new(), 0);
    while let Some((database, name)) = pending.pop() {
        if !seen.insert((database.clone(), name.clone())) {
            continue;
        }
        let catalog = operator.engine.readable_database(&operator.session, &database)?;
        let definition = &catalog.view(&name)?.definition;
        let mut query = parse_query_in(&definition.sql, definition.dialect)?;
        let cx = operator.engine.context(Some(database), zone);
        let tables = Table::all_of(operator, &cx, &query).await?;
        let own = Filter { tables: &tables, period: None, tag: None, adds_keys: false }.apply(&mut query).own;
        found += own.kept;
        pending.extend(tables.iter().filter_map(timed_view));
    }
    Ok(found)
}

/// The database and the name of a view that has a timestamp.
fn timed_view(table: &Table) -> Option<(String, String)> {
    (table.is_view && table.time().is_some()).then(|| (table.database.clone(), table.name.name.clone()))
}

/// The value of a constant that bounds a time. If it is invalid, the panel's query reports that.
async fn evaluate(operator: &Operator, cx: &StatementContext, time: Query) -> Option<i64> {
    let statement = Statement::Query(Box::new(time));
    let outcome = operator.engine.execute_parsed(&operator.session, cx, statement).await.ok()?;
    let rows = operator.collect(outcome, Zone::UTC).await.ok()?.rows;
    parse_timestamp(rows.first()?.text("t"), Precision::Ms, Zone::UTC)
}

/// The period that the result of `daily`, whose windows are days, covers. It is only a hint, so a failure is no error.
async fn days_with_rows(
    operator: &Operator,
    cx: &StatementContext,
    sql: &str,
    daily: Query,
) -> Option<Period> {
    let statement = Statement::Query(Box::new(daily));
    let outcome = operator.engine.execute_listed(&operator.session, cx, sql, statement).await.ok()?;
    let Outcome::Rows(mut result) = outcome else { return None };
    let columns = result.query.columns.clone();
    let time = columns.iter().position(|column| column.data_type == DataType::Timestamp)?;
    let ticks_per_ms = columns.get(time)?.precision.ticks_per_second() / 1_000;
    let (mut first_ms, mut last_ms) = (i64::MAX, i64::MIN);
    while let Some(batch) = result.query.next().await.transpose().ok()? {
        let times = cast(plain_arrays(&columns, &batch).ok()?.get(time)?, &Arrow::Int64).ok()?;
        for ms in
            times.as_primitive::<Int64Type>().iter().flatten().map(|ticks| ticks.div_euclid(ticks_per_ms))
        {
            (first_ms, last_ms) = (first_ms.min(ms), last_ms.max(ms));
        }
        // The time limit and other requests get their turn, even if the next batch is ready.
        tokio::task::yield_now().await;
    }
    Period::new(first_ms, last_ms.saturating_add(DAY_MS))
}
