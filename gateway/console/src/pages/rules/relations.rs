//! The relations by which messages can leave a node.

use maud::{Html, html};
use serde_json::Value;

use super::catalog::Catalog;
use super::document::{Document, Node};
use super::editor::used_script;
use super::node_types::NodeType;

const FAILURE: &str = "Failure";
const SUGGESTIONS_MAX: usize = 40;

/// The field `relation`. It is a list if the node's type has fixed relations, and else a text with suggestions.
pub(super) fn field(catalog: &Catalog, document: &Document, node: &Node) -> Html {
    let known = NodeType::find(&node.class);
    let is_fixed = known.is_some_and(|known| !known.has_other_relations);
    let used = Vec::from_iter(document.connections.iter().filter(|connection| connection.from == node.index));
    let mut names = match known.map(|known| known.name.as_str()) {
        Some("switch") => {
            let script =
                used_script(&node.configuration).and_then(|key| node.configuration.get(key)?.as_str());
            quoted_texts(script.unwrap_or_default())
        }
        Some("rule chain") => outputs(catalog, node),
        _ => Vec::new(),
    };
    names.extend(known.iter().flat_map(|known| known.relations.iter().cloned()));
    names.extend(used.iter().filter(|_| !is_fixed).map(|connection| connection.relation.clone()));
    names.truncate(SUGGESTIONS_MAX);
    names.push(FAILURE.to_owned());
    let mut distinct = Vec::<String>::new();
    for name in names {
        if !distinct.iter().any(|other| other.eq_ignore_ascii_case(&name)) {
            distinct.push(name);
        }
    }
    let is_free = |name: &&String| {
        *name != FAILURE && !used.iter().any(|connection| connection.relation.eq_ignore_ascii_case(name))
    };
    let first = distinct.iter().find(is_free).or(distinct.first());
    html! {
        label {
            "Relation"
            @if is_fixed {
                select name="relation" {
                    @for name in &distinct { option value=(name) selected[Some(name) == first] { (name) } }
                }
            } @else {
                input name="relation" list="relations" value=[first] required autocomplete="off" spellcheck="false";
            }
        }
        @if !is_fixed { datalist #relations { @for name in &distinct { option value=(name) {} } } }
    }
}

/// The string literals of a script, among which are the relations that it returns.
fn quoted_texts(script: &str) -> Vec<String> {
    let code = script.lines().filter(|line| !line.trim_start().starts_with("//"));
    let literals = code.flat_map(|line| line.split(['\'', '"']).skip(1).step_by(2));
    literals.filter(|text| text.starts_with(char::is_alphanumeric)).map(str::to_owned).collect()
}

/// The names of the `output` nodes in the chain that `node` enters.
fn outputs(catalog: &Catalog, node: &Node) -> Vec<String> {
    let id = node.configuration.get("ruleChainId").and_then(|id| id.as_str()?.parse().ok());
    let called = id.and_then(|id| catalog.chain(id));
    let called: Value =
        called.and_then(|chain| serde_json::from_str(&chain.document.0).ok()).unwrap_or_default();
    let nodes = called.pointer("/metadata/nodes").and_then(Value::as_array).into_iter().flatten();
    let output = |node: &Value| {
        let is_output = NodeType::find(node.get("type")?.as_str()?)?.name == "output";
        node.get("name")?.as_str().filter(|_| is_output).map(str::to_owned)
    };
    nodes.filter_map(output).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_suggests_its_texts() {
        let script = "// it's\nreturn msg.t > 3 ? ['Too hot'] : [\"冷\", ''];";
        assert_eq!(quoted_texts(script), ["Too hot", "冷"]);
    }
}
