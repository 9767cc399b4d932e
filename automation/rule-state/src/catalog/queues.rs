//! Creates, changes and drops queues, and binds topics to them.

use std::sync::Arc;
use std::time::Duration;

use engine::Session;
use engine::service::{PartitionBacklog, random_bytes};
use mnode::{QueueChange, RuleChange};
use model::rules::{Binding, MAIN, POST_TELEMETRY, Queue, QueueSettings, Uuid};
use model::{Clock as _, Code, Error, Result};
use system_logs::find_queue;
use tokio::time::Instant;

use super::Object;
use super::properties::with_properties;
use crate::log::DRAIN_QUIET;
use crate::service::RuleState;

/// How long DROP QUEUE waits for the log to drain.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
const DRAIN_POLL: Duration = Duration::from_millis(100);
/// Outlasts a DROP QUEUE, including its wait for other statements.
const CLOSED_MS: i64 = 60_000;

impl RuleState {
    /// The queue called `name`, if the user is a super user.
    pub(crate) fn administered_queue(&self, session: &Session, name: &str) -> Result<Arc<Queue>> {
        self.require_rule_admin(session)?;
        find_queue(self.engine.metadata().rules(), name).cloned()
    }

    /// Returns a note for the user.
    pub(super) async fn create_queue(
        &self,
        session: &Session,
        name: String,
        properties: Object,
        if_not_exists: bool,
    ) -> Result<Option<String>> {
        self.require_rule_admin(session)?;
        let label = format!("tb_rule_engine.{:.48}", name.to_ascii_lowercase());
        let settings = with_properties(&QueueSettings { label, ..QueueSettings::default() }, properties)?;
        if if_not_exists && self.engine.metadata().rules().queue(&name).is_some() {
            return Ok(Some(format!("queue {name} exists, nothing was changed")));
        }
        let id =
            Uuid::at(self.engine.clock().now_ns(), random_bytes().first_chunk().copied().unwrap_or_default());
        let create = RuleChange::CreateQueue { id, name, settings, if_not_exists };
        self.change_rules(session, create).await.map(|()| None)
    }

    pub(super) async fn set_queue_properties(
        &self,
        session: &Session,
        queue: &Queue,
        properties: Object,
    ) -> Result<()> {
        let new = with_properties(&queue.settings, properties)?;
        let partitions = new.partitions;
        // The log must not be created with the old number of partitions meanwhile.
        let _ddl_lock = self.engine.lock_ddl(&queue.log()).await;
        self.change_queue(session, queue, QueueChange::Set { old: queue.settings.clone(), new }).await?;
        self.logs.grow_queue_log(&queue.name, partitions).await.map_err(|error| {
            error.about("(the properties are saved, but the log has fewer partitions: repeat the statement)")
        })
    }

    pub(super) async fn bind_topic(
        &self,
        session: &Session,
        queue: &Queue,
        topic: String,
        kind: Option<String>,
        from_earliest: bool,
    ) -> Result<()> {
        let topics = std::slice::from_ref(&topic);
        let start = match from_earliest {
            true => self.engine.earliest_offsets(topics).await,
            false => self.engine.latest_offsets(topics).await?,
        };
        let binding = Binding { topic, kind: kind.unwrap_or_else(|| POST_TELEMETRY.to_owned()) };
        self.change_queue(session, queue, QueueChange::Bind { binding, start }).await
    }

    /// Returns a note if rows of the topic were not processed.
    pub(super) async fn unbind_topic(
        &self,
        session: &Session,
        queue: &Queue,
        topic: String,
    ) -> Result<Option<String>> {
        let note = self.unprocessed_note(queue, |bound| bound == topic).await;
        self.change_queue(session, queue, QueueChange::Unbind(topic)).await.map(|()| note)
    }

    /// Returns a note if rows of bound topics were not processed. Those stay in their tables, unlike the log's messages.
    pub(super) async fn drop_queue(&self, session: &Session, queue: &Queue) -> Result<Option<String>> {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        // Closing diverts messages to Main, where they lose their order and retries. So a queue that cannot process
        // its present backlog is never closed. The mnode refuses to close Main.
        if queue.name != MAIN {
            let ends = self.log_ends(queue, deadline).await;
            let is_old = |partition: &PartitionBacklog| {
                partition.backlog.is_none()
                    || ends.get(&partition.vgroup).is_none_or(|end| partition.position < *end)
            };
            self.drain_queue_log(&queue.name, deadline, Duration::ZERO, is_old).await?;
        }
        let until_ms = self.engine.now_ms().saturating_add(CLOSED_MS);
        self.change_queue(session, queue, QueueChange::Close { until_ms }).await?;
        let dropped = async {
            let queue = self.drain_queue_log(&queue.name, deadline, DRAIN_QUIET, |_| true).await?;
            let note = self.unprocessed_note(&queue, |topic| topic != queue.log()).await;
            self.change_queue(session, &queue, QueueChange::Drop).await.map(|()| note)
        };
        let dropped = dropped.await;
        if dropped.is_err() {
            // If this fails too, the queue reopens by itself.
            let _ = self.change_queue(session, queue, QueueChange::Close { until_ms: 0 }).await;
        }
        dropped
    }

    /// Waits until the wanted partitions of a queue's log have had no backlog for `quiet`, and returns the queue.
    async fn drain_queue_log(
        &self,
        name: &str,
        deadline: Instant,
        quiet: Duration,
        is_wanted: impl Fn(&PartitionBacklog) -> bool,
    ) -> Result<Arc<Queue>> {
        let mut last_backlog = Instant::now();
        loop {
            let queue = Arc::clone(find_queue(self.engine.metadata().rules(), name)?);
            if !queue.has_log {
                return Ok(queue);
            }
            let behind = self
                .partitions_behind(&queue, |partition| partition.topic == queue.log() && is_wanted(partition))
                .await;
            if behind.is_empty() && last_backlog.elapsed() >= quiet {
                return Ok(queue);
            }
            if !behind.is_empty() {
                last_backlog = Instant::now();
                if last_backlog >= deadline {
                    let text = format!("queue {name} has unprocessed messages in the partitions");
                    let numbers = Vec::from_iter(behind.iter().map(|(number, _)| number.to_string()));
                    return Err(Error::text(Code::RuleExists, text)
                        .naming(numbers.iter().map(String::as_str))
                        .hint(
                            "try again later, or discard them with ALTER QUEUE .. SKIP PARTITION n TO LATEST",
                        ));
                }
            }
            tokio::select! {
                () = tokio::time::sleep(DRAIN_POLL) => {}
                () = self.engine.shutting_down() => return Err(Error::of(Code::ShuttingDown)),
            }
        }
    }

    async fn unprocessed_note(&self, queue: &Queue, is_removed: impl Fn(&str) -> bool) -> Option<String> {
        let behind = self.partitions_behind(queue, |partition| is_removed(&partition.topic)).await;
        let mut topics = Vec::from_iter(behind.into_iter().map(|(_, topic)| topic));
        topics.dedup();
        let (name, topics) = (&queue.name, topics.join(", "));
        (!topics.is_empty()).then(|| format!("queue {name} had not processed all rows of: {topics}"))
    }

    pub(super) async fn change_queue(
        &self,
        session: &Session,
        queue: &Queue,
        change: QueueChange,
    ) -> Result<()> {
        self.change_rules(session, RuleChange::AlterQueue { id: queue.id, change }).await
    }
}
