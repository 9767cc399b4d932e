//! Creates, changes and drops integrations and sources. Validation comes first, so a refused change leaves no trace.

use engine::Session;
use engine::service::random_bytes;
use futures::future::BoxFuture;
use mnode::IntegrationChange;
use model::alert::{Alert, name_of_topic};
use model::executor::{Check, SourceCheck};
use model::integration::{Direction, Integration, IntegrationId, SecretJson, SinkType};
use model::mqtt::Filter;
use model::source::Inbound;
use model::{Code, Error, Result, secrets};
use query::ast::IntegrationSource;
use routing::MetadataChange;

use crate::broker_session::retired_filters;
use crate::definition::{CLIENT, Definition, Flow, configuration_of, invalid};
use crate::service::Integrations;
use crate::{target, template_paths};

/// The members of [`CLIENT`] that decide who can read what the sink sends.
const DESTINATION: [&str; 9] = [
    "restEndpointUrl",
    "host",
    "port",
    "ssl",
    "security",
    "virtualHost",
    "bootstrapServers",
    "otherProperties",
    "credentials/caCert",
];

/// How a definition is saved.
#[derive(Clone, Copy, Default)]
pub(crate) struct SaveOptions {
    pub if_not_exists: bool,
    /// Whether the other system must be reachable.
    pub connect: bool,
    /// Whether a new integration gets a warning if it relies on SKIP_ALL. The REST API gives none, because its clients
    /// may take any warning for a mistake.
    pub notes_defaults: bool,
}

impl SaveOptions {
    pub const fn of_statement(if_not_exists: bool, connect: bool) -> Self {
        Self { if_not_exists, connect, notes_defaults: true }
    }

    pub fn connecting(connect: bool) -> Self {
        Self { connect, ..Self::default() }
    }
}

