//! What a restored server has, and what it does not do.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use client::{Code, Connection, ConnectionSettings};
use futures::TryStreamExt as _;

use super::restored::{Backups, consume, prepare, stored, write};
use crate::support::{Server, connect, query, tidemark, wait_for};

#[test]
fn a_restored_server_keeps_the_time_zone_unless_it_is_given_another() {
    let (server, backups) = (Server::start_with(&["--timezone", "Asia/Tokyo"]), Backups::new());
    let offset = |server: &Server| server.sql("SELECT CAST(1740787200000 AS TIMESTAMP) AS t");
    backups.take(&server);
    let (mut restored, report) = backups.restore(None);
    assert!(report.contains("Asia/Tokyo") && offset(&restored).contains("+09:00"), "{report}");

    restored.kill();
    let file = restored.data_dir().join("TIMEZONE");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("Tokyo", "Dubai")).unwrap();
    assert!(restored.try_start_again().unwrap_err().contains("TIMEZONE"));

    restored.reconfigure(&["--timezone", "Europe/Berlin"], None);
    restored.start_again();
    assert!(offset(&restored).contains("+01:00"));
}

#[tokio::test(flavor = "multi_thread")]
async fn replication_from_a_restored_source_stops_until_the_loss_is_accepted() {
    let (server, target, backups) = (Server::start(), Server::start(), Backups::new());
    let replicate = |from: &Server, flags: &[&str]| {
        let mut command = tidemark();
        command.args(["replicate", "--from", from.address(), "--to", target.address()]);
        let output = command.args(["--topic", "whole", "--until-end"]).args(flags).output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        (output.status.success(), text.contains("the source was restored"))
    };
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 2");
    server.sql("CREATE TOPIC whole WITH META AS DATABASE d");
    write(&connection, 0..10).await;
    assert_eq!(replicate(&server, &[]), (true, false));
    backups.take(&server);
    write(&connection, 10..20).await;
    assert_eq!(replicate(&server, &[]), (true, false));
    let after_backup = ["--group", "later", "--into", "later"];
    assert_eq!(replicate(&server, &after_backup), (true, false));

    let (restored, _) = backups.restore(None);
    // Retention passes the restore while the group has nothing to read.
    restored.sql("ALTER DATABASE d WAL_RETENTION_PERIOD 1");
    wait_for("the WAL from before the restore is deleted", || async {
        restored.sql("FLUSH DATABASE d; TRIM DATABASE d WAL");
        let files = std::fs::read_dir(restored.data_dir().join("vnode/2/wal")).unwrap();
        let start = |name: &str| name.split('.').next()?.parse::<u64>().ok();
        files
            .filter_map(|file| start(file.unwrap().file_name().to_str()?))
            .all(|first| first >= model::backup::RESTORED_VERSION_MIN.0)
    })
    .await;
    restored.sql("ALTER DATABASE d WAL_RETENTION_PERIOD 3600");
    write(&connect(&restored).await, 20..30).await;
    assert_eq!(replicate(&restored, &after_backup), (true, true));
    assert_eq!(replicate(&restored, &["--group", "new", "--into", "fresh"]), (true, false));
    assert_eq!(replicate(&restored, &[]), (false, true));
    assert_eq!(replicate(&restored, &[]), (false, true));
    assert_eq!(replicate(&restored, &["--accept-loss"]), (true, true));
    assert_eq!(replicate(&restored, &[]), (true, false));
    assert_eq!(query(&connect(&target).await, "SELECT v FROM d.m").await.iter().count(), 30);
}

