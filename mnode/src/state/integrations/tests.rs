mod alerts;
mod limits_and_privileges;
mod service_readers;
mod sources;

use model::integration::{SecretJson, StartOffset};
use model::{ConsumerId, DatabaseOptions, Version, VgroupId};

use super::*;
use crate::spec::{
    Access, ConsumerParameters, ConsumerSpec, DatabaseSpec, DropGroupSpec, DropTopicSpec, Grant, TopicKind,
    TopicMeta, TopicSpec,
};
use crate::state::{
    Command, IntentKind, Metadata, MqttAccess, MqttChange, MqttGrant, MqttGrantee, ROOT, Snapshot, settings,
};

/// A state with the topics `t` and `u` in one database, and the user `ann`. Each command takes a millisecond.
pub(crate) struct Fixture(pub(crate) MnodeState);

impl Fixture {
    pub(crate) fn new() -> Self {
        let mut fixture = Self(MnodeState::default());
        let options = DatabaseOptions::default();
        let spec = DatabaseSpec { name: "d".into(), if_not_exists: false, options };
        for command in [
            Command::Bootstrap { root_hash: "h".into() },
            Command::CreateUser {
                by: ROOT.into(),
                name: "ann".into(),
                hash: "h".into(),
                sysinfo: true,
                createdb: false,
            },
            Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() },
            create_topic("t"),
            create_topic("u"),
        ] {
            fixture.finish(command).unwrap();
        }
        fixture
    }

    /// Runs a command and finishes its intents.
    pub(crate) fn finish(&mut self, command: Command) -> Result<()> {
        self.run(command)?;
        while let Some(&id) = self.0.intents.keys().next() {
            self.run(Command::FinishIntent { id })?;
        }
        Ok(())
    }

    /// Creates the database and the topic of MQTT messages.
    pub(crate) fn create_mqtt_topic(&mut self) {
        let options = DatabaseOptions::default();
        let spec = DatabaseSpec { name: mqtt::DATABASE.into(), if_not_exists: false, options };
        self.finish(Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() }).unwrap();
        self.finish(create_topic_on(MESSAGES_TOPIC, mqtt::DATABASE)).unwrap();
    }

    /// Gives or takes ann's MQTT SUBSCRIBE grant.
    pub(crate) fn set_mqtt_grant(&mut self, filter: &str, is_held: bool) {
        let grantee = MqttGrantee::User("ann".into());
        let grant = MqttGrant { access: MqttAccess::Subscribe, filter: filter.parse().unwrap() };
        let change = if is_held {
            MqttChange::Grant { grantee, grant }
        } else {
            MqttChange::Revoke { grantee, grant }
        };
        self.run(Command::Mqtt { by: ROOT.into(), change }).unwrap();
    }

    pub(crate) fn run(&mut self, command: Command) -> Result<()> {
        let (version, mut before) = (self.0.applied.next(), self.0.clone());
        let command = Command::decode(&command.encode()).unwrap();
        let time_ns = i64::try_from(version.0).unwrap() * 1_000_000;
        let [Event::Refused(error)] = &self.0.apply(version, &command, time_ns)[..] else { return Ok(()) };
        before.applied = version;
        assert_eq!(self.0, before, "a refused command changes nothing");
        Err(error.clone())
    }

    pub(crate) fn metadata(&self) -> Metadata {
        Metadata::of(&self.0)
    }

    fn change(&mut self, by: &str, change: IntegrationChange) -> Result<()> {
        self.run(Command::Integration { by: by.into(), change })
    }

    pub(crate) fn create(&mut self, by: &str, integration: Integration) -> Result<()> {
        self.change(by, create(integration))
    }

    pub(crate) fn update(&mut self, by: &str, n: u8, edit: impl FnOnce(&mut Integration)) -> Result<()> {
        let mut integration = self.stored(n);
        edit(&mut integration);
        self.change(by, IntegrationChange::Update(Box::new(integration)))
    }

    pub(crate) fn grant_ann(&mut self, grant: Grant) {
        self.run(Command::Grant { by: ROOT.into(), user: "ann".into(), grant }).unwrap();
    }

    pub(crate) fn revoke_ann(&mut self, grant: Grant) {
        self.run(Command::Revoke { by: ROOT.into(), user: "ann".into(), grant }).unwrap();
    }

    /// Integration 1, owned by `ann`.
    pub(crate) fn create_as_ann(&mut self) {
        self.grant_ann(Grant::CreateIntegration);
        self.grant_ann(Grant::Subscribe("t".into()));
        self.create("ann", integration(1)).unwrap();
    }

    fn stored(&self, n: u8) -> Integration {
        (**self.0.integration(id(n)).unwrap()).clone()
    }

    fn subscribe(&mut self, consumer: u64, group: &str, topics: &[&str]) -> Result<()> {
        let consumer = ConsumerSpec {
            id: ConsumerId(consumer),
            group: group.into(),
            client_id: String::new(),
            user: ROOT.into(),
            host: String::new(),
            end_point: String::new(),
            parameters: ConsumerParameters::default(),
        };
        self.run(Command::Subscribe { consumer, topics: names(topics) })
    }

    /// The topics on which the group of integration 1 exists, and those from which it is being removed.
    fn groups(&self) -> (Vec<String>, Vec<String>) {
        let topic = |key: &GroupKey| (key.group == id(1).group()).then(|| self.0.topic_name(key.topic));
        let dropped = self.0.intents().filter_map(|intent| match &intent.kind {
            IntentKind::DropGroup { key } => topic(key),
            _ => None,
        });
        (self.0.groups.keys().filter_map(topic).collect(), dropped.collect())
    }
}