impl Integrations {
    /// Makes the executor of an integration or a source start it again.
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
                let text = format!("{} is disabled: {}", stored.direction().noun(), stored.name);
                let hint = format!("run ENABLE {}", stored.direction().keyword());
                return Err(Error::text(Code::IntegrationDisabled, text).hint(hint));
            }
            let unchanged = IntegrationChange::Update(Box::new(Integration::clone(&stored)));
            self.change_integration(session, id, unchanged, "REINIT").await
        })
    }

    /// Drops an integration and its offsets, or a source. Its events stay until they expire. Returns a warning if
    /// something of it remains in the other system.
    ///
    /// # Errors
    /// If it is missing or another user's.
    #[inline(never)]
    pub fn drop_integration<'a>(
        &'a self,
        session: &'a Session,
        id: IntegrationId,
    ) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            session.check_open()?;
            let stored = self.own_integration_by_id(session, id)?;
            self.check_not_notified(session, &stored)?;
            self.change_integration(session, id, IntegrationChange::Drop { id }, "DELETED").await?;
            Ok(self.clear_broker_session(&stored).await)
        })
    }

    /// Returns the new id and the executor's warnings.
    pub(crate) async fn create_integration(
        &self,
        session: &Session,
        mut definition: Definition,
        options: SaveOptions,
    ) -> Result<(IntegrationId, Vec<String>)> {
        if definition.reads_alerts() {
            definition.set_alert_defaults();
        }
        let configuration = self.admit_integration(session, None, &mut definition)?;
        let if_not_exists = options.if_not_exists;
        let limit = self.engine.limits().integrations.count_max;
        if limit > 0
            && u32::try_from(self.engine.metadata().integrations().count()).unwrap_or(u32::MAX) >= limit
        {
            return Err(Error::with(Code::IntegrationLimit, format_args!("limit={limit}")));
        }
        let id = random_id();
        let mut warnings = self.ask_executor(session, id, &definition, &configuration, options).await?;
        warnings.extend(self.commit_kafka_start(id, &definition, &configuration).await);
        if !definition.filters().is_empty() {
            // A statement that is bound to fail must not leave the database behind.
            if !if_not_exists && self.engine.metadata().integration(&definition.name).is_some() {
                return Err(Error::with(Code::IntegrationExists, &definition.name));
            }
            self.logs.ensure_mqtt_database().await?;
        }
        if definition.reads_alerts() {
            self.logs.ensure_alert_events().await?;
        }
        // The offsets are taken before the filters take effect, so they precede every message stored for the filters.
        let topics = definition.topics();
        let start = match definition.starts_at_latest()? {
            true => self.engine.latest_offsets(&topics).await?,
            false => self.engine.earliest_offsets(&topics).await,
        };
        let integration = Box::new(Integration {
            id,
            start,
            filters: definition.filters().to_vec(),
            is_spread: definition.is_spread()?,
            inbound: definition.inbound().cloned(),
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
        if definition.reads_alerts() && !stored.reads_alerts() {
            definition.set_alert_defaults();
        }
        let configuration = self.admit_integration(session, Some(stored), &mut definition)?;
        let mut warnings = Vec::new();
        if connect || configuration != stored.configuration || definition.filters() != stored.filters {
            let options = SaveOptions::connecting(connect);
            warnings = self.ask_executor(session, stored.id, &definition, &configuration, options).await?;
        } else if definition.topics() != stored.topics {
            warnings = template_paths::notes(&definition, &self.engine.metadata(), &session.user);
        }
        if stored.filters.is_empty() && !definition.filters().is_empty() {
            self.logs.ensure_mqtt_database().await?;
        }
        match (stored.reads_alerts(), definition.reads_alerts()) {
            (false, true) => self.logs.ensure_alert_events().await?,
            (true, false) => self.check_not_notified(session, stored)?,
            _ => {}
        }
        let topics = definition.topics();
        let resumes_at_latest = stored.is_backlog_dropped && definition.is_enabled;
        let starts_at_latest = definition.starts_at_latest()?;
        let mut skipped = topics.clone();
        skipped.retain(|topic| resumes_at_latest || (starts_at_latest && !stored.topics.contains(topic)));
        let mut start = stored.start.clone();
        start.retain(|offset| topics.contains(&offset.topic) && !skipped.contains(&offset.topic));
        start.extend(self.engine.latest_offsets(&skipped).await?);
        let mut added = topics.clone();
        added.retain(|topic| !stored.topics.contains(topic) && !skipped.contains(topic));
        start.extend(self.engine.earliest_offsets(&added).await);
        let updated = Integration {
            filters: definition.filters().to_vec(),
            is_spread: definition.is_spread()?,
            inbound: updated_inbound(stored, &definition)?,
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

    /// Has an executor connect to the other system, and returns its warnings.
    pub(crate) async fn check_connection(
        &self,
        session: &Session,
        stored: Option<&Integration>,
        definition: &mut Definition,
    ) -> Result<Vec<String>> {
        let configuration = self.admit_integration(session, stored, definition)?;
        let id = stored.map_or_else(random_id, |stored| stored.id);
        self.ask_executor(session, id, definition, &configuration, SaveOptions::connecting(true)).await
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
        match &definition.flow {
            Flow::Out(source) => self.require_source(session, stored, source)?,
            Flow::In(inbound) => self.admit_target(session, stored, inbound)?,
        }
        self.check_name_is_free(definition).map(|()| configuration)
    }

    /// Fails if an alert names the integration after NOTIFY. That of a user without WRITE stops only its own owner.
    fn check_not_notified(&self, session: &Session, integration: &Integration) -> Result<()> {
        let metadata = self.engine.metadata();
        let names = Vec::from_iter(metadata.catalog().topics().filter_map(|topic| {
            let name = name_of_topic(&topic.name)?;
            let is_visible = metadata.privileges(&session.user).sees_topic(topic);
            let alert =
                Alert::in_definition(&topic.definition).filter(|it| it.notify == Some(integration.id))?;
            (alert.owner == *session.user || !metadata.is_readers_alert(topic)).then_some(if is_visible {
                name
            } else {
                "one that is not visible to you"
            })
        }));
        if names.is_empty() {
            return Ok(());
        }
        Err(Error::text(
            Code::RuleExists,
            format!("integration {} is in use by the alerts", integration.name),
        )
        .naming(names)
        .hint("run DROP ALERT, or CREATE OR REPLACE ALERT without this NOTIFY"))
    }

    /// The mnode refuses any name that is taken. This explains a name that SHOW does not list, also with IF NOT EXISTS.
    fn check_name_is_free(&self, definition: &Definition) -> Result<()> {
        match self.engine.metadata().integration(&definition.name).map(|found| found.direction()) {
            Some(other) if other != definition.direction() => Err(Error::text(
                Code::IntegrationExists,
                format!("{} already exists: {}", other.noun(), definition.name),
            )
            .hint("integrations and sources share their names: choose another")),
            _ => Ok(()),
        }
    }

    /// Only a new target is checked, so that a source can still be disabled after its privilege or its table has changed.
    fn admit_target(&self, session: &Session, stored: Option<&Integration>, inbound: &Inbound) -> Result<()> {
        if stored.and_then(|stored| stored.inbound.as_ref()).is_some_and(|old| target::is_same(old, inbound))
        {
            return Ok(());
        }
        let name = &inbound.database;
        if model::is_server_database(name) {
            return Err(invalid("into", format_args!("{name} is a system database"))
                .hint("write to a database of your own"));
        }
        self.engine.require_write(session, name)?;
        let metadata = self.engine.metadata();
        mappings::check_source(inbound, metadata.catalog().database(name)?, &self.engine)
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
            // It gets only the alarms of alerts whose creators may name it.
            IntegrationSource::Alerts => {}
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
        options: SaveOptions,
    ) -> Result<Vec<String>> {
        // A check can open connections, so it needs the privilege even if nothing is saved.
        self.engine.require_create_integration(session)?;
        let (sink, filters) = (definition.sink, definition.filters());
        let may_loop = sink == SinkType::Mqtt && !filters.is_empty();
        let source = definition.inbound().map(|inbound| SourceCheck {
            id,
            origin_ns: inbound.origin_ns,
            clears_session: false,
        });
        let relies_on_default =
            definition.direction() == Direction::Sink && definition.delivery("ackStrategy").is_none();
        let check = Check {
            sink,
            configuration: configuration.clone(),
            filters: filters.to_vec(),
            mqtt_listeners: if may_loop { self.relay.listeners().await } else { Vec::new() },
            connect: options.connect,
            notes_default_strategy: options.notes_defaults && relies_on_default,
            source,
            timeout_ms: u32::try_from(self.engine.limits().integrations.check_timeout.as_millis())
                .unwrap_or(u32::MAX),
        };
        let mut warnings = tokio::select! {
            warnings = self.engine.mnode().check_integration(id, check) => {
                warnings.map_err(|error| with_own_page(error, definition.direction()))?
            }
            () = self.engine.shutting_down() => return Err(Error::of(Code::ShuttingDown)),
        };
        let reserved = filters.iter().map(Filter::as_str).filter(|filter| filter.starts_with('$'));
        warnings.extend(
            reserved
                .take(1)
                .map(|filter| format!("filter {filter:.64} matches nothing: no topic starts with $")),
        );
        warnings.extend(template_paths::notes(definition, &self.engine.metadata(), &session.user));
        Ok(warnings)
    }
}

/// The target of `definition` with what the server keeps for a source. `None` for an integration.
fn updated_inbound(stored: &Integration, definition: &Definition) -> Result<Option<Inbound>> {
    let (Some(old), Some(new)) = (&stored.inbound, definition.inbound()) else { return Ok(None) };
    let mut inbound = Inbound { origin_ns: old.origin_ns, sessions: old.sessions.clone(), ..new.clone() };
    if stored.sink == SinkType::Mqtt {
        if stored.is_spread && !definition.is_spread()? {
            return Err(invalid(
                "delivery.spread",
                "cannot be turned off, because the broker has several sessions for it",
            )
            .hint("drop the source, which ends those sessions, and create it again"));
        }
        let configuration = configuration_of(stored)?;
        inbound.retired_filters =
            retired_filters(&old.retired_filters, &configuration, &definition.configuration);
    }
    Ok(Some(inbound))
}

/// The default hint of an invalid key names the pages of sinks.
fn with_own_page(error: Error, direction: Direction) -> Error {
    let has_default_hint = error.help() == Error::of(Code::IntegrationConfig).help();
    if has_default_hint && direction == Direction::Source {
        error.hint("docs/sources lists the keys")
    } else {
        error
    }
}

fn random_id() -> IntegrationId {
    IntegrationId::from_random(random_bytes().first_chunk().copied().unwrap_or_default())
}
