//! Lists the DDL that some vgroup has yet to apply, and the unfinished moves and leader balance.

use model::DatabaseId;
use serde::{Deserialize, Serialize};

use super::Mnode;
use crate::state::{Intent, IntentKind, Move};

/// A row of SHOW TRANSACTIONS.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PendingDdl {
    /// The id of its intent, move or leader balance.
    pub id: u64,
    /// When it was logged.
    pub create_time_ns: i64,
    /// Whether it is being rolled back.
    pub is_undo: bool,
    /// The kind of statement.
    pub operation: String,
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
        let catalog = metadata.catalog();
        let is_visible = |id: DatabaseId| {
            privileges.is_super() || catalog.database_by_id(id).is_some_and(|d| privileges.sees_database(d))
        };
        let of_intent = |intent: &Intent| {
            let listed = catalog.database_by_id(intent.database).map(|database| &database.info.name);
            let (operation, database) = match &intent.kind {
                IntentKind::CreateDatabase { database, .. } => ("create-db", &database.name),
                IntentKind::AlterDatabase { database } => ("alter-db", &database.name),
                IntentKind::DropDatabase { database } => ("drop-db", &database.name),
                IntentKind::Stable(_) | IntentKind::ReplicatedStable(_) => ("change-stable", listed?),
                IntentKind::Topic(_) => ("change-topic", listed?),
                IntentKind::DropGroup { .. } => ("drop-cgroup", listed?),
                IntentKind::SplitVgroup { .. } => ("split-vgroup", listed?),
                IntentKind::ReplaceVgroup { .. } => ("replace-vgroup", listed?),
                IntentKind::DropVgroups { database_name, .. } => ("drop-vgroup", database_name),
            };
            is_visible(intent.database).then(|| PendingDdl {
                id: intent.id,
                create_time_ns: intent.create_time_ns,
                is_undo: intent.undo,
                operation: operation.into(),
                database: database.clone(),
            })
        };
        let of_move = |(vgroup, pending): (_, &Move)| {
            let database = &catalog.database_of(vgroup)?.info;
            is_visible(database.id).then(|| PendingDdl {
                id: pending.id,
                create_time_ns: pending.create_time_ns,
                is_undo: false,
                operation: "move-vgroup".into(),
                database: database.name.clone(),
            })
        };
        let mut rows: Vec<_> = machine.state.intents().filter_map(of_intent).collect();
        rows.extend(machine.state.moves().filter_map(of_move));
        let balance = machine.state.leader_balance().filter(|_| privileges.is_super());
        rows.extend(balance.map(|balance| PendingDdl {
            id: balance.id,
            create_time_ns: balance.create_time_ns,
            is_undo: false,
            operation: "balance-leaders".into(),
            database: balance.database.clone().unwrap_or_default(),
        }));
        rows.sort_by_key(|row| row.id);
        rows
    }
}
