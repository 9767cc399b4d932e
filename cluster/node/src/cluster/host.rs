//! Requests to one particular node: create, fork or verify a replica, report, and send a snapshot or a time bucket.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all};
use futures::stream::BoxStream;
use mnode::VnodeControl as _;
use model::cold::ColdSort as _;
use model::{ClusterLevel, Code, DatabaseInfo, DnodeId, Error, Release, Result, Version, VgroupId};
use routing::{ClusterView, DnodeLoad, DnodeReport, MNODE_GROUP, MemoryMeter, ScrubStatus, TierReport};
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use vnode::BucketRequest;

use super::connection::Lane;
use super::freshness::check_ready;
use super::peers::{LEADER_TIMEOUT, Peers};
use super::route::Route;
use super::snapshot::{self, Receiver, SnapshotRequest};
use super::verification::{StoreOutage, Verdict, Verifications};
use super::wire::{PeerHandler, Service, decode, encode, malformed};
use crate::local::data_dir;
use crate::local::disk_watch::check_disk;
use crate::local::report::{Reporter, lost_object};
use crate::local::scratch::blocking;
use crate::local::vnodes::Vnodes;

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits concurrent exports, because each one pins files that compaction has replaced.
const EXPORTS_MAX: usize = 4;

/// An empty body is also a request: it returns once the callee has the caller's metadata.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum HostRequest {
    Report,
    Create {
        database: Arc<DatabaseInfo>,
        vgroup: VgroupId,
        voters: Vec<DnodeId>,
    },
    Fork {
        database: Arc<DatabaseInfo>,
        parent: VgroupId,
        sealed_at: Version,
        children: [VgroupId; 2],
        voters: Vec<DnodeId>,
    },
    Load,
    ConfirmClock,
    WalHold(VgroupId),
    /// With the number of a level that the callee has announced.
    RaiseFormat(u32),
    /// With the replicas after the change that asks.
    Verify(VgroupId, Vec<DnodeId>, StoreOutage),
    StartScrub,
    ScrubStatus,
    /// Whether the replica's WAL has this record intact.
    CanRead(VgroupId, Version),
    StartScrubWithObjects,
    TierReport,
}

/// The node that hosts replicas.
#[derive(Clone, Debug)]
pub(super) struct Host {
    pub peers: Arc<Peers>,
    pub vnodes: Arc<Vnodes>,
    pub reporter: Arc<Reporter>,
    pub verifications: Arc<Verifications>,
    exports: Arc<Semaphore>,
    /// Whether every replica on disk has been tried since the start.
    pub opened: watch::Receiver<bool>,
}

impl Host {
    pub fn new(
        peers: Arc<Peers>,
        vnodes: Arc<Vnodes>,
        reporter: Reporter,
        opened: watch::Receiver<bool>,
    ) -> Self {
        Self {
            peers,
            vnodes,
            reporter: Arc::new(reporter),
            verifications: Arc::default(),
            exports: Arc::new(Semaphore::new(EXPORTS_MAX)),
            opened,
        }
    }

    /// Sends `request` to `dnode`, which may be this node.
    pub async fn ask(&self, dnode: DnodeId, request: HostRequest) -> Result<Bytes> {
        if dnode != self.peers.id() {
            return self.peers.call(dnode, Service::Host, encode(&request)?).await;
        }
        self.peers.await_metadata(self.peers.metadata_version()).await?;
        self.serve(request).await
    }

    /// Like [`Self::ask`], for what a node must answer also while its metadata is out of date.
    pub async fn ask_now(&self, dnode: DnodeId, request: HostRequest) -> Result<Bytes> {
        if dnode == self.peers.id() {
            return self.serve(request).await;
        }
        self.peers.call_after(Version::ZERO, dnode, Service::Host, encode(&request)?).await
    }

    /// Like [`Self::ask_now`], with a short timeout.
    async fn ask_briefly(&self, dnode: DnodeId, request: HostRequest) -> Result<Bytes> {
        let reply = timeout(REPORT_TIMEOUT, self.ask_now(dnode, request)).await;
        reply.map_err(|_| Error::with(Code::DnodeOffline, format_args!("dnode={dnode}")))?
    }

