//! FILL for INTERVAL.

use model::Code;
use query::engine::{Engine, EngineSettings};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::oracle::rows;
use crate::store::{Layout, Store};

pub(crate) const TABLES: [&str; 3] = ["a", "b", "c"];

/// Times and two values, in time order.
pub(crate) type Series = Vec<(i64, [Option<i64>; 2])>;

/// The super table `m (ts, x, y)` with random rows at multiples of 10 ms between 1000 and 1400.
pub(crate) fn random_store(seed: u64, layout: Layout) -> (Store, Vec<Series>) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut store = Store::with("UTC", &["CREATE STABLE m (ts TIMESTAMP, x INT, y BIGINT) TAGS (g INT)"]);
    let mut tables = Vec::new();
    for table in TABLES {
        store.run(&format!("CREATE TABLE {table} USING m TAGS (1)")).unwrap();
        let mut series = Series::new();
        for time in (1000..1400).step_by(10) {
            if rng.random_bool(0.3) {
                let values =
                    [0.8, 0.3].map(|share| rng.random_bool(share).then(|| rng.random_range(-99..99_i64)));
                let [x, y] = values.map(|value| json!(value));
                store.run(&format!("INSERT INTO {table} VALUES ({time}, {x}, {y})")).unwrap();
                series.push((time, values));
            }
        }
        tables.push(series);
    }
    store.distribute(layout);
    (store, tables)
}

/// The value of a column at `point`. The outer `None` means that `mode` finds no samples within `distance`.
pub(crate) fn resample(
    samples: &[(i64, Option<i64>)],
    point: i64,
    mode: &str,
    distance: i64,
) -> Option<Option<i64>> {
    let close = || samples.iter().filter(|(time, _)| (time - point).abs() <= distance);
    if let Some((_, value)) = close().find(|(time, _)| *time == point) {
        return Some(*value);
    }
    let (previous, next) =
        (close().rfind(|(time, _)| *time < point), close().find(|(time, _)| *time > point));
    match mode {
        "PREV" => Some(previous?.1),
        "NEXT" => Some(next?.1),
        "NEAR" => Some(close().min_by_key(|(time, _)| (time - point).abs())?.1),
        "LINEAR" => {
            let ((from, a), (to, b)) = (*previous?, *next?);
            Some(a.zip(b).map(|(a, b)| (a * (to - point) + b * (point - from)) / (to - from)))
        }
        _ => None,
    }
}

pub(crate) fn samples(series: &Series, column: usize, ignores_null: bool) -> Vec<(i64, Option<i64>)> {
    let samples = series.iter().map(|(time, values)| (*time, values[column]));
    samples.filter(|(_, value)| value.is_some() || !ignores_null).collect()
}

pub(crate) fn answer(store: &Store, sql: &str) -> Json {
    json!(rows(&store.query(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))))
}

pub(crate) fn refusal(store: &Store, sql: &str) -> Code {
    store.query(sql).expect_err(sql).code()
}

/// Two rows 90 days apart, and a memory budget of 4 MiB.
pub(crate) fn sparse_store() -> Store {
    let mut store = Store::with(
        "UTC",
        &[
            "CREATE TABLE t (ts TIMESTAMP, v INT, s VARCHAR(60000))",
            &format!(
                "INSERT INTO t VALUES ('2024-01-01', 1, '{}') ('2024-03-31', 2, 'z')",
                "x".repeat(60_000)
            ),
        ],
    );
    store.engine = Engine::new(&EngineSettings { parallelism: 2, memory_bytes: 4 << 20 }).unwrap();
    store
}

