//! SDK programs of release 0.2, frozen. If one stops compiling or passing, fix the SDK and leave the program
//! alone.
//!
//! Only the example `consumer` changed in this release. The other four are those in `sdk_0_1`. `options` uses the option
//! structs in the ways that no example does.

mod consumer;
mod options;

use client::ConnectOptions;

use crate::support::{ClusterOptions, Server};

#[tokio::test(flavor = "multi_thread")]
async fn released_consumer_example_runs() {
    let server = Server::start();
    let options = ConnectOptions { host: server.address().to_owned(), ..ConnectOptions::default() };
    consumer::run(options).await.expect("consumer");
}

#[tokio::test(flavor = "multi_thread")]
async fn released_options_select_tls_a_token_and_snapshot_mode() {
    let dir = tempfile::tempdir().unwrap();
    let tls = ClusterOptions::with_tls(dir.path());
    let server = Server::start_with(&tls.args.iter().map(String::as_str).collect::<Vec<_>>());
    options::run(server.address(), &tls.ca_file.unwrap()).await.expect("options");
}
