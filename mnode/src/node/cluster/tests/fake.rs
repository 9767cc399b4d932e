//! Vnodes as a map of voters, with dnodes that can be offline and requests that can hang.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{ClusterLevel, Code, DatabaseInfo, DnodeId, Error, Origin, Release, Result, TopicId, VgroupId};
use parking_lot::Mutex;
use wal::Watermark;

use crate::spec::GroupKey;
use crate::vnode_control::{FinalState, IdleGroup, OwnerChange, StableDdl, TopicDdl, VnodeControl};

#[derive(Clone, Debug)]
pub(super) struct FakeVgroup {
    /// The first one that is online leads.
    pub(super) voters: Vec<DnodeId>,
    pub(super) database: Arc<DatabaseInfo>,
    pub(super) stables: usize,
    pub(super) topics: usize,
}

#[derive(Debug, Default)]
pub(super) struct World {
    pub(super) vgroups: BTreeMap<VgroupId, FakeVgroup>,
    pub(super) offline: BTreeSet<DnodeId>,
    pub(super) wrong_clocks: BTreeSet<DnodeId>,
    pub(super) stalled: BTreeSet<DnodeId>,
    /// The dnodes that run the previous release.
    pub(super) old: BTreeSet<DnodeId>,
    pub(super) full_disks: BTreeSet<DnodeId>,
    /// The dnodes whose data format is the newest.
    pub(super) raised: BTreeSet<DnodeId>,
    /// The replies of the dnodes that have raised it are held back.
    pub(super) hold_raised: bool,
    pub(super) drained: BTreeSet<VgroupId>,
    /// New replicas never catch up.
    pub(super) hold_moves: bool,
    /// Children are never built.
    pub(super) hold_splits: bool,
    /// Steps left before every request hangs. A request has one step before its effect and one after.
    pub(super) steps_left: Option<usize>,
    pub(super) is_hanging: bool,
}

impl World {
    fn has_quorum(&self, voters: &[DnodeId]) -> bool {
        voters.iter().filter(|id| !self.offline.contains(id)).count() > voters.len() / 2
    }

    fn serving(&mut self, vgroup: VgroupId) -> Result<&mut FakeVgroup> {
        let serves = self.vgroups.get(&vgroup).is_some_and(|found| self.has_quorum(&found.voters));
        self.vgroups
            .get_mut(&vgroup)
            .filter(|_| serves)
            .ok_or_else(|| Error::with(Code::InvalidVgroup, vgroup))
    }
}

#[derive(Debug, Default)]
pub(super) struct FakeVnodes(pub(super) Mutex<World>);

impl FakeVnodes {
    async fn step(&self) {
        let hangs = {
            let mut world = self.0.lock();
            world.is_hanging |= world.steps_left == Some(0);
            world.steps_left = world.steps_left.map(|left| left.saturating_sub(1));
            world.is_hanging
        };
        if hangs {
            std::future::pending::<()>().await;
        }
    }

    async fn change(&self, effect: impl FnOnce(&mut World) -> Result<()>) -> Result<()> {
        self.step().await;
        let result = effect(&mut self.0.lock());
        self.step().await;
        result
    }
}

