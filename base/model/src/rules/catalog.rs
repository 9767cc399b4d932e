//! Queues and chains as the catalog stores them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Uuid;
use crate::integration::{SecretJson, StartOffset};

/// The queue that always exists.
pub const MAIN: &str = "Main";
/// The prefix of [`Queue::log`].
pub const LOG_PREFIX: &str = "_queue_";
const GROUP_PREFIX: &str = "_queue.";

/// All queues and chains.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RuleCatalog {
    /// Rises with every change.
    pub revision: u64,
    /// In order of creation.
    pub queues: Vec<Arc<Queue>>,
    /// In order of creation.
    pub chains: Vec<Arc<Chain>>,
}

impl RuleCatalog {
    /// Names are compared without case.
    #[must_use]
    pub fn queue(&self, name: &str) -> Option<&Arc<Queue>> {
        self.queues.iter().find(|queue| queue.name.eq_ignore_ascii_case(name))
    }

    /// The queue that has this consumer group.
    #[must_use]
    pub fn queue_of_group(&self, group: &str) -> Option<&Arc<Queue>> {
        let name = group.strip_prefix(GROUP_PREFIX)?;
        self.queues.iter().find(|queue| queue.name == name)
    }

    /// The chain with this id.
    #[must_use]
    pub fn chain(&self, id: Uuid) -> Option<&Arc<Chain>> {
        self.chains.iter().find(|chain| chain.id == id)
    }

    /// The chain that the messages of `queue` enter.
    #[must_use]
    pub fn root_of(&self, queue: &Queue) -> Option<Uuid> {
        queue.root.or_else(|| self.queue(MAIN)?.root)
    }
}

/// A queue. Its messages are those of its own log and of the topics that are bound to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Queue {
    /// Never changes.
    pub id: Uuid,
    /// Never changes. It has at most 48 ASCII letters, digits and underscores.
    pub name: String,
    /// Marks the rows that its chains write. It is not 0, and is never reused.
    pub mark: u32,
    /// Milliseconds since the epoch.
    pub created_ms: i64,
    /// Rises with every change except that of `root`. The executors then restart its consumer.
    pub revision: u64,
    /// How it is processed.
    pub settings: QueueSettings,
    /// Its root chain. Without one it uses that of [`MAIN`].
    pub root: Option<Uuid>,
    /// Whether [`Self::log`] has been created.
    pub has_log: bool,
    /// In the order of their topics' names.
    pub bindings: Vec<Binding>,
    /// Processing starts at these versions, unless the group has committed later ones. Any other vgroup is read from its
    /// first retained version.
    pub start: Vec<StartOffset>,
}

impl Queue {
    /// The name of both the database and the topic of its own log.
    #[must_use]
    pub fn log(&self) -> String {
        format!("{LOG_PREFIX}{}", self.name.to_ascii_lowercase())
    }

    /// The name of its consumer group.
    #[must_use]
    pub fn group(&self) -> String {
        format!("{GROUP_PREFIX}{}", self.name)
    }

    /// The topics that it reads, in the order in which their vgroups are numbered as partitions. A queue without any is
    /// not run.
    #[must_use]
    pub fn topics(&self) -> Vec<String> {
        let bound = self.bindings.iter().map(|binding| binding.topic.clone());
        self.has_log.then(|| self.log()).into_iter().chain(bound).collect()
    }
}

/// A topic that a queue reads in place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// The topic's name.
    pub topic: String,
    /// The message type of its rows.
    pub kind: String,
}

/// The properties of a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "docs/queues.md describes each property")]
pub struct QueueSettings {
    /// The property `topic`, which has no effect.
    pub label: String,
    pub poll_interval_ms: u32,
    pub partitions: u32,
    pub is_consumer_per_partition: bool,
    pub pack_timeout_ms: u32,
    pub submit: SubmitStrategy,
    pub batch_size: u32,
    pub processing: ProcessingStrategy,
    /// 0 means no limit.
    pub retries: u32,
    pub failure_percentage: f64,
    pub pause_sec: u32,
    pub pause_max_sec: u32,
    /// Whether the branches of a message become new messages of the queue.
    pub enqueues_fanout: bool,
    /// Whether it skips the rows of bound topics that carry its mark.
    pub excludes_own: bool,
    /// Whether its messages wait in the WAL. The property `enabled` is its inverse.
    pub is_disabled: bool,
}

/// When the messages of a pack enter the chains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SubmitStrategy {
    /// All at once.
    Burst,
    /// `batch_size` at a time.
    Batch,
    /// One at a time for each originator.
    SequentialByOriginator,
    /// One at a time for each database.
    SequentialByTenant,
    /// One at a time.
    Sequential,
}

/// Which messages of a pack are retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessingStrategy {
    /// None. Those that time out keep running.
    SkipAllFailures,
    /// None. Those that time out are cancelled.
    SkipAllFailuresAndTimedOut,
    /// All, also the successful ones.
    RetryAll,
    /// Those that failed.
    RetryFailed,
    /// Those that timed out.
    RetryTimedOut,
    /// Those that failed or timed out.
    RetryFailedAndTimedOut,
}

/// A rule chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    /// Never changes.
    pub id: Uuid,
    /// Unique, and at most 255 bytes.
    pub name: String,
    /// The user whose privileges its nodes have.
    pub owner: String,
    /// Milliseconds since the epoch.
    pub created_ms: i64,
    /// Rises with every change.
    pub revision: u64,
    /// `{"ruleChain":{..},"metadata":{..}}`, as ThingsBoard exports one chain.
    pub document: SecretJson,
    /// The chains that its `rule chain` nodes enter.
    pub calls: Vec<Uuid>,
}
