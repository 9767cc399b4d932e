//! Bugs that the oracle must notice. Each changes what passes in or out of the server, or what is on its disk.

use std::collections::BTreeSet;
use std::future::ready;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use mnode::ROOT;
use model::{Error, Result, VgroupId};
use proto::subscription::SubscriptionService as _;
use proto::v1;
use proto::v1::consume_request::Action;
use proto::v1::consume_response::Event;
use tokio::time::sleep;
use wal::{Disk, Options, Wal};

use crate::common::volume::Volume;
use crate::schema::{EARLY, MANUAL, Member, QUERY_TOPIC};
use crate::server::Server;

pub type Requests = BoxStream<'static, v1::ConsumeRequest>;
pub type Responses = BoxStream<'static, Result<v1::ConsumeResponse>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// Every owner gets the same token.
    ReusesTokens,
    /// The commit of a former owner is stored.
    CommitsAreNotFenced,
    /// A commit covers messages that the application has yet to get.
    CommitsAhead,
    DropsRows,
    RepeatsMessages,
    /// A reader that has caught up sends nothing more.
    LosesWakeUps,
    IgnoresHeartbeats,
    /// A group is rebalanced although its applications do not change.
    MovesWithoutNeed,
    /// A group without auto-commit starts where the WAL ends at the first poll.
    StartsAtFirstPoll,
    HidesGaps,
    /// Every message reports its own versions as a gap.
    InventsGaps,
    HidesTruncations,
    /// Recovery does not pad the WAL.
    ReusesVersions,
    SyncDoesNothing,
}

impl Planted {
    pub fn change_assignment(self, assignment: &mut v1::Assignment) {
        if self == Self::ReusesTokens {
            assignment.topics.iter_mut().flat_map(|topic| &mut topic.vgroups).for_each(|it| it.epoch = 1);
        }
    }

    pub async fn change_commit(self, server: &Server, request: &mut v1::CommitRequest) {
        if self == Self::CommitsAhead {
            for offset in &mut request.offsets {
                let Ok(vnode) = server.vnode(VgroupId(offset.vgroup)) else { continue };
                offset.offset = vnode.log_end().await.map_or(offset.offset, |end| end.0);
            }
        } else if self == Self::CommitsAreNotFenced {
            pose_as_owner(server, request);
        }
    }

    /// Runs after the oracle has seen the request.
    pub async fn change_start(self, server: &Server, member: Member, start: &mut v1::ConsumeStart) {
        if self == Self::StartsAtFirstPoll && member.group == MANUAL && start.position.is_none() {
            let Ok(vnode) = server.vnode(VgroupId(start.vgroup)) else { return };
            start.position = vnode.log_end().await.ok().map(|end| end.0);
        }
    }

    /// Runs before the oracle sees the event.
    pub fn change_event(self, event: &mut Event) {
        match (self, event) {
            (Self::DropsRows, Event::Message(message)) => {
                message.blocks.clear();
                message.record_versions.clear();
                message.record_rows.clear();
            }
            (Self::HidesGaps, Event::Message(message)) if message.begin < message.next => {
                message.skipped_to = message.skipped_from;
            }
            (Self::InventsGaps, Event::Message(message)) => {
                (message.skipped_from, message.skipped_to) = (message.begin, message.next);
            }
            (Self::HidesTruncations, Event::Message(message)) => message.truncated = false,
            _ => {}
        }
    }

    /// Runs after the oracle has seen the requests.
    pub fn change_requests(self, requests: Requests) -> Requests {
        let is_kept = move |request: &v1::ConsumeRequest| {
            ready(self != Self::IgnoresHeartbeats || !matches!(request.action, Some(Action::Heartbeat(_))))
        };
        requests.filter(is_kept).boxed()
    }

    /// Runs after the oracle has seen the responses.
    pub fn change_responses(self, responses: Responses) -> Responses {
        let mut sleeping = BTreeSet::new();
        let repeat = move |response: Result<v1::ConsumeResponse>| {
            let copies = match (self, response.as_ref().ok().and_then(|response| response.event.as_ref())) {
                (Self::RepeatsMessages, Some(Event::Message(_))) => 2,
                (Self::LosesWakeUps, Some(Event::CaughtUp(at))) => {
                    usize::from(sleeping.insert(at.generation))
                }
                (Self::LosesWakeUps, Some(Event::Message(message))) => {
                    usize::from(!sleeping.contains(&message.generation))
                }
                _ => 1,
            };
            futures::stream::iter(vec![response; copies])
        };
        responses.flat_map(repeat).boxed()
    }
}

/// Puts the first offset of a commit in the name of the vgroup's current owner, if its token is out of date.
fn pose_as_owner(server: &Server, request: &mut v1::CommitRequest) {
    let Some(offset) = request.offsets.first_mut() else { return };
    let current = server.mnode().show_subscriptions(ROOT).into_iter().find(|row| {
        row.topic_id.0 == offset.topic && row.group == request.group && row.vgroup.0 == offset.vgroup
    });
    if let Some(current) = current
        && let Some(owner) = current.consumer
        && current.epoch.0 != offset.epoch
    {
        (request.consumer, offset.epoch, offset.sequence) = (owner.0, current.epoch.0, u64::MAX);
    }
}

/// For [`Planted::MovesWithoutNeed`]: a consumer joins for a moment, again and again.
pub async fn rebalance_for_ever(server: Arc<Server>) {
    loop {
        for (topics, pause_ms) in [(vec![QUERY_TOPIC.to_owned()], 100), (Vec::new(), 2_000)] {
            // With `latest`, the default, it would start the group after rows that it is owed.
            let parameters = Some(v1::ConsumerParameters {
                session_timeout_ms: 12_000,
                max_poll_interval_ms: 300_000,
                auto_offset_reset: v1::ResetPolicy::Earliest.into(),
                ..Default::default()
            });
            let request = v1::SubscribeRequest {
                consumer: 1,
                group: EARLY.into(),
                topics,
                parameters,
                ..Default::default()
            };
            // It is refused while the last request is being applied.
            let _ = server.service.subscribe(request).await;
            sleep(Duration::from_millis(pause_ms)).await;
        }
    }
}

/// For [`Planted::ReusesVersions`]: makes the WALs below `dir` look as if they had been closed cleanly.
pub fn release_versions(volume: &Volume, dir: &Path, now_ns: i64) -> Result<()> {
    let disk: Arc<dyn Disk> = Arc::new(volume.clone());
    for dir in wal::log_dirs(&disk, dir).map_err(Error::internal)? {
        let (wal, _) =
            Wal::open(Arc::clone(&disk), &dir, Options::default(), now_ns).map_err(Error::internal)?;
        wal.suspend_reservation();
        wal.release_versions().map_err(Error::internal)?;
    }
    Ok(())
}
