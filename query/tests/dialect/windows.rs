//! Windows whose bounds depend on the data, and aggregates that depend on time order.

mod reference;

use model::Code;
use serde_json::json;

use crate::acceptance::{answer, refused};
use crate::store::Store;

/// A table `t` with one row per second, from second 0.
fn series(data_type: &str, values: &str) -> Store {
    let rows: String =
        values.split(',').enumerate().map(|(i, value)| format!("({},{value})", i * 1000)).collect();
    let create = format!("CREATE TABLE t (ts TIMESTAMP, v {data_type})");
    Store::with("UTC", &[&create, &format!("INSERT INTO t VALUES {rows}")])
}

/// Children whose rows share timestamps, and an empty one.
fn stable() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT)",
            "CREATE TABLE a USING s TAGS (1) b USING s TAGS (2) c USING s TAGS (3)",
            "INSERT INTO a VALUES (0,1) (1000,3) (9000,5) b VALUES (1000,10) (2000,20)",
        ],
    )
}

const BOUNDS: &str = "SELECT _wstart, _wend, COUNT(*) FROM t";

#[test]
fn null_states_follow_the_extend_option() {
    let store = series("INT", "NULL,5,NULL,5,NULL,6,6,5,NULL");
    for (arguments, expected) in [
        ("v", json!([[0, 3000, 4], [5000, 6000, 2], [7000, 8000, 2]])),
        ("v, 1", json!([[0, 4999, 5], [5000, 6999, 2], [7000, 8000, 2]])),
        ("v, 2", json!([[0, 3000, 4], [3001, 6000, 3], [6001, 8000, 2]])),
        ("v, 0, 6", json!([[0, 3000, 4], [7000, 8000, 2]])),
    ] {
        answer(&store, &format!("{BOUNDS} STATE_WINDOW({arguments})"), expected);
    }
    answer(
        &store,
        "SELECT v, COUNT(v), SUM(v) FROM t STATE_WINDOW(v)",
        json!([[5, 2, 10], [6, 2, 12], [5, 1, 5]]),
    );
    answer(&series("INT", "NULL,NULL"), &format!("{BOUNDS} STATE_WINDOW(v, 1)"), json!([]));
}

#[test]
fn states_of_each_type_can_be_selected() {
    for (data_type, values, states) in [
        ("BOOL", "true,true,false", json!([[true, 2], [false, 1]])),
        ("TINYINT UNSIGNED", "255,255,0", json!([[255, 2], [0, 1]])),
        ("BIGINT", "-9223372036854775807,1,1", json!([[-i64::MAX, 1], [1, 2]])),
        ("VARCHAR(4)", "'',NULL,'','a'", json!([["", 3], ["a", 1]])),
        ("NCHAR(4)", "'水','水','火'", json!([["水", 2], ["火", 1]])),
    ] {
        answer(&series(data_type, values), "SELECT v, COUNT(*) FROM t STATE_WINDOW(v)", states);
    }
}

#[test]
fn true_for_drops_short_windows() {
    let store = series("INT", "1,1,1,2,3,3");
    for (condition, expected) in [
        ("1s", json!([[1], [3]])),
        ("COUNT 3", json!([[1]])),
        ("1s AND COUNT 3", json!([[1]])),
        ("2s OR COUNT 2", json!([[1], [3]])),
    ] {
        answer(&store, &format!("SELECT MAX(v) FROM t STATE_WINDOW(v) TRUE_FOR({condition})"), expected);
    }
    let sql = format!("{BOUNDS} EVENT_WINDOW START WITH v > 0 END WITH v > 1 TRUE_FOR(1s)");
    answer(&store, &sql, json!([[0, 3000, 4]]));
}

