//! Makes the replicas on this node match the placement: opens, downloads, repairs, rebuilds and deletes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use mnode::Metadata;
use model::{Backoff, Code, DnodeId, Error, Result, VgroupId};
use rand::RngExt as _;
use routing::ClusterView as _;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, MissedTickBehavior};
use vnode::Vnode;

use super::bucket_repair::{repair_buckets, unless_obsolete};
use super::connection::Lane;
use super::follow::apply_options;
use super::host::Host;
use super::log_repair;
use super::rebuild::{healthy_voter, is_leader_damaged, is_needed_for_quorum, may_rebuild};
use super::snapshot::{self, Receiver, SnapshotRequest};
use crate::local::report::lost_object;
use crate::local::scratch::{Scratch, blocking};
use crate::local::vnodes::Slot;

const INTERVAL: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
const OPENS_MAX: usize = 4;
const DOWNLOADS_MAX: usize = 2;

/// What the placement says about one vgroup on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    /// It was dropped, or has moved away.
    No,
    /// A move that excludes this node is under way, or the vgroup is being created: open what is there, get nothing.
    IfPresent,
    Yes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Nothing,
    Directory,
    Lost,
    Restoring,
    Healthy,
    Behind,
    Damaged,
    /// Intact, but the cold store has lost one of its objects.
    LostObject,
    /// Split, and still holding its rows.
    Retired,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// Opens the directory, or downloads the replica if that is missing or damaged.
    Open,
    InstallSnapshot,
    Rebuild,
    /// Repairs lost objects. It never discards the replica, because a snapshot could refer to the same objects.
    RepairObjects,
    ReleaseRows,
    Remove,
}

const fn action(wanted: Wanted, found: Found) -> Option<Action> {
    match (wanted, found) {
        (Wanted::No | Wanted::IfPresent, Found::Nothing) => None,
        (Wanted::No, _) => Some(Action::Remove),
        (_, Found::Lost | Found::Healthy) => None,
        (_, Found::Nothing | Found::Directory | Found::Restoring) => Some(Action::Open),
        (_, Found::Behind) => Some(Action::InstallSnapshot),
        (_, Found::Damaged) => Some(Action::Rebuild),
        (_, Found::LostObject) => Some(Action::RepairObjects),
        (_, Found::Retired) => Some(Action::ReleaseRows),
    }
}

/// `None` for a vgroup that this metadata does not know yet.
fn wanted(metadata: &Metadata, vgroup: VgroupId, dnode: DnodeId) -> Option<Wanted> {
    let Some(placement) = metadata.placement(vgroup) else {
        return metadata.was_dropped(vgroup).then_some(Wanted::No);
    };
    Some(match (placement.is_hosted_on(dnode), placement.creating, &placement.target) {
        (true, false, _) => Wanted::Yes,
        (false, _, None) => Wanted::No,
        // An abandoned move may have made this node a voter, perhaps the only one.
        _ => Wanted::IfPresent,
    })
}

/// Start it only when the metadata is known to be current: an old placement could remove a replica that is needed.
#[derive(Debug)]
pub(super) struct Reconciler {
    host: Host,
    opens: Semaphore,
    downloads: Semaphore,
    /// Separate from `downloads`, because the sources of these repairs may wait for the cold store.
    object_repairs: Semaphore,
    stopping: watch::Receiver<bool>,
}

impl Reconciler {
    pub fn new(host: Host, stopping: watch::Receiver<bool>) -> Self {
        Self {
            host,
            opens: Semaphore::new(OPENS_MAX),
            downloads: Semaphore::new(DOWNLOADS_MAX),
            object_repairs: Semaphore::new(1),
            stopping,
        }
    }

