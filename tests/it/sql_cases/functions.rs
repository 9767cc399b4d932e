//! Cases from the field about functions and joins.

use super::script::Session;

#[tokio::test(flavor = "multi_thread")]
async fn last_of_a_null_column_drops_no_partition() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE STABLE s (ts TIMESTAMP, v INT, w INT) TAGS (g INT)
             CREATE TABLE a USING s TAGS (NULL) b USING s TAGS (1) c USING s TAGS (NULL)
             INSERT INTO a VALUES (1000, 1, NULL) b VALUES (2000, 2, 20) c VALUES (3000, 3, NULL)",
        )
        .await;
    session
        .run_around_flush(
            "SELECT g, LAST(w), LAST(v), COUNT(*) FROM s PARTITION BY g => in any order NULL,NULL,3,2; 1,20,2,1
             SELECT g, LAST(v), COUNT(*) FROM s PARTITION BY g => in any order NULL,3,2; 1,2,1",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn diff_reads_the_results_of_interp_and_interval() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, v INT)
             INSERT INTO t VALUES ('2024-01-01 00:00:00', 5) ('2024-01-01 00:12:00', 9) ('2024-01-01 00:25:00', 20)
             date 2024-01-01",
        )
        .await;
    session
        .run_around_flush(
            "SELECT ts, DIFF(x) FROM (SELECT _irowts ts, INTERP(v) x FROM t RANGE('2024-01-01', '2024-01-01 00:30:00') EVERY(10m) FILL(PREV)) => 00:10:00,0; 00:20:00,4; 00:30:00,11
             SELECT ts, DIFF(x) FROM (SELECT _wstart ts, MAX(v) x FROM t INTERVAL(10m)) => 00:10:00,4; 00:20:00,11",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn twa_weighs_by_time_across_zero() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, v INT)
             INSERT INTO t VALUES (0, -4) (10000, 4) (20000, 4) (100000, 1) (101000, 1) (110000, 10)",
        )
        .await;
    session
        .run_around_flush(
            "SELECT TWA(v) FROM t WHERE ts <= 10000 => 0
             SELECT TWA(v) FROM t WHERE ts <= 20000 => 2
             SELECT TWA(v) FROM t WHERE ts >= 100000 => 5.05",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aggregates_of_no_value_and_of_one_value() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE no_rows (ts TIMESTAMP, v INT)
             CREATE TABLE only_null (ts TIMESTAMP, v INT)
             CREATE TABLE one_row (ts TIMESTAMP, v INT)
             INSERT INTO only_null VALUES (1000, NULL) (2000, NULL) one_row VALUES (1000, 7)",
        )
        .await;
    session
        .run_around_flush(
            "SELECT COUNT(v), PERCENTILE(v, 50), APERCENTILE(v, 50), SPREAD(v), STDDEV(v), AVG(v), SUM(v) FROM no_rows => 0,NULL,NULL,NULL,NULL,NULL,NULL
             SELECT COUNT(v), PERCENTILE(v, 50), APERCENTILE(v, 50), SPREAD(v), STDDEV(v), AVG(v), SUM(v) FROM only_null => 0,NULL,NULL,NULL,NULL,NULL,NULL
             SELECT COUNT(v), PERCENTILE(v, 50), APERCENTILE(v, 50), SPREAD(v), STDDEV(v), AVG(v), SUM(v) FROM one_row => 1,7,7,0,0,7,7
             SELECT COUNT(v), PERCENTILE(v, 50), APERCENTILE(v, 50), SPREAD(v), STDDEV(v), AVG(v), SUM(v) FROM no_rows INTERVAL(1m) => none
             SELECT COUNT(v), PERCENTILE(v, 50), APERCENTILE(v, 50), SPREAD(v), STDDEV(v), AVG(v), SUM(v) FROM only_null INTERVAL(1m) => 0,NULL,NULL,NULL,NULL,NULL,NULL
             SELECT COUNT(v), PERCENTILE(v, 50), APERCENTILE(v, 50), SPREAD(v), STDDEV(v), AVG(v), SUM(v) FROM one_row INTERVAL(1m) => 1,7,7,0,0,7,7
             SELECT COUNT(*) FROM (SELECT HISTOGRAM(v, 'user_input', '[0,10]', 0) h FROM no_rows) WHERE h LIKE '%:_}' => 0
             SELECT COUNT(*) FROM (SELECT HISTOGRAM(v, 'user_input', '[0,10]', 0) h FROM only_null) WHERE h LIKE '%:0}' => 1
             SELECT COUNT(*) FROM (SELECT HISTOGRAM(v, 'user_input', '[0,10]', 0) h FROM one_row) WHERE h LIKE '%:1}' => 1",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn first_and_last_of_a_subquery_go_by_time() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, v INT)
             series t 2024-01-01T00:00:00Z 60 6000",
        )
        .await;
    session
        .run_around_flush(
            "SELECT FIRST(ts), LAST(ts), LAST_ROW(ts), COUNT(*) FROM (SELECT ts FROM t ORDER BY ts DESC LIMIT 2500) => 2024-01-03 10:20:00,2024-01-05 03:59:00,2024-01-05 03:59:00,2500",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_query_finds_the_one_row_that_a_delete_left() {
    let mut session = Session::start().await;
    for (n, (halfway, at_end)) in
        [("", ""), ("FLUSH DATABASE d", ""), ("", "FLUSH DATABASE d")].iter().enumerate()
    {
        let script = format!(
            "CREATE STABLE s{n} (ts TIMESTAMP, v INT) TAGS (g INT)
             CREATE TABLE a{n} USING s{n} TAGS (1) b{n} USING s{n} TAGS (1) kept{n} USING s{n} TAGS (2)
             series a{n} 2024-01-01T00:00:00Z 300 9
             {halfway}
             series b{n} 2024-01-01T00:01:00Z 300 8
             INSERT INTO kept{n} VALUES ('2024-01-01 00:20:00', 99)
             {at_end}
             DELETE FROM s{n} WHERE ts >= '2024-01-01' AND ts < '2024-01-01 01:00:00' AND g = 1 => affected 17"
        );
        session.run(&script).await;
        let queries = format!(
            "SELECT v FROM s{n} ORDER BY ts LIMIT 50 => 99
             SELECT v FROM s{n} ORDER BY ts DESC LIMIT 50 => 99
             SELECT COUNT(*) FROM s{n} => 1
             SELECT LAST(v) FROM s{n} => 99"
        );
        session.run_around_flush(&queries).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn joins_find_every_pair() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT)
             CREATE TABLE a USING s TAGS (1) b USING s TAGS (1)
             INSERT INTO a VALUES (1000, 1) (2000, 2) b VALUES (1000, 10) (2000, 20) (3000, 30)
             CREATE DATABASE micro PRECISION 'us' KEEP 36500
             CREATE TABLE micro.t (ts TIMESTAMP, v INT)
             INSERT INTO micro.t VALUES (1000, 5) (1000000, 6) (2000001, 7)
             CREATE TABLE keyed (ts TIMESTAMP, v INT PRIMARY KEY, w INT)
             INSERT INTO keyed VALUES (1000, 7, 0) (1000, 8, 0)",
        )
        .await;
    session
        .run_around_flush(
            "-- A subquery in descending order
             SELECT x.v, y.v FROM (SELECT ts, v FROM a ORDER BY ts DESC) x JOIN (SELECT ts, v FROM b) y ON x.ts = y.ts => in any order 1,10; 2,20
             -- Two children with the same tag
             SELECT x.v, y.v FROM s x JOIN s y ON x.ts = y.ts AND x.g = y.g WHERE x.ts = 1000 => in any order 1,1; 1,10; 10,1; 10,10
             -- Two precisions
             SELECT x.v, y.v FROM a x JOIN micro.t y ON x.ts = y.ts => 1,6
             -- Several rows with one timestamp
             SELECT x.v, y.v FROM s x JOIN keyed y ON x.ts = y.ts => in any order 1,7; 1,8; 10,7; 10,8",
        )
        .await;
}
