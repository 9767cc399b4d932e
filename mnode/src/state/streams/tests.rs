use model::horizon::ExpiryHold;
use model::{DataType, DatabaseChange, DatabaseOptions};

use super::*;
use crate::spec::{ColumnSpec, DatabaseSpec, StableSpec};
use crate::state::{ClusterCommand, Command, ROOT, Snapshot};

/// A state with the database `d` and its super tables `t0`, `t1` and so on.
fn with_tables(count: usize) -> MnodeState {
    let mut state = MnodeState::default();
    run(&mut state, Command::Bootstrap { root_hash: "h".into() }).unwrap();
    let spec = DatabaseSpec { name: "d".into(), if_not_exists: false, options: DatabaseOptions::default() };
    run(&mut state, Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() }).unwrap();
    for number in 0..count {
        let spec = StableSpec {
            database: "d".into(),
            name: format!("t{number}"),
            if_not_exists: false,
            columns: vec![ColumnSpec::new("ts", DataType::Timestamp), ColumnSpec::new("v", DataType::Int)],
            tags: vec![ColumnSpec::new("g", DataType::Int)],
            comment: None,
        };
        run(&mut state, Command::CreateStable { by: ROOT.into(), spec, has_exact_names: true }).unwrap();
    }
    state
}

/// Applies a command and finishes its intents.
fn run(state: &mut MnodeState, command: Command) -> Result<(), Code> {
    for event in state.apply(state.applied().next(), &command, 5) {
        match event {
            Event::Refused(error) => return Err(error.code()),
            Event::Intent(id) => run(state, Command::FinishIntent { id })?,
            _ => {}
        }
    }
    Ok(())
}

fn change(state: &mut MnodeState, change: StreamChange) -> Result<(), Code> {
    run(state, Command::Stream { by: ROOT.into(), change })
}

/// The stream `sSOURCE_TARGET`.
fn definition(state: &MnodeState, source: usize, target: usize) -> StreamChange {
    let uid = |number| state.catalog().stable("d", &format!("t{number}")).unwrap().uid;
    let stream = Stream {
        keep_changed_ns: 0,
        reads_default_policy: false,
        id: StreamId(0),
        name: format!("s{source}_{target}"),
        owner: String::new(),
        sql: "sql".into(),
        database: Some("d".into()),
        zone: "UTC".into(),
        source_database: "d".into(),
        source_table: format!("t{source}"),
        source_uid: uid(source),
        source_parent: None,
        source_columns: vec!["v".into()],
        key_tags: Vec::new(),
        target_database: "d".into(),
        target_table: format!("t{target}"),
        target_uid: uid(target),
        created_ns: 0,
        paused: false,
        epoch: 0,
        progress: StreamProgress::default(),
    };
    StreamChange::Create { stream: Box::new(stream), if_not_exists: false }
}

fn create(state: &mut MnodeState, source: usize, target: usize) -> Result<(), Code> {
    let definition = definition(state, source, target);
    change(state, definition)
}

fn checkpoint(id: StreamId, epoch: u64, next: u64) -> Command {
    let progress =
        StreamProgress { offsets: [(VgroupId(2), Version(next))].into(), ..StreamProgress::default() };
    Command::CheckpointStream { id, epoch, progress }
}

#[test]
fn cycles_and_second_writers_are_refused() {
    let state = &mut with_tables(4);
    assert_eq!(create(state, 0, 0), Err(Code::StreamCycle));
    assert_eq!([(0, 1), (2, 3), (1, 2)].map(|(source, target)| create(state, source, target)), [Ok(()); 3]);
    assert_eq!(create(state, 3, 0), Err(Code::StreamCycle));
    assert_eq!(create(state, 0, 2), Err(Code::StreamTargetInvalid));
    assert_eq!(create(state, 0, 1), Err(Code::StreamExists));
    change(state, StreamChange::Drop { id: StreamId(3) }).unwrap();
    assert_eq!(create(state, 3, 0), Ok(()));
    assert_eq!(state.streams.by_name["s3_0"].id, StreamId(4));
}

