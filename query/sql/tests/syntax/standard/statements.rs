//! What each statement becomes in standard mode.

use std::assert_matches;

use model::{Code, Place, SqlDialect};
use sql::ast::{ObjectName, Show, Statement, TopicSource};
use sql::parser::{parse, parse_query_in, split_statements_in};
use sqlparser::ast::{BinaryOperator, Expr, SelectItem};

use super::{error, error_in, parse_in, query, statement};

const MODES: [SqlDialect; 2] = [SqlDialect::Tdengine, SqlDialect::Standard];

fn item(sql: &str) -> Expr {
    let query = query(&format!("SELECT {sql}")).query;
    let SelectItem::UnnamedExpr(expr) = &query.body.as_select().unwrap().projection[0] else {
        panic!("{sql}")
    };
    expr.clone()
}

#[test]
fn set_changes_the_mode_in_both_modes() {
    for mode in MODES {
        for (sql, expected) in [
            ("SET sql_dialect = 'standard'", SqlDialect::Standard),
            ("set SQL_DIALECT to Standard;", SqlDialect::Standard),
            ("SET SESSION sql_dialect=\"TDengine\"", SqlDialect::Tdengine),
        ] {
            assert_eq!(parse_in(sql, mode).unwrap(), Statement::SetDialect(expected), "{sql}");
        }
        let unknown = error_in("SET sql_dialect = 'mysql'", mode);
        assert_eq!(unknown.code(), Code::InvalidParameters);
        assert_eq!(unknown.place(), Some(Place { line: 1, column: 19 }));
        assert!(error_in("SET search_path = a", mode).help().contains("sql_dialect"));
    }
}

#[test]
fn view_statements_parse_in_both_modes() {
    let view = ObjectName::new(Some("d"), "v");
    for mode in MODES {
        let created =
            parse_in("CREATE OR REPLACE VIEW d.V AS /* a */ SELECT v\nFROM t /* b */;", mode).unwrap();
        let Statement::CreateView { or_replace: true, name, query, text } = created else { panic!() };
        assert_eq!((&name, text.as_str()), (&view, "SELECT v\nFROM t"));
        assert_eq!(query.standard().is_some(), mode == SqlDialect::Standard);
        assert!(parse_query_in(&text, mode).is_ok());
        for (sql, expected) in [
            (
                "DROP VIEW IF EXISTS d.v",
                Statement::DropView { if_exists: true, name: view.clone(), cascades: false },
            ),
            ("SHOW CREATE VIEW d.v", Statement::Show(Show::CreateView(view.clone()))),
            ("SHOW VIEWS", Statement::Show(Show::Views { database: None, like: None })),
            (
                "SHOW d.VIEWS LIKE 'v%'",
                Statement::Show(Show::Views { database: Some("d".into()), like: Some("v%".into()) }),
            ),
        ] {
            assert_eq!(parse_in(sql, mode).unwrap(), expected, "{sql}");
        }
        assert_eq!(error_in("CREATE VIEW v (a) AS SELECT 1", mode).code(), Code::NotSupported);
        assert_eq!(error_in("CREATE VIEW v AS SELECT ?", mode).code(), Code::NotSupported);
        assert_eq!(error_in("CREATE VIEW v AS DELETE FROM t", mode).code(), Code::Syntax);
    }
}

#[test]
fn queries_inside_other_statements_are_standard() {
    let text = r"SELECT v::int FROM t WHERE s <> '\'";
    for head in ["EXPLAIN ANALYZE", "CREATE TOPIC \"P\" AS", "RELOAD TOPIC p AS", "CREATE VIEW v AS"] {
        let whole = format!("{head} {text}");
        let query = match statement(&format!("{whole} ; -- '")) {
            Statement::Explain { query, .. } | Statement::CreateView { query, .. } => query,
            Statement::ReloadTopic(topic) => topic.query,
            Statement::CreateTopic(topic) => {
                assert_eq!((topic.name.as_str(), &topic.sql), ("P", &whole));
                let TopicSource::Query(query) = topic.source else { panic!() };
                query
            }
            other => panic!("{other:?}"),
        };
        let query = query.standard().unwrap();
        assert_eq!((query.text.as_str(), query.offset), (text, head.len() + 1));
    }
}

#[test]
fn double_quotes_are_names_in_other_statements() {
    for (standard, dialect) in [
        (r#"DELETE FROM "T" WHERE "tag" <> 'a'"#, "DELETE FROM `T` WHERE `tag` <> 'a'"),
        (r#"CREATE TABLE "a""b" (ts TIMESTAMP, "V\" INT)"#, r#"CREATE TABLE `a"b` (ts TIMESTAMP, `V\` INT)"#),
    ] {
        assert_eq!(statement(standard), parse(dialect).unwrap());
    }
    for sql in [
        r#"CREATE TABLE c USING m TAGS ("Secret-1")"#,
        r#"CREATE USER u PASS "Secret-1""#,
        r#"CREATE MQTT DEVICE d TOKEN "Secret-1" INTO m"#,
    ] {
        let error = error(sql);
        assert!(
            !error.to_string().contains("Secret") && error.message().contains("double quotes"),
            "{error}"
        );
    }
}

#[test]
fn literals_and_operators_are_read_as_in_postgresql() {
    for (sql, expected) in [
        (r"'a\n''b'", r"'a\n''b'"),
        (r"E'a\'\x41'", "'a''A'"),
        ("$q$a$$;$q$", "'a$$;'"),
        (r"U&'\0041'", "'A'"),
        ("1_000.5e-3", "1000.5e-3"),
        ("a<-1", "a < -1"),
        ("a*-1>=+2", "a * -1 >= +2"),
        ("a /* b /* c */ d */ !~* 'x' -- e", "a !~* 'x'"),
        ("t.end + t.order", "t.end + t.order"),
    ] {
        assert_eq!(item(sql).to_string(), expected);
    }
    assert_matches!(item("-2 ^ 2"), Expr::BinaryOp { op: BinaryOperator::PGExp, .. });
    let Expr::BinaryOp { left, op: BinaryOperator::And, right } =
        item("a + 1 IS DISTINCT FROM b AND c IS NOT DISTINCT FROM d")
    else {
        panic!("AND binds loosest")
    };
    assert_matches!((*left, *right), (Expr::IsDistinctFrom(..), Expr::IsNotDistinctFrom(..)));
}

#[test]
fn keywords_of_other_databases_are_names() {
    for name in
        ["top", "sample", "start", "open", "cluster", "value", "format", "path", "interval", "time", "update"]
    {
        let sql = format!("SELECT {name}, max({name}) FROM t AS {name} WHERE {name} > 0 GROUP BY {name}");
        assert!(query(&sql).query.to_string().eq_ignore_ascii_case(&sql), "{sql}");
    }
    assert_eq!(query("SELECT * FROM t AS session(a)").tables.len(), 1);
}

#[test]
fn scripts_split_by_the_rules_of_each_mode() {
    let statements = [
        r"SELECT '\';'",
        "SET sql_dialect = standard",
        r"SELECT '\', $$;$$ /* /* */ ; */ a",
        r#"INSERT INTO "t;\" VALUES (1, ';\')"#,
        r"INSERT INTO t SELECT '\'",
        r#"DELETE FROM "t\" WHERE a = ';\'"#,
        "SET sql_dialect = tdengine",
        r#"SELECT "\";""#,
    ];
    assert_eq!(split_statements_in(&statements.join(" ;;\n"), SqlDialect::Tdengine), statements);
}
