//! Queries on ten times the memory of queries.

use client::{Connection, Value};

use crate::support::{Server, connect, query, wait_for};

const TABLES: u64 = 16;

/// Its rows have the keys `0..rows` in a scattered order, and two rows share each text.
struct Data {
    rows: u64,
    text_bytes: usize,
}

impl Data {
    fn new(memory_bytes: u64, text_bytes: usize) -> Self {
        Self { rows: (10 * memory_bytes / (text_bytes as u64 + 20)).next_multiple_of(2 * TABLES), text_bytes }
    }

    fn text(&self, key: u64) -> String {
        format!("{:012}{}", key / 2, "x".repeat(self.text_bytes - 12))
    }

    async fn write(&self, connection: &Connection, vgroups: u32) {
        let width = self.text_bytes;
        query(connection, &format!("CREATE DATABASE d VGROUPS {vgroups} KEEP 36500")).await;
        query(
            connection,
            &format!("CREATE STABLE d.s (ts TIMESTAMP, k BIGINT, s VARCHAR({width})) TAGS (g INT)"),
        )
        .await;
        let writer = connection.writer("d", "s").await.unwrap();
        let rows: Vec<u64> = (0..self.rows).collect();
        for (index, rows) in (0..).zip(rows.chunks((1 << 20) / (width + 20))) {
            let mut batch = writer.batch().unwrap();
            let child = batch.child(&format!("t{}", index % TABLES), &[Value::Int(0)]).unwrap();
            for row in rows {
                // The factor is a prime above any number of rows.
                let key = row * 2_147_483_647 % self.rows;
                let ts = Value::Timestamp(1_700_000_000_000 + *row as i64);
                batch.push(child, &[ts, Value::Int(key as i64), Value::Text(self.text(key))]).unwrap();
            }
            writer.write(batch).await.unwrap();
        }
        assert_eq!(writer.flush().await.unwrap(), self.rows);
        query(connection, "FLUSH DATABASE d").await;
    }

    /// Queries whose first column in their first row is a number, and that number.
    fn queries(&self) -> [(String, u64); 5] {
        let (rows, texts) = (self.rows, self.rows / 2);
        [
            (format!("SELECT k, s FROM d.s ORDER BY s DESC, k DESC LIMIT 1 OFFSET {}", rows - 8), 7),
            (
                "SELECT COUNT(*) FROM (SELECT s, COUNT(*) n FROM d.s GROUP BY s) q WHERE n = 2".to_owned(),
                texts,
            ),
            (
                format!("SELECT MIN(k), s FROM d.s GROUP BY s ORDER BY s LIMIT 1 OFFSET {}", texts - 1),
                rows - 2,
            ),
            ("SELECT COUNT(*) FROM (SELECT DISTINCT s, k FROM d.s) q".to_owned(), rows),
            ("SELECT COUNT(DISTINCT s), COUNT(*) FROM d.s".to_owned(), texts),
        ]
    }
}

async fn check(connection: &Connection, (sql, expected): &(String, u64)) {
    let found: i64 = query(connection, sql).await.iter().next().unwrap().get(0).unwrap();
    assert_eq!(found as u64, *expected, "{sql}");
}

fn spill_files(server: &Server) -> usize {
    std::fs::read_dir(server.data_dir().join("tmp")).map_or(0, Iterator::count)
}

/// The peak growth of the server's memory during `work`.
#[cfg(target_os = "linux")]
async fn growth(server: &Server, work: impl Future<Output = ()>) -> u64 {
    let before = server.resident_bytes();
    let (mut peak, mut samples) = (before, tokio::time::interval(std::time::Duration::from_millis(2)));
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            () = &mut work => return peak - before,
            _ = samples.tick() => peak = peak.max(server.resident_bytes()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spill_files_are_in_the_data_directory_and_do_not_outlive_a_crash() {
    const MEMORY_BYTES: u64 = 16 << 20;
    let mut server = Server::start_with(&["--query-memory-bytes", &MEMORY_BYTES.to_string()]);
    let connection = connect(&server).await;
    let data = Data::new(MEMORY_BYTES / 3, 2_000);
    data.write(&connection, 1).await;
    for query in &data.queries() {
        check(&connection, query).await;
    }
    wait_for("finished queries leave no files", || async { spill_files(&server) == 0 }).await;

    // A result that is not read keeps its files.
    let unread = connection.sql("SELECT * FROM d.s ORDER BY s").await.unwrap();
    wait_for("the sort spills", || async { spill_files(&server) > 0 }).await;
    server.kill();
    drop(unread);
    assert!(spill_files(&server) > 0);
    let verified =
        crate::support::tidemark().args(["wal", "verify"]).arg(server.data_dir()).output().unwrap();
    assert!(verified.status.success(), "{verified:?}");
    server.start_again();
    assert_eq!(spill_files(&server), 0);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: writes and spills gigabytes"]
async fn extended_ten_times_the_budget_grows_the_server_by_at_most_twice_the_budget() {
    const MEMORY_BYTES: u64 = 64 << 20;
    for (vgroups, text_bytes) in [(1, 40), (4, 300), (16, 20_000)] {
        let mut server = Server::start_with(&["--query-memory-bytes", &MEMORY_BYTES.to_string()]);
        let data = Data::new(MEMORY_BYTES, text_bytes);
        data.write(&connect(&server).await, vgroups).await;
        // Memory that the writes have freed would hide growth.
        server.terminate();
        server.start_again();
        let (dialect, standard) = (connect(&server).await, connect(&server).await);
        query(&standard, "SET sql_dialect = 'standard'").await;
        let queries = data.queries();
        let grown = growth(&server, async {
            for query in &queries {
                check(&dialect, query).await;
                check(&standard, query).await;
            }
            tokio::join!(check(&dialect, &queries[0]), check(&standard, &queries[1]));
        });
        let grown = grown.await;
        assert!(grown <= 2 * MEMORY_BYTES, "vgroups={vgroups} text_bytes={text_bytes}: {} MiB", grown >> 20);
    }
}
