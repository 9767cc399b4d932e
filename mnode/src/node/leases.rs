//! The Kafka coordinator's access to consumer groups. It runs in the leader's process, so nothing here is a remote call.
//!
//! A lease sends no heartbeats. It lasts until its handle is dropped or the term ends. Without Kafka members it also gives
//! way to a native consumer, a new group on a full topic, DROP TOPIC and DROP CONSUMER GROUP.
//!
//! A lease with stored members outlasts its term, so that nobody else takes or removes their group. The next coordinator
//! inherits it, and replaces it with a lease of its own before it commits or lets a member join.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::cold::ColdCollect as _;
use model::{Code, ConsumerId, Epoch, Error, Result, TopicId, VgroupId};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use super::{ConsumerRow, Inner, Mnode};
use crate::coordinator::ConsumerAssignment;
use crate::spec::ConsumerSpec;
use crate::state::{Command, Consumer, ConsumerState, GroupKey, MnodeState};
use crate::vnode_control::TopicInfo;

/// How long a statement waits for the vgroups to learn that a lease has ended.
const RELEASE_WAIT: Duration = Duration::from_secs(5);

/// A Kafka client in a group, on one topic.
#[derive(Clone, Debug)]
pub struct KafkaMember {
    /// Its row in SHOW CONSUMERS.
    pub row: ConsumerRow,
    /// The vgroups of its partitions.
    pub vgroups: Vec<VgroupId>,
}

/// Lists the Kafka members behind a lease. The mnode holds no lock while it calls this.
pub type KafkaMembers = Arc<dyn Fn() -> Vec<KafkaMember> + Send + Sync>;

/// The leases that have a handle.
#[derive(Default)]
pub(super) struct Leases(Mutex<BTreeMap<ConsumerId, Handle>>);

#[derive(Clone)]
struct Handle {
    term: u64,
    /// The id of the [`KafkaLease`]. It differs from the key if the lease is inherited.
    holder: ConsumerId,
    members: KafkaMembers,
}

/// One term in which this node leads the mnode, and so coordinates the Kafka groups.
#[derive(Clone, Debug)]
pub struct KafkaTerm {
    pub(super) mnode: Mnode,
    pub(super) term: u64,
}

/// The Kafka coordinator's membership in the consumer group of one topic.
#[derive(Debug)]
pub struct KafkaLease {
    term: KafkaTerm,
    id: ConsumerId,
    topic: TopicId,
    inherited: Option<Inherited>,
}

/// The lease of an earlier term, which holds the group until its heir is first used.
#[derive(Debug)]
struct Inherited {
    id: ConsumerId,
    group: String,
    replaced: OnceCell<()>,
}

impl Mnode {
    /// The term in which this node leads.
    ///
    /// # Errors
    /// [`model::Code::NotLeader`].
    pub fn kafka_term(&self) -> Result<KafkaTerm> {
        Ok(KafkaTerm { mnode: self.clone(), term: self.inner.lead()? })
    }
}

impl KafkaTerm {
    /// Whether this node still leads in this term, as far as it knows.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.mnode.inner.check_term(self.term).is_ok()
    }

    /// Raft's number of the term.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.term
    }

    /// Asks a majority whether this node still leads in this term. Free for a lone voter.
    ///
    /// # Errors
    /// If it does not, or no majority answers.
    #[inline(never)]
    pub fn confirm(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.mnode.inner.read_barrier().await?;
            self.mnode.inner.check_term(self.term)
        })
    }

    /// The topics that `user` may see on which `group` was removed for being empty. It can still be dropped there.
    #[must_use]
    pub fn topics_of_removed_group(&self, user: &str, group: &str) -> Vec<String> {
        self.mnode.inner.read(|state| {
            let ids = state.topics_of_removed_group(group);
            let topics = ids.into_iter().filter_map(|id| state.catalog().topic_by_id(id));
            let visible = topics.filter(|topic| state.privileges(user).sees_topic(topic));
            visible.map(|topic| topic.name.clone()).collect()
        })
    }

    /// Joins a group as the new consumer `id`, in place of any earlier lease. A deposed leader cannot.
    ///
    /// # Errors
    /// 0x03EC if the group has native members, and those of [`Mnode::subscribe`].
    #[inline(never)]
    pub fn lease<'a>(
        &'a self,
        id: ConsumerId,
        group: &'a str,
        topic: &'a TopicInfo,
        members: KafkaMembers,
    ) -> BoxFuture<'a, Result<KafkaLease>> {
        Box::pin(async move {
            // First, so that no tick takes the new consumer for an abandoned one.
            let lease = self.register(id, topic.id, None, &members);
            lease.subscribe(group, topic.name.clone()).await?;
            Ok(lease)
        })
    }

    /// Takes over the lease `earlier` of a [stored group](Self::stored_groups), without a write. The new consumer `id` takes
    /// its place at the first [`KafkaLease::ready`] or [`KafkaLease::epoch`], which fences the earlier coordinator.
    #[must_use]
    pub fn inherit(
        &self,
        earlier: ConsumerId,
        id: ConsumerId,
        group: &str,
        topic: TopicId,
        members: &KafkaMembers,
    ) -> KafkaLease {
        let inherited = Inherited { id: earlier, group: group.to_owned(), replaced: OnceCell::new() };
        self.register(id, topic, Some(inherited), members)
    }

    fn register(
        &self,
        id: ConsumerId,
        topic: TopicId,
        inherited: Option<Inherited>,
        members: &KafkaMembers,
    ) -> KafkaLease {
        let lease = KafkaLease { term: self.clone(), id, topic, inherited };
        let handle = Handle { term: self.term, holder: id, members: Arc::clone(members) };
        self.mnode.inner.leases.0.lock().extend(lease.ids().map(|id| (id, handle.clone())));
        lease
    }
}