    pub fn report(&self) -> DnodeReport {
        self.reporter.report(self.peers.mnode.get().ok().as_ref())
    }

    /// Another one of `voters` whose WAL has the record at `version` intact.
    pub async fn voter_with(
        &self,
        vgroup: VgroupId,
        version: Version,
        voters: &[DnodeId],
    ) -> Option<DnodeId> {
        for &dnode in voters {
            if dnode == self.peers.id() {
                continue;
            }
            let reply =
                timeout(REPORT_TIMEOUT, self.ask_now(dnode, HostRequest::CanRead(vgroup, version))).await;
            if matches!(reply, Ok(Ok(reply)) if decode::<bool>(&reply).unwrap_or(false)) {
                return Some(dnode);
            }
        }
        None
    }

    /// Verifies the replicas on `dnodes` for the change to `target`. Ask again while one is running.
    pub async fn verdicts(
        &self,
        vgroup: VgroupId,
        dnodes: &[DnodeId],
        target: &[DnodeId],
        outage: StoreOutage,
    ) -> Result<Vec<(DnodeId, Verdict)>> {
        let ask = |dnode: DnodeId| async move {
            // Another code could make the caller look for another leader.
            let failed = |error: Error| {
                let text = format!("cannot verify the replica on dnode {dnode}: {}", error.message());
                Error::text(Code::Conflict, text)
            };
            self.verdict(vgroup, dnode, target, outage).await.map(|verdict| (dnode, verdict)).map_err(failed)
        };
        join_all(Vec::from_iter(dnodes.iter().copied().map(ask))).await.into_iter().collect()
    }

    async fn verdict(
        &self,
        vgroup: VgroupId,
        dnode: DnodeId,
        target: &[DnodeId],
        outage: StoreOutage,
    ) -> Result<Verdict> {
        if dnode == self.peers.id() {
            return self.own_verdict(vgroup, target, outage).await;
        }
        decode(&self.ask_now(dnode, HostRequest::Verify(vgroup, target.to_vec(), outage)).await?)
    }

    async fn own_verdict(
        &self,
        vgroup: VgroupId,
        target: &[DnodeId],
        outage: StoreOutage,
    ) -> Result<Verdict> {
        let Ok(vnode) = self.vnodes.get(vgroup) else {
            return Ok(Verdict::Damaged("the replica is not open".to_owned()));
        };
        let has_scrubbed = self.verifications.has_scrubbed(&vnode, target, outage).await?;
        Ok(match self.reporter.vnode_defect(&vnode) {
            Some(damage) => Verdict::Damaged(damage.message().to_owned()),
            None if has_scrubbed => Verdict::Whole,
            None => Verdict::Running,
        })
    }

