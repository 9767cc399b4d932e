//! Subscribing, leaving, and the assignments that the coordinator sends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use proto::v1;

use super::{Closed, Phase, Request, State, VgroupState};
use crate::consumer::key::{Key, TopicInfo};
use crate::consumer::unavailable::{OfflineVgroup, UnavailableVgroups};

impl State {
    /// Records that the consumer is about to ask for `topics`, or with `None` that its request has failed.
    pub(crate) fn requesting(&mut self, topics: Option<BTreeSet<String>>) {
        self.requesting = topics;
    }

    /// Records that the coordinator has accepted `topics` as the new subscription.
    pub(crate) fn accepted(&mut self, topics: BTreeSet<String>, now: Duration) {
        if self.phase != Phase::Ready {
            self.phase = Phase::Idle;
            self.auto_commit_due = now + self.settings.auto_commit_interval.unwrap_or_default();
        }
        // No assignment follows if the set is unchanged. The assignment of a changed set may have arrived before the
        // response to the request.
        self.ready = self.phase == Phase::Ready && self.names() == topics;
        self.requested = topics;
        self.requesting = None;
    }

    /// Records that the consumer has asked to leave its group. An assignment without topics confirms it.
    pub(crate) fn leaving(&mut self) {
        self.left = false;
        self.leaving = true;
    }

