//! The SDK's examples do what they say.

use client::ConnectionSettings;

use crate::support::Server;

#[path = "../../client/examples/consumer.rs"]
#[allow(dead_code)]
mod consumer;
#[path = "../../client/examples/quickstart.rs"]
#[allow(dead_code)]
mod quickstart;
#[path = "../../client/examples/replay.rs"]
#[allow(dead_code)]
mod replay;
#[path = "../../client/examples/writer.rs"]
#[allow(dead_code)]
mod writer;

fn settings(server: &Server) -> ConnectionSettings {
    ConnectionSettings::new(server.address())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_example_runs() {
    let server = Server::start();
    quickstart::run(settings(&server)).await.expect("quickstart");
    let server = Server::start();
    writer::run(settings(&server)).await.expect("writer");
    let server = Server::start();
    consumer::run(settings(&server)).await.expect("consumer");
    let server = Server::start();
    replay::run(settings(&server)).await.expect("replay");
}
