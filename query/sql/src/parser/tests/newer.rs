//! The syntax of recent versions of TDengine: it is understood, or refused by name.

use model::Zone;

use super::*;
use crate::ast::{NewTag, SetTags};

#[test]
fn what_is_missing_is_refused_by_name_with_a_remedy() {
    for (sql, name) in [
        ("CREATE VTABLE v (ts TIMESTAMP, a INT FROM t.a)", "CREATE VTABLE"),
        ("CREATE STABLE s (ts TIMESTAMP, a INT) TAGS (g INT) VIRTUAL 1", "VIRTUAL tables"),
        ("CREATE STABLE s (ts TIMESTAMP, a INT) TAGS (g INT) BASE ON p VIRTUAL 1", "BASE ON"),
        ("ALTER STABLE s ADD BASE ON p", "BASE ON"),
        ("ALTER TABLE t ADD COLUMN a INT FROM u.a", "another table's column"),
        ("ALTER TABLE t SET TAG g = d.u.g", "another table's tag"),
        ("CREATE TABLE n (ts TIMESTAMP, v INT) TAGS (g INT = 5)", "tags on a normal table"),
        ("CREATE SNODE ON DNODE 1", "CREATE SNODE"),
        ("SHOW STREAMS LIKE 'x%'", "SHOW STREAMS LIKE"),
        ("CREATE TSMA a ON s FUNCTION(AVG(v)) INTERVAL(1m)", "CREATE TSMA"),
        ("ALTER RSMA a FUNCTION(AVG(v))", "ALTER RSMA"),
        ("CREATE OR REPLACE AGGREGATE FUNCTION f AS 'f.so' OUTPUTTYPE INT", "CREATE FUNCTION"),
        ("CREATE INDEX i ON s (a, b)", "several tags"),
        ("CREATE EXTERNAL SOURCE m TYPE = 'mysql'", "CREATE EXTERNAL SOURCE"),
        ("SELECT * FROM m.d.t", "external source"),
        ("SET FIRST_DAY_OF_WEEK 1", "SET FIRST_DAY_OF_WEEK"),
        ("SELECT FIRST_DAY_OF_WEEK()", "FIRST_DAY_OF_WEEK"),
        ("COMPACT DATABASE d META_ONLY", "META_ONLY"),
        ("GRANT ALL ON VIEW d.v TO u", "ON VIEW"),
        ("UPDATE t SET v = 1", "UPDATE"),
        ("UPDATE ANODE 1", "UPDATE ANODE"),
        ("BEGIN", "BEGIN"),
        ("DELETE FROM t WHERE ts < 5 SECURE_DELETE", "SECURE_DELETE"),
        ("DROP DATABASE d FORCE", "FORCE"),
        ("CREATE USER u PASS 'Abcdef12' SESSION_PER_USER 3", "SESSION_PER_USER"),
        ("ALTER USER u ADD NOT_ALLOW_HOST '10.0.0.1'", "NOT_ALLOW_HOST"),
        ("GRANT KILL QUERY TO u", "GRANT KILL"),
        ("SHOW VTABLE VALIDATE FOR v", "SHOW VTABLE"),
        ("SHOW TRANSACTION LOGS", "SHOW TRANSACTION LOGS"),
        ("SHOW CREATE TABLE t FULL", "FULL"),
        ("SELECT COUNT(*) FROM t STATE_WINDOW(a, b)", "several keys"),
        (
            "SELECT COUNT(*) FROM t EVENT_WINDOW START WITH (a > 2, a > 1) END WITH a < 1",
            "several conditions",
        ),
        (
            "SELECT COUNT(*) FROM t EVENT_WINDOW START WITH a > 1 END WITH a < 1 TRUE_FOR(1s, start(2s))",
            "TRUE_FOR",
        ),
        ("SELECT COUNT(*) FROM t EXTERNAL_WINDOW((SELECT a, b FROM u) w) FILL(NULL)", "FILL after"),
        ("SELECT SCALAR _wstart, tbname FROM t INTERVAL(1m)", "SELECT SCALAR"),
        ("SELECT AGG COUNT(*) FROM t INTERVAL(1m)", "SELECT AGG"),
        ("SELECT * FROM TEXT(ts TIMESTAMP, v INT) VALUES (1, 2) x", "TEXT"),
        ("SELECT * FROM FILE('a.csv', 'ts TIMESTAMP') x", "FILE"),
        ("SELECT * FROM t >> /tmp/a.csv", ">>"),
        ("SELECT * FROM t WHERE v > 1 >> 'a.csv'", ">>"),
    ] {
        assert!(unsupported(sql).contains(name), "{sql}: {}", error(sql));
        assert_ne!(error(sql).help(), Code::NotSupported.help(), "{sql}");
    }
}

