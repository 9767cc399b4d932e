//! Real clients on the Kafka port. `tests/clients/kafka_port/` has the tests.

use std::ffi::OsStr;

use crate::support::{Server, Turn, fetch, pytest_in, write_certificates};

/// Runs one file of `tests/clients/kafka_port/` against a new server.
fn run(file: &str) {
    run_with(file, &[]);
}

fn run_with(file: &str, more_variables: &[(&str, &OsStr)]) {
    let server = Server::start_with(&["--kafka", "127.0.0.1:0"]);
    write_certificates(&server);
    let (kcat, node, modules) = (fetch(&["debian", "kcat"]), fetch(&["node"]).join("node"), fetch(&["npm"]));
    let variables = [
        ("TIDEMARK_TEST_KAFKA", server.listener("kafka").unwrap().as_ref()),
        ("TIDEMARK_TEST_KCAT", kcat.as_os_str()),
        ("TIDEMARK_TEST_NODE", node.as_os_str()),
        ("NODE_PATH", modules.as_os_str()),
    ];
    let variables = [&variables, more_variables].concat();
    pytest_in("requirements-kafka.txt", &server, &format!("kafka_port/{file}"), &variables);
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn every_client_with_its_defaults() {
    run("test_clients.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn fetching() {
    run("test_fetch.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn offsets_across_crashes() {
    run("test_offsets.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn groups() {
    run("test_groups.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn keeping_the_place() {
    run("test_place.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn quiet_topics() {
    run("test_starts.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn members_across_restarts() {
    let _turn = Turn::wait();
    run("test_restarts.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn producing() {
    run("test_produce.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn names_and_admin_requests() {
    run("test_topics.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn slow_writes() {
    run("test_slow_writes.py");
}

#[test]
#[ignore = "real clients: needs Python, Node.js and kcat; run tests/clients/run"]
fn failover() {
    let _turn = Turn::wait();
    run("test_cluster.py");
}

#[test]
#[ignore = "extended suite: fills a topic with groups"]
fn extended_throw_away_groups() {
    run("test_unused.py");
}

#[test]
#[ignore = "extended suite: tests/clients/kafka/apache provides the Java client"]
fn extended_apache_kafka_consumer_on_quiet_topics() {
    std::env::var_os("KAFKA_HOME").expect("tests/clients/kafka/apache sets it");
    run("test_java.py");
}

#[test]
#[ignore = "extended suite: downloads Burrow and waits for its polls"]
fn extended_burrow() {
    run_with("test_burrow.py", &[("TIDEMARK_TEST_BURROW", fetch(&["debian", "burrow"]).as_os_str())]);
}
