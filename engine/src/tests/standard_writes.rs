//! INSERT and DELETE in standard mode.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array};
use model::{Code, Result, SqlDialect, Zone};
use query::binding::Binding;

use super::Fixture;
use crate::{LoadProgress, Outcome};

impl Fixture {
    /// The affected rows and the note.
    pub(super) async fn write_in(&self, dialect: SqlDialect, sql: &str) -> Result<(u64, String)> {
        let cx = self.engine.context(Some("d".into()), Zone::UTC).with_dialect(dialect);
        Ok(match self.engine.execute(&self.root, &cx, sql).await? {
            Outcome::Affected(affected) => (affected, String::new()),
            Outcome::Warned { affected, note } => (affected, note),
            other => panic!("{sql}: {other:?}"),
        })
    }
}

#[tokio::test]
async fn values_and_queries_store_the_same() {
    let fixture = Fixture::new().await;
    fixture
        .sql("CREATE TABLE t (ts TIMESTAMP, i INT, f DOUBLE, b BOOL, t2 TIMESTAMP, s VARCHAR(24), r VARBINARY(4))")
        .await;
    for (column, value, expected, is_warned) in [
        ("i", "3000000000", None, false),
        ("i", "2.7", Some("3"), false),
        ("i", "2.5::float8", Some("2"), false),
        ("i", "'2.7'", Some("3"), true),
        ("i", "true", Some("1"), true),
        ("f", "'unavailable'", None, false),
        ("b", "'t'", Some("true"), false),
        ("t2", "'garbage'", None, false),
        ("t2", "'20261201'", Some("2026-12-01T00:00:00"), false),
        ("t2", "1796083200000", Some("2026-12-01T00:00:00"), true),
        ("s", "repeat('x', 25)", None, false),
        ("r", r"'\x0102'", Some("0102"), false),
    ] {
        for source in [format!("VALUES ('2024-01-01', {value})"), format!("SELECT '2024-01-01', {value}")] {
            fixture.sql("DELETE FROM t").await;
            let sql = format!("INSERT INTO t (ts, {column}) {source}");
            let written = fixture.write_in(SqlDialect::Standard, &sql).await;
            let stored = fixture.sql(&format!("SELECT {column} FROM t")).await;
            assert_eq!(stored.first().map(String::as_str), expected, "{sql}: {written:?}");
            assert_eq!(written.ok().map(|(_, note)| !note.is_empty()), expected.map(|_| is_warned), "{sql}");
        }
    }
    fixture.write_in(SqlDialect::Standard, "INSERT INTO t (ts, s) SELECT ts, ts FROM t").await.unwrap();
    assert_eq!(fixture.sql("SELECT s FROM t").await, ["2024-01-01 00:00:00+00"]);
    let ticks = fixture.write_in(SqlDialect::Standard, "INSERT INTO t (ts, f) SELECT ts, ts FROM t").await;
    assert!(ticks.unwrap().1.contains("ticks"));
    assert_eq!(fixture.sql("SELECT CAST(f AS BIGINT) FROM t").await, ["1704067200000"]);
}

#[tokio::test]
async fn rows_that_replace_each_other_give_a_warning() {
    let fixture = Fixture::new().await;
    fixture.sql("CREATE TABLE t (ts TIMESTAMP, v INT)").await;
    let apart =
        "INSERT INTO a USING s TAGS (1) VALUES ('2024-01-01', 1) b USING s TAGS (2) VALUES ('2024-01-01', 2)";
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        assert_eq!(fixture.write_in(dialect, apart).await.unwrap(), (2, String::new()));
        for source in ["VALUES ('2024-01-01', 8), ('2024-01-01', NULL)", "SELECT ts, v FROM s"] {
            let (affected, note) =
                fixture.write_in(dialect, &format!("INSERT INTO t {source}")).await.unwrap();
            assert!(affected == 1 && note.contains("1 replaced") && note.contains("composite key"), "{note}");
        }
    }
}

