//! What the parts of this module share, and calls to an owner.

use std::sync::Arc;

use engine::Engine;
use futures::FutureExt as _;
use mnode::MqttSessionId;
use model::mqtt::Message;
use model::{Code, Error, Result, VgroupId};
use parking_lot::Mutex;
use routing::layout::vgroup_for;
use routing::{LeaderService, Leaders, earliest_ack};
use serde::de::DeserializeOwned;
use vnode::Ack;

use super::format::{PayloadId, Reference, decode_message};
use super::payload_cache::{Loading, PayloadCache};
use super::payload_table;
use super::protocol::{Blob, Call, decode, encode};
use super::table::{locate, table_name};

pub(super) struct Node {
    pub engine: Arc<Engine>,
    pub leaders: Arc<dyn Leaders>,
    /// Random for each start of the server.
    pub process: u64,
    pub payloads: Mutex<PayloadCache>,
}

impl Node {
    /// When changes of sessions may reach their connections. In a cluster, a connection outlives the crash of its session's
    /// owner, and would then be ahead of the stored queue.
    pub fn earliest_ack(&self) -> Result<Ack> {
        if self.engine.is_clustered() {
            return Ok(Ack::Durable);
        }
        Ok(earliest_ack(&self.engine.metadata(), &locate(&self.engine)?.database))
    }

    /// Follows the vgroup through failovers. `call` must be safe to repeat.
    pub async fn call<T: DeserializeOwned>(&self, vgroup: VgroupId, call: &Call) -> Result<T> {
        decode(&self.leaders.call(LeaderService::MqttSessions, vgroup, &|| encode(call)).await?)
    }

    /// Like [`Self::call`], and also follows the session through splits.
    pub async fn call_owner<T: DeserializeOwned>(&self, session: MqttSessionId, call: &Call) -> Result<T> {
        self.call_table(&table_name(session), call).await
    }

    /// The message that a copy refers to.
    pub fn payload(self: &Arc<Self>, reference: Reference) -> Loading {
        let load = || {
            // A task, because a connection stops polling while its client does not read.
            let task = tokio::spawn(Arc::clone(self).read_payload(reference.payload));
            async move { task.await.unwrap_or_else(|_| Err(Error::of(Code::ShuttingDown))) }.boxed().shared()
        };
        self.payloads.lock().get_or_load(reference, load)
    }

    async fn read_payload(self: Arc<Self>, id: PayloadId) -> Result<Option<Arc<Message>>> {
        let message: Option<Blob> =
            self.call_table(&payload_table::table_name(id), &Call::ReadPayload(id)).await?;
        Ok(message.and_then(|Blob(message)| decode_message(&message)).map(Arc::new))
    }

    /// Calls the owner in the vgroup that has `table`.
    async fn call_table<T: DeserializeOwned>(&self, table: &str, call: &Call) -> Result<T> {
        let mut layout = locate(&self.engine)?.database;
        loop {
            let error = match self.call(vgroup_for(&layout, table)?, call).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            layout = self.engine.cache().await_new_layout(&layout, error).await?;
        }
    }
}
