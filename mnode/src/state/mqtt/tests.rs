use model::{Code, DatabaseOptions, Result};

use super::change::{DEVICES_MAX, GRANTS_PER_GRANTEE_MAX, MAPPINGS_MAX};
use super::*;
use crate::spec::DatabaseSpec;
use crate::state::integration_tests::Fixture;
use crate::state::{Command, ROOT, Snapshot};

fn hash(n: usize) -> [u8; 32] {
    let mut hash = [0; 32];
    hash[..8].copy_from_slice(&(n as u64).to_le_bytes());
    hash
}

fn device(n: usize) -> MqttDevice {
    let (name, tags) = (format!("d{n}"), vec![("site".into(), "north".into())]);
    let (database, stable) = ("d".into(), "s".into());
    MqttDevice {
        name,
        token_hash: hash(n),
        database,
        stable,
        tags,
        created_ms: -1,
        is_gateway: false,
        gateway: None,
    }
}

fn mapping(n: usize) -> MqttMapping {
    MqttMapping {
        name: format!("m{n}"),
        filter: "a/+".parse().unwrap(),
        database: "d".into(),
        stable: "s".into(),
        table: "t".into(),
        tags: Vec::new(),
        columns: vec![("v".into(), "$[v]".into())],
        format: MqttFormat::Json,
        created_ms: -1,
        takes_all_keys: true,
        options: vec![("timeUnit".into(), "s".into())],
    }
}

fn change(db: &mut Fixture, change: MqttChange) -> Result<()> {
    db.run(Command::Mqtt { by: ROOT.into(), change })
}

fn create(db: &mut Fixture, device: MqttDevice) -> Result<()> {
    change(db, MqttChange::CreateDevice { device, if_not_exists: false })
}

fn map(db: &mut Fixture, mapping: MqttMapping) -> Result<()> {
    change(db, MqttChange::CreateMapping { mapping, if_not_exists: false })
}

fn publish(filter: &str) -> MqttGrant {
    MqttGrant { access: MqttAccess::Publish, filter: filter.parse().unwrap() }
}

fn grant(db: &mut Fixture, device: &str, filter: &str) -> Result<()> {
    change(db, MqttChange::Grant { grantee: MqttGrantee::Device(device.into()), grant: publish(filter) })
}

fn code(result: Result<()>) -> Code {
    result.unwrap_err().code()
}

#[test]
fn names_and_tokens_are_unique() {
    let mut db = Fixture::new();
    create(&mut db, device(1)).unwrap();
    create(&mut db, device(2)).unwrap();
    let set_token = |name: &str, n| MqttChange::SetToken { name: name.into(), token_hash: hash(n) };
    assert_eq!(code(create(&mut db, MqttDevice { token_hash: hash(3), ..device(1) })), Code::MqttExists);
    assert_eq!(code(create(&mut db, MqttDevice { token_hash: hash(1), ..device(3) })), Code::MqttExists);
    assert_eq!(code(change(&mut db, set_token("d1", 2))), Code::MqttExists);
    assert_eq!(code(change(&mut db, set_token("d3", 3))), Code::MqttNotExist);
    assert_eq!(
        code(create(&mut db, MqttDevice { database: "x".into(), ..device(3) })),
        Code::DatabaseNotExist
    );
    let by_ann = Command::Mqtt { by: "ann".into(), change: set_token("d1", 3) };
    assert_eq!(code(db.run(by_ann)), Code::NoPrivilege);

    for _ in 0..2 {
        change(&mut db, set_token("d1", 3)).unwrap();
        assert_eq!(db.0.mqtt.device_by_token(&hash(1)), None);
        assert_eq!(db.0.mqtt.device_by_token(&hash(3)).unwrap().name, "d1");
    }
}

#[test]
fn grants_go_with_their_device_or_user() {
    let mut db = Fixture::new();
    create(&mut db, device(1)).unwrap();
    grant(&mut db, "d1", "a/#").unwrap();
    db.set_mqtt_grant("b/+", true);
    let (of_device, of_user) =
        (db.0.mqtt.device_grants("d1").unwrap(), db.0.mqtt.user_grants("ann").unwrap());
    assert!(of_device.may_publish("a/b") && !of_device.may_publish("b/c"));
    assert!(!of_device.may_subscribe(&"a/b".parse().unwrap()) && !of_user.may_publish("b/c"));
    assert_eq!(code(grant(&mut db, "ann", "a")), Code::MqttNotExist);
    let part = MqttChange::Revoke { grantee: MqttGrantee::Device("d1".into()), grant: publish("a/b") };
    assert_eq!(code(change(&mut db, part)), Code::MqttNotExist);

    change(&mut db, MqttChange::DropDevice { name: "d1".into(), if_exists: false }).unwrap();
    db.run(Command::DropUser { by: ROOT.into(), name: "ann".into(), if_exists: false }).unwrap();
    assert_eq!(*db.0.mqtt, MqttCatalog::default());
}

