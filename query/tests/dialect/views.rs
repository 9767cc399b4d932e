//! Views as subqueries: timelines, pushdown, names, the plan cache and both SQL modes.

use model::{Code, Place};
use serde_json::json;

use crate::acceptance::{answer, refused};
use crate::oracle::rows;
use crate::store::{Layout, Store};

fn store(views: &[&str]) -> Store {
    let mut store = Store::with(
        "UTC",
        &[
            "CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT)",
            "CREATE TABLE a USING s TAGS (1) b USING s TAGS (2)",
            "INSERT INTO a VALUES (1000,1) (2000,2) (9000,7)",
            "INSERT INTO b VALUES (1000,10) (3000,30)",
            "CREATE VIEW readings AS SELECT ts, v, g, tbname FROM s",
            "CREATE VIEW one AS SELECT ts, v FROM a",
        ],
    );
    run(&mut store, views);
    store
}

fn run(store: &mut Store, statements: &[&str]) {
    for sql in statements {
        store.run(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
}

#[test]
fn a_view_answers_as_its_query_in_parentheses() {
    let definitions = [
        "SELECT ts, v FROM a",
        "SELECT ts, v FROM a ORDER BY v DESC",
        "SELECT ts, v FROM s ORDER BY v DESC LIMIT 2",
        "SELECT _wstart AS ts, MAX(v) AS v FROM s INTERVAL(2s)",
        "SELECT ts, v FROM a WHERE v > (SELECT MIN(v) FROM a)",
    ];
    let queries = [
        "SELECT * FROM @",
        "SELECT x.v FROM @ x WHERE x.ts > 1000 ORDER BY v",
        "SELECT _wstart, SUM(v) FROM @ INTERVAL(5s)",
        "SELECT COUNT(*) FROM @ SESSION(ts, 2s)",
        "SELECT DIFF(v) FROM @",
        "SELECT x.v, b.v FROM @ x JOIN b ON x.ts = b.ts",
        "SELECT v FROM s WHERE v IN (SELECT v FROM @) ORDER BY v",
    ];
    for layout in [Layout::Local, Layout::Mixed] {
        for definition in definitions {
            let mut s = store(&[&format!("CREATE VIEW w AS {definition}")]);
            s.distribute(layout);
            // Every definition has a timeline, so no query may fail.
            let rows_of = |sql: String| {
                rows(&s.query(&sql).unwrap_or_else(|error| panic!("{definition}: {sql}: {error}")))
            };
            for sql in queries {
                let of_subquery = rows_of(sql.replace('@', &format!("({definition})")));
                assert!(!of_subquery.is_empty() || sql.contains("JOIN"), "{definition}: {sql}");
                assert_eq!(rows_of(sql.replace('@', "w")), of_subquery, "{definition}: {sql}");
            }
        }
    }
}

#[test]
fn windows_use_the_timeline_of_a_view() {
    let s = store(&["CREATE VIEW timeless AS SELECT v FROM a"]);
    answer(&s, "SELECT COUNT(*) FROM readings INTERVAL(5s)", json!([[4], [1]]));
    answer(
        &s,
        "SELECT tbname, COUNT(*) FROM readings PARTITION BY tbname ORDER BY 1",
        json!([["a", 3], ["b", 2]]),
    );
    refused(&s, "SELECT COUNT(*) FROM timeless INTERVAL(5s)", Code::WindowSubquery);
    refused(&s, "SELECT * FROM a LEFT ASOF JOIN one ON a.ts >= one.ts", Code::JoinInput);
}

#[test]
fn time_and_tag_conditions_reach_the_scan() {
    let s = store(&["CREATE VIEW outer_view AS SELECT * FROM readings"]);
    let scan = |table: &str, filter: &str| {
        let plan = s.explain(&format!("SELECT v FROM {table} {filter}"));
        assert!(!plan.iter().any(|line| line.contains("FilterExec")), "{plan:#?}");
        plan.into_iter().find(|line| line.contains("VnodeScan")).unwrap()
    };
    for filter in ["WHERE ts >= 2000 AND ts < 4000", "WHERE g = 2", "WHERE tbname = 'b'"] {
        assert_ne!(scan("outer_view", filter), scan("outer_view", ""), "{filter}");
    }
    answer(&s, "SELECT v FROM outer_view WHERE ts >= 2000 AND ts < 4000 AND g = 2", json!([[30]]));
}

#[test]
fn a_view_can_be_used_twice_and_names_all_its_columns() {
    let s = store(&["CREATE VIEW total AS SELECT SUM(v) FROM a"]);
    answer(
        &s,
        "SELECT one.v + y.v FROM one JOIN one y ON one.ts = y.ts ORDER BY 1",
        json!([[2.0], [4.0], [14.0]]),
    );
    answer(&s, "SELECT `sum(v)` FROM total UNION ALL SELECT * FROM db.total", json!([[10], [10]]));
}

#[test]
fn the_same_text_means_other_tables_inside_a_view() {
    let s = store(&[
        "CREATE DATABASE other",
        "CREATE TABLE other.a (ts TIMESTAMP, v INT)",
        "INSERT INTO other.a VALUES (1000,100)",
        "CREATE VIEW other.highest AS SELECT (SELECT MAX(v) FROM a) AS v",
    ]);
    answer(&s, "SELECT v, (SELECT MAX(v) FROM a) FROM other.highest", json!([[100, 7]]));
}

#[test]
fn cached_plans_follow_definitions_tables_and_conditions() {
    let mut s = store(&["CREATE VIEW w AS SELECT v FROM one WHERE ts > 1000"]);
    let hits = s.engine.plan_cache_hits();
    answer(&s, "SELECT SUM(v) FROM w", json!([[9]]));
    assert_eq!(s.engine.plan_cache_hits(), hits + 1);
    run(&mut s, &["INSERT INTO a VALUES (9500,100)"]);
    answer(&s, "SELECT SUM(v) FROM w", json!([[109]]));
    run(&mut s, &["CREATE OR REPLACE VIEW one AS SELECT ts, v FROM b"]);
    answer(&s, "SELECT SUM(v) FROM w", json!([[30]]));
    answer(&s, "SELECT v FROM one WHERE ts = 1000", json!([[10]]));
    answer(&s, "SELECT v FROM one WHERE ts = 3000", json!([[30]]));

    run(&mut s, &["CREATE OR REPLACE VIEW w AS SELECT v FROM b WHERE ts < NOW"]);
    answer(&s, "SELECT COUNT(*) FROM w", json!([[2]]));
    s.session.now_ns = 2_000_000_000;
    answer(&s, "SELECT COUNT(*) FROM w", json!([[1]]));
}

#[test]
fn errors_name_the_view_and_its_place_in_the_statement() {
    let s = store(&[
        "CREATE VIEW broken AS SELECT ts,\n\n gone FROM a",
        "CREATE VIEW twice AS SELECT *, v FROM a",
    ]);
    let error = s.query("SELECT * FROM broken").unwrap_err();
    assert_eq!((error.code(), error.place()), (Code::InvalidColumn, Some(Place { line: 1, column: 15 })));
    assert!(error.message().ends_with("gone (in view db.broken)"), "{error}");
    refused(&s, "SELECT ts FROM twice", Code::DuplicateColumn);
}

#[test]
fn nesting_is_limited_across_views() {
    let test = || {
        let nested =
            |table: &str| format!("{}SELECT v FROM {table}{}", "SELECT v FROM (".repeat(39), ")".repeat(39));
        let views = [("w1", "one"), ("w2", "w1")]
            .map(|(name, table)| format!("CREATE VIEW {name} AS {}", nested(table)));
        let s = store(&[&views[0], &views[1]]);
        answer(&s, "SELECT SUM(v) FROM w1", json!([[10]]));
        refused(&s, "SELECT SUM(v) FROM w2", Code::ViewLimit);
    };
    std::thread::Builder::new().stack_size(8 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn each_mode_reads_the_views_of_the_other() {
    for layout in [Layout::Local, Layout::Remote] {
        let mut s = store(&[
            "CREATE VIEW real_halves AS SELECT ts, v / 2 AS half FROM a",
            "CREATE VIEW buckets AS SELECT _wstart AS start_time, COUNT(*) AS n FROM s INTERVAL(5s)",
            "SET sql_dialect = 'standard'",
            "CREATE VIEW halves AS WITH t AS (SELECT ts, v FROM a) SELECT ts, v / 2 AS half FROM t",
            "CREATE VIEW matched AS SELECT v FROM s WHERE EXISTS (SELECT 1 FROM a WHERE a.v * 10 = s.v)",
        ]);
        s.distribute(layout);
        for mode in ["standard", "tdengine"] {
            run(&mut s, &[&format!("SET sql_dialect = '{mode}'")]);
            answer(&s, "SELECT half FROM halves ORDER BY ts", json!([[0], [1], [3]]));
            answer(&s, "SELECT half FROM real_halves ORDER BY ts", json!([[0.5], [1.0], [3.5]]));
            answer(&s, "SELECT n FROM buckets ORDER BY start_time", json!([[4], [1]]));
            answer(&s, "SELECT v FROM matched", json!([[10]]));
            answer(&s, "SELECT COUNT(*) FROM halves x JOIN halves y ON x.ts = y.ts", json!([[3]]));
            answer(&s, "SELECT COUNT(*) FROM one x JOIN one y ON x.ts = y.ts", json!([[3]]));
        }
        answer(&s, "SELECT COUNT(*) FROM halves INTERVAL(5s)", json!([[2], [1]]));
    }
}

/// Standard SQL has more optimizer rules, and they must keep the meaning of the dialect's operators.
#[test]
fn standard_sql_does_not_change_the_rows_of_a_dialect_view() {
    let sorted = |store: &Store, sql: &str| {
        let found = store.query(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
        let mut lines = Vec::from_iter(rows(&found).iter().map(|row| json!(row).to_string()));
        lines.sort();
        lines
    };
    for definition in [
        "SELECT _wstart AS t, SUM(v) AS x FROM s WHERE ts >= 0 AND ts < 10000 INTERVAL(2s) FILL(PREV)",
        "SELECT _irowts AS t, INTERP(v) AS x FROM a RANGE(1000, 5000) EVERY(1s) FILL(LINEAR)",
        "SELECT tbname AS t, DIFF(v) AS x FROM s PARTITION BY tbname",
        "SELECT g AS t, v AS x FROM s PARTITION BY g LIMIT 1",
        "SELECT g AS t, COUNT(*) AS x FROM s WHERE v > 7 GROUP BY g",
        "SELECT ts AS t, LAST(v) AS x FROM s",
        "SELECT ts AS t, TOP(v, 3) AS x FROM s",
        "SELECT _wstart AS t, COUNT(*) AS x FROM s COUNT_WINDOW(2)",
        "SELECT a.ts AS t, b.v AS x FROM a LEFT ASOF JOIN b ON a.ts >= b.ts",
        "SELECT v / 0 AS t, v AS x FROM s WHERE v NOT IN (SELECT v FROM b)",
        "SELECT ts AS t, v AS x FROM s ORDER BY v DESC LIMIT 3 OFFSET 1",
    ] {
        let queries = ["SELECT t, x FROM w", "SELECT x FROM w WHERE x > 1", "SELECT COUNT(*) FROM w"];
        let s = store(&[&format!("CREATE VIEW w AS {definition}")]);
        let expected = queries.map(|sql| sorted(&s, sql));
        assert_eq!(expected[0], sorted(&s, definition));
        let s = s.standard();
        assert_eq!(queries.map(|sql| sorted(&s, sql)), expected, "{definition}");
    }
}
