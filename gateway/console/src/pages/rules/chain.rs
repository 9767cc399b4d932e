//! The page of one chain: its graph, its nodes and its input.

use axum::http::header;
use axum::response::{IntoResponse as _, Response};
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::executor::NodeCounters;
use model::rules::Chain;
use model::{Code, Error, Result};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use services::ChainSnapshot;

use super::catalog::{Catalog, ChainStates, in_time};
use super::document::{Document, Node};
use super::layout::{Tab, number};
use super::revision::Revision;
use super::{editor, input, new_node, node_panel};
use crate::ui::graph::{self, GraphEdge, GraphNode};
use crate::ui::{self, Action, Pager, Section, Tone};
use crate::web::{Failure, Form, Operator, Reply, navigate};

pub(super) const EXPORT: &str = "/console/chain/export";
pub(super) const DELETE: &str = "/console/chain/delete";
/// The connections that a row of the table lists.
const LISTED_CONNECTIONS_MAX: usize = 8;

/// What the page reads from the engine.
struct Reading {
    snapshot: ChainSnapshot,
    states: ChainStates,
    reports: Result<Vec<Vec<NodeCounters>>>,
}

pub(super) async fn page(operator: Operator) -> Response {
    let reading = Box::pin(read(&operator)).await;
    // The layout of a large graph takes a while.
    let respond = move || {
        let content = reading.and_then(|reading| render(&operator, &reading));
        operator.page(Section::Rules, operator.params.get("name").unwrap_or("Chain"), content)
    };
    let response = tokio::task::spawn_blocking(respond).await;
    response.unwrap_or_else(|cause| Failure::from(Error::internal(cause)).into_response())
}

async fn read(operator: &Operator) -> Result<Reading> {
    let snapshot =
        operator.services.rules.chain_snapshot(&operator.session, operator.params.required("name")?).await?;
    let reports = in_time(operator.services.rules.node_counters(&operator.session, snapshot.id));
    let (states, reports) = tokio::join!(ChainStates::read(operator), reports);
    Ok(Reading { snapshot, states, reports })
}

fn render(operator: &Operator, Reading { snapshot, states, reports }: &Reading) -> Result<Html> {
    let catalog = Catalog::read(operator);
    let chain = catalog.chain(snapshot.id).ok_or_else(|| Error::of(Code::RuleNotExist))?;
    let document = Document::read(snapshot, reports.as_deref().unwrap_or_default())?;
    let wanted = operator.params.get("node");
    let named = |param| operator.params.get(param).and_then(|id| document.node(id));
    let (selected, after) = (named("node"), named("after"));
    let revision =
        Revision { catalog: &catalog, chain: &chain.name, number: snapshot.revision, document: &document };
    let add = catalog.may_import.then(|| new_node::palette_href(&revision, selected.or(after)));
    Ok(html! {
        (Tab::Chains.breadcrumb(&chain.name))
        div #chain-status data-live data-revision=(snapshot.revision) {
            (heading(&catalog, chain, states, add.as_deref()))
            @match reports {
                Err(error) => { (ui::error(&error.clone().about("(the counts are unknown)"))) }
                Ok(reports) if reports.is_empty() => {
                    (ui::notice(Tone::Warning, "No executor is running, so no message is processed."))
                }
                Ok(_) => {}
            }
            @if document.first.is_none() && !document.nodes.is_empty() {
                (ui::notice(Tone::Warning, "The chain has no first node, so messages reach no node. Select one and make it the first."))
            }
        }
        section #chain-graph .card data-live data-is-editable[catalog.may_import] {
            @if document.nodes.is_empty() {
                (ui::empty("The chain has no nodes", "Add the node that messages enter first, such as a script filter."))
            } @else {
                (draw(chain, &document, selected.or(after)))
            }
        }
        div.columns.rules-columns {
            div {
                @if let Some(kind) = operator.params.get("add").filter(|_| catalog.may_import) {
                    (new_node::panel(&revision, kind, after))
                } @else if let Some(node) = selected {
                    (node_panel::panel(&revision, node, named("to")))
                } @else if wanted.is_some() {
                    (ui::notice(Tone::Warning, "The chain no longer has the selected node."))
                }
                (input::of_chain(operator, &catalog, chain))
            }
            section #chain-nodes .card data-live { (table(operator, chain, &document, selected)) }
        }
    })
}

