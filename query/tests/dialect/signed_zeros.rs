//! -0.0 and 0.0 are one value wherever values are told apart or sorted.

use serde_json::{Value, json};

use crate::oracle::rows;
use crate::store::{Layout, Store};

/// `zero` is the value of every other row, and the tag of one table.
fn store(zero: &str, layout: Layout) -> Store {
    let mut store = Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, d DOUBLE, f FLOAT, k INT) TAGS (g FLOAT)",
            &format!(
                "INSERT INTO a USING m TAGS (0.0) VALUES (1, 0.0, 0.0, 1) (2, {zero}, {zero}, 2) (5, 6, 6, 5)"
            ),
            &format!(
                "INSERT INTO b USING m TAGS ({zero}) VALUES (3, 0.0, 0.0, 3) (4, {zero}, {zero}, 4) (6, 6, 6, 6)"
            ),
            "INSERT INTO c USING m TAGS (1) VALUES (7, 6, 6, 7) (8, NULL, NULL, 8)",
        ],
    );
    store.distribute(layout);
    store
}

/// The answers must not depend on the sign of zero. `$` stands for each float column and tag.
fn check(mode: fn(Store) -> Store, queries: &[&str]) {
    let mut different = Vec::new();
    for layout in [Layout::Local, Layout::Mixed] {
        let stores = ["-0.0", "0.0"].map(|zero| mode(store(zero, layout)));
        for sql in queries.iter().flat_map(|sql| ["d", "f", "g"].map(|column| sql.replace('$', column))) {
            let [found, expected]: [Value; 2] =
                stores.each_ref().map(|store| json!(rows(&store.query(&sql).expect(&sql))));
            assert_ne!(expected, json!([]), "{sql}");
            if found != expected {
                different.push(format!("{sql}: {found} instead of {expected}"));
            }
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
}

#[test]
fn distinct_aggregates_and_sorts_in_both_modes() {
    let queries = [
        "SELECT COUNT(DISTINCT $) FROM m",
        "SELECT COUNT(DISTINCT $), AVG(DISTINCT $), VAR_POP(DISTINCT $), COUNT(*) FROM m",
        "SELECT COUNT(DISTINCT $), COUNT(*) FROM m GROUP BY k < 7 ORDER BY 2",
        "SELECT k FROM m ORDER BY $, k",
        "SELECT k FROM m WHERE $ < 1 ORDER BY $ DESC, k LIMIT 2",
        "SELECT k FROM (SELECT k FROM m ORDER BY k > 9, $ NULLS LAST, k LIMIT 3) q ORDER BY k",
    ];
    check(|store| store, &queries);
    check(Store::standard, &queries);
}

#[test]
fn partitions_and_functions_of_the_dialect() {
    check(
        |store| store,
        &[
            "SELECT CSUM(k) FROM m PARTITION BY $",
            "SELECT CSUM(k) FROM m PARTITION BY tbname, $ ORDER BY 1",
            "SELECT TAIL(k, 1) FROM m PARTITION BY $ ORDER BY 1",
            "SELECT k FROM m PARTITION BY $",
            "SELECT k FROM m PARTITION BY $ LIMIT 1",
            "SELECT DISTINCT $ FROM m PARTITION BY $ LIMIT 1",
            "SELECT COUNT(*) FROM m PARTITION BY $ SESSION(ts, 1s) ORDER BY 1",
            "SELECT COUNT(*) FROM m PARTITION BY $ COUNT_WINDOW(9) ORDER BY 1",
            "SELECT TWA(k) FROM m GROUP BY $ ORDER BY 1",
            "SELECT INTERP(k) FROM m PARTITION BY $ RANGE(8) FILL(PREV) ORDER BY 1",
            "SELECT ts FROM (SELECT ts, MODE($) FROM m)",
            "SELECT k FROM (SELECT k, UNIQUE($) FROM m) ORDER BY k",
        ],
    );
}

#[test]
fn functions_of_standard_sql() {
    check(
        Store::standard,
        &[
            "SELECT DISTINCT ON ($) k FROM m ORDER BY $, k",
            "SELECT first_value(k ORDER BY $, k) FROM m",
            "SELECT count(DISTINCT $) OVER () FROM m",
            "SELECT mode() WITHIN GROUP (ORDER BY $) FROM m",
        ],
    );
}

#[test]
fn rows_keep_the_sign() {
    let store = store("-0.0", Layout::Local);
    for sql in ["SELECT d FROM a ORDER BY d, k", "SELECT d FROM a PARTITION BY d"] {
        assert_eq!(json!(rows(&store.query(sql).unwrap())).to_string(), "[[0.0],[-0.0],[6.0]]", "{sql}");
    }
}

#[test]
fn nullif_keeps_the_sign() {
    let store = store("-0.0", Layout::Remote).standard();
    let found = rows(&store.query("SELECT nullif(d, 6), nullif(d, 0) FROM a ORDER BY k").unwrap());
    assert_eq!(json!(found).to_string(), "[[0.0,null],[-0.0,null],[null,6.0]]");
}

#[test]
fn a_float_tag_in_a_partition_key_needs_no_full_sort() {
    let store = store("-0.0", Layout::Local);
    for keys in ["g", "tbname, g"] {
        let plan = store.explain(&format!("SELECT CSUM(k) FROM m PARTITION BY {keys}")).join("\n");
        assert!(!plan.contains("SortExec"), "{plan}");
    }
}
