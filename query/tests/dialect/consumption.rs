//! CONSUMPTION and COUNTER_EVENT in both SQL modes, and tables that are not one counter each.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arrow::array::AsArray as _;
use arrow::datatypes::Int64Type;
use model::horizon::{LastReadings, StoredReading};
use model::{ClusterLevel, Code, NEWER_NAMES, SqlDialect};
use query::ast::Statement;
use query::engine::QueryRequest;
use query::operator::steps::Findings;
use query::source::{ScanBounds, TableBound, TimeRange};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::acceptance::{answer, refused};
use crate::meter::Meter;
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

/// Each case has the minutes between readings, the readings, the limit, INCREASE and CONSUMPTION, and the events. `+n`
/// stands for so many missing readings.
#[test]
fn readings_with_each_fault() {
    for (minutes, readings, limit, totals, events) in [
        (60, "82600.7 82609.1 82609.0 82617.5", 50, ["16.8", "16.8"], "dip"),
        (60, "1000 1010 0 1030", 50, ["1040", "30"], "zero"),
        (60, "1000 1010 99999 1030", 50, ["100029", "30"], "jump return"),
        (60, "82600 82610 12000 12010", 50, ["12020", "20"], "jump"),
        (60, "1000 1010 5 15", 50, ["25", "25"], "reset"),
        (60, "1000 1010 1010 1010 1010 1130", 50, ["130", "130"], ""),
        (60, "1000 1010 65535 65535 1030", 50, ["65565", "30"], "jump return"),
        (15, "5000 5010 3340 0 1680 5050 5060", 50, ["8410", "60"], "jump zero jump return"),
        (60, "1000 1010 700 705 1040", 50, ["1050", "40"], "jump return"),
        (60, "1000 1010 65535 99999 1040", 50, ["100039", "40"], "jump jump return"),
        (60, "1000 1010 1090 1100", 50, ["100", "100"], "return"),
        (60, "1000 1015 1030 1045", 10, ["45", "45"], "jump jump fast"),
        (
            60,
            "0 200 400 600 800 1000 1200 1400 1600",
            50,
            ["1600", "1600"],
            "jump jump jump jump jump jump jump fast",
        ),
        (15, "1000 9000 12000 15000 15010", 50, ["14010", "10"], "jump jump jump"),
        (60, "0 500000 500200 500400", 50, ["500400", "400"], "jump jump fast"),
        (60, "111 112 +96 20 21", 4, ["22", "22"], "reset"),
        (60, "400 483 310 340", 1000, ["423", "113"], "jump"),
        (60, "120 122 120 121", 4, ["1", "1"], "dip"),
    ] {
        let (mut insert, mut time) = ("INSERT INTO t VALUES".to_owned(), T);
        for x in readings.split(' ') {
            let missing = x.strip_prefix('+').map(|count| count.parse::<i64>().unwrap());
            insert.extend(missing.is_none().then(|| format!(" ({time}, {x}, {x})")));
            time += missing.unwrap_or(1) * minutes * MINUTE_MS;
        }
        let mut store =
            Store::with("UTC", &["CREATE TABLE t (ts TIMESTAMP, d DOUBLE, n DECIMAL(9,1))", &insert]);
        for (dialect, x) in MODES.into_iter().flat_map(|dialect| [(dialect, "d"), (dialect, "n")]) {
            store.dialect = dialect;
            let found = cells(&store, &format!("SELECT INCREASE({x}), CONSUMPTION({x}, {limit}) FROM t"));
            assert_eq!(found, [totals], "{readings} of {x} in {dialect:?}");
            let call = format!("COUNTER_EVENT({x}, {limit})");
            let found = cells(&store, &format!("SELECT {call} FROM t WHERE {call} IS NOT NULL ORDER BY ts"));
            assert_eq!(found.concat().join(" "), events, "{readings} of {x} in {dialect:?}");
        }
    }
}

