//! Builds the nodes of a definition, and gives them their ids.

use std::collections::BTreeMap;

use model::fields::Fields;
use model::rules::{NodeId, Uuid};
use model::{Code, Error, Result};

use super::definition::{Definition, NodeDefinition};
use super::foreign::is_foreign;
use crate::context::NodeInfo;
use crate::journal::stable_hash;
use crate::node::Node;
use crate::node_types::NodeTypes;

/// Builds a node, and returns it with its warnings. Errors and warnings name the node.
pub(crate) fn build_node(
    node: &NodeDefinition,
    info: &NodeInfo,
    types: &NodeTypes,
) -> Result<(Box<dyn Node>, Vec<String>)> {
    let mut config = Fields::new(Code::NodeConfig, "configuration".to_owned(), node.config.clone());
    config.ignore(&["queueName", "version"]);
    match types.build(&node.kind, info, &mut config, node.version) {
        Ok(built) => {
            let warnings = built.caveat().into_iter().chain(config.finish());
            Ok((built, warnings.map(|warning| format!("{node}: {warning}")).collect()))
        }
        Err(error) if error.code() == Code::NodeConfig && is_foreign(&node.config) => {
            Err(node.blame(&Error::relayed(Code::NodeUnsupported, error.message()).hint(error.help())))
        }
        Err(error) => Err(node.blame(&error)),
    }
}

impl Definition {
    pub(crate) fn node_ids(&self, chain: Uuid, types: &NodeTypes) -> Vec<NodeId> {
        let mut ranks = BTreeMap::new();
        let ids = self.nodes.iter().map(|node| {
            let class = types.class(&node.kind);
            let rank: &mut u64 = ranks.entry((class, &node.name)).or_default();
            *rank += 1;
            NodeId { chain, node: node_hash(class, &node.name, *rank) }
        });
        ids.collect()
    }
}

/// It is stored with queued messages, so it must not change.
fn node_hash(class: &str, name: &str, rank: u64) -> u64 {
    let bytes = class.bytes().chain([0xff]).chain(name.bytes()).chain([0xff]).chain(rank.to_le_bytes());
    stable_hash(bytes)
}

impl NodeDefinition {
    /// `error` with the name and the position of this node.
    pub(crate) fn blame(&self, error: &Error) -> Error {
        let text = match error.code() {
            Code::NodeUnsupported if error.message() == Code::NodeUnsupported.message() => {
                format!("{self} is not supported")
            }
            _ => format!("{self}: {}", error.message()),
        };
        // A place counts from the start of the script. As a place it would be read as one in the SQL statement.
        let place = error.place().map(|place| format!("; at {place} of the script")).unwrap_or_default();
        Error::relayed(error.code(), &(text + &place)).hint(error.help())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_hash_is_stable() {
        assert_eq!(node_hash("flow.TbAckNode", "ack", 1), 0x986f_25b0_dd86_a77a);
    }
}
