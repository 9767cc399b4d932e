//! Describes the replicas of this node, for SHOW VNODES, SHOW MNODES and the console.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use mnode::Mnode;
use model::cold::ColdCollect as _;
use model::{Clock as _, Code, DnodeId, Error, Release, Result, VgroupId};
use parking_lot::Mutex;
use raft::Role;
use routing::{
    ClusterView, DnodeLoad, DnodeReport, MNODE_GROUP, MemoryMeter, ReplicaLoad, ReplicaReport, ScrubStatus,
    SystemClock, TierReport,
};
use vnode::Vnode;

use super::disk_watch::{DiskWatch, check_disk};
use super::scratch::blocking;
use super::scrub::Scrubber;
use super::sweep::Sweeper;
use super::vnodes::{CopyFailure, Slot, Vnodes};

#[derive(Debug)]
pub(crate) struct Reporter {
    vnodes: Arc<Vnodes>,
    clock: Arc<SystemClock>,
    started_ns: i64,
    /// The role of each group at the last report, and when it was first seen.
    roles: Mutex<BTreeMap<u32, (Option<Role>, i64)>>,
    /// Damage that the check of a snapshot found, by group. The replica itself may never read those bytes.
    damage: Mutex<BTreeMap<u32, Error>>,
    memory_meter: Mutex<Option<Weak<dyn MemoryMeter>>>,
    pub scrubber: Arc<Scrubber>,
    pub sweeper: Arc<Sweeper>,
}

impl Reporter {
    pub fn new(vnodes: Arc<Vnodes>, clock: Arc<SystemClock>) -> Self {
        let (roles, damage, memory_meter) = Default::default();
        let scrubber = Arc::new(Scrubber::new(Arc::clone(&vnodes)));
        let sweeper = Arc::new(Sweeper::new(Arc::clone(&vnodes), Arc::clone(&clock)));
        Self { scrubber, sweeper, vnodes, started_ns: clock.now_ns(), clock, roles, damage, memory_meter }
    }

    pub fn clock(&self) -> &SystemClock {
        &self.clock
    }

    pub fn set_memory_meter(&self, meter: Weak<dyn MemoryMeter>) {
        *self.memory_meter.lock() = Some(meter);
    }

    pub async fn load(&self) -> Result<DnodeLoad> {
        let meter = self.memory_meter.lock().as_ref().and_then(Weak::upgrade);
        let memory = meter.map(|meter| meter.memory_use()).unwrap_or_default();
        let vnodes = Arc::clone(&self.vnodes);
        let (disk, process_bytes) =
            blocking(move || Ok((vnodes.data_dir().space(), resident_bytes()))).await?;
        let replicas =
            self.vnodes.slots().into_iter().filter_map(|(vgroup, slot)| replica_load(vgroup, &slot));
        let replicas = replicas.collect();
        let (dnode, time_ns) = (self.vnodes.dnode(), self.clock.now_ns());
        Ok(DnodeLoad { dnode, time_ns, disk, memory, process_bytes, replicas })
    }

    pub fn set_damage(&self, group: u32, damage: Option<Error>) {
        self.scrubber.set_suspect(group, damage.is_some());
        let mut known = self.damage.lock();
        known.remove(&group);
        known.extend(damage.map(|damage| (group, damage)));
    }

    pub fn vnode_damage(&self, vnode: &Vnode) -> Option<Error> {
        vnode.damage().or_else(|| self.damage.lock().get(&vnode.vgroup().0).cloned())
    }

    /// Its damage, or else an object that it has lost. Only the first is a reason to rebuild it, but with either it must not
    /// replace another replica.
    pub fn vnode_defect(&self, vnode: &Vnode) -> Option<Error> {
        self.vnode_damage(vnode).or_else(|| lost_object(vnode))
    }

    pub fn mnode_damage(&self, mnode: &Mnode) -> Option<Error> {
        mnode.damage().or_else(|| self.damage.lock().get(&MNODE_GROUP).cloned())
    }

    pub fn damaged_replicas(&self, mnode: Option<&Mnode>) -> u64 {
        let vnodes = self.vnodes.slots().into_values().filter(|slot| match slot {
            Slot::Online(client) => self.vnode_defect(&client.0).is_some(),
            Slot::Lost(error) | Slot::Restoring(error) => error.code() == Code::Damaged,
        });
        vnodes.count() as u64 + u64::from(mnode.is_some_and(|mnode| self.mnode_damage(mnode).is_some()))
    }