/// Meters with faults, whose columns `i`, `d` and `n` have the same readings. Also returns the minute of each row, and
/// what [`answers_equal_a_model`] selects of it.
fn faulty_meters(seed: u64) -> (Store, Vec<(i64, Vec<String>)>) {
    let mut rng = StdRng::seed_from_u64(seed);
    let create = "CREATE STABLE m (ts TIMESTAMP, k INT, i INT, d DOUBLE, n DECIMAL(9,1)) TAGS (no INT)";
    let (mut store, mut expected) = (Store::with("UTC", &[create]), Vec::new());
    // The first value, the largest rise, and how rare faults are. The last two are faster than the limit.
    let meters = [
        (0_i64, 40_i64, 24_u32),
        (1_000, 40, 24),
        (80_000, 40, 90),
        (-300, 40, 24),
        (500_000, 900, 90),
        (0, 900, 200),
    ];
    for (table, (mut meter, rise_max, rarity)) in meters.into_iter().enumerate() {
        store.run(&format!("CREATE TABLE t{table} USING m TAGS ({table})")).unwrap();
        let (mut minute, mut shown, mut last) = (0_i64, meter, None::<i64>);
        let (mut model, mut insert) = (Meter::new(LIMIT), format!("INSERT INTO t{table} VALUES"));
        for _ in 0..200 {
            let pause_max: i64 = if rng.random_bool(0.05) { 1_200 } else { 90 };
            minute += rng.random_range(1..pause_max);
            let fault = rng.random_range(0..rarity);
            meter = match fault {
                0 => rng.random_range(0..20),
                1 => rng.random_range(0..5_000),
                _ => meter + rng.random_range(0..rise_max),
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

            let stepped = value.and_then(|value| model.step(minute, value));
            let amount = stepped.map(|(amount, _)| amount.to_string()).unwrap_or_default();
            let event = stepped.map_or("", |(_, event)| event);
            let is_reset = |(value, last): (i64, i64)| value < last && 10 * (last - value) >= last;
            let reset = if value.zip(last).is_some_and(is_reset) { "reset" } else { "" };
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
        [(1, 3, Layout::Local), (3, 1_000, Layout::Mixed), (4, 17, Layout::Remote)]
    {
        let (mut store, all) = faulty_meters(seed);
        events.extend(all.iter().map(|(_, row)| row[5].clone()));
        store.set_batch_rows(batch_rows);
        store.distribute(layout);
        if layout == Layout::Remote {
            *store.cluster().state.withheld.lock().unwrap() = vec!["consumption", "counter_event"];
        }
        for (hour, dialect) in [0_i64, 47, 140, 190].into_iter().zip(MODES.into_iter().cycle()) {
            store.dialect = dialect;
            let first = format!("'2024-01-{:02} {:02}:00:00'", 1 + hour / 24, hour % 24);
            let sql =
                format!("SELECT no, k, {calls} FROM m WHERE ts >= {first} GROUP BY no, k ORDER BY 1, 2");
            let expected = all.iter().filter(|(minute, _)| *minute > hour * 60).map(|(_, row)| row.clone());
            assert_eq!(cells(&store, &sql), Vec::from_iter(expected), "seed {seed} in {dialect:?}: {sql}");
        }
    }
    assert_eq!(Vec::from_iter(events), ["", "dip", "fast", "jump", "reset", "return", "zero"]);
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
    answer(&store, counts, json!([[1, 1, 20], [2, 0, 4], [3, 0, null]]));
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

/// What a query has found once it is complete. That of a stream has bounds.
fn findings(store: &Store, sql: &str, is_stream: bool) -> Arc<Findings> {
    let Ok(Statement::Query(query)) = store.parse(sql) else { panic!("not a query: {sql}") };
    let (relations, session) = (store.relations(&query).unwrap(), store.session.clone());
    let bounds = is_stream.then(|| Arc::new(ScanBounds::within(TimeRange::ALL)));
    let request = QueryRequest { query: *query, relations, session, bounds };
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
        let stream = store.engine.answer(request).await.unwrap();
        let findings = Arc::clone(&stream.findings);
        stream.collect().await.unwrap();
        findings
    })
}

#[test]
fn a_table_with_several_meters_fails_a_query_and_is_noted_for_a_stream() {
    // In `turns`, two meters take turns, and `one` is a single meter that is far above its limit.
    let turns = (0..70)
        .map(|n| format!("({}, {}, {}, {})", n * 1_000, n % 2, 5_000 + n % 2 * 4_000 + n, 5_000 + n * 90));
    for (layout, dialect) in [Layout::Local, Layout::Remote].into_iter().zip(MODES) {
        let mut store = Store::with(
            "UTC",
            &[
                "CREATE TABLE keyed (ts TIMESTAMP, device INT PRIMARY KEY, v INT, w INT)",
                "INSERT INTO keyed VALUES (1000, 1, 5, 5) (3000, 1, 8, NULL) (3000, 2, 11, 7)",
                "CREATE TABLE plain (ts TIMESTAMP, device INT, turns INT, one INT)",
                &format!("INSERT INTO plain VALUES {}", String::from_iter(turns.clone())),
            ],
        );
        store.set_batch_rows(2);
        store.distribute(layout);
        store.dialect = dialect;
        for (sql, is_mixed) in [
            ("SELECT INCREASE(v) FROM keyed", true),
            ("SELECT RATE(v) FROM keyed", true),
            ("SELECT device, INCREASE(w) FROM keyed GROUP BY 1", true),
            ("SELECT INCREASE(w) FROM keyed", false),
            ("SELECT INCREASE(v) FROM keyed WHERE device = 1", false),
            ("SELECT COUNTER_EVENT(v, 50) FROM keyed", false),
            ("SELECT device, CONSUMPTION(turns, 50) FROM plain GROUP BY device", true),
            ("SELECT device, CONSUMPTION(one, 50) FROM plain GROUP BY device", false),
            ("SELECT CONSUMPTION(turns, 50) FROM plain", false),
        ] {
            let error = store.query(sql).err();
            assert_eq!(error.is_some(), is_mixed, "{sql}: {error:?}");
            assert!(error.is_none_or(|error| error.help().contains("as a tag")), "{sql}");
            assert_eq!(findings(&store, sql, true).mixture().is_some(), is_mixed, "{layout:?}: {sql}");
        }
    }
}

#[test]
fn a_query_learns_of_a_counter_that_goes_on_in_another_table() {
    for (layout, dialect) in [Layout::Local, Layout::Remote].into_iter().zip(MODES) {
        // Meter 1 has got a new firmware, 2 was exchanged, and the tables of 3 overlap.
        let mut store = Store::with(
            "UTC",
            &[
                "CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (meter INT, firmware INT)",
                "CREATE TABLE a USING m TAGS (1, 1) b USING m TAGS (1, 2) c USING m TAGS (2, 1) \
                 d USING m TAGS (2, 2) e USING m TAGS (3, 1) f USING m TAGS (3, 2)",
                "INSERT INTO a VALUES (1000, 1000) (2000, 1010) b VALUES (3000, 1020) (4000, 1030) \
                 c VALUES (1000, 5000) (2000, 5010) d VALUES (3000, 12) (4000, 20) \
                 e VALUES (1000, 700) (3000, 710) f VALUES (3000, 715) (4000, 720)",
            ],
        );
        store.set_batch_rows(1);
        store.distribute(layout);
        store.dialect = dialect;
        for (rest, is_found) in [
            ("", true),
            ("GROUP BY meter", true),
            ("WHERE meter > 1 GROUP BY meter", false),
            ("GROUP BY meter, firmware", false),
            ("GROUP BY tbname", false),
        ] {
            for call in ["CONSUMPTION(v, 50)", "INCREASE(v)"] {
                let sql = format!("SELECT {call} FROM m {rest}");
                assert_eq!(findings(&store, &sql, false).has_handover(), is_found, "{layout:?}: {sql}");
            }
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
        for (filter, expected) in [("", 34), ("WHERE ts >= 1500", 34), ("WHERE ts >= 4000", 12)] {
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
fn a_node_of_the_previous_release_computes_no_steps() {
    let mut store = meters();
    store.distribute(Layout::Remote);
    *store.cluster().state.withheld.lock().unwrap() = NEWER_NAMES.withheld_in_plans(ClusterLevel::PREVIOUS);
    for call in ["SUM(v)", "INCREASE(v)", "RATE(v)", "CONSUMPTION(v, 50)", "COUNTER_EVENT(v)"] {
        let plan = store.explain(&format!("SELECT {call} FROM m")).join("\n");
        assert_eq!(plan.contains("Network"), call == "SUM(v)", "{plan}");
    }
}
