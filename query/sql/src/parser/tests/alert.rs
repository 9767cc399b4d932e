use std::assert_matches;

use model::alert::HoldKind;
use model::rules::Severity;
use model::{Code, Place, SqlDialect};

use super::{ParseOptions, error, parse, parse_with};
use crate::ast::{
    AlterIntegration, At, CreateAlert, HoldEnd, IntegrationSource, IntegrationStatement, RuleStatement, Show,
    ShowRules, Statement,
};

fn alert_in(dialect: SqlDialect, sql: &str) -> CreateAlert {
    match parse_with(sql, &ParseOptions { dialect, ..ParseOptions::default() }) {
        Ok(Statement::Rules(RuleStatement::CreateAlert(alert))) => *alert,
        other => panic!("{sql}: {other:?}"),
    }
}

fn alert(sql: &str) -> CreateAlert {
    alert_in(SqlDialect::Tdengine, sql)
}

#[test]
fn clauses_come_in_any_order() {
    let full =
        alert("CREATE ALERT IF NOT EXISTS Hot ON d.s WHEN t > 30 FOR 5m SEVERITY critical NOTIFY 'Chat';");
    assert_eq!(
        (full.name.as_str(), full.table.as_ref().unwrap().to_string(), full.if_not_exists),
        ("hot", "d.s".into(), true)
    );
    assert_eq!((full.condition.as_deref(), full.duration_ms), (Some("t > 30"), 300_000));
    assert_eq!((full.severity, full.notify.as_deref()), (Some(Severity::Critical), Some("Chat")));
    assert_eq!(full.condition_at.0, Some(Place { line: 1, column: 44 }));
    let other =
        "create alert if not exists 'hot' on d.s notify `Chat` for '300s' when t > 30 severity 'Critical'";
    assert_eq!(alert(other), full);

    let silent = alert("CREATE OR REPLACE ALERT a ON s WHEN NO DATA FOR 366d");
    assert_eq!((silent.or_replace, silent.condition, silent.duration_ms), (true, None, 366 * 86_400_000));
    assert!(!silent.sends_activity);
    assert!(alert("CREATE ALERT a ON s WHEN NO DATA with activity events FOR 1m").sends_activity);
    let plain = alert("CREATE ALERT a ON s WHEN open");
    assert_eq!((plain.duration_ms, plain.severity, plain.notify), (0, None, None));
}

#[test]
fn a_condition_may_use_the_words_of_the_clauses() {
    let both = [
        "severity > 3",
        "notify AND NOT notify OR level >= severity",
        "s.severity IS NULL",
        "x BETWEEN severity AND notify",
        "CASE severity WHEN 1 THEN notify ELSE severity END",
        "text = ' FOR 1s;' /* FOR */ AND `for` IN (1, (2))",
        "no > data",
    ];
    let standard = ["v::int ^ 2 > 4 AND name !~ 'a\\'", "substring(name FROM 1 FOR 2) = \"For\""];
    let cases = both.map(|text| (SqlDialect::Tdengine, text));
    for (dialect, text) in cases.into_iter().chain(standard.map(|text| (SqlDialect::Standard, text))) {
        for rest in ["", " -- why", " FOR 1s", " SEVERITY MINOR", " NOTIFY hook"] {
            let sql = format!("CREATE ALERT a ON s WHEN {text}{rest}");
            assert_eq!(alert_in(dialect, &sql).condition.as_deref(), Some(text), "{sql}");
        }
    }
}

#[test]
fn no_data_takes_a_tag_filter_and_hours() {
    let filters =
        ["site = 'a'", "site BETWEEN 'a' AND 'b'", "(shift BETWEEN '08:00' AND '09:00')", "severity"];
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        for filter in filters {
            let hours = "BETWEEN '22:30' AND '6:00' TIME ZONE 'Europe/Madrid'";
            let parsed =
                |rest: String| alert_in(dialect, &format!("CREATE ALERT a ON s WHEN NO DATA {rest}"));
            let alert = parsed(format!("FOR 1m WHERE {filter} {hours} SEVERITY MINOR"));
            assert_eq!(alert, parsed(format!("{hours} SEVERITY MINOR WHERE {filter} FOR 1m")));
            assert_eq!((alert.condition, alert.tag_filter.as_deref()), (None, Some(filter)));
            assert_eq!(alert.condition_at.0, Some(Place { line: 1, column: 47 }));
            let hours = alert.hours.unwrap();
            assert_eq!((hours.start_minute, hours.end_minute), (1_350, 360));
            assert_eq!(hours.zone.unwrap().0, "Europe/Madrid");
        }
    }
    let condition = "shift BETWEEN '08:00' AND '09:00'";
    assert_eq!(alert(&format!("CREATE ALERT a ON s WHEN {condition}")).condition.as_deref(), Some(condition));
}

