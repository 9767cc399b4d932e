//! Standard SQL from text to rows, with local and with remote scans.
//!
//! The cases are in `standard/*.sql`. Each is a query, a line `----`, and the expected rows or `error CODE: text`.

mod limits;
mod plan_cache;
mod plans;
mod pushdown;
mod results;
mod typed_parameters;

use arrow::util::display::array_value_to_string;
use model::{DataType, Zone, format_wall_clock};

use crate::store::{Answer, Layout, Store};

const SCHEMA: &[&str] = &[
    "CREATE STABLE meters (ts TIMESTAMP, current FLOAT, voltage INT) TAGS (location VARCHAR(24), group_id INT)",
    "CREATE TABLE d1 USING meters TAGS ('Hamburg', 1) d2 USING meters TAGS ('Bremen', 2)",
    "INSERT INTO d1 VALUES ('2024-01-01 00:00:00', 10.5, 219) ('2024-01-01 00:00:10', 12.5, 221)
                           ('2024-01-01 01:30:00', NULL, 221) ('2024-01-02 00:00:00', 14, NULL)
                 d2 VALUES ('2024-01-01 00:00:00', 8, 220) ('2024-01-01 00:00:15', 9.5, 223)",
    "CREATE TABLE staff (ts TIMESTAMP, id INT, boss INT, `Name` NCHAR(8))",
    "INSERT INTO staff VALUES (1700000000001, 1, NULL, 'Ada') (1700000000002, 2, 1, 'Bo')
                              (1700000000003, 3, 1, 'Cy') (1700000000004, 4, 3, 'Di')",
    "CREATE STABLE kinds (ts TIMESTAMP, u INT UNSIGNED, big BIGINT UNSIGNED, price DECIMAL(10,2), raw VARBINARY(4),
                          seen TIMESTAMP) TAGS (since TIMESTAMP)",
    "INSERT INTO k1 USING kinds TAGS ('2020-01-01 00:00:00')
     VALUES ('2024-03-30 02:30:00', 1, 18446744073709551615, 19.99, 'ab', '2024-03-31 12:00:00')
            ('2500-01-01 00:00:00', 2, 7, 0.01, NULL, NULL)",
    "CREATE TABLE t (ts TIMESTAMP, k INT, g INT, c DECIMAL(10,2), v INT, f FLOAT, d DOUBLE, flag BOOL, s VARCHAR(20))",
    "INSERT INTO t VALUES ('2024-01-10T00:00:00.700Z', 1, 1, 2.50, 1, 10.3, 1.005, true, 'a')
                          ('2024-01-20T00:00:00Z', 2, 2, 3.49, NULL, -2.5, 2.5, false, '12')
                          ('2024-01-30T00:00:00Z', 3, 1, 4.00, 5, NULL, NULL, NULL, NULL)",
    "CREATE TABLE u (ts TIMESTAMP, k INT, g INT, v INT)",
    "INSERT INTO u VALUES ('2024-02-01T00:00:00Z', 1, 1, 1) ('2024-02-02T01:00:00Z', 2, 1, NULL)
                          ('2024-02-03T02:00:00Z', 3, 2, 5) ('2024-02-04T03:00:00Z', 4, NULL, 5)
                          ('2024-02-05T04:00:00Z', 5, 3, 2) ('2024-02-06T05:00:00Z', 6, 1, 1)
                          ('2024-02-07T06:00:00Z', 7, NULL, NULL)",
    "CREATE DATABASE nano PRECISION 'ns' KEEP 36500",
    "CREATE TABLE nano.t (ts TIMESTAMP, v INT)",
    "INSERT INTO nano.t VALUES ('2024-01-01 00:00:00.000000001', 1) ('2024-01-01 00:00:10', 2)",
    "CREATE DATABASE micro PRECISION 'us' KEEP 36500",
    "CREATE TABLE micro.t (ts TIMESTAMP, v INT)",
    "INSERT INTO micro.t VALUES ('2024-01-01 00:00:00.000001', 1)",
];

fn store(zone: &str, layout: Layout) -> Store {
    let mut store = Store::with(zone, SCHEMA).standard();
    store.distribute(layout);
    store
}

