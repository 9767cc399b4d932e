//! Builds a node from JSON, and runs it against scripted [`Services`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use model::fields::Fields;
use model::rules::{
    Call, ChainLevel, EntityType, Message, NodeId, Originator, POST_TELEMETRY, Reply, Request, Uuid,
};
use model::{Code, Result};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::Instant;

use crate::context::{Context, NodeInfo, Services};
use crate::node::Node;
use crate::node_types::NodeTypes;
use crate::output::{FAILURE, Output, SUCCESS};
use crate::script_lane::ScriptLane;
use crate::script_settings::ScriptSettings;

/// The time of [`message`], and of [`TestServices`] when they are made.
pub(crate) const NOW_MS: i64 = 1_700_000_000_000;

type Answer = Box<dyn FnMut(&Call) -> Result<Reply> + Send>;

/// Records calls and answers them with a closure. Its clock follows tokio's.
pub(crate) struct TestServices {
    pub is_only_executor: bool,
    pub assignment_epoch: u64,
    answer: Mutex<Answer>,
    calls: Mutex<Vec<Call>>,
    ids: AtomicU64,
    started: Instant,
    scripts: ScriptLane,
}

impl Default for TestServices {
    /// Answers every call with `Done`.
    fn default() -> Self {
        Self::answering(|_| Ok(Reply::Done))
    }
}

impl TestServices {
    pub(crate) fn answering(answer: impl FnMut(&Call) -> Result<Reply> + Send + 'static) -> Self {
        Self {
            is_only_executor: true,
            assignment_epoch: 0,
            answer: Mutex::new(Box::new(answer)),
            calls: Mutex::default(),
            ids: AtomicU64::new(1),
            started: Instant::now(),
            scripts: ScriptLane::default(),
        }
    }

    /// The calls since the last time.
    pub(crate) fn take_calls(&self) -> Vec<Call> {
        std::mem::take(&mut self.calls.lock())
    }
}

#[async_trait]
impl Services for TestServices {
    async fn call(&self, request: Request) -> Result<Reply> {
        let reply = (self.answer.lock())(&request.call);
        self.calls.lock().push(request.call);
        reply
    }

    fn now_ns(&self) -> i64 {
        NOW_MS * 1_000_000 + i64::try_from(self.started.elapsed().as_nanos()).unwrap()
    }

    fn new_id(&self) -> Uuid {
        Uuid(u128::from(self.ids.fetch_add(1, Ordering::Relaxed)).to_be_bytes())
    }

    fn service_id(&self) -> &str {
        "test"
    }

    fn script_lane(&self) -> Option<&ScriptLane> {
        Some(&self.scripts)
    }

    fn assignment_epoch(&self) -> u64 {
        self.assignment_epoch
    }

    fn is_only_executor(&self) -> bool {
        self.is_only_executor
    }
}

/// The node `node` of the chain `chain`.
pub(crate) struct TestNode {
    pub node: Box<dyn Node>,
    pub info: NodeInfo,
    pub warnings: Vec<String>,
}

impl TestNode {
    /// `kind` is an alias or a class name. The configuration has version 0.
    pub(crate) fn build(kind: &str, config: Value) -> Result<Self> {
        Self::build_with(kind, 0, config, ScriptSettings::default())
    }

    pub(crate) fn build_with(
        kind: &str,
        version: u32,
        config: Value,
        scripts: ScriptSettings,
    ) -> Result<Self> {
        let mut config = Fields::parse(Code::NodeConfig, "configuration", &config.to_string())?;
        let info = NodeInfo {
            id: NodeId { chain: Uuid([1; 16]), node: 1 },
            name: "node".to_owned(),
            chain_name: "chain".to_owned(),
            level: ChainLevel::Current,
            queue_name: config.text("queueName")?,
        };
        let node = NodeTypes::new(scripts).build(kind, &info, &mut config, version)?;
        Ok(Self { node, info, warnings: config.finish() })
    }

    /// The context of background work, and of [`Self::process`].
    pub(crate) fn context<'a>(&'a self, services: &'a dyn Services) -> Context<'a> {
        Context { services, node: &self.info, queue: None, callers: &[], executions: 1, attempt: None }
    }

    pub(crate) async fn process(&self, message: Message, services: &dyn Services) -> Result<Output> {
        self.node.process(message, &self.context(services)).await
    }

    /// The relation and the message of a node that passes on exactly one.
    pub(crate) async fn next(&self, message: Message, services: &dyn Services) -> (String, Message) {
        match self.process(message, services).await.unwrap() {
            Output::Next(message, relation) => (relation.into_owned(), message),
            Output::Acknowledge(message) => (SUCCESS.to_owned(), message),
            Output::Failure(message, _) => (FAILURE.to_owned(), message),
            other => panic!("not one message: {other:?}"),
        }
    }
}

/// The child table `name` of `db.sensors`.
pub(crate) fn device(name: &str) -> Arc<Originator> {
    Arc::new(Originator {
        entity: EntityType::Device,
        database: "db".to_owned(),
        name: name.to_owned(),
        stable: "sensors".to_owned(),
    })
}

/// Telemetry of the device `d1` at [`NOW_MS`], without metadata.
pub(crate) fn message(data: &str) -> Message {
    Message {
        id: Uuid::default(),
        ts_ns: NOW_MS * 1_000_000,
        kind: POST_TELEMETRY.into(),
        originator: device("d1"),
        data: data.into(),
        metadata: model::rules::Metadata::default(),
        is_stored: false,
    }
}
