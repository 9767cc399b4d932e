//! A reader by row number that follows the leader of its vgroup.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Result, TopicId, VgroupId};
use routing::{RowReader, VnodeClient as _};
use vnode::subscribe::{RowBatch, RowRequest};

use super::failover::ReadRetries;
use super::row_stream::RemoteRowReader;
use crate::cluster::peers::Peers;
use crate::local::vnodes::Vnodes;

/// All replicas give a row the same number, so after a leader change it simply repeats the request.
pub(super) struct ClusterRowReader {
    peers: Arc<Peers>,
    vnodes: Arc<Vnodes>,
    vgroup: VgroupId,
    topic: TopicId,
    /// `None` before the first read and after an error.
    source: Option<Box<dyn RowReader>>,
}

impl ClusterRowReader {
    pub(super) fn new(peers: Arc<Peers>, vnodes: Arc<Vnodes>, vgroup: VgroupId, topic: TopicId) -> Self {
        Self { peers, vnodes, vgroup, topic, source: None }
    }

    async fn connect(&mut self) -> Result<&mut Box<dyn RowReader>> {
        let (peers, vnodes, vgroup, topic) = (&self.peers, &self.vnodes, self.vgroup, self.topic);
        let attempt = |leader| async move {
            if leader == peers.id() {
                return vnodes.client(vgroup)?.row_reader(topic).await;
            }
            let source: Box<dyn RowReader> =
                Box::new(RemoteRowReader::open(peers, leader, vgroup, topic).await?);
            Ok(source)
        };
        let source = peers.on_leader(vgroup.0, attempt).await?;
        Ok(self.source.insert(source))
    }
}

impl RowReader for ClusterRowReader {
    fn read(&mut self, request: RowRequest) -> BoxFuture<'_, Result<RowBatch>> {
        Box::pin(async move {
            let mut retries = ReadRetries::default();
            loop {
                let source = match &mut self.source {
                    Some(source) => source,
                    None => self.connect().await?,
                };
                let error = match source.read(request).await {
                    Ok(batch) => return Ok(batch),
                    Err(error) => error,
                };
                self.source = None;
                retries.after(error).await?;
            }
        })
    }

    fn ready(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(source) = &mut self.source {
                source.ready().await;
            }
        })
    }
}
