//! Functions keep the precision of their arguments.

use model::Code;
use serde_json::json;

use crate::acceptance::{answer, refused};
use crate::store::Store;

pub(crate) fn column(data_type: &str, values: &[&str]) -> Store {
    let rows: String = values.iter().enumerate().map(|(ts, value)| format!("({ts},{value})")).collect();
    let create = format!("CREATE TABLE t (ts TIMESTAMP, v {data_type})");
    Store::with("UTC", &[&create, &format!("INSERT INTO t VALUES {rows}")])
}

#[test]
fn percentile_interpolates_in_full_precision() {
    let store = column("DOUBLE", &["1e6", "0", "NULL"]);
    let sql = "SELECT PERCENTILE(v, 12.34567), PERCENTILE(v, 0), PERCENTILE(v, 100) FROM t";
    answer(&store, sql, json!([[123_456.7, 0.0, 1e6]]));
    answer(&store, "SELECT PERCENTILE(v, 0.00005) FROM t INTERVAL(2a)", json!([[0.5], [null]]));
    answer(
        &store,
        "SELECT DISTINCT PERCENTILE(v, 50) FROM t GROUP BY tbname ORDER BY PERCENTILE(v, 50)",
        json!([[5e5]]),
    );
    answer(&column("DOUBLE", &["-1e308", "1e308"]), "SELECT PERCENTILE(v, 50) FROM t", json!([[0.0]]));
}

#[test]
fn hyperloglog_counts_floats() {
    for data_type in ["FLOAT", "DOUBLE"] {
        let store = column(data_type, &["0.0", "-0.0", "1.25", "1.5", "1.5", "NULL"]);
        answer(&store, "SELECT HYPERLOGLOG(v), HYPERLOGLOG(NULL) FROM t", json!([[3, 0]]));
        answer(&store, "SELECT HYPERLOGLOG(v) FROM t INTERVAL(3a)", json!([[2], [1]]));
    }
}

#[test]
fn large_integers_stay_exact() {
    let store = column("BIGINT UNSIGNED", &["18446744073709551605", "18446744073709551602"]);
    let v = 18_446_744_073_709_551_605_u64;
    answer(
        &store,
        "SELECT ROUND(v), ROUND(v, -1), TRUNCATE(v, -1) FROM t LIMIT 1",
        json!([[v, v + 5, v - 5]]),
    );
    answer(&store, "SELECT ROUND(-9007199254740995, -1)", json!([[-9_007_199_254_741_000_i64]]));
    answer(&store, "SELECT SPREAD(v) FROM t", json!([[3.0]]));
    answer(&store, "SELECT GREATEST(v, 0), IFNULL(v, 0), ts < v FROM t LIMIT 1", json!([[v, v, true]]));
    let store_with_gap = column("BIGINT UNSIGNED", &["18446744073709551605", "NULL", "18446744073709551601"]);
    let sql = "SELECT LAST(v) FROM t WHERE ts BETWEEN 0 AND 2 INTERVAL(1a) FILL(LINEAR)";
    answer(&store_with_gap, sql, json!([[v], [v - 2], [v - 4]]));
    refused(&store, "SELECT GREATEST(v, -1) FROM t", Code::OutOfRange);
}

#[test]
fn timestamps_of_different_precisions_compare_as_instants() {
    let store = Store::with(
        "UTC",
        &[
            "CREATE TABLE a (ts TIMESTAMP, e TIMESTAMP)",
            "INSERT INTO a VALUES (1000, 2000)",
            "CREATE DATABASE fine PRECISION 'us'",
            "CREATE TABLE fine.b (ts TIMESTAMP, e TIMESTAMP)",
            "INSERT INTO fine.b VALUES (1000000, 2000001)",
        ],
    );
    let sql = "SELECT a.e < b.e, b.e - a.e, TIMEDIFF(a.e, b.ts, 1s) FROM a JOIN fine.b b ON a.ts = b.ts";
    answer(&store, sql, json!([[true, 1, 1]]));
}

#[test]
fn a_long_chain_of_durations_is_added_to_a_number() {
    let store = column("INT", &["7"]);
    let chain = " + 1s - 1a".repeat(30);
    answer(&store, &format!("SELECT v{chain}, '5'{chain} FROM t"), json!([[29_977.0, 29_975.0]]));
    let nested = format!("SELECT {}v{} FROM t", "1a + (".repeat(30), ")".repeat(30));
    answer(&store, &nested, json!([[37.0]]));
}
