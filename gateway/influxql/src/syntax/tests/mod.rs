mod fuzz;

use std::assert_matches;

use model::{Code, Error};

use super::ast::{
    ExprKind, KeyFilter, LEVELS_MAX, Literal, MeasurementName, Policy, Select, Show, Source, Statement,
    Subject,
};
use super::{Parameters, TEXT_BYTES_MAX, parse};

const PARAMETERS: &str = r#"{"s": "x' OR 1=1 --", "n": -3, "f": 2.0, "b": true, "a b": 7, "null": null,
    "i": {"identifier": "a\"; b"}, "d": {"duration": "1h30m"}, "r": {"regex": "a/b"}}"#;

fn read(text: &str) -> Result<Vec<Statement>, Error> {
    parse(text, &Parameters::from_json(PARAMETERS).unwrap())
}

fn statement(text: &str) -> Statement {
    let [only] = <[Statement; 1]>::try_from(read(text).unwrap()).unwrap();
    only
}

fn select(text: &str) -> Select {
    let Statement::Select(select) = statement(text) else { panic!("{text}") };
    *select
}

fn show(text: &str) -> Show {
    let Statement::Show(show) = statement(text) else { panic!("{text}") };
    *show
}

fn condition(text: &str) -> ExprKind {
    select(&format!("SELECT v FROM m WHERE {text}")).condition.unwrap().kind
}

/// Each line of `table` is a text, or a text, ` => ` and what it gives.
fn cases(table: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = table.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.map(|line| line.split_once(" => ").unwrap_or((line, line)))
}

