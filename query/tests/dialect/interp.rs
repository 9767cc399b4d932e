//! INTERP, and the scan in table order that replaces its sort.

use model::Code;
use serde_json::json;

use crate::fill::{TABLES, answer, random_store, refusal, resample, samples, sparse_store};
use crate::store::{Layout, Store};

fn fixture() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, i INT, s VARCHAR(8), b BOOL, u BIGINT UNSIGNED) TAGS (g INT)",
            "CREATE TABLE a USING m TAGS (1) b USING m TAGS (2) empty USING m TAGS (3)",
            "INSERT INTO a VALUES (1000, 10, 'x', true, 18446744073709551615) (2000, NULL, 'y', false, 1)",
            "INSERT INTO a VALUES (5000, 50, NULL, true, 2)",
            "INSERT INTO b VALUES (3000, 3, 'z', true, 3)",
        ],
    )
}

fn matches_a_plain_loop(seed: u64, layout: Layout, step: usize) {
    let (store, tables) = random_store(seed, layout);
    for (mode, around, fill, default) in [
        ("NONE", None, "NONE", None),
        ("NULL", None, "NULL", Some(None)),
        ("VALUE", None, "VALUE, 7, 7", Some(Some(7))),
        ("PREV", None, "PREV", None),
        ("NEXT", None, "NEXT", None),
        ("NEAR", None, "NEAR", None),
        ("LINEAR", None, "LINEAR", None),
        ("NEXT", Some(15), "NEXT, 7, 7", Some(Some(7))),
        ("NEAR", Some(15), "NEAR, 7, 7", Some(Some(7))),
    ] {
        let mut expected = Vec::new();
        for (table, series) in TABLES.iter().zip(&tables) {
            let columns = [samples(series, 0, false), samples(series, 1, true)];
            for point in (985..=1420).step_by(step) {
                let [x, y] =
                    [0, 1].map(|c| resample(&columns[c], point, mode, around.unwrap_or(1000)).or(default));
                let is_filled = series.iter().all(|(time, _)| *time != point);
                if x.is_some() || y.is_some() {
                    expected.push(json!([table, point, is_filled, x.flatten(), y.flatten()]));
                }
            }
        }
        let around = around.map(|ticks| format!(", {ticks}a")).unwrap_or_default();
        let sql = format!(
            "SELECT tbname, _irowts, _isfilled, INTERP(x), INTERP(y, 1) FROM m PARTITION BY tbname \
             RANGE(985, 1420{around}) EVERY({step}a) FILL({fill})"
        );
        assert_eq!(answer(&store, &sql), json!(expected), "seed={seed} {sql}");
    }
}

#[test]
fn dense_points_match_a_plain_loop() {
    matches_a_plain_loop(3, Layout::Local, 5);
    matches_a_plain_loop(4, Layout::Mixed, 7);
}

#[test]
fn sparse_points_match_a_plain_loop() {
    matches_a_plain_loop(5, Layout::Local, 135);
    matches_a_plain_loop(6, Layout::Remote, 85);
}

