//! Runs the query of one panel as the viewer, and shows its result.

use std::sync::Arc;

use axum::Extension;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use engine::{Outcome, ResultStream, StatementContext};
use gateway_http::plain_arrays;
use maud::{Html, html};
use model::{Error, Precision, Result, Zone, parse_timestamp, quote_name};
use query::ast::Statement;

use super::definition::{Kind, Panel};
use super::display::{self, Display, Setting};
use super::filter::Shape;
use super::labelling::Labeller;
use super::prepare::{Prepared, prepare};
use super::range::{Period, Range};
use super::selection::Selection;
use super::slots::Slots;
use super::stored::{Stored, check_revision};
use super::tables::Table;
use super::{alarms, invalid};
use crate::ui::{self, format};
use crate::web::{Operator, Reply, fragment};

/// A panel's content.
pub(super) struct Shown {
    pub kind: Kind,
    pub markup: Html,
    /// Whether the range has replaced the query's own conditions on time.
    pub replaces_bounds: bool,
}

/// Answers 409 if the dashboard has changed, because the position may then mean another panel.
pub(super) async fn data(operator: Operator, Extension(slots): Extension<Arc<Slots>>) -> Reply {
    let params = &operator.params;
    let stored = Stored::find(&operator, params).await?;
    if let Err(error) = check_revision(&stored.document, params) {
        return Ok((StatusCode::CONFLICT, fragment(ui::error(&error))).into_response());
    }
    let panel = stored.panel_index(params)?.and_then(|index| stored.definition.panels.get(index));
    let panel = panel.ok_or_else(|| invalid("panel is missing", "reload the page"))?;
    let selection = Selection::of(params, &stored.definition, operator.zone)?;
    let shown = slots.run(&operator, Box::pin(show(&operator, panel, Some(panel.kind), &selection))).await?;
    Ok(fragment(shown.markup))
}

pub(super) fn context(operator: &Operator, panel: &Panel) -> StatementContext {
    operator.engine.context(panel.database.clone(), operator.zone).with_dialect(panel.dialect)
}

/// A panel's query that has started.
pub(super) struct Running {
    pub result: ResultStream,
    pub shape: Shape,
    pub tables: Vec<Table>,
    /// The range, if it limits the query or a part of it.
    period: Option<Period>,
}

/// Starts the query with the viewer's range and tag.
pub(super) async fn run(
    operator: &Operator,
    panel: &Panel,
    kind: Option<Kind>,
    selection: &Selection,
) -> Result<Running> {
    let cx = StatementContext { zone: selection.zone, ..context(operator, panel) };
    let Prepared { query, shape, tables, period } =
        prepare(operator, &cx, panel, selection, kind != Some(Kind::Table)).await?;
    let statement = Statement::Query(Box::new(query));
    let Outcome::Rows(result) =
        operator.engine.execute_listed(&operator.session, &cx, &panel.sql, statement).await?
    else {
        return Err(Error::internal("a query returned no result"));
    };
    Ok(Running { result, shape, tables, period })
}

/// Without a `kind`, the result decides it.
pub(super) async fn show(
    operator: &Operator,
    panel: &Panel,
    kind: Option<Kind>,
    selection: &Selection,
) -> Result<Shown> {
    let tag = selection.tag.as_deref().zip(selection.value.as_deref());
    if kind == Some(Kind::Alarms) {
        let list = alarms::show(operator, selection.zone).await?;
        let markup = html! { (list) (unfollowed(&Shape::default(), tag.map(|(name, _)| name))) };
        return Ok(Shown { kind: Kind::Alarms, markup, replaces_bounds: false });
    }
    let Running { mut result, shape, tables, period } = run(operator, panel, kind, selection).await?;
    let timed = shape.range.limited.first().and_then(|index| tables.get(*index)).zip(period);
    let columns = result.query.columns.clone();
    let kind = kind.unwrap_or_else(|| display::guess(&columns, &shape));
    let period = timed.map(|(_, period)| period);
    let mut display = display::start(
        kind,
        Setting { panel, columns: &columns, shape: &shape, period, zone: selection.zone },
    )?;
    // A table shows the values that the query returns.
    let labeller = (kind != Kind::Table).then(|| Labeller::new(operator, &tables));
    let cut_at = read(&mut result, &mut *display, labeller).await?;
    let note = result.take_note()();
    drop(result);

    let content = match (display.finish(), timed) {
        (Some(content), _) => html! { (content) (panel.thresholds.key()) },
        (None, Some((table, period))) => {
            empty_period(period, newest_ms(operator, table).await, selection.zone)
        }
        (None, None) => ui::empty("No data", "The query returned no values."),
    };
    let markup = html! {
        (content)
        @if let Some(rows) = cut_at {
            p.panel-note.warning {
                "The result has more than these " (format::count(rows as u64)) " rows. "
                (if kind == Kind::Table { "Choose them with ORDER BY and LIMIT." } else { "Aggregate them, or choose a shorter range." })
            }
        }
        @if !note.is_empty() { p.panel-note.warning { (note) } }
        @if let Some(length) = shape.misaligned {
            p.panel-note.warning {
                "The clocks change, so not all windows of " (length) " are aligned to midnight. "
                "Use $interval, or windows of 1d."
            }
        }
        (panel.thresholds.missing_note(&columns))
        @if let Some(supplied) = shape.supplied {
            p.panel-note {
                "The query fills gaps and has no start, so the time range supplies one. It reads "
                (Range::Between(supplied).label(selection.zone)) "."
            }
        }
        @if let Some(names) = shape.limited_in_join(&tables) {
            p.panel-note {
                "The time range filters each of " (names.join(", ")) " before they are joined. "
                "A row from before the range, such as an earlier price, matches nothing."
            }
        }
        (unfollowed(&shape, tag.map(|(name, _)| name)))
    };
    Ok(Shown { kind, markup, replaces_bounds: shape.replaces_bounds })
}

