//! Integrations and sources: their changes, and the rules for the topics, databases, users and consumer groups that they
//! depend on.

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::cold::ColdCollect as _;
use model::integration::{Integration, IntegrationId, SinkType};
use model::mqtt::{self, MESSAGES_TOPIC};
use model::source::Inbound;
use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

use super::{Event, GroupKey, MnodeState};

const NAME_BYTES_MAX: usize = 255;
const ADDITIONAL_INFO_BYTES_MAX: usize = 64 << 10;
const FILTERS_MAX: usize = 1_000;
/// How many dropped integrations are remembered.
const DROPPED_MAX: usize = 1_000;

/// A change of an integration, by its owner. Creating or enabling one, or changing its configuration or source, takes
/// the privilege CREATE INTEGRATION.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IntegrationChange {
    /// Adds an integration.
    Create {
        /// The mnode sets `owner`, `created_ms`, `revision`, the time in `disabled_ms` and a source's `origin_ns`.
        integration: Box<Integration>,
        /// Whether to succeed without a change if the name is taken.
        if_not_exists: bool,
        /// How many integrations may exist. 0 means no limit.
        limit: u32,
    },
    /// Replaces all but `sink`, `owner` and `created_ms`; the mnode sets the time in `disabled_ms`. `revision` is the
    /// one that the caller read, and any other gives [`Code::Conflict`]. An update without differences is a restart.
    Update(Box<Integration>),
    /// Removes an integration with its consumer groups.
    Drop {
        /// Which.
        id: IntegrationId,
    },
    /// Deletes the offsets of a disabled integration and sets `is_backlog_dropped`.
    DropBacklog {
        /// Which.
        id: IntegrationId,
        /// [`Code::Conflict`] unless it is still disabled at this revision.
        revision: u64,
    },
    /// Adds a name to the [`Inbound::sessions`] of a source. The revision stays, so the source is not restarted.
    AddSession {
        /// Which.
        id: IntegrationId,
        /// The session's name.
        name: String,
    },
}

/// A source forgets its oldest sessions beyond this number.
const SESSIONS_MAX: usize = 256;

impl MnodeState {
    fn integration(&self, id: IntegrationId) -> Result<&Arc<Integration>> {
        let found = self.integrations.iter().find(|integration| integration.id == id);
        found.ok_or_else(|| Error::with(Code::IntegrationNotExist, format_args!("id={id}")))
    }

    fn owned_integration(&self, by: &str, id: IntegrationId) -> Result<&Arc<Integration>> {
        let integration = self.integration(id)?;
        self.privileges(by).require_owner(&integration.owner).map(|()| integration)
    }

    pub(super) fn require_create_integration(&self, by: &str) -> Result<()> {
        match self.privileges(by).may_create_integrations() {
            true => Ok(()),
            false => Err(Error::of(Code::NoPrivilege).hint("ask root to grant CREATE INTEGRATION")),
        }
    }

    fn is_integration_name_taken(&self, name: &str) -> bool {
        self.integrations.iter().any(|integration| integration.name == name)
    }

    pub(super) fn check_integration(&self, by: &str, change: &IntegrationChange) -> Result<()> {
        match change {
            IntegrationChange::Create { integration, if_not_exists, limit } => {
                self.check_create_integration(by, integration, *if_not_exists, *limit)
            }
            IntegrationChange::Update(new) => self.check_update_integration(by, new),
            IntegrationChange::Drop { id } => self.owned_integration(by, *id).map(drop),
            IntegrationChange::AddSession { id, .. } => self.integration(*id).map(drop),
            IntegrationChange::DropBacklog { id, revision } => {
                let stored = self.owned_integration(by, *id)?;
                let is_current = stored.revision == *revision && stored.disabled_ms.is_some();
                if is_current { Ok(()) } else { Err(changed_meanwhile(stored)) }
            }
        }
    }

