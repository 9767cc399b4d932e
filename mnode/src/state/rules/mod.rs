//! Queues and rule chains: their changes, and the rules for the topics, users and consumer groups that they depend on.

mod chains;
mod queues;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use model::integration::StartOffset;
use model::rules::{Binding, Chain, MAIN, Queue, QueueSettings, RuleCatalog, Uuid};
use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

use super::{Event, MnodeState};

/// The most bytes in the documents of all chains together.
pub const CHAINS_BYTES_MAX: usize = 8 << 20;

static DEFAULT: LazyLock<Arc<Rules>> = LazyLock::new(Arc::default);

/// The state of the rule engine.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Rules {
    pub catalog: Arc<RuleCatalog>,
    /// The groups of the most recently dropped queues, oldest first. Only a new queue can use them.
    pub dropped_groups: Vec<String>,
    /// See [`QueueChange::Close`]. The key is the queue's name.
    pub closed_until_ms: BTreeMap<String, i64>,
}

/// A change of the queues or the rule chains.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum RuleChange {
    /// Adds a queue. It takes a super user.
    CreateQueue { id: Uuid, name: String, settings: QueueSettings, if_not_exists: bool },
    /// Changes or removes a queue. It takes a super user.
    AlterQueue { id: Uuid, change: QueueChange },
    /// Adds chains or replaces those with their ids, and sets a root chain. The mnode sets `owner`, `created_ms` and
    /// `revision`. Chains take CREATE INTEGRATION, and `root` takes a super user. A chain whose `revision` is not 0
    /// replaces only that revision, and otherwise fails with [`Code::Conflict`].
    SaveChains { chains: Vec<Chain>, root: Option<RootChain> },
    /// Removes a chain that is neither a root chain nor entered by another. It takes its owner.
    DropChain { id: Uuid },
}

/// The root chain of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootChain {
    /// The queue's id.
    pub queue: Uuid,
    /// The chain's id.
    pub chain: Uuid,
}

/// A change of one queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum QueueChange {
    /// Replaces the settings. [`Code::Conflict`] unless they are still `old`.
    Set { old: QueueSettings, new: QueueSettings },
    /// Binds a topic, which is read from `start`.
    Bind { binding: Binding, start: Vec<StartOffset> },
    /// Unbinds a topic and deletes the queue's offsets in it.
    Unbind(String),
    /// Moves the start of a partition forward.
    Skip(StartOffset),
    /// Records that the log's database and topic exist.
    AttachLog,
    /// Sends new messages to Main until this time, so that the log can drain. It expires by itself, because the DROP
    /// QUEUE that asks for it may be interrupted.
    Close { until_ms: i64 },
    /// Removes the queue with its groups and its log.
    Drop,
}

impl MnodeState {
    pub(super) fn rule_state(&self) -> &Arc<Rules> {
        self.rules.as_ref().unwrap_or(&DEFAULT)
    }

    /// The queues and rule chains.
    #[must_use]
    pub fn rules(&self) -> &Arc<RuleCatalog> {
        &self.rule_state().catalog
    }

    fn rule_state_mut(&mut self) -> &mut Rules {
        Arc::make_mut(self.rules.get_or_insert_with(|| Arc::clone(&DEFAULT)))
    }

    /// The catalog at its next revision.
    fn revise_rules(&mut self) -> &mut RuleCatalog {
        let catalog = Arc::make_mut(&mut self.rule_state_mut().catalog);
        catalog.revision = catalog.revision.saturating_add(1);
        catalog
    }

    pub(super) fn check_rules(&self, by: &str, change: &RuleChange) -> Result<()> {
        match change {
            RuleChange::CreateQueue { id, name, if_not_exists, .. } => {
                self.require_super(by)?;
                self.check_create_queue(*id, name, *if_not_exists)
            }
            RuleChange::AlterQueue { id, change } => {
                self.require_super(by)?;
                self.check_alter_queue(by, self.queue(*id)?, change)
            }
            RuleChange::SaveChains { chains, root } => self.check_save_chains(by, chains, *root),
            RuleChange::DropChain { id } => self.check_drop_chain(by, *id),
        }
    }

    pub(super) fn apply_rules(&mut self, by: &str, change: &RuleChange, time_ns: i64) -> Vec<Event> {
        let now_ms = time_ns.div_euclid(1_000_000);
        let mut events = Vec::new();
        match change {
            RuleChange::CreateQueue { name, .. } if self.rules().queue(name).is_some() => {
                return vec![Event::Unchanged];
            }
            RuleChange::CreateQueue { id, name, settings, .. } => self.add_queue(*id, name, settings, now_ms),
            RuleChange::AlterQueue { id, change } => events = self.alter_queue(by, *id, change, time_ns),
            RuleChange::SaveChains { chains, root } => self.save_chains(by, chains, *root, now_ms),
            RuleChange::DropChain { id } => self.revise_rules().chains.retain(|chain| chain.id != *id),
        }
        events.push(Event::Catalog);
        events
    }

