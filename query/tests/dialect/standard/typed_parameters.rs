//! The types that parameters get from their use, and queries that are bound by those types.

use model::{Code, Result, Zone};
use query::ast::{Query, Statement};
use query::binding::{Argument, ParameterType, SqlType};
use query::parser::{QueryTemplate, SQL_BYTES_MAX_DEFAULT};
use query::plan::{infer_parameters, plan};

use super::{lines, store};
use crate::store::{Layout, Store};

struct Prepared {
    template: QueryTemplate,
    types: Vec<ParameterType>,
}

fn prepare(store: &Store, sql: &str, declared: &[SqlType]) -> Prepared {
    let template = QueryTemplate::parse(sql, SQL_BYTES_MAX_DEFAULT).unwrap().unwrap();
    let mut types = Vec::from_iter(declared.iter().map(|of| Some(ParameterType::from(*of))));
    types.resize(template.parameter_count(), None);
    let relations = store.relations(template.unbound()).unwrap();
    infer_parameters(template.unbound(), &relations, &store.session, &mut types).unwrap();
    Prepared { template, types: types.into_iter().map(|of| of.unwrap_or(SqlType::Text.into())).collect() }
}

impl Prepared {
    fn bind(&self, arguments: &[Argument]) -> Result<Query> {
        let Statement::Query(query) = self.template.bind(arguments, &self.types)? else {
            panic!("not a query")
        };
        Ok(*query)
    }

    fn rows(&self, store: &Store, values: &[&str]) -> Result<String> {
        let arguments = Vec::from_iter(values.iter().map(|value| Argument::Text((*value).to_owned())));
        Ok(lines(&store.answer(self.bind(&arguments)?)?, Zone::UTC))
    }
}

