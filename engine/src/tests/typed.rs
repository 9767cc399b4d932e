//! The statements of PostgreSQL's clients.

use std::assert_matches;

use arrow::util::display::array_value_to_string;
use model::{Code, Result, SqlDialect, Zone};
use query::binding::{Argument, SqlType};

use super::Fixture;
use crate::{Outcome, StatementContext, TypedStatement};

impl Fixture {
    fn postgres(&self) -> StatementContext {
        let cx = self.engine.context(Some("d".into()), Zone::UTC).with_dialect(SqlDialect::Standard);
        StatementContext { is_postgres: true, ..cx }
    }

    async fn typed(&self, sql: &str, declared: &[SqlType]) -> Result<TypedStatement> {
        let declared = Vec::from_iter(declared.iter().map(|of| Some((*of).into())));
        self.engine.prepare_typed(&self.root, &self.postgres(), sql, &declared).await
    }

    /// The affected rows, or the rows as text.
    async fn run_typed(&self, statement: &TypedStatement, values: &[&str]) -> Result<String> {
        let rows =
            match self.engine.execute_typed(&self.root, &self.postgres(), statement, &texts(values)).await? {
                Outcome::Rows(rows) => rows,
                Outcome::Affected(count) | Outcome::Warned { affected: count, .. } => {
                    return Ok(count.to_string());
                }
                _ => return Ok(String::new()),
            };
        let mut lines = Vec::new();
        for batch in rows.query.collect().await? {
            for row in 0..batch.num_rows() {
                let cells = batch.columns().iter().map(|column| array_value_to_string(column, row).unwrap());
                lines.push(Vec::from_iter(cells).join("|"));
            }
        }
        Ok(lines.join(" "))
    }

    pub(super) async fn run_once(&self, sql: &str, values: &[&str]) -> Result<String> {
        self.run_typed(&self.typed(sql, &[]).await?, values).await
    }
}

fn texts(values: &[&str]) -> Vec<Argument> {
    values.iter().map(|value| Argument::Text((*value).to_owned())).collect()
}

fn type_names(statement: &TypedStatement) -> Vec<&'static str> {
    statement.parameters().iter().map(|of| of.element.name()).collect()
}

#[tokio::test]
async fn writes_take_parameters_casts_and_expressions() {
    let fixture = Fixture::new().await;
    let sql = "INSERT INTO public.s (v, ts, k, tbname) VALUES ($2, $1, $2, 'a'), ($2 + 1, $1 + INTERVAL '1 day', 0, $3)";
    let insert = fixture.typed(sql, &[]).await.unwrap();
    assert_eq!(type_names(&insert), ["timestamptz", "integer", "text"]);
    assert_eq!(fixture.run_typed(&insert, &["2024-01-01 01:00:00.0009 +01", "7", "b"]).await.unwrap(), "2");
    let copy = "INSERT INTO a SELECT ts + $1, v * $2 FROM b WHERE v = $3";
    assert_eq!(fixture.run_once(copy, &["1 day", "2", "8"]).await.unwrap(), "1");
    let all = "SELECT tbname, k, ts::date::text, v FROM public.s ORDER BY ts";
    assert_eq!(
        fixture.run_once(all, &[]).await.unwrap(),
        "a|7|2024-01-01|7 b|0|2024-01-02|8 a|7|2024-01-03|16"
    );

    let delete =
        fixture.typed("DELETE FROM s WHERE ts < $1::date + INTERVAL '1 day' AND k = $2", &[]).await.unwrap();
    assert_eq!(type_names(&delete), ["date", "integer"]);
    assert_eq!(fixture.run_typed(&delete, &["2024-01-02", "7"]).await.unwrap(), "1");
    assert_eq!(fixture.run_once("DELETE FROM s WHERE ts < $1", &["2024-01-02 +01"]).await.unwrap(), "0");
    let literal = "DELETE FROM b WHERE ts = '2024-01-02T00:00:00+00:00'::timestamptz";
    let deleted = fixture.engine.execute(&fixture.root, &fixture.postgres(), literal).await.unwrap();
    assert_matches!(deleted, Outcome::Affected(1));

    fixture.sql("CREATE DATABASE fine PRECISION 'us' KEEP 36500").await;
    fixture.sql("CREATE TABLE fine.t (ts TIMESTAMP, v INT)").await;
    let shifted = "INSERT INTO fine.t VALUES ($1 + INTERVAL '1 s', 0)";
    let shifted = fixture.typed(shifted, &[SqlType::TimestampTz]).await.unwrap();
    fixture.run_typed(&shifted, &["2024-01-01 00:00:00.000007"]).await.unwrap();
    assert_eq!(fixture.sql("SELECT ts FROM fine.t").await, ["2024-01-01T00:00:01.000007"]);

    // The other interfaces have no schema `public`.
    assert!(
        fixture.column_in(SqlDialect::Standard, &fixture.root, "SELECT * FROM public.s", 0).await.is_err()
    );
    fixture.run_once("CREATE VIEW w AS SELECT v FROM public.s", &[]).await.unwrap();
    assert_eq!(fixture.sql("SELECT * FROM w").await, ["16"]);
}

