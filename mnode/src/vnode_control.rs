//! The requests that the mnode makes of vnodes. The engine implements them.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{
    ClusterLevel, ConsumerId, DatabaseInfo, DefinedStable, DnodeId, Epoch, Origin, Release, Result,
    StableInfo, TableUid, TopicId, TypeCheck, VgroupId,
};
use serde::{Deserialize, Serialize};
use wal::Watermark;

use crate::spec::{GroupKey, StableChange, TopicKind, TopicMeta};

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicInfo {
    /// Never reused: vnodes key offsets and groups by it, so that a topic made again remembers nothing.
    pub id: TopicId,
    /// Name, literal.
    pub name: String,
    /// Database whose vgroups it is spread over.
    pub database: model::DatabaseId,
    /// That database's name.
    pub database_name: String,
    /// What it reads.
    pub kind: TopicKind,
    /// The super table of a stable topic.
    pub stable: Option<TableUid>,
    /// Which records it shows.
    pub meta: TopicMeta,
    /// Statement text (of the latest RELOAD).
    pub sql: String,
    /// Row schema of a query topic as JSON text.
    pub schema_json: Option<String>,
    /// Compiled definition, opaque to the mnode.
    pub definition: String,
    /// From 1, raised by RELOAD.
    pub definition_version: u32,
    /// Who made it.
    pub creator: String,
    /// Nanoseconds since the epoch.
    pub create_time_ns: i64,
}

/// A change of super tables, to be applied by every vnode of its database.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StableDdl {
    /// CREATE STABLE. A vnode that has this uid with this schema version or a later one has nothing to do.
    Create(Arc<StableInfo>),
    /// ALTER STABLE.
    Alter {
        /// The super table after the change; its schema's version says whether a vnode has it already.
        stable: Arc<StableInfo>,
        /// The change, for the event that meta topics show.
        change: StableChange,
    },
    /// DROP STABLE with all its children. Nothing to do where the uid is unknown.
    Drop {
        /// Which.
        uid: TableUid,
        /// Its name, for the event that meta topics show.
        name: String,
    },
    /// Creates and extends many super tables. A vnode skips what it has already.
    Define {
        /// Each super table once.
        stables: Vec<DefinedStable>,
    },
}

impl StableDdl {
    /// The super tables that it creates or changes, as they are afterwards.
    pub(crate) fn stables(&self) -> impl Iterator<Item = &Arc<StableInfo>> {
        let (one, many) = match self {
            Self::Create(stable) | Self::Alter { stable, .. } => (Some(stable), &[][..]),
            Self::Drop { .. } => (None, &[][..]),
            Self::Define { stables } => (None, &stables[..]),
        };
        one.into_iter().chain(many.iter().map(|defined| &defined.stable))
    }
}

/// A change of a topic, to be applied by every vnode of its database.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopicDdl {
    /// CREATE TOPIC.
    Create(Arc<TopicInfo>),
    /// RELOAD TOPIC: the definition from the record's own version on. Groups and offsets stay.
    Reload(Arc<TopicInfo>),
    /// DROP TOPIC with all its groups and committed offsets.
    Drop(TopicId),
}

/// Who owns a vgroup for a (topic, group): what an Owner record in the vnode's log says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerChange {
    /// Topic.
    pub topic: TopicId,
    /// Consumer group.
    pub group: String,
    /// The fencing token. A vnode takes a change only if it is above the epoch that it holds, or equal to it and names
    /// the same owner; from then on it serves polls and commits of exactly this (owner, epoch) and refuses all others.
    pub epoch: Epoch,
    /// The consumer; `None` fences whoever owned it, and says that the group has no members.
    pub owner: Option<ConsumerId>,
    /// With an owner: the vnode stores a start for a group that has no position. Without: it keeps the stored one.
    pub start: Option<GroupStart>,
}

/// How a vnode stores the start of a group that reads from `latest`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupStart {
    /// Whether it is the group's committed offset.
    pub commits: bool,
    /// When the group subscribed, in nanoseconds since the Unix epoch, if it has had an assignment without this vgroup.
    /// Otherwise it starts at the end of the WAL.
    pub since_ns: Option<i64>,
}

