//! A SELECT with CONSUMPTION or INCREASE reads each row one tick earlier.

use model::SqlDialect;
use query::source::TimeRange;
use serde_json::json;

use crate::acceptance::answer;
use crate::oracle::rows;
use crate::store::{Layout, Store};
use crate::stream_targets::fitted;

/// 2024-01-04T00:00:00Z in milliseconds.
const FOURTH: i64 = 1_704_326_400_000;
const DAY: i64 = 86_400_000;

/// Readings at midnight from 4 January, and a price at two of them.
fn midnights() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (g INT)",
            "CREATE TABLE t USING m TAGS (1)",
            "INSERT INTO t VALUES ('2024-01-04 00:00:00', 1000) ('2024-01-05 00:00:00', 1010) \
             ('2024-01-06 00:00:00', 1040) ('2024-01-07 00:00:00', 1045)",
            "CREATE TABLE p (ts TIMESTAMP, price INT)",
            "INSERT INTO p VALUES ('2024-01-05 00:00:00', 2) ('2024-01-06 00:00:00', 3)",
        ],
    )
}

#[test]
fn ranges_take_the_reading_at_their_end_and_equality_keeps_the_stored_time() {
    for (dialect, layout) in [
        (SqlDialect::Tdengine, Layout::Local),
        (SqlDialect::Standard, Layout::Local),
        (SqlDialect::Standard, Layout::Remote),
    ] {
        let mut store = midnights();
        store.distribute(layout);
        store.dialect = dialect;
        for (condition, expected) in [
            ("ts >= FIFTH AND ts < SIXTH", [30, 1, 1040]),
            ("FIFTH <= ts AND SIXTH > ts", [30, 1, 1040]),
            ("ts > FIFTH AND ts <= SIXTH", [30, 1, 1040]),
            ("ts BETWEEN FIFTH AND '2024-01-05 23:59:59.999'", [30, 1, 1040]),
            ("ts NOT BETWEEN '2024-01-01 00:00:00' AND '2024-01-05 23:59:59.999'", [5, 1, 1045]),
            ("ts < FIFTH OR ts >= SIXTH", [15, 3, 1045]),
            ("ts >= SIXTH AND ts < NOW()", [5, 1, 1045]),
            ("TO_CHAR(ts, 'dd') = '05'", [30, 1, 1040]),
            ("ts = FIFTH", [10, 1, 1010]),
            ("ts IN (FIFTH, SIXTH)", [40, 2, 1040]),
        ] {
            let condition =
                condition.replace("FIFTH", "'2024-01-05 00:00:00'").replace("SIXTH", "'2024-01-06 00:00:00'");
            store.session.now_ns = (FOURTH + 3 * DAY) * 1_000_000;
            let sql = format!("SELECT CONSUMPTION(v, 50), COUNT(*), MAX(v) FROM m WHERE {condition}");
            answer(&store, &sql, json!([expected]));
        }
        let by_day = "SELECT TO_CHAR(ts, 'dd') AS d, INCREASE(v), MAX(ts) FROM m GROUP BY d ORDER BY d";
        let days = [("03", None), ("04", Some(10)), ("05", Some(30)), ("06", Some(5))];
        let days = days.into_iter().zip(0..).map(|((day, step), n)| json!([day, step, FOURTH + n * DAY]));
        answer(&store, by_day, json!(Vec::from_iter(days)));
        let joined = "SELECT p.price, INCREASE(t.v) FROM t, p WHERE t.ts = p.ts AND p.ts >= '2024-01-05 00:00:00' \
            AND t.ts < '2024-01-06 00:00:00' GROUP BY p.price ORDER BY 1";
        answer(&store, joined, json!([[2, 10], [3, 30]]));
        let others = "SELECT RATE(v) * 86400, COUNT(COUNTER_EVENT(v)), MAX(v) FROM t WHERE ts >= '2024-01-07 00:00:00'";
        answer(&store, others, json!([[5.0, 0, 1045]]));
    }
}

