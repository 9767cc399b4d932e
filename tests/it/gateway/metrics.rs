//! `/metrics`.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::support::Server;

fn get(server: &Server, path: &str) -> String {
    let mut socket = TcpStream::connect(server.http_address()).unwrap();
    write!(socket, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response
}

fn sample(scrape: &str, series: &str) -> Option<f64> {
    let line = scrape.lines().find(|line| line.starts_with(&format!("tidemark_{series}")))?;
    line.rsplit(' ').next()?.parse().ok()
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "real clients: needs Python and promtool; run tests/clients/run"]
fn alert_rules() {
    use crate::support::{fetch, pytest_with};

    let promtool = fetch(&["debian", "prometheus"]).join("usr/bin/promtool");
    pytest_with(&Server::start(), "test_alerts.py", &[("TIDEMARK_TEST_PROMTOOL", promtool.as_os_str())]);
}

#[test]
fn metrics_follow_the_work_and_name_no_table_or_user() {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 1; USE d; CREATE TABLE secret (ts TIMESTAMP, v INT); \
         CREATE TOPIC p AS DATABASE d; INSERT INTO secret VALUES (today(), 1); FLUSH DATABASE d",
    );
    let consumed = server.run("subscribe", &["p", "-g", "g\"1", "--from", "earliest", "--limit", "1"]);
    assert!(consumed.status.success());
    server.sql("INSERT INTO d.secret VALUES (now, 2) (now + 1a, 3); SELECT * FROM d.secret");
    server.sql_error("SELECT missing FROM d.secret");
    get(&server, "/rest/login/root/taosdata");

    let scrape = get(&server, "/metrics");
    let login = r#"http_requests_total{route="/rest/login",status="200"}"#;
    let unread = r#"consumer_lag_rows{topic="p",group="g\"1""#;
    assert_eq!(server.sql("SELECT lag_rows FROM information_schema.ins_subscriptions"), "lag_rows\r\n2\r\n");
    for (series, value) in [
        ("written_rows_total", 3.0),
        ("query_failures_total", 1.0),
        ("tables ", 1.0),
        (login, 1.0),
        (unread, 2.0),
    ] {
        assert_eq!(sample(&scrape, series), Some(value), "{series}\n{scrape}");
    }
    let lag = r#"consumer_lag_versions{topic="p",group="g\"1""#;
    for series in [
        lag,
        "grpc_requests_total",
        "wal_appended_bytes_total",
        "wal_fsync_duration_seconds_count",
        "wal_size_bytes",
        "flush_duration_seconds_count",
        "queries_total",
        "rebalances_total",
        r#"memory_bytes{holder="memtables"}"#,
    ] {
        assert!(sample(&scrape, series) > Some(0.0), "{series}\n{scrape}");
    }
    assert!(["secret", "root", "taosdata"].iter().all(|name| !scrape.contains(name)), "{scrape}");

    server.sql("DROP TOPIC FORCE p");
    assert_eq!(sample(&get(&server, "/metrics"), lag), None);
}
