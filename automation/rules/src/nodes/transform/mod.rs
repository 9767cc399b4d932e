//! Nodes that change a message without a script.

mod change_originator;
mod copy_keys;
mod delete_keys;
mod json_path;
mod rename_keys;
mod split_array;
#[cfg(test)]
mod tests;
mod to_email;

use model::Result;
use model::fields::Fields;
use regex::{RegexBuilder, RegexSet, RegexSetBuilder};

use super::common::config::Part;
use crate::NodeType;

/// The most memory for the compiled patterns of one node.
const PATTERNS_BYTES_MAX: usize = 2 << 20;

pub(crate) const TYPES: &[NodeType] = &[
    NodeType {
        class: "transform.TbChangeOriginatorNode",
        alias: "change originator",
        build: change_originator::build,
    },
    NodeType { class: "transform.TbCopyKeysNode", alias: "copy key-value pairs", build: copy_keys::build },
    NodeType {
        class: "transform.TbDeleteKeysNode",
        alias: "delete key-value pairs",
        build: delete_keys::build,
    },
    NodeType { class: "transform.TbRenameKeysNode", alias: "rename keys", build: rename_keys::build },
    NodeType { class: "transform.TbJsonPathNode", alias: "json path", build: json_path::build },
    NodeType { class: "transform.TbSplitArrayMsgNode", alias: "split array", build: split_array::build },
    NodeType { class: "mail.TbMsgToEmailNode", alias: "to email", build: to_email::build },
];

/// Reads the part whose keys a node selects.
fn source(config: &mut Fields, key: &str) -> Result<Part> {
    // Version 1 of the node that deletes keys has a name of its own for it.
    let old_key = if config.has("dataToFetch") { "dataToFetch" } else { "fromMetadata" };
    Ok(Part::read(config, key, old_key, Part::Metadata)?.unwrap_or(Part::Data))
}

/// Reads `keys`: regular expressions that must match a whole key.
fn key_patterns(config: &mut Fields) -> Result<RegexSet> {
    let patterns = config.texts("keys")?.unwrap_or_default();
    let too_large = || config.invalid("keys", "has regular expressions that are too large");
    // Each is checked alone, because the parentheses around it could complete an invalid one.
    for (index, pattern) in patterns.iter().enumerate() {
        match RegexBuilder::new(pattern).size_limit(PATTERNS_BYTES_MAX).build() {
            Ok(_) => {}
            Err(regex::Error::CompiledTooBig(_)) => return Err(too_large()),
            Err(_) => {
                let error =
                    config.invalid(&format!("keys[{index}]"), "is not a supported regular expression");
                return Err(
                    error.hint("escape special characters; look-around and backreferences are not supported")
                );
            }
        }
    }
    let whole = patterns.iter().map(|pattern| format!(r"\A(?:{pattern})\z"));
    RegexSetBuilder::new(whole).size_limit(PATTERNS_BYTES_MAX).build().map_err(|_| too_large())
}
