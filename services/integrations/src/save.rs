//! Creates, changes and drops integrations. Validation comes first, so a refused change leaves no trace.

use engine::Session;
use engine::service::random_bytes;
use futures::future::BoxFuture;
use mnode::IntegrationChange;
use model::executor::Check;
use model::integration::{Integration, IntegrationId, SecretJson, SinkType};
use model::mqtt::Filter;
use model::{Code, Error, Result, secrets};
use query::ast::IntegrationSource;
use routing::MetadataChange;

use crate::definition::{Definition, configuration_of};
use crate::service::Integrations;

const CLIENT: &str = "clientConfiguration";
/// The members of [`CLIENT`] that decide who can read what the sink sends.
const DESTINATION: [&str; 7] =
    ["restEndpointUrl", "host", "port", "ssl", "bootstrapServers", "otherProperties", "credentials/caCert"];

impl Integrations {
    /// Makes the integration's executor start it again.
    ///
    /// # Errors
    /// If it is missing, disabled or another user's.
    #[inline(never)]
    pub fn restart_integration<'a>(
        &'a self,
        session: &'a Session,
        id: IntegrationId,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            session.check_open()?;
            let stored = self.own_integration_by_id(session, id)?;
            if stored.disabled_ms.is_some() {
                return Err(Error::with(Code::IntegrationDisabled, &stored.name));
            }
            let unchanged = IntegrationChange::Update(Box::new(Integration::clone(&stored)));
            self.change_integration(session, id, unchanged, "REINIT").await
        })
    }

    /// Drops an integration and its offsets. Its events stay until they expire.
    ///
    /// # Errors
    /// If it is missing or another user's.
    #[inline(never)]
    pub fn drop_integration<'a>(
        &'a self,
        session: &'a Session,
        id: IntegrationId,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            session.check_open()?;
            self.own_integration_by_id(session, id)?;
            self.change_integration(session, id, IntegrationChange::Drop { id }, "DELETED").await
        })
    }

    /// Returns the new id and the executor's warnings.
    pub(crate) async fn create_integration(
        &self,
        session: &Session,
        mut definition: Definition,
        if_not_exists: bool,
        connect: bool,
    ) -> Result<(IntegrationId, Vec<String>)> {
        let configuration = self.admit_integration(session, None, &mut definition)?;
        let limit = self.engine.limits().integrations.count_max;
        if limit > 0
            && u32::try_from(self.engine.metadata().integrations().count()).unwrap_or(u32::MAX) >= limit
        {
            return Err(Error::with(Code::IntegrationLimit, format_args!("limit={limit}")));
        }
        let id = random_id();
        let warnings = self.ask_executor(session, id, &definition, &configuration, connect).await?;
        if !definition.filters().is_empty() {
            // A statement that is bound to fail must not leave the database behind.
            if !if_not_exists && self.engine.metadata().integration(&definition.name).is_some() {
                return Err(Error::with(Code::IntegrationExists, &definition.name));
            }
            self.logs.ensure_mqtt_database().await?;
        }
        // The offsets are taken before the filters take effect, so they precede every message stored for the filters.
        let topics = definition.topics();
        let skipped = if definition.starts_at_latest()? { topics.as_slice() } else { &[] };
        let integration = Box::new(Integration {
            id,
            start: self.engine.latest_offsets(skipped).await?,
            filters: definition.filters().to_vec(),
            is_spread: definition.is_spread()?,
            name: definition.name,
            sink: definition.sink,
            owner: session.user.to_string(),
            created_ms: self.engine.now_ms(),
            disabled_ms: (!definition.is_enabled).then(|| self.engine.now_ms()),
            revision: 0,
            topics,
            is_backlog_dropped: false,
            configuration,
            additional_info: definition.additional_info,
        });
        let create = IntegrationChange::Create { integration, if_not_exists, limit };
        self.change_integration(session, id, create, "CREATED").await?;
        Ok((id, warnings))
    }

    /// Returns the executor's warnings. Only a new configuration or filter needs one, so that an integration can be
    /// disabled while none is running.
    pub(crate) async fn update_integration(
        &self,
        session: &Session,
        stored: &Integration,
        mut definition: Definition,
        connect: bool,
    ) -> Result<Vec<String>> {
        let configuration = self.admit_integration(session, Some(stored), &mut definition)?;
        let mut warnings = Vec::new();
        if connect || configuration != stored.configuration || definition.filters() != stored.filters {
            warnings = self.ask_executor(session, stored.id, &definition, &configuration, connect).await?;
        }
        if stored.filters.is_empty() && !definition.filters().is_empty() {
            self.logs.ensure_mqtt_database().await?;
        }
        let topics = definition.topics();
        let resumes_at_latest = stored.is_backlog_dropped && definition.is_enabled;
        let starts_at_latest = definition.starts_at_latest()?;
        let mut skipped = topics.clone();
        skipped.retain(|topic| resumes_at_latest || (starts_at_latest && !stored.topics.contains(topic)));
        let mut start = stored.start.clone();
        start.retain(|offset| topics.contains(&offset.topic) && !skipped.contains(&offset.topic));
        start.extend(self.engine.latest_offsets(&skipped).await?);
        let updated = Integration {
            filters: definition.filters().to_vec(),
            is_spread: definition.is_spread()?,
            name: definition.name,
            disabled_ms: (!definition.is_enabled)
                .then(|| stored.disabled_ms.unwrap_or_else(|| self.engine.now_ms())),
            topics,
            start,
            is_backlog_dropped: stored.is_backlog_dropped && !resumes_at_latest,
            configuration,
            additional_info: definition.additional_info,
            ..stored.clone()
        };
        self.change_integration(session, stored.id, IntegrationChange::Update(Box::new(updated)), "UPDATED")
            .await?;
        Ok(warnings)
    }

    /// Has an executor connect to the sink, and returns its warnings.
    pub(crate) async fn check_connection(
        &self,
        session: &Session,
        stored: Option<&Integration>,
        definition: &mut Definition,
    ) -> Result<Vec<String>> {
        let configuration = self.admit_integration(session, stored, definition)?;
        let id = stored.map_or_else(random_id, |stored| stored.id);
        self.ask_executor(session, id, definition, &configuration, true).await
    }

    /// Applies a change and records it as the lifecycle event `event`.
    pub(crate) async fn change_integration(
        &self,
        session: &Session,
        id: IntegrationId,
        change: IntegrationChange,
        event: &str,
    ) -> Result<()> {
        // Taken first, so that the event precedes those with which the executor reacts.
        let time_ns = self.logs.next_event_time_ns();
        let may_do_nothing = matches!(change, IntegrationChange::Create { if_not_exists: true, .. });
        self.engine.change_metadata(session, MetadataChange::Integration(change)).await?;
        if !may_do_nothing || self.own_integration_by_id(session, id).is_ok() {
            self.logs.record_lifecycle(id, event, time_ns).await;
        }
        Ok(())
    }

    /// The checks that precede the executor's. Restores masked secrets, and returns the configuration to store.
    fn admit_integration(
        &self,
        session: &Session,
        stored: Option<&Integration>,
        definition: &mut Definition,
    ) -> Result<SecretJson> {
        if stored.is_none() {
            self.engine.require_create_integration(session)?;
        }
        let old = stored.map(configuration_of).transpose()?.unwrap_or_default();
        let kept_secrets = secrets::unmask(Code::IntegrationConfig, &mut definition.configuration, &old)?;
        if let Some(stored) = stored.filter(|stored| *stored.owner != *session.user)
            && let Some(secret) = kept_secrets.first()
            && let Some(key) = secrets::changed_destination(
                &DESTINATION,
                definition.configuration.get(CLIENT),
                old.get(CLIENT),
            )
        {
            let detail =
                format!("only the owner {} can change {key} and keep the secret {secret}", stored.owner);
            return Err(
                Error::with(Code::NoPrivilege, detail).hint("set or remove every secret in the same change")
            );
        }
        let configuration = definition.validate()?;
        self.require_source(session, stored, &definition.source)?;
        Ok(configuration)
    }

    /// Only added sources need a privilege, so that an owner who has lost one can still disable the integration.
    fn require_source(
        &self,
        session: &Session,
        stored: Option<&Integration>,
        source: &IntegrationSource,
    ) -> Result<()> {
        let metadata = self.engine.metadata();
        match source {
            IntegrationSource::Topics(topics) => {
                let privileges = metadata.privileges(&session.user);
                let kept = stored.filter(|stored| stored.filters.is_empty());
                for name in topics.iter().filter(|name| kept.is_none_or(|kept| !kept.topics.contains(name))) {
                    if !privileges.may_subscribe(privileges.topic(name)?) {
                        return Err(Error::with(Code::NoPrivilege, format_args!("topic={name}"))
                            .hint("ask the topic's owner or root to grant SUBSCRIBE"));
                    }
                }
            }
            IntegrationSource::Mqtt(filters) => {
                let mut added =
                    filters.iter().filter(|filter| stored.is_none_or(|kept| !kept.filters.contains(filter)));
                if let Some(filter) = added.find(|filter| !metadata.may_subscribe_mqtt(&session.user, filter))
                {
                    return Err(Error::with(Code::NoPrivilege, format_args!("filter={:?}", filter.as_str()))
                        .hint("ask root to grant MQTT SUBSCRIBE on this filter"));
                }
            }
        }
        Ok(())
    }

    /// Has an executor validate the definition, and returns the warnings.
    async fn ask_executor(
        &self,
        session: &Session,
        id: IntegrationId,
        definition: &Definition,
        configuration: &SecretJson,
        connect: bool,
    ) -> Result<Vec<String>> {
        // A check can open connections, so it needs the privilege even if nothing is saved.
        self.engine.require_create_integration(session)?;
        let (sink, filters) = (definition.sink, definition.filters());
        let may_loop = sink == SinkType::Mqtt && !filters.is_empty();
        let check = Check {
            sink,
            configuration: configuration.clone(),
            filters: filters.to_vec(),
            mqtt_listeners: if may_loop { self.relay.listeners().await } else { Vec::new() },
            connect,
            timeout_ms: u32::try_from(self.engine.limits().integrations.check_timeout.as_millis())
                .unwrap_or(u32::MAX),
        };
        let mut warnings = tokio::select! {
            warnings = self.engine.mnode().check_integration(id, check) => warnings?,
            () = self.engine.shutting_down() => return Err(Error::of(Code::ShuttingDown)),
        };
        let reserved = filters.iter().map(Filter::as_str).filter(|filter| filter.starts_with('$'));
        warnings.extend(
            reserved
                .take(1)
                .map(|filter| format!("filter {filter:.64} matches nothing: no topic starts with $")),
        );
        Ok(warnings)
    }
}

fn random_id() -> IntegrationId {
    IntegrationId::from_random(random_bytes().first_chunk().copied().unwrap_or_default())
}
