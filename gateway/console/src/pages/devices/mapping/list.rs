//! The list of mappings, in the order in which they apply.

use axum::response::Response;
use maud::{Html, html};
use model::Result;
use services::MappingStatus;

use super::{NEW, detail, detail_href};
use crate::pages::devices::layout::{self, Search, Tab};
use crate::ui::{self, Pager, format};
use crate::web::Operator;

const HEADINGS: [&str; 8] = [
    "Name",
    "Topic filter",
    "Writes to",
    "#Messages",
    "#Without a row",
    "#Rejected values",
    "Last message",
    "#Action",
];

pub(super) async fn page(operator: Operator) -> Response {
    let actions = html! { a.button.primary href=(NEW) { "New mapping" } };
    Tab::Mappings.page(&operator, actions, content(&operator)).await
}

fn content(operator: &Operator) -> Result<Html> {
    let (mut all, search) = (operator.services.mqtt.mappings(&operator.session)?, Search::of(operator));
    if all.is_empty() {
        return Ok(ui::empty(
            "No mappings",
            html! {
                "A mapping turns the messages of a topic into rows. " a href=(NEW) { "Start from a recent message" } "."
            },
        ));
    }
    all.retain(|it| {
        search.finds([it.definition.name.as_str(), it.definition.filter.as_str(), target(it).as_str()])
    });
    let pager = Pager::new(&operator.params, "page", all.len());
    Ok(html! {
        (Search::bar(operator, all.len(), "mapping", "Name, filter or table"))
        @if all.is_empty() { (Search::no_match()) } @else {
            (ui::table("Mappings", &HEADINGS, html! { @for it in pager.select(&all) { (row(operator, it)) } }))
            (pager.links())
            p.muted.table-note { "Counted on this node since it started. If several filters match a topic, the first mapping applies." }
        }
    })
}

fn target(mapping: &MappingStatus) -> String {
    let stable = &mapping.definition.stable;
    format!("{}.{}", stable.database.as_deref().unwrap_or_default(), stable.name)
}

fn row(operator: &Operator, mapping: &MappingStatus) -> Html {
    let MappingStatus { definition, counts } = mapping;
    html! {
        tr data-key=(definition.name) {
            td.any-text { a href=(detail_href(&definition.name)) { (definition.name) } }
            td.any-text { code { (layout::clip(definition.filter.as_str(), 120)) } }
            td.any-text { (target(mapping)) }
            td.number { (format::count(counts.messages)) }
            td.number { (format::count(counts.without_rows)) }
            td.number { (detail::rejected(mapping)) }
            td { (layout::ago(operator, counts.last_ns.map(|ns| ns / 1_000_000))) }
            td.number { (detail::drop_button(&definition.name)) }
        }
    }
}
