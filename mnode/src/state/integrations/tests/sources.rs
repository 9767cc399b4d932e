use std::collections::BTreeMap;

use super::*;

#[test]
fn a_source_needs_write_on_a_database_of_a_user() {
    let mut db = Fixture::new();
    db.create_mqtt_topic();
    assert_eq!(code(db.create(ROOT, source(1, mqtt::DATABASE))), Code::IntegrationConfig);
    assert_eq!(code(db.create(ROOT, source(1, "missing"))), Code::DatabaseNotExist);
    let webhook = Integration { sink: SinkType::Http, ..source(1, "d") };
    assert_eq!(code(db.create(ROOT, webhook)), Code::IntegrationConfig);
    db.grant_ann(Grant::CreateIntegration);
    assert_eq!(code(db.create("ann", source(1, "d"))), Code::PermissionDenied);
    db.grant_ann(write_on_d());
    db.create("ann", source(1, "d")).unwrap();
    assert_eq!(code(db.update(ROOT, 1, |i| i.inbound = None)), Code::IntegrationType);

    db.revoke_ann(write_on_d());
    db.revoke_ann(Grant::CreateIntegration);
    let remap =
        |i: &mut Integration| i.inbound.as_mut().unwrap().mapping = Some(model::source::Mapping::default());
    assert_eq!(code(db.update("ann", 1, remap)), Code::NoPrivilege);
    db.update("ann", 1, |i| i.disabled_ms = Some(0)).unwrap();
}

#[test]
fn a_source_keeps_its_database_and_its_owner() {
    let mut db = Fixture::new();
    db.finish(drop_topic("t")).unwrap();
    db.finish(drop_topic("u")).unwrap();
    db.grant_ann(Grant::CreateIntegration);
    db.grant_ann(write_on_d());
    db.create("ann", source(1, "d")).unwrap();
    let error = db.0.check_drop_database(ROOT, "d", false).unwrap_err();
    assert!(error.message().contains("hook1") && error.help().contains("DROP SOURCE"), "{error}");
    let error =
        db.run(Command::DropUser { by: ROOT.into(), name: "ann".into(), if_exists: false }).unwrap_err();
    assert!(error.message().contains("hook1") && error.help().contains("DROP SOURCE"), "{error}");

    db.change("ann", IntegrationChange::Drop { id: id(1) }).unwrap();
    db.0.check_drop_database(ROOT, "d", false).unwrap();
}

#[test]
fn a_restore_disables_a_source_and_changes_its_origin() {
    let mut db = Fixture::new();
    db.create(ROOT, source(1, "d")).unwrap();
    db.create(ROOT, integration(2)).unwrap();
    db.update(ROOT, 1, |i| i.inbound.as_mut().unwrap().origin_ns = -1).unwrap();
    assert_eq!(db.stored(1).inbound.unwrap().origin_ns, db.0.origin_ns());

    let changes = db.0.restore(&BTreeMap::new(), 7_000_000_000);
    assert_eq!((changes.sources, changes.integrations), (names(&["hook1"]), names(&["hook2"])));
    assert_eq!(db.stored(1).disabled_ms, Some(7_000));
    assert_eq!(db.stored(1).inbound.unwrap().origin_ns, 7_000_000_000);
}

#[test]
fn a_session_is_stored_once_without_a_restart_and_outlasts_an_update() {
    let mut db = Fixture::new();
    db.create(ROOT, source(1, "d")).unwrap();
    for name in ["a", "b", "a"] {
        db.change(ROOT, IntegrationChange::AddSession { id: id(1), name: name.into() }).unwrap();
    }
    assert_eq!(db.stored(1).revision, 1);
    db.update(ROOT, 1, |stored| stored.inbound = source(1, "d").inbound).unwrap();
    assert_eq!(db.stored(1).inbound.unwrap().sessions, ["a", "b"]);
}
