//! Resets the offsets of an idle consumer group.
//!
//! Only a vgroup's owner may commit, so the reset joins the group, commits and leaves. It commits only as the sole member.
//! A consumer that joins later gets its vgroups after a hand-over, and either starts at the new offsets or fences the
//! commit.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::future::{BoxFuture, try_join_all};
use mnode::{
    ConsumerParameters, ConsumerRow, ConsumerSpec, ConsumerState, Heartbeat, Place, PlaceReport,
    ReportedOffset, TopicAssignment,
};
use model::{Code, ConsumerId, Epoch, Error, Result, Version, VgroupId};
use routing::{AssignmentStream, WatchMode};
use tokio::time::timeout;
use vnode::CommitRequest;

use super::status::TopicStatus;
use crate::engine::Engine;
use crate::session::Session;

const RESET_TIMEOUT: Duration = Duration::from_secs(20);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than a reset, so that its member needs no heartbeats. It also removes the member if this node fails.
const SESSION_TIMEOUT_MS: u32 = 30_000;

/// Where a reset moves a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetTarget {
    /// The oldest retained record of each vgroup.
    Earliest,
    /// The end of each vgroup's WAL.
    Latest,
    /// The first record that each vgroup received at or after this time, in nanoseconds since the epoch.
    Time(i64),
    /// A version of one vgroup. The other vgroups keep their offsets.
    Version(VgroupId, Version),
}

/// An offset that a reset has committed.
#[derive(Clone, Copy, Debug)]
pub struct ResetOffset {
    /// The vgroup.
    pub vgroup: VgroupId,
    /// The next version that the group reads.
    pub offset: Version,
    /// Whether the target is earlier, in records that retention has deleted or in a split vgroup that the group has left.
    pub is_trimmed: bool,
    log_end: Version,
}

impl Engine {
    /// Commits new offsets for a group without members. It needs SUBSCRIBE, as any commit does.
    ///
    /// # Errors
    /// [`Code::GroupInUse`], [`Code::GroupNotExist`], [`Code::ManagedGroup`], [`Code::OffsetOutOfRange`], missing privileges
    /// and offline vgroups change nothing. If some of the commits fail, the error names their vgroups.
    #[inline(never)]
    pub fn reset_offsets<'a>(
        self: &'a Arc<Self>,
        session: &'a Session,
        topic: &'a str,
        group: &'a str,
        target: ResetTarget,
    ) -> BoxFuture<'a, Result<Vec<ResetOffset>>> {
        Box::pin(async move {
            let mut id = [0; 8];
            rand::fill(&mut id);
            let reset = Reset {
                engine: Arc::clone(self),
                session: session.clone(),
                topic: self.topic(session, topic)?,
                group: group.to_owned(),
                target,
                consumer: ConsumerId((u64::from_le_bytes(id) >> 1).max(1)),
            };
            reset.check().await?;
            // In a task, so that the member also leaves when the caller is cancelled.
            tokio::spawn(reset.run()).await.map_err(Error::internal)?
        })
    }
}

struct Reset {
    engine: Arc<Engine>,
    session: Session,
    topic: TopicStatus,
    group: String,
    target: ResetTarget,
    consumer: ConsumerId,
}

impl Reset {
    /// Refuses what it can before joining, because a join rebalances the group.
    async fn check(&self) -> Result<()> {
        let Self { engine, session, topic, group, .. } = self;
        for &vgroup in &topic.database.vgroups {
            engine.cache.metadata().privileges(&session.user).check_offsets(topic.info.id, vgroup)?;
        }
        engine
            .require_group_access(session, group)
            .map_err(|error| error.hint("only its integration or queue moves its offsets"))?;
        let status = engine.consumer_group(session, &topic.info.name, group).await?;
        self.require_no_other_member(&status.members)?;
        self.resolve(&Vec::from_iter(status.vgroups.iter().map(|part| part.vgroup))).await.map(drop)
    }

