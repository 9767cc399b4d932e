//! Our aggregation gives the answers of DataFusion's, on seeded rows in batches that are large enough to be folded.

use query::engine::{Engine, EngineSettings};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::acceptance::answer;
use crate::oracle::rows;
use crate::store::{Layout, Store, UNUSUAL_FLOATS};

const RULES: [&str; 3] = ["RunLengthAggregate", "PushAggregateIntoScan", "FinalizePerVnode"];

/// No two rows have the same time, so each selector has one right answer.
fn store() -> Store {
    let columns = "ts TIMESTAMP, i INT, big BIGINT, u TINYINT UNSIGNED, f FLOAT, d DOUBLE, rare DOUBLE, b BOOL, w VARCHAR(9)";
    let mut store = Store::with("UTC", &[&format!("CREATE STABLE s ({columns}) TAGS (g INT, p VARCHAR(9))")]);
    let mut random = StdRng::seed_from_u64(23);
    for (table, tags) in ["1, 'x'", "1, NULL", "NULL, 'x'", "2, 'yy'"].iter().enumerate() {
        let row = |row: usize| {
            let values = [
                (0.05, random.random_range(-150..150).to_string()),
                (0.0, (random.random_range(-3..4_i64) << 50).to_string()),
                (0.5, random.random_range(250..=255).to_string()),
                (0.0, format!("{}.5", random.random_range(-9..9))),
                (0.1, format!("{:.2}", random.random_range(1_000.0..1_050.0))),
                (0.97, random.random_range(0..9).to_string()),
                (0.2, random.random_bool(0.3).to_string()),
                (0.1, format!("'{}'", ["ok", "OK", "", "17", "failed"].choose(&mut random).unwrap())),
            ];
            let mut values = values
                .map(|(nulls, value)| if random.random_bool(nulls) { "NULL".to_owned() } else { value });
            // Only in `f` and `rare` of one table, so that most sums stay finite.
            if table == 3 && row.is_multiple_of(23) {
                UNUSUAL_FLOATS[row % 6].clone_into(&mut values[3]);
                UNUSUAL_FLOATS[row / 50 % 6].clone_into(&mut values[5]);
            }
            format!("({}, {})", row * 1_000 + table, values.join(", "))
        };
        let values: String = (0..500).map(row).collect();
        store.run(&format!("INSERT INTO t{table} USING s TAGS ({tags}) VALUES {values}")).unwrap();
    }
    store.set_batch_rows(230);
    store
}

fn is_close(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_close(a, b))
        }
        _ if a.is_f64() && b.is_f64() => {
            let (a, b) = (a.as_f64().unwrap(), b.as_f64().unwrap());
            (a - b).abs() <= 1e-9 * a.abs().max(1.0)
        }
        _ => a == b,
    }
}

/// Each statement must order its rows.
fn compare(store: &mut Store, statements: &[String]) {
    let settings = |parallelism| EngineSettings { parallelism, memory_bytes: 1 << 28 };
    let plain = Engine::without_rules(&settings(1), &RULES).unwrap();
    let ours = [1, 2].map(|cores| Engine::without_rules(&settings(cores), &RULES[1..2]).unwrap());
    for (number, sql) in statements.iter().enumerate() {
        let [expected, found] = [&plain, &ours[number % 2]].map(|engine| {
            store.engine = engine.clone();
            json!(rows(&store.query_anew(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))))
        });
        assert!(store.explain(sql).iter().any(|line| line.contains("ByRuns: ")), "{sql}");
        assert!(is_close(&found, &expected), "{sql}\n{found}\n{expected}");
    }
}

const KEYS: [&str; 14] = [
    "g",
    "tbname",
    "p, w",
    "UPPER(w)",
    "w IS NULL, g + 1",
    "CONCAT(w, p)",
    "b, u",
    "i",
    "p, i",
    "big, tbname",
    "FLOOR(d / 10), w",
    "d, i",
    "f",
    "CASE WHEN w = 'ok' THEN u END",
];

