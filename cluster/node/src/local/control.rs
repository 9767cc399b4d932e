//! Carries out the mnode's orders on the vnodes of this node.

use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::{
    Database, FinalState, GroupKey, GroupStart, IdleGroup, Mnode, OwnerChange, StableDdl, TopicDdl,
    VnodeControl,
};
use model::{
    ClusterLevel, Code, DatabaseInfo, DnodeId, Epoch, Error, Origin, Result, TopicId, TypeCheck, Version,
    VgroupId,
};
use stored_types::Protobuf;
use vnode::{Order, Vnode};
use wal::{Disk, Watermark};

use super::convert::{schema_change, topic_definition};
use super::scratch::blocking;
use super::vnodes::Vnodes;

impl Vnodes {
    /// Gives a vnode that is its vgroup's only replica the catalog's super tables, topics and owners, and removes the super
    /// tables and topics that were dropped. It misses such changes if it was offline at the time, restored from a backup or
    /// repaired. A vnode that cannot write now catches up at the next start.
    pub(crate) fn catch_up<'a>(
        &'a self,
        mnode: &'a Mnode,
        database: &'a Database,
        vnode: &'a Vnode,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let catch_up = async {
                let missed = mnode.missed_drops(database.info.id, &vnode.stables(), &vnode.topic_versions());
                for topic in missed.topics {
                    vnode.apply_topic(vnode::TopicDdl::Drop(topic)).await?;
                }
                for uid in missed.stables.into_iter().filter(|_| vnode.sealed_at().is_none()) {
                    tracing::info!(vgroup = %vnode.vgroup(), ?uid, "removing a super table that was dropped");
                    vnode.apply_stable(vnode::StableDdl::Drop { uid }, Origin::Client).await?;
                }
                vnode.restore_stables(database.stables.values().cloned().collect()).await?;
                if vnode.has_type_guards() && !mnode.is_guarding_types(database.info.id) {
                    vnode.carry_out(Order::GuardTypes(Vec::new()), None).await?;
                }
                for topic in mnode.catalog().topics_of(database.info.id) {
                    vnode.apply_topic(vnode::TopicDdl::Create(topic_definition(topic))).await?;
                }
                for owner in mnode.owners_of(vnode.vgroup()) {
                    vnode.carry_out(owner_order(&owner), None).await?;
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = catch_up.await {
                tracing::warn!(vgroup = %vnode.vgroup(), %error, "vgroup could not catch up with the catalog");
            }
        })
    }

    /// See [`Vnode::carry_out`]. A [lost](Self::is_lost) vgroup skips what [`Self::catch_up`] does when it is next opened,
    /// and blocks no drop.
    pub(crate) async fn carry_out(
        &self,
        vgroup: VgroupId,
        order: Order,
        issued_at: Option<Version>,
    ) -> Result<()> {
        let may_skip = matches!(
            order,
            Order::Stable(vnode::StableDdl::Drop { .. }, _)
                | Order::Topic(vnode::TopicDdl::Create(_) | vnode::TopicDdl::Drop(_))
                | Order::DropGroup(..)
        );
        if may_skip && self.is_lost(vgroup) {
            return Ok(());
        }
        self.get(vgroup)?.carry_out(order, issued_at).await.map(drop)
    }

    /// The vnode, or `None` if the vgroup is [lost](Self::is_lost). A lost vgroup must not make a DROP fail.
    fn get_unless_lost(&self, vgroup: VgroupId) -> Result<Option<Arc<Vnode>>> {
        if self.is_lost(vgroup) { Ok(None) } else { self.get(vgroup).map(Some) }
    }
}

