//! Takes the snapshots of a backup on the nodes of a cluster, and reads their files from there.
//!
//! Replicas flush and compact at different times, so their files differ. A vgroup is therefore taken from the first replica
//! of its placement that can give it, whichever leads, and the next backup finds the same files.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::{ClusterLevel, Code, DnodeId, Error, Result, Version, VgroupId};
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use routing::{FileRange, MNODE_GROUP, Snapshot, SnapshotContents, Snapshots, VnodeRouter as _};
use serde::{Deserialize, Serialize};

use super::connection::Lane;
use super::peers::Peers;
use super::vnode::ClusterRouter;
use super::wire::{PeerHandler, Service, decode, encode, malformed};
use crate::local::snapshots::{Extent, LocalSnapshots};
use crate::local::vnodes::Vnodes;

/// How long a follower gets to apply what its leader has acknowledged.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);

type Messages = BoxStream<'static, Result<Bytes>>;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Answered by the snapshot's id and contents, with its level as an announcement. The callee keeps the snapshot while
    /// the stream is open. A follower of release 0.4.0, or of the mnode, answers `NotLeader`.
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
        let refusal = match local.take(group).await {
            Err(error) if error.code() == Code::NotLeader && group != MNODE_GROUP => error,
            taken => return taken,
        };
        if self.peers.network().leader_of(group).is_none() {
            return Err(refusal);
        }
        // The refusal sends the caller on to the leader.
        self.take_as_follower(local, VgroupId(group)).await.map_err(|error| {
            tracing::warn!(vgroup = group, %error, "this follower cannot give a snapshot for a backup");
            refusal
        })
    }

    async fn take_as_follower(&self, local: LocalSnapshots, vgroup: VgroupId) -> Result<Arc<dyn Snapshot>> {
        let applied = self.vnodes.get(vgroup)?.applied();
        let router = ClusterRouter::new(Arc::clone(&self.peers), Arc::clone(&self.vnodes));
        let leader = router.route(vgroup)?;
        let catch_up = async {
            let log_end = leader.log_end().await?;
            if let Some(before_last) = log_end.prev().and_then(Version::prev) {
                applied.passed(before_last).await;
            }
            Ok::<_, Error>(log_end)
        };
        let behind = || Error::text(Code::NotLeader, "the replica is behind its leader");
        let log_end = tokio::time::timeout(CATCH_UP_MAX, catch_up).await.map_err(|_| behind())??;
        let snapshot = local.spawn_export(vgroup.0, Extent::Applied).await?;
        // The replica may have been reopened meanwhile.
        if snapshot.contents().group.next_version < log_end.0 { Err(behind()) } else { Ok(snapshot) }
    }

    async fn take_on(&self, dnode: DnodeId, group: u32) -> Result<Arc<dyn Snapshot>> {
        if dnode == self.peers.id() {
            return self.take_here(group).await;
        }
        let request = stream::iter([encode(&Request::Take { group })?]).boxed();
        let mut call = self.peers.stream(dnode, Service::Backup, request).await?;
        let answer = call.next().await.ok_or_else(|| malformed("no snapshot"))??;
        let (id, contents, level): (u64, SnapshotContents, Option<u32>) = decode(&answer)?;
        let level =
            level.and_then(ClusterLevel::from_number).ok_or_else(|| malformed("the level of a snapshot"))?;
        let peers = Arc::clone(&self.peers);
        Ok(Arc::new(RemoteSnapshot { peers, dnode, id, contents, level, _call: Mutex::new(call) }))
    }
}

impl Snapshots for ClusterSnapshots {
    fn take(&self, group: u32) -> BoxFuture<'_, Result<Arc<dyn Snapshot>>> {
        Box::pin(async move {
            let take =
                |dnode: DnodeId| async move { self.take_on(dnode, group).await.map(|taken| (dnode, taken)) };
            let (leader, of_leader) = self.peers.on_leader(group, take).await?;
            if group == MNODE_GROUP {
                return Ok(of_leader);
            }
            let mut preferred = self.peers.replicas(group)?;
            preferred.truncate(preferred.iter().position(|dnode| *dnode == leader).unwrap_or(usize::MAX));
            for dnode in preferred {
                match self.peers.unless_replaced(group, dnode, Box::pin(self.take_on(dnode, group))).await {
                    Ok(snapshot) => {
                        let clock = of_leader.contents().clock.clone();
                        let contents = SnapshotContents { clock, ..snapshot.contents().clone() };
                        return Ok(Arc::new(FollowerSnapshot { snapshot, contents }) as Arc<dyn Snapshot>);
                    }
                    Err(error) => tracing::info!(vgroup = group, %dnode, %error, "a backup skips a replica"),
                }
            }
            Ok(of_leader)
        })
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
                    let id: u64 = UnwrapErr(SysRng).random();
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

/// A follower's snapshot with the clock of the leader, which gave the records their times.
#[derive(Debug)]
struct FollowerSnapshot {
    snapshot: Arc<dyn Snapshot>,
    contents: SnapshotContents,
}

impl Snapshot for FollowerSnapshot {
    fn contents(&self) -> &SnapshotContents {
        &self.contents
    }

    fn level(&self) -> ClusterLevel {
        self.snapshot.level()
    }

    fn read(self: Arc<Self>, range: FileRange) -> BoxFuture<'static, Result<Messages>> {
        Arc::clone(&self.snapshot).read(range)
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
