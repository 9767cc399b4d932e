//! The list of chains, and the form that creates an empty one.

use axum::response::Response;
use maud::{Html, html};
use model::Code;
use model::cold::ColdSort as _;
use serde_json::json;
use services::ImportOptions;

use super::catalog::{Catalog, ChainStates};
use super::layout::{self, Tab, chain_href, links, queue_href};
use super::{import, revision};
use crate::ui::{self, Pager};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) const CREATE: &str = "/console/rules/new";
const OLDER_LEVEL: &str =
    "It behaves as in release 0.4.0 until you import it again. See Upgrading in the manual.";

pub(super) async fn page(operator: Operator) -> Response {
    let states = ChainStates::read(&operator).await;
    let catalog = Catalog::read(&operator);
    let content = html! {
        section.card {
            div.heading { h2 { "Chains" } (layout::name_filter(&operator)) }
            div #chains data-live { (list(&operator, &catalog, &states)) }
        }
        @if catalog.may_import {
            section.card {
                h2 { "New chain" }
                form.stack method="post" action=(CREATE) {
                    div.rules-fields {
                        label { "Name of the new chain" input name="name" required autocomplete="off"; }
                        button.primary { "Create chain" }
                    }
                    div data-output {}
                }
            }
            (import::form(&catalog))
        } @else {
            (layout::needs_privilege(&operator, "create chains"))
        }
    };
    Tab::Chains.page(&operator, content)
}

pub(super) async fn create(operator: Operator, form: Form) -> Reply {
    let name = form.required("name")?.trim();
    let file = json!({"ruleChain": {"name": name}, "metadata": {"nodes": [], "connections": []}}).to_string();
    let created =
        operator.services.rules.import_chains(&operator.session, file, ImportOptions::default()).await;
    created.map_err(|error| match error.code() {
        Code::RuleExists | Code::ChainFile => error.hint("choose another name"),
        _ => error,
    })?;
    Ok(navigate(
        Some(&revision::href(name, &[("add", "choose")])),
        &format!("Created {name}. Add its first node."),
    ))
}

fn list(operator: &Operator, catalog: &Catalog, states: &ChainStates) -> Html {
    if catalog.chains.is_empty() {
        return ui::empty(
            "You have no rule chains",
            "A chain filters messages and raises alarms. Create or import one below.",
        );
    }
    let mut chains = Vec::from_iter(&catalog.chains);
    chains.retain(|chain| layout::matches_filter(operator, &chain.name));
    chains.cold_sort_by_key(|chain| (states.state(&chain.name).0, chain.name.to_lowercase()));
    let pager = Pager::new(&operator.params, "page", chains.len());
    let rows = html! {
        @for chain in pager.select(&chains) {
            @let (tone, state) = states.state(&chain.name);
            tr data-key=(chain.id.to_string()) {
                td {
                    a href=(chain_href(&chain.name)) { (chain.name) }
                    @if let Some(level) = states.older_level(&chain.name) {
                        " " span title=(OLDER_LEVEL) { "(level " (level) ")" }
                    }
                }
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
            (ui::table("Chains", &["Name", "State", "Root chain of", "Called by", "Owner"], rows))
            (pager.links())
        }
    }
}
