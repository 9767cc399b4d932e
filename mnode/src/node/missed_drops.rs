//! Finds the super tables and topics that a vnode still holds after they were dropped.

use std::sync::Arc;

use model::{DatabaseId, StableInfo, TableUid, TopicId};

use super::Mnode;
use crate::state::MnodeState;

/// What a vnode must drop to match the catalog.
#[derive(Debug, Default)]
pub struct MissedDrops {
    /// Super tables, with their child tables.
    pub stables: Vec<TableUid>,
    /// Topics, with their groups' offsets.
    pub topics: Vec<TopicId>,
}

impl Mnode {
    /// Those of a vnode's super tables and topics (id, definition version) that were dropped. Metadata that has lost
    /// records must not delete rows, so an id counts only if it was issued and no database uses it now.
    #[must_use]
    pub fn missed_drops(
        &self,
        database: DatabaseId,
        stables: &[Arc<StableInfo>],
        topics: &[(TopicId, u32)],
    ) -> MissedDrops {
        if self.inner.stale_databases.lock().contains(&database) {
            return MissedDrops::default();
        }
        self.inner.read(|state| MissedDrops {
            stables: stables
                .iter()
                .map(|held| held.uid)
                .filter(|uid| is_stable_dropped(state, *uid))
                .collect(),
            topics: topics.iter().map(|(id, _)| *id).filter(|id| is_topic_dropped(state, *id)).collect(),
        })
    }
}

/// False during a statement on it, which reaches the vnode by itself.
fn is_stable_dropped(state: &MnodeState, uid: TableUid) -> bool {
    state.has_issued_stable(uid)
        && state.catalog().databases().all(|database| database.stable_by_uid(uid).is_none())
        && !state.intents().flat_map(|intent| intent.kind.stable_uids()).any(|pending| pending == uid)
}

fn is_topic_dropped(state: &MnodeState, id: TopicId) -> bool {
    state.has_issued_topic(id)
        && state.catalog().topic_by_id(id).is_none()
        && !state.intents().any(|intent| intent.kind.topic_id() == Some(id))
}