#[tokio::test(flavor = "multi_thread")]
async fn data_catalog_and_offsets_come_back_without_the_consumers() {
    let (server, backups) = (Server::start(), Backups::new());
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 2");
    server.sql(
        "CREATE USER ann PASS 'Secret-123'; GRANT READ ON d.* TO ann; GRANT SUBSCRIBE ON t TO ann; \
         CREATE TOKEN reader FROM USER ann; CREATE VIEW d.high AS SELECT v FROM d.m WHERE v > 150; \
         CREATE MQTT DEVICE 'pump' TOKEN 'pump-token' INTO d.pumps; \
         GRANT READ ON d.m WITH tbname = CURRENT_USER TO PUBLIC; GRANT READ ON d.high TO PUBLIC",
    );
    write(&connection, 0..100).await;
    let (consumer, _) = consume(&connection).await;
    consumer.commit_all_sync().await.unwrap();
    server.sql("FLUSH DATABASE d");
    write(&connection, 100..200).await;
    backups.take(&server);
    let listings = "SHOW USERS; SELECT * FROM information_schema.ins_user_privileges; SHOW TOKENS; SHOW TOPICS; \
                    SHOW MQTT DEVICES; SELECT count(*) FROM d.high";
    let expected = server.sql(listings);
    write(&connection, 200..300).await;

    let (mut restored, _) = backups.restore(None);
    assert_eq!(restored.sql(listings), expected);
    let connection = connect(&restored).await;
    assert_eq!(stored(&connection).await, Vec::from_iter(0..200));
    assert_eq!(query(&connection, "SHOW CONSUMERS").await.iter().count(), 0);
    write(&connection, 1_000..1_010).await;
    assert_eq!(consume(&connection).await.1, Vec::from_iter((100..200).chain(1_000..1_010)));

    let identity =
        async |server| connect(server).await.begin_backup().await.unwrap().listing().server.clone();
    assert_ne!(identity(&server).await, identity(&restored).await);
    restored.kill();
    restored.start_again();
    assert_eq!(stored(&connect(&restored).await).await.len(), 210);
}

