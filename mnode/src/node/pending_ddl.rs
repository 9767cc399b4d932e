//! Lists the DDL that some vgroup has yet to apply.

use super::Mnode;
use crate::state::{Intent, IntentKind};

/// A row of SHOW TRANSACTIONS.
#[derive(Clone, Debug)]
pub struct PendingDdl {
    /// The id of its intent.
    pub id: u64,
    /// When it was logged.
    pub create_time_ns: i64,
    /// Whether it is being rolled back.
    pub is_undo: bool,
    /// The kind of statement.
    pub operation: &'static str,
    /// The database that it changes.
    pub database: String,
}

impl Mnode {
    /// The pending DDL in the databases that `user` may see.
    #[must_use]
    pub fn pending_ddl(&self, user: &str) -> Vec<PendingDdl> {
        let machine = self.inner.machine.read();
        let metadata = machine.metadata.borrow();
        let privileges = metadata.privileges(user);
        let row = |intent: &Intent| {
            let listed = metadata.catalog().databases().find(|database| database.info.id == intent.database);
            let (operation, database) = match &intent.kind {
                IntentKind::CreateDatabase { database, .. } => ("create-db", database),
                IntentKind::AlterDatabase { database } => ("alter-db", database),
                IntentKind::DropDatabase { database } => ("drop-db", database),
                IntentKind::Stable(_) | IntentKind::ReplicatedStable(_) => ("change-stable", &listed?.info),
                IntentKind::Topic(_) => ("change-topic", &listed?.info),
                IntentKind::DropGroup { .. } => ("drop-cgroup", &listed?.info),
            };
            let is_visible =
                privileges.is_super() || listed.is_some_and(|database| privileges.sees_database(database));
            is_visible.then(|| PendingDdl {
                id: intent.id,
                create_time_ns: intent.create_time_ns,
                is_undo: intent.undo,
                operation,
                database: database.name.clone(),
            })
        };
        machine.state.intents().filter_map(row).collect()
    }
}
