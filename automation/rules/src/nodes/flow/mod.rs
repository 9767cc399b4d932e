//! The nodes that move a message between packs, queues and chains.

mod acknowledge;
mod checkpoint;
mod output;
mod rule_chain;
mod stub;

pub(crate) use self::rule_chain::{CLASS as RULE_CHAIN_CLASS, TARGET_KEY, UNRESOLVED_KEY};
pub(crate) use self::stub::Stub;
use crate::node::NodeType;

pub(crate) const TYPES: &[NodeType] = &[acknowledge::TYPE, checkpoint::TYPE, output::TYPE, rule_chain::TYPE];