#[test]
fn a_row_may_open_and_close_an_event_window() {
    let store = series("INT", "1,1,0,0,1,1");
    answer(&store, &format!("{BOUNDS} EVENT_WINDOW START WITH v > 0 END WITH v < 1"), json!([[0, 2000, 3]]));
    let sql = format!("{BOUNDS} EVENT_WINDOW START WITH v > -1 END WITH v < 1");
    answer(&store, &sql, json!([[0, 2000, 3], [3000, 3000, 1]]));
    answer(&store, &format!("{BOUNDS} EVENT_WINDOW START WITH NULL END WITH true"), json!([]));
}

#[test]
fn count_windows_skip_rows_without_values() {
    let store = series("INT", "1,NULL,2,3");
    answer(&store, &format!("{BOUNDS} COUNT_WINDOW(2, v)"), json!([[0, 2000, 2], [3000, 3000, 1]]));
    answer(&store, &format!("{BOUNDS} COUNT_WINDOW(2147483647, 3)"), json!([[0, 3000, 4], [3000, 3000, 1]]));
}

#[test]
fn limit_applies_after_order() {
    let store = series("INT", "1,1,2,2,1");
    for window in ["STATE_WINDOW(v)", "SESSION(ts, 1a)", "COUNT_WINDOW(2)"] {
        answer(&store, &format!("{BOUNDS} {window} ORDER BY _wstart DESC LIMIT 1"), json!([[4000, 4000, 1]]));
    }
    let sql = "SELECT tbname, g, SUM(v) FROM s PARTITION BY tbname SESSION(ts, 1s) SLIMIT 1 LIMIT 1 OFFSET 1";
    answer(&stable(), sql, json!([["a", 1, 5]]));
}

#[test]
fn windows_nest() {
    let store = series("INT", "1,1,2,3,3,3");
    let inner = "(SELECT _wstart, COUNT(*) n FROM t STATE_WINDOW(v))";
    answer(&store, &format!("SELECT n FROM {inner}"), json!([[2], [1], [3]]));
    answer(
        &store,
        &format!("SELECT _wstart, SUM(n) FROM {inner} COUNT_WINDOW(2)"),
        json!([[0, 3], [3000, 3]]),
    );
    let sql = "SELECT SUM(n) FROM (SELECT _wend e, COUNT(*) n FROM t INTERVAL(2s)) SESSION(e, 2s)";
    answer(&store, sql, json!([[6]]));
    let sql = "SELECT FIRST(v), COUNT(*) FROM (SELECT ts, v FROM t ORDER BY ts DESC LIMIT 4) STATE_WINDOW(v)";
    answer(&store, sql, json!([[2, 1], [3, 3]]));
}

#[test]
fn the_start_of_a_window_is_preferred_as_the_timeline() {
    let store = series("INT", "1,1,2,3,3,3");
    let inner = "(SELECT _wend e, _wstart s, COUNT(*) n FROM t INTERVAL(2s))";
    answer(&store, &format!("SELECT _wstart, SUM(n) FROM {inner} INTERVAL(4s)"), json!([[0, 4], [4000, 2]]));
    answer(&store, &format!("SELECT SUM(v) FROM {inner} w JOIN t ON w.s = t.ts"), json!([[6]]));
}

#[test]
fn other_aggregates_work_in_windows() {
    let store = series("INT", "4,4,2,3,9");
    answer(&store, "SELECT ts, MIN(v) FROM t COUNT_WINDOW(3)", json!([[2000, 2], [3000, 3]]));
    answer(&store, "SELECT COUNT(DISTINCT v) FROM t COUNT_WINDOW(3) HAVING SUM(v) = 10", json!([[2]]));
    answer(&store, "SELECT _wstart, TOP(v, 1) FROM t COUNT_WINDOW(3)", json!([[0, 4], [3000, 9]]));
    answer(
        &store,
        "SELECT PERCENTILE(v, 50), ELAPSED(ts, 1s) FROM t COUNT_WINDOW(3)",
        json!([[4.0, 2.0], [6.0, 1.0]]),
    );
}

