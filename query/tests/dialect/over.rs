//! Window functions with OVER.

use model::{Code, DataType};
use query::engine::{Engine, EngineSettings};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::acceptance::{answer, refused};
use crate::oracle::rows;
use crate::store::{Layout, Store};

const SCHEMA: [&str; 2] = [
    "CREATE STABLE s (ts TIMESTAMP, v INT, d DOUBLE, t VARCHAR(4)) TAGS (g INT)",
    "CREATE TABLE a USING s TAGS (1) b USING s TAGS (2) e USING s TAGS (3)",
];

fn store() -> Store {
    let a = "INSERT INTO a VALUES (1000,3,1e100,'x') (2000,NULL,1,NULL) (3000,3,2,'y') (20000,1,4,'z')";
    Store::with("UTC", &[SCHEMA[0], SCHEMA[1], a, "INSERT INTO b VALUES (1500,7,0.5,'w')"])
}

/// Asserts the values of one expression over the rows of `a`.
#[track_caller]
fn column(store: &Store, expr: &str, expected: &Json) {
    let expected: Vec<Json> = expected.as_array().unwrap().iter().map(|value| json!([value])).collect();
    answer(store, &format!("SELECT {expr} FROM a"), json!(expected));
}

#[test]
fn ranking_puts_null_lowest() {
    let s = store();
    column(&s, "row_number() OVER (ORDER BY v)", &json!([3, 1, 4, 2]));
    column(&s, "rank() OVER (ORDER BY v DESC)", &json!([1, 4, 1, 3]));
    column(&s, "dense_rank() OVER (ORDER BY v NULLS LAST)", &json!([2, 3, 2, 1]));
    column(&s, "percent_rank() OVER (ORDER BY v) * 3", &json!([2.0, 0.0, 2.0, 1.0]));
    column(&s, "cume_dist() OVER (ORDER BY v)", &json!([1.0, 0.25, 1.0, 0.5]));
    column(&s, "rank() OVER (PARTITION BY v ORDER BY v, 1)", &json!([1, 1, 1, 1]));
}

#[test]
fn negative_zero_is_a_peer_of_zero() {
    let s = Store::with("UTC", &[SCHEMA[0], SCHEMA[1], "INSERT INTO a (ts, d) VALUES (1,0.0) (2,-0.0)"]);
    answer(
        &s,
        "SELECT rank() OVER (ORDER BY d), count(*) OVER (PARTITION BY d) FROM a",
        json!([[1, 2], [1, 2]]),
    );
}

#[test]
fn value_functions_read_other_rows() {
    let s = store();
    column(&s, "lag(t) OVER (ORDER BY ts)", &json!([null, "x", null, "y"]));
    column(&s, "lag(v, 1, -1) OVER (ORDER BY ts)", &json!([-1, 3, null, 3]));
    column(&s, "lead(v, 9223372036854775807, g) OVER (ORDER BY ts)", &json!([1, 1, 1, 1]));
    column(&s, "lead(v, 0) OVER (ORDER BY ts)", &json!([3, null, 3, 1]));
    column(&s, "lag(NULL) OVER (ORDER BY ts)", &json!([null, null, null, null]));
    column(&s, "lag(tbname) OVER (ORDER BY ts DESC)", &json!(["a", "a", "a", null]));
    column(&s, "nth_value(t, 3) OVER (ORDER BY ts)", &json!([null, null, "y", "y"]));
    column(&s, "last(t) OVER (ORDER BY ts)", &json!(["x", "x", "y", "z"]));
    column(&s, "last_row(t) OVER (ORDER BY ts)", &json!(["x", null, "y", "z"]));
    column(&s, "first(t) OVER (ORDER BY ts DESC)", &json!(["x", "y", "y", "z"]));
}

