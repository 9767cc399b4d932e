//! Tells the user how a restored server differs from the original.

use mnode::{Metadata, RestoreChanges};
use model::quote_name;

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreReport {
    /// The number of databases.
    pub databases: usize,
    /// The number of vgroups.
    pub vgroups: usize,
    /// One line each: what has changed, and the statement that changes it back.
    pub notes: Vec<String>,
}

impl RestoreReport {
    /// `has_groups` says whether there are consumer groups.
    pub(crate) fn new(
        metadata: &Metadata,
        changes: &RestoreChanges,
        vgroups: usize,
        has_groups: bool,
    ) -> Self {
        let RestoreChanges {
            integrations,
            sources,
            outbound_chains,
            queues,
            replicated_databases,
            raised_databases,
        } = changes;
        let mut notes = Vec::new();
        for name in integrations {
            notes.push(format!(
                "integration {name} is disabled; to send again, run: ENABLE INTEGRATION {}",
                quote_name(name)
            ));
        }
        for name in sources {
            notes.push(format!(
                "source {name} is disabled; to read again, run: ENABLE SOURCE {}",
                quote_name(name)
            ));
        }
        for name in outbound_chains {
            notes.push(format!("rule chain {name} calls other systems, so all queues are disabled"));
        }
        for name in queues {
            let statement = format!("ALTER QUEUE {} SET ('enabled' = true)", quote_name(name));
            notes.push(format!("queue {name} is disabled; to process its messages, run: {statement}"));
        }
        // A cluster replicates the server's own databases by itself.
        for name in replicated_databases.iter().filter(|name| !model::is_server_database(name)) {
            let statement = format!("ALTER DATABASE {} REPLICA 3", quote_name(name));
            notes.push(format!(
                "database {name} has one replica; in a cluster of three nodes, run: {statement}"
            ));
        }
        notes.extend(raised_databases.iter().map(ToString::to_string));
        for stream in metadata.streams() {
            notes.push(format!("stream {} recomputes its results from the restored rows", stream.name));
        }
        // The original may have groups that began after the backup.
        if has_groups || metadata.catalog().topics().next().is_some() {
            notes.push(
                "consumer groups resume at the restored offsets; consumers that start later are not told that later writes are gone; \
                 `tidemark replicate` stops, and its target keeps those writes: rebuild the target, or pass --accept-loss"
                    .to_owned(),
            );
        }
        if has_groups || metadata.kafka().addresses().next().is_some() {
            notes.push(
                "Kafka consumers with auto.offset.reset=latest skip new rows until they have joined again, wherever the restored \
                 data has no commit of their group: start them before the writers"
                    .to_owned(),
            );
            notes.push(
                "Kafka consumers that use assign or store their own offsets must discard those of any partition that was created \
                 after the restored time: if it is created again, it starts at offset 0"
                    .to_owned(),
            );
        }
        if has_groups || !integrations.is_empty() || !queues.is_empty() {
            notes.push(
                "unread messages are kept for at least one WAL_RETENTION_PERIOD after the server starts; \
                 ALTER DATABASE can extend it"
                    .to_owned(),
            );
        }
        Self { databases: metadata.catalog().databases().count(), vgroups, notes }
    }
}
