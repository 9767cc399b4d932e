//! The calls that rule nodes make to the server.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Alarm, NodeId, Originator, Queued, Severity, Uuid};

/// A call of a node. Requests are sent in batches, and those of one originator take effect in order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    /// The node's chain. The call has the privileges of its owner.
    pub chain: Uuid,
    /// The [`Queue::mark`](super::Queue::mark) of the queue whose message is being processed, or 0.
    pub mark: u32,
    /// The [`Route::executions`](super::Route::executions) of messages that the call causes.
    pub executions: u32,
    /// What to do.
    pub call: Call,
}

/// Identifies a [`Request`] across its resends. It travels beside the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CallId {
    /// A random number for one sender, which has one batch on its way at a time.
    pub sender: u64,
    /// Counts the sender's requests.
    pub sequence: u64,
}

/// What a node asks for. Each variant names its [`Reply`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Call {
    /// Stores JSON telemetry, in any shape of the MQTT device API. Values without a time get `ts_ns`, or with `None`
    /// the server's time. `Done`.
    SaveTelemetry { originator: Arc<Originator>, ts_ns: Option<i64>, data: Arc<str> },
    /// Stores a JSON object as tags. `Json` with the members that were written.
    SaveAttributes { originator: Arc<Originator>, scope: Scope, data: Arc<str>, is_only_changes: bool },
    /// Sets tags to NULL. `Json` with an array of the keys that had a value.
    DeleteAttributes { originator: Arc<Originator>, scope: Scope, keys: Vec<String> },
    /// Looks up a table. `Device`.
    Device { database: String, name: String },
    /// Reads the last value that is not NULL of each column. `Points`, without the columns that have none.
    Latest { originator: Arc<Originator>, keys: Vec<String> },
    /// Reads stored values. `Points`.
    History { originator: Arc<Originator>, query: HistoryQuery },
    /// Stores a message in a queue, or in Main if that queue is gone. `Done`.
    Enqueue { queue: String, queued: Box<Queued> },
    /// `Alarm`.
    Alarm(AlarmCall),
    /// Messages that a node keeps for later.
    Held { node: NodeId, call: HeldCall },
    /// Sends an RPC request to a connected device. `Json` with its response, or `Done` if it is one-way.
    RpcRequest { originator: Arc<Originator>, body: String, is_one_way: bool, timeout_ms: u32 },
    /// Answers an RPC request of a connected device. `Done`.
    RpcReply { originator: Arc<Originator>, request_id: String, body: Arc<str> },
    /// Stores a row in `_executor.debug`. `Done`.
    Debug(Box<DebugEvent>),
}

/// The result of a [`Call`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// It has succeeded.
    Done,
    /// JSON text.
    Json(String),
    /// `None` if there is no such table or MQTT device.
    Device(Option<Box<Device>>),
    /// By key in the order of the call, and then by time.
    Points(Vec<Point>),
    /// `None` if there is no such alarm.
    Alarm(Option<Box<AlarmState>>),
    /// Oldest first.
    Held(Vec<Held>),
}

/// The owner of an attribute, which is a prefix of its tag's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// The device sets it. No prefix.
    Client,
    /// The device reads it. `shared_`.
    Shared,
    /// The device does not see it. `ss_`.
    Server,
}

/// A table, as nodes see it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Device {
    /// Its identity.
    pub originator: Arc<Originator>,
    /// Milliseconds since the epoch.
    pub created_ms: i64,
    /// The table's comment.
    pub label: Option<String>,
    /// Each tag that is not NULL: its scope, its name without the prefix, and its value as JSON text.
    pub attributes: Vec<(Scope, String, String)>,
}

/// One stored value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// The column.
    pub key: String,
    /// Milliseconds since the epoch.
    pub ts_ms: i64,
    /// JSON text.
    pub value: String,
}

/// Selects the values that are not NULL in `start_ns..end_ns`. Both are rounded down to the table's precision.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it all")]
pub struct HistoryQuery {
    pub keys: Vec<String>,
    pub start_ns: i64,
    pub end_ns: i64,
    pub is_descending: bool,
    /// For each key.
    pub limit: u32,
    /// Gives one point for each key, in the middle of the range.
    pub aggregation: Option<Aggregation>,
}

/// An aggregate function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it all")]
pub enum Aggregation {
    Min,
    Max,
    Avg,
    Sum,
    Count,
}

/// Reads or changes an alarm, atomically. [`AlarmCall::apply`] has the rules.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AlarmCall {
    /// What the alarm is about.
    pub originator: Arc<Originator>,
    /// Its type.
    pub kind: String,
    /// Identifies the message and the node, so that a repeated message gets the same answer.
    pub cause: u64,
    /// Whether a change sends no event to Main, because an event has caused it.
    pub is_quiet: bool,
    /// What to do.
    pub action: AlarmAction,
}

/// What an [`AlarmCall`] does.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum AlarmAction {
    /// Reads the alarm that is not cleared, or else the last one if this cause has cleared it.
    Current,
    /// Reads the alarm with this id.
    Get(Uuid),
    /// Updates the active alarm, or creates one that starts at `start_ms`.
    Raise { severity: Severity, start_ms: i64, details: String },
    /// Clears the active alarm.
    Clear { details: Option<String> },
}

/// An alarm after a call.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AlarmState {
    /// Its values.
    pub alarm: Alarm,
    /// Whether the call's cause has created it.
    pub is_new: bool,
}

/// Reads or changes the messages that a node keeps. They survive a restart.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum HeldCall {
    /// Keeps a message, unless `pending_max` are kept for the node, or for the message's originator. `Done`.
    Hold { due_ms: i64, queue: String, queued: Box<Queued>, pending_max: u32, is_per_originator: bool },
    /// `Held` with the first messages that are due at `now_ms`, or with all messages of their originators.
    Due { now_ms: i64, is_per_originator: bool },
    /// Forgets messages. With an error, they become dead letters of their queues. `Done`.
    Release { ids: Vec<i64>, error: Option<String> },
    /// Replaces the node's own state. `Done`.
    SaveState(String),
    /// `Json` with the saved state, or `Done` if there is none.
    LoadState,
}

/// A message that a node keeps.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Held {
    /// Unique within the node.
    pub id: i64,
    /// When the node is to emit it.
    pub due_ms: i64,
    /// The queue into which it is to emit it.
    pub queue: String,
    /// The message.
    pub queued: Queued,
}

/// A message that entered or left a node in debug mode.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DebugEvent {
    /// The node's name.
    pub node: String,
    /// The relation by which it left, or `None` as it entered.
    pub relation: Option<String>,
    /// The message.
    pub message: super::Message,
    /// Why the node failed.
    pub error: Option<String>,
}
