//! The vnodes of this node. They are opened at startup, and created, altered and dropped on the mnode's orders.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::join_all;
use mnode::{Database, Mnode, OwnerChange, StableDdl, TopicDdl, VnodeControl};
use model::{Clock, Code, DatabaseInfo, Error, Origin, Result, TopicId, VgroupId};
use parking_lot::RwLock;
use vnode::{Vnode, VnodeMemory, VnodeOptions};
use wal::{Disk, Watermark};

use super::convert::{schema_change, topic_definition};
use super::data_dir::{DataDir, unknown_vgroup};
use super::vnode_client::LocalVnode;
use crate::routing::{VnodeClient, VnodeRouter};

#[derive(Clone, Debug)]
enum Slot {
    Online(Arc<LocalVnode>),
    /// Failed to open. Requests for this vgroup get the error, and the other vgroups keep serving.
    Damaged(Error),
}

/// The vnodes of this node, by vgroup.
#[derive(Debug)]
pub(super) struct Vnodes {
    slots: RwLock<BTreeMap<VgroupId, Slot>>,
    data_dir: DataDir,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    memory: Arc<VnodeMemory>,
}

impl Vnodes {
    /// An empty set whose vnodes will share `memory`.
    pub(super) fn new(
        data_dir: DataDir,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        memory: VnodeMemory,
    ) -> Self {
        Self { slots: RwLock::default(), data_dir, disk, clock, memory: Arc::new(memory) }
    }

    pub(super) fn memory(&self) -> &Arc<VnodeMemory> {
        &self.memory
    }

    fn get(&self, vgroup: VgroupId) -> Result<Arc<Vnode>> {
        self.client(vgroup).map(|client| Arc::clone(&client.0))
    }

    fn client(&self, vgroup: VgroupId) -> Result<Arc<LocalVnode>> {
        match self.slot(vgroup) {
            Some(Slot::Online(client)) => Ok(client),
            Some(Slot::Damaged(error)) => Err(error),
            None => Err(Error::with(Code::InvalidVgroup, format!("vgroup={vgroup}"))),
        }
    }

    fn slot(&self, vgroup: VgroupId) -> Option<Slot> {
        self.slots.read().get(&vgroup).cloned()
    }

    /// Opens the vnodes of a database. One that fails is logged and stays offline.
    pub(super) async fn open_database(&self, database: &Arc<DatabaseInfo>) {
        for &vgroup in &database.vgroups {
            let opened = match self.data_dir.check_vnode(vgroup) {
                Ok(()) => self.open(database, vgroup).await,
                Err(error) => Err(error),
            };
            let slot = match opened {
                Ok(vnode) => Slot::Online(Arc::new(LocalVnode(vnode))),
                Err(error) => {
                    tracing::error!(%vgroup, database = database.name, %error, "vgroup is offline");
                    Slot::Damaged(error)
                }
            };
            self.slots.write().insert(vgroup, slot);
        }
    }

    async fn open(&self, database: &Arc<DatabaseInfo>, vgroup: VgroupId) -> Result<Arc<Vnode>> {
        let options = VnodeOptions {
            vgroup,
            database: Arc::clone(database),
            dir: self.data_dir.vnode(vgroup),
            memory: Arc::clone(&self.memory),
            replication: raft::Replication::default(),
        };
        Vnode::open(options, Arc::clone(&self.disk), Arc::clone(&self.clock)).await
    }

    /// Repeats the catalog's super tables, topics and owners to the online vnodes of a database. A vnode misses them if it
    /// was offline at the time or its WAL was repaired. One that cannot write now is told at the next start.
    pub(super) async fn catch_up(&self, mnode: &Mnode, database: &Database) {
        for &vgroup in &database.info.vgroups {
            let Ok(vnode) = self.get(vgroup) else { continue };
            mnode.compare_definitions(database, &vnode.stables(), &vnode.topic_versions());
            if let Err(error) = self.catch_up_vnode(mnode, database, &vnode).await {
                tracing::warn!(%vgroup, %error, "vgroup could not catch up with the catalog");
            }
        }
    }