#[test]
fn the_keep_of_each_table_comes_back() {
    let (server, backups) = (Server::start(), Backups::new());
    server.sql(
        "CREATE DATABASE d VGROUPS 2; USE d; CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (k INT); \
         CREATE TABLE a USING s TAGS (1) b USING s TAGS (2) KEEP 365d; \
         INSERT INTO a VALUES (now - 100d, 1) (now, 2) b VALUES (now - 100d, 3); \
         FLUSH DATABASE d; ALTER STABLE s KEEP 30d; TRIM DATABASE d",
    );
    backups.take(&server);
    let listings = "SHOW CREATE STABLE d.s; SHOW CREATE TABLE d.b; SELECT v FROM d.s ORDER BY v";
    let (restored, _) = backups.restore(None);
    assert_eq!(restored.sql(listings), server.sql(listings));
    assert_eq!(Vec::from_iter(restored.sql("SELECT v FROM d.s ORDER BY v").lines().skip(1)), ["2", "3"]);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_sent_until_the_reported_statements_are_run() {
    use crate::integrations::receiver::Receiver;
    use crate::rules::{Chain, Fixture, Session};

    let (fixture, backups) = (Fixture::start().await, Backups::new());
    // The original cannot deliver, so all rows are its backlog.
    let (hook, node) = (Receiver::closed(), Receiver::closed());
    let with = format!("'restEndpointUrl' = '{}', 'ackStrategy' = 'RETRY_ALL', 'retries' = 0", hook.url());
    fixture.run(&format!("CREATE INTEGRATION `My Hook` TYPE HTTP FROM TOPIC readings WITH ({with})")).await;
    let retrying = "'processingStrategy.type' = 'RETRY_FAILED_AND_TIMED_OUT', 'retries' = 0";
    fixture.create_queue("alerts", retrying, &Chain::new("out").post("post", &node.url())).await;
    fixture.write(0..20).await;
    backups.take(&fixture.server);
    drop(fixture);
    hook.open();
    node.open();

    let (restored, report) = backups.restore(None);
    let session = Session(connect(&restored).await);
    assert_eq!(session.column::<String>("SHOW INTEGRATIONS", "state").await, ["Disabled"]);
    wait_for("the executor has paused the queue", || async {
        restored
            .sql("SHOW QUEUES")
            .lines()
            .any(|line| line.starts_with("alerts") && line.contains("is disabled"))
    })
    .await;
    assert!(hook.requests().is_empty() && node.requests().is_empty());

    for (_, statement) in report.lines().filter_map(|line| line.split_once("run: ")) {
        session.run(statement).await;
    }
    hook.await_values(0..20).await;
    wait_for("the chain has posted every row", || async {
        let requests = node.requests();
        (0..20).all(|value| requests.iter().any(|request| request.body["v"] == value))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_goes_on_after_a_restore() {
    let (server, backups) = (Server::start(), Backups::new());
    prepare(&server, "VGROUPS 2");
    server.sql(
        "CREATE STREAM s TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO d.sums AS \
         SELECT _wstart, count(*) AS n FROM d.m PARTITION BY tbname INTERVAL(1m)",
    );
    write(&connect(&server).await, 0..100).await;
    backups.take(&server);

    let (restored, _) = backups.restore(None);
    write(&connect(&restored).await, 100..150).await;
    wait_for("the stream has counted all rows", || async {
        restored.sql("SELECT sum(n) FROM d.sums").lines().nth(1) == Some("150")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_after_keep_was_raised_keeps_the_results_of_expired_rows() {
    let (server, backups) = (Server::start(), Backups::new());
    prepare(&server, "VGROUPS 2 DURATION 1d KEEP 10d");
    let days = String::from_iter((0..9).map(|day| format!(" (NOW - {day}d, 100)")));
    server.sql(&format!(
        "CREATE DATABASE results VGROUPS 1; \
         CREATE STREAM s TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO results.sums AS \
         SELECT _wstart, sum(v) AS total FROM d.m PARTITION BY tbname INTERVAL(1d); \
         INSERT INTO d.a USING d.m TAGS (1) VALUES{days}"
    ));
    let value = |server: &Server, sql: &str| server.sql(sql).lines().nth(1).unwrap_or_default().to_owned();
    let (lag, total) =
        ("SELECT `lag` FROM information_schema.ins_streams", "SELECT sum(total) FROM results.sums");
    wait_for("the stream has caught up", || async { value(&server, lag) == "0" }).await;
    server.sql("FLUSH DATABASE d; ALTER DATABASE d KEEP 3d; TRIM DATABASE d; ALTER DATABASE d KEEP 30d");
    assert_eq!(value(&server, "SELECT count(*) FROM d.m WHERE ts < NOW - 5d"), "0");
    backups.take(&server);

    let (restored, _) = backups.restore(None);
    restored.sql("INSERT INTO d.a VALUES (NOW - 7d, 1) (NOW, 2)");
    wait_for("the stream has recomputed its target", || async { value(&restored, lag) == "0" }).await;
    assert_eq!(value(&restored, total), "902");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_backup_keeps_its_backlog_for_one_retention_period() {
    // The backlog must be read within this time, which also passes on a held clock.
    const PERIOD_S: u64 = 8;
    let (server, backups) = (Server::start(), Backups::new());
    prepare(&server, "VGROUPS 1");
    write(&connect(&server).await, 0..50).await;
    let written = tokio::time::Instant::now();
    backups.take(&server);

    // The period begins at the first start.
    let (mut restored, _) = backups.restore_stopped(None);
    // The backup must be older than the period that is set below.
    tokio::time::sleep_until(written + Duration::from_millis(PERIOD_S * 1_000 + 100)).await;
    restored.reconfigure(&["--held-clock"], None);
    restored.start_again();
    let marker = restored.data_dir().join("vnode/2/restored");
    assert!(restored.sql("SHOW CREATE DATABASE d").contains("WAL_UNREAD_PERIOD 604800"));
    restored.sql(&format!(
        "ALTER DATABASE d WAL_RETENTION_PERIOD {PERIOD_S} WAL_UNREAD_PERIOD 0; FLUSH DATABASE d"
    ));
    assert_eq!(consume(&connect(&restored).await).await.1, Vec::from_iter(0..50));
    restored.advance(Duration::from_secs(PERIOD_S + 1));
    restored.sql("FLUSH DATABASE d");
    assert!(!marker.exists() && !restored.data_dir().join("vnode/2/wal/00000000000000000000.log").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_consistent_under_writes_ddl_and_splits() {
    let (server, backups) = (Server::start(), Backups::new());
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 2");
    let (stop, acknowledged) = (AtomicBool::new(false), AtomicI64::new(0));
    let writes = async {
        for next in (10..).step_by(10).take_while(|_| !stop.load(Ordering::SeqCst)) {
            write(&connection, next - 10..next).await;
            acknowledged.store(next, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let ddl = async {
        for n in (0..).take_while(|_| !stop.load(Ordering::SeqCst)) {
            query(&connection, &format!("CREATE DATABASE e{n} VGROUPS 1")).await;
            query(&connection, &format!("CREATE STABLE d.s{n} (ts TIMESTAMP, v INT) TAGS (g INT)")).await;
            query(&connection, &format!("ALTER STABLE d.s{n} ADD COLUMN w INT")).await;
            query(&connection, &format!("DROP DATABASE e{n}")).await;
            if n < 2 {
                query(&connection, &format!("SPLIT VGROUP {}", n + 2)).await;
            }
        }
    };
    let mut taken = Vec::new();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let take = |backups: Backups| {
                let before = acknowledged.load(Ordering::SeqCst);
                (before, backups.try_take(&server), backups)
            };
            taken.extend([backups, Backups::new(), Backups::new()].map(take));
            stop.store(true, Ordering::SeqCst);
        });
        let runtime = tokio::runtime::Handle::current();
        tokio::task::block_in_place(|| runtime.block_on(futures::future::join(writes, ddl)));
    });

    for (before, output, backups) in taken {
        assert!(output.status.success(), "{output:?}");
        let (restored, _) = backups.restore(None);
        let connection = connect(&restored).await;
        wait_for("interrupted statements are finished", || async {
            query(&connection, "SHOW TRANSACTIONS").await.iter().count() == 0
        })
        .await;
        let values = stored(&connection).await;
        assert_eq!(values[..before as usize], Vec::from_iter(0..before));
        assert_eq!(consume(&connection).await.1, values);
        restored.sql(
            "CREATE STABLE d.new (ts TIMESTAMP, x BOOL) TAGS (g INT); \
             INSERT INTO d.new1 USING d.new TAGS (1) VALUES (now, true)",
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_are_for_root_and_are_released() {
    let server = Server::start();
    prepare(&server, "VGROUPS 1");
    server.sql("CREATE USER ann PASS 'Secret-123'");
    let host = server.address().to_owned();
    let mut ann = ConnectionSettings::new(host);
    ann.user = "ann".into();
    ann.password = "Secret-123".into();
    let refused = Connection::open(ann).await.unwrap().begin_backup().await.unwrap_err();
    assert_eq!(refused.code(), Code::NoPrivilege);

    let connection = connect(&server).await;
    let mut sessions = Vec::new();
    for _ in 0..4 {
        sessions.push(connection.begin_backup().await.unwrap());
    }
    assert_eq!(connection.begin_backup().await.unwrap_err().code(), Code::BackupLimit);
    let files = &sessions[0].listing().files;
    for (file, offset, len) in [(files.len(), 0, 0), (0, 1, files[0].len), (0, u64::MAX, 2)] {
        let error = sessions[0].read(file, offset, len).await.err().unwrap();
        assert_eq!(error.code(), Code::InvalidParameters);
    }
    // The snapshots outlive the database.
    server.sql("DROP TOPIC t; DROP DATABASE d");
    for (index, file) in files.iter().enumerate() {
        let chunks: Vec<_> = sessions[0].read(index, 0, file.len).await.unwrap().try_collect().await.unwrap();
        assert_eq!(chunks.concat().len() as u64, file.len);
    }
    drop(sessions);
    wait_for("the snapshots are removed", || async {
        std::fs::read_dir(server.data_dir().join("tmp")).unwrap().next().is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_on_the_server_fails_the_backup() {
    for (dir, extension) in [("vnode/2/data", "parquet"), ("vnode/2/wal", "log")] {
        let server = Server::start();
        prepare(&server, "VGROUPS 1");
        write(&connect(&server).await, 0..500).await;
        server.sql("FLUSH DATABASE d");
        let files =
            std::fs::read_dir(server.data_dir().join(dir)).unwrap().map(|entry| entry.unwrap().path());
        let path =
            files.filter(|path| path.extension().is_some_and(|found| found == extension)).min().unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        let middle = bytes.len().min(8_000) / 2;
        bytes[middle..middle + 128].iter_mut().for_each(|byte| *byte ^= 1);
        std::fs::write(&path, bytes).unwrap();

        let output = Backups::new().try_take(&server);
        let error = String::from_utf8_lossy(&output.stderr);
        let name = path.file_name().unwrap().to_str().unwrap();
        assert!(!output.status.success() && error.contains(name), "{error}");
    }
}
