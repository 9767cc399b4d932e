//! Alerts on a query.

use std::assert_matches;
use std::time::Duration;

use engine::{Outcome, Session};
use model::SqlDialect::{Standard, Tdengine};
use model::{Clock as _, Code, Result, SqlDialect, Zone};

use super::{Fixture, PASSWORD, log_in};
use crate::{AlertSupervisor, ListedAlert};

const MINUTE_NS: i64 = 60_000_000_000;
const HOUR_NS: i64 = 60 * MINUTE_NS;
const DAY_NS: i64 = 24 * HOUR_NS;
/// Of the session that creates an alert.
const ZONE: Zone = Zone::Fixed(9 * 3_600);
const ACTIVE: &str = "SELECT originator FROM _executor.alarms WHERE clear_ts IS NULL ORDER BY originator";
const ALL: &str = "SELECT originator FROM _executor.alarms ORDER BY originator";
const HOT: &str = "SELECT tbname, LAST(v) AS v FROM s GROUP BY tbname HAVING LAST(v) > 5";

/// Creates the alert `x`. `rest` follows EVERY.
async fn create(f: &Fixture, session: &Session, dialect: SqlDialect, rest: &str) -> Result<()> {
    let cx = f.engine.context(Some("d".into()), ZONE).with_dialect(dialect);
    f.engine.execute(session, &cx, &format!("CREATE OR REPLACE ALERT x EVERY {rest}")).await.map(drop)
}

async fn listed(f: &Fixture) -> ListedAlert {
    f.services.rules.list_alerts(&f.root).await.unwrap().pop().unwrap()
}

/// Lets `step_ns` pass after each attempt.
async fn until(f: &Fixture, step_ns: i64, is_true: impl AsyncFn() -> bool) {
    let polled = async {
        while !is_true().await {
            f.engine.clock().advance_ns(step_ns);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), polled).await.expect("the condition holds");
}

async fn until_active(f: &Fixture, step_ns: i64, originators: &[&str]) {
    until(f, step_ns, async || f.sql(ACTIVE).await == originators).await;
}