    async fn catch_up_vnode(&self, mnode: &Mnode, database: &Database, vnode: &Vnode) -> Result<()> {
        for stable in database.stables.values() {
            vnode.restore_stable(stable).await?;
        }
        for topic in mnode.catalog().topics_of(database.info.id) {
            vnode.apply_topic(vnode::TopicDdl::Create(topic_definition(topic))).await?;
        }
        for owner in mnode.owners_of(vnode.vgroup()) {
            self.set_owner(vnode.vgroup(), &owner).await?;
        }
        Ok(())
    }

    /// Refuses vgroup directories that the metadata does not know. Their rows would be unreachable, and a new
    /// database could reuse their id. An interrupted DROP DATABASE is not affected, because its intent still lists
    /// them.
    pub(super) fn check_directories(&self, known: impl Fn(VgroupId) -> bool) -> Result<()> {
        match self.data_dir.vnodes()?.into_iter().find(|vgroup| !known(*vgroup)) {
            None => Ok(()),
            Some(vgroup) => Err(unknown_vgroup(&self.data_dir.vnode(vgroup))),
        }
    }

    /// Flushes and closes every vnode.
    pub(super) async fn close(&self) -> Result<()> {
        let slots = std::mem::take(&mut *self.slots.write());
        let closing = slots.into_iter().filter_map(|(vgroup, slot)| match slot {
            Slot::Online(vnode) => Some(async move { (vgroup, vnode.0.close().await) }),
            Slot::Damaged(_) => None,
        });
        let mut first_error = Ok(());
        for (vgroup, closed) in join_all(closing).await {
            if let Err(error) = closed {
                tracing::error!(%vgroup, %error, "vgroup did not close cleanly");
                first_error = first_error.and(Err(error));
            }
        }
        first_error
    }
}

impl VnodeRouter for Vnodes {
    fn route(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>> {
        Ok(self.client(vgroup)?)
    }
}

#[async_trait]
impl VnodeControl for Vnodes {
    async fn ready(&self, vgroup: VgroupId) -> Result<()> {
        self.get(vgroup).map(|_| ())
    }

    fn applied(&self, vgroup: VgroupId) -> Option<Arc<Watermark>> {
        self.get(vgroup).ok().map(|vnode| vnode.applied())
    }

    async fn create_vnode(
        &self,
        database: &Arc<DatabaseInfo>,
        vgroup: VgroupId,
        _: &[model::DnodeId],
    ) -> Result<()> {
        if self.get(vgroup).is_ok() {
            return Ok(());
        }
        let has_log = self.data_dir.check_vnode(vgroup).is_ok();
        let slot = match self.open(database, vgroup).await {
            Ok(vnode) => Slot::Online(Arc::new(LocalVnode(vnode))),
            // The mnode may only have lost the record that finished this statement. Its undo would delete the rows.
            Err(error) if has_log => {
                tracing::error!(%vgroup, database = database.name, %error, "vgroup is offline");
                Slot::Damaged(error)
            }
            Err(error) => return Err(error),
        };
        self.slots.write().insert(vgroup, slot);
        Ok(())
    }

    async fn alter_vnode(&self, database: &Arc<DatabaseInfo>, vgroup: VgroupId) -> Result<()> {
        match self.slot(vgroup) {
            // It gets the catalog's options when it is next opened.
            Some(Slot::Damaged(_)) => {}
            _ => self.get(vgroup)?.alter(Arc::clone(database)),
        }
        Ok(())
    }

    async fn drop_vnode(&self, vgroup: VgroupId) -> Result<()> {
        let slot = self.slots.write().remove(&vgroup);
        if let Some(Slot::Online(vnode)) = slot {
            vnode.0.discard().await;
        }
        let (disk, path) = (Arc::clone(&self.disk), self.data_dir.vnode(vgroup));
        tokio::task::spawn_blocking(move || remove_folder(&*disk, &path)).await.map_err(raft::of_join)?
    }

