//! SHOW for integrations and sources, their events and their executors.

use engine::service::Listing;
use engine::{Outcome, Session, StatementContext};
use futures::future::BoxFuture;
use model::integration::{Direction, Integration};
use model::invariant::Invariant as _;
use model::{Result, quote_name, quote_text};
use query::ast::{ShowIntegration, ShowSource};
use serde_json::Value;
use system_logs::{EventFilter, events_query};

use crate::entity::to_entity;
use crate::service::Integrations;
use crate::settings::to_settings;
use crate::tables::{EXECUTORS, INTEGRATIONS, SOURCES};
use crate::target;

impl Integrations {
    /// Runs SHOW for integrations, sources, their events or their executors.
    #[inline(never)]
    pub fn show<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        show: ShowIntegration,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let direction =
                if matches!(show, ShowIntegration::Source(_)) { Direction::Source } else { Direction::Sink };
            let find = |name: &str| self.own_named(session, direction, name);
            let (query, count) = match show {
                ShowIntegration::Source(ShowSource::List { like }) => {
                    let (listing, rows) = (Listing::of(SOURCES), self.source_rows(session).await?);
                    return self
                        .engine
                        .list_from(session, cx, listing.like("name", like), rows)
                        .await
                        .map(Outcome::Rows);
                }
                ShowIntegration::List { like } => {
                    let (listing, rows) = (Listing::of(INTEGRATIONS), self.integration_rows(session).await?);
                    return self
                        .engine
                        .list_from(session, cx, listing.like("name", like), rows)
                        .await
                        .map(Outcome::Rows);
                }
                ShowIntegration::Executors => {
                    let (listing, rows) = (Listing::of(EXECUTORS), self.executor_rows(session).await?);
                    return self
                        .engine
                        .list_from(session, cx, listing.order_by(&["service_id"]), rows)
                        .await
                        .map(Outcome::Rows);
                }
                ShowIntegration::Create(name) | ShowIntegration::Source(ShowSource::Create(name)) => {
                    let sql = create_sql(&*find(&name)?)?;
                    return Outcome::text([("name", vec![name]), ("create_sql", vec![sql])]);
                }
                ShowIntegration::Json(name) | ShowIntegration::Source(ShowSource::Json(name)) => {
                    let integration = find(&name)?;
                    let executors = self.engine.mnode().executors().await?;
                    let condition =
                        self.conditions(std::slice::from_ref(&integration), &executors).await.pop();
                    let entity =
                        to_entity(&integration, &condition.invariant("an integration has a condition")?)?;
                    return Outcome::text([("json", vec![Value::from(entity).to_string()])]);
                }
                ShowIntegration::Events { name, kind, limit }
                | ShowIntegration::Source(ShowSource::Events { name, kind, limit }) => {
                    let filter = EventFilter { kind, ..EventFilter::default() };
                    (events_query(find(&name)?.id, &filter)?, limit)
                }
                ShowIntegration::DeadLetters { name, limit } => {
                    let id = self.own_integration(session, &name)?.id;
                    return self.logs.show_dead_letters(cx, id, limit).await;
                }
            };
            self.logs.show_events(cx, query, count).await
        })
    }
}

fn create_sql(integration: &Integration) -> Result<String> {
    let topics = Vec::from_iter(integration.topics.iter().map(|topic| quote_name(topic))).join(", ");
    let filters =
        Vec::from_iter(integration.filters.iter().map(|filter| quote_text(filter.as_str()))).join(", ");
    let source = match filters.is_empty() {
        true if integration.reads_alerts() => "ALERTS".to_owned(),
        true => format!("TOPIC {topics}"),
        false => format!("MQTT ({filters})"),
    };
    let (name, sink) = (quote_name(&integration.name), integration.sink);
    let disabled = if integration.disabled_ms.is_some() { " DISABLED" } else { "" };
    let setting = |(key, value): (String, Value)| {
        let literal = match value {
            Value::String(text) => quote_text(&text),
            Value::Bool(_) | Value::Number(_) => value.to_string(),
            other => quote_text(&other.to_string()),
        };
        format!("{} = {literal}", quote_text(&key))
    };
    let settings = Vec::from_iter(to_settings(integration)?.into_iter().map(setting)).join(", ");
    let with = if settings.is_empty() { settings } else { format!(" WITH ({settings})") };
    Ok(match &integration.inbound {
        Some(inbound) => {
            format!("CREATE SOURCE {name} TYPE {sink}{disabled}{with} {}", target::to_sql(inbound))
        }
        None => format!("CREATE INTEGRATION {name} TYPE {sink} FROM {source}{disabled}{with}"),
    })
}
