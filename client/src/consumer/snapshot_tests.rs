//! Snapshot mode in the consumer's state, without a server.

use model::Code;
use proto::v1;

use super::offsets::Commit;
use super::position::LogRange;
use super::state::{Event, Request, Settings};
use super::state_tests::{Rig, key, message, settings};

const VGROUP: u32 = 2;
/// Where the WAL follows the snapshot, which is also its end.
const VERSION: u64 = 9;

fn reading() -> Rig {
    Rig::reading(Settings { snapshot: true, ..settings() }, &[VGROUP])
}

fn stored(rig: &mut Rig, cursor: &[u8]) {
    let Event::Message(mut received) = message(VERSION, VERSION) else { panic!("no message") };
    received.cursor = cursor.to_vec();
    rig.event(VGROUP, Event::Message(received));
}

/// Commits all positions, and returns the cursors that were sent.
fn commit_all(rig: &mut Rig) -> Vec<Vec<u8>> {
    let commits = rig.state.commit_all().unwrap();
    for commit in &commits {
        assert_eq!(commit.wire_offset, VERSION);
        rig.state.commit_done(commit, &Ok(()));
    }
    commits.into_iter().map(|commit: Commit| commit.cursor).collect()
}

fn last_start(rig: &Rig) -> (Option<u64>, Vec<u8>) {
    let start = rig.sent.iter().rev().find_map(|request| match request {
        Request::Start { position, cursor, .. } => Some((*position, cursor.clone())),
        _ => None,
    });
    start.unwrap()
}

#[test]
fn commits_differ_by_their_cursors() {
    let mut rig = reading();
    for cursor in [b"a", b"b"] {
        stored(&mut rig, cursor);
        let message = rig.poll().unwrap();
        assert!(message.is_snapshot() && message.lag() > 0 && rig.state.is_reading());
        assert_eq!(commit_all(&mut rig), [cursor]);
        assert!(commit_all(&mut rig).is_empty());
        assert_eq!(rig.state.commit_message(&message).unwrap(), None);
    }
    rig.caught_up(VGROUP, VERSION);
    assert_eq!(commit_all(&mut rig), [b""]);
    assert_eq!(rig.state.committed(key(VGROUP)), Some(9));
}

#[test]
fn a_reconnect_resumes_after_the_last_polled_message() {
    let mut rig = reading();
    stored(&mut rig, b"a");
    stored(&mut rig, b"b");
    rig.poll().unwrap();
    rig.event(VGROUP, Event::InSnapshot(LogRange { first: 1, end: 20, intact_from: None }));
    assert_eq!(rig.state.heartbeat(1).progress[0].position, None);
    rig.connect();
    assert_eq!(last_start(&rig), (Some(VERSION), b"a".to_vec()));
}

#[test]
fn offsets_are_refused_until_the_snapshot_ends() {
    let mut rig = reading();
    let offsets = v1::Offsets { log_first: 1, log_end: VERSION, ..Default::default() };
    let assert_refused = |rig: &mut Rig| {
        let errors = [
            rig.state.position("t", VGROUP).unwrap_err(),
            rig.state.seek("t", VGROUP, 9).unwrap_err(),
            rig.state.commit_offset("t", VGROUP, 9).unwrap_err(),
            rig.state.assignment("t").unwrap_err(),
            rig.state.committed_with(key(VGROUP), &offsets).unwrap_err(),
        ];
        assert_eq!(errors.map(|error| error.code()), [Code::SnapshotMode; 5]);
    };
    rig.state.record_offsets(key(VGROUP), &offsets);
    assert_refused(&mut rig);
    stored(&mut rig, b"a");
    stored(&mut rig, b"b");
    rig.caught_up(VGROUP, VERSION);
    assert!(rig.poll().unwrap().offset() < 0);
    assert_refused(&mut rig);

    rig.poll().unwrap();
    assert_eq!(rig.position(VGROUP), 9);
    assert_eq!(rig.state.assignment("t").unwrap_err().code(), Code::SnapshotMode);
    rig.message(VGROUP, VERSION, VERSION + 1);
    assert!(!rig.poll().unwrap().is_snapshot());
    assert_eq!(rig.state.assignment("t").unwrap()[0].current, 9);
}

#[test]
fn a_group_with_a_committed_offset_has_no_snapshot() {
    let mut rig = reading();
    rig.message(VGROUP, 4, 5);
    rig.state.seek("t", VGROUP, 3).unwrap();
    rig.pump();
    assert_eq!(last_start(&rig), (Some(3), Vec::new()));
}

#[test]
fn a_message_that_is_handed_back_is_not_committed() {
    let mut rig = reading();
    stored(&mut rig, b"a");
    let first = rig.poll().unwrap();
    rig.state.hand_back(&first).unwrap();
    rig.pump();
    assert!(commit_all(&mut rig).is_empty());
    assert_eq!(last_start(&rig), (None, Vec::new()));

    stored(&mut rig, b"a");
    stored(&mut rig, b"b");
    rig.caught_up(VGROUP, VERSION);
    rig.poll().unwrap();
    let last = rig.poll().unwrap();
    rig.state.hand_back(&last).unwrap();
    assert_eq!(commit_all(&mut rig), [b"a"]);
}

#[test]
fn a_relay_commits_only_whole_snapshot_messages() {
    let mut rig = reading();
    rig.state.relay_host = Some("client".into());
    stored(&mut rig, b"a");
    stored(&mut rig, b"b");
    rig.caught_up(VGROUP, VERSION);
    rig.poll().unwrap();
    assert!(commit_all(&mut rig).is_empty());
    rig.poll().unwrap();
    assert_eq!(commit_all(&mut rig), [b"a"]);
    assert_eq!(rig.state.position("t", VGROUP).unwrap_err().code(), Code::SnapshotMode);
    assert!(rig.poll().is_none());
    assert_eq!(commit_all(&mut rig), [b""]);
}