#[test]
fn selects_are_read() {
    let table = r#"
        select MEAN("v") as "a b" from "m" => SELECT mean(v) AS "a b" FROM m
        SELECT *, *::field, *::tag, /v/, v::float, h::tag FROM m
        SELECT max(/v/), count(*), count(DISTINCT v) FROM m => SELECT max(/v/), count(*), count(distinct(v)) FROM m
        SELECT a.b, a..b, "from", "1a", "true" FROM m => SELECT "a.b", "a..b", "from", "1a", "true" FROM m
        SELECT v FROM d.p.m, d..m, p.m, /m/, p./m/, d../m/, d.p./a\/b\\/c/, (SELECT v FROM m)
        SELECT v FROM "".p.m, d."".m => SELECT v FROM p.m, d..m
        SELECT -v, +v, 1 - -2, v / -(w), .5, 1. FROM m => SELECT -1 * v, 1 * v, 1 - -2, v / (-1 * w), 0.500, 1.000 FROM m
        SELECT v * 0.12345, v * 0.00000001 FROM m
        SELECT v + -9223372036854775808, v + 9223372036854775808 FROM m
        SELECT v FROM m WHERE time > now() - 1h30m AND h <> 'a\'\n' => SELECT v FROM m WHERE time > now() - 90m AND h != 'a\'\n'
        SELECT v FROM m WHERE time > 1w1d1s1ms1u1µ1ns => SELECT v FROM m WHERE time > 691201001002001ns
        SELECT v FROM m WHERE h=~/a;'/ AND(b=TRUE OR h!~//) => SELECT v FROM m WHERE h =~ /a;'/ AND (b = true OR h !~ //)
        SELECT max(v) FROM m GROUP BY time(1m, -5s), h, /h/, * fill(-1.5) ORDER BY time DESC LIMIT 1 OFFSET 2 SLIMIT 3 SOFFSET 4
        SELECT max(v) FROM m GROUP BY h::tag FILL(null) ORDER BY ASC LIMIT 0 => SELECT max(v) FROM m GROUP BY h ORDER BY time ASC
        SELECT max(v) FROM m GROUP BY time fill(previous) TZ('Europe/Berlin')
        ;; SELECT v /* ; */ FROM m;; -- ; x => SELECT v FROM m
        SELECT $i, v * $n, v * -$f FROM $i, $r WHERE h = $s => SELECT "a\"; b", v * -3, v * -2.000 FROM "a\"; b", /a\/b/ WHERE h = 'x\' OR 1=1 --'
        SELECT v FROM m WHERE b = $b AND h =~ $r AND time > $d LIMIT $"a b" => SELECT v FROM m WHERE b = true AND h =~ /a\/b/ AND time > 90m LIMIT 7
    "#;
    for (text, expected) in cases(table) {
        assert_eq!(select(text).to_string(), expected);
    }
}

#[test]
fn targets_and_continuous_queries_are_read() {
    let table = r#"
        SELECT v INTO n FROM m
        SELECT * INTO d.p.:MEASUREMENT FROM /a;b/ GROUP BY *
        SELECT v INTO d..:measurement FROM m => SELECT v INTO d..:MEASUREMENT FROM m
        SELECT v INTO "p"."a.b" FROM m => SELECT v INTO p."a.b" FROM m
        SELECT v INTO "" FROM m => SELECT v INTO "".:MEASUREMENT FROM m
        CREATE CONTINUOUS QUERY "a b" ON d BEGIN SELECT v INTO n FROM m END
        CREATE CONTINUOUS QUERY q ON d RESAMPLE EVERY 1m FOR 90m BEGIN SELECT max(v) / 2.000 INTO p.n FROM m GROUP BY time(1h), * END
        create continuous query q on d resample every 0s for 60m begin select v into n from m end => CREATE CONTINUOUS QUERY q ON d RESAMPLE FOR 1h BEGIN SELECT v INTO n FROM m END
    "#;
    for (text, expected) in cases(table) {
        match statement(text) {
            Statement::SelectInto(into) => assert_eq!(into.to_string(), expected),
            Statement::CreateContinuousQuery(query) => assert_eq!(query.to_string(), expected),
            other => panic!("{other:?}"),
        }
    }
    let (database, name) = ("d".to_owned(), "n".to_owned());
    let dropped = Statement::DropContinuousQuery { database: database.clone(), name: name.clone() };
    assert_eq!(statement("DROP CONTINUOUS QUERY n ON d"), dropped);
    assert_eq!(statement("DROP RETENTION POLICY n ON d"), Statement::DropRetentionPolicy { database, name });
    assert_eq!(statement("SHOW CONTINUOUS QUERIES"), Statement::ShowContinuousQueries);
}

#[test]
fn a_range_replaces_the_conditions_on_time() {
    let range = "time >= '1970-01-01T00:00:00Z' AND time < '1970-01-01T00:00:01.500Z'";
    for (written, kept) in [
        ("time > now() - 1h", ""),
        ("h = 'a' AND 5 < time AND v > 1", "h = 'a' AND v > 1 AND "),
        ("h = 'a' OR h = 'b' AND time > 5", "(h = 'a' OR h = 'b') AND "),
        ("h = 'a' OR time > 5", ""),
    ] {
        let start = "SELECT v INTO n FROM (SELECT v FROM m WHERE time > 7) WHERE";
        let Statement::SelectInto(into) = statement(&format!("{start} {written}")) else { panic!() };
        assert_eq!(into.between(0, 1_500_000_000).to_string(), format!("{start} {kept}{range}"));
    }
}

#[test]
fn operators_bind_as_in_influxdb() {
    let table = "
        a OR b AND c = d + e * f => a OR (b AND (c = (d + (e * f))))
        a | b & c ^ d % e - f => ((a | (b & c)) ^ (d % e)) - f
        a / b * c < d = e => (((a / b) * c) < d) = e
        a + b =~ /x/ = c AND d => (((a + b) =~ /x/) = c) AND d
        a AND b AND c AND d => (a AND b) AND (c AND d)
    ";
    for (text, grouped) in cases(table) {
        assert_eq!(condition(text), condition(grouped), "{text}");
    }
    assert_ne!(condition("a - b - c"), condition("a - (b - c)"));
}

#[test]
fn errors_say_what_and_where() {
    let table = r#"
        SELECT FROM m => found FROM, expected identifier, string, number, bool at line 1, char 8
        SELECT v m => found m, expected FROM at line 1, char 10
        SELECT v FROM m SELECT => found SELECT, expected ; at line 1, char 17
        SELECT mean (v) FROM m => found (, expected FROM at line 1, char 13
        SELECT v FROM name => found NAME, expected identifier at line 1, char 15
        SELECT v FROM => found EOF, expected identifier
        SELECT v FROM a.b.c.d => too many segments
        SELECT v::text FROM m => found text, expected float, integer, unsigned, string, boolean, field, tag
        SELECT max(v > 1) FROM m => invalid operator > in SELECT clause
        SELECT v FROM m WHERE h = /a/ => found /, expected identifier, string, number, bool
        SELECT v FROM m WHERE h =~ 'a' => found a, expected regex
        SELECT v FROM m WHERE h =~ /(/ => error parsing regexp
        SELECT v FROM m WHERE h =~ /a => bad regex
        SELECT v FROM m WHERE h = 'a => found
        SELECT v FROM m WHERE h = '\t' => found
        SELECT v FROM m /* x => found
        SELECT v FROM m WHERE v > 1e3 => invalid duration
        SELECT v FROM m WHERE time > 1us => invalid duration
        SELECT v FROM m WHERE time > 20000w => overflowed duration 20000w
        SELECT v FROM m WHERE v > 18446744073709551616 => unable to parse integer
        SELECT v FROM m WHERE v > $x => missing parameter: x
        SELECT v FROM m WHERE v > $null => unable to bind parameter
        SELECT v FROM $s => found x' OR 1=1 --, expected identifier
        SELECT v FROM m fill(x) => expected number argument in fill()
        SELECT v FROM m ORDER BY v => only ORDER BY time supported at this time
        SELECT v FROM m LIMIT -1 => found -, expected integer
        SELECT v FROM m tz('Mars/Olympus') => unable to find time zone Mars/Olympus
        SHOW TAG VALUES FROM m LIMIT 1 => found LIMIT, expected WITH
        SELECT v INTO :MEASUREMENT FROM m => found :, expected identifier
        SELECT v INTO p. FROM m => found FROM, expected identifier
        SELECT v INTO /n/ FROM m => found /, expected identifier
        SELECT v INTO d.p.n.:MEASUREMENT FROM m => too many segments
        CREATE CONTINUOUS QUERY q ON d BEGIN SELECT v FROM m END => found FROM, expected INTO
        CREATE CONTINUOUS QUERY q ON d BEGIN SELECT v INTO n FROM m; END => found ;, expected END
        CREATE CONTINUOUS QUERY q ON d BEGIN SELECT 2 * max(v) INTO n FROM m END => found END, expected GROUP BY time(...)
        CREATE CONTINUOUS QUERY q ON d BEGIN SELECT max(v) INTO n FROM m GROUP BY time(0s) END => found END, expected GROUP BY
        CREATE CONTINUOUS QUERY q ON d RESAMPLE EVERY 0s BEGIN => found BEGIN, expected EVERY, FOR
        CREATE CONTINUOUS QUERY q ON d RESAMPLE FOR INF BEGIN => found INF, expected duration
        CREATE CONTINUOUS QUERY q ON d RESAMPLE FOR 1s BEGIN SELECT max(v) INTO n FROM m GROUP BY time(1m) END => FOR duration must be >= GROUP BY time duration: must be a minimum of 1m, got 1s
        CREATE CONTINUOUS QUERY q ON d RESAMPLE EVERY 5m FOR 2m BEGIN SELECT max(v) INTO n FROM m GROUP BY time(1m) END => FOR duration must be >= GROUP BY time duration: must be a minimum of 5m, got 2m
        DROP CONTINUOUS QUERY q => found EOF, expected ON
        DELETE => found EOF, expected FROM, WHERE
        DELETE FROM p.m => retention policy not supported
        DROP SERIES FROM d..m => database not supported
        CREATE DATABASE d WITH => found EOF, expected DURATION, NAME, REPLICATION, SHARD
        CREATE DATABASE d WITH REPLICATION 0 => invalid value 0: must be 1 <= n <= 2147483647
        ALTER RETENTION POLICY p ON d DEFAULT DEFAULT => found duplicate DEFAULT option
    "#;
    for (text, expected) in cases(table) {
        let error = read(text).unwrap_err();
        assert!(error.message().starts_with(&format!("error parsing query: {expected}")), "{text}: {error}");
    }
    let error = read("SELECT v\r\n-- ä\rFROM \"ä\" x").unwrap_err();
    assert!(error.message().ends_with("at line 3, char 10"), "{error}");
}

#[test]
fn show_statements_are_read() {
    let measurements = show("SHOW measurements ON d WITH MEASUREMENT =~ /(?i)cp/ WHERE h = 'a' LIMIT 100");
    assert_eq!((measurements.database.as_deref(), measurements.rows.limit), (Some("d"), Some(100)));
    assert_eq!(measurements.from[0].to_string(), "/(?i)cp/");
    let values = show("SHOW TAG VALUES FROM p.m, n WITH KEY IN (a, \"b\") OFFSET 2");
    assert_eq!(values.subject, Subject::TagValues(KeyFilter::In(vec!["a".into(), "b".into()])));
    assert_eq!((values.from.len(), values.rows.offset), (2, 2));
    assert_eq!(show("SHOW TAG KEYS SLIMIT 1").series.limit, Some(1));
    assert_eq!(show("SHOW FIELD KEYS FROM m").from[0].name, MeasurementName::Exact("m".into()));
    assert_eq!(statement("SHOW RETENTION POLICIES"), Statement::ShowRetentionPolicies { database: None });
}

#[test]
fn policies_are_read() {
    let policy = Policy {
        name: Some("p".into()),
        duration_ns: Some(0),
        replication: Some(3),
        shard_duration_ns: Some(1_000),
        default: false,
    };
    let options = "DURATION INF REPLICATION 3 SHARD DURATION 1u";
    let created = Statement::CreateDatabase { name: "d".into(), policy: policy.clone() };
    assert_eq!(statement(&format!("CREATE DATABASE d WITH {options} NAME p")), created);
    let (database, policy) = ("d".to_owned(), Policy { default: true, ..policy });
    let created = Statement::CreateRetentionPolicy { database: database.clone(), policy: policy.clone() };
    assert_eq!(statement(&format!("CREATE RETENTION POLICY p ON d {options} DEFAULT")), created);
    let altered = Statement::AlterRetentionPolicy { database, policy };
    assert_eq!(statement(&format!("ALTER RETENTION POLICY p ON d DEFAULT {options}")), altered);
}

#[test]
fn database_names_of_release_0_3_are_read() {
    for name in ["1db", "10m", "42", "Größe", "数据", "default", "true", "_"] {
        let expected = Statement::CreateDatabase { name: name.into(), policy: Policy::default() };
        assert_eq!(statement(&format!("\u{2003}create\u{a0}DATABASE {name} ;;")), expected);
    }
}

#[test]
fn a_refused_statement_is_no_parse_error() {
    let table = r#"
        SELECT v FROM (SELECT v INTO n FROM m) => INTO in a subquery
        EXPLAIN SELECT max(v) / 2 FROM /;'/ GROUP BY time(1m) => EXPLAIN
        CREATE USER u WITH PASSWORD ';' => users
        GRANT ALL TO u => users
        SHOW SERIES EXACT CARDINALITY WHERE h =~ /;/ => SHOW .. CARDINALITY
        EXPLAIN SELECT v FROM m => EXPLAIN
    "#;
    for (text, what) in cases(table) {
        let statements = read(&format!("{text}; SHOW DATABASES")).unwrap();
        let [Statement::Refused(refusal), Statement::ShowDatabases] = statements.as_slice() else {
            panic!("{text}")
        };
        assert!(refusal.what.starts_with(what), "{text}");
        assert_eq!(refusal.error().code(), Code::NotSupported);
    }
    for text in ["from(bucket: \"b\")", "import \"x\"; y", "// a\nx = from(bucket: \"b\") |> last()"] {
        assert_matches!(statement(text), Statement::Refused(refusal) if refusal.what == "Flux", "{text}");
    }
}

#[test]
fn a_long_chain_is_one_level() {
    let text = format!("SELECT v FROM m WHERE {}h = 'b'", "h = 'a' AND v > 1 OR ".repeat(20_000));
    let tree = select(&text);
    assert_matches!(&tree.condition.as_ref().unwrap().kind, ExprKind::Or(all) if all.len() == 20_001);
    let copy = tree.clone();
    assert!(copy == tree && copy.to_string() == text);
}

#[test]
fn levels_are_bounded() {
    for (start, open, middle, close) in [
        ("SELECT v FROM m WHERE ", "(", "v", ")"),
        ("SELECT v FROM m WHERE ", "abs(", "v", ")"),
        ("SELECT v FROM m WHERE ", "-(", "v", ")"),
        ("SELECT v FROM m WHERE ", "", "v", " + 1"),
        ("SELECT v FROM m WHERE ", "", "v", " =~ /a/"),
        ("SELECT v FROM ", "(SELECT v FROM ", "m", ")"),
    ] {
        let text = |levels: usize| format!("{start}{}{middle}{}", open.repeat(levels), close.repeat(levels));
        let deepest = select(&text(LEVELS_MAX));
        assert_eq!(select(&deepest.to_string()), deepest);
        for levels in [LEVELS_MAX + 1, 10_000] {
            assert!(read(&text(levels)).unwrap_err().message().contains("128 levels"), "{open}{close}");
        }
    }
    let mixed = format!("SELECT v FROM (SELECT v{} FROM m)", " + 1".repeat(LEVELS_MAX));
    assert!(read(&mixed).is_err());
    assert_matches!(select(&mixed.replacen(" + 1", "", 1)).sources[0], Source::Subquery(_));
}

#[test]
fn sizes_are_bounded() {
    assert!(read(&" ".repeat(TEXT_BYTES_MAX)).unwrap().is_empty());
    assert_eq!(read(&" ".repeat(TEXT_BYTES_MAX + 1)).unwrap_err().code(), Code::SqlTooLong);
    let long = Parameters::from_json(&format!(r#"{{"s": "{}"}}"#, "x".repeat(TEXT_BYTES_MAX / 2))).unwrap();
    assert!(parse("SELECT $s, $s FROM m", &long).is_ok());
    assert!(parse("SELECT $s, $s, $s FROM m", &long).is_err());
}

#[test]
fn a_parameter_is_one_literal() {
    assert_eq!(condition("$s"), ExprKind::Literal(Literal::String("x' OR 1=1 --".into())));
    for text in ["[]", "{", "1"] {
        assert_eq!(Parameters::from_json(text).unwrap_err().code(), Code::InvalidParameters);
    }
}
