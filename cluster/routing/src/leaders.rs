//! Calls to the engine of the node that leads a vgroup, and writes that only that node can make.

use std::fmt;
use std::sync::Weak;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use model::{Result, VgroupId};
use serde::{Deserialize, Serialize};
use vnode::{ChangeAttempt, WriteId, WriteRequest};

use crate::vnode_client::PendingWrite;

/// Encodes the next attempt of a [call](Leaders::call).
pub type NextAttempt<'a> = &'a (dyn Fn() -> Result<Bytes> + Sync);

/// The service that a call is for. Each has its own handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LeaderService {
    /// Alarms and held messages.
    RuleState,
    /// The queues of persistent MQTT sessions.
    MqttSessions,
    /// The Kafka group coordinator, on the leader of [`MNODE_GROUP`](crate::MNODE_GROUP).
    KafkaGroups,
}

/// Lets a vgroup's leader be the only writer of a table, so that it can decide from what it holds in memory.
pub trait Leaders: fmt::Debug + Send + Sync {
    /// Sets who answers for `service` on this node.
    fn set_handler(&self, service: LeaderService, handler: Weak<dyn LeaderHandler>);

    /// Calls the handler of the node that leads `vgroup`. It is sent again after an unknown outcome, and attempts
    /// can arrive in any order, so the handler must [`admit`](Self::admit) a change.
    fn call<'a>(
        &'a self,
        service: LeaderService,
        vgroup: VgroupId,
        request: NextAttempt<'a>,
    ) -> BoxFuture<'a, Result<Bytes>>;

    /// Checks that this node leads and has applied every acknowledged write, and returns its term.
    fn confirm(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<u64>>;

    /// Refuses the earlier attempts of a change from now on, and returns the sequences of the writes that they have made.
    /// See [`vnode::Vnode::admit_writes`].
    fn admit(&self, vgroup: VgroupId, attempt: ChangeAttempt) -> BoxFuture<'_, Result<Vec<u64>>>;

    /// Queues a write if this node still leads in `term`. It is never sent to another leader.
    fn begin_write_in<'a>(
        &'a self,
        vgroup: VgroupId,
        term: u64,
        id: WriteId,
        request: &'a WriteRequest,
    ) -> BoxFuture<'a, Result<PendingWrite>>;
}

/// The callee of [`Leaders::call`].
#[async_trait]
pub trait LeaderHandler: Send + Sync {
    /// Fails with [`model::Code::NotLeader`] if this node does not lead `vgroup`.
    async fn answer(&self, vgroup: VgroupId, request: Bytes) -> Result<Bytes>;
}
