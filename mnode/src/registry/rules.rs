//! The orders that concern queues and chains.

use std::sync::{Arc, LazyLock};

use model::executor::{Orders, RuleReport};
use model::rules::{Queue, RuleCatalog, Uuid};
use model::{Code, Error};

use super::{Executor, Registry};
use crate::state::Metadata;

/// The queues and chains of one executor.
#[derive(Debug)]
pub(super) struct Rules {
    pub(super) report: RuleReport,
    /// The executors among which it places its singleton nodes, or none if it runs no singleton.
    pub(super) executors: Vec<String>,
    /// The lists that it has been sent since its last report. It may follow any of them already.
    pub(super) granted: Vec<Vec<String>>,
    pub(super) paused: Vec<(Uuid, Error)>,
}

impl Rules {
    pub(super) fn is_idle(&self) -> bool {
        self.report.queues.is_empty() && self.executors.is_empty()
    }

    /// Whether it has stopped following a list that it may have followed `before`.
    pub(super) fn has_released(&self, before: &Self) -> bool {
        before.lists().any(|list| *list != self.executors)
    }

    fn lists(&self) -> impl Iterator<Item = &Vec<String>> {
        self.granted.iter().chain([&self.executors]).filter(|list| !list.is_empty())
    }
}

impl Registry {
    /// Adds the rule engine's part to `orders`. Returns whether it differs from the executor's report.
    pub(super) fn order_rules(
        &self,
        metadata: &Metadata,
        to: &Executor,
        now_ms: u64,
        orders: &mut Orders,
    ) -> bool {
        let (catalog, known) = (metadata.rules(), &to.rules);
        if to.is_leaving || (known.report.revision == 0 && !is_used(catalog)) {
            return false;
        }
        orders.rules = (known.report.revision != catalog.revision).then(|| Arc::clone(catalog));
        orders.executors =
            if now_ms < self.settled_ms { known.executors.clone() } else { self.singleton_hosts() };
        let paused = |queue: &Arc<Queue>| Some((queue.id, pause_reason(metadata, queue)?));
        orders.paused = catalog.queues.iter().filter_map(paused).collect();
        orders.rules.is_some()
            || orders.executors != known.executors
            || !texts(&orders.paused).eq(texts(&known.paused))
    }

    /// The live executors, or none while any may still follow another list. So a singleton never runs twice.
    fn singleton_hosts(&self) -> Vec<String> {
        let live = self.executors.iter().filter(|(_, executor)| !executor.is_leaving);
        let live = Vec::from_iter(live.map(|(service_id, _)| service_id.clone()));
        let mut followed = self.executors.values().flat_map(|executor| executor.rules.lists());
        if followed.all(|list| *list == live) { live } else { Vec::new() }
    }
}

/// Whether there can be anything to run. The default chain has no background work.
fn is_used(catalog: &RuleCatalog) -> bool {
    static DEFAULT: LazyLock<RuleCatalog> = LazyLock::new(RuleCatalog::default);
    catalog.revision != RuleCatalog::FIRST_REVISION
        && (catalog.queues.iter().any(|queue| !queue.topics().is_empty()) || catalog.chains != DEFAULT.chains)
}

fn texts(paused: &[(Uuid, Error)]) -> impl Iterator<Item = (Uuid, &str)> {
    paused.iter().map(|(id, reason)| (*id, reason.message()))
}

/// Executors read as root, so the privileges of the root chain's owner are enforced here.
fn pause_reason(metadata: &Metadata, queue: &Queue) -> Option<Error> {
    if queue.settings.is_disabled {
        let hint = format!("run ALTER QUEUE {} SET ('enabled' = true)", queue.name);
        return Some(Error::text(Code::QueueConfig, "the queue is disabled").hint(hint));
    }
    let chain = metadata.rules().chain(metadata.rules().root_of(queue)?)?;
    let (owner, name) = (&chain.owner, &chain.name);
    let paused = |problem: &str, remedy: &str| {
        let text = format!("the queue is paused: {owner}, the owner of its root chain {name}, {problem}");
        Error::text(Code::NoPrivilege, text).hint(format!("{remedy}, or set another root chain"))
    };
    if !metadata.user(owner).is_some_and(|user| user.enable) {
        return Some(paused("is disabled", "enable the user"));
    }
    let privileges = metadata.privileges(owner);
    let may_read =
        |name: &str| metadata.catalog().topic(name).is_ok_and(|topic| privileges.may_subscribe(topic));
    let refused = queue.bindings.iter().find(|binding| !may_read(&binding.topic))?;
    Some(paused(&format!("lacks SUBSCRIBE on topic {}", refused.topic), "grant it"))
}
