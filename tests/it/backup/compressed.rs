//! A backlog in compressed WAL segments.

use super::restored::{Backups, consume, now, prepare, stored, write};
use crate::support::{Server, connect, tidemark};

/// The output of `tidemark wal <command>` for the only vgroup.
fn wal_command(server: &Server, command: &str) -> String {
    let output =
        tidemark().args(["wal", command]).arg(server.data_dir().join("vnode/2/wal")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn data_records(server: &Server) -> Vec<serde_json::Value> {
    let dump = wal_command(server, "dump");
    let records = dump.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    records.filter(|record| record["kind"] == "data").collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compressed_backlog_is_dumped_backed_up_and_restored() {
    let (server, incremental, single) = (Server::start(), Backups::new(), Backups::new());
    let connection = connect(&server).await;
    prepare(&server, "VGROUPS 1 WAL_RETENTION_PERIOD 3600 WAL_UNREAD_PERIOD 7200");
    write(&connection, 0..10).await;
    let (consumer, _) = consume(&connection).await;
    consumer.commit_all_sync().await.unwrap();
    consumer.close().await.unwrap();
    write(&connection, 10..50).await;
    let time = now();
    write(&connection, 50..100).await;
    let records = data_records(&server);
    assert!(records.len() >= 3, "{records:?}");
    server.sql("FLUSH DATABASE d");
    incremental.take(&server);

    server.sql("ALTER DATABASE d WAL_RETENTION_PERIOD 1");
    server.await_log("WAL segment compressed");
    assert_eq!(data_records(&server), records);
    // The segment has the same name as in the first backup, but other bytes.
    incremental.take(&server);
    single.take(&server);
    for (backups, until, end) in [(&incremental, None, 100), (&single, Some(time.as_str()), 50)] {
        let (restored, _) = backups.restore(until);
        assert!(wal_command(&restored, "verify").contains("compressed_bytes="));
        let connection = connect(&restored).await;
        assert_eq!(stored(&connection).await, Vec::from_iter(0..end));
        assert_eq!(consume(&connection).await.1, Vec::from_iter(10..end));
    }
}
