//! Lists the DDL that some vgroup has yet to apply, and the unfinished moves, drops of dnodes and leader balance.

use model::cold::ColdSort as _;
use model::{DatabaseId, VgroupId};

use super::Mnode;
use super::cluster::drop_transaction;
use crate::state::{Intent, IntentKind, Move};

/// A row of SHOW TRANSACTIONS.
#[derive(Clone, Debug, Default)]
pub struct PendingDdl {
    /// The id of its intent, move, drop or leader balance.
    pub id: u64,
    /// When it was logged. For the drop of a dnode, that is known only from its moves.
    pub create_time_ns: Option<i64>,
    /// Whether it is being rolled back.
    pub is_undo: bool,
    /// The kind of statement.
    pub operation: String,
    /// The database that it changes.
    pub database: String,
    /// Whether KILL TRANSACTION cancels it.
    pub is_killable: bool,
    /// What it does and waits for, as far as the mnode knows. May be empty.
    pub cause: String,
    /// The vgroups that it is working on. The state of their replicas can hold it up.
    pub vgroups: Vec<VgroupId>,
}

impl Mnode {
    /// The pending DDL in the databases that `user` may see.
    #[must_use]
    pub fn pending_ddl(&self, user: &str) -> Vec<PendingDdl> {
        let mut causes = self.inner.waiting_causes();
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
            let mut vgroups = machine.state.intent_vgroups(intent);
            if let IntentKind::SplitVgroup { children, .. } = &intent.kind {
                vgroups.extend(children);
            }
            is_visible(intent.database).then(|| PendingDdl {
                id: intent.id,
                create_time_ns: Some(intent.create_time_ns),
                is_undo: intent.undo,
                operation: operation.into(),
                database: database.clone(),
                vgroups,
                ..PendingDdl::default()
            })
        };
        let of_move = |(vgroup, pending): (_, &Move)| {
            let database = &catalog.database_of(vgroup)?.info;
            is_visible(database.id).then(|| PendingDdl {
                id: pending.id,
                create_time_ns: Some(pending.create_time_ns),
                operation: "move-vgroup".into(),
                database: database.name.clone(),
                vgroups: if pending.started { vec![vgroup] } else { Vec::new() },
                ..PendingDdl::default()
            })
        };
        let mut rows: Vec<_> = machine.state.intents().filter_map(of_intent).collect();
        rows.extend(machine.state.moves().filter_map(of_move));
        let balance = machine.state.leader_balance().filter(|_| privileges.is_super());
        rows.extend(balance.map(|balance| PendingDdl {
            id: balance.id,
            create_time_ns: Some(balance.create_time_ns),
            operation: "balance-leaders".into(),
            database: balance.database.clone().unwrap_or_default(),
            ..PendingDdl::default()
        }));
        for dnode in machine.state.dnodes().filter(|dnode| dnode.leaving && privileges.is_super()) {
            let mut moves = Vec::from_iter(machine.state.moves());
            moves.retain(|(vgroup, _)| machine.state.replicas(*vgroup).contains(&dnode.id));
            rows.push(PendingDdl {
                id: drop_transaction(dnode.id),
                create_time_ns: moves.iter().map(|(_, pending)| pending.create_time_ns).min(),
                operation: "drop-dnode".into(),
                is_killable: true,
                vgroups: moves
                    .iter()
                    .filter(|(_, pending)| pending.started)
                    .map(|(vgroup, _)| *vgroup)
                    .collect(),
                ..PendingDdl::default()
            });
        }
        for row in &mut rows {
            row.cause = causes.remove(&row.id).unwrap_or_default();
        }
        rows.cold_sort_by_key(|row| row.id);
        rows
    }
}
