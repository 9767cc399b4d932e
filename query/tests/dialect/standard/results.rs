//! The names and types of result columns.

use model::{DataType, Precision, VARCHAR_BYTES_MAX, Zone};
use query::ast::Statement;

use super::store;
use crate::store::Layout;

#[test]
fn columns_are_named_as_in_postgresql() {
    let sql = r#"SELECT m.location, count(*), AVG(voltage), avg(voltage), 1 + 1, group_id::text, 1::int,
                        CASE WHEN true THEN 1 END, now(), max(ts) AS "Last", min(ts) AS First
                 FROM meters m GROUP BY location, group_id"#;
    let answer = store("UTC", Layout::Local).query(sql).unwrap();
    let names: Vec<_> = answer.columns.iter().map(|column| column.name.as_str()).collect();
    let expected =
        ["location", "count", "avg", "avg", "?column?", "group_id", "int4", "case", "now", "Last", "first"];
    assert_eq!(names, expected);
}

#[test]
fn unchanged_columns_keep_their_declared_types() {
    let sql = r#"WITH s AS (SELECT DISTINCT "Name" AS n FROM staff)
                 SELECT n, raw, price, upper(n), k.ts::date FROM s, kinds k ORDER BY u LIMIT 1"#;
    let answer = store("UTC", Layout::Local).query(sql).unwrap();
    let types: Vec<_> = answer.columns.iter().map(|column| column.data_type).collect();
    let decimal = DataType::Decimal { precision: 10, scale: 2 };
    let text = DataType::Varchar(VARCHAR_BYTES_MAX);
    assert_eq!(types, [DataType::NChar(8), DataType::Varbinary(4), decimal, text, DataType::Timestamp]);
}

#[test]
fn timestamps_have_the_finest_precision_of_the_tables() {
    let store = store("UTC", Layout::Local);
    for (from, precision) in
        [("d1", Precision::Ms), ("micro.t", Precision::Us), ("d1, nano.t", Precision::Ns)]
    {
        assert_eq!(
            store.query(&format!("SELECT now() FROM {from}")).unwrap().columns[0].precision,
            precision
        );
    }
}

#[test]
fn the_statement_time_is_not_cached() {
    let mut store = store("UTC", Layout::Local);
    let sql = "SELECT count(*) FROM meters WHERE ts < now()";
    assert_eq!(super::lines(&store.query(sql).unwrap(), store.session.zone), "6");
    store.session.now_ns = 0;
    assert_eq!(super::lines(&store.query(sql).unwrap(), store.session.zone), "0");
}

#[test]
fn a_wall_clock_time_that_the_zone_skips_can_be_kept() {
    let store = store("Europe/Berlin", Layout::Local);
    let sql = "SELECT TIMESTAMPTZ '2026-03-29 02:30+00' AT TIME ZONE 'UTC'";
    assert_eq!(super::lines(&store.query(sql).unwrap(), store.session.zone), "2026-03-29 03:30:00");
    let Ok(Statement::Query(mut query)) = store.parse(sql) else { panic!("not a query") };
    query.keep_wall_clocks();
    assert_eq!(super::lines(&store.answer(*query).unwrap(), Zone::UTC), "2026-03-29 02:30:00");
}

#[test]
fn a_sum_from_a_view_is_not_truncated() {
    let mut store = store("UTC", Layout::Local);
    store.run("CREATE VIEW totals AS SELECT sum(k::bigint) AS total, count(*) AS n FROM t").unwrap();
    store.run("CREATE VIEW again AS SELECT * FROM totals").unwrap();
    let answer = store.query("SELECT total / 4, n / 2 FROM again").unwrap();
    assert_eq!(super::lines(&answer, Zone::UTC), "1.5|1");
}