const CALLS: [&str; 3] = [
    "COUNT(*), COUNT(w), COUNT(p), SUM(i), SUM(big), SUM(u), AVG(d), AVG(rare), SUM(CASE WHEN w = 'ok' THEN f END)",
    "MIN(i), MAX(u), MIN(f), MAX(d), MAX(rare), MIN(ts), MAX(w), STDDEV(d), VAR_POP(rare), VAR_SAMP(LENGTH(w))",
    "COUNT(DISTINCT w), COUNT(DISTINCT g), COUNT(DISTINCT f), COUNT(DISTINCT i), SUM(DISTINCT u), CORR(d, i)",
];

fn grouped(calls: &[&str]) -> Vec<String> {
    let mut statements = Vec::new();
    for calls in calls {
        statements.push(format!("SELECT {calls} FROM s"));
        statements.push(format!("SELECT {calls} FROM t1 WHERE i > 1000"));
        statements.push(format!("SELECT p, {calls} FROM s WHERE i > g OR w = p GROUP BY p ORDER BY p"));
        for keys in KEYS {
            let order = if keys.contains(", ") && !keys.starts_with("CONCAT") { "1, 2" } else { "1" };
            statements.push(format!("SELECT {keys}, {calls} FROM s GROUP BY {keys} ORDER BY {order}"));
        }
    }
    statements
}

#[test]
fn the_dialect_agrees_with_datafusion() {
    let selectors =
        "FIRST(rare), LAST(w), LAST(rare), LAST_ROW(i), FIRST(p), SPREAD(i), HYPERLOGLOG(w), MODE(u)";
    let mut statements = grouped(&[CALLS[0], CALLS[1], CALLS[2], selectors]);
    for calls in CALLS.iter().chain([&selectors, &"MAX(u), ts, w", &"MIN(rare), ts, tbname"]) {
        statements.extend([
            format!("SELECT _wstart, {calls} FROM t2 INTERVAL(50s)"),
            format!("SELECT _wstart, {calls} FROM s INTERVAL(5s)"),
            format!("SELECT tbname, _wstart, {calls} FROM s PARTITION BY tbname INTERVAL(1m) ORDER BY 1, 2"),
            format!("SELECT w, _wstart, {calls} FROM s PARTITION BY w INTERVAL(3m) ORDER BY 1, 2"),
        ]);
    }
    for call in ["TOP(d, 3)", "BOTTOM(u, 5)", "TOP(rare, 4)"] {
        for keys in ["tbname", "w", "b, u"] {
            statements.push(format!("SELECT ts, {call}, p FROM s PARTITION BY {keys} ORDER BY ts"));
        }
    }
    statements.push("SELECT DISTINCT w, p FROM s ORDER BY 1, 2".to_owned());
    compare(&mut store(), &statements);
}

#[test]
fn standard_sql_agrees_with_datafusion() {
    let filtered = "count(*) FILTER (WHERE w = 'ok'), avg(big) FILTER (WHERE b), stddev(d) FILTER (WHERE i > 0), \
        count(DISTINCT u) FILTER (WHERE p = 'x'), median(i), median(d), percentile_cont(0.3) WITHIN GROUP (ORDER BY d DESC), \
        percentile_cont(0.9) WITHIN GROUP (ORDER BY d) FILTER (WHERE b), last_value(d ORDER BY ts), bool_or(b), \
        count(*) FILTER (WHERE NOT nullif(w, 'OK') < 'f'), count(DISTINCT w) FILTER (WHERE b), \
        count(DISTINCT p), approx_distinct(CAST(i AS SMALLINT))";
    let mut statements = grouped(&[CALLS[0], CALLS[1], filtered]);
    // The cast fails for entries of the dictionary that the condition excludes.
    statements.push("SELECT sum(CASE WHEN w = '17' AND i > 0 THEN CAST(w AS INT) END) FROM s".to_owned());
    statements.push("SELECT sum(CAST(w AS INT)) FROM s WHERE w = '17' OR i > 1000 + g".to_owned());
    statements.push(
        "SELECT x, count(DISTINCT i) FROM (SELECT w AS x, i + 1 AS i FROM s) GROUP BY x ORDER BY x"
            .to_owned(),
    );
    compare(&mut store().standard(), &statements);
}

