//! The alerts, dashboards and saved queries of format 10 keep working.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Instant;

use super::fixture::{Fixture, ROUNDS, WITHOUT_EXECUTOR};
use crate::support::{PATIENCE, Server};

fn start() -> Server {
    let mut server = Fixture::named("format-10").unpack();
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.start_again();
    server
}

#[test]
fn alerts_raise_alarms_and_dashboards_keep_their_owners() {
    let server = start();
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
    let server = start();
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
fn saved_queries_are_listed() {
    let server = start();
    let send = |head: &str, body: &str| {
        let address = server.http_address();
        let mut socket = TcpStream::connect(address).unwrap();
        let common = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
        write!(socket, "{head}\r\n{common}\r\nx-csrf-token: none\r\n\r\n{body}").unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        response
    };
    let login = send("POST /console/login HTTP/1.1", "user=root&password=taosdata");
    let cookie = login.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next()).unwrap();
    let response = send(&format!("GET /console/query/saved HTTP/1.1\r\nCookie: {cookie}"), "");
    let saved: serde_json::Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
    for (index, round) in ROUNDS.into_iter().enumerate() {
        let fields = ["name", "database", "dialect", "sql"].map(|key| saved[index][key].as_str().unwrap());
        assert_eq!(
            fields,
            [&format!("totals_{round}"), &format!("main_{round}"), "standard", "SELECT * FROM totals"]
        );
    }
}
