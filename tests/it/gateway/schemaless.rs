//! InfluxDB, OpenTSDB and Prometheus.

use crate::support::{Server, fetch, pytest, pytest_with};

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn line_protocol() {
    pytest(&Server::start(), "test_line_protocol.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn influxdb_clients() {
    pytest(&Server::start(), "test_influxdb.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn opentsdb() {
    pytest(&Server::start(), "test_opentsdb.py");
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn prometheus_messages() {
    pytest(&Server::start(), "test_prometheus_messages.py");
}

#[test]
#[ignore = "real clients: needs Python and Prometheus; run tests/clients/run"]
fn prometheus_server() {
    let binary = fetch(&["debian", "prometheus"]).join("usr/bin/prometheus");
    pytest_with(&Server::start(), "test_prometheus.py", &[("TIDEMARK_TEST_PROMETHEUS", binary.as_os_str())]);
}
