use model::mqtt::{DATABASE, SESSIONS_STABLE};
use model::{DataType, DatabaseOptions};

use super::MqttSessionOutcome::{Created, Done, NoOwner, NoSession, TooManySessions, TooManySubscriptions};
use super::change::SUBSCRIPTION_BYTES_MAX;
use super::*;
use crate::spec::{ColumnSpec, DatabaseSpec, StableSpec};
use crate::state::integration_tests::Fixture;
use crate::state::{Command, MqttChange, MqttDevice, ROOT, Snapshot};

const SESSIONS_MAX: u64 = 5;

fn user(name: &str, client_id: &str) -> MqttSessionKey {
    MqttSessionKey { owner: MqttOwner::User(name.into()), client_id: client_id.into() }
}

fn device(name: &str) -> MqttSessionKey {
    MqttSessionKey { owner: MqttOwner::Device(name.into()), client_id: "c".into() }
}

fn open(key: MqttSessionKey, is_clean: bool) -> MqttSessionChange {
    MqttSessionChange::Open { key, is_clean, expiry_sec: 60 }
}

fn subscribe(id: MqttSessionId, filters: &[&str]) -> MqttSessionChange {
    let options = MqttSubscription { qos: 2, id: NonZeroU32::new(7), is_queued: true, ..Default::default() };
    let with_options = |filter: &&str| MqttSubscribe { filter: filter.parse().unwrap(), options };
    MqttSessionChange::Subscribe { id, subscriptions: filters.iter().map(with_options).collect() }
}

impl Fixture {
    fn batch(&self, changes: Vec<MqttSessionChange>) -> Command {
        let (sender, random) = (DnodeId::FIRST, self.0.applied().0);
        let previous = self.0.mqtt_sessions.last_batch(sender).map_or(Version::ZERO, |last| last.version);
        Command::MqttSessions(MqttSessionBatch {
            sender,
            previous,
            random,
            sessions_max: SESSIONS_MAX,
            changes,
        })
    }

    fn change_sessions(&mut self, changes: Vec<MqttSessionChange>) -> Vec<MqttSessionOutcome> {
        let command = self.batch(changes);
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        self.run(command).unwrap();
        assert_eq!(self.0.mqtt_sessions.version(), self.0.applied());
        self.0.mqtt_sessions.last_batch(DnodeId::FIRST).unwrap().outcomes.clone()
    }

    fn session_id(&self, key: &MqttSessionKey) -> MqttSessionId {
        self.0.mqtt_sessions.find(key).unwrap().id
    }

    fn session_keys(&self) -> Vec<MqttSessionKey> {
        self.0.mqtt_sessions.iter().map(|session| session.key.clone()).collect()
    }
}

#[test]
fn each_change_of_a_batch_has_its_own_outcome_and_the_metadata_stays() {
    let mut db = Fixture::new();
    let metadata_version = db.0.metadata_version();
    let keys = [user("ann", "a"), user("ann", "a"), user(ROOT, "a"), user("bob", "a"), device("ann")];
    let outcomes = db.change_sessions(keys.map(|key| open(key, false)).into());
    assert_eq!(outcomes, [Created, Done, Created, NoOwner, NoOwner]);

    let first = db.session_id(&user("ann", "a"));
    let changes = vec![subscribe(first, &["a/#"]), open(user("ann", "a"), true), subscribe(first, &["b"])];
    assert_eq!(db.change_sessions(changes), [Done, Created, NoSession]);
    let (sessions, second) = (&db.0.mqtt_sessions, db.session_id(&user("ann", "a")));
    assert!(sessions.has_ended(first) && !sessions.has_ended(second));
    assert!(!sessions.has_ended(MqttSessionId(second.0 + 1)));
    assert_eq!((sessions.len(), sessions.subscription_bytes), (2, 0));
    assert_eq!(db.0.metadata_version(), metadata_version);
}

#[test]
fn a_resent_or_late_batch_changes_nothing() {
    let mut db = Fixture::new();
    let applied = db.batch(vec![open(user("ann", "a"), true)]);
    db.run(applied.clone()).unwrap();
    let id = db.session_id(&user("ann", "a"));
    let late = db.batch(vec![MqttSessionChange::End { ids: vec![id] }]);
    db.change_sessions(vec![subscribe(id, &["a"])]);
    let before = Arc::clone(&db.0.mqtt_sessions);
    for command in [applied, late] {
        db.run(command).unwrap();
        assert!(Arc::ptr_eq(&before, &db.0.mqtt_sessions));
    }
}

#[test]
fn a_full_catalog_refuses_only_what_would_add_to_it() {
    let mut db = Fixture::new();
    db.change_sessions((0..SESSIONS_MAX).map(|n| open(user("ann", &n.to_string()), false)).collect());
    let changes =
        vec![open(user("ann", "x"), false), open(user("ann", "0"), false), open(user("ann", "1"), true)];
    assert_eq!(db.change_sessions(changes), [TooManySessions, Done, Created]);

    let id = db.session_id(&user("ann", "0"));
    let room = subscription_bytes(&"a".parse().unwrap());
    Arc::make_mut(&mut db.0.mqtt_sessions).subscription_bytes = SUBSCRIPTION_BYTES_MAX - room;
    let unsubscribe = MqttSessionChange::Unsubscribe { id, filters: vec!["a".parse().unwrap()] };
    let (both, one) = (subscribe(id, &["a", "b"]), subscribe(id, &["a"]));
    let outcomes = db.change_sessions(vec![both, one.clone(), one, unsubscribe, subscribe(id, &["c"])]);
    assert_eq!(outcomes, [TooManySubscriptions, Done, Done, Done, Done]);
    let session = db.0.mqtt_sessions.get(id).unwrap();
    assert!(session.subscriptions().map(|(filter, _)| filter.as_str()).eq(["c"]));
}

