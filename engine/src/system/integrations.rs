//! The rows of SHOW INTEGRATIONS and SHOW EXECUTORS.

use model::Result;
use query::source::Relation;

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::integration::Condition;
use crate::session::Session;

pub(crate) const INTEGRATIONS: &str = "integrations";
pub(crate) const EXECUTORS: &str = "executors";

impl Engine {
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
            ("processed", Kind::Big),
            ("errors", Kind::Big),
            ("retries", Kind::Big),
            ("disabled_since", Kind::Time),
            ("backlog_expires", Kind::Time),
        ]);
        let integrations = self.own_integrations(session);
        let lags = self.integration_lags(&integrations).await;
        let executors = self.mnode.executors().await?;
        for (integration, lag) in integrations.iter().zip(lags) {
            let condition = Condition::of(integration, Some(&executors));
            table.push([
                integration.name.as_str().into(),
                integration.id.to_string().into(),
                integration.sink.name().into(),
                Cell::Bool(integration.disabled_ms.is_none()),
                condition.state().into(),
                condition.health().into(),
                condition.reason().or(integration.is_backlog_dropped.then_some("backlog dropped")).into(),
                integration.topics.join(", ").into(),
                condition.executor.into(),
                lag.into(),
                condition.status.map(|status| status.processed).into(),
                condition.status.map(|status| status.errors).into(),
                condition.status.map(|status| status.retries).into(),
                integration.disabled_ms.map(Cell::TimeMs).into(),
                self.backlog_expires_ms(integration).map(Cell::TimeMs).into(),
            ]);
        }
        table.relation(INTEGRATIONS)
    }

    pub(crate) async fn executor_rows(&self, session: &Session) -> Result<Relation> {
        self.require_create_integration(session)?;
        let mut table = SystemTable::new(&[
            ("service_id", Kind::Text),
            ("types", Kind::Text),
            ("integrations", Kind::Int),
            ("heartbeat_age_ms", Kind::Big),
        ]);
        for row in self.mnode.executors().await?.executors {
            table.push([
                row.service_id.into(),
                Vec::from_iter(row.types.iter().map(|sink| sink.name())).join(",").into(),
                row.running.len().into(),
                row.heartbeat_age_ms.into(),
            ]);
        }
        table.relation(EXECUTORS)
    }
}
