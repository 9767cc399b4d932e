//! The rows of SHOW INTEGRATIONS, SHOW SOURCES and SHOW EXECUTORS.

use std::collections::BTreeMap;

use engine::Session;
use engine::service::{Cell, Kind, SystemTable};
use mnode::ROOT;
use model::Result;
use model::integration::{Direction, Integration, SinkType};
use model::source::Inbound;
use query::source::Relation;

use crate::definition::{client_list, masked_configuration};
use crate::service::Integrations;
use crate::status::Condition;

pub(crate) const INTEGRATIONS: &str = "integrations";
pub(crate) const SOURCES: &str = "sources";
pub(crate) const EXECUTORS: &str = "executors";

impl Integrations {
    pub(crate) async fn integration_rows(&self, session: &Session) -> Result<Relation> {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("id", Kind::Text),
            ("type", Kind::Text),
            ("enabled", Kind::Bool),
            ("state", Kind::Text),
            ("health", Kind::Text),
            ("reason", Kind::Text),
            ("source", Kind::Text),
            ("executors", Kind::Text),
            ("lag_versions", Kind::Big),
            ("oldest_ms", Kind::Big),
            ("processed", Kind::Big),
            ("errors", Kind::Big),
            ("retries", Kind::Big),
            ("disabled_since", Kind::Time),
            ("backlog_expires", Kind::Time),
            ("owner", Kind::Text),
        ]);
        let integrations = self.own_integrations(session);
        let backlogs = self.integration_backlogs(&integrations).await;
        let holds = self.holds_of_disabled(&integrations).await;
        let executors = self.engine.mnode().executors().await?;
        for (integration, backlog) in integrations.iter().zip(backlogs) {
            let condition = Condition::of(integration, Some(&executors)).with_backlog(backlog);
            table.push([
                integration.name.as_str().into(),
                integration.id.to_string().into(),
                integration.sink.name().into(),
                Cell::Bool(integration.disabled_ms.is_none()),
                condition.state().into(),
                condition.health().into(),
                condition.reason().or(integration.is_backlog_dropped.then_some("backlog dropped")).into(),
                source(integration).into(),
                condition.executors().into(),
                backlog.map(|backlog| backlog.versions).into(),
                backlog.map(|backlog| backlog.oldest_ms).into(),
                condition.total(|status| status.processed).into(),
                condition.total(|status| status.errors).into(),
                condition.total(|status| status.retries).into(),
                integration.disabled_ms.map(Cell::TimeMs).into(),
                self.backlog_expires_ms(integration, backlog, &holds).map(Cell::TimeMs).into(),
                integration.owner.as_str().into(),
            ]);
        }
        table.relation(INTEGRATIONS)
    }

    pub(crate) async fn source_rows(&self, session: &Session) -> Result<Relation> {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("id", Kind::Text),
            ("type", Kind::Text),
            ("enabled", Kind::Bool),
            ("state", Kind::Text),
            ("health", Kind::Text),
            ("reason", Kind::Text),
            ("reads", Kind::Text),
            ("target", Kind::Text),
            ("executors", Kind::Text),
            ("lag_records", Kind::Big),
            ("processed", Kind::Big),
            ("errors", Kind::Big),
            ("retries", Kind::Big),
            ("disabled_since", Kind::Time),
            ("owner", Kind::Text),
        ]);
        let executors = self.engine.mnode().executors().await?;
        for source in self.owned(session, Direction::Source) {
            let condition = Condition::of(&source, Some(&executors));
            let key = if source.sink == SinkType::Mqtt { "filters" } else { "topics" };
            table.push([
                source.name.as_str().into(),
                source.id.to_string().into(),
                source.sink.name().into(),
                Cell::Bool(source.disabled_ms.is_none()),
                condition.state().into(),
                condition.health().into(),
                condition.reason().into(),
                client_list(&masked_configuration(&source)?, key).join(", ").into(),
                source.inbound.as_ref().map(target).into(),
                condition.executors().into(),
                condition.lag().into(),
                condition.total(|status| status.processed).into(),
                condition.total(|status| status.errors).into(),
                condition.total(|status| status.retries).into(),
                source.disabled_ms.map(Cell::TimeMs).into(),
                source.owner.as_str().into(),
            ]);
        }
        table.relation(SOURCES)
    }

    pub(crate) async fn executor_rows(&self, session: &Session) -> Result<Relation> {
        self.engine.require_create_integration(session)?;
        let mut table = SystemTable::new(&[
            ("service_id", Kind::Text),
            ("address", Kind::Text),
            ("roles", Kind::Text),
            ("types", Kind::Text),
            ("integrations", Kind::Int),
            ("partitions", Kind::Int),
            ("heartbeat_age_ms", Kind::Big),
            ("epoch", Kind::Big),
            ("release", Kind::Text),
        ]);
        let partitions = self.partition_counts().await?;
        for row in self.engine.mnode().executors().await?.executors {
            let partitions = partitions.get(&row.service_id).copied().unwrap_or(0);
            table.push([
                row.service_id.into(),
                row.process.address.into(),
                row.process.roles.into(),
                Vec::from_iter(row.types.iter().map(|sink| sink.name())).join(",").into(),
                row.running.len().into(),
                partitions.into(),
                row.heartbeat_age_ms.into(),
                row.epoch.into(),
                row.process.release.name.into(),
            ]);
        }
        table.relation(EXECUTORS)
    }

    /// How many partitions of integrations and queues each executor reads. Its consumers have its service id as client id.
    async fn partition_counts(&self) -> Result<BTreeMap<String, usize>> {
        let metadata = self.engine.metadata();
        let consumers = self
            .engine
            .mnode()
            .consumers(ROOT)
            .await?
            .into_iter()
            .filter(|row| metadata.is_managed_group(&row.group));
        let service_ids = BTreeMap::from_iter(consumers.map(|row| (row.id, row.client_id)));
        let mut counts = BTreeMap::new();
        for row in self.engine.mnode().subscriptions(ROOT).await? {
            if let Some(service_id) = row.consumer.and_then(|consumer| service_ids.get(&consumer)) {
                *counts.entry(service_id.clone()).or_default() += 1;
            }
        }
        Ok(counts)
    }
}

/// The topics, `ALERTS`, or `MQTT` and the filters.
fn source(integration: &Integration) -> String {
    if integration.reads_alerts() {
        return "ALERTS".to_owned();
    }
    let filters = Vec::from_iter(integration.filters.iter().map(|filter| filter.as_str()));
    if filters.is_empty() { integration.topics.join(", ") } else { format!("MQTT {}", filters.join(", ")) }
}

/// The super table, or for line protocol the database.
fn target(inbound: &Inbound) -> String {
    match &inbound.mapping {
        Some(mapping) => format!("{}.{}", inbound.database, mapping.stable),
        None => inbound.database.clone(),
    }
}