#[test]
fn distinct_tags_are_counted_by_window_without_a_group_for_each() {
    let store = store().standard();
    for (key, has_groups) in [("date_trunc('minute', ts)", false), ("g", true)] {
        let sql =
            format!("SELECT {key}, count(DISTINCT p), max(i) FROM s WHERE i > 148 GROUP BY 1 ORDER BY 1");
        assert_eq!(store.explain(&sql).concat().contains("alias1"), has_groups, "{sql}");
        let by_groups = format!(
            "SELECT k, count(p), max(i) FROM (SELECT {key} AS k, p, max(i) AS i FROM s WHERE i > 148 GROUP BY 1, 2) \
            GROUP BY 1 ORDER BY 1"
        );
        answer(&store, &sql, json!(rows(&store.query_anew(&by_groups).unwrap())));
    }
}

#[test]
fn statistics_of_pairs_agree_with_datafusion() {
    let calls = "corr(d, i), covar_pop(d, i), covar_samp(i, u), regr_count(d, rare), regr_slope(d, i), \
        regr_intercept(d, i), regr_r2(d, i), regr_avgx(d, i), regr_avgy(d, i), regr_sxx(d, u), regr_syy(d, u), \
        regr_sxy(d, i), regr_slope(d, i) FILTER (WHERE b)";
    let mut statements =
        vec![format!("SELECT {calls} FROM s"), format!("SELECT {calls} FROM t1 WHERE i > 1000")];
    for key in ["g", "tbname", "w", "b", "big"] {
        statements.push(format!("SELECT {key}, {calls} FROM s GROUP BY 1 ORDER BY 1"));
    }
    // Both rules would bring in our accumulators.
    let mut store = store().standard();
    let settings = EngineSettings { parallelism: 1, memory_bytes: 1 << 28 };
    for sql in statements {
        let [expected, found] = [&[RULES[0], "UseSpilling"][..], &[]].map(|disabled| {
            store.engine = Engine::without_rules(&settings, disabled).unwrap();
            json!(rows(&store.query_anew(&sql).unwrap()))
        });
        assert!(is_close(&found, &expected), "{sql}\n{found}\n{expected}");
    }
    let constant = "SELECT regr_slope(d, i * 0 + 0.1::double), covar_pop(d, i * 0 + 0.1::double) = 0 FROM t0";
    answer(&store, constant, json!([[null, true]]));
}

/// A store with a small table to join. Its keys repeat, are NULL, and lack some values of `s`.
fn store_with_lookup(layout: Layout) -> Store {
    let mut store = store();
    store.run("CREATE TABLE l (ts TIMESTAMP, n INT, name VARCHAR(9), label VARCHAR(9))").unwrap();
    let values =
        "(1, 1, 'x', 'a') (2, 1, 'ok', 'b') (3, NULL, NULL, 'a') (4, 7, 'x', NULL) (5, 251, '17', 'c')";
    store.run(&format!("INSERT INTO l VALUES {values}")).unwrap();
    store.distribute(layout);
    store.standard()
}

/// Whether an aggregation is among the inputs of a join.
fn aggregates_below_join(store: &Store, sql: &str) -> bool {
    let plan = store.explain(sql).join("\n");
    plan.split_once("HashJoinExec")
        .is_some_and(|(_, below)| below.contains("AggregateExec") && below.contains("as __key_0"))
}