    async fn apply_stable(&self, vgroup: VgroupId, ddl: &StableDdl, origin: Origin) -> Result<()> {
        let ddl = match ddl {
            StableDdl::Create(stable) => vnode::StableDdl::Create((**stable).clone()),
            StableDdl::Alter { stable, change } => vnode::StableDdl::Alter {
                stable: (**stable).clone(),
                change: schema_change(change, &stable.schema),
            },
            StableDdl::Drop { uid, .. } => match self.get(vgroup) {
                Ok(_) => vnode::StableDdl::Drop { uid: *uid },
                Err(_) => return Ok(()),
            },
        };
        self.get(vgroup)?.apply_stable(ddl, origin).await.map(|_| ())
    }

    async fn apply_topic(&self, vgroup: VgroupId, ddl: &TopicDdl) -> Result<()> {
        let ddl = match ddl {
            // `catch_up` applies this when the vnode is next opened.
            TopicDdl::Create(_) if matches!(self.slot(vgroup), Some(Slot::Damaged(_))) => return Ok(()),
            TopicDdl::Create(topic) => vnode::TopicDdl::Create(topic_definition(topic)),
            TopicDdl::Reload(topic) => vnode::TopicDdl::Reload(topic_definition(topic)),
            TopicDdl::Drop(id) => match self.get(vgroup) {
                Ok(_) => vnode::TopicDdl::Drop(*id),
                Err(_) => return Ok(()),
            },
        };
        self.get(vgroup)?.apply_topic(ddl).await.map(|_| ())
    }

    async fn drop_group(&self, vgroup: VgroupId, topic: TopicId, group: &str) -> Result<()> {
        match self.get(vgroup) {
            Ok(vnode) => vnode.drop_group(topic, group).await.map(|_| ()),
            Err(_) => Ok(()),
        }
    }

    fn is_online(&self, dnode: model::DnodeId) -> bool {
        dnode == model::DnodeId::FIRST
    }

    async fn leader(&self, vgroup: VgroupId) -> Option<model::DnodeId> {
        self.get(vgroup).ok().map(|_| model::DnodeId::FIRST)
    }

    async fn transfer_leader(&self, _: VgroupId, _: model::DnodeId) -> Result<()> {
        Err(Error::not_supported("leader transfer"))
    }

    async fn set_replicas(&self, _: VgroupId, _: &[model::DnodeId]) -> Result<()> {
        Err(Error::not_supported("moving a vgroup"))
    }

    async fn split_vnode(
        &self,
        _: &Arc<DatabaseInfo>,
        _: VgroupId,
        _: [VgroupId; 2],
        _: &[model::DnodeId],
    ) -> Result<()> {
        Err(Error::not_supported("SPLIT VGROUP"))
    }

    async fn is_drained(&self, _: VgroupId) -> Result<bool> {
        Ok(false)
    }

    async fn has_backlog(&self, _: VgroupId, _: TopicId, _: &str) -> Result<bool> {
        Ok(true)
    }

    async fn set_owner(&self, vgroup: VgroupId, change: &OwnerChange) -> Result<()> {
        let change = vnode::OwnerChange {
            topic: change.topic,
            group: change.group.clone(),
            epoch: change.epoch,
            owner: change.owner,
        };
        self.get(vgroup)?.set_owner(change).await.map(|_| ())
    }
}

/// Removes a vgroup's folder durably. If a power loss brought it back after the mnode has forgotten the vgroup, the next
/// start would be refused.
fn remove_folder(disk: &dyn Disk, path: &Path) -> Result<()> {
    let sync_parent = |()| path.parent().map_or(Ok(()), |parent| disk.sync_dir(parent));
    match disk.remove_dir_all(path).and_then(sync_parent) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            let text = format!("cannot remove a vgroup's folder: path={} cause={e}", path.display());
            Err(Error::text(Code::Io, text).caused_by(e))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use wal::sim::{Op, SimDisk, SimFault};

    use super::*;

    #[test]
    fn a_vgroup_is_not_dropped_until_its_parent_directory_is_synced() {
        let (disk, path) = (SimDisk::new(), Path::new("/data/vnode/2"));
        disk.create_dir_all(path).unwrap();
        // The second round is the mnode's retry, which finds the folder gone.
        for _ in 0..2 {
            disk.fail_nth(Op::SyncDir, 0, SimFault::Errno(5));
            assert_eq!(remove_folder(&disk, path).unwrap_err().code(), Code::Io);
        }
        remove_folder(&disk, path).unwrap();
    }
}
