//! The SDK examples of release 0.1, frozen. If one stops compiling or passing, fix the SDK and leave the example alone.
//!
//! Three edits make them tests: `replay` does not assert on elapsed time, `writer` sets a KEEP that its fixed timestamps
//! never outlive, and `effectively_once` takes its arguments as a parameter.

mod consumer;
mod effectively_once;
mod quickstart;
mod replay;
mod writer;

use client::ConnectOptions;

use super::sink_example::assert_stores_each_row_once;
use crate::support::Server;

#[tokio::test(flavor = "multi_thread")]
async fn released_examples_run() {
    let server = Server::start();
    let options = || ConnectOptions { host: server.address().to_owned(), ..ConnectOptions::default() };
    quickstart::run(options()).await.expect("quickstart");
    writer::run(options()).await.expect("writer");
    consumer::run(options()).await.expect("consumer");
    replay::run(options()).await.expect("replay");
}

#[test]
fn released_sink_example_stores_each_row_once() {
    assert_stores_each_row_once(effectively_once::run);
}
