//! The members through which the Kafka coordinator holds consumer groups.
//!
//! Kafka clients assign partitions among themselves. Their coordinator joins the group of each topic as its only member, a
//! *lease*, so it owns every vgroup and commits for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Code, ConsumerId, Error, Result};

use super::{Consumer, Event, GroupKey, MnodeState, ROOT};
use crate::spec::{ConsumerParameters, ConsumerSpec};
use crate::vnode_control::TopicInfo;

/// Marks a lease. No client can have it, because the server sets a consumer's end point to its socket address.
const END_POINT: &str = "kafka";

impl ConsumerSpec {
    /// The coordinator checks the privileges of its clients itself.
    pub(crate) fn lease(id: ConsumerId, group: &str) -> Self {
        Self {
            id,
            group: group.to_owned(),
            client_id: String::new(),
            user: ROOT.to_owned(),
            host: String::new(),
            end_point: END_POINT.to_owned(),
            parameters: ConsumerParameters::default(),
        }
    }

    fn is_lease(&self) -> bool {
        self.end_point == END_POINT
    }
}

impl Consumer {
    pub(crate) fn is_lease(&self) -> bool {
        self.end_point == END_POINT
    }
}

impl MnodeState {
    /// Whether the Kafka coordinator holds the group.
    pub(crate) fn is_leased(&self, key: &GroupKey) -> bool {
        self.consumers().any(|c| c.is_lease() && c.group == key.group && c.target.contains(&key.topic))
    }

    /// Refuses a lease beside native members, and a native member beside a lease.
    pub(super) fn check_one_protocol(&self, spec: &ConsumerSpec, topics: &[Arc<TopicInfo>]) -> Result<()> {
        let others = self.consumers().filter(|c| c.group == spec.group && c.is_lease() != spec.is_lease());
        let mut taken = others.filter_map(|c| topics.iter().find(|topic| c.target.contains(&topic.id)));
        let Some(topic) = taken.next() else { return Ok(()) };
        let kind = if spec.is_lease() { "native" } else { "Kafka" };
        let message = format!("the group has {kind} consumers: group={} topic={}", spec.group, topic.name);
        Err(Error::text(Code::GroupInUse, message).hint(
            "Kafka and native consumers cannot share a group: close the others or wait for their session \
             timeout, or use another group",
        ))
    }

    /// A lease removes its predecessor. The vgroups then store the new owner, which fences the old coordinator.
    pub(super) fn replace_lease(&mut self, spec: &ConsumerSpec) -> Vec<Event> {
        let Some(new) = self.consumers.get(&spec.id).filter(|c| c.is_lease()) else { return Vec::new() };
        let is_earlier = |c: &&Consumer| {
            c.id != new.id && c.is_lease() && c.group == new.group && !c.target.is_disjoint(&new.target)
        };
        let earlier =
            BTreeMap::from_iter(self.consumers().filter(is_earlier).map(|c| (c.id, c.subscription)));
        if earlier.is_empty() { Vec::new() } else { self.apply_expire(&earlier) }
    }
}
