//! NaN of any sign and payload is one value, the greatest, and -0.0 equals 0.0.
//!
//! Each query runs on rows with such floats, and on rows in which ordinary numbers of the same order stand in for them.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::acceptance::answer;
use crate::oracle::rows;
use crate::store::{Layout, Store};

/// Each value, and its stand-in.
const VALUES: [(&str, &str); 11] = [
    ("NULL", "NULL"),
    ("-Infinity", "-1000"),
    ("-2.5", "-2.5"),
    ("-0.0", "0"),
    ("0", "0"),
    ("3", "3"),
    ("90", "90"),
    ("Infinity", "1000"),
    ("NaN", "2000"),
    ("-NaN", "2000"),
    ("StaleNaN", "2000"),
];

/// `k` numbers the rows. In each table, `h` groups them in fives.
fn store(pick: fn(&(&'static str, &'static str)) -> &'static str) -> Store {
    let columns = "ts TIMESTAMP, k INT, h INT, d DOUBLE, f FLOAT, other DOUBLE";
    let mut store = Store::with("UTC", &[&format!("CREATE STABLE m ({columns}) TAGS (g DOUBLE)")]);
    let mut random = StdRng::seed_from_u64(1);
    for (table, tag) in [9, 8, 3, 4, 10].into_iter().enumerate() {
        let row = |row: usize| {
            // The first group has one value, and the second only the greatest ones.
            let values = [&VALUES[1..2], &VALUES[7..], &VALUES[..]][(row / 5).min(2)];
            let [value, other] = [(); 2].map(|()| pick(values.choose(&mut random).unwrap()));
            let (ts, k) = (10 * row + random.random_range(0..2) * 5 + table, 100 * table + row);
            format!("({ts}, {k}, {}, {value}, {value}, {other})", row / 5)
        };
        let values: String = (0..30).map(row).collect();
        store
            .run(&format!("INSERT INTO t{table} USING m TAGS ({}) VALUES {values}", pick(&VALUES[tag])))
            .unwrap();
    }
    store
}

fn with_stand_ins(value: Json) -> Json {
    match value.as_str() {
        Some("-Infinity") => json!(-1000.0),
        Some("Infinity") => json!(1000.0),
        Some("NaN") => json!(2000.0),
        _ if value.is_f64() => json!(value.as_f64().map(|number| number + 0.0)),
        _ => value,
    }
}

