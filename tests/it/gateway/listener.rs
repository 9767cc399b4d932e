//! The HTTP listener's address and limits.

use std::net::TcpListener;

use crate::support::{Server, pytest, tidemark};

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn limits_and_origins() {
    let settings = [
        "--http-body-bytes-max=65536",
        "--http-connections-max=8",
        "--http-timeout-ms=6000",
        "--http-allowed-origins=https://App.example:443/",
    ];
    pytest(&Server::start_with(&settings), "test_http_limits.py");
}

#[test]
fn a_taken_default_address_leaves_http_off() {
    let first = Server::start_with_default_http();
    let second = Server::start_with_default_http();
    assert!([first.http_address(), second.http_address()].contains(&"-"));
    assert_eq!(second.sql("SELECT 1 AS v"), "v\r\n1\r\n");
}

#[test]
fn an_unusable_explicit_setting_stops_the_start() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    for (flag, expected) in [
        (&*format!("--http={}", taken.local_addr().unwrap()), "choose another with --http"),
        ("--http-timeout-ms=0", "from 100 to"),
        ("--http-allowed-origins=*", "without a path or wildcard"),
    ] {
        let output =
            tidemark().args(["serve", "--grpc=127.0.0.1:0", flag, "--data-dir"]).arg(&data).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains(expected), "{flag}: {stderr}");
        assert!(!data.exists());
    }
}
