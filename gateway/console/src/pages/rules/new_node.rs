//! Adds a node: first its type is chosen, and then its name, its configuration and what leads to it.

use maud::{Html, html};
use services::{ChainChange, NewNode};

use super::document::Node;
use super::node_types::{GROUPS, NodeType};
use super::revision::{Revision, integer};
use super::{editor, relations};
use crate::web::{Form, Operator, Reply};

pub(super) const PATH: &str = "/console/chain/add";

/// The page that lists the types for a node that follows `after`.
pub(super) fn palette_href(revision: &Revision<'_>, after: Option<&Node>) -> String {
    href(revision, "choose", after)
}

fn href(revision: &Revision<'_>, kind: &str, after: Option<&Node>) -> String {
    match after {
        Some(node) => revision.href(&[("add", kind), ("after", &node.id.to_string())]),
        None => revision.href(&[("add", kind)]),
    }
}

/// The form for a node of the type `kind`, or the list of types if there is no such type.
pub(super) fn panel(revision: &Revision<'_>, kind: &str, after: Option<&Node>) -> Html {
    match NodeType::find(kind) {
        Some(kind) => {
            revision.panel(&format!("New node: {}", kind.name), &kind.summary, &form(revision, kind, after))
        }
        None => {
            let subtitle = after.map_or_else(String::new, |node| format!("After {}", node.name));
            revision.panel("Add a node", &subtitle, &palette(revision, after))
        }
    }
}

fn palette(revision: &Revision<'_>, after: Option<&Node>) -> Html {
    html! {
        input #type-search type="search" aria-label="Search the types" placeholder="Search the types" autocomplete="off";
        div #palette {
            @for group in GROUPS.iter() {
                section {
                    h3 { (group.title) }
                    @for kind in &group.types {
                        a href=(href(revision, &kind.name, after)) { strong { (kind.name) } " " span { (kind.summary) } }
                    }
                }
            }
            p.muted { "No type matches." }
        }
    }
}

fn form(revision: &Revision<'_>, kind: &NodeType, after: Option<&Node>) -> Html {
    let Revision { catalog, document, .. } = revision;
    let numbered = (2..=document.nodes.len() + 1).map(|number| format!("{} {number}", kind.name));
    let mut names = std::iter::once(kind.name.clone()).chain(numbered);
    let name = names.find(|name| document.nodes.iter().all(|node| node.name != *name));
    let mut configuration = kind.configuration.clone();
    let mut others =
        catalog.chains.iter().map(|chain| chain.name.as_str()).filter(|name| *name != revision.chain);
    if let Some(target) = configuration.get_mut("ruleChainId") {
        *target = others.next().unwrap_or_default().into();
    }
    let takes_input = kind.name != "generator";
    let after = after.filter(|_| takes_input);
    html! {
        form #node .stack method="post" action=(PATH) {
            (revision.fields(None))
            input type="hidden" name="index" value=(document.nodes.len());
            input type="hidden" name="type" value=(kind.name);
            div.rules-fields {
                label { "Node name" input name="title" value=[name] required autocomplete="off"; }
                @if let Some(node) = after {
                    input type="hidden" name="from" value=(node.index);
                    (relations::field(catalog, document, node))
                }
            }
            @if let Some(node) = after {
                p.muted { "It gets the messages that leave " (node.name) " by this relation." }
            } @else if takes_input {
                label {
                    input type="checkbox" name="first" value="true" checked[document.first.is_none()];
                    "Make it the first node"
                }
            }
            (editor::fields(&configuration, true))
            div data-output {}
            div.actions {
                button.primary { "Add to the chain" }
                a.button href=(palette_href(revision, after)) { "Choose another type" }
            }
        }
    }
}

pub(super) async fn submit(operator: Operator, form: Form) -> Reply {
    let (kind, name) = (form.required("type")?.to_owned(), form.required("title")?.trim().to_owned());
    let after = match form.get("from") {
        Some(_) => Some((integer(&form, "from")?, form.required("relation")?.to_owned())),
        None => None,
    };
    let (index, is_first) = (integer(&form, "index")?, form.flag("first")?);
    let change = Box::new(move |configuration| {
        ChainChange::Add(NewNode { kind, name, configuration, after, is_first })
    });
    editor::submit(&operator, &form, index, "Added the node.", change).await
}
