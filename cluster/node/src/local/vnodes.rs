//! The vnodes of this node: opens, finds and closes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use model::{Clock, Code, DatabaseInfo, DnodeId, Error, Result, VgroupId};
use parking_lot::{Mutex, RwLock};
use raft::{Network, Replication};
use routing::{VnodeClient, VnodeRouter};
use store::cold::ColdTier;
use tokio::sync::OwnedMutexGuard;
use vnode::{DiskSize, HeldSpace, MeasureDisk, OptionsSource, Vnode, VnodeMemory, VnodeOptions};
use wal::Disk;

use super::backup_pins::BackupPins;
use super::data_dir::{DataDir, unknown_vgroup};
use super::disk_reserve::{DiskReserve, Room};
use super::guarded_disk::GuardedDisk;
use super::scratch::{Scratch, blocking};
use super::service_readers::MetadataReaders;
use super::tier::{CacheSpace, Tier};
use super::vnode_client::LocalVnode;
use super::write_admission::WriteAdmission;
use super::write_lease::WriteLease;
use super::write_meter::WriteMeter;

#[derive(Clone, Debug)]
pub(crate) enum Slot {
    Online(Arc<LocalVnode>),
    /// The vgroup's only replica failed to open. Its requests get the error, and the other vgroups keep serving.
    Lost(Error),
    /// Closed for this reason while other replicas serve the vgroup.
    Restoring(Error),
}

/// Why the last attempt to download or build a replica failed.
#[derive(Clone, Debug)]
pub(crate) struct CopyFailure {
    pub vgroup: VgroupId,
    pub error: Error,
}

/// What the vnodes of a cluster node need from it.
#[derive(Debug)]
pub(crate) struct Member {
    pub network: Arc<Network>,
    pub options: Arc<dyn OptionsSource>,
    pub write_lease: Arc<WriteLease>,
}

/// The vnodes of this node, by vgroup.
#[derive(Debug)]
pub(crate) struct Vnodes {
    slots: RwLock<BTreeMap<VgroupId, Slot>>,
    locks: Mutex<BTreeMap<VgroupId, Arc<tokio::sync::Mutex<()>>>>,
    /// By the vgroup that is copied: the replica's own, or the parent of a split.
    copy_failures: Mutex<BTreeMap<VgroupId, CopyFailure>>,
    data_dir: DataDir,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    memory: Arc<VnodeMemory>,
    space: Arc<HeldSpace>,
    tier: Option<Tier>,
    /// `None` without a cluster.
    member: Option<Member>,
    admission: Arc<WriteAdmission>,
    readers: Arc<MetadataReaders>,
    backup_pins: Arc<BackupPins>,
}

impl Vnodes {
    /// An empty set whose vnodes share `storage_bytes` of memory. Blocks briefly.
    pub fn new(
        data_dir: DataDir,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        storage_bytes: usize,
        member: Option<Member>,
    ) -> Result<Self> {
        let memory = Arc::new(VnodeMemory::new(storage_bytes));
        let reserve =
            Arc::new(DiskReserve::open(Arc::clone(&disk), data_dir.reserve_file(), data_dir.measurer()));
        let measured = Arc::clone(&reserve);
        let measure: MeasureDisk = Arc::new(move || {
            let room = measured.measure()?;
            Some(DiskSize { free_bytes: room.available_bytes(), total_bytes: room.total_bytes })
        });
        let space = Arc::new(data_dir.held_space(Arc::clone(&measure)));
        // Not the guarded disk, which would release the reserve for a block of the cache.
        let cache = CacheSpace {
            dir: data_dir.cache_dir(),
            disk: Arc::clone(&disk),
            measure,
            free_bytes_min: reserve.room().map_or(0, Room::tight_bytes),
        };
        let tier = data_dir.tiering.clone().map(|tiering| Tier::open(tiering, cache)).transpose()?;
        let network = member.as_ref().map(|member| Arc::clone(&member.network));
        let admission = Arc::new(WriteAdmission::new(
            Arc::clone(&reserve),
            Arc::clone(&space),
            Arc::clone(&memory),
            tier.as_ref().map(|tier| Arc::clone(&tier.cold)),
            network,
        ));
        let disk: Arc<dyn Disk> = Arc::new(GuardedDisk { disk, reserve, root: data_dir.root().to_owned() });
        Ok(Self {
            slots: RwLock::default(),
            locks: Mutex::default(),
            copy_failures: Mutex::default(),
            data_dir,
            disk,
            clock,
            memory,
            space,
            tier,
            member,
            admission,
            readers: Arc::default(),
            backup_pins: Arc::default(),
        })
    }

