//! The Kafka coordinator's access to consumer groups. It runs in the leader's process, so nothing here is a remote call.
//!
//! A lease sends no heartbeats. It lasts until its handle is dropped or the term ends. Without Kafka members it also gives
//! way to a native consumer, a new group on a full topic, DROP TOPIC and DROP CONSUMER GROUP.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{ConsumerId, Epoch, Error, Result, TopicId, VgroupId};
use parking_lot::Mutex;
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

/// The leases that have a handle, each with its term.
#[derive(Default)]
pub(super) struct Leases(Mutex<BTreeMap<ConsumerId, (u64, KafkaMembers)>>);

/// One term in which this node leads the mnode, and so coordinates the Kafka groups.
#[derive(Clone, Debug)]
pub struct KafkaTerm {
    mnode: Mnode,
    term: u64,
}

/// The Kafka coordinator's membership in the consumer group of one topic.
#[derive(Debug)]
pub struct KafkaLease {
    term: KafkaTerm,
    id: ConsumerId,
    topic: TopicId,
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
            let inner = &self.mnode.inner;
            // First, so that no tick takes the new consumer for an abandoned one.
            inner.leases.0.lock().insert(id, (self.term, members));
            let lease = KafkaLease { term: self.clone(), id, topic: topic.id };
            let (consumer, topics) = (ConsumerSpec::lease(id, group), vec![topic.name.clone()]);
            inner.submit_subscription(self.term, None, consumer, topics).await?;
            Ok(lease)
        })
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
        self.term.is_current() && self.inner().read(|state| state.consumer(self.id).is_ok())
    }

    /// Waits until every online vgroup refuses the commits of the group's earlier members. The caller bounds the wait.
    ///
    /// # Errors
    /// If the lease is no longer held.
    #[inline(never)]
    pub fn ready(&self) -> BoxFuture<'_, Result<()>> {
        let is_ready = |assignment: &ConsumerAssignment| assignment.state == ConsumerState::Ready;
        Box::pin(async move { self.inner().wait(self.term.term, self.id, is_ready).await.map(drop) })
    }

    /// Waits for the fencing token of a vgroup. The caller bounds the wait.
    ///
    /// # Errors
    /// If the vgroup is offline, or the lease is no longer held.
    #[inline(never)]
    pub fn epoch(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<Epoch>> {
        Box::pin(async move {
            let is_known = |assignment: &ConsumerAssignment| epoch_in(assignment, vgroup).is_some();
            let assignment = self.inner().wait(self.term.term, self.id, is_known).await?;
            epoch_in(&assignment, vgroup).unwrap_or_else(|| Err(Error::not_leader(vgroup.0, None)))
        })
    }

    /// As [`Mnode::fenced`].
    pub fn fenced(&self, vgroup: VgroupId, epoch: Epoch) {
        self.term.mnode.fenced(self.id, self.topic, vgroup, epoch);
    }

    fn inner(&self) -> &Inner {
        &self.term.mnode.inner
    }
}

impl Drop for KafkaLease {
    /// The next tick removes the consumer.
    fn drop(&mut self) {
        self.inner().leases.0.lock().remove(&self.id);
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
        leases.into_iter().map(|(id, (_, members))| (id, members())).collect()
    }

    /// The command that removes the leases without a handle in `term`, if there are any.
    pub(super) fn abandoned_leases(&self, term: u64) -> Option<Command> {
        let mut consumers = self.read(|state| {
            let leases = state.consumers().filter(|c| c.is_lease() && !c.target.is_empty());
            BTreeMap::from_iter(leases.map(|c| (c.id, c.subscription)))
        });
        consumers.retain(|id, _| self.members_of(*id, term).is_none());
        (!consumers.is_empty()).then_some(Command::Expire { consumers })
    }

    fn members_of(&self, lease: ConsumerId, term: u64) -> Option<KafkaMembers> {
        let leases = self.leases.0.lock();
        leases.get(&lease).filter(|(of, _)| *of == term).map(|(_, members)| Arc::clone(members))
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
        leases.retain(|(id, ..)| self.members_of(*id, term).is_none_or(|members| members().is_empty()));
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
