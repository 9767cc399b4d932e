//! Subqueries in expressions.

use model::Code;
use query::engine::{Engine, EngineSettings};
use serde_json::json;

use crate::acceptance::{answer, refused};
use crate::store::{Layout, Store};

fn store(layout: Layout) -> Store {
    let mut store = Store::with(
        "UTC",
        &[
            "CREATE STABLE s (ts TIMESTAMP, v INT, d DOUBLE, t VARCHAR(4)) TAGS (g INT)",
            "CREATE TABLE a USING s TAGS (1) b USING s TAGS (2) e USING s TAGS (3)",
            "CREATE TABLE n (ts TIMESTAMP, k BIGINT UNSIGNED, c DECIMAL(9,2))",
            "INSERT INTO a VALUES (1,1,-0.0,'1') (2,2,1.5,'b') (3,3,3,NULL) (4,NULL,NULL,'x')",
            "INSERT INTO b VALUES (1,2,2,'a') (2,8,0,'y')",
            "INSERT INTO n VALUES (1,18446744073709551615,1.5) (2,2,3)",
        ],
    );
    store.distribute(layout);
    store
}

#[test]
fn scalar_subqueries_work_in_every_clause() {
    for layout in [Layout::Local, Layout::Remote] {
        let s = store(layout);
        answer(
            &s,
            "SELECT (SELECT max(v) FROM s) + 1, (SELECT t FROM e), (SELECT NULL)",
            json!([[9.0, null, null]]),
        );
        answer(&s, "SELECT v FROM s WHERE v > (SELECT avg(v) FROM a) ORDER BY v", json!([[3], [8]]));
        answer(&s, "SELECT v FROM a ORDER BY abs(d - (SELECT min(v) FROM b)) DESC LIMIT 1", json!([[1]]));
        answer(
            &s,
            "SELECT sum(v * (SELECT count(*) FROM b)), (SELECT last(t) FROM b) FROM s",
            json!([[32.0, "y"]]),
        );
        let sql = "SELECT g, count(*) FROM s GROUP BY g HAVING count(*) > (SELECT count(*) FROM b)";
        answer(&s, sql, json!([[1, 4]]));
        answer(&s, "SELECT (SELECT tbname FROM s ORDER BY v DESC LIMIT 1)", json!([["b"]]));
        let sql = "SELECT v FROM a WHERE v = (SELECT min(v) FROM s WHERE v > (SELECT min(v) FROM b))";
        answer(&s, sql, json!([[3]]));
        answer(
            &s,
            "SELECT count(*) FROM s WHERE v > (SELECT 2) GROUP BY g ORDER BY g",
            json!([[1], [1], [0]]),
        );
        answer(&s, "SELECT count(*) FROM a WHERE v > (SELECT 1) INTERVAL(1s)", json!([[2]]));
        answer(&s, "SELECT sum(v + (SELECT 1)) OVER () FROM b", json!([[12.0], [12.0]]));
    }
}

#[test]
fn exists_asks_for_any_row() {
    for layout in [Layout::Local, Layout::Remote] {
        let sql = "SELECT EXISTS (SELECT * FROM s), EXISTS (SELECT * FROM e), NOT EXISTS (SELECT 1 FROM a WHERE v > 9), \
                   EXISTS (SELECT NULL), EXISTS (SELECT v FROM a LIMIT 0)";
        answer(&store(layout), sql, json!([[true, false, true, true, false]]));
    }
}

#[test]
fn quantified_comparisons_match_a_plain_loop() {
    let operands = [Some(1), Some(2), Some(3), None];
    let sets: [(&str, &[Option<i32>]); 5] = [
        ("SELECT v FROM e", &[]),
        ("SELECT NULL", &[None]),
        ("SELECT v FROM s WHERE v = 2", &[Some(2), Some(2)]),
        ("SELECT v FROM s WHERE v > 1", &[Some(2), Some(3), Some(8)]),
        ("SELECT v FROM s", &[Some(1), Some(2), Some(3), Some(8), None]),
    ];
    type Holds = fn(&i32, &i32) -> bool;
    let comparisons: [(&str, Holds); 6] =
        [("=", i32::eq), ("<>", i32::ne), ("<", i32::lt), ("<=", i32::le), (">", i32::gt), (">=", i32::ge)];
    let s = store(Layout::Local);
    for (query, values) in sets {
        let items = comparisons.map(|(op, _)| format!("v {op} ANY ({query}), v {op} ALL ({query})"));
        let expected = operands.map(|operand| {
            let results = comparisons.iter().flat_map(|(_, holds)| {
                let test = |value: &Option<i32>| operand.zip(*value).is_some_and(|(a, b)| holds(&a, &b));
                [values.iter().any(test), values.iter().all(test)]
            });
            results.collect::<Vec<_>>()
        });
        answer(&s, &format!("SELECT {} FROM a", items.join(", ")), json!(expected));
    }
}