    /// `None` without `[tiering]`.
    pub fn cold(&self) -> Option<&Arc<ColdTier>> {
        self.tier.as_ref().map(|tier| &tier.cold)
    }

    pub(super) const fn tier(&self) -> Option<&Tier> {
        self.tier.as_ref()
    }

    /// Fails the requests to the cold store from now on, so that one that hangs does not delay the shutdown.
    pub fn close_tier(&self) {
        if let Some(cold) = self.cold() {
            cold.close();
        }
    }

    pub const fn memory(&self) -> &Arc<VnodeMemory> {
        &self.memory
    }

    pub const fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    pub const fn data_dir(&self) -> &DataDir {
        &self.data_dir
    }

    pub const fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    pub const fn backup_pins(&self) -> &Arc<BackupPins> {
        &self.backup_pins
    }

    pub(super) const fn admission(&self) -> &Arc<WriteAdmission> {
        &self.admission
    }

    /// Makes the vnodes keep their WAL for the services that this replica of the metadata defines.
    pub fn follow_readers(&self, mnode: &mnode::Mnode) {
        self.readers.follow(mnode);
    }

    pub fn scratch(&self) -> Result<Scratch> {
        self.data_dir.scratch(&self.disk)
    }

    pub fn dnode(&self) -> DnodeId {
        self.member.as_ref().map_or(DnodeId::FIRST, |member| member.network.node())
    }

    pub fn get(&self, vgroup: VgroupId) -> Result<Arc<Vnode>> {
        self.client(vgroup).map(|client| Arc::clone(&client.0))
    }

    /// In a cluster, a vgroup that has no open replica here gives [`Code::NotLeader`].
    pub fn client(&self, vgroup: VgroupId) -> Result<Arc<LocalVnode>> {
        match self.slot(vgroup) {
            Some(Slot::Online(client)) => Ok(client),
            Some(Slot::Lost(error)) => Err(error),
            _ if self.member.is_some() => Err(Error::not_leader(vgroup.0, None)),
            _ => Err(Error::with(Code::InvalidVgroup, format!("vgroup={vgroup}"))),
        }
    }

    /// Whether the vgroup has no replica that could serve before a restart.
    pub(super) fn is_lost(&self, vgroup: VgroupId) -> bool {
        self.slot(vgroup).map_or(self.member.is_none(), |slot| matches!(slot, Slot::Lost(_)))
    }

    pub fn slot(&self, vgroup: VgroupId) -> Option<Slot> {
        self.slots.read().get(&vgroup).cloned()
    }

    pub fn slots(&self) -> BTreeMap<VgroupId, Slot> {
        self.slots.read().clone()
    }

    pub fn online(&self) -> Vec<Arc<Vnode>> {
        let online =
            |slot: &Slot| if let Slot::Online(client) = slot { Some(Arc::clone(&client.0)) } else { None };
        self.slots.read().values().filter_map(online).collect()
    }

    pub fn copy_failures(&self) -> Vec<CopyFailure> {
        self.copy_failures.lock().values().cloned().collect()
    }

    /// Keeps the outcome of making `vgroup`'s replica from `source` for this node's reports.
    pub fn note_copy(&self, source: VgroupId, vgroup: VgroupId, outcome: &Result<()>) {
        let mut failures = self.copy_failures.lock();
        failures.remove(&source);
        if let Err(error) = outcome {
            failures.insert(source, CopyFailure { vgroup, error: error.clone() });
        }
    }