    /// The messages for [`snapshot::download`].
    async fn send_replica(
        &self,
        to: DnodeId,
        request: SnapshotRequest,
        receiver: Receiver,
    ) -> Result<BoxStream<'static, Result<Bytes>>> {
        let SnapshotRequest { group, lost_state } = request;
        let vnode = (group != MNODE_GROUP).then(|| self.vnodes.get(VgroupId(group))).transpose()?;
        let leading = vnode.as_ref().filter(|vnode| vnode.status().borrow().role == raft::Role::Leader);
        if let Some(vnode) = leading {
            receiver.check(to, vnode.counts().remote_files, lost_object(vnode))?;
        }
        let mut permit = Arc::clone(&self.exports).acquire_owned().await.map_err(Error::internal)?;
        let (host, export, source) = (self.clone(), self.vnodes.scratch()?, vnode.clone());
        // Spawned, so that the directory is not removed while it is written.
        let exporting = tokio::spawn(async move {
            let exported = match source {
                None => host.peers.mnode.get()?.export(export.path(), lost_state).await,
                Some(vnode) => vnode.export(export.path(), lost_state).await,
            };
            exported.or_else(|error| host.note_export(group, Err(error)))?;
            blocking(move || {
                data_dir::has_stubs(&**host.vnodes.disk(), export.path()).map(|has| (export, has))
            })
            .await
        });
        let (export, has_stubs) = exporting.await.map_err(raft::of_join)??;
        // A file may have moved, or this replica may have taken over, since the first check.
        receiver.check(to, usize::from(has_stubs), None)?;
        if let Some(vnode) = vnode.filter(|_| receiver != Receiver::Empty && has_stubs) {
            // A store that hangs must not delay the snapshots of other groups.
            drop(permit);
            vnode.confirm_objects(export.path()).await?;
            permit = Arc::clone(&self.exports).acquire_owned().await.map_err(Error::internal)?;
        }
        let host = self.clone();
        let export = blocking(move || {
            let checked = snapshot::verify(host.vnodes.disk(), group, export.path());
            host.note_export(group, checked).map(|()| export)
        })
        .await?;
        tracing::info!(group, %to, "sending a snapshot");
        Ok(snapshot::send(Arc::clone(self.vnodes.disk()), export).inspect(move |_| _ = &permit).boxed())
    }

    /// The messages for [`snapshot::download_bucket`].
    async fn send_bucket(
        &self,
        vgroup: VgroupId,
        request: BucketRequest,
    ) -> Result<BoxStream<'static, Result<Bytes>>> {
        let permit = Arc::clone(&self.exports).acquire_owned().await.map_err(Error::internal)?;
        let (vnode, export) = (self.vnodes.get(vgroup)?, self.vnodes.scratch()?);
        // Spawned, so that the directory is not removed while it is written.
        let exporting = tokio::spawn(async move {
            let copy = vnode.export_bucket(request, export.path()).await;
            copy.map(|copy| (copy, export, permit))
        });
        let (copy, export, permit) = exporting.await.map_err(raft::of_join)??;
        let files = snapshot::send(Arc::clone(self.vnodes.disk()), export);
        Ok(futures::stream::iter([encode(&copy)]).chain(files).inspect(move |_| _ = &permit).boxed())
    }

    /// The messages for [`snapshot::download_log`].
    async fn send_log(&self, vgroup: VgroupId) -> Result<BoxStream<'static, Result<Bytes>>> {
        let permit = Arc::clone(&self.exports).acquire_owned().await.map_err(Error::internal)?;
        let (vnode, export) = (self.vnodes.get(vgroup)?, self.vnodes.scratch()?);
        let disk = Arc::clone(self.vnodes.disk());
        // Spawned, so that the directory is not removed while it is written.
        let exporting = tokio::spawn(async move {
            vnode.export_log(export.path()).await?;
            blocking(move || snapshot::verify_log(&disk, export.path()).map(|()| (export, permit))).await
        });
        let (export, permit) = exporting.await.map_err(raft::of_join)??;
        Ok(snapshot::send(Arc::clone(self.vnodes.disk()), export).inspect(move |_| _ = &permit).boxed())
    }

    async fn serve(&self, request: HostRequest) -> Result<Bytes> {
        let host = self.clone();
        // Spawned, because a replica must not be left half open when the caller goes away.
        let serving = tokio::spawn(async move {
            match request {
                HostRequest::Report => return encode(&host.report()),
                HostRequest::Load => return encode(&host.reporter.load().await?),
                HostRequest::ConfirmClock => return encode(&host.reporter.clock().end_grace()),
                HostRequest::StartScrub => host.reporter.scrubber.request(false),
                HostRequest::StartScrubWithObjects => host.reporter.scrubber.request(true),
                HostRequest::TierReport => return encode(&host.reporter.tier_report()),
                HostRequest::ScrubStatus => {
                    return encode(&host.reporter.scrub_status(host.peers.mnode.get().ok().as_ref()));
                }
                HostRequest::WalHold(vgroup) => return encode(&host.vnodes.get(vgroup)?.wal_hold().await?),
                HostRequest::CanRead(vgroup, version) => {
                    return encode(&host.vnodes.get(vgroup)?.can_read(version).await);
                }
                HostRequest::Verify(vgroup, target, outage) => {
                    return encode(&host.own_verdict(vgroup, &target, outage).await?);
                }
                HostRequest::RaiseFormat(number) => {
                    let level = ClusterLevel::from_number(number)
                        .ok_or_else(|| malformed(format_args!("level={number}")))?;
                    host.vnodes.data_dir().raise_format(level).await?;
                }
                HostRequest::Create { database, vgroup, voters } => {
                    if let Some(database) = host.database_to_create(database, &[vgroup]) {
                        host.vnodes.create_vnode(&database, vgroup, &voters).await?;
                    }
                }
                HostRequest::Fork { database, parent, sealed_at, children, voters } => {
                    let parent = host.vnodes.get(parent)?;
                    if timeout(LEADER_TIMEOUT, parent.applied().passed(sealed_at.prev().unwrap_or_default()))
                        .await
                        .is_err()
                    {
                        let text =
                            format!("the replica has not reached the split: vgroup={}", parent.vgroup());
                        return Err(Error::text(Code::DnodeOffline, text));
                    }
                    if let Some(database) = host.database_to_create(database, &children) {
                        host.vnodes.fork(&parent, &database, children, &voters).await?;
                    }
                }
            }
            Ok(Bytes::new())
        });
        serving.await.map_err(raft::of_join)?
    }

    /// Keeps damage from spreading. The replica then hands over and is rebuilt, so the caller should retry.
    fn note_export(&self, group: u32, checked: Result<()>) -> Result<()> {
        let damage = match checked {
            Err(error) if error.code() != Code::Damaged => return Err(error),
            checked => checked.err(),
        };
        self.reporter.set_damage(group, damage.clone());
        let Some(damage) = damage else { return Ok(()) };
        tracing::error!(group, error = damage.message(), "refusing to send a damaged snapshot");
        let text = format!("the replica on dnode {} is damaged: group={group}", self.peers.id());
        Err(Error::text(Code::DnodeOffline, text)
            .hint("another replica takes over if there is one; otherwise run tidemark verify on that node"))
    }

    /// The database for new replicas of `vgroups`. `None` unless this node's metadata has them all as being created: a
    /// delayed request must not start an empty replica of a vgroup that already takes writes.
    ///
    /// Postcard leaves the newer options out of a request, so they come from the same metadata.
    fn database_to_create(
        &self,
        mut sent: Arc<DatabaseInfo>,
        vgroups: &[VgroupId],
    ) -> Option<Arc<DatabaseInfo>> {
        let metadata = self.peers.metadata();
        for vgroup in vgroups {
            let known = &metadata.placement(*vgroup).filter(|placement| placement.creating)?.database;
            Arc::make_mut(&mut sent).options.copy_newer_from(&known.options);
        }
        Some(sent)
    }
}