fn add_sub_devices(db: &mut Fixture, numbers: &[usize]) -> Result<()> {
    let sub_device = |n: &usize| MqttDevice { gateway: Some("d0".into()), ..device(*n) };
    change(db, MqttChange::AddSubDevices { devices: numbers.iter().map(sub_device).collect() })
}

fn mark_gateway(db: &mut Fixture, name: &str) -> Result<()> {
    change(db, MqttChange::SetGateway { name: name.into(), is_gateway: true })
}

#[test]
fn sub_devices_go_with_their_gateway_unless_they_have_a_token() {
    let mut db = Fixture::new();
    create(&mut db, device(0)).unwrap();
    create(&mut db, device(1)).unwrap();
    assert_eq!(code(add_sub_devices(&mut db, &[2])), Code::MqttDenied);
    mark_gateway(&mut db, "d0").unwrap();
    add_sub_devices(&mut db, &[1, 2, 2, 3]).unwrap();
    let version = db.metadata().version();
    add_sub_devices(&mut db, &[1, 2]).unwrap();
    assert_eq!(db.metadata().version(), version);
    assert_eq!(code(mark_gateway(&mut db, "d3")), Code::MqttDefinition);

    change(&mut db, MqttChange::SetToken { name: "d3".into(), token_hash: hash(9) }).unwrap();
    mark_gateway(&mut db, "d3").unwrap();
    change(&mut db, MqttChange::DropDevice { name: "d0".into(), if_exists: false }).unwrap();
    let left = BTreeSet::from_iter(db.0.mqtt.devices().map(|device| device.name.as_str()));
    assert_eq!(left, ["d1", "d3"].into());
}

#[test]
fn devices_and_mappings_go_with_their_database() {
    let mut db = Fixture::new();
    create(&mut db, device(1)).unwrap();
    map(&mut db, mapping(1)).unwrap();
    let before = db.metadata();
    let spec = DatabaseSpec { name: "e".into(), if_not_exists: false, options: DatabaseOptions::default() };
    db.finish(Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() }).unwrap();
    change(&mut db, MqttChange::CreateDevice { device: device(1), if_not_exists: true }).unwrap();
    assert!(Arc::ptr_eq(before.mqtt(), db.metadata().mqtt()), "other changes share the catalog");

    create(&mut db, MqttDevice { database: "e".into(), ..device(2) }).unwrap();
    map(&mut db, MqttMapping { database: "e".into(), ..mapping(2) }).unwrap();
    grant(&mut db, "d2", "a").unwrap();
    assert_eq!(db.metadata().version(), db.0.applied);
    db.run(Command::DropDatabase { by: ROOT.into(), name: "e".into(), if_exists: false }).unwrap();
    assert_eq!(db.metadata().mqtt(), before.mqtt());
}

#[test]
fn a_full_catalog_refuses_more_and_survives_a_snapshot() {
    let mut db = Fixture::new();
    let catalog = Arc::make_mut(&mut db.0.mqtt);
    (1..DEVICES_MAX).for_each(|n| catalog.put_device(device(n)));
    (1..MAPPINGS_MAX).for_each(|n| catalog.put_mapping(mapping(n)));
    create(&mut db, device(0)).unwrap();
    map(&mut db, mapping(0)).unwrap();
    (0..GRANTS_PER_GRANTEE_MAX).for_each(|n| grant(&mut db, "d0", &n.to_string()).unwrap());
    grant(&mut db, "d0", "0").unwrap();
    assert_eq!(code(create(&mut db, device(DEVICES_MAX))), Code::MqttLimit);
    mark_gateway(&mut db, "d0").unwrap();
    assert_eq!(code(add_sub_devices(&mut db, &[1, DEVICES_MAX])), Code::MqttLimit);
    assert_eq!(code(map(&mut db, mapping(MAPPINGS_MAX))), Code::MqttLimit);
    assert_eq!(code(grant(&mut db, "d0", "more")), Code::MqttLimit);

    let bytes = Snapshot { checkpoint: raft::Checkpoint::default(), state: db.0.clone() }.encode();
    assert!(Snapshot::decode(&bytes).unwrap().state == db.0);
}
