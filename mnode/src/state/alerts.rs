//! The rules for the topics of alerts. An alert is stored as a query topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::alert::{ALERTS_MAX, Alert, EVENTS_TOPIC, REPLACED_VERSION, name_of_topic};
use model::integration::Integration;
use model::{Code, DatabaseId, EXECUTOR_DATABASE, Error, Result, TopicId, Version, VgroupId};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::privileges::Privileges;
use super::{Catalog, Database, Event, Metadata, MnodeState, ROOT};
use crate::spec::DropTopicSpec;
use crate::vnode_control::TopicInfo;

/// A copy of the offsets in an alert's checkpoint, for WAL retention. The alert itself never reads it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertOffsets {
    /// The next version to read.
    pub by_vgroup: BTreeMap<VgroupId, Version>,
}

impl Catalog {
    /// Whether the integration reads only the server's topic of alert events. That takes no SUBSCRIBE, because the executor
    /// passes on only the events that are addressed to it.
    pub(crate) fn is_alert_sink(&self, integration: &Integration) -> bool {
        integration.topics == [EVENTS_TOPIC]
            && self
                .topic(EVENTS_TOPIC)
                .is_ok_and(|topic| topic.database_name == EXECUTOR_DATABASE && topic.creator == ROOT)
    }
}

impl Metadata {
    /// Whether the topic is an alert whose owner lacks WRITE on its database, or was dropped. Such an alert blocks no
    /// statement of other users.
    #[must_use]
    pub fn is_readers_alert(&self, topic: &TopicInfo) -> bool {
        is_readers_alert(topic, self.privileges(&topic.creator))
    }
}

fn is_readers_alert(topic: &TopicInfo, creator: Privileges<'_>) -> bool {
    let may_write =
        || creator.catalog.database_by_id(topic.database).is_some_and(|it| creator.access(it).write);
    let has_lost_owner =
        || Alert::in_definition(&topic.definition).is_some_and(|it| it.owner != topic.creator);
    name_of_topic(&topic.name).is_some() && (!may_write() || has_lost_owner())
}

/// Whether a topic with this name and definition is an alert on a query, which reads no WAL.
pub(super) fn is_query_alert(name: &str, definition: &str) -> bool {
    // Most definitions need not be parsed.
    name_of_topic(name).is_some()
        && definition.contains("\"every_ms\"")
        && Alert::in_definition(definition).is_some_and(|alert| alert.query.is_some())
}

impl MnodeState {
    /// As [`Metadata::is_readers_alert`], but never for a record from before format 11.
    pub(super) fn is_readers_alert(&self, topic: &TopicInfo) -> bool {
        self.has_stored_level() && is_readers_alert(topic, self.privileges(&topic.creator))
    }

    /// Whether the topic is an alert that is dropped with its database. An integration or a queue that reads the topic
    /// prevents that.
    pub(super) fn is_dropped_with_database(&self, topic: &TopicInfo) -> bool {
        self.is_readers_alert(topic)
            && !self.integrations.iter().any(|integration| integration.topics.contains(&topic.name))
            && self.check_topic_has_no_queue(&topic.name).is_ok()
    }

    /// `by` owns the database.
    pub(super) fn drop_alerts_with(&mut self, by: &str, database: DatabaseId, time_ns: i64) -> Vec<Event> {
        let alerts = self.catalog.topics_of(database).filter(|topic| self.is_dropped_with_database(topic));
        let mut events = Vec::new();
        for topic in Vec::from_iter(alerts.map(|topic| topic.id)) {
            events.extend(self.apply_drop_alert(by, topic, time_ns));
        }
        events
    }

    pub(super) fn check_drop_alert(&self, by: &str, topic: TopicId, definition_version: u32) -> Result<()> {
        let found = self.catalog.topic_by_id(topic).filter(|it| it.definition_version == definition_version);
        self.check_drop_topic(by, &drop_spec(found.ok_or_else(changed_meanwhile)?))
    }

