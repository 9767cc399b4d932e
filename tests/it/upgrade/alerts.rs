//! The alerts, dashboards and saved queries of formats 10 and 11 keep working.

use std::time::{Duration, Instant};

use super::fixture::{Fixture, ROUNDS, WITHOUT_EXECUTOR, await_rows, rows};
use crate::support::{PATIENCE, POLL_INTERVAL, Server, console_page};

fn start(fixture: &str) -> Server {
    let mut server = Fixture::named(fixture).unpack();
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.start_again();
    server
}

#[test]
fn alerts_raise_alarms_and_dashboards_keep_their_owners() {
    let server = start("format-10");
    for round in ROUNDS {
        let sql = |sql: &str| server.sql(&sql.replace('@', round));
        sql("INSERT INTO watched_@.oven VALUES (NOW, 300)");
        let started = Instant::now();
        while !sql("SHOW ALARMS ACTIVE LIKE 'overheated_@'").contains("CRITICAL") {
            assert!(started.elapsed() < PATIENCE, "{}", sql("SHOW ALERTS"));
        }

        let definition = || sql("SHOW CREATE DASHBOARD ovens_@");
        assert!(definition().contains("second"), "{}", definition());
        let replace = format!("CREATE OR REPLACE DASHBOARD ovens_{round} AS '{{\"third\": 3}}'");
        let reader = format!("reader_{round}");
        assert!(!server.run("sql", &["-u", &reader, "-p", "Reader-pass-2", "-s", &replace]).status.success());
        sql(&replace);
        assert!(definition().contains("third"), "{}", definition());
    }
}

#[test]
fn alerts_continue_from_their_stored_state() {
    let server = start("format-10");
    for round in ROUNDS {
        let sql = |sql: &str| server.sql(&sql.replace('@', round));
        let await_active = |count: usize| {
            let started = Instant::now();
            while sql("SHOW ALARMS ACTIVE LIKE 'thawed_@'").lines().skip(1).count() != count {
                assert!(started.elapsed() < PATIENCE, "{}", sql("SHOW ALERTS"));
            }
        };
        // This row is older than the stored last reading, so it clears nothing.
        sql("INSERT INTO watched_@.fridge VALUES (1700000001000, -18)");
        sql("INSERT INTO watched_@.other USING watched_@.fridges TAGS (2) VALUES (1700000001000, 5)");
        await_active(2);
        sql("INSERT INTO watched_@.fridge VALUES (1700000003000, -18)");
        await_active(1);
        assert_eq!(sql("SHOW ALARMS LIKE 'thawed_@'").lines().skip(1).count(), 2);
    }
}

#[test]
fn alerts_of_format_11_keep_their_options_and_their_state() {
    let server = start("format-11");
    for round in ROUNDS {
        for (name, expected) in [
            ("weak", r#""active_alarms":1,"#),
            ("quiet", "WHERE site = 'north' BETWEEN '08:00' AND '18:00' TIME ZONE 'Europe/Madrid'"),
            ("paused", r#""state":"Paused""#),
            ("strained", r#""state":"Silenced""#),
            ("strained", r#""ignored_rows":1,"#),
        ] {
            let show = format!("SHOW ALERTS LIKE '{name}_{round}'");
            let started = Instant::now();
            loop {
                let shown =
                    String::from_utf8(server.run("sql", &["-o", "json", "-s", &show]).stdout).unwrap();
                if shown.contains(expected) {
                    break;
                }
                assert!(started.elapsed() < PATIENCE, "{shown} lacks {expected}");
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        let summaries = r#"SELECT `type` FROM _executor.alarms WHERE db_name = 'solar_@' AND details LIKE '%"alarms":2,%'"#;
        assert_eq!(rows(&server, round, summaries), format!("hot_{round}"));

        // With the stored volts, this row raises the alarm on two columns. It also ends that of the query.
        rows(&server, round, "INSERT INTO solar_@.inv1 (ts, kw) VALUES (1700000004000, 20)");
        let active = |name: &str| {
            format!(
                "SELECT originator FROM _executor.alarms WHERE `type` = '{name}_@' AND `status` = 'ACTIVE_UNACK'"
            )
        };
        await_rows(&server, round, &active("strained"), "inv1");
        let started = Instant::now();
        while !rows(&server, round, &active("weak")).is_empty() {
            assert!(started.elapsed() < PATIENCE, "{}", server.sql("SHOW ALERTS"));
            server.advance(Duration::from_secs(1));
        }

        let page = console_page(&server, &format!("dashboards/view?name=solar_{round}"));
        assert!(["Europe/Madrid", "Power"].iter().all(|text| page.contains(text)), "{page}");
    }
}

#[test]
fn saved_queries_are_listed() {
    let response = console_page(&start("format-10"), "query/saved");
    let saved: serde_json::Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
    for (index, round) in ROUNDS.into_iter().enumerate() {
        let fields = ["name", "database", "dialect", "sql"].map(|key| saved[index][key].as_str().unwrap());
        assert_eq!(
            fields,
            [&format!("totals_{round}"), &format!("main_{round}"), "standard", "SELECT * FROM totals"]
        );
    }
}
