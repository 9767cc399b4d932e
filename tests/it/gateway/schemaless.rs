//! InfluxDB, OpenTSDB and Prometheus.

use crate::support::{Server, fetch, pytest, pytest_with};

#[test]
fn line_protocol() {
    pytest(&Server::start(), "test_line_protocol.py");
}

#[test]
fn influxdb_clients() {
    pytest(&Server::start(), "test_influxdb.py");
}

#[test]
fn opentsdb() {
    pytest(&Server::start(), "test_opentsdb.py");
}

#[test]
fn prometheus_messages() {
    pytest(&Server::start(), "test_prometheus_messages.py");
}

#[test]
fn prometheus_server() {
    let binary = fetch(&["debian", "prometheus"]).join("usr/bin/prometheus");
    pytest_with(&Server::start(), "test_prometheus.py", &[("TIDEMARK_TEST_PROMETHEUS", binary.as_os_str())]);
}
