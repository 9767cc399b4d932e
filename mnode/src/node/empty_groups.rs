//! Removes groups without members and offsets, and makes room that way for a subscription to a full topic.

use std::time::Duration;

use futures::future::try_join_all;
use model::{Code, DatabaseId, Error, Result, TopicId};
use tokio::time::{Instant, timeout_at};

use super::jobs::bounded;
use super::machine::Outcome;
use super::{GROUP, Inner};
use crate::coordinator::Removal;
use crate::spec::{ConsumerSpec, OffsetReset};
use crate::state::{ChangeId, Command, MnodeState};
use crate::vnode_control::IdleGroup;

/// How long a subscription waits while room is being made. A removal may queue behind a rebalance of every group of the
/// topic. The SDK waits twice as long for its answer.
const ROOM_WAIT: Duration = Duration::from_mins(1);

impl Inner {
    /// Carries out the removal that is due in a database.
    pub(super) async fn remove_groups(&self, database: DatabaseId) -> Result<()> {
        let term = self.lead()?;
        let Some(removal) = self.notices.coordinator.lock().removal(database) else { return Ok(()) };
        let forgotten = self.forget_and_remove(term, &removal).await;
        self.notices
            .in_term(term, |coordinator| coordinator.end_removal(&removal, forgotten.as_deref().ok()));
        self.notices.bump();
        forgotten.map(drop)
    }

    async fn forget_and_remove(&self, term: u64, removal: &Removal) -> Result<Vec<IdleGroup>> {
        // A group with a commit in one vgroup must keep its snapshots and inherited starts in the others, so ask first.
        let mut questions = Vec::with_capacity(removal.vgroups.len());
        for vgroup in &removal.vgroups {
            questions.push(self.vnodes.empty_groups(*vgroup, &removal.groups));
        }
        let answers = bounded(try_join_all(questions)).await?;
        let empty = removal.named_by_all(&answers);
        if empty.is_empty() {
            return Ok(Vec::new());
        }
        let mut orders = Vec::with_capacity(removal.vgroups.len());
        for vgroup in &removal.vgroups {
            orders.push(self.vnodes.forget_groups(*vgroup, &empty));
        }
        let answers = bounded(try_join_all(orders)).await?;
        let forgotten = removal.named_by_all(&answers);
        if let Some(command) = removal.command(&forgotten) {
            self.submit_in(term, &command).await?;
            tracing::info!(groups = forgotten.len(), "removed consumer groups without members and offsets");
        }
        Ok(forgotten)
    }

    /// Submits a subscription. If a topic is full, its empty groups give way.
    pub(super) async fn submit_subscription(
        &self,
        term: u64,
        change: Option<ChangeId>,
        consumer: ConsumerSpec,
        topics: Vec<String>,
    ) -> Result<Outcome> {
        let (group, deadline) = (consumer.group.clone(), Instant::now() + ROOM_WAIT);
        if consumer.parameters.offset_reset == OffsetReset::Earliest {
            self.leave_skipped_parents(&group, &topics).await;
        }
        let command = Command::Subscribe { consumer, topics: topics.clone() }.identified(change);
        // Another subscription may take the room first.
        loop {
            let refusal = match self.submit_in(term, &command).await {
                Err(error) if error.code() == Code::GroupLimit && Instant::now() < deadline => error,
                outcome => return outcome,
            };
            if !timeout_at(deadline, self.make_room(term, &group, &topics)).await.unwrap_or(Ok(false))? {
                return Err(refusal);
            }
        }
    }

    /// Fails if this node no longer leads in `term`. Nothing was applied, so the client may ask the next leader.
    fn check_unsubmitted(&self, term: u64) -> Result<()> {
        self.is_stopping()?;
        self.check_term(term).map_err(|_| Error::not_leader(GROUP, self.group.status().borrow().leader))
    }

    /// Returns whether all `topics` have room for `group`.
    async fn make_room(&self, term: u64, group: &str, topics: &[String]) -> Result<bool> {
        let (applied, mut changes) = (self.group.applied(), self.notices.changes());
        let mut has_ended_leases = false;
        loop {
            let seen = applied.get();
            changes.mark_unchanged();
            self.check_unsubmitted(term)?;
            let Some(topic) = self.read(|state| full_topic(state, group, topics)) else { return Ok(true) };
            if self.read(|state| self.notices.coordinator.lock().hasten_removals(state, topic)) {
                self.notices.wake.notify_one();
                tokio::select! {
                    () = applied.passed(seen) => {}
                    _ = changes.changed() => {}
                }
            } else if has_ended_leases {
                // The last removal may have ended since the topic was found full.
                return Ok(self.read(|state| full_topic(state, group, topics)).is_none());
            } else {
                // The Kafka coordinator keeps a lease for some seconds after the group's last member has left.
                self.end_idle_leases(topics, None).await?;
                has_ended_leases = true;
            }
        }
    }
}

fn full_topic(state: &MnodeState, group: &str, topics: &[String]) -> Option<TopicId> {
    let mut ids = topics.iter().filter_map(|name| Some(state.catalog().topic(name).ok()?.id));
    ids.find(|topic| !state.has_room(*topic, group))
}

#[cfg(test)]
mod tests;
