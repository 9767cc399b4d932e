//! Creates, changes and drops queues.

use std::sync::Arc;

use model::cold::ColdSort as _;
use model::rules::{Binding, LOG_PREFIX, MAIN, MESSAGE_TYPE_BYTES_MAX, Queue, QueueSettings, Uuid};
use model::{Code, Error, Result};

use super::QueueChange;
use crate::spec::DropTopicSpec;
use crate::state::{Event, IntentKind, MnodeState};

const QUEUES_MAX: usize = 100;
const BINDINGS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 48;
/// How many dropped queues are remembered.
const DROPPED_MAX: usize = 1_000;
/// The marks up to this one belong to the default queues.
const DEFAULT_MARKS: u64 = 3;

impl MnodeState {
    pub(super) fn check_create_queue(&self, id: Uuid, name: &str, if_not_exists: bool) -> Result<()> {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if name.is_empty() || name.len() > NAME_BYTES_MAX || !is_plain {
            return Err(Error::with(Code::QueueConfig, "name")
                .hint(format!("use 1 to {NAME_BYTES_MAX} ASCII letters, digits and underscores")));
        }
        let exists = |name: &str| Error::text(Code::RuleExists, format!("queue {name} already exists"));
        if let Some(queue) = self.rules().queue(name) {
            return if if_not_exists { Ok(()) } else { Err(exists(&queue.name)) };
        }
        if let Ok(queue) = self.queue(id) {
            return Err(exists(&queue.name));
        }
        let group = Queue::new(id, name.to_owned(), 0, QueueSettings::default()).group();
        if self.groups.keys().any(|key| key.group == group) {
            return Err(Error::text(Code::RuleExists, format!("a client uses the consumer group {group}"))
                .hint("choose another name, or run DROP CONSUMER GROUP"));
        }
        if self.rules().queues.len() >= QUEUES_MAX || self.next_mark().is_none() {
            return Err(
                Error::with(Code::RuleLimit, format_args!("queues_max={QUEUES_MAX}")).hint("drop a queue")
            );
        }
        Ok(())
    }

    /// Revisions only rise, so no mark is used twice.
    fn next_mark(&self) -> Option<u32> {
        u32::try_from(self.rules().revision.checked_add(DEFAULT_MARKS)?).ok()
    }

    pub(super) fn add_queue(&mut self, id: Uuid, name: &str, settings: &QueueSettings, created_ms: i64) {
        let queue = Queue::new(id, name.to_owned(), self.next_mark().unwrap_or(u32::MAX), settings.clone());
        let group = queue.group();
        self.rule_state_mut().dropped_groups.retain(|dropped| *dropped != group);
        let catalog = self.revise_rules();
        catalog.queues.push(Arc::new(Queue { created_ms, revision: catalog.revision, ..queue }));
    }

    pub(super) fn check_alter_queue(&self, by: &str, queue: &Queue, change: &QueueChange) -> Result<()> {
        match change {
            QueueChange::Set { old, new } => check_settings(queue, old, new),
            QueueChange::Bind { binding, .. } => self.check_bind(queue, binding),
            QueueChange::Unbind(topic) if queue.bindings.iter().any(|bound| bound.topic == *topic) => Ok(()),
            QueueChange::Skip(offset) if queue.topics().contains(&offset.topic) => Ok(()),
            QueueChange::Unbind(topic) => Err(not_bound(queue, topic)),
            QueueChange::Skip(offset) => Err(not_bound(queue, &offset.topic)),
            QueueChange::AttachLog => self.catalog.topic(&queue.log()).map(drop),
            QueueChange::Close { .. } | QueueChange::Drop => self.check_drop_queue(by, queue),
        }
    }

    fn check_bind(&self, queue: &Queue, Binding { topic: name, kind }: &Binding) -> Result<()> {
        let topic = self.catalog.topic(name)?;
        if name.starts_with(LOG_PREFIX) {
            return Err(Error::with(
                Code::QueueConfig,
                format_args!("topic={name} is named like a queue's log"),
            )
            .hint("bind another topic, or pass messages on with a checkpoint node"));
        }
        if kind.is_empty() || kind.len() > MESSAGE_TYPE_BYTES_MAX {
            return Err(Error::with(Code::QueueConfig, "message type")
                .hint(format!("use 1 to {MESSAGE_TYPE_BYTES_MAX} bytes")));
        }
        if queue.bindings.iter().any(|bound| bound.topic == *name) {
            let text = format!("topic {name} is already bound to queue {}", queue.name);
            return Err(Error::text(Code::RuleExists, text).hint("to change the binding, unbind it first"));
        }
        if queue.bindings.len() >= BINDINGS_MAX {
            return Err(Error::with(Code::RuleLimit, format_args!("bindings_max={BINDINGS_MAX}"))
                .hint("bind the topic to another queue"));
        }
        // The new binding must neither inherit the offsets of an earlier one, nor lose its own to their deletion.
        let group = queue.group();
        let is_deleting = self.intents().any(|intent| {
            matches!(&intent.kind, IntentKind::DropGroup { key } if key.topic == topic.id && key.group == group)
        });
        if is_deleting {
            return Err(Error::with(Code::Conflict, "the offsets of an earlier binding are being deleted"));
        }
        Ok(())
    }

