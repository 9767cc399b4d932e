//! INCREASE and RATE in both SQL modes.

use std::collections::BTreeMap;

use model::{Code, SqlDialect};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::acceptance::{answer, refused};
use crate::oracle::rows;
use crate::store::{Layout, Store};

/// 2024-01-01T00:00:00Z in milliseconds.
const T: i64 = 1_704_067_200_000;
const MINUTE_MS: i64 = 60_000;
const DAY_MINUTES: i64 = 1_440;
const TABLES: i64 = 5;
/// The counters of the model run from 0 to 99.
const RANGE: i64 = 100;

#[derive(Clone, Copy)]
struct Row {
    table: i64,
    minute: i64,
    value: Option<i64>,
    is_good: bool,
}

/// A WHERE clause, in the dialect and in standard SQL.
struct Selection {
    sql: [&'static str; 2],
    selects_minute: fn(i64) -> bool,
    only_good: bool,
}

const SELECTIONS: [Selection; 5] = [
    Selection { sql: ["no >= 0"; 2], selects_minute: |_| true, only_good: false },
    Selection {
        sql: ["ts >= '2024-01-04 00:00:00' AND ts < '2024-01-09 00:00:00'"; 2],
        selects_minute: |minute| (3..8).contains(&(minute / DAY_MINUTES)),
        only_good: false,
    },
    Selection {
        sql: ["q = 0 AND ts >= '2024-01-05 00:00:00'"; 2],
        selects_minute: |minute| minute >= 4 * DAY_MINUTES,
        only_good: true,
    },
    Selection {
        sql: ["(ts >= '2024-01-02 00:00:00' AND ts < '2024-01-04 00:00:00') OR ts >= '2024-01-07 00:00:00'";
            2],
        selects_minute: |minute| matches!(minute / DAY_MINUTES, 1 | 2 | 6..),
        only_good: false,
    },
    Selection {
        sql: [
            "TO_CHAR(ts, 'hh24') < '06' AND (q = 0 OR no < 0) AND ts >= '2024-01-03 00:00:00'",
            "date_part('hour', ts) < 6 AND (q = 0 OR no < 0) AND ts >= '2024-01-03 00:00:00'",
        ],
        selects_minute: |minute| minute % DAY_MINUTES < 360 && minute >= 2 * DAY_MINUTES,
        only_good: true,
    },
];

/// The super table `m`, whose columns `i`, `d` and `n` have the same readings. Its rows are by table and time.
fn random_store(seed: u64) -> (Store, Vec<Row>) {
    let mut rng = StdRng::seed_from_u64(seed);
    let create =
        "CREATE STABLE m (ts TIMESTAMP, i INT, d DOUBLE, n DECIMAL(9,1), q INT) TAGS (no INT, g INT)";
    let (mut store, mut all) = (Store::with("UTC", &[create]), Vec::new());
    for table in 0..TABLES {
        store.run(&format!("CREATE TABLE t{table} USING m TAGS ({table}, {})", table % 2)).unwrap();
        let (mut minute, mut count) = (table * DAY_MINUTES, 0_i64);
        for _ in 0..40 {
            let pause_max: i64 = if rng.random_bool(0.05) { 4 * DAY_MINUTES } else { 300 };
            minute += rng.random_range(1..pause_max);
            let start = if rng.random_bool(0.1) { 0 } else { count };
            count = (start + rng.random_range(0..30_i64)) % RANGE;
            let value = rng.random_bool(0.7).then_some(count);
            let row = Row { table, minute, value, is_good: rng.random_bool(0.7) };
            let (exact, quality) = (json!(value).to_string(), i32::from(!row.is_good));
            let float = match value {
                Some(_) => exact.as_str(),
                None => ["NULL", "NaN", "Infinity"][rng.random_range(0..3_usize)],
            };
            let time = T + minute * MINUTE_MS;
            store
                .run(&format!("INSERT INTO t{table} VALUES ({time}, {exact}, {float}, {exact}, {quality})"))
                .unwrap();
            all.push(row);
        }
    }
    (store, all)
}

/// A selected row, with its step and the minutes that the step spans.
type Stepped = (Row, Option<(i64, i64)>);

fn model(all: &[Row], selection: &Selection, wraps: bool) -> Vec<Stepped> {
    let (mut last, mut selected) = (BTreeMap::new(), Vec::new());
    for row in all.iter().filter(|row| row.is_good || !selection.only_good) {
        let step = row.value.and_then(|value| {
            let (minute, previous) = last.insert(row.table, (row.minute, value))?;
            let wrapped = RANGE - previous + value;
            let after_drop = if wraps && 2 * wrapped < RANGE { wrapped } else { value };
            let is_rise_or_dip = value >= previous || 10 * (previous - value) < previous;
            Some((if is_rise_or_dip { value - previous } else { after_drop }, row.minute - minute))
        });
        // A row is read a tick earlier, which is in the minute before it.
        if (selection.selects_minute)(row.minute - 1) {
            selected.push((Row { minute: row.minute - 1, ..*row }, step));
        }
    }
    selected
}

fn increase(group: &[Stepped]) -> Option<f64> {
    group.iter().filter_map(|(_, step)| step.map(|(step, _)| step as f64)).reduce(|a, b| a + b)
}

fn rate(group: &[Stepped]) -> Option<f64> {
    let of_tables = group.chunk_by(|(a, _), (b, _)| a.table == b.table).filter_map(|table| {
        let minutes: i64 = table.iter().filter_map(|(_, step)| step.map(|(_, minutes)| minutes)).sum();
        Some(increase(table)? / (minutes * 60) as f64)
    });
    of_tables.reduce(|a, b| a + b)
}

/// For each key and day: those two, the number of rows, the increase three times, and the rate.
fn by_day(selected: &[Stepped], keys: i64) -> Vec<Vec<Option<f64>>> {
    let mut groups: BTreeMap<(i64, i64), Vec<Stepped>> = BTreeMap::new();
    for stepped in selected {
        groups.entry((stepped.0.table % keys, stepped.0.minute / DAY_MINUTES)).or_default().push(*stepped);
    }
    let mut expected = Vec::new();
    for ((key, day), group) in groups {
        let (start, total) = (T + day * DAY_MINUTES * MINUTE_MS, increase(&group));
        let (key, start, count) = (Some(key as f64), Some(start as f64), Some(group.len() as f64));
        expected.push(vec![key, start, count, total, total, total, rate(&group)]);
    }
    expected
}

#[track_caller]
fn assert_numbers(store: &Store, sql: &str, expected: &[Vec<Option<f64>>], seed: u64) {
    let found = rows(&store.query(sql).unwrap_or_else(|error| panic!("seed {seed}: {sql}: {error}")));
    let is_close = |(cell, expected): (&Json, &Option<f64>)| {
        let number = cell.as_f64().or_else(|| cell.as_str()?.parse::<f64>().ok());
        match (number, *expected) {
            (Some(number), Some(expected)) => (number - expected).abs() <= 1e-13 * expected.abs(),
            (number, expected) => number.is_none() && expected.is_none(),
        }
    };
    let is_same =
        found.len() == expected.len() && found.iter().flatten().zip(expected.iter().flatten()).all(is_close);
    assert!(is_same, "seed {seed}: {sql}\n  found    {found:?}\n  expected {expected:?}");
}

/// The seed decides which selections wrap.
fn compare_with_model(mut store: Store, all: &[Row], seed: u64) {
    for (turn, selection) in (seed..).zip(&SELECTIONS) {
        let wraps = turn % 2 == 0;
        let (selected, [dialect, standard]) = (model(all, selection, wraps), selection.sql);
        let (whole, real) = if wraps { (", 99", ", 100") } else { ("", "") };
        let calls =
            format!("COUNT(*), INCREASE(i{whole}), INCREASE(d{real}), INCREASE(n{real}), RATE(i{whole})");
        for (key, by, keys) in [("no", "tbname, no", TABLES), ("g", "g", 2)] {
            let expected = by_day(&selected, keys);
            store.dialect = SqlDialect::Standard;
            let day = "date_trunc('day', ts)";
            let sql = format!(
                "SELECT {key}, {day}, {calls} FROM m WHERE {standard} GROUP BY {by}, {day} ORDER BY 1, 2"
            );
            assert_numbers(&store, &sql, &expected, seed);
            store.dialect = SqlDialect::Tdengine;
            let sql = format!(
                "SELECT {key}, _wstart, {calls} FROM m WHERE {dialect} PARTITION BY {by} INTERVAL(1d) ORDER BY 1, 2"
            );
            assert_numbers(&store, &sql, &expected, seed);
        }
        // Each row is in so many windows or groups.
        for (grouping, times) in [
            ("GROUP BY q", 1.0),
            ("PARTITION BY g", 1.0),
            ("PARTITION BY g SESSION(ts, 3h)", 1.0),
            ("PARTITION BY tbname STATE_WINDOW(q)", 1.0),
            ("PARTITION BY tbname COUNT_WINDOW(4)", 1.0),
            ("INTERVAL(6h, 1h) SLIDING(2h)", 3.0),
        ] {
            let sql = format!(
                "SELECT SUM(x), SUM(c) FROM (SELECT INCREASE(i{whole}) x, COUNT(*) c FROM m WHERE {dialect} {grouping})"
            );
            let totals = [increase(&selected), Some(selected.len() as f64)];
            assert_numbers(
                &store,
                &sql,
                &[totals.map(|total| total.map(|total| total * times)).to_vec()],
                seed,
            );
        }
    }
}

#[test]
fn answers_equal_a_model() {
    for (seed, batch_rows) in [(1, 3), (2, 1_000)] {
        let (mut store, all) = random_store(seed);
        store.set_batch_rows(batch_rows);
        compare_with_model(store, &all, seed);
    }
}

#[test]
fn answers_of_other_nodes_equal_a_model() {
    let (mut store, all) = random_store(3);
    store.distribute(Layout::Mixed);
    let plan = store.explain("SELECT INCREASE(i) FROM m").join("\n");
    assert!(plan.split_once("Network").is_some_and(|(_, stage)| stage.contains("StepsExec")), "{plan}");
    compare_with_model(store, &all, 3);
}

#[test]
fn answers_from_plain_scans_equal_a_model() {
    let (mut store, all) = random_store(4);
    store.distribute(Layout::Remote);
    *store.cluster().state.withheld.lock().unwrap() = vec!["increase", "rate", "counter_rate"];
    let plan = store.explain("SELECT INCREASE(d) FROM m").join("\n");
    assert!(!plan.contains("Network"), "{plan}");
    compare_with_model(store, &all, 4);
}

/// Table `a` has the steps 5, 15 and 3, of which the last follows a reset. `b` has one of 100, and `c` has no rows.
fn meters() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, v BIGINT, q INT) TAGS (g INT)",
            "CREATE TABLE a USING m TAGS (1) b USING m TAGS (1) c USING m TAGS (2)",
            "INSERT INTO a VALUES (1000, 10, 0) (2000, 15, 1) (3000, NULL, 0) (4000, 30, 0) (6000, 3, 0)",
            "INSERT INTO b VALUES (2000, 100, 0) (6000, 200, 0)",
            "CREATE TABLE tariff (ts TIMESTAMP, price INT)",
            "INSERT INTO tariff VALUES (4000, 2) (6000, 3)",
            "CREATE VIEW good AS SELECT ts, g, CAST(v * 2 AS BIGINT) AS w FROM m WHERE q = 0",
        ],
    )
}