#[tokio::test]
async fn one_row_that_replaces_a_row_of_an_earlier_batch_gives_a_warning() {
    let fixture = Fixture::new().await;
    let cx = fixture.engine.context(Some("d".into()), Zone::UTC);
    for (table, key, expected) in
        [("plain", "", "least 2 replaced"), ("keyed", "PRIMARY KEY", "least 1 replaced")]
    {
        fixture.sql(&format!("CREATE TABLE {table} (ts TIMESTAMP, k INT {key})")).await;
        let sql = format!("INSERT INTO {table} VALUES (?, ?)");
        let insert = fixture.engine.prepare_statement(&fixture.root, &cx, &sql).await.unwrap();
        let mut progress = LoadProgress::default();
        for columns in [[[10_i64, 20, 30], [1, 1, 1]], [[10, 20, 25], [1, 2, 1]]] {
            let arrays = columns.map(|values| Arc::new(Int64Array::from(values.to_vec())) as ArrayRef);
            let binding = Binding::new(arrays.to_vec()).unwrap();
            fixture.engine.execute_many(&fixture.root, &insert, &binding, &mut progress).await.unwrap();
        }
        let Outcome::Warned { note, .. } = Outcome::from(progress) else { panic!("{table}: no warning") };
        assert!(note.contains(expected), "{note}");
    }
}

#[tokio::test]
async fn delete_compares_as_select_and_still_takes_the_times_of_the_dialect() {
    let fixture = Fixture::new().await;
    fixture.sql("INSERT INTO a USING s TAGS (1) VALUES ('2024-01-01', 1) ('2024-01-02', 2)").await;
    let delete = async |condition: &str| {
        fixture.write_in(SqlDialect::Standard, &format!("DELETE FROM s WHERE {condition}")).await
    };
    assert_eq!(delete("tbname LIKE 'A%'").await.unwrap(), (0, String::new()));
    assert_eq!(delete("ts > '20240102'").await.unwrap(), (0, String::new()));
    for condition in ["ts <= 1704067200000 AND k = 1", "ts < now - 1d"] {
        let (affected, note) = delete(condition).await.unwrap();
        assert!(affected == 1 && note.contains("not standard SQL"), "{condition}: {note}");
    }
}

#[tokio::test]
async fn delete_with_a_time_of_the_dialect_compares_tags_as_standard_sql() {
    let fixture = Fixture::new().await;
    fixture.sql("CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (place VARCHAR(8), b BOOL)").await;
    for (condition, expected) in [
        ("place LIKE 'a%'", 2),
        ("place LIKE 'a._'", 1),
        ("tbname LIKE 'M%'", 0),
        ("NOT place LIKE 'a%'", 2),
        ("NOT (place = 'abc' OR place IN ('7'))", 2),
        ("lower(place) = 'abc'", 2),
        ("place = 0", 0),
        ("place = 7", 1),
        ("b = 'true'", 5),
        ("b = 'f'", 0),
        ("b = 'garbage'", 0),
    ] {
        for (index, tag) in ["'abc'", "'Abc'", "'a.c'", "'7'", "NULL"].into_iter().enumerate() {
            fixture
                .sql(&format!("INSERT INTO m{index} USING m TAGS ({tag}, true) VALUES ('2024-01-01', 1)"))
                .await;
        }
        let sql = format!("DELETE FROM m WHERE ts < now - 1d AND {condition}");
        assert_eq!(fixture.write_in(SqlDialect::Standard, &sql).await.unwrap().0, expected, "{sql}");
    }
}

