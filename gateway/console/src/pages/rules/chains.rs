//! The list of chains.

use axum::response::Response;
use maud::{Markup, html};

use super::catalog::{Catalog, ChainStates};
use super::import;
use super::layout::{self, Tab, chain_href, links, queue_href};
use crate::ui::{self, Pager};
use crate::web::Operator;

pub(super) async fn page(operator: Operator) -> Response {
    let states = ChainStates::read(&operator).await;
    let catalog = Catalog::read(&operator);
    let content = html! {
        section.card {
            div.heading { h2 { "Chains" } (layout::name_filter(&operator)) }
            div #chains data-live { (list(&operator, &catalog, &states)) }
        }
        @if catalog.may_import {
            (import::form(&catalog))
        } @else {
            (layout::needs_privilege(&operator, "import chains"))
        }
    };
    Tab::Chains.page(&operator, content)
}

fn list(operator: &Operator, catalog: &Catalog, states: &ChainStates) -> Markup {
    if catalog.chains.is_empty() {
        return ui::empty(
            "You have no rule chains",
            "A chain filters messages and raises alarms. Import one below.",
        );
    }
    let mut chains = Vec::from_iter(&catalog.chains);
    chains.retain(|chain| layout::matches_filter(operator, &chain.name));
    chains.sort_by_cached_key(|chain| (states.state(&chain.name).0, chain.name.to_lowercase()));
    let pager = Pager::new(&operator.params, "page", chains.len());
    let rows = html! {
        @for chain in pager.select(&chains) {
            @let (tone, state) = states.state(&chain.name);
            tr data-key=(chain.id.to_string()) {
                td { a href=(chain_href(&chain.name)) { (chain.name) } }
                td { (ui::badge(tone, state)) " " (layout::expandable(states.error(&chain.name))) }
                td { (links(catalog.queues_into(chain.id).map(|queue| queue.name.as_str()), queue_href)) }
                td { (links(catalog.callers(chain.id), chain_href)) }
                td { (chain.owner) }
            }
        }
    };
    html! {
        @if let Err(error) = &states.0 { (ui::error(error)) }
        @if chains.is_empty() {
            (layout::no_match())
        } @else {
            (ui::table("Chains", &["Name", "State", "Root chain of", "Entered from", "Owner"], rows))
            (pager.links())
        }
    }
}
