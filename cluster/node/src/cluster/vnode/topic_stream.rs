//! Reads a topic on the leader, from this node or from another.
//!
//! A remote reader asks for one read at a time, so nothing is read ahead of the consumer. A reader that has caught up
//! asks for the next read after a change, and the leader answers when there is one.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use model::{Clock, Code, DnodeId, Error, Result, VgroupId};
use routing::{TopicReader, VnodeClient as _};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use vnode::subscribe::{Read, SubscribeRequest};

use super::failover::{Messages, next_reply, term_end};
use super::request::{Open, open_stream};
use crate::cluster::peers::Peers;
use crate::cluster::wire::{decode, encode};
use crate::local::vnode_client::LocalVnode;

/// A reader on this node that fails once the node has lost the leadership.
pub(super) struct LeaderReader {
    vnode: Arc<LocalVnode>,
    term: u64,
    reader: Box<dyn TopicReader>,
}

impl LeaderReader {
    pub(super) async fn open(vnode: &Arc<LocalVnode>, request: SubscribeRequest) -> Result<Self> {
        let term = vnode.0.serving_term()?;
        Ok(Self { vnode: Arc::clone(vnode), term, reader: vnode.subscribe(request).await? })
    }
}

impl TopicReader for LeaderReader {
    fn read(&mut self, deadline_ns: i64) -> BoxFuture<'_, Result<Read>> {
        Box::pin(async move {
            if self.vnode.0.serving_term()? != self.term {
                return Err(Error::not_leader(self.vnode.0.vgroup().0, None));
            }
            self.reader.read(deadline_ns).await
        })
    }

    fn ready(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            tokio::select! {
                biased;
                () = self.reader.ready() => {}
                () = term_end(&self.vnode.0, self.term) => {}
            }
        })
    }
}

/// Asks for one read.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Fetch {
    after_change: bool,
    /// The deadline as a duration, because the clocks of two nodes differ.
    read_max_ns: i64,
}

/// Subscribes, confirms that with an empty message, and answers each [`Fetch`].
pub(super) async fn serve(
    vnode: &Arc<LocalVnode>,
    clock: Arc<dyn Clock>,
    request: SubscribeRequest,
    fetches: Messages,
) -> Result<Messages> {
    let reader = LeaderReader::open(vnode, request).await?;
    let fetches = fetches.take_until(term_end(&vnode.0, reader.term)).boxed();
    let reads =
        futures::stream::try_unfold((reader, fetches, clock), |(mut reader, mut fetches, clock)| async {
            let Some(fetch) = fetches.next().await else { return Ok(None) };
            let fetch: Fetch = decode(&fetch?)?;
            if fetch.after_change {
                reader.ready().await;
            }
            let read = reader.read(clock.now_ns().saturating_add(fetch.read_max_ns)).await?;
            Ok(Some((read.encode()?, (reader, fetches, clock))))
        });
    Ok(futures::stream::iter([Ok(Bytes::new())]).chain(reads).boxed())
}

/// A reader on another node.
pub(super) struct RemoteReader {
    peers: Arc<Peers>,
    clock: Arc<dyn Clock>,
    vgroup: VgroupId,
    leader: DnodeId,
    fetches: mpsc::Sender<Bytes>,
    replies: Messages,
    read_max_ns: i64,
    /// Whether a fetch is unanswered. It outlives a cancelled call.
    is_fetching: bool,
    /// The answer that `ready` has received.
    received: Option<Result<Bytes>>,
    /// The last read if it found nothing. That holds until the leader reports a change.
    idle: Option<Read>,
}

impl RemoteReader {
    pub(super) async fn open(
        peers: &Arc<Peers>,
        clock: &Arc<dyn Clock>,
        leader: DnodeId,
        vgroup: VgroupId,
        request: SubscribeRequest,
    ) -> Result<Self> {
        let (fetches, mut replies) = open_stream(peers, leader, vgroup, &Open::Topic(request), 1).await?;
        next_reply(peers, vgroup, leader, &mut replies).await?;
        Ok(Self {
            peers: Arc::clone(peers),
            clock: Arc::clone(clock),
            vgroup,
            leader,
            fetches,
            replies,
            read_max_ns: 0,
            is_fetching: false,
            received: None,
            idle: None,
        })
    }

    /// Cancel safe.
    async fn fetch(&mut self) -> Result<Bytes> {
        if !self.is_fetching {
            let fetch = encode(&Fetch { after_change: self.idle.is_some(), read_max_ns: self.read_max_ns })?;
            self.fetches.try_send(fetch).map_err(|_| Error::with(Code::Unreachable, self.leader))?;
            self.is_fetching = true;
        }
        let reply = next_reply(&self.peers, self.vgroup, self.leader, &mut self.replies).await;
        self.is_fetching = false;
        reply
    }
}

impl TopicReader for RemoteReader {
    fn read(&mut self, deadline_ns: i64) -> BoxFuture<'_, Result<Read>> {
        Box::pin(async move {
            self.read_max_ns = deadline_ns.saturating_sub(self.clock.now_ns());
            let reply = match (self.received.take(), &self.idle) {
                (Some(reply), _) => reply,
                (None, Some(idle)) => return Ok(idle.clone()),
                (None, None) => self.fetch().await,
            };
            let read = Read::decode(reply?)?;
            self.idle = matches!(read, Read::CaughtUp(_) | Read::NoTable(_)).then(|| read.clone());
            Ok(read)
        })
    }

    fn ready(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if self.received.is_none() {
                self.received = Some(self.fetch().await);
            }
        })
    }
}
