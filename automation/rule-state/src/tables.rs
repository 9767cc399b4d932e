//! The rows of SHOW QUEUES, SHOW QUEUE .. PARTITIONS and SHOW RULE CHAINS.

use std::sync::Arc;

use engine::service::{Cell, Kind, SystemTable};
use engine::{Backlog, Session};
use mnode::{ExecutorRow, Executors};
use model::Result;
use model::executor::{QueueCounters, QueueStatus};
use model::rules::{Chain, Queue, RuleCatalog};
use query::source::Relation;
use serde_json::Value;

use crate::catalog::to_properties;
use crate::service::RuleState;

pub(crate) const RULES: &str = "rules";

const QUEUE_COLUMNS: [(&str, Kind); 23] = [
    ("name", Kind::Text),
    ("id", Kind::Text),
    ("partitions", Kind::Int),
    ("topics", Kind::Text),
    ("root_chain", Kind::Text),
    ("submit_strategy", Kind::Text),
    ("processing_strategy", Kind::Text),
    ("executors", Kind::Text),
    ("lag_versions", Kind::Big),
    ("oldest_ms", Kind::Big),
    ("stuck", Kind::Int),
    ("total", Kind::Big),
    ("successful", Kind::Big),
    ("tmp_failed", Kind::Big),
    ("tmp_timeout", Kind::Big),
    ("failed", Kind::Big),
    ("timeout", Kind::Big),
    ("successful_iterations", Kind::Big),
    ("failed_iterations", Kind::Big),
    ("unrouted", Kind::Big),
    ("last_error", Kind::Text),
    ("slowest_node", Kind::Text),
    ("properties", Kind::Text),
];

impl RuleState {
    pub(crate) async fn queue_rows(&self, session: &Session) -> Result<Relation> {
        self.engine.require_create_integration(session)?;
        // These columns can name other users' topics and chains, and quote their messages.
        let is_super = self.engine.metadata().privileges(&session.user).is_super();
        let private = |text: Option<&str>| Cell::from(text.filter(|text| is_super && !text.is_empty()));
        let catalog = self.own_catalog(session);
        let backlogs = self.queue_backlogs(&catalog.queues, &|_| true).await;
        let executors = self.engine.mnode().executors().await?;
        let mut table = SystemTable::new(&QUEUE_COLUMNS);
        for (queue, partitions) in catalog.queues.iter().zip(backlogs) {
            let backlog =
                partitions.iter().map(|part| part.backlog).fold(Some(Backlog::default()), Backlog::sum);
            let statuses = || statuses(&executors, queue).map(|(_, status)| status);
            let count = |counter: fn(&QueueCounters) -> u64| {
                Cell::from(statuses().map(|status| counter(&status.counters)).fold(0, u64::saturating_add))
            };
            let topics = Vec::from_iter(queue.bindings.iter().map(|binding| binding.topic.as_str()));
            let root = catalog.root_of(queue).and_then(|id| catalog.chain(id));
            let properties = Value::from(to_properties(&queue.settings));
            let property = |path| Cell::from(properties.pointer(path).and_then(Value::as_str));
            table.push([
                queue.name.as_str().into(),
                queue.id.to_string().into(),
                queue.settings.partitions.into(),
                private(Some(&topics.join(", "))),
                root.map(|chain| chain.name.as_str()).into(),
                property("/submitStrategy/type"),
                property("/processingStrategy/type"),
                shares(&executors, queue).into(),
                backlog.map(|backlog| backlog.versions).into(),
                backlog.map(|backlog| backlog.oldest_ms).into(),
                statuses()
                    .flat_map(|status| &status.partitions)
                    .filter(|part| part.is_stuck())
                    .count()
                    .into(),
                count(|counters| counters.total),
                count(|counters| counters.successful),
                count(|counters| counters.tmp_failed),
                count(|counters| counters.tmp_timeout),
                count(|counters| counters.failed),
                count(|counters| counters.timeout),
                count(|counters| counters.successful_iterations),
                count(|counters| counters.failed_iterations),
                statuses().map(|status| status.unrouted).fold(0, u64::saturating_add).into(),
                private(statuses().find_map(|status| status.last_error.as_deref())),
                private(statuses().find_map(|status| status.slowest_node.as_deref())),
                properties.to_string().into(),
            ]);
        }
        table.relation(RULES)
    }

