//! Takes the snapshots of a backup on the nodes that lead, and reads their files from there.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::{ClusterLevel, Code, DnodeId, Error, Result, Version};
use parking_lot::Mutex;
use rand::rngs::OsRng;
use rand::{Rng as _, TryRngCore as _};
use routing::{FileRange, MNODE_GROUP, Snapshot, SnapshotContents, Snapshots};
use serde::{Deserialize, Serialize};

use super::connection::Lane;
use super::peers::Peers;
use super::wire::{PeerHandler, Service, decode, encode, malformed};
use crate::local::snapshots::LocalSnapshots;
use crate::local::vnodes::Vnodes;

type Messages = BoxStream<'static, Result<Bytes>>;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Answered by the snapshot's id and contents, with its level as an announcement. The callee keeps the snapshot while
    /// the stream is open.
    Take { group: u32 },
    /// Answered by the bytes.
    Read { snapshot: u64, range: FileRange },
}

/// Both the client and the service.
#[derive(Debug)]
pub(super) struct ClusterSnapshots {
    peers: Arc<Peers>,
    vnodes: Arc<Vnodes>,
    /// The snapshots that other nodes hold here. Ids are random, so none is valid after a restart.
    held_for_peers: Mutex<BTreeMap<u64, Weak<dyn Snapshot>>>,
}

impl ClusterSnapshots {
    pub fn new(peers: Arc<Peers>, vnodes: Arc<Vnodes>) -> Self {
        Self { peers, vnodes, held_for_peers: Mutex::default() }
    }

    async fn take_here(&self, group: u32) -> Result<Arc<dyn Snapshot>> {
        let local = LocalSnapshots { mnode: self.peers.mnode.get().ok(), vnodes: Arc::clone(&self.vnodes) };
        local.take(group).await
    }

    async fn take_on(&self, dnode: DnodeId, group: u32) -> Result<Arc<dyn Snapshot>> {
        if dnode == self.peers.id() {
            return self.take_here(group).await;
        }
        let request = stream::iter([encode(&Request::Take { group })?]).boxed();
        let mut call = self.peers.stream(dnode, Service::Backup, request).await?;
        let answer = call.next().await.ok_or_else(|| malformed("no snapshot"))??;
        let (id, contents, level): (u64, SnapshotContents, Option<u32>) = decode(&answer)?;
        // Only the level of the mnode counts. Release 0.4.0 gives level 10 for every vgroup.
        let level = if group == MNODE_GROUP {
            level.and_then(ClusterLevel::from_number)
        } else {
            Some(ClusterLevel::PREVIOUS)
        };
        let level = level.ok_or_else(|| malformed("the level of a snapshot"))?;
        let peers = Arc::clone(&self.peers);
        Ok(Arc::new(RemoteSnapshot { peers, dnode, id, contents, level, _call: Mutex::new(call) }))
    }
}

impl Snapshots for ClusterSnapshots {
    fn take(&self, group: u32) -> BoxFuture<'_, Result<Arc<dyn Snapshot>>> {
        Box::pin(async move { self.peers.on_leader(group, |leader| self.take_on(leader, group)).await })
    }
}

impl PeerHandler for ClusterSnapshots {
    fn call(&self, _from: DnodeId, _body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move { Err(malformed("the service has only streams")) })
    }

    fn stream(&self, _from: DnodeId, mut requests: Messages) -> BoxFuture<'_, Result<Messages>> {
        Box::pin(async move {
            match decode(&requests.next().await.ok_or_else(|| malformed("no backup request"))??)? {
                Request::Take { group } => {
                    let snapshot = self.take_here(group).await?;
                    let id: u64 = OsRng.unwrap_err().random();
                    let mut held_for_peers = self.held_for_peers.lock();
                    held_for_peers.retain(|_, snapshot| snapshot.strong_count() > 0);
                    held_for_peers.insert(id, Arc::downgrade(&snapshot));
                    let answer =
                        stream::iter([encode(&(id, snapshot.contents(), Some(snapshot.level().number())))]);
                    Ok(answer.chain(stream::pending()).inspect(move |_| _ = &snapshot).boxed())
                }
                Request::Read { snapshot, range } => {
                    let found = self.held_for_peers.lock().get(&snapshot).and_then(Weak::upgrade);
                    let released =
                        || Error::with(Code::BackupExpired, format_args!("dnode={}", self.peers.id()));
                    found.ok_or_else(released)?.read(range).await
                }
            }
        })
    }
}

struct RemoteSnapshot {
    peers: Arc<Peers>,
    dnode: DnodeId,
    id: u64,
    contents: SnapshotContents,
    level: ClusterLevel,
    _call: Mutex<Messages>,
}

impl Snapshot for RemoteSnapshot {
    fn contents(&self) -> &SnapshotContents {
        &self.contents
    }

    fn level(&self) -> ClusterLevel {
        self.level
    }

    fn read(self: Arc<Self>, range: FileRange) -> BoxFuture<'static, Result<Messages>> {
        Box::pin(async move {
            let request = stream::iter([encode(&Request::Read { snapshot: self.id, range })?]).boxed();
            let connection = self.peers.links.connection(self.dnode, Lane::Bulk)?;
            connection.stream(Service::Backup, Version::ZERO, request).await
        })
    }
}

impl std::fmt::Debug for RemoteSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RemoteSnapshot").field("dnode", &self.dnode).finish_non_exhaustive()
    }
}
