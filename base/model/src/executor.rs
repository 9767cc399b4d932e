//! The messages between an executor and the server.
//!
//! An executor repeats one call: it sends a [`Report`] of its whole state and gets [`Orders`]. The server answers at
//! once if they differ from that state, and otherwise after a change or [`Report::wait_ms`]. Both messages are
//! idempotent, so a call may be cancelled or repeated.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::integration::{Integration, IntegrationId, SecretJson, SinkType};
use crate::mqtt::Filter;
use crate::release::Release;
use crate::rules::{RuleCatalog, Uuid};

/// The user name of an executor that runs in its own process. Its password is derived from the cluster secret.
pub const EXECUTOR_USER: &str = "_executor";

/// The state of an executor. It is also its heartbeat.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    /// Names the executor across restarts.
    pub service_id: String,
    /// Random for each start of the process.
    pub incarnation: u64,
    /// Where it runs. The executor leaves it empty, and the server that takes the report fills it in.
    pub process: Process,
    /// The types that it accepts.
    pub types: Vec<SinkType>,
    /// Its integrations move to others after this long without a report.
    pub session_timeout_ms: u32,
    /// How long its partitions of queues wait for its return before they move to others.
    pub recalculate_delay_ms: u32,
    /// How long the server may hold back orders that change nothing.
    pub wait_ms: u32,
    /// Every integration that it has started and not yet fully stopped.
    pub running: Vec<Status>,
    /// The checks that it is working on.
    pub checking: Vec<u64>,
    /// The checks that it has finished, with their warnings. Repeated until a call has succeeded.
    pub checked: Vec<(u64, Result<Vec<String>>)>,
    /// Its queues and chains.
    pub rules: RuleReport,
    /// The [`Orders::executors`] that its singleton nodes follow. It is empty only when they have all stopped.
    pub executors: Vec<String>,
    /// The [`Orders::paused`] that it follows.
    pub paused: Vec<(Uuid, Error)>,
    /// It is shutting down and takes no work. It is forgotten once it runs nothing.
    pub is_leaving: bool,
}

/// The queues and chains of one executor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RuleReport {
    /// The [`RuleCatalog::revision`] that it has received, or 0 if it has no catalog.
    pub revision: u64,
    /// Every queue that it has started and not yet fully stopped.
    pub queues: Vec<QueueStatus>,
    /// The chains that failed to initialize.
    pub chains: Vec<(Uuid, Error)>,
    /// For each chain, the nodes that have processed a message.
    pub nodes: Vec<(Uuid, Vec<NodeCounters>)>,
}

/// The executions of a node since the executor started. They outlast a change of its chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCounters {
    /// The [`NodeId::node`](crate::rules::NodeId::node).
    pub node: u64,
    /// Messages that it has processed, including retries.
    pub messages: u64,
    /// Those of them for which it has failed.
    pub errors: u64,
}

/// A queue on one executor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct QueueStatus {
    /// The queue's id.
    pub id: Uuid,
    /// Since this executor started the queue.
    pub counters: QueueCounters,
    /// Messages that had no root chain.
    pub unrouted: u64,
    /// The last failure of a message, or why the queue is not being processed.
    pub last_error: Option<String>,
    /// The chain and the node that take the most time for a message.
    pub slowest_node: Option<String>,
    /// The partitions that are assigned to this executor.
    pub partitions: Vec<PartitionStatus>,
}

/// The outcomes of a queue's messages and attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueCounters {
    /// Messages submitted, including retries.
    pub total: u64,
    /// Messages that succeeded.
    pub successful: u64,
    /// Messages that failed and were retried.
    pub tmp_failed: u64,
    /// Messages that timed out and were retried.
    pub tmp_timeout: u64,
    /// Messages that failed and were given up.
    pub failed: u64,
    /// Messages that timed out and were given up.
    pub timeout: u64,
    /// Attempts in which every message succeeded.
    pub successful_iterations: u64,
    /// The other attempts.
    pub failed_iterations: u64,
}

/// A partition of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    /// The queue's log or a bound topic.
    pub topic: String,
    /// A vgroup of that topic.
    pub vgroup: u32,
    /// The failed attempts of its first unsettled message.
    pub head_attempts: u32,
}

impl PartitionStatus {
    /// The failed attempts from which a partition counts as stuck.
    pub const STUCK_ATTEMPTS: u32 = 10;

    /// Whether a message keeps failing and blocks the partition.
    #[must_use]
    pub const fn is_stuck(&self) -> bool {
        self.head_attempts >= Self::STUCK_ATTEMPTS
    }
}

