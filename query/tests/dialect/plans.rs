//! Plans that are kept: what a question is about, and when it is asked, is that of the question and not of the plan.

use model::Zone;
use query::engine::{Engine, EngineSettings};
use serde_json::json;

use crate::oracle::rows;
use crate::store::{Answer, Store};

const START_MS: i64 = 1_717_196_400_000; // An hour before the statements are.

fn fixture() -> Store {
    let mut store = Store::new(Zone::UTC);
    for sql in [
        "CREATE DATABASE d KEEP 36500",
        "USE d",
        "CREATE STABLE m (ts TIMESTAMP, i INT) TAGS (g INT)",
        "CREATE TABLE a USING m TAGS (1)",
        "CREATE TABLE b USING m TAGS (2)",
        "CREATE TABLE empty USING m TAGS (3)",
        "CREATE TABLE n (ts TIMESTAMP, i INT)",
    ] {
        store.run(sql).unwrap();
    }
    for (table, factor) in [("a", 1), ("b", 10), ("n", 100)] {
        let rows: Vec<String> =
            (0..60_i64).map(|n| format!("({}, {})", START_MS + n * 60_000, n * factor)).collect();
        store.run(&format!("INSERT INTO {table} VALUES {}", rows.join(" "))).unwrap();
    }
    store
}

fn shown(answer: model::Result<Answer>) -> String {
    match answer {
        Ok(answer) => {
            let names: Vec<_> = answer.columns.iter().map(|column| column.name.clone()).collect();
            json!([names, rows(&answer)]).to_string()
        }
        Err(error) => error.to_string(),
    }
}

#[test]
fn a_plan_that_is_kept_answers_each_question_as_its_own_would() {
    let store = fixture();
    let at = |minute: i64| START_MS + minute * 60_000;
    let questions = [
        "SELECT ts, i FROM {t} WHERE ts >= {from} AND ts < {to} AND i > 3",
        "SELECT _wstart, AVG(i) FROM {t} WHERE {from} <= ts AND {to} > ts INTERVAL(10m)",
        "SELECT COUNT(*), SUM(i) FROM {t} WHERE ts BETWEEN {from} AND {to}",
        "SELECT tbname, COUNT(*) FROM m WHERE ts >= {from} AND ts < {to} GROUP BY tbname ORDER BY tbname",
        "SELECT DISTINCT tbname FROM m WHERE ts >= {from} AND ts < {to} ORDER BY tbname",
        "SELECT _qstart, _qend, COUNT(*) FROM {t} WHERE ts >= {from} AND ts < {to}",
        "SELECT _wstart, COUNT(*) FROM {t} WHERE ts >= {from} AND ts < {to} INTERVAL(7m, AUTO)",
        "SELECT _wstart, SUM(i) FROM {t} WHERE ts >= {from} AND ts < {to} INTERVAL(25m) FILL(VALUE, 7)",
        "SELECT {t}.i FROM {t} WHERE {t}.ts < {to} AND ts > {from} LIMIT 2",
        "SELECT x.i, tbname FROM {t} AS x WHERE x.ts = {from} OR x.ts = {to}",
        "SELECT a.i, b.i FROM a JOIN b ON a.ts = b.ts WHERE a.ts >= {from} AND a.ts < {to}",
        "SELECT i FROM (SELECT ts, i FROM {t} WHERE ts < {to}) WHERE ts > {from}",
        "SELECT nothing FROM {t} WHERE ts > {from}",
        "SELECT a.i FROM {t} WHERE ts = {from}",
        "SELECT i FROM {t} WHERE ts > 'no time' AND ts < {to}",
    ];
    for question in questions {
        for (table, from, to) in [
            ("a", 5, 30),
            ("b", 5, 30),
            ("a", 31, 33),
            ("n", 0, 9),
            ("empty", 0, 60),
            ("b", 40, 20),
            ("b", 0, 60),
        ] {
            let sql = question.replace("{t}", table);
            let sql = sql.replace("{from}", &at(from).to_string()).replace("{to}", &at(to).to_string());
            assert_eq!(shown(store.query(&sql)), shown(store.query_anew(&sql)), "{sql}");
        }
    }
}

