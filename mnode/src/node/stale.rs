//! Detects metadata that is older than a vnode, as after a repair of the mnode's log.
//!
//! Such metadata would assign the ids of lost super tables, columns and topics again, and old rows would appear under new
//! names. The database stays readable and writable, but takes no new definitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::cold::ColdCollect as _;
use model::{Code, Error, Result, StableInfo, TopicId};

use super::{Inner, Mnode};
use crate::state::Database;

impl Mnode {
    /// Compares a vnode's super tables and topics (id, definition version) with the catalog. Call before
    /// [`start`](Self::start).
    pub fn compare_definitions(
        &self,
        database: &Database,
        stables: &[Arc<StableInfo>],
        topics: &[(TopicId, u32)],
    ) {
        let is_stale = self.inner.read(|state| {
            // An unfinished statement may have reached the vnode already.
            let pending = u32::from(state.intents().any(|intent| intent.database == database.info.id));
            let defined = state.intents().flat_map(|intent| intent.kind.stables());
            let defined: BTreeMap<_, _> = defined.map(|stable| (stable.uid, stable)).cold_collect();
            let is_newer_stable = |held: &Arc<StableInfo>| {
                let known = defined.get(&held.uid).copied().or_else(|| database.stable_by_uid(held.uid));
                !state.has_issued_stable(held.uid)
                    || known.is_some_and(|known| held.schema.version > known.schema.version)
            };
            let is_newer_topic = |&(id, version): &(TopicId, u32)| {
                let known = state
                    .catalog()
                    .topic_by_id(id)
                    .filter(|_| state.catalog().topic_vgroups(id) == database.info.log_vgroups());
                !state.has_issued_topic(id)
                    || known.is_some_and(|known| version.saturating_sub(pending) > known.definition_version)
            };
            stables.iter().any(is_newer_stable) || topics.iter().any(is_newer_topic)
        });
        if is_stale && self.inner.stale_databases.lock().insert(database.info.id) {
            tracing::error!(error = %stale(&database.info.name), "super tables and topics cannot be created or changed");
        }
    }
}

impl Inner {
    /// Refuses to define anything in a database whose metadata is stale.
    pub(super) fn check_not_stale(&self, database: &str) -> Result<()> {
        let id = self.read(|state| state.catalog().database(database).map(|known| known.info.id));
        if id.is_ok_and(|id| self.stale_databases.lock().contains(&id)) {
            Err(stale(database))
        } else {
            Ok(())
        }
    }
}

fn stale(database: &str) -> Error {
    let text = format!("the metadata has lost definitions that the vgroups still hold: database={database}");
    Error::text(Code::Damaged, text).hint(
        "restore the data directory from a backup, or export the rows and import them into a new database",
    )
}