pub(crate) const fn id(n: u8) -> IntegrationId {
    IntegrationId([n; 16])
}

pub(crate) fn integration(n: u8) -> Integration {
    Integration {
        id: id(n),
        name: format!("hook{n}"),
        sink: SinkType::Http,
        owner: "ignored".into(),
        created_ms: -1,
        disabled_ms: None,
        revision: 77,
        topics: names(&["t"]),
        filters: Vec::new(),
        is_spread: false,
        start: Vec::new(),
        is_backlog_dropped: false,
        configuration: SecretJson("{}".into()),
        additional_info: String::new(),
        inbound: None,
    }
}

pub(crate) fn source(n: u8, database: &str) -> Integration {
    let inbound = Some(Inbound { database: database.into(), ..Inbound::default() });
    Integration { sink: SinkType::Mqtt, topics: Vec::new(), inbound, ..integration(n) }
}

pub(crate) fn write_on_d() -> Grant {
    Grant::Database { name: Some("d".into()), access: Access { read: false, write: true } }
}

pub(crate) fn create(integration: Integration) -> IntegrationChange {
    IntegrationChange::Create { integration: Box::new(integration), if_not_exists: false, limit: 0 }
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn create_topic(name: &str) -> Command {
    create_topic_on(name, "d")
}

pub(crate) fn create_topic_on(name: &str, database: &str) -> Command {
    let spec = TopicSpec {
        name: name.into(),
        if_not_exists: false,
        database: database.into(),
        kind: TopicKind::Database,
        meta: TopicMeta::Without,
        sql: String::new(),
        schema_json: None,
        definition: String::new(),
    };
    Command::CreateTopic { by: ROOT.into(), spec }
}

fn drop_topic(name: &str) -> Command {
    Command::DropTopic {
        by: ROOT.into(),
        spec: DropTopicSpec { name: name.into(), if_exists: false, force: true, keeps_other_topics: true },
    }
}

fn code(result: Result<()>) -> Code {
    result.unwrap_err().code()
}

#[test]
fn integrations_keep_their_creation_order_through_a_snapshot() {
    let mut db = Fixture::new();
    db.create(ROOT, integration(9)).unwrap();
    db.create(ROOT, Integration { disabled_ms: Some(0), ..integration(2) }).unwrap();
    let now_ms = i64::try_from(db.0.applied.0).unwrap();
    let stamped = Integration { owner: ROOT.into(), created_ms: now_ms, revision: 1, ..integration(2) };
    assert_eq!(db.stored(2), Integration { disabled_ms: Some(now_ms), ..stamped });
    assert_eq!(db.metadata().version(), db.0.applied);

    let bytes = Snapshot { checkpoint: raft::Checkpoint::default(), state: db.0.clone() }.encode();
    let state = Snapshot::decode(&bytes).unwrap().state;
    assert_eq!(state, db.0);
    let metadata = Metadata::of(&state);
    assert_eq!(metadata.integrations().map(|i| i.id).collect::<Vec<_>>(), [id(9), id(2)]);
    assert_eq!(metadata.integration("hook2"), metadata.integration_by_id(id(2)));
}

#[test]
fn invalid_duplicate_and_surplus_integrations_are_refused() {
    let mut db = Fixture::new();
    db.create(ROOT, integration(1)).unwrap();
    for (refused, expected) in [
        (Integration { name: "hook1".into(), ..integration(2) }, Code::IntegrationExists),
        (Integration { id: id(1), ..integration(2) }, Code::IntegrationExists),
        (Integration { name: String::new(), ..integration(2) }, Code::IntegrationConfig),
        (Integration { name: "n".repeat(256), ..integration(2) }, Code::IntegrationConfig),
        (Integration { additional_info: "n".repeat(65_537), ..integration(2) }, Code::IntegrationConfig),
        (Integration { topics: Vec::new(), ..integration(2) }, Code::IntegrationConfig),
        (Integration { topics: names(&["t", "t"]), ..integration(2) }, Code::IntegrationConfig),
        (Integration { topics: names(&["t", "missing"]), ..integration(2) }, Code::TopicNotExist),
    ] {
        assert_eq!(code(db.create(ROOT, refused)), expected);
    }
    let limited = |integration, limit| IntegrationChange::Create {
        integration: Box::new(integration),
        if_not_exists: true,
        limit,
    };
    assert_eq!(code(db.change(ROOT, limited(integration(2), 1))), Code::IntegrationLimit);
    db.change(ROOT, limited(Integration { name: "hook1".into(), ..integration(2) }, 1)).unwrap();
    assert_eq!(db.0.integrations.len(), 1);
    db.change(ROOT, limited(integration(2), 2)).unwrap();
    assert_eq!(code(db.update(ROOT, 2, |i| i.name = "hook1".into())), Code::IntegrationExists);
}

#[test]
fn creation_needs_both_privileges() {
    let mut db = Fixture::new();
    let by_ann = Command::Grant { by: "ann".into(), user: "ann".into(), grant: Grant::CreateIntegration };
    assert_eq!(code(db.run(by_ann)), Code::NoPrivilege);
    for alone in [Grant::CreateIntegration, Grant::Subscribe("t".into())] {
        db.grant_ann(alone.clone());
        assert_eq!(code(db.create("ann", integration(1))), Code::NoPrivilege);
        db.revoke_ann(alone);
    }
    db.create_as_ann();
    assert_eq!(db.stored(1).owner, "ann");
}

#[test]
fn only_the_owner_and_root_change_an_integration() {
    let mut db = Fixture::new();
    db.create_as_ann();
    db.create(ROOT, integration(2)).unwrap();
    assert_eq!(code(db.update("ann", 2, |_| ())), Code::NoPrivilege);
    assert_eq!(code(db.change("ann", IntegrationChange::Drop { id: id(2) })), Code::NoPrivilege);
    assert_eq!(code(db.update("ann", 1, |i| i.topics.push("u".into()))), Code::NoPrivilege);

    db.revoke_ann(Grant::Subscribe("t".into()));
    db.update("ann", 1, |i| i.disabled_ms = Some(0)).unwrap();
    db.update(ROOT, 1, |i| i.owner = ROOT.into()).unwrap();
    assert_eq!(db.stored(1).owner, "ann");
    db.change("ann", IntegrationChange::Drop { id: id(1) }).unwrap();
    assert_eq!(code(db.change(ROOT, IntegrationChange::Drop { id: id(1) })), Code::IntegrationNotExist);
}

#[test]
fn updates_need_the_current_revision_and_keep_the_time_of_disabling() {
    let mut db = Fixture::new();
    db.create(ROOT, integration(1)).unwrap();
    db.update(ROOT, 1, |_| ()).unwrap();
    assert_eq!(db.stored(1).revision, 2);
    assert_eq!(code(db.update(ROOT, 1, |i| i.revision = 1)), Code::Conflict);

    db.update(ROOT, 1, |i| i.disabled_ms = Some(0)).unwrap();
    let Version(disabled) = db.0.applied;
    db.update(ROOT, 1, |i| i.disabled_ms = Some(0)).unwrap();
    assert_eq!(db.stored(1).disabled_ms, i64::try_from(disabled).ok());
    db.update(ROOT, 1, |i| i.disabled_ms = None).unwrap();
    assert_eq!(db.stored(1).disabled_ms, None);
}

#[test]
fn groups_go_with_their_topic_and_with_the_integration() {
    let mut db = Fixture::new();
    let start = vec![StartOffset { topic: "u".into(), vgroup: VgroupId(2), version: 5 }];
    db.create(ROOT, Integration { topics: names(&["t", "u"]), start, ..integration(1) }).unwrap();
    db.subscribe(1, &id(1).group(), &["t", "u"]).unwrap();
    db.subscribe(2, "other", &["t", "u"]).unwrap();

    db.update(ROOT, 1, |i| i.topics = names(&["t"])).unwrap();
    assert_eq!((db.groups(), db.stored(1).start), ((names(&["t"]), names(&["u"])), Vec::new()));
    assert_eq!(code(db.subscribe(1, &id(1).group(), &["t", "u"])), Code::ManagedGroup);
    db.subscribe(1, &id(1).group(), &["t"]).unwrap();

    // No intent finishes, as with an offline vgroup. That blocks no statement.
    db.change(ROOT, IntegrationChange::Drop { id: id(1) }).unwrap();
    assert_eq!(db.groups(), (Vec::new(), names(&["u", "t"])));
    assert_eq!(db.0.consumers().map(|consumer| consumer.id).collect::<Vec<_>>(), [ConsumerId(2)]);
    assert_eq!(code(db.subscribe(1, &id(1).group(), &["t"])), Code::IntegrationNotExist);
    db.run(create_topic("v")).unwrap();
}

#[test]
fn the_backlog_is_dropped_only_while_disabled_at_that_revision() {
    let mut db = Fixture::new();
    let drop_backlog = |revision| IntegrationChange::DropBacklog { id: id(1), revision };
    db.create(ROOT, integration(1)).unwrap();
    db.subscribe(1, &id(1).group(), &["t"]).unwrap();
    assert_eq!(code(db.change(ROOT, drop_backlog(1))), Code::Conflict);

    db.update(ROOT, 1, |i| i.disabled_ms = Some(0)).unwrap();
    db.subscribe(1, &id(1).group(), &[]).unwrap();
    assert_eq!(code(db.change(ROOT, drop_backlog(1))), Code::Conflict);
    assert_eq!(db.groups(), (names(&["t"]), Vec::new()));

    db.change(ROOT, drop_backlog(2)).unwrap();
    assert!(db.stored(1).is_backlog_dropped);
    assert_eq!(db.groups(), (Vec::new(), names(&["t"])));
    assert_eq!(code(db.subscribe(1, &id(1).group(), &["t"])), Code::IntegrationDisabled);
}

#[test]
fn an_integration_keeps_its_topic_owner_and_group_from_being_dropped() {
    let mut db = Fixture::new();
    db.create_as_ann();
    db.subscribe(1, &id(1).group(), &["t"]).unwrap();
    let spec = DropGroupSpec {
        group: id(1).group(),
        topic: "t".into(),
        if_exists: true,
        force: true,
        keeps_other_topics: true,
    };
    let drops = [
        (Command::DropGroup { by: ROOT.into(), spec }, Code::ManagedGroup),
        (Command::DropUser { by: ROOT.into(), name: "ann".into(), if_exists: true }, Code::InvalidOperation),
        (drop_topic("t"), Code::TopicInUse),
    ];
    for (command, expected) in drops.clone() {
        let error = db.run(command).unwrap_err();
        assert_eq!(error.code(), expected);
        assert!(error.message().contains("hook1"), "{error}");
    }
    db.change(ROOT, IntegrationChange::Drop { id: id(1) }).unwrap();
    drops.into_iter().for_each(|(command, _)| db.run(command).unwrap());
}