#[test]
fn frames_count_rows_values_and_time() {
    let s = store();
    column(&s, "sum(v) OVER ()", &json!([7, 7, 7, 7]));
    column(&s, "count(*) OVER (ORDER BY v)", &json!([4, 1, 4, 2]));
    column(
        &s,
        "count(*) OVER (ORDER BY ts RANGE BETWEEN 10s PRECEDING AND CURRENT ROW)",
        &json!([1, 2, 3, 1]),
    );
    column(
        &s,
        "count(*) OVER (ORDER BY v RANGE BETWEEN 2.5 PRECEDING AND 1 PRECEDING)",
        &json!([1, 1, 1, 0]),
    );
    column(&s, "max(t) OVER (ROWS BETWEEN 1 PRECEDING AND CURRENT ROW)", &json!(["x", "x", "y", "z"]));
    column(&s, "sum(d) OVER (ROWS BETWEEN 1 PRECEDING AND CURRENT ROW)", &json!([1e100, 1e100, 3.0, 6.0]));
    column(&s, "sum(NULL) OVER ()", &json!([null, null, null, null]));
    let huge = "9223372036854775807";
    for unit in ["ROWS", "RANGE"] {
        let frame = format!("{unit} BETWEEN {huge} PRECEDING AND {huge} FOLLOWING");
        column(&s, &format!("count(*) OVER (ORDER BY g {frame})"), &json!([4, 4, 4, 4]));
    }
    answer(&s, "SELECT sum(v) OVER (), rank() OVER (ORDER BY v) FROM e", json!([]));
    answer(&s, "SELECT count(*) OVER ()", json!([[1]]));
}

#[test]
fn results_have_the_types_of_the_dialect() {
    let sql = "SELECT rank() OVER w, sum(v) OVER w, avg(v) OVER w, min(v) OVER w, lag(t) OVER w FROM a \
               WINDOW w AS (ORDER BY ts)";
    let types: Vec<_> = store().query(sql).unwrap().columns.iter().map(|column| column.data_type).collect();
    assert_eq!(
        types,
        [DataType::BigInt, DataType::BigInt, DataType::Double, DataType::Int, DataType::Varchar(4)]
    );
}

#[test]
fn every_type_can_be_a_key_and_an_argument() {
    let s = Store::with(
        "UTC",
        &[
            "CREATE TABLE n (ts TIMESTAMP, b BOOL, l BIGINT, u BIGINT UNSIGNED, f FLOAT, c DECIMAL(9,2), \
             w DECIMAL(38,2), x NCHAR(2), y VARBINARY(2))",
            "INSERT INTO n VALUES (1,true,9223372036854775807,1,1,1.5,1.5,'b','b') (2,false,1,0,0,0.25,0.25,'a','a')",
        ],
    );
    for name in ["b", "l", "u", "f", "c", "w", "x", "y"] {
        let window = format!("OVER (ORDER BY {name})");
        let sql = format!(
            "SELECT count(*) {window}, lag({name}, 1, {name}) {window} = last({name}) {window}, \
             count({name}) OVER (PARTITION BY {name}) FROM n"
        );
        answer(&s, &sql, json!([[2, true, 1], [1, true, 1]]));
    }
    let sql = "SELECT sum(c) OVER r, sum(w) OVER r, avg(c) OVER r > 1, sum(u) OVER r, max(f) OVER r, min(y) OVER r = 'a' \
               FROM n WINDOW r AS (ROWS BETWEEN 1 PRECEDING AND CURRENT ROW)";
    answer(&s, sql, json!([["1.50", "1.50", true, 1, 1.0, false], ["1.75", "1.75", false, 1, 1.0, true]]));
    refused(&s, "SELECT sum(l) OVER () FROM n", Code::FunctionFailed);
}

#[test]
fn windows_see_the_groups_that_pass_having() {
    let s = store();
    let sql = "SELECT g, rank() OVER (ORDER BY count(*)), sum(sum(v)) OVER () FROM s GROUP BY g";
    answer(&s, &format!("{sql} HAVING count(*) > 0 ORDER BY g"), json!([[1, 2, 14], [2, 1, 14]]));
    answer(&s, &format!("{sql} HAVING count(*) > 1"), json!([[1, 1, 7]]));
    let sql = "SELECT count(*) - lag(count(*)) OVER (ORDER BY _wstart) FROM s INTERVAL(10s)";
    answer(&s, sql, json!([[null], [-3.0]]));
}