    pub fn scrub_status(&self, mnode: Option<&Mnode>) -> ScrubStatus {
        ScrubStatus { damaged_replicas: self.damaged_replicas(mnode), ..self.scrubber.status() }
    }

    pub fn tier_report(&self) -> TierReport {
        let (cold, sweep) = (self.vnodes.cold(), self.sweeper.last());
        let status = cold.map(|cold| cold.status()).unwrap_or_default();
        let mut report = TierReport {
            url: cold.map(|_| status.url),
            requests: status.requests,
            failed_requests: status.failed_requests,
            downloaded_bytes: status.downloaded_bytes,
            uploaded_bytes: status.uploaded_bytes,
            cache_bytes: status.cache_bytes,
            cache_hits: status.cache_hits,
            cache_misses: status.cache_misses,
            remote_files: 0,
            remote_bytes: 0,
            lost_files: status.lost_files,
            last_error: status.last_error,
            is_failing: status.is_failing,
            last_sweep_ns: sweep.as_ref().map(|sweep| sweep.ended_ns),
            sweep_note: sweep.map(|sweep| sweep.note),
        };
        for vnode in self.vnodes.online() {
            let counts = vnode.counts();
            report.remote_files += counts.remote_files as u64;
            report.remote_bytes += counts.remote_bytes;
        }
        report
    }

    /// Describes all replicas. A role counts from the first call that sees it, so its start is only as precise as the
    /// interval between calls.
    pub fn report(&self, mnode: Option<&Mnode>) -> DnodeReport {
        let mut replicas = vec![mnode_report(self, mnode)];
        replicas
            .extend(self.vnodes.slots().into_iter().map(|(vgroup, slot)| vnode_report(self, vgroup, &slot)));
        self.vnodes.copy_failures().iter().for_each(|failure| add_failure(&mut replicas, failure));
        let (now_ns, mut roles) = (self.clock.now_ns(), self.roles.lock());
        for replica in &mut replicas {
            let seen = roles.get(&replica.group).filter(|(role, _)| *role == replica.role);
            replica.role_since_ns = seen.map_or(now_ns, |(_, since_ns)| *since_ns);
        }
        *roles = replicas
            .iter()
            .map(|replica| (replica.group, (replica.role, replica.role_since_ns)))
            .cold_collect();
        DnodeReport {
            dnode: self.vnodes.dnode(),
            started_ns: self.started_ns,
            clock: self.clock.status(),
            replicas,
        }
    }
}

/// The error of the first file whose object is known to be lost.
pub(crate) fn lost_object(vnode: &Vnode) -> Option<Error> {
    vnode.lost_files().into_iter().next().map(|file| file.error)
}

fn mnode_report(reporter: &Reporter, mnode: Option<&Mnode>) -> ReplicaReport {
    let offline = ReplicaReport { group: MNODE_GROUP, ..ReplicaReport::default() };
    let Some(mnode) = mnode else { return ReplicaReport { note: "installing a snapshot".into(), ..offline } };
    let raft::Positions { applied, committed, appended, .. } = mnode.positions();
    let note = reporter.mnode_damage(mnode).map(|damage| damage.to_string()).unwrap_or_default();
    ReplicaReport { role: Some(mnode.status().borrow().role), applied, committed, appended, note, ..offline }
}

fn vnode_report(reporter: &Reporter, vgroup: VgroupId, slot: &Slot) -> ReplicaReport {
    let offline = ReplicaReport { group: vgroup.0, ..ReplicaReport::default() };
    match slot {
        Slot::Lost(error) => ReplicaReport { note: error.to_string(), ..offline },
        Slot::Restoring(reason) => {
            ReplicaReport { note: format!("restoring: {}", reason.message()), ..offline }
        }
        Slot::Online(client) => {
            let (vnode, positions) = (&client.0, client.0.positions());
            ReplicaReport {
                role: Some(vnode.status().borrow().role),
                applied: positions.applied,
                committed: positions.committed,
                appended: positions.appended,
                note: reporter.vnode_defect(vnode).map(|damage| damage.to_string()).unwrap_or_default(),
                ..offline
            }
        }
    }
}

