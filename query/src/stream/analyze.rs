//! Turns CREATE STREAM into a [`StreamPlan`].

use compute::calendar::grid::Grid;
use compute::session::Session;
use compute::source::{RelationKind, Relations};
use model::{Error, Precision, Result};
use sql::ast::{CreateStream, Expr, ObjectName, Select, Window, WindowDuration, any};

use super::closed_side::has_implied_side;
use super::counters::reading_conditions;
use super::neighbours::Series;
use super::outputs::Outputs;
use super::partition::Partitions;
use super::refusals::{
    check_aggregates_have_window, check_clauses, check_counter_events, check_expression, check_interpolation,
    check_row_order, not_repeatable, refused,
};
use super::selectors::keep_selector_rules;
use super::source::Source;
use super::syntax::{column, pseudo, query};
use super::{StreamPlan, WindowKind};
use crate::binder::BindContext;
use crate::binder::visit::WINDOW_ROWS;
use crate::plan::{plan, shifts_rows, table_scope, with_stored_times};

/// Analyzes the query of a stream. `relations` has the tables that the query names.
///
/// # Errors
/// Those of planning the query, and `InvalidStreamQuery` if a stream cannot maintain its result.
pub fn analyze(create: &CreateStream, relations: &Relations, session: &Session) -> Result<StreamPlan> {
    let (written, name, alias) = check_clauses(&create.query)?;
    written.expressions().into_iter().try_for_each(check_expression)?;
    written.expressions().into_iter().try_for_each(check_counter_events)?;
    check_aggregates_have_window(written)?;
    let source = source_table(name, alias, relations, session)?;
    let whole = plan(&create.query, relations, session)?;
    // The queries that a stream makes of this SELECT have its conditions beside ranges of the stored time.
    let mut create = create.clone();
    let written = &if shifts_rows(written, &[]) && !has_implied_side(written) {
        with_stored_times(&source.cx, &source.scope, written, Vec::from_iter(&mut create.subtable))
    } else {
        Select { keeps_times: true, ..written.clone() }
    };
    let partitions = Partitions::new(&create, written, &source)?;
    check_row_order(written, &source, partitions.merges_tables)?;
    check_interpolation(written, &source, &partitions)?;
    if whole.single_use || source.cx.is_single_use() {
        return Err(not_repeatable("NOW or TODAY"));
    }
    let time = source.schema.columns.first().ok_or_else(|| Error::internal("table without columns"))?;
    let mut compared = create.translation.iter().flat_map(|translation| &translation.time_columns);
    if let Some((name, at)) = compared.find(|(name, _)| *name != time.name) {
        let construct = format!("the window's bounds on {name}, which is not the primary timestamp");
        return Err(refused(construct, "compare them with _c0, or read FROM %%trows").or_at(at.0));
    }
    let time = column(&time.name);
    let mut outputs = Outputs::new(written, &source, whole.columns(), create.columns.len())?;
    let mut select =
        Select { items: Vec::new(), partition_by: partitions.keys.clone(), fill: None, ..written.clone() };
    if matches!(select.window, Some(Window::Count { .. })) {
        outputs.hidden.push(pseudo(WINDOW_ROWS));
    }
    keep_selector_rules(&mut select, &mut outputs, written.partition_by.len(), &source, &time);

    let values = outputs.list.iter().map(|output| output.expr.clone());
    let keys = partitions.keys.iter().map(|key| key.expr.clone());
    let complete = values.chain(outputs.hidden.clone()).chain(keys).chain(partitions.subtable.clone());
    let is_read = |tag: &String| {
        let is_tag = |part: &Expr| matches!(part, Expr::Column { name, .. } if name == tag);
        complete.clone().any(|expr| any(&expr, is_tag))
            || select.expressions().into_iter().any(|expr| any(expr, is_tag))
    };
    let read_tags = Vec::from_iter(source.schema.tags.iter().map(|tag| tag.name.clone()).filter(is_read));
    // Reports now what would otherwise fail each time the stream runs.
    plan(&query(select.clone(), complete), relations, session)?;

    let precision = relations.get(name)?.database.options.precision;
    let interval = select.window.as_ref().filter(|window| matches!(window, Window::Interval { .. }));
    Ok(StreamPlan {
        grid: interval.map(|window| Grid::new(window, precision, session.zone, i64::MIN)).transpose()?,
        window: window_kind(select.window.as_ref(), precision),
        series: Series::new(&select, &outputs, source.is_super_table),
        reading_conditions: reading_conditions(&select, &source, &time),
        select,
        source: name.clone(),
        time,
        precision,
        outputs,
        partitions,
        read_tags,
        target: create.target.clone(),
        column_names: create.columns.clone(),
        has_composite_key: create.has_composite_key,
    })
}

/// The table in FROM, if a stream can read it.
pub(super) fn source_table<'a>(
    name: &ObjectName,
    alias: Option<&str>,
    relations: &'a Relations,
    session: &'a Session,
) -> Result<Source<'a>> {
    let relation = relations.get(name)?;
    let Some(schema) = relation.schema() else {
        let kind = if matches!(relation.kind, RelationKind::View(_)) { "view" } else { "system table" };
        let hint = "read a super table, a child table or a normal table";
        return Err(refused(format_args!("the {kind} {}", relation.name()), hint).or_at(name.at.0));
    };
    Ok(Source {
        cx: BindContext::new(session),
        scope: table_scope(name, alias, relations, session)?,
        schema,
        is_super_table: matches!(relation.kind, RelationKind::Stable(_)),
    })
}

/// The planner has checked the arguments of `window`.
fn window_kind(window: Option<&Window>, precision: Precision) -> WindowKind {
    match window {
        None | Some(Window::External { .. }) => WindowKind::Rows,
        Some(Window::Interval { .. }) => WindowKind::Interval,
        Some(Window::Session { gap, .. }) => {
            let gap_ticks = match gap {
                WindowDuration::Ticks(ticks) => Some(*ticks),
                WindowDuration::Literal(literal) => literal.ticks(precision),
                WindowDuration::Auto => None,
            };
            WindowKind::Session { gap_ticks: gap_ticks.unwrap_or(i64::MAX) }
        }
        Some(Window::State { .. }) => WindowKind::State,
        Some(Window::Event { .. }) => WindowKind::Event,
        Some(Window::Count { size, slide, .. }) => {
            WindowKind::Count { size: size.unsigned_abs(), slide: slide.unwrap_or(*size).unsigned_abs() }
        }
    }
}
