use super::*;
use crate::spec::Grant;
use crate::state::cluster_tests::database_spec;
use crate::state::{ClusterCommand, Command, Metadata, ROOT, Snapshot};

/// Has the databases `d` and `e`. The users `reader` and `other` may read `d`, and `writer` may write to it.
struct Db(MnodeState);

impl Db {
    fn new() -> Self {
        let mut db = Self(MnodeState::default());
        db.run(&Command::Bootstrap { root_hash: "h".into() }).unwrap();
        db.run(&Command::Cluster(ClusterCommand::RaiseLevel { level: model::ClusterLevel::NEWEST })).unwrap();
        for name in ["d", "e"] {
            let spec = database_spec(name, 1, 1);
            db.run(&Command::CreateDatabase { by: ROOT.into(), spec, replicas: vec![] }).unwrap();
            let id = db.0.intents().next().unwrap().id;
            db.run(&Command::FinishIntent { id }).unwrap();
        }
        for (user, write) in [("reader", false), ("other", false), ("writer", true)] {
            let (by, name, hash) = (ROOT.into(), user.into(), "h".into());
            db.run(&Command::CreateUser { by, name, hash, sysinfo: true, createdb: false }).unwrap();
            let grant = Grant::Database { name: Some("d".into()), access: Access { read: !write, write } };
            db.run(&Command::Grant { by: ROOT.into(), user: user.into(), grant }).unwrap();
        }
        db
    }

    /// Applies the command as a replica does, from its stored bytes.
    fn run(&mut self, command: &Command) -> Result<(), Code> {
        match self.0.apply(self.0.applied.next(), &Command::decode(&command.encode()).unwrap(), 7).pop() {
            Some(Event::Refused(error)) => Err(error.code()),
            _ => Ok(()),
        }
    }

    fn create(&mut self, by: &str, database: &str, name: &str, text: &str) -> Result<(), Code> {
        let change =
            ContinuousChange::Create { database: database.into(), name: name.into(), text: text.into() };
        self.run(&Command::Continuous { by: by.into(), change })
    }

    fn remove(&mut self, by: &str, database: &str, name: &str) -> Result<(), Code> {
        let change = ContinuousChange::Drop { database: database.into(), name: name.into() };
        self.run(&Command::Continuous { by: by.into(), change })
    }

    fn texts(&self) -> Vec<String> {
        Metadata::of(&self.0).continuous_queries().iter().map(|query| query.text.clone()).collect()
    }
}

#[test]
fn only_an_equal_query_can_be_created_again() {
    let mut db = Db::new();
    for (database, name, text) in
        [("d", "z", "One"), ("d", "a", "two"), ("e", "z", "three"), ("d", "z", "oNE")]
    {
        db.create(ROOT, database, name, text).unwrap();
    }
    assert_eq!(db.create(ROOT, "d", "z", "four"), Err(Code::ContinuousQueryExists));
    assert_eq!(db.create(ROOT, "d", "long", &"x".repeat(BYTES_MAX)), Err(Code::ContinuousQueryLimit));
    assert_eq!(db.texts(), ["One", "two", "three"]);
}

#[test]
fn a_reader_creates_and_the_owner_or_a_writer_drops() {
    let mut db = Db::new();
    assert_eq!(db.create("writer", "d", "q", "a"), Err(Code::NoPrivilege));
    assert_eq!(db.create("reader", "e", "q", "a"), Err(Code::PermissionDenied));
    let drop_user = Command::DropUser { by: ROOT.into(), name: "reader".into(), if_exists: false };
    for by in ["reader", "writer"] {
        db.create("reader", "d", "q", "a").unwrap();
        assert_eq!(db.remove("other", "d", "q"), Err(Code::NoPrivilege));
        assert_eq!(db.run(&drop_user), Err(Code::InvalidOperation));
        db.remove(by, "d", "q").unwrap();
        assert!(db.texts().is_empty());
    }
    assert_eq!([db.remove(ROOT, "d", "q"), db.remove(ROOT, "unknown", "q"), db.run(&drop_user)], [Ok(()); 3]);
}

#[test]
fn statuses_are_stored_without_a_metadata_version_and_go_with_their_database() {
    let mut db = Db::new();
    let ids = ["d", "e"].map(|database| {
        db.create(ROOT, database, "q", database).unwrap();
        db.0.applied.0
    });
    let status = ContinuousStatus {
        last_run_ns: Some(0),
        missed: vec![MissedRange { start_ns: -5, end_ns: 3 }],
        ..ContinuousStatus::default()
    };
    let store = Command::StoreContinuousStatuses { statuses: ids.map(|id| (id, status.clone())).into() };
    db.run(&store).unwrap();
    assert_eq!(db.0.metadata_version().0, ids[1]);
    let bytes = Snapshot { checkpoint: raft::Checkpoint::default(), state: db.0.clone() }.encode();
    assert_eq!(Snapshot::decode(&bytes).unwrap().state, db.0);

    db.run(&Command::DropDatabase { by: ROOT.into(), name: "d".into(), if_exists: false }).unwrap();
    db.run(&store).unwrap();
    assert_eq!(db.texts(), ["e"]);
    assert_eq!(*db.0.continuous_statuses(), BTreeMap::from([(ids[1], status)]));
}
