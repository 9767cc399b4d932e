//! Grants on tables against a model that knows only names.

use std::collections::{BTreeMap, BTreeSet};

use model::grant::{Comparison, Constant, Operand};
use model::{DataType, DatabaseOptions, SqlDialect, Version};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::spec::{Access, ColumnSpec, DatabaseSpec, Grant, StableSpec};
use crate::state::{Command, Metadata, ROOT, Snapshot, ViewDefinition, ViewSpec};

const USERS: [&str; 3] = ["ann", "bob", "public"];
const DATABASES: [&str; 2] = ["d", "e"];
/// `db.*`, a super table, a view and a normal table.
const OBJECTS: [Option<&str>; 4] = [None, Some("s"), Some("v"), Some("t")];

struct Server {
    state: MnodeState,
    /// The normal table `t` of each database, which only its vgroup would know.
    tables: BTreeMap<&'static str, TableUid>,
}

impl Server {
    fn new() -> Self {
        let mut server = Self { state: MnodeState::default(), tables: BTreeMap::new() };
        server.run(Command::Bootstrap { root_hash: "h".into() }).unwrap();
        USERS.into_iter().for_each(|user| server.create_user(user));
        DATABASES.into_iter().for_each(|database| server.create_database(database));
        server
    }

    fn run(&mut self, command: Command) -> std::result::Result<(), Code> {
        let command = Command::decode(&command.encode()).unwrap();
        if let [Event::Refused(error)] =
            self.state.apply(Version(self.state.applied.0 + 1), &command, 0).as_slice()
        {
            return Err(error.code());
        }
        let intent = self.state.intents().next().map(|intent| intent.id);
        intent.map_or(Ok(()), |id| self.run(Command::FinishIntent { id }))
    }

    fn create_user(&mut self, name: &str) {
        let (by, name, hash) = (ROOT.into(), name.into(), "h".into());
        self.run(Command::CreateUser { by, name, hash, sysinfo: true, createdb: false }).unwrap();
    }

    fn create_database(&mut self, name: &'static str) {
        let spec =
            DatabaseSpec { name: name.into(), if_not_exists: false, options: DatabaseOptions::default() };
        self.run(Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() }).unwrap();
        ["s", "v", "t"].into_iter().for_each(|object| self.create(name, object));
    }

    fn create(&mut self, database: &'static str, object: &str) {
        let (by, name) = (ROOT.to_owned(), object.to_owned());
        let command = match object {
            "s" => {
                let columns =
                    vec![ColumnSpec::new("ts", DataType::Timestamp), ColumnSpec::new("v", DataType::Int)];
                let (database, tags) = (database.into(), vec![ColumnSpec::new("g", DataType::NChar(8))]);
                let spec = StableSpec { database, name, if_not_exists: false, columns, tags, comment: None };
                Command::CreateStable { by, spec, has_exact_names: true }
            }
            "v" => {
                let definition =
                    ViewDefinition { sql: String::new(), dialect: SqlDialect::Tdengine, sources: Vec::new() };
                Command::CreateView {
                    by,
                    spec: ViewSpec { database: database.into(), name, or_replace: true, definition },
                }
            }
            _ => {
                let next = self.tables.values().map(|uid| uid.counter() + 1).max().unwrap_or(1);
                self.tables.insert(database, TableUid::issued(2, next).unwrap());
                return;
            }
        };
        self.run(command).unwrap();
    }

    fn drop_object(&mut self, database: &str, object: &str) {
        let (by, name, if_exists) = (ROOT.to_owned(), object.to_owned(), false);
        match object {
            "s" => self.run(Command::DropStable { by, database: database.into(), name, if_exists }),
            "v" => self.run(Command::DropView { by, database: database.into(), name, if_exists }),
            _ => self.change(database, TableGrantAction::ForgetTables { uids: vec![self.tables[database]] }),
        }
        .unwrap();
    }

    fn object(&self, database: &str, name: Option<&str>) -> GrantObject {
        let Some(name) = name.map(str::to_owned) else { return GrantObject::AllStables };
        match name.as_str() {
            "s" => GrantObject::Stable { uid: self.state.catalog.stable(database, "s").unwrap().uid, name },
            "v" => GrantObject::View { name },
            _ => GrantObject::Table { uid: self.tables[database], name },
        }
    }

    fn change(&mut self, database: &str, action: TableGrantAction) -> std::result::Result<(), Code> {
        let change = TableGrantChange { database: database.into(), action };
        self.run(Command::TableGrant { by: ROOT.into(), change })
    }

    fn grant(
        &mut self,
        (grantee, database, name): Key<'_>,
        value: Option<Constant>,
    ) -> std::result::Result<(), Code> {
        let (grantee, object) = (grantee.map(Into::into), self.object(database, name));
        self.change(database, TableGrantAction::Grant { grantee, object, condition: value.map(g_equals) })
    }
}

