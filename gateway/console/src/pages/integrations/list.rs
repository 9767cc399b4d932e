//! The list of integrations, worst first.

use axum::response::Response;
use gateway_http::Params;
use maud::{Markup, html};
use model::Result;

use super::status::{self, State, shorten};
use super::{NEW, detail_href, form};
use crate::rows::{ROWS_MAX, Row};
use crate::ui::{self, Pager, Section, Tone};
use crate::web::Operator;

const HEADINGS: [&str; 9] = [
    "Name",
    "Type",
    "Source",
    "State",
    "#Processed",
    "#Dead letters",
    "#Retries",
    "#Lag (versions)",
    "#Action",
];

pub(super) async fn page(operator: Operator) -> Response {
    operator.page(Section::Integrations, "Integrations", content(&operator).await)
}

async fn content(operator: &Operator) -> Result<Markup> {
    let mut all = operator.show("SHOW INTEGRATIONS").await?;
    all.rows.sort_by_cached_key(|row| (State::of(row), row.text("name").to_lowercase()));
    let may_create = operator.engine.require_create_integration(&operator.session).is_ok();
    Ok(html! {
        div.heading {
            h1 { "Integrations" }
            @if may_create { div.actions { a.button.primary href=(NEW) { "New integration" } } }
        }
        div #integrations .card data-live {
            @if all.is_truncated {
                (ui::notice(Tone::Warning, format!("Only the first {ROWS_MAX} integrations are listed.")))
            }
            @if !all.rows.is_empty() {
                (filters(&operator.params, &all.rows))
                (table(&operator.params, &all.rows))
            } @else if may_create {
                (ui::empty("No integrations", "An integration forwards a topic or MQTT messages. Choose where to."))
                (form::sink_links())
            } @else {
                (ui::empty("You have no integrations", html! {
                    "To create one, ask root to run "
                    code { "GRANT CREATE INTEGRATION TO " (operator.session.user) } "."
                }))
            }
        }
    })
}

fn filters(params: &Params, all: &[Row]) -> Markup {
    let (search, chosen) = (params.get("search").unwrap_or_default(), params.get("state"));
    let link = |state: &str| ui::href(Section::Integrations.path(), &[("state", state), ("search", search)]);
    html! {
        div.integration-filters {
            nav.tabs aria-label="States" {
                a href=(link("")) aria-current=[chosen.is_none().then_some("true")] { "All " (all.len()) }
                @for state in State::ALL {
                    @let count = all.iter().filter(|row| State::of(row) == state).count();
                    @let is_chosen = chosen == Some(state.label());
                    @if count > 0 || is_chosen {
                        a href=(link(state.label())) aria-current=[is_chosen.then_some("true")] {
                            (state.label()) " " (count)
                        }
                    }
                }
            }
            form.actions role="search" data-keep {
                @if let Some(state) = chosen { input type="hidden" name="state" value=(state); }
                input type="search" name="search" value=(search) aria-label="Name, type or source"
                    placeholder="Name, type or source";
                button { "Filter" }
            }
        }
    }
}

fn table(params: &Params, all: &[Row]) -> Markup {
    let search = params.get("search").unwrap_or_default().trim().to_lowercase();
    let matches = |row: &&Row| {
        params.get("state").is_none_or(|state| state == State::of(row).label())
            && ["name", "type", "source"]
                .iter()
                .any(|column| row.text(column).to_lowercase().contains(&search))
    };
    let found: Vec<_> = all.iter().filter(matches).collect();
    let pager = Pager::new(params, "page", found.len());
    html! {
        @if found.is_empty() {
            (ui::empty("No integration matches", html! { a href=(Section::Integrations.path()) { "Show all" } }))
        } @else {
            (ui::table("Integrations", &HEADINGS, html! { @for row in pager.select(&found) { (entry(row)) } }))
            (pager.links())
        }
    }
}

fn entry(row: &Row) -> Markup {
    let (name, reason) = (row.text("name"), row.text("reason"));
    html! {
        tr data-key=(row.text("id")) {
            td.integration-name { a href=(detail_href(name)) { (name) } }
            td { (row.text("type").parse().map_or(row.text("type"), |sink| form::Sink::of(sink).label)) }
            td.integration-name { (shorten(row.text("source"), 80)) }
            td {
                (State::of(row).badge())
                @if !reason.is_empty() { div.integration-reason.muted { (shorten(reason, 160)) } }
            }
            @for column in ["processed", "errors", "retries"] { td.number { (status::counter(row, column)) } }
            td.number {
                (status::lag(row))
                @if let Some(age) = status::lag_age(row) { div.muted { (age) " old" } }
            }
            td.number { (status::switch(row)) }
        }
    }
}
