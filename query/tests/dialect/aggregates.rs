//! Selection functions, multi-row functions, statistics and DISTINCT.

use std::collections::{BTreeMap, BTreeSet};

use model::Code;
use query::engine::{Engine, EngineSettings};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::acceptance::{answer, refused};
use crate::oracle::rows;
use crate::store::{Layout, Store};

/// `a` and `b` have values, `n` only NULLs, and `e` no rows.
fn store() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, i INT, d DOUBLE, s VARCHAR(8)) TAGS (g INT)",
            "CREATE TABLE a USING m TAGS (1) b USING m TAGS (1) n USING m TAGS (2) e USING m TAGS (3)",
            "INSERT INTO a VALUES (0,10,1,'x') (1000,30,3,'y') (2000,NULL,9,'x') (3000,40,4,NULL)",
            "INSERT INTO b VALUES (500,30,NULL,'z') (2500,5,0.5,'x')",
            "INSERT INTO n VALUES (100,NULL,NULL,NULL) (200,NULL,NULL,NULL)",
        ],
    )
}

fn query(store: &Store, sql: &str) -> Vec<Vec<Json>> {
    rows(&store.query(sql).unwrap_or_else(|error| panic!("{sql}: {error}")))
}

fn bin(lower: &str, upper: &str, count: &str) -> String {
    format!(r#"{{"lower_bin":{lower}, "upper_bin":{upper}, "count":{count}}}"#)
}

#[test]
fn top_and_bottom_supply_the_other_columns() {
    let s = store();
    answer(&s, "SELECT ts, tbname, TOP(i,2) FROM m ORDER BY ts", json!([[500, "b", 30], [3000, "a", 40]]));
    answer(&s, "SELECT BOTTOM(i,2) + 1 v, s FROM a ORDER BY v", json!([[11.0, "x"], [31.0, "y"]]));
    answer(&s, "SELECT g, TOP(i,1) FROM m GROUP BY g ORDER BY g", json!([[1, 40], [2, null]]));
    answer(&s, "SELECT _wstart, TOP(i,1), ts FROM a INTERVAL(2s)", json!([[0, 30, 1000], [2000, 40, 3000]]));
    answer(&s, "SELECT SUM(v) FROM (SELECT TOP(i,3) v FROM m) WHERE v < 40", json!([[60]]));
    answer(&s, "SELECT COUNT(*) FROM (SELECT TOP(i,3) FROM m PARTITION BY tbname LIMIT 2)", json!([[5]]));
    answer(&s, "SELECT DISTINCT TOP(i,3) v FROM m ORDER BY v", json!([[30], [40]]));
}

#[test]
fn multi_row_results_combine_with_other_clauses() {
    let s = store();
    answer(&s, "SELECT DIFF(v) FROM (SELECT ts, TOP(i,3) v FROM m)", json!([[0], [10]]));
    answer(
        &s,
        "SELECT _wstart, BOTTOM(i,1), ts FROM m SESSION(ts,600a)",
        json!([[0, 10, 0], [2000, 5, 2500]]),
    );
    let sql = "SELECT tbname, TOP(i,1) FROM m PARTITION BY tbname COUNT_WINDOW(2) ORDER BY 1, 2";
    answer(&s, sql, json!([["a", 30], ["a", 40], ["b", 30], ["n", null]]));
    let sql =
        "SELECT g, HISTOGRAM(i,'user_input','[0,20,40]',0) FROM m PARTITION BY g ORDER BY g DESC LIMIT 3";
    answer(&s, sql, json!([[2, bin("0", "20", "0")], [2, bin("20", "40", "0")], [1, bin("0", "20", "2")]]));
    let sql = "SELECT g, TOP(i,2) v FROM m WHERE g = 1 GROUP BY g ORDER BY g, v DESC";
    answer(&s, sql, json!([[1, 40], [1, 30]]));
    answer(&s, "SELECT DISTINCT g FROM (SELECT g, TOP(i,2) FROM m GROUP BY g) ORDER BY g", json!([[1], [2]]));
    answer(&s, "SELECT *, TOP(i,1) FROM m", json!([[3000, 40, 4.0, null, 1, 40]]));
    answer(&s, "SELECT TOP(i,1) FROM a UNION ALL SELECT TOP(i,1) FROM e", json!([[40]]));
    answer(&s, "SELECT COUNT(*) FROM (SELECT SAMPLE(i,4) FROM m)", json!([[4]]));
    answer(&s, "SELECT TOP(i,1) FROM m WHERE ts > 5 AND ts < 5", json!([]));
    let sql = "SELECT MODE(tbname), MODE(s) FROM a WHERE ts >= 2000 AND ts < 6000 INTERVAL(2s) FILL(PREV)";
    answer(&s, sql, json!([["a", "x"], ["a", "x"]]));
}

#[test]
fn the_composite_key_orders_rows_of_one_instant() {
    let create = "CREATE TABLE t (ts TIMESTAMP, k INT PRIMARY KEY, v INT)";
    let s = Store::with("UTC", &[create, "INSERT INTO t VALUES (1,2,7) (1,3,7) (1,1,7)"]);
    answer(&s, "SELECT k, TOP(v,1) FROM t", json!([[1, 7]]));
    answer(&s, "SELECT COLS(MODE(v), k), GROUP_CONCAT(CAST(k AS VARCHAR(2)),'') FROM t", json!([[3, "123"]]));
}

#[test]
fn histogram_lists_the_bins_of_each_window_in_order() {
    let s = store();
    let (low, high) = (|count| bin("0", "20", count), |count| bin("20", "40", count));
    let call = "HISTOGRAM(i,'user_input','[0,20,40]',0)";
    answer(&s, &format!("SELECT {call} FROM a"), json!([[low("1")], [high("2")]]));
    let windows = json!([[0, low("1")], [0, high("1")], [2000, low("0")], [2000, high("1")]]);
    answer(&s, &format!("SELECT _wstart, {call} FROM a INTERVAL(2s)"), windows);
    answer(
        &s,
        r#"SELECT HISTOGRAM(i,'linear_bin','{"start":30,"width":-20,"count":1,"infinity":true}',1) FROM m"#,
        json!([
            [bin("30", "inf", "0.200000")],
            [bin("10", "30", "0.400000")],
            [bin("-inf", "10", "0.400000")]
        ]),
    );
}

#[test]
fn cols_reads_the_row_of_each_selector() {
    let s = store();
    let sql = "SELECT COLS(MAX(i), ts, d + 1), COLS(MIN(i), tbname), COLS(MODE(s), ts), COUNT(*) FROM m";
    answer(&s, sql, json!([[3000, 5.0, "b", 2500, 8]]));
    let sql = "SELECT COUNT(*), COLS(LAST(i), ts), COLS(LAST_ROW(i), ts) FROM m GROUP BY g ORDER BY g";
    answer(&s, sql, json!([[6, 3000, 3000], [2, null, 200], [0, null, null]]));
    answer(&s, "SELECT COLS(FIRST(i), ts) FROM n", json!([]));
}

#[test]
fn statistics_skip_nulls() {
    let s = store();
    answer(&s, "SELECT ts, MODE(s), tbname FROM m", json!([[2500, "x", "b"]]));
    answer(&s, "SELECT ROUND(CORR(i,d),9), CORR(i,1), APERCENTILE(i,100) FROM m", json!([[1.0, null, 40.0]]));
    let sql = "SELECT GROUP_CONCAT(s,','), GROUP_CONCAT(tbname,s,'') FROM m";
    answer(&s, sql, json!([["x,z,y,x,x", "axbzayaxbx"]]));
    answer(&s, "SELECT PERCENTILE(i,0,50) FROM a", json!([["[10.000000, 30.000000]"]]));
    answer(&s, "SELECT MIN(ts), MAX(ts) FROM m", json!([[0, 3000]]));
    answer(&s, "SELECT MAX(ts), i FROM b", json!([[2500, 5]]));
}

#[test]
fn distinct_ignores_duplicates() {
    let s = store();
    let sql = "SELECT COUNT(DISTINCT i), COUNT(i), COUNT(DISTINCT tbname), COUNT(DISTINCT NULL) FROM m";
    answer(&s, sql, json!([[4, 5, 3, 0]]));
    let sql = "SELECT COUNT(DISTINCT i), COUNT(DISTINCT tbname) FROM m GROUP BY g ORDER BY g";
    answer(&s, sql, json!([[4, 2], [0, 1], [0, 0]]));
    let sql =
        "SELECT SUM(DISTINCT i), AVG(DISTINCT i), STDDEV(DISTINCT g), GROUP_CONCAT(DISTINCT s,'') FROM m";
    answer(&s, sql, json!([[85, 21.25, 0.5, "xzy"]]));
    answer(&s, "SELECT MAX(DISTINCT i), ts FROM m", json!([[40, 3000]]));
}

#[test]
fn no_rows_give_no_row_and_nulls_give_null() {
    let s = store();
    let single = [
        "MODE(i)",
        "APERCENTILE(i,50)",
        "CORR(i,d)",
        "CORR(NULL,NULL)",
        "GROUP_CONCAT(s,',')",
        "GROUP_CONCAT(NULL,',')",
        "SUM(DISTINCT i)",
        "AVG(DISTINCT i)",
        "AVG(DISTINCT d)",
        "STDDEV(DISTINCT d)",
        "VAR_SAMP(DISTINCT d)",
        "PERCENTILE(i,1,2)",
    ];
    let list = single.join(", ");
    let nulls = vec![Json::Null; single.len()];
    for list in [&list, "TOP(i,2)", "BOTTOM(d,2)", "SAMPLE(s,2)", "SAMPLE(NULL,2)"] {
        answer(&s, &format!("SELECT {list} FROM e"), json!([]));
        let found = query(&s, &format!("SELECT {list} FROM n"));
        assert!(found.len() == 1 && found[0].iter().all(Json::is_null), "{list}: {found:?}");
    }
    answer(&s, &format!("SELECT {list} FROM n INTERVAL(1s)"), json!([nulls]));
    let counted = [nulls, vec![json!(0)]].concat();
    answer(&s, &format!("SELECT {list}, COUNT(*) FROM e"), json!([counted]));
}

#[test]
fn every_type_can_be_chosen() {
    let columns = [
        ("BOOL", "true"),
        ("TINYINT", "-1"),
        ("SMALLINT UNSIGNED", "2"),
        ("BIGINT", "-9223372036854775807"),
        ("BIGINT UNSIGNED", "18446744073709551615"),
        ("FLOAT", "0.5"),
        ("DOUBLE", "1.7e308"),
        ("DECIMAL(30,2)", "1.25"),
        ("TIMESTAMP", "7"),
        ("NCHAR(4)", "'größ'"),
        ("VARBINARY(4)", "'\\x00ff'"),
    ];
    for (data_type, value) in columns {
        let create = format!("CREATE TABLE t (ts TIMESTAMP, v {data_type})");
        let s = Store::with("UTC", &[&create, &format!("INSERT INTO t VALUES (1,{value}) (2,NULL)")]);
        let stored = query(&s, "SELECT v FROM t LIMIT 1")[0][0].clone();
        answer(&s, "SELECT MODE(v), COUNT(DISTINCT v) FROM t", json!([[stored, 1]]));
        answer(&s, "SELECT SAMPLE(v,5) FROM t", json!([[stored]]));
        if ["BOOL", "TIMESTAMP", "NCHAR(4)", "VARBINARY(4)"].contains(&data_type) {
            refused(&s, "SELECT TOP(v,1) FROM t", Code::ParameterType);
        } else {
            answer(&s, "SELECT TOP(v,5) FROM t", json!([[stored]]));
            let sql = "SELECT APERCENTILE(v,50) = CAST(MAX(v) AS DOUBLE), CORR(v,v), SUM(DISTINCT v) = SUM(v) FROM t";
            answer(&s, sql, json!([[true, null, true]]));
        }
    }
}

#[test]
fn invalid_calls_are_refused() {
    let s = store();
    for (list, code) in [
        ("TOP(i,0)", Code::ParameterRange),
        ("SAMPLE(i,1001)", Code::ParameterRange),
        ("TOP(i,18446744073709551615)", Code::ParameterRange),
        ("TOP(i,i)", Code::ParameterType),
        ("TOP(i,NULL)", Code::ParameterType),
        ("TOP(NULL,1)", Code::ParameterType),
        ("TOP(i,1), MAX(i)", Code::SelectListOnly),
        ("MODE(i), MAX(i), ts", Code::NotSingleGroup),
        ("HISTOGRAM(i,'user_input','[0,1]',0), ts", Code::NotSingleGroup),
        ("HISTOGRAM(i,'user_input','[1]',0)", Code::FunctionFailed),
        (
            r#"HISTOGRAM(i,'log_bin','{"start":1,"factor":1,"count":2,"infinity":true}',0)"#,
            Code::FunctionFailed,
        ),
        (
            r#"HISTOGRAM(i,'linear_bin','{"start":1,"width":1,"count":1e9,"infinity":true}',0)"#,
            Code::FunctionFailed,
        ),
        ("APERCENTILE(i,101)", Code::ParameterRange),
        ("PERCENTILE(i,1,2,3,4,5,6,7,8,9,10,11)", Code::ParameterCount),
        ("GROUP_CONCAT(i,',')", Code::ParameterType),
        ("GROUP_CONCAT(s,s)", Code::ParameterType),
        ("GROUP_CONCAT(REPEAT(s,30000),',')", Code::FunctionFailed),
        ("COLS(SUM(i), ts)", Code::ColsSelector),
        ("MODE(MAX(i))", Code::NestedAggregates),
    ] {
        refused(&s, &format!("SELECT {list} FROM a"), code);
    }
    let sql = "SELECT TOP(i,1) FROM a WHERE ts >= 0 AND ts < 5000 INTERVAL(1s) FILL(NULL)";
    refused(&s, sql, Code::FillNotAllowed);
}

#[test]
fn approximate_percentiles_survive_extreme_values() {
    let values: String =
        (0..400).map(|ts| format!("({ts},{}1.7e308)", if ts % 2 == 0 { "-" } else { "" })).collect();
    let s = Store::with(
        "UTC",
        &["CREATE TABLE t (ts TIMESTAMP, v DOUBLE)", &format!("INSERT INTO t VALUES {values}")],
    );
    let sql = "SELECT APERCENTILE(v,25) < -1e308, APERCENTILE(v,75) > 1e308 FROM t";
    answer(&s, sql, json!([[true, true]]));
}

#[test]
fn states_count_against_the_memory_limit() {
    let values: String = (0..1_000).map(|ts| format!("({ts},'{ts}')")).collect();
    let insert = format!("INSERT INTO t VALUES {values}");
    let mut s = Store::with("UTC", &["CREATE TABLE t (ts TIMESTAMP, s VARCHAR(4))", &insert]);
    s.set_batch_rows(10);
    s.engine = Engine::new(&EngineSettings { parallelism: 1, memory_bytes: 8 << 20 }).unwrap();
    answer(&s, "SELECT LENGTH(MAX(REPEAT(s,5000))) FROM t", json!([[15_000]]));
    for call in ["MODE(REPEAT(s,5000))", "SAMPLE(REPEAT(s,5000),1000)"] {
        refused(&s, &format!("SELECT {call} FROM t"), Code::OutOfMemory);
    }
}

/// Rows of four tables as time and value, all with different times.
fn random_store(seed: u64, layout: Layout) -> (Store, Vec<(i64, i64)>) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut statements = vec!["CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (g INT)".to_owned()];
    let mut values = Vec::new();
    for ts in 0..400 {
        let value = random.random_bool(0.8).then(|| random.random_range(-20..20_i64));
        values.extend(value.map(|value| (ts, value)));
        let table = random.random_range(0..4);
        statements
            .push(format!("INSERT INTO t{table} USING m TAGS ({table}) VALUES ({ts},{})", json!(value)));
    }
    let mut store = Store::with("UTC", &statements.iter().map(String::as_str).collect::<Vec<_>>());
    store.distribute(layout);
    (store, values)
}