#[test]
fn the_query_of_an_alert_is_kept_as_text() {
    for (dialect, sql) in [
        (
            SqlDialect::Tdengine,
            "SELECT tbname, AVG(v) severity FROM s WHERE ts > NOW - 1h PARTITION BY tbname",
        ),
        (SqlDialect::Standard, "WITH x AS (SELECT v::int, ';' FROM s) SELECT * FROM x"),
    ] {
        let text =
            format!("CREATE ALERT a EVERY 1m FOR 5m KEY (TBNAME, site) NOTIFY hook AS\n {sql}; -- why");
        let alert = alert_in(dialect, &text);
        assert_eq!((alert.table, alert.duration_ms, alert.notify.as_deref()), (None, 300_000, Some("hook")));
        let query = alert.query.unwrap();
        assert_eq!(query.sql_at.0, Some(Place { line: 2, column: 2 }));
        assert_eq!((query.sql.as_str(), query.every_ms), (sql, 60_000));
        assert_eq!(query.key, ["tbname", "site"]);
    }
}

#[test]
fn clear_when_ends_a_condition_and_no_data_names_a_column() {
    let (raise, clear) = ("CASE clear WHEN 1 THEN clear WHEN 2 THEN true END", "CAST(key AS INT) < clear");
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        for rest in [
            format!("ON s WHEN {raise} CLEAR WHEN {clear} FOR 1s"),
            format!("ON s WHEN {raise} FOR 1s clear when {clear} NOTIFY hook"),
            format!("EVERY 1m WHEN {raise} FOR 1s CLEAR WHEN {clear} AS SELECT 1"),
            format!("EVERY 1m FOR 1s WHEN {raise} CLEAR WHEN {clear} KEY (k) AS SELECT 1"),
        ] {
            let alert = alert_in(dialect, &format!("CREATE ALERT a {rest}"));
            assert_eq!((alert.condition.as_deref(), alert.duration_ms), (Some(raise), 1_000), "{rest}");
            assert_eq!(alert.clear_condition.unwrap().0, clear, "{rest}");
        }
        for (written, name) in [("Value".to_owned(), "value"), (dialect.quote_name("a.B"), "a.B")] {
            let sql = format!("CREATE ALERT a ON s WHEN NO DATA IN {written} FOR 1m WHERE k = 1");
            assert_eq!(alert_in(dialect, &sql).column.unwrap().0, name);
        }
    }
}

#[test]
fn alerts_are_paused_silenced_and_resumed() {
    let hold = |kind, end| RuleStatement::HoldAlert { name: "a".into(), kind, end };
    let until = HoldEnd::Until { time: "2030-01-01".into(), at: At(None) };
    for (sql, expected) in [
        ("PAUSE ALERT A", hold(HoldKind::Paused, None)),
        ("PAUSE ALERT a UNTIL '2030-01-01';", hold(HoldKind::Paused, Some(until))),
        ("silence alert a for 2h", hold(HoldKind::Silenced, Some(HoldEnd::For { duration_ms: 7_200_000 }))),
        ("RESUME ALERT a", RuleStatement::ResumeAlert { name: "a".into() }),
    ] {
        for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
            let parsed = parse_with(sql, &ParseOptions { dialect, ..ParseOptions::default() });
            assert_eq!(parsed.unwrap(), Statement::Rules(expected.clone()), "{sql}");
        }
    }
    for rest in ["UNTIL tomorrow", "2h", "FOR 1h UNTIL '2030-01-01'"] {
        assert!(error(&format!("PAUSE ALERT a {rest}")).help().contains("FOR 2h"), "{rest}");
    }
}

