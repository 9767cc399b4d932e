use super::*;

fn from_mqtt(filter: &str) -> Integration {
    Integration { topics: names(&[MESSAGES_TOPIC]), filters: vec![filter.parse().unwrap()], ..integration(1) }
}

#[test]
fn an_mqtt_source_needs_grants_that_cover_its_filters() {
    let mut db = Fixture::new();
    db.create_mqtt_topic();
    db.grant_ann(Grant::CreateIntegration);
    db.set_mqtt_grant("a/+", true);
    assert_eq!(code(db.create("ann", from_mqtt("a/#"))), Code::NoPrivilege);
    let mixed = Integration { topics: names(&["t"]), ..from_mqtt("a/b") };
    assert_eq!(code(db.create("ann", mixed)), Code::IntegrationConfig);
    db.create("ann", from_mqtt("a/b")).unwrap();

    assert_eq!(code(db.update("ann", 1, |i| i.filters.push("b".parse().unwrap()))), Code::NoPrivilege);
    // Without filters it would read every message.
    assert_eq!(code(db.update("ann", 1, |i| i.filters.clear())), Code::NoPrivilege);
    let filter = "a/c".parse().unwrap();
    db.update("ann", 1, |i| (i.filters, i.is_spread) = (vec!["a/c".parse().unwrap()], true)).unwrap();
    assert!(db.stored(1).is_spread && db.stored(1).filters.contains(&filter));
    assert!(db.metadata().may_subscribe_mqtt("ann", &filter));

    db.set_mqtt_grant("a/+", false);
    assert!(
        !db.metadata().may_subscribe_mqtt("ann", &filter) && db.metadata().may_subscribe_mqtt(ROOT, &filter)
    );
    db.update("ann", 1, |i| i.disabled_ms = Some(0)).unwrap();
}

#[test]
fn an_mqtt_source_does_not_read_a_users_topic_of_the_same_name() {
    let mut db = Fixture::new();
    db.finish(create_topic(MESSAGES_TOPIC)).unwrap();
    assert_eq!(code(db.create(ROOT, from_mqtt("#"))), Code::TopicExists);
}

#[test]
fn after_revoke_the_owner_can_disable_and_drop_but_not_redefine_or_enable() {
    let mut db = Fixture::new();
    db.create_as_ann();
    db.grant_ann(Grant::Subscribe("u".into()));
    db.revoke_ann(Grant::CreateIntegration);
    assert_eq!(code(db.update("ann", 1, |i| i.configuration.0 = "[]".into())), Code::NoPrivilege);
    assert_eq!(code(db.update("ann", 1, |i| i.topics = names(&["u"]))), Code::NoPrivilege);
    db.update("ann", 1, |i| i.disabled_ms = Some(0)).unwrap();
    assert_eq!(code(db.update("ann", 1, |i| i.disabled_ms = None)), Code::NoPrivilege);
    db.change("ann", IntegrationChange::Drop { id: id(1) }).unwrap();
}

#[test]
fn managed_groups_do_not_count_against_the_group_limit() {
    let mut db = Fixture::new();
    db.create(ROOT, integration(1)).unwrap();
    db.create(ROOT, integration(2)).unwrap();
    db.subscribe(1_001, &id(1).group(), &["t"]).unwrap();
    for n in 1..=db.0.groups_max() as u64 {
        db.subscribe(n, &format!("g{n}"), &["t"]).unwrap();
    }
    db.subscribe(1_002, &id(2).group(), &["t"]).unwrap();
    assert_eq!(code(db.subscribe(1_003, &id(3).group(), &["t"])), Code::GroupLimit);
}

#[test]
fn a_managed_group_is_never_idle() {
    let mut db = Fixture::new();
    db.create(ROOT, integration(1)).unwrap();
    for (consumer, group) in [(1, id(1).group()), (2, "g".to_owned())] {
        db.subscribe(consumer, &group, &["t"]).unwrap();
        db.subscribe(consumer, &group, &[]).unwrap();
    }
    assert_eq!(Vec::from_iter(db.0.idle_groups().map(|(key, _)| key.group.as_str())), ["g"]);
}

#[test]
fn the_system_topic_does_not_count_against_the_topic_limit() {
    let mut db = Fixture::new();
    let limit = |value| Command::Set { by: ROOT.into(), name: settings::TOPICS_MAX.into(), value };
    db.run(limit(2)).unwrap();
    db.create_mqtt_topic();
    db.run(limit(3)).unwrap();
    db.finish(create_topic("v")).unwrap();
    assert_eq!(code(db.run(create_topic("w"))), Code::TopicLimit);
}

#[test]
fn a_group_that_only_looks_managed_belongs_to_its_client() {
    let mut db = Fixture::new();
    db.subscribe(1, &id(1).group(), &["t"]).unwrap();
    assert_eq!(code(db.create(ROOT, integration(1))), Code::IntegrationExists);
    let spec = DropGroupSpec {
        group: id(1).group(),
        topic: "t".into(),
        if_exists: false,
        force: true,
        keeps_other_topics: true,
    };
    db.run(Command::DropGroup { by: ROOT.into(), spec }).unwrap();
    // Like any other group's, its removal is a statement that others wait for.
    assert_eq!(code(db.run(create_topic("v"))), Code::Conflict);
}