impl KafkaLease {
    /// The consumer that commits.
    #[must_use]
    pub const fn id(&self) -> ConsumerId {
        self.id
    }

    /// False once it was removed, or its term has ended.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.term.is_current() && self.inner().read(|state| self.ids().any(|id| state.consumer(id).is_ok()))
    }

    /// Waits until every online vgroup refuses the commits of the group's earlier members. The caller bounds the wait.
    ///
    /// # Errors
    /// If the lease is no longer held.
    #[inline(never)]
    pub fn ready(&self) -> BoxFuture<'_, Result<()>> {
        let is_ready = |assignment: &ConsumerAssignment| assignment.state == ConsumerState::Ready;
        Box::pin(async move {
            self.replace_inherited().await?;
            self.inner().wait(self.term.term, self.id, is_ready).await.map(drop)
        })
    }

    /// Waits for the fencing token of a vgroup. The caller bounds the wait.
    ///
    /// # Errors
    /// If the vgroup is offline, or the lease is no longer held.
    #[inline(never)]
    pub fn epoch(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<Epoch>> {
        Box::pin(async move {
            self.replace_inherited().await?;
            let is_known = |assignment: &ConsumerAssignment| epoch_in(assignment, vgroup).is_some();
            let assignment = self.inner().wait(self.term.term, self.id, is_known).await?;
            epoch_in(&assignment, vgroup).unwrap_or_else(|| Err(Error::not_leader(vgroup.0, None)))
        })
    }

    /// As [`Mnode::fenced`].
    pub fn fenced(&self, vgroup: VgroupId, epoch: Epoch) {
        self.term.mnode.fenced(self.id, self.topic, vgroup, epoch);
    }

    /// The caller may be cancelled, so an earlier call may already have subscribed.
    async fn replace_inherited(&self) -> Result<()> {
        let Some(inherited) = &self.inherited else { return Ok(()) };
        let replace = || async move {
            let topic = self.inner().read(|state| state.catalog().topic_by_id(self.topic).cloned());
            match topic.filter(|_| self.is_held()) {
                Some(topic) => self.subscribe(&inherited.group, topic.name.clone()).await,
                None => Err(Error::of(Code::ConsumerNotExist)),
            }
        };
        inherited.replaced.get_or_try_init(replace).await?;
        Ok(())
    }

    async fn subscribe(&self, group: &str, topic: String) -> Result<()> {
        let consumer = ConsumerSpec::lease(self.id, group);
        self.inner().submit_subscription(self.term.term, None, consumer, vec![topic]).await.map(drop)
    }

    /// The consumers that it stands for.
    fn ids(&self) -> impl Iterator<Item = ConsumerId> {
        std::iter::once(self.id).chain(self.inherited.as_ref().map(|inherited| inherited.id))
    }

    fn inner(&self) -> &Inner {
        &self.term.mnode.inner
    }
}

