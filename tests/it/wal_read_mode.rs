//! The `wal_read_mode` setting on a real server.

use crate::support::one_table::{START_MS, reading, values};
use crate::support::{Server, connect, next_message, number, query, read_to_the_end, tidemark};

const ROWS: i64 = 4_000;
const ROWS_PER_WRITE: usize = 50;

fn maps_a_segment(server: &Server) -> bool {
    std::fs::read_to_string(format!("/proc/{}/maps", server.pid())).unwrap().contains(".log")
}

#[tokio::test(flavor = "multi_thread")]
async fn both_modes_recover_and_deliver_every_row() {
    for mode in ["pread", "mmap"] {
        let mut server = Server::start_with(&["--wal-read-mode", mode]);
        server.sql(
            "CREATE DATABASE d VGROUPS 1 WAL_RETENTION_PERIOD -1 WAL_SEGMENT_SIZE 1024; \
             CREATE TABLE d.n (ts TIMESTAMP, v INT, s VARCHAR(1000)); CREATE TOPIC t AS SELECT * FROM d.n",
        );
        let connection = connect(&server).await;
        let rows: Vec<_> = (0..ROWS).map(|v| format!("({}, {v}, '{v:01000}')", START_MS + v)).collect();
        for write in rows.chunks(ROWS_PER_WRITE) {
            query(&connection, &format!("INSERT INTO d.n VALUES {}", write.join(" "))).await;
        }
        server.kill();
        server.start_again();
        let connection = connect(&server).await;
        assert_eq!(number(&connection, "SELECT SUM(LENGTH(s)) FROM d.n").await, 1_000 * ROWS);
        assert!(!maps_a_segment(&server), "{mode}: a replayed memtable holds no mapping");

        // Flow control keeps the server's reader in sealed segments for most of these messages.
        let consumer = reading(&connection, "g", "earliest").await;
        let (mut messages, mut mapped) = (Vec::new(), false);
        for _ in 0..40 {
            messages.push(next_message(&consumer).await);
            mapped |= maps_a_segment(&server);
        }
        assert_eq!(mapped, mode == "mmap");
        messages.extend(read_to_the_end(&consumer).await.unwrap());
        assert_eq!(values(&messages), (0..ROWS).collect::<Vec<_>>(), "{mode}");
        for (row, v) in messages.iter().flat_map(client::Message::rows).zip(0..) {
            assert_eq!(row.get::<String>(2).unwrap(), format!("{v:01000}"), "{mode}");
        }
        consumer.close().await.unwrap();
    }
}

#[test]
fn mode_comes_from_file_environment_or_flag() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tidemark.toml");
    let print_config = |origin: &str, value: &str| {
        std::fs::write(&file, format!("wal_read_mode = \"{value}\"")).unwrap();
        let mut command = tidemark();
        command.args(["serve", "--print-config"]).env_remove("TIDEMARK_WAL_READ_MODE");
        let command = match origin {
            "file" => command.arg("--config").arg(&file),
            "environment" => command.env("TIDEMARK_WAL_READ_MODE", value),
            "flag" => command.args(["--wal-read-mode", value]),
            _ => &mut command,
        };
        let output = command.output().unwrap();
        (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };
    assert!(print_config("default", "").1.contains("wal_read_mode = \"pread\"  # default"));
    for origin in ["file", "environment", "flag"] {
        let (ok, text) = print_config(origin, "mmap");
        assert!(ok && text.contains(&format!("wal_read_mode = \"mmap\"  # {origin}")), "{text}");
        let (ok, text) = print_config(origin, "direct");
        assert!(!ok && text.contains("wal_read_mode=direct") && text.contains("pread or mmap"), "{text}");
    }
}
