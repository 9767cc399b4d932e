//! Ends a group's hold on the WAL once it has caught up after its snapshot.

use std::sync::Arc;

use model::Version;
use tokio::task::JoinHandle;

use super::record_of;
use crate::propose::control;
use crate::record::SnapshotStep;
use crate::replica::Replica;
use crate::state::HOLD_IDLE_NS;
use crate::subscribe::{Read, SubscribeRequest};

/// Follows the reads of a group that holds the WAL.
pub(in crate::subscribe) struct Hold {
    request: SubscribeRequest,
    /// The offset after the last message before the reader first caught up.
    delivered: Option<Version>,
    caught_up_ns: Option<i64>,
    releasing: Option<JoinHandle<()>>,
}

impl Hold {
    /// `None` if the group neither holds the WAL nor has a snapshot whose next commit will.
    pub(in crate::subscribe) fn of(replica: &Replica, request: &SubscribeRequest) -> Option<Self> {
        let state = replica.state.read();
        let group_state = state.groups.get(request.topic, &request.group)?;
        (group_state.hold_ns.is_some() || group_state.snapshot.is_some()).then(|| Self {
            request: request.clone(),
            delivered: None,
            caught_up_ns: None,
            releasing: None,
        })
    }

    /// Call after each read of the WAL. A commit wakes the reader, so this also runs after each commit.
    pub(in crate::subscribe) fn note(&mut self, replica: &Arc<Replica>, read: &Read) {
        let now_ns = replica.clock.now_ns();
        if self.caught_up_ns.is_none() {
            let is_caught_up = match read {
                Read::Batch(batch) => {
                    self.delivered = Some(batch.next);
                    batch.range.position >= batch.range.end
                }
                Read::CaughtUp(_) | Read::NoTable(_) => true,
                Read::Timeout(_) => false,
            };
            self.caught_up_ns = is_caught_up.then_some(now_ns);
        }
        if self.releasing.as_ref().is_some_and(|task| !task.is_finished()) || !self.is_due(replica, now_ns) {
            return;
        }
        let (replica, record) = (Arc::clone(replica), record_of(&self.request, SnapshotStep::ReleaseHold));
        // In the background, so that it cannot delay or fail a message. After an error the next read tries again.
        self.releasing = Some(tokio::spawn(async move {
            if let Err(error) =
                replica.proposer.pipelined(|state, _, _| control::snapshot(state, record)).await
            {
                tracing::debug!(vgroup = %replica.vgroup, %error, "cannot release a snapshot's hold on the WAL");
            }
        }));
    }

    fn is_due(&self, replica: &Replica, now_ns: i64) -> bool {
        let Some(caught_up_ns) = self.caught_up_ns else { return false };
        let state = replica.state.read();
        let Some(group_state) = state.groups.get(self.request.topic, &self.request.group) else {
            return false;
        };
        let Some(hold_ns) = group_state.hold_ns else { return false };
        let is_committed = group_state.snapshot.is_none() && group_state.resume_point() >= self.delivered;
        // A consumer that never commits must not fill the disk.
        let is_idle = |now_ns: i64| now_ns.saturating_sub(caught_up_ns.max(hold_ns)) > HOLD_IDLE_NS;
        is_committed || (is_idle(now_ns) && replica.clock.expiry_now_ns().is_some_and(is_idle))
    }
}