#[test]
fn outer_filters_and_limits_apply_after_the_window() {
    let s = store();
    let latest = "SELECT *, row_number() OVER (PARTITION BY tbname ORDER BY ts DESC) n FROM s";
    answer(&s, &format!("SELECT t FROM ({latest}) WHERE n = 1 ORDER BY t"), json!([["w"], ["z"]]));
    answer(&s, "SELECT n FROM (SELECT ts, count(*) OVER () n FROM a) WHERE ts > 3000", json!([[4]]));
    answer(&s, "SELECT count(*) OVER () FROM a WHERE ts > 1000 LIMIT 1", json!([[3]]));
    answer(&s, "SELECT t FROM a ORDER BY row_number() OVER (ORDER BY d) DESC LIMIT 2", json!([["x"], ["z"]]));
}

#[test]
fn invalid_windows_are_refused() {
    let s = store();
    for expr in [
        "rank() OVER ()",
        "lag(v) OVER (PARTITION BY g)",
        "sum(v) OVER (ORDER BY ts ROWS BETWEEN 1 PRECEDING AND 2 PRECEDING)",
        "sum(v) OVER (ORDER BY ts ROWS BETWEEN 1 FOLLOWING AND CURRENT ROW)",
        "sum(v) OVER (ORDER BY ts ROWS BETWEEN 1s PRECEDING AND CURRENT ROW)",
        "sum(v) OVER (ORDER BY ts RANGE BETWEEN 1n PRECEDING AND CURRENT ROW)",
        "sum(v) OVER (ORDER BY v RANGE BETWEEN 1s PRECEDING AND CURRENT ROW)",
        "sum(v) OVER (ORDER BY t RANGE BETWEEN 1 PRECEDING AND CURRENT ROW)",
        "sum(v) OVER (ORDER BY v, ts RANGE BETWEEN 1 PRECEDING AND CURRENT ROW)",
    ] {
        refused(&s, &format!("SELECT {expr} FROM a"), Code::InvalidUsage);
    }
    refused(&s, "SELECT sum(t) OVER () FROM a", Code::ParameterType);
    refused(&s, "SELECT nth_value(v, 0) OVER (ORDER BY ts) FROM a", Code::ParameterRange);
    for sql in [
        "SELECT abs(v) OVER () FROM a",
        "SELECT top(v, 2), count(*) OVER () FROM a",
        "SELECT g, rank() OVER (ORDER BY g) FROM s GROUP BY g HAVING rank() OVER (ORDER BY g) = 1",
        "SELECT v FROM a WHERE rank() OVER (ORDER BY v) = 1",
        "SELECT sum(rank() OVER (ORDER BY v)) FROM a",
        "SELECT sum(rank() OVER (ORDER BY v)) OVER () FROM a",
        "SELECT sum(v) OVER (), count(*) FROM a",
    ] {
        assert_ne!(s.query(sql).unwrap_err().code(), Code::Internal, "{sql}");
    }
}

#[test]
fn only_buffered_rows_count_against_the_memory_budget() {
    let values: String = (0..6000).map(|ts| format!("({ts},{ts})")).collect();
    let insert = format!("INSERT INTO n VALUES {values}");
    let mut s = Store::with("UTC", &["CREATE TABLE n (ts TIMESTAMP, v INT)", &insert]);
    s.set_batch_rows(100);
    s.engine = Engine::new(&EngineSettings { parallelism: 1, memory_bytes: 200 << 10 }).unwrap();
    let sql = |window| format!("SELECT max(n) FROM (SELECT count(v) OVER ({window}) n FROM n)");
    answer(&s, &sql("ORDER BY ts RANGE BETWEEN 9a PRECEDING AND CURRENT ROW"), json!([[10]]));
    refused(&s, &sql(""), Code::OutOfMemory);
    assert_eq!(s.engine.memory_used_bytes(), 0);
}

/// The results of `FUNCTIONS` over the values of one frame.
fn reference(frame: &[Option<i64>]) -> Json {
    let values: Vec<i64> = frame.iter().flatten().copied().collect();
    let mut sorted = values.clone();
    sorted.sort_unstable();
    let (count, sum) = (values.len(), values.iter().copied().reduce(|a, b| a + b));
    let median = sum.map(|_| (sorted[(count - 1) / 2] + sorted[count / 2]) as f64 / 2.0);
    let (double, average) = (sum.map(|sum| sum as f64), sum.map(|sum| sum as f64 / count as f64));
    let (min, max, first, last) = (sorted.first(), sorted.last(), values.first(), values.last());
    json!([
        count,
        sum,
        double,
        average,
        min,
        max,
        median,
        first,
        last,
        frame.first(),
        frame.get(1),
        frame.last()
    ])
}