    async fn run(self) -> Result<Vec<ResetOffset>> {
        let outcome = timeout(RESET_TIMEOUT, self.join_and_commit()).await.unwrap_or_else(|_| {
            Err(Error::text(Code::ConsumerNotReady, format!("the reset timed out: group={}", self.group))
                .hint("check that the mnode and the vgroups have leaders, and reset again"))
        });
        let left = timeout(LEAVE_TIMEOUT, self.leave()).await;
        if !matches!(left, Ok(Ok(()))) {
            tracing::debug!(group = %self.group, "the member of an offset reset may stay until its session ends");
        }
        outcome
    }

    async fn join_and_commit(&self) -> Result<Vec<ResetOffset>> {
        let (mnode, user) = (&self.engine.mnode, &*self.session.user);
        let spec = ConsumerSpec {
            id: self.consumer,
            parameters: ConsumerParameters {
                session_timeout_ms: SESSION_TIMEOUT_MS,
                auto_commit: false,
                offset_reset: mnode::OffsetReset::None,
                ..ConsumerParameters::default()
            },
            group: self.group.clone(),
            client_id: "offset-reset".to_owned(),
            user: user.to_owned(),
            host: String::new(),
            end_point: String::new(),
        };
        mnode.subscribe(spec, vec![self.topic.info.name.clone()]).await?;
        // While this is open, a hand-over waits for the commits.
        let mut assignments = mnode.watch_assignment(self.consumer, WatchMode::Member);
        let assigned =
            ready(&mut assignments).await?.into_iter().find(|of| of.topic.id == self.topic.info.id);
        let assigned = assigned.ok_or_else(|| Error::with(Code::TopicNotExist, &self.topic.info.name))?;
        let owned = assigned.vgroups.iter().map(|&(vgroup, _)| vgroup);
        let vgroups = Vec::from_iter(owned.chain(assigned.offline.iter().map(|offline| offline.vgroup)));
        let offsets = self.resolve(&vgroups).await;
        self.require_no_other_member(&mnode.consumers(user).await?)?;
        let offsets = offsets?;
        // A member that has just left may still have had a share of the assignment.
        let is_whole = self.topic.database.vgroups.iter().all(|vgroup| vgroups.contains(vgroup));
        let epoch_of = |at: &ResetOffset| assigned.vgroups.iter().find(|of| of.0 == at.vgroup).map(|of| of.1);
        let epochs = offsets.iter().map(epoch_of).collect::<Option<Vec<_>>>().filter(|_| is_whole);
        let epochs = epochs.ok_or_else(|| {
            Error::with(Code::ConsumerNotReady, format_args!("group={}", self.group))
                .hint("nothing was changed: a vgroup is offline or the group is rebalancing, so try again")
        })?;
        self.commit(Vec::from_iter(offsets.iter().copied().zip(epochs))).await?;
        tracing::info!(%user, topic = %self.topic.info.name, group = %self.group, to = ?self.target, "offsets reset");
        Ok(offsets)
    }

    fn require_no_other_member(&self, consumers: &[ConsumerRow]) -> Result<()> {
        let is_other = |row: &&ConsumerRow| {
            row.id != self.consumer && row.group == self.group && row.topic == self.topic.info.name
        };
        match consumers.iter().filter(is_other).count() {
            0 => Ok(()),
            count => Err(Error::with(Code::GroupInUse, format_args!("group={} members={count}", self.group))
                .hint("nothing was changed: stop the group's consumers, then reset its offsets")),
        }
    }

    /// The new offsets of a group that reads `vgroups`.
    async fn resolve(&self, vgroups: &[VgroupId]) -> Result<Vec<ResetOffset>> {
        let moved = match self.target {
            ResetTarget::Version(vgroup, _) if vgroups.contains(&vgroup) => vec![vgroup],
            ResetTarget::Version(vgroup, _) => {
                return Err(Error::with(Code::InvalidVgroup, format_args!("vgroup={vgroup}"))
                    .hint("choose a vgroup that the group reads"));
            }
            _ => vgroups.to_vec(),
        };
        try_join_all(Vec::from_iter(moved.into_iter().map(|vgroup| self.resolve_in(vgroup, vgroups)))).await
    }