    fn check_create_integration(
        &self,
        by: &str,
        new: &Integration,
        if_not_exists: bool,
        limit: u32,
    ) -> Result<()> {
        self.require_create_integration(by)?;
        if self.is_integration_name_taken(&new.name) {
            return if if_not_exists { Ok(()) } else { Err(exists(new)) };
        }
        let group = new.id.group();
        if self.is_managed_group(&group) || self.groups.keys().any(|key| key.group == group) {
            return Err(Error::with(Code::IntegrationExists, format_args!("id={}", new.id)));
        }
        self.check_definition(by, new, None)?;
        if limit != 0 && self.integrations.len() >= limit as usize {
            return Err(Error::with(Code::IntegrationLimit, format_args!("limit={limit}")));
        }
        Ok(())
    }

    fn check_update_integration(&self, by: &str, new: &Integration) -> Result<()> {
        let stored = self.owned_integration(by, new.id)?;
        if new.revision != stored.revision {
            return Err(changed_meanwhile(stored));
        }
        if new.sink != stored.sink || new.direction() != stored.direction() {
            return Err(Error::with(Code::IntegrationType, format_args!("type={}", stored.sink)));
        }
        if new.name != stored.name && self.is_integration_name_taken(&new.name) {
            return Err(exists(new));
        }
        let target =
            |it: &Integration| it.inbound.clone().map(|inbound| Inbound { sessions: Vec::new(), ..inbound });
        let is_redefined = (&new.configuration, &new.topics, &new.filters, new.is_spread, target(new))
            != (&stored.configuration, &stored.topics, &stored.filters, stored.is_spread, target(stored));
        if is_redefined || (stored.disabled_ms.is_some() && new.disabled_ms.is_none()) {
            self.require_create_integration(by)?;
        }
        self.check_definition(by, new, Some(stored))
    }

    /// The `stored` sources need no privilege, so that an owner who has lost it can still disable the integration.
    fn check_definition(&self, by: &str, new: &Integration, stored: Option<&Integration>) -> Result<()> {
        let invalid = |what: &str, hint: String| Err(Error::with(Code::IntegrationConfig, what).hint(hint));
        if new.name.is_empty() || new.name.len() > NAME_BYTES_MAX {
            return invalid("name", format!("use a name of 1 to {NAME_BYTES_MAX} bytes"));
        }
        if new.additional_info.len() > ADDITIONAL_INFO_BYTES_MAX {
            return invalid("additionalInfo", format!("use at most {ADDITIONAL_INFO_BYTES_MAX} bytes"));
        }
        if let Some(inbound) = &new.inbound {
            return self.check_source(by, new, inbound, stored.and_then(|stored| stored.inbound.as_ref()));
        }
        if new.topics.is_empty() || new.topics.iter().cold_collect::<BTreeSet<_>>().len() != new.topics.len()
        {
            return invalid("configuration.topics", "name at least one topic, and each only once".into());
        }
        if new.filters.is_empty() && self.catalog.is_alert_sink(new) {
            return Ok(());
        }
        if new.filters.is_empty() {
            // FROM MQTT and FROM ALERTS have given no right to read the whole system topic.
            let granted =
                stored.filter(|stored| stored.filters.is_empty() && !self.catalog.is_alert_sink(stored));
            let kept = granted.map_or(&[][..], |stored| &stored.topics);
            let mut added = new.topics.iter().filter(|topic| !kept.contains(topic));
            return added.try_for_each(|topic| self.topic_to_subscribe(by, topic).map(drop));
        }
        if new.filters.len() > FILTERS_MAX || new.topics != [MESSAGES_TOPIC] {
            return invalid(
                "configuration.topicFilters",
                format!("use at most {FILTERS_MAX} filters, and no topics"),
            );
        }
        let kept = stored.map_or(&[][..], |stored| &stored.filters);
        let mut added = new.filters.iter().filter(|filter| !kept.contains(filter));
        if let Some(filter) = added.find(|filter| !self.privileges(by).may_subscribe_mqtt(&self.mqtt, filter))
        {
            return Err(Error::with(Code::NoPrivilege, format_args!("filter={:?}", filter.as_str()))
                .hint("ask root to grant MQTT SUBSCRIBE on this filter"));
        }
        if self.catalog.topic(MESSAGES_TOPIC)?.database_name != mqtt::DATABASE {
            return Err(Error::with(Code::TopicExists, MESSAGES_TOPIC)
                .hint("MQTT sources need this name for a system topic: drop the topic that has it"));
        }
        Ok(())
    }

