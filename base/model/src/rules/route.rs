//! Where a queued message enters the chains.

use serde::{Deserialize, Serialize};

use super::{Message, Uuid};

/// A node of a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId {
    /// The chain's id.
    pub chain: Uuid,
    /// A hash of the node's type and name, and of its rank among the nodes with both. So it outlasts a change of the chain.
    pub node: u64,
}

/// The position of a message in the chains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The message leaves this node by this relation. Without this and `before`, it enters the root chain of its queue.
    pub after: Option<(NodeId, String)>,
    /// The message enters this node.
    pub before: Option<Target>,
    /// The `rule chain` nodes that it has entered and not left, innermost last.
    pub callers: Vec<NodeId>,
    /// The nodes that it, and the messages that caused it, have passed.
    pub executions: u32,
}

/// The node that a queued message enters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// The node.
    pub node: NodeId,
    /// Whether the node chooses the partition in place of the originator, so that one executor gets all its messages.
    pub is_singleton: bool,
}

/// A message in a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queued {
    /// What.
    pub message: Message,
    /// Where it goes on.
    pub route: Route,
}

impl Queued {
    /// Messages with the same key share a partition of a queue's log.
    #[must_use]
    pub fn partition_key(&self) -> Uuid {
        match self.route.before {
            Some(Target { node, is_singleton: true }) => {
                let spread = u128::from(node.node) << 64 | u128::from(node.node);
                Uuid((u128::from_be_bytes(node.chain.0) ^ spread).to_be_bytes())
            }
            _ => self.message.originator.id(),
        }
    }
}
