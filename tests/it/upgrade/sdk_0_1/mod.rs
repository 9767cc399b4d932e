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
    let server = Server::start_on_held_clock();
    server.sql(
        "CREATE DATABASE d VGROUPS 2; CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (n INT);
         CREATE TOPIC t AS SELECT tbname, ts, v FROM d.s",
    );
    let sink = server.scratch().join("sink.db");
    // Each new group starts at the beginning, so the example has to seek to the offsets in its sink.
    for (n, group) in [(1, "first"), (2, "second"), (3, "third")] {
        server.sql(&format!("INSERT INTO d.c{n} USING d.s TAGS ({n}) VALUES (NOW, {n})"));
        let arguments = [server.address(), "t", group, sink.to_str().unwrap()];
        effectively_once::run(arguments.map(String::from).into()).unwrap();
    }
    let sink = rusqlite::Connection::open(sink).unwrap();
    let sql = "SELECT group_concat(value ORDER BY value) FROM readings";
    assert_eq!(sink.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap(), "1,2,3");
}