    pub(crate) async fn partition_rows(&self, queue: &Arc<Queue>) -> Result<Relation> {
        let mut table = SystemTable::new(&[
            ("partition", Kind::Int),
            ("topic", Kind::Text),
            ("vgroup", Kind::Int),
            ("owner", Kind::Text),
            ("next_version", Kind::Big),
            ("lag_versions", Kind::Big),
            ("oldest_ms", Kind::Big),
            ("head_attempts", Kind::Big),
            ("stuck", Kind::Bool),
        ]);
        let partitions = self.queue_backlogs(std::slice::from_ref(queue), &|_| true).await;
        let executors = self.engine.mnode().executors().await?;
        for (number, partition) in partitions.into_iter().flatten().enumerate() {
            let reports = statuses(&executors, queue).filter_map(|(executor, status)| {
                let mut owned = status.partitions.iter();
                Some((
                    executor,
                    owned.find(|own| own.topic == partition.topic && own.vgroup == partition.vgroup.0)?,
                ))
            });
            // During a hand-over, the report of the previous owner is the older one.
            let report = reports.min_by_key(|(executor, _)| executor.heartbeat_age_ms);
            table.push([
                number.into(),
                partition.topic.as_str().into(),
                partition.vgroup.0.into(),
                report.map(|(executor, _)| executor.service_id.as_str()).into(),
                partition.backlog.map(|_| partition.position.0).into(),
                partition.backlog.map(|backlog| backlog.versions).into(),
                partition.backlog.map(|backlog| backlog.oldest_ms).into(),
                report.map_or(0, |(_, status)| status.head_attempts).into(),
                Cell::Bool(report.is_some_and(|(_, status)| status.is_stuck())),
            ]);
        }
        table.relation(RULES)
    }

    pub(crate) async fn chain_rows(&self, session: &Session) -> Result<Relation> {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("id", Kind::Text),
            ("root_of", Kind::Text),
            ("state", Kind::Text),
            ("error", Kind::Text),
            ("owner", Kind::Text),
            ("created", Kind::Time),
            ("level", Kind::Int),
        ]);
        let (catalog, executors) = (self.own_catalog(session), self.engine.mnode().executors().await?);
        for chain in &catalog.chains {
            let queues = catalog.queues.iter().filter(|queue| queue.root == Some(chain.id));
            let queues = Vec::from_iter(queues.map(|queue| queue.name.as_str()));
            let (state, error) = state(chain, &executors.executors);
            table.push([
                chain.name.as_str().into(),
                chain.id.to_string().into(),
                (!queues.is_empty()).then(|| queues.join(", ")).into(),
                state.into(),
                error.into(),
                chain.owner.as_str().into(),
                (chain.created_ms != 0).then_some(Cell::TimeMs(chain.created_ms)).into(),
                chain.level().number().into(),
            ]);
        }
        table.relation(RULES)
    }
}

fn statuses<'a>(
    executors: &'a Executors,
    queue: &Queue,
) -> impl Iterator<Item = (&'a ExecutorRow, &'a QueueStatus)> {
    let id = queue.id;
    executors
        .executors
        .iter()
        .filter_map(move |row| Some((row, row.rules.queues.iter().find(|status| status.id == id)?)))
}

/// The number of partitions of each executor, such as `a:5, b:5`.
fn shares(executors: &Executors, queue: &Queue) -> Option<String> {
    let shares = statuses(executors, queue)
        .map(|(row, status)| format!("{}:{}", row.service_id, status.partitions.len()));
    Some(Vec::from_iter(shares).join(", ")).filter(|text| !text.is_empty())
}

/// The state of a chain, and why it has failed.
fn state(chain: &Chain, executors: &[ExecutorRow]) -> (&'static str, Option<String>) {
    // Executors get no catalog while only the default one exists and no queue has messages.
    let has_it = |row: &&ExecutorRow| row.rules.revision.max(RuleCatalog::FIRST_REVISION) >= chain.revision;
    let failure = executors.iter().filter(has_it).find_map(|row| {
        let (_, error) = row.rules.chains.iter().find(|(id, _)| *id == chain.id)?;
        Some(format!("{error} (executor {})", row.service_id))
    });
    match failure {
        Some(_) => ("Failed", failure),
        None if !executors.is_empty() && executors.iter().all(|row| has_it(&row)) => ("Active", None),
        None => ("Pending", None),
    }
}