#[test]
fn windows_of_the_dialect() {
    let store = midnights();
    let day = |n: i64| FOURTH + n * DAY;
    let left = json!([[day(0), null], [day(1), 10], [day(2), 30], [day(3), 5]]);
    let right = json!([[day(-1), null], [day(0), 10], [day(1), 30], [day(2), 5]]);
    for (window, expected) in [
        ("INTERVAL(1d)", right.clone()),
        ("INTERVAL(1d) CLOSED RIGHT", right),
        ("INTERVAL(1d) CLOSED LEFT", left.clone()),
        ("SESSION(ts, 1h)", left),
        ("WHERE ts >= '2024-01-07 00:00:00' INTERVAL(1d) SLIDING(1d) CLOSED LEFT", json!([[day(3), 5]])),
        (
            "WHERE ts BETWEEN '2024-01-06 00:00:00' AND '2024-01-07 23:59:59.999' INTERVAL(1d) FILL(NULL)",
            json!([[day(2), 5], [day(3), null]]),
        ),
        (
            "EXTERNAL_WINDOW((SELECT _wstart, _wend, COUNT(*) FROM p INTERVAL(1d)) w)",
            json!([[day(1), 30], [day(2), 5]]),
        ),
        ("EXTERNAL_WINDOW((SELECT ts, ts + 1d - 1a FROM p) w)", json!([[day(1), 30], [day(2), 5]])),
        (
            "EXTERNAL_WINDOW((SELECT _wstart, _wend, INCREASE(price) FROM p INTERVAL(1d)) w)",
            json!([[day(0), 10], [day(1), 30]]),
        ),
    ] {
        answer(&store, &format!("SELECT _wstart, CONSUMPTION(v, 50) FROM t {window}"), expected);
    }
    let bounds =
        format!("SELECT _qstart, _qend, INCREASE(v) FROM t WHERE ts >= {} AND ts < {}", day(1), day(2));
    answer(&store, &bounds, json!([[day(1), day(2) - 1, 30]]));
}

#[test]
fn buckets_of_standard_sql_and_the_range_of_their_scan() {
    let store = midnights().standard();
    let sql = "SELECT time_bucket_gapfill('1 day', ts), increase(v) FROM t \
        WHERE ts >= '2024-01-06' AND ts < '2024-01-08' GROUP BY 1 ORDER BY 1";
    answer(&store, sql, json!([[FOURTH + 2 * DAY, 5], [FOURTH + 3 * DAY, null]]));

    // A scan that began before the previous reading would divide by zero.
    for bound in
        ["'2024-01-05'", "DATE '2024-01-05'", "TIMESTAMPTZ '2024-01-06 00:00:00+00' - INTERVAL '1 day'"]
    {
        let sql = format!("SELECT increase(v + 0 / (v - 1000)) FROM t WHERE ts >= {bound}");
        answer(&store, &sql, json!([[35]]));
    }
}

#[test]
fn a_stream_shifts_its_own_conditions_and_not_the_range_that_it_reads() {
    let store = midnights();
    for (window, expected) in
        [("INTERVAL(1d) CLOSED RIGHT", vec![30]), ("SESSION(ts, 1h)", vec![30]), ("INTERVAL(1d)", vec![10])]
    {
        let select =
            format!("SELECT _wstart, INCREASE(v) AS used FROM t WHERE TO_CHAR(ts, 'dd') = '05' {window}");
        let plan = fitted(&store, &format!("INTO out AS {select}")).unwrap();
        let range = TimeRange { first: FOURTH + DAY, last_inclusive: FOURTH + 2 * DAY };
        let found = rows(&store.answer(plan.query(None, range)).unwrap());
        assert_eq!(json!(Vec::from_iter(found.iter().map(|row| &row[1]))), json!(expected), "{window}");
    }
}
