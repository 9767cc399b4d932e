//! Reads by row number from a leader on another node.
//!
//! The reader asks for one batch at a time. At the end of the WAL it asks for the batch after the next change, and
//! neither node sends anything until then.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use model::{Code, DnodeId, Error, Result, TopicId, VgroupId};
use routing::{RowReader, VnodeClient as _};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use vnode::subscribe::{RowBatch, RowRequest};

use super::failover::{Messages, next_reply, term_end};
use super::request::{Open, open_stream};
use crate::cluster::peers::Peers;
use crate::cluster::wire::{decode, encode};
use crate::local::vnode_client::LocalVnode;

/// Asks for one batch.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Fetch {
    request: RowRequest,
    after_change: bool,
}

/// Opens a reader, confirms that with an empty message, and answers each [`Fetch`].
pub(super) async fn serve(vnode: &Arc<LocalVnode>, topic: TopicId, fetches: Messages) -> Result<Messages> {
    let term = vnode.0.serving_term()?;
    let reader = vnode.row_reader(topic).await?;
    let fetches = fetches.take_until(term_end(&vnode.0, term)).boxed();
    let batches = futures::stream::try_unfold((reader, fetches), |(mut reader, mut fetches)| async {
        let Some(fetch) = fetches.next().await else { return Ok(None) };
        let Fetch { request, after_change } = decode(&fetch?)?;
        if after_change {
            tokio::select! {
                biased;
                () = reader.ready() => {}
                // The other node sends nothing while it waits, so it has left, or the term has ended.
                _ = fetches.next() => return Ok(None),
            }
        }
        let batch = reader.read(request).await?;
        Ok(Some((batch.encode()?, (reader, fetches))))
    });
    Ok(futures::stream::iter([Ok(Bytes::new())]).chain(batches).boxed())
}

/// A reader on another node. It must not be used after an error.
pub(super) struct RemoteRowReader {
    peers: Arc<Peers>,
    leader: DnodeId,
    vgroup: VgroupId,
    topic: TopicId,
    fetches: mpsc::Sender<Bytes>,
    replies: Messages,
    /// The first number of the fetch whose answer no read has returned yet. It outlives a cancelled call.
    asked: Option<u64>,
    /// That answer, if `ready` has received it.
    received: Option<Result<Bytes>>,
    /// Set if the last read reached the end.
    idle: Option<Idle>,
}

/// The request that continues at the end of the WAL, and its result until the leader reports a change.
struct Idle {
    request: RowRequest,
    batch: RowBatch,
}

impl RemoteRowReader {
    pub(super) async fn open(
        peers: &Arc<Peers>,
        leader: DnodeId,
        vgroup: VgroupId,
        topic: TopicId,
    ) -> Result<Self> {
        let (fetches, mut replies) = open_stream(peers, leader, vgroup, &Open::Rows(topic), 1).await?;
        next_reply(peers, vgroup, leader, &mut replies).await?;
        let peers = Arc::clone(peers);
        Ok(Self { peers, leader, vgroup, topic, fetches, replies, asked: None, received: None, idle: None })
    }

    /// Sends `fetch` unless it is already unanswered, and waits for the answer. Cancel safe.
    async fn fetch(&mut self, fetch: Fetch) -> Result<Bytes> {
        if self.asked.is_none() {
            self.fetches
                .try_send(encode(&fetch)?)
                .map_err(|_| Error::with(Code::Unreachable, self.leader))?;
            self.asked = Some(fetch.request.from);
        }
        next_reply(&self.peers, self.vgroup, self.leader, &mut self.replies).await
    }

    /// The answer to the unanswered fetch, if it has arrived or never will. A caller that waits only briefly each time
    /// would otherwise not notice a leader that is cut off from its followers.
    fn try_reply(&mut self) -> Option<Result<Bytes>> {
        let reply = next_reply(&self.peers, self.vgroup, self.leader, &mut self.replies).now_or_never();
        reply.or_else(|| {
            let other = self.peers.network().leader_of(self.vgroup.0).filter(|leader| *leader != self.leader);
            other.map(|_| Err(Error::not_leader(self.vgroup.0, None)))
        })
    }
}

impl RowReader for RemoteRowReader {
    fn read(&mut self, request: RowRequest) -> BoxFuture<'_, Result<RowBatch>> {
        Box::pin(async move {
            if self.asked.is_some_and(|from| from != request.from) {
                // A fetch cannot be cancelled, so a read at another position needs a new stream.
                let peers = Arc::clone(&self.peers);
                *self = Self::open(&peers, self.leader, self.vgroup, self.topic).await?;
            }
            if self.asked.is_none() {
                self.idle = None;
            } else if self.received.is_none() {
                self.received = self.try_reply();
            }
            let reply = match (self.received.take(), &self.idle) {
                (Some(reply), _) => reply,
                (None, Some(idle)) => return Ok(idle.batch.clone()),
                (None, None) => self.fetch(Fetch { request, after_change: false }).await,
            };
            self.asked = None;
            let batch = RowBatch::decode(reply?)?;
            let RowBatch { next, bounds, has_table, .. } = batch;
            self.idle = (next == bounds.next || !has_table).then(|| Idle {
                request: RowRequest { from: next, ..request },
                batch: RowBatch { blocks: Vec::new(), next, bounds, has_table },
            });
            Ok(batch)
        })
    }

    fn ready(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let request = self.idle.as_ref().map(|idle| idle.request);
            if let Some(request) = request.filter(|_| self.received.is_none()) {
                self.received = Some(self.fetch(Fetch { request, after_change: true }).await);
            }
        })
    }
}