/// A group without members. It can store no offset until it has a later epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdleGroup {
    /// The group.
    pub key: GroupKey,
    /// Its epoch.
    pub epoch: Epoch,
}

/// What Kafka clients need to know of a retired vgroup after its vnode is gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalState {
    /// The number after its last row.
    pub next_row: u64,
    /// The groups that have a commit in it.
    pub groups: Vec<GroupKey>,
}

/// What the mnode asks of the vnodes.
///
/// Every call but [`ready`](Self::ready) and [`applied`](Self::applied) answers once the vnode's log holds the change. Every call is *idempotent*:
/// after a crash, or an error whose outcome is unknown, the same call comes again. A vnode that is gone answers
/// `drop_*` calls with success, so that nothing becomes undroppable.
pub trait VnodeControl: Send + Sync + fmt::Debug {
    /// Whether the vnode takes changes now. Asked before a change to several vnodes is begun, so that one damaged
    /// vnode refuses a statement rather than leaving it half done.
    ///
    /// # Errors
    /// Why not.
    fn ready(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>>;

    /// The last version that the vnode has applied: one that took no owner is tried again when this moves. `None` for one
    /// that does not serve.
    fn applied(&self, vgroup: VgroupId) -> Option<Arc<Watermark>>;

    /// Creates the empty vgroup on `replicas`. The first one is its preferred leader.
    ///
    /// # Errors
    /// The vnode could not be made; called again or undone by [`drop_vnode`](Self::drop_vnode).
    fn create_vnode<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        vgroup: VgroupId,
        replicas: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>>;

    /// Takes over altered options. Success of a vnode that does not serve: it has them when it is opened.
    ///
    /// # Errors
    /// Of the vnode's log.
    fn alter_vnode<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        vgroup: VgroupId,
    ) -> BoxFuture<'a, Result<()>>;

    /// Removes the vnode with all its files, damaged ones too. The vgroup has no placement any more. Offline dnodes are
    /// not waited for: they remove their replicas when they return.
    ///
    /// # Errors
    /// Of the disk.
    fn drop_vnode(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<()>>;

    /// Applies a change of a super table.
    ///
    /// # Errors
    /// Of the vnode's log.
    fn apply_stable<'a>(
        &'a self,
        vgroup: VgroupId,
        ddl: &'a StableDdl,
        origin: Origin,
    ) -> BoxFuture<'a, Result<()>>;

