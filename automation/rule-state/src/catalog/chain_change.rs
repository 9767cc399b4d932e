//! One change of a chain's document. Members that it does not concern stay as they are, also unknown ones.

use model::{Code, Error, Result};
use serde_json::{Value, json};

use super::Object;

const FIRST_KEY: &str = "firstNodeIndex";
const END_KEYS: [&str; 2] = ["fromIndex", "toIndex"];

/// A change of a chain. Nodes are given by position. It has no `Debug`, because it can hold secrets.
pub enum ChainChange {
    /// Replaces a node's configuration. The node keeps its id and its stored state.
    Configure {
        /// The node.
        index: usize,
        /// `***` keeps a stored secret.
        configuration: Object,
    },
    /// Appends a node.
    Add(NewNode),
    /// Gives a node another name, and so another id.
    Rename {
        /// The node.
        index: usize,
        /// No other node may have it.
        name: String,
    },
    /// Removes a node and its connections.
    Remove(usize),
    /// Makes a node the one that messages enter first.
    SetFirst(usize),
    /// Adds a connection, unless the chain has it.
    Connect(NodeConnection),
    /// Removes a connection.
    Disconnect(NodeConnection),
}

/// A node to add. It has no `Debug`, because it can hold secrets.
pub struct NewNode {
    /// Its type, as a file spells it.
    pub kind: String,
    /// No other node may have it.
    pub name: String,
    /// Its configuration.
    pub configuration: Object,
    /// The node and the relation that lead to it.
    pub after: Option<(usize, String)>,
    /// Whether it becomes the first node.
    pub is_first: bool,
}

/// A connection between two nodes, which are given by position.
#[derive(Clone, Debug)]
pub struct NodeConnection {
    /// Where it starts.
    pub from: usize,
    /// Where it ends.
    pub to: usize,
    /// The relation of the messages that follow it.
    pub relation: String,
}

impl ChainChange {
    /// Whether it gives a node a configuration. Such a change moves and renames no node.
    pub(super) const fn configures(&self) -> bool {
        matches!(self, Self::Configure { .. } | Self::Add(_))
    }

    /// Changes the `metadata` of a document. The compiler checks the result.
    pub(super) fn apply(self, metadata: &mut Object) -> Result<()> {
        let mut graph = Graph {
            nodes: take_array(metadata, "nodes"),
            connections: take_array(metadata, "connections"),
            first: position(metadata.get(FIRST_KEY)),
        };
        match self {
            Self::Configure { index, configuration } => {
                graph.set(index, "configuration", configuration.into())?
            }
            Self::Add(node) => graph.add(node)?,
            Self::Rename { index, name } => {
                graph.check_name(&name, index)?;
                graph.set(index, "name", name.into())?;
            }
            Self::Remove(index) => graph.remove(index)?,
            Self::SetFirst(index) => graph.first = Some(index),
            Self::Connect(connection) => graph.connect(&connection),
            Self::Disconnect(connection) => graph.connections.retain(|stored| !connection.is(stored)),
        }
        metadata.insert("nodes".to_owned(), graph.nodes.into());
        metadata.insert("connections".to_owned(), graph.connections.into());
        metadata.insert(FIRST_KEY.to_owned(), graph.first.into());
        Ok(())
    }
}

impl NodeConnection {
    fn is(&self, stored: &Value) -> bool {
        let relation = stored.get("type").and_then(Value::as_str).unwrap_or_default();
        ends(stored) == [Some(self.from), Some(self.to)] && relation.eq_ignore_ascii_case(&self.relation)
    }
}

struct Graph {
    nodes: Vec<Value>,
    connections: Vec<Value>,
    first: Option<usize>,
}

impl Graph {
    fn set(&mut self, index: usize, key: &str, value: Value) -> Result<()> {
        let node = self.nodes.get_mut(index).and_then(Value::as_object_mut).ok_or_else(|| no_node(index))?;
        node.insert(key.to_owned(), value);
        Ok(())
    }

    /// A node's id comes from its name, so a second node of that name could take over the state of the first.
    fn check_name(&self, name: &str, own: usize) -> Result<()> {
        let mut others = self.nodes.iter().enumerate().filter(|(index, _)| *index != own);
        if others.any(|(_, node)| node.get("name").and_then(Value::as_str) == Some(name)) {
            return Err(Error::text(Code::RuleExists, format!("the chain already has a node named {name}"))
                .hint("choose another name"));
        }
        Ok(())
    }