#[test]
fn external_windows_overlap_and_have_attributes() {
    let store = stable();
    let windows = "EXTERNAL_WINDOW((SELECT ts, ts + 1s, v FROM a) w)";
    let sql = format!("SELECT _wstart, _wend, w.v, SUM(v + w.v) FROM b {windows}");
    answer(&store, &sql, json!([[0, 1000, 1, 11.0], [1000, 2000, 3, 36.0]]));
    let sql = format!("SELECT tbname, w.v, COUNT(*) FROM s PARTITION BY tbname {windows} HAVING w.v < 5");
    answer(&store, &sql, json!([["a", 1, 2], ["a", 3, 1], ["b", 1, 1], ["b", 3, 2]]));
    let sql = format!("SELECT SUM(v) FROM b PARTITION BY ts {windows}");
    answer(&store, &sql, json!([[10], [10], [20]]));
    answer(&store, "SELECT COUNT(*) FROM a EXTERNAL_WINDOW((SELECT ts, ts FROM c) w)", json!([]));
    answer(&store, &format!("SELECT COUNT(*) FROM c {windows}"), json!([]));
    let sql = "SELECT SUM(v) FROM s EXTERNAL_WINDOW((SELECT _wstart, _wend, COUNT(*) FROM b INTERVAL(1s)) w)";
    answer(&store, sql, json!([[13], [20]]));
    refused(&store, &format!("SELECT w.x, COUNT(*) FROM b {windows}"), Code::InvalidColumn);
}

#[test]
fn invalid_windows_are_refused() {
    let store = stable();
    for (window, code) in [
        ("COUNT_WINDOW(1)", Code::CountWindow),
        ("COUNT_WINDOW(2, 3)", Code::CountWindow),
        ("COUNT_WINDOW(2147483648)", Code::CountWindow),
        ("SESSION(ts, 1y)", Code::SessionGap),
        ("STATE_WINDOW(NULL)", Code::StateWindowType),
        ("STATE_WINDOW(ts)", Code::StateWindowType),
        ("STATE_WINDOW(v, 3)", Code::ParameterValue),
        ("STATE_WINDOW(v) TRUE_FOR(1n)", Code::TrueForUnit),
        ("EVENT_WINDOW START WITH SUM(v) > 0 END WITH v > 0", Code::NoAggregation),
        ("EXTERNAL_WINDOW((SELECT ts, v FROM a) w)", Code::WindowSubquery),
    ] {
        refused(&store, &format!("SELECT COUNT(*) FROM s {window}"), code);
    }
}

#[test]
fn twa_weighs_by_time() {
    answer(&series("INT", "-4,4"), "SELECT TWA(v) FROM t", json!([[0.0]]));
    answer(&series("FLOAT", "-4,4,4"), "SELECT TWA(v) FROM t", json!([[2.0]]));
    let store = series("DOUBLE", "1,1,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,10");
    answer(&store, "SELECT TWA(v) FROM t", json!([[5.05]]));
}

#[test]
fn ordered_aggregates_accept_numbers_and_null() {
    let calls = |value: &str| format!("TWA({value}), IRATE({value}), LEASTSQUARES({value}, 1, 1)");
    for data_type in ["TINYINT", "INT UNSIGNED", "BIGINT", "FLOAT", "DOUBLE", "DECIMAL(9,2)"] {
        let expected = json!([[2.0, 2.0, "{slop:2.000000, intercept:-1.000000}"]]);
        answer(&series(data_type, "1,3"), &format!("SELECT {} FROM t", calls("v")), expected);
    }
    let store = stable();
    answer(&store, &format!("SELECT {} FROM a", calls("NULL")), json!([[null, 0.0, null]]));
    answer(&store, &format!("SELECT {} FROM c", calls("v")), json!([]));
    answer(&store, &format!("SELECT COUNT(*), {} FROM c", calls("v")), json!([[0, null, null, null]]));
    answer(&store, "SELECT LEASTSQUARES(v, -1, 0) FROM a", json!([[null]]));
    let sql = "SELECT COUNT(*), IRATE(v) FROM s PARTITION BY tbname ORDER BY tbname";
    answer(&store, sql, json!([[3, 0.25], [2, 10.0], [0, null]]));
    refused(&store, "SELECT TWA(ts) FROM a", Code::ParameterType);
    refused(&store, "SELECT LEASTSQUARES(v, v, 1) FROM a", Code::ParameterType);
    refused(&store, "SELECT TWA(v), SUM(TWA(v)) FROM a", Code::NestedAggregates);
    refused(&store, "SELECT TWA(v) FROM (SELECT v FROM a)", Code::SelectListOnly);
}