#[test]
fn mistakes_get_a_remedy() {
    for (rest, remedy) in [
        ("WHEN v > 1", "name ON table"),
        ("ON s", "WHEN condition"),
        ("ON s WHERE v > 1", "WHEN condition"),
        ("ON s WHEN v > 1 FOR 1s FOR 2s", "WHEN condition"),
        ("ON s WHEN FOR 1s", "write a condition"),
        ("ON s WHEN v > 1 WITH ACTIVITY EVENTS", "WHEN NO DATA"),
        ("ON s WHEN v > 1 CLEAR WHEN", "CLEAR WHEN temperature"),
        ("ON s CLEAR WHEN v < 1", "WHEN condition"),
        ("ON s WHEN NO DATA FOR 1s CLEAR WHEN v < 1", "the next row"),
        ("ON s WHEN NO DATA IN FOR 1s", "IN temperature"),
        ("EVERY 1m CLEAR WHEN v < 1 AS SELECT 1", "both conditions"),
        ("EVERY 1m WHEN v > 1 AS SELECT 1", "both conditions"),
        ("ON s WHEN NO DATA", "NO DATA FOR 10m"),
        ("ON s WHEN v > 1 SEVERITY high", "CRITICAL, MAJOR"),
        ("ON s WHEN v > 1 FOR 1s WHERE site = 1", "only NO DATA"),
        ("ON s WHEN NO DATA FOR 1s WHERE", "condition on tags"),
        ("ON s WHEN NO DATA FOR 1s BETWEEN 8 AND 18", "'08:00'"),
        ("ON s WHEN NO DATA FOR 1s BETWEEN '24:00' AND '01:00'", "'08:00'"),
        ("ON s WHEN NO DATA FOR 1s BETWEEN '08:00' AND '18:60'", "'08:00'"),
        ("ON s WHEN NO DATA FOR 1s BETWEEN '08:00' AND '8:00'", "whole day"),
        ("ON s WHEN NO DATA FOR 1s BETWEEN '08:00' AND '18:00' TIME ZONE utc", "Europe/Madrid"),
        ("ON s EVERY 1m AS SELECT 1", "name EVERY 1m"),
        ("AS SELECT 1", "name EVERY 1m"),
        ("EVERY 1m SELECT 1", "AS SELECT"),
        ("EVERY 10a AS SELECT 1", "at least 1s"),
        ("EVERY 1m KEY site AS SELECT 1", "KEY (site"),
        ("EVERY 1m KEY (a, A) AS SELECT 1", "remove one"),
        ("EVERY 1m AS DROP TABLE t", "write a SELECT"),
    ] {
        let error = error(&format!("CREATE ALERT a {rest}"));
        assert!(error.help().contains(remedy) && error.place().is_some(), "{rest}: {error}");
    }
    for duration in ["", "5", "5 minutes", "5min", "0s", "1u", "1n", "367d", "-1s", "99999999999999w"] {
        let error = error(&format!("CREATE ALERT a ON s WHEN v > 1 FOR {duration}"));
        assert!(error.help().contains("30s, 5m"), "{duration}: {error}");
    }
    for condition in ["v > 1) OR (1", "(v > 1", "(v; DROP TABLE t)", "v > ?", "v = 'a", "v /* a", "v::int"] {
        let code = error(&format!("CREATE ALERT a ON s WHEN {condition}")).code();
        assert_matches!(code, Code::Syntax | Code::IncompleteSql, "{condition}");
    }
    for name in ["' '", "'a\\nb'", &"n".repeat(186)] {
        assert_eq!(error(&format!("DROP ALERT {name}")).code(), Code::InvalidIdentifier);
    }
}

#[test]
fn alerts_are_dropped_shown_and_forwarded_and_alert_stays_a_name() {
    let show = |what| Statement::Show(Show::Rules(what));
    let source = AlterIntegration::Source(IntegrationSource::Alerts);
    for (sql, expected) in [
        (
            "DROP ALERT IF EXISTS A",
            Statement::Rules(RuleStatement::DropAlert { if_exists: true, name: "a".into() }),
        ),
        ("SHOW ALERTS LIKE 'a%'", show(ShowRules::Alerts { like: Some("a%".into()) })),
        ("SHOW CREATE ALERT `A`", show(ShowRules::CreateAlert("A".into()))),
        (
            "ALTER INTEGRATION i FROM ALERTS",
            Statement::Integration(IntegrationStatement::Alter {
                name: "i".into(),
                change: source,
                check: false,
            }),
        ),
    ] {
        assert_eq!(parse(sql).unwrap(), expected, "{sql}");
    }
    for sql in ["CREATE DATABASE alerts", "SHOW alerts.TABLES", "SELECT alert, severity, notify FROM alerts"]
    {
        assert!(parse(sql).is_ok(), "{sql}");
    }
}
