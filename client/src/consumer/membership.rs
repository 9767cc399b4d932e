//! A consumer's assignment and connection state, for status displays.

use std::collections::BTreeSet;

use model::Error;

/// A snapshot of a consumer's assignment and connection state, from
/// [`Consumer::membership`](super::Consumer::membership).
#[derive(Clone, Debug, Default)]
pub struct Membership {
    /// The assigned (topic, vgroup) pairs. They change with each rebalance.
    pub vgroups: BTreeSet<(String, u32)>,
    /// Number of connections established so far. It increases with each reconnect.
    pub connections: u64,
    /// The error that ended the last connection, while the consumer is reconnecting.
    pub lost: Option<Error>,
    /// Topics that deliver nothing because their table was dropped.
    pub topics_without_table: BTreeSet<String>,
}

/// The lifecycle state of a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsumerState {
    /// Not subscribed.
    Init,
    /// Subscribed.
    Ready,
    /// Closed, or removed from its group. A removed consumer can subscribe again.
    Closed,
}
