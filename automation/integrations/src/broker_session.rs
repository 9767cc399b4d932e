//! The state that a source has in its broker: the subscriptions and queued messages of a persistent MQTT session, or the
//! offsets of a Kafka group.

use std::time::Duration;

use model::executor::{Check, SourceCheck};
use model::integration::{Integration, IntegrationId, SecretJson, SinkType};
use model::{Code, Error, Result};

use crate::definition::{CLIENT, Definition, Object, client_list, configuration_of};
use crate::service::Integrations;

const RETIRED_FILTERS_MAX: usize = 256;
/// How long DROP SOURCE waits for the executors to stop the source, and then for the broker.
const STEP_TIMEOUT_MS: u32 = 5_000;
const STOP_POLL_MS: u32 = 50;

impl Integrations {
    /// Tries to commit the ends of the topics for a Kafka source with `from` latest that is about to be created. Returns a
    /// note if that has failed.
    pub(crate) async fn commit_kafka_start(
        &self,
        id: IntegrationId,
        definition: &Definition,
        configuration: &SecretJson,
    ) -> Option<String> {
        let (metadata, from) = (self.engine.metadata(), definition.delivery("from")?.as_str()?);
        let is_needed = definition.inbound().is_some()
            && definition.sink == SinkType::Kafka
            && from.eq_ignore_ascii_case("latest")
            && metadata.integration(&definition.name).is_none();
        if !is_needed {
            return None;
        }
        let timeout = self.engine.limits().integrations.check_timeout;
        let check = Check {
            sink: definition.sink,
            configuration: configuration.clone(),
            filters: Vec::new(),
            mqtt_listeners: Vec::new(),
            connect: true,
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            notes_default_strategy: false,
            source: Some(SourceCheck { id, origin_ns: metadata.origin_ns(), clears_session: true }),
        };
        let error = tokio::select! {
            committed = self.engine.mnode().check_integration(id, check) => committed.err()?,
            () = self.engine.shutting_down() => Error::of(Code::ShuttingDown),
        };
        Some(format!(
            "the start of source {} is not committed, so it may skip new records with old timestamps: {}",
            definition.name,
            error.message()
        ))
    }

    /// Tries to remove the session of a dropped MQTT source, for which the broker would queue messages for ever. Returns
    /// a note if it may remain.
    pub(crate) async fn clear_broker_session(&self, dropped: &Integration) -> Option<String> {
        let origin_ns = dropped.inbound.as_ref().filter(|_| dropped.sink == SinkType::Mqtt)?.origin_ns;
        let cleared = tokio::select! {
            cleared = self.try_clear(dropped, origin_ns) => cleared,
            () = self.engine.shutting_down() => Err(Error::of(Code::ShuttingDown)),
        };
        let error = cleared.err()?;
        tracing::info!(source = %dropped.id, %error, "the broker's session of a dropped source was not cleared");
        Some(format!(
            "source {} is dropped, but the broker may keep its session: {}",
            dropped.name,
            error.message()
        ))
    }

    async fn try_clear(&self, dropped: &Integration, origin_ns: i64) -> Result<()> {
        let has_client_id =
            configuration_of(dropped)?.get(CLIENT).is_some_and(|client| client.get("clientId").is_some());
        // After a restore, the session of this client id is the original's.
        if dropped.disabled_ms.is_some() && has_client_id {
            return Err(Error::text(
                Code::IntegrationDisabled,
                "it was disabled, so another client may have its clientId",
            ));
        }
        self.await_stop(dropped).await?;
        let check = Check {
            sink: dropped.sink,
            configuration: dropped.configuration.clone(),
            filters: Vec::new(),
            mqtt_listeners: Vec::new(),
            connect: true,
            timeout_ms: STEP_TIMEOUT_MS,
            notes_default_strategy: false,
            source: Some(SourceCheck { id: dropped.id, origin_ns, clears_session: true }),
        };
        self.engine.mnode().check_integration(dropped.id, check).await.map(drop)
    }

    /// An executor that still ran the source would connect again, and start a new session.
    async fn await_stop(&self, dropped: &Integration) -> Result<()> {
        for _ in 0..STEP_TIMEOUT_MS / STOP_POLL_MS {
            let executors = self.engine.mnode().executors().await?.executors;
            if !executors.iter().any(|executor| executor.types.contains(&dropped.sink)) {
                return Err(Error::text(Code::NoExecutor, "no executor for type MQTT is running"));
            }
            if !executors.iter().flat_map(|executor| &executor.running).any(|status| status.id == dropped.id)
            {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(STOP_POLL_MS.into())).await;
        }
        Err(Error::text(Code::NoExecutor, "an executor has not stopped it yet"))
    }
}

/// The filters that a source must unsubscribe after its configuration changes from `old` to `new`. `retired` are those of
/// earlier changes, which no executor may have seen.
pub(crate) fn retired_filters(retired: &[String], old: &Object, new: &Object) -> Vec<String> {
    let (old, new) = (client_list(old, "filters"), client_list(new, "filters"));
    let all = retired.iter().chain(old.iter().filter(|filter| !retired.contains(filter)));
    let mut filters = Vec::from_iter(all.filter(|filter| !new.contains(filter)).cloned());
    filters.drain(..filters.len().saturating_sub(RETIRED_FILTERS_MAX));
    filters
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn with(filters: &str) -> Object {
        Object::from_iter([(CLIENT.to_owned(), json!({"filters": filters}))])
    }

    #[test]
    fn a_removed_filter_is_remembered_until_it_returns() {
        let retired = retired_filters(&[], &with("a, b"), &with("b, c"));
        assert_eq!(retired, ["a"]);
        assert_eq!(retired_filters(&retired, &with("b, c"), &with("d")), ["a", "b", "c"]);
        assert_eq!(retired_filters(&retired, &with("b, c"), &with("a, b")), ["c"]);

        let full = Vec::from_iter((0..RETIRED_FILTERS_MAX).map(|n| n.to_string()));
        let retired = retired_filters(&full, &with("a"), &with("b"));
        assert_eq!((retired.len(), retired[0].as_str()), (RETIRED_FILTERS_MAX, "1"));
    }
}