fn heading(catalog: &Catalog, chain: &Chain, states: &ChainStates, add: Option<&str>) -> Html {
    let ((tone, state), error) = (states.state(&chain.name), states.error(&chain.name));
    let is_used =
        catalog.queues_into(chain.id).next().is_some() || catalog.callers(chain.id).next().is_some();
    let question = format!("Delete the chain {}? Its nodes and their configuration are lost.", chain.name);
    let id = chain.id.to_string();
    let delete = Action { label: "Delete", path: DELETE, fields: &[("id", &id)], confirm: Some(&question) };
    html! {
        div.heading {
            h1 { (chain.name) }
            (ui::badge(tone, state))
            span.muted { "Owner: " (chain.owner) }
            div.actions {
                @if is_used { span.muted { "It cannot be deleted while it has input." } }
                @if let Some(href) = add { a.button.primary href=(href) { "Add node" } }
                a.button href=(ui::href(EXPORT, &[("name", &chain.name)])) download { "Export" }
                @if !is_used { (delete) }
            }
        }
        @if !error.is_empty() { (ui::notice(Tone::Bad, error)) }
    }
}

fn draw(chain: &Chain, document: &Document, selected: Option<&Node>) -> Html {
    let nodes = document.nodes.iter().map(|node| GraphNode {
        name: node.name.clone(),
        kind: node.kind(),
        href: editor::href(&chain.name, node.id, &[]),
        caption: caption(node),
        tone: if node.has_errors() { Tone::Bad } else { Tone::Neutral },
        is_entry: document.first == Some(node.index),
        is_selected: selected.is_some_and(|selected| selected.index == node.index),
    });
    let edges = document.connections.iter().map(|connection| GraphEdge {
        from: connection.from,
        to: connection.to,
        label: connection.relation.clone(),
        tone: if connection.relation.eq_ignore_ascii_case("Failure") { Tone::Bad } else { Tone::Neutral },
    });
    graph::render("Graph of the chain", &Vec::from_iter(nodes), &Vec::from_iter(edges))
}

fn caption(node: &Node) -> String {
    let counted =
        |count, word| format!("{} {word}{}", number(Some(count)), if count == 1 { "" } else { "s" });
    match node.messages.zip(node.errors) {
        None => "counts unknown".to_owned(),
        Some((messages, 0)) => counted(messages, "message"),
        Some((messages, errors)) => format!("{} of {}", counted(errors, "error"), number(Some(messages))),
    }
}

/// The nodes with errors come first, and the others in the order of the file.
fn table(operator: &Operator, chain: &Chain, document: &Document, selected: Option<&Node>) -> Html {
    let mut nodes = Vec::from_iter(&document.nodes);
    nodes.cold_sort_by_key(|node| !node.has_errors());
    let pager = Pager::new(&operator.params, "page", nodes.len());
    let page = operator.params.get("page").map(|number| ("page", number));
    let rows = html! {
        @for node in pager.select(&nodes) {
            @let is_selected = selected.is_some_and(|selected| selected.index == node.index);
            tr.rules-selected[is_selected] data-key=(node.id) {
                td {
                    a href=(editor::href(&chain.name, node.id, page.as_slice())) { (node.name) }
                    div.muted { (node.kind()) @if document.first == Some(node.index) { ", first node" } }
                }
                td { (successors(document, node)) }
                td.number { (number(node.messages)) }
                td.number.rules-bad[node.has_errors()] { (number(node.errors)) }
            }
        }
    };
    html! {
        h2 { "Nodes" }
        p.muted { "Select a node to edit or connect it, or drag it onto another in the graph. Counts include retries, and are lost in a restart." }
        (ui::table("Nodes", &["Node", "Connections", "#Messages", "#Errors"], rows))
        (pager.links())
    }
}

fn successors(document: &Document, node: &Node) -> Html {
    let own = Vec::from_iter(document.connections.iter().filter(|connection| connection.from == node.index));
    html! {
        @for connection in own.iter().take(LISTED_CONNECTIONS_MAX) {
            div {
                span.muted { (connection.relation) " → " }
                (document.nodes.get(connection.to).map_or("", |target| target.name.as_str()))
            }
        }
        @if own.len() > LISTED_CONNECTIONS_MAX { "and " (own.len() - LISTED_CONNECTIONS_MAX) " more" }
    }
}

pub(super) async fn export(operator: Operator) -> Reply {
    let name = operator.params.required("name")?;
    let file = operator.services.rules.chain_snapshot(&operator.session, name).await?.file;
    let disposition =
        format!("attachment; filename*=UTF-8''{}.json", utf8_percent_encode(name, NON_ALPHANUMERIC));
    let headers =
        [(header::CONTENT_TYPE, "application/json".to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    Ok((headers, file + "\n").into_response())
}

pub(super) async fn delete(operator: Operator, form: Form) -> Reply {
    operator.services.rules.drop_chain(&operator.session, form.required("id")?.parse()?).await?;
    Ok(navigate(Some(Tab::Chains.path()), "Deleted the chain."))
}
