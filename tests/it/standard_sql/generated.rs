//! Generated statements against a real PostgreSQL. `tests/clients/postgresql/` has the generator.

use std::io::Write as _;

use crate::support::postgres::Postgres;
use crate::support::{Server, pytest_with};

#[tokio::test]
#[ignore = "real clients: needs Python and PostgreSQL; run tests/clients/run"]
async fn queries_match_postgresql() {
    run("test_generated.py").await;
}

#[tokio::test]
#[ignore = "real clients: needs Python and PostgreSQL; run tests/clients/run"]
async fn loads_of_frames_match_postgresql() {
    run("test_frames.py").await;
}

#[tokio::test]
#[ignore = "extended suite: thousands of writes, each also on PostgreSQL"]
async fn extended_writes_match_postgresql() {
    run("test_writes.py").await;
}

#[tokio::test]
#[ignore = "extended suite: needs Python and PostgreSQL"]
async fn extended_postgres_fdw_reads_with_its_defaults() {
    run("test_foreign_tables.py").await;
}

async fn run(file: &str) {
    let (postgres, server) = (Postgres::start().await, Server::start_with(&["--postgres", "127.0.0.1:0"]));
    let (port, report) = (postgres.port().to_string(), tempfile::NamedTempFile::new().unwrap());
    let variables = [
        ("TIDEMARK_TEST_POSTGRES", server.listener("postgres").unwrap().as_ref()),
        ("TIDEMARK_TEST_POSTGRES_PORT", port.as_ref()),
        ("TIDEMARK_TEST_REPORT", report.path().as_os_str()),
    ];
    pytest_with(&server, &format!("postgresql/{file}"), &variables);
    // The harness would hide `println!` in a test that passes.
    writeln!(std::io::stderr().lock(), "{}", std::fs::read_to_string(report.path()).unwrap()).unwrap();
}
