//! The messages between [`ClusterMnode`](super::ClusterMnode) and [`MnodeService`](super::MnodeService).

use std::collections::BTreeMap;

use bytes::Bytes;
use mnode::{AlertOffsets, ChangeId, ConsumerSpec, Executors, Heartbeat, MqttSessionBatch, OwnerCommit};
use model::executor::{Check, Report};
use model::integration::IntegrationId;
use model::{ConsumerId, Epoch, Origin, Release, Result, TopicId, Version, VgroupId};
use routing::{MetadataChange, WatchMode};
use serde::{Deserialize, Serialize};
use stored_types::pb::calls as pb;
use stored_types::{HasMessage, Protobuf, message};

use crate::cluster::wire::{decode_with_trailer, encode};

/// A call of the [`MnodeClient`](routing::MnodeClient) method of the same name. It is sent behind an optional
/// [`mnode::ChangeId`]. It has no `Debug`, because it can hold a password.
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
    // Sent only below level 12. It keeps the numbers of the later variants.
    Streams,
    ChangeMqttSessions(MqttSessionBatch),
    // From the leader to any replica, which answers once it has this version.
    AwaitMqttSessions(Version),
    CheckpointAlerts(BTreeMap<TopicId, AlertOffsets>),
    Abandon(Protobuf<Abandon>),
    // The reply has each stream as a Protocol Buffers message, with all its fields.
    StoredStreams,
}

pub(super) struct Abandon {
    pub consumer: ConsumerId,
}

message!(Abandon = pb::AbandonRequest { consumer });

impl HasMessage for Abandon {
    type Message = pb::AbandonRequest;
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

// Postcard skips an executor's release. It follows the end of the message.

impl Request {
    pub fn encode(&self, id: Option<ChangeId>) -> Result<Bytes> {
        match self {
            Self::ExecutorSync(report) => encode(&(id, self, Some(&report.process.release))),
            _ => encode(&(id, self)),
        }
    }

    pub fn decode(bytes: &[u8]) -> Result<(Option<ChangeId>, Self)> {
        let ((id, mut request), release): (_, Option<Release>) = decode_with_trailer(bytes)?;
        if let Self::ExecutorSync(report) = &mut request {
            report.process.release = release.unwrap_or_default();
        }
        Ok((id, request))
    }
}

impl Reply<Executors> {
    pub fn encode(&self) -> Result<Bytes> {
        let rows = self.result.iter().flat_map(|listed| &listed.executors);
        encode(&(self, Vec::from_iter(rows.map(|row| Some(&row.process.release)))))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let (mut reply, releases): (Self, Vec<Option<Release>>) = decode_with_trailer(bytes)?;
        for (row, release) in reply.result.iter_mut().flat_map(|listed| &mut listed.executors).zip(releases) {
            row.process.release = release.unwrap_or_default();
        }
        Ok(reply)
    }
}
