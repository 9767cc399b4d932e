//! Syntax errors, refusals, and the hints that name the other mode.

use model::{Code, Place, SqlDialect};

use super::{error, error_in, parse_in};

const USE_STANDARD: &str = "SET sql_dialect = 'standard'";
const USE_DIALECT: &str = "SET sql_dialect = 'tdengine'";

#[test]
fn syntax_errors_have_a_place_and_a_remedy() {
    // § marks the place.
    for (marked, hint) in [
        ("SELECT a, §FROM t", "expected an expression"),
        ("SELECT * §FORM t", "spelling"),
        ("SELECT '温度',\r\n  b\rFROM t WHERE §ORDER BY 1", "write \"order\""),
        ("\n EXPLAIN SELECT a b §c FROM t", "commas"),
        ("SELECT * FROM (SELECT a FROM t WHERE a > §) x", "parentheses"),
        ("SELECT * FROM t WHERE a IN (SELECT a b §c FROM u)", "expected )"),
        ("SELECT floor(abs(1 §2))", ""),
        ("SELECT CAST(a §int)", "expected AS"),
        ("SELECT CASE WHEN a §ELSE 1 END", "expected THEN"),
        ("SELECT 1§)", "parentheses"),
        ("SELECT §'abc", "close the quote"),
        ("SELECT 1 §/* a /* b */", "close the comment"),
        ("SELECT §`a`", "double quotes"),
        ("SELECT §\"\"", "empty"),
        ("SELECT now() - §1h", "INTERVAL '"),
        ("SELECT 'a' §'b'", "comma"),
        ("SELECT §{ fn x() }", "operator"),
        ("SELECT 1; §SELECT 2", "one statement"),
        ("SELECT * FROM a JOIN §b", "ON or USING"),
        ("EXPLAIN §COPY t TO 'f'", "begins with SELECT"),
    ] {
        let sql = marked.replace('§', "");
        let error = error(&sql);
        let place = Place::of(&sql, marked.find('§').unwrap());
        assert_eq!((error.code(), error.place()), (Code::Syntax, Some(place)), "{sql}: {error}");
        assert!(!error.help().is_empty() && error.help().contains(hint), "{sql}: {error}");
    }
    for sql in
        ["SELECT", "SELECT 1 +", "SELECT * FROM (SELECT 1", "WITH a AS (SELECT 1)", "SELECT * FROM t WHERE"]
    {
        let error = error(&format!("{sql} ;"));
        let place = Place::of(sql, sql.len());
        assert_eq!((error.code(), error.place()), (Code::IncompleteSql, Some(place)), "{sql}: {error}");
    }
}

#[test]
fn files_changes_and_locks_are_refused_by_name() {
    for (sql, name) in [
        ("COPY (SELECT 1) TO 'out.csv'", "COPY"),
        ("CREATE EXTERNAL TABLE t STORED AS CSV LOCATION 'in.csv'", "CREATE EXTERNAL TABLE"),
        ("SELECT * FROM 'in.csv'", "FROM 'file'"),
        ("SELECT * FROM read_csv('in.csv')", "table function read_csv"),
        ("SELECT 1 UNION SELECT * INTO u FROM t", "SELECT INTO"),
        ("CREATE TABLE u AS SELECT * FROM t", "CREATE TABLE .. AS"),
        ("CREATE TABLE IF NOT EXISTS d.u AS (SELECT 1)", "CREATE TABLE .. AS"),
        ("WITH a AS (DELETE FROM t RETURNING *) SELECT * FROM a", "DELETE"),
        ("WITH a AS (SELECT 1) INSERT INTO t SELECT * FROM a", "INSERT"),
        ("SELECT * FROM t FOR UPDATE", "FOR UPDATE"),
        ("SELECT * FROM (SELECT * FROM t FOR SHARE) a", "FOR SHARE"),
        ("SELECT * FROM t TABLESAMPLE SYSTEM (1)", "TABLESAMPLE"),
        ("SELECT 1 UNION TABLE d.t", "TABLE"),
        ("SET datafusion.execution.batch_size = 1", "SET"),
        ("SELECT '{1}'::int[]", "arrays"),
        ("BEGIN", "BEGIN"),
        ("UPDATE t SET v = 1", "UPDATE"),
    ] {
        let error = error(sql);
        assert_eq!(error.code(), Code::NotSupported, "{sql}: {error}");
        assert!(error.message().contains(name) && error.place().is_some(), "{sql}: {error}");
    }
}

