//! The nodes and connections of a stored chain, with their counts.

use std::collections::{BTreeMap, BTreeSet};

use model::executor::NodeCounters;
use model::{Error, Result};
use serde_json::{Map, Value};
use services::ChainSnapshot;

use super::node_types::NodeType;

pub(super) struct Document {
    pub nodes: Vec<Node>,
    pub connections: Vec<Connection>,
    pub first: Option<usize>,
}

pub(super) struct Node {
    /// Outlasts changes of the chain, unlike `index`.
    pub id: u64,
    pub index: usize,
    pub name: String,
    /// The type as the file spells it.
    pub class: String,
    /// With masked secrets.
    pub configuration: Map<String, Value>,
    /// `None` while no executor reports.
    pub messages: Option<u64>,
    pub errors: Option<u64>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Connection {
    pub from: usize,
    pub to: usize,
    pub relation: String,
}

impl Document {
    /// `reports` has the counters of each executor.
    pub fn read(snapshot: &ChainSnapshot, reports: &[Vec<NodeCounters>]) -> Result<Self> {
        let file: Value = serde_json::from_str(&snapshot.file).map_err(Error::internal)?;
        let list = |pointer| file.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
        let mut sums = BTreeMap::<u64, (u64, u64)>::new();
        for counters in reports.iter().flatten() {
            let sum = sums.entry(counters.node).or_default();
            *sum = (sum.0.saturating_add(counters.messages), sum.1.saturating_add(counters.errors));
        }
        let nodes = list("/metadata/nodes").zip(&snapshot.nodes).enumerate().map(|(index, (node, id))| {
            let sum = (!reports.is_empty()).then(|| sums.get(&id.node).copied().unwrap_or_default());
            let (messages, errors) = sum.unzip();
            let configuration =
                node.get("configuration").and_then(Value::as_object).cloned().unwrap_or_default();
            let (name, class) = (text(node, "name"), text(node, "type"));
            Node { id: id.node, index, name, class, configuration, messages, errors }
        });
        let connections = list("/metadata/connections").filter_map(|connection| {
            let (from, to) = (index(connection.get("fromIndex"))?, index(connection.get("toIndex"))?);
            Some(Connection { from, to, relation: text(connection, "type") })
        });
        Ok(Self {
            nodes: nodes.collect(),
            connections: BTreeSet::from_iter(connections).into_iter().collect(),
            first: index(file.pointer("/metadata/firstNodeIndex")),
        })
    }

    /// The node that a URL names.
    pub fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id.to_string() == id)
    }
}

impl Node {
    /// The type as the manual names it. An unsupported one gets the words of its class.
    pub fn kind(&self) -> String {
        NodeType::find(&self.class).map_or_else(|| short_type(&self.class), |known| known.name.clone())
    }

    pub fn has_errors(&self) -> bool {
        self.errors.is_some_and(|errors| errors > 0)
    }
}

fn short_type(class: &str) -> String {
    let last = class.rsplit('.').next().unwrap_or(class);
    let Some(core) = last.strip_prefix("Tb").and_then(|rest| rest.strip_suffix("Node")) else {
        return last.to_owned();
    };
    let (mut words, mut previous) = (String::new(), ' ');
    let mut letters = core.chars().peekable();
    while let Some(letter) = letters.next() {
        let ends_acronym =
            previous.is_ascii_uppercase() && letters.peek().is_some_and(char::is_ascii_lowercase);
        if letter.is_ascii_uppercase() && (previous.is_ascii_lowercase() || ends_acronym) {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
        previous = letter;
    }
    words
}

fn text(object: &Value, key: &str) -> String {
    object.get(key).and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// The compiler also accepts `"1"` and `1.0`.
fn index(value: Option<&Value>) -> Option<usize> {
    let text = value.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))?;
    text.strip_suffix(".0").unwrap_or(&text).parse().ok()
}

#[cfg(test)]
mod tests {
    use model::rules::{NodeId, Uuid};

    use super::*;

    #[test]
    fn counts_are_summed_over_executors_and_unknown_without_any() {
        let (id, file) = (Uuid::default(), r#"{"metadata": {"nodes": [{}, {}]}}"#.to_owned());
        let nodes = [7, 8].map(|node| NodeId { chain: id, node }).into();
        let snapshot = ChainSnapshot { id, revision: 1, file, nodes };
        let counts = |reports: &[Vec<NodeCounters>]| {
            let nodes = Document::read(&snapshot, reports).unwrap().nodes;
            Vec::from_iter(nodes.iter().map(|node| node.messages.zip(node.errors)))
        };
        let report = vec![NodeCounters { node: 7, messages: 5, errors: 1 }];
        assert_eq!(counts(&[report.clone(), Vec::new(), report]), [Some((10, 2)), Some((0, 0))]);
        assert_eq!(counts(&[]), [None, None]);
    }

    #[test]
    fn types_are_shortened_to_words() {
        let types = ["a.TbSendSmsNode", "a.TbSendRPCReplyNode", "a.Own"].map(short_type);
        assert_eq!(types, ["send sms", "send rpc reply", "Own"]);
    }
}