#[tokio::test]
async fn delete_takes_exactly_the_rows_that_select_finds() {
    let fixture = Fixture::new().await;
    fixture.sql("CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (place VARCHAR(8), g INT)").await;
    let tags = ["'a', 1", "'b', 2", "NULL, NULL", "'A', 0", "'01', 3"];
    let rows = "VALUES ('2024-01-01T00:00:00Z', 1) ('2024-01-02T00:00:00Z', 2)";
    let tables =
        tags.iter().enumerate().map(|(index, tags)| format!("m{index} USING m TAGS ({tags}) {rows}"));
    let fill = format!("INSERT INTO {}", Vec::from_iter(tables).join(" "));
    let count =
        async |from: &str| fixture.run_once(&format!("SELECT count(*) FROM {from}"), &[]).await.unwrap();
    for (from, expected) in [
        ("m", 10),
        ("m WHERE tbname LIKE 'M%'", 0),
        ("m WHERE place LIKE 'a'", 2),
        ("m WHERE place ~* 'a'", 4),
        ("m WHERE NOT place = 'a'", 6),
        ("m WHERE place IS DISTINCT FROM 'a'", 8),
        ("m AS x WHERE x.g / 2 = 1", 4),
        ("m WHERE g = NULL", 0),
        ("m WHERE ts >= '2024-01-01 00:00:00.0005Z'", 5),
        ("m WHERE ts < '2024-01-01 00:00:00.0005Z' AND g > 1", 2),
        ("m WHERE ts = '2024-01-01 00:00:00.0005Z'", 0),
        ("m WHERE ts < now() - INTERVAL '1 day'", 10),
        ("m WHERE (m.ts, m.tbname) IN (('2024-01-01 00:00:00Z'::timestamptz, 'm1'))", 1),
        ("m WHERE (tbname, place) = ('m1', 'b')", 2),
        ("m WHERE (tbname, place) IN (('m0', 'b'), ('m1', 'b'))", 2),
        ("m WHERE (tbname, place) <> ('m1', 'b')", 8),
        ("m0 WHERE place = 'b'", 0),
        ("public.m1 WHERE place = 'b'", 2),
    ] {
        fixture.sql(&fill).await;
        assert_eq!(count(from).await, expected.to_string(), "{from}");
        let deleted = fixture.run_once(&format!("DELETE FROM {from}"), &[]).await.unwrap();
        assert_eq!((deleted, count(from).await), (expected.to_string(), "0".to_owned()), "{from}");
        assert_eq!(count("m").await, (10 - expected).to_string(), "{from}");
    }
    fixture.sql(&fill).await;
    for from in [
        "m WHERE place = 0",
        "m WHERE g",
        "m WHERE ts > 1700000000",
        "m WHERE v = 1",
        "m WHERE g = 1 OR ts > '2024-01-01'",
        "m WHERE random() < 2",
        "m WHERE g IN (SELECT max(g) FROM m)",
        "m LIMIT 1",
        "m, m0",
        "information_schema.ins_databases",
    ] {
        assert!(fixture.run_once(&format!("DELETE FROM {from}"), &[]).await.is_err(), "{from}");
    }
    assert_eq!(count("m").await, "10");
}

