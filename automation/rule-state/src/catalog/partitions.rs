//! The partitions of queues: their backlog, and SKIP PARTITION.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::service::{ManagedGroup, PartitionBacklog, by_vgroup, skip_target};
use engine::{Backlog, Session};
use futures::future::BoxFuture;
use mnode::QueueChange;
use model::cold::ColdCollect as _;
use model::integration::IntegrationId;
use model::rules::Queue;
use model::{Code, Error, Result, Version, VgroupId};
use tokio::time::{Instant, timeout_at};

use crate::service::RuleState;

impl RuleState {
    /// For each queue, the backlog in the wanted vgroups, in the order of their partition numbers.
    pub(crate) async fn queue_backlogs(
        &self,
        queues: &[Arc<Queue>],
        is_wanted: &(dyn Fn(VgroupId) -> bool + Sync),
    ) -> Vec<Vec<PartitionBacklog>> {
        self.engine
            .partition_backlogs(&Vec::from_iter(queues.iter().map(|queue| managed(queue))), is_wanted)
            .await
    }

    /// The name of each queue with its backlog in each of the `led` vgroups, which are sorted. With a session,
    /// only a super user gets any.
    #[inline(never)]
    pub fn queue_statistics<'a>(
        &'a self,
        session: Option<&'a Session>,
        led: &'a [VgroupId],
    ) -> BoxFuture<'a, Vec<(String, VgroupId, Backlog)>> {
        Box::pin(async move {
            let metadata = self.engine.metadata();
            if session.is_some_and(|session| !metadata.privileges(&session.user).is_super()) {
                return Vec::new();
            }
            let queues = &metadata.rules().queues;
            let backlogs = self.queue_backlogs(queues, &|vgroup| led.binary_search(&vgroup).is_ok()).await;
            let named = queues.iter().zip(backlogs).flat_map(|(queue, partitions)| {
                by_vgroup(partitions)
                    .into_iter()
                    .filter_map(|(vgroup, backlog)| Some((queue.name.clone(), vgroup, backlog?)))
            });
            named.collect()
        })
    }

    /// The next version of each vgroup of the queue's log. Empty if one of them has not answered by `deadline`.
    pub(super) async fn log_ends(&self, queue: &Queue, deadline: Instant) -> BTreeMap<VgroupId, Version> {
        let topics = [queue.log()];
        let Ok(Ok(ends)) = timeout_at(deadline, self.engine.latest_offsets(&topics)).await else {
            return BTreeMap::new();
        };
        ends.into_iter().map(|end| (end.vgroup, Version(end.version))).cold_collect()
    }

    /// The number and topic of each partition that has a backlog or is offline.
    pub(super) async fn partitions_behind(
        &self,
        queue: &Queue,
        is_wanted: impl Fn(&PartitionBacklog) -> bool,
    ) -> Vec<(usize, String)> {
        let partitions =
            self.engine.partition_backlogs(&[managed(queue)], &|_| true).await.into_iter().flatten();
        let behind = partitions.enumerate().filter(|(_, partition)| {
            is_wanted(partition) && partition.backlog.is_none_or(|backlog| backlog.versions > 0)
        });
        behind.map(|(number, partition)| (number, partition.topic)).collect()
    }

    /// Moves a partition forward to `version`, or to the end of its WAL. Returns a note if nothing was skipped.
    pub(super) async fn skip_partition(
        &self,
        session: &Session,
        queue: &Queue,
        number: u64,
        version: Option<u64>,
    ) -> Result<Option<String>> {
        let (name, topics) = (&queue.name, queue.topics());
        let partitions = self.engine.partitions(&topics)?;
        let partition =
            usize::try_from(number).ok().and_then(|index| partitions.get(index)).ok_or_else(|| {
                Error::with(Code::InvalidParameters, format_args!("queue {name} has no partition={number}"))
                    .hint(format!("SHOW QUEUE {name} PARTITIONS lists them"))
            })?;
        let offsets =
            self.engine.router().route(partition.vgroup)?.offsets(&queue.group(), &[partition.topic]).await?;
        let offsets = offsets.first().ok_or_else(|| Error::internal("a vgroup returned no offsets"))?;
        let from = partition.position(&queue.start, offsets.committed);
        let to = skip_target(partition.vgroup, version.map(Version), offsets.log_end)?;
        if to <= from {
            return Ok(Some(format!(
                "partition {number} has already reached that version, nothing was changed"
            )));
        }
        let (offset, vgroup) = (partition.at(to), partition.vgroup);
        let text = format!(
            "SKIP PARTITION {number} skipped versions {from}..{to}: queue={name} topic={} vgroup={vgroup} user={}",
            offset.topic, session.user
        );
        self.change_queue(session, queue, QueueChange::Skip(offset)).await?;
        let event = Error::text(Code::BacklogLost, text).hint("their messages are not processed");
        self.logs.record_error(&[IntegrationId(queue.id.0)], &event).await;
        Ok(None)
    }
}

fn managed(queue: &Queue) -> ManagedGroup<'_> {
    ManagedGroup { name: queue.group(), topics: queue.topics(), start: &queue.start }
}
