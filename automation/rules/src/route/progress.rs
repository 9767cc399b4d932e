//! What the queue and a running message know of each other.

use std::sync::atomic::{AtomicBool, Ordering};

use model::Error;
use model::rules::NodeId;
use parking_lot::Mutex;

use crate::journal::Attempt;

/// How a message has ended.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// All of its branches have succeeded.
    Success,
    /// Its queue has no root chain. This counts as a success.
    Unrouted,
    /// A node has failed, and has no `Failure` connection. With several branches, this is the first failure.
    Failed(Box<Failure>),
}

/// Where and why a message has failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The chain's name.
    pub chain: String,
    /// The node's name. It is empty if the chain is not initialized, or no longer has the node.
    pub node: String,
    /// The cause.
    pub error: Error,
}

/// The state of one attempt of a message.
#[derive(Debug, Default)]
pub struct Progress {
    last_node: Mutex<Option<NodeId>>,
    is_acknowledged: AtomicBool,
    pub(super) attempt: Option<Attempt>,
}

impl Progress {
    /// For a message that may be retried.
    #[must_use]
    pub fn of(attempt: Attempt) -> Self {
        Self { attempt: Some(attempt), ..Self::default() }
    }

    /// The node that the message has entered last, or with branches one that is still running.
    /// [`Chains::node`](crate::Chains::node) has its name.
    #[must_use]
    pub fn last_node(&self) -> Option<NodeId> {
        *self.last_node.lock()
    }

    /// Whether the message has succeeded for its pack, while branches behind an `acknowledge` node are still running.
    /// It changes only while the message's future is polled. The [`Outcome`] is then that of those branches.
    #[must_use]
    pub fn is_acknowledged(&self) -> bool {
        self.is_acknowledged.load(Ordering::Acquire)
    }

    pub(super) fn enter(&self, node: NodeId) {
        *self.last_node.lock() = Some(node);
    }

    pub(super) fn acknowledge(&self) {
        self.is_acknowledged.store(true, Ordering::Release);
    }
}