/// Shows a failed copy in the replica's note. An open replica gets no note, because other nodes read any note on it as
/// damage.
fn add_failure(replicas: &mut Vec<ReplicaReport>, failure: &CopyFailure) {
    let (group, cause) = (failure.vgroup.0, failure.error.message());
    let note = format!("restoring: the last attempt failed: {cause}");
    match replicas.binary_search_by_key(&group, |replica| replica.group) {
        Ok(index) => {
            if let Some(replica) = replicas.get_mut(index).filter(|replica| replica.role.is_none()) {
                replica.note = note;
            }
        }
        Err(index) => replicas.insert(index, ReplicaReport { group, note, ..ReplicaReport::default() }),
    }
}

fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?;
    kib.parse::<u64>().ok()?.checked_mul(1_024)
}

fn replica_load(vgroup: VgroupId, slot: &Slot) -> Option<ReplicaLoad> {
    let Slot::Online(client) = slot else { return None };
    let (counts, writes) = (client.0.counts(), &client.1);
    Some(ReplicaLoad {
        vgroup,
        opened_ns: writes.opened_ns,
        written_rows: writes.rows(),
        write_error: writes.error(),
        wal_bytes: counts.wal_bytes,
        data_bytes: counts.file_bytes,
    })
}

/// The view of a node without a cluster.
#[derive(Debug)]
pub(super) struct SingleNode {
    pub reporter: Reporter,
    pub mnode: Mnode,
    pub disk_watch: Arc<DiskWatch>,
}

impl ClusterView for SingleNode {
    fn id(&self) -> DnodeId {
        DnodeId::FIRST
    }

    fn is_online(&self, dnode: DnodeId) -> bool {
        dnode == DnodeId::FIRST
    }

    fn relay_of(&self, _dnode: DnodeId) -> Option<DnodeId> {
        None
    }

    fn certificate_refusal(&self, _dnode: DnodeId) -> Option<Error> {
        None
    }

    fn disk_stall(&self, _dnode: DnodeId) -> Option<Duration> {
        self.disk_watch.stall()
    }

    fn check_ready(&self) -> Result<()> {
        check_disk(self.disk_watch.stall())
    }

    fn confirm_clock(&self, dnode: DnodeId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            if dnode != DnodeId::FIRST {
                return Err(Error::with(Code::DnodeNotExist, format_args!("dnode={dnode}")));
            }
            Ok(self.reporter.clock.end_grace())
        })
    }

    fn start_scrub(&self, _dnode: DnodeId, with_objects: bool) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.reporter.scrubber.request(with_objects);
            Ok(())
        })
    }

    fn tier_report(&self, _dnode: DnodeId) -> BoxFuture<'_, Result<TierReport>> {
        Box::pin(async move { Ok(self.reporter.tier_report()) })
    }

    fn scrub_status(&self, _dnode: DnodeId) -> BoxFuture<'_, Result<ScrubStatus>> {
        Box::pin(async move { Ok(self.reporter.scrub_status(Some(&self.mnode))) })
    }

    fn damaged_replicas(&self) -> u64 {
        self.reporter.damaged_replicas(Some(&self.mnode))
    }

    fn release_of(&self, _dnode: DnodeId) -> BoxFuture<'_, Result<Release>> {
        Box::pin(async move { Ok(Release::current()) })
    }

    fn started_ns_of(&self, _dnode: DnodeId) -> BoxFuture<'_, Result<i64>> {
        Box::pin(async move { Ok(self.reporter.report(Some(&self.mnode)).started_ns) })
    }

    fn leader(&self, group: u32) -> Option<DnodeId> {
        (group == MNODE_GROUP || self.reporter.vnodes.get(VgroupId(group)).is_ok()).then_some(DnodeId::FIRST)
    }

    fn reports(&self) -> BoxFuture<'_, Vec<DnodeReport>> {
        Box::pin(async move {
            let mut report = self.reporter.report(Some(&self.mnode));
            // Roles never change.
            report.replicas.iter_mut().for_each(|replica| replica.role_since_ns = report.started_ns);
            vec![report]
        })
    }

    fn loads(&self) -> BoxFuture<'_, Vec<DnodeLoad>> {
        Box::pin(async move { Vec::from_iter(self.reporter.load().await) })
    }

    fn set_memory_meter(&self, meter: Weak<dyn MemoryMeter>) {
        self.reporter.set_memory_meter(meter);
    }
}
