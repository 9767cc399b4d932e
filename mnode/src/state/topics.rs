//! CREATE, RELOAD and DROP TOPIC, DROP CONSUMER GROUP.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::alert::{Alert, EVENTS_TOPIC, name_of_topic};
use model::cold::ColdCollect as _;
use model::{Code, DatabaseId, EXECUTOR_DATABASE, Error, Result, TopicId};

use super::settings::TOPICS_MAX;
use super::{Consumer, ConsumerState, Event, GroupKey, IntentKind, MnodeState, RemovalReason, alerts};
use crate::spec::{Access, DropGroupSpec, DropTopicSpec, ReloadSpec, TopicKind, TopicMeta, TopicSpec};
use crate::vnode_control::{TopicDdl, TopicInfo};

pub(super) const NAME_BYTES_MAX: usize = 192;

impl MnodeState {
    /// The topic of MQTT messages, the logs of queues and the topics of alerts do not count against the topic limit.
    fn is_system_topic(&self, name: &str, database: &str) -> bool {
        (name == model::mqtt::MESSAGES_TOPIC && database == model::mqtt::DATABASE)
            || self.is_queue_log(name, database)
            || (name == EVENTS_TOPIC && database == EXECUTOR_DATABASE)
            || name_of_topic(name).is_some()
    }

    /// The order of the checks decides which error a client sees, and follows TDengine.
    pub(super) fn check_create_topic(&self, by: &str, spec: &TopicSpec) -> Result<()> {
        if spec.name.is_empty() || spec.name.len() > NAME_BYTES_MAX {
            return Err(Error::with(Code::InvalidIdentifier, &spec.name));
        }
        let taken = self.catalog.topic(&spec.name).ok();
        let exists = || Error::with(Code::TopicExists, &spec.name);
        if taken.is_some_and(|topic| self.privileges(by).sees_topic(topic)) {
            return if spec.if_not_exists { Ok(()) } else { Err(exists()) };
        }
        let database = self.privileges(by).database(&spec.database)?;
        if database.info.options.wal.retention_period_s == 0
            && !alerts::is_query_alert(&spec.name, &spec.definition)
        {
            return Err(Error::of(Code::WalRetentionZero));
        }
        let being_made = self.intents.values().filter_map(|i| match &i.kind {
            IntentKind::Topic(TopicDdl::Create(topic)) if !i.undo => Some(topic),
            _ => None,
        });
        if being_made.clone().any(|t| t.name == spec.name) {
            return Err(Error::of(Code::Conflict));
        }
        if name_of_topic(&spec.name).is_some() {
            self.check_alert_room(by, database, self.catalog.topics().chain(being_made.clone()))?;
        }
        let is_counted = |topic: &&Arc<TopicInfo>| !self.is_system_topic(&topic.name, &topic.database_name);
        let topics = self.catalog.topics().chain(being_made).filter(is_counted).count();
        if i64::try_from(topics).unwrap_or(i64::MAX) >= self.setting(TOPICS_MAX)
            && !self.is_system_topic(&spec.name, &spec.database)
        {
            return Err(self.naming_topics(
                by,
                self.catalog.topics().filter(is_counted),
                Error::of(Code::TopicLimit),
            ));
        }
        self.require_access(by, database, Access { read: true, write: false })?;
        // Names are one space for all: who may make topics learns that one is taken, and nothing more of it.
        if taken.is_some() {
            return Err(exists());
        }
        if !self.has_stored_level() && self.kafka.mapping(&spec.name).is_some() {
            return Err(Error::with(Code::KafkaMappingExists, &spec.name));
        }
        if matches!(spec.kind, TopicKind::Query { .. }) && spec.meta != TopicMeta::Without {
            return Err(Error::of(Code::TopicOptionInvalid));
        }
        if let TopicKind::Stable(stable) = &spec.kind {
            database.stable(stable)?;
        }
        self.check_free(database.info.id)
    }

