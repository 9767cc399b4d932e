//! The limits of a file and of its chains. The sizes repeat those of the mnode, so that a check needs no server.

use model::rules::Chain;
use model::{Code, Error, Result};
use serde_json::Value;

/// The most bytes in a file, and in the stored documents of all chains together.
const CHAINS_BYTES_MAX: usize = 8 << 20;
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// The levels of arrays and objects in a stored document. The JSON parser reads 127, and a bulk export adds one.
const DEPTH_MAX: usize = 100;
/// The levels around a node: the document, `metadata` and `nodes`.
const LEVELS_AROUND_NODE: usize = 3;

pub(super) fn check_file(file: &str) -> Result<()> {
    check_bytes("the file", file.len(), CHAINS_BYTES_MAX, "import its chains one by one")
}

pub(super) fn check_document(document: &str) -> Result<()> {
    check_bytes("the rule chain", document.len(), DOCUMENT_BYTES_MAX, "divide it into several chains")
}

/// The stored documents can be larger than their file.
pub(super) fn check_total(chains: &[Chain]) -> Result<()> {
    let bytes = chains.iter().map(|chain| chain.document.0.len()).sum();
    check_bytes("the stored form of the chains", bytes, CHAINS_BYTES_MAX, "remove a chain from the file")
}

pub(super) fn check_depth(document: &Value) -> Result<()> {
    if !is_deeper(document, DEPTH_MAX) {
        return Ok(());
    }
    let mut nodes = document.pointer("/metadata/nodes").and_then(Value::as_array).into_iter().flatten();
    let node = nodes.position(|node| is_deeper(node, DEPTH_MAX - LEVELS_AROUND_NODE));
    let place = node.map_or_else(|| "the rule chain".to_owned(), |index| format!("nodes[{index}]"));
    Err(Error::with(Code::RuleLimit, format_args!("{place} is nested too deeply: depth_max={DEPTH_MAX}"))
        .hint("use fewer levels of arrays and objects"))
}

fn is_deeper(value: &Value, levels: usize) -> bool {
    match value {
        Value::Array(items) => levels == 0 || items.iter().any(|item| is_deeper(item, levels - 1)),
        Value::Object(members) => levels == 0 || members.values().any(|member| is_deeper(member, levels - 1)),
        _ => false,
    }
}

fn check_bytes(what: &str, bytes: usize, bytes_max: usize, hint: &str) -> Result<()> {
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(Error::with(Code::RuleLimit, format_args!("{what} has bytes={bytes} bytes_max={bytes_max}"))
        .hint(hint))
}
