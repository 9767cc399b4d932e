//! A consumer group that stays away while faults are injected. Its backlog outlives the retention period, so the replicas hold
//! and compress it.
//!
//! It has its own database, because a full disk could otherwise cost the groups of the workload their messages.

use std::ops::Range;

use client::{Connection, Consumer};

use super::{live_vgroups, repeat};
use crate::support::{Cluster, consumer, has_compressed_segment, next_message, query, wait_for};

const TOPIC: &str = "rows_of_away";
const ROWS_PER_SEGMENT: i64 = 100;
const START_MS: i64 = 1_700_000_000_000;

pub struct AbsentGroup {
    /// The numbers of the rows after its committed offset.
    unread: Range<i64>,
}

impl AbsentGroup {
    pub const DATABASE: &str = "away";

    /// Creates the database, and a group with a committed offset and a backlog.
    pub async fn leave(connection: &Connection) -> Self {
        query(connection, "CREATE DATABASE away VGROUPS 1 REPLICA 3 KEEP 36500").await;
        query(connection, "CREATE TABLE away.t (ts TIMESTAMP, n BIGINT)").await;
        query(connection, &format!("CREATE TOPIC {TOPIC} AS SELECT n FROM away.t")).await;
        let mut group = Self { unread: 0..0 };
        group.write_segment(connection).await;
        group.catch_up(connection).await;
        query(connection, "ALTER DATABASE away WAL_RETENTION_PERIOD 1 WAL_UNREAD_PERIOD 86400").await;
        group.write_segment(connection).await;
        group
    }

    /// Adds a closed segment to the backlog.
    pub async fn write_segment(&mut self, connection: &Connection) {
        let rows = self.unread.end..self.unread.end + ROWS_PER_SEGMENT;
        self.unread.end = rows.end;
        let values = String::from_iter(rows.map(|n| format!(" ({}, {n})", START_MS + n)));
        repeat(connection, &format!("INSERT INTO away.t VALUES{values}")).await;
        repeat(connection, "FLUSH DATABASE away").await;
    }

    /// Reads the backlog and commits it.
    pub async fn catch_up(&mut self, connection: &Connection) {
        let consumer = self.read(connection).await;
        consumer.commit_all_sync().await.expect("a commit");
        consumer.close().await.expect("a consumer leaves a working cluster");
        self.unread.start = self.unread.end;
    }

    /// Reads the backlog, and leaves it unread.
    pub async fn assert_backlog(&self, connection: &Connection) {
        self.read(connection).await.close().await.expect("a consumer leaves a working cluster");
    }

    /// Waits until some replica has compressed a segment.
    pub async fn await_compression(&self, cluster: &Cluster) {
        let vgroup = live_vgroups(&cluster.connect().await, Self::DATABASE).await[0];
        let is_compressed =
            |id| has_compressed_segment(&cluster.node(id).data_dir().join(format!("vnode/{vgroup}")));
        wait_for("the backlog is compressed", || async { cluster.up().into_iter().any(is_compressed) }).await;
    }

    /// A repeated write can arrive twice. After a full disk, a gap without rows can be reported.
    async fn read(&self, connection: &Connection) -> Consumer {
        let settings = [("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")];
        let consumer = consumer(connection, "away", &settings);
        consumer.subscribe([TOPIC]).await.expect("a subscription");
        let mut next = self.unread.start;
        while next < self.unread.end {
            let message = next_message(&consumer).await;
            for row in message.rows() {
                let number: i64 = row.get(0).unwrap();
                assert!(number <= next, "the absent group has lost the rows {next}..{number}");
                next = next.max(number + 1);
            }
        }
        consumer
    }
}