    fn add(&mut self, NewNode { kind, name, configuration, after, is_first }: NewNode) -> Result<()> {
        let index = self.nodes.len();
        self.check_name(&name, index)?;
        self.nodes.push(json!({"type": kind, "name": name, "configuration": configuration}));
        if let Some((from, relation)) = after {
            self.connect(&NodeConnection { from, to: index, relation });
        }
        if is_first {
            self.first = Some(index);
        }
        Ok(())
    }

    fn remove(&mut self, index: usize) -> Result<()> {
        if index >= self.nodes.len() {
            return Err(no_node(index));
        }
        self.nodes.remove(index);
        let moved = |other: usize| other - usize::from(other > index);
        self.first = self.first.filter(|first| *first != index).map(moved);
        self.connections.retain(|connection| !ends(connection).contains(&Some(index)));
        for connection in &mut self.connections {
            for key in END_KEYS {
                if let (Some(old), Some(end)) = (position(connection.get(key)), connection.get_mut(key)) {
                    *end = moved(old).into();
                }
            }
        }
        Ok(())
    }

    fn connect(&mut self, new: &NodeConnection) {
        if !self.connections.iter().any(|stored| new.is(stored)) {
            self.connections.push(json!({"fromIndex": new.from, "toIndex": new.to, "type": new.relation}));
        }
    }
}

fn take_array(metadata: &mut Object, key: &str) -> Vec<Value> {
    metadata.get_mut(key).and_then(Value::as_array_mut).map(std::mem::take).unwrap_or_default()
}

fn ends(connection: &Value) -> [Option<usize>; 2] {
    END_KEYS.map(|key| position(connection.get(key)))
}

/// The compiler also accepts `"1"` and `1.0`.
fn position(value: Option<&Value>) -> Option<usize> {
    let text = value.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))?;
    text.trim().parse::<f64>().ok()?.to_string().parse().ok()
}

fn no_node(index: usize) -> Error {
    Error::with(Code::RuleNotExist, format_args!("nodes[{index}]"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(change: ChainChange) -> Result<Value> {
        let mut metadata = json!({
            "firstNodeIndex": "1",
            "notes": ["kept"],
            "nodes": [{"name": "a"}, {"name": "b", "own": 1}, {"name": "c"}],
            "connections": [
                {"fromIndex": 0, "toIndex": 1, "type": "True"},
                {"fromIndex": "1", "toIndex": 2.0, "type": "Success", "own": 2},
            ],
        });
        change.apply(metadata.as_object_mut().unwrap()).map(|()| metadata)
    }

    #[test]
    fn removing_a_node_renumbers_the_rest_and_keeps_unknown_members() {
        let expected = json!({
            "firstNodeIndex": 0,
            "notes": ["kept"],
            "nodes": [{"name": "b", "own": 1}, {"name": "c"}],
            "connections": [{"fromIndex": 0, "toIndex": 1, "type": "Success", "own": 2}],
        });
        assert_eq!(changed(ChainChange::Remove(0)).unwrap(), expected);
        let without_first = changed(ChainChange::Remove(1)).unwrap();
        assert_eq!((&without_first[FIRST_KEY], &without_first["connections"]), (&Value::Null, &json!([])));
        assert_eq!(changed(ChainChange::Remove(3)).unwrap_err().code(), Code::RuleNotExist);
    }

    #[test]
    fn a_connection_is_found_in_any_spelling() {
        let count = |change| changed(change).unwrap()["connections"].as_array().unwrap().len();
        let by = |relation: &str| NodeConnection { from: 1, to: 2, relation: relation.to_owned() };
        assert_eq!(count(ChainChange::Connect(by("success"))), 2);
        assert_eq!(count(ChainChange::Connect(by("Failure"))), 3);
        assert_eq!(count(ChainChange::Disconnect(by("Success"))), 1);
    }

    #[test]
    fn a_name_that_another_node_has_is_refused() {
        let rename = |name: &str| changed(ChainChange::Rename { index: 1, name: name.to_owned() });
        assert_eq!(rename("a").unwrap_err().code(), Code::RuleExists);
        assert_eq!(rename("d").unwrap()["nodes"][1], json!({"name": "d", "own": 1}));
    }
}
