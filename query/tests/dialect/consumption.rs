//! CONSUMPTION and COUNTER_EVENT in both SQL modes, and the small drops of INCREASE.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::array::AsArray as _;
use arrow::datatypes::Int64Type;
use model::horizon::{LastReadings, StoredReading};
use model::{Code, SqlDialect};
use query::ast::Statement;
use query::engine::QueryRequest;
use query::source::{ScanBounds, TableBound, TimeRange};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::acceptance::{answer, refused};
use crate::oracle::rows;
use crate::store::{Layout, Store};

/// 2024-01-01T00:00:00Z in milliseconds.
const T: i64 = 1_704_067_200_000;
const MINUTE_MS: i64 = 60_000;
const LIMIT: i64 = 50;
const MODES: [SqlDialect; 2] = [SqlDialect::Tdengine, SqlDialect::Standard];

/// The cells of an answer, with numbers of every type in one form.
fn cells(store: &Store, sql: &str) -> Vec<Vec<String>> {
    let text = |cell: &Json| match cell.as_f64().or_else(|| cell.as_str()?.parse().ok()) {
        Some(number) => ((number * 1e6).round() / 1e6 + 0.0).to_string(),
        None => cell.as_str().unwrap_or_default().to_owned(),
    };
    let found = rows(&store.query(sql).unwrap_or_else(|error| panic!("{sql}: {error}")));
    found.iter().map(|row| row.iter().map(text).collect()).collect()
}

#[test]
fn hourly_readings_with_each_fault() {
    for (readings, increase, consumption, events) in [
        ("82600.7 82609.1 82609.0 82617.5", "82625.9", "16.8", "dip"),
        ("1000 1010 0 1030", "1040", "30", "zero"),
        ("1000 1010 99999 1030", "100029", "30", "jump return"),
        ("82600 82610 12000 12010", "12020", "20", "jump"),
        ("1000 1010 5 15", "25", "25", "reset"),
        ("1000 1010 65535 65535 1030", "65565", "30", "jump return"),
        ("1000 1010 1010 1010 1010 1130", "130", "130", ""),
    ] {
        let values = (0..).zip(readings.split(' '));
        let values =
            values.map(|(hour, x): (i64, &str)| format!(" ({}, {x}, {x})", T + hour * 60 * MINUTE_MS));
        let insert = format!("INSERT INTO t VALUES{}", String::from_iter(values));
        let mut store =
            Store::with("UTC", &["CREATE TABLE t (ts TIMESTAMP, d DOUBLE, n DECIMAL(9,1))", &insert]);
        for (dialect, x) in MODES.into_iter().flat_map(|dialect| [(dialect, "d"), (dialect, "n")]) {
            store.dialect = dialect;
            let totals = cells(&store, &format!("SELECT INCREASE({x}), CONSUMPTION({x}, 50) FROM t"));
            assert_eq!(totals, [[increase, consumption]], "{readings} of {x} in {dialect:?}");
            let call = format!("COUNTER_EVENT({x}, 50)");
            let found = cells(&store, &format!("SELECT {call} FROM t WHERE {call} IS NOT NULL ORDER BY ts"));
            assert_eq!(found.concat().join(" "), events, "{readings} of {x} in {dialect:?}");
        }
    }
}

/// A minute and a value.
type Reading = (i64, i64);

fn fits((from_minute, from): Reading, (to_minute, to): Reading) -> bool {
    if to >= from {
        (to - from) * 60 <= LIMIT * (to_minute - from_minute).max(60)
    } else {
        from - to <= LIMIT && (from - to) * 10 <= from.abs()
    }
}

fn step_between(b: Reading, x: Reading) -> (i64, &'static str) {
    if fits(b, x) {
        (x.1 - b.1, if x.1 < b.1 { "dip" } else { "" })
    } else if x.1 < b.1 && (0..=LIMIT).contains(&x.1) {
        (x.1, "reset")
    } else {
        (0, "jump")
    }
}