#[test]
fn windows_and_clauses_of_the_dialect() {
    let store = meters();
    for (sql, expected) in [
        ("SELECT INCREASE(v), RATE(v) FROM a WHERE ts >= 3000", json!([[18, 4.5]])),
        ("SELECT INCREASE(v), RATE(v) FROM a WHERE ts <= 1000", json!([[null, null]])),
        ("SELECT INCREASE(v) FROM a WHERE ts > 9000", json!([])),
        (
            "SELECT RATE(v) rate, INCREASE(v) increase FROM m WHERE ts > 2000 ORDER BY rate",
            json!([[29.5, 118]]),
        ),
        ("SELECT g, COUNT(*), INCREASE(v) FROM m GROUP BY g ORDER BY g", json!([[1, 7, 123], [2, 0, null]])),
        ("SELECT q, INCREASE(v) FROM a GROUP BY q HAVING q = 0 AND INCREASE(v) > 0", json!([[0, 18]])),
        ("SELECT INCREASE(v) FROM a EVENT_WINDOW START WITH v = 15 END WITH v = 30", json!([[20]])),
        (
            "SELECT _wstart, INCREASE(v) FROM a WHERE ts >= 4000 AND ts < 7000 INTERVAL(1s) FILL(VALUE, 0)",
            json!([[4000, 0], [5000, 3], [6000, 0]]),
        ),
        (
            "SELECT _wstart, INCREASE(v) FROM a WHERE ts > 2000 INTERVAL(2s, 1a)",
            json!([[2001, 15], [4001, 3]]),
        ),
        ("SELECT SUM(INCREASE(v)) OVER (ORDER BY _wstart) FROM a INTERVAL(3s)", json!([[5], [23]])),
        ("SELECT INCREASE(w) FROM good WHERE ts >= 4000", json!([[206]])),
        ("SELECT INCREASE(v) FROM m WHERE ts >= (SELECT MIN(ts) FROM tariff)", json!([[103]])),
        (
            "SELECT t.price, INCREASE(m.v) FROM m JOIN tariff t ON m.ts = t.ts GROUP BY t.price ORDER BY 1",
            json!([[2, 15], [3, 103]]),
        ),
    ] {
        answer(&store, sql, expected);
    }
    let plan = store.explain("SELECT tbname, INCREASE(v) FROM m PARTITION BY tbname").join("\n");
    assert!(plan.contains("ByTable") && !plan.contains("Sort"), "{plan}");
}