const FUNCTIONS: &str = "count(v) OVER w, sum(v) OVER w, sum(d) OVER w, avg(d) OVER w, min(v) OVER w, max(v) OVER w, \
    percentile(v, 50) OVER w, first(v) OVER w, last(v) OVER w, first_value(v) OVER w, nth_value(v, 2) OVER w, \
    last_value(v) OVER w";

fn frames_match_a_plain_loop(unit: &str, layout: Layout) {
    let mut random = StdRng::seed_from_u64(20);
    let mut s = Store::with("UTC", &SCHEMA);
    let tables = ["a", "b"].map(|name| {
        let mut ts = 100;
        let table = (0..25).map(|_| {
            ts += random.random_range(1..5_i64);
            (ts, random.random_bool(0.6).then(|| random.random_range(-9..9_i64)))
        });
        let table: Vec<_> = table.collect();
        for (ts, v) in &table {
            s.run(&format!("INSERT INTO {name} VALUES ({ts},{0},{0},NULL)", json!(v))).unwrap();
        }
        table
    });
    s.set_batch_rows(3);
    s.distribute(layout);
    let bound = |offset: i64| match offset {
        -999 => "UNBOUNDED PRECEDING".to_owned(),
        999 => "UNBOUNDED FOLLOWING".to_owned(),
        0 => "CURRENT ROW".to_owned(),
        ..0 => format!("{} PRECEDING", -offset),
        _ => format!("{offset} FOLLOWING"),
    };
    for (start, end) in
        [(-999, 0), (-999, -2), (-999, 2), (-3, 0), (-4, -2), (-1, 2), (2, 3), (0, 0), (1, 999)]
    {
        let frame = format!("ORDER BY ts {unit} BETWEEN {} AND {}", bound(start), bound(end));
        let expected = tables.iter().flat_map(|table| {
            let position = move |row: usize| if unit == "ROWS" { row as i64 } else { table[row].0 };
            (0..table.len()).map(move |row| {
                let inside = |other: &usize| (start..=end).contains(&(position(*other) - position(row)));
                reference(&(0..table.len()).filter(inside).map(|other| table[other].1).collect::<Vec<_>>())
            })
        });
        let expected: Vec<Json> = expected.collect();
        // One table arrives in small batches. Several are sorted first.
        let (sql, count) = match layout {
            Layout::Local => (format!("SELECT {FUNCTIONS} FROM a WINDOW w AS ({frame})"), 25),
            _ => (
                format!("SELECT {FUNCTIONS} FROM s WINDOW w AS (PARTITION BY tbname {frame}) ORDER BY g, ts"),
                50,
            ),
        };
        let got = rows(&s.query(&sql).unwrap_or_else(|error| panic!("{sql}: {error}")));
        assert_eq!(got.len(), count, "{frame}");
        for (row, (got, expected)) in got.iter().zip(&expected).enumerate() {
            assert_eq!(json!(got).to_string(), expected.to_string(), "{frame}: row={row}");
        }
        // Without the other functions, most frames have their own operator.
        let (simple, _) = FUNCTIONS.split_once(", percentile").unwrap();
        let alone = rows(&s.query(&sql.replace(FUNCTIONS, simple)).unwrap());
        assert_eq!(json!(alone), json!(got.iter().map(|row| &row[..6]).collect::<Vec<_>>()), "{frame}");
    }
}

#[test]
fn rows_frames_match_a_plain_loop() {
    frames_match_a_plain_loop("ROWS", Layout::Local);
    frames_match_a_plain_loop("ROWS", Layout::Remote);
}

#[test]
fn range_frames_match_a_plain_loop() {
    frames_match_a_plain_loop("RANGE", Layout::Local);
    frames_match_a_plain_loop("RANGE", Layout::Remote);
}