impl VnodeControl for Vnodes {
    fn ready(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.get(vgroup)?.read_barrier().await })
    }

    fn applied(&self, vgroup: VgroupId) -> Option<Arc<Watermark>> {
        self.get(vgroup).ok().map(|vnode| vnode.applied())
    }

    fn is_online(&self, dnode: DnodeId) -> bool {
        dnode == self.dnode()
    }

    fn raise_format(&self, _dnode: DnodeId, level: ClusterLevel) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.data_dir().raise_format(level).await })
    }

    fn leader(&self, vgroup: VgroupId) -> BoxFuture<'_, Option<DnodeId>> {
        Box::pin(async move { self.get(vgroup).ok()?.status().borrow().leader })
    }

    fn transfer_leader(&self, vgroup: VgroupId, to: DnodeId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let vnode = self.get(vgroup)?;
            if to == self.dnode() {
                vnode.serving_term().map(drop)
            } else {
                vnode.transfer_leader(Some(to)).await
            }
        })
    }

    fn set_replicas<'a>(&'a self, vgroup: VgroupId, target: &'a [DnodeId]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.get(vgroup)?.set_members(target, &[]).await })
    }

    fn create_vnode<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        vgroup: VgroupId,
        replicas: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let _changing = self.lock(vgroup).await;
            if self.get(vgroup).is_ok() {
                return Ok(());
            }
            let has_log = self.data_dir().check_vnode(vgroup).is_ok();
            match self.open(database, vgroup, replicas).await {
                Ok(vnode) => self.publish(vnode),
                // The mnode may only have lost the record that finished this statement. Its undo would delete the rows.
                Err(error) if has_log && replicas.len() == 1 => self.set_lost(vgroup, error),
                Err(error) => return Err(error),
            }
            Ok(())
        })
    }

    fn alter_vnode<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        vgroup: VgroupId,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            // A lost one gets the catalog's options when it is next opened.
            let Some(vnode) = self.get_unless_lost(vgroup)? else { return Ok(()) };
            vnode.alter(Arc::clone(database));
            if database.is_retired(vgroup) { vnode.release_rows().await } else { Ok(()) }
        })
    }

    fn drop_vnode(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let _changing = self.lock(vgroup).await;
            self.discard(vgroup, None).await;
            let (disk, path) = (Arc::clone(self.disk()), self.data_dir().vnode(vgroup));
            blocking(move || remove_folder(&*disk, &path)).await
        })
    }

    fn split_vnode<'a>(
        &'a self,
        database_after: &'a Arc<DatabaseInfo>,
        parent: VgroupId,
        children: [VgroupId; 2],
        replicas: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let parent = self.get(parent)?;
            parent.seal().await?;
            self.fork(&parent, database_after, children, replicas).await
        })
    }

    fn is_drained(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let vnode = self.get(vgroup)?;
            vnode.read_barrier().await?;
            Ok(vnode.is_drained())
        })
    }

    fn final_state(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<FinalState>> {
        Box::pin(async move {
            let vnode = self.get(vgroup)?;
            vnode.read_barrier().await?;
            Ok(FinalState { next_row: vnode.next_row(), groups: group_keys(vnode.committed_groups()) })
        })
    }

    fn shows_records(&self, vgroup: VgroupId, topic: TopicId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let vnode = self.get(vgroup)?;
            vnode.read_barrier().await?;
            Ok(vnode.shows_records(topic))
        })
    }

    fn has_backlog<'a>(
        &'a self,
        vgroup: VgroupId,
        topic: TopicId,
        group: &'a str,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let vnode = self.get(vgroup)?;
            vnode.read_barrier().await?;
            Ok(vnode.has_backlog(topic, group))
        })
    }

    fn apply_stable<'a>(
        &'a self,
        vgroup: VgroupId,
        ddl: &'a StableDdl,
        origin: Origin,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.carry_out(vgroup, stable_order(ddl, origin), None).await })
    }

    fn guard_types<'a>(&'a self, vgroup: VgroupId, checks: &'a [TypeCheck]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.carry_out(vgroup, Order::GuardTypes(checks.to_vec()), None).await })
    }

    fn apply_topic<'a>(&'a self, vgroup: VgroupId, ddl: &'a TopicDdl) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.carry_out(vgroup, topic_order(ddl), None).await })
    }

    fn drop_group<'a>(
        &'a self,
        vgroup: VgroupId,
        topic: TopicId,
        group: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.carry_out(vgroup, Order::DropGroup(topic, group.to_owned()), None).await })
    }

    fn empty_groups<'a>(
        &'a self,
        vgroup: VgroupId,
        groups: &'a [IdleGroup],
    ) -> BoxFuture<'a, Result<Vec<GroupKey>>> {
        Box::pin(async move {
            let (vnode, groups) = (self.get(vgroup)?, idle_groups(groups));
            vnode.empty_groups(&groups).await.map(group_keys)
        })
    }

    fn forget_groups<'a>(
        &'a self,
        vgroup: VgroupId,
        groups: &'a [IdleGroup],
    ) -> BoxFuture<'a, Result<Vec<GroupKey>>> {
        Box::pin(async move {
            let (vnode, groups) = (self.get(vgroup)?, idle_groups(groups));
            vnode.forget_groups(&groups, None).await.map(group_keys)
        })
    }

    fn set_owner<'a>(&'a self, vgroup: VgroupId, change: &'a OwnerChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.carry_out(vgroup, owner_order(change), None).await })
    }
}

pub(crate) fn stable_order(ddl: &StableDdl, origin: Origin) -> Order {
    let ddl = match ddl {
        StableDdl::Create(stable) => vnode::StableDdl::Create((**stable).clone()),
        StableDdl::Alter { stable, change } => vnode::StableDdl::Alter {
            stable: (**stable).clone(),
            change: schema_change(change, &stable.schema),
        },
        StableDdl::Drop { uid, .. } => vnode::StableDdl::Drop { uid: *uid },
        StableDdl::Define { stables } => vnode::StableDdl::Define(stables.clone()),
    };
    Order::Stable(ddl, origin)
}

/// The vnode's form of the mnode's change of a topic.
pub(crate) fn topic_order(ddl: &TopicDdl) -> Order {
    Order::Topic(match ddl {
        TopicDdl::Create(topic) => vnode::TopicDdl::Create(topic_definition(topic)),
        TopicDdl::Reload(topic) => vnode::TopicDdl::Reload(topic_definition(topic)),
        TopicDdl::Drop(id) => vnode::TopicDdl::Drop(*id),
    })
}

/// The vnode's form of the mnode's change of an owner.
pub(crate) fn owner_order(change: &OwnerChange) -> Order {
    let OwnerChange { topic, group, epoch, owner, start } = change.clone();
    match start {
        None => Order::SetOwner(vnode::OwnerChange { topic, group, epoch, owner }),
        Some(GroupStart { commits, since_ns }) => Order::SetOwnerWithStart(Protobuf(vnode::OwnerWithStart {
            topic,
            group,
            epoch,
            owner,
            commits,
            since_ns,
        })),
    }
}

/// The vnode's form of the mnode's idle groups.
pub(crate) fn idle_groups(groups: &[IdleGroup]) -> Vec<(TopicId, String, Epoch)> {
    groups.iter().map(|idle| (idle.key.topic, idle.key.group.clone(), idle.epoch)).collect()
}

/// The mnode's form of a vnode's groups.
pub(crate) fn group_keys(groups: Vec<(TopicId, String)>) -> Vec<GroupKey> {
    groups.into_iter().map(|(topic, group)| GroupKey { topic, group }).collect()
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
    use wal_sim::{Op, SimDisk, SimFault};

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