#[test]
fn merged_states_agree_with_plain_loops() {
    for (seed, layout) in [(1, Layout::Local), (2, Layout::Remote)] {
        let (s, values) = random_store(seed, layout);
        for (clause, width) in [("", 400), ("INTERVAL(50a)", 50)] {
            let (mut top, mut single, mut bins) = (Vec::new(), Vec::new(), Vec::new());
            for window in values.chunk_by(|a, b| a.0 / width == b.0 / width) {
                let mut ranked = window.to_vec();
                ranked.sort_by_key(|&(ts, value)| (-value, ts));
                top.extend(ranked.into_iter().take(5));
                let mut counts = BTreeMap::new();
                for &(ts, value) in window {
                    let entry = counts.entry(value).or_insert((0, ts));
                    *entry = (entry.0 + 1, ts);
                }
                let mode = counts.iter().max_by_key(|(_, rank)| **rank).map(|(value, _)| *value);
                let texts: Vec<String> = window.iter().map(|row| row.1.to_string()).collect();
                single.push(json!([mode, counts.len(), counts.keys().sum::<i64>(), texts.join(" ")]));
                for (lower, upper) in [(-10, 0), (0, 5)] {
                    let count = window.iter().filter(|row| lower < row.1 && row.1 <= upper).count();
                    bins.push([bin(&lower.to_string(), &upper.to_string(), &count.to_string())]);
                }
            }
            top.sort_unstable();
            answer(&s, &format!("SELECT ts, TOP(v,5) FROM m {clause} ORDER BY ts"), json!(top));
            let list = "MODE(v), COUNT(DISTINCT v), SUM(DISTINCT v), GROUP_CONCAT(CAST(v AS VARCHAR(4)),' ')";
            answer(&s, &format!("SELECT {list} FROM m {clause}"), json!(single));
            answer(
                &s,
                &format!("SELECT HISTOGRAM(v,'user_input','[-10,0,5]',0) FROM m {clause}"),
                json!(bins),
            );
        }
        let sql = "SELECT ABS(APERCENTILE(v,50)) < 5, ROUND(CORR(v + 1e9, -v),6) FROM m PARTITION BY v > 100";
        answer(&s, sql, json!([[true, -1.0]]));
    }
}

#[test]
fn samples_are_distinct_stored_rows_and_vary() {
    let (s, values) = random_store(3, Layout::Remote);
    let sample = || -> BTreeSet<(i64, i64)> {
        let found = query(&s, "SELECT ts, SAMPLE(v,50) FROM m");
        found.iter().map(|row| (row[0].as_i64().unwrap(), row[1].as_i64().unwrap())).collect()
    };
    let (first, second) = (sample(), sample());
    assert_eq!(first.len(), 50);
    assert!(first.iter().all(|row| values.contains(row)));
    assert_ne!(first, second);
}