#[test]
fn the_new_words_are_still_names() {
    for sql in [
        "SELECT scalar, agg FROM text, file",
        "SELECT agg a, extend, zeroth_state FROM t",
        "SELECT scalar * 2 FROM t",
        "SELECT COUNT(*) FROM t EVENT_WINDOW START WITH (agg IN (1, 2)) END WITH agg IN (3, 4)",
        "SHOW scan.TABLES",
    ] {
        parse(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
}

#[test]
fn newer_spellings_mean_the_same_as_the_older() {
    let window = |text: &str| parse(&format!("SELECT COUNT(*) FROM t {text}")).unwrap();
    assert_eq!(window("INTERVAL(2q)"), window("INTERVAL(6n)"));
    assert_eq!(window("STATE_WINDOW(a) ZEROTH_STATE(NO_ZEROTH)"), window("STATE_WINDOW(a)"));
    assert_eq!(
        window("STATE_WINDOW(a) EXTEND(1) ZEROTH_STATE(0) TRUE_FOR(1s)"),
        window("STATE_WINDOW(a, 1, 0) TRUE_FOR(1s)")
    );
}

#[test]
fn set_timezone_reads_offsets_as_posix_does() {
    let zone = |sql, dialect| match parse_with(sql, &ParseOptions { dialect, ..ParseOptions::default() }) {
        Ok(Statement::SetZone(zone)) => Ok(zone),
        other => Err(other.unwrap_err().code()),
    };
    let hours = |hours: i32| Some(Zone::Fixed(hours * 3_600));
    for (sql, expected) in [
        ("SET TIMEZONE 'Asia/Tokyo'", Zone::parse("Asia/Tokyo")),
        ("SET SESSION TIME ZONE 'UTC'", hours(0)),
        ("set timezone = '+08:00'", hours(-8)),
        ("SET TIMEZONE TO 'UTC-8'", hours(8)),
        ("SET TIMEZONE 'utc8'", hours(-8)),
        ("SET TIMEZONE DEFAULT", None),
    ] {
        for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
            assert_eq!(zone(sql, dialect), Ok(expected), "{sql}");
        }
    }
    assert_eq!(zone("SET TIMEZONE '+10'", SqlDialect::Tdengine), Ok(hours(-10)));
    assert_eq!(zone("SET TIMEZONE '+10'", SqlDialect::Standard), Ok(hours(10)));
    for sql in
        ["SET TIMEZONE ''", "SET TIMEZONE '+14:30'", "SET TIMEZONE 'Mars/Olympus'", "SET TIMEZONE 'UTé'"]
    {
        assert_eq!(zone(sql, SqlDialect::Tdengine), Err(Code::InvalidZone), "{sql}");
    }
}

#[test]
fn tags_of_several_tables() {
    let change = |sql| match parse(sql) {
        Ok(Statement::SetTags(change)) => *change,
        other => panic!("{sql}: {other:?}"),
    };
    let SetTags::Listed(tables) = change("ALTER TABLE a SET TAG g = 1, h = now d.b SET TAG g = -2") else {
        panic!()
    };
    let counts = Vec::from_iter(tables.iter().map(|(name, tags)| (name.name.as_str(), tags.len())));
    assert_eq!(counts, [("a", 2), ("b", 1)]);

    let sql = "ALTER TABLE USING d.s SET TAG h = REGEXP_REPLACE(h, 'a+', 'b') WHERE g = 1";
    let SetTags::Filtered { tags, filter: Some(_), .. } = change(sql) else { panic!() };
    assert_eq!(tags, [("h".to_owned(), NewTag::Replace { pattern: "a+".into(), replacement: "b".into() })]);
    assert_eq!(
        unsupported("ALTER TABLE USING s SET TAG h = REGEXP_REPLACE(g, 'a', 'b')"),
        "REGEXP_REPLACE of another tag"
    );
    assert_eq!(refused("ALTER TABLE a SET TAG g = 1 h = 2").1, "syntax error near \"h = 2\"");
}

#[test]
fn a_column_in_backticks_may_have_a_dot() {
    parse("SELECT `io.read`, d.`io.read` FROM d WHERE `host.name` = 'a' GROUP BY `host.name`").unwrap();
    parse("CREATE TOPIC p AS SELECT `io.read` FROM d").unwrap();
    parse("SELECT `a.b`.c FROM `a.b`").unwrap();
}