/// The step and the event of `x`, which is added to the readings that count if it is one of them.
fn step(counted: &mut Vec<Reading>, x: Reading) -> Option<(i64, &'static str)> {
    let is_return = |a: Reading, b: Reading| {
        fits(a, x) && (x.1 < b.1 || (x.1 - a.1).abs() < (x.1 - b.1).abs()) && !(fits(a, b) && fits(b, x))
    };
    let step = match *counted.as_slice() {
        [] => None,
        [.., b] if x.1 == b.1 => return Some((0, "")),
        [.., _] if x.1 == 0 => return Some((0, "zero")),
        [.., a, b] if is_return(a, b) => Some((x.1 - a.1 - step_between(a, b).0, "return")),
        [.., b] => Some(step_between(b, x)),
    };
    counted.push(x);
    step
}

/// Meters with faults, whose columns `i`, `d` and `n` have the same readings. Also returns the minute of each row, and
/// what [`answers_equal_a_model`] selects of it.
fn faulty_meters(seed: u64) -> (Store, Vec<(i64, Vec<String>)>) {
    let mut rng = StdRng::seed_from_u64(seed);
    let create = "CREATE STABLE m (ts TIMESTAMP, k INT, i INT, d DOUBLE, n DECIMAL(9,1)) TAGS (no INT)";
    let (mut store, mut expected) = (Store::with("UTC", &[create]), Vec::new());
    for (table, mut meter) in [0_i64, 1_000, 80_000, -300].into_iter().enumerate() {
        store.run(&format!("CREATE TABLE t{table} USING m TAGS ({table})")).unwrap();
        let (mut minute, mut shown, mut last) = (0_i64, meter, None::<i64>);
        let (mut counted, mut insert) = (Vec::new(), format!("INSERT INTO t{table} VALUES"));
        for _ in 0..60 {
            let pause_max: i64 = if rng.random_bool(0.05) { 1_200 } else { 90 };
            minute += rng.random_range(1..pause_max);
            let fault = rng.random_range(0..24_u32);
            meter = match fault {
                0 => rng.random_range(0..20),
                1 => rng.random_range(0..5_000),
                _ => meter + rng.random_range(0..40_i64),
            };
            shown = match fault {
                2 | 3 => 0,
                4 | 5 => 65_535,
                6 | 7 => shown - rng.random_range(1..9_i64),
                8..=13 => shown,
                _ => meter,
            };
            let value = rng.random_bool(0.9).then_some(shown);
            let (exact, time) = (json!(value).to_string(), T + minute * MINUTE_MS);
            let float = if value.is_none() && minute % 2 == 0 { "NaN" } else { exact.as_str() };
            insert += &format!(" ({time}, {minute}, {exact}, {float}, {exact})");

            let stepped = value.and_then(|value| step(&mut counted, (minute, value)));
            let amount = stepped.map(|(amount, _)| amount.to_string()).unwrap_or_default();
            let event = stepped.map_or("", |(_, event)| event);
            let reset = if value.zip(last).is_some_and(|(value, last)| value < last) { "reset" } else { "" };
            last = value.or(last);
            let row = format!("{table},{minute},{amount},{amount},{amount},{event},{event},{reset}");
            expected.push((minute, Vec::from_iter(row.split(',').map(str::to_owned))));
        }
        store.run(&insert).unwrap();
    }
    (store, expected)
}

/// Each reading has the same step wherever batches end and the time range begins.
#[test]
fn answers_equal_a_model() {
    let calls = "CONSUMPTION(i, 50) AS x, CONSUMPTION(d, 50) AS y, CONSUMPTION(n, 50) AS z, \
        MAX(COUNTER_EVENT(i, 50)) AS e, MAX(COUNTER_EVENT(d, 50)) AS f, MAX(COUNTER_EVENT(n)) AS r";
    let mut events = BTreeSet::new();
    for (seed, batch_rows, layout) in
        [(1, 3, Layout::Local), (2, 1_000, Layout::Local), (3, 17, Layout::Mixed), (4, 8, Layout::Remote)]
    {
        let (mut store, all) = faulty_meters(seed);
        events.extend(all.iter().map(|(_, row)| row[5].clone()));
        store.set_batch_rows(batch_rows);
        store.distribute(layout);
        if layout == Layout::Remote {
            *store.cluster().state.withheld.lock().unwrap() = vec!["consumption", "counter_event"];
        }
        for (hour, dialect) in [0_i64, 0, 2, 7, 13, 21, 30, 38, 47].into_iter().zip(MODES.into_iter().cycle())
        {
            store.dialect = dialect;
            let first = format!("'2024-01-{:02} {:02}:00:00'", 1 + hour / 24, hour % 24);
            let sql =
                format!("SELECT no, k, {calls} FROM m WHERE ts >= {first} GROUP BY no, k ORDER BY 1, 2");
            let expected = all.iter().filter(|(minute, _)| *minute >= hour * 60).map(|(_, row)| row.clone());
            assert_eq!(cells(&store, &sql), Vec::from_iter(expected), "seed {seed} in {dialect:?}: {sql}");
        }
    }
    assert_eq!(Vec::from_iter(events), ["", "dip", "jump", "reset", "return", "zero"]);
}