    /// Whether the consumer has asked to leave.
    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving
    }

    /// Whether the coordinator has confirmed that the consumer left.
    pub(crate) fn has_left(&self) -> bool {
        self.left || matches!(self.phase, Phase::Closed(..))
    }

    /// Records that the consumer has left its group, and drops prefetched messages. It may subscribe again.
    pub(crate) fn unsubscribed(&mut self) {
        self.clear_subscription();
        // A removal while leaving is a success.
        let left = std::mem::take(&mut self.leaving) && !self.is_closed_by_application();
        if left || self.phase == Phase::Ready {
            self.phase = Phase::Idle;
        }
    }

    /// Closes the consumer because the coordinator has removed it, or because it will not reconnect.
    pub(crate) fn removed(&mut self, error: &Error) {
        // A removal can be reported twice, and the second time no vgroups are left.
        if !self.vgroups.is_empty() {
            let position = |(key, entry): (&Key, &VgroupState)| {
                let position = entry.position.filter(|_| !entry.is_in_snapshot())?;
                Some(((self.topics.get(&key.topic)?.name.clone(), key.vgroup), position))
            };
            self.positions_at_removal = self.vgroups.iter().filter_map(position).collect();
        }
        self.clear_subscription();
        if !self.is_closed_by_application() {
            self.phase = Phase::Closed(Closed::by(error));
        }
    }

    /// Closes the consumer permanently, at the application's request.
    pub(crate) fn close(&mut self) {
        self.clear_subscription();
        self.phase = Phase::Closed(Closed::by(&Error::of(Code::ConsumerClosed)));
    }

    fn clear_subscription(&mut self) {
        self.topics.clear();
        self.vgroups.clear();
        self.unavailable = UnavailableVgroups::default();
        self.queue.clear();
        self.errors.clear();
        self.denied.clear();
        self.without_table.clear();
        self.requested.clear();
        self.requests.clear();
        self.connected = false;
        self.ready = false;
    }

    /// Whether the assignment is that of the latest `accepted`.
    pub(crate) fn is_assigned(&self) -> bool {
        self.ready
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.phase == Phase::Ready
    }

    pub(crate) fn is_closed_by_application(&self) -> bool {
        matches!(&self.phase, Phase::Closed(closed) if closed.code == Code::ConsumerClosed)
    }

    /// The error for all calls, if the consumer is closed.
    pub(crate) fn closed(&self) -> Option<Error> {
        match &self.phase {
            Phase::Closed(closed) => Some(closed.error()),
            _ => None,
        }
    }

    /// Whether `topics` omits a topic of the current subscription.
    pub(crate) fn removes_topics(&self, topics: &BTreeSet<String>) -> bool {
        self.is_ready() && !self.names().is_subset(topics)
    }

    fn names(&self) -> BTreeSet<String> {
        self.topics.values().map(|topic| topic.name.clone()).collect()
    }

    /// The requested topics, to subscribe to again after a reconnect.
    pub(crate) fn requested(&self) -> Vec<String> {
        self.requested.iter().cloned().collect()
    }

    /// Applies a new assignment. A vgroup with an unchanged epoch keeps its position and its prefetched messages. One
    /// with a new epoch had another owner meanwhile, and starts at the committed offset. Returns the vgroups that have
    /// gone offline.
    pub(crate) fn assign(&mut self, assignment: v1::Assignment) -> Result<Vec<OfflineVgroup>> {
        self.left = assignment.ready && assignment.topics.is_empty();
        if !assignment.ready || self.requested.is_empty() {
            return Ok(Vec::new());
        }
        self.note_origin(assignment.origin_ns);
        let mut unavailable = UnavailableVgroups::default();
        let mut topics = BTreeMap::new();
        let mut owned = BTreeMap::new();
        for topic in assignment.topics {
            unavailable.add(&topic);
            let precision = proto::convert::precision_from_wire(topic.precision)?;
            let info = TopicInfo { id: topic.id, name: topic.name, database: topic.database, precision };
            topics.insert(topic.id, Arc::new(info));
            owned.extend(topic.vgroups.iter().map(|v| (Key { topic: topic.id, vgroup: v.vgroup }, v.epoch)));
        }
        let lost =
            |(key, entry): (&Key, &VgroupState)| (owned.get(key) != Some(&entry.epoch)).then_some(*key);
        let lost: Vec<_> = self.vgroups.iter().filter_map(lost).collect();
        for key in lost {
            self.vgroups.remove(&key);
            self.queue.retain(|queued| queued.key != key);
            self.errors.retain(|(failed, _)| *failed != key);
            self.requests.push_back(Request::Stop(key));
        }
        for (key, epoch) in owned {
            self.vgroups
                .entry(key)
                .or_insert_with(|| VgroupState { paused: self.pauses_new, ..VgroupState::new(epoch) });
        }
        let offline = self.apply_unavailable(unavailable);
        let before = std::mem::replace(&mut self.topics, topics);
        before.values().for_each(|topic| self.note_if_dropped(topic));
        if self.names() == self.requested {
            self.ready = true;
            self.phase = Phase::Ready;
        }
        self.grant_credit();
        Ok(offline)
    }

    /// Makes one poll report that the server was restored since the last assignment. Nothing read from the original stays.
    fn note_origin(&mut self, origin_ns: i64) {
        if origin_ns == 0 {
            return;
        }
        let known = std::mem::replace(&mut self.origin_ns, origin_ns);
        if known == 0 || known == origin_ns {
            return;
        }
        self.queue.clear();
        self.requests.extend(std::mem::take(&mut self.vgroups).into_keys().map(Request::Stop));
        let text = "the server was restored, recovered or replaced: messages that were already read may no longer be in the \
                    database";
        let error = Error::text(Code::OffsetOutOfRange, text)
            .hint("poll or start again to continue at the group's restored offsets");
        // No topic has the id 0.
        self.errors.push_front((Key::of_topic(0), error));
    }

    /// Ends the subscription to a topic of the previous assignment if the current one lacks it although the application
    /// still wants it. One poll reports that. A consumer that loses its last topic is removed instead.
    fn note_if_dropped(&mut self, topic: &TopicInfo) {
        let is_wanted = self.requesting.as_ref().is_none_or(|next| next.contains(&topic.name));
        let is_assigned = self.topics.values().any(|assigned| assigned.name == topic.name);
        if is_assigned || !is_wanted || self.topics.is_empty() || !self.requested.remove(&topic.name) {
            return;
        }
        self.denied.remove(&topic.id);
        self.errors.retain(|(failed, _)| failed.topic != topic.id);
        let text = format!("the topic, or this group on it, was dropped with FORCE: topic={}", topic.name);
        let error = Error::text(Code::TopicNotAssigned, text).hint("keep polling to read the other topics");
        self.errors.push_back((Key::of_topic(topic.id), error));
    }
}
