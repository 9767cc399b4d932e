//! The values that were not stored as they were sent, newest first.

use axum::Router;
use axum::response::Response;
use axum::routing::get;
use gateway_http::{Gateway, Params};
use maud::{Html, html};
use model::Result;
use model::cold::ColdSort as _;
use query::ast::{Limit, REJECTED_TEXT_COLUMNS, RejectedCondition, Show, ShowRejected, Statement};

use super::devices::Tab;
use super::rules::in_time;
use crate::rows::Row;
use crate::ui::{self, Section, format};
use crate::web::Operator;

const TITLE: &str = "Rejected values";
const HEADINGS: [&str; 6] = ["Time", "Sender", "Table", "Key", "Value", "Reason"];
const PAGE_ROWS: usize = 50;
/// The values that the page of a device shows.
const DEVICE_ROWS: usize = 10;
/// The newest values of a super table that are searched for those of one device.
const SEARCHED_ROWS: u64 = 200;

pub(super) fn routes() -> Router<Gateway> {
    Router::new().route(Section::Rejected.path(), get(page))
}

/// The list is not live, because a flood would move it while someone reads it.
async fn page(operator: Operator) -> Response {
    let list = list(&operator).await.unwrap_or_else(|error| ui::error(&error));
    let content = html! {
        (Tab::Rejected.heading(&operator, &html! {}))
        section.card { div.heading { (filter_form(&operator.params)) } (list) }
    };
    operator.page(Section::Rejected, TITLE, Ok(content))
}

fn filter_form(params: &Params) -> Html {
    let chosen = params.get("column").unwrap_or("topic");
    html! {
        form.actions method="get" {
            select name="column" aria-label="Column" {
                @for column in REJECTED_TEXT_COLUMNS { option selected[column == chosen] { (column) } }
            }
            select name="match" aria-label="Match" {
                option value="contains" { "contains" }
                option value="lacks" selected[params.get("match") == Some("lacks")] { "does not contain" }
            }
            input name="text" aria-label="Text" value=[params.get("text")];
            button { "Filter" }
        }
    }
}

fn condition(params: &Params) -> Result<Option<RejectedCondition>> {
    let column = params.parse("column", "a column of SHOW REJECTED VALUES", |name| {
        REJECTED_TEXT_COLUMNS.into_iter().find(|column| *column == name)
    })?;
    Ok(params.get("text").filter(|text| !text.is_empty()).map(|text| RejectedCondition::Text {
        column: column.unwrap_or("topic"),
        is_pattern: true,
        negated: params.get("match") == Some("lacks"),
        text: format!("%{}%", text.replace('\\', r"\\").replace('%', r"\%").replace('_', r"\_")),
    }))
}

async fn list(operator: &Operator) -> Result<Html> {
    let params = &operator.params;
    let offset =
        params.parse("skip", "a number of rows", |text| text.parse::<u32>().ok())?.map_or(0, u64::from);
    let conditions = Vec::from_iter(condition(params)?);
    let is_filtered = !conditions.is_empty() || offset > 0;
    // One more row shows whether there is another page.
    let limit = Some(Limit { count: Some(PAGE_ROWS as u64 + 1), offset });
    let show = Show::Rejected(Box::new(ShowRejected { database: None, conditions, limit }));
    let rows = Box::pin(operator.rows(Statement::Show(show))).await?.rows;
    if rows.is_empty() {
        return Ok(match is_filtered {
            true => ui::empty("No value matches", html! { a href=(Section::Rejected.path()) { "Show all" } }),
            false => ui::empty(
                "No rejected values",
                "A value appears here if it cannot be stored as it was sent. You see those of the databases on which you have READ.",
            ),
        });
    }
    let link = |offset: u64| {
        let offset = offset.to_string();
        let others = params.pairs().filter(|(name, _)| *name != "skip");
        ui::href("", &Vec::from_iter(others.chain([("skip", offset.as_str())])))
    };
    Ok(html! {
        (ui::table(TITLE, &HEADINGS, html! { @for row in rows.iter().take(PAGE_ROWS) { (entry(row)) } }))
        nav.pager aria-label="Pages" {
            @if offset > 0 { a rel="prev" href=(link(offset.saturating_sub(PAGE_ROWS as u64))) { "Newer" } }
            @if rows.len() > PAGE_ROWS { a rel="next" href=(link(offset + PAGE_ROWS as u64)) { "Older" } }
        }
    })
}

/// The newest values that were meant for one table. Line protocol logs a line under its super table, so `stable` is searched
/// for lines with the table's `tags`.
pub(super) async fn of_table(
    operator: &Operator,
    database: &str,
    table: &str,
    stable: Option<&str>,
    tags: &[(String, String)],
) -> Result<Html> {
    let mut rows = newest(operator, database, table).await?;
    let mut shared = None;
    if let Some(stable) = stable {
        let lines = newest(operator, database, stable).await?;
        shared = (!lines.is_empty()).then_some(stable);
        rows.extend(lines.into_iter().filter(|row| is_line_with(row.text("value"), tags)));
        rows.cold_sort_by(|a, b| b.text("ts").cmp(a.text("ts")));
    }
    let link = |table: &str| {
        let href = ui::href(Section::Rejected.path(), &[("column", "table_name"), ("text", table)]);
        html! { p.table-note { a href=(href) { "All rejected values of " (table) } } }
    };
    Ok(html! {
        @if rows.is_empty() { p.muted { "None was logged for this device." } } @else {
            (ui::table(TITLE, &HEADINGS, html! { @for row in rows.iter().take(DEVICE_ROWS) { (entry(row)) } }))
        }
        @if let Some(stable) = shared { (link(stable)) } @else if rows.len() > DEVICE_ROWS { (link(table)) }
    })
}

async fn newest(operator: &Operator, database: &str, table: &str) -> Result<Vec<Row>> {
    let (column, text) = ("table_name", table.to_owned());
    let conditions = vec![RejectedCondition::Text { column, is_pattern: false, negated: false, text }];
    let limit = Some(Limit { count: Some(SEARCHED_ROWS), offset: 0 });
    let show =
        Show::Rejected(Box::new(ShowRejected { database: Some(database.to_owned()), conditions, limit }));
    Ok(in_time(Box::pin(operator.rows(Statement::Show(show)))).await?.rows)
}

/// Whether `text` is a line of line protocol that has tags, all of which are among `tags`.
fn is_line_with(text: &str, tags: &[(String, String)]) -> bool {
    let Some((_, given)) = text.split_once(' ').and_then(|(series, _)| series.split_once(',')) else {
        return false;
    };
    given.split(',').all(|pair| {
        tags.iter().any(|(name, value)| pair.split_once('=') == Some((name.as_str(), value.as_str())))
    })
}

fn entry(row: &Row) -> Html {
    let details = ["protocol", "user_name", "device", "client"].map(|column| row.text(column));
    let details = Vec::from_iter(details.into_iter().filter(|text| !text.is_empty())).join(" · ");
    html! {
        tr.rejected {
            td.nowrap { (format::short_time(row.text("ts"))) }
            td { div { (row.text("topic")) } div.muted { (details) } }
            td { div { (row.text("table_name")) } div.muted { (row.text("db_name")) } }
            td { (row.text("key")) }
            td { code { (row.text("value")) } }
            td { div { (row.text("code")) " " (row.text("reason")) } div.muted { (row.text("remedy")) } }
        }
    }
}