#[test]
fn clauses_of_standard_sql() {
    let store = meters().standard();
    for (sql, expected) in [
        (
            "SELECT increase(v) FILTER (WHERE q = 1), increase(v) FILTER (WHERE q = 0) FROM a",
            json!([[null, 23]]),
        ),
        ("SELECT increase(v) FILTER (WHERE ts >= '1970-01-01 00:00:04') FROM a", json!([[3]])),
        ("SELECT increase(w) + 1 FROM good WHERE ts >= '1970-01-01 00:00:04'", json!([[207]])),
        (
            "WITH r AS (SELECT ts AS t, v AS rate FROM m) SELECT rate(rate) FROM r WHERE t > '1970-01-01 00:00:02'",
            json!([[29.5]]),
        ),
        ("SELECT * FROM (SELECT q, increase(v) FROM a GROUP BY q) AS s WHERE q = 1", json!([[1, 5]])),
        (
            "SELECT t.price, increase(m.v) FROM m LEFT JOIN tariff AS t ON m.ts = t.ts GROUP BY 1 ORDER BY 2",
            json!([[null, 5], [2, 15], [3, 103]]),
        ),
    ] {
        answer(&store, sql, expected);
    }
}

#[test]
fn rows_before_the_previous_reading_are_not_read() {
    let store = Store::with(
        "UTC",
        &[
            "CREATE TABLE t (ts TIMESTAMP, v INT)",
            "INSERT INTO t VALUES ('2023-01-01 00:00:00', 0) ('2023-12-31 00:00:00', 10) ('2024-01-02 00:00:00', 4)",
        ],
    )
    .standard();
    answer(&store, "SELECT increase(100 / v) FROM t WHERE ts >= '2024-01-01'", json!([[15]]));
    refused(&store, "SELECT increase(100 / v) FROM t WHERE ts >= '2023-06-01'", Code::DivisionByZero);
}