#[test]
fn every_mode_matches_a_plain_loop() {
    for (seed, layout) in [(1, Layout::Local), (2, Layout::Remote)] {
        let (store, tables) = random_store(seed, layout);
        for (mode, clause, distance, default) in [
            ("NULL", "FILL(NULL)", 1000, None),
            ("VALUE", "FILL(VALUE, 7, 7)", 1000, Some(7)),
            ("PREV", "FILL(PREV)", 1000, None),
            ("NEXT", "FILL(NEXT)", 1000, None),
            ("NEAR", "FILL(NEAR)", 1000, None),
            ("LINEAR", "FILL(LINEAR)", 1000, None),
            ("PREV", "FILL(PREV) SURROUND(20a, 7, 7)", 20, Some(7)),
            ("NEXT", "FILL(NEXT) SURROUND(30a, 7, 7)", 30, Some(7)),
            ("NEAR", "FILL(NEAR) SURROUND(20a)", 20, None),
        ] {
            let mut expected = Vec::new();
            for (table, series) in TABLES.iter().zip(&tables) {
                let columns =
                    [0, 1].map(|column| samples(series, column, !matches!(mode, "NULL" | "LINEAR")));
                for start in (980..1420).step_by(10) {
                    let [x, y] =
                        [0, 1].map(|c| resample(&columns[c], start, mode, distance).unwrap_or(default));
                    expected.push(json!([table, start, x, y]));
                }
            }
            let sql = format!(
                "SELECT tbname, _wstart, MAX(x), SUM(y) FROM m WHERE ts >= 985 AND ts < 1420 \
                 PARTITION BY tbname INTERVAL(10a) {clause}"
            );
            assert_eq!(answer(&store, &sql), json!(expected), "seed={seed} {sql}");
        }
    }
}

#[test]
fn memory_does_not_depend_on_the_number_of_windows() {
    let store = sparse_store();
    let from = "FROM t WHERE ts >= '2024-01-01' AND ts <= '2024-03-31'";
    for mode in ["PREV", "NEXT", "NEAR", "LINEAR", "NULL"] {
        for order in ["", "ORDER BY _wstart"] {
            let sql = format!("SELECT _wstart, MAX(v) {from} INTERVAL(1s) FILL({mode}) {order} LIMIT 1");
            assert_eq!(answer(&store, &sql), json!([[1_704_067_200_000_i64, 1]]), "{sql}");
            let plan = store.explain(&sql);
            let mut above = plan.iter().take_while(|line| !line.contains("Fill:"));
            assert!(above.all(|line| !line.contains("Sort")), "{plan:#?}");
        }
    }
    let sql = format!("SELECT COUNT(v) FROM (SELECT _wstart, MAX(v) v {from} INTERVAL(1m) FILL(PREV))");
    assert_eq!(answer(&store, &sql), json!([[90 * 1440 + 1]]));
}

#[test]
fn batches_of_long_text_are_bounded() {
    let sql = "SELECT LAST(s) FROM t WHERE ts >= '2024-01-01' AND ts <= '2024-03-31' INTERVAL(1s) FILL(PREV) LIMIT 200";
    let batches = sparse_store().query(sql).unwrap().batches;
    assert_eq!(batches.iter().map(|batch| batch.num_rows()).sum::<usize>(), 200);
    assert!(batches.iter().all(|batch| batch.num_rows() < 100));
}

#[test]
fn only_forced_modes_fill_an_empty_range() {
    let store = sparse_store();
    let sql = |mode| format!("SELECT SUM(v) FROM t WHERE ts >= 0 AND ts < 2000 INTERVAL(1s) FILL({mode})");
    assert_eq!(answer(&store, &sql("NEAR")), json!([]));
    assert_eq!(answer(&store, &sql("NULL_F")), json!([[null], [null]]));
    assert_eq!(answer(&store, &sql("VALUE_F, 1.9")), json!([[1], [1]]));
}

#[test]
fn invalid_clauses_are_refused() {
    let store = sparse_store();
    for (item, clauses, code) in [
        ("SUM(v)", "INTERVAL(1a) FILL(PREV)", Code::FillRange),
        ("SUM(v)", "INTERVAL(1d) FILL(PREV) SURROUND(1d, 1, 2)", Code::WrongValueType),
        ("SUM(v)", "INTERVAL(1d) FILL(PREV) SURROUND(1n, 1)", Code::WrongValueType),
        ("SUM(v)", "INTERVAL(1d) FILL(PREV, 1)", Code::WrongValueType),
        ("TOP(v, 2)", "INTERVAL(1d) FILL(PREV)", Code::FillNotAllowed),
        ("_wstart, SUM(v)", "FILL(NULL)", Code::WindowPseudoColumn),
        ("SUM(v)", "FILL(NULL)", Code::InterpClause),
    ] {
        let sql = format!("SELECT {item} FROM t WHERE ts >= '2024-01-01' AND ts < '2024-02-01' {clauses}");
        assert_eq!(refusal(&store, &sql), code, "{sql}");
    }
}