fn g_equals(value: Constant) -> TagCondition {
    TagCondition::Compare { operand: Operand::Tag("g".into()), comparison: Comparison::Eq, value }
}

/// The grantee, the database and the object.
type Key<'a> = (Option<&'a str>, &'a str, Option<&'a str>);

#[derive(Default)]
struct Model {
    /// With what the tag is compared.
    grants: BTreeMap<Key<'static>, Option<Constant>>,
    /// The user, the database or `None` for all, and whether it is READ and not WRITE.
    privileges: BTreeSet<(&'static str, Option<&'static str>, bool)>,
}

impl Model {
    fn has_privilege(&self, user: &str, database: &str) -> bool {
        self.privileges.iter().any(|(holder, on, _)| *holder == user && on.is_none_or(|on| on == database))
    }

    fn assert_matches(&self, server: &Server, context: &str) {
        let metadata = Metadata::of(&server.state);
        assert_eq!(metadata.table_grants().count(), self.grants.len(), "{context}");
        for (user, name) in
            USERS.into_iter().chain([ROOT, "nobody"]).flat_map(|user| DATABASES.map(|it| (user, it)))
        {
            let (database, privileges) =
                (metadata.catalog().database(name).unwrap(), metadata.privileges(user));
            let has_access = user == ROOT || self.has_privilege(user, name);
            let applies = |(grantee, on, _): &Key<'_>| {
                !has_access
                    && user != "nobody"
                    && *on == name
                    && grantee.is_none_or(|grantee| grantee == user)
            };
            let bound = |value: &Constant| match value {
                Constant::CurrentUser => g_equals(Constant::Text(user.into())),
                other => g_equals(other.clone()),
            };
            let expected =
                Vec::from_iter(self.grants.iter().filter(|(key, _)| applies(key)).map(|(key, value)| {
                    let (grantee, object) = (key.0.map(Into::into), server.object(name, key.2));
                    TableGrant {
                        grantee,
                        database: database.info.id,
                        object,
                        condition: value.as_ref().map(bound),
                    }
                }));
            let mut found = privileges.table_grants(database);
            found.sort_by(|a, b| (&a.grantee, a.object.name()).cmp(&(&b.grantee, b.object.name())));
            assert_eq!(found, expected, "{context}: {user} in {name}");
            assert_eq!(privileges.is_restricted(database), !expected.is_empty(), "{context}");
            assert_eq!(privileges.access(database).any(), has_access, "{context}");
            assert_eq!(privileges.sees_database(database), has_access, "{context}");
        }
    }
}

