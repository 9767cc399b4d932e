//! Vnodes as a map of voters, with dnodes that can be offline and requests that can hang.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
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

#[async_trait]
impl VnodeControl for FakeVnodes {
    async fn ready(&self, vgroup: VgroupId) -> Result<()> {
        self.0.lock().serving(vgroup).map(drop)
    }

    fn applied(&self, _: VgroupId) -> Option<Arc<Watermark>> {
        None
    }

    async fn create_vnode(
        &self,
        database: &Arc<DatabaseInfo>,
        vgroup: VgroupId,
        replicas: &[DnodeId],
    ) -> Result<()> {
        assert!(database.vgroups.contains(&vgroup));
        let new =
            FakeVgroup { voters: replicas.to_vec(), database: Arc::clone(database), stables: 0, topics: 0 };
        self.change(|world| {
            world.vgroups.entry(vgroup).or_insert(new);
            world.serving(vgroup).map(drop)
        })
        .await
    }

    async fn alter_vnode(&self, database: &Arc<DatabaseInfo>, vgroup: VgroupId) -> Result<()> {
        self.change(|world| {
            world.vgroups.entry(vgroup).and_modify(|found| found.database = Arc::clone(database));
            Ok(())
        })
        .await
    }

    async fn drop_vnode(&self, vgroup: VgroupId) -> Result<()> {
        self.change(|world| {
            world.vgroups.remove(&vgroup);
            Ok(())
        })
        .await
    }

    async fn apply_stable(&self, vgroup: VgroupId, _: &StableDdl, _: Origin) -> Result<()> {
        self.change(|world| world.serving(vgroup).map(|found| found.stables = 1)).await
    }

    async fn guard_types(&self, vgroup: VgroupId, _: &[model::TypeCheck]) -> Result<()> {
        self.ready(vgroup).await
    }

    async fn apply_topic(&self, vgroup: VgroupId, _: &TopicDdl) -> Result<()> {
        self.change(|world| world.serving(vgroup).map(|found| found.topics = 1)).await
    }

    async fn drop_group(&self, vgroup: VgroupId, _: TopicId, _: &str) -> Result<()> {
        self.ready(vgroup).await
    }

    async fn set_owner(&self, vgroup: VgroupId, _: &OwnerChange) -> Result<()> {
        self.ready(vgroup).await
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

    async fn release_of(&self, dnode: DnodeId) -> Result<Release> {
        Ok(if self.0.lock().old.contains(&dnode) { Release::default() } else { Release::current() })
    }

    async fn raise_format(&self, dnode: DnodeId, _: ClusterLevel) -> Result<()> {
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
    }

    async fn leader(&self, vgroup: VgroupId) -> Option<DnodeId> {
        let voters = self.0.lock().serving(vgroup).ok()?.voters.clone();
        voters.into_iter().find(|id| self.is_online(*id))
    }

    async fn transfer_leader(&self, vgroup: VgroupId, to: DnodeId) -> Result<()> {
        self.change(|world| world.serving(vgroup).map(|found| found.voters.sort_by_key(|id| *id != to))).await
    }

    async fn set_replicas(&self, vgroup: VgroupId, target: &[DnodeId]) -> Result<()> {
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
    }

    async fn split_vnode(
        &self,
        after: &Arc<DatabaseInfo>,
        parent: VgroupId,
        children: [VgroupId; 2],
        replicas: &[DnodeId],
    ) -> Result<()> {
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
    }

    async fn is_drained(&self, vgroup: VgroupId) -> Result<bool> {
        Ok(self.0.lock().drained.contains(&vgroup))
    }

    async fn final_state(&self, vgroup: VgroupId) -> Result<FinalState> {
        Ok(FinalState { next_row: u64::from(vgroup.0) * 100, groups: Vec::new() })
    }

    async fn empty_groups(&self, _: VgroupId, _: &[IdleGroup]) -> Result<Vec<GroupKey>> {
        Ok(Vec::new())
    }

    async fn forget_groups(&self, _: VgroupId, _: &[IdleGroup]) -> Result<Vec<GroupKey>> {
        Ok(Vec::new())
    }

    async fn shows_records(&self, vgroup: VgroupId, _: TopicId) -> Result<bool> {
        Ok(!self.is_drained(vgroup).await?)
    }

    async fn has_backlog(&self, vgroup: VgroupId, _: TopicId, _: &str) -> Result<bool> {
        Ok(!self.is_drained(vgroup).await?)
    }
}
