use model::EXECUTOR_DATABASE;
use model::alert::{ALERTS_MAX, EVENTS_TOPIC, TOPIC_PREFIX};

use super::*;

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
