use model::alert::{ALERTS_MAX, EVENTS_TOPIC, REPLACED_VERSION, TOPIC_PREFIX};
use model::{ClusterLevel, DatabaseChange, EXECUTOR_DATABASE};
use serde_json::{Value, json};

use super::*;
use crate::spec::ReloadSpec;

const TOPIC: &str = "_alert.a";

/// The database `d` without topics, on which `ann` has READ.
fn with_reader(level: Option<ClusterLevel>) -> Fixture {
    let mut db = Fixture::new();
    db.0.cluster.level = level;
    db.finish(drop_topic("t")).unwrap();
    db.finish(drop_topic("u")).unwrap();
    db.grant_ann(on_database(false));
    db
}

fn on_database(write: bool) -> Grant {
    Grant::Database { name: Some("d".into()), access: Access { read: !write, write } }
}

fn definition(owner: &str) -> Value {
    json!({"alert": {
        "id": 7, "owner": owner, "table": "s", "condition": null, "duration_ms": 1, "severity": "Major", "notify": null,
    }})
}

fn create_alert(by: &str, name: &str, definition: &Value) -> Command {
    let spec = TopicSpec {
        name: name.into(),
        if_not_exists: false,
        database: "d".into(),
        kind: TopicKind::Query { of_stable: false },
        meta: TopicMeta::Without,
        sql: String::new(),
        schema_json: None,
        definition: definition.to_string(),
    };
    Command::CreateTopic { by: by.into(), spec }
}

fn reload_alert(by: &str, owner: &str, replaced_version: u32) -> Command {
    let mut definition = definition(owner);
    definition[REPLACED_VERSION] = replaced_version.into();
    let spec = ReloadSpec {
        name: TOPIC.into(),
        if_exists: false,
        database: "d".into(),
        of_stable: false,
        sql: String::new(),
        schema_json: None,
        definition: definition.to_string(),
    };
    Command::ReloadTopic { by: by.into(), spec }
}

fn drop_database() -> Command {
    Command::DropDatabase { by: ROOT.into(), name: "d".into(), if_exists: false }
}

fn retain_no_wal() -> Command {
    Command::AlterDatabase {
        by: ROOT.into(),
        name: "d".into(),
        changes: vec![DatabaseChange::WalRetentionPeriodS(0)],
    }
}

#[test]
fn a_readers_alert_goes_with_its_database_from_format_11() {
    let mut db = with_reader(None);
    db.finish(create_alert("ann", TOPIC, &definition("ann"))).unwrap();
    assert_eq!(code(db.run(drop_database())), Code::TopicMustDrop);
    assert_eq!(code(db.run(retain_no_wal())), Code::WalRetentionZero);

    // A refused statement leaves the alert.
    db.0.cluster.level = Some(ClusterLevel::NEWEST);
    db.finish(create_topic("t")).unwrap();
    assert_eq!(code(db.run(drop_database())), Code::TopicMustDrop);
    db.finish(drop_topic("t")).unwrap();
    db.grant_ann(on_database(true));
    assert_eq!(code(db.run(drop_database())), Code::TopicMustDrop);

    let mut orphaned = Fixture(db.0.clone());
    orphaned.run(Command::DropUser { by: ROOT.into(), name: "ann".into(), if_exists: false }).unwrap();
    db.revoke_ann(on_database(true));
    for mut db in [db, orphaned] {
        db.finish(retain_no_wal()).unwrap();
        db.finish(drop_database()).unwrap();
        assert_eq!(db.0.catalog.topics().count(), 0);
    }
}

#[test]
fn readers_cannot_use_up_the_alerts() {
    let mut db = with_reader(Some(ClusterLevel::NEWEST));
    let alert = |by: &str, number: usize| create_alert(by, &format!("{TOPIC}{number}"), &definition(by));
    (0..ALERTS_MAX).for_each(|number| db.finish(alert("ann", number)).unwrap());
    assert_eq!(code(db.run(alert("ann", ALERTS_MAX))), Code::RuleLimit);
    db.finish(alert(ROOT, ALERTS_MAX)).unwrap();
}