#[test]
fn a_replaced_stream_keeps_its_offsets_and_fences_its_old_query() {
    let state = &mut with_tables(2);
    create(state, 0, 1).unwrap();
    let id = state.streams().next().unwrap().id;
    run(state, checkpoint(id, 0, 7)).unwrap();
    let replace = |by: &str, sql: &str| {
        let source_columns = vec!["g".into()];
        let replacement = StreamReplacement { id, old_sql: "sql".into(), sql: sql.into(), source_columns };
        Command::ReplaceStream { by: by.into(), replacement }
    };
    assert_eq!(run(state, replace("other", "new")), Err(Code::NoPrivilege));
    run(state, replace(ROOT, "new")).unwrap();
    assert_eq!(run(state, replace(ROOT, "concurrent")), Err(Code::InvalidOperation));
    assert_eq!(run(state, checkpoint(id, 0, 8)), Err(Code::StreamFenced));

    let stream = state.streams().next().unwrap();
    assert_eq!((stream.sql.as_str(), stream.source_columns.concat().as_str()), ("new", "g"));
    assert_eq!(stream.progress.offsets[&VgroupId(2)], Version(7));
    assert_eq!(stream.progress.backfill, Some(Backfill::default()));
}

#[test]
fn a_table_that_was_dropped_during_create_is_noticed() {
    for (name, code) in [("t0", Code::TableNotExist), ("t1", Code::StableNotExist)] {
        let state = &mut with_tables(2);
        let checked = definition(state, 0, 1);
        run(
            state,
            Command::DropStable {
                by: ROOT.into(),
                database: "d".into(),
                name: name.into(),
                if_exists: false,
            },
        )
        .unwrap();
        assert_eq!(change(state, checked), Err(code));
    }
}

#[test]
fn the_number_of_streams_is_limited() {
    let state = &mut with_tables(STREAMS_MAX + 2);
    (1..=STREAMS_MAX).for_each(|target| create(state, 0, target).unwrap());
    assert_eq!(create(state, 0, STREAMS_MAX + 1), Err(Code::TooManyStreams));
}

#[test]
fn only_the_current_epoch_stores_checkpoints() {
    let (state, id) = (&mut with_tables(2), StreamId(1));
    create(state, 0, 1).unwrap();
    let claim = |from_epoch| Command::ClaimStream { id, from_epoch };
    let offset = |state: &MnodeState| state.streams.get(id).unwrap().progress.offsets[&VgroupId(2)].0;
    assert_eq!((run(state, claim(0)), run(state, claim(0))), (Ok(()), Err(Code::StreamFenced)));
    let metadata_version = state.metadata_version();
    assert_eq!(run(state, checkpoint(id, 1, 7)), Ok(()));
    assert_eq!(run(state, checkpoint(id, 0, 3)), Err(Code::StreamFenced));
    assert_eq!((offset(state), state.metadata_version()), (7, metadata_version));

    let resume = StreamChange::Resume { id, skip_to: [(VgroupId(2), Version(20))].into() };
    change(state, resume.clone()).unwrap();
    assert_eq!(offset(state), 7, "a stream that is not paused skips nothing");
    change(state, StreamChange::Pause { id }).unwrap();
    for command in [checkpoint(id, 1, 8), checkpoint(id, 2, 8), claim(2)] {
        assert_eq!(run(state, command), Err(Code::StreamFenced));
    }
    change(state, resume).unwrap();
    assert_eq!(run(state, checkpoint(id, 1, 8)), Err(Code::StreamFenced));
    assert_eq!((offset(state), run(state, claim(3))), (20, Ok(())));
}

#[test]
fn restored_streams_recompute_under_new_ids() {
    let mut state = with_tables(3);
    create(&mut state, 0, 1).unwrap();
    state.recompute_streams();
    create(&mut state, 1, 2).unwrap();
    let streams =
        Vec::from_iter(state.streams().map(|stream| (stream.id.0, stream.progress.backfill.is_some())));
    assert_eq!(streams, [(RESTORE_ID_GAP + 2, true), (RESTORE_ID_GAP + 3, false)]);
    let snapshot = Snapshot { checkpoint: raft::Checkpoint::default(), state };
    assert_eq!(Snapshot::decode(&snapshot.encode()).unwrap().state, snapshot.state);
}