    pub(super) fn apply_create_topic(&mut self, by: &str, spec: &TopicSpec, time_ns: i64) -> Vec<Event> {
        if self.catalog.topic(&spec.name).is_ok() {
            return vec![Event::Unchanged];
        }
        let Ok(database) = self.catalog.database(&spec.database) else { return Vec::new() };
        let stable = match &spec.kind {
            TopicKind::Stable(name) => database.stable(name).ok().map(|s| s.uid),
            _ => None,
        };
        let topic = Arc::new(TopicInfo {
            id: TopicId(self.counters.topic),
            name: spec.name.clone(),
            database: database.info.id,
            database_name: database.info.name.clone(),
            kind: spec.kind.clone(),
            stable,
            meta: spec.meta,
            sql: spec.sql.clone(),
            schema_json: spec.schema_json.clone(),
            definition: spec.definition.clone(),
            definition_version: 1,
            creator: by.to_owned(),
            create_time_ns: time_ns,
        });
        self.counters.topic += 1;
        self.log_intent(topic.database, IntentKind::Topic(TopicDdl::Create(topic)), time_ns)
    }

    pub(super) fn check_reload_topic(&self, by: &str, spec: &ReloadSpec) -> Result<()> {
        let topic = match self.privileges(by).topic(&spec.name) {
            Err(_) if spec.if_exists => return Ok(()),
            found => found?,
        };
        self.privileges(by).require_owner(&topic.creator)?;
        if !matches!(topic.kind, TopicKind::Query { .. }) {
            return Err(Error::of(Code::TopicOptionInvalid).hint(
                "only AS SELECT topics can be reloaded; other topics always follow the current schema",
            ));
        }
        if topic.database_name != spec.database {
            return Err(Error::with(
                Code::TopicOptionInvalid,
                format_args!("topic {} reads database {}", topic.name, topic.database_name),
            ));
        }
        self.check_free(topic.database)?;
        if self.is_alert_reload(topic) { alerts::check_unchanged(topic, &spec.definition) } else { Ok(()) }
    }

    pub(super) fn apply_reload_topic(&mut self, by: &str, spec: &ReloadSpec, time_ns: i64) -> Vec<Event> {
        let Ok(topic) = self.privileges(by).topic(&spec.name) else { return vec![Event::Unchanged] };
        let mut topic = (**topic).clone();
        // CREATE OR REPLACE ALERT makes its user the owner, and PAUSE ALERT does not.
        if self.is_alert_reload(&topic)
            && Alert::in_definition(&spec.definition).is_some_and(|it| it.owner == by)
        {
            by.clone_into(&mut topic.creator);
        }
        topic.kind = TopicKind::Query { of_stable: spec.of_stable };
        topic.sql.clone_from(&spec.sql);
        topic.schema_json.clone_from(&spec.schema_json);
        topic.definition.clone_from(&spec.definition);
        topic.definition_version = topic.definition_version.saturating_add(1);
        self.log_intent(topic.database, IntentKind::Topic(TopicDdl::Reload(Arc::new(topic))), time_ns)
    }

