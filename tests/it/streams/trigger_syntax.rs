//! Streams in the trigger syntax of TDengine 3.3.7.

use client::{Code, Connection};

use super::{caught_up, sorted_rows};
use crate::rights::people::refused;
use crate::support::{Server, connect, query};

async fn prepared() -> (Server, Connection) {
    let server = Server::start();
    let c = connect(&server).await;
    for sql in [
        "CREATE DATABASE d VGROUPS 2 KEEP 36500",
        "USE d",
        "CREATE STABLE s (ts TIMESTAMP, v INT, k INT, seen TIMESTAMP) TAGS (g INT)",
        "CREATE TABLE a USING s TAGS (1) b USING s TAGS (2)",
        "INSERT INTO a (ts, v, k) VALUES (1000, 1, 1) (1500, 9, 1) (2000, 3, 2) (5000, 8, 2) (5500, 2, 1)",
    ] {
        query(&c, sql).await;
    }
    (server, c)
}

#[tokio::test(flavor = "multi_thread")]
async fn results_equal_the_batch_query_also_after_late_rows() {
    let (_server, c) = prepared().await;
    let closed = "%%tbname WHERE ts >= _twstart AND ts <= _twend";
    let cases = [
        ("INTERVAL(2s, 1s) SLIDING(1s)", "%%trows", "INTERVAL(2s, 1s) SLIDING(1s)"),
        ("INTERVAL(2s) SLIDING(2s)", "%%tbname WHERE _c0 >= _twstart AND _c0 < _twend", "INTERVAL(2s)"),
        ("SESSION(ts, 1s)", closed, "SESSION(ts, 1s)"),
        ("STATE_WINDOW(k)", "%%trows", "STATE_WINDOW(k)"),
        (
            "EVENT_WINDOW(START WITH v > 5 END WITH v < 5)",
            closed,
            "EVENT_WINDOW START WITH v > 5 END WITH v < 5",
        ),
        ("COUNT_WINDOW(2)", "%%trows", "COUNT_WINDOW(2)"),
    ];
    for (index, (trigger, from, _)) in cases.iter().enumerate() {
        let sql = format!(
            "CREATE STREAM d.x{index} {trigger} FROM s PARTITION BY tbname STREAM_OPTIONS(FILL_HISTORY) \
             INTO o{index} AS SELECT _twstart, _twend, _twduration, _twrownum, SUM(v) total FROM {from}"
        );
        query(&c, &sql).await;
    }
    // The last rows close all windows before them, and the second statement's rows are late.
    for sql in [
        "INSERT INTO a (ts, v, k) VALUES (6000, 1, 1) (90000, 0, 7) b (ts, v, k) VALUES (1000, 7, 1) (90000, 0, 7)",
        "INSERT INTO b (ts, v, k) VALUES (3000, 4, 2) a (ts, v, k) VALUES (1500, 6, 1)",
    ] {
        query(&c, sql).await;
        caught_up(&c).await;
    }
    for (index, (trigger, _, window)) in cases.iter().enumerate() {
        let batch = format!(
            "SELECT tbname, _wstart, _wend, _wduration, COUNT(*), SUM(v) FROM s WHERE ts < 80000 \
             PARTITION BY tbname {window}"
        );
        let target = format!(
            "SELECT tag_tbname, `_twstart`, `_twend`, `_twduration`, `_twrownum`, total FROM o{index} \
             WHERE _c0 < 80000"
        );
        let expected = sorted_rows(&c, &batch).await;
        assert!(!expected.is_empty(), "{trigger}");
        assert_eq!(sorted_rows(&c, &target).await, expected, "{trigger}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn targets_and_statements_with_a_database() {
    let (_server, c) = prepared().await;
    let whole = "CREATE STREAM d.whole INTERVAL(2s) SLIDING(2s) FROM s \
        STREAM_OPTIONS(PRE_FILTER(v > 1) | FILL_HISTORY_FIRST | MAX_DELAY(3s)) INTO sums AS \
        SELECT _twstart ts, SUM(v) total FROM %%trows";
    let tagged = "CREATE STREAM tagged INTERVAL(1m) SLIDING(1m) FROM s PARTITION BY g \
        STREAM_OPTIONS(FILL_HISTORY | MAX_DELAY(3s)) INTO by_group (t, n) TAGS (tens INT AS %%1 * 10, one INT AS 1) \
        AS SELECT _twstart, _twrownum FROM %%trows";
    for sql in [whole, tagged, &whole.replace("STREAM d.", "STREAM IF NOT EXISTS d.")] {
        query(&c, sql).await;
    }
    caught_up(&c).await;
    assert_eq!(sorted_rows(&c, "SELECT ts, total FROM sums").await, ["0,9", "2000,3", "4000,10"]);
    assert_eq!(sorted_rows(&c, "SELECT * FROM by_group").await, ["0,5,10,1"]);

    let status = "SELECT status FROM information_schema.ins_streams WHERE stream_name = 'whole'";
    // Another database's stream of that name does not exist.
    for sql in ["DROP STREAM IF EXISTS other.whole", "STOP STREAM d.whole"] {
        query(&c, sql).await;
    }
    assert_eq!(sorted_rows(&c, status).await, ["paused"]);
    for sql in ["INSERT INTO b (ts, v) VALUES (100, 2)", "START STREAM d.whole"] {
        query(&c, sql).await;
    }
    caught_up(&c).await;
    assert_eq!(sorted_rows(&c, "SELECT total FROM sums WHERE ts = 0").await, ["11"]);
    query(&c, "DROP STREAM d.whole").await;
    assert_eq!(sorted_rows(&c, status).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_point_into_the_typed_statement() {
    let (_server, c) = prepared().await;
    for (name, rest, code, place) in [
        ("x", "SUM(nope) FROM %%trows", Code::InvalidColumn, "line 2, column 5"),
        (
            "x",
            "SUM(v) FROM a WHERE seen >= _twstart AND seen < _twend",
            Code::InvalidStreamQuery,
            "line 2, column 21",
        ),
        ("other.x", "SUM(v) FROM %%trows", Code::NotSupported, "line 1, column 15"),
    ] {
        let sql = format!(
            "CREATE STREAM {name} INTERVAL(1s) SLIDING(1s) FROM a INTO o AS SELECT _twstart,\n{rest}"
        );
        let error = refused(&c, &sql).await.unwrap_or_else(|| panic!("{sql} succeeded"));
        assert_eq!(error.code(), code, "{sql}: {error}");
        assert!(error.to_string().contains(place), "{sql}: {error}");
    }
    assert_eq!(sorted_rows(&c, "SHOW STABLES").await, ["s"]);
}