#[test]
fn equal_timestamps_need_a_composite_key() {
    let mut store = stable();
    refused(&store, "SELECT TWA(v) FROM s", Code::DuplicateTimestamps);
    refused(&store, "SELECT IRATE(v) FROM s INTERVAL(1m)", Code::DuplicateTimestamps);
    answer(&store, "SELECT ELAPSED(ts, 1s) FROM s INTERVAL(5s)", json!([[5.0], [4.0]]));
    store.run("CREATE TABLE k (ts TIMESTAMP, id INT PRIMARY KEY, v INT)").unwrap();
    store.run("INSERT INTO k VALUES (0,2,100) (0,1,1) (1000,1,3) (1000,2,100)").unwrap();
    answer(&store, "SELECT TWA(v), IRATE(v), COUNT(*) FROM k", json!([[2.0, 2.0, 4]]));
}

#[test]
fn windows_of_a_table_need_no_sort() {
    let store = stable();
    for window in ["SESSION(ts, 1s)", "STATE_WINDOW(v)", "COUNT_WINDOW(3, 2)"] {
        let plan = store.explain(&format!("SELECT _wstart, SUM(v), TWA(v) FROM a {window}")).join("\n");
        assert!(!plan.contains("SortExec") && plan.contains("ordering_mode=Sorted"), "{plan}");
    }
}

#[test]
fn windows_by_table_need_no_sort() {
    for calls in ["SUM(v)", "TWA(v)"] {
        let sql = format!("SELECT tbname, _wstart, {calls} FROM s PARTITION BY tbname SESSION(ts, 1s)");
        let plan = stable().explain(&sql).join("\n");
        assert!(!plan.contains("SortExec"), "{plan}");
    }
}

#[test]
fn windows_work_on_joins() {
    let sql = "SELECT _wstart, COUNT(*) FROM a LEFT JOIN b ON a.ts = b.ts";
    answer(&stable(), &format!("{sql} SESSION(a.ts, 1s)"), json!([[0, 2], [9000, 1]]));
    answer(&stable(), &format!("{sql} SESSION(b.ts, 1s)"), json!([[1000, 1]]));
    answer(&stable(), &format!("{sql} STATE_WINDOW(b.v)"), json!([[0, 3]]));
}

#[test]
fn partitions_may_be_columns_and_expressions() {
    let store = series("INT", "1,2,1,NULL,2,NULL");
    let sql = "SELECT v, _wstart, COUNT(*) FROM t PARTITION BY v SESSION(ts, 2s)";
    answer(&store, sql, json!([[null, 3000, 2], [1, 0, 2], [2, 1000, 1], [2, 4000, 1]]));
    let sql = "SELECT v + 1, ELAPSED(ts), TWA(v) FROM t PARTITION BY v + 1 COUNT_WINDOW(2)";
    answer(&store, sql, json!([[null, 2000.0, null], [2.0, 2000.0, 1.0], [3.0, 3000.0, 2.0]]));
    answer(&store, "SELECT v, TWA(v) FROM t GROUP BY v HAVING TWA(v) > 1", json!([[2, 2.0]]));
    answer(&store, "SELECT COUNT(*) FROM t STATE_WINDOW(tbname)", json!([[6]]));
    let sql = "SELECT TWA(v) FROM t WHERE ts >= 0 AND ts < 3000 INTERVAL(1500a) FILL(PREV) LIMIT 1 OFFSET 1";
    answer(&store, sql, json!([[1.25]]));
}