    pub(super) fn apply_drop_alert(&mut self, by: &str, topic: TopicId, time_ns: i64) -> Vec<Event> {
        let Some(found) = self.catalog.topic_by_id(topic) else { return vec![Event::Unchanged] };
        let spec = drop_spec(found);
        self.apply_drop_topic(by, &spec, time_ns)
    }

    /// Checks that `by` may add an alert on `database` to those among `topics`.
    pub(super) fn check_alert_room<'a>(
        &self,
        by: &str,
        database: &Database,
        topics: impl Iterator<Item = &'a Arc<TopicInfo>>,
    ) -> Result<()> {
        let mut alerts = Vec::from_iter(topics.filter(|topic| name_of_topic(&topic.name).is_some()));
        // The upper bound holds however often WRITE is granted and revoked.
        if (ALERTS_MAX..2 * ALERTS_MAX).contains(&alerts.len()) && self.privileges(by).access(database).write
        {
            alerts.retain(|topic| !self.is_readers_alert(topic));
        }
        if alerts.len() < ALERTS_MAX {
            return Ok(());
        }
        Err(Error::with(Code::RuleLimit, format_args!("alerts_max={ALERTS_MAX}"))
            .hint("drop an alert; one alert on a super table covers all its child tables"))
    }

    /// Whether reloading the topic changes an alert. Before format 11 it was a reload like any other.
    pub(super) fn is_alert_reload(&self, topic: &TopicInfo) -> bool {
        self.has_stored_level() && name_of_topic(&topic.name).is_some()
    }

    /// Whether storing these offsets would change nothing.
    pub(crate) fn has_alert_offsets(&self, topic: TopicId, offsets: &AlertOffsets) -> bool {
        self.alert_offsets.get(&topic) == Some(offsets)
    }

    /// Has no event, like the checkpoint of a stream.
    pub(super) fn apply_checkpoint_alerts(
        &mut self,
        offsets: &BTreeMap<TopicId, AlertOffsets>,
    ) -> Vec<Event> {
        self.alert_offsets.extend(offsets.clone());
        self.alert_offsets.retain(|topic, _| self.catalog.topic_by_id(*topic).is_some());
        Vec::new()
    }

    /// Fails with `code` if any of `topics` is an alert. It names those of `by` and counts the others.
    pub(super) fn refuse_for_alerts(&self, by: &str, topics: &[&Arc<TopicInfo>], code: Code) -> Result<()> {
        let privileges = self.privileges(by);
        let alerts = topics
            .iter()
            .filter_map(|topic| Some((name_of_topic(&topic.name)?, privileges.sees_topic(topic))));
        let (seen, hidden): (Vec<_>, Vec<_>) = alerts.partition(|(_, is_seen)| *is_seen);
        if seen.is_empty() && hidden.is_empty() {
            return Ok(());
        }
        let error = Error::text(code, "the database is watched by the alerts:")
            .naming(seen.into_iter().map(|(name, _)| name))
            .hint("run DROP ALERT first");
        Err(match hidden.len() {
            0 => error,
            count => error.about(format_args!("({count} not visible to you: ask their owners or root)")),
        })
    }
}

/// Fails with [`Code::RuleExists`] unless `definition` was made from the present one of the alert. The mnode would submit
/// it again after a [`Code::Conflict`].
pub(super) fn check_unchanged(topic: &TopicInfo, definition: &str) -> Result<()> {
    let id = |definition: &str| Alert::in_definition(definition).map(|alert| alert.id);
    let replaced =
        serde_json::from_str::<Value>(definition).ok().and_then(|it| it.get(REPLACED_VERSION)?.as_u64());
    if replaced == Some(u64::from(topic.definition_version)) && id(definition) == id(&topic.definition) {
        return Ok(());
    }
    Err(changed_meanwhile())
}

fn changed_meanwhile() -> Error {
    Error::text(Code::RuleExists, "another statement has changed the alert").hint("repeat the statement")
}

fn drop_spec(topic: &TopicInfo) -> DropTopicSpec {
    DropTopicSpec { name: topic.name.clone(), if_exists: true, force: true, keeps_other_topics: true }
}