/// Table `a` dips at 3000 and has a zero at 4000, `b` only rises, and `c` has no rows.
fn meters() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, v INT UNSIGNED, q INT) TAGS (g INT)",
            "CREATE TABLE a USING m TAGS (1) b USING m TAGS (2) c USING m TAGS (3)",
            "INSERT INTO a VALUES (1000, 100, 0) (2000, 110, 1) (3000, 108, 0) (4000, 0, 0) (5000, 120, 0)",
            "INSERT INTO b VALUES (1000, 5, 0) (2000, 9, 0)",
        ],
    )
}

#[test]
fn an_event_is_a_value_in_every_clause() {
    let mut store = meters();
    for dialect in MODES {
        store.dialect = dialect;
        for (sql, expected) in [
            ("SELECT EVENT FROM a ORDER BY ts", json!([[null], [null], ["dip"], ["zero"], [null]])),
            ("SELECT EVENT FROM a ORDER BY ts DESC LIMIT 2", json!([[null], ["zero"]])),
            ("SELECT v FROM m WHERE EVENT = 'dip' AND g = 1", json!([[108]])),
            // A condition on another column selects readings, so 108 follows 100.
            ("SELECT v FROM m WHERE q = 0 AND EVENT IS NOT NULL", json!([[0]])),
            ("SELECT v FROM (SELECT v, EVENT AS e FROM m) s WHERE e = 'zero'", json!([[0]])),
            ("SELECT EVENT, COUNT(*) FROM m GROUP BY EVENT ORDER BY 2 DESC LIMIT 1", json!([[null, 5]])),
            ("SELECT CONSUMPTION(v, 50), COUNT(EVENT) FROM m", json!([[24, 2]])),
            ("SELECT CONSUMPTION(v, 50) FROM m WHERE EVENT = 'dip'", json!([[-2]])),
            (
                "SELECT EVENT AS e, LAG(q) OVER (ORDER BY ts) AS p FROM a WHERE EVENT IS NOT NULL ORDER BY ts",
                json!([["dip", null], ["zero", 0]]),
            ),
        ] {
            answer(&store, &sql.replace("EVENT", "COUNTER_EVENT(v, 50)"), expected);
        }
    }
    store.dialect = SqlDialect::Tdengine;
    let counts = "SELECT g, COUNT(COUNTER_EVENT(v)), CONSUMPTION(v, 50) FROM m GROUP BY g ORDER BY g";
    answer(&store, counts, json!([[1, 2, 20], [2, 0, 4], [3, 0, null]]));
    answer(&store, "SELECT COUNT(COUNTER_EVENT(v, 50)) FROM a COUNT_WINDOW(3)", json!([[1], [1]]));
}

#[test]
fn calls_without_a_defined_answer_are_refused() {
    let mut store = meters();
    let unsupported = model::Error::not_supported("").code();
    for dialect in MODES {
        store.dialect = dialect;
        for (sql, code) in [
            ("SELECT CONSUMPTION(v) FROM a", Code::ParameterCount),
            ("SELECT CONSUMPTION(v, 0) FROM a", Code::ParameterValue),
            ("SELECT COUNTER_EVENT(v, q) FROM a", Code::ParameterValue),
            ("SELECT COUNTER_EVENT(ts) FROM a", Code::ParameterType),
            ("SELECT INCREASE(LENGTH(COUNTER_EVENT(v))) FROM a", Code::NestedAggregates),
            ("SELECT CONSUMPTION(v, 50) OVER (ORDER BY ts) FROM a", unsupported),
            ("SELECT COUNTER_EVENT(v) FROM (SELECT ts, v FROM a LIMIT 2) s", unsupported),
            ("SELECT INCREASE(v) FROM (SELECT ts, v, COUNTER_EVENT(v) AS e FROM a) s", unsupported),
        ] {
            refused(&store, sql, code);
        }
    }
}