#[test]
fn queries_that_name_different_children_share_a_plan() {
    let store = fixture();
    let sql = |question: &str, names: &str| question.replace("{names}", names);
    for question in [
        "SELECT tbname, COUNT(*) FROM m WHERE {names} GROUP BY tbname ORDER BY tbname",
        "SELECT tbname, LAST(i) FROM m WHERE i > 3 AND {names} AND g < 3 PARTITION BY tbname INTERVAL(30m) ORDER BY 1, 2",
        "SELECT COUNT(*), SUM(i) FROM m WHERE {names} AND tbname IN ('b', 'empty')",
        "SELECT i FROM m WHERE {names} ORDER BY i DESC LIMIT 2",
    ] {
        store.query(&sql(question, "tbname = 'a'")).unwrap();
        for names in ["tbname = 'b'", "tbname IN ('b', 'a', 'b')", "tbname IN ('empty', 'n', 'A', '')"] {
            let (sql, hits) = (sql(question, names), store.engine.plan_cache_hits());
            let cached = shown(store.query(&sql));
            assert!(store.engine.plan_cache_hits() >= hits + 2, "the store runs each query twice: {sql}");
            assert_eq!(cached, shown(store.query_anew(&sql)), "{sql}");
        }
        for names in
            ["tbname NOT IN ('a')", "tbname IN ('a', NULL)", "(tbname = 'a' OR g = 2)", "'b' = tbname"]
        {
            let sql = sql(question, names);
            assert_eq!(shown(store.query(&sql)), shown(store.query_anew(&sql)), "{sql}");
        }
    }
}

#[test]
fn a_plan_that_is_kept_does_not_keep_the_time() {
    let mut store = fixture();
    let start_ns = store.session.now_ns;
    for sql in [
        "SELECT COUNT(*) FROM a WHERE ts >= NOW() - 30m",
        "SELECT COUNT(*) FROM m WHERE i < 100 AND ts >= NOW() - 30m",
        "SELECT NOW() FROM a LIMIT 1",
        "SELECT COUNT(*) FROM a WHERE ts + 30m >= NOW()",
        "SELECT TODAY() FROM n LIMIT 1",
    ] {
        let mut answers = Vec::new();
        for quarters in 0..3 {
            store.session.now_ns = start_ns + quarters * 15 * 60_000_000_000;
            answers.push(shown(store.query(sql)));
            assert_eq!(answers.last(), Some(&shown(store.query_anew(sql))), "{sql}");
        }
        assert!(sql.contains("TODAY") || answers[0] != answers[1], "{sql}: {answers:?}");
    }
}

#[test]
fn a_plan_that_is_kept_is_that_of_the_table_as_it_was() {
    let mut store = fixture();
    let sql = "SELECT * FROM t";
    for (columns, values) in [("i INT", "1"), ("x DOUBLE, y INT", "1, 2")] {
        store.run("DROP DATABASE d").unwrap();
        store.run("CREATE DATABASE d KEEP 36500").unwrap();
        store.run(&format!("CREATE TABLE t (ts TIMESTAMP, {columns})")).unwrap();
        store.run(&format!("INSERT INTO t VALUES ({START_MS}, {values})")).unwrap();
        assert_eq!(shown(store.query(sql)), shown(store.query_anew(sql)), "{columns}");
    }
}

/// With more of them than there are vnodes, rows could be dealt out before they are added up: then nothing is known of them.
#[test]
fn vnodes_add_up_their_own_rows_however_many_cores_there_are() {
    let mut store = fixture();
    for sql in [
        "SELECT COUNT(*), AVG(i) FROM m",
        "SELECT g, AVG(i) FROM m GROUP BY g ORDER BY g",
        "SELECT tbname, LAST(i), LAST_ROW(ts) FROM m GROUP BY tbname ORDER BY tbname",
        "SELECT tbname, _wstart, SUM(i) FROM m PARTITION BY tbname INTERVAL(25m)",
        "SELECT MAX(s) FROM (SELECT tbname AS t, SUM(i) AS s FROM m PARTITION BY tbname) GROUP BY t ORDER BY MAX(s)",
    ] {
        let mut answers = Vec::new();
        for parallelism in [1, 2, 8] {
            store.engine = Engine::new(&EngineSettings { parallelism, memory_bytes: 1 << 28 }).unwrap();
            let plan = store.explain(sql);
            let adds_up = |line: &String| ["SummedBlocks", "ByRuns"].iter().any(|by| line.contains(by));
            assert!(plan.iter().any(adds_up), "{parallelism}: {plan:#?}");
            answers.push(shown(store.query(sql)));
        }
        assert_eq!(answers, vec![answers[0].clone(); 3], "{sql}");
    }
}

#[test]
fn groups_of_one_table_are_finished_where_its_rows_are() {
    let store = fixture();
    for (sql, moves) in [
        ("SELECT tbname, _wstart, AVG(i) FROM m WHERE i > 2 PARTITION BY tbname INTERVAL(10m)", false),
        ("SELECT tbname, g, LAST(i) FROM m GROUP BY tbname, g", false),
        ("SELECT g, LAST(i) FROM m GROUP BY g", true), // a tag has rows in several vnodes
    ] {
        let plan = store.explain(sql);
        assert_eq!(plan.iter().any(|line| line.contains("RepartitionExec")), moves, "{sql}: {plan:#?}");
    }
}