/// Returns the reason.
async fn until_failed(f: &Fixture) -> String {
    until(f, MINUTE_NS, async || listed(f).await.state == "Failed").await;
    listed(f).await.reason.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_under_half_of_its_neighbours_has_an_alarm() {
    let dialect = "SELECT tbname, v, site_v FROM (SELECT tbname, v, AVG(v) OVER (PARTITION BY k) AS site_v FROM \
                   (SELECT tbname, k, AVG(v) AS v FROM s WHERE ts > NOW - 15m GROUP BY tbname, k)) WHERE v < site_v / 2";
    let standard = "SELECT * FROM (SELECT tbname, avg(v) AS v, avg(avg(v)) OVER (PARTITION BY k) AS site_v FROM s \
                    WHERE ts > now() - INTERVAL '15 minutes' GROUP BY tbname, k) AS recent WHERE v < site_v / 2";
    let f = Fixture::new().await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    for (mode, sql) in [(Tdengine, dialect), (Standard, standard)] {
        f.sql(
            "INSERT INTO a USING s TAGS (1) VALUES (NOW, 10) b USING s TAGS (1) VALUES (NOW, 12) \
             c USING s TAGS (1) VALUES (NOW, 2) alone USING s TAGS (2) VALUES (NOW, 1)",
        )
        .await;
        create(&f, &f.root, mode, &format!("1m AS {sql}")).await.unwrap();
        until_active(&f, 0, &["c"]).await;
        let details = f.sql("SELECT details FROM _executor.alarms WHERE clear_ts IS NULL").await.concat();
        let details: serde_json::Value = serde_json::from_str(&details).unwrap();
        assert_eq!(details["tags"], serde_json::json!({"tbname": "c"}));
        assert_eq!(details["reading"]["site_v"].as_f64(), Some(8.0));

        // NOW is the time of each run, so the rows leave the range.
        f.engine.clock().advance_ns(HOUR_NS);
        until_active(&f, 0, &[]).await;
    }
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_device_has_an_alarm_in_the_daytime_of_the_creating_session() {
    let dialect = "SELECT tbname, LAST(ts) AS last_seen FROM s GROUP BY tbname \
                   HAVING LAST(ts) < NOW - 30m AND NOW BETWEEN TODAY() + 8h AND TODAY() + 18h";
    let standard = "SELECT tbname, max(ts) AS last_seen FROM s GROUP BY tbname \
                    HAVING max(ts) < now() - INTERVAL '30 minutes' AND extract(hour FROM now()) BETWEEN 8 AND 17";
    let f = Fixture::new().await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    let clock = f.engine.clock();
    for (mode, sql) in [(Tdengine, dialect), (Standard, standard)] {
        // To noon in the session's zone, which is night in UTC.
        clock.advance_ns((3 * HOUR_NS - clock.now_ns()).rem_euclid(DAY_NS));
        f.sql("INSERT INTO a USING s TAGS (1) VALUES (NOW, 1) b USING s TAGS (1) VALUES (NOW - 1h, 1)").await;
        create(&f, &f.root, mode, &format!("1m AS {sql}")).await.unwrap();
        until_active(&f, 0, &["b"]).await;
        clock.advance_ns(10 * HOUR_NS);
        until_active(&f, 0, &[]).await;
    }
    supervisor.stop().await;
}

#[tokio::test]
async fn create_checks_the_query_and_finds_its_key() {
    let f = Fixture::new().await;
    f.sql("CREATE VIEW sites AS SELECT k AS site, v FROM s").await;
    let keys = [
        ("AS SELECT ts, v, k AS site, tbname FROM s", "site tbname"),
        ("AS SELECT * FROM sites", "site"),
        ("AS SELECT MAX(k) AS top_k, v FROM s GROUP BY v", "v"),
        ("AS SELECT 'hot' AS kind, COUNT(*) AS n FROM s", "kind"),
        ("AS SELECT COUNT(*) AS n FROM s", ""),
        ("KEY (v) AS SELECT tbname, v FROM s", "v"),
    ];
    let refused = [
        ("KEY (w) AS SELECT v FROM s", Code::InvalidColumn),
        ("AS SELECT w FROM s", Code::InvalidColumn),
        ("AS SELECT 1", Code::InvalidTopicQuery),
        ("AS DELETE FROM s", Code::Syntax),
    ];
    for mode in [Tdengine, Standard] {
        for (rest, key) in keys {
            create(&f, &f.root, mode, &format!("1m {rest}")).await.unwrap();
            assert_eq!(listed(&f).await.query.unwrap().key.join(" "), key, "{mode:?}: {rest}");
        }
        for (rest, code) in refused {
            let error = create(&f, &f.root, mode, &format!("1m {rest}")).await.unwrap_err();
            assert_eq!(error.code(), code, "{mode:?}: {rest}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_keys_get_one_alarm_each_and_too_many_clear_nothing() {
    let f = Fixture::new().await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    f.sql("CREATE TABLE notes (ts TIMESTAMP, note VARCHAR(9000))").await;
    let long = "x".repeat(8_000);
    f.sql(&format!(
        "INSERT INTO notes VALUES (1, NULL) (2, 'NULL') (3, 'a') (4, 'a') (5, '{long}1') (6, '{long}2')"
    ))
    .await;
    create(&f, &f.root, Tdengine, "1m AS SELECT note FROM notes").await.unwrap();
    until(&f, 0, async || listed(&f).await.state == "Active").await;
    let active = f.sql(ACTIVE).await;
    assert_eq!(active.len(), 5);
    assert_eq!(active[..3], ["\"NULL\"", "NULL", "a"]);

    let many = "1m KEY (n) AS SELECT n FROM notes, generate_series(0, 10000) AS g(n)";
    create(&f, &f.root, Standard, many).await.unwrap();
    assert!(until_failed(&f).await.contains("more than 10000 keys"));
    f.sql("GRANT READ ON d.* TO u").await;
    let reader = log_in(&f.engine, "u", PASSWORD).await;
    let reason = f.services.rules.list_alerts(&reader).await.unwrap().remove(0).reason.unwrap();
    assert!(!reason.contains("keys"), "only the owner sees the error: {reason}");
    assert_eq!(f.sql(ACTIVE).await, active);
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_that_lacks_a_privilege_or_its_table_fails_and_clears_nothing() {
    let f = Fixture::new().await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    let user = log_in(&f.engine, "u", PASSWORD).await;
    for sql in [
        "CREATE DATABASE other VGROUPS 1",
        "CREATE TABLE other.limits (ts TIMESTAMP, v INT)",
        "INSERT INTO other.limits VALUES (NOW, 5)",
        "INSERT INTO a USING s TAGS (1) VALUES (NOW, 9)",
        "GRANT READ ON d.* TO u",
        "GRANT WRITE ON d.* TO u",
    ] {
        f.sql(sql).await;
    }
    let rest = "1m AS SELECT tbname FROM s WHERE v > (SELECT MAX(v) FROM other.limits)";
    assert!(create(&f, &user, Tdengine, rest).await.is_err());
    f.sql("GRANT READ ON other.* TO u").await;
    create(&f, &user, Tdengine, rest).await.unwrap();
    until_active(&f, 0, &["a"]).await;

    f.sql("REVOKE READ ON other.* FROM u").await;
    until_failed(&f).await;
    f.sql("GRANT READ ON other.* TO u").await;
    until(&f, MINUTE_NS, async || listed(&f).await.state == "Active").await;
    f.sql("DROP STABLE s").await;
    until_failed(&f).await;
    assert_eq!([f.sql(ACTIVE).await, f.sql(ALL).await], [["a"], ["a"]]);

    f.sql("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (k INT)").await;
    f.sql("INSERT INTO b USING s TAGS (1) VALUES (NOW, 9)").await;
    until_active(&f, MINUTE_NS, &["b"]).await;
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_writer_shows_values_of_another_database_in_alarms() {
    let f = Fixture::new().await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    let user = log_in(&f.engine, "u", PASSWORD).await;
    for sql in [
        "CREATE DATABASE other VGROUPS 1",
        "CREATE TABLE other.pay (ts TIMESTAMP, who VARCHAR(9))",
        "CREATE VIEW names AS SELECT who FROM other.pay",
        "GRANT READ ON d.* TO u",
        "GRANT READ ON other.* TO u",
    ] {
        f.sql(sql).await;
    }
    for rest in ["1m AS SELECT who FROM s CROSS JOIN other.pay", "1m AS SELECT who FROM names"] {
        assert_eq!(create(&f, &user, Standard, rest).await.unwrap_err().code(), Code::PermissionDenied);
    }

    f.sql("GRANT WRITE ON d.* TO u").await;
    let cx = f.engine.context(Some("d".into()), ZONE);
    let outcome = f.engine.execute(&user, &cx, "CREATE ALERT x EVERY 1m AS SELECT who FROM names").await;
    assert_matches!(outcome.unwrap(), Outcome::Noted(note) if note.contains("values of other"));
    f.sql("CREATE OR REPLACE VIEW names AS SELECT name AS who FROM information_schema.ins_databases").await;
    assert!(until_failed(&f).await.contains("reads a system table"));
    supervisor.stop().await;
}

#[tokio::test]
async fn show_create_names_the_settings_that_the_session_lacks() {
    let f = Fixture::new().await;
    create(&f, &f.root, Standard, "1m AS SELECT tbname FROM s").await.unwrap();
    let all = "the SQL mode standard, the time zone +09:00, the current database d";
    for (cx, settings) in [
        (f.engine.context(None, Zone::UTC), Some(all)),
        (f.engine.context(Some("d".into()), ZONE).with_dialect(Standard), None),
    ] {
        let outcome = f.engine.execute(&f.root, &cx, "SHOW CREATE ALERT x").await.unwrap();
        let Outcome::Rows(result) = outcome else { panic!("no rows") };
        assert_eq!(result.note.split_once(" with ").map(|(_, rest)| rest), settings);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_the_wait_and_raises_nothing_twice() {
    let f = Fixture::new().await;
    let (clock, mut supervisor) = (f.engine.clock(), AlertSupervisor::start(&f.services.rules));
    let heat =
        async |table: &str| f.sql(&format!("INSERT INTO {table} USING s TAGS (1) VALUES (NOW, 9)")).await;
    heat("a").await;
    create(&f, &f.root, Tdengine, &format!("1h FOR 3h AS {HOT}")).await.unwrap();
    until(&f, 0, async || listed(&f).await.pending == Some(1)).await;

    // The downtime does not count, but the wait goes on.
    supervisor.stop().await;
    let stopped_ns = clock.now_ns();
    clock.advance_ns(DAY_NS);
    heat("b").await;
    supervisor = AlertSupervisor::start(&f.services.rules);
    until(&f, 0, async || listed(&f).await.pending == Some(2)).await;
    until_active(&f, HOUR_NS, &["a", "b"]).await;
    assert_eq!(
        f.sql(&format!("SELECT originator FROM _executor.alarms WHERE start_ts <= {stopped_ns}")).await,
        ["a"]
    );

    supervisor.stop().await;
    f.sql("DROP TABLE b").await;
    supervisor = AlertSupervisor::start(&f.services.rules);
    until_active(&f, 0, &["a"]).await;
    assert_eq!(f.sql(ALL).await, ["a", "b"]);

    let id = f.sql("SELECT id FROM _executor.alarms WHERE clear_ts IS NULL").await.concat();
    f.sql(&format!("CLEAR ALARM '{id}'")).await;
    clock.advance_ns(HOUR_NS);
    until_active(&f, 0, &["a"]).await;
    assert_eq!(f.sql(ALL).await, ["a", "a", "b"]);
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_alert_runs_again_when_its_pause_ends() {
    let f = Fixture::new().await;
    f.sql("INSERT INTO a USING s TAGS (1) VALUES (NOW, 9)").await;
    create(&f, &f.root, Tdengine, &format!("1m AS {HOT}")).await.unwrap();
    let paused_ns = f.engine.clock().now_ns();
    f.sql("PAUSE ALERT x FOR 5h").await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    until_active(&f, HOUR_NS, &["a"]).await;
    let early = format!("SELECT id FROM _executor.alarms WHERE start_ts < {}", paused_ns + 4 * HOUR_NS);
    assert!(f.sql(&early).await.is_empty());
    supervisor.stop().await;
}