    pub(super) fn check_drop_topic(&self, by: &str, spec: &DropTopicSpec) -> Result<()> {
        let topic = match self.privileges(by).topic(&spec.name) {
            Err(_) if spec.if_exists => return Ok(()),
            found => found?,
        };
        // Otherwise a reader could hold the WAL and block DROP against the owner of the database.
        let owns_database = self
            .catalog
            .database_by_id(topic.database)
            .is_some_and(|database| self.privileges(by).require_owner(&database.creator).is_ok());
        let is_exempt = (owns_database && self.is_readers_alert(topic))
            || self.may_drop_reader(by, &topic.database_name, &topic.creator);
        if !is_exempt {
            self.privileges(by).require_owner(&topic.creator)?;
        }
        let refusal = || {
            Error::with(Code::TopicInUse, &topic.name)
                .about("is read by the integrations")
                .hint("run DROP INTEGRATION, or ALTER INTEGRATION .. FROM TOPIC with other topics")
        };
        self.refuse_for_integrations(|integration| integration.topics.contains(&topic.name), refusal)?;
        self.check_topic_has_no_queue(&topic.name)?;
        if !spec.force {
            let subscribed = self.consumers.values().filter(|c| c.concerns(topic.id));
            let mut groups: BTreeSet<&str> = subscribed.map(|c| c.group.as_str()).cold_collect();
            let code = if groups.is_empty() { Code::TopicRebalancing } else { Code::TopicInUse };
            groups.extend(
                self.groups_of(topic.id).filter(|(_, g)| g.is_used()).map(|(key, _)| key.group.as_str()),
            );
            if !groups.is_empty() {
                return Err(Error::with(code, &topic.name).about("is in use by the groups").naming(groups));
            }
        }
        self.check_free(topic.database)
    }

    /// Topic, groups and (with FORCE) consumers are out of sight at once; the vgroups' offsets follow.
    pub(super) fn apply_drop_topic(&mut self, by: &str, spec: &DropTopicSpec, time_ns: i64) -> Vec<Event> {
        let Ok(topic) = self.privileges(by).topic(&spec.name).cloned() else { return vec![Event::Unchanged] };
        let hint = "create the topic again and subscribe, or subscribe to other topics";
        let cause = format!("DROP TOPIC FORCE topic={}", topic.name);
        let mut events = Vec::from_iter(spec.keeps_other_topics.then(|| self.take_topic(topic.id, None)));
        events.extend(self.drop_consumers(&cause, hint, |c| c.concerns(topic.id)));
        self.groups.retain(|key, _| key.topic != topic.id);
        self.prune_kafka_generations();
        self.forget_kafka_groups(|key| key.topic == topic.id);
        self.catalog_mut().remove_topic(topic.id);
        self.forget_rights(Some(topic.id), None);
        events.extend(self.log_intent(topic.database, IntentKind::Topic(TopicDdl::Drop(topic.id)), time_ns));
        events.push(Event::Catalog);
        events
    }

    pub(super) fn check_drop_group(&self, by: &str, spec: &DropGroupSpec) -> Result<()> {
        // Of a topic that is not there no group is.
        let DropGroupSpec { group: name, topic, .. } = spec;
        let missing = || {
            Error::with(Code::GroupNotExist, name)
                .hint(format!("topic {topic} has no such group: SHOW SUBSCRIPTIONS lists the groups"))
        };
        let no_topic = || {
            Error::with(Code::GroupNotExist, name)
                .hint(format!("there is no topic {topic}: SHOW TOPICS lists the topics"))
        };
        let topic = match self.privileges(by).topic(&spec.topic) {
            Err(_) if spec.if_exists => return Ok(()),
            Err(error) if error.code() == Code::TopicNotExist => return Err(no_topic()),
            found => found?,
        };
        // Before the group is looked up: whether there is one is the owner's to know.
        self.privileges(by).require_owner(&topic.creator)?;
        self.check_unmanaged(name)?;
        let key = GroupKey { topic: topic.id, group: spec.group.clone() };
        let group = match self.groups.get(&key) {
            // A program that drops its group must not fail because the group was removed first.
            None if spec.if_exists || self.removed_groups.contains(&key) => return Ok(()),
            found => found.ok_or_else(missing)?,
        };
        let user = |c: &&super::Consumer| c.group == spec.group && c.concerns(topic.id);
        if !spec.force && (group.is_used() || self.consumers.values().any(|c| user(&c))) {
            return Err(
                Error::with(Code::GroupInUse, &spec.group).about(format_args!("on topic {}", topic.name))
            );
        }
        self.check_free(topic.database)
    }

