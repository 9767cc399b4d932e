//! This node's handle to one vgroup: the pipeline of its writes, and single calls to one of its replicas.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use model::{DnodeId, Result, VgroupId};
use serde::de::DeserializeOwned;

use super::change::ChangeIds;
use super::pipeline::Pipeline;
use super::request::Call;
use crate::cluster::peers::Peers;
use crate::cluster::wire::{Service, decode, encode};
use crate::local::vnodes::Vnodes;

pub(super) struct ClusterVnode {
    pub vgroup: VgroupId,
    pub peers: Arc<Peers>,
    pub vnodes: Arc<Vnodes>,
    pub writes: Arc<Pipeline>,
    /// For the writes with `Ack::Applied`. Answers come in order, so in `writes` they would wait for the fsyncs of others.
    pub unsynced_writes: Arc<Pipeline>,
    pub changes: Arc<ChangeIds>,
    /// False if the vgroup was already split when this client was made. The children may not know its pipeline.
    pub takes_writes: bool,
}

impl ClusterVnode {
    pub async fn call<T: DeserializeOwned>(&self, to: DnodeId, call: &Call) -> Result<T> {
        decode(&self.exchange(to, call).await?)
    }

    pub async fn exchange(&self, to: DnodeId, call: &Call) -> Result<Bytes> {
        self.peers.call(to, Service::Vnode, encode(&(self.vgroup, call))?).await
    }
}

impl fmt::Debug for ClusterVnode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterVnode").field("vgroup", &self.vgroup).finish_non_exhaustive()
    }
}
