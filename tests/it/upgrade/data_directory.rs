//! A directory of each format gives the recorded answers, accepts changes and survives restarts.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Instant;

use wal::{Disk, StdDisk};

use super::fixture::{Fixture, ROUNDS, WITHOUT_EXECUTOR, await_rows, verify};
use crate::support::{PATIENCE, Server};

#[test]
fn format_1_opens_with_all_its_data() {
    check(&Fixture::named("format-1"));
}

#[test]
fn format_9_opens_with_all_its_data() {
    check(&Fixture::named("format-9"));
}

#[test]
fn format_10_opens_with_all_its_data() {
    check_with(&Fixture::named("format-10"), &WITHOUT_EXECUTOR);
}

#[test]
fn results_without_rows_in_a_vgroup_of_format_10_are_final_for_their_table_alone() {
    let mut server = Fixture::named("format-10").unpack();
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.start_again();
    let create = "USE streams_a; CREATE STREAM st TRIGGER AT_ONCE FILL_HISTORY 1 INTO r AS \
                  SELECT _wstart AS w, SUM(v) AS total FROM m PARTITION BY tbname INTERVAL(1s)";
    let totals = "SELECT total FROM streams_@.r ORDER BY total";
    server.sql(&format!(
        "CREATE STABLE streams_a.m (ts TIMESTAMP, v INT) TAGS (k INT); \
         INSERT INTO streams_a.a USING streams_a.m TAGS (1) VALUES (1700000000000, 1) (1700000005000, 2) \
         streams_a.b USING streams_a.m TAGS (1) VALUES (1700000000000, 10) (1700000005000, 20); {create}"
    ));
    await_rows(&server, "a", totals, "1 2 10 20");
    // No stream learns of this, as with an expiry of that format.
    server.sql(&format!("DROP STREAM st; DELETE FROM streams_a.a WHERE ts = 1700000000000; {create}"));
    server.sql("INSERT INTO streams_a.b VALUES (1700000000001, 30)");
    await_rows(&server, "a", totals, "1 2 20 40");
}

#[test]
fn format_11_opens_with_all_its_data() {
    check_with(&Fixture::named("format-11"), &WITHOUT_EXECUTOR);
}

#[test]
fn metadata_of_format_11_is_replayed_at_its_level_and_then_raised() {
    let mut server = Fixture::named("format-11").unpack();
    let (disk, dir): (Arc<dyn Disk>, _) = (Arc::new(StdDisk), server.data_dir().join("mnode"));
    let released = mnode::stored_state(&disk, &dir).unwrap().unwrap();
    assert!(!released.has_supported_level());
    // By this value, a stream knows that it has yet to store its first horizons.
    let changes = BTreeSet::from_iter(released.streams().map(|stream| stream.keep_changed_ns));
    assert_eq!(changes, [0].into());

    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.start_again();
    server.kill();
    assert_eq!(mnode::stored_state(&disk, &dir).unwrap().unwrap().level().number(), 13);
}

#[test]
fn format_12_opens_with_all_its_data() {
    check_with(&Fixture::named("format-12"), &WITHOUT_EXECUTOR);
}

#[test]
fn a_view_of_format_12_recomputes_the_counters_that_are_not_final() {
    let mut server = Fixture::named("format-12").unpack();
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.start_again();
    let status = "SELECT message IS NULL, CAST(final_until AS BIGINT) FROM information_schema.ins_streams \
        WHERE stream_name = 'billed_@.hourly'";
    for round in ROUNDS {
        // The last result of INCREASE was 1009. The second one begins at a reading that only the horizon has.
        await_rows(
            &server,
            round,
            "SELECT used, increased FROM billed_@.hourly ORDER BY ts",
            "10,10 100,100 -1,-1",
        );
        await_rows(&server, round, status, "true,-2208985200000");
    }
}

#[test]
fn format_13_opens_with_all_its_data() {
    check_with(&Fixture::named("format-13"), &WITHOUT_EXECUTOR);
}

#[test]
#[cfg(target_os = "linux")]
fn format_12_starts_on_a_full_disk_and_is_finalized_later() {
    let mut server = Fixture::named("format-12").unpack();
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.limit_files(Some(0));
    server.start_again();
    let state = |server: &Server| {
        let level = server.sql("SELECT `level` FROM information_schema.ins_cluster");
        let format = fs::read_to_string(server.data_dir().join("FORMAT")).unwrap();
        [level, format].map(|text| text.split_whitespace().last().unwrap().to_owned())
    };
    assert_eq!(state(&server), ["12", "12"]);
    server.lift_file_limit();
    server.sql("FINALIZE UPGRADE");
    assert_eq!(state(&server), ["13", "13"]);
}

#[test]
fn an_upgraded_directory_deletes_nothing_by_age_until_the_clock_is_confirmed() {
    let mut server = Fixture::named("format-9").unpack();
    server.start_again();
    let expire = "ALTER DATABASE scaled_a KEEP 30; TRIM DATABASE scaled_a";
    let count = "ALTER DATABASE scaled_a KEEP 36500; SELECT COUNT(*) FROM scaled_a.t";
    assert!(server.sql_error(expire).contains("CONFIRM CLOCK"));
    assert_eq!(server.sql(count).lines().last(), Some("202"));
    server.sql(&format!("CONFIRM CLOCK; {expire}"));
    assert_eq!(server.sql(count).lines().last(), Some("0"));
}

