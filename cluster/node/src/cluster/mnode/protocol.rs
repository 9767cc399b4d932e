//! The messages between [`ClusterMnode`](super::ClusterMnode) and [`MnodeService`](super::MnodeService).

use std::collections::BTreeMap;

use mnode::{AlertOffsets, ConsumerSpec, Heartbeat, MqttSessionBatch, OwnerCommit};
use model::executor::{Check, Report};
use model::integration::IntegrationId;
use model::{ConsumerId, Epoch, Origin, Result, TopicId, Version, VgroupId};
use routing::{MetadataChange, WatchMode};
use serde::{Deserialize, Serialize};

/// A call of the [`MnodeClient`](routing::MnodeClient) method of the same name. It is sent behind an optional
/// [`mnode::ChangeId`]. It has no `Debug`, because it can hold a password.
///
/// The releases of executors are appended as announcements, to `ExecutorSync` and to the reply to `Executors`. So are the
/// future rows and final windows of streams, to the reply to `Streams`.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Execute { user: String, origin: Origin, change: MetadataChange },
    Subscribe { consumer: ConsumerSpec, topics: Vec<String> },
    Unsubscribe(ConsumerId),
    ConsumerOwner { asking_user: String, consumer: ConsumerId },
    CheckConsume { user: String, consumer: ConsumerId, topics: Vec<TopicId> },
    Heartbeat(Heartbeat),
    ReportCommits(Vec<OwnerCommit>),
    ReportFenced { consumer: ConsumerId, topic: TopicId, vgroup: VgroupId, epoch: Epoch },
    Release { consumer: ConsumerId, topic: TopicId, epoch: Epoch },
    Assignment(ConsumerId),
    Consumers { user: String },
    Subscriptions { user: String },
    ReadBarrier,
    ExecutorSync(Report),
    CheckIntegration { id: IntegrationId, check: Check },
    Executors,
    Streams,
    ChangeMqttSessions(MqttSessionBatch),
    // From the leader to any replica, which answers once it has this version.
    AwaitMqttSessions(Version),
    CheckpointAlerts(BTreeMap<TopicId, AlertOffsets>),
}

/// The only request of a stream. Each reply holds an assignment.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Watch {
    pub consumer: ConsumerId,
    pub mode: WatchMode,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Reply<T> {
    /// The leader's metadata version. The caller's catalog must reach it before `result` is used, also after a refusal.
    pub metadata: Version,
    pub result: Result<T>,
}