#[test]
fn dialect_queries_are_refused_with_a_hint_in_standard_mode() {
    for sql in [
        "SELECT avg(v) FROM meters INTERVAL(1m)",
        "SELECT avg(v) FROM meters INTERVAL('1m')",
        "SELECT avg(v) FROM meters interval(1000)",
        "SELECT count(*) FROM t SESSION(ts, 10s)",
        "SELECT count(*) FROM t SESSION(ts, '10s')",
        "SELECT count(*) FROM t STATE_WINDOW(v)",
        "SELECT count(*) FROM t x STATE_WINDOW(v)",
        "SELECT count(*) FROM (SELECT * FROM t) state_window(v)",
        "SELECT * FROM (SELECT count(*) FROM t STATE_WINDOW(v))",
        "SELECT count(*) FROM t COUNT_WINDOW(2)",
        "SELECT count(*) FROM t EVENT_WINDOW START WITH v > 0 END WITH v < 0",
        "SELECT interp(v) FROM t RANGE('2024-01-01') FILL(PREV)",
        "SELECT v FROM t FILL(PREV)",
        "SELECT avg(v) FROM m PARTITION BY tbname SLIMIT 1",
        "SELECT * FROM t WHERE ts > now - 1h",
        "SELECT * FROM t WHERE s MATCH 'a'",
        "SELECT * FROM t LIMIT 1, 2",
        "SELECT * FROM a LEFT ASOF JOIN b",
        "SELECT * FROM a LEFT WINDOW JOIN b WINDOW_OFFSET(-1s, 1s)",
        "SELECT `v` FROM t",
        "CREATE VIEW v AS SELECT avg(v) FROM t INTERVAL(1m)",
    ] {
        let error = error(sql);
        assert!(error.code() == Code::Syntax && error.help().contains(USE_DIALECT), "{sql}: {error}");
    }
    assert!(!error("SELECT a b c").help().contains("sql_dialect"));
}

#[test]
fn standard_queries_are_refused_with_a_hint_in_the_dialect() {
    let error = |sql: &str| error_in(sql, SqlDialect::Tdengine);
    for sql in [
        "WITH a AS (SELECT 1) SELECT * FROM a",
        "SELECT v::int FROM t",
        "SELECT count(*) FILTER (WHERE v > 0) FROM t",
        "SELECT * FROM t WHERE s ILIKE 'a%'",
        "SELECT EXTRACT(hour FROM ts) FROM t",
        "SELECT 1 INTERSECT SELECT 2",
        "VALUES (1)",
        "EXPLAIN SELECT v::int FROM t",
        "CREATE TOPIC p AS SELECT v FROM t WHERE v::int > 0",
    ] {
        let error = error(sql);
        assert!(error.code() == Code::Syntax && error.help().contains(USE_STANDARD), "{sql}: {error}");
    }
    assert!(error("CREATE TOPIC p AS SELECT v::int FROM t").help().contains(USE_STANDARD));
    assert!(!error("CREATE TOPIC p AS SELECT max(v) FROM t").help().contains(USE_STANDARD));
    // The message and the specific hint stay.
    let interval = error("SELECT now() - INTERVAL '1 hour'");
    assert_eq!(interval.message(), "syntax error near \"interval '1 hour'\"");
    assert!(interval.help().starts_with("durations are written") && interval.help().contains(USE_STANDARD));

    let long = format!("SELECT v::int FROM t WHERE v IN ({}0)", "1, ".repeat(30_000));
    assert!(parse_in(&long, SqlDialect::Standard).is_ok());
    for sql in
        ["SELECT * FORM t", "SELECT a, FROM t", "DROP TABLE \"t\"", "INSERT INTO t SELECT 1::int", &long]
    {
        assert!(!error(sql).help().contains("sql_dialect"), "{}", error(sql));
    }
}