#[test]
fn select_lists_and_ranges() {
    let store = fixture();
    for (sql, expected) in [
        ("SELECT INTERP(i, 1) FROM m RANGE(2000, 4000) EVERY(1s) FILL(PREV)", json!([[10], [3], [3]])),
        ("SELECT INTERP(s), INTERP(b) FROM a RANGE(1500) FILL(NEAR)", json!([["x", true]])),
        ("SELECT INTERP(s), INTERP(b) FROM a RANGE(1500) FILL(LINEAR)", json!([[null, null]])),
        ("SELECT INTERP(u) FROM a RANGE(1500) FILL(LINEAR)", json!([[1_u64 << 63]])),
        ("SELECT INTERP(i), INTERP(i) FROM a RANGE(1) FILL(VALUE, 1, 2)", json!([[1, 2]])),
        ("SELECT INTERP(i) IS NULL, g FROM a RANGE('1970-01-01' + 2s) FILL(PREV)", json!([[true, 1]])),
        ("SELECT INTERP(i) FROM a RANGE(2000, 1000) EVERY(1s) FILL(NULL)", json!([])),
        ("SELECT INTERP(i) FROM empty RANGE(1000) FILL(VALUE_F, 1)", json!([])),
        (
            "SELECT INTERP(i) FROM a RANGE(9223372036854775806, 9223372036854775807) EVERY(1s) FILL(PREV)",
            json!([[50]]),
        ),
        (
            "SELECT g, INTERP(i, 1) v FROM m PARTITION BY tbname RANGE(4000) FILL(PREV) ORDER BY v",
            json!([[2, 3], [1, 10]]),
        ),
        (
            "SELECT g > 1 k, INTERP(i, 1) FROM m PARTITION BY k RANGE(4000) FILL(PREV)",
            json!([[false, 10], [true, 3]]),
        ),
        (
            "SELECT INTERP(i) FROM m PARTITION BY g RANGE(1000, 5000) EVERY(1s) FILL(PREV) LIMIT 1",
            json!([[10], [3]]),
        ),
        (
            "SELECT INTERP(v) FROM (SELECT ts, i v FROM a ORDER BY ts DESC) RANGE(1500) FILL(PREV)",
            json!([[10]]),
        ),
        (
            "SELECT _irowts_origin, INTERP(i, 1) FROM a RANGE(2000, 4000) EVERY(1s) FILL(NEAR) SURROUND(1s, 0)",
            json!([[1000, 10], [null, 0], [5000, 50]]),
        ),
        (
            "SELECT _irowts FROM (SELECT _irowts, INTERP(i) FROM a RANGE(1000, 2000) EVERY(1s) FILL(PREV) \
             ORDER BY _irowts DESC LIMIT 1)",
            json!([[2000]]),
        ),
        (
            "SELECT DIFF(v) FROM (SELECT _irowts ts, INTERP(i, 1) v FROM a RANGE(1000, 3000) EVERY(1s) FILL(LINEAR))",
            json!([[10], [10]]),
        ),
    ] {
        assert_eq!(answer(&store, sql), expected, "{sql}");
    }
}

#[test]
fn invalid_queries_are_refused() {
    let store = fixture();
    for (sql, code) in [
        ("SELECT INTERP(i) FROM a", Code::InterpClause),
        ("SELECT i FROM a RANGE(1) FILL(PREV)", Code::InterpClause),
        ("SELECT ts, INTERP(i) FROM a RANGE(1) FILL(PREV)", Code::NotSingleGroup),
        ("SELECT *, INTERP(i) FROM a RANGE(1) FILL(PREV)", Code::NotSingleGroup),
        ("SELECT g, INTERP(i) FROM m RANGE(1) FILL(PREV)", Code::NotSingleGroup),
        ("SELECT COUNT(*), INTERP(i) FROM a RANGE(1) FILL(PREV)", Code::SelectListOnly),
        ("SELECT INTERP(NULL) FROM a RANGE(1) FILL(PREV)", Code::ParameterType),
        ("SELECT INTERP(ts) FROM a RANGE(1) FILL(PREV)", Code::ParameterType),
        ("SELECT INTERP(i, 2) FROM a RANGE(1) FILL(PREV)", Code::ParameterValue),
        ("SELECT INTERP(i) FROM a RANGE(ts) FILL(PREV)", Code::InvalidTimestamp),
        ("SELECT INTERP(i) FROM a RANGE(1, 2) EVERY(0s) FILL(PREV)", Code::WrongValueType),
        ("SELECT INTERP(i) FROM a RANGE(1, 1s) FILL(PREV)", Code::WrongValueType),
        ("SELECT INTERP(i) FROM a RANGE(1, 1s) FILL(LINEAR)", Code::WrongValueType),
        ("SELECT INTERP(i) FROM a RANGE(1) FILL(VALUE, i)", Code::WrongValueType),
        ("SELECT INTERP(i) FROM a RANGE(0, 10000000) EVERY(1a) FILL(PREV)", Code::FillRange),
        ("SELECT _irowts_origin, INTERP(i) FROM a RANGE(1) FILL(LINEAR)", Code::FillNotAllowed),
    ] {
        assert_eq!(refusal(&store, sql), code, "{sql}");
    }
}