/// Returns the number of rows that were read, if the result has more.
async fn read(
    result: &mut ResultStream,
    display: &mut dyn Display,
    mut labeller: Option<Labeller<'_>>,
) -> Result<Option<usize>> {
    let (rows_max, mut rows) = (display.rows_max(), 0);
    while let Some(batch) = result.query.next().await.transpose()? {
        let count = batch.num_rows().min(rows_max - rows);
        let mut arrays = plain_arrays(&result.query.columns, &batch)?;
        if let Some(labeller) = &mut labeller {
            Box::pin(labeller.apply(&mut arrays)).await;
        }
        display.push(&arrays, count)?;
        rows += count;
        if count < batch.num_rows() {
            return Ok(Some(rows));
        }
        // The time limit and other requests get their turn, even if the next batch is ready.
        tokio::task::yield_now().await;
    }
    result.memory.end()?;
    Ok(None)
}

/// Says which controls of the dashboard do not apply to a panel, or only to a part of its query, and what becomes
/// of the query's own conditions on time.
fn unfollowed(shape: &Shape, tag: Option<&str>) -> Html {
    let range = shape.supplied.is_none().then_some(("the time range", &shape.range));
    let controls = range.into_iter().chain(tag.map(|tag| (tag, &shape.tag)));
    let (ignored, followed): (Vec<_>, Vec<_>) = controls.partition(|(_, reach)| reach.limited.is_empty());
    let ignored = Vec::from_iter(ignored.into_iter().map(|(control, _)| control));
    let (has_own, has_range) = (shape.own.kept > 0, !shape.range.limited.is_empty());
    html! {
        @if !ignored.is_empty() {
            p.panel-note {
                "Not filtered by " (ignored.join(" or "))
                @if has_own && !has_range && range.is_some() { ". The query has its own conditions on time." }
            }
        }
        @if shape.replaces_bounds { p.panel-note { "The time range replaces the query's own bounds on time." } }
        @if shape.ends_now { p.panel-note { "The query fills gaps, so it reads only until now." } }
        @if has_own && has_range { p.panel-note { "The query's own conditions on time apply only within the time range." } }
        @for (control, reach) in followed {
            @if !reach.missed.is_empty() {
                p.panel-note { "Part of the query is not filtered by " (control) ". It reads " (reach.missed.join(", ")) "." }
            }
        }
    }
}

/// The time of the table's newest row. It is only a hint, so a failure is no error.
async fn newest_ms(operator: &Operator, table: &Table) -> Option<i64> {
    let time = quote_name(table.time().filter(|_| !table.is_view)?);
    let statement = query::parser::parse(&format!("SELECT LAST({time}) AS newest FROM {}", table.quoted()));
    let rows = operator.rows(statement.ok()?).await.ok()?.rows;
    parse_timestamp(rows.first()?.text("newest"), Precision::Ms, operator.zone)
}

/// Offers a period of the same length that has the table's newest row.
fn empty_period(period: Period, newest_ms: Option<i64>, zone: Zone) -> Html {
    let next_step = match newest_ms.filter(|ms| !period.contains(*ms)) {
        Some(ms) => html! {
            p { "The table's newest row is from " (format::time(ms, zone)) "." }
            button type="button" data-from=(ms.saturating_sub(period.end_ms - period.first_ms - 1))
                data-to=(ms.saturating_add(1)) { "Go to that time" }
        },
        None => html! { "Choose a longer range, or another tag value." },
    };
    ui::empty("No data in this time range", next_step)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::dashboards::filter::Reach;

    #[test]
    fn a_panel_says_what_its_controls_do_not_filter() {
        let note = |missed: &[&str], tag| {
            let range =
                Reach { limited: vec![0], missed: missed.iter().map(|&name| name.to_owned()).collect() };
            unfollowed(&Shape { range, ..Shape::default() }, tag).into_string()
        };
        assert_eq!(note(&[], None), "");
        let supplied = Shape { supplied: Period::new(0, 1), ..Shape::default() };
        assert_eq!(unfollowed(&supplied, None).into_string(), "");
        let both = note(&["s", "rooms"], Some("room"));
        assert!(both.contains("Not filtered by room<"), "{both}");
        assert!(both.contains("not filtered by the time range. It reads s, rooms."), "{both}");
    }

    #[test]
    fn a_panel_says_what_becomes_of_its_own_conditions_on_time() {
        for (limited, kept, replaces_bounds, expected) in [
            (vec![], 1, false, "Not filtered by the time range. The query has its own conditions on time."),
            (vec![0], 0, true, "The time range replaces the query's own bounds on time."),
            (vec![0], 1, false, "The query's own conditions on time apply only within the time range."),
        ] {
            let range = Reach { limited, missed: Vec::new() };
            let mut shape = Shape { range, replaces_bounds, ..Shape::default() };
            shape.own.kept = kept;
            assert_eq!(
                unfollowed(&shape, None).into_string(),
                format!(r#"<p class="panel-note">{expected}</p>"#)
            );
        }
    }
}
