//! The statements on streams: syntax, targets, listings, guards and privileges.

use client::{Code, Connection};

use super::{caught_up, sorted_rows};
use crate::rights::people::{PASSWORD, connect_as, fails};
use crate::support::{Server, connect, consumer, number, query, read_to_the_end, run, wait_for};

const ROLLUP: &str = "CREATE STREAM rollup1 TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO d.sums \
    AS SELECT _wstart, SUM(v) AS total FROM d.s PARTITION BY g INTERVAL(1s)";

async fn prepared() -> (Server, Connection) {
    let server = Server::start();
    let root = connect(&server).await;
    let setup = [
        "CREATE DATABASE d VGROUPS 2 KEEP 36500",
        "USE d",
        "CREATE STABLE s (ts TIMESTAMP, v INT, unused INT, note VARCHAR(8)) TAGS (g INT, spare INT)",
        "CREATE TABLE a USING s TAGS (1, 0) b USING s TAGS (2, 0)",
        "CREATE TABLE n (ts TIMESTAMP, v INT)",
    ];
    run(&root, &setup).await;
    (server, root)
}

async fn listed(connection: &Connection, columns: &str) -> Vec<String> {
    sorted_rows(connection, &format!("SELECT {columns} FROM information_schema.ins_streams")).await
}