    /// Waits until every other dnode has the current metadata, or no longer takes its own for current.
    fn publish_metadata(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { Ok(()) })
    }

    /// Has the vnode refuse writes that do not fit these changes, until each is applied. An empty list ends that.
    ///
    /// # Errors
    /// [`model::Code::LossyTypeChange`] if its rows do not fit, which a vnode that has the guards or the changes never
    /// answers. Errors of its log.
    fn guard_types<'a>(&'a self, vgroup: VgroupId, checks: &'a [TypeCheck]) -> BoxFuture<'a, Result<()>>;

    /// Applies a change of a topic. Success of CREATE on a vnode that does not serve: whoever opens it tells it of the
    /// catalogue's topics.
    ///
    /// # Errors
    /// Of the vnode's log.
    fn apply_topic<'a>(&'a self, vgroup: VgroupId, ddl: &'a TopicDdl) -> BoxFuture<'a, Result<()>>;

    /// Forgets a group's offsets, owner and remembered start on one topic.
    ///
    /// # Errors
    /// Of the vnode's log.
    fn drop_group<'a>(
        &'a self,
        vgroup: VgroupId,
        topic: TopicId,
        group: &'a str,
    ) -> BoxFuture<'a, Result<()>>;

    /// Those of `groups` for which no consumer has committed in the vgroup or its ancestors, and that have no owner of a
    /// later epoch.
    ///
    /// # Errors
    /// If the vgroup does not serve or is lost.
    fn empty_groups<'a>(
        &'a self,
        vgroup: VgroupId,
        groups: &'a [IdleGroup],
    ) -> BoxFuture<'a, Result<Vec<GroupKey>>>;

    /// Forgets the [empty](Self::empty_groups) ones of `groups`. Returns the groups of which it holds nothing now.
    ///
    /// # Errors
    /// Of the vnode's log, and if the vgroup does not serve or is lost.
    fn forget_groups<'a>(
        &'a self,
        vgroup: VgroupId,
        groups: &'a [IdleGroup],
    ) -> BoxFuture<'a, Result<Vec<GroupKey>>>;

    /// Switches the owner of the vgroup for a (topic, group), having waited for a fetch being executed and released a
    /// parked one.
    ///
    /// # Errors
    /// Of the vnode's log. An epoch below the one it holds is success without effect: a later switch has overtaken
    /// this one.
    fn set_owner<'a>(&'a self, vgroup: VgroupId, change: &'a OwnerChange) -> BoxFuture<'a, Result<()>>;

    /// Whether this node can reach `dnode`. Does not block.
    fn is_online(&self, dnode: DnodeId) -> bool;

    /// Whether leaderships may be planned for `dnode`. False while its clock is far off. Does not block.
    fn may_lead(&self, _dnode: DnodeId) -> bool {
        true
    }

    /// Whether the disk of `dnode` is stalled. Does not block.
    fn is_stalled(&self, _dnode: DnodeId) -> bool {
        false
    }

    /// Asks an online dnode for its release.
    ///
    /// # Errors
    /// If it does not answer.
    fn release_of(&self, _dnode: DnodeId) -> BoxFuture<'_, Result<Release>> {
        Box::pin(async move { Ok(Release::current()) })
    }

    /// Has a dnode that supports `level` durably mark its data directory, which earlier releases then refuse.
    ///
    /// # Errors
    /// If it does not answer, or of its disk.
    fn raise_format(&self, dnode: DnodeId, level: ClusterLevel) -> BoxFuture<'_, Result<()>>;

    /// The vgroup's leader, if it has a reachable one.
    fn leader(&self, vgroup: VgroupId) -> BoxFuture<'_, Option<DnodeId>>;

    /// Makes the voter `to` the vgroup's leader.
    ///
    /// # Errors
    /// If it has not taken over in time.
    fn transfer_leader(&self, vgroup: VgroupId, to: DnodeId) -> BoxFuture<'_, Result<()>>;

    /// Changes the vgroup's voters to `target`.
    ///
    /// # Errors
    /// A retryable error until the voters equal `target`.
    fn set_replicas<'a>(&'a self, vgroup: VgroupId, target: &'a [DnodeId]) -> BoxFuture<'a, Result<()>>;

    /// Seals `parent`, and builds both children on `replicas`.
    ///
    /// # Errors
    /// Until both children serve.
    fn split_vnode<'a>(
        &'a self,
        database_after: &'a Arc<DatabaseInfo>,
        parent: VgroupId,
        children: [VgroupId; 2],
        replicas: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>>;

    /// Whether a retired vgroup retains no record that a consumer could read.
    ///
    /// # Errors
    /// If the vgroup does not serve.
    fn is_drained(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<bool>>;

    /// The state of a retired vgroup that is about to be dropped.
    ///
    /// # Errors
    /// If the vgroup does not serve.
    fn final_state(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<FinalState>>;

    /// Whether a retired vgroup retains records that `group` has yet to read.
    ///
    /// # Errors
    /// If the vgroup does not serve.
    fn has_backlog<'a>(
        &'a self,
        vgroup: VgroupId,
        topic: TopicId,
        group: &'a str,
    ) -> BoxFuture<'a, Result<bool>>;

    /// Whether a retired vgroup retains records that `topic` shows.
    ///
    /// # Errors
    /// If the vgroup does not serve.
    fn shows_records(&self, vgroup: VgroupId, topic: TopicId) -> BoxFuture<'_, Result<bool>>;
}