#[test]
fn aggregates_below_joins_agree_with_those_above() {
    let calls =
        "count(*), count(w), sum(i), sum(big), avg(d), min(w), max(f), sum(d * d), count(*) FILTER (WHERE b)";
    let mut pushed = vec![
        format!("SELECT {calls} FROM s JOIN l ON p = name"),
        format!("SELECT {calls} FROM s JOIN l ON p = name WHERE label = 'none'"),
        "SELECT label, stddev(d), corr(d, i) FROM s JOIN l ON g = n GROUP BY 1 ORDER BY 1".to_owned(),
    ];
    for join in
        ["JOIN l ON p = name", "JOIN l ON w = name", "LEFT JOIN l ON g = n", "JOIN l ON p = name AND i > n"]
    {
        for keys in ["label, b", "concat(label, w), g", "label, date_trunc('minute', s.ts)"] {
            pushed.push(format!("SELECT {keys}, {calls} FROM s {join} GROUP BY 1, 2 ORDER BY 1, 2"));
        }
    }
    let others = [
        format!(
            "SELECT l.label, k.label, {calls} FROM s JOIN l ON p = l.name JOIN l k ON g = k.n GROUP BY 1, 2 ORDER BY 1, 2"
        ),
        format!("SELECT g, {calls} FROM s WHERE w IN (SELECT name FROM l) GROUP BY 1 ORDER BY 1"),
        format!(
            "SELECT g, {calls} FROM s WHERE NOT EXISTS (SELECT 1 FROM l WHERE name = w) GROUP BY 1 ORDER BY 1"
        ),
        format!("SELECT label, {calls} FROM l LEFT JOIN s ON p = name GROUP BY 1 ORDER BY 1"),
        "SELECT label, sum(i * n), count(DISTINCT i) FROM s JOIN l ON p = name GROUP BY 1 ORDER BY 1"
            .to_owned(),
        // The cast fails for rows that have no match.
        "SELECT sum(CAST(w AS INT)) FROM s JOIN l ON w = name WHERE label = 'c'".to_owned(),
    ];
    let mut reference = store_with_lookup(Layout::Local);
    let settings = EngineSettings { parallelism: 2, memory_bytes: 1 << 28 };
    reference.engine = Engine::without_rules(&settings, &["PushAggregateBelowJoin"]).unwrap();
    let stores = [Layout::Local, Layout::Mixed].map(store_with_lookup);
    for sql in &pushed {
        assert!(aggregates_below_join(&stores[0], sql) && !aggregates_below_join(&reference, sql), "{sql}");
    }
    for sql in pushed.iter().chain(&others) {
        let run = |store: &Store| {
            json!(rows(&store.query_anew(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))))
        };
        let expected = run(&reference);
        for found in stores.iter().map(run) {
            assert!(is_close(&found, &expected), "{sql}\n{found}\n{expected}");
        }
    }
}

#[test]
fn lookup_joins_agree_with_hash_joins() {
    let calls = "count(*), count(label), sum(i * n), avg(d * n), min(name), max(w), count(DISTINCT label)";
    let mut looked_up = Vec::new();
    for join in [
        "JOIN l ON p = name",
        "JOIN l ON w = name",
        "JOIN l ON g = n",
        "LEFT JOIN l ON p = name",
        "LEFT JOIN l ON w = name",
        "LEFT JOIN l ON g = n AND w = name",
        // Unique keys, text that is always NULL, and no rows.
        "JOIN l ON p = name AND label = 'a'",
        "LEFT JOIN l ON w = name AND label <> 'a'",
        "LEFT JOIN l ON p = name AND label IS NULL",
        "JOIN l ON p = name AND label = 'none'",
        "LEFT JOIN l ON p = name AND label = 'none'",
    ] {
        looked_up.push(format!("SELECT label, p, {calls} FROM s {join} GROUP BY 1, 2 ORDER BY 1, 2"));
    }
    let others = [
        format!("SELECT {calls} FROM s JOIN l ON p IS NOT DISTINCT FROM name"),
        format!("SELECT {calls} FROM s JOIN l ON upper(w) = upper(name)"),
        format!("SELECT {calls} FROM s JOIN l ON p = name AND i > n"),
        format!("SELECT {calls} FROM s LEFT JOIN l ON w = name WHERE label IS NULL OR i > n"),
        "SELECT l.label, k.label, sum(i * l.n + k.n) FROM s JOIN l ON p = l.name LEFT JOIN l k ON w = k.name \
         GROUP BY 1, 2 ORDER BY 1, 2"
            .to_owned(),
    ];
    let mut reference = store_with_lookup(Layout::Local);
    let settings = EngineSettings { parallelism: 2, memory_bytes: 1 << 28 };
    reference.engine = Engine::without_rules(&settings, &["LookupJoin"]).unwrap();
    let stores = [Layout::Local, Layout::Mixed].map(store_with_lookup);
    let looks_up = |store: &Store, sql: &str| store.explain(sql).iter().any(|line| line.contains("Lookup: "));
    for sql in &looked_up {
        assert!(looks_up(&stores[0], sql) && !looks_up(&reference, sql), "{sql}");
    }
    for sql in looked_up.iter().chain(&others) {
        let run = |store: &Store| {
            json!(rows(&store.query_anew(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))))
        };
        let expected = run(&reference);
        for found in stores.iter().map(run) {
            assert!(is_close(&found, &expected), "{sql}\n{found}\n{expected}");
        }
    }
}

