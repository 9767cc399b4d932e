//! Every route has a class for restricted users. `tests/clients/restricted/` has the classes and checks them.

use std::ffi::OsStr;

use crate::support::{Server, console_page, fetch, pytest_with};

const ROUTE_TABLE: &str = "route table";

#[test]
#[ignore = "real clients: needs Python and psql; run tests/clients/run"]
fn every_route_filters_or_refuses_a_restricted_user() {
    let args = ["--postgres", "127.0.0.1:0", "--mqtt", "127.0.0.1:0"];
    let filter = ("TIDEMARK_LOG", "info,gateway_api::routes=trace".into());
    let server = Server::try_start_with_variables(&args, None, vec![filter]).unwrap();
    // The line is long, and is complete only once the server answers.
    console_page(&server, "query");
    let (log, table) = (server.await_log(ROUTE_TABLE), server.scratch().join("routes.txt"));
    std::fs::write(&table, log.lines().find(|line| line.contains(ROUTE_TABLE)).unwrap()).unwrap();
    let postgresql = fetch(&["debian", "postgresql", "^postgresql-[0-9]+$"]);
    let variables = [
        ("TIDEMARK_TEST_ROUTE_TABLE", table.as_os_str()),
        ("TIDEMARK_TEST_POSTGRES", OsStr::new(server.listener("postgres").unwrap())),
        ("TIDEMARK_TEST_POSTGRESQL", postgresql.as_os_str()),
        ("TIDEMARK_TEST_MQTT", OsStr::new(server.mqtt_address())),
    ];
    pytest_with(&server, "restricted", &variables);
}