#[test]
fn a_drop_of_less_than_a_tenth_is_a_negative_step() {
    let mut store = Store::with(
        "UTC",
        &[
            "CREATE TABLE t (ts TIMESTAMP, u INT UNSIGNED, d DOUBLE, tenth INT)",
            "INSERT INTO t VALUES (1000, 100, 100, 100) (2000, 95, 95, 90)",
        ],
    );
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        store.dialect = dialect;
        let calls = "INCREASE(u), INCREASE(d, 100), RATE(u), COUNT(COUNTER_EVENT(u)), INCREASE(tenth)";
        answer(&store, &format!("SELECT {calls} FROM t"), json!([[-5, -5.0, -5.0, 0, 90]]));
    }
}

#[test]
fn integers_are_exact_to_the_ends_of_their_range() {
    let (min, max, top) = (i64::MIN, i64::MAX, u64::MAX);
    let mut store = Store::with(
        "UTC",
        &[
            "CREATE TABLE t (ts TIMESTAMP, s BIGINT, u BIGINT UNSIGNED, half INT, above INT)",
            &format!("INSERT INTO t VALUES (1, {min}, {}, 60, 150) (2, {max}, 3, 10, 1)", top - 1),
        ],
    );
    for (dialect, overflow) in
        [(SqlDialect::Tdengine, Code::FunctionFailed), (SqlDialect::Standard, Code::ValueOutOfRange)]
    {
        store.dialect = dialect;
        answer(&store, &format!("SELECT INCREASE(u, {top}), INCREASE(u) FROM t"), json!([[5, 3]]));
        answer(
            &store,
            "SELECT INCREASE(half, 99), INCREASE(half, 98), INCREASE(above, 99) FROM t",
            json!([[10, 49, 1]]),
        );
        refused(&store, "SELECT INCREASE(s) FROM t", overflow);
    }
}

