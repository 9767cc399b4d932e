//! Runs a frozen copy of the SDK example `effectively_once`.

use crate::support::Server;

pub fn assert_stores_each_row_once(example: fn(Vec<String>) -> client::Result<()>) {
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
        example(arguments.map(String::from).into()).unwrap();
    }
    let sink = rusqlite::Connection::open(sink).unwrap();
    let sql = "SELECT group_concat(value ORDER BY value) FROM readings";
    assert_eq!(sink.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap(), "1,2,3");
}