impl VnodeControl for FakeVnodes {
    fn ready(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.0.lock().serving(vgroup).map(drop) })
    }

    fn applied(&self, _: VgroupId) -> Option<Arc<Watermark>> {
        None
    }

    fn create_vnode<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        vgroup: VgroupId,
        replicas: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            assert!(database.vgroups.contains(&vgroup));
            let new = FakeVgroup {
                voters: replicas.to_vec(),
                database: Arc::clone(database),
                stables: 0,
                topics: 0,
            };
            self.change(|world| {
                world.vgroups.entry(vgroup).or_insert(new);
                world.serving(vgroup).map(drop)
            })
            .await
        })
    }

    fn alter_vnode<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        vgroup: VgroupId,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.change(|world| {
                world.vgroups.entry(vgroup).and_modify(|found| found.database = Arc::clone(database));
                Ok(())
            })
            .await
        })
    }

    fn drop_vnode(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.change(|world| {
                world.vgroups.remove(&vgroup);
                Ok(())
            })
            .await
        })
    }

    fn apply_stable<'a>(
        &'a self,
        vgroup: VgroupId,
        _: &'a StableDdl,
        _: Origin,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(
            async move { self.change(|world| world.serving(vgroup).map(|found| found.stables = 1)).await },
        )
    }

    fn guard_types<'a>(&'a self, vgroup: VgroupId, _: &'a [model::TypeCheck]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.ready(vgroup).await })
    }

    fn apply_topic<'a>(&'a self, vgroup: VgroupId, _: &'a TopicDdl) -> BoxFuture<'a, Result<()>> {
        Box::pin(
            async move { self.change(|world| world.serving(vgroup).map(|found| found.topics = 1)).await },
        )
    }

    fn drop_group<'a>(&'a self, vgroup: VgroupId, _: TopicId, _: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.ready(vgroup).await })
    }

    fn set_owner<'a>(&'a self, vgroup: VgroupId, _: &'a OwnerChange) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.ready(vgroup).await })
    }

    fn is_online(&self, dnode: DnodeId) -> bool {
        !self.0.lock().offline.contains(&dnode)
    }

    fn may_lead(&self, dnode: DnodeId) -> bool {
        !self.0.lock().wrong_clocks.contains(&dnode)
    }

    fn is_stalled(&self, dnode: DnodeId) -> bool {
        self.0.lock().stalled.contains(&dnode)
    }

    fn release_of(&self, dnode: DnodeId) -> BoxFuture<'_, Result<Release>> {
        Box::pin(async move {
            Ok(if self.0.lock().old.contains(&dnode) { previous_release() } else { Release::current() })
        })
    }

    fn raise_format(&self, dnode: DnodeId, _: ClusterLevel) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.change(|world| {
                assert!(!world.old.contains(&dnode), "dnode {dnode} cannot decode the request");
                if world.full_disks.contains(&dnode) {
                    return Err(Error::of(Code::Io));
                }
                world.raised.insert(dnode);
                Ok(())
            })
            .await?;
            super::until("the reply is released", || !self.0.lock().hold_raised).await;
            Ok(())
        })
    }

    fn leader(&self, vgroup: VgroupId) -> BoxFuture<'_, Option<DnodeId>> {
        Box::pin(async move {
            let voters = self.0.lock().serving(vgroup).ok()?.voters.clone();
            voters.into_iter().find(|id| self.is_online(*id))
        })
    }

    fn transfer_leader(&self, vgroup: VgroupId, to: DnodeId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.change(|world| world.serving(vgroup).map(|found| found.voters.sort_by_key(|id| *id != to)))
                .await
        })
    }

    fn set_replicas<'a>(&'a self, vgroup: VgroupId, target: &'a [DnodeId]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.change(|world| {
                let is_held = world.hold_moves || !world.has_quorum(target);
                let found = world.serving(vgroup)?;
                if is_held && found.voters != target {
                    return Err(Error::with(Code::Conflict, "catching up"));
                }
                found.voters = target.to_vec();
                Ok(())
            })
            .await
        })
    }

    fn split_vnode<'a>(
        &'a self,
        after: &'a Arc<DatabaseInfo>,
        parent: VgroupId,
        children: [VgroupId; 2],
        replicas: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.change(|world| {
                if world.hold_splits {
                    return Err(Error::with(Code::DnodeOffline, "the replica has not reached the split"));
                }
                let parent = world.serving(parent)?.clone();
                let child = FakeVgroup { voters: replicas.to_vec(), database: Arc::clone(after), ..parent };
                world.vgroups.extend(children.map(|id| (id, child.clone())));
                Ok(())
            })
            .await
        })
    }

    fn is_drained(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { Ok(self.0.lock().drained.contains(&vgroup)) })
    }

    fn final_state(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<FinalState>> {
        Box::pin(async move { Ok(FinalState { next_row: u64::from(vgroup.0) * 100, groups: Vec::new() }) })
    }

    fn empty_groups<'a>(&'a self, _: VgroupId, _: &'a [IdleGroup]) -> BoxFuture<'a, Result<Vec<GroupKey>>> {
        Box::pin(async move { Ok(Vec::new()) })
    }

    fn forget_groups<'a>(&'a self, _: VgroupId, _: &'a [IdleGroup]) -> BoxFuture<'a, Result<Vec<GroupKey>>> {
        Box::pin(async move { Ok(Vec::new()) })
    }

    fn shows_records(&self, vgroup: VgroupId, _: TopicId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { Ok(!self.is_drained(vgroup).await?) })
    }

    fn has_backlog<'a>(&'a self, vgroup: VgroupId, _: TopicId, _: &'a str) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move { Ok(!self.is_drained(vgroup).await?) })
    }
}

pub(super) fn previous_release() -> Release {
    Release::announced("0.5.0".to_owned(), ClusterLevel::PREVIOUS.number())
}
