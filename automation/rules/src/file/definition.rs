//! The nodes and connections of a document, checked for their form.

use std::fmt;

use model::fields::Fields;
use model::rules::{Chain, ChainLevel, NodeId};
use model::{Code, Error, Result};
use serde_json::Value;

use super::Object;
use super::debug::DebugSettings;
use super::shapes::{Document, malformed};
use crate::context::NodeInfo;

const NODES_MAX: usize = 1_000;
const CONNECTIONS_MAX: usize = 10_000;
/// The longest name of a chain, a node or a relation.
pub(super) const NAME_BYTES_MAX: usize = 255;

/// The content of a chain. After a problem, it lacks the faulty nodes and connections.
pub(crate) struct Definition {
    pub first: Option<usize>,
    pub nodes: Vec<NodeDefinition>,
    pub connections: Vec<Connection>,
}

/// It has no `Debug`, because its configuration can hold secrets.
pub(crate) struct NodeDefinition {
    /// Its position in `nodes`.
    pub index: usize,
    pub kind: String,
    pub name: String,
    pub config: Object,
    pub version: u32,
    pub debug: DebugSettings,
    pub is_singleton: bool,
    pub queue_name: Option<String>,
}

pub(crate) struct Connection {
    pub from: usize,
    pub to: usize,
    pub relation: String,
}

/// What an import has to say.
#[derive(Default)]
pub(super) struct Findings {
    pub problems: Vec<Error>,
    /// The warnings about nodes that have become stubs. They are listed first.
    pub stubs: Vec<String>,
    pub warnings: Vec<String>,
}

impl Findings {
    /// The value, or `None` after noting the problem.
    pub(super) fn check<T>(&mut self, result: Result<T>) -> Option<T> {
        result.map_err(|problem| self.problems.push(problem)).ok()
    }

    /// Adds the findings about one of several chains.
    pub(super) fn append(&mut self, other: Self, chain: Option<&str>) {
        let place = chain.map(|name| format!("in chain {name}"));
        let warning = |text: String| match &place {
            Some(place) => format!("{place}: {text}"),
            None => text,
        };
        let problem = |error: Error| match &place {
            Some(place) => error.about(place),
            None => error,
        };
        self.problems.extend(other.problems.into_iter().map(problem));
        self.stubs.extend(other.stubs.into_iter().map(warning));
        self.warnings.extend(other.warnings.into_iter().map(warning));
    }

    /// Reads each object of an array.
    fn each<T>(
        &mut self,
        path: &str,
        items: Vec<Value>,
        read: impl Fn(usize, &mut Fields) -> Result<T>,
    ) -> Vec<T> {
        let one = |(index, item)| {
            let path = format!("{path}[{index}]");
            let Value::Object(members) = item else {
                return self.check(Err(malformed(format_args!("{path} must be an object"))));
            };
            let mut fields = Fields::new(Code::ChainFile, path, members);
            let value = self.check(read(index, &mut fields))?;
            self.warnings.extend(fields.finish());
            Some(value)
        };
        items.into_iter().enumerate().filter_map(one).collect()
    }
}

impl Definition {
    pub(crate) fn of_stored(chain: &Chain) -> Result<Self> {
        let mut findings = Findings::default();
        let definition = Self::parse(&Document::of_stored(chain)?, &mut findings);
        findings.problems.into_iter().next().map_or(Ok(definition), Err)
    }

    pub(super) fn parse(document: &Document, findings: &mut Findings) -> Self {
        let path = &document.metadata_path;
        let mut fields = Fields::new(Code::ChainFile, path.clone(), document.metadata.clone());
        if !fields.has("nodes") {
            fields.warn("nodes", "is not set, so the chain does nothing");
        }
        let nodes = findings.check(array(&mut fields, "nodes", NODES_MAX));
        let connections =
            findings.check(array(&mut fields, "connections", CONNECTIONS_MAX)).unwrap_or_default();
        // Without the nodes, every index would be one more problem.
        let count = nodes.as_ref().map_or(usize::MAX, Vec::len);
        let first = findings.check(node_index(&mut fields, "firstNodeIndex", count));
        if first == Some(None) && nodes.as_ref().is_some_and(|nodes| !nodes.is_empty()) {
            fields.warn("firstNodeIndex", "is not set, so a message that enters the chain reaches no node");
        }
        fields.ignore(&["notes"]);
        findings.warnings.extend(fields.finish());
        Self {
            first: first.flatten(),
            nodes: findings.each(&format!("{path}.nodes"), nodes.unwrap_or_default(), NodeDefinition::read),
            connections: findings.each(&format!("{path}.connections"), connections, |_, fields| {
                Connection::read(fields, count)
            }),
        }
    }
}

impl NodeDefinition {
    fn read(index: usize, fields: &mut Fields) -> Result<Self> {
        let (kind, name) = (name(fields, "type")?, name(fields, "name")?);
        let config = match fields.value("configuration") {
            Some(Value::Object(config)) => config,
            Some(_) => return Err(fields.invalid("configuration", "must be an object")),
            None => Object::new(),
        };
        let old_queue_name = match config.get("queueName") {
            None | Some(Value::Null) => None,
            Some(Value::String(name)) => Some(name.clone()).filter(|name| !name.is_empty()),
            Some(_) => return Err(fields.invalid("configuration.queueName", "must be a string")),
        };
        fields.ignore(&["additionalInfo"]);
        Ok(Self {
            index,
            kind,
            name,
            config,
            version: fields.integer("configurationVersion", 0..=u32::MAX)?.unwrap_or(0),
            debug: DebugSettings::read(fields)?,
            is_singleton: fields.boolean("singletonMode")?.unwrap_or(false),
            queue_name: fields.text("queueName")?.or(old_queue_name),
        })
    }

    pub(crate) fn info(&self, id: NodeId, chain_name: &str, level: ChainLevel) -> NodeInfo {
        let (name, queue_name) = (self.name.clone(), self.queue_name.clone());
        NodeInfo { id, name, chain_name: chain_name.to_owned(), level, queue_name }
    }
}

impl fmt::Display for NodeDefinition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rule node \"{}\" (nodes[{}], {})", self.name, self.index, self.kind)
    }
}

impl Connection {
    fn read(fields: &mut Fields, nodes: usize) -> Result<Self> {
        let mut end = |key| node_index(fields, key, nodes)?.ok_or_else(|| fields.invalid(key, "is required"));
        Ok(Self { from: end("fromIndex")?, to: end("toIndex")?, relation: name(fields, "type")? })
    }
}

pub(super) fn name(fields: &mut Fields, key: &str) -> Result<String> {
    let name = fields.required_text(key)?;
    if name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        return Err(fields.invalid(
            key,
            format_args!("must have at most {NAME_BYTES_MAX} bytes and no control character"),
        ));
    }
    Ok(name)
}

fn array(fields: &mut Fields, key: &str, max: usize) -> Result<Vec<Value>> {
    match fields.value(key) {
        None => Ok(Vec::new()),
        Some(Value::Array(items)) if items.len() <= max => Ok(items),
        Some(_) => Err(fields.invalid(key, format_args!("must be an array of at most {max} objects"))),
    }
}

fn node_index(fields: &mut Fields, key: &str, nodes: usize) -> Result<Option<usize>> {
    match fields.integer(key, 0..=u32::MAX)?.map(|index| index as usize) {
        Some(index) if index >= nodes => {
            Err(fields
                .invalid(key, format_args!("is {index}, but the chain has {nodes} nodes, counted from 0")))
        }
        index => Ok(index),
    }
}
