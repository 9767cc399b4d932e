//! Users whose grants cover only some tables. `tests/clients/customers/` has the tests.

use std::ffi::OsStr;

use crate::support::{Cluster, ClusterOptions, Server, pytest_with};
use crate::tiering::Store;

const POSTGRES: [&str; 2] = ["--postgres", "127.0.0.1:0"];

fn addresses(server: &Server) -> String {
    [server.address(), server.http_address(), server.listener("postgres").unwrap()].join(",")
}

fn run(nodes: &[&Server], test: &str, variables: &[(&str, &OsStr)]) {
    let listed = Vec::from_iter(nodes.iter().copied().map(addresses)).join(" ");
    let variables = [variables, &[("TIDEMARK_TEST_NODES", listed.as_ref())]].concat();
    pytest_with(nodes[0], &format!("customers/{test}"), &variables);
}

fn compare(nodes: &[&Server], test: &str) {
    let reference = Server::start_with(&POSTGRES);
    let listed = addresses(&reference);
    run(nodes, &format!("test_comparison.py::{test}"), &[("TIDEMARK_TEST_REFERENCE", listed.as_ref())]);
}

async fn compare_on_three_nodes(foreign_plans: bool, test: &str) {
    let args = POSTGRES.map(str::to_owned).into();
    let options = ClusterOptions { args, foreign_plans, ..ClusterOptions::default() };
    let cluster = Cluster::start_with(options).await;
    compare(&[1, 2, 3].map(|id| cluster.node(id)), test);
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn answers_are_equal_from_memory_files_and_the_cold_store() {
    let store = Store::directory();
    let server = Server::try_start_with_variables(&POSTGRES, None, store.variables(&[])).unwrap();
    compare(&[&server], "test_one_node");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs Python; run tests/clients/run"]
async fn answers_are_equal_on_three_nodes_and_during_splits() {
    compare_on_three_nodes(false, "test_three_nodes").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs Python; run tests/clients/run"]
async fn answers_are_equal_with_plain_scans() {
    compare_on_three_nodes(true, "test_plain_scans").await;
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn changes_apply_to_prepared_statements_and_new_tables_inherit_nothing() {
    run(&[&Server::start_with(&POSTGRES)], "test_changes.py", &[]);
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn one_grant_serves_a_hundred_customers() {
    run(&[&Server::start_with(&POSTGRES)], "test_many.py", &[]);
}

#[test]
#[ignore = "extended suite: hashes 20,000 passwords"]
fn extended_one_grant_serves_ten_thousand_customers() {
    run(&[&Server::start_with(&POSTGRES)], "test_many.py", &[("CUSTOMERS", "10000".as_ref())]);
}
