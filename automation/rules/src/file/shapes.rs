//! Splits a file of any shape, or an array of files, into one document for each chain.

use std::fmt::Display;

use model::rules::{CHAIN_LEVEL_KEY, Chain};
use model::{Code, Error, Result};
use serde_json::{Value, json};

use super::Object;
use crate::node_types::CLASS_PREFIX;
use crate::nodes::flow::{RULE_CHAIN_CLASS, TARGET_KEY};

/// The member of a stored header with the id that the chain had in its file.
pub(super) const EXTERNAL_ID: &str = "externalId";
const CHAINS_MAX: usize = 1_000;
/// The start of the name of a node that stands for an entry of `ruleChainConnections`. A number follows.
const UPGRADED_NAME: &str = "Rule chain ";
/// The members of a header, for a file that has them beside its nodes.
const HEADER_KEYS: [&str; 7] = ["id", "name", "type", "root", "debugMode", "configuration", "additionalInfo"];
/// The members that belong to the server that has exported a chain or a node.
const FOREIGN_KEYS: [&str; 9] = [
    "id",
    EXTERNAL_ID,
    "tenantId",
    "createdTime",
    "version",
    "firstRuleNodeId",
    "ruleChainId",
    "root",
    CHAIN_LEVEL_KEY,
];

/// One chain of a file.
pub(super) struct Document {
    pub header: Object,
    pub metadata: Object,
    /// The JSON paths of the two in the file.
    pub header_path: String,
    pub metadata_path: String,
}

pub(super) fn malformed(problem: impl Display) -> Error {
    Error::with(Code::ChainFile, problem)
}

/// Reads `"id"` or `{"id": "id"}`.
pub(super) fn id_text(value: Option<&Value>) -> Option<&str> {
    value.and_then(|value| value.get("id").unwrap_or(value).as_str())
}

/// Whether a node has the name that [`Document::upgrade_chain_connections`] gives.
pub(super) fn is_upgraded_connection(name: &str) -> bool {
    name.strip_prefix(UPGRADED_NAME).is_some_and(|number| number.parse::<usize>().is_ok())
}

/// Makes one text for an import from files, each with the name that errors give it.
///
/// # Errors
/// A file is not JSON, or has none of the shapes of a rule chain file.
pub fn join_files(files: &[(&str, String)]) -> Result<String> {
    let read = |(name, text): &(&str, String)| {
        let checked = parse(text).and_then(|json| split_json(json.clone()).map(|_| json));
        checked.map_err(|error| error.located(format!("in {name}")))
    };
    let mut all = Vec::new();
    for file in files {
        match read(file)? {
            Value::Array(files) => all.extend(files),
            file => all.push(file),
        }
    }
    Ok(Value::Array(all).to_string())
}

/// The chains of `file`. A problem of its outline ends the import, because the chains cannot be told apart.
pub(super) fn split(file: &str) -> Result<Vec<Document>> {
    split_json(parse(file)?)
}

fn parse(file: &str) -> Result<Value> {
    serde_json::from_str(file.trim_start_matches('\u{feff}'))
        .map_err(|error| malformed(format_args!("not valid JSON: {error}")))
}

fn split_json(json: Value) -> Result<Vec<Document>> {
    let files = match json {
        Value::Array(files) if !files.is_empty() => files,
        file => return split_one(file),
    };
    let mut documents = Vec::new();
    for (number, file) in (1_usize..).zip(files) {
        documents.extend(split_one(file).map_err(|error| error.about(format_args!("in file {number}")))?);
        if documents.len() > CHAINS_MAX {
            return Err(Error::with(
                Code::RuleLimit,
                format_args!("the files have more than {CHAINS_MAX} chains"),
            ));
        }
    }
    Ok(documents)
}

fn split_one(file: Value) -> Result<Vec<Document>> {
    let mut root = match file {
        Value::Object(root) => root,
        _ => Object::new(),
    };
    if root.contains_key("nodes") && !root.contains_key("ruleChain") {
        return Ok(vec![Document::of_metadata(root)]);
    }
    if root.contains_key("ruleChains") {
        return split_bulk(array(&mut root, "ruleChains")?, array(&mut root, "metadata")?);
    }
    let shapes = [("ruleChain", "metadata"), ("entity", "metaData")];
    let (header, metadata) =
        shapes.into_iter().find(|(header, _)| root.contains_key(*header)).ok_or_else(|| {
            malformed("expected an object with the member ruleChain, ruleChains, entity or nodes")
        })?;
    Ok(vec![Document::new(
        (header.to_owned(), root.remove(header)),
        (metadata.to_owned(), root.remove(metadata)),
    )?])
}

fn array(root: &mut Object, key: &str) -> Result<Vec<Value>> {
    match root.remove(key) {
        Some(Value::Array(items)) if items.len() > CHAINS_MAX => {
            Err(Error::with(Code::RuleLimit, format_args!("{key} has more than {CHAINS_MAX} entries")))
        }
        Some(Value::Array(items)) if !items.is_empty() => Ok(items),
        _ => Err(malformed(format_args!("{key} must be an array that is not empty"))),
    }
}

