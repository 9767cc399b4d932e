//! What the parts of this module share, and calls to an owner.

use std::sync::Arc;

use engine::Engine;
use mnode::MqttSessionId;
use model::{Result, VgroupId};
use routing::{LeaderService, Leaders};
use serde::de::DeserializeOwned;

use super::protocol::{Call, decode, encode};
use super::table::{locate, vgroup_of};

pub(super) struct Node {
    pub engine: Arc<Engine>,
    pub leaders: Arc<dyn Leaders>,
    /// Random for each start of the server.
    pub process: u64,
}

impl Node {
    /// Follows the vgroup through failovers. `call` must be safe to repeat.
    pub async fn call<T: DeserializeOwned>(&self, vgroup: VgroupId, call: &Call) -> Result<T> {
        decode(&self.leaders.call(LeaderService::MqttSessions, vgroup, &|| encode(call)).await?)
    }

    /// Like [`Self::call`], and also follows the session through splits.
    pub async fn call_owner<T: DeserializeOwned>(&self, session: MqttSessionId, call: &Call) -> Result<T> {
        let mut layout = locate(&self.engine)?.database;
        loop {
            let error = match self.call(vgroup_of(&layout, session)?, call).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            layout = self.engine.cache().await_new_layout(&layout, error).await?;
        }
    }
}
