//! What the clients of a cluster saw, in real-time order.

use std::collections::{BTreeMap, BTreeSet};

/// A row: its table, and its number in that table. A table has one writer, which numbers the rows from 0 and repeats a
/// write until it is acknowledged.
pub type Row = (u32, u32);

/// A consumer group and a vgroup, or for the Kafka group a partition.
pub type Partition = (String, u32);

/// An MQTT message: its topic, and the dnode that it was sent to. It is sent once.
pub type MqttMessage = (u32, u32);

#[derive(Clone, Debug)]
pub enum Event {
    /// A writer is about to send these rows.
    Sent { writer: u32, rows: Vec<Row> },
    /// The writer's last write was acknowledged.
    Acknowledged { writer: u32 },
    /// A member of the group got a message.
    Delivered { group: String, rows: Vec<Row> },
    /// A member of the Kafka group got a record.
    Fetched { partition: i32, offset: i64, row: Row },
    /// A commit was acknowledged.
    Committed { partition: Partition, offset: i64 },
    /// A committed offset was read. The read began when the history had `began` events.
    OffsetRead { partition: Partition, offset: i64, began: usize },
    /// A persistent session got the SUBACK for an MQTT topic.
    Subscribed { session: u32, topic: u32 },
    /// An MQTT message was acknowledged. It was sent after the history had `began` events.
    Published { message: MqttMessage, began: usize },
    /// A persistent session got a message.
    Received { session: u32, message: MqttMessage },
    /// From now on no vgroup has a majority.
    QuorumLost,
    /// Nodes are about to come back.
    QuorumRestored,
}

/// What one node's replicas hold at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    pub rows: Vec<Row>,
    pub offsets: BTreeMap<Partition, i64>,
}

#[derive(Clone, Debug, Default)]
pub struct History {
    /// The groups that must get every row.
    pub groups: BTreeSet<String>,
    /// Whether the Kafka group must get every row too.
    pub has_kafka_group: bool,
    pub events: Vec<Event>,
    /// The final contents, by the dnode that answered.
    pub contents: BTreeMap<u32, Contents>,
}
