//! Vnodes that are maps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{
    ClusterLevel, Code, ConsumerId, DatabaseInfo, DnodeId, Epoch, Error, Origin, Result, TopicId, TypeCheck,
    Version, VgroupId,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use wal::Watermark;

use crate::state::GroupKey;
use crate::vnode_control::{IdleGroup, OwnerChange, StableDdl, TopicDdl, VnodeControl};

/// What vnodes hold, and what they refuse.
#[derive(Debug, Default)]
pub(in crate::node) struct FakeState {
    pub(super) vnodes: BTreeSet<VgroupId>,
    pub(super) stables: BTreeMap<(VgroupId, String), u32>,
    pub(super) topics: BTreeMap<(VgroupId, TopicId), u32>,
    pub(super) owners: BTreeMap<(VgroupId, TopicId, String), (Epoch, Option<ConsumerId>)>,
    pub(super) offsets: BTreeSet<(VgroupId, String)>,
    pub(super) applied: BTreeMap<VgroupId, Arc<Watermark>>,
    /// Vnodes that guard a change of type, and those whose rows forbid any.
    pub(super) guarding: BTreeSet<VgroupId>,
    pub(super) with_misfits: BTreeSet<VgroupId>,
    pub(super) calls: u32,
    pub(super) broken: BTreeSet<VgroupId>,
    /// Answers `ready` all the same: it breaks in the middle.
    pub(super) secretly: bool,
}

#[derive(Debug, Default)]
pub(in crate::node) struct TestVnodes(pub(super) Mutex<FakeState>, watch::Sender<BTreeSet<VgroupId>>);

impl TestVnodes {
    /// A hanging vgroup delays its answers, as during an election.
    pub(in crate::node) fn set_hanging(&self, vgroup: VgroupId, hangs: bool) {
        self.1
            .send_if_modified(|hanging| if hangs { hanging.insert(vgroup) } else { hanging.remove(&vgroup) });
    }

    pub(in crate::node) fn store_offset(&self, vgroup: VgroupId, group: &str) {
        self.0.lock().offsets.insert((vgroup, group.to_owned()));
    }

    /// The vgroups that know `group`.
    pub(in crate::node) fn count_knowing(&self, group: &str) -> usize {
        self.0.lock().owners.keys().filter(|(_, _, name)| name == group).count()
    }

    pub(super) async fn answers(&self, vgroup: VgroupId) {
        self.1.subscribe().wait_for(|hanging| !hanging.contains(&vgroup)).await.unwrap();
    }

    pub(super) fn call<T>(&self, vgroup: VgroupId, change: impl FnOnce(&mut FakeState) -> T) -> Result<T> {
        let mut held = self.0.lock();
        held.calls += 1;
        if held.broken.contains(&vgroup) {
            return Err(Error::with(Code::InvalidVgroup, vgroup));
        }
        Ok(change(&mut held))
    }

    /// A record from somewhere else: a write.
    pub(super) fn takes_record(&self, vgroup: VgroupId) {
        let applied = self.applied(vgroup).unwrap();
        applied.set(applied.get().next());
    }
}

