//! What a node can reach.

use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use model::rules::{Call, ChainLevel, MAIN, Message, NodeId, Queue, Queued, Reply, Request, Route, Uuid};

use crate::journal::Attempt;
use crate::output::Output;
use crate::script::{Script, ScriptResult};
use crate::script_lane::ScriptLane;

/// The world outside the chains. Timers are tokio's, so tests can pause them.
#[async_trait]
pub trait Services: Send + Sync {
    /// Calls the server. Calls about one originator take effect in the order in which they are first polled.
    async fn call(&self, request: Request) -> Result<Reply>;

    /// Nanoseconds since the epoch.
    fn now_ns(&self) -> i64;

    /// A new message id.
    fn new_id(&self) -> Uuid;

    /// The executor's name.
    fn service_id(&self) -> &str;

    /// Whether nodes must leave other systems alone, and succeed without calling them.
    fn is_dry_run(&self) -> bool {
        false
    }

    /// Whether no other executor is live. Otherwise the messages of a node in `singletonMode` go through the queue.
    fn is_only_executor(&self) -> bool {
        true
    }

    /// Changes when this executor gets a partition. Another executor may have processed its messages until then, so
    /// what a node has cached about an originator may be stale.
    fn assignment_epoch(&self) -> u64 {
        0
    }

    /// What messages that run at the same time share. Without one, each call of a script makes its own round trip.
    fn script_lane(&self) -> Option<&ScriptLane> {
        None
    }

    /// Is told what each node has done with a message.
    fn observe(&self, _node: &NodeInfo, _result: &Result<Output>) {}

    /// Is told that a message has returned to the `rule chain` node `caller`, and leaves it by `relation`.
    fn observe_return(&self, _caller: NodeId, _relation: &str) {}
}

/// The identity of a node.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    /// It outlasts a change of the chain.
    pub id: NodeId,
    /// The node's name.
    pub name: String,
    /// The chain's name.
    pub chain_name: String,
    /// The chain's [level](model::rules::Chain::level).
    pub level: ChainLevel,
    /// Its `queueName`, also from an old configuration.
    pub queue_name: Option<String>,
}

/// The surroundings of one call of a node.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The server and the clock.
    pub services: &'a dyn Services,
    /// The node that is called.
    pub node: &'a NodeInfo,
    /// The queue of the message. `None` in background work.
    pub queue: Option<&'a Arc<Queue>>,
    /// The `rule chain` nodes that the message has entered and not left.
    pub callers: &'a [NodeId],
    /// The nodes that the message has passed.
    pub executions: u32,
    /// The message's place in the journal of its pack. `None` outside a queue.
    pub attempt: Option<&'a Attempt>,
}

impl Context<'_> {
    /// Calls the server with the privileges of the chain's owner.
    ///
    /// # Errors
    /// The server refuses the call, or cannot be reached.
    pub fn call(&self, call: Call) -> impl Future<Output = Result<Reply>> + Send + '_ {
        let mark = self.queue.map_or(0, |queue| queue.mark);
        self.services.call(Request { chain: self.node.id.chain, mark, executions: self.executions, call })
    }

    /// Runs `script` in a script process, and converts its result.
    pub(crate) async fn run_script<T: ScriptResult>(&self, script: &Script, message: &Message) -> Result<T> {
        let own;
        let lane = match self.services.script_lane() {
            Some(lane) => lane,
            None => {
                own = ScriptLane::default();
                &own
            }
        };
        let result = lane.call(script, message, self.executions).await;
        if result.is_err() && script.take_slowdown_report() {
            let (chain, node) = (&self.node.chain_name, &self.node.name);
            tracing::warn!(%chain, %node, "script is slowed down after consecutive faults");
        }
        result
    }

    /// `message` at the position behind this node's `relation`.
    #[must_use]
    pub fn leaving(&self, message: Message, relation: &str) -> Queued {
        let after = Some((self.node.id, relation.to_owned()));
        let route =
            Route { after, before: None, callers: self.callers.to_vec(), executions: self.executions };
        Queued { message, route }
    }

    /// Stores a message in the node's queue, or else in the current one, or else in Main.
    ///
    /// # Errors
    /// It may or may not have been stored.
    pub async fn emit(&self, queued: Queued) -> Result<()> {
        let queue = self.node.queue_name.as_deref().or(self.queue.map(|queue| queue.name.as_str()));
        let queue = queue.unwrap_or(MAIN).to_owned();
        self.call(Call::Enqueue { queue, queued: Box::new(queued) }).await.map(drop)
    }
}
