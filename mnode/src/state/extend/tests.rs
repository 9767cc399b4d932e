use std::assert_matches;

use model::DataType::{BigInt, Double, NChar, Timestamp};
use model::{Code, DataType, SchemaVersion};

use super::*;
use crate::spec::DatabaseSpec;
use crate::state::cluster_tests::{database_spec, stable_spec};
use crate::state::{ROOT, Snapshot};

fn apply(state: &mut MnodeState, command: &Command) -> Vec<Event> {
    assert_eq!(&Command::decode(&command.encode()).unwrap(), command);
    state.check(command).unwrap();
    let before = Arc::clone(state.catalog());
    let events = state.apply(state.applied().next(), command, 5);
    assert!(*state.catalog() == before || state.metadata_version() == state.applied(), "unpublished");
    events
}

fn finish(state: &mut MnodeState) {
    for id in Vec::from_iter(state.intents().map(|intent| intent.id)) {
        apply(state, &Command::FinishIntent { id });
    }
}

fn run(state: &mut MnodeState, command: &Command) {
    apply(state, command);
    finish(state);
}

fn with_database(spec: DatabaseSpec) -> MnodeState {
    let mut state = MnodeState::default();
    run(&mut state, &Command::Bootstrap { root_hash: "h".into() });
    run(&mut state, &Command::CreateDatabase { by: ROOT.into(), spec, replicas: vec![] });
    state
}

fn new_table(name: &str) -> NeededTable {
    let columns = vec![NeededColumn::new("ts", Timestamp), NeededColumn::new("v", BigInt)];
    NeededTable { name: name.into(), is_new: true, columns, tags: vec![NeededColumn::new("t", NChar(4))] }
}

fn more(name: &str, count: usize, data_type: DataType) -> NeededTable {
    let columns = (0..count).map(|n| NeededColumn::new(format!("c{n}"), data_type)).collect();
    NeededTable { name: name.into(), is_new: false, columns, tags: Vec::new() }
}

fn extend(state: &mut MnodeState, tables: &[NeededTable]) -> Vec<Option<Code>> {
    if let Some(command) = state.plan_extension(ROOT, "d", tables).unwrap() {
        run(state, &command);
    }
    let database = state.catalog().database("d").unwrap();
    tables.iter().map(|table| database.check_need(table).err().map(|error| error.code())).collect()
}

#[test]
fn one_command_changes_many_tables_and_a_refused_one_costs_only_itself() {
    let mut state = with_database(database_spec("d", 2, 1));
    assert_eq!(extend(&mut state, &["a", "b", "a"].map(new_table)), [None; 3]);
    let needs = [more("a", 4_000, Double), more("b", 5_000, Double), more("c", 1, Double), new_table("x.y")];
    let before = state.applied();
    assert_eq!(
        extend(&mut state, &needs),
        [None, Some(Code::TooManyColumns), Some(Code::StableNotExist), None]
    );
    assert_eq!(state.applied().0 - before.0, 2);
    let database = state.catalog().database("d").unwrap();
    let shown =
        database.stables.values().map(|it| (it.name.as_str(), it.schema.columns.len(), it.schema.version));
    let expected = [("a", 4_002, 4_001), ("b", 2, 1), ("x.y", 2, 1)];
    assert_eq!(
        Vec::from_iter(shown),
        expected.map(|(name, len, version)| (name, len, SchemaVersion(version)))
    );
    assert_eq!(state.plan_extension(ROOT, "d", &needs).unwrap(), None, "nothing is left to log");
}

#[test]
fn a_command_that_was_planned_twice_is_applied_once() {
    let mut state = with_database(database_spec("d", 1, 1));
    let command = state.plan_extension(ROOT, "d", &[new_table("a")]).unwrap().unwrap();
    apply(&mut state, &command);
    assert_eq!(state.check(&command).unwrap_err().code(), Code::Conflict);
    let snapshot = Snapshot { checkpoint: raft::Checkpoint::default(), state };
    let mut state = Snapshot::decode(&snapshot.encode()).unwrap().state;
    assert_eq!(state, snapshot.state);
    finish(&mut state);
    assert_matches!(apply(&mut state, &command)[..], [Event::Unchanged]);
}

#[test]
fn the_rules_of_the_single_statements_hold() {
    let mut spec = database_spec("d", 1, 1);
    spec.options.single_stable = true;
    let mut state = with_database(spec);
    let results = extend(&mut state, &["", "a", "b"].map(new_table));
    assert_eq!(results, [Some(Code::InvalidIdentifier), None, Some(Code::SingleStableMode)]);
    let (by, name, hash) = (ROOT.into(), "ann".into(), "h".into());
    run(&mut state, &Command::CreateUser { by, name, hash, sysinfo: true, createdb: false });
    let tables = vec![more("a", 1, Double)];
    assert_eq!(state.plan_extension("ann", "d", &tables).unwrap_err().code(), Code::PermissionDenied);
    let command = Command::ExtendStables { by: "ann".into(), database: "d".into(), tables };
    assert_eq!(state.check(&command).unwrap_err().code(), Code::PermissionDenied);
}

#[test]
fn only_super_tables_of_earlier_formats_fold_names() {
    let mut state = with_database(database_spec("d", 1, 1));
    let create =
        |has_exact_names| Command::CreateStable { by: ROOT.into(), spec: stable_spec(), has_exact_names };
    let folds = |state: &MnodeState, name| {
        let database = state.catalog().database("d").unwrap();
        database.folds_names(database.stable(name).unwrap())
    };
    run(&mut state, &create(false));
    assert!(folds(&state, "m"));
    extend(&mut state, &[new_table("a"), more("m", 1, Double)]);
    assert!(folds(&state, "m") && !folds(&state, "a"));
    run(
        &mut state,
        &Command::DropStable { by: ROOT.into(), database: "d".into(), name: "m".into(), if_exists: false },
    );
    run(&mut state, &create(true));
    assert!(!folds(&state, "m"));
}

#[test]
fn recovery_adopts_every_table_of_an_unfinished_command() {
    let mut state = with_database(database_spec("d", 1, 1));
    let command = state.plan_extension(ROOT, "d", &["a", "b"].map(new_table)).unwrap().unwrap();
    let mut behind = state.clone();
    apply(&mut behind, &command);
    run(&mut state, &command);
    let database = state.catalog().database("d").unwrap();
    behind.adopt_stables(database.stables.values().map(|it| (database.info.id, Arc::clone(it))).collect());
    assert_eq!((behind.catalog(), behind.intents().count()), (state.catalog(), 0));
}
