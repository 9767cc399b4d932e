//! InfluxQL on `/query`, compared with Debian's InfluxDB. `tests/clients/influxql/` has the tests.

use crate::support::{Cluster, Server, fetch, pytest_with_influxdb};

fn run(file: &str) {
    pytest_with_influxdb(&Server::start(), &format!("influxql/{file}"), &[]);
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn generated_queries() {
    run("test_generated.py");
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn generated_sequences() {
    run("test_sequences.py");
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn select() {
    run("test_select.py");
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn names_and_types() {
    run("test_names.py");
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn select_into() {
    run("test_into.py");
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn deletes_and_drops() {
    run("test_changes.py");
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn retention_policies() {
    run("test_policies.py");
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn parameters_statuses_and_limits() {
    run("test_http.py");
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn continuous_queries() {
    run("test_continuous.py");
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn msgpack_and_conflicts() {
    pytest_with_influxdb(&Server::start_with(&["--influxql-msgpack"]), "influxql/test_wire.py", &[]);
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn grafana() {
    run("test_grafana.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and InfluxDB; run tests/clients/run"]
fn shell_and_libraries() {
    let (node, modules) = (fetch(&["node"]).join("node"), fetch(&["npm"]));
    let variables = [("TIDEMARK_TEST_NODE", node.as_os_str()), ("NODE_PATH", modules.as_os_str())];
    pytest_with_influxdb(&Server::start(), "influxql/test_clients.py", &variables);
}

#[test]
#[ignore = "real clients: needs Python and InfluxDB; run tests/clients/run"]
fn copy() {
    run("test_copy.py");
}

#[test]
#[ignore = "extended suite: 50,000 queries, each also on InfluxDB"]
fn extended_generated_queries() {
    let variables = [("INFLUXQL_QUERIES", "50000".as_ref())];
    pytest_with_influxdb(&Server::start(), "influxql/test_generated.py", &variables);
}

#[test]
#[ignore = "extended suite: 600 sequences of statements and writes, each also on InfluxDB"]
fn extended_generated_sequences() {
    let variables = [("INFLUXQL_SEQUENCES", "600".as_ref())];
    pytest_with_influxdb(&Server::start(), "influxql/test_sequences.py", &variables);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: repeats the comparison with InfluxDB on a cluster"]
async fn extended_three_nodes() {
    let cluster = Cluster::start().await;
    let variables = [("INFLUXQL_QUERIES", "2000".as_ref())];
    pytest_with_influxdb(cluster.node(2), "influxql/test_generated.py::test_generated_queries", &variables);
    pytest_with_influxdb(cluster.node(3), "influxql/test_changes.py", &[]);
}