    fn check_drop_queue(&self, by: &str, queue: &Queue) -> Result<()> {
        if queue.name == MAIN {
            return Err(Error::text(Code::RuleExists, "the queue Main cannot be dropped")
                .hint("change it with ALTER QUEUE"));
        }
        let log = queue.log();
        let Some(database) = self.catalog.database(&log).ok().filter(|_| queue.has_log) else {
            return Ok(());
        };
        let others = self
            .catalog
            .topics_of(database.info.id)
            .filter(|topic| topic.name != log && !self.is_dropped_with_database(topic));
        self.refuse_for_topics(by, others, Error::of(Code::TopicMustDrop))?;
        let refusal = || {
            Error::text(Code::RuleExists, format!("topic {log} is read by the integrations"))
                .hint("run DROP INTEGRATION first")
        };
        self.refuse_for_integrations(|integration| integration.topics.contains(&log), refusal)?;
        self.check_free(database.info.id)
    }

    pub(super) fn alter_queue(
        &mut self,
        by: &str,
        id: Uuid,
        change: &QueueChange,
        time_ns: i64,
    ) -> Vec<Event> {
        let Ok(stored) = self.queue(id).cloned() else { return Vec::new() };
        let (mut queue, mut events) = (Queue::clone(&stored), Vec::new());
        match change {
            QueueChange::Set { new, .. } => queue.settings.clone_from(new),
            QueueChange::Bind { binding, start } => {
                queue.bindings.push(binding.clone());
                queue.bindings.cold_sort_by(|a, b| a.topic.cmp(&b.topic));
                queue.start.extend(start.iter().filter(|offset| offset.topic == binding.topic).cloned());
            }
            QueueChange::Unbind(topic) => {
                queue.bindings.retain(|binding| binding.topic != *topic);
                queue.start.retain(|offset| offset.topic != *topic);
                events = self.drop_managed_groups(&queue.group(), &queue.topics(), "UNBIND TOPIC", time_ns);
            }
            QueueChange::Skip(to) => {
                match queue.start.iter_mut().find(|from| (&from.topic, from.vgroup) == (&to.topic, to.vgroup))
                {
                    Some(from) => from.version = from.version.max(to.version),
                    None => queue.start.push(to.clone()),
                }
            }
            QueueChange::AttachLog => queue.has_log = true,
            QueueChange::Close { until_ms } => {
                self.rule_state_mut().closed_until_ms.insert(queue.name.clone(), *until_ms);
            }
            QueueChange::Drop => return self.drop_queue(by, &queue, time_ns),
        }
        // A new revision restarts the queue's consumers.
        if queue != *stored {
            let catalog = self.revise_rules();
            queue.revision = catalog.revision;
            if let Some(slot) = catalog.queues.iter_mut().find(|slot| slot.id == id) {
                *slot = Arc::new(queue);
            }
        }
        events
    }

    /// The log goes in the same step, so that a new queue of this name cannot find old messages.
    fn drop_queue(&mut self, by: &str, queue: &Queue, time_ns: i64) -> Vec<Event> {
        self.revise_rules().queues.retain(|other| other.id != queue.id);
        let rules = self.rule_state_mut();
        rules.closed_until_ms.remove(&queue.name);
        if rules.dropped_groups.len() >= DROPPED_MAX {
            rules.dropped_groups.remove(0);
        }
        rules.dropped_groups.push(queue.group());
        let mut events = self.drop_managed_groups(&queue.group(), &[], "DROP QUEUE", time_ns);
        if queue.has_log {
            let topic =
                DropTopicSpec { name: queue.log(), if_exists: true, force: true, keeps_other_topics: false };
            events.extend(self.apply_drop_topic(by, &topic, time_ns));
            events.extend(self.apply_drop_database(by, &topic.name, time_ns));
        }
        events
    }
}

fn check_settings(queue: &Queue, old: &QueueSettings, new: &QueueSettings) -> Result<()> {
    if *old != queue.settings {
        return Err(Error::with(
            Code::Conflict,
            format_args!("another statement has changed queue={}", queue.name),
        ));
    }
    if new.label != old.label {
        return Err(Error::with(Code::QueueConfig, "topic cannot be changed").hint("create another queue"));
    }
    if queue.has_log && new.partitions < old.partitions {
        let detail =
            format!("partitions cannot be lowered once the queue has a log: partitions={}", old.partitions);
        return Err(Error::with(Code::QueueConfig, detail).hint("create another queue"));
    }
    Ok(())
}

fn not_bound(queue: &Queue, topic: &str) -> Error {
    Error::text(Code::RuleNotExist, format!("topic {topic} is not bound to queue {}", queue.name))
        .hint("SHOW QUEUES lists the bound topics")
}