#[test]
fn a_change_of_keep_voids_the_expiry_hold_even_if_it_is_taken_back() {
    let state = &mut with_tables(2);
    run(state, Command::Cluster(ClusterCommand::RaiseLevel { level: model::ClusterLevel::NEWEST })).unwrap();
    create(state, 0, 1).unwrap();
    let id = state.streams().next().unwrap().id;
    let hold = ExpiryHold { until_ns: 1, checked_ns: 2, keep_digest: 3, keep_changed_ns: 5 };
    let offsets = [(VgroupId(2), Version(7))].into();
    let progress = StreamProgress { offsets, hold: Some(hold), ..StreamProgress::default() };
    run(state, Command::CheckpointStream { id, epoch: 0, progress }).unwrap();
    let mut held_after = |change| {
        run(state, Command::AlterDatabase { by: ROOT.into(), name: "d".into(), changes: vec![change] })
            .unwrap();
        match state.service_readers(VgroupId(2))[..] {
            [model::ServiceReader::Stream { wait, .. }] => wait.hold,
            _ => panic!("expiry does not wait"),
        }
    };
    assert_eq!(held_after(DatabaseChange::WalRetentionPeriodS(7)), Some(hold));
    let keep = DatabaseOptions::default().keep_minutes;
    assert_eq!(held_after(DatabaseChange::KeepMinutes(keep.map(|minutes| minutes * 2))), None);
    assert_eq!(held_after(DatabaseChange::KeepMinutes(keep)), None);
}

#[test]
fn records_of_level_11_are_replayed_without_the_time_of_a_keep_change() {
    for (number, is_noted) in [(11, false), (12, true)] {
        let (state, level) = (&mut with_tables(2), model::ClusterLevel::from_number(number).unwrap());
        run(state, Command::Cluster(ClusterCommand::RaiseLevel { level })).unwrap();
        create(state, 0, 1).unwrap();
        let changes =
            vec![DatabaseChange::KeepMinutes(DatabaseOptions::default().keep_minutes.map(|it| it * 2))];
        run(state, Command::AlterDatabase { by: ROOT.into(), name: "d".into(), changes }).unwrap();
        assert_eq!(state.streams().next().unwrap().keep_changed_ns != 0, is_noted, "level {number}");
        assert_eq!((state.level(), state.has_supported_level()), (model::ClusterLevel::PREVIOUS, is_noted));
    }
}

#[test]
fn a_stream_holds_the_wal_from_its_checkpoint_until_it_is_dropped() {
    let state = &mut with_tables(2);
    create(state, 0, 1).unwrap();
    let (id, relation) = state.streams().map(|stream| (stream.id, stream.source_uid)).next().unwrap();
    run(state, checkpoint(id, 0, 7)).unwrap();
    change(state, StreamChange::Pause { id }).unwrap();
    let wait = state.streams().next().unwrap().expiry_wait();
    let reader = model::ServiceReader::Stream { id: id.0, relation, child: None, from: Version(7), wait };
    assert_eq!(state.service_readers(VgroupId(2)), [reader]);
    change(state, StreamChange::Drop { id }).unwrap();
    assert!(state.service_readers(VgroupId(2)).is_empty());
}

#[test]
fn level_13_recomputes_the_streams_with_counters_once() {
    let mut state = with_tables(3);
    let raise = |state: &mut MnodeState, level| {
        run(state, Command::Cluster(ClusterCommand::RaiseLevel { level })).unwrap();
        Vec::from_iter(state.streams().map(|stream| (stream.epoch, stream.progress.backfill.clone())))
    };
    raise(&mut state, ClusterLevel::PREVIOUS);
    for (target, sql) in [(1, "SELECT Increase (v)"), (2, "SELECT IRATE(rate)")] {
        let StreamChange::Create { mut stream, .. } = definition(&state, 0, target) else { unreachable!() };
        (stream.sql, stream.progress.min_time) = (sql.to_owned(), Some(7));
        change(&mut state, StreamChange::Create { stream, if_not_exists: false }).unwrap();
    }
    assert_eq!(raise(&mut state, ClusterLevel::PREVIOUS), [(0, None), (0, None)]);
    let expected = [(1, Some(Backfill { since: Some(7), ..Backfill::default() })), (0, None)];
    assert_eq!(raise(&mut state, ClusterLevel::NEWEST), expected);
    assert_eq!(raise(&mut state, ClusterLevel::NEWEST), expected);
}