/// One line for each row. Timestamps are local times without trailing zeros.
fn lines(answer: &Answer, zone: Zone) -> String {
    let mut lines = Vec::new();
    for batch in &answer.batches {
        for row in 0..batch.num_rows() {
            let cells = batch.columns().iter().zip(&answer.columns).map(|(array, column)| {
                assert_eq!(*array.data_type(), column.data_type.arrow(column.precision), "{}", column.name);
                if array.is_null(row) {
                    return "NULL".to_owned();
                }
                if column.data_type != DataType::Timestamp {
                    return array_value_to_string(array, row).unwrap();
                }
                let ticks = arrow::compute::cast(array, &arrow_schema::DataType::Int64).unwrap();
                let ticks = array_value_to_string(&ticks, row).unwrap().parse().unwrap();
                let text = format_wall_clock(ticks, column.precision, zone).replace('T', " ");
                let local = text.strip_suffix('Z').unwrap_or_else(|| &text[..text.len() - "+00:00".len()]);
                local.trim_end_matches('0').trim_end_matches('.').to_owned()
            });
            lines.push(cells.collect::<Vec<_>>().join("|"));
        }
    }
    lines.join("\n")
}

fn check(zone: &str, layout: Layout, file: &str) {
    let path = format!("{}/tests/dialect/standard/{file}.sql", env!("CARGO_MANIFEST_DIR"));
    let cases = std::fs::read_to_string(path).unwrap();
    let store = store(zone, layout);
    let mut failures = Vec::new();
    for case in cases.split("\n\n") {
        let (sql, expected) = case.split_once("\n----").unwrap_or_else(|| panic!("no answer: {case}"));
        let query::ast::Statement::Query(query) =
            store.parse(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))
        else {
            panic!("not a query: {sql}")
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let answer = runtime.block_on(async {
            let (relations, session) = (store.relations(&query)?, store.session.clone());
            let stream = store
                .engine
                .answer(query::engine::QueryRequest { query: *query, relations, session, bounds: None })
                .await?;
            Ok::<_, model::Error>(Answer {
                columns: stream.columns.clone(),
                batches: stream.collect().await?,
            })
        });
        let actual = match answer {
            Ok(answer) => lines(&answer, store.session.zone),
            Err(error) => {
                let place = error.place().map(|place| format!(" at {}", place.column)).unwrap_or_default();
                format!("error {:?}{place}: {}; {}", error.code(), error.message(), error.help())
            }
        };
        let is_expected =
            match expected.trim().split_once(": ").filter(|_| expected.trim().starts_with("error ")) {
                Some((code, part)) => {
                    let has_jargon =
                        ["DataFusion", "Utf8", "Int64", "Arrow"].iter().any(|word| actual.contains(word));
                    actual.starts_with(code) && actual.contains(part) && !has_jargon
                }
                None => actual == expected.trim(),
            };
        if !is_expected {
            failures.push(format!("{sql}\nexpected: {}\nactual: {actual}", expected.trim()));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

macro_rules! cases {
    ($($name:ident in $zone:literal;)*) => {$(
        mod $name {
            #[test]
            fn local() {
                super::check($zone, super::Layout::Local, stringify!($name));
            }

            #[test]
            fn remote() {
                super::check($zone, super::Layout::Remote, stringify!($name));
            }
        }
    )*};
}

cases! {
    everyday in "UTC";
    joins in "UTC";
    subqueries in "UTC";
    values in "+05:30";
    time in "Europe/Berlin";
    time_types in "Europe/Berlin";
    sum_quotients in "UTC";
    lateral in "UTC";
    errors in "UTC";
    correlated in "UTC";
    optimizer in "UTC";
    casts in "Europe/Berlin";
    intervals in "Europe/Berlin";
    frames in "Europe/Berlin";
    timescale in "UTC";
    repeated_hour in "America/New_York";
}

/// The dialect shares the optimizer's rules for these conditions.
#[test]
fn lists_are_not_merged_in_the_dialect() {
    let store = Store::with("UTC", SCHEMA);
    let answer = store.query("SELECT k FROM t WHERE v NOT IN (1, 2) OR v NOT IN (3, 4)").unwrap();
    assert_eq!(lines(&answer, Zone::UTC), "1\n3");
}