impl Drop for KafkaLease {
    /// The next tick removes the consumer, unless it has stored members.
    fn drop(&mut self) {
        let mut leases = self.inner().leases.0.lock();
        for id in self.ids() {
            // A later term of this node may have inherited it.
            if leases.get(&id).is_some_and(|handle| handle.holder == self.id) {
                leases.remove(&id);
            }
        }
    }
}

fn epoch_in(assignment: &ConsumerAssignment, vgroup: VgroupId) -> Option<Result<Epoch>> {
    let topic = assignment.topics.first()?;
    let owned = topic.vgroups.iter().find(|(owned, _)| *owned == vgroup).map(|&(_, epoch)| Ok(epoch));
    owned.or_else(|| topic.offline.iter().find(|it| it.vgroup == vgroup).map(|it| Err(it.error.clone())))
}

impl Inner {
    /// The Kafka members behind each lease. Call it without a lock.
    pub(super) fn kafka_members(&self) -> BTreeMap<ConsumerId, Vec<KafkaMember>> {
        let leases = self.leases.0.lock().clone();
        leases.into_iter().map(|(id, handle)| (id, (handle.members)())).cold_collect()
    }

    /// The command that removes the leases with neither stored members nor a handle in `term`, if there are any.
    pub(super) fn abandoned_leases(&self, term: u64) -> Option<Command> {
        let mut consumers = self.read(|state| {
            let leases = state.consumers().filter(|c| c.is_lease() && !c.target.is_empty());
            let leases = leases.filter(|c| !c.target.iter().any(|id| state.has_kafka_member(&c.group, *id)));
            BTreeMap::from_iter(leases.map(|c| (c.id, c.subscription)))
        });
        consumers.retain(|id, _| self.members_of(*id, term).is_none());
        (!consumers.is_empty()).then_some(Command::Expire { consumers })
    }

    fn members_of(&self, lease: ConsumerId, term: u64) -> Option<KafkaMembers> {
        let leases = self.leases.0.lock();
        leases.get(&lease).filter(|handle| handle.term == term).map(|handle| Arc::clone(&handle.members))
    }

    /// Removes the leases without Kafka members on `topics`, in `group` or in all groups. Returns their groups.
    pub(super) async fn end_idle_leases(
        &self,
        topics: &[String],
        group: Option<&str>,
    ) -> Result<Vec<GroupKey>> {
        let mut leases = self.read(|state| leases_on(state, topics, group));
        if leases.is_empty() {
            return Ok(Vec::new());
        }
        let term = self.lead()?;
        leases.retain(|(id, _, key)| match self.members_of(*id, term) {
            Some(members) => members().is_empty(),
            None => !self.read(|state| state.has_kafka_member(&key.group, key.topic)),
        });
        let consumers = BTreeMap::from_iter(leases.iter().map(|&(id, subscription, _)| (id, subscription)));
        if !consumers.is_empty() {
            self.submit_in(term, &Command::Expire { consumers }).await?;
        }
        Ok(leases.into_iter().map(|(.., key)| key).collect())
    }

    /// As [`Self::end_idle_leases`], and waits until the groups can be dropped.
    pub(super) async fn release_idle_leases(&self, topic: &str, group: Option<&str>) -> Result<()> {
        let keys = self.end_idle_leases(&[topic.to_owned()], group).await?;
        let is_released = |state: &MnodeState| {
            let is_used = |key: &GroupKey| state.group(key).is_some_and(|group| group.is_used());
            keys.iter().all(|key| !is_used(key) || state.is_leased(key))
        };
        let released = async {
            let applied = self.group.applied();
            loop {
                let seen = applied.get();
                if self.read(is_released) {
                    return;
                }
                applied.passed(seen).await;
            }
        };
        // After a timeout, the statement itself reports the groups that are still in use.
        let _ = timeout(RELEASE_WAIT, released).await;
        Ok(())
    }
}

/// Each lease with its count of subscribes and its group, also one that is just leaving.
fn leases_on(state: &MnodeState, topics: &[String], group: Option<&str>) -> Vec<(ConsumerId, u64, GroupKey)> {
    let is_wanted = |c: &&Consumer| c.is_lease() && group.is_none_or(|group| c.group == group);
    let on_topic = |c: &Consumer| {
        let topic = *c.target.union(&c.topics).next()?;
        let key = GroupKey { topic, group: c.group.clone() };
        topics.contains(&state.catalog().topic_by_id(topic)?.name).then_some((c.id, c.subscription, key))
    };
    state.consumers().filter(is_wanted).filter_map(on_topic).collect()
}

#[cfg(test)]
mod tests;
