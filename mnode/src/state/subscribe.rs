//! Consumers come, change their topics, time out and go.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::cold::ColdCollect as _;
use model::{Code, ConsumerId, Epoch, Error, Result, TopicId};

use super::topics::NAME_BYTES_MAX;
use super::{Consumer, ConsumerState, Event, Group, GroupKey, MnodeState};
use crate::spec::{ConsumerParameters, ConsumerSpec, TopicKind};
use crate::vnode_control::TopicInfo;

const GROUPS_MAX: usize = 1_000;
/// Before format 11.
const OLD_GROUPS_MAX: usize = 100;
const CLIENT_ID_BYTES_MAX: usize = 255;

impl MnodeState {
    /// Every consumer, by id.
    pub fn consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.consumers.values()
    }

    /// The consumer with this id.
    ///
    /// # Errors
    /// 0x03E6 if it is unknown, or was removed by timeout and has not subscribed again.
    pub fn consumer(&self, id: ConsumerId) -> Result<&Consumer> {
        self.consumers.get(&id).filter(|c| !c.expired).ok_or_else(|| Error::of(Code::ConsumerNotExist))
    }

    pub(crate) fn consumer_or_timed_out(&self, id: ConsumerId) -> Option<&Consumer> {
        self.consumers.get(&id)
    }

    /// The topic's name for people; its number once it is dropped.
    pub(crate) fn topic_name(&self, id: TopicId) -> String {
        self.catalog.topic_by_id(id).map_or_else(|| id.to_string(), |topic| topic.name.clone())
    }

    /// The groups that a topic may have, apart from those of integrations and queues.
    pub(crate) const fn groups_max(&self) -> usize {
        if self.has_stored_level() { GROUPS_MAX } else { OLD_GROUPS_MAX }
    }

    /// Whether the limit lets a consumer of `group` subscribe to `topic`.
    pub(crate) fn has_room(&self, topic: TopicId, group: &str) -> bool {
        // An existing group never fails on the limit, or its members could not come back.
        self.groups.contains_key(&GroupKey { topic, group: group.to_owned() })
            || self.is_managed_group(group)
            || self.counted_groups(topic).count() < self.groups_max()
    }

    fn counted_groups(&self, topic: TopicId) -> impl Iterator<Item = &str> {
        self.groups_of(topic).map(|(key, _)| key.group.as_str()).filter(|name| !self.is_managed_group(name))
    }

    /// All or nothing: any fault leaves the earlier subscription running.
    pub(super) fn check_subscribe(&self, spec: &ConsumerSpec, topics: &[String]) -> Result<()> {
        let known = self.consumers.get(&spec.id);
        if let Some(known) = known
            && (known.group != spec.group || known.user != spec.user)
        {
            return Err(Error::with(
                Code::SubscribeOptionInvalid,
                "this consumer id belongs to another consumer",
            ));
        }
        if topics.is_empty() {
            // Unsubscribe goes through in every state, so that closing never has to wait for a rebalance; and of a
            // consumer that was removed it is a success already.
            return Ok(());
        }
        check_spec(spec)?;
        self.check_managed_subscribe(&spec.group, topics)?;
        let target = self.resolve(spec, topics)?;
        self.check_one_protocol(spec, &target)?;
        if let Some(topic) = target.iter().find(|topic| !self.has_room(topic.id, &spec.group)) {
            let (what, limit) = (Code::GroupLimit.message(), self.groups_max());
            let text = format!("{what} {limit}: topic {} has the groups", topic.name);
            return Err(Error::text(Code::GroupLimit, text).naming(self.counted_groups(topic.id)));
        }
        let target: BTreeSet<TopicId> = target.iter().map(|t| t.id).cold_collect();
        match known {
            // The same set again is the answer to a lost reply, not a change.
            Some(c) if !c.expired && c.state() == ConsumerState::Rebalancing && c.target != target => {
                Err(Error::of(Code::ConsumerNotReady))
            }
            _ => Ok(()),
        }
    }

    /// The topics meant, each once, all of which the consumer may read in the way it asks for.
    fn resolve(&self, spec: &ConsumerSpec, topics: &[String]) -> Result<Vec<Arc<TopicInfo>>> {
        let names: BTreeSet<&String> = topics.iter().cold_collect();
        if let Some(name) = names.iter().find(|n| n.len() > NAME_BYTES_MAX) {
            return Err(Error::with(
                Code::InvalidParameters,
                format_args!("topic name is too long: {} bytes", name.len()),
            ));
        }
        let topics = names.iter().map(|name| self.topic_to_subscribe(&spec.user, name).cloned());
        let topics: Vec<_> = topics.collect::<Result<_>>()?;
        for topic in topics.iter().filter(|_| spec.parameters.replay) {
            let TopicKind::Query { of_stable } = topic.kind else {
                return Err(Error::with(Code::ReplayKind, &topic.name));
            };
            if of_stable && !self.has_stored_level() && self.catalog.topic_vgroups(topic.id).len() != 1 {
                return Err(Error::with(Code::ReplayVgroups, &topic.name));
            }
        }
        Ok(topics)
    }

    pub(super) fn apply_subscribe(
        &mut self,
        spec: &ConsumerSpec,
        topics: &[String],
        time_ns: i64,
    ) -> Vec<Event> {
        if topics.is_empty() {
            return self.unsubscribe(spec.id, time_ns);
        }
        let Ok(topics) = self.resolve(spec, topics) else { return Vec::new() };
        let target: BTreeSet<TopicId> = topics.iter().map(|t| t.id).cold_collect();
        // Each step of an epoch takes a record of this log, so epochs never overtake versions: what starts from the
        // version now is above every epoch that an earlier bearer of the same name had, and no token means two things.
        let first_epoch = self.applied.0;
        for topic in &target {
            let key = GroupKey { topic: *topic, group: spec.group.clone() };
            self.groups.entry(key).or_insert_with(|| Group { epoch: Epoch(first_epoch), ..Group::default() });
        }
        let consumer = self.consumers.entry(spec.id).or_insert_with(|| Consumer {
            id: spec.id,
            group: spec.group.clone(),
            client_id: String::new(),
            user: spec.user.clone(),
            host: String::new(),
            end_point: String::new(),
            parameters: ConsumerParameters::default(),
            epoch: first_epoch,
            topics: BTreeSet::new(),
            target: BTreeSet::new(),
            shown: BTreeSet::new(),
            subscription: 0,
            expired: false,
            up_time_ns: time_ns,
            subscribe_time_ns: time_ns,
            rebalance_time_ns: None,
        });
        consumer.client_id = cut(&spec.client_id, CLIENT_ID_BYTES_MAX);
        consumer.host.clone_from(&spec.host);
        consumer.end_point.clone_from(&spec.end_point);
        consumer.parameters = spec.parameters.clone();
        consumer.subscribe_time_ns = time_ns;
        consumer.subscription += 1;
        consumer.expired = false;
        consumer.shown.clone_from(&target);
        let changed = consumer.target != target;
        consumer.target = target;
        let mut events = vec![Event::Subscribed(spec.id)];
        if changed {
            events.push(Event::Membership);
        }
        events.extend(self.replace_executor(spec));
        events.extend(self.replace_lease(spec));
        events
    }

    /// An executor has one member in a queue's group, so a restarted one need not wait for its old member to time out.
    fn replace_executor(&mut self, spec: &ConsumerSpec) -> Vec<Event> {
        if self.rules().queue_of_group(&spec.group).is_none() {
            return Vec::new();
        }
        let is_earlier = |c: &&Consumer| {
            c.id != spec.id && c.group == spec.group && c.client_id == spec.client_id && !c.target.is_empty()
        };
        let earlier =
            BTreeMap::from_iter(self.consumers().filter(is_earlier).map(|c| (c.id, c.subscription)));
        if earlier.is_empty() { Vec::new() } else { self.apply_expire(&earlier) }
    }

    fn unsubscribe(&mut self, id: ConsumerId, time_ns: i64) -> Vec<Event> {
        let Some(consumer) = self.consumers.get_mut(&id) else { return vec![Event::Unchanged] };
        let changed = !consumer.target.is_empty();
        consumer.subscribe_time_ns = time_ns;
        consumer.subscription += 1;
        consumer.target.clear();
        consumer.shown.clear();
        let mut events = vec![Event::Subscribed(id)];
        if changed {
            events.push(Event::Membership);
        }
        events
    }

    /// Timed-out consumers lose their topics like one that unsubscribes, but stay listed until they are deleted.
    pub(super) fn apply_expire(&mut self, ids: &BTreeMap<ConsumerId, u64>) -> Vec<Event> {
        let mut gone = BTreeSet::new();
        let stores_timeouts = self.has_stored_level();
        for (id, subscription) in ids {
            if let Some(consumer) = self.consumers.get_mut(id)
                && !consumer.expired
                && consumer.subscription == *subscription
            {
                consumer.expired = true;
                if stores_timeouts && !consumer.is_lease() {
                    for topic in &consumer.target {
                        let key = GroupKey { topic: *topic, group: consumer.group.clone() };
                        self.groups.entry(key).and_modify(|group| group.had_timeout = true);
                    }
                }
                consumer.target.clear();
                gone.insert(*id);
            }
        }
        vec![Event::Gone(gone), Event::Membership]
    }

    /// Only what is still clear goes: a consumer that subscribed in between is none to delete.
    pub(super) fn apply_delete(&mut self, ids: &BTreeSet<ConsumerId>) -> Vec<Event> {
        let clear = |id: &&ConsumerId| self.consumers.get(id).is_some_and(Consumer::is_clear);
        let ids = ids.iter().filter(clear).copied().cold_collect();
        self.delete_consumers(&ids)
    }

    /// Removes consumers as a whole. Groups that list them find them unknown at the rebalance that follows.
    pub(super) fn delete_consumers(&mut self, ids: &BTreeSet<ConsumerId>) -> Vec<Event> {
        self.consumers.retain(|id, _| !ids.contains(id));
        vec![Event::Gone(ids.clone()), Event::Membership]
    }
}

fn check_spec(spec: &ConsumerSpec) -> Result<()> {
    let invalid = |what: &str| Err(Error::with(Code::SubscribeOptionInvalid, what));
    let p = &spec.parameters;
    if spec.group.is_empty() || spec.group.len() > NAME_BYTES_MAX || spec.group.contains(':') {
        return invalid("group.id");
    }
    if !(6_000..=1_800_000).contains(&p.session_timeout_ms) {
        return invalid("session.timeout.ms");
    }
    if p.max_poll_interval_ms < 1_000 {
        return invalid("max.poll.interval.ms");
    }
    Ok(())
}

/// At most `bytes` bytes of `text`, whole characters.
fn cut(text: &str, bytes: usize) -> String {
    text.get(..text.floor_char_boundary(bytes)).unwrap_or_default().to_owned()
}