#[test]
fn a_delete_by_event_is_refused_with_a_remedy() {
    let store = meters();
    let Ok(Statement::Delete { table, filter }) =
        store.parse("DELETE FROM a WHERE COUNTER_EVENT(v, 50) = 'dip'")
    else {
        panic!("not a DELETE")
    };
    let relation = store.relation(&table).unwrap();
    let error = query::plan::plan_delete(filter.as_ref(), &relation, &store.session).unwrap_err();
    assert!(error.help().contains("by its timestamp"), "{error}");
}

fn small_drop(store: &Store, sql: &str) -> Option<i64> {
    let Ok(Statement::Query(query)) = store.parse(sql) else { panic!("not a query: {sql}") };
    let relations = store.relations(&query).unwrap();
    let request = QueryRequest { query: *query, relations, session: store.session.clone(), bounds: None };
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
        let stream = store.engine.answer(request).await.unwrap();
        let small_drops = Arc::clone(&stream.small_drops);
        stream.collect().await.unwrap();
        small_drops.latest()
    })
}

#[test]
fn a_query_learns_of_a_small_drop_on_any_node() {
    for layout in [Layout::Local, Layout::Remote] {
        let mut store = meters();
        store.distribute(layout);
        for (sql, expected) in [
            ("SELECT INCREASE(v) FROM m", Some(3000)),
            ("SELECT INCREASE(v) FROM m WHERE ts >= 3000", Some(3000)),
            ("SELECT INCREASE(v) FROM m WHERE ts > 3000", None),
            ("SELECT CONSUMPTION(v, 50), COUNT(COUNTER_EVENT(v)) FROM m", None),
        ] {
            assert_eq!(small_drop(&store, sql), expected, "{layout:?}: {sql}");
        }
    }
}

#[test]
fn stored_readings_replace_the_rows_before_a_horizon_on_any_node() {
    let readings = vec![StoredReading { ticks: 500, value: "90".to_owned() }];
    let bound = TableBound { horizon: 2500, counters: [LastReadings { readings }].into() };
    let bounds =
        Arc::new(ScanBounds { tables: [("a".into(), bound)].into(), ..ScanBounds::within(TimeRange::ALL) });
    for (layout, is_foreign) in [(Layout::Local, false), (Layout::Remote, false), (Layout::Remote, true)] {
        let mut store = meters();
        store.distribute(layout);
        if is_foreign {
            store.cluster().state.is_foreign.store(true, Ordering::Relaxed);
            // The refusal of the first plan tells the encoding.
            store.query("SELECT v FROM m").ok();
        }
        for (filter, expected) in [("", 34), ("WHERE ts >= 2000", 34), ("WHERE ts >= 4000", 12)] {
            let sql = format!("SELECT CONSUMPTION(v, 50) FROM m {filter}");
            let Ok(Statement::Query(query)) = store.parse(&sql) else { panic!("not a query: {sql}") };
            let (relations, session) = (store.relations(&query).unwrap(), store.session.clone());
            let request =
                QueryRequest { query: *query, relations, session, bounds: Some(Arc::clone(&bounds)) };
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            let batches =
                runtime.block_on(async { store.engine.answer(request).await?.collect().await }).unwrap();
            let total = batches[0].column(0).as_primitive::<Int64Type>().value(0);
            assert_eq!(total, expected, "{layout:?} {is_foreign}: {sql}");
        }
    }
}

#[test]
fn a_node_of_the_previous_release_gets_only_what_it_knows() {
    let mut store = meters();
    store.distribute(Layout::Remote);
    *store.cluster().state.withheld.lock().unwrap() = vec!["consumption", "counter_event"];
    for (call, is_sent) in [("INCREASE(v)", true), ("CONSUMPTION(v, 50)", false), ("COUNTER_EVENT(v)", false)]
    {
        let plan = store.explain(&format!("SELECT {call} FROM m")).join("\n");
        assert_eq!(plan.contains("Network"), is_sent, "{plan}");
    }
    assert_eq!(small_drop(&store, "SELECT INCREASE(v) FROM m"), None);
}