#[test]
fn a_reload_needs_the_present_definition_and_can_change_the_owner() {
    let mut db = with_reader(Some(ClusterLevel::NEWEST));
    let creator = |db: &Fixture| db.0.catalog.topic(TOPIC).unwrap().creator.clone();
    db.finish(create_alert("ann", TOPIC, &definition("ann"))).unwrap();
    db.finish(reload_alert(ROOT, "ann", 1)).unwrap();
    assert_eq!(creator(&db), "ann");
    assert_eq!(code(db.run(reload_alert("ann", "ann", 1))), Code::RuleExists);
    db.finish(reload_alert(ROOT, ROOT, 2)).unwrap();
    assert_eq!(creator(&db), ROOT);
}

#[test]
fn an_alert_on_a_query_needs_and_holds_no_wal() {
    let mut db = with_reader(Some(ClusterLevel::NEWEST));
    let mut on_query = definition(ROOT);
    on_query["alert"]["query"] = json!({"sql": "", "every_ms": 1_000, "key": [], "database": null});
    db.finish(create_alert(ROOT, TOPIC, &on_query)).unwrap();
    assert!(db.0.service_readers(VgroupId(2)).is_empty());
    db.finish(retain_no_wal()).unwrap();
    db.finish(create_alert(ROOT, "_alert.b", &on_query)).unwrap();
}

fn from_alerts() -> Integration {
    Integration { topics: names(&[EVENTS_TOPIC]), ..integration(1) }
}

#[test]
fn only_the_servers_alert_events_are_read_without_a_grant() {
    let mut db = Fixture::new();
    db.grant_ann(Grant::CreateIntegration);
    db.finish(create_topic(EVENTS_TOPIC)).unwrap();
    assert_eq!(code(db.create("ann", from_alerts())), Code::NoPrivilege);

    let mut db = Fixture::new();
    db.grant_ann(Grant::CreateIntegration);
    db.grant_ann(Grant::Subscribe("t".into()));
    let options = DatabaseOptions::default();
    let spec = DatabaseSpec { name: EXECUTOR_DATABASE.into(), if_not_exists: false, options };
    db.finish(Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() }).unwrap();
    db.finish(create_topic_on(EVENTS_TOPIC, EXECUTOR_DATABASE)).unwrap();
    db.create("ann", from_alerts()).unwrap();
    // Beside another topic, it would read the events of all users.
    assert_eq!(code(db.update("ann", 1, |i| i.topics.push("t".into()))), Code::NoPrivilege);
    db.update("ann", 1, |i| i.topics = names(&["t"])).unwrap();
}

#[test]
fn alerts_have_their_own_limit_and_keep_their_database() {
    let mut db = Fixture::new();
    let alert = |number: usize| create_topic(&format!("{TOPIC_PREFIX}a{number}"));
    db.run(Command::Set { by: ROOT.into(), name: settings::TOPICS_MAX.into(), value: 3 }).unwrap();
    db.finish(alert(0)).unwrap();
    db.finish(create_topic("third")).unwrap();
    assert_eq!(code(db.finish(create_topic("fourth"))), Code::TopicLimit);

    let error =
        db.run(Command::DropDatabase { by: ROOT.into(), name: "d".into(), if_exists: false }).unwrap_err();
    assert_eq!((error.code(), error.help()), (Code::TopicMustDrop, "run DROP ALERT first"));
    assert!(error.message().ends_with("alerts: a0"), "{error}");

    (1..ALERTS_MAX).for_each(|number| db.finish(alert(number)).unwrap());
    assert_eq!(code(db.finish(alert(ALERTS_MAX))), Code::RuleLimit);
}

#[test]
fn a_replaced_alert_is_dropped_only_with_the_definition_that_was_read() {
    let mut db = with_reader(Some(ClusterLevel::NEWEST));
    db.finish(create_alert("ann", TOPIC, &definition("ann"))).unwrap();
    let topic = db.0.catalog.topic(TOPIC).unwrap().id;
    let drop_alert = |definition_version| Command::DropAlert { by: "ann".into(), topic, definition_version };
    db.finish(reload_alert("ann", "ann", 1)).unwrap();
    assert_eq!(code(db.run(drop_alert(1))), Code::RuleExists);
    db.finish(drop_alert(2)).unwrap();
    db.finish(create_alert("ann", TOPIC, &definition("ann"))).unwrap();
    assert_eq!(code(db.run(drop_alert(1))), Code::RuleExists, "it is another alert");
}
