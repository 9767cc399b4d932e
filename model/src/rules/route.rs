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
    /// The message leaves this node by this relation. Without one, it enters the root chain of its queue.
    pub after: Option<(NodeId, String)>,
    /// The `rule chain` nodes that it has entered and not left, innermost last.
    pub callers: Vec<NodeId>,
    /// The nodes that it, and the messages that caused it, have passed.
    pub executions: u32,
}

/// A message in a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Queued {
    /// What.
    pub message: Message,
    /// Where it goes on.
    pub route: Route,
}
