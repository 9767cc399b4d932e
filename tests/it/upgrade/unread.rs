//! What formats 11 and 12 store for readers that are away, and for groups that were removed.

use super::fixture::{Fixture, ROUNDS, WITHOUT_EXECUTOR, await_rows, rows, verify};
use crate::support::{Server, has_compressed_segment};

fn start(fixture: &Fixture) -> Server {
    let mut server = fixture.unpack();
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.start_again();
    server
}

#[test]
fn the_passes_of_format_11_show_that_readers_have_lost_nothing() {
    assert_backlog_is_held(&Fixture::named("format-11"));
}

#[test]
fn the_tails_of_format_12_show_that_readers_have_lost_nothing() {
    assert_backlog_is_held(&Fixture::named("format-12"));
}

#[test]
fn a_start_outlives_its_member() {
    let server = start(&Fixture::named("format-12"));
    for round in ROUNDS {
        let topic = format!("late_{round}");
        let output =
            server.run("subscribe", &[&topic, "-g", "returning", "--limit", "1", "--timeout", "30s"]);
        let rows = String::from_utf8(output.stdout).unwrap();
        assert!(rows.contains("\"v\":2"), "{round}: {rows}");
    }
}

/// Each reader resumes in deleted segments, so it would report a loss unless it is stored that they held nothing.
fn assert_backlog_is_held(fixture: &Fixture) {
    let mut server = start(fixture);
    server.sql("CONFIRM CLOCK");
    for round in ROUNDS {
        server
            .sql(&format!("ALTER DATABASE away_{round} WAL_RETENTION_PERIOD 1; TRIM DATABASE away_{round}"));
    }
    for round in ROUNDS {
        let vgroup = "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = 'away_@'";
        assert!(has_compressed_segment(&server.data_dir().join("vnode").join(rows(&server, round, vgroup))));
        let holders = "SELECT COUNT(*) FROM information_schema.ins_subscriptions
                       WHERE topic_name = 'away_@' AND consumer_group = 'away' AND held_bytes > 0";
        await_rows(&server, round, holders, "1");
    }
    fixture.assert_answers(&server, "subscribe\taway_");
    for round in ROUNDS {
        server.sql(&format!("RESUME STREAM away_{round}"));
        await_rows(&server, round, "SELECT COUNT(*), MIN(n), MAX(n) FROM away_@.copies", "100,1,100");
    }
    let log = server.log();
    assert!(!log.contains("recomputing the stream") && !log.contains("before the alert read them"), "{log}");
    assert!(server.terminate().success());
    verify(&server).unwrap();
}

#[test]
fn a_removed_group_can_still_be_dropped_once() {
    let server = start(&Fixture::named("format-11"));
    assert!(!server.sql("SHOW SUBSCRIPTIONS").contains("vanished"));
    for round in ROUNDS {
        let statement = format!("DROP CONSUMER GROUP vanished ON query_{round}");
        server.sql(&statement);
        assert!(server.sql_error(&statement).contains("vanished"));
    }
}