#[test]
fn in_converts_types_as_a_comparison_does() {
    for layout in [Layout::Local, Layout::Remote] {
        let s = store(layout);
        for (condition, expected) in [
            ("v IN (SELECT k FROM n)", json!([[2]])),
            ("d IN (SELECT d FROM b)", json!([[1]])),
            ("v IN (SELECT c FROM n)", json!([[3]])),
            ("t IN (SELECT v FROM s)", json!([[1]])),
            ("ts IN (SELECT ts FROM b) AND tbname IN (SELECT t FROM b)", json!([[1], [2]])),
            ("v NOT IN (SELECT v FROM b)", json!([[1], [3]])),
            ("v NOT IN (SELECT v FROM s WHERE ts > 3)", json!([])),
            ("NOT (v IN (SELECT v FROM b))", json!([[1], [3], [null]])),
            ("v = SOME (SELECT 1 UNION SELECT 3) OR 5 IN (SELECT v FROM b)", json!([[1], [3]])),
        ] {
            answer(&s, &format!("SELECT v FROM a WHERE {condition}"), expected);
        }
        answer(&s, "SELECT g FROM s GROUP BY g HAVING max(v) IN (SELECT v FROM b)", json!([[2]]));
    }
}

#[test]
fn a_second_run_sees_new_rows_and_its_own_time_range() {
    let mut s = store(Layout::Local);
    let sql = "SELECT v, (SELECT max(v) FROM a) FROM a WHERE ts < 2";
    answer(&s, sql, json!([[1, 3]]));
    s.run("INSERT INTO a VALUES (9,9,9,'9')").unwrap();
    answer(&s, sql, json!([[1, 9]]));
}

#[test]
fn invalid_subqueries_are_refused() {
    let s = store(Layout::Local);
    refused(&s, "SELECT (SELECT v FROM a)", Code::InvalidUsage);
    refused(&s, "SELECT (SELECT v, d FROM a LIMIT 1)", Code::ResultColumns);
    refused(&s, "SELECT v FROM a WHERE v IN (SELECT * FROM b)", Code::ResultColumns);
    refused(&s, "SELECT (SELECT missing FROM b) FROM a", Code::InvalidColumn);
    for condition in ["EXISTS (SELECT 1 FROM b WHERE b.v = a.v)", "1 IN (SELECT k FROM n WHERE k = v)"] {
        let error = s.query(&format!("SELECT v FROM a WHERE {condition}")).unwrap_err();
        assert!(error.message().contains("correlated subquery"), "{error}");
    }
    let doubling = (0..14).fold("1".to_owned(), |inner, _| format!("(SELECT {inner} BETWEEN 0 AND 1)"));
    refused(&s, &format!("SELECT {doubling}"), Code::Syntax);
}

#[test]
fn the_values_of_in_count_against_the_memory_budget() {
    let values: String = (0..12000).map(|ts| format!("({ts},{ts})")).collect();
    let insert = format!("INSERT INTO n VALUES {values}");
    let mut s = Store::with("UTC", &["CREATE TABLE n (ts TIMESTAMP, v BIGINT)", &insert]);
    s.set_batch_rows(500);
    answer(&s, "SELECT count(*) FROM n WHERE v * 2 IN (SELECT v FROM n)", json!([[6000]]));
    s.engine = Engine::new(&EngineSettings { parallelism: 1, memory_bytes: 300 << 10 }).unwrap();
    answer(&s, "SELECT v FROM n WHERE v >= ALL (SELECT v FROM n)", json!([[11999]]));
    refused(&s, "SELECT 1 IN (SELECT v FROM n)", Code::OutOfMemory);
    assert_eq!(s.engine.memory_used_bytes(), 0);
}

#[test]
fn subqueries_read_only_the_columns_and_rows_they_need() {
    let s = store(Layout::Local);
    let scan =
        |sql: &str| s.explain(sql).iter().find(|line| line.contains("VnodeScan")).unwrap().trim().to_owned();
    let inner = "SELECT v FROM a WHERE ts > 2";
    assert_eq!(scan(&format!("SELECT 1 IN ({inner})")), scan(inner));
}

#[test]
fn subqueries_combine_with_joins_windows_and_sequences() {
    let s = store(Layout::Mixed);
    answer(&s, "SELECT DISTINCT tbname FROM s WHERE g IN (SELECT v FROM b)", json!([["b"]]));
    answer(&s, "SELECT a.v FROM a, b WHERE a.ts = b.ts AND a.v IN (SELECT v FROM b)", json!([[2]]));
    answer(&s, "SELECT csum(v + (SELECT 1)) FROM a WHERE v < (SELECT 3)", json!([[2.0], [5.0]]));
    let sql = "SELECT count(*) FROM a EVENT_WINDOW START WITH v > (SELECT 1) END WITH v IN (SELECT 3)";
    answer(&s, sql, json!([[2]]));
    let sql = "SELECT v > (SELECT 2), count(*) FROM a GROUP BY v > (SELECT 2) ORDER BY 1";
    answer(&s, sql, json!([[false, 3], [true, 1]]));
}

#[test]
fn long_aliases_are_kept_and_can_be_referenced() {
    let long = "a".repeat(70);
    let sql = format!("SELECT t.{long} FROM (SELECT 1 AS {long}) t ORDER BY {long}");
    let answer = Store::with("UTC", &[]).query(&sql).unwrap();
    assert_eq!(answer.columns[0].name, long);
}