    /// Sets `opened` once every directory on disk has been tried. Returns when the node stops and no job is running.
    pub async fn run(&self, opened: &watch::Sender<bool>) {
        let mut updates = self.host.peers.metadata.subscribe();
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut jobs, mut running, mut released) =
            (FuturesUnordered::new(), BTreeSet::new(), BTreeSet::new());
        let mut failures: BTreeMap<VgroupId, (Backoff, Instant)> = BTreeMap::new();
        loop {
            tokio::select! {
                biased;
                () = self.stopped() => break,
                Some((vgroup, action, outcome)) = jobs.next() => {
                    running.remove(&vgroup);
                    let earlier = failures.remove(&vgroup).map(|(backoff, _)| backoff);
                    match outcome {
                        Ok(()) if action == Action::ReleaseRows => drop(released.insert(vgroup)),
                        Ok(()) => drop(released.remove(&vgroup)),
                        Err::<_, Error>(error) => {
                            tracing::warn!(%vgroup, ?action, %error, "cannot update a replica, retrying");
                            // The backoff starts again if there was no leader, because such an attempt costs little.
                            let mut backoff = earlier
                                .filter(|_| error.code() != Code::NotLeader)
                                .unwrap_or_else(|| Backoff::new(INTERVAL..=RETRY_PAUSE_MAX, rand::rng().random()));
                            let due = Instant::now() + backoff.next_pause();
                            failures.insert(vgroup, (backoff, due));
                        }
                    }
                    if !jobs.is_empty() {
                        continue;
                    }
                }
                _ = updates.changed() => {}
                _ = ticks.tick() => drop(self.host.report()),
            }
            let (plan, is_opening) = self.plan(&released);
            for (vgroup, action) in plan {
                let is_due = failures.get(&vgroup).is_none_or(|(_, due)| *due <= Instant::now());
                if (is_due || action == Action::Remove) && running.insert(vgroup) {
                    jobs.push(async move { (vgroup, action, self.perform(vgroup, action).await) });
                }
            }
            if !is_opening {
                opened.send_if_modified(|opened| !std::mem::replace(opened, true));
            }
        }
        jobs.count().await;
    }

    async fn stopped(&self) {
        let _ = self.stopping.clone().wait_for(|stopping| *stopping).await;
    }

    /// The actions, and whether a directory is still unopened.
    fn plan(&self, released: &BTreeSet<VgroupId>) -> (Vec<(VgroupId, Action)>, bool) {
        let Host { peers, vnodes, .. } = &self.host;
        // Listed before the metadata is read, which knows a vgroup before its directory exists.
        let directories = vnodes.data_dir().vnodes().unwrap_or_default();
        let (slots, metadata) = (vnodes.slots(), peers.metadata());
        let mut found =
            BTreeMap::from_iter(metadata.placements().map(|(vgroup, _)| (vgroup, Found::Nothing)));
        found.extend(directories.into_iter().map(|vgroup| (vgroup, Found::Directory)));
        for (vgroup, slot) in slots {
            let placement = metadata.placement(vgroup);
            let has_peers = placement
                .as_ref()
                .is_some_and(|placement| placement.replicas.len() > 1 || placement.target.is_some());
            let is_retired = placement.is_some_and(|placement| placement.database.is_retired(vgroup));
            let state = match slot {
                Slot::Lost(_) => Found::Lost,
                Slot::Restoring(_) => Found::Restoring,
                Slot::Online(client) if client.0.status().borrow().needs_snapshot => Found::Behind,
                Slot::Online(client) if has_peers && self.host.reporter.vnode_damage(&client.0).is_some() => {
                    Found::Damaged
                }
                Slot::Online(client)
                    if is_retired && !released.contains(&vgroup) && client.0.sealed_at().is_some() =>
                {
                    Found::Retired
                }
                Slot::Online(client) if has_peers && lost_object(&client.0).is_some() => Found::LostObject,
                Slot::Online(_) => Found::Healthy,
            };
            found.insert(vgroup, state);
        }
        let (mut plan, mut is_opening) = (Vec::new(), false);
        for (vgroup, found) in found {
            if let Some(action) =
                wanted(&metadata, vgroup, peers.id()).and_then(|wanted| action(wanted, found))
            {
                is_opening |= found == Found::Directory && action == Action::Open;
                plan.push((vgroup, action));
            }
        }
        (plan, is_opening)
    }

    fn perform(&self, vgroup: VgroupId, action: Action) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            // Before the lock, because the repairs of other vgroups may wait for the cold store.
            let _turn = match action {
                Action::RepairObjects => Some(self.until_stopped(self.turn_to_repair(vgroup)).await?),
                _ => None,
            };
            let _changing = self.host.vnodes.lock(vgroup).await;
            match action {
                Action::Open if self.host.vnodes.get(vgroup).is_ok() => Ok(()),
                Action::Open => {
                    let opened = self.open_or_restore(vgroup).await;
                    self.host.vnodes.note_copy(vgroup, vgroup, &opened);
                    opened
                }
                Action::InstallSnapshot => self.install_snapshot(vgroup).await,
                Action::Rebuild => self.rebuild(vgroup).await,
                Action::RepairObjects => self.until_stopped(self.repair_objects(vgroup)).await,
                Action::ReleaseRows => self.host.vnodes.get(vgroup)?.release_rows().await,
                Action::Remove => self.remove(vgroup).await,
            }
        })
    }

    async fn open(&self, vgroup: VgroupId) -> Result<()> {
        let Host { peers, vnodes, .. } = &self.host;
        let _permit = self.opens.acquire().await.map_err(Error::internal)?;
        let metadata = peers.metadata();
        let Some(placement) = metadata.placement(vgroup).filter(|_| !*self.stopping.borrow()) else {
            return Ok(());
        };
        let vnode = vnodes.reopen(&placement.database, vgroup).await?;
        if placement.replicas == [peers.id()] && !placement.creating && vnode.serving_term().is_ok() {
            self.catch_up(&vnode).await;
        }
        vnodes.publish(Arc::clone(&vnode));
        apply_options(&peers.metadata(), &vnode);
        Ok(())
    }

    async fn catch_up(&self, vnode: &Vnode) {
        let Ok(mnode) = self.host.peers.mnode.get() else { return };
        if let Ok(database) = mnode.catalog().database(&vnode.database().name) {
            self.host.vnodes.catch_up(&mnode, database, vnode).await;
        }
    }

    async fn open_or_restore(&self, vgroup: VgroupId) -> Result<()> {
        let Host { peers, vnodes, .. } = &self.host;
        let error = match vnodes.slot(vgroup) {
            // Its directory might open, but it is the one that was given up.
            Some(Slot::Restoring(reason)) if reason.code() == Code::Damaged => {
                if self.reopen_discarded(vgroup).await {
                    return Ok(());
                }
                reason
            }
            _ if !vnodes.data_dir().vnode(vgroup).exists() => {
                Error::text(Code::Damaged, "the replica is not on this node")
            }
            _ => match self.open(vgroup).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            },
        };
        if peers.replicas(vgroup.0)? == [peers.id()] {
            vnodes.set_lost(vgroup, vnodes.data_dir().check_vnode(vgroup).err().unwrap_or(error));
            return Ok(());
        }
        vnodes.discard(vgroup, Some(error.clone())).await;
        if error.code() != Code::Damaged {
            return Err(error);
        }
        tracing::info!(%vgroup, reason = error.message(), "restoring a replica from its leader");
        let staged = self.download(vgroup, true).await;
        let dir = vnodes.data_dir().vnode(vgroup);
        if staged.is_err() && !dir.exists() {
            peers.network.report_missing_log(vgroup.0).await;
        }
        let staged = staged?;
        blocking(move || staged.install(&dir)).await?;
        self.reopen(vgroup).await
    }

    /// Opens a replica that was given up, if its source has turned out to be damaged too. It may hold what that one lacks.
    async fn reopen_discarded(&self, vgroup: VgroupId) -> bool {
        let Host { vnodes, reporter, .. } = &self.host;
        let is_needed = vnodes.data_dir().vnode(vgroup).exists()
            && is_leader_damaged(vgroup.0, &self.host.reports().await);
        if !is_needed {
            return false;
        }
        if let Err(error) = self.open_with_any_log(vgroup).await {
            tracing::warn!(%vgroup, %error, "cannot reopen a damaged replica, although its leader is damaged too");
            return false;
        }
        let Ok(vnode) = vnodes.get(vgroup) else { return false };
        tracing::warn!(%vgroup, "reopened a damaged replica, because its leader is damaged too");
        // The reopened replica does not know where its damage is, so a scrub must find it again.
        if let Err(error) = self.until_stopped(vnode.scrub_now()).await {
            reporter.set_damage(vgroup.0, Some(Error::relayed(Code::Damaged, error.message())));
        }
        true
    }

    /// Opens a replica with its own WAL, or else with the leader's.
    fn open_with_any_log(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match self.open(vgroup).await {
                Err(error) if error.code() == Code::Damaged => {}
                opened => return opened,
            }
            let permit = self.downloads.acquire().await.map_err(Error::internal)?;
            let staged = self.until_stopped(log_repair::download(&self.host, vgroup)).await?;
            drop(permit);
            log_repair::install(&self.host, vgroup, staged).await?;
            tracing::info!(%vgroup, "replaced the WAL of a replica with its leader's");
            self.host.reporter.set_damage(vgroup.0, None);
            self.open(vgroup).await
        })
    }

    async fn until_stopped<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.stopped() => Err(Error::of(Code::ShuttingDown)),
            outcome = work => outcome,
        }
    }

    /// After a failure the next round tries the directory again before it downloads.
    async fn reopen(&self, vgroup: VgroupId) -> Result<()> {
        self.host.vnodes.discard(vgroup, Some(Error::text(Code::NotLeader, "opening a snapshot"))).await;
        self.host.reporter.set_damage(vgroup.0, None);
        self.open(vgroup).await?;
        metrics::counter!("tidemark_snapshots_installed_total").increment(1);
        tracing::info!(%vgroup, "installed a snapshot");
        Ok(())
    }

    /// The replica stays open during the download, because the leader may need it for a quorum.
    async fn install_snapshot(&self, vgroup: VgroupId) -> Result<()> {
        let vnodes = &self.host.vnodes;
        let staged = self.download(vgroup, false).await?;
        vnodes.discard(vgroup, Some(Error::text(Code::NotLeader, "installing a snapshot"))).await;
        let (disk, dir) = (Arc::clone(vnodes.disk()), vnodes.data_dir().vnode(vgroup));
        blocking(move || match raft::adopt_snapshot(&disk, staged.path(), &dir)? {
            true => staged.install(&dir),
            false => Ok(()),
        })
        .await?;
        self.reopen(vgroup).await
    }

    /// Replaces the damaged time buckets of an open replica. Damage elsewhere stays.
    async fn repair(&self, vnode: &Arc<Vnode>) -> Result<()> {
        // The check of a snapshot does not tell the replica which file is damaged.
        if vnode.damage().is_none() {
            vnode.scrub_now().await?;
        }
        // The replica forgets its damage when retention deletes the file, and the reporter never would.
        if vnode.damage().is_some() {
            self.host.reporter.set_damage(vnode.vgroup().0, None);
        }
        if vnode.damaged_buckets().is_empty() {
            return Ok(());
        }
        let _permit = self.downloads.acquire().await.map_err(Error::internal)?;
        repair_buckets(&self.host, vnode).await?;
        // The next snapshot is checked again.
        self.host.reporter.set_damage(vnode.vgroup().0, None);
        Ok(())
    }

    async fn turn_to_repair(&self, vgroup: VgroupId) -> Result<SemaphorePermit<'_>> {
        let vnode = self.host.vnodes.get(vgroup)?;
        let turn = async { self.object_repairs.acquire().await.map_err(Error::internal) };
        unless_obsolete(&self.host, &vnode, turn).await
    }

    /// Replaces the time buckets with a lost object by local copies, which move to the cold store again later.
    async fn repair_objects(&self, vgroup: VgroupId) -> Result<()> {
        let vnode = self.host.vnodes.get(vgroup)?;
        let repaired = repair_buckets(&self.host, &vnode).await;
        let Some(lost) = lost_object(&vnode) else { return Ok(()) };
        Err(match repaired {
            Ok(()) => lost,
            Err(refusal) => lost.about(format_args!("({})", refusal.message())),
        })
    }

    /// Repairs an open replica that has found damage. If some remains, gives it up once the others can do without it.
    async fn rebuild(&self, vgroup: VgroupId) -> Result<()> {
        let Host { peers, vnodes, reporter, .. } = &self.host;
        let vnode = vnodes.get(vgroup)?;
        if reporter.vnode_damage(&vnode).is_none() {
            return Ok(());
        }
        let stopped_at = vnode.take_stopped_version();
        if vnode.serving_term().is_ok() {
            let voters = vnode.status().borrow().voters.clone();
            let mut successor = healthy_voter(peers.id(), vgroup.0, &voters, &self.host.reports().await);
            // If all are damaged, a consumer still gets every record that one of them has.
            if let (None, Some(version)) = (successor, stopped_at) {
                successor = self.host.voter_with(vgroup, version, &voters).await;
            }
            if successor.is_some()
                && let Err(error) = vnode.transfer_leader(successor).await
            {
                tracing::warn!(%vgroup, %error, "a damaged replica cannot hand over its leadership");
            }
        }
        let repaired = self.until_stopped(self.repair(&vnode)).await;
        let Some(damage) = reporter.vnode_damage(&vnode) else { return Ok(()) };
        if *self.stopping.borrow() {
            return repaired;
        }
        let reports = self.host.reports().await;
        let is_needed = is_needed_for_quorum(peers.id(), &vnode.status().borrow().voters);
        if is_needed || !may_rebuild(peers.id(), vgroup.0, &peers.replicas(vgroup.0)?, &reports) {
            repaired?;
            return Err(
                damage.hint("the replica is rebuilt when the other two are online and the leader is healthy")
            );
        }
        // No snapshot with stubs could replace it now, so it would stay closed for as long as the store fails.
        let checked =
            self.until_stopped(unless_obsolete(&self.host, &vnode, vnode.check_objects(false))).await;
        if let Err(error) = checked
            && matches!(
                error.code(),
                Code::ColdStoreUnavailable | Code::TieringNotConfigured | Code::ShuttingDown | Code::Conflict
            )
        {
            return Err(error);
        }
        tracing::error!(%vgroup, error = %damage, "replica is damaged");
        // It holds the files open, and the directory may have to be opened again.
        drop(vnode);
        vnodes.discard(vgroup, Some(Error::relayed(Code::Damaged, damage.message()))).await;
        self.open_or_restore(vgroup).await
    }

    /// Downloads the leader's directory.
    fn download(&self, vgroup: VgroupId, lost_state: bool) -> BoxFuture<'_, Result<Scratch>> {
        Box::pin(async move {
            let Host { peers, vnodes, .. } = &self.host;
            let receiver = match (vnodes.cold().is_some(), vnodes.data_dir().vnode(vgroup).exists()) {
                (false, _) => Receiver::WithoutTier,
                (true, false) => Receiver::Empty,
                (true, true) => Receiver::WithData,
            };
            let attempt = |leader| async move {
                if leader == peers.id() {
                    return Err(Error::not_leader(vgroup.0, None));
                }
                let _permit = self.downloads.acquire().await.map_err(Error::internal)?;
                let (connection, request) = (
                    peers.links.connection(leader, Lane::Bulk)?,
                    SnapshotRequest { group: vgroup.0, lost_state },
                );
                snapshot::download(
                    connection,
                    request,
                    Some(receiver),
                    Arc::clone(vnodes.disk()),
                    vnodes.scratch()?,
                )
                .await
            };
            tokio::select! {
                staged = peers.on_leader(vgroup.0, attempt) => staged,
                () = self.stopped() => Err(Error::of(Code::ShuttingDown)),
            }
        })
    }

    async fn remove(&self, vgroup: VgroupId) -> Result<()> {
        let Host { peers, vnodes, .. } = &self.host;
        if wanted(&peers.metadata(), vgroup, peers.id()) != Some(Wanted::No) {
            return Ok(());
        }
        vnodes.discard(vgroup, None).await;
        self.host.reporter.set_damage(vgroup.0, None);
        let (trash, dir) = (vnodes.scratch()?, vnodes.data_dir().vnode(vgroup));
        blocking(move || trash.take(&dir)).await?;
        tracing::info!(%vgroup, "removed a replica");
        Ok(())
    }
}