#[test]
fn sessions_end_with_their_user_device_gateway_or_database() {
    let mut db = Fixture::new();
    let spec = DatabaseSpec { name: "e".into(), if_not_exists: false, options: DatabaseOptions::default() };
    db.finish(Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() }).unwrap();
    let mqtt = |change| Command::Mqtt { by: ROOT.into(), change };
    for (hash, name, database, gateway) in
        [(1, "ann", "d", None), (2, "sub", "d", Some("ann")), (3, "x", "e", None)]
    {
        let device = MqttDevice {
            name: name.into(),
            token_hash: [hash; 32],
            database: database.into(),
            stable: "s".into(),
            tags: Vec::new(),
            created_ms: 0,
            is_gateway: gateway.is_none(),
            gateway: gateway.map(String::from),
        };
        db.run(mqtt(MqttChange::CreateDevice { device, if_not_exists: false })).unwrap();
    }
    let keys = [user(ROOT, "a"), device("x"), device("ann"), device("sub"), user("ann", "")];
    db.change_sessions(keys.clone().map(|key| open(key, false)).into());
    for (command, left) in [
        (Command::DropUser { by: ROOT.into(), name: "ann".into(), if_exists: false }, 4),
        (mqtt(MqttChange::DropDevice { name: "ann".into(), if_exists: false }), 2),
        (Command::DropDatabase { by: ROOT.into(), name: "e".into(), if_exists: false }, 1),
    ] {
        db.finish(command).unwrap();
        assert_eq!(db.session_keys(), keys[..left]);
    }
}

#[test]
fn all_sessions_end_with_their_super_table_and_ids_are_not_used_again() {
    let mut db = Fixture::new();
    let spec =
        DatabaseSpec { name: DATABASE.into(), if_not_exists: false, options: DatabaseOptions::default() };
    db.finish(Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() }).unwrap();
    let spec = StableSpec {
        database: DATABASE.into(),
        name: SESSIONS_STABLE.into(),
        if_not_exists: false,
        columns: vec![ColumnSpec::new("ts", DataType::Timestamp), ColumnSpec::new("v", DataType::Int)],
        tags: vec![ColumnSpec::new("k", DataType::Int)],
        comment: None,
    };
    db.finish(Command::CreateStable { by: ROOT.into(), spec, has_exact_names: true }).unwrap();
    let (database, name) = (DATABASE.to_owned(), SESSIONS_STABLE.to_owned());
    let mut last = MqttSessionId(0);
    for command in [
        Command::DropStable { by: ROOT.into(), database: database.clone(), name, if_exists: false },
        Command::DropDatabase { by: ROOT.into(), name: database, if_exists: false },
    ] {
        assert_eq!(db.change_sessions(vec![open(user("ann", "a"), false)]), [Created]);
        let id = db.session_id(&user("ann", "a"));
        assert!(std::mem::replace(&mut last, id) < id);
        db.finish(command).unwrap();
        assert!(db.0.mqtt_sessions.is_empty() && db.0.mqtt_sessions.has_ended(id));
    }
}

#[test]
fn a_snapshot_holds_the_sessions_and_differs_only_by_later_changes() {
    let mut db = Fixture::new();
    let anonymous = MqttSessionKey { owner: MqttOwner::Anonymous, client_id: "a".into() };
    db.change_sessions(vec![open(user("ann", "a"), false), open(anonymous.clone(), false)]);
    let (kept, ended) = (db.session_id(&user("ann", "a")), db.session_id(&anonymous));
    db.change_sessions(vec![subscribe(kept, &["a/+", "$share/g/b"]), subscribe(ended, &["c"])]);
    let bytes = Snapshot { checkpoint: raft::Checkpoint::default(), state: db.0.clone() }.encode();
    let read = Snapshot::decode(&bytes).unwrap().state;
    assert_eq!(read, db.0);

    db.change_sessions(vec![MqttSessionChange::End { ids: vec![ended, ended] }]);
    let mut changes = Vec::new();
    db.0.mqtt_sessions.diff(&read.mqtt_sessions, &mut |before, after| {
        changes.push((before.map(|session| session.id), after.map(|session| session.id)));
    });
    assert_eq!(changes, [(Some(ended), None)]);
}

/// Releases of `imbl` before 7.0.2 omit changes that follow a shared subtree.
#[test]
fn the_changes_between_copies_are_complete() {
    use rand::{RngExt as _, SeedableRng as _};
    let mut random = rand::rngs::StdRng::seed_from_u64(7);
    let mut map: OrdMap<u32, u8> = (0..3_000_u32).step_by(2).map(|key| (key, 0_u8)).collect();
    for round in 0..300 {
        let (older, mut touched) = (map.clone(), std::collections::BTreeSet::new());
        for _ in 0..[1, 3, 100][round % 3] {
            let key = random.random_range(0..3_000);
            touched.insert(key);
            match random.random_range(0..4_u8) {
                0 | 1 => map.remove(&key),
                value => map.insert(key, value),
            };
        }
        let expected = touched.iter().map(|key| (key, older.get(key), map.get(key)));
        assert!(changes(&older, &map).eq(expected.filter(|(_, old, new)| old != new)), "round {round}");
    }
}
