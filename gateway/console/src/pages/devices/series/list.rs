//! The list of series. Tags, readings and alarms are read only for the page that is shown.

use std::collections::BTreeMap;

use axum::response::Response;
use futures::future::join_all;
use maud::{Html, html};
use model::{Code, Error, Result};

use super::alarms::ActiveAlarms;
use super::listing::{COUNTED_MAX, Entry, Listing, Request};
use super::order::Order;
use super::readings::{self, Reading};
use super::tables::{Series, Table, pairs};
use crate::pages::devices::NEW_DEVICE;
use crate::pages::devices::layout::{self, Search, Tab};
use crate::pages::devices::registered::{self, Registry};
use crate::ui::{self, Pager, Section, format};
use crate::web::Operator;

const HEADINGS: [&str; 5] = ["Name", "Tags", "Last reading", "Age", "Alarms"];
/// Paging ends here, because each page sorts all entries before it.
const ENTRIES_MAX: usize = 10_000;
/// The tags and the values that a row shows.
const PAIRS_MAX: usize = 6;
/// With more tables, the search finds them by name.
const CHOICES_MAX: usize = 500;

pub(super) async fn page(operator: Operator) -> Response {
    let content = Box::pin(content(&operator)).await;
    operator.page(Section::Devices, "Devices", content)
}

async fn content(operator: &Operator) -> Result<Html> {
    let (params, registry) = (&operator.params, Registry::of(operator).ok());
    let (all, unlisted) = Table::all(operator).await;
    let chosen = params.get("table").map(|name| {
        let missing = || Error::with(Code::TableNotExist, name).hint("open Devices and choose another table");
        all.iter().find(|table| table.quoted() == name).ok_or_else(missing)
    });
    let chosen = chosen.transpose()?;
    let (tables, order) =
        (chosen.map_or(&*all, std::slice::from_ref), Order::parse(params.get("sort"), chosen)?);
    let search = params.get("search").unwrap_or_default().trim();
    let end = Pager::new(params, "page", ENTRIES_MAX).range().end;
    let Listing { entries, is_cut, error } = Request { tables, search, order, end }.run(operator).await;
    let pager = match is_cut {
        true => Pager::new(params, "page", entries.len().min(ENTRIES_MAX)).without_total(),
        false => Pager::new(params, "page", entries.len()),
    };
    let (rows, unread) = rows(operator, tables, pager.select(&entries), registry.as_ref()).await;
    let error = unlisted.or(error).or(unread);
    // A longer list and a search read every name, which is too much work for every two seconds.
    let is_live = !is_cut && search.is_empty() && entries.len() <= COUNTED_MAX;
    let is_new = entries.is_empty() && search.is_empty() && chosen.is_none() && error.is_none();
    let actions = html! { @if registry.is_some() { a.button.primary href=(NEW_DEVICE) { "New device" } } };
    let count = if is_cut { entries.len().saturating_sub(1) } else { entries.len() };
    Ok(html! {
        (Tab::Devices.heading(operator, &actions))
        section.card #series data-live[is_live] {
            @if !is_new {
                div.heading {
                    h2 { @if is_cut { "Over " } (format::count(count as u64)) " device" @if count != 1 { "s" } }
                    (form(operator, &all, chosen, order))
                }
            }
            @if let Some(error) = &error { p { "This list may be incomplete:" } (ui::error(error)) }
            @if is_new { (nothing_yet(registry.is_some())) } @else if entries.is_empty() { (Search::no_match()) } @else {
                div.series-list { (ui::table("Devices", &HEADINGS, rows)) }
                (pager.links())
            }
            @if is_cut && end == ENTRIES_MAX { p.muted.table-note { "The list ends here. Search for the others." } }
            @if let Some(registry) = &registry { (registry.link(operator)) }
        }
    })
}

fn nothing_yet(is_admin: bool) -> Html {
    html! {
        @if is_admin {
            (ui::empty("No devices", "Choose how your readings arrive.")) (registered::ways_in())
        } @else {
            (ui::empty("No devices", "Each table that you may read appears here."))
        }
    }
}

