//! Cases from the field about windows.

use super::script::Session;

#[tokio::test(flavor = "multi_thread")]
async fn a_month_window_begins_at_local_midnight_with_and_without_fill() {
    let mut session = Session::start().await;
    session
        .run(
            "zone Asia/Shanghai
             CREATE TABLE t (ts TIMESTAMP, v INT)
             INSERT INTO t VALUES ('2022-06-19', 3) ('2022-07-03', 8)",
        )
        .await;
    session
        .run_around_flush(
            "SELECT _wstart, SUM(v) FROM t WHERE ts >= '2022-07-01' AND ts < '2022-08-01' INTERVAL(1n) => 2022-06-30 16:00:00,8
             SELECT _wstart, SUM(v) FROM t WHERE ts >= '2022-07-01' AND ts < '2022-08-01' INTERVAL(1n) FILL(VALUE, 0) => 2022-06-30 16:00:00,8",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fill_prev_stays_in_its_partition() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE STABLE s (ts TIMESTAMP, v DOUBLE) TAGS (side VARCHAR(4))
             INSERT INTO e USING s TAGS ('east') VALUES ('2024-01-01 14:22:00', 4.5)
             INSERT INTO w USING s TAGS ('west') VALUES ('2024-01-01 14:03:00', 6)",
        )
        .await;
    session
        .run_around_flush(
            "SELECT AVG(v) FROM s WHERE ts >= '2024-01-01 13:40:00' AND ts < '2024-01-01 14:40:00' PARTITION BY side INTERVAL(10m) FILL(PREV) ORDER BY side, _wstart => NULL; NULL; NULL; NULL; 4.5; 4.5; NULL; NULL; 6; 6; 6; 6
             SELECT AVG(v) FROM s WHERE ts >= '2024-01-01 13:40:00' AND ts < '2024-01-01 14:40:00' PARTITION BY side INTERVAL(10m) FILL(PREV) ORDER BY side DESC, _wstart => NULL; NULL; 6; 6; 6; 6; NULL; NULL; NULL; NULL; 4.5; 4.5",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fill_uses_no_row_outside_the_range() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, v INT)
             INSERT INTO t VALUES ('2023-06-30', 17) ('2023-07-02', 12)",
        )
        .await;
    session
        .run_around_flush(
            "SELECT AVG(v) FROM t WHERE ts >= '2023-07-01' AND ts < '2023-07-05' INTERVAL(1d) FILL(PREV) => NULL; 12; 12; 12",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_row_can_open_and_close_an_event_window() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, v INT)
             INSERT INTO t VALUES (1000, 1) (2000, 1) (3000, 0) (4000, 0) (5000, 1) (6000, 1)",
        )
        .await;
    session
        .run_around_flush(
            "SELECT COUNT(*), _wduration FROM t EVENT_WINDOW START WITH v > 0 END WITH v < 1 => 3,2000
             SELECT COUNT(*) FROM t EVENT_WINDOW START WITH v > -1 END WITH v < 1 => 3; 1",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn calendar_windows_follow_the_lengths_of_months() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, v INT)
             -- One row a day until 2024-04-10.
             series t 2023-12-01T00:00:00Z 86400 132",
        )
        .await;
    session
        .run_around_flush(
            "SELECT _wstart, COUNT(*) FROM t INTERVAL(3n) => 2023-10-01 00:00:00,31; 2024-01-01 00:00:00,91; 2024-04-01 00:00:00,10
             SELECT COUNT(*) FROM t INTERVAL(1n, 3d) => 3; 31; 31; 29; 31; 7
             SELECT s, e FROM (SELECT _wstart s, _wend e, COUNT(*) n FROM t INTERVAL(1n, 3d)) WHERE n = 29 => 2024-02-04 00:00:00,2024-03-04 00:00:00
             SELECT e, n FROM (SELECT _wstart s, _wend e, COUNT(*) n FROM t INTERVAL(1n) SLIDING(1d)) WHERE s IN ('2024-01-15', '2024-02-15') => 2024-02-15 00:00:00,31; 2024-03-15 00:00:00,29
             SELECT COUNT(*) FROM t INTERVAL(1y) SLIDING(1n) => error 0x2630",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn limit_applies_after_the_order_of_windows() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE TABLE t (ts TIMESTAMP, v INT)
             INSERT INTO t VALUES (1000, 1) (2000, 1) (3000, 2) (4000, 2) (5000, 1)
             date 1970-01-01",
        )
        .await;
    session
        .run_around_flush(
            "SELECT _wstart, COUNT(*) FROM t STATE_WINDOW(v) ORDER BY _wstart DESC LIMIT 1 => 00:00:05,1
             SELECT _wstart, COUNT(*) FROM t SESSION(ts, 500a) ORDER BY _wstart DESC LIMIT 1 => 00:00:05,1
             SELECT _wstart, COUNT(*) FROM t COUNT_WINDOW(2) ORDER BY _wstart DESC LIMIT 1 => 00:00:05,1",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slimit_pages_through_partitions_and_limit_through_their_rows() {
    let mut session = Session::start().await;
    session.run("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (n INT)").await;
    for n in 0..5 {
        session
            .run(&format!("CREATE TABLE t{n} USING s TAGS ({n})\nseries t{n} 2024-01-01T00:00:00Z 1 10"))
            .await;
    }
    session
        .run_around_flush(
            "SELECT n, v FROM s PARTITION BY tbname LIMIT 1 => in any order 0,1; 1,1; 2,1; 3,1; 4,1
             SELECT n, v FROM s PARTITION BY tbname LIMIT 1, 1 => in any order 0,2; 1,2; 2,2; 3,2; 4,2
             SELECT SUM(v) FROM s PARTITION BY tbname INTERVAL(5s) LIMIT 1, 1 => 40; 40; 40; 40; 40
             SELECT tbname, v FROM s PARTITION BY tbname ORDER BY tbname, ts LIMIT 1, 1 => 't0',2
             -- ORDER BY merges the partitions into one.
             SELECT n, SUM(v) FROM s PARTITION BY n ORDER BY n SLIMIT 2 => 0,55; 1,55; 2,55; 3,55; 4,55
             SELECT n, SUM(v) FROM s PARTITION BY n ORDER BY n SLIMIT 2 SOFFSET 1 => none",
        )
        .await;
    for (select, rows_per_table) in [
        ("SELECT tbname, v FROM s PARTITION BY tbname", 10),
        ("SELECT tbname, SUM(v) FROM s PARTITION BY tbname INTERVAL(5s)", 2),
    ] {
        let mut paged = Vec::new();
        for (offset, slimit) in [(0, 1), (1, 2), (3, 2)] {
            let page = session.rows(&format!("{select} SLIMIT {slimit} SOFFSET {offset}")).await;
            assert_eq!(page.len(), slimit * rows_per_table, "{select}");
            paged.extend(page);
        }
        let mut whole = session.rows(select).await;
        paged.sort();
        whole.sort();
        assert_eq!(paged, whole, "{select}");
    }
}