async fn sums(connection: &Connection) -> Vec<String> {
    caught_up(connection).await;
    sorted_rows(connection, "SELECT _rowts, total FROM d.sums").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_is_created_listed_and_dropped() {
    let (_server, c) = prepared().await;
    run(&c, &["INSERT INTO a (ts, v) VALUES (1000, 1)", ROLLUP, "INSERT INTO a (ts, v) VALUES (2000, 2)"])
        .await;
    assert_eq!(sums(&c).await, ["2000,2"]);
    let zone = listed(&c, "time_zone").await.concat();
    assert_eq!(
        sorted_rows(&c, "SHOW d.STREAMS").await,
        [format!("rollup1,ready,NULL,0,NULL,0,0,0,NULL,0,NULL,NULL,0,NULL,{zone}")]
    );
    assert_eq!(query(&c, "SHOW other.STREAMS").await.iter().count(), 0);
    let columns = "source_db, source_table, target_db, target_table, `trigger`, `watermark`, owner, `sql`";
    assert_eq!(listed(&c, columns).await, [format!("d,s,d,sums,at once,0,root,{ROLLUP}")]);

    fails(&c, ROLLUP, Code::StreamExists).await;
    run(&c, &["CREATE STREAM IF NOT EXISTS rollup1 INTO other AS SELECT * FROM n", "DROP STREAM rollup1"])
        .await;
    for verb in ["DROP", "PAUSE", "RESUME"] {
        fails(&c, &format!("{verb} STREAM rollup1"), Code::StreamNotExist).await;
        query(&c, &format!("{verb} STREAM IF EXISTS rollup1")).await;
    }
    // The target keeps its rows, and a new stream may take it over.
    let again = ROLLUP.replace("INTO", "FILL_HISTORY 1 INTO");
    run(&c, &["INSERT INTO a (ts, v) VALUES (3000, 4)"]).await;
    assert_eq!(sums(&c).await, ["2000,2"]);
    query(&c, &again).await;
    assert_eq!(sums(&c).await, ["1000,1", "2000,2", "3000,4"]);
    assert_eq!(sorted_rows(&c, "SHOW STABLES").await, ["s", "sums"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_stream_writes_nothing_and_resumes_or_skips() {
    let (mut server, c) = prepared().await;
    run(
        &c,
        &[ROLLUP, "PAUSE STREAM rollup1", "PAUSE STREAM rollup1", "INSERT INTO a (ts, v) VALUES (1000, 1)"],
    )
    .await;
    server.kill();
    server.start_again();
    let c = connect(&server).await;
    assert_eq!(listed(&c, "status, `lag` > 0").await, ["paused,true"]);
    assert_eq!(number(&c, "SELECT COUNT(*) FROM d.sums").await, 0);
    run(&c, &["RESUME STREAM rollup1", "RESUME STREAM IGNORE UNTREATED rollup1"]).await;
    assert_eq!(sums(&c).await, ["1000,1"]);
    let skip = [
        "PAUSE STREAM rollup1",
        "INSERT INTO d.a (ts, v) VALUES (2000, 2)",
        "RESUME STREAM IGNORE UNTREATED rollup1",
        "INSERT INTO d.a (ts, v) VALUES (3000, 4)",
    ];
    run(&c, &skip).await;
    assert_eq!(sums(&c).await, ["1000,1", "3000,4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_statements_name_the_place_and_leave_nothing_behind() {
    let (_server, c) = prepared().await;
    run(&c, &["CREATE DATABASE nanos VGROUPS 1 PRECISION 'ns'", "CREATE VIEW w AS SELECT ts, v FROM s"])
        .await;
    for (head, code, expected) in [
        ("x INTERVAL(1m) SLIDING(1m) FROM s INTO o", Code::NotSupported, "select _twstart first"),
        ("x FROM s STREAM_OPTIONS(FILL_HISTORY) INTO o", Code::Syntax, "FROM %%trows"),
        ("d.x PERIOD(1s) INTO o", Code::NotSupported, "the trigger PERIOD"),
        ("d.x INTO o", Code::NotSupported, "only the stream's name"),
        ("x TRIGGER FORCE_WINDOW_CLOSE INTO o", Code::NotSupported, "AT_ONCE"),
        ("x TRIGGER SOON INTO o", Code::Syntax, "AT_ONCE"),
        ("x TRIGGER MAX_DELAY 4999a INTO o", Code::StreamOptionInvalid, "at least 5s"),
        ("x WATERMARK -1s INTO o", Code::Syntax, "10s"),
        ("x WATERMARK 1n INTO o", Code::StreamOptionInvalid, "fixed length"),
        ("x WATERMARK 99999999999w INTO o", Code::StreamOptionInvalid, "too long"),
        ("x IGNORE EXPIRED 2 INTO o", Code::StreamOptionInvalid, "0 or 1"),
        ("x FILL_HISTORY 1 FILL_HISTORY 1 INTO o", Code::StreamOptionInvalid, "twice"),
        ("x", Code::Syntax, "INTO stable"),
        ("x INTO o (ts PRIMARY KEY, v)", Code::KeyPosition, "second"),
        ("x INTO n", Code::StreamTargetInvalid, "not a super table"),
        ("x INTO a", Code::StreamTargetInvalid, "not a super table"),
        ("x INTO w", Code::ViewNameConflict, "w"),
        ("x INTO nowhere.o", Code::DatabaseNotExist, "nowhere"),
        ("x INTO nanos.o", Code::StreamTargetInvalid, "precision"),
        ("x INTO s", Code::ColumnCount, "the target has 4 columns"),
    ] {
        let sql = format!("CREATE STREAM {head} AS SELECT _wstart, SUM(v) FROM n INTERVAL(1s)");
        let error = fails(&c, &sql, code).await.to_string();
        assert!(error.contains(expected) && error.contains("at line 1"), "{sql}: {error}");
    }
    fails(&c, "CREATE STREAM x INTO o AS SELECT * FROM missing", Code::TableNotExist).await;
    fails(&c, "CREATE STREAM x INTO o AS SELECT * FROM w", Code::InvalidStreamQuery).await;
    fails(
        &c,
        "CREATE STREAM x INTO o AS SELECT * FROM n NOTIFY ('x') ON ('WINDOW_OPEN')",
        Code::NotSupported,
    )
    .await;
    let long = format!("CREATE STREAM x INTO o AS SELECT * FROM s WHERE {} v > 0", " ".repeat(48 << 10));
    fails(&c, &long, Code::SqlTooLong).await;
    assert_eq!(sorted_rows(&c, "SELECT stable_name FROM information_schema.ins_stables").await, ["s"]);
    assert_eq!(listed(&c, "stream_name").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_form_chains_but_no_cycles() {
    let (_server, c) = prepared().await;
    let copy = |name: &str, from: &str, into: &str| {
        format!("CREATE STREAM {name} INTO {into} AS SELECT ts, v FROM {from}")
    };
    run(&c, &["CREATE STABLE one (ts TIMESTAMP, v INT) TAGS (g INT)", "CREATE TABLE c1 USING one TAGS (1)"])
        .await;
    fails(&c, &copy("x", "c1", "one"), Code::StreamCycle).await;
    run(&c, &[&copy("s1", "one", "two"), &copy("s2", "two", "three"), "INSERT INTO c1 VALUES (1000, 7)"])
        .await;
    fails(&c, &copy("x", "three", "one"), Code::StreamCycle).await;
    fails(&c, &copy("x", "n", "two"), Code::StreamTargetInvalid).await;
    caught_up(&c).await;
    assert_eq!(sorted_rows(&c, "SELECT ts, v FROM three").await, ["1000,7"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_stream_needs_cannot_be_dropped() {
    let (_server, c) = prepared().await;
    let across = "CREATE STREAM across INTO e.copies AS SELECT ts, v FROM d.n";
    run(&c, &[ROLLUP, "CREATE DATABASE e VGROUPS 1 KEEP 36500", across]).await;
    for (sql, stream) in [
        ("DROP STABLE s", "rollup1"),
        ("DROP TABLE sums", "rollup1"),
        ("ALTER STABLE s DROP COLUMN v", "rollup1"),
        ("ALTER STABLE s RENAME TAG g h", "rollup1"),
        ("ALTER STABLE sums RENAME TAG group_id h", "rollup1"),
        ("DROP DATABASE d", "across"),
        ("DROP DATABASE e", "across"),
    ] {
        let error = fails(&c, sql, Code::StreamMustDrop).await;
        assert!(error.message().ends_with(&format!(": {stream}")), "{sql}: {error}");
    }
    let harmless = [
        "ALTER STABLE s DROP COLUMN unused",
        "ALTER STABLE s DROP TAG spare",
        "ALTER STABLE s ADD COLUMN extra INT",
        "ALTER STABLE sums ADD COLUMN extra INT",
        "INSERT INTO a (ts, v) VALUES (1000, 1)",
    ];
    run(&c, &harmless).await;
    assert_eq!(sums(&c).await, ["1000,1"]);

    // The mnode does not know normal tables, so the stream reports this one's loss.
    query(&c, "DROP TABLE n").await;
    wait_for("the stream fails", || async { listed(&c, "stream_name, status").await[0] == "across,failed" })
        .await;
    run(&c, &["DROP STREAM across", "DROP DATABASE d"]).await;
    assert_eq!(listed(&c, "stream_name").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_has_its_owners_privileges() {
    let (server, root) = prepared().await;
    for user in ["ann", "bob"] {
        run(
            &root,
            &[&format!("CREATE USER {user} PASS '{PASSWORD}'"), &format!("GRANT READ ON d.* TO {user}")],
        )
        .await;
    }
    let (ann, bob) = (connect_as(&server, "ann").await, connect_as(&server, "bob").await);
    fails(&ann, ROLLUP, Code::PermissionDenied).await;
    query(&root, "GRANT WRITE ON d.* TO ann").await;
    query(&ann, ROLLUP).await;
    assert_eq!(listed(&ann, "owner").await, ["ann"]);
    assert_eq!(listed(&bob, "owner").await, [""; 0]);
    fails(&bob, "DROP STREAM rollup1", Code::StreamNotExist).await;
    fails(&root, "DROP USER ann", Code::StreamMustDrop).await;

    run(&root, &["REVOKE WRITE ON d.* FROM ann", "INSERT INTO a (ts, v) VALUES (1000, 1)"]).await;
    wait_for("the stream fails", || async { listed(&ann, "status, `lag` > 0").await == ["failed,true"] })
        .await;
    assert!(listed(&ann, "last_error").await[0].contains("0x2644"));
    assert_eq!(number(&root, "SELECT COUNT(*) FROM sums").await, 0);
    query(&root, "GRANT WRITE ON d.* TO ann").await;
    assert_eq!(sums(&root).await, ["1000,1"]);
    run(&root, &["DROP STREAM rollup1", "DROP USER ann"]).await;
}

// Subscription scenarios: 78
#[tokio::test(flavor = "multi_thread")]
async fn a_database_topic_delivers_stream_results() {
    let (_server, c) = prepared().await;
    let setup = [
        "CREATE DATABASE e VGROUPS 1 KEEP 36500",
        "CREATE TOPIC results AS DATABASE e",
        "CREATE STREAM copies INTO e.copies AS SELECT ts, v FROM n",
        "INSERT INTO n VALUES (1000, 7) (2000, 8)",
    ];
    run(&c, &setup).await;
    caught_up(&c).await;
    let reader = consumer(&c, "g", &[("auto.offset.reset", "earliest")]);
    reader.subscribe(["results"]).await.unwrap();
    let messages = read_to_the_end(&reader).await.unwrap();
    let rows = messages.iter().flat_map(|message| message.rows());
    assert_eq!(Vec::from_iter(rows.map(|row| row.by_name::<i64>("v").unwrap())), [7, 8]);
    reader.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn targets_follow_a_change_of_type_in_the_source() {
    let (_server, root) = prepared().await;
    let options = "TRIGGER AT_ONCE IGNORE EXPIRED 0";
    let setup = [
        ROLLUP,
        &format!(
            "CREATE STREAM peak {options} INTO peaks AS SELECT _wstart, MAX(total) AS m FROM sums INTERVAL(1m)"
        ),
        "CREATE STABLE whole (ts TIMESTAMP, mean INT) TAGS (group_id BIGINT UNSIGNED)",
        &format!("CREATE STREAM mean {options} INTO whole AS SELECT _wstart, AVG(v) FROM a INTERVAL(1m)"),
        &format!(
            "CREATE STREAM keyed {options} INTO keys AS SELECT _wstart, COUNT(*) FROM s PARTITION BY unused INTERVAL(1s)"
        ),
        "INSERT INTO a (ts, v) VALUES (1000, 1)",
    ];
    run(&root, &setup).await;
    assert_eq!(sums(&root).await, ["1000,1"]);
    run(&root, &["ALTER STABLE s MODIFY COLUMN v DOUBLE", "INSERT INTO a (ts, v) VALUES (1001, 1.5)"]).await;
    assert_eq!(sums(&root).await, ["1000,2.500000000"]);
    caught_up(&root).await;
    assert_eq!(sorted_rows(&root, "SELECT m FROM peaks").await, ["2.500000000"]);
    assert_eq!(number(&root, "SELECT mean FROM whole").await, 1, "its results were cast before");

    let error = fails(&root, "ALTER STABLE s MODIFY COLUMN unused DOUBLE", Code::StreamMustDrop).await;
    assert!(error.message().contains("keyed"), "{error}");
    fails(&root, "ALTER STABLE s MODIFY COLUMN v VARCHAR(24)", Code::StreamMustDrop).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_goes_on_when_its_text_column_becomes_a_number() {
    let (_server, root) = prepared().await;
    let setup = [
        "CREATE STABLE m (ts TIMESTAMP, t VARCHAR(16)) TAGS (k INT)",
        "CREATE STREAM counts TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO counted AS \
         SELECT _wstart, COUNT(t) AS n FROM m INTERVAL(1m)",
        "INSERT INTO m1 USING m TAGS (1) VALUES (1700000000000, '21.0') (1700000000001, 'unknown')",
    ];
    run(&root, &setup).await;
    caught_up(&root).await;
    let change = [
        "ALTER STABLE m MODIFY COLUMN t DOUBLE",
        "INSERT INTO m1 VALUES (1700000060000, 9.5) (1700000060001, 9.5) (1700000060002, 9.5)",
    ];
    run(&root, &change).await;
    caught_up(&root).await;
    assert_eq!(number(&root, "SELECT LAST(n) FROM counted").await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_float_widens_a_column_under_its_stream_and_consumer() {
    let (_server, root) = prepared().await;
    let write = async |line| root.write_lines(line, client::TimeUnit::Millisecond).await.unwrap();
    write("m,h=a v=1i 1700000000000").await;
    let setup = [
        "CREATE TOPIC readings AS SELECT v FROM m",
        "CREATE STREAM totals TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO total AS \
         SELECT _wstart, SUM(v) AS v FROM m INTERVAL(1m)",
    ];
    run(&root, &setup).await;
    let reader = consumer(&root, "g", &[("auto.offset.reset", "earliest")]);
    reader.subscribe(["readings"]).await.unwrap();
    let read = async || {
        let messages = read_to_the_end(&reader).await.unwrap();
        Vec::from_iter(messages.iter().flat_map(|message| message.rows()).flat_map(|row| row.values()))
    };
    assert_eq!(read().await, [client::Value::Int(1)]);
    write("m,h=a v=1.5 1700000000001").await;
    assert_eq!(read().await, [client::Value::Double(1.5)]);
    caught_up(&root).await;
    assert_eq!(sorted_rows(&root, "SELECT v FROM total").await, ["2.500000000"]);
    reader.close().await.unwrap();
}
