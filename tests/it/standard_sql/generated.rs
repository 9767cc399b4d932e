//! Generated queries against a real PostgreSQL. `tests/clients/postgresql/` has the generator.

use std::io::Write as _;

use crate::support::postgres::Postgres;
use crate::support::{Server, pytest_with};

#[tokio::test]
#[ignore = "real clients: needs Python and PostgreSQL; run tests/clients/run"]
async fn queries_match_postgresql() {
    let (postgres, server) = (Postgres::start().await, Server::start_with(&["--postgres", "127.0.0.1:0"]));
    let (port, report) = (postgres.port().to_string(), tempfile::NamedTempFile::new().unwrap());
    let variables = [
        ("TIDEMARK_TEST_POSTGRES", server.listener("postgres").unwrap().as_ref()),
        ("TIDEMARK_TEST_POSTGRES_PORT", port.as_ref()),
        ("TIDEMARK_TEST_REPORT", report.path().as_os_str()),
    ];
    pytest_with(&server, "postgresql/test_generated.py", &variables);
    // The harness would hide `println!` in a test that passes.
    writeln!(std::io::stderr().lock(), "{}", std::fs::read_to_string(report.path()).unwrap()).unwrap();
}