fn step(random: &mut StdRng, server: &mut Server, model: &mut Model) {
    let (user, database) = (USERS[random.random_range(0..3)], DATABASES[random.random_range(0..2)]);
    let (grantee, object) = (random.random_bool(0.75).then_some(user), OBJECTS[random.random_range(0..4)]);
    let (by, key) = (ROOT.to_owned(), (grantee, database, object));
    let (on, read) = (random.random_bool(0.8).then_some(database), random.random_bool(0.7));
    let grant = Grant::Database { name: on.map(Into::into), access: Access { read, write: !read } };
    match random.random_range(0..20) {
        0..7 => {
            let values = [None, Some(Constant::CurrentUser), Some(Constant::Text("x".into()))];
            let value = values[random.random_range(0..3)].clone();
            let expected = match (object, &value) {
                (None, None) | (Some("v" | "t"), Some(_)) => Err(Code::InvalidGrant),
                _ if grantee.is_some() && model.has_privilege(user, database) => Err(Code::GrantConflict),
                _ => Ok(()),
            };
            assert_eq!(server.grant(key, value.clone()), expected);
            model.grants.extend(expected.ok().map(|()| (key, value)));
        }
        7..9 => {
            let revoke =
                TableGrantAction::Revoke { grantee: grantee.map(Into::into), name: object.map(Into::into) };
            server.change(database, revoke).unwrap();
            model.grants.remove(&key);
        }
        9..11 => {
            let conflicts =
                model.grants.keys().any(|key| key.0 == Some(user) && on.is_none_or(|on| on == key.1));
            let refusal = server.run(Command::Grant { by, user: user.into(), grant }).err();
            assert_eq!(refusal, conflicts.then_some(Code::GrantConflict));
            model.privileges.extend((!conflicts).then_some((user, on, read)));
        }
        11..14 => {
            server.run(Command::Revoke { by, user: user.into(), grant }).unwrap();
            model.privileges.remove(&(user, on, read));
            model.grants.retain(|key, _| !(read && on.is_some() && *key == (Some(user), database, None)));
        }
        14 => {
            server.run(Command::DropUser { by, name: user.into(), if_exists: false }).unwrap();
            server.create_user(user);
            model.grants.retain(|key, _| key.0 != Some(user));
            model.privileges.retain(|held| held.0 != user);
        }
        15 if object.is_none() => {
            server.run(Command::DropDatabase { by, name: database.into(), if_exists: false }).unwrap();
            server.create_database(database);
            model.grants.retain(|key, _| key.1 != database);
            model.privileges.retain(|held| held.1 != Some(database));
        }
        15 | 16 => {
            let name = object.unwrap_or("s");
            server.drop_object(database, name);
            server.create(database, name);
            model.grants.retain(|key, _| (key.1, key.2) != (database, Some(name)));
        }
        17 => server.create(database, "v"),
        18 => {
            let from = server.tables[database];
            server.create(database, "t");
            server
                .change(database, TableGrantAction::Transfer { from, to: server.tables[database] })
                .unwrap();
        }
        _ => {
            let snapshot = Snapshot { checkpoint: raft::Checkpoint::default(), state: server.state.clone() };
            server.state = Snapshot::decode(&snapshot.encode()).unwrap().state;
            assert_eq!(server.state, snapshot.state);
        }
    }
}

#[test]
fn grants_follow_the_model() {
    for seed in 0..30 {
        let (mut server, mut model) = (Server::new(), Model::default());
        let mut random = StdRng::seed_from_u64(seed);
        for number in 0..150 {
            step(&mut random, &mut server, &mut model);
            model.assert_matches(&server, &format!("seed {seed}, step {number}"));
        }
    }
}

#[test]
fn a_grantee_has_at_most_100_grants_and_can_still_replace_one() {
    let mut server = Server::new();
    let names = Vec::from_iter((0..101).map(|number| format!("t{number}")));
    for grantee in [Some("ann"), None] {
        for name in &names[..100] {
            server.grant((grantee, "d", Some(name)), None).unwrap();
        }
        assert_eq!(server.grant((grantee, "d", Some("t100")), None), Err(Code::GrantLimit));
        assert_eq!(server.grant((grantee, "e", Some("t0")), None), Err(Code::GrantLimit));
        server.grant((grantee, "d", Some("t0")), None).unwrap();
    }
}

#[test]
fn the_largest_condition_survives_a_snapshot() {
    let mut server = Server::new();
    let text = |bytes: usize| Some(Constant::Text("x".repeat(bytes - "`g` = ''".len())));
    server.grant((None, "e", None), text(2_000)).unwrap();
    assert_eq!(server.grant((None, "e", None), text(2_001)), Err(Code::GrantLimit));

    let mut condition = g_equals(Constant::CurrentUser);
    for depth in 1..=21 {
        condition = TagCondition::Or { terms: vec![condition, g_equals(Constant::CurrentUser)] };
        let (object, condition) = (GrantObject::AllStables, Some(condition.clone()));
        let refusal = server.change("d", TableGrantAction::Grant { grantee: None, object, condition }).err();
        assert_eq!(refusal, (depth == 21).then_some(Code::GrantLimit));
    }
    let snapshot = Snapshot { checkpoint: raft::Checkpoint::default(), state: server.state };
    assert_eq!(Snapshot::decode(&snapshot.encode()).unwrap().state, snapshot.state);
}

#[test]
fn snapshots_of_the_metadata_share_unchanged_users_and_have_no_hashes() {
    let mut server = Server::new();
    let before = Metadata::of(&server.state);
    server.create_user("eve");
    let after = Metadata::of(&server.state);
    assert!(std::ptr::eq(before.user("ann").unwrap(), after.user("ann").unwrap()));
    assert!(before.user("eve").is_none() && after.user("eve").is_some());
    assert!(after.users().all(|user| user.hash.is_empty()));
    assert_eq!(server.state.user("eve").unwrap().hash, "h");
}
