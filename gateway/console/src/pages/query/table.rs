//! A kept result as a table, one page at a time, and the bar above both of its views.

use std::sync::Arc;

use axum::Extension;
use client::{Column, value_at};
use maud::{Html, html};
use model::{DataType, Error, Result, Value, Zone};
use text::{Style, cell};

use super::results::{Cut, Kept, Results};
use super::{chart, download};
use crate::ui::{self, Tone, format};
use crate::web::{Operator, Reply, fragment};

pub(super) const PATH: &str = "/console/query/table";
const PAGE_ROWS: usize = 100;
/// A wide result has fewer rows on a page.
const PAGE_CELLS_MAX: usize = 10_000;
/// Longer text is folded.
const CELL_CHARS: usize = 80;
/// The same for a result with one column, such as a query plan.
const SINGLE_CELL_CHARS: usize = 1_000;
/// The cells of a page share this many characters for their unfolded text.
const PAGE_CHARS_MAX: usize = 2_000_000;
const UNFOLDED_CHARS_MAX: usize = 65_536;

pub(super) fn link(result: u64) -> String {
    ui::href(PATH, &[("result", &result.to_string())])
}

pub(super) async fn page(operator: Operator, Extension(results): Extension<Arc<Results>>) -> Reply {
    let (kept, zone) = (results.find(&operator)?, operator.zone);
    let number = operator.params.parse("page", "a page number", |text| text.parse().ok())?.unwrap_or(1);
    let markup = tokio::task::spawn_blocking(move || render(&kept, number, zone));
    Ok(fragment(markup.await.map_err(Error::internal)??))
}

fn render(kept: &Kept, number: usize, zone: Zone) -> Result<Html> {
    let (columns, total) = (kept.spool.columns(), kept.spool.rows());
    let page_rows = (PAGE_CELLS_MAX / columns.len().max(1)).clamp(1, PAGE_ROWS);
    let pages = total.div_ceil(page_rows).max(1);
    let number = number.clamp(1, pages);
    let range = (number - 1) * page_rows..total.min(number * page_rows);
    let fold_at = if columns.len() == 1 { SINGLE_CELL_CHARS } else { CELL_CHARS };
    let chars_max =
        (PAGE_CHARS_MAX / (range.len() * columns.len()).max(1)).clamp(fold_at, UNFOLDED_CHARS_MAX);
    let mut rows = Vec::new();
    for batch in kept.spool.read(range.clone()) {
        let batch = batch?;
        for row in 0..batch.num_rows() {
            rows.push(html! { tr {
                th.number scope="row" { (format::count((range.start + rows.len() + 1) as u64)) }
                @for (array, column) in batch.columns().iter().zip(columns) {
                    (data_cell(&value_at(array, row), column, zone, fold_at, chars_max))
                }
            } });
        }
    }
    Ok(html! {
        (bar(kept, PATH, &html! { @if pages > 1 { (pager(kept.id, number, pages)) } }))
        div.scroll.grid role="region" aria-label="Rows" tabindex="0" {
            table {
                thead { tr {
                    th.number scope="col" { "#" }
                    @for column in columns {
                        th.number[column.data_type.is_numeric()] scope="col" title=(column.name) {
                            span { (column.name) } small { (type_name(column.data_type)) }
                        }
                    }
                } }
                tbody { @for row in &rows { (row) } }
            }
        }
        @if total == 0 { (ui::empty("No rows", "Widen the time range or the filter, or insert some rows.")) }
    })
}

/// The length of a computed text column says nothing.
fn type_name(data_type: DataType) -> String {
    if data_type.is_decimal() { data_type.to_string() } else { data_type.name().to_owned() }
}

fn data_cell(value: &Value, column: &Column, zone: Zone, fold_at: usize, chars_max: usize) -> Html {
    let style = if matches!(value, Value::Text(_)) { Style::Exact } else { Style::Plain };
    let text = cell(value, column.precision, zone, style);
    let (start, unfolded) = (clip(&text, fold_at), clip(&text, chars_max));
    html! {
        td.number[column.data_type.is_numeric()].null[value.is_null()] {
            @if start.len() == text.len() && !text.contains(char::is_control) {
                (text)
            } @else {
                details {
                    summary {
                        (cell(&Value::Text(start.to_owned()), column.precision, zone, Style::Plain))
                        @if start.len() < text.len() { "…" }
                    }
                    pre { "\n" (unfolded) }
                    @if unfolded.len() < text.len() {
                        p.muted { "The first " (format::count(chars_max as u64)) " characters. The CSV has all." }
                    }
                }
            }
        }
    }
}

fn pager(result: u64, number: usize, pages: usize) -> Html {
    let button = |id: &str, label: &str, target: usize| {
        let view = ui::href(PATH, &[("result", &result.to_string()), ("page", &target.to_string())]);
        html! { button.quiet id=(id) type="button" data-view=(view) disabled[target == number] { (label) } }
    };
    html! {
        form.actions.pages action=(PATH) aria-label="Pages" {
            input type="hidden" name="result" value=(result);
            (button("first-page", "First", 1))
            (button("previous-page", "Previous", number.saturating_sub(1).max(1)))
            input #page name="page" type="number" min="1" max=(pages) value=(number) aria-label="Page" required;
            span.muted { "of " (format::count(pages as u64)) }
            (button("next-page", "Next", pages.min(number + 1)))
            (button("last-page", "Last", pages))
        }
    }
}

/// The choice between table and chart, the `controls` of the view at `path`, and the download.
pub(super) fn bar(kept: &Kept, path: &str, controls: &Html) -> Html {
    let link = |path| ui::href(path, &[("result", &kept.id.to_string())]);
    let can_download = kept.spool.cut().is_none() || kept.source.is_some();
    html! {
        @if let Some(cut) = kept.spool.cut() {
            (ui::notice(Tone::Warning, html! {
                strong { "This result is incomplete. " }
                "The table and the chart have only its first " (rows_text(kept.spool.rows() as u64)) ", because "
                @match cut {
                    Cut::Bytes(limit) => { "the console keeps at most " (format::bytes(*limit)) " of a result" }
                    Cut::Rows(limit) => { "the console keeps at most " (rows_text(*limit as u64)) }
                    Cut::NoRoom => "other open results use all of the console's memory for results",
                    Cut::Disk(cause) => { "the server cannot write to its TMPDIR: " (cause) }
                }
                ". Narrow the query or aggregate its rows."
                @if can_download { " The download runs the query again, and has all rows." }
            }))
        }
        div.actions.result-bar {
            div.views role="group" aria-label="View" {
                @for (id, label, view) in [("show-table", "Table", PATH), ("show-chart", "Chart", chart::PATH)] {
                    button id=(id) type="button" data-view=(link(view)) aria-pressed=(view == path) { (label) }
                }
            }
            (controls)
            @if can_download {
                button #download type="button" data-download=(link(download::PATH)) { "Download CSV" }
            }
        }
    }
}

/// `1 row`, `1,000 rows`
pub(super) fn rows_text(count: u64) -> String {
    format!("{} {}", format::count(count), if count == 1 { "row" } else { "rows" })
}

/// The first characters of `text`.
pub(super) fn clip(text: &str, chars_max: usize) -> &str {
    text.char_indices().nth(chars_max).and_then(|(end, _)| text.get(..end)).unwrap_or(text)
}