#[tokio::test]
async fn values_are_read_as_postgresql_reads_them() {
    let fixture = Fixture::new().await;
    fixture.sql("CREATE TABLE t (ts TIMESTAMP, b BOOL, f DOUBLE, s VARCHAR(8), r VARBINARY(8))").await;
    let values = ["2024-01-01", "t", "-Infinity", r"\x41", r"\x41"];
    fixture.run_once("INSERT INTO t VALUES ($1, $2, $3, $4, $5)", &values).await.unwrap();
    fixture.run_once(r"INSERT INTO t VALUES ('2024-01-02', 'f', 1.5, '\x41', '\101')", &[]).await.unwrap();
    fixture
        .run_once("INSERT INTO t VALUES ('2024-01-03', 'yes', 'NaN', 'null', DEFAULT)", &[])
        .await
        .unwrap();
    let rows = fixture.run_once("SELECT b, f::text, s, r FROM t ORDER BY ts", &[]).await.unwrap();
    assert_eq!(rows, r"true|-Infinity|\x41|41 false|1.5|\x41|41 true|NaN|null|");

    let insert = fixture.typed("INSERT INTO t (ts, f) VALUES ($1, $2)", &[]).await.unwrap();
    let batch = [texts(&["2024-02-01", "1"]), texts(&["2024-02-02", "null"])];
    let error =
        fixture.engine.insert_typed(&fixture.root, &fixture.postgres(), &insert, &batch).await.unwrap_err();
    assert_eq!((error.code(), insert.inserted_rows()), (Code::WrongValueType, Some(1)));
    assert_eq!(fixture.sql("SELECT count(*) FROM t").await, ["3"]);
    let timed = fixture.typed("INSERT INTO t (ts, f) VALUES (now(), $1)", &[]).await.unwrap();
    assert_eq!(timed.inserted_rows(), None, "the rows of one write would have the same time");
}

#[tokio::test]
async fn a_result_keeps_its_described_types() {
    let fixture = Fixture::new().await;
    let (engine, root, cx) = (&fixture.engine, &fixture.root, fixture.postgres());
    fixture.sql("INSERT INTO a USING s TAGS (1) VALUES ('2024-01-01', 5)").await;
    let described = async |statement: &TypedStatement| {
        let columns = engine.describe_typed(root, &cx, statement).await?.unwrap_or_default();
        Result::<Vec<&str>>::Ok(columns.iter().map(|column| column.sql_type().name()).collect())
    };

    let invalid = fixture.typed("SELECT missing FROM s WHERE v = $1", &[]).await.unwrap();
    assert_eq!(described(&invalid).await.unwrap_err().code(), Code::InvalidColumn);
    let zoned = fixture.typed("SELECT $1, ts AT TIME ZONE $2 FROM s", &[SqlType::Int2]).await.unwrap();
    assert_eq!(described(&zoned).await.unwrap(), ["smallint", "timestamp"]);
    assert_eq!(fixture.run_typed(&zoned, &["3", "Asia/Tokyo"]).await.unwrap(), "3|2024-01-01T09:00:00");

    // No DECIMAL holds so many digits, so this value makes the sum a DOUBLE.
    let sum = fixture.typed("SELECT v + $1 FROM s", &[SqlType::Numeric]).await.unwrap();
    assert_eq!(described(&sum).await.unwrap(), ["numeric"]);
    assert_eq!(fixture.run_typed(&sum, &[&format!("0.5{}", "0".repeat(40))]).await.unwrap(), "5.5000000000");

    let all = fixture.typed("SELECT * FROM a WHERE v > $1", &[]).await.unwrap();
    let insert = fixture.typed("INSERT INTO a VALUES ($1, $2)", &[]).await.unwrap();
    assert_eq!(described(&all).await.unwrap(), ["timestamptz", "integer"]);
    fixture.sql("ALTER STABLE s ADD COLUMN w INT").await;
    assert_eq!(fixture.run_typed(&all, &["0"]).await.unwrap_err().code(), Code::NotSupported);
    assert_eq!(fixture.run_typed(&insert, &["2024-01-02", "6"]).await.unwrap(), "1");
}

#[tokio::test]
async fn the_dialect_takes_numbered_parameters() {
    let fixture = Fixture::new().await;
    let cx = fixture.postgres().with_dialect(SqlDialect::Tdengine);
    let prepare = |sql| fixture.engine.prepare_typed(&fixture.root, &cx, sql, &[]);
    let insert = prepare("INSERT INTO a USING s TAGS ($1) VALUES (now - 1d, $1) (now, $2)").await.unwrap();
    assert_eq!(fixture.run_typed(&insert, &["1", "2"]).await.unwrap(), "2");
    let query = prepare("SELECT last(v) FROM s WHERE tbname = $2 INTERVAL(1h) LIMIT $1").await.unwrap();
    assert_eq!(type_names(&query), ["bigint", "text"]);
    assert_eq!(fixture.run_typed(&query, &["1", "a"]).await.unwrap(), "1");
}
