//! Which groups a query has, and which rows count in them.

use serde_json::json;

use crate::acceptance::answer;
use crate::store::Store;

/// A child with 100 rows and one without rows.
fn store() -> Store {
    let rows: String = (0..100).map(|ts| format!("({ts},{ts})")).collect();
    Store::with(
        "UTC",
        &[
            "CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT)",
            "CREATE TABLE a USING s TAGS (2) b USING s TAGS (3)",
            &format!("INSERT INTO a VALUES {rows}"),
        ],
    )
}

#[test]
fn volatile_keys_add_no_empty_groups() {
    for keys in ["PARTITION BY rand()", "GROUP BY g + rand()", "PARTITION BY tbname, rand()"] {
        let sql = format!("SELECT MIN(n), SUM(n) FROM (SELECT COUNT(*) n FROM s {keys})");
        answer(&store(), &sql, json!([[1, 100]]));
    }
}

#[test]
fn volatile_conditions_apply_to_groups_not_to_their_rows() {
    for (sql, expected) in [
        ("SELECT MIN(n) FROM (SELECT COUNT(*) n FROM a GROUP BY v % 50 HAVING rand(1) < 0.9)", json!(2)),
        ("SELECT MIN(n) FROM (SELECT COUNT(*) n FROM a GROUP BY v % 50) WHERE rand(1) < 0.9", json!(2)),
        ("SELECT MAX(r) < 0.5 FROM (SELECT rand() r, COUNT(*) FROM a GROUP BY r) WHERE r < 0.5", json!(true)),
    ] {
        answer(&store(), sql, json!([[expected]]));
    }
}

#[test]
fn listing_empty_children_does_not_change_other_aggregates() {
    let sql = "SELECT COUNT(*), SUM(1), SUM(g), MIN(IFNULL(v, -1)), HYPERLOGLOG(g), LAST(g) FROM s GROUP BY g ORDER BY g";
    answer(&store(), sql, json!([[100, 100, 200, 0, 1, 2], [0, null, null, null, 0, null]]));
}

#[test]
fn filled_windows_can_be_ordered_by_an_aggregate() {
    let sql = "SELECT MAX(v) m FROM a WHERE ts BETWEEN 0 AND 149 INTERVAL(50a) FILL(VALUE, 70) ORDER BY";
    answer(&store(), &format!("{sql} m DESC"), json!([[99], [70], [49]]));
    answer(&store(), &format!("{sql} MIN(v)"), json!([[70], [49], [99]]));
}

#[test]
fn offset_in_a_subquery_skips_rows_in_its_order() {
    for (order, sum) in [("a ORDER BY ts DESC", 3), ("s ORDER BY ts DESC", 3), ("a", 294)] {
        let sql = format!("SELECT SUM(v) FROM (SELECT * FROM {order} OFFSET 97) WHERE v > 0");
        answer(&store(), &sql, json!([[sum]]));
    }
}

#[test]
fn seeded_rand_continues_across_batches_and_restarts_with_each_statement() {
    let rows: String = (0..10_000).map(|ts| format!("({ts},0)")).collect();
    let insert = format!("INSERT INTO a USING s TAGS (1) VALUES {rows} b USING s TAGS (2) VALUES {rows}");
    let store = Store::with("UTC", &["CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT)", &insert]);
    for _ in 0..2 {
        answer(&store, "SELECT COUNT(*) FROM (SELECT DISTINCT rand(1) r FROM s)", json!([[20_000]]));
        answer(&store, "SELECT rand(1) FROM a LIMIT 1", json!([[0.566_561_575_172_280_9]]));
    }
}

#[test]
fn sliding_windows_over_unique_rows_of_a_subquery_stay_apart() {
    let table = [
        "CREATE TABLE t (ts TIMESTAMP, v INT)",
        "INSERT INTO t VALUES (1709251201000, 1) (1709251203000, 2)",
    ];
    let store = crate::store::Store::with("UTC", &table);
    let sql = "SELECT SUM(s) FROM (SELECT _wstart AS w, SUM(v) AS s FROM t INTERVAL(1s)) \
               PARTITION BY w INTERVAL(4s) SLIDING(2s)";
    crate::acceptance::answer(&store, sql, serde_json::json!([[1], [1], [2], [2]]));
}
