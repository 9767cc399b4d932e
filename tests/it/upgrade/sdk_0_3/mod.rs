//! The SDK examples of releases 0.3 and 0.4, which are the same, frozen. If one stops compiling or passing, fix the SDK and
//! leave the example alone.
//!
//! Two edits make them tests: `writer` sets a KEEP that its fixed timestamps never outlive, and `effectively_once` takes
//! its arguments as a parameter.

mod consumer;
mod effectively_once;
mod quickstart;
mod replay;
mod writer;

use client::ConnectionSettings;

use super::sink_example::assert_stores_each_row_once;
use crate::support::Server;

#[tokio::test(flavor = "multi_thread")]
async fn released_examples_run() {
    let server = Server::start();
    let settings = || ConnectionSettings::new(server.address());
    quickstart::run(settings()).await.expect("quickstart");
    writer::run(settings()).await.expect("writer");
    consumer::run(settings()).await.expect("consumer");
    replay::run(settings()).await.expect("replay");
}

#[test]
fn released_sink_example_stores_each_row_once() {
    assert_stores_each_row_once(effectively_once::run);
}
