//! Restores to a point in time.

use super::restored::{Backups, consume, now, prepare, stored, write};
use crate::support::{FakeClock, Server, connect, consumer, read_to_the_end};

#[tokio::test(flavor = "multi_thread")]
async fn one_backup_undoes_a_delete_and_later_ddl() {
    let (server, backups) = (Server::start(), Backups::new());
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 2");
    write(&connection, 0..50).await;
    server.sql("FLUSH DATABASE d");
    write(&connection, 50..100).await;
    let time = now();
    write(&connection, 100..150).await;
    server.sql("DELETE FROM d.m; CREATE DATABASE later; CREATE USER ann PASS 'Secret-123'; FLUSH DATABASE d");
    backups.take(&server);

    let (restored, _) = backups.restore(Some(&time));
    let connection = connect(&restored).await;
    assert_eq!(stored(&connection).await, Vec::from_iter(0..100));
    assert_eq!(consume(&connection).await.1, Vec::from_iter(0..100));
    assert!(!restored.sql("SHOW DATABASES").contains("later") && !restored.sql("SHOW USERS").contains("ann"));
    restored.sql("CREATE DATABASE later; CREATE TABLE later.n (ts TIMESTAMP, v INT)");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs libfaketime; run tests/clients/run"]
async fn times_after_a_clock_was_corrected_are_exact_and_earlier_ones_are_refused() {
    let (clock, backups) = (FakeClock::new(), Backups::new());
    let server = clock.start_server();
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 1 WAL_RETENTION_PERIOD 86400");
    write(&connection, 0..1).await;
    clock.set_offset_hours(1);
    write(&connection, 1..2).await;
    let while_wrong = now();
    clock.set_offset_hours(0);
    write(&connection, 2..50).await;
    let after = now();
    write(&connection, 50..60).await;
    server.sql("DELETE FROM d.m");
    backups.take(&server);

    let since = |time: &str| {
        server.run("subscribe", &["t", "-g", "g", "--since", time, "--commit", "never", "--timeout", "2s"])
    };
    let delivered = String::from_utf8(since(&after).stdout).unwrap().lines().count();
    let restored = stored(&connect(&backups.restore(Some(&after)).0).await).await;
    assert_eq!((delivered, restored), (10, Vec::from_iter(0..50)));

    let refusal = backups.refusal(&while_wrong);
    assert!(refusal.contains("0x6f72") && refusal.contains("clock"), "{refusal}");
    let output = since(&while_wrong);
    assert!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("0x6f33"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs libfaketime; run tests/clients/run"]
async fn times_that_a_clock_left_out_while_the_server_was_stopped_are_refused() {
    let (clock, backups) = (FakeClock::new(), Backups::new());
    clock.set_offset_hours(-1);
    let mut server = clock.start_server();
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 1 WAL_RETENTION_PERIOD 86400");
    write(&connection, 0..5).await;
    let while_wrong = now();
    write(&connection, 5..10).await;
    for _ in 0..2 {
        server.kill();
        clock.set_offset_hours(0);
        server.start_again();
    }
    backups.take(&server);

    let refusal = backups.refusal(&while_wrong);
    assert!(refusal.contains("0x6f72") && refusal.contains("clock"), "{refusal}");
    let output = server.run("subscribe", &["t", "-g", "g", "--since", &while_wrong, "--timeout", "30s"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("0x6f33"), "{output:?}");
}

/// Deletes the WAL up to now. Later records are kept.
fn trim(server: &Server) {
    server.sql(
        "DROP TOPIC t; ALTER DATABASE d WAL_RETENTION_PERIOD 0; FLUSH DATABASE d; \
         ALTER DATABASE d WAL_RETENTION_PERIOD 3600; CREATE TOPIC t AS SELECT v FROM d.m",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_earlier_checkpoint_is_continued_by_a_later_wal() {
    let (server, backups) = (Server::start(), Backups::new());
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 1");
    write(&connection, 0..20).await;
    let too_early = now();
    write(&connection, 20..40).await;
    trim(&server);
    write(&connection, 40..50).await;
    server.sql("FLUSH DATABASE d");
    backups.take(&server);
    // Only what the first backup holds is deleted, so the two WALs differ and join.
    let first_segment = || {
        let files = std::fs::read_dir(server.data_dir().join("vnode/2/wal")).unwrap();
        files
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.extension().is_some_and(|e| e == "log"))
            .min()
    };
    let backed_up = first_segment();
    server.sql(
        "ALTER DATABASE d WAL_RETENTION_SIZE 1; TRIM DATABASE d WAL; ALTER DATABASE d WAL_RETENTION_SIZE 0",
    );
    assert!(first_segment() > backed_up);
    write(&connection, 50..60).await;
    server.sql("FLUSH DATABASE d");
    write(&connection, 60..70).await;
    let time = now();
    server.sql("DROP TOPIC t; DROP STABLE d.m; FLUSH DATABASE d");
    backups.take(&server);

    let (restored, _) = backups.restore(Some(&time));
    let connection = connect(&restored).await;
    assert_eq!(stored(&connection).await, Vec::from_iter(0..70));
    let reader = consumer(&connection, "g", &[("auto.offset.reset", "earliest")]);
    reader.subscribe(["t"]).await.unwrap();
    let messages = read_to_the_end(&reader).await.unwrap();
    assert_eq!(messages.iter().map(|message| message.rows().count()).sum::<usize>(), 30);

    for time in [too_early, now()] {
        let error = backups.refusal(&time);
        assert!(error.contains("0x6f72") && error.contains("the backups cover 20"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_that_lost_files_to_a_later_drop_is_not_used() {
    let (server, backups) = (Server::start(), Backups::new());
    prepare(&server, "VGROUPS 1");
    write(&connect(&server).await, 0..20).await;
    trim(&server);
    let time = now();
    server.sql("DROP TOPIC t; DROP STABLE d.m");
    backups.take(&server);
    assert!(backups.refusal(&time).contains("0x6f72"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_writes_of_a_dropped_database_are_not_covered() {
    let (server, backups) = (Server::start(), Backups::new());
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 1");
    write(&connection, 0..10).await;
    let covered = now();
    backups.take(&server);
    write(&connection, 10..20).await;
    let lost = now();
    server.sql("DROP TOPIC t; DROP DATABASE d");
    let dropped = now();
    backups.take(&server);

    let error = backups.refusal(&lost);
    assert!(error.contains("database d was dropped") && error.contains("the backups cover"), "{error}");
    assert_eq!(stored(&connect(&backups.restore(Some(&covered)).0).await).await, Vec::from_iter(0..10));
    backups.restore(Some(&dropped)).0.sql_error("USE d");
}

#[tokio::test(flavor = "multi_thread")]
async fn times_before_and_after_a_split_are_restored() {
    let (server, backups) = (Server::start(), Backups::new());
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 1");
    write(&connection, 0..30).await;
    let before = now();
    server.sql("SPLIT VGROUP 2");
    write(&connection, 30..60).await;
    let after = now();
    write(&connection, 60..90).await;
    backups.take(&server);

    for (time, rows) in [(before, 30), (after, 60)] {
        let (restored, _) = backups.restore(Some(&time));
        let connection = connect(&restored).await;
        assert_eq!(stored(&connection).await, Vec::from_iter(0..rows));
        assert_eq!(consume(&connection).await.1, Vec::from_iter(0..rows));
    }
}