/// `$` stands for a DOUBLE column, a FLOAT column and a tag in turn, and `#` for a constant NaN with a sign bit.
fn check(mode: fn(Store) -> Store, nan: &str, queries: &[&str]) {
    let (reference, mut different) = (mode(store(|value| value.1)), Vec::new());
    for (column, layout, batch_rows) in
        [("d", Layout::Mixed, 30), ("f", Layout::Local, 3), ("g", Layout::Local, 30)]
    {
        let mut store = mode(store(|value| value.0));
        store.distribute(layout);
        store.set_batch_rows(batch_rows);
        for sql in queries.iter().map(|sql| sql.replace('$', column)) {
            // Only `query` has the timers that another node needs.
            let found = match layout {
                Layout::Local => store.query_anew(&sql.replace('#', nan)),
                _ => store.query(&sql.replace('#', nan)),
            };
            let [found, expected] =
                [found, reference.query_anew(&sql.replace('#', "2000e0"))].map(|answer| {
                    let rows = answer.map(|answer| rows(&answer)).unwrap_or_else(|error| {
                        different.push(format!("{sql}: {error}"));
                        vec![vec![]]
                    });
                    rows.into_iter()
                        .map(|row| row.into_iter().map(with_stand_ins).collect::<Json>())
                        .collect::<Json>()
                });
            assert_ne!(expected, json!([]), "{sql}");
            if found != expected {
                different.push(format!("{sql}:\n{found} instead of\n{expected}"));
            }
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
}

const DIALECT_NAN: &str = "(-ABS(1e308 * 10 - 1e308 * 10))";
const STANDARD_NAN: &str = "(-CAST('NaN' AS DOUBLE))";

const BOTH_MODES: [&str; 24] = [
    "SELECT MIN($), MAX($) FROM m",
    "SELECT MIN($), MAX($) FROM m WHERE h = 0",
    "SELECT h, MIN($), MAX($) FROM m GROUP BY h ORDER BY h",
    "SELECT MIN($), MAX($) FROM m GROUP BY tbname, h ORDER BY MIN(k)",
    "SELECT $, COUNT(*) FROM m GROUP BY $ ORDER BY $ DESC",
    "SELECT $, other, COUNT(*) FROM m GROUP BY $, other ORDER BY 1, 2",
    "SELECT COUNT(DISTINCT $), COUNT(*) FROM m GROUP BY h ORDER BY h",
    "SELECT COUNT(*) FROM (SELECT $ FROM m UNION SELECT $ FROM t1) q",
    "SELECT h FROM m GROUP BY h HAVING MAX($) >= MAX(other) ORDER BY h",
    "SELECT $ FROM m ORDER BY $",
    "SELECT $ FROM m ORDER BY $ DESC NULLS LAST LIMIT 50",
    "SELECT k FROM m ORDER BY $ NULLS LAST, k LIMIT 40",
    "SELECT k, $ > 3, $ <= 0, 90 <= $, $ = #, $ < #, $ <> 0 FROM m ORDER BY k",
    "SELECT k, $ > other, $ >= other, $ = other, $ <> other, $ < other FROM m ORDER BY k",
    "SELECT k FROM m WHERE $ > 90 ORDER BY k",
    "SELECT k FROM m WHERE $ BETWEEN 0 AND # AND $ >= 0.0 AND $ > -1 ORDER BY k",
    "SELECT k, $ IN (#, 0, 3, 4), $ NOT IN (other, 3), $ IN (SELECT other FROM t1 WHERE h > 0) FROM m ORDER BY k",
    "SELECT k, CASE $ WHEN # THEN 1 WHEN 0 THEN 2 END, NULLIF($, other), NULLIF($, 0) FROM m ORDER BY k",
    "SELECT k, GREATEST($, other), LEAST($, other, 90) FROM m ORDER BY k",
    "SELECT # > 1, # = #, # IN (1, 2, 3, #), GREATEST(#, 1) FROM t0 LIMIT 1",
    "SELECT a.k FROM m a JOIN m b ON a.ts = b.ts AND CAST(a.$ AS DOUBLE) = b.other ORDER BY 1",
    "SELECT rank() OVER (ORDER BY $), count(*) OVER (PARTITION BY $), max($) OVER (PARTITION BY h) FROM m ORDER BY k",
    "SELECT min($) OVER w, max($) OVER w FROM m WINDOW w AS (ORDER BY k ROWS 2 PRECEDING) ORDER BY k",
    "SELECT min($) OVER w, max($) OVER w FROM m WINDOW w AS (ORDER BY k RANGE BETWEEN 3 PRECEDING AND 1 PRECEDING) ORDER BY k",
];

#[test]
fn the_dialect_orders_floats() {
    let queries = [
        "SELECT _wstart, MIN($), MAX($) FROM m INTERVAL(50a)",
        "SELECT MIN($), MAX($) FROM t1 COUNT_WINDOW(4)",
        "SELECT MAX($), k FROM m GROUP BY h ORDER BY h",
        "SELECT MIN($), k FROM m WHERE h > 1",
        "SELECT k, TOP($, 4) FROM m PARTITION BY h ORDER BY k",
        "SELECT k, BOTTOM($, 45) FROM m ORDER BY k",
        "SELECT PERCENTILE($, 0), PERCENTILE($, 100), MODE($), HYPERLOGLOG($) FROM t1 WHERE h > 0",
        "SELECT percentile($, 100) OVER w, percentile($, 0) OVER w FROM t1 WINDOW w AS (ORDER BY ts ROWS 3 PRECEDING)",
        "SELECT k FROM (SELECT k, UNIQUE($) FROM m) ORDER BY k",
        "SELECT k FROM m PARTITION BY $ LIMIT 2",
        "SELECT CSUM(k) FROM m PARTITION BY $",
        "SELECT COUNT(*) FROM m PARTITION BY $ SESSION(ts, 1s) ORDER BY 1",
        "SELECT STATECOUNT($, 'GT', 3) FROM t1",
        "SELECT k FROM m WHERE $ >= ALL (SELECT other FROM t1 WHERE h = 1) ORDER BY k",
        "SELECT a.k, b.k FROM m a LEFT ASOF JOIN m b ON a.$ = b.$ AND a.ts > b.ts ORDER BY 1",
    ];
    check(|store| store, DIALECT_NAN, &[&BOTH_MODES[..], &queries[..]].concat());
}

#[test]
fn standard_sql_orders_floats() {
    let queries = [
        "SELECT $, count(*) FROM m GROUP BY ROLLUP ($, h) ORDER BY 1, 2",
        "SELECT min($) FILTER (WHERE other > 0), max($) FILTER (WHERE other < 0) FROM m GROUP BY h ORDER BY h",
        "SELECT DISTINCT ON ($) k FROM m ORDER BY $, k",
        "SELECT first_value($ ORDER BY $ DESC NULLS LAST), mode() WITHIN GROUP (ORDER BY $), \
         percentile_disc(0.7) WITHIN GROUP (ORDER BY $), percentile_cont(1) WITHIN GROUP (ORDER BY $) FROM m GROUP BY h ORDER BY h",
        "SELECT median($), percentile_cont(0.5) WITHIN GROUP (ORDER BY $) FROM m WHERE h = 1 GROUP BY tbname ORDER BY tbname",
        "SELECT k FROM (SELECT k, rank() OVER (PARTITION BY h ORDER BY $ DESC NULLS LAST) r FROM m) q WHERE r <= 1 ORDER BY k",
        "SELECT count(*) FROM m a JOIN m b ON a.$ = b.other",
        "SELECT k, (SELECT count(*) FROM m b WHERE b.$ = a.$), $ IS DISTINCT FROM other FROM m a ORDER BY k",
        "SELECT count(*) FROM (SELECT $ FROM t0 INTERSECT SELECT $ FROM t1) q",
        "SELECT x > 1 FROM (SELECT # AS x) q WHERE x > 5",
    ];
    check(Store::standard, STANDARD_NAN, &[&BOTH_MODES[..], &queries[..]].concat());
}

#[test]
fn a_nan_does_not_hide_earlier_values() {
    let rows = "INSERT INTO t VALUES (1, 3) (2, 90) (3, NaN) (4, 20) (5, 25)";
    let store = Store::with("UTC", &["CREATE TABLE t (ts TIMESTAMP, v DOUBLE)", rows]);
    for clause in ["", "GROUP BY tbname", "INTERVAL(1s)"] {
        let sql = format!("SELECT MIN(v), MAX(v), SPREAD(v), PERCENTILE(v, 75) FROM t {clause}");
        answer(&store, &sql, json!([[3.0, "NaN", "NaN", 90.0]]));
    }
    answer(&store, "SELECT percentile(v, 75) OVER () FROM t LIMIT 1", json!([[90.0]]));
}