#[tokio::test]
async fn an_appended_frame_does_not_replace_another_device() {
    let fixture = Fixture::new().await;
    let mut cx = fixture.engine.context(Some("d".into()), Zone::UTC).with_dialect(SqlDialect::Standard);
    cx.is_postgres = true;
    let create = r#"CREATE TABLE t ("index" bigint, ts timestamptz, device text, port_id bigint, v float8)"#;
    fixture.engine.execute(&fixture.root, &cx, create).await.unwrap();
    for (row, code) in [
        ("0, 'a', 1, 1", None),
        ("0, 'b', 1, 2", Some(Code::RowsCollide)),
        ("0, 'a', 2, 2", Some(Code::RowsCollide)),
        ("1, 'b', 1, 3", None),
        ("0, 'a', 1, 4", None),
    ] {
        let sql = format!("INSERT INTO t VALUES ('2024-01-01', {row})");
        let error = fixture.engine.execute(&fixture.root, &cx, &sql).await.err();
        assert_eq!(error.map(|error| error.code()), code, "{row}");
    }
    assert_eq!(fixture.sql("SELECT device FROM t ORDER BY v").await, ["b", "a"]);
}

#[tokio::test]
async fn a_guessed_key_lets_no_device_replace_another() {
    let fixture = Fixture::new().await;
    let mut cx = fixture.engine.context(Some("d".into()), Zone::UTC).with_dialect(SqlDialect::Standard);
    cx.is_postgres = true;
    let (fixture, cx) = (&fixture, &cx);
    let run = |sql: String| async move {
        fixture.engine.execute(&fixture.root, cx, &sql).await.err().map(|error| error.code())
    };
    let row = |device: &str, value: i32| format!("('2024-01-01', {device}, {value})");
    let refused = Some(Code::RowsCollide);
    for (table, columns, one, other, expected) in [
        ("t1", "ts timestamptz, site text, sensor text", "'a''b', 'x'", "'a''b', 'y'", refused),
        ("t2", "ts timestamptz, site_id int8, sensor int2", "-1, 1", "-1, 2", refused),
        ("t3", "ts timestamptz, w real, room varchar(9)", "1, 'x'", "1, 'y'", refused),
        ("t4", "ts timestamptz, site text, status text", "'a', 'x'", "'a', 'y'", None),
        ("t5", "ts timestamptz PRIMARY KEY, site text", "'a'", "'b'", None),
        ("t6", "ts timestamp, site varchar(65517)", "'a'", "'b'", None),
        ("t7", "ts timestamptz, boiler int8", "1", "2", refused),
    ] {
        let insert = |rows: &[String]| run(format!("INSERT INTO {table} VALUES {}", rows.join(", ")));
        assert_eq!(run(format!("CREATE TABLE {table} ({columns}, v int)")).await, None);
        assert_eq!(insert(&[row(one, 1)]).await, None, "{table}");
        assert_eq!(insert(&[row(other, 3)]).await, expected, "{table}");
        assert_eq!(insert(&[row(one, 4)]).await, None, "{table}");
        assert_eq!(fixture.sql(&format!("SELECT v FROM {table}")).await, ["4"], "{table}");
    }
    let copy = || run("INSERT INTO t1 SELECT ts, site, 'y', v FROM t1".to_owned());
    assert_eq!(copy().await, refused);
    fixture.sql("ALTER TABLE t1 COMMENT ''").await;
    assert_eq!(copy().await, None);
}

#[tokio::test]
async fn of_concurrent_devices_with_one_guessed_key_only_one_is_stored() {
    let fixture = Fixture::new().await;
    let mut cx = fixture.engine.context(Some("d".into()), Zone::UTC).with_dialect(SqlDialect::Standard);
    cx.is_postgres = true;
    let (fixture, cx) = (&fixture, &cx);
    let run = |sql: String| async move {
        fixture.engine.execute(&fixture.root, cx, &sql).await.err().map(|error| error.code())
    };
    assert_eq!(run("CREATE TABLE t (ts timestamptz, site text, sensor text, v int)".into()).await, None);
    let insert = |n: usize| run(format!("INSERT INTO t VALUES ('2024-01-01', 'a', 's{n}', {n})"));
    let errors = futures::future::join_all((0..8).map(insert)).await;
    assert_eq!(errors.iter().filter(|error| **error == Some(Code::RowsCollide)).count(), 7);
    let stored = errors.iter().position(Option::is_none).unwrap();
    assert_eq!(fixture.sql("SELECT v FROM t").await, [stored.to_string()]);
}
