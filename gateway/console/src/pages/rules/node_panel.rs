//! The panel of a selected node: its configuration, and its place in the chain.

use maud::{Html, html};

use super::document::Node;
use super::node_types::NodeType;
use super::revision::Revision;
use super::{connections, editor};

/// The panel of a selected node. `target` is preselected for a new connection.
pub(super) fn panel(revision: &Revision<'_>, node: &Node, target: Option<&Node>) -> Html {
    let may_save = revision.catalog.may_import;
    let subtitle = match NodeType::find(&node.class) {
        Some(known) => format!("{} · {}", known.name, known.summary),
        None => format!("{} · Not supported: every message leaves by Failure", node.class),
    };
    let content = html! {
        form #node .stack method="post" action=(editor::PATH) {
            (revision.fields(Some(node)))
            (editor::fields(&node.configuration, may_save))
            div data-output {}
            div { @if may_save { button.primary { "Save" } } @else { span.muted { "Saving needs CREATE INTEGRATION." } } }
        }
        @if may_save { (connections::forms(revision, node, target)) }
    };
    revision.panel(&node.name, &subtitle, &content)
}