impl VnodeControl for TestVnodes {
    fn ready(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.answers(vgroup).await;
            let held = self.0.lock();
            let down = held.broken.contains(&vgroup) && !held.secretly;
            if down { Err(Error::with(Code::InvalidVgroup, vgroup)) } else { Ok(()) }
        })
    }

    fn applied(&self, vgroup: VgroupId) -> Option<Arc<Watermark>> {
        let mut held = self.0.lock();
        let applied = held.applied.entry(vgroup).or_insert_with(|| Arc::new(Watermark::new(Version(0))));
        Some(Arc::clone(applied))
    }

    fn create_vnode<'a>(
        &'a self,
        _: &'a Arc<DatabaseInfo>,
        vgroup: VgroupId,
        _: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.call(vgroup, |h| {
                h.vnodes.insert(vgroup);
            })
        })
    }

    fn alter_vnode<'a>(&'a self, _: &'a Arc<DatabaseInfo>, vgroup: VgroupId) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.call(vgroup, |_| ()) })
    }

    fn drop_vnode(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.0.lock().vnodes.remove(&vgroup);
            Ok(())
        })
    }

    fn apply_stable<'a>(
        &'a self,
        vgroup: VgroupId,
        ddl: &'a StableDdl,
        _: Origin,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.answers(vgroup).await;
            self.call(vgroup, |h| match ddl {
                StableDdl::Drop { name, .. } => {
                    h.stables.remove(&(vgroup, name.clone()));
                }
                _ => {
                    h.stables.extend(ddl.stables().map(|it| ((vgroup, it.name.clone()), it.schema.version.0)))
                }
            })
        })
    }

    fn guard_types<'a>(&'a self, vgroup: VgroupId, checks: &'a [TypeCheck]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.call(vgroup, |h| {
                if checks.is_empty() {
                    h.guarding.remove(&vgroup);
                } else if h.with_misfits.contains(&vgroup) {
                    return Err(Error::of(Code::LossyTypeChange));
                } else {
                    h.guarding.insert(vgroup);
                }
                Ok(())
            })?
        })
    }

    fn apply_topic<'a>(&'a self, vgroup: VgroupId, ddl: &'a TopicDdl) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.answers(vgroup).await;
            self.call(vgroup, |h| match ddl {
                TopicDdl::Create(topic) | TopicDdl::Reload(topic) => {
                    h.topics.insert((vgroup, topic.id), topic.definition_version);
                }
                TopicDdl::Drop(id) => {
                    h.topics.remove(&(vgroup, *id));
                    h.owners.retain(|(v, t, _), _| (*v, *t) != (vgroup, *id));
                }
            })
        })
    }

    fn drop_group<'a>(
        &'a self,
        vgroup: VgroupId,
        topic: TopicId,
        group: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.call(vgroup, |h| {
                h.owners.remove(&(vgroup, topic, group.to_owned()));
            })
        })
    }

    fn empty_groups<'a>(
        &'a self,
        vgroup: VgroupId,
        groups: &'a [IdleGroup],
    ) -> BoxFuture<'a, Result<Vec<GroupKey>>> {
        Box::pin(async move {
            self.answers(vgroup).await;
            self.call(vgroup, |h| {
                let keys = groups.iter().map(|idle| idle.key.clone());
                keys.filter(|key| !h.offsets.contains(&(vgroup, key.group.clone()))).collect()
            })
        })
    }

    fn forget_groups<'a>(
        &'a self,
        vgroup: VgroupId,
        groups: &'a [IdleGroup],
    ) -> BoxFuture<'a, Result<Vec<GroupKey>>> {
        Box::pin(async move {
            self.call(vgroup, |h| {
                let mut forgotten = Vec::new();
                for IdleGroup { key, epoch } in groups {
                    let entry = (vgroup, key.topic, key.group.clone());
                    let is_newer = h.owners.get(&entry).is_some_and(|(held, _)| held > epoch);
                    if !is_newer && !h.offsets.contains(&(vgroup, key.group.clone())) {
                        h.owners.remove(&entry);
                        forgotten.push(key.clone());
                    }
                }
                forgotten
            })
        })
    }

    fn is_online(&self, _: DnodeId) -> bool {
        true
    }

    fn raise_format(&self, _: DnodeId, _: ClusterLevel) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { Ok(()) })
    }

    fn leader(&self, _: VgroupId) -> BoxFuture<'_, Option<DnodeId>> {
        Box::pin(async move { Some(DnodeId::FIRST) })
    }

    fn transfer_leader(&self, vgroup: VgroupId, _: DnodeId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.call(vgroup, |_| ()) })
    }

    fn set_replicas<'a>(&'a self, vgroup: VgroupId, _: &'a [DnodeId]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.call(vgroup, |_| ()) })
    }

    fn split_vnode<'a>(
        &'a self,
        _: &'a Arc<DatabaseInfo>,
        parent: VgroupId,
        children: [VgroupId; 2],
        _: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.call(parent, |h| h.vnodes.extend(children)) })
    }

    fn is_drained(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { self.call(vgroup, |_| false) })
    }

    fn final_state(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<crate::FinalState>> {
        Box::pin(async move { self.call(vgroup, |_| crate::FinalState::default()) })
    }

    fn shows_records(&self, vgroup: VgroupId, _: TopicId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { self.call(vgroup, |_| false) })
    }

    fn has_backlog<'a>(&'a self, vgroup: VgroupId, _: TopicId, _: &'a str) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move { self.call(vgroup, |_| false) })
    }

    fn set_owner<'a>(&'a self, vgroup: VgroupId, change: &'a OwnerChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.call(vgroup, |h| {
                let fence = h.owners.entry((vgroup, change.topic, change.group.clone())).or_default();
                if change.epoch > fence.0 {
                    *fence = (change.epoch, change.owner);
                }
            })
        })
    }
}