    pub(super) fn apply_drop_group(&mut self, by: &str, spec: &DropGroupSpec, time_ns: i64) -> Vec<Event> {
        let Ok(topic) = self.privileges(by).topic(&spec.topic).cloned() else {
            return vec![Event::Unchanged];
        };
        let key = GroupKey { topic: topic.id, group: spec.group.clone() };
        self.removed_groups.retain(|removed| *removed != key);
        let is_sparing = spec.keeps_other_topics && self.groups.contains_key(&key);
        let spared = is_sparing.then(|| self.take_topic(topic.id, Some(&spec.group)));
        let removed = self.remove_group(key, topic.database, "DROP CONSUMER GROUP FORCE", time_ns);
        removed.map_or_else(|| vec![Event::Unchanged], |removed| spared.into_iter().chain(removed).collect())
    }

    /// Takes `topic` from the consumers that also read others, in `group` or in all groups. One whose subscription is
    /// changing is left out, because it waits for an assignment with all the topics that it asked for.
    fn take_topic(&mut self, topic: TopicId, group: Option<&str>) -> Event {
        let mut changed = BTreeSet::new();
        for consumer in self.consumers.values_mut().filter(|c| group.is_none_or(|group| c.group == group)) {
            if consumer.state() == ConsumerState::Ready
                && consumer.target.len() > 1
                && consumer.target.remove(&topic)
            {
                consumer.topics.remove(&topic);
                consumer.shown.remove(&topic);
                consumer.epoch += 1;
                changed.insert(consumer.id);
            }
        }
        Event::Assigned(changed)
    }

    /// Removes a group with its consumers, and has the vnodes delete its offsets. `None` if there is no such group.
    pub(super) fn remove_group(
        &mut self,
        key: GroupKey,
        database: DatabaseId,
        cause: &str,
        time_ns: i64,
    ) -> Option<Vec<Event>> {
        self.groups.remove(&key)?;
        self.prune_kafka_generations();
        let hint = "subscribe again; the new group starts at auto.offset.reset";
        let cause = format!("{cause} topic={}", self.topic_name(key.topic));
        let is_user = |c: &Consumer| c.group == key.group && c.concerns(key.topic);
        let mut events = self.drop_consumers(&cause, hint, is_user);
        events.extend(self.forget_kafka_groups(|listed| *listed == key).then_some(Event::Catalog));
        events.extend(self.log_intent(database, IntentKind::DropGroup { key }, time_ns));
        Some(events)
    }

    /// Deletes consumers that a statement takes the ground from; each is told which one.
    fn drop_consumers(&mut self, cause: &str, hint: &str, which: impl Fn(&Consumer) -> bool) -> Vec<Event> {
        let reason = |consumer: &Consumer| {
            let why = format!("removed by {cause} group={}", consumer.group);
            let error = Error::with(Code::ConsumerNotExist, why).hint(hint);
            (consumer.id, RemovalReason { user: consumer.user.clone(), error })
        };
        let dropped: BTreeMap<_, _> = self.consumers.values().filter(|c| which(c)).map(reason).cold_collect();
        let ids = dropped.keys().copied().cold_collect();
        let mut events = vec![Event::Dropped(dropped)];
        events.extend(self.delete_consumers(&ids));
        events
    }

    pub(super) fn finish_topic(&mut self, ddl: TopicDdl) -> Vec<Event> {
        match ddl {
            TopicDdl::Create(mut topic) => {
                let creator = self.owner_of(topic.creator.clone());
                Arc::make_mut(&mut topic).creator = creator;
                self.catalog_mut().put_topic(topic);
                Vec::new()
            }
            TopicDdl::Reload(mut topic) => {
                if self.is_alert_reload(&topic) {
                    let creator = self.owner_of(topic.creator.clone());
                    Arc::make_mut(&mut topic).creator = creator;
                }
                let id = topic.id;
                self.catalog_mut().put_topic(topic);
                self.bump_members(id)
            }
            TopicDdl::Drop(_) => Vec::new(),
        }
    }
}
