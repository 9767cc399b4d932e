//! Results and messages that nobody reads delay nothing else on their connection.

use crate::support::{PATIENCE, Server, connect, consumer, number, query};

/// Of 60,000 bytes each: more than a stream's window together.
const ROWS: usize = 160;

#[tokio::test(flavor = "multi_thread")]
async fn unread_results_and_idle_consumers_stall_no_other_call() {
    let server = Server::start();
    server.sql("CREATE DATABASE d VGROUPS 1; CREATE TABLE d.w (ts TIMESTAMP, v VARCHAR(60000)); CREATE TOPIC t AS DATABASE d");
    let connection = connect(&server).await;
    for row in 0..ROWS {
        query(&connection, &format!("INSERT INTO d.w VALUES (now + {row}s, '{}')", "w".repeat(60_000))).await;
    }
    let work = async {
        let mut consumers = Vec::new();
        for group in ["a", "b", "c", "d", "e"] {
            let idle = consumer(&connection, group, &[("auto.offset.reset", "earliest")]);
            idle.subscribe(["t"]).await.unwrap();
            consumers.push(idle);
        }
        // Large results fill their windows; the small ones are more than one HTTP/2 connection carries.
        let mut unread = Vec::new();
        for rows in [ROWS; 8].into_iter().chain([1; 140]) {
            unread.push((rows, connection.sql(&format!("SELECT * FROM d.w LIMIT {rows}")).await.unwrap()));
        }
        assert_eq!(number(&connection.clone(), "SELECT COUNT(*) FROM d.w").await, ROWS as i64);
        let mut consumed = 0;
        while consumed < ROWS {
            consumed += consumers[0].poll(PATIENCE).await.unwrap().expect("a message").rows_len();
        }
        for (rows, result) in unread.into_iter().rev() {
            assert_eq!(result.rows().await.unwrap().len(), rows);
        }
    };
    tokio::time::timeout(PATIENCE, work).await.expect("the connection does not stall");
}