    /// The `stored` database needs no privilege, so that an owner who has lost it can still disable the source.
    fn check_source(
        &self,
        by: &str,
        new: &Integration,
        inbound: &Inbound,
        stored: Option<&Inbound>,
    ) -> Result<()> {
        SinkType::of_source(new.sink.name())?;
        if !new.topics.is_empty() || !new.filters.is_empty() {
            return Err(Error::internal("a source with topics of this server"));
        }
        if stored.is_some_and(|stored| stored.database == inbound.database) {
            return Ok(());
        }
        let name = &inbound.database;
        if model::is_server_database(name) {
            return Err(Error::with(Code::IntegrationConfig, format_args!("{name} is a system database"))
                .hint("write to a database of your own"));
        }
        self.writable_database(by, name).map(drop)
    }

    /// A later database of the same name must not get a source's rows.
    pub(super) fn check_database_has_no_source(&self, name: &str) -> Result<()> {
        let refusal = || {
            Error::with(Code::InvalidOperation, format_args!("database {name} is written by the sources"))
                .hint("run DROP SOURCE, or ALTER SOURCE .. INTO with another database")
        };
        let writes =
            |source: &Integration| source.inbound.as_ref().is_some_and(|inbound| inbound.database == name);
        self.refuse_for_integrations(writes, refusal)
    }

    pub(super) fn apply_integration(
        &mut self,
        by: &str,
        change: &IntegrationChange,
        time_ns: i64,
    ) -> Vec<Event> {
        let now_ms = time_ns.div_euclid(1_000_000);
        let origin_ns = self.origin_ns();
        let mut events = match change {
            IntegrationChange::Create { integration, .. } => {
                if self.is_integration_name_taken(&integration.name) {
                    return vec![Event::Unchanged];
                }
                self.integrations.push(Arc::new(Integration {
                    owner: by.to_owned(),
                    created_ms: now_ms,
                    disabled_ms: integration.disabled_ms.map(|_| now_ms),
                    revision: 1,
                    inbound: integration.inbound.clone().map(|inbound| Inbound { origin_ns, ..inbound }),
                    ..(**integration).clone()
                }));
                Vec::new()
            }
            IntegrationChange::Update(new) => {
                self.revise_integration(new.id, |stored| {
                    stored.name.clone_from(&new.name);
                    stored.disabled_ms = new.disabled_ms.map(|_| stored.disabled_ms.unwrap_or(now_ms));
                    stored.topics.clone_from(&new.topics);
                    stored.filters.clone_from(&new.filters);
                    stored.is_spread = new.is_spread;
                    stored.start.clone_from(&new.start);
                    stored.start.retain(|start| new.topics.contains(&start.topic));
                    stored.is_backlog_dropped = new.is_backlog_dropped;
                    stored.configuration.clone_from(&new.configuration);
                    stored.additional_info.clone_from(&new.additional_info);
                    if let (Some(stored), Some(new)) = (&mut stored.inbound, &new.inbound) {
                        let sessions = std::mem::take(&mut stored.sessions);
                        *stored = Inbound { origin_ns: stored.origin_ns, sessions, ..new.clone() };
                    }
                });
                self.drop_managed_groups(&new.id.group(), &new.topics, "ALTER INTEGRATION", time_ns)
            }
            IntegrationChange::Drop { id } => {
                self.integrations.retain(|integration| integration.id != *id);
                if self.dropped_integrations.len() >= DROPPED_MAX {
                    self.dropped_integrations.remove(0);
                }
                self.dropped_integrations.push(*id);
                self.drop_managed_groups(&id.group(), &[], "DROP INTEGRATION", time_ns)
            }
            IntegrationChange::AddSession { id, name } => {
                if let Some(stored) = self.integrations.iter_mut().find(|stored| stored.id == *id)
                    && let Some(Inbound { sessions, .. }) = &mut Arc::make_mut(stored).inbound
                    && !sessions.contains(name)
                {
                    sessions.push(name.clone());
                    sessions.drain(..sessions.len().saturating_sub(SESSIONS_MAX));
                }
                Vec::new()
            }
            IntegrationChange::DropBacklog { id, .. } => {
                self.revise_integration(*id, |stored| stored.is_backlog_dropped = true);
                self.drop_managed_groups(&id.group(), &[], "the clean-up of disabled integrations", time_ns)
            }
        };
        events.push(Event::Catalog);
        events
    }