impl PeerHandler for Host {
    fn call(&self, _from: DnodeId, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move { if body.is_empty() { Ok(body) } else { self.serve(decode(&body)?).await } })
    }

    fn stream(
        &self,
        from: DnodeId,
        mut requests: BoxStream<'static, Result<Bytes>>,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Result<Bytes>>>> {
        Box::pin(async move {
            let request = requests.next().await.ok_or_else(|| malformed("no snapshot request"))??;
            if let Ok((snapshot, bucket)) = decode::<(SnapshotRequest, BucketRequest)>(&request) {
                return self.send_bucket(VgroupId(snapshot.group), bucket).await;
            }
            if let Ok((snapshot, true)) = decode::<(SnapshotRequest, bool)>(&request) {
                return self.send_log(VgroupId(snapshot.group)).await;
            }
            let receiver = match decode::<(SnapshotRequest, bool, Receiver)>(&request) {
                Ok((.., receiver)) => receiver,
                Err(_) => Receiver::WithData,
            };
            self.send_replica(from, decode(&request)?, receiver).await
        })
    }
}

impl ClusterView for Host {
    fn id(&self) -> DnodeId {
        self.peers.id()
    }

    fn is_online(&self, dnode: DnodeId) -> bool {
        self.peers.network.is_reachable(dnode)
    }

    fn relay_of(&self, dnode: DnodeId) -> Option<DnodeId> {
        match self.peers.links.route(dnode) {
            Route::Through(relay) if self.is_online(dnode) => Some(relay),
            _ => None,
        }
    }

    fn certificate_refusal(&self, dnode: DnodeId) -> Option<Error> {
        let links = &self.peers.links;
        if dnode == links.id { links.connector.refusals.own() } else { links.refusal(dnode) }
    }

    fn disk_stall(&self, dnode: DnodeId) -> Option<Duration> {
        self.peers.network.disk_stall(dnode)
    }