    /// Held while a vgroup's directory is created, opened, replaced or removed.
    pub async fn lock(&self, vgroup: VgroupId) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(locks.entry(vgroup).or_default())
        };
        lock.lock_owned().await
    }

    /// Opens a vnode, or creates it with the given voters. It serves nothing until it is [published](Self::publish).
    pub(super) fn open<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        vgroup: VgroupId,
        voters: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<Arc<Vnode>>> {
        Box::pin(async move {
            let network = self.member.as_ref().map(|member| Arc::clone(&member.network));
            let options = VnodeOptions {
                vgroup,
                database: Arc::clone(database),
                dir: self.data_dir.vnode(vgroup),
                memory: Arc::clone(&self.memory),
                space: Arc::clone(&self.space),
                replication: Replication { network, initial_voters: voters.to_vec() },
                current_options: self.member.as_ref().map(|member| Arc::clone(&member.options)),
                cold: self.cold().cloned(),
                readers: Some(Arc::<MetadataReaders>::clone(&self.readers)),
            };
            Vnode::open(options, Arc::clone(&self.disk), Arc::clone(&self.clock)).await
        })
    }

    /// Opens a vnode that must exist.
    pub async fn reopen(&self, database: &Arc<DatabaseInfo>, vgroup: VgroupId) -> Result<Arc<Vnode>> {
        self.data_dir.check_vnode(vgroup)?;
        self.open(database, vgroup, &[]).await
    }

    pub fn publish(&self, vnode: Arc<Vnode>) {
        let meter = Arc::new(WriteMeter::new(self.clock.now_ns()));
        let lease = self.member.as_ref().map(|member| Arc::clone(&member.write_lease));
        let client =
            LocalVnode(vnode, meter, Arc::clone(&self.admission), lease, Arc::clone(&self.backup_pins));
        self.slots.write().insert(client.0.vgroup(), Slot::Online(Arc::new(client)));
    }

    pub fn set_lost(&self, vgroup: VgroupId, error: Error) {
        tracing::error!(%vgroup, %error, "vgroup is offline");
        self.slots.write().insert(vgroup, Slot::Lost(error));
    }

    /// Closes a vnode without a flush. With a `reason`, the vgroup stays listed as being restored.
    pub fn discard(&self, vgroup: VgroupId, reason: Option<Error>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let slot = match reason {
                Some(reason) => self.slots.write().insert(vgroup, Slot::Restoring(reason)),
                None => {
                    self.copy_failures.lock().remove(&vgroup);
                    self.slots.write().remove(&vgroup)
                }
            };
            if let Some(Slot::Online(vnode)) = slot {
                vnode.0.discard().await;
            }
        })
    }

    /// Builds and opens this node's replicas of the children of a sealed vnode. Idempotent.
    pub fn fork<'a>(
        &'a self,
        parent: &'a Vnode,
        database_after: &'a Arc<DatabaseInfo>,
        children: [VgroupId; 2],
        voters: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for child in children {
                let _changing = self.lock(child).await;
                if self.get(child).is_ok() {
                    continue;
                }
                let built = self.build_child(parent, database_after, child, voters).await;
                self.note_copy(parent.vgroup(), child, &built);
                built?;
            }
            Ok(())
        })
    }

    async fn build_child(
        &self,
        parent: &Vnode,
        database_after: &Arc<DatabaseInfo>,
        child: VgroupId,
        voters: &[DnodeId],
    ) -> Result<()> {
        let dir = self.data_dir.vnode(child);
        if !dir.exists() {
            let staged = self.scratch()?;
            parent.fork(Arc::clone(database_after), child, voters, staged.path()).await?;
            blocking(move || staged.install(&dir)).await?;
        }
        self.publish(self.reopen(database_after, child).await?);
        Ok(())
    }

    /// Refuses vgroup directories that the metadata does not know. Their rows would be unreachable, and a new
    /// database could reuse their id. An interrupted DROP DATABASE is not affected, because its intent still lists
    /// them.
    pub fn check_directories(&self, known: impl Fn(VgroupId) -> bool) -> Result<()> {
        match self.data_dir.vnodes()?.into_iter().find(|vgroup| !known(*vgroup)) {
            None => Ok(()),
            Some(vgroup) => Err(unknown_vgroup(&self.data_dir.vnode(vgroup))),
        }
    }

    /// Flushes and closes every vnode.
    pub fn close(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let online = self.online();
            self.slots.write().clear();
            let closing = online.iter().map(|vnode| async { (vnode.vgroup(), vnode.close().await) });
            let mut first_error = Ok(());
            for (vgroup, closed) in join_all(closing).await {
                if let Err(error) = closed {
                    tracing::error!(%vgroup, %error, "vgroup did not close cleanly");
                    first_error = first_error.and(Err(error));
                }
            }
            first_error
        })
    }
}

impl VnodeRouter for Vnodes {
    fn route(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>> {
        Ok(self.client(vgroup)?)
    }
}
