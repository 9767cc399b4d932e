//! A node's place in its chain: its connections, its name, whether it comes first, and its removal.

use maud::{Html, html};
use model::{Code, Error};
use services::{ChainChange, NodeConnection};

use super::document::{Document, Node};
use super::revision::{self, Revision, integer};
use super::{editor, new_node, relations};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) const PATH: &str = "/console/chain/change";

pub(super) fn forms(revision: &Revision<'_>, node: &Node, target: Option<&Node>) -> Html {
    let document = revision.document;
    let own = document.connections.iter().filter(|connection| connection.from == node.index);
    let own = Vec::from_iter(
        own.filter_map(|connection| Some((&connection.relation, document.nodes.get(connection.to)?))),
    );
    let others = Vec::from_iter(document.nodes.iter().filter(|other| other.index != node.index));
    let is_first = document.first == Some(node.index);
    html! {
        div.chain-part.stack role="group" aria-labelledby="connections-title" {
            h3 #connections-title { "Connections" }
            @if own.is_empty() { p.muted { "Messages end at this node." } }
            @for (relation, to) in own {
                form.chain-connection method="post" action=(PATH) {
                    (revision.fields(Some(node)))
                    input type="hidden" name="relation" value=(relation);
                    input type="hidden" name="to" value=(to.index);
                    span { span.muted { (relation) " → " } a href=(editor::href(revision.chain, to.id, &[])) { (to.name) } }
                    button name="change" value="disconnect" aria-label={ "Disconnect " (relation) " from " (to.name) } {
                        "Disconnect"
                    }
                }
            }
            @if !others.is_empty() {
                form #connect .rules-fields method="post" action=(PATH) data-is-wanted[target.is_some()] {
                    (revision.fields(Some(node)))
                    (relations::field(revision.catalog, document, node))
                    label {
                        "To node"
                        select name="to" required {
                            option value="" { "Choose…" }
                            @for other in others {
                                option value=(other.index) selected[target.is_some_and(|to| to.index == other.index)] {
                                    (other.name) " (" (other.kind()) ")"
                                }
                            }
                        }
                    }
                    button.primary[target.is_some()] name="change" value="connect" { "Connect" }
                }
            }
            div { a.button href=(new_node::palette_href(revision, Some(node))) { "Add a node after it" } }
        }
        div.chain-part.stack {
            form.rules-fields method="post" action=(PATH) {
                (revision.fields(Some(node)))
                label { "Node name" input name="title" value=(node.name) required autocomplete="off"; }
                button name="change" value="rename"
                    data-confirm="Rename the node? It loses its counts and stored state, such as delayed messages." {
                    "Rename"
                }
            }
            form.actions method="post" action=(PATH) {
                (revision.fields(Some(node)))
                @if !is_first { button name="change" value="first" { "Make it the first node" } }
                button.danger name="change" value="remove" data-confirm=(removal_question(document, node)) { "Remove node" }
            }
        }
    }
}

fn removal_question(document: &Document, node: &Node) -> String {
    let mut question = format!("Remove the node {}, with its configuration and connections?", node.name);
    if document.first == Some(node.index) {
        question.push_str(" It is the first node, so messages reach no node until you choose another.");
    }
    let mut later = document.nodes.iter().skip(node.index + 1);
    if later.any(|other| other.name == node.name && other.kind() == node.kind()) {
        question.push_str(
            " The next node of this name and type gets its stored state, such as delayed messages.",
        );
    }
    question
}

pub(super) async fn submit(operator: Operator, form: Form) -> Reply {
    let index = integer(&form, "index")?;
    let connection = || {
        let relation = form.required("relation")?.to_owned();
        integer(&form, "to").map(|to| NodeConnection { from: index, to, relation })
    };
    let (change, done) = match form.required("change")? {
        "connect" => (ChainChange::Connect(connection()?), "Connected."),
        "disconnect" => (ChainChange::Disconnect(connection()?), "Disconnected."),
        "rename" => {
            (ChainChange::Rename { index, name: form.required("title")?.trim().to_owned() }, "Renamed.")
        }
        "first" => (ChainChange::SetFirst(index), "Messages now enter the chain at this node."),
        "remove" => (ChainChange::Remove(index), "Removed the node."),
        other => {
            let error = Error::with(Code::InvalidParameters, format_args!("change={other:.64}"));
            return Err(error.hint("write connect, disconnect, rename, first or remove").into());
        }
    };
    let selected = (!matches!(change, ChainChange::Remove(_))).then_some(index);
    let warnings = revision::save(&operator, &form, change).await?;
    let notice = selected.map_or_else(|| done.to_owned(), |index| revision::notice(done, &warnings, index));
    Ok(navigate(Some(&revision::next_page(&operator, &form, selected).await?), &notice))
}
