//! The values that were not stored as they were sent, newest first.

use axum::Router;
use axum::response::Response;
use axum::routing::get;
use gateway_http::{Gateway, Params};
use maud::{Markup, html};
use model::Result;
use query::ast::{Limit, REJECTED_TEXT_COLUMNS, RejectedCondition, Show, ShowRejected, Statement};

use super::devices::Tab;
use crate::rows::Row;
use crate::ui::{self, Section, format};
use crate::web::Operator;

const TITLE: &str = "Rejected values";
const HEADINGS: [&str; 6] = ["Time", "Sender", "Table", "Key", "Value", "Reason"];
const PAGE_ROWS: usize = 50;

pub(super) fn routes() -> Router<Gateway> {
    Router::new().route(Section::Rejected.path(), get(page))
}

/// The list is not live, because a flood would move it while someone reads it.
async fn page(operator: Operator) -> Response {
    let list = list(&operator).await.unwrap_or_else(|error| ui::error(&error));
    let content = html! {
        (Tab::Rejected.heading(&html! {}))
        section.card { div.heading { (filter_form(&operator.params)) } (list) }
    };
    operator.page(Section::Rejected, TITLE, Ok(content))
}

fn filter_form(params: &Params) -> Markup {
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

async fn list(operator: &Operator) -> Result<Markup> {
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

fn entry(row: &Row) -> Markup {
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