fn form(operator: &Operator, tables: &[Table], chosen: Option<&Table>, order: Order<'_>) -> Html {
    let chosen_name = chosen.map(Table::quoted);
    let stables = tables.iter().filter(|table| table.is_super).take(CHOICES_MAX);
    html! {
        form.actions.series-search #series-search role="search" data-keep {
            input type="search" name="search" value=[operator.params.get("search")]
                aria-label="Search" placeholder="Name or tag";
            button { "Search" }
            select name="table" aria-label="Table" {
                option value="" { "All tables" }
                @for table in stables {
                    @let name = table.quoted();
                    option value=(name) selected[chosen_name.as_ref() == Some(&name)] { (table.path()) }
                }
            }
            select name="sort" aria-label="Order" {
                @for (choice, value, label) in Order::choices(chosen) {
                    option value=(value) selected[choice == order] { (label) }
                }
            }
        }
    }
}

/// What the page shows of one table's series.
struct Part {
    series: Result<Vec<Series>>,
    readings: Result<BTreeMap<String, Reading>>,
}

/// The rows of `entries`, and the first reason why a part of them is missing.
async fn rows(
    operator: &Operator,
    tables: &[Table],
    entries: &[Entry],
    registry: Option<&Registry>,
) -> (Html, Option<Error>) {
    let shown = Vec::from_iter(entries.iter().filter_map(|entry| Some((entry, tables.get(entry.table)?))));
    if shown.is_empty() {
        return (html! {}, None);
    }
    let mut by_table = BTreeMap::new();
    for &(entry, table) in &shown {
        by_table.entry(entry.table).or_insert_with(|| (table, Vec::new())).1.push(entry.name.as_str());
    }
    let mut reads = Vec::new();
    for (&position, (table, names)) in &by_table {
        reads.push(async move {
            let (series, readings) =
                tokio::join!(table.series(operator, names), readings::last(operator, table, names));
            (position, Part { series, readings })
        });
    }
    let paths = Vec::from_iter(shown.iter().map(|(entry, table)| (table.database(), entry.name.as_str())));
    let (parts, alarms) = tokio::join!(join_all(reads), ActiveAlarms::of(operator, &paths));
    let parts = BTreeMap::from_iter(parts);
    let errors = parts.values().flat_map(|part| [part.series.as_ref().err(), part.readings.as_ref().err()]);
    let error = errors.flatten().chain(alarms.as_ref().err()).next().cloned();
    let alarms = alarms.unwrap_or_default();
    let row = |name: &str, table: &Table, part: &Part| {
        let series = part.series.iter().flatten().find(|series| series.name == name);
        let (label, tags) = series.map_or((name, &[][..]), |it| (it.label.as_str(), it.tags.as_slice()));
        let reading = part.readings.as_ref().ok().and_then(|readings| readings.get(name));
        let href = super::href(table.database(), name);
        let state = registry.and_then(|it| Some(it.state(&*it.device_of(table.database(), name, tags)?)));
        html! {
            tr data-key=(href) {
                td.any-text {
                    a href=(href) { (layout::clip(label, 120)) } @if let Some(state) = state { " " (state) }
                    div.muted { (table.path()) }
                }
                td.any-text { (some_pairs(tags)) }
                td.any-text {
                    @match reading {
                        Some(reading) => { (some_pairs(&reading.values)) }
                        None => { @if part.readings.is_ok() { span.muted { "None yet" } } }
                    }
                }
                td { (layout::ago(operator, reading.and_then(|it| it.time_ms))) }
                td { (alarms.badges(table.database(), name)) }
            }
        }
    };
    let markup = html! {
        @for (entry, table) in &shown {
            @if let Some(part) = parts.get(&entry.table) { (row(&entry.name, table, part)) }
        }
    };
    (markup, error)
}

fn some_pairs(all: &[(String, String)]) -> Html {
    html! {
        (pairs(all.get(..PAIRS_MAX).unwrap_or(all)))
        @if all.len() > PAIRS_MAX { span.muted.nowrap { (all.len() - PAIRS_MAX) " more" } }
    }
}