/// The process of an executor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Process {
    /// The endpoint of its dnode, or the IP address of a separate process.
    pub address: String,
    /// Its roles, separated by commas.
    pub roles: String,
    /// The postcard form of this type is frozen, so each transport sends this beside the message.
    #[serde(skip)]
    pub release: Release,
}

impl Process {
    const SEPARATE_ROLES: &'static str = "executor";

    /// A process that has no other role.
    #[must_use]
    pub fn separate(address: String, release: Release) -> Self {
        Self { address, roles: Self::SEPARATE_ROLES.to_owned(), release }
    }

    /// Whether it is not a dnode.
    #[must_use]
    pub fn is_separate(&self) -> bool {
        self.roles == Self::SEPARATE_ROLES
    }
}

/// An integration on one executor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    /// Which.
    pub id: IntegrationId,
    /// The [`Integration::revision`] that the executor has.
    pub revision: u64,
    /// How far it has come.
    pub phase: Phase,
    /// Whether the last attempt of some partition had failures.
    pub is_degraded: bool,
    /// Why it has failed or is degraded.
    pub error: Option<Error>,
    /// Messages delivered since this executor took it over.
    pub processed: u64,
    /// Messages given up since then.
    pub errors: u64,
    /// Messages sent again since then.
    pub retries: u64,
    /// The records that a source has still to read, if its broker tells.
    pub lag: Option<u64>,
}

/// The state of an enabled integration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Starting or stopping.
    Pending,
    /// Delivering.
    Active,
    /// It could not start, and is retried.
    Failed,
}

/// What an executor is to do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Orders {
    /// All integrations that it is to run. It stops any other.
    pub assigned: Vec<IntegrationId>,
    /// Those of `assigned` that its report lacked, or had at another revision. In order of creation.
    pub definitions: Vec<Integration>,
    /// Its share of each spread source in `assigned`.
    pub shares: Vec<(IntegrationId, Share)>,
    /// The checks that its report did not mention.
    pub checks: Vec<(u64, Check)>,
    /// The catalog, if its report had another revision. An executor gets none until queues or chains are first used.
    pub rules: Option<Arc<RuleCatalog>>,
    /// The sorted service ids among which singleton nodes are placed. While it is empty, the executor runs no singleton.
    /// A new list is sent only after all executors have stopped following the previous one, or have timed out.
    pub executors: Vec<String>,
    /// The queues that must not be processed, each with the reason.
    pub paused: Vec<(Uuid, Error)>,
}

/// The place of an executor among those that run a spread source, in the order of their service ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// From 0.
    pub index: u32,
    /// The number of those executors.
    pub count: u32,
}

/// Asks whether a configuration is usable.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Check {
    /// The type.
    pub sink: SinkType,
    /// As [`Integration::configuration`].
    pub configuration: SecretJson,
    /// As [`Integration::filters`].
    pub filters: Vec<Filter>,
    /// The addresses of the cluster's own MQTT listeners, to which an integration must not feed its own input.
    pub mqtt_listeners: Vec<String>,
    /// Whether to connect to the sink too.
    pub connect: bool,
    /// The time that is left for the answer.
    pub timeout_ms: u32,
    /// Whether to warn if the delivery strategy is SKIP_ALL. It is set when a new integration names none.
    pub notes_default_strategy: bool,
    /// Set if the configuration is a source's.
    pub source: Option<SourceCheck>,
}

/// The source that a [`Check`] is about.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SourceCheck {
    /// Its id.
    pub id: IntegrationId,
    /// As [`Inbound::origin_ns`](crate::source::Inbound::origin_ns), or 0 for a source that is not stored yet.
    pub origin_ns: i64,
    /// The executor is only to make the broker hold nothing for the source. It removes the sessions of a dropped MQTT source,
    /// or commits the ends of the topics for a new Kafka source that starts at the latest record.
    pub clears_session: bool,
}

/// An entry in an integration's history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event {
    /// Whose.
    pub integration: IntegrationId,
    /// The executor's service id, or the endpoint of the node that ran a statement.
    pub server: String,
    /// What happened.
    pub kind: EventKind,
}

/// The content of an [`Event`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are the columns of the event tables")]
pub enum EventKind {
    /// `event` is CREATED, UPDATED, DELETED, STARTED, STOPPED, FAILED, REINIT, RETRY or BACKLOG_DROPPED.
    Lifecycle { event: String, error: Option<String> },
    /// The counts since the last such event.
    Statistics { processed: u64, errors: u64 },
    /// A message failed, or backlog was lost.
    Error { error: String },
    /// A message was given up. `message` is the text to list. Without a [`body`](crate::dead_letter), it cannot be retried.
    DeadLetter {
        topic: String,
        vgroup: u32,
        version: u64,
        attempts: u32,
        error: String,
        message: String,
        body: Option<Vec<u8>>,
    },
}