#[test]
fn streams_of_format_9_continue_from_their_checkpoints() {
    let mut server = Fixture::named("format-9").unpack();
    server.start_again();
    for round in ROUNDS {
        let rows =
            |sql: &str| server.sql(&sql.replace('@', round)).lines().skip(1).collect::<Vec<_>>().join(" ");
        rows("RESUME STREAM copy_@; INSERT INTO streams_@.d0 VALUES (1700000000001, 8)");
        let started = Instant::now();
        while rows("SELECT `lag` FROM information_schema.ins_streams WHERE db_name = 'streams_@'") != "0 0" {
            assert!(started.elapsed() < PATIENCE, "{}", rows("SHOW STREAMS"));
        }
        // Other child names would add rows instead of replacing them.
        assert_eq!(rows("SELECT k, total FROM streams_@.sums ORDER BY total"), "1,2 0,4 0,9");
        assert_eq!(rows("SELECT COUNT(DISTINCT tbname), SUM(v) FROM streams_@.copies"), "2,15");
    }
}

#[test]
fn new_and_upgraded_directories_are_private_and_of_format_13() {
    let mut upgraded = Fixture::named("format-1").unpack();
    fs::set_permissions(upgraded.data_dir(), fs::Permissions::from_mode(0o755)).unwrap();
    upgraded.start_again();
    let mut new = Server::start();
    new.sql("CREATE DATABASE d VGROUPS 1");
    assert!(new.terminate().success());
    for server in [upgraded, new] {
        let dir = server.data_dir();
        assert_eq!(fs::read_to_string(dir.join("FORMAT")).unwrap(), "tidemark data format 13\n");
        for name in [".", "mnode", "vnode", "mnode/mnode.snapshot", "vnode/2/checkpoint.redb"] {
            assert_eq!(fs::metadata(dir.join(name)).unwrap().permissions().mode() & 0o077, 0, "{name}");
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn migration_on_a_full_disk_is_finished_later() {
    let fixture = Fixture::named("format-1");
    let mut server = fixture.unpack();
    let checkpoint = server.data_dir().join("vnode/4/checkpoint.redb");
    let original = fs::read(&checkpoint).unwrap();
    server.limit_files(Some(2));
    server.start_again();
    assert!(server.sql("SELECT * FROM trimmed_a.ports").contains("Rotterdam"));
    assert!(fs::read(&checkpoint).unwrap() == original);
    server.lift_file_limit();
    server.sql("FLUSH DATABASE trimmed_a");
    assert!(fs::read(&checkpoint).unwrap() != original);
    server.kill();
    server.start_again();
    fixture.assert_answers(&server, "sql");
}

fn check(fixture: &Fixture) {
    check_with(fixture, &["--held-clock"]);
}

fn check_with(fixture: &Fixture, args: &[&str]) {
    let mut server = fixture.unpack();
    server.reconfigure(args, None);
    verify(&server).unwrap();
    // The second start reads the snapshot and checkpoints that this version wrote.
    for _ in 0..2 {
        server.start_again();
        fixture.assert_answers(&server, "sql");
        fixture.assert_answers(&server, "subscribe");
        assert!(server.terminate().success());
        verify(&server).unwrap();
    }

    // New records directly follow the old ones in the logs, and both are replayed.
    let mut server = fixture.unpack();
    server.reconfigure(args, None);
    server.start_again();
    ROUNDS.iter().for_each(|round| change(&server, round));
    server.kill();
    verify(&server).unwrap();
    for _ in 0..2 {
        server.start_again();
        ROUNDS.iter().for_each(|round| assert_changed(&server, round));
        assert!(server.terminate().success());
        verify(&server).unwrap();
    }
}

fn change(server: &Server, round: &str) {
    assert!(!consume(server, round, "end").is_empty());
    server.sql(&format!(
        "USE main_{round}; ALTER STABLE meters ADD COLUMN newest INT;
         INSERT INTO m5 USING meters (town) TAGS ('Oslo') (ts, v, newest) VALUES (1700000000040, 100, 7);
         INSERT INTO trimmed_{round}.p1 VALUES (1700000000000001, 50); FLUSH DATABASE trimmed_{round};
         CREATE DATABASE new_{round} VGROUPS 1; CREATE TABLE new_{round}.t (ts TIMESTAMP, v INT);
         INSERT INTO new_{round}.t VALUES (NOW, 9)"
    ));
}

fn assert_changed(server: &Server, round: &str) {
    let rows = |sql: &str| server.sql(&sql.replace('@', round)).lines().skip(1).collect::<Vec<_>>().join(" ");
    assert_eq!(rows("SELECT tbname, town, v FROM main_@.meters WHERE newest = 7"), "m5,Oslo,100");
    assert_eq!(rows("SELECT v FROM main_@.meters WHERE v < 10 ORDER BY v"), "1 2 3 5 8 9");
    assert_eq!(rows("SELECT v FROM trimmed_@.ports ORDER BY ts LIMIT 3"), "50 2 3");
    assert_eq!(rows("SELECT v FROM new_@.t"), "9");
    let delivered = consume(server, round, "never");
    assert!(delivered.lines().count() == 1 && delivered.contains("Oslo"), "{delivered}");
}

/// Reads on from the offsets that the fixture's consumer group committed.
fn consume(server: &Server, round: &str, commit: &str) -> String {
    let topic = format!("query_{round}");
    let args = [&topic, "-g", "resumed", "--from", "none", "--commit", commit, "--timeout", "1s"];
    let output = server.run("subscribe", &args);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