    async fn resolve_in(&self, vgroup: VgroupId, vgroups: &[VgroupId]) -> Result<ResetOffset> {
        let vnode = self.engine.available_vnode(vgroup)?;
        let log = vnode.offsets(&self.group, &[self.topic.info.id]).await?.pop();
        let log = log.ok_or_else(|| Error::internal(format_args!("no offsets: vgroup={vgroup}")))?;
        let (first, log_end) = (log.log_first, log.log_end);
        let has_left_parent = self.topic.database.parent_of(vgroup).is_some_and(|at| !vgroups.contains(&at));
        let (offset, is_trimmed) = match self.target {
            ResetTarget::Earliest => (first, has_left_parent),
            ResetTarget::Latest => (log_end, false),
            ResetTarget::Time(time_ns) => {
                let since = vnode.since(time_ns).await?;
                (since.version.max(first), since.is_trimmed || (since.is_in_parent && has_left_parent))
            }
            ResetTarget::Version(_, version) if (first..=log_end).contains(&version) => (version, false),
            ResetTarget::Version(_, version) => {
                return Err(Error::with(
                    Code::OffsetOutOfRange,
                    format_args!("vgroup={vgroup} version={version}"),
                )
                .hint(format!("choose a version from {first} to {log_end}")));
            }
        };
        Ok(ResetOffset { vgroup, offset, is_trimmed, log_end })
    }

    async fn commit(&self, offsets: Vec<(ResetOffset, Epoch)>) -> Result<()> {
        let (consumer, topic) = (self.consumer, self.topic.info.id);
        let commits = Vec::from_iter(offsets.iter().map(|&(ResetOffset { vgroup, offset, .. }, epoch)| {
            let (group, sequence, keep) = (self.group.clone(), 1, false);
            (
                vgroup,
                CommitRequest {
                    topic,
                    group,
                    consumer,
                    epoch,
                    offset,
                    sequence,
                    keep,
                    snapshot: None,
                    ack: vnode::Ack::Durable,
                },
            )
        }));
        let outcomes = self
            .engine
            .router
            .scatter(commits, |vnode, commits| async move { vnode.commit(commits).await })
            .await;
        let (mut places, mut failed, mut cause) = (Vec::new(), Vec::new(), None);
        for ((at, epoch), outcome) in offsets.into_iter().zip(outcomes) {
            if let Err(error) = outcome.flatten() {
                failed.push(at.vgroup.to_string());
                cause = Some(error);
            } else {
                let place = Place { offset: ReportedOffset::Log(at.offset.0), end: at.log_end.0 };
                places.push(PlaceReport { topic, vgroup: at.vgroup, epoch, place, rows: 0 });
            }
        }
        // Only updates the `offset` column of SHOW SUBSCRIPTIONS, so a failure does not fail the reset.
        let _ = self.engine.mnode.heartbeat(Heartbeat { consumer, polled: true, places }).await;
        cause.map_or(Ok(()), |error| {
            Err(error
                .about(format_args!("vgroups={}", failed.join(",")))
                .hint("these vgroups may have kept their offsets, and the others were reset: reset again"))
        })
    }

    /// Waits until the group is idle again, so that it can be dropped at once.
    async fn leave(&self) -> Result<()> {
        self.engine.mnode.unsubscribe(self.consumer).await?;
        match ready(&mut self.engine.mnode.watch_assignment(self.consumer, WatchMode::Observer)).await {
            Err(error) if error.code() != Code::ConsumerNotExist => Err(error),
            _ => Ok(()),
        }
    }
}

/// The first assignment in which the consumer's last request is applied.
async fn ready(assignments: &mut AssignmentStream) -> Result<Vec<TopicAssignment>> {
    while let Some(assignment) = assignments.try_next().await? {
        if assignment.state == ConsumerState::Ready {
            return Ok(assignment.topics);
        }
    }
    Err(Error::of(Code::ConsumerNotExist))
}
