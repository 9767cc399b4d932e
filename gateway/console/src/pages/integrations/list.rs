//! The list of integrations or of sources, worst first.

use axum::Extension;
use axum::response::Response;
use gateway_http::Params;
use maud::{Html, html};
use model::Result;
use model::cold::ColdSort as _;
use model::integration::Direction;

use super::status::{self, State, shorten};
use super::{Pages, detail_href, form};
use crate::pages::devices::Tab;
use crate::rows::{ROWS_MAX, Row};
use crate::ui::{self, Pager, Tone};
use crate::web::Operator;

pub(super) async fn page(operator: Operator, Extension(direction): Extension<Direction>) -> Response {
    let pages = Pages::of(direction);
    operator.page(pages.section, pages.title, content(&operator, direction).await)
}

async fn content(operator: &Operator, direction: Direction) -> Result<Html> {
    let (pages, noun) = (Pages::of(direction), direction.noun());
    let purpose = match direction {
        Direction::Sink => "An integration forwards a topic or MQTT messages. Choose where to.",
        Direction::Source => {
            "A source stores the messages of a broker that you already run. Choose its kind."
        }
    };
    let mut all = operator.show(pages.list_sql).await?;
    all.rows.cold_sort_by_key(|row| (State::of(row), row.text("name").to_lowercase()));
    let may_create = operator.engine.require_create_integration(&operator.session).is_ok();
    let actions = html! { @if may_create { a.button.primary href=(pages.new) { "New " (noun) } } };
    Ok(html! {
        @match direction {
            Direction::Sink => { div.heading { h1 { (pages.title) } div.actions { (actions) } } }
            Direction::Source => { (Tab::Sources.heading(operator, &actions)) }
        }
        div #integrations .card data-live {
            @if all.is_truncated {
                (ui::notice(Tone::Warning, format!("Only the first {ROWS_MAX} {noun}s are listed.")))
            }
            @if !all.rows.is_empty() {
                (filters(direction, &operator.params, &all.rows))
                (table(direction, &operator.params, &all.rows))
            } @else if may_create {
                (ui::empty(&format!("No {noun}s"), purpose))
                (form::type_links(direction))
            } @else {
                (ui::empty(&format!("You have no {noun}s"), html! {
                    "To create one, ask root to run "
                    code { "GRANT CREATE INTEGRATION TO " (operator.session.user) } "."
                }))
            }
        }
    })
}

fn filters(direction: Direction, params: &Params, all: &[Row]) -> Html {
    let (search, chosen) = (params.get("search").unwrap_or_default(), params.get("state"));
    let label =
        if direction == Direction::Sink { "Name, type or source" } else { "Name, type, topic or table" };
    let link =
        |state: &str| ui::href(Pages::of(direction).section.path(), &[("state", state), ("search", search)]);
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
                input type="search" name="search" value=(search) aria-label=(label) placeholder=(label);
                button { "Filter" }
            }
        }
    }
}

fn table(direction: Direction, params: &Params, all: &[Row]) -> Html {
    let pages = Pages::of(direction);
    let (flow, columns, lag): (&[&str], &[&str], _) = match direction {
        Direction::Sink => (&["Source"], &["source"], "#Lag (writes)"),
        Direction::Source => (&["Reads", "Writes to"], &["reads", "target"], "#Lag (records)"),
    };
    let headings = [
        &["Name", "Type"][..],
        flow,
        &["State", "#Processed", "#Dead letters", "#Retries", lag, "#Action"][..],
    ]
    .concat();
    let search = params.get("search").unwrap_or_default().trim().to_lowercase();
    let matches = |row: &&Row| {
        params.get("state").is_none_or(|state| state == State::of(row).label())
            && ["name", "type"]
                .iter()
                .chain(columns)
                .any(|column| row.text(column).to_lowercase().contains(&search))
    };
    let found: Vec<_> = all.iter().filter(matches).collect();
    let pager = Pager::new(params, "page", found.len());
    html! {
        @if found.is_empty() {
            (ui::empty(&format!("No {} matches", direction.noun()), html! { a href=(pages.section.path()) { "Show all" } }))
        } @else {
            (ui::table(pages.title, &headings, html! {
                @for row in pager.select(&found) { (entry(direction, columns, row)) }
            }))
            (pager.links())
        }
    }
}

/// `flow` are the columns that say what it reads and writes.
fn entry(direction: Direction, flow: &[&str], row: &Row) -> Html {
    let (name, reason) = (row.text("name"), row.text("reason"));
    html! {
        tr data-key=(row.text("id")) {
            td.integration-name { a href=(detail_href(direction, name)) { (name) } }
            td { (row.text("type").parse().map_or(row.text("type"), |sink| form::Sink::of(direction, sink).label)) }
            @for column in flow { td.integration-name { (shorten(row.text(column), 80)) } }
            td {
                (State::of(row).badge())
                @if !reason.is_empty() { div.integration-reason.muted { (shorten(reason, 160)) } }
            }
            @for column in ["processed", "errors", "retries"] { td.number { (status::counter(row, column)) } }
            td.number {
                @if direction == Direction::Source { (status::lag_records(row)) } @else {
                    (status::lag(row))
                    @if let Some(age) = status::lag_age(row) { div.muted { (age) " old" } }
                }
            }
            td.number { (status::switch(direction, row)) }
        }
    }
}