    fn queue(&self, id: Uuid) -> Result<&Arc<Queue>> {
        let found = self.rules().queues.iter().find(|queue| queue.id == id);
        found.ok_or_else(|| Error::with(Code::RuleNotExist, format_args!("queue id={id}")))
    }

    /// Whether the group belongs to an existing or recently dropped queue. Any other `_queue.NAME` is a client's.
    pub(super) fn is_queue_group(&self, group: &str) -> bool {
        self.rules().queue_of_group(group).is_some()
            || self.rule_state().dropped_groups.iter().any(|dropped| dropped == group)
    }

    /// Whether this is the topic of a queue's own log.
    pub(super) fn is_queue_log(&self, topic: &str, database: &str) -> bool {
        topic == database && self.rules().queues.iter().any(|queue| queue.log() == topic)
    }

    /// Keeps an executor that has not yet heard of a change from recreating a group that the change removed.
    pub(super) fn check_queue_subscribe(&self, group: &str, topics: &[String]) -> Result<()> {
        if !self.is_queue_group(group) {
            return Ok(());
        }
        let queue = self.rules().queue_of_group(group).ok_or_else(|| {
            Error::with(Code::RuleNotExist, format_args!("group={group}"))
                .hint("this group belonged to a queue that was dropped: use another group")
        })?;
        let read = queue.topics();
        match topics.iter().find(|topic| !read.contains(topic)) {
            Some(topic) => {
                Err(Error::with(Code::ManagedGroup, format_args!("it does not read topic={topic}")))
            }
            None => Ok(()),
        }
    }

    /// Fails if a queue reads the topic.
    pub(super) fn check_topic_has_no_queue(&self, topic: &str) -> Result<()> {
        if let Some(queue) = self.queue_with_log(topic) {
            let text = format!("topic {topic} is the log of the queue {}", queue.name);
            return Err(Error::text(Code::RuleExists, text).hint(log_remedy(queue)));
        }
        let readers = self.rules().queues.iter().filter(|queue| queue.topics().iter().any(|t| t == topic));
        refuse(
            readers.map(|queue| queue.name.as_str()),
            format!("topic {topic} is read by the queues"),
            "run ALTER QUEUE .. UNBIND TOPIC, or DROP QUEUE",
        )
    }

    /// Replaces the advice to drop the topics of `database` first, if one of them is a queue's log.
    pub(super) fn with_log_remedy(&self, database: &str, error: Error) -> Error {
        match self.queue_with_log(database) {
            Some(queue) if error.code() == Code::TopicMustDrop => error.hint(log_remedy(queue)),
            _ => error,
        }
    }

    /// The queue whose log is the topic and the database `name`.
    fn queue_with_log(&self, name: &str) -> Option<&Arc<Queue>> {
        self.rules().queues.iter().find(|queue| queue.has_log && queue.log() == name)
    }

    /// Fails for the super table of a queue's log, whose schema the server relies on.
    pub(super) fn check_database_has_no_queue(&self, database: &str) -> Result<()> {
        refuse(
            self.queue_with_log(database).into_iter().map(|queue| queue.name.as_str()),
            format!("database {database} is the log of the queue"),
            "the server defines its tables",
        )
    }

    pub(super) fn check_user_has_no_chain(&self, user: &str) -> Result<()> {
        let owned = self.rules().chains.iter().filter(|chain| chain.owner == user);
        refuse(
            owned.map(|chain| chain.name.as_str()),
            format!("user {user} owns the rule chains"),
            "run DROP RULE CHAIN first",
        )
    }
}

fn log_remedy(queue: &Queue) -> String {
    let (name, log) = (&queue.name, queue.log());
    if name == MAIN {
        format!(
            "the queue Main cannot be dropped, and always keeps {log}; ALTER DATABASE can shorten its retention"
        )
    } else {
        format!("run DROP QUEUE {name}, which also drops {log}")
    }
}

/// Fails with `problem` and the `names`, if there are any.
fn refuse<'a>(names: impl Iterator<Item = &'a str>, problem: String, hint: &str) -> Result<()> {
    let mut names = names.peekable();
    match names.peek() {
        None => Ok(()),
        Some(_) => Err(Error::text(Code::RuleExists, problem).naming(names).hint(hint)),
    }
}