#[test]
fn grouping_sets_agree_with_datafusion() {
    let mut store = store().standard();
    let settings = EngineSettings { parallelism: 2, memory_bytes: 1 << 28 };
    let calls =
        "count(*), avg(d), median(d), count(DISTINCT i), count(DISTINCT w), last_value(f ORDER BY ts)";
    for sets in ["ROLLUP (p, w)", "CUBE (p, w)", "GROUPING SETS ((p), (w), (w), ())"] {
        for condition in ["true", "i > 1000"] {
            let sql = format!(
                "SELECT p, w, grouping(p, w), {calls} FROM s WHERE {condition} GROUP BY {sets} ORDER BY 1, 2, 3"
            );
            let [expected, found] = [&RULES[..], &[]].map(|disabled| {
                store.engine = Engine::without_rules(&settings, disabled).unwrap();
                json!(rows(&store.query_anew(&sql).unwrap()))
            });
            assert!(store.explain(&sql).iter().any(|line| line.contains("ByRuns: ")), "{sql}");
            assert!(is_close(&found, &expected), "{sql}\n{found}\n{expected}");
        }
    }
}

#[test]
fn the_mode_of_numbers_is_the_row_that_their_text_gives() {
    let store = store();
    for value in ["i", "u", "f", "rare"] {
        let [number, text] = [value.to_owned(), format!("CAST({value} AS VARCHAR(20))")].map(|value| {
            let sql = format!("SELECT ts FROM (SELECT ts, MODE({value}) FROM s WHERE tbname <> 't3' PARTITION BY b) ORDER BY ts");
            rows(&store.query(&sql).unwrap())
        });
        assert_eq!((number.len(), number), (3, text), "{value}");
    }
}

#[test]
fn a_constant_has_no_deviation_however_it_is_batched() {
    answer(
        &store(),
        "SELECT STDDEV(f * 0 + 1000000.1) = 0, CORR(f * 0 + 0.1, i) FROM t0",
        json!([[true, null]]),
    );
}

/// There are more groups than a partial stage looks up before it passes keys through.
#[test]
fn many_groups_that_repeat_late_are_merged() {
    let groups = "SELECT k % 150000 * 1000 AS k, count(*) AS n FROM (SELECT k FROM generate_series(1, 200000) AS a(k) \
        UNION ALL SELECT k FROM generate_series(1, 10) AS b(k)) GROUP BY 1";
    answer(
        &store().standard(),
        &format!("SELECT count(*), sum(n), max(n) FROM ({groups})"),
        json!([[150_000, 200_010, 3]]),
    );
}

/// A partial stage emits such groups early, and the last rows repeat keys that it has emitted.
#[test]
fn many_text_keys_that_repeat_nearby_are_merged() {
    let groups = "SELECT CAST(k / 2 % 140000 AS VARCHAR) AS k, count(*) AS n FROM (SELECT k FROM \
        generate_series(0, 299999) AS a(k) UNION ALL SELECT k FROM generate_series(0, 9) AS b(k)) GROUP BY 1";
    answer(
        &store().standard(),
        &format!("SELECT count(*), sum(n), min(n), max(n) FROM ({groups})"),
        json!([[140_000, 300_010, 2, 6]]),
    );
}