    fn check_ready(&self) -> Result<()> {
        check_disk(self.disk_stall(self.id()))?;
        check_ready(&self.peers)?;
        if *self.opened.borrow() {
            return Ok(());
        }
        Err(Error::text(Code::NotLeader, "the node has not opened its replicas yet").hint(
            "it opens them once the mnode has a leader; for that, more than half of the nodes in SHOW MNODES \
                   must be running and connected, and have disk space",
        ))
    }

    fn confirm_clock(&self, dnode: DnodeId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { decode(&self.ask_now(dnode, HostRequest::ConfirmClock).await?) })
    }

    fn start_scrub(&self, dnode: DnodeId, with_objects: bool) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let request =
                if with_objects { HostRequest::StartScrubWithObjects } else { HostRequest::StartScrub };
            self.ask_briefly(dnode, request).await.map(drop)
        })
    }

    fn tier_report(&self, dnode: DnodeId) -> BoxFuture<'_, Result<TierReport>> {
        Box::pin(async move { decode(&self.ask_briefly(dnode, HostRequest::TierReport).await?) })
    }

    fn scrub_status(&self, dnode: DnodeId) -> BoxFuture<'_, Result<ScrubStatus>> {
        Box::pin(async move { decode(&self.ask_briefly(dnode, HostRequest::ScrubStatus).await?) })
    }

    fn damaged_replicas(&self) -> u64 {
        self.reporter.damaged_replicas(self.peers.mnode.get().ok().as_ref())
    }

    fn release_of(&self, dnode: DnodeId) -> BoxFuture<'_, Result<Release>> {
        Box::pin(async move {
            if dnode == self.peers.id() {
                return Ok(Release::current());
            }
            let offline = || Error::with(Code::DnodeOffline, format_args!("dnode={dnode}"));
            if !self.is_online(dnode) {
                return Err(offline());
            }
            let connection = self.peers.links.connection(dnode, Lane::Requests)?;
            timeout(REPORT_TIMEOUT, connection.release()).await.map_err(|_| offline())?
        })
    }

    fn started_ns_of(&self, dnode: DnodeId) -> BoxFuture<'_, Result<i64>> {
        Box::pin(async move {
            if dnode == self.peers.id() {
                return Ok(self.report().started_ns);
            }
            let reply = timeout(REPORT_TIMEOUT, self.ask_now(dnode, HostRequest::Report)).await;
            let reply =
                reply.map_err(|_| Error::with(Code::DnodeOffline, format_args!("dnode={dnode}")))??;
            Ok(decode::<DnodeReport>(&reply)?.started_ns)
        })
    }

    fn leader(&self, group: u32) -> Option<DnodeId> {
        self.peers.network.leader_of(group)
    }

    fn reports(&self) -> BoxFuture<'_, Vec<DnodeReport>> {
        Box::pin(async move {
            let ask = |dnode| async move {
                let reply = timeout(REPORT_TIMEOUT, self.ask_now(dnode, HostRequest::Report));
                decode::<DnodeReport>(&reply.await.ok()?.ok()?).ok()
            };
            let others = join_all(self.peers.links.identity().peers.into_keys().map(ask)).await;
            let mut reports = Vec::from_iter(others.into_iter().flatten().chain([self.report()]));
            reports.cold_sort_by_key(|report| report.dnode);
            reports
        })
    }

    fn loads(&self) -> BoxFuture<'_, Vec<DnodeLoad>> {
        Box::pin(async move {
            let ask =
                |dnode| async move { decode::<DnodeLoad>(&self.ask_now(dnode, HostRequest::Load).await?) };
            let peers = self.peers.links.identity().peers.into_keys();
            let mut dnodes = Vec::from_iter(peers.filter(|&dnode| self.is_online(dnode)).chain([self.id()]));
            dnodes.cold_sort();
            dnodes.dedup();
            let replies =
                join_all(Vec::from_iter(dnodes.into_iter().map(|id| timeout(REPORT_TIMEOUT, ask(id)))));
            replies.await.into_iter().flatten().flatten().collect()
        })
    }

    fn set_memory_meter(&self, meter: Weak<dyn MemoryMeter>) {
        self.reporter.set_memory_meter(meter);
    }
}