    fn revise_integration(&mut self, id: IntegrationId, edit: impl FnOnce(&mut Integration)) {
        if let Some(stored) = self.integrations.iter_mut().find(|stored| stored.id == id) {
            let stored = Arc::make_mut(stored);
            stored.revision = stored.revision.saturating_add(1);
            edit(stored);
        }
    }

    /// Removes the group of an integration or a queue from every topic but the `kept` ones.
    pub(super) fn drop_managed_groups(
        &mut self,
        group: &str,
        kept: &[String],
        cause: &str,
        time_ns: i64,
    ) -> Vec<Event> {
        let catalog = Arc::clone(&self.catalog);
        let mut events = Vec::new();
        for topic in catalog.topics().filter(|topic| !kept.contains(&topic.name)) {
            let key = GroupKey { topic: topic.id, group: group.to_owned() };
            events.extend(self.remove_group(key, topic.database, cause, time_ns).unwrap_or_default());
        }
        events
    }

    /// Whether the group belongs to an existing or recently dropped integration or queue. Any other `_ie.UUID` is a
    /// client's.
    pub(crate) fn is_managed_group(&self, group: &str) -> bool {
        self.is_queue_group(group)
            || IntegrationId::of_group(group).is_some_and(|id| {
                self.integrations.iter().any(|integration| integration.id == id)
                    || self.dropped_integrations.contains(&id)
            })
    }

    /// Keeps an executor that has not yet heard of a change from recreating a group that the change removed.
    pub(super) fn check_managed_subscribe(&self, group: &str, topics: &[String]) -> Result<()> {
        let Some(id) = IntegrationId::of_group(group).filter(|_| self.is_managed_group(group)) else {
            return self.check_queue_subscribe(group, topics);
        };
        let integration = self.integration(id).map_err(|error| {
            error.hint("this group belonged to an integration that was dropped: use another group")
        })?;
        if integration.disabled_ms.is_some() {
            return Err(Error::with(Code::IntegrationDisabled, format_args!("id={id}")));
        }
        match topics.iter().find(|topic| !integration.topics.contains(topic)) {
            Some(topic) => {
                Err(Error::with(Code::ManagedGroup, format_args!("it does not read topic={topic}")))
            }
            None => Ok(()),
        }
    }

    /// Fails for the group of an existing integration or queue.
    pub(super) fn check_unmanaged(&self, group: &str) -> Result<()> {
        if let Some(queue) = self.rules().queue_of_group(group) {
            return Err(Error::with(Code::ManagedGroup, format_args!("queue={}", queue.name)));
        }
        match IntegrationId::of_group(group).and_then(|id| self.integration(id).ok()) {
            Some(integration) => {
                Err(Error::with(Code::ManagedGroup, format_args!("integration={}", integration.name)))
            }
            None => Ok(()),
        }
    }

    /// Fails with `refusal` and the names of the integrations that `which` selects, if there are any.
    pub(super) fn refuse_for_integrations(
        &self,
        which: impl Fn(&Integration) -> bool,
        refusal: impl FnOnce() -> Error,
    ) -> Result<()> {
        let selected = self.integrations.iter().filter(|integration| which(integration));
        let mut names = selected.map(|integration| integration.name.as_str()).peekable();
        if names.peek().is_none() { Ok(()) } else { Err(refusal().naming(names)) }
    }
}

fn exists(integration: &Integration) -> Error {
    Error::with(Code::IntegrationExists, &integration.name)
}

fn changed_meanwhile(integration: &Integration) -> Error {
    Error::with(
        Code::Conflict,
        format_args!("another statement has changed integration={}", integration.name),
    )
}