#[test]
fn calls_without_a_defined_answer_are_refused() {
    let mut store = meters();
    let unsupported = model::Error::not_supported("").code();
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        store.dialect = dialect;
        for (sql, code) in [
            ("SELECT INCREASE(ts) FROM a", Code::ParameterType),
            ("SELECT INCREASE(v, 1, 2) FROM a", Code::ParameterCount),
            ("SELECT INCREASE(v, 0) FROM a", Code::ParameterValue),
            ("SELECT INCREASE(v, 9.5) FROM a", Code::ParameterValue),
            ("SELECT RATE(v, q) FROM a", Code::ParameterValue),
            ("SELECT RATE(v) OVER (ORDER BY ts) FROM a", unsupported),
            ("SELECT INCREASE(1)", unsupported),
            ("SELECT INCREASE(v) FROM (SELECT ts, v FROM a LIMIT 2) s", unsupported),
            ("SELECT INCREASE(x) FROM (SELECT MAX(v) AS x FROM m GROUP BY q) s", unsupported),
            ("SELECT INCREASE(v) FROM (SELECT ts, v FROM a UNION ALL SELECT ts, v FROM b) s", unsupported),
            ("SELECT INCREASE(v) FROM a WHERE q = (SELECT MIN(q) FROM b)", unsupported),
            ("SELECT INCREASE(a.v * t.price) FROM a JOIN tariff t ON a.ts = t.ts", unsupported),
            ("SELECT INCREASE(a.v) FROM a JOIN tariff t ON a.ts = t.ts AND a.q < t.price", unsupported),
            ("SELECT INCREASE(a.v) FROM tariff t LEFT JOIN a ON a.ts = t.ts", unsupported),
        ] {
            refused(&store, sql, code);
        }
    }
}
