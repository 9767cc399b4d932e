//! What format 11 stores for readers that are away, and for groups that were removed.

use super::fixture::{Fixture, ROUNDS, WITHOUT_EXECUTOR, await_rows, rows, verify};
use crate::support::{Server, has_compressed_segment};

fn start(fixture: &Fixture) -> Server {
    let mut server = fixture.unpack();
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.start_again();
    server
}

/// Each reader resumes in deleted segments, so it would report a loss without the records that say they held nothing.
#[test]
fn a_compressed_backlog_stays_held_and_its_readers_have_lost_nothing() {
    let fixture = Fixture::named("format-11");
    let mut server = start(&fixture);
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