#[test]
fn a_parameter_has_the_type_that_its_use_implies() {
    let store = store("UTC", Layout::Local);
    let mut wrong = Vec::new();
    for (sql, expected) in [
        ("SELECT $1, $3 IS NULL", "text, text, text"),
        (
            "SELECT $1::int2, CAST($2 AS pg_catalog.float8), $3::timestamp(3) with time zone",
            "smallint, double precision, timestamptz",
        ),
        (
            "SELECT 1 FROM meters WHERE $1 < ts AND voltage BETWEEN $2 AND $3 AND tbname = $4",
            "timestamptz, integer, integer, text",
        ),
        (
            "SELECT 1 FROM kinds WHERE u IN ($1, 2) AND big = $2 AND price > $3 AND raw = $4",
            "bigint, numeric, numeric, bytea",
        ),
        (
            "SELECT 1 FROM t WHERE ($1 IS NULL OR f = $1) AND $2 AND flag IS DISTINCT FROM $3",
            "real, boolean, boolean",
        ),
        ("SELECT 1 FROM t WHERE v = $1 OR $1::bigint > 2", "bigint"),
        (
            "SELECT 1 FROM t WHERE v = ANY($1) AND s <> ALL($2) AND k = ANY($3::int8[])",
            "integer[], text[], bigint[]",
        ),
        ("SELECT 1 FROM t WHERE ts < $1 + $2 AND ts >= $1", "timestamptz, interval"),
        ("SELECT * FROM (VALUES ($1::int, $2), ($3, $4)) v", "integer, text, integer, text"),
        (
            "SELECT sum(v) OVER (ORDER BY ts RANGE $1 PRECEDING), sum(v) OVER (ORDER BY k RANGE $2 PRECEDING) FROM t",
            "interval, bigint",
        ),
        ("SELECT v FROM t ORDER BY v LIMIT $1 OFFSET $2", "bigint, bigint"),
        (
            "SELECT ts + $1, ts - $2, $3 * INTERVAL '1 hour', $4 + 1 FROM t",
            "interval, timestamptz, double precision, integer",
        ),
        (
            "SELECT 1 FROM t WHERE ts > now() - $1 AND ts < $2 + INTERVAL '1 day' AND $3 > now() - $4",
            "interval, timestamptz, timestamptz, interval",
        ),
        ("SELECT 1 FROM t WHERE ts - $1 < INTERVAL '1 day' AND ts::date = $2", "timestamptz, date"),
        (
            "SELECT time_bucket($1, ts), round(avg(d), $2) FROM t GROUP BY 1 HAVING count(*) > $3",
            "interval, integer, bigint",
        ),
        (
            "SELECT date_trunc($1, ts AT TIME ZONE $2), coalesce(v, $3), to_timestamp($4) FROM t",
            "text, text, integer, double precision",
        ),
        (
            "SELECT lag(d, $1, $2) OVER (ORDER BY ts), sum(v) OVER (ROWS $3 PRECEDING) FROM t",
            "integer, double precision, bigint",
        ),
        (
            "SELECT CASE k WHEN $1 THEN $2 ELSE d END, substr(s, $3) FROM t",
            "integer, double precision, integer",
        ),
        (
            "SELECT * FROM generate_series($1, $2, INTERVAL '1 hour') a, generate_series(1, $3) b",
            "timestamptz, timestamptz, bigint",
        ),
        (
            "WITH w AS (SELECT max(ts) AS m FROM t) SELECT 1 FROM w JOIN u ON m < $1 WHERE EXISTS (SELECT 1 FROM t WHERE u.v = $2)",
            "timestamptz, integer",
        ),
    ] {
        let prepared = prepare(&store, sql, &[]);
        let name =
            |of: &ParameterType| format!("{}{}", of.element.name(), if of.is_list { "[]" } else { "" });
        let found = Vec::from_iter(prepared.types.iter().map(name)).join(", ");
        let describe = |arguments: Vec<Argument>| {
            let query = prepared.bind(&arguments)?;
            plan(&query, &store.relations(&query)?, &store.session).map(drop)
        };
        let described = describe(vec![Argument::Null; prepared.types.len()])
            .or_else(|_| describe(prepared.types.iter().copied().map(Argument::sample).collect()));
        if found != expected || described.is_err() {
            wrong.push(format!("{sql}\n  {found}\n  {described:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn text_is_read_by_the_type_of_its_parameter() {
    let store = store("UTC", Layout::Local);
    for (sql, values, expected) in [
        (
            "SELECT k FROM t WHERE f = $1 AND flag = $2 AND c = $3 LIMIT $4",
            &["10.3", "t", "2.5", " 5"][..],
            "1",
        ),
        ("SELECT k FROM t WHERE ts > now() - $1 ORDER BY k", &["130 days"], "3"),
        ("SELECT u FROM kinds WHERE big = $1 AND raw = $2", &["18446744073709551615", r"\x6162"], "1"),
        ("SELECT k FROM t WHERE s = ANY($1) ORDER BY k", &[r#"{a,"12",NULL}"#], "1\n2"),
        ("SELECT count(*) FROM t WHERE v = ANY($1) OR NOT v <> ALL($1)", &["{}"], "0"),
        ("SELECT k FROM t WHERE k = ANY('{2,9}'::int[]) AND s <> ALL('{}')", &[], "2"),
        (
            "SELECT $1::numeric, $2::float8",
            &["0.12345678901234567890123456789012345678", "NaN"],
            "0.12345678901234567890123456789012345678|NaN",
        ),
        (
            "SELECT $1, $2::jsonb, $2::pg_catalog.varchar(2)",
            &["'); DROP TABLE t; --$2", "[12]"],
            "'); DROP TABLE t; --$2|[12]|[1",
        ),
    ] {
        assert_eq!(prepare(&store, sql, &[]).rows(&store, values).as_deref().ok(), Some(expected), "{sql}");
    }
    let by_key = prepare(&store, "SELECT k FROM t WHERE k = $1", &[]);
    assert_eq!(by_key.rows(&store, &["1 OR true"]).unwrap_err().code(), Code::WrongValueType);
    assert_eq!(by_key.rows(&store, &["2147483648"]).unwrap_err().code(), Code::OutOfRange);
    assert_eq!(by_key.rows(&store, &[]).unwrap_err().code(), Code::ParameterCount);
    let wide = prepare(&store, "SELECT k FROM t WHERE k < $1 AND ts < $2", &[SqlType::Int8, SqlType::Text]);
    assert_eq!(wide.rows(&store, &["2147483648", "2024-01-11"]).unwrap(), "1");
}

#[test]
fn executions_with_other_times_and_tables_share_a_plan() {
    let store = store("UTC", Layout::Local);
    let sql =
        "SELECT voltage FROM meters WHERE tbname = $1 AND ts >= $2 AND ts < $3::timestamptz ORDER BY ts";
    let prepared = prepare(&store, sql, &[]);
    assert_eq!(prepared.rows(&store, &["d1", "2024-01-01", "2024-01-01 00:00:10"]).unwrap(), "219");
    let hits = store.engine.plan_cache_hits();
    assert_eq!(prepared.rows(&store, &["d2", "2024-01-01 00:00:00.000001", "2024-01-02"]).unwrap(), "223");
    assert_eq!(store.engine.plan_cache_hits(), hits + 2, "the store asks twice");
}

#[test]
fn a_result_knows_the_types_that_a_table_cannot_store() {
    let store = store("UTC", Layout::Local);
    let answer =
        store.query("SELECT ts, ts::date, ts::timestamp, ts::time, now() - ts, s, 1 FROM t").unwrap();
    let names = Vec::from_iter(answer.columns.iter().map(|column| column.sql_type().name()));
    assert_eq!(names, ["timestamptz", "date", "timestamp", "time", "interval", "text", "bigint"]);
}

#[test]
fn the_names_of_columns_do_not_depend_on_values() {
    let store = store("UTC", Layout::Local);
    let prepared = prepare(&store, "SELECT $1, $1::int, ($2::int)::text", &[SqlType::Float8]);
    for value in [Argument::Null, Argument::Int(1)] {
        let answer = store.answer(prepared.bind(&[value.clone(), value]).unwrap()).unwrap();
        assert_eq!(
            Vec::from_iter(answer.columns.iter().map(|column| &column.name)),
            ["?column?", "int4", "text"]
        );
    }
}

#[test]
fn repeated_values_are_bounded() {
    let store = store("UTC", Layout::Local);
    let texts = prepare(&store, &format!("SELECT {}1", "$1, ".repeat(100)), &[]);
    assert_eq!(texts.rows(&store, &[&"x".repeat(1 << 19)]).unwrap_err().code(), Code::SqlTooLong);
    let lists = prepare(&store, "SELECT 1 = ANY($1)", &[]);
    let error = lists.bind(&[Argument::List(vec![Argument::Null; 100_001])]).unwrap_err();
    assert_eq!(error.code(), Code::SqlTooLong);
}