/// Entries without ids are paired in order.
fn split_bulk(headers: Vec<Value>, metadata: Vec<Value>) -> Result<Vec<Document>> {
    let mut unused: Vec<_> = metadata.into_iter().enumerate().collect();
    let mut documents = Vec::new();
    for (index, header) in headers.into_iter().enumerate() {
        let id = id_text(header.get("id"));
        let found = unused.iter().position(|(_, metadata)| id_text(metadata.get("ruleChainId")) == id);
        let (position, metadata) = found.map(|found| unused.remove(found)).ok_or_else(|| {
            malformed(format_args!("no entry of metadata has ruleChains[{index}].id as its ruleChainId"))
        })?;
        let header = (format!("ruleChains[{index}]"), Some(header));
        documents.push(Document::new(header, (format!("metadata[{position}]"), Some(metadata)))?);
    }
    match unused.first() {
        Some((index, _)) => {
            Err(malformed(format_args!("metadata[{index}] belongs to no entry of ruleChains")))
        }
        None => Ok(documents),
    }
}

impl Document {
    fn new(header: (String, Option<Value>), metadata: (String, Option<Value>)) -> Result<Self> {
        let object = |(path, value)| match value {
            Some(Value::Object(members)) => Ok((path, members)),
            _ => Err(malformed(format_args!("{path} must be an object"))),
        };
        let ((header_path, header), (metadata_path, metadata)) = (object(header)?, object(metadata)?);
        Ok(Self { header, metadata, header_path, metadata_path })
    }

    /// A chain's metadata alone, as the REST API returns it. It has no name unless somebody has added one.
    fn of_metadata(mut metadata: Object) -> Self {
        let mut header = Object::from_iter(HEADER_KEYS.iter().filter_map(|key| metadata.remove_entry(*key)));
        if let Some(id) = metadata.get("ruleChainId") {
            header.entry("id").or_insert_with(|| id.clone());
        }
        Self { header, metadata, header_path: "ruleChain".to_owned(), metadata_path: "metadata".to_owned() }
    }

    pub(super) fn of_stored(chain: &Chain) -> Result<Self> {
        let document = split(&chain.document.0)?.pop();
        document.ok_or_else(|| Error::internal(format_args!("the stored chain is empty: id={}", chain.id)))
    }

    pub(super) fn into_json(self) -> Value {
        json!({"ruleChain": self.header, "metadata": self.metadata})
    }

    /// The ids by which other chains of the same origin refer to this one.
    pub(super) fn foreign_ids(&self) -> impl Iterator<Item = &str> {
        ["id", EXTERNAL_ID].into_iter().filter_map(|key| id_text(self.header.get(key)))
    }

    pub(super) fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Object> {
        let nodes = self.metadata.get_mut("nodes").and_then(Value::as_array_mut);
        nodes.into_iter().flatten().filter_map(Value::as_object_mut)
    }

    /// Removes what belongs to the exporting server.
    pub(super) fn remove_foreign_members(&mut self) {
        let remove = |object: &mut Object| object.retain(|key, _| !FOREIGN_KEYS.contains(&key.as_str()));
        remove(&mut self.header);
        remove(&mut self.metadata);
        self.nodes_mut().for_each(remove);
    }

    /// Turns each entry of the old `ruleChainConnections` into a `rule chain` node and a connection to it.
    pub(super) fn upgrade_chain_connections(&mut self, problems: &mut Vec<Error>) {
        let path = format!("{}.ruleChainConnections", self.metadata_path);
        let entries = match self.metadata.remove("ruleChainConnections") {
            None | Some(Value::Null) => return,
            Some(Value::Array(entries)) => entries,
            Some(_) => return problems.push(malformed(format_args!("{path} must be an array"))),
        };
        let count = self.metadata.get("nodes").and_then(Value::as_array).map_or(0, Vec::len);
        let mut to = count;
        for (index, entry) in entries.iter().enumerate() {
            let from = entry.get("fromIndex").and_then(Value::as_u64).filter(|from| *from < count as u64);
            let relation = entry.get("type").and_then(Value::as_str).filter(|text| !text.is_empty());
            let (Some(from), Some(relation), Some(target)) =
                (from, relation, id_text(entry.get("targetRuleChainId")))
            else {
                let needs = "needs a fromIndex of one of the nodes, a type and a targetRuleChainId";
                problems.push(malformed(format_args!("{path}[{index}] {needs}")));
                continue;
            };
            let node = json!({
                "type": format!("{CLASS_PREFIX}{RULE_CHAIN_CLASS}"),
                "name": format!("{UPGRADED_NAME}{}", index + 1),
                "configuration": {TARGET_KEY: target},
                "additionalInfo": entry.get("additionalInfo"),
            });
            self.append("nodes", node);
            self.append("connections", json!({"fromIndex": from, "toIndex": to, "type": relation}));
            to += 1;
        }
    }

    /// A member that is not an array is left for the parser to report.
    fn append(&mut self, key: &str, item: Value) {
        match self.metadata.entry(key).or_insert(Value::Null) {
            Value::Array(items) => items.push(item),
            absent @ Value::Null => *absent = json!([item]),
            _ => {}
        }
    }
}