#[test]
fn points_are_produced_lazily() {
    let sql = "SELECT INTERP(v) FROM t RANGE('2024-01-01', '2024-03-31') EVERY(1s) FILL(LINEAR) LIMIT 1";
    let store = sparse_store();
    assert_eq!(answer(&store, sql), json!([[1]]));
    let plan = store.explain(sql);
    assert!(plan.iter().all(|line| !line.contains("Sort")), "{plan:#?}");
}

#[test]
fn only_partitions_that_are_tables_skip_the_sort() {
    let store = fixture();
    for (keys, is_sorted) in [("tbname", false), ("g, tbname", false), ("g", true), ("tbname, b", true)] {
        let sql = format!("SELECT INTERP(i) FROM m WHERE u > 0 PARTITION BY {keys} RANGE(1) FILL(NEAR)");
        let plan = store.explain(&sql);
        let mut below = plan.iter().skip_while(|line| !line.contains("Interp:"));
        assert_eq!(below.any(|line| line.contains("Sort")), is_sorted, "{plan:#?}");
    }
}

#[test]
fn the_smallest_composite_key_of_a_timestamp_counts() {
    let mut store = Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, k INT PRIMARY KEY, v INT) TAGS (g INT)",
            "CREATE TABLE a USING m TAGS (1) b USING m TAGS (2)",
            "INSERT INTO a VALUES (10, 4, 4) (10, 3, 3) (10, 2, 2) (10, 1, 1) (20, 2, 6) (20, 1, 5)",
            "INSERT INTO b VALUES (15, 9, 9) (15, 8, 8)",
        ],
    );
    for layout in [Layout::Local, Layout::Remote] {
        store.distribute(layout);
        for key in ["tbname", "g"] {
            let sql =
                format!("SELECT INTERP(v) FROM m PARTITION BY {key} RANGE(10, 20) EVERY(5a) FILL(PREV)");
            assert_eq!(answer(&store, &sql), json!([[1], [1], [5], [8], [8]]), "{sql}");
        }
    }
}

#[test]
fn unusual_inputs_and_keys() {
    let store = fixture();
    for (sql, expected) in [
        ("SELECT INTERP(1), 'c' FROM a RANGE(1500) FILL(PREV)", json!([[1, "c"]])),
        ("SELECT INTERP(g), tbname FROM a PARTITION BY tbname RANGE(1500) FILL(LINEAR)", json!([[1, "a"]])),
        ("SELECT INTERP(i) FROM a WHERE 1 = 0 RANGE(1500) FILL(NULL)", json!([])),
        ("SELECT INTERP(i) FROM m WHERE ts < 0 PARTITION BY tbname RANGE(1500) FILL(NEXT)", json!([])),
        ("SELECT INTERP(i) FROM a PARTITION BY 'c' RANGE(1500) FILL(PREV)", json!([[10]])),
        ("SELECT INTERP(i) FROM a PARTITION BY ts RANGE(1500) FILL(NEXT)", json!([[null], [50]])),
        ("SELECT g, INTERP(i) FROM m PARTITION BY 1 RANGE(3000) FILL(NONE)", json!([[2, 3]])),
        ("SELECT INTERP(i) FROM m PARTITION BY tbname RANGE(9000) FILL(PREV) SLIMIT 1", json!([[50]])),
        ("SELECT DISTINCT INTERP(b) FROM b RANGE(0, 9000) EVERY(1s) FILL(NEAR)", json!([[true]])),
        ("SELECT INTERP(a.i + x.i) FROM a JOIN a x ON a.ts = x.ts RANGE(1500) FILL(PREV)", json!([[20.0]])),
        (
            "SELECT v FROM (SELECT _irowts t, INTERP(i, 1) v FROM a RANGE(0, 9000) EVERY(1s) FILL(LINEAR)) \
             WHERE t = 3000",
            json!([[30]]),
        ),
    ] {
        assert_eq!(answer(&store, sql), expected, "{sql}");
    }
}
